//! Items for the other Taranis crates. They may change in any release.

mod cycle_time;
mod file_damage;
pub(crate) mod file_owner;
mod file_pacing;
pub(crate) mod file_refusals;
mod memory;
mod process_watch;
mod readiness;
mod refusals;
mod running_clock;
mod sim_action;
mod socket_buffers;
mod sparse_copy;
mod threads;

pub use crate::group::{AGENT_TIMES_FILE, TurnTimes};
pub use crate::mem::counters::held::HeldCounter;
pub use crate::sim::invariants::checks_all_invariants;
pub use crate::testing::ports::reserve_ports;
pub use crate::wakers::descriptor::{WakeDescriptor, wake_listeners};
pub use cycle_time::{CycleStatus, CycleTime};
pub use file_damage::FileDamage;
pub use file_pacing::{allocate, evict, write_back, write_on_helper};
pub use file_refusals::{explain, explain_private};
pub use memory::{cache_lines, free_in_background, lock_memory, locked_memory_limit, reserve_heap};
pub use process_watch::ProcessWatch;
pub use readiness::{
    Due, Readiness, Schedule, allow_brief_cycles, await_earlier_agents, omit_brief_cycles,
    wake_others, wake_when_idle, wake_when_idle_from,
};
pub use refusals::{forge_refusal, refused_sockets, report_refusals};
pub use running_clock::RunningClock;
pub use sim_action::SimAction;
pub use socket_buffers::granted_buffers;
pub use sparse_copy::copy_sparse;
pub use threads::{
    inherited_cores, invoked_state, keep_off_cores, keep_off_cores_during, pinned_core,
    reserve_cores, set_timing, share_turn_times, spawn_batch_thread, use_real_time_priority,
};
