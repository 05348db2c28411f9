//! The eight-byte header that starts every frame (03 §1.1, §1.2), and the reasons for rejecting a
//! datagram.
//!
//! ```text
//!   0               1               2               3
//!   0 1 2 3 4 5 6 7 0 1 2 3 4 5 6 7 0 1 2 3 4 5 6 7 0 1 2 3 4 5 6 7
//!  +---------------------------------------------------------------+
//!  |                         frame_length i32                      |  0
//!  +---------------+---------------+-------------------------------+
//!  |   version i8  |    flags u8   |            type i16           |  4
//!  +---------------+---------------+-------------------------------+  8
//! ```

use super::fields::{i8_at, i16_at, i32_at, put_i8, put_i16, put_i32, put_u8, u8_at};
use super::limits::FRAME_VERSION;

const FRAME_LENGTH: usize = 0;
const VERSION: usize = 4;
const FLAGS: usize = 5;
const TYPE: usize = 6;

const _: () = assert!(TYPE + 2 == BaseHeader::LENGTH);

/// The error for an invalid datagram or frame. It names the protocol rule that was violated.
///
/// It holds only a static string, so each datagram in a flood of invalid ones costs a counter
/// increment and no formatting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{rule}")]
pub struct Invalid {
    rule: &'static str,
}

impl Invalid {
    pub(super) const fn because(rule: &'static str) -> Self {
        Self { rule }
    }

    /// Returns the rule that was violated.
    #[must_use]
    pub const fn rule(self) -> &'static str {
        self.rule
    }
}

pub(super) const TOO_SMALL_TO_ENCODE: Invalid =
    Invalid::because("the buffer is shorter than the frame to be written");

/// The frame types of the protocol. The reserved ids (8, 9, 10 and −1) are rejected as unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i16)]
pub(crate) enum FrameType {
    /// Padding, which subscribers skip, such as the unused end of a term.
    Pad = 0x00,
    /// Data, or a heartbeat.
    Data = 0x01,
    /// A receiver's request to retransmit a gap.
    Nak = 0x02,
    /// A receiver's status message.
    StatusMessage = 0x03,
    /// A receiver rejects an image.
    Error = 0x04,
    /// A sender announces its stream.
    Setup = 0x05,
    /// A round-trip time measurement.
    Rttm = 0x06,
    /// Name-resolution gossip between drivers.
    Resolution = 0x07,
    /// A receiver announces the session id of its response publication.
    ResponseSetup = 0x0B,
}

impl FrameType {
    const fn from_id(id: i16) -> Option<Self> {
        Some(match id {
            0x00 => Self::Pad,
            0x01 => Self::Data,
            0x02 => Self::Nak,
            0x03 => Self::StatusMessage,
            0x04 => Self::Error,
            0x05 => Self::Setup,
            0x06 => Self::Rttm,
            0x07 => Self::Resolution,
            0x0B => Self::ResponseSetup,
            _ => return None,
        })
    }

    /// Writes the base header of a frame of `N` bytes at the start of `out`, and returns the frame.
    #[inline]
    pub(super) fn begin<const N: usize>(
        self,
        flags: u8,
        out: &mut [u8],
    ) -> Result<&mut [u8; N], Invalid> {
        let frame = out.first_chunk_mut::<N>().ok_or(TOO_SMALL_TO_ENCODE)?;
        self.put_header(N as i32, flags, frame);
        Ok(frame)
    }

    /// Writes the base header at the start of a frame that has room for it.
    #[inline]
    pub(super) fn put_header<const N: usize>(self, length: i32, flags: u8, frame: &mut [u8; N]) {
        put_i32::<FRAME_LENGTH, N>(frame, length);
        put_i8::<VERSION, N>(frame, FRAME_VERSION);
        put_u8::<FLAGS, N>(frame, flags);
        put_i16::<TYPE, N>(frame, self as i16);
    }
}

/// A validated base header. Its length is not negative, its version is 0 and its type is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BaseHeader {
    /// The unaligned length of the header and body in bytes. It is 0 only in a heartbeat.
    pub(crate) frame_length: i32,
    /// Flags, whose meaning depends on the type.
    pub(crate) flags: u8,
    /// The type of the frame.
    pub(crate) frame_type: FrameType,
}

impl BaseHeader {
    /// The length of the header in bytes.
    pub(crate) const LENGTH: usize = 8;

    /// Decodes the header at the start of a packet, with the checks that apply to every frame type
    /// (03 §1.11.2 rule 1).
    ///
    /// # Errors
    /// Fails if the packet is shorter than eight bytes, or has an unsupported version, a negative
    /// length or an unknown type.
    #[inline]
    pub(crate) fn decode(packet: &[u8]) -> Result<Self, Invalid> {
        let Some(head) = packet.first_chunk::<{ Self::LENGTH }>() else {
            return Err(Invalid::because("a packet must have at least 8 bytes"));
        };
        if i8_at::<VERSION, _>(head) != FRAME_VERSION {
            return Err(Invalid::because("the frame version must be 0"));
        }
        let frame_length = i32_at::<FRAME_LENGTH, _>(head);
        if frame_length < 0 {
            return Err(Invalid::because("a frame length must not be negative"));
        }
        let Some(frame_type) = FrameType::from_id(i16_at::<TYPE, _>(head)) else {
            return Err(Invalid::because("the frame type is unknown"));
        };
        Ok(Self {
            frame_length,
            flags: u8_at::<FLAGS, _>(head),
            frame_type,
        })
    }

    /// Like [`decode`](Self::decode), but also fails unless the frame has the type `wanted`.
    pub(super) fn decode_as(packet: &[u8], wanted: FrameType) -> Result<Self, Invalid> {
        let base = Self::decode(packet)?;
        if base.frame_type == wanted {
            Ok(base)
        } else {
            Err(Invalid::because("the frame has an unexpected type"))
        }
    }

    /// Returns the first `N` bytes of a control frame that lies within its packet. `rule` is the
    /// error for a shorter packet.
    #[inline]
    pub(super) fn fixed<'a, const N: usize>(
        self,
        packet: &'a [u8],
        rule: &'static str,
    ) -> Result<&'a [u8; N], Invalid> {
        let Some(frame) = packet.first_chunk() else {
            return Err(Invalid::because(rule));
        };
        self.within(packet)?;
        Ok(frame)
    }

    /// Checks that the frame length of a control frame does not exceed the packet's length.
    #[inline]
    pub(super) fn within(self, packet: &[u8]) -> Result<(), Invalid> {
        match usize::try_from(self.frame_length) {
            Ok(length) if length <= packet.len() => Ok(()),
            _ => Err(Invalid::because(
                "a frame must not be longer than its packet",
            )),
        }
    }
}
