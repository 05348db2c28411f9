//! Keeps the log replays that services were told to join open until the services have joined
//! another log (09 §13.3, §14.3).

use taranis_runtime::mem::counters::{Counter, CountersReader};
use taranis_transport::counters::{StreamKey, type_id};

use super::{log::Reading, orders::Order, services::Services};

/// Replays that are kept; an archive has few.
const KEPT_MAX: usize = 8;

/// What is kept for services, which are up to half a term behind this member: they may read a replay, or only come to it, when this member has given it up. One
/// of Aeron's that comes to a log waits until it is there, and hears of no other meanwhile. So each stays until services have joined another log.
#[derive(Debug, Default)]
pub(super) struct Replays {
    kept: Vec<Kept>,
    /// Session of the log that services were told of last, if it is one of these and they have not joined it.
    awaited: Option<i32>,
}

#[derive(Debug)]
struct Kept {
    session_id: i32,
    _order: Order,
    is_joined: bool,
    /// This member's image of one that nobody has joined: an archive ends what has no reader, and who comes late begins where the slowest one is.
    unread: Option<Reading>,
}

impl Replays {
    /// Services were told of a log; of a replay with its order.
    pub(super) fn on_told(&mut self, session_id: i32, replay: Option<Order>) {
        self.awaited = replay.as_ref().map(|_| session_id);
        let Some(order) = replay else {
            return;
        };
        if self.kept.len() == KEPT_MAX {
            // The first is what they read.
            self.kept.remove(1);
        }
        self.kept.push(Kept {
            session_id,
            _order: order,
            is_joined: false,
            unread: None,
        });
    }

    /// Services have joined the log that they were told of last.
    pub(super) fn on_joined(&mut self, session_id: i32) {
        self.awaited = None;
        self.kept.retain(|replay| replay.session_id == session_id);
        for replay in &mut self.kept {
            replay.is_joined = true;
        }
    }

    /// This member reads something no further.
    pub(super) fn leave(&mut self, reading: Reading) {
        let session_id = reading.image.info().session_id();
        let mut unjoined = self.kept.iter_mut().filter(|replay| !replay.is_joined);
        if let Some(replay) = unjoined.find(|replay| replay.session_id == session_id) {
            replay.unread = Some(reading);
        }
    }

    /// Whether services have come to a position wherever they read, and to the replay that they were told of last.
    pub(super) fn are_read_to(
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
            is_read && (!is_awaited || readers.len() > services.readers_to_come(&readers))
        })
    }
}

/// Who reads what: session and stream, the client, and how far it is.
pub(super) fn positions(
    counters: &CountersReader,
) -> impl Iterator<Item = ((i32, i32), i64, i64)> + '_ {
    subscribers(counters).map(|(stream, counter)| (stream, counter.owner_id(), counter.value()))
}

/// How far a client has read a log on these streams, if that is known. It is not while it stands where it has joined one: a service that is late holds on to
/// the live log, and reads from the archive what comes before.
pub(super) fn read_by(counters: &CountersReader, client_id: i64, streams: &[i32]) -> Option<i64> {
    let its = subscribers(counters).filter(|((_, stream_id), counter)| {
        streams.contains(stream_id) && counter.owner_id() == client_id
    });
    let read = its.map(|(_, counter)| {
        let label = counter.label();
        let joined = label.rsplit_once(" @").and_then(|(_, at)| at.parse().ok());
        Some(counter.value()).filter(|position| Some(*position) > joined)
    });
    read.min().flatten()
}

fn subscribers(counters: &CountersReader) -> impl Iterator<Item = ((i32, i32), Counter<'_>)> {
    counters.iter().filter_map(|counter| {
        let is_position = counter.type_id() == type_id::SUBSCRIBER_POSITION;
        let key = is_position.then(|| counter.key())?;
        let key = StreamKey::decode(&key)?;
        Some(((key.session_id, key.stream_id), counter))
    })
}
