//! Captures a service's output during one callback, for the test kit and for offline replays.

use super::{answers::Destination, cluster::Cluster};

/// Something that a service has sent while it applied an event.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Output {
    /// A message to a client.
    #[non_exhaustive]
    Response {
        /// The id of the client's session.
        session_id: i64,
        /// The bytes that the service has offered.
        message: Vec<u8>,
    },
    /// A message to the cluster.
    Message(Vec<u8>),
    /// A request to schedule or cancel a timer.
    #[non_exhaustive]
    Timer {
        /// The timer's correlation id.
        id: i64,
        /// The deadline, or `None` if the timer is cancelled.
        deadline: Option<i64>,
    },
    /// The text of the [`Rejection`](super::Rejection) with which the service has refused the event.
    Rejection(String),
    /// A message in the [output stream](Cluster::publish).
    Published(Vec<u8>),
    /// A typed service's notification of a client.
    #[non_exhaustive]
    Notification {
        /// The id of the client's session.
        session_id: i64,
        /// The bytes of the event.
        message: Vec<u8>,
    },
}

impl Output {
    /// Decodes an offer, and appends it to `outputs`. A message is copied into one of the `spare` buffers.
    #[inline(never)]
    pub(super) fn add(
        outputs: &mut Vec<Self>,
        to: Destination,
        bytes: &[u8],
        spare: &mut Vec<Vec<u8>>,
    ) {
        let length = outputs.len().saturating_add(1);
        let mut buffer = || spare.pop().unwrap_or_default();
        // Unlike `push`, this builds the element in place.
        match (to, bytes.as_chunks().0) {
            (Destination::Session(session_id), _) => {
                outputs.resize_with(length, || Self::Response {
                    session_id,
                    message: buffer(),
                })
            }
            (Destination::Notified(session_id), _) => outputs.push(Self::Notification {
                session_id,
                message: buffer(),
            }),
            (Destination::Cluster, _) => outputs.resize_with(length, || Self::Message(buffer())),
            (Destination::Stream, _) => outputs.resize_with(length, || Self::Published(buffer())),
            (Destination::Timers, &[id, deadline]) => outputs.push(Self::Timer {
                id: i64::from_le_bytes(id),
                deadline: Some(i64::from_le_bytes(deadline)).filter(|it| *it != i64::MAX),
            }),
            (Destination::Timers | Destination::Nobody, _) => return,
        }
        if let Some(
            Self::Response { message, .. }
            | Self::Notification { message, .. }
            | Self::Message(message)
            | Self::Published(message),
        ) = outputs.last_mut()
        {
            bytes.clone_into(message);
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
