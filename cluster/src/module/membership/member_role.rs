//! A member's role in the roster, as counters and tools show it (09 §19.4 K 1).

use crate::consensus::roster::{Standing, Stored};

/// The value of a member's role counter. The counter is 0 until it is first written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// A member that votes.
    Voter = 1,
    /// A learner that stays one.
    Learner = 2,
    /// A learner that is promoted once it has caught up.
    Joining = 3,
    /// A node that is not in the roster, or has none.
    Outside = 4,
    /// A node that is stopping, because a majority has stored a roster without it.
    Removed = 5,
}

impl MemberRole {
    pub(crate) fn from_code(code: i64) -> Option<Self> {
        use MemberRole::{Joining, Learner, Outside, Removed, Voter};
        let all = [Voter, Learner, Joining, Outside, Removed];
        all.into_iter().find(|role| *role as i64 == code)
    }

    /// Returns the role of member `id`, as the node `own_id` has stored it.
    pub(crate) fn of(id: i32, stored: &Stored, own_id: i32) -> Self {
        let roster = match &stored.standing {
            Standing::Static => return Self::Voter,
            Standing::Blank => return Self::Outside,
            Standing::Known(roster) => roster,
        };
        match roster.entry(id) {
            Some(_) if id == own_id && !roster.names(id, stored.incarnation) => Self::Outside,
            Some(entry) if entry.is_voter => Self::Voter,
            Some(entry) if entry.awaits_promotion() => Self::Joining,
            Some(_) => Self::Learner,
            None => Self::Outside,
        }
    }

    pub(crate) const fn is_learner(self) -> bool {
        matches!(self, Self::Learner | Self::Joining)
    }
}
