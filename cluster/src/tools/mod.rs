//! The operator's tools that need a node's settings, or start a driver of their own.

#[cfg(feature = "cli")]
pub mod client;
pub(crate) mod connection;
mod private_driver;
pub mod recorded;
pub mod remote;
pub mod restore;
mod roster_files;
pub mod scrub;
pub(crate) mod stopped_member;
pub(crate) mod temporary;
