//! The answers that a service has given to each caller's latest messages (09 §19.4 O 5). They are
//! the same on all members.

use std::{collections::VecDeque, iter, ops::Range};

use super::directory::{Directory, Entry};
use crate::consensus::codecs::callers::{AnswerKind, AnswersRecord, CallerBound, CallerId};

/// The number of messages of one caller whose answers are kept.
const MESSAGES_MAX: usize = 16;
/// The limit on the answers that are kept for one caller, including their headers.
const BYTES_MAX: usize = 64 << 10;
/// An answer's header holds twice its length, plus 1 for a rejection.
const HEADER: usize = size_of::<u32>();
/// Dropped answers are left in place until they have at least this length.
const SLACK: usize = 2_048;
/// The most bytes in a snapshot record, which then fits into one frame.
const PART_MAX: usize = 1_024;

/// The answers of one service to all callers. Once its buffers have grown, it does not allocate.
#[derive(Clone, Debug, Default)]
pub struct KeptAnswers {
    callers: Directory<Recent>,
    /// The session and the log position of the latest message, while its answers are being kept.
    current: Option<(i64, i64)>,
    /// The place of the answer that was offered last, if it is kept.
    offered: Option<Range<usize>>,
    /// The places of the answers to the current message whose offers were refused. Only a leader's
    /// service offers them again.
    refused: Vec<Range<usize>>,
}

/// The answers to one caller's latest messages.
#[derive(Clone, Debug, Default)]
struct Recent {
    /// The answers, oldest first, each behind its header.
    bytes: Vec<u8>,
    /// Where the answers to each message begin. The last message has the caller's count as number.
    starts: VecDeque<usize>,
}

impl Recent {
    /// Begins the answers to the next message.
    #[inline]
    fn begin(&mut self) {
        if self.starts.len() == MESSAGES_MAX {
            self.starts.pop_front();
        }
        self.starts.push_back(self.bytes.len());
        let dropped = self.starts[0];
        if dropped >= SLACK.max(self.bytes.len() - dropped) {
            self.bytes.drain(..dropped);
            self.starts.iter_mut().for_each(|start| *start -= dropped);
        }
    }

    /// Adds an answer to the last message, at the cost of the oldest ones. Returns its place, or
    /// `None` if the last message's answers alone would be too long.
    #[inline]
    fn push(&mut self, is_rejection: bool, answer: &[u8]) -> Option<Range<usize>> {
        let start = self.bytes.len() + HEADER;
        let end = start + answer.len();
        if end - self.starts.back()? > BYTES_MAX {
            return None;
        }
        while end - self.starts[0] > BYTES_MAX {
            self.starts.pop_front();
        }
        let header = (answer.len() as u32) << 1 | u32::from(is_rejection);
        self.bytes.extend_from_slice(&header.to_le_bytes());
        self.bytes.extend_from_slice(answer);
        Some(start..end)
    }

    /// Returns the answers to the message that is `age` messages before the last one.
    fn of_age(&self, age: usize) -> Option<&[u8]> {
        let index = self.starts.len().checked_sub(age.checked_add(1)?)?;
        let end = self.starts.get(index + 1).copied();
        Some(&self.bytes[self.starts[index]..end.unwrap_or(self.bytes.len())])
    }
}

impl KeptAnswers {
    /// Counts the message of `session` that ends at `position`, before the service handles it.
    #[inline]
    pub fn on_message(&mut self, session: i64, position: i64) {
        if let Some(caller) = self.callers.of_session_mut(session) {
            caller.count = caller.count.wrapping_add(1);
            caller.data.begin();
            self.current = Some((session, position));
            self.refused.clear();
        }
    }

    /// Keeps what the service offers to `session` at log position `position`, if that is the
    /// position of the session's own message. `kind` is not `End`.
    #[inline]
    pub fn on_offer(&mut self, session: i64, position: i64, kind: AnswerKind, bytes: &[u8]) {
        self.offered = None;
        if self.current == Some((session, position)) {
            self.keep(session, kind == AnswerKind::Rejection, bytes);
        }
    }

    fn keep(&mut self, session: i64, is_rejection: bool, answer: &[u8]) {
        let Some(recent) = self.callers.of_session_mut(session).map(|it| &mut it.data) else {
            return;
        };
        let is_same = |place: &Range<usize>| recent.bytes.get(place.clone()) == Some(answer);
        self.offered = match self.refused.iter().position(is_same) {
            Some(index) if !is_rejection => Some(self.refused.swap_remove(index)),
            _ => recent.push(is_rejection, answer),
        };
        if self.offered.is_none() {
            // A client would mistake a later answer for this one.
            self.current = None;
        }
    }

    /// Notes that the last offer was refused, so that its repetition is not kept too.
    #[cold]
    pub fn on_refused(&mut self) {
        self.refused.extend(self.offered.take());
    }

    /// Moves a caller to its new session. A container that lacked the caller learns it here.
    pub fn on_bound(&mut self, entry: &CallerBound<'_>) {
        let known = self.callers.remove(entry.caller);
        let recent = known.filter(|it| it.count == entry.count).map(|it| it.data);
        self.add(entry.cluster_session_id, entry.caller, entry.count, recent);
    }

    fn add(&mut self, session: i64, id: CallerId, count: i64, recent: Option<Recent>) {
        let data = recent.unwrap_or_default();
        self.callers.bind(session, Entry { id, count, data });
    }

    /// Forgets the outcomes of a caller that is gone.
    pub fn on_gone(&mut self, caller: CallerId) {
        self.callers.remove(caller);
    }

    /// Returns the kept answers to the message with this number of the caller of `session`.
    pub fn answers(&self, session: i64, number: i64) -> impl Iterator<Item = (AnswerKind, &[u8])> {
        let kept = self.callers.of_session(session).and_then(|caller| {
            let age = usize::try_from(caller.count.checked_sub(number)?).ok()?;
            caller.data.of_age(age)
        });
        let mut rest = kept.unwrap_or_default();
        iter::from_fn(move || {
            let (header, behind) = rest.split_first_chunk()?;
            let header = u32::from_le_bytes(*header);
            let answer;
            (answer, rest) = behind.split_at_checked((header >> 1) as usize)?;
            let kinds = [AnswerKind::Message, AnswerKind::Rejection];
            Some((kinds[(header & 1) as usize], answer))
        })
    }

    /// Returns the snapshot records. Each caller has at least one.
    pub fn snapshot(&self) -> impl Iterator<Item = AnswersRecord<'_>> {
        self.callers.iter().flat_map(|(session, caller)| {
            (0..MESSAGES_MAX).rev().flat_map(move |age| {
                let kept = caller.data.of_age(age).unwrap_or_default();
                let for_count = (age == 0 && kept.is_empty()).then_some(kept);
                let parts = kept.chunks(PART_MAX).chain(for_count);
                parts.map(move |part| AnswersRecord {
                    cluster_session_id: session,
                    caller: caller.id,
                    number: caller.count.wrapping_sub(age as i64),
                    part,
                })
            })
        })
    }

    /// Restores a caller's outcomes from a snapshot.
    pub fn load(&mut self, record: &AnswersRecord<'_>) {
        let session = record.cluster_session_id;
        if self.callers.of_session(session).is_none() {
            self.add(session, record.caller, record.number.wrapping_sub(1), None);
        }
        let Some(caller) = self.callers.of_session_mut(session) else {
            return;
        };
        let later = record.number.wrapping_sub(caller.count);
        (0..later.min(MESSAGES_MAX as i64)).for_each(|_| caller.data.begin());
        caller.count = record.number;
        caller.data.bytes.extend_from_slice(record.part);
    }
}

#[cfg(test)]
mod tests {
    use super::{AnswerKind::*, *};

    const SESSION: i64 = 4;

    fn bound() -> KeptAnswers {
        let mut kept = KeptAnswers::default();
        kept.add(SESSION, CallerId(1, 2), 0, None);
        kept
    }

    /// Applies the message with this number, at a position equal to it.
    fn answer(kept: &mut KeptAnswers, number: i64, answers: &[&[u8]]) {
        kept.on_message(SESSION, number);
        for answer in answers {
            kept.on_offer(SESSION, number, Message, answer);
        }
    }

    fn lengths(kept: &KeptAnswers, number: i64) -> Vec<usize> {
        let answers = kept.answers(SESSION, number);
        answers.map(|(_, answer)| answer.len()).collect()
    }

    #[test]
    fn the_last_sixteen_messages_are_kept_in_a_buffer_that_stops_growing() {
        let mut kept = bound();
        (1..=1_000).for_each(|number| answer(&mut kept, number, &[&[1; 100], &[]]));
        let room = |kept: &KeptAnswers| {
            let recent = &kept.callers.of_session(SESSION).unwrap().data;
            (recent.bytes.capacity(), recent.starts.capacity())
        };
        let before = room(&kept);
        (1_001..=9_000).for_each(|number| answer(&mut kept, number, &[&[1; 100], &[]]));
        assert_eq!(room(&kept), before);
        for (number, expected) in [(8_984, &[][..]), (8_985, &[100, 0]), (9_001, &[])] {
            assert_eq!(lengths(&kept, number), expected, "{number}");
        }
    }

    #[test]
    fn long_answers_displace_older_ones_and_too_long_ones_end_their_message() {
        let mut kept = bound();
        let (long, too_long) = (vec![2; 40_000], vec![3; BYTES_MAX]);
        answer(&mut kept, 1, &[&long]);
        answer(&mut kept, 2, &[&too_long, b"later"]);
        assert_eq!([1, 2].map(|it| lengths(&kept, it)), [vec![40_000], vec![]]);
        answer(&mut kept, 3, &[&long, &long, b"later"]);
        assert_eq!([1, 3].map(|it| lengths(&kept, it)), [vec![], vec![40_000]]);
    }

    #[test]
    fn only_offers_to_the_sender_during_its_message_are_kept() {
        let mut kept = bound();
        answer(&mut kept, 1, &[b"one"]);
        kept.on_offer(SESSION + 1, 1, Message, b"to another");
        kept.on_offer(SESSION, 1, Rejection, b"no");
        kept.on_offer(SESSION, 2, Message, b"from a timer");
        let answers: Vec<_> = kept.answers(SESSION, 1).collect();
        assert_eq!(answers, [(Message, &b"one"[..]), (Rejection, b"no")]);
    }

    #[test]
    fn a_snapshot_restores_long_answers_and_messages_without_any() {
        let mut kept = bound();
        answer(&mut kept, 1, &[&[5; 3_000], b"x"]);
        answer(&mut kept, 2, &[]);
        answer(&mut kept, 3, &[b"three"]);
        answer(&mut kept, 4, &[]);
        let mut loaded = KeptAnswers::default();
        kept.snapshot().for_each(|record| loaded.load(&record));
        assert!(loaded.snapshot().eq(kept.snapshot()));
        answer(&mut loaded, 5, &[b"five"]);
        let all = [1, 2, 3, 4, 5].map(|number| lengths(&loaded, number));
        assert_eq!(all, [vec![3_000, 1], vec![], vec![5], vec![], vec![4]]);
    }
}
