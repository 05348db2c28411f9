//! What a typed client has received and not yet taken: outcomes and notifications, in the order of their arrival.

use super::reasons;
use crate::client::ClusterError;
use crate::consensus::{
    message_queue::MessageQueue,
    types::{Notification, position_in},
};

/// Beyond this many bytes, notifications count as missed.
const LENGTH_MAX: usize = 16 << 20;

/// One message for a typed client.
#[derive(Debug)]
pub enum Reply<'a> {
    /// A response or an error.
    Outcome {
        /// The number of its request.
        number: u64,
        /// The position of that request, if the leader has named it.
        log_position: Option<i64>,
        /// The bytes of the response.
        result: Result<&'a [u8], ClusterError>,
    },
    /// A notification.
    Notification {
        /// The position of the entry that has caused it.
        log_position: i64,
        /// The id of its service.
        service_id: u16,
        /// The version of the types of `bytes`, or 0 in place of notifications that may be missing.
        types_version: u16,
        /// The event.
        bytes: &'a [u8],
    },
}

/// The queue. An entry's tag is its request's number, negated for an error, or 0 for a notification.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    queue: MessageQueue,
    /// The session and the term of which no notification has been missed.
    complete_in: Option<(i64, i64)>,
    /// Whether the last notification in the queue stands for missing ones.
    ends_with_gap: bool,
}

impl Replies {
    #[inline]
    pub(in crate::client) fn push(&mut self, number: i64, stamp: i64, reply: Result<&[u8], &str>) {
        let stamp = stamp.to_le_bytes();
        match reply {
            // No request has caused it.
            _ if number <= 0 => {}
            Ok(response) => self.queue.push(number, &[&stamp, response]),
            Err(detail) => self.queue.push(-number, &[&stamp, detail.as_bytes()]),
        }
    }

    /// Notes the client's session and term. What an earlier one has sent may be lost. Returns whether this is the latest.
    #[inline]
    pub(in crate::client) fn follow(&mut self, session_id: i64, term: i64) -> bool {
        match self.complete_in {
            Some(known) if known.0 == session_id && term <= known.1 => return term == known.1,
            Some(_) => self.push_gap(),
            None => {}
        }
        self.complete_in = Some((session_id, term));
        true
    }

    /// Takes a notification of the client's session, which is in `term`.
    #[inline]
    pub(in crate::client) fn on_notification(&mut self, it: &Notification<'_>, term: i64) {
        self.follow(it.cluster_session_id, term);
        if !self.follow(it.cluster_session_id, it.leadership_term_id) {
            // The application has been told of the gap, and may have made up for it.
        } else if it.types_version == 0 || self.queue.byte_len() > LENGTH_MAX {
            self.push_gap();
        } else {
            let (position, version) = (
                it.log_position.to_le_bytes(),
                it.types_version.to_le_bytes(),
            );
            self.queue.push(
                0,
                &[&position, &it.service_id.to_le_bytes(), &version, it.bytes],
            );
            self.ends_with_gap = false;
        }
    }

    #[cold]
    fn push_gap(&mut self) {
        if !std::mem::replace(&mut self.ends_with_gap, true) {
            self.queue.push(0, &[&[0; 12]]);
        }
    }

    #[inline]
    pub(in crate::client) fn drain(&mut self, mut handler: impl FnMut(Reply<'_>)) {
        self.ends_with_gap = false;
        self.queue.drain(|tag, entry| {
            let Some((word, bytes)) = entry.split_first_chunk() else {
                return;
            };
            let word = i64::from_le_bytes(*word);
            handler(match (tag, bytes.split_first_chunk()) {
                (0, Some((&[a, b, c, d], bytes))) => Reply::Notification {
                    log_position: word,
                    service_id: u16::from_le_bytes([a, b]),
                    types_version: u16::from_le_bytes([c, d]),
                    bytes,
                },
                _ => Reply::Outcome {
                    number: tag.unsigned_abs(),
                    log_position: position_in(word, tag.abs()),
                    result: match tag > 0 {
                        true => Ok(bytes),
                        false => Err(reasons::of_request(&String::from_utf8_lossy(bytes))),
                    },
                },
            });
        });
    }
}
