//! The components that keep up the streams to other members, exchange identities and states with them,
//! and answer backups.

pub(super) mod backups;
pub(super) mod connections;
mod duplicates;
pub(super) mod introductions;
pub(super) mod states;
