//! The operator's tools that need a node's settings, or start a driver of their own.

#[cfg(feature = "cli")]
#[doc(hidden)]
pub(crate) mod client;
pub(crate) mod connection;
mod private_driver;
pub(crate) mod recorded;
pub(crate) mod remote;
pub(crate) mod restore;
mod roster_files;
pub(crate) mod scrub;
pub(crate) mod stopped_member;
pub(crate) mod temporary;
