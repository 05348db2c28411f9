//! Aeron Transport: channel URIs, frames, log buffers, the command-and-control (CnC) file, the
//! client and the media driver.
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

// Internal modules are hidden from the documentation. They stay visible to Clippy, because the lint
// `missing_docs` skips hidden items.
pub mod client;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod cnc;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod command;
mod counter_types;
pub mod counters;
pub mod driver;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod frame;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod log;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod loss_report;
pub mod security;
pub mod tools;
pub mod uri;

/// Items for the other Taranis crates. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::{
        client::{
            aeron::{
                announce_presence, event_position, is_simulated, omit_remote_waker, remote_waker,
            },
            publication::{facts::refusals, offer_with_reserved_value},
        },
        driver::{encryption::announcement::Announcement, sender::hold::SendHold},
        security::users::users_line,
        uri::protection::response_channel,
    };
}
