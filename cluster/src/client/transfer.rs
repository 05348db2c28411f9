//! A session's state during a leadership transfer: the publication to the next leader, and the
//! messages that the previous leader did not accept.

use std::collections::VecDeque;

use taranis_transport::{client::ExclusivePublication, log::Fragment};

use super::way::Way;
use crate::codecs::{IngressMessage, transfer::Invitation};

/// In the time stamp of a message, which no leader reads: whoever offered it sends it again.
pub(super) const NOT_CARRIED: i64 = -1;

/// For how long a new leader waits for the last word of the old one, which may have ended: a datagram that was lost at the end of a stream is missed with
/// the next heartbeat, after 100 ms.
pub(super) const LAST_WORD_NS: i64 = 250_000_000;

/// A session's part in a hand-over.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The leader has announced one, and its last word is waited for until then.
    pub(super) awaited_until_ns: Option<i64>,
    former: Former,
    pub(super) invited: Option<Invited>,
    /// For the next leader, oldest first.
    pub(super) untaken: VecDeque<Box<[u8]>>,
}

/// What has become of the messages to a leader that is left.
#[derive(Debug, Default)]
enum Former {
    /// Each is committed, or among the untaken.
    #[default]
    Settled,
    /// Its last word may come, and tell.
    Kept(Box<ExclusivePublication>),
    Unknown,
}

/// The way to a member that expects to lead.
#[derive(Debug)]
pub(super) struct Invited {
    pub(super) way: Way,
    invitation: Invitation,
    pub(super) until_ns: i64,
}

impl Transfer {
    /// A way that was made for another subscription is of no use.
    pub(super) fn on_invitation(&mut self, invitation: Invitation, until_ns: i64) {
        let whose = |it: &Invitation| (it.member_id, it.registration_id);
        let made = self.invited.take();
        let made = made.filter(|made| whose(&made.invitation) == whose(&invitation));
        self.invited = Some(Invited {
            way: made.map_or_else(|| Way::to(invitation.member_id), |made| made.way),
            invitation,
            until_ns,
        });
    }

    /// The way to a new leader: the one that is made, if the leader has said that it holds.
    pub(super) fn way_to(&mut self, member_id: i32, leadership_term_id: i64) -> Way {
        let holds = |Invited { invitation, .. }: &Invited| {
            invitation.member_id == member_id
                && invitation.leadership_term_id == Some(leadership_term_id)
        };
        let invited = self.invited.take().filter(holds);
        invited.map_or_else(|| Way::to(member_id), |invited| invited.way)
    }

    /// A leader is offered nothing any more; the publication to it, if that is to be looked into.
    pub(super) fn on_left(&mut self, ingress: Option<ExclusivePublication>) {
        self.former = ingress.map_or(Former::Unknown, |it| Former::Kept(Box::new(it)));
    }

    #[inline]
    pub(super) const fn has_former(&self) -> bool {
        matches!(self.former, Former::Kept(_))
    }

    /// A new leader has spoken; whether the last word is still waited for.
    pub(super) fn awaits_beside_a_new_leader(&mut self, now_ns: i64) -> bool {
        let latest_ns = now_ns.saturating_add(LAST_WORD_NS);
        self.awaited_until_ns = self.awaited_until_ns.min(Some(latest_ns));
        self.awaited_until_ns > Some(now_ns)
    }

    /// No last word is coming.
    #[inline]
    pub(super) fn give_up_former(&mut self) {
        if self.has_former() {
            self.former = Former::Unknown;
        }
    }

    /// Copies what the leader has not taken out of the publication to it.
    pub(super) fn take_back(&mut self, session_id: i32, position: i64) {
        let Former::Kept(former) = &self.former else {
            return;
        };
        let mut untaken = VecDeque::new();
        let keep = |message: Fragment<'_>| match IngressMessage::decode(message.payload) {
            Ok(IngressMessage::SessionMessage(it)) if it.header.timestamp != NOT_CARRIED => {
                untaken.push_back(it.payload.into());
            }
            _ => {}
        };
        let is_its = position == 0 || former.session_id() == session_id;
        if is_its && former.read_back(position, keep) {
            // Those of a hand-over before, which this leader was never offered.
            untaken.append(&mut self.untaken);
            (self.untaken, self.former) = (untaken, Former::Settled);
        } else {
            self.former = Former::Unknown;
        }
    }

    /// Another leads; whether nothing is lost. Otherwise nothing is carried over: it would be applied behind a gap.
    pub(super) fn conclude(&mut self) -> bool {
        self.awaited_until_ns = None;
        let is_settled = matches!(std::mem::take(&mut self.former), Former::Settled);
        if !is_settled {
            self.untaken.clear();
        }
        is_settled
    }
}
