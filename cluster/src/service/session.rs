//! Client sessions: the handle that a service uses, and the container's table of open sessions
//! (08 §5.3).

use std::{collections::BTreeMap, time::Duration};

use taranis_runtime::{config::Nanos, cycle::Stopping, sbe::Message as _};
use taranis_transport::{
    client::{Aeron, ClientError, Pending, Publication, Refused},
    command::ErrorCode,
};

use super::{
    cluster::Cluster,
    error::{ContainerError, NotSent},
    queries::Outlet,
    state::Standing,
};
use crate::{
    client::PROTOCOL_VERSION,
    consensus::codecs::{
        EventCode, SessionMessageHeader, egress::SessionEvent, log::SessionOpenEvent, snapshot,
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

    /// Sends a message to the client without waiting or allocating, and returns the new position of
    /// the egress publication.
    ///
    /// Only the leader sends. On other members, the call returns [`MOCKED_OFFER`].
    ///
    /// # Errors
    /// Returns [`NotSent`]. If [`NotSent::is_retryable`] is true, call [`Cluster::idle`] and retry.
    /// The egress publication is added asynchronously when the session opens, and offers are back
    /// pressured until it is ready.
    pub fn offer(self, cluster: &mut Cluster<'_>, message: &[u8]) -> Result<i64, NotSent> {
        cluster.state.ensure_may_send()?;
        cluster.state.send_to(self.id, message)
    }

    /// Sends a message to the client, idling and retrying for up to `timeout` while it is back
    /// pressured. Returns whether the message was sent.
    ///
    /// While a callback waits, all clients wait. The session of a client that does not accept the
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
        self.send_error(cluster, timeout, &detail)
    }

    /// Sends the client a session event with the code `ERROR`, if this member has an egress
    /// publication to it.
    pub(super) fn send_error(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        detail: &str,
    ) -> Result<(), Stopping> {
        let event = error_event(self.id, cluster.state.standing(), detail);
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
    /// appears in the log. While the consensus module is busy, the call idles and retries.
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

/// The open sessions, by id.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    by_id: BTreeMap<i64, Session>,
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(super) response_stream_id: i32,
    pub(super) response_channel: Box<str>,
    pub(super) encoded_principal: Box<[u8]>,
    /// The publication for answers to queries, while the session has no egress.
    pub(super) outlet: Outlet,
    pub(super) is_closing: bool,
    /// Whether an oversized response to this session has been recorded in the error log.
    pub(super) was_reported: bool,
    egress: Egress,
}

/// The state of the egress publication to a client.
#[derive(Debug)]
enum Egress {
    /// There is no publication: this member is not the leader, its service is set not to respond to
    /// clients, or adding the publication has failed.
    None,
    /// The publication is requested with the first message, because the Aeron client's request
    /// queue was full. A new leader can have more sessions than that queue holds.
    Ask,
    Adding(Pending<Publication>),
    Open(Box<Publication>),
}

impl Sessions {
    pub(super) fn get(&self, id: i64) -> Option<&Session> {
        self.by_id.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: i64) -> Option<&mut Session> {
        self.by_id.get_mut(&id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = i64> + '_ {
        self.by_id.keys().copied()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (i64, &mut Session)> {
        self.by_id.iter_mut().map(|(id, session)| (*id, session))
    }

    /// Returns the snapshot record of each open session.
    pub(super) fn snapshot(&self) -> impl Iterator<Item = snapshot::ClientSession<'_>> {
        self.by_id
            .iter()
            .map(|(id, session)| snapshot::ClientSession {
                cluster_session_id: *id,
                response_stream_id: session.response_stream_id,
                response_channel: &session.response_channel,
                encoded_principal: &session.encoded_principal,
            })
    }

    /// Opens a session. Returns `None` if a session with that id is already open.
    pub(super) fn open(&mut self, event: &SessionOpenEvent<'_>) -> Option<&mut Session> {
        let std::collections::btree_map::Entry::Vacant(entry) =
            self.by_id.entry(event.cluster_session_id)
        else {
            return None;
        };
        Some(entry.insert(Session {
            response_stream_id: event.response_stream_id,
            response_channel: event.response_channel.into(),
            encoded_principal: event.encoded_principal.into(),
            outlet: Outlet::default(),
            is_closing: false,
            was_reported: false,
            egress: Egress::None,
        }))
    }

    /// Removes a session. Dropping it closes its egress publication.
    pub(super) fn remove(&mut self, id: i64) -> Option<Session> {
        self.by_id.remove(&id)
    }

    /// Closes the egress publications of all sessions.
    pub(super) fn disconnect(&mut self) {
        for session in self.by_id.values_mut() {
            session.egress = Egress::None;
        }
    }
}

impl Session {
    /// Starts to add the egress publication.
    pub(super) fn connect(&mut self, id: i64, aeron: &Aeron) -> Result<(), ContainerError> {
        let pending = aeron.async_add_publication(&self.response_channel, self.response_stream_id);
        self.egress = match pending {
            Ok(pending) => Egress::Adding(pending),
            Err(ClientError::Busy { .. }) => Egress::Ask,
            Err(source) => {
                self.egress = Egress::None;
                return Err(ContainerError::Response { id, source });
            }
        };
        Ok(())
    }

    /// Sends `parts` as one message. A failure to add the publication is reported once.
    #[inline]
    pub(super) fn send(
        &mut self,
        id: i64,
        parts: &[&[u8]],
        aeron: &Aeron,
        report: impl FnOnce(ContainerError),
    ) -> Result<i64, Refused> {
        let publication = self.egress(id, aeron, report)?;
        match publication.offer_parts(parts) {
            // The publication has rotated to its next term buffer, so retry at once.
            Err(Refused::AdminAction) => publication.offer_parts(parts),
            offered => offered,
        }
    }

    /// Returns whether the egress publication exists or is being added.
    pub(super) const fn has_egress(&self) -> bool {
        !matches!(self.egress, Egress::None)
    }

    /// Returns the egress publication once it has been added.
    #[inline]
    pub(super) fn egress(
        &mut self,
        id: i64,
        aeron: &Aeron,
        report: impl FnOnce(ContainerError),
    ) -> Result<&Publication, Refused> {
        if let Egress::Ask = self.egress
            && let Err(error) = self.connect(id, aeron)
        {
            report(error);
            return Err(Refused::NotConnected);
        }
        if let Egress::Adding(pending) = &mut self.egress {
            match pending.poll() {
                Ok(Some(publication)) => self.egress = Egress::Open(Box::new(publication)),
                Ok(None) => return Err(Refused::BackPressured),
                Err(source) => return Err(self.on_refused(id, source, aeron, report)),
            }
        }
        match &self.egress {
            Egress::Open(publication) => Ok(publication),
            Egress::Ask | Egress::Adding(_) => Err(Refused::BackPressured),
            Egress::None => Err(Refused::NotConnected),
        }
    }

    #[cold]
    fn on_refused(
        &mut self,
        id: i64,
        source: ClientError,
        aeron: &Aeron,
        report: impl FnOnce(ContainerError),
    ) -> Refused {
        self.egress = Egress::None;
        if source.code() == Some(ErrorCode::ResourceTemporarilyUnavailable) {
            match self.connect(id, aeron) {
                Ok(()) => return Refused::BackPressured,
                Err(error) => report(error),
            }
        } else {
            report(ContainerError::Response { id, source });
        }
        Refused::NotConnected
    }
}

/// Encodes a session event with the code `ERROR`. `detail` must be ASCII.
pub(super) fn error_event(session_id: i64, standing: &Standing, detail: &str) -> Vec<u8> {
    SessionEvent {
        cluster_session_id: session_id,
        correlation_id: -1,
        leadership_term_id: standing.leadership_term_id,
        leader_member_id: standing.member_id.unwrap_or(-1),
        code: EventCode::Error,
        version: PROTOCOL_VERSION,
        leader_heartbeat_timeout_ns: None,
        detail,
    }
    .to_vec()
}

/// Encodes the header that precedes an application's message.
#[inline]
pub(super) fn encoded(header: &SessionMessageHeader) -> [u8; SessionMessageHeader::LENGTH] {
    let mut bytes = [0; SessionMessageHeader::LENGTH];
    header
        .encode(&mut bytes)
        .expect("a session header has 32 bytes");
    bytes
}
