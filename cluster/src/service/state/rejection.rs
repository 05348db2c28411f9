//! An error by which a callback says that it has left the replicated state unchanged.

use crate::service::{
    answers::Destination,
    capture::Output,
    cluster::{Cluster, PeerRunner},
    clustered_service::ServiceError,
    error::{ContainerError, NotSent},
    session::{ClientSession, rejection_event},
    state::{CallbackFailure, ServiceState},
};
use crate::{client::typed::reasons::REJECTED, consensus::codecs::callers::AnswerKind};

/// The least time between two rejections in the log, which a client could otherwise fill.
const RECORD_INTERVAL_NS: i64 = 10_000_000_000;
/// The longest reason that a client is sent, in characters. It fits the smallest egress term.
const REASON_MAX: usize = 1_000;

/// The error of a callback that refuses an event of the log and has changed nothing.
///
/// Any other error stops the node. If a client's message causes it, it stops every member, and
/// stops them again when they replay the log. After a `Rejection`, the service goes on with the
/// next event. The client of a rejected message receives a session event with the code `ERROR` and
/// the reason, which [`ClusterError::rejection`](crate::client::ClusterError::rejection) returns. A rejection
/// is no error of the node. It has a counter of its own, and at most one in ten seconds is logged.
///
/// The decision must be deterministic, like the rest of the service. Members compare their
/// rejections as they compare their answers.
///
/// ```
/// # use taranis_cluster::service::{Rejection, ServiceError};
/// fn add(total: &mut u64, message: &[u8]) -> Result<(), ServiceError> {
///     let amount = message.try_into().map_err(Rejection::new)?;
///     *total = total.wrapping_add(u64::from_le_bytes(amount));
///     Ok(())
/// }
///
/// assert!(add(&mut 0, b"short").unwrap_err().is::<Rejection>());
/// ```
#[derive(Debug, thiserror::Error)]
#[error("{REJECTED}{reason}")]
#[non_exhaustive]
pub struct Rejection {
    reason: ServiceError,
}

impl Rejection {
    /// Creates a rejection. The reason is sent to the client whose message is rejected.
    pub fn new(reason: impl Into<ServiceError>) -> Self {
        Self {
            reason: reason.into(),
        }
    }
}

impl From<&str> for Rejection {
    fn from(reason: &str) -> Self {
        Self::new(reason)
    }
}

impl From<String> for Rejection {
    fn from(reason: String) -> Self {
        Self::new(reason)
    }
}

impl From<NotSent> for Rejection {
    fn from(reason: NotSent) -> Self {
        Self::new(reason)
    }
}

/// The rejections so far.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    count: i64,
    /// The earliest monotonic time at which another may be logged.
    logs_from_ns: Option<i64>,
}

impl ServiceState {
    /// Returns the number of events that the service has rejected since its start.
    #[inline]
    pub(in crate::service) const fn rejections(&self) -> i64 {
        self.rejections.count
    }

    /// Runs the callback for a log event. If the service rejects the event, `sender` receives an
    /// error.
    #[inline]
    pub(in crate::service) fn apply(
        &mut self,
        peers: &mut dyn PeerRunner,
        callback: &'static str,
        sender: Option<ClientSession>,
        run: impl FnOnce(&mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), CallbackFailure> {
        self.call(peers, callback, run)
            .or_else(|broken| self.handle_rejection(broken, sender, peers))
    }

    #[cold]
    fn handle_rejection(
        &mut self,
        broken: CallbackFailure,
        sender: Option<ClientSession>,
        peers: &mut dyn PeerRunner,
    ) -> Result<(), CallbackFailure> {
        let CallbackFailure::Failed(error) = broken else {
            return Err(broken);
        };
        let reason: String = match &error {
            ContainerError::Callback { source, .. } if source.is::<Rejection>() => {
                printable(&source.to_string())
            }
            _ => return Err(CallbackFailure::Failed(error)),
        };
        self.answers
            .on_offer(self.standing.log_position, Destination::Nobody, &[]);
        if let Some(captured) = &mut self.answers.captured {
            captured.push(Output::Rejection(reason.clone()));
        }
        let now_ns = peers.now().mono_ns;
        self.rejections.count = self.rejections.count.wrapping_add(1);
        if self.rejections.logs_from_ns.is_none_or(|it| now_ns >= it) {
            self.rejections.logs_from_ns = Some(now_ns.saturating_add(RECORD_INTERVAL_NS));
            let (position, reason) = (self.standing.log_position, reason.escape_debug());
            match sender {
                Some(_) => tracing::info!("the message at log position {position}: {reason}"),
                // No client learns of this one.
                None => tracing::warn!("the event at log position {position}: {reason}"),
            }
        }
        if let Some(sender) = sender {
            self.send_error(sender, &reason);
        }
        Ok(())
    }

    /// Answers a client's message with an error, which an exactly-once client can ask for again.
    fn send_error(&mut self, sender: ClientSession, reason: &str) {
        self.keep(sender.id(), AnswerKind::Rejection, reason.as_bytes());
        let timestamp = self.header(sender.id()).timestamp;
        let event = rejection_event(sender.id(), &self.standing, reason, timestamp);
        self.queue_encoded(sender.id(), &[&event]);
    }
}

/// Returns a reason as a session event can hold it.
fn printable(reason: &str) -> String {
    let ascii = reason
        .chars()
        .map(|it| if it.is_ascii() { it } else { '?' });
    ascii.take(REASON_MAX).collect()
}
