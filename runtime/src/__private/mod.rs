//! Items for the other Taranis crates. They may change in any release.

mod cycle_time;
mod file_damage;
mod readiness;
mod refusals;

pub use cycle_time::{CycleStatus, CycleTime};
pub use file_damage::FileDamage;
pub use readiness::{Due, Readiness, Schedule, wake_others};
pub use refusals::{forge_refusal, refused_sockets, report_refusals};
