//! What consensus modules, services and backup nodes do with their local archive.
//!
//! Start with `link`, the control session. `orders` tracks what the archive was asked to start.
//! `fetch` copies a recording from another archive, for `snapshot_fetch` and `output`. `store` owns
//! the recordings that the recording log does not name, and `retention` expires those that it does.
//! Whatever removes data goes through `deletion`. `snapshot` records and replays snapshots.

pub(crate) mod deletion;
pub(crate) mod error;
mod fetch;
pub(crate) mod link;
pub mod login;
pub(crate) mod offer;
pub(crate) mod orders;
pub(crate) mod output;
pub(crate) mod recording;
pub(crate) mod replication;
pub(crate) mod retention;
pub mod snapshot;
pub(crate) mod snapshot_ages;
pub(crate) mod snapshot_fetch;
pub(crate) mod store;
