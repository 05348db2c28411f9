//! The wire format of Aeron's UDP protocol, with a validated type for each kind of frame (03 §1).
//!
//! [`Frame::decode`] takes a received datagram and returns either a typed frame or the rule that
//! the datagram breaks ([`Invalid`]). Every frame type has an `encode` method, which writes the
//! exact wire format and rejects values that a peer would reject. This module does not allocate,
//! panic or use sockets.
//!
//! ```text
//!    datagram ──► BaseHeader ──┬─► DataDatagram ──► walk(term_length) ──► TermSpan      data, padding, heartbeat
//!                              ├─► Setup                                                sender → receiver
//!                              ├─► StatusMessage, Nak ──► check(term_length)            receiver → sender
//!                              ├─► ErrorFrame, ResponseSetup                            receiver → sender
//!                              ├─► Rttm                                                 both
//!                              └─► Resolution ──► entries()                             driver ↔ driver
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

pub use data::{DataDatagram, DataFrames, DataHeader, Heartbeat, StreamState, TermSpan};
pub use error::ErrorFrame;
pub use header::{BaseHeader, FrameType, Invalid};
pub use nak::Nak;
pub use resolution::{Entries, EntryFault, Resolution, ResolutionEntry, ResolutionWriter};
pub use response_setup::ResponseSetup;
pub use rttm::Rttm;
pub use setup::Setup;
pub use status::{GroupTag, StatusMessage};

/// A datagram that passed the checks of 03 §1.11.2 which need no stream. Borrows from the datagram; allocates nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Frame<'a> {
    /// One or more data frames, a padding, or a heartbeat.
    Data(DataDatagram<'a>),
    /// A gap a receiver wants filled.
    Nak(Nak),
    /// A receiver's position and window.
    StatusMessage(StatusMessage),
    /// A receiver's error.
    Error(ErrorFrame<'a>),
    /// A sender's announcement of its stream.
    Setup(Setup),
    /// Round-trip measurement, question or answer.
    Rttm(Rttm),
    /// Name-resolution gossip.
    Resolution(Resolution<'a>),
    /// The session of a response publication.
    ResponseSetup(ResponseSetup),
}

impl<'a> Frame<'a> {
    /// Reads one datagram.
    ///
    /// Which types make sense where is the endpoint's business: a type that passes here but is not for it is ignored there.
    ///
    /// # Errors
    /// The broken rule; the datagram is to be counted in "Invalid packets" and dropped.
    #[inline]
    pub fn decode(packet: &'a [u8]) -> Result<Self, Invalid> {
        let base = BaseHeader::decode(packet)?;
        match base.frame_type {
            FrameType::Pad | FrameType::Data => DataDatagram::from_packet(packet).map(Self::Data),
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
