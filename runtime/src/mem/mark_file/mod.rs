//! Mark files, which record the process that uses a directory, its heartbeat and its error log
//! (spec 01 §7).
//!
//! The owner holds a [`MarkFile`], and other processes use a [`MarkFileReader`]. This module
//! defines the header's fields and their protocol; each component defines its own variable data.
//! Callers pass in times, in milliseconds since the epoch.
//!
//! On some file systems a store to a mapped file can need new disk space. There the owner works on
//! a copy in memory ([`RegionSource::open_own`](super::RegionSource::open_own)), and changes are
//! written to the file with the next heartbeat.

pub mod layout;
pub mod link;
mod owner;
mod reader;
mod relay;

pub use layout::Kind;
pub use owner::{Activation, MarkFile, MarkFileError};
pub use reader::{MarkFileReader, Readiness};
pub use relay::{MarkAgent, MarkRelay};
