//! The modes in which a client sends its messages. The state of its mode passes from each of its sessions to the next.
//!
//! | Mode | The cluster counts the messages | An offer is kept | A request is kept |
//! |---|---|---|---|
//! | `Plain` | no | not at all | until the next one begins |
//! | `Numbered` | yes, if the leader can | not at all | until the next one begins |
//! | `Windowed` | yes | until it is committed | not at all, and is never sent |
//!
//! A kept offer is sent again after each new binding, and a request when the client's state machine decides so.

use std::mem;

use taranis_runtime::{clock::Now, sbe::Malformed};
use taranis_transport::client::Refused;

use super::{
    link::{LeaderLink, SessionInfo},
    numbering::Numbering,
    windowed::Windowed,
};
use crate::{
    client::{egress::Egress, error::ClusterError, poll_outcome::Origin, typed::replies::Replies},
    consensus::codecs::callers::{CallerId, ResponseTag},
};

/// How a client sends its messages, and what it knows about their fate.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// Messages have no numbers, as those of Aeron's clients.
    Plain {
        request: Vec<u8>,
        /// Whether the session has had a change of leader.
        may_have_lost: bool,
    },
    /// Each request is applied exactly once.
    Numbered {
        request: Vec<u8>,
        numbering: Box<Numbering>,
    },
    /// Each offer is applied exactly once, and in order.
    Windowed(Box<Windowed>),
}

impl Default for Delivery {
    fn default() -> Self {
        Self::Plain {
            request: Vec::new(),
            may_have_lost: false,
        }
    }
}

impl Delivery {
    /// Returns the mode of a client with a window, which takes over `caller` if that is given.
    pub(crate) fn with_window(capacity: usize, caller: Option<CallerId>) -> Self {
        Self::Windowed(Box::new(Windowed::new(capacity, caller)))
    }

    /// Has a plain client's further messages numbered, under every leader that counts them.
    #[inline]
    pub(crate) fn start_numbering(&mut self, has_offered: bool) {
        if let Self::Plain { request, .. } = self {
            *self = Self::Numbered {
                request: mem::take(request),
                numbering: Box::new(Numbering::optional(has_offered)),
            };
        }
    }

    #[inline]
    pub(crate) fn numbering(&self) -> Option<&Numbering> {
        match self {
            Self::Plain { .. } => None,
            Self::Numbered { numbering, .. } => Some(numbering),
            Self::Windowed(windowed) => Some(windowed.numbering()),
        }
    }

    #[inline]
    pub(crate) fn numbering_mut(&mut self) -> Option<&mut Numbering> {
        match self {
            Self::Plain { .. } => None,
            Self::Numbered { numbering, .. } => Some(numbering),
            Self::Windowed(windowed) => Some(windowed.numbering_mut()),
        }
    }

    #[inline]
    pub(crate) fn windowed(&self) -> Option<&Windowed> {
        match self {
            Self::Plain { .. } | Self::Numbered { .. } => None,
            Self::Windowed(windowed) => Some(windowed),
        }
    }

    #[inline]
    pub(crate) fn windowed_mut(&mut self) -> Option<&mut Windowed> {
        match self {
            Self::Plain { .. } | Self::Numbered { .. } => None,
            Self::Windowed(windowed) => Some(windowed),
        }
    }

    #[inline]
    pub(crate) const fn is_plain(&self) -> bool {
        matches!(self, Self::Plain { .. })
    }

    #[inline]
    pub(crate) const fn has_window(&self) -> bool {
        matches!(self, Self::Windowed(_))
    }

    /// Returns whether an offer may have been lost in the latest change of leader or session.
    #[inline]
    pub(super) fn may_have_lost(&self) -> bool {
        match self {
            Self::Plain { may_have_lost, .. } => *may_have_lost,
            Self::Numbered { numbering, .. } => numbering.may_have_lost(),
            Self::Windowed(_) => false,
        }
    }

    /// Returns whether nothing waits to be sent or reported.
    pub(super) fn is_settled(&self) -> bool {
        match self {
            Self::Plain { .. } => true,
            Self::Numbered { numbering, .. } => numbering.is_settled(),
            Self::Windowed(windowed) => !windowed.has_unsent() && windowed.numbering().is_settled(),
        }
    }

    /// Fails if a client with a window can never send again.
    #[inline]
    pub(crate) fn check_final(&self) -> Result<(), ClusterError> {
        self.windowed()
            .map_or(Ok(()), |it| it.numbering().check_caller())
    }

    /// Returns the error that an earlier poll has found, once unless it is final.
    #[inline]
    pub(super) fn check(&mut self) -> Result<(), ClusterError> {
        self.check_final()?;
        self.numbering_mut().map_or(Ok(()), Numbering::take_trouble)
    }

    #[inline]
    pub(super) fn offer(
        &mut self,
        message: &[u8],
        link: &mut LeaderLink,
        now: Now,
    ) -> Result<i64, Refused> {
        match self {
            Self::Plain { .. } => link.send_message(message, now, || Ok(0)),
            Self::Numbered { numbering, .. } => numbering.send(message, false, link, now),
            Self::Windowed(windowed) => windowed.offer(message, link, now),
        }
    }

    /// Keeps a request in place of the last one.
    #[inline]
    pub(crate) fn set_request(&mut self, message: &[u8]) {
        match self {
            Self::Plain { request, .. } | Self::Numbered { request, .. } => {
                message.clone_into(request)
            }
            Self::Windowed(_) => {}
        }
    }

    /// Sends the request that is kept.
    #[inline]
    pub(super) fn send_request(&mut self, link: &mut LeaderLink, now: Now) -> Result<i64, Refused> {
        match self {
            Self::Plain { request, .. } => link.send_message(request, now, || Ok(0)),
            Self::Numbered { request, numbering } => numbering.send(request, true, link, now),
            Self::Windowed(_) => Err(Refused::BackPressured),
        }
    }

    /// Asks the leader to bind the session while that is needed. After that, it reports a new leader to `handler`,
    /// and sends a window's receipts.
    #[inline]
    pub(super) fn advance(
        &mut self,
        link: &mut LeaderLink,
        now: Now,
        handler: &mut impl FnMut(Origin, Egress<'_>),
    ) {
        match self {
            Self::Plain { .. } => {}
            Self::Numbered { numbering, .. } if numbering.is_ready() => numbering.report(handler),
            Self::Numbered { numbering, .. } => numbering.ask(link, now),
            Self::Windowed(windowed) if windowed.numbering().is_ready() => {
                windowed.numbering_mut().report(handler);
                windowed.send_receipt(false, link, now);
            }
            Self::Windowed(windowed) => windowed.ask(link, now),
        }
    }

    pub(super) fn on_new_leader(&mut self, session: &SessionInfo) {
        match self {
            Self::Plain { may_have_lost, .. } => *may_have_lost = true,
            Self::Numbered { numbering, .. } => numbering.unbind(Some(session)),
            Self::Windowed(windowed) => windowed.on_new_leader(session),
        }
    }

    pub(super) fn on_new_session(&mut self) {
        match self {
            Self::Plain { may_have_lost, .. } => *may_have_lost = false,
            Self::Numbered { numbering, .. } => numbering.unbind(None),
            Self::Windowed(windowed) => windowed.on_new_session(),
        }
    }

    /// Takes a response or an error that a service has sent in this term with this tag. Returns whether it is for the
    /// application.
    #[inline]
    pub(crate) fn on_reply(
        &mut self,
        leadership_term_id: i64,
        tag: ResponseTag,
        reply: Result<&[u8], &str>,
    ) -> bool {
        match self {
            Self::Plain { .. } | Self::Numbered { .. } => true,
            Self::Windowed(windowed) => windowed.on_reply(leadership_term_id, tag, reply),
        }
    }

    /// Takes a message from the egress that the session itself does not know.
    pub(crate) fn on_message(
        &mut self,
        message: &[u8],
        known: &SessionInfo,
        replies: Option<&mut Replies>,
    ) -> Result<(), Malformed> {
        match self {
            Self::Plain { .. } => Ok(()),
            Self::Numbered { numbering, .. } => {
                numbering.on_message(message, known.cluster_session_id)
            }
            Self::Windowed(windowed) => windowed.on_message(message, known, replies),
        }
    }
}
