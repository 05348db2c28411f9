//! An error by which a callback says that it has left the replicated state unchanged.

use std::time::Duration;

use taranis_runtime::cycle::Stopping;

use super::{
    answers::For,
    cluster::{Cluster, Turns},
    clustered_service::ServiceError,
    error::ContainerError,
    node::{Broken, Node},
    session::ClientSession,
};

/// How long a client has to accept the error before its session is closed.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The least time between two rejections in the error log, which a client could otherwise fill.
const RECORD_INTERVAL_NS: i64 = 10_000_000_000;
/// The longest reason that a client is sent, in characters. It fits the smallest egress term.
const REASON_MAX: usize = 1_000;

/// The error of a callback that refuses an event of the log and has changed nothing.
///
/// Any other error stops the node. If a client's message causes it, it stops every member, and
/// stops them again when they replay the log. After a `Rejection`, the service goes on with the
/// next event. The client of a rejected message receives a session event with the code `ERROR` and
/// the reason, and the service's error log records at most one rejection in ten seconds.
///
/// The decision must be deterministic, like the rest of the service. Members compare their
/// rejections as they compare their answers.
///
/// ```
/// use taranis_cluster::service::{Rejection, ServiceError};
///
/// fn add(total: &mut u64, message: &[u8]) -> Result<(), ServiceError> {
///     let amount = message.try_into().map_err(Rejection::new)?;
///     *total = total.wrapping_add(u64::from_le_bytes(amount));
///     Ok(())
/// }
///
/// assert!(add(&mut 0, b"short").unwrap_err().is::<Rejection>());
/// ```
#[derive(Debug, thiserror::Error)]
#[error("the service rejected it: {reason}")]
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

impl Node {
    /// Runs the callback for a log event. If the service rejects the event, `sender` receives an
    /// error.
    #[inline]
    pub(super) fn apply(
        &mut self,
        turns: &mut dyn Turns,
        (callback, sender): (&'static str, Option<ClientSession>),
        run: impl FnOnce(&mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), Broken> {
        self.call(turns, callback, run)
            .or_else(|broken| self.pass_over_rejection(broken, sender, turns))
    }

    #[cold]
    fn pass_over_rejection(
        &mut self,
        broken: Broken,
        sender: Option<ClientSession>,
        turns: &mut dyn Turns,
    ) -> Result<(), Broken> {
        let Broken::Failed(error) = broken else {
            return Err(broken);
        };
        let reason: String = match &error {
            ContainerError::Callback { source, .. } if source.is::<Rejection>() => {
                let text = source.to_string();
                let ascii = text.chars().map(|it| if it.is_ascii() { it } else { '?' });
                ascii.take(REASON_MAX).collect()
            }
            _ => return Err(Broken::Failed(error)),
        };
        self.answers.on_offer(self.log_position, For::Nobody, &[]);
        let now_ns = turns.now().mono_ns;
        if now_ns >= self.records_rejection_from_ns {
            self.records_rejection_from_ns = now_ns.saturating_add(RECORD_INTERVAL_NS);
            self.faults.push(error);
        }
        let Some(sender) = sender else {
            return Ok(());
        };
        sender
            .send_error(&mut Cluster::new(self, turns), TIMEOUT, &reason)
            .map_err(|Stopping| Broken::Stopped)
    }
}
