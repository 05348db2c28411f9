//! An implementation of Aeron Archive, which records streams to disk and replays them. It includes
//! the catalog, recorder, replayer, control protocol and client.
//!
//! **This crate is not for users, and changes freely in any release.** Applications depend on the crate `taranis`.
//!
//! ```text
//!   term buffer ──► recorder::Writer ──► segment files ──► replayer (publishes them again)
//!       ▲                │ Recorded(position)
//!   replication          ▼
//!   client ──► codecs ──► conductor ──► catalog::Catalog ──► archive.catalog
//! ```
//!
//! The catalog and the segment files use Aeron's formats (06 §3). Read `catalog::layout` and
//! `segment` first. `recorder::Writer` then shows how data reaches the disk, and
//! `catalog::recover` how a recording is recovered after a crash.
//! `sums` detects damage in segment files, and `conductor::inspector` has it repaired.
#![forbid(unsafe_code)]

pub mod catalog;
pub mod checksum;
pub mod client;
pub mod codecs;
pub mod conductor;
pub mod context;
mod control;
pub mod error;
mod frame;
mod frame_check;
mod gauge;
mod io_failure;
mod mark;
mod publication;
pub mod recorder;
mod replayer;
mod replication;
pub mod secret_rng;
pub mod segment;
mod settings;
pub mod sums;
mod timers;
pub mod tool;
mod trail;
mod worker;
