//! A session's state during a leadership transfer: the wait for the previous leader's final notice, and the
//! publication to the next leader.

use crate::{client::pending_ingress::PendingIngress, consensus::codecs::transfer::Invitation};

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
    pub(super) invited: Option<InvitedIngress>,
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

    pub(super) fn is_idle(&self) -> bool {
        self.awaited_until_ns.is_none() && self.invited.is_none()
    }

    /// Shortens the deadline for the old leader's final notice, now that a new leader has appeared.
    /// Returns whether the notice is still awaited.
    pub(super) fn still_awaits_final_notice(&mut self, now_ns: i64) -> bool {
        let Some(until_ns) = &mut self.awaited_until_ns else {
            // No transfer has been announced, or its final notice has arrived.
            return false;
        };
        *until_ns = (*until_ns).min(now_ns.saturating_add(FINAL_NOTICE_TIMEOUT_NS));
        now_ns < *until_ns
    }
}
