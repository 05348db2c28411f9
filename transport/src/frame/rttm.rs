//! The RTTM frame, which is the request or the reply of a round-trip time measurement (03 §1.8).
//!
//! ```text
//!  +---------------------------------------------------------------+
//!  |                     base header (type 0x06)                   |  0
//!  +---------------------------------------------------------------+
//!  |                         session_id i32                        |  8
//!  +---------------------------------------------------------------+
//!  |                          stream_id i32                        | 12
//!  +---------------------------------------------------------------+
//!  |                      echo_timestamp_ns i64                    | 16
//!  |                                                               |
//!  +---------------------------------------------------------------+
//!  |                     reception_delta_ns i64                    | 24
//!  |                                                               |
//!  +---------------------------------------------------------------+
//!  |                         receiver_id i64                       | 32
//!  |                                                               |
//!  +---------------------------------------------------------------+ 40
//! ```

use super::fields::{i32_at, i64_at, put_i32, put_i64};
use super::header::{BaseHeader, FrameType, Invalid};

const SESSION_ID: usize = 8;
const STREAM_ID: usize = 12;
const ECHO_TIMESTAMP: usize = 16;
const RECEPTION_DELTA: usize = 24;
const RECEIVER_ID: usize = 32;

const _: () = assert!(RECEIVER_ID + 8 == Rttm::LENGTH);

/// A round-trip measurement frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rttm {
    /// The frame's flags. See [`Rttm::FLAG_REPLY`].
    pub flags: u8,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The requester's clock reading, which the reply echoes unchanged.
    pub echo_timestamp_ns: i64,
    /// The time that the responder took to reply.
    pub reception_delta_ns: i64,
    /// The id of the receiver that takes part in the measurement.
    pub receiver_id: i64,
}

impl Rttm {
    /// The length of the frame in bytes.
    pub(crate) const LENGTH: usize = 40;
    /// Requests a reply. Despite its name, this flag is set on the request and not on the reply.
    pub const FLAG_REPLY: u8 = 0x80;

    /// Returns whether this frame requests a reply.
    #[must_use]
    pub const fn wants_answer(&self) -> bool {
        self.flags & Self::FLAG_REPLY != 0
    }

    /// Returns the reply to this request: a copy with the flags and the reception delta set to 0.
    #[must_use]
    pub const fn answer(&self) -> Self {
        Self {
            flags: 0,
            reception_delta_ns: 0,
            ..*self
        }
    }

    /// Decodes an RTTM frame.
    ///
    /// # Errors
    /// Fails if the packet is shorter than 40 bytes, or than its frame length.
    pub(super) fn from_packet(base: BaseHeader, packet: &[u8]) -> Result<Self, Invalid> {
        let rule = "a round-trip measurement must have at least 40 bytes";
        let frame = base.fixed::<{ Self::LENGTH }>(packet, rule)?;
        Ok(Self {
            flags: base.flags,
            session_id: i32_at::<SESSION_ID, _>(frame),
            stream_id: i32_at::<STREAM_ID, _>(frame),
            echo_timestamp_ns: i64_at::<ECHO_TIMESTAMP, _>(frame),
            reception_delta_ns: i64_at::<RECEPTION_DELTA, _>(frame),
            receiver_id: i64_at::<RECEIVER_ID, _>(frame),
        })
    }

    /// Encodes the frame at the start of `out` and returns its length in bytes.
    ///
    /// # Errors
    /// Fails if `out` is too short.
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        let frame = FrameType::Rttm.begin::<{ Self::LENGTH }>(self.flags, out)?;
        put_i32::<SESSION_ID, _>(frame, self.session_id);
        put_i32::<STREAM_ID, _>(frame, self.stream_id);
        put_i64::<ECHO_TIMESTAMP, _>(frame, self.echo_timestamp_ns);
        put_i64::<RECEPTION_DELTA, _>(frame, self.reception_delta_ns);
        put_i64::<RECEIVER_ID, _>(frame, self.receiver_id);
        Ok(Self::LENGTH)
    }
}
