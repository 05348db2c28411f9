//! The queries of a cluster measurement, and the check that they do not make the log grow.

use taranis_cluster::client::{ClusterError, ClusterSession, QueryOptions};
use taranis_runtime::clock::Now;

use crate::error::BenchError;

/// The most bytes of queries that are unanswered at a time. A member drops the queries of a client
/// that leaves too many answers unread.
const WINDOW: usize = 1 << 20;

/// The queries of one measurement, which all have the same length.
#[derive(Debug, Default)]
pub(super) struct Reads {
    unanswered: usize,
    /// The log position of the first answer.
    log_position: Option<i64>,
    failure: Option<ClusterError>,
}

impl Reads {
    /// Offers a linearizable query to the leader, and returns whether it was accepted. A failure is
    /// returned by the next call of `take_answers`.
    pub(super) fn offer(&mut self, session: &mut ClusterSession, query: &[u8], now: Now) -> bool {
        if self.unanswered * query.len() >= WINDOW {
            return false;
        }
        let offered = session.queries().offer(QueryOptions::default(), query, now);
        let is_taken = matches!(offered, Ok(Some(_)));
        self.unanswered += usize::from(is_taken);
        if let Err(error) = offered {
            self.failure = Some(error);
        }
        is_taken
    }

    /// Passes the answers that have arrived to `take`.
    pub(super) fn take_answers(
        &mut self,
        session: &mut ClusterSession,
        mut take: impl FnMut(&[u8]),
    ) -> Result<(), BenchError> {
        while let Some((_, answer)) = session.queries().take_answer() {
            let answer = answer?;
            self.check_position(answer.log_position)?;
            self.unanswered -= 1;
            take(answer.bytes);
        }
        self.failure.take().map_or(Ok(()), |it| Err(it.into()))
    }

    /// Nothing is written during the measurement, so all answers must reflect the same position.
    fn check_position(&mut self, position: i64) -> Result<(), BenchError> {
        let first = *self.log_position.get_or_insert(position);
        if position == first {
            return Ok(());
        }
        Err(BenchError::Failed(format!(
            "the log grew from position {first} to {position} while the client only read"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_grows_fails_the_measurement() {
        let mut reads = Reads::default();
        assert!(reads.check_position(96).is_ok() && reads.check_position(96).is_ok());
        let failure = reads.check_position(192).unwrap_err().to_string();
        assert!(failure.contains("from position 96 to 192"), "{failure}");
    }
}
