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
use crate::codecs::{SessionMessage, SessionMessageHeader, snapshot::PendingMessageTracker};

use buffer::Buffer;

/// Bytes that messages of a service may take while they wait for the log, as in Aeron.
pub const PENDING_MAX: usize = 1 << 30;
/// A message that this member has not appended has this instead of a position.
const NOT_APPENDED: i64 = i64::MAX;
/// Bits of an id below those of the service.
const COUNT_BITS: u32 = 56;

/// The messages of one service that are not committed yet, and how far the log has them.
///
/// Ids are negative: the service in bits 56 to 62, and a count.
#[derive(Clone, Debug)]
pub struct ServiceMessages {
    service_id: i32,
    /// Of the next message of this member's service.
    next_id: i64,
    /// Of the last one that is committed in the log. Those behind it are what the buffer has.
    log_id: i64,
    /// Behind that one in the log.
    log_position: i64,
    buffer: Buffer,
    /// So many of the buffer's are in this leader's log already.
    appended: usize,
    max: usize,
}

/// Which service a message of the log is of; none if it is a client's.
pub(super) fn service_of(session_id: i64) -> Option<usize> {
    let service = session_id >> COUNT_BITS & 0x7F;
    (session_id < 0).then_some(usize::try_from(service).unwrap_or(usize::MAX))
}

impl ServiceMessages {
    /// Of a service that has sent nothing; `max` is how many bytes may wait.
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

    /// Its service.
    pub const fn service_id(&self) -> i32 {
        self.service_id
    }

    /// Messages that wait.
    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Whether none waits.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Takes a message of this member's service. One that the log has already is done with: another member's service was faster.
    ///
    /// # Errors
    /// [`ModuleError::PendingMessagesFull`]: without this message the member would not have what the others have, and must stop.
    pub fn on_message(
        &mut self,
        leadership_term_id: i64,
        payload: &[u8],
    ) -> Result<(), ModuleError> {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        if id <= self.log_id || self.buffer.push(leadership_term_id, payload, self.max) {
            return Ok(());
        }
        Err(ModuleError::PendingMessagesFull {
            service_id: self.service_id,
            messages: self.buffer.len(),
            max: self.max,
        })
    }

    /// Id and payload of the first message that this leader has not appended.
    pub fn next_to_append(&self) -> Option<(i64, &[u8])> {
        let (_, payload) = self.buffer.get(self.appended)?;
        Some((self.id_of(self.appended), payload))
    }

    /// The leader has appended [`Self::next_to_append`], up to that position.
    pub fn on_appended(&mut self, position: i64) {
        if let Some(message) = self.buffer.get_mut(self.appended) {
            message.position = Some(position);
            self.appended = self.appended.saturating_add(1);
        }
    }

    /// What this leader has appended up to there can't be lost any more.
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

    /// The log has a message of this service, which this member has read; `position` is behind it.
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

    /// An election begins, from a position of the log: what is above it may never have been, and is appended again by whoever leads.
    pub fn take_back(&mut self, log_position: i64) {
        self.sweep(log_position);
        for index in 0..self.appended {
            if let Some(message) = self.buffer.get_mut(index) {
                message.position = None;
            }
        }
        self.appended = 0;
    }

    /// Whether the log has messages that this member's service has not sent yet.
    pub const fn lacks_some(&self) -> bool {
        self.next_id <= self.log_id
    }

    /// All that this member's service has sent up to a position of the log has come here. Messages of the log that are not among it are only another member's,
    /// and what the service sends next would be taken for them: they are left out.
    ///
    /// # Errors
    /// [`ModuleError::MissedMessages`]: the service is not the same on all members.
    pub fn check_missed(&mut self, read: i64) -> Result<(), ModuleError> {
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

    /// What a snapshot says of them, before [`Self::messages`]. It is taken when the service has acked the snapshot's position, after [`Self::check_missed`].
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

    /// The messages that wait, as a snapshot holds them.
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

    /// A snapshot's [`Self::tracker`]; its messages follow, and then [`Self::check_loaded`].
    pub fn load(&mut self, tracker: &PendingMessageTracker) {
        *self = Self {
            next_id: tracker.next_service_session_id,
            log_id: tracker.log_service_session_id,
            ..Self::new(self.service_id, self.max)
        };
    }

    /// A message of a snapshot.
    ///
    /// # Errors
    /// [`ModuleError::PendingMessages`] for one whose id does not follow the one before, [`ModuleError::PendingMessagesFull`].
    pub fn load_message(&mut self, message: &SessionMessage<'_>) -> Result<(), ModuleError> {
        let SessionMessageHeader {
            leadership_term_id,
            cluster_session_id: id,
            ..
        } = message.header;
        let expected = self.id_of(self.buffer.len());
        if id != expected {
            return Err(self.wrong("id", id, expected));
        }
        if self
            .buffer
            .push(leadership_term_id, message.payload, self.max)
        {
            return Ok(());
        }
        Err(ModuleError::PendingMessagesFull {
            service_id: self.service_id,
            messages: self.buffer.len(),
            max: self.max,
        })
    }

    /// All messages of a snapshot are there.
    ///
    /// # Errors
    /// [`ModuleError::PendingMessages`]: there are more of them, or fewer, than the tracker says (09 §9.4).
    pub fn check_loaded(&self) -> Result<(), ModuleError> {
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

    /// Of a message of the buffer.
    fn id_of(&self, index: usize) -> i64 {
        let count = i64::try_from(index).unwrap_or(i64::MAX);
        self.log_id.wrapping_add(1).wrapping_add(count)
    }

    /// Lets the first one go; whether there was one.
    fn pop(&mut self) -> bool {
        self.appended = self.appended.saturating_sub(1);
        self.buffer.pop()
    }
}
