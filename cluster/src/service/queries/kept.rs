//! The answer that a member keeps for a client which repeats its query.

use crate::consensus::codecs::query::Answer;

/// The answer to a session's last query that came in a message of its own. Only such queries are repeated.
///
/// The service ran the query after the client had first sent it, so this answer is as recent as any
/// repetition needs.
#[derive(Debug, Default)]
pub(crate) struct KeptAnswer {
    id: Option<i64>,
    log_position: i64,
    entries: Vec<u8>,
}

impl KeptAnswer {
    /// Forgets the last answer, and returns the empty buffer for that to this query.
    #[inline]
    pub(super) fn replace(&mut self, query_id: i64, log_position: i64) -> &mut Vec<u8> {
        (self.id, self.log_position) = (Some(query_id), log_position);
        self.entries.clear();
        &mut self.entries
    }

    /// Returns the answer, if it is the one to this query.
    #[inline]
    pub(super) fn to(&self, cluster_session_id: i64, query_id: i64) -> Option<Answer<'_>> {
        (self.id == Some(query_id)).then_some(Answer {
            cluster_session_id,
            first_id: query_id,
            log_position: self.log_position,
            entries: &self.entries,
        })
    }
}
