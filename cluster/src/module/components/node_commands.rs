//! Admin commands for a single node, whether leader or follower. They arrive through the node
//! control toggle (09 §4.3, §17.6).

use crate::module::{
    commands::toggles::NodeToggle, control::Control, election_state::Election,
    monitoring::counters::ModuleCounters,
};

/// Returns whether the toggle holds `command`, and the node may start it. The toggle keeps its
/// value until the command is done, so that the tool knows when to read the outcome.
#[inline]
pub(super) fn is_requested(
    command: NodeToggle,
    counters: &ModuleCounters,
    election: &Election,
    control: &Control,
) -> bool {
    counters.node_toggle() == command as i64 && election.is_closed() && control.is_active()
}
