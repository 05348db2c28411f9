//! A session's state during a leadership transfer: the publication to the next leader, and what is
//! known about the messages that the previous leader was sent.

use taranis_transport::{client::ExclusivePublication, log::Fragment};

use super::unconfirmed::Unconfirmed;
use crate::{
    client::pending_ingress::PendingIngress,
    consensus::{
        codecs::{IngressMessage, transfer::Invitation},
        message_queue::MessageQueue,
    },
};

/// The header timestamp that marks a message which the session must not resend after a transfer,
/// because its sender resends it. So does any lower one, which is the negated number of an
/// exactly-once request.
pub(super) const NOT_CARRIED: i64 = -1;

/// How long a client that sees a new leader still waits for the old leader's final notice, which
/// reports the messages that it accepted. The old leader may have stopped. The wait must exceed 100
/// ms, because the loss of a stream's last datagram is detected only at the next heartbeat.
pub(crate) const FINAL_NOTICE_TIMEOUT_NS: i64 = 250_000_000;

/// A session's state during a leadership transfer.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    /// The deadline for the leader's final notice of which messages it accepted. It is set once a
    /// transfer has been announced.
    pub(super) awaited_until_ns: Option<i64>,
    former: PreviousIngress,
    pub(super) invited: Option<InvitedIngress>,
}

/// What is known about the messages sent to the previous leader.
#[derive(Debug, Default)]
enum PreviousIngress {
    /// Every message is either committed or queued for the next leader.
    #[default]
    Settled,
    /// The publication is kept, because the leader's final notice may still report what it
    /// accepted.
    Retained(Box<ExclusivePublication>),
    Unknown,
}

/// The publication to a member that expects to become leader.
#[derive(Debug)]
pub(crate) struct InvitedIngress {
    pub(crate) pending_ingress: PendingIngress,
    invitation: Invitation,
    pub(crate) until_ns: i64,
}

impl Transfer {
    /// Records an invitation to connect early to a member that expects to become leader. An
    /// existing publication is reused only if it was added for the same member and ingress
    /// subscription.
    pub(super) fn on_invitation(&mut self, invitation: Invitation, until_ns: i64) {
        let whose = |it: &Invitation| (it.member_id, it.registration_id);
        let made = self.invited.take();
        let made = made.filter(|made| whose(&made.invitation) == whose(&invitation));
        self.invited = Some(InvitedIngress {
            pending_ingress: made.map_or_else(
                || PendingIngress::to(invitation.member_id),
                |made| made.pending_ingress,
            ),
            invitation,
            until_ns,
        });
    }

    /// Returns the publication to a new leader. The one added for an invitation is reused only if
    /// that leader has confirmed the invitation for this term.
    pub(super) fn ingress_to(&mut self, member_id: i32, leadership_term_id: i64) -> PendingIngress {
        let holds = |InvitedIngress { invitation, .. }: &InvitedIngress| {
            invitation.member_id == member_id
                && invitation.leadership_term_id == Some(leadership_term_id)
        };
        let invited = self.invited.take().filter(holds);
        invited.map_or_else(
            || PendingIngress::to(member_id),
            |invited| invited.pending_ingress,
        )
    }

    /// Records that the session has stopped sending to a leader. `ingress` is the publication to
    /// that leader, if messages may have to be read back from it.
    pub(super) fn on_left(&mut self, ingress: Option<ExclusivePublication>) {
        self.former = ingress.map_or(PreviousIngress::Unknown, |it| {
            PreviousIngress::Retained(Box::new(it))
        });
    }

    pub(super) fn is_idle(&self) -> bool {
        self.awaited_until_ns.is_none() && self.invited.is_none()
    }

    #[inline]
    pub(super) const fn has_former(&self) -> bool {
        matches!(self.former, PreviousIngress::Retained(_))
    }

    /// Shortens the deadline for the old leader's final notice, now that a new leader has appeared.
    /// Returns whether the notice is still awaited.
    pub(super) fn still_awaits_final_notice(&mut self, now_ns: i64) -> bool {
        let latest_ns = now_ns.saturating_add(FINAL_NOTICE_TIMEOUT_NS);
        self.awaited_until_ns = self.awaited_until_ns.min(Some(latest_ns));
        self.awaited_until_ns > Some(now_ns)
    }

    /// Releases the publication to the previous leader, because no final notice is expected.
    #[inline]
    pub(super) fn release_previous_ingress(&mut self) {
        if self.has_former() {
            self.former = PreviousIngress::Unknown;
        }
    }

    /// Copies the messages after `position`, which the previous leader did not accept, from its
    /// publication into the queue.
    pub(super) fn recover_unaccepted(
        &mut self,
        session_id: i32,
        position: i64,
        queue: &mut Unconfirmed,
    ) {
        let PreviousIngress::Retained(former) = &self.former else {
            return;
        };
        let mut unaccepted = MessageQueue::default();
        let keep = |message: Fragment<'_>| match IngressMessage::decode(message.payload) {
            Ok(IngressMessage::SessionMessage(it)) if it.header.timestamp > NOT_CARRIED => {
                unaccepted.push(0, &[it.payload]);
            }
            _ => {}
        };
        let is_its = position == 0 || former.session_id() == session_id;
        if is_its && former.read_back(position, keep) {
            queue.carry(unaccepted);
            self.former = PreviousIngress::Settled;
        } else {
            self.former = PreviousIngress::Unknown;
        }
    }

    /// Ends the transfer, and returns true if no message was lost.
    pub(crate) fn conclude(&mut self) -> bool {
        self.awaited_until_ns = None;
        matches!(std::mem::take(&mut self.former), PreviousIngress::Settled)
    }
}
