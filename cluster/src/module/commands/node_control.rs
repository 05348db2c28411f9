//! Admin commands for a single node, whether leader or follower. They arrive through the node
//! control toggle (09 §4.3, §17.6).

use crate::module::{
    control::Control, election_state::Election, monitoring::counters::ModuleCounters,
};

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

impl NodeToggle {
    /// Returns whether the toggle holds this command, and the node may start it. The toggle keeps
    /// its value until the command is done, so that the tool knows when to read the outcome.
    #[inline]
    pub(crate) fn is_requested(
        self,
        counters: &ModuleCounters,
        election: &Election,
        control: &Control,
    ) -> bool {
        counters.node_toggle() == self as i64 && election.is_closed() && control.is_active()
    }
}
