//! DATA, PAD and heartbeat frames (03 §1.3), and the traversal of the frames in a datagram
//! (03 §1.11.2 rule 2).
//!
//! ```text
//!  +---------------------------------------------------------------+
//!  |                base header (type 0x01, PAD 0x00)              |  0
//!  +---------------------------------------------------------------+
//!  |                         term_offset i32                       |  8
//!  +---------------------------------------------------------------+
//!  |                         session_id i32                        | 12
//!  +---------------------------------------------------------------+
//!  |                          stream_id i32                        | 16
//!  +---------------------------------------------------------------+
//!  |                           term_id i32                         | 20
//!  +---------------------------------------------------------------+
//!  |                       reserved_value i64                      | 24
//!  |                                                               |
//!  +---------------------------------------------------------------+
//!  |                            payload                           ... 32
//! ```
//!
//! A datagram holds one or more frames, each aligned to 32 bytes as in the term. The alignment
//! bytes after a frame are transmitted too. Only the header of a padding frame is transmitted, so
//! it is the last frame in its datagram and covers more of the stream than it carries. A heartbeat
//! is 32 bytes long and has a frame length of 0.

use super::fields::{i32_at, i64_at, put_i32, put_i64};
use super::header::{BaseHeader, FrameType, Invalid, TOO_SMALL_TO_ENCODE};
use super::limits::{DATA_HEADER_LENGTH, FRAME_ALIGNMENT, TERM_MAX_LENGTH, is_frame_offset};

const TERM_OFFSET: usize = 8;
const SESSION_ID: usize = 12;
const STREAM_ID: usize = 16;
const TERM_ID: usize = 20;
const RESERVED_VALUE: usize = 24;

const _: () = assert!(RESERVED_VALUE + 8 == DataHeader::LENGTH);

/// The header of a data or padding frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataHeader {
    /// The unaligned length of the header and payload. It covers all of the padding in a padding
    /// frame, and is 0 in a heartbeat.
    pub frame_length: i32,
    /// A combination of this type's `FLAG_*` constants.
    pub flags: u8,
    /// Whether this is a padding frame.
    pub is_padding: bool,
    /// The offset of the frame in its term.
    pub term_offset: i32,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The id of the term that contains the frame.
    pub term_id: i32,
    /// An application-defined value, 0 by default.
    pub reserved_value: i64,
}

impl DataHeader {
    /// The length of the header in bytes.
    pub(crate) const LENGTH: usize = DATA_HEADER_LENGTH;
    /// Marks the first fragment of a message.
    pub const FLAG_BEGIN: u8 = 0x80;
    /// Marks the last fragment of a message.
    pub const FLAG_END: u8 = 0x40;
    /// In a heartbeat, marks the end of the stream.
    pub(crate) const FLAG_EOS: u8 = 0x20;
    /// In a heartbeat, indicates that the publication was revoked.
    pub(crate) const FLAG_REVOKED: u8 = 0x10;
    /// The flags of a message that fits in one fragment.
    pub const FLAGS_UNFRAGMENTED: u8 = Self::FLAG_BEGIN | Self::FLAG_END;

    /// Decodes the header at the start of `frame`.
    ///
    /// # Errors
    /// Fails if the frame is neither data nor padding, or is shorter than 32 bytes.
    #[inline]
    pub fn decode(frame: &[u8]) -> Result<Self, Invalid> {
        let base = BaseHeader::decode(frame)?;
        let is_padding = match base.frame_type {
            FrameType::Pad => true,
            FrameType::Data => false,
            FrameType::Nak
            | FrameType::StatusMessage
            | FrameType::Error
            | FrameType::Setup
            | FrameType::Rttm
            | FrameType::Resolution
            | FrameType::ResponseSetup => {
                return Err(Invalid::because(
                    "a data datagram must hold data and padding frames only",
                ));
            }
        };
        let Some(header) = frame.first_chunk::<{ Self::LENGTH }>() else {
            return Err(Invalid::because("a data frame must have at least 32 bytes"));
        };
        Ok(Self {
            frame_length: base.frame_length,
            flags: base.flags,
            is_padding,
            term_offset: i32_at::<TERM_OFFSET, _>(header),
            session_id: i32_at::<SESSION_ID, _>(header),
            stream_id: i32_at::<STREAM_ID, _>(header),
            term_id: i32_at::<TERM_ID, _>(header),
            reserved_value: i64_at::<RESERVED_VALUE, _>(header),
        })
    }

    /// Encodes the header at the start of `out` and returns its length in bytes.
    ///
    /// # Errors
    /// Fails if `out` is too short, if the frame length is neither 0 nor between 32 and the maximum
    /// term length, or if the term offset is invalid.
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        if self.frame_length != 0
            && !(FRAME_ALIGNMENT..=TERM_MAX_LENGTH).contains(&self.frame_length)
        {
            return Err(Invalid::because(
                "a data frame's length must be 0 or from 32 to 1073741824",
            ));
        }
        if !is_frame_offset(self.term_offset, TERM_MAX_LENGTH) {
            return Err(Invalid::because(
                "a data frame must start at a multiple of 32 inside the term",
            ));
        }
        let header = out
            .first_chunk_mut::<{ Self::LENGTH }>()
            .ok_or(TOO_SMALL_TO_ENCODE)?;
        let frame_type = if self.is_padding {
            FrameType::Pad
        } else {
            FrameType::Data
        };
        frame_type.put_header(self.frame_length, self.flags, header);
        put_i32::<TERM_OFFSET, _>(header, self.term_offset);
        put_i32::<SESSION_ID, _>(header, self.session_id);
        put_i32::<STREAM_ID, _>(header, self.stream_id);
        put_i32::<TERM_ID, _>(header, self.term_id);
        put_i64::<RESERVED_VALUE, _>(header, self.reserved_value);
        Ok(Self::LENGTH)
    }
}

/// The state of a stream, as reported by a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamState {
    /// More data may follow.
    Open,
    /// The sender's position is the end of the stream.
    Ended,
    /// The publication was revoked, which also ends the stream.
    Revoked,
}

/// A heartbeat frame, with which an idle sender reports its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The term id of the sender's position.
    pub term_id: i32,
    /// The term offset of the sender's position.
    pub term_offset: i32,
    /// Whether the stream is open, ended or revoked.
    pub state: StreamState,
}

impl Heartbeat {
    /// The length of a heartbeat datagram in bytes.
    pub(crate) const LENGTH: usize = DATA_HEADER_LENGTH;

    /// Encodes the frame at the start of `out` and returns its length in bytes.
    ///
    /// # Errors
    /// Fails if `out` is too short or the term offset is invalid.
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        let end = match self.state {
            StreamState::Open => 0,
            StreamState::Ended => DataHeader::FLAG_EOS,
            StreamState::Revoked => DataHeader::FLAG_EOS | DataHeader::FLAG_REVOKED,
        };
        let header = DataHeader {
            frame_length: 0,
            flags: DataHeader::FLAGS_UNFRAGMENTED | end,
            is_padding: false,
            term_offset: self.term_offset,
            session_id: self.session_id,
            stream_id: self.stream_id,
            term_id: self.term_id,
            reserved_value: 0,
        };
        header.encode(out)
    }
}

/// The range of a term that a datagram covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TermSpan {
    /// The term offset of the datagram's first byte, which is a multiple of 32.
    pub term_offset: i32,
    /// The number of term bytes covered, including padding, or 0 for a heartbeat. The stream
    /// position after the datagram is its start position plus this length.
    pub length: i32,
    /// The number of bytes to copy into the term: the datagram's length, or 0 for a heartbeat.
    /// `term_offset + copied` does not exceed the term length.
    pub copied: usize,
}

/// A datagram that starts with a data or padding frame and whose length is a nonzero multiple of
/// 32.
///
/// Call [`walk`](Self::walk) to check that its frames fit the term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataDatagram<'a> {
    header: DataHeader,
    bytes: &'a [u8],
}

impl<'a> DataDatagram<'a> {
    /// Decodes a data datagram.
    ///
    /// # Errors
    /// Fails if the first frame is neither data nor padding, or if the datagram's length is not a
    /// nonzero multiple of 32.
    #[inline]
    pub fn decode(packet: &'a [u8]) -> Result<Self, Invalid> {
        let header = DataHeader::decode(packet)?;
        if !packet.len().is_multiple_of(DATA_HEADER_LENGTH) {
            return Err(Invalid::because(
                "a data datagram's length must be a multiple of 32",
            ));
        }
        Ok(Self {
            header,
            bytes: packet,
        })
    }

    /// Returns the first frame's header, which gives the datagram's stream, term and offset.
    #[must_use]
    pub const fn header(&self) -> &DataHeader {
        &self.header
    }

    /// Returns the whole datagram.
    #[must_use]
    pub const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns whether this is a heartbeat, which is exactly 32 bytes with a frame length of 0.
    #[must_use]
    pub(crate) const fn is_heartbeat(&self) -> bool {
        self.header.frame_length == 0 && self.bytes.len() == DATA_HEADER_LENGTH
    }

    /// Returns the stream state that a heartbeat reports. Returns `None` for data frames, in which
    /// the end-of-stream flags have no meaning.
    #[must_use]
    pub const fn stream_state(&self) -> Option<StreamState> {
        if !self.is_heartbeat() {
            return None;
        }
        let flags = self.header.flags;
        Some(if flags & DataHeader::FLAG_REVOKED != 0 {
            StreamState::Revoked
        } else if flags & DataHeader::FLAG_EOS != 0 {
            StreamState::Ended
        } else {
            StreamState::Open
        })
    }

    /// Validates the datagram's frames and returns the range that they cover in a term of
    /// `term_length`.
    ///
    /// Every frame must start where the previous one ended and must end inside the term. As in
    /// Aeron, the session, stream and term ids of frames after the first are not checked.
    ///
    /// # Errors
    /// Returns the first rule that is violated. The whole datagram must then be discarded.
    pub fn walk(&self, term_length: i32) -> Result<TermSpan, Invalid> {
        let term_offset = self.header.term_offset;
        if !is_frame_offset(term_offset, term_length) {
            return Err(Invalid::because(
                "a data datagram must start at a multiple of 32 inside the term",
            ));
        }
        if self.is_heartbeat() {
            return Ok(TermSpan {
                term_offset,
                length: 0,
                copied: 0,
            });
        }
        let mut expected = term_offset;
        let mut at = 0_usize;
        let mut ends_in_padding = false;
        while let Some(frame) = self
            .bytes
            .get(at..)
            .filter(|rest| rest.len() >= DATA_HEADER_LENGTH)
        {
            let header = DataHeader::decode(frame)?;
            let (aligned, end) = place(&header, expected, term_length)?;
            let room = end.wrapping_sub(expected);
            expected = end;
            at = at.saturating_add(aligned);
            // Fast path: following frames with the same base header need only their offsets
            // checked.
            while let Some(next) = self.bytes.get(at..)
                && is_like(next, frame, expected)
                && expected <= term_length.wrapping_sub(room)
            {
                expected = expected.wrapping_add(room);
                at = at.wrapping_add(aligned);
            }
            ends_in_padding = header.is_padding;
        }
        if at > self.bytes.len() && !ends_in_padding {
            return Err(Invalid::because(
                "the last data frame must end inside its datagram",
            ));
        }
        Ok(TermSpan {
            term_offset,
            length: expected.wrapping_sub(term_offset),
            copied: self.bytes.len(),
        })
    }
}

/// Returns whether `frame` has the same length, version, flags and type as `other`, and has the
/// given `term_offset`.
#[inline]
fn is_like(frame: &[u8], other: &[u8], term_offset: i32) -> bool {
    let header = frame.first_chunk::<DATA_HEADER_LENGTH>();
    frame.first_chunk::<TERM_OFFSET>() == other.first_chunk()
        && header.is_some_and(|header| i32_at::<TERM_OFFSET, _>(header) == term_offset)
}

/// Validates a frame that must start at term offset `expected`. Returns its aligned length and the
/// offset that follows it.
#[inline]
fn place(header: &DataHeader, expected: i32, term_length: i32) -> Result<(usize, i32), Invalid> {
    if header.frame_length < FRAME_ALIGNMENT {
        return Err(Invalid::because(
            "a data frame's length must be at least 32",
        ));
    }
    if header.term_offset != expected {
        return Err(Invalid::because(
            "a data frame must start where the previous one ended",
        ));
    }
    let end = aligned(header.frame_length)
        .and_then(|length| Some((length, expected.checked_add(length)?)));
    match end {
        Some((length, end)) if end <= term_length => {
            Ok((usize::try_from(length).unwrap_or(usize::MAX), end))
        }
        _ => Err(Invalid::because("a data frame must end inside its term")),
    }
}

/// Rounds a length up to a multiple of 32. Returns `None` on overflow.
const fn aligned(length: i32) -> Option<i32> {
    match length.checked_add(FRAME_ALIGNMENT.wrapping_sub(1)) {
        Some(sum) => Some(sum & FRAME_ALIGNMENT.wrapping_neg()),
        None => None,
    }
}
