//! The events that a client receives, with what each of them means for messages already sent.

use std::fmt;

use super::egress::Egress;
use crate::consensus::codecs::EventCode;

/// A message or event for a client. Unlike [`Egress`], it says what may have been lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientEvent<'a> {
    /// A message from the service.
    #[non_exhaustive]
    Message {
        /// The cluster time at which the message was sent.
        timestamp: i64,
        /// The bytes that the service sent.
        payload: &'a [u8],
    },
    /// A session event, such as an error or the closing of the session.
    #[non_exhaustive]
    Session {
        /// The correlation id of the request that caused the event, or −1 if there is none.
        correlation_id: i64,
        /// The kind of event.
        code: EventCode,
        /// A description of the event.
        detail: &'a str,
    },
    /// The cluster has a new leader, with which the session continues.
    #[non_exhaustive]
    NewLeader {
        /// The new leadership term id.
        leadership_term_id: i64,
        /// The member id of the new leader.
        leader_member_id: i32,
        /// Whether messages that were offered before this event may have been lost.
        may_have_lost: bool,
    },
    /// The session has ended, and the client has opened another one.
    Reconnected(&'a Reconnection),
    /// Offers of a client [with a window](super::ClusterClient::with_window) were applied, but the
    /// service's responses to them are lost. A client's first offer has the number 1.
    #[non_exhaustive]
    ResponsesLost {
        /// The number of the first such offer. Some or all of its responses may have arrived.
        first: u64,
        /// The number of the last one.
        last: u64,
    },
}

impl ClientEvent<'_> {
    /// Returns whether messages that were offered before this event, and that the service has not
    /// responded to, may have been lost.
    pub fn may_have_lost(&self) -> bool {
        match self {
            Self::Message { .. } | Self::Session { .. } | Self::ResponsesLost { .. } => false,
            Self::NewLeader { may_have_lost, .. } => *may_have_lost,
            Self::Reconnected(reconnection) => reconnection.offered > 0,
        }
    }
}

/// The replacement of a session, and what may have been lost with the old one.
///
/// The service sees the old session close and a new one open, so it no longer associates anything
/// with this client. Whatever it sent to the old session after the last message received is lost.
///
/// [`take_reconnection`](super::BlockingClient::take_reconnection) also uses this type for a
/// leader change that may have lost offers. The session continues then, and both ids are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reconnection {
    /// Why the old session ended.
    pub why: String,
    /// The cluster session id of the old session.
    pub old_session_id: i64,
    /// The cluster session id of the new session.
    pub new_session_id: i64,
    /// The number of messages that were offered on the old session, including admin requests but
    /// not other requests. Any of them that have had no response may be lost. The client does not
    /// resend them.
    pub offered: u64,
    /// Whether a request was sent on the old session and is now sent again, so that the service may
    /// apply it twice. Only an [at-least-once](super::ClusterClient::at_least_once) client does that.
    pub resends_request: bool,
}

impl fmt::Display for Reconnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (old, new) = (self.old_session_id, self.new_session_id);
        if old == new {
            write!(f, "cluster session {new} has reconnected ({})", self.why)?;
        } else {
            write!(f, "cluster session {new} replaces {old} ({})", self.why)?;
        }
        if self.offered > 0 {
            let offered = self.offered;
            write!(f, "; of {offered} offers, the unanswered may be lost")?;
        }
        if self.resends_request {
            f.write_str("; the pending request may be applied twice")?;
        }
        Ok(())
    }
}

/// Passes the egress of one poll to a handler of [`ClientEvent`]s. A leader change, which is always
/// the last event of its poll, is held back until the session knows what it may have lost.
pub(crate) struct EventRelay<H> {
    handler: H,
    new_leader: Option<(i64, i32)>,
}

impl<H: FnMut(ClientEvent<'_>)> EventRelay<H> {
    pub(super) const fn to(handler: H) -> Self {
        Self {
            handler,
            new_leader: None,
        }
    }

    pub(super) fn on_egress(&mut self, egress: Egress<'_>) {
        match egress {
            Egress::Message { timestamp, payload } => {
                (self.handler)(ClientEvent::Message { timestamp, payload });
            }
            Egress::Session {
                correlation_id,
                code,
                detail,
            } => (self.handler)(ClientEvent::Session {
                correlation_id,
                code,
                detail,
            }),
            Egress::NewLeader {
                leadership_term_id,
                leader_member_id,
            } => self.new_leader = Some((leadership_term_id, leader_member_id)),
        }
    }

    pub(super) fn finish(mut self, may_have_lost: bool) {
        if let Some((leadership_term_id, leader_member_id)) = self.new_leader {
            (self.handler)(ClientEvent::NewLeader {
                leadership_term_id,
                leader_member_id,
                may_have_lost,
            });
        }
    }
}
