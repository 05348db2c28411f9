//! The messages by which leadership depends on progress (09 §19.4 L). Aeron's members and earlier
//! releases ignore them (08 §1.1).

use taranis_runtime::sbe;

use super::codecs::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A member's notice that it is behind with its work, which it repeats, or that it has caught up.
    Lateness = 1005, block 8 {
        member_id: i32,
        is_late: bool,
    }

    /// A leader's notice that it has stepped down. Its log stream may be slow to end, and it cannot
    /// canvass while its disk hangs.
    Resignation = 1006, block 12 {
        leadership_term_id: i64,
        leader_member_id: i32,
    }

    /// A follower's notice that its leader's machine has refused a datagram (09 §19.4 N). Linux limits
    /// such refusals for each host, so another follower may get none.
    LeaderRefusal = 1007, block 8 {
        leadership_term_id: i64,
    }

    /// A leader's notice of how far it has sent the log, while it cannot commit. A follower that the
    /// commit needs may have been overrun, and would not see that by the commit position.
    SentPosition = 1008, block 16 {
        leadership_term_id: i64,
        log_position: i64,
    }

    /// A stalled leader's question whether a voter that it does not hear is running, or that voter's
    /// answer. Both go through a third member.
    Probe = 1009, block 16 {
        leader_member_id: i32,
        relay_member_id: i32,
        member_id: i32,
        is_answer: bool,
    }

    /// A member's notice that it has failed to copy the leader's log or snapshot, and where its log ends.
    CopyFailure = 1016, block 12 {
        log_position: i64,
        member_id: i32,
    }

    /// A member's phase and wall clock, which it sends to all others when its phase changes, and at intervals.
    MemberState = 1085 version 17, block 20 {
        epoch_ns: i64,
        member_id: i32,
        phase: i32,
        /// Whether one of its services leaves out the digests of its state.
        is_unchecked: bool = since 17 or false,
    }
}

/// Why a member that responds should not become the leader. The values are published in a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// It does not serve yet.
    Behind = 1,
    /// Its clock is ahead of the others'.
    ClockAhead = 2,
    /// Its state is not compared with the others', and another member's is.
    Unchecked = 3,
}

impl Obstacle {
    pub(crate) fn from_code(code: i64) -> Option<Self> {
        let mut all = [Self::Behind, Self::ClockAhead, Self::Unchecked].into_iter();
        all.find(|it| *it as i64 == code)
    }

    /// Explains the refusal of a transfer to the member `to`, or to any.
    pub(crate) const fn explain(self, to: Option<i32>) -> &'static str {
        match (self, to) {
            (Self::Behind, Some(_)) => "that member has not caught up, or its service has not",
            (Self::Behind, None) => "no other voter has caught up, including its service",
            (Self::ClockAhead, Some(_)) => "that member's clock is ahead of the others'",
            (Self::ClockAhead, None) => {
                "the clock of the possible successor is ahead of the others'"
            }
            (Self::Unchecked, Some(_)) => {
                "that member's state is not checked; `taranis cluster status` says why"
            }
            (Self::Unchecked, None) => {
                "the state of the possible successor is not checked; `taranis cluster status` says why"
            }
        }
    }
}
