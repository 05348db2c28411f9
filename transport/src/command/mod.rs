//! The control protocol between clients and the driver (spec 02 §6). Commands go to the driver
//! through a ring buffer, and events go to all clients through a broadcast buffer.
//!
//! Read `commands` first. Each command is a value with one encoder and one decoder. Its type id
//! is in the record header, not in the message. Messages come from other processes, so this module
//! validates each one when it is decoded and trusts no embedded length.

pub(crate) mod codes;
pub(crate) mod commands;
mod events;
#[cfg(test)]
mod tests;
mod wire;

pub use codes::{CommandCode, ErrorCode, EventCode};
pub use commands::{Command, CommandBody, CommandRefused};
pub use events::{AvailableImage, Event, PublicationError, PublicationReady};
pub use wire::Malformed;
