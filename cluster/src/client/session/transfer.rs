//! A session's state during a leadership transfer: the wait for the previous leader's final notice, and the
//! publication to the next leader.

use taranis_transport::client::Aeron;

use crate::{
    client::{context::ClusterContext, endpoints::Endpoints, pending_ingress::PendingIngress},
    consensus::codecs::transfer::Invitation,
};

/// How long a client that sees a new leader still waits for the old leader's final notice, which
/// reports the messages that it accepted. The old leader may have stopped. The wait must exceed 100
/// ms, because the loss of a stream's last datagram is detected only at the next heartbeat.
pub(crate) const FINAL_NOTICE_TIMEOUT_NS: i64 = 250_000_000;

/// A session's state during a leadership transfer.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The deadline for the leader's final notice of which messages it accepted. It is set once a
    /// transfer has been announced.
    awaited_until_ns: Option<i64>,
    invited: Option<InvitedIngress>,
}

/// The publication to a member that expects to become leader.
#[derive(Debug)]
struct InvitedIngress {
    pending_ingress: PendingIngress,
    invitation: Invitation,
    until_ns: i64,
}

impl Transfer {
    pub(super) const fn await_final_notice(&mut self, until_ns: i64) {
        self.awaited_until_ns = Some(until_ns);
    }

    pub(super) const fn stop_awaiting_final_notice(&mut self) {
        self.awaited_until_ns = None;
    }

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

    pub(super) fn drop_invitation(&mut self) {
        self.invited = None;
    }

    /// Adds the publication to the expected leader, and drops an invitation that has expired.
    #[inline]
    pub(super) fn advance(
        &mut self,
        aeron: &Aeron,
        context: &ClusterContext,
        endpoints: &Endpoints,
        now_ns: i64,
    ) {
        if let Some(invited) = &mut self.invited {
            // Adding the publication early is optional, so an error only drops the invitation. If
            // that member becomes leader, the publication is added again and any error is reported.
            let made = invited.pending_ingress.advance(aeron, context, endpoints);
            if made.is_err() || now_ns > invited.until_ns {
                self.drop_invitation();
            }
        }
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
