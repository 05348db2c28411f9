//! The NAK frame, with which a receiver requests the retransmission of one range of one term
//! (03 §1.6).
//!
//! ```text
//!  +---------------------------------------------------------------+
//!  |                     base header (type 0x02)                   |  0
//!  +---------------------------------------------------------------+
//!  |                         session_id i32                        |  8
//!  +---------------------------------------------------------------+
//!  |                          stream_id i32                        | 12
//!  +---------------------------------------------------------------+
//!  |                           term_id i32                         | 16
//!  +---------------------------------------------------------------+
//!  |                         term_offset i32                       | 20
//!  +---------------------------------------------------------------+
//!  |                           length i32                          | 24
//!  +---------------------------------------------------------------+ 28
//! ```

use super::fields::{i32_at, put_i32};
use super::header::{BaseHeader, FrameType, Invalid};
use super::limits::{TERM_MAX_LENGTH, is_frame_offset};

const SESSION_ID: usize = 8;
const STREAM_ID: usize = 12;
const TERM_ID: usize = 16;
const TERM_OFFSET: usize = 20;
const RANGE_LENGTH: usize = 24;

const _: () = assert!(RANGE_LENGTH + 4 == Nak::LENGTH);

/// A NAK frame, which requests `length` bytes from `term_offset` in the term `term_id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Nak {
    /// The publication's session id.
    pub session_id: i32,
    /// The publication's stream id.
    pub stream_id: i32,
    /// The id of the term that contains the gap.
    pub term_id: i32,
    /// The term offset at which the gap starts.
    pub term_offset: i32,
    /// The length of the gap in bytes. A length of 0 requests nothing.
    pub length: i32,
}

impl Nak {
    /// The length of the frame in bytes.
    pub(crate) const LENGTH: usize = 28;

    /// Decodes a NAK. Call [`check`](Self::check) to validate its range against the publication.
    ///
    /// # Errors
    /// Fails if the packet is shorter than 28 bytes, or than its frame length.
    pub(super) fn from_packet(base: BaseHeader, packet: &[u8]) -> Result<Self, Invalid> {
        let rule = "a NAK must have at least 28 bytes";
        let frame = base.fixed::<{ Self::LENGTH }>(packet, rule)?;
        Ok(Self {
            session_id: i32_at::<SESSION_ID, _>(frame),
            stream_id: i32_at::<STREAM_ID, _>(frame),
            term_id: i32_at::<TERM_ID, _>(frame),
            term_offset: i32_at::<TERM_OFFSET, _>(frame),
            length: i32_at::<RANGE_LENGTH, _>(frame),
        })
    }

    /// Validates the range against the publication's term length (03 §1.11.2 rule 4).
    ///
    /// # Errors
    /// Fails if the offset is unaligned or outside the term, if the length is negative, or if the
    /// range extends beyond the term.
    pub fn check(&self, term_length: i32) -> Result<(), Invalid> {
        if !is_frame_offset(self.term_offset, term_length) {
            return Err(Invalid::because(
                "a NAK must start at a multiple of 32 inside the term",
            ));
        }
        if self.length < 0 {
            return Err(Invalid::because("a NAK's length must not be negative"));
        }
        match self.term_offset.checked_add(self.length) {
            Some(end) if end <= term_length => Ok(()),
            _ => Err(Invalid::because("a NAK must not reach beyond the term")),
        }
    }

    /// Encodes the frame at the start of `out` and returns its length in bytes.
    ///
    /// # Errors
    /// Fails if `out` is too short or the range is invalid for every term length.
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        self.check(TERM_MAX_LENGTH)?;
        let frame = FrameType::Nak.begin::<{ Self::LENGTH }>(0, out)?;
        put_i32::<SESSION_ID, _>(frame, self.session_id);
        put_i32::<STREAM_ID, _>(frame, self.stream_id);
        put_i32::<TERM_ID, _>(frame, self.term_id);
        put_i32::<TERM_OFFSET, _>(frame, self.term_offset);
        put_i32::<RANGE_LENGTH, _>(frame, self.length);
        Ok(Self::LENGTH)
    }
}
