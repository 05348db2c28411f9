//! The wire format of Aeron's UDP protocol, with a validated type for each kind of frame (03 §1).
//!
//! [`Frame::decode`] takes a received datagram and returns either a typed frame or the rule that
//! the datagram breaks ([`Invalid`]). Frames are written by their `encode` methods (RES frames by
//! `ResolutionWriter`), which produce the exact wire format and reject values that a peer would
//! reject. This module does not allocate, panic or use sockets.
//!
//! ```text
//!   datagram ──► BaseHeader
//!     ├─► DataDatagram ──► walk(term_length) ──► TermSpan   data, padding, heartbeat
//!     ├─► Setup                                             sender → receiver
//!     ├─► StatusMessage, Nak ──► check(term_length)         receiver → sender
//!     ├─► ErrorFrame, ResponseSetup                         receiver → sender
//!     ├─► Rttm                                              both
//!     └─► Resolution ──► entries()                          driver ↔ driver
//! ```
//!
//! `decode` checks the rules that need no knowledge of the stream. The rules that depend on the
//! term length are checked separately, by `walk` and `check`, because a frame for an unknown stream
//! is dropped without being validated or counted (03 §1.11.2).
//!
//! The frame formats are identical in Aeron 1.51.0 to 1.54.0. The checks are those of
//! release 1.53.0, and they accept everything that a correct peer of any version sends.

#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

mod data;
mod error;
mod fields;
mod header;
pub mod limits;
mod nak;
mod resolution;
mod response_setup;
mod rttm;
mod setup;
mod status;

pub use data::{DataDatagram, DataHeader, Heartbeat, StreamState, TermSpan};
pub use error::ErrorFrame;
pub use header::Invalid;
pub(crate) use header::{BaseHeader, FrameType};
pub use nak::Nak;
pub use resolution::{Entries, EntryFault, Resolution, ResolutionEntry, ResolutionWriter};
pub use response_setup::ResponseSetup;
pub use rttm::Rttm;
pub use setup::Setup;
pub use status::{GroupTag, StatusMessage};

/// A decoded datagram that has passed the stream-independent checks of 03 §1.11.2. It borrows from
/// the datagram and does not allocate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Frame<'a> {
    /// One or more data frames, a padding frame, or a heartbeat.
    Data(DataDatagram<'a>),
    /// A receiver's request to retransmit a gap.
    Nak(Nak),
    /// A receiver's position and window.
    StatusMessage(StatusMessage),
    /// A receiver's error.
    Error(ErrorFrame<'a>),
    /// A sender's announcement of its stream.
    Setup(Setup),
    /// The request or reply of a round-trip time measurement.
    Rttm(Rttm),
    /// Name-resolution gossip.
    Resolution(Resolution<'a>),
    /// The announcement of a response publication's session id.
    ResponseSetup(ResponseSetup),
}

impl<'a> Frame<'a> {
    /// Decodes one datagram.
    ///
    /// All frame types are accepted here. Each endpoint ignores the types that are not meant for
    /// it.
    ///
    /// # Errors
    /// Returns the violated rule. The caller should drop the datagram and increment the "Invalid
    /// packets" counter.
    #[inline]
    pub fn decode(packet: &'a [u8]) -> Result<Self, Invalid> {
        let base = BaseHeader::decode(packet)?;
        match base.frame_type {
            FrameType::Pad | FrameType::Data => DataDatagram::decode(packet).map(Self::Data),
            FrameType::Nak => Nak::from_packet(base, packet).map(Self::Nak),
            FrameType::StatusMessage => {
                StatusMessage::from_packet(base, packet).map(Self::StatusMessage)
            }
            FrameType::Error => ErrorFrame::from_packet(base, packet).map(Self::Error),
            FrameType::Setup => Setup::from_packet(base, packet).map(Self::Setup),
            FrameType::Rttm => Rttm::from_packet(base, packet).map(Self::Rttm),
            FrameType::Resolution => Resolution::from_packet(base, packet).map(Self::Resolution),
            FrameType::ResponseSetup => {
                ResponseSetup::from_packet(base, packet).map(Self::ResponseSetup)
            }
        }
    }
}
