//! Client sessions: the handle that a service uses, and the container's table of open sessions
//! (08 §5.3).

use std::{collections::BTreeMap, mem, time::Duration};

use taranis_runtime::{config::Nanos, cycle::Stopping, sbe::Message as _};
use taranis_transport::{
    client::{Aeron, ClientError, Pending, Publication, Refused},
    command::ErrorCode,
};

use super::{
    cluster::Cluster,
    error::{ContainerError, NotSent},
};
use crate::{
    client::PROTOCOL_VERSION,
    codecs::{
        EventCode, SessionMessageHeader, egress::SessionEvent, log::SessionOpenEvent, snapshot,
    },
};

/// What an offer returns on a member that does not lead: nothing was sent, and nothing has to be.
pub const MOCKED_OFFER: i64 = 1;

/// A client's session. It is a name: it may be kept, across changes of leader too, for as long as the session is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientSession {
    id: i64,
}

impl ClientSession {
    pub(super) fn of(id: i64) -> Self {
        Self { id }
    }

    /// Its id in the cluster.
    pub fn id(self) -> i64 {
        self.id
    }

    /// Sends a message to the client, if this member leads; the others return [`MOCKED_OFFER`]. Allocates nothing.
    ///
    /// # Errors
    /// [`NotSent`]; [`NotSent::is_retryable`] says whether to [`Cluster::idle`] and try again. The way to the client is
    /// made while the session is opened: until it is there, an offer is back pressured.
    pub fn offer(self, cluster: &mut Cluster<'_>, message: &[u8]) -> Result<i64, NotSent> {
        cluster.ensure_may_send()?;
        cluster.node.send_to(self.id, message)
    }

    /// Offers until the client takes the message, and idles meanwhile; says whether it was sent. What a callback waits for, all clients wait for: so one that
    /// takes nothing for so long is closed, and one that is being closed is not waited for. Followers send nothing and say yes.
    ///
    /// A message that is too long for the client's egress becomes an error with its length and the limit, for the client and in the node's error log.
    ///
    /// # Errors
    /// [`Stopping`]: the callback must come back, with this error.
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
                self.report(
                    cluster,
                    timeout,
                    ContainerError::AnswerTooLong { id, length, max },
                )?;
            }
            Err(_) => {}
        }
        Ok(false)
    }

    /// The same for a service that deals itself with what was not sent, and nobody else is told: the inner result says why. Only a
    /// leader gets an error there, so the service's state must not depend on it.
    ///
    /// # Errors
    /// As [`Self::offer_within`].
    pub fn try_offer_within(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        message: &[u8],
    ) -> Result<Result<(), NotSent>, Stopping> {
        Ok(
            match self.within(cluster, timeout, |cluster| self.offer(cluster, message))? {
                // The stream counts the session's header, too.
                Err(NotSent::Refused(Refused::MessageTooLong { max, .. })) => {
                    let max = max.saturating_sub(SessionMessageHeader::LENGTH);
                    Err(Refused::MessageTooLong {
                        length: message.len(),
                        max,
                    }
                    .into())
                }
                sent => sent,
            },
        )
    }

    /// Tells the client, and once a session the error log. It is not the callback's error: any client with short terms could stop the leader.
    #[cold]
    fn report(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        error: ContainerError,
    ) -> Result<(), Stopping> {
        let detail = error.to_string();
        let session = cluster.node.sessions.get_mut(self.id);
        if session.is_some_and(|session| !mem::replace(&mut session.was_reported, true)) {
            cluster.node.faults.push(error);
        }
        self.send_error(cluster, timeout, &detail)
    }

    /// Sends the client a session event with the code ERROR, if this member answers it.
    pub(super) fn send_error(
        self,
        cluster: &mut Cluster<'_>,
        timeout: Duration,
        detail: &str,
    ) -> Result<(), Stopping> {
        let event = SessionEvent {
            cluster_session_id: self.id,
            correlation_id: -1,
            leadership_term_id: cluster.leadership_term_id(),
            leader_member_id: cluster.member_id().unwrap_or(-1),
            code: EventCode::Error,
            version: PROTOCOL_VERSION,
            leader_heartbeat_timeout_ns: None,
            detail,
        }
        .to_vec();
        let tell = |cluster: &mut Cluster<'_>| {
            let node = &mut *cluster.node;
            let session = node.sessions.get_mut(self.id);
            let session = session.ok_or(NotSent::UnknownSession { id: self.id })?;
            let report = |error| node.faults.push(error);
            Ok(session.send(self.id, &[&event], &node.aeron, report)?)
        };
        // A client that takes not even this is gone, or was closed.
        self.within(cluster, timeout, tell).map(drop)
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
            if until_ns.is_some_and(|until_ns| cluster.mono_ns() >= until_ns) {
                // This fails only if the session is closed already or the node is stopping.
                let _ = self.close(cluster);
                return Ok(Err(not_sent));
            }
            cluster.idle()?;
            // The time before is that of the turn's begin, and the callback may have taken long since.
            until_ns
                .get_or_insert_with(|| cluster.mono_ns().saturating_add(Nanos::from(timeout).0));
        }
    }

    /// Asks the consensus module to close the session; it ends with a session close event in the log.
    ///
    /// # Errors
    /// [`NotSent::UnknownSession`] if it is closed already; otherwise as [`Cluster::offer`], which
    /// also waits while the consensus module is busy.
    pub fn close(self, cluster: &mut Cluster<'_>) -> Result<(), NotSent> {
        cluster.ensure_may_send()?;
        cluster.send_to_module(|node| node.close_session(self.id))
    }

    /// Channel of its answers; `None` once it is closed.
    pub fn response_channel<'c>(self, cluster: &'c Cluster<'_>) -> Option<&'c str> {
        cluster
            .node
            .sessions
            .get(self.id)
            .map(|session| &*session.response_channel)
    }

    /// Whom it was authenticated as, possibly nothing; `None` once it is closed.
    pub fn encoded_principal<'c>(self, cluster: &'c Cluster<'_>) -> Option<&'c [u8]> {
        cluster
            .node
            .sessions
            .get(self.id)
            .map(|session| &*session.encoded_principal)
    }

    /// Whether its closing was asked for in this term.
    pub fn is_closing(self, cluster: &Cluster<'_>) -> bool {
        cluster
            .node
            .sessions
            .get(self.id)
            .is_some_and(|session| session.is_closing)
    }
}

/// The open sessions, by id.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    by_id: BTreeMap<i64, Session>,
}

/// An open session.
#[derive(Debug)]
pub(super) struct Session {
    response_stream_id: i32,
    response_channel: Box<str>,
    encoded_principal: Box<[u8]>,
    pub(super) is_closing: bool,
    /// The error log has an answer that was too long for it.
    was_reported: bool,
    egress: Egress,
}

/// The way to a client.
#[derive(Debug)]
enum Egress {
    /// This member does not lead, does not answer, or could not open it.
    None,
    /// To be asked for with the first message: a new leader has more clients than requests can wait.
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

    /// All of them, as a snapshot holds them.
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

    /// Opens a session; `None` when one of its id is open.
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
            is_closing: false,
            was_reported: false,
            egress: Egress::None,
        }))
    }

    /// Takes a session out, and its egress down.
    pub(super) fn remove(&mut self, id: i64) -> Option<Session> {
        self.by_id.remove(&id)
    }

    /// Takes the ways to all clients down.
    pub(super) fn disconnect(&mut self) {
        for session in self.by_id.values_mut() {
            session.egress = Egress::None;
        }
    }
}

impl Session {
    /// Begins to open the way to the client.
    pub(super) fn connect(&mut self, id: i64, aeron: &Aeron) -> Result<(), ContainerError> {
        let asked = aeron.async_add_publication(&self.response_channel, self.response_stream_id);
        match asked {
            Ok(pending) => {
                self.egress = Egress::Adding(pending);
                Ok(())
            }
            Err(ClientError::Busy { .. }) => {
                self.egress = Egress::Ask;
                Ok(())
            }
            Err(source) => {
                self.egress = Egress::None;
                Err(ContainerError::Response { id, source })
            }
        }
    }

    /// Sends the parts as one message. A way that can't be opened is reported, once.
    #[inline]
    pub(super) fn send(
        &mut self,
        id: i64,
        parts: &[&[u8]],
        aeron: &Aeron,
        report: impl FnOnce(ContainerError),
    ) -> Result<i64, Refused> {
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
                Err(source) => {
                    return Err(self.on_refused(id, source, aeron, report));
                }
            }
        }
        match &self.egress {
            Egress::Open(publication) => {
                match publication.offer_parts(parts) {
                    // The term has been rotated, and the next one is ready.
                    Err(Refused::AdminAction) => publication.offer_parts(parts),
                    offered => offered,
                }
            }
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

/// The bytes before an application's message.
#[inline]
pub(super) fn encoded(header: &SessionMessageHeader) -> [u8; SessionMessageHeader::LENGTH] {
    let mut bytes = [0; SessionMessageHeader::LENGTH];
    header
        .encode(&mut bytes)
        .expect("a session header has 32 bytes");
    bytes
}
