//! Client sessions (08 §5.3). This file has the handle that a service uses.

mod pack;
mod progress;
mod queue;
mod table;

use std::time::Duration;

use taranis_runtime::{config::Nanos, cycle::Stopping, sbe::Message as _};
use taranis_transport::client::Refused;

pub(super) use self::{
    queue::Sending,
    table::{Session, Sessions},
};
use super::{
    cluster::Cluster,
    error::{ContainerError, NotSent},
    state::Standing,
};
use crate::{
    client::PROTOCOL_VERSION,
    consensus::{
        codecs::{EventCode, SessionMessageHeader, egress::SessionEvent},
        types::is_stamp,
    },
};

/// The value that an offer to a client returns on a member that is not the leader. Nothing was
/// sent, and the offer counts as successful.
pub const MOCKED_OFFER: i64 = 1;

/// A handle to a client's session with the cluster.
///
/// The handle holds only the session id. A service may store it for as long as the session is open,
/// including across leader changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientSession {
    id: i64,
}

impl ClientSession {
    pub(super) fn of(id: i64) -> Self {
        Self { id }
    }

    /// Returns the cluster session id.
    pub fn id(self) -> i64 {
        self.id
    }

    /// Sends a message to the client, and never waits. Use this to respond.
    ///
    /// Only the leader sends. It queues the messages that the client cannot accept yet, and keeps their
    /// order. If a queue exceeds `output.session_queue_length`, or all exceed
    /// `output.total_queue_length`, it closes the session that is furthest behind. A leader that steps
    /// down drops its queues.
    ///
    /// A message to a closed session is dropped. In place of one that is too long for its egress
    /// channel, the client receives an error with the length and the limit.
    ///
    /// # Errors
    /// Returns [`NotSent::NotAllowed`] in a callback that may not send. The result is the same on all
    /// members.
    #[inline]
    pub fn send(self, cluster: &mut Cluster<'_>, message: &[u8]) -> Result<(), NotSent> {
        cluster.state.ensure_may_send()?;
        cluster.state.queue_to(self.id, message);
        Ok(())
    }

    /// Sends a message to the client without waiting or allocating, and returns the new position of
    /// the egress publication.
    ///
    /// Only the leader sends. On other members, the call returns [`MOCKED_OFFER`].
    ///
    /// # Errors
    /// Returns [`NotSent`]. If [`NotSent::is_retryable`] is true, call [`Cluster::idle`] and retry.
    /// The egress publication is added asynchronously when the session opens, and offers are back
    /// pressured until it is ready. They are also while [`Self::send`] has queued messages.
    pub fn offer(self, cluster: &mut Cluster<'_>, message: &[u8]) -> Result<i64, NotSent> {
        cluster.state.ensure_may_send()?;
        cluster.state.send_to(self.id, message)
    }

    /// Sends a message to the client, idling and retrying for up to `timeout` while it is back
    /// pressured. Returns whether the message was sent.
    ///
    /// While a callback waits, all clients wait, so prefer [`Self::send`]. The session of a client that does not accept the
    /// message in time is therefore closed, and a session that is already closing is not waited
    /// for. Followers send nothing and return `true`, so the replicated state must not depend on
    /// the result.
    ///
    /// If the message is too long for the egress channel, an error with its length and the limit is
    /// sent to the client and recorded in the node's error log.
    ///
    /// # Errors
    /// Returns [`Stopping`] if the node is stopping. The callback must then return that error.
    pub fn offer_within(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        message: &[u8],
    ) -> Result<bool, Stopping> {
        match self.try_offer_within(cluster, timeout, message)? {
            Ok(()) => return Ok(true),
            Err(NotSent::Refused(Refused::MessageTooLong { length, max })) => {
                let id = self.id;
                let error = ContainerError::AnswerTooLong { id, length, max };
                self.report(cluster, timeout, error)?;
            }
            Err(_) => {}
        }
        Ok(false)
    }

    /// Like `offer_within`, but returns the reason why a message was not sent in the inner result,
    /// and reports it to neither the client nor the error log.
    ///
    /// Send failures occur only on the leader, so the replicated state must not depend on the inner
    /// result.
    ///
    /// # Errors
    /// Fails like [`Self::offer_within`].
    pub fn try_offer_within(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        message: &[u8],
    ) -> Result<Result<(), NotSent>, Stopping> {
        let sent = self.within(cluster, timeout, |cluster| self.offer(cluster, message))?;
        let Err(NotSent::Refused(Refused::MessageTooLong { max, .. })) = sent else {
            return Ok(sent);
        };
        // The publication's limit includes the session header, so report the limit without it.
        let max = max.saturating_sub(SessionMessageHeader::LENGTH);
        let length = message.len();
        Ok(Err(Refused::MessageTooLong { length, max }.into()))
    }

    /// Sends `error` to the client, and records it in the error log once per session. An oversized
    /// response must not fail the callback, or any client with a short term length could stop the
    /// leader.
    #[cold]
    fn report(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        error: ContainerError,
    ) -> Result<(), Stopping> {
        let detail = error.to_string();
        cluster.state.report_once(self.id, error);
        let event = error_event(self.id, cluster.state.standing(), &detail);
        // Ignore a failure to send the error: the client has then disconnected, or its session was
        // closed.
        self.send_encoded(cluster, timeout, &event).map(drop)
    }

    /// Sends a message of the container's own, and returns whether it was sent in time.
    pub(super) fn send_encoded(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        message: &[u8],
    ) -> Result<bool, Stopping> {
        let send = |cluster: &mut Cluster<'_>| cluster.state.send_encoded(self.id, message);
        Ok(self.within(cluster, timeout, send)?.is_ok())
    }

    #[inline]
    fn within(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        send: impl Fn(&mut Cluster<'_>) -> Result<i64, NotSent>,
    ) -> Result<Result<(), NotSent>, Stopping> {
        let mut until_ns = None;
        loop {
            let not_sent = match send(cluster) {
                Err(not_sent) if not_sent.is_retryable() && !self.is_closing(cluster) => not_sent,
                done => return Ok(done.map(drop)),
            };
            if until_ns.is_some_and(|until_ns| cluster.now().mono_ns >= until_ns) {
                // This fails only if the session is closed already or the node is stopping.
                let _ = self.close(cluster);
                return Ok(Err(not_sent));
            }
            cluster.idle()?;
            // Start the timeout only now. Before idling, the cached time is that of the duty
            // cycle's start, and the callback may have run for long since then.
            let now_ns = cluster.now().mono_ns;
            until_ns.get_or_insert_with(|| now_ns.saturating_add(Nanos::from(timeout).0));
        }
    }

    /// Asks the consensus module to close the session. The session ends when its close event
    /// appears in the log. While the consensus module is busy, the call idles and retries. If
    /// [`Self::send`] has queued messages, the request follows them, or waits for at most 5 s.
    ///
    /// # Errors
    /// Returns [`NotSent::UnknownSession`] if the session is already closed, `NotSent::NotAllowed`
    /// in a callback that may not send, and `Refused::Closed` if the node is stopping. The error is
    /// never retryable.
    pub fn close(self, cluster: &mut Cluster<'_>) -> Result<(), NotSent> {
        cluster.state.ensure_may_send()?;
        cluster.send_to_module(|state| state.close_session(self.id))
    }

    /// Returns the client's egress channel, or `None` if the session is closed.
    pub fn response_channel<'c>(self, cluster: &'c Cluster<'_>) -> Option<&'c str> {
        Some(&*self.entry(cluster)?.response_channel)
    }

    /// Returns the encoded principal from the session's authentication, which may be empty, or
    /// `None` if the session is closed.
    pub fn encoded_principal<'c>(self, cluster: &'c Cluster<'_>) -> Option<&'c [u8]> {
        Some(&*self.entry(cluster)?.encoded_principal)
    }

    /// Returns whether this service has asked to close the session. The flag is cleared when this
    /// member becomes leader.
    pub fn is_closing(self, cluster: &Cluster<'_>) -> bool {
        self.entry(cluster).is_some_and(|it| it.is_closing)
    }

    fn entry<'c>(self, cluster: &'c Cluster<'_>) -> Option<&'c Session> {
        cluster.state.sessions().get(self.id)
    }
}

/// Encodes a session event with the code `ERROR`. `detail` must be ASCII.
pub(super) fn error_event(session_id: i64, standing: &Standing, detail: &str) -> Vec<u8> {
    rejection_event(session_id, standing, detail, 0)
}

/// Like [`error_event`], for a request with this timestamp. If that is a stamp, it is the correlation id.
pub(super) fn rejection_event(
    session_id: i64,
    standing: &Standing,
    detail: &str,
    timestamp: i64,
) -> Vec<u8> {
    SessionEvent {
        cluster_session_id: session_id,
        correlation_id: if is_stamp(timestamp) { timestamp } else { -1 },
        leadership_term_id: standing.leadership_term_id,
        leader_member_id: standing.member_id.unwrap_or(-1),
        code: EventCode::Error,
        version: PROTOCOL_VERSION,
        leader_heartbeat_timeout_ns: None,
        detail,
    }
    .to_vec()
}
