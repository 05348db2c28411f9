//! What the read index protocol needs to know of the election. It is taken again for each step, so
//! nothing in it can be out of date.

use crate::consensus::{
    protocol::{Common, State},
    rules::Rules,
};

/// A member's part in a term that it has not promised to leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The member has no leader, or the cluster's rules allow no reads beside the log.
    None,
    /// The member leads.
    Leader {
        /// Its leadership term.
        term: i64,
        /// The read index. It is `None` until a quorum has adopted the term, because the leader may
        /// not know until then what earlier leaders have committed (Q 2).
        index: Option<i64>,
    },
    /// The member follows.
    Follower {
        /// Its leadership term.
        term: i64,
        /// The leader's id.
        leader: i32,
    },
}

/// The facts of one step.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub(crate) own_id: i32,
    /// The member's place in the current term.
    pub standing: Standing,
    /// Whether the member remembers all its votes (09 §19.4 D).
    pub is_whole: bool,
    /// The number of voters that form a quorum.
    pub quorum_size: usize,
    /// The monotonic time.
    pub now_ns: i64,
    common: &'a Common,
}

impl<'a> View<'a> {
    /// Returns the view of a member in this state.
    pub fn of(own_id: i32, rules: Rules, common: &'a Common, state: &State, now_ns: i64) -> Self {
        let leader = state.leading().map(|leading| {
            let (term, index) = (leading.term, common.commit().max(leading.base));
            let index = leading.gate_open.then_some(index);
            (term, Standing::Leader { term, index })
        });
        let follower = state.following().and_then(|following| {
            let (term, leader) = (following.term, common.members.get(following.leader)?.id);
            Some((term, Standing::Follower { term, leader }))
        });
        let standing = match leader.or(follower) {
            Some((term, it)) if rules == Rules::Strict && !common.has_promised_above(term) => it,
            _ => Standing::None,
        };
        Self {
            own_id,
            standing,
            is_whole: !common.is_impaired(),
            quorum_size: common.quorum_size(),
            now_ns,
            common,
        }
    }

    pub(super) fn is_voter(&self, id: i32) -> bool {
        self.common.is_voter(id)
    }

    /// Returns the ids of the voters other than this member.
    pub(super) fn other_voters(&self) -> impl Iterator<Item = i32> {
        self.common
            .other_voters()
            .map(|index| self.common.members[index].id)
    }

    /// Returns the id of the leader, which may be this member.
    pub(super) const fn leader(&self) -> Option<i32> {
        match self.standing {
            Standing::None => None,
            Standing::Leader { .. } => Some(self.own_id),
            Standing::Follower { leader, .. } => Some(leader),
        }
    }
}
