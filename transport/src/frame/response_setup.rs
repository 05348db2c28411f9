//! The `RSP_SETUP` frame, with which a receiver tells a sender the session id of the response
//! publication for the sender's stream (03 §1.9).
//!
//! ```text
//!  +---------------------------------------------------------------+
//!  |                     base header (type 0x0B)                   |  0
//!  +---------------------------------------------------------------+
//!  |                         session_id i32                        |  8
//!  +---------------------------------------------------------------+
//!  |                          stream_id i32                        | 12
//!  +---------------------------------------------------------------+
//!  |                     response_session_id i32                   | 16
//!  +---------------------------------------------------------------+ 20
//! ```

use super::fields::{i32_at, put_i32};
use super::header::{BaseHeader, FrameType, Invalid};

const SESSION_ID: usize = 8;
const STREAM_ID: usize = 12;
const RESPONSE_SESSION_ID: usize = 16;

const _: () = assert!(RESPONSE_SESSION_ID + 4 == ResponseSetup::LENGTH);

/// An `RSP_SETUP` frame, which announces the session id of a response publication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResponseSetup {
    /// The session id of the publication that requested responses.
    pub session_id: i32,
    /// The stream id of the publication that requested responses.
    pub stream_id: i32,
    /// The session id of the response publication.
    pub response_session_id: i32,
}

impl ResponseSetup {
    /// The length of the frame in bytes.
    pub(crate) const LENGTH: usize = 20;

    /// Decodes an `RSP_SETUP` frame.
    ///
    /// # Errors
    /// Fails if the packet is shorter than 20 bytes, or than its frame length.
    pub(super) fn from_packet(base: BaseHeader, packet: &[u8]) -> Result<Self, Invalid> {
        let rule = "a response setup must have at least 20 bytes";
        let frame = base.fixed::<{ Self::LENGTH }>(packet, rule)?;
        Ok(Self {
            session_id: i32_at::<SESSION_ID, _>(frame),
            stream_id: i32_at::<STREAM_ID, _>(frame),
            response_session_id: i32_at::<RESPONSE_SESSION_ID, _>(frame),
        })
    }

    /// Encodes the frame at the start of `out` and returns its length in bytes.
    ///
    /// # Errors
    /// Fails if `out` is too short.
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        let frame = FrameType::ResponseSetup.begin::<{ Self::LENGTH }>(0, out)?;
        put_i32::<SESSION_ID, _>(frame, self.session_id);
        put_i32::<STREAM_ID, _>(frame, self.stream_id);
        put_i32::<RESPONSE_SESSION_ID, _>(frame, self.response_session_id);
        Ok(Self::LENGTH)
    }
}
