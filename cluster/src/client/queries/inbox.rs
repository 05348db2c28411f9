//! The answers that a session has received, until the application takes them.

use std::{collections::VecDeque, ops::Range};

use taranis_runtime::sbe::Decode as _;

use super::options::QueryAnswer;
use crate::{
    client::ClusterError,
    consensus::codecs::query::{Answer, AnswerCode, Entries},
};

/// Further answers are dropped while this many bytes have not been taken.
const LENGTH_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The entries of all messages, of which the first `taken` bytes have been handed out.
    entries: Vec<u8>,
    taken: usize,
    messages: VecDeque<Unread>,
    log_position: i64,
}

/// What is left of one message.
#[derive(Debug)]
struct Unread {
    next_id: i64,
    log_position: i64,
    length: usize,
}

impl Inbox {
    /// Returns the highest log position of any answer so far.
    pub(super) const fn log_position(&self) -> i64 {
        self.log_position
    }

    /// Returns whether `message` answers queries of this session with one of these ids, and keeps
    /// it if so.
    pub(super) fn keep(&mut self, message: &[u8], session_id: i64, ids: Range<i64>) -> bool {
        let is_own = |it: &Answer<'_>| it.cluster_session_id == session_id;
        let answer = Answer::decode(message).ok().filter(is_own);
        let Some(answer) = answer.filter(|it| ids.contains(&it.first_id)) else {
            return false;
        };
        if self.taken >= self.entries.len() / 2 {
            self.entries.drain(..self.taken);
            self.taken = 0;
        }
        if !answer.entries.is_empty() && self.entries.len() - self.taken < LENGTH_MAX {
            self.log_position = self.log_position.max(answer.log_position);
            self.entries.extend_from_slice(answer.entries);
            self.messages.push_back(Unread {
                next_id: answer.first_id,
                log_position: answer.log_position,
                length: answer.entries.len(),
            });
        }
        true
    }

    #[inline]
    pub(super) fn take(&mut self) -> Option<(i64, Result<QueryAnswer<'_>, ClusterError>)> {
        loop {
            let unread = self.messages.front_mut()?;
            let mut entries = Entries(&self.entries[self.taken..][..unread.length]);
            let Some(entry) = entries.next() else {
                self.taken += unread.length;
                self.messages.pop_front();
                continue;
            };
            let (id, log_position) = (unread.next_id, unread.log_position);
            self.taken += unread.length - entries.0.len();
            (unread.next_id, unread.length) = (id + 1, entries.0.len());
            let (code, bytes) = AnswerCode::split(entry);
            let detail = || String::from_utf8_lossy(bytes).into_owned();
            let outcome = match code {
                AnswerCode::Answered => Ok(QueryAnswer {
                    bytes,
                    log_position,
                }),
                AnswerCode::Unsupported => {
                    Err(ClusterError::QueriesUnsupported { detail: detail() })
                }
                AnswerCode::Rejected => Err(crate::client::typed::reasons::of_query(detail())),
                AnswerCode::Undeliverable => Err(ClusterError::Unanswerable { detail: detail() }),
            };
            return Some((id, outcome));
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::Message as _;

    use super::*;
    use crate::consensus::codecs::query::push_answer;

    fn message(cluster_session_id: i64, first_id: i64, cut: usize) -> Vec<u8> {
        let mut entries = Vec::new();
        push_answer(&mut entries, AnswerCode::Answered, b"one");
        push_answer(&mut entries, AnswerCode::Answered, b"two");
        let answer = Answer {
            cluster_session_id,
            first_id,
            log_position: first_id,
            entries: &entries[..entries.len() - cut],
        };
        answer.to_vec()
    }

    #[test]
    fn only_whole_answers_to_the_sessions_own_queries_are_handed_out() {
        let mut inbox = Inbox::default();
        let kept = [(7, 10, 1), (8, 12, 0), (7, 99, 0), (7, 12, 0)]
            .map(|(session, id, cut)| inbox.keep(&message(session, id, cut), 7, 10..20));
        assert_eq!(kept, [true, false, false, true]);
        for (id, bytes) in [(10, b"one"), (12, b"one"), (13, b"two")] {
            let (taken, answer) = inbox.take().unwrap();
            assert_eq!((taken, answer.unwrap().bytes), (id, &bytes[..]));
        }
        assert!(inbox.take().is_none());
        assert_eq!(inbox.log_position(), 12);
    }
}
