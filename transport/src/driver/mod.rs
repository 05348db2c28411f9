//! The media driver: conductor, sender and receiver, each an agent of its own.
//!
//! What Aeron keeps in one object touched by three threads is here one *half* per agent. Halves meet only in shared memory
//! (the log buffer, counters, and the few words of `stream_state` and `image_state`) and through the bounded channels of
//! `delegates`:
//!
//! ```text
//!   clients ──to-driver ring──► conductor ──ToSender────► sender   ──► network
//!           ◄──broadcast────────    ▲  │ ◄──FromSender───
//!                                   │  └───ToReceiver──► receiver ◄── network
//!                                   └──────FromReceiver──
//! ```
//!
//! The conductor makes a stream (log, counters, socket) and hands the sender or receiver its half; to remove it, it asks the
//! half first, and frees only when the half has acknowledged. Read [`MediaDriver`] first.

mod conductor;
mod context;
pub(crate) mod delegates;
pub mod directory;
mod error_file;
mod event_log;
mod flow;
pub(crate) mod image_state;
mod interceptors;
mod name_settings;
mod network_counters;
pub(crate) mod receiver;
mod send_failures;
mod sender;
mod silence;
mod stall;
mod start;
pub(crate) mod stream_state;
mod tap;
mod timestamps;

pub use conductor::{DriverConductor, TerminationValidator, ports::PortRange};
pub use context::{DriverSettings, TerminationRule};
pub use error_file::save as save_errors;
pub use event_log::EventLogReader;
pub use flow::GroupFlowControl;
pub use name_settings::{NameResolver, Threshold};
pub use receiver::Receiver;
pub use receiver::congestion::CongestionSupplier;
pub use sender::Sender;
pub use start::{MediaDriver, StartError};
