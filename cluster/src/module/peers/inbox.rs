//! The messages that other nodes have sent to this member's components, until they are delivered.

use std::ops::Range;

use super::{FRAGMENT_LIMIT, MESSAGE_MAX};
use crate::{
    consensus::{codecs::ConsensusMessage, read_index::ReadMessage},
    module::{events::Event, repair::tail_answer::Answer, sessions::NodeRequest},
};

/// The messages of one poll of the consensus stream, in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    queued: Vec<Queued>,
    bytes: Vec<u8>,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a read must not allocate")]
enum Queued {
    Event(Event<'static>),
    /// The place of a message in `bytes`, and its sender if the message names it.
    Encoded(Range<usize>, Option<i32>),
}

impl Inbox {
    pub(crate) fn new() -> Self {
        Self {
            queued: Vec::new(),
            bytes: Vec::with_capacity(FRAGMENT_LIMIT * MESSAGE_MAX),
        }
    }

    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.queued.is_empty()
    }

    pub(super) fn push_event(&mut self, event: Event<'static>) {
        self.queued.push(Queued::Event(event));
    }

    /// Queues a message that is not for the election, unless no component reads it. Those of a read
    /// are on the data path, and so are neither copied nor decoded again.
    pub(super) fn push(
        &mut self,
        message: ConsensusMessage<'_>,
        encoded: &[u8],
        sender: Option<i32>,
    ) {
        use ConsensusMessage as M;
        self.push_event(match message {
            M::ReadIndex(it) => Event::Read(ReadMessage::ReadIndex(it)),
            M::Confirm(it) => Event::Read(ReadMessage::Confirm(it)),
            M::Echo(it) => Event::Read(ReadMessage::Echo(it)),
            M::Grant(it) => Event::Read(ReadMessage::Grant(it)),
            M::BackupQuery(query) => Event::NodeRequest(NodeRequest::of_backup(&query, encoded)),
            M::HeartbeatRequest(request) => Event::NodeRequest(request.into()),
            M::StandbySnapshot(taken) => Event::NodeRequest(taken.into()),
            M::TailAnswer(answer) => match Answer::of(&answer) {
                Some(answer) => Event::TailAnswer(answer),
                None => return,
            },
            M::SnapshotWanted(it) => Event::SnapshotWanted {
                log_position: it.log_position,
            },
            M::HeartbeatResponse(_)
            | M::AddPassiveMember(_)
            | M::ClusterMembersChange(_)
            | M::SnapshotRecordingQuery(_)
            | M::SnapshotRecordings(_)
            | M::JoinCluster(_)
            | M::Introduction(_)
            | M::NewIdentity(_)
            | M::Hello(_)
            | M::RosterMessage(_)
            | M::Unknown(_) => return,
            _ => {
                let place = self.bytes.len()..self.bytes.len() + encoded.len();
                self.bytes.extend_from_slice(encoded);
                return self.queued.push(Queued::Encoded(place, sender));
            }
        });
    }

    pub(super) const fn len(&self) -> usize {
        self.queued.len()
    }

    /// Notes from where the message at this index has come, if it is a node's request.
    pub(super) fn set_source(&mut self, at: usize, source: String) {
        if let Some(Queued::Event(Event::NodeRequest(request))) = self.queued.get_mut(at) {
            request.source = source;
        }
    }

    /// Passes each message to `deliver`, and forgets it.
    pub(crate) fn drain(&mut self, mut deliver: impl FnMut(&Event<'_>)) {
        for queued in &self.queued {
            match queued {
                Queued::Event(event) => deliver(event),
                Queued::Encoded(place, sender) => {
                    let encoded = self.bytes.get(place.clone()).unwrap_or_default();
                    let decoded = ConsensusMessage::decode(encoded);
                    deliver(&match decoded.expect("it was decoded when it arrived") {
                        ConsensusMessage::LogBytes(bytes) => Event::LogBytes(bytes, *sender),
                        message => Event::Message(message),
                    });
                }
            }
        }
        self.queued.clear();
        self.bytes.clear();
    }
}
