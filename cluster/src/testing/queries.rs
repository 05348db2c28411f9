//! The queries that the kit asks every instance of a service, to compare their answers.

use std::sync::mpsc::Receiver;

use crate::service::{Cluster, ClusteredService, Query};

/// The number of the clients' latest queries that are asked again after each event.
const RECENT_MAX: usize = 16;

/// A query, with the client that has sent it, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) bytes: Vec<u8>,
    pub(super) session_id: Option<i64>,
}

/// A query with the service's answer, or the text of its error.
pub(super) type Answer = (Question, Vec<u8>);

/// The queries for one instance.
pub(super) struct Questions {
    /// Those of the test come first, and stay.
    all: Vec<Question>,
    fixed: usize,
    new: Receiver<Question>,
}

impl Questions {
    pub(super) fn new(fixed: &[Vec<u8>], new: Receiver<Question>) -> Self {
        let question = |bytes: &Vec<u8>| Question {
            bytes: bytes.clone(),
            session_id: None,
        };
        Self {
            all: fixed.iter().map(question).collect(),
            fixed: fixed.len(),
            new,
        }
    }

    /// Takes the queries that clients have sent, and returns whether there are any.
    pub(super) fn receive(&mut self) -> bool {
        let before = self.all.len();
        self.all.extend(self.new.try_iter());
        let has_new = self.all.len() > before;
        let oldest_kept = self.all.len().saturating_sub(RECENT_MAX).max(self.fixed);
        self.all.drain(self.fixed..oldest_kept);
        has_new
    }

    /// Asks the queries of the test, and those of the sessions that are open. `log_position` and
    /// `time` are those of the service's state.
    pub(super) fn ask(
        &self,
        service: &dyn ClusteredService,
        cluster: &Cluster<'_>,
        log_position: i64,
        time: i64,
    ) -> Vec<Answer> {
        let ask = |question: &Question| {
            let mut query = Query::new(&question.bytes);
            (query.log_position, query.time) = (log_position, time);
            if let Some(id) = question.session_id {
                let principal = cluster.client_session(id)?.encoded_principal(cluster)?;
                (query.session_id, query.encoded_principal) = (id, principal);
            }
            let mut answer = Vec::new();
            if let Err(error) = service.on_query(&query, &mut answer) {
                answer = format!("error: {error}").into_bytes();
            }
            Some((question.clone(), answer))
        };
        self.all.iter().filter_map(ask).collect()
    }
}
