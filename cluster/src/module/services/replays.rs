//! Keeps the log replays that services were told to join open until the services have joined
//! another log (09 §13.3, §14.3).

use taranis_runtime::mem::counters::{Counter, CountersReader};
use taranis_transport::counters::{StreamKey, type_id};

use super::Services;
use crate::{archive_ops::orders::Order, module::log::Reading};

/// The maximum number of replays kept open. An archive allows only a few concurrent replays.
const KEPT_MAX: usize = 8;

/// The replays kept open for services.
///
/// Services can be up to half a term buffer behind this member, so they may still be reading a
/// replay, or only reach it, after the member has abandoned it. An Aeron service that is told to
/// join a log blocks until the log is available, and handles no other join meanwhile. Each replay
/// therefore stays open until the services have joined another log.
#[derive(Debug, Default)]
pub(crate) struct Replays {
    kept: Vec<OpenReplay>,
    /// The session id of the latest log announced to services, if it is a replay that they have not
    /// joined.
    awaited: Option<i32>,
}

#[derive(Debug)]
struct OpenReplay {
    session_id: i32,
    _order: Order,
    is_joined: bool,
    /// This member's image of a replay that services have not joined. It stays open because the
    /// archive ends a replay without subscribers, and a late subscriber starts at the slowest one's
    /// position.
    unread: Option<Reading>,
}

impl Replays {
    /// Records that services were told to join a log. `replay` is its handle if that log is a
    /// replay.
    pub(crate) fn on_join_log_sent(&mut self, session_id: i32, replay: Option<Order>) {
        self.awaited = replay.as_ref().map(|_| session_id);
        let Some(order) = replay else {
            return;
        };
        if self.kept.len() == KEPT_MAX {
            // Drop the second-oldest replay. The oldest is the one that services are reading.
            self.kept.remove(1);
        }
        self.kept.push(OpenReplay {
            session_id,
            _order: order,
            is_joined: false,
            unread: None,
        });
    }

    /// Records that services have joined the latest log announced to them, and releases all other
    /// replays.
    pub(crate) fn on_joined(&mut self, session_id: i32) {
        self.awaited = None;
        self.kept.retain(|replay| replay.session_id == session_id);
        for replay in &mut self.kept {
            replay.is_joined = true;
        }
    }

    /// Takes an image that this member has stopped reading, and keeps it if services have yet to
    /// join that replay.
    pub(crate) fn leave(&mut self, reading: Reading) {
        let session_id = reading.image.info().session_id();
        let mut unjoined = self.kept.iter_mut().filter(|replay| !replay.is_joined);
        if let Some(replay) = unjoined.find(|replay| replay.session_id == session_id) {
            replay.unread = Some(reading);
        }
    }

    /// Whether services have reached `position` in every replay that they read, and have reached
    /// the latest replay announced to them.
    pub(crate) fn are_read_to(
        &self,
        position: i64,
        counters: &CountersReader,
        stream_id: i32,
        services: &Services,
    ) -> bool {
        self.kept.iter().all(|replay| {
            let stream = (replay.session_id, stream_id);
            let mut readers = Vec::new();
            let is_read = positions(counters)
                .filter(|(of, ..)| *of == stream)
                .inspect(|(_, reader, _)| readers.push(*reader))
                .all(|(_, _, at)| at >= position);
            let unread = replay.unread.as_ref();
            let is_awaited = self.awaited == Some(replay.session_id)
                && unread.is_some_and(|reading| !reading.image.is_closed());
            // Services that have read the replay to its end have already unsubscribed.
            let reads = |client_id: i64| readers.contains(&client_id);
            is_read && (!is_awaited || readers.len() > services.acks().remaining_readers(reads))
        })
    }
}

/// Returns each subscriber's (session id, stream id), client id and position.
pub(crate) fn positions(
    counters: &CountersReader,
) -> impl Iterator<Item = ((i32, i32), i64, i64)> + '_ {
    subscribers(counters).map(|(stream, counter)| (stream, counter.owner_id(), counter.value()))
}

/// Returns how far a client has read the log on these streams, if known.
///
/// It is unknown while a subscriber is still at its join position: a late service holds on to the
/// live log while it reads the earlier part from the archive.
pub(super) fn read_by(counters: &CountersReader, client_id: i64, streams: &[i32]) -> Option<i64> {
    let its = subscribers(counters).filter(|((_, stream_id), counter)| {
        streams.contains(stream_id) && counter.owner_id() == client_id
    });
    let read = its.map(|(_, counter)| {
        let label = counter.label();
        let joined: Option<i64> = label.rsplit_once(" @").and_then(|(_, at)| at.parse().ok());
        Some(counter.value()).filter(|position| joined.is_none_or(|joined| *position > joined))
    });
    // One unknown position makes the least one unknown.
    read.reduce(|one, other| Some(one?.min(other?)))?
}

/// Returns each subscriber's (session id, stream id) and position counter.
pub(crate) fn subscribers(
    counters: &CountersReader,
) -> impl Iterator<Item = ((i32, i32), Counter<'_>)> {
    counters.iter().filter_map(|counter| {
        let is_position = counter.type_id() == type_id::SUBSCRIBER_POSITION;
        let key = is_position.then(|| counter.key())?;
        let key = StreamKey::decode(&key)?;
        Some(((key.session_id, key.stream_id), counter))
    })
}
