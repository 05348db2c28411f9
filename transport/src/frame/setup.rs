//! The SETUP frame, with which a sender announces its stream (03 §1.4).
//!
//! ```text
//!  +---------------------------------------------------------------+
//!  |                     base header (type 0x05)                   |  0
//!  +---------------------------------------------------------------+
//!  |                         term_offset i32                       |  8
//!  +---------------------------------------------------------------+
//!  |                         session_id i32                        | 12
//!  +---------------------------------------------------------------+
//!  |                          stream_id i32                        | 16
//!  +---------------------------------------------------------------+
//!  |                       initial_term_id i32                     | 20
//!  +---------------------------------------------------------------+
//!  |                        active_term_id i32                     | 24
//!  +---------------------------------------------------------------+
//!  |                         term_length i32                       | 28
//!  +---------------------------------------------------------------+
//!  |                             mtu i32                           | 32
//!  +---------------------------------------------------------------+
//!  |                             ttl i32                           | 36
//!  +---------------------------------------------------------------+ 40
//! ```

use super::fields::{i32_at, put_i32};
use super::header::{BaseHeader, FrameType, Invalid};
use super::limits::{
    FRAME_ALIGNMENT, MAX_UDP_PAYLOAD_LENGTH, MIN_SETUP_MTU_LENGTH, is_frame_offset, is_term_length,
};

const TERM_OFFSET: usize = 8;
const SESSION_ID: usize = 12;
const STREAM_ID: usize = 16;
const INITIAL_TERM_ID: usize = 20;
const ACTIVE_TERM_ID: usize = 24;
const TERM_LENGTH: usize = 28;
const MTU: usize = 32;
const TTL: usize = 36;

const _: () = assert!(TTL + 4 == Setup::LENGTH);

/// A SETUP frame, which announces a stream's parameters and the sender's position.
///
/// Both decoding and encoding validate the frame with [`check`](Self::check).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup {
    /// The frame's flags. See `Setup::FLAG_SEND_RESPONSE` and [`Setup::FLAG_GROUP`].
    pub flags: u8,
    /// The offset of the sender's position in the active term.
    pub term_offset: i32,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The id of the stream's first term.
    pub initial_term_id: i32,
    /// The term id of the sender's position.
    pub active_term_id: i32,
    /// The term length in bytes.
    pub term_length: i32,
    /// The largest datagram the sender sends.
    pub mtu_length: i32,
    /// The channel's `ttl` parameter, or 0 if it is not set.
    pub ttl: i32,
}

impl Setup {
    /// The length of the frame in bytes.
    pub(crate) const LENGTH: usize = 40;
    /// Indicates that the publication requests a response channel.
    pub(crate) const FLAG_SEND_RESPONSE: u8 = 0x80;
    /// Indicates that the sender has group semantics (multicast or multi-destination).
    pub const FLAG_GROUP: u8 = 0x40;

    /// Returns whether the publication requests a response channel.
    #[must_use]
    pub(crate) const fn wants_response(&self) -> bool {
        self.flags & Self::FLAG_SEND_RESPONSE != 0
    }

    /// Returns whether the sender has group semantics.
    #[must_use]
    pub(crate) const fn is_group(&self) -> bool {
        self.flags & Self::FLAG_GROUP != 0
    }

    /// Decodes the fields after the base header. The frame length is not checked against the
    /// packet, because with an encrypted transport the frame length can exceed the packet's
    /// (03 §1.11.2 rule 1).
    pub(super) fn from_packet(base: BaseHeader, packet: &[u8]) -> Result<Self, Invalid> {
        let Some(frame) = packet.first_chunk::<{ Self::LENGTH }>() else {
            return Err(Invalid::because("a SETUP must have at least 40 bytes"));
        };
        let setup = Self {
            flags: base.flags,
            term_offset: i32_at::<TERM_OFFSET, _>(frame),
            session_id: i32_at::<SESSION_ID, _>(frame),
            stream_id: i32_at::<STREAM_ID, _>(frame),
            initial_term_id: i32_at::<INITIAL_TERM_ID, _>(frame),
            active_term_id: i32_at::<ACTIVE_TERM_ID, _>(frame),
            term_length: i32_at::<TERM_LENGTH, _>(frame),
            mtu_length: i32_at::<MTU, _>(frame),
            ttl: i32_at::<TTL, _>(frame),
        };
        setup.check()?;
        Ok(setup)
    }

    /// Validates the stream's parameters (03 §1.11.2 rule 3).
    ///
    /// # Errors
    /// Fails if the term length is not a power of two from 64 KiB to 1 GiB, if the offset is
    /// unaligned or outside the term, or if the MTU is not a multiple of 32 from 32 to 65504.
    pub fn check(&self) -> Result<(), Invalid> {
        if !is_term_length(self.term_length) {
            return Err(Invalid::because(
                "a SETUP's term length must be a power of two from 65536 to 1073741824",
            ));
        }
        if !is_frame_offset(self.term_offset, self.term_length) {
            return Err(Invalid::because(
                "a SETUP's term offset must be a multiple of 32 inside the term",
            ));
        }
        let fits = (MIN_SETUP_MTU_LENGTH..=MAX_UDP_PAYLOAD_LENGTH).contains(&self.mtu_length);
        if !fits || self.mtu_length % FRAME_ALIGNMENT != 0 {
            return Err(Invalid::because(
                "a SETUP's MTU must be a multiple of 32 from 32 to 65504",
            ));
        }
        Ok(())
    }

    /// Encodes the frame at the start of `out` and returns its length in bytes.
    ///
    /// # Errors
    /// Fails if `out` is too short or the frame fails [`check`](Self::check).
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        self.check()?;
        let frame = FrameType::Setup.begin::<{ Self::LENGTH }>(self.flags, out)?;
        put_i32::<TERM_OFFSET, _>(frame, self.term_offset);
        put_i32::<SESSION_ID, _>(frame, self.session_id);
        put_i32::<STREAM_ID, _>(frame, self.stream_id);
        put_i32::<INITIAL_TERM_ID, _>(frame, self.initial_term_id);
        put_i32::<ACTIVE_TERM_ID, _>(frame, self.active_term_id);
        put_i32::<TERM_LENGTH, _>(frame, self.term_length);
        put_i32::<MTU, _>(frame, self.mtu_length);
        put_i32::<TTL, _>(frame, self.ttl);
        Ok(Self::LENGTH)
    }
}
