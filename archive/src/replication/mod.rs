//! Replication, which copies a recording from another archive into this one (07 §8).
//!
//! ```text
//!   source archive ◄── requests ── Source         (a non-blocking client control session)
//!        │                           ▲
//!        │ replay                    │ one step per duty cycle
//!        ▼                           │
//!   recording subscription     ReplicationSession ── Replicating ──► conductor: catalog,
//!        │                           ▲                               extension, signals
//!        └──► recorder ── state ─────┘
//! ```
//!
//! A [`ReplicationSession`] asks the source archive for the recording's descriptor and for a
//! replay, and then monitors the local recorder's progress (`LocalRecording`). It returns the
//! actions that it needs from the local archive (`Replicating`) to the conductor. Start reading at
//! `session.rs`, then `steps.rs`.

mod live;
mod order;
mod overlap;
mod session;
mod source;
mod steps;

pub(crate) use order::ReplicationOrder;
pub(crate) use overlap::{Overlap, OverlapRead};
pub(crate) use session::{
    CopyParams, ImageProgress, LocalRecording, Replicating, ReplicationSession,
};
