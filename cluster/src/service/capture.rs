//! Captures a service's output during one callback, so that the test kit can compare it.

use super::{answers::Destination, cluster::Cluster};

/// One piece of a service's output.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Output {
    Response {
        session_id: i64,
        message: Vec<u8>,
    },
    /// A message to the cluster.
    Message(Vec<u8>),
    /// A request to schedule a timer, or to cancel it if there is no deadline.
    Timer {
        id: i64,
        deadline: Option<i64>,
    },
    Rejection(String),
    /// A piece of a snapshot.
    Piece(Vec<u8>),
}

impl Output {
    /// Decodes what was added to the output digest.
    #[cold]
    pub(super) fn of(to: Destination, message: &[u8]) -> Option<Self> {
        match (to, message.as_chunks().0) {
            (Destination::Session(session_id), _) => Some(Self::Response {
                session_id,
                message: message.to_vec(),
            }),
            (Destination::Cluster, _) => Some(Self::Message(message.to_vec())),
            (Destination::Timers, &[id, deadline]) => Some(Self::Timer {
                id: i64::from_le_bytes(id),
                deadline: Some(i64::from_le_bytes(deadline)).filter(|it| *it != i64::MAX),
            }),
            (Destination::Timers | Destination::Nobody, _) => None,
        }
    }
}

impl Cluster<'_> {
    /// Starts to keep the service's output. A retried offer is kept once.
    pub(crate) fn start_capture(&mut self) {
        let digest = self.state.digest();
        digest.is_enabled = true;
        digest.captured = Some(Vec::new());
    }

    /// Returns the output since [`Self::start_capture`], or `None` if the node has begun to stop,
    /// which may have cut the output short.
    pub(crate) fn finish_capture(&mut self) -> Option<Vec<Output>> {
        let captured = self.state.digest().captured.take();
        captured.filter(|_| !self.state.was_stopped())
    }
}
