//! The counter codes of the election states, and the table of legal state transitions (spec
//! 09 §11.1).

/// The election states, numbered as in the election state counter (type 207).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Code {
    /// The member cleans up, and performs the disk writes that must precede a canvass.
    Init = 0,
    /// The member learns where the other members' logs end.
    Canvass = 1,
    /// The member is about to become a candidate.
    Nominate = 2,
    /// The member is a candidate and is collecting votes.
    CandidateBallot = 3,
    /// The member has voted for another and is waiting for the winner.
    FollowerBallot = 4,
    /// The elected leader waits for a quorum to adopt its term.
    LeaderLogReplication = 5,
    /// The leader replays its own log.
    LeaderReplay = 6,
    /// The leader joins the log as its publisher.
    LeaderInit = 7,
    /// The leader waits for a quorum, and then appends the first event of its term.
    LeaderReady = 8,
    /// The follower copies earlier terms from the leader's archive.
    FollowerLogReplication = 9,
    /// The follower adopts the leader's term and replays its own log.
    FollowerReplay = 10,
    /// The follower requests a catch-up replay from the leader.
    FollowerCatchupInit = 11,
    /// The follower waits for the image of the catch-up replay.
    FollowerCatchupAwait = 12,
    /// The follower consumes the catch-up replay.
    FollowerCatchup = 13,
    /// The follower is about to join the live log.
    FollowerLogInit = 14,
    /// The follower waits for the image of the live log.
    FollowerLogAwait = 15,
    /// The follower reports its position to the leader and completes the election.
    FollowerReady = 16,
    /// No election is in progress.
    Closed = 17,
}

impl Code {
    /// All states, in the order of their codes.
    pub const ALL: [Self; 18] = [
        Self::Init,
        Self::Canvass,
        Self::Nominate,
        Self::CandidateBallot,
        Self::FollowerBallot,
        Self::LeaderLogReplication,
        Self::LeaderReplay,
        Self::LeaderInit,
        Self::LeaderReady,
        Self::FollowerLogReplication,
        Self::FollowerReplay,
        Self::FollowerCatchupInit,
        Self::FollowerCatchupAwait,
        Self::FollowerCatchup,
        Self::FollowerLogInit,
        Self::FollowerLogAwait,
        Self::FollowerReady,
        Self::Closed,
    ];

    /// Returns Aeron's name for the state.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Init => "INIT",
            Self::Canvass => "CANVASS",
            Self::Nominate => "NOMINATE",
            Self::CandidateBallot => "CANDIDATE_BALLOT",
            Self::FollowerBallot => "FOLLOWER_BALLOT",
            Self::LeaderLogReplication => "LEADER_LOG_REPLICATION",
            Self::LeaderReplay => "LEADER_REPLAY",
            Self::LeaderInit => "LEADER_INIT",
            Self::LeaderReady => "LEADER_READY",
            Self::FollowerLogReplication => "FOLLOWER_LOG_REPLICATION",
            Self::FollowerReplay => "FOLLOWER_REPLAY",
            Self::FollowerCatchupInit => "FOLLOWER_CATCHUP_INIT",
            Self::FollowerCatchupAwait => "FOLLOWER_CATCHUP_AWAIT",
            Self::FollowerCatchup => "FOLLOWER_CATCHUP",
            Self::FollowerLogInit => "FOLLOWER_LOG_INIT",
            Self::FollowerLogAwait => "FOLLOWER_LOG_AWAIT",
            Self::FollowerReady => "FOLLOWER_READY",
            Self::Closed => "CLOSED",
        }
    }

    /// Returns the states that may follow this one.
    ///
    /// `INIT` may follow any other state after an error. `CLOSED` may also follow a state that
    /// handles leader messages or reads the log, when the node stops on a fatal error, such as a
    /// truncation of committed data (09 §19.4 X) or a term event without a matching `TERM` entry in
    /// the recording log.
    #[must_use]
    pub const fn successors(self) -> &'static [Self] {
        match self {
            Self::Init => &[Self::Canvass, Self::LeaderLogReplication, Self::Closed],
            Self::Canvass => &[
                Self::Init,
                Self::Nominate,
                Self::FollowerBallot,
                Self::FollowerLogReplication,
                Self::FollowerReplay,
                Self::Closed,
            ],
            Self::Nominate => &[
                Self::Init,
                Self::Canvass,
                Self::CandidateBallot,
                Self::FollowerBallot,
            ],
            Self::CandidateBallot => &[
                Self::Init,
                Self::Canvass,
                Self::FollowerBallot,
                Self::LeaderLogReplication,
                Self::FollowerLogReplication,
                Self::FollowerReplay,
                Self::Closed,
            ],
            Self::FollowerBallot => &[
                Self::Init,
                Self::Canvass,
                Self::FollowerLogReplication,
                Self::FollowerReplay,
                Self::Closed,
            ],
            Self::LeaderLogReplication => &[Self::Init, Self::LeaderReplay],
            Self::LeaderReplay => &[Self::Init, Self::LeaderInit, Self::Closed],
            Self::LeaderInit => &[Self::Init, Self::LeaderReady],
            Self::LeaderReady | Self::FollowerReady => &[Self::Init, Self::Closed],
            Self::FollowerLogReplication => &[Self::Init, Self::Canvass],
            Self::FollowerReplay => &[
                Self::Init,
                Self::Canvass,
                Self::FollowerCatchupInit,
                Self::FollowerLogInit,
                Self::Closed,
            ],
            Self::FollowerCatchupInit => &[Self::Init, Self::FollowerCatchupAwait],
            Self::FollowerCatchupAwait => &[Self::Init, Self::FollowerCatchup],
            Self::FollowerCatchup => &[Self::Init, Self::FollowerLogInit, Self::Closed],
            Self::FollowerLogInit => &[
                Self::Init,
                Self::FollowerLogAwait,
                Self::FollowerReady,
                Self::Closed,
            ],
            Self::FollowerLogAwait => &[Self::Init, Self::FollowerReady],
            Self::Closed => &[Self::Init],
        }
    }

    /// Returns whether the transition from this state to `to` is legal.
    #[must_use]
    pub(crate) fn leads_to(self, to: Self) -> bool {
        self.successors().contains(&to)
    }
}
