//! The transport (`Wire`) between the two threads of a benchmark, and the format and order check of
//! its messages.

use crate::{error::BenchError, settings::MESSAGE_MIN};

/// The length of a data frame's header, which is also the alignment of frames.
pub(crate) const HEADER: usize = 32;
/// The maximum length in bytes of one send that the kernel splits into datagrams (GSO).
pub(crate) const RUN_MAX: usize = 65_507;

/// One end of a bidirectional message transport.
pub(crate) trait Wire {
    /// Sends a message and returns whether it was accepted. The caller retries a rejected message.
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError>;

    /// Passes each received message to `take` and returns the work count.
    fn receive(&mut self, take: impl FnMut(&[u8])) -> Result<usize, BenchError>;
}

/// The far end of a round trip.
pub(crate) trait Echoer {
    /// Does whatever work is due and returns the work count. A [`Wire`] echoes received messages,
    /// whole and in order, and returns how many were sent back.
    fn echo(&mut self) -> Result<usize, BenchError>;
}

/// A benchmark message: a sequence number, a scheduled send time and filler bytes.
pub(crate) struct Message(Vec<u8>);

impl Message {
    pub(crate) fn of(size: usize) -> Self {
        let filling = (0..size.max(MESSAGE_MIN)).map(|at| at as u8);
        Self(filling.collect())
    }

    pub(crate) fn write(&mut self, number: u64, due_ns: u64) -> &[u8] {
        self.0[..8].copy_from_slice(&number.to_le_bytes());
        self.0[8..16].copy_from_slice(&due_ns.to_le_bytes());
        &self.0
    }
}

/// Returns a message's sequence number and scheduled send time, or `None` if it is too short.
pub(crate) fn read(message: &[u8]) -> Option<(u64, u64)> {
    let (number, rest) = message.split_first_chunk::<8>()?;
    let (due, _) = rest.split_first_chunk::<8>()?;
    Some((u64::from_le_bytes(*number), u64::from_le_bytes(*due)))
}

/// A checker that messages arrive in sequence and intact. Reading every byte also ensures that the
/// whole payload reaches the receiving core.
pub(crate) struct SequenceChecker {
    /// The expected message content, apart from the sequence number and time.
    expected: Message,
    /// The next expected sequence number.
    pub(crate) next: u64,
    fault: Option<BenchError>,
}

impl SequenceChecker {
    pub(crate) fn new(size: usize) -> Self {
        Self {
            expected: Message::of(size),
            next: 0,
            fault: None,
        }
    }

    /// Checks a message and returns its scheduled send time. On a mismatch, stores an error for
    /// `check` and returns `None`.
    pub(crate) fn take(&mut self, message: &[u8]) -> Option<u64> {
        let expected = &self.expected.0;
        let fault = match read(message) {
            Some((number, due_ns)) if number == self.next && message.len() == expected.len() => {
                self.next += 1;
                if message[MESSAGE_MIN..] == expected[MESSAGE_MIN..] {
                    return Some(due_ns);
                }
                BenchError::Changed(number)
            }
            other => BenchError::Mismatch {
                expected: self.next,
                size: expected.len(),
                got: other.map_or(0, |(number, _)| number),
                length: message.len(),
            },
        };
        // Keep only the first error, because later ones follow from it.
        self.fault.get_or_insert(fault);
        None
    }

    pub(crate) fn check(&mut self) -> Result<(), BenchError> {
        self.fault.take().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reordered_truncated_or_corrupted_message_is_a_fault() {
        let mut message = Message::of(32);
        let mut order = SequenceChecker::new(32);
        assert_eq!(order.take(message.write(0, 77)), Some(77));
        assert!(order.check().is_ok());
        assert_eq!(order.take(message.write(2, 0)), None);
        let fault = order.check().unwrap_err().to_string();
        assert_eq!(
            fault,
            "message 2 of 32 bytes arrived; message 1 of 32 bytes was expected"
        );
        assert_eq!(order.take(&message.write(1, 0)[..31]), None);
        assert_eq!(order.take(&[1]), None);
        let mut order = SequenceChecker::new(32);
        let mut changed = message.write(0, 0).to_vec();
        changed[31] ^= 1;
        assert_eq!(order.take(&changed), None);
        let fault = order.check().unwrap_err().to_string();
        assert_eq!(fault, "message 0 arrived with corrupted content");
        let mut order = SequenceChecker::new(32);
        assert_eq!(order.take(&message.write(1, 0)[..31]), None);
        assert!(order.check().is_err_and(|fault| {
            fault
                .to_string()
                .starts_with("message 1 of 31 bytes arrived")
        }));
    }
}
