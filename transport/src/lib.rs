//! Aeron Transport: channel URIs, frames, log buffers, the command-and-control (CnC) file, the
//! client and the media driver.
//!
//! **This crate is not for users, and changes freely in any release.** Applications depend on the crate `taranis`.
//!
//! ```text
//!   client ──command──► cnc (ring) ──► driver ──frame──► network
//!          ◄──event──── cnc (broadcast)  │
//!          ◄────────────── log buffers ──┘   counters: readable by any process
//! ```
//!
//! The modules that define formats ([`uri`], `frame`, `cnc`, `command`, [`counters`] and
//! `log`) depend on neither the client nor the driver. Read `log` first, because every message
//! passes through a log buffer, and then [`client`] or [`driver`].
#![deny(unsafe_code)]

pub mod client;
pub mod cnc;
pub mod command;
mod counter_types;
pub mod counters;
pub mod driver;
pub mod frame;
pub mod log;
pub mod loss_report;
pub mod security;
pub mod tools;
pub mod uri;
