//! The media driver, which consists of three agents: the conductor, the sender and the receiver.
//!
//! Where Aeron has one object that three threads access, this driver splits the state into one
//! *half* per agent. The halves communicate only through shared memory (the log buffer, the
//! counters, and the atomic words of `stream_state` and `image_state`) and through the bounded
//! channels of `delegates`:
//!
//! ```text
//!   clients ──to-driver ring──► conductor ──ToSender────► sender   ──► network
//!           ◄──broadcast────────    ▲  │ ◄──FromSender───
//!                                   │  └───ToReceiver──► receiver ◄── network
//!                                   └──────FromReceiver──
//! ```
//!
//! The conductor creates a stream's log buffer, counters and socket, and passes the other half to
//! the sender or the receiver. To remove a stream, it asks that agent to release its half, and
//! frees the resources only after the agent has acknowledged. Read [`MediaDriver`] first.

mod agenda;
mod conductor;
mod context;
pub(crate) mod delegates;
pub mod directory;
pub mod encryption;
mod error_file;
mod event_log;
mod flow;
pub(crate) mod image_state;
mod interceptors;
mod name_settings;
mod network_counters;
pub(crate) mod receiver;
mod send_failures;
pub(crate) mod sender;
mod silence;
mod stall;
mod start;
pub(crate) mod stream_state;
mod tap;
mod timestamps;

use crate::cnc::notifications;
pub use conductor::{DriverConductor, endpoints::ports::PortRange};
pub use context::{DriverSettings, TerminationRule};
pub use error_file::save as save_errors;
pub use event_log::EventLogReader;
pub use flow::GroupFlowControl;
pub use name_settings::{NameResolver, Threshold};
pub use receiver::Receiver;
pub use receiver::congestion::CongestionSupplier;
pub use sender::{Sender, hold::SendHold};
pub use start::{MediaDriver, StartError};
