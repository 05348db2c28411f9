//! The toggles through which tools give commands to the cluster, and to a single node (09 §4.2, §4.3).

/// The values of the control toggle (counter type 202).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Toggle {
    /// This member is not the leader.
    Inactive = 0,
    /// No command is pending.
    Neutral = 1,
    Suspend = 2,
    Resume = 3,
    Snapshot = 4,
    Shutdown = 5,
    Abort = 6,
    StandbySnapshot = 7,
}

impl Toggle {
    pub(crate) fn of(value: i64) -> Option<Self> {
        let all = [
            Self::Inactive,
            Self::Neutral,
            Self::Suspend,
            Self::Resume,
            Self::Snapshot,
            Self::Shutdown,
            Self::Abort,
            Self::StandbySnapshot,
        ];
        all.into_iter().find(|toggle| *toggle as i64 == value)
    }
}

/// The values of the node control toggle (counter type 233).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeToggle {
    /// The node accepts no commands, because its first election is not over or the node has
    /// stopped.
    Inactive = 0,
    Neutral = 1,
    ReplicateStandbySnapshot = 2,
    ValidateRecordingLog = 3,
}
