//! Aeron Archive: catalog, segments, recorder, replayer, control protocol and client.
//!
//! ```text
//!   term buffer ──► recorder::Writer ──► segment files ──► replayer (reads them back into a stream)
//!       ▲                │ Recorded(position)
//!   replication          ▼
//!   client ──► codecs ──► conductor ──► catalog::Catalog ──► archive.catalog
//! ```
//!
//! On disk everything is Aeron's (06 §3): read [`catalog::layout`] and [`segment`] first, then [`recorder::Writer`] for how
//! bytes get there, and [`catalog::recover`] for what a crash leaves of them.
#![forbid(unsafe_code)]

pub mod catalog;
pub mod checksum;
pub mod client;
pub mod codecs;
pub mod conductor;
pub mod context;
pub mod control;
pub mod error;
mod frame;
mod frame_check;
mod gauge;
mod io_failure;
mod mark;
mod publication;
pub mod recorder;
pub mod replayer;
mod replication;
pub mod segment;
pub mod tool;
mod worker;
