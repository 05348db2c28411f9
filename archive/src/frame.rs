//! The header of a recorded frame, read from the bytes of a segment file or of an in-memory buffer
//! (02 §4.1). The caller must validate its fields.

use taranis_transport::log::frame::{HEADER_LENGTH, TYPE_PAD};

/// The length of a frame header in bytes.
pub(crate) const HEADER: usize = HEADER_LENGTH as usize;

const LENGTH: usize = 0;
const FLAGS: usize = 5;
const TYPE: usize = 6;
const TERM_OFFSET: usize = 8;
const SESSION_ID: usize = 12;
const STREAM_ID: usize = 16;
const TERM_ID: usize = 20;
const RESERVED_VALUE: usize = 24;

/// The fields of a frame header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    /// The unaligned frame length, including the header. It is 0 or negative if there is no frame.
    pub(crate) length: i32,
    pub(crate) flags: u8,
    pub(crate) is_padding: bool,
    pub(crate) term_offset: i32,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) term_id: i32,
}

impl FrameHeader {
    /// Reads the header at the start of `frame`, or returns `None` if the slice is too short.
    #[inline]
    pub(crate) fn read(frame: &[u8]) -> Option<Self> {
        let header = frame.first_chunk::<HEADER>()?;
        let int = |at: usize| {
            i32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
        };
        Some(Self {
            length: int(LENGTH),
            flags: header[FLAGS],
            is_padding: type_of(header) == TYPE_PAD,
            term_offset: int(TERM_OFFSET),
            session_id: int(SESSION_ID),
            stream_id: int(STREAM_ID),
            term_id: int(TERM_ID),
        })
    }
}

#[inline]
pub(crate) fn type_of(header: &[u8; HEADER]) -> u16 {
    u16::from_le_bytes([header[TYPE], header[TYPE + 1]])
}

#[inline]
pub(crate) fn reserved_value_of(header: &[u8; HEADER]) -> i64 {
    i64::from_le_bytes(std::array::from_fn(|at| header[RESERVED_VALUE + at]))
}

/// Overwrites the session id field of a frame. The slice must contain the whole header.
pub(crate) fn put_session_id(frame: &mut [u8], session_id: i32) {
    frame[SESSION_ID..SESSION_ID + 4].copy_from_slice(&session_id.to_le_bytes());
}
