//! What consensus modules, services and backup nodes do with their local archive.
//!
//! Start with `link`, the control session. `orders` tracks what the archive was asked to start.
//! `copying` and `replication` fetch recordings from another archive. `purging`, `retention` and
//! `garbage` delete recordings. `snapshot` records and replays snapshots.

pub(crate) mod copying;
pub(crate) mod error;
pub(crate) mod garbage;
pub(crate) mod link;
pub(crate) mod login;
pub(crate) mod offer;
pub(crate) mod orders;
pub(crate) mod output;
pub(crate) mod purging;
pub(crate) mod recording;
pub(crate) mod replication;
pub(crate) mod retention;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod snapshot;
pub(crate) mod snapshot_ages;
