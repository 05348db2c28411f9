//! The status message (SM), with which a receiver reports its position and its window (03 §1.5).
//!
//! ```text
//!  +---------------------------------------------------------------+
//!  |                     base header (type 0x03)                   |  0
//!  +---------------------------------------------------------------+
//!  |                         session_id i32                        |  8
//!  +---------------------------------------------------------------+
//!  |                          stream_id i32                        | 12
//!  +---------------------------------------------------------------+
//!  |                     consumption_term_id i32                   | 16
//!  +---------------------------------------------------------------+
//!  |                   consumption_term_offset i32                 | 20
//!  +---------------------------------------------------------------+
//!  |                       receiver_window i32                     | 24
//!  +---------------------------------------------------------------+
//!  |                         receiver_id i64                       | 28  (not aligned)
//!  |                                                               |
//!  +---------------------------------------------------------------+ 36
//!  |                          group_tag i64                        | 36  (if frame_length is 44)
//!  |                                                               |
//!  +---------------------------------------------------------------+ 44
//! ```

use super::fields::{i32_at, i64_at, put_i32, put_i64};
use super::header::{BaseHeader, FrameType, Invalid};
use super::limits::{TERM_MAX_LENGTH, is_frame_offset};

const SESSION_ID: usize = 8;
const STREAM_ID: usize = 12;
const CONSUMPTION_TERM_ID: usize = 16;
const CONSUMPTION_TERM_OFFSET: usize = 20;
const RECEIVER_WINDOW: usize = 24;
const RECEIVER_ID: usize = 28;
const GROUP_TAG: usize = 36;

const FRAME_LENGTH_UNTAGGED: i32 = 36;
const FRAME_LENGTH_TAGGED: i32 = 44;

const _: () = assert!(RECEIVER_ID + 8 == StatusMessage::LENGTH);
const _: () = assert!(GROUP_TAG + 8 == StatusMessage::LENGTH_WITH_GROUP_TAG);

/// The optional group tag at the end of a status message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupTag {
    /// The frame has 36 bytes and carries no group tag.
    Absent,
    /// The frame has 44 bytes and ends with this group tag.
    Present(i64),
    /// The frame has neither 36 nor 44 bytes. Flow control treats it as untagged. This variant
    /// cannot be encoded.
    OddLength,
}

/// A status message, which reports a receiver's consumption position and window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatusMessage {
    /// The flags. See `StatusMessage::FLAG_SEND_SETUP` and [`StatusMessage::FLAG_EOS`].
    pub flags: u8,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The term id of the receiver's position.
    pub consumption_term_id: i32,
    /// The term offset of the receiver's position.
    pub consumption_term_offset: i32,
    /// The number of bytes that the receiver accepts beyond its position.
    pub receiver_window: i32,
    /// The receiver id.
    pub receiver_id: i64,
    /// The receiver's group tag.
    pub group_tag: GroupTag,
}

impl StatusMessage {
    /// The length in bytes of a frame without a group tag.
    pub(crate) const LENGTH: usize = 36;
    /// The length in bytes of a frame with a group tag.
    pub(crate) const LENGTH_WITH_GROUP_TAG: usize = 44;
    /// Requests a SETUP frame from the sender. The term id, offset and window are then 0.
    pub(crate) const FLAG_SEND_SETUP: u8 = 0x80;
    /// Indicates that the receiver is leaving the stream.
    pub const FLAG_EOS: u8 = 0x40;

    /// Returns whether the receiver requests a SETUP frame.
    #[must_use]
    pub(crate) const fn asks_for_setup(&self) -> bool {
        self.flags & Self::FLAG_SEND_SETUP != 0
    }

    /// Returns whether the receiver is leaving the stream.
    #[must_use]
    pub(crate) const fn is_end_of_stream(&self) -> bool {
        self.flags & Self::FLAG_EOS != 0
    }

    /// Decodes a status message. Call [`check`](Self::check) to validate its offset and window
    /// against the publication.
    ///
    /// # Errors
    /// Fails if the packet is shorter than 36 bytes, or than its frame length.
    pub(super) fn from_packet(base: BaseHeader, packet: &[u8]) -> Result<Self, Invalid> {
        let rule = "a status message must have at least 36 bytes";
        let frame = base.fixed::<{ Self::LENGTH }>(packet, rule)?;
        let group_tag = match (
            base.frame_length,
            packet.first_chunk::<{ Self::LENGTH_WITH_GROUP_TAG }>(),
        ) {
            (FRAME_LENGTH_UNTAGGED, _) => GroupTag::Absent,
            (FRAME_LENGTH_TAGGED, Some(tagged)) => {
                GroupTag::Present(i64_at::<GROUP_TAG, _>(tagged))
            }
            _ => GroupTag::OddLength,
        };
        Ok(Self {
            flags: base.flags,
            session_id: i32_at::<SESSION_ID, _>(frame),
            stream_id: i32_at::<STREAM_ID, _>(frame),
            consumption_term_id: i32_at::<CONSUMPTION_TERM_ID, _>(frame),
            consumption_term_offset: i32_at::<CONSUMPTION_TERM_OFFSET, _>(frame),
            receiver_window: i32_at::<RECEIVER_WINDOW, _>(frame),
            receiver_id: i64_at::<RECEIVER_ID, _>(frame),
            group_tag,
        })
    }

    /// Validates the offset and window against the publication's term length, or against the
    /// maximum term length if the publication is unknown (03 §1.11.2 rule 5).
    ///
    /// # Errors
    /// Fails if the offset is unaligned or outside the term, or if the window is negative or larger
    /// than half the term.
    pub fn check(&self, term_length: Option<i32>) -> Result<(), Invalid> {
        let term_length = term_length.unwrap_or(TERM_MAX_LENGTH);
        if !is_frame_offset(self.consumption_term_offset, term_length) {
            return Err(Invalid::because(
                "a status message's offset must be a multiple of 32 inside the term",
            ));
        }
        if self.receiver_window < 0 || self.receiver_window > term_length / 2 {
            return Err(Invalid::because(
                "a status message's window must be from 0 to half the term length",
            ));
        }
        Ok(())
    }

    /// Encodes the frame at the start of `out` and returns its length in bytes: 36, or 44 with a
    /// group tag.
    ///
    /// # Errors
    /// Fails if `out` is too short, if the offset or window is invalid for every term length, or if
    /// the group tag is [`GroupTag::OddLength`].
    pub fn encode(&self, out: &mut [u8]) -> Result<usize, Invalid> {
        self.check(None)?;
        match self.group_tag {
            GroupTag::Absent => {
                self.put::<{ Self::LENGTH }>(out)?;
                Ok(Self::LENGTH)
            }
            GroupTag::Present(tag) => {
                let frame = self.put::<{ Self::LENGTH_WITH_GROUP_TAG }>(out)?;
                put_i64::<GROUP_TAG, _>(frame, tag);
                Ok(Self::LENGTH_WITH_GROUP_TAG)
            }
            GroupTag::OddLength => Err(Invalid::because(
                "a status message must be written with 36 or 44 bytes",
            )),
        }
    }

    fn put<'a, const N: usize>(&self, out: &'a mut [u8]) -> Result<&'a mut [u8; N], Invalid> {
        let frame = FrameType::StatusMessage.begin::<N>(self.flags, out)?;
        put_i32::<SESSION_ID, N>(frame, self.session_id);
        put_i32::<STREAM_ID, N>(frame, self.stream_id);
        put_i32::<CONSUMPTION_TERM_ID, N>(frame, self.consumption_term_id);
        put_i32::<CONSUMPTION_TERM_OFFSET, N>(frame, self.consumption_term_offset);
        put_i32::<RECEIVER_WINDOW, N>(frame, self.receiver_window);
        put_i64::<RECEIVER_ID, N>(frame, self.receiver_id);
        Ok(frame)
    }
}
