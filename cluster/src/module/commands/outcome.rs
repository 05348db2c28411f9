//! The outcome of an admin command, which is published in counters for `taranis cluster` to read.
//!
//! Aeron's counters are not enough for this. Its control toggle and module state change when the
//! leader appends an action, which may never be committed, and the state `CLOSED` looks the same
//! after a shutdown as after a failure.

/// The type of the counter for the outcome of cluster-wide admin commands. Aeron has none.
pub const COMMAND_OUTCOME: i32 = 2_115;
/// The type of the counter for the last validation of this node's recording log.
pub const VALIDATION_OUTCOME: i32 = 2_116;

/// The values of the outcome counters. The leader writes `Pending` before its toggle or state shows
/// that it has accepted a command, so a tool that has seen the acceptance never reads an earlier
/// command's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The command is under way.
    Pending = 0,
    /// The command has succeeded.
    Done = 1,
    /// The command has failed.
    Failed = 2,
    /// After a cluster shutdown command, the leader has stopped, and all members have confirmed
    /// that they reached the end of the log.
    EndedWithAll = 3,
    /// The cluster has ended, and only a majority has acknowledged that.
    EndedWithMajority = 4,
    /// After a cluster shutdown command, only a minority has confirmed the end of the log. The
    /// other members may go on without the leader.
    EndedWithMinority = 5,
    /// After a cluster shutdown command, a majority has stopped, but the leader's last snapshot has
    /// failed.
    EndedWithoutSnapshot = 6,
}

impl CommandOutcome {
    /// Converts a counter value. An unknown value counts as pending.
    pub const fn of(value: i64) -> Self {
        match value {
            1 => Self::Done,
            2 => Self::Failed,
            3 => Self::EndedWithAll,
            4 => Self::EndedWithMajority,
            5 => Self::EndedWithMinority,
            6 => Self::EndedWithoutSnapshot,
            _ => Self::Pending,
        }
    }
}
