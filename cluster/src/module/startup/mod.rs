//! The steps from a node's files and archive to a running member. Start with `stages`.

pub(super) mod decision;
mod first_snapshot;
mod lost_log;
pub(super) mod opening;
mod restoring;
pub(super) mod single_read;
mod slot;
pub(super) mod stages;
