//! Messages that a service sends to its own cluster (09 §9).
//!
//! The service sends the same messages in the same order on every member, so every consensus module
//! assigns them the same ids. The leader appends them to the log. All members keep each message
//! until it is committed, so the next leader continues where the log ends and no message is
//! appended twice.

mod buffer;
#[cfg(test)]
mod tests;

use super::error::ModuleError;
use crate::consensus::codecs::{
    SessionMessage, SessionMessageHeader, snapshot::PendingMessageTracker,
};

use buffer::Buffer;

/// The maximum size in bytes of one service's uncommitted messages, as in Aeron.
pub const PENDING_MAX: usize = 1 << 30;
/// The placeholder that Aeron stores instead of a position for a message not yet appended.
const NOT_APPENDED: i64 = i64::MAX;
/// The number of low bits of a message id that hold the sequence number.
const COUNT_BITS: u32 = 56;

/// The uncommitted messages of one service, and how many of them are in the log.
///
/// Message ids are negative. Bits 56 to 62 hold the service id, and the lower bits a sequence
/// number.
#[derive(Clone, Debug)]
pub struct ServiceMessages {
    service_id: i32,
    /// The id of the next message from the local service.
    next_id: i64,
    /// The id of the last committed message. The buffer holds the messages that follow it.
    log_id: i64,
    /// The log position after the last committed message.
    log_position: i64,
    buffer: Buffer,
    /// The number of buffered messages that this leader has already appended.
    appended: usize,
    max: usize,
}

/// Returns the service id encoded in a log message's session id, or `None` for a client session.
pub(super) fn service_of(session_id: i64) -> Option<usize> {
    let service = session_id >> COUNT_BITS & 0x7F;
    (session_id < 0).then_some(usize::try_from(service).unwrap_or(usize::MAX))
}

impl ServiceMessages {
    /// Creates the state for a service that has sent nothing. At most `max` bytes may be pending.
    pub fn new(service_id: i32, max: usize) -> Self {
        let log_id = i64::from(service_id) << COUNT_BITS | i64::MIN;
        Self {
            service_id,
            next_id: log_id.wrapping_add(1),
            log_id,
            log_position: 0,
            buffer: Buffer::default(),
            appended: 0,
            max,
        }
    }

    /// Returns the id of the service.
    pub(crate) const fn service_id(&self) -> i32 {
        self.service_id
    }

    /// Returns the number of uncommitted messages.
    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Returns whether there are no uncommitted messages.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Queues a message from the local service. The message is dropped if it is already in the log
    /// because another member's service was faster.
    ///
    /// # Errors
    /// Returns [`ModuleError::PendingMessagesFull`] if the buffer is full. The member must then
    /// stop, because its state would differ from that of the other members.
    pub fn on_message(
        &mut self,
        leadership_term_id: i64,
        payload: &[u8],
    ) -> Result<(), ModuleError> {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        if id <= self.log_id {
            return Ok(());
        }
        self.push(leadership_term_id, payload)
    }

    fn push(&mut self, leadership_term_id: i64, payload: &[u8]) -> Result<(), ModuleError> {
        if self.buffer.push(leadership_term_id, payload, self.max) {
            return Ok(());
        }
        Err(ModuleError::PendingMessagesFull {
            service_id: self.service_id,
            messages: self.buffer.len(),
            max: self.max,
        })
    }

    /// Returns the id and payload of the first message that this leader has not appended.
    pub fn next_to_append(&self) -> Option<(i64, &[u8])> {
        let (_, payload) = self.buffer.get(self.appended)?;
        Some((self.id_of(self.appended), payload))
    }

    /// Records that the leader has appended [`Self::next_to_append`], ending at `position`.
    pub fn on_appended(&mut self, position: i64) {
        if let Some(message) = self.buffer.get_mut(self.appended) {
            message.position = Some(position);
            self.appended = self.appended.saturating_add(1);
        }
    }

    /// Drops the messages that this leader has appended up to the commit position `committed`.
    pub fn sweep(&mut self, committed: i64) {
        while let Some((first, _)) = self.buffer.get(0)
            && let Some(position) = first.position
            && position <= committed
        {
            self.pop();
            self.log_id = self.log_id.wrapping_add(1);
            self.log_position = position;
        }
    }

    /// Handles a message of this service that was read from the log and ends at `position`. Drops
    /// the buffered messages up to `id`.
    pub fn on_log_message(&mut self, id: i64, position: i64) {
        let committed = id.wrapping_sub(self.log_id);
        if committed <= 0 {
            return;
        }
        for _ in 0..committed {
            if !self.pop() {
                break;
            }
        }
        (self.log_id, self.log_position) = (id, position);
    }

    /// Rolls back to `log_position` when an election begins. Messages appended beyond it may be
    /// lost, so they stay pending for the next leader to append.
    pub fn take_back(&mut self, log_position: i64) {
        self.sweep(log_position);
        for index in 0..self.appended {
            if let Some(message) = self.buffer.get_mut(index) {
                message.position = None;
            }
        }
        self.appended = 0;
    }

    /// Returns whether the log has messages that the local service has not sent yet.
    pub(crate) const fn lacks_some(&self) -> bool {
        self.next_id <= self.log_id
    }

    /// Checks for messages in the log that the local service never sent. Call it once everything
    /// that the service sent up to log position `read` has been received.
    ///
    /// The ids of such messages are skipped, or the service's next messages would be mistaken for
    /// them and dropped.
    ///
    /// # Errors
    /// Returns [`ModuleError::MissedMessages`] if there are any: the service does not behave the
    /// same on all members.
    pub(crate) fn check_missed(&mut self, read: i64) -> Result<(), ModuleError> {
        if !self.lacks_some() || self.log_position > read {
            return Ok(());
        }
        let messages = self.log_id.wrapping_sub(self.next_id).wrapping_add(1);
        self.next_id = self.log_id.wrapping_add(1);
        Err(ModuleError::MissedMessages {
            service_id: self.service_id,
            messages,
        })
    }

    /// Returns the snapshot record that precedes [`Self::messages`]. Call it after the service has
    /// acknowledged the snapshot position, and after `check_missed`.
    pub fn tracker(&self) -> PendingMessageTracker {
        let next_id = if self.buffer.len() == 0 {
            self.log_id.wrapping_add(1)
        } else {
            self.next_id
        };
        PendingMessageTracker {
            next_service_session_id: next_id,
            log_service_session_id: self.log_id,
            pending_message_capacity: i32::try_from(self.buffer.used()).unwrap_or(i32::MAX),
            service_id: self.service_id,
        }
    }

    /// Returns the uncommitted messages as snapshot records.
    pub fn messages(&self) -> impl Iterator<Item = SessionMessage<'_>> {
        let numbered = self.buffer.iter().enumerate();
        numbered.map(|(index, (message, payload))| SessionMessage {
            header: SessionMessageHeader {
                leadership_term_id: message.leadership_term_id,
                cluster_session_id: self.id_of(index),
                timestamp: NOT_APPENDED,
            },
            payload,
        })
    }

    /// Loads a snapshot's [`Self::tracker`] record. Load its messages next, and then call
    /// `check_loaded`.
    pub fn load(&mut self, tracker: &PendingMessageTracker) {
        *self = Self {
            next_id: tracker.next_service_session_id,
            log_id: tracker.log_service_session_id,
            ..Self::new(self.service_id, self.max)
        };
    }

    /// Loads a pending message from a snapshot.
    ///
    /// # Errors
    /// Returns [`ModuleError::PendingMessages`] if the id does not follow the previous one, and
    /// [`ModuleError::PendingMessagesFull`] if the buffer is full.
    pub fn load_message(&mut self, message: &SessionMessage<'_>) -> Result<(), ModuleError> {
        let id = message.header.cluster_session_id;
        let expected = self.id_of(self.buffer.len());
        if id != expected {
            return Err(self.wrong("id", id, expected));
        }
        self.push(message.header.leadership_term_id, message.payload)
    }

    /// Checks that all pending messages of a snapshot have been loaded.
    ///
    /// # Errors
    /// Returns [`ModuleError::PendingMessages`] if their number does not match the tracker record
    /// (09 §9.4).
    pub(crate) fn check_loaded(&self) -> Result<(), ModuleError> {
        let expected = self.id_of(self.buffer.len());
        if self.next_id == expected {
            return Ok(());
        }
        Err(self.wrong("nextServiceSessionId", self.next_id, expected))
    }

    const fn wrong(&self, what: &'static str, value: i64, expected: i64) -> ModuleError {
        ModuleError::PendingMessages {
            service_id: self.service_id,
            what,
            value,
            expected,
        }
    }

    /// Returns the id of the buffered message at `index`.
    fn id_of(&self, index: usize) -> i64 {
        let count = i64::try_from(index).unwrap_or(i64::MAX);
        self.log_id.wrapping_add(1).wrapping_add(count)
    }

    /// Removes the oldest message, and returns whether there was one.
    fn pop(&mut self) -> bool {
        self.appended = self.appended.saturating_sub(1);
        self.buffer.pop()
    }
}
