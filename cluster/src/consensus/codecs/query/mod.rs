//! The messages that carry queries and their answers beside the log (09 §19.4 Q). Aeron's members,
//! services and clients ignore them (08 §1.1).
//!
//! One message carries a batch with consecutive ids. Its variable part is a sequence of entries,
//! each a 32-bit length followed by that many bytes. A query's entry holds the query. An answer's
//! entry holds an `AnswerCode` in one byte, and then the answer or the reason for the failure.

pub mod read_index;

use taranis_runtime::sbe::{self, Encode as _, Message, MessageHeader};
use taranis_transport::uri::{ChannelUri, keys};

use super::CLUSTER;

/// The length of the field that precedes the variable part of a message, and each entry.
const LENGTH_FIELD: usize = 4;
/// The length of a [`Query`] message without its entries.
pub(crate) const QUERY_HEAD: usize =
    MessageHeader::LENGTH + Query::BLOCK_LENGTH as usize + LENGTH_FIELD;
/// The length of an [`Answer`] message without its entries.
pub(crate) const ANSWER_HEAD: usize =
    MessageHeader::LENGTH + Answer::BLOCK_LENGTH as usize + LENGTH_FIELD;
/// The bytes that a message adds to a single query.
pub(crate) const QUERY_OVERHEAD: usize = QUERY_HEAD + LENGTH_FIELD;
/// The bytes that a message adds to a single answer.
pub(crate) const ANSWER_OVERHEAD: usize = ANSWER_HEAD + LENGTH_FIELD + 1;

/// The payload of the `AdminRequest` without a type that a client sends with its first query or
/// request to each leader. A leader that knows queries ignores it. Any other responds with an error, as it
/// does to every request without a type.
pub(crate) const PROBE: &[u8] = b"queries";
/// The alias of an egress channel whose session sends only queries, as ordinary messages.
pub(crate) const ALIAS: &str = "queries";

/// Returns whether a session with this egress channel sends only queries.
pub(crate) fn is_for_queries(channel: &str) -> bool {
    channel.contains(ALIAS)
        && ChannelUri::parse(channel).is_ok_and(|uri| uri.get(keys::ALIAS) == Some(ALIAS))
}

sbe::messages! {
    schema CLUSTER;

    /// Queries from a client to a member, or from a consensus module to its service.
    Query<'a> = 1030, block 36 {
        cluster_session_id: i64,
        first_id: i64,
        /// The log position that the service must have reached before it answers.
        log_position: i64,
        service_id: i32,
        /// Whether the member must raise `log_position` to a read index.
        is_linearizable: bool,
        /// Whether the answers are sent as session messages. Only a consensus module sets it.
        is_plain: bool,
        ;
        entries: &'a [u8],
    }

    /// Answers from a service to a client, or a consensus module's refusal of queries.
    Answer<'a> = 1035, block 24 {
        cluster_session_id: i64,
        first_id: i64,
        /// The log position whose state the answers reflect.
        log_position: i64,
        ;
        entries: &'a [u8],
    }
}

/// The outcome of one query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AnswerCode {
    Answered = 0,
    /// The cluster or the service answers no queries.
    Unsupported = 1,
    /// The service has rejected this query.
    Rejected = 2,
    /// The query or its answer is too long, or its service does not exist or has panicked.
    Undeliverable = 3,
}

impl AnswerCode {
    /// Splits an answer's entry. An unknown code counts as `Undeliverable`.
    #[inline]
    pub(crate) const fn split(entry: &[u8]) -> (Self, &[u8]) {
        match entry {
            [0, rest @ ..] => (Self::Answered, rest),
            [1, rest @ ..] => (Self::Unsupported, rest),
            [2, rest @ ..] => (Self::Rejected, rest),
            [_, rest @ ..] => (Self::Undeliverable, rest),
            [] => (Self::Undeliverable, entry),
        }
    }
}

/// The entries of a message. The iteration ends before an entry that is cut short.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entries<'a>(pub(crate) &'a [u8]);

impl<'a> Iterator for Entries<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let (entry, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        self.0 = rest;
        Some(entry)
    }
}

#[inline]
fn length_field(length: usize) -> [u8; LENGTH_FIELD] {
    u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes()
}

/// Appends a query's entry.
#[inline]
pub fn push_query(entries: &mut Vec<u8>, query: &[u8]) {
    entries.extend_from_slice(&length_field(query.len()));
    entries.extend_from_slice(query);
}

/// Appends an answer's entry.
#[inline]
pub(crate) fn push_answer(entries: &mut Vec<u8>, code: AnswerCode, bytes: &[u8]) {
    let [a, b, c, d] = length_field(bytes.len().saturating_add(1));
    entries.extend_from_slice(&[a, b, c, d, code as u8]);
    entries.extend_from_slice(bytes);
}

impl Query<'_> {
    /// Encodes everything before the entries, so that these can be offered without a copy.
    pub(crate) fn head(&self) -> [u8; QUERY_HEAD] {
        let empty = Query {
            entries: &[],
            ..*self
        };
        head(&empty, self.entries.len())
    }
}

impl Answer<'_> {
    /// Encodes everything before the entries, so that these can be offered without a copy.
    pub(crate) fn head(&self) -> [u8; ANSWER_HEAD] {
        let empty = Answer {
            entries: &[],
            ..*self
        };
        head(&empty, self.entries.len())
    }

    /// Encodes everything before the `length` bytes of a single answer. `entries` must be empty.
    pub(crate) fn head_of_one(&self, code: AnswerCode, length: usize) -> [u8; ANSWER_OVERHEAD] {
        let entry_length = length.saturating_add(1);
        let head: [u8; ANSWER_HEAD] = head(self, entry_length.saturating_add(LENGTH_FIELD));
        let mut bytes = [code as u8; ANSWER_OVERHEAD];
        let (first, rest) = bytes.split_at_mut(ANSWER_HEAD);
        first.copy_from_slice(&head);
        rest.split_at_mut(LENGTH_FIELD)
            .0
            .copy_from_slice(&length_field(entry_length));
        bytes
    }
}

fn head<const N: usize>(empty: &impl Message, entries_length: usize) -> [u8; N] {
    let mut bytes = [0; N];
    if empty.encode(&mut bytes).is_ok()
        && let Some(field) = bytes.last_chunk_mut()
    {
        *field = length_field(entries_length);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_and_its_entries_are_the_encoded_message() {
        let mut entries = Vec::new();
        push_query(&mut entries, b"price");
        let query = Query {
            cluster_session_id: 1,
            first_id: 2,
            log_position: 3,
            service_id: 4,
            is_linearizable: true,
            is_plain: false,
            entries: &entries,
        };
        assert_eq!([&query.head()[..], &entries].concat(), query.to_vec());
        assert_eq!(query.encoded_len().checked_sub(QUERY_OVERHEAD), Some(5));

        let mut entries = Vec::new();
        push_answer(&mut entries, AnswerCode::Rejected, b"no");
        let answer = Answer {
            cluster_session_id: 1,
            first_id: 2,
            log_position: 3,
            entries: &entries,
        };
        assert_eq!([&answer.head()[..], &entries].concat(), answer.to_vec());
        assert_eq!(answer.encoded_len().checked_sub(ANSWER_OVERHEAD), Some(2));
        let read = Entries(&entries).map(AnswerCode::split).next();
        assert_eq!(read, Some((AnswerCode::Rejected, &b"no"[..])));
    }

    #[test]
    fn entries_end_before_one_that_is_cut_short() {
        let mut bytes = Vec::new();
        for query in [&b"a"[..], b"", b"long"] {
            push_query(&mut bytes, query);
        }
        assert!(Entries(&bytes).eq([&b"a"[..], b"", b"long"]));
        while bytes.pop().is_some() {
            assert!(Entries(&bytes).all(|entry| entry.len() < 2));
        }
        assert_eq!(Entries(&[0xFF; 9]).count(), 0);
    }
}
