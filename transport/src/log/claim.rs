//! A claimed frame that is written in place (`Claim`), and the reasons why an offer or a claim can
//! fail (`Refused`) (02 §4.2, §4.7).

use super::{
    append::waker::AppendWaker,
    frame::{self, HEADER_LENGTH, TYPE_PAD},
    term::Term,
};

/// Space for one frame in a term, to be written in place. It is the only way to get a `&mut [u8]`
/// into a term.
///
/// Dropping it without [`Claim::commit`], including during a panic, aborts it, and readers skip it
/// as padding. A leaked claim blocks the stream's readers. On a concurrent publication the driver
/// unblocks the stream after a timeout (15 s by default). It does the same for a claim that is held
/// that long, and a late commit then writes into padding. On an exclusive publication the driver
/// does not intervene while the client is alive.
#[derive(Debug)]
#[must_use = "dropping a claim aborts it"]
pub struct Claim<'a> {
    term: Term<'a>,
    offset: i32,
    frame_length: i32,
    end_position: i64,
    /// Wakes a parked driver, or for IPC the parked subscribers, after the commit.
    append_waker: Option<&'a AppendWaker>,
}

impl<'a> Claim<'a> {
    /// Creates a claim for the frame at `offset`, whose header has already been written.
    ///
    /// # Safety
    /// The caller must have exclusive access to the frame, which must be uncommitted.
    #[inline]
    pub(super) unsafe fn new(
        term: Term<'a>,
        offset: i32,
        frame_length: i32,
        end_position: i64,
    ) -> Self {
        Self {
            term,
            offset,
            frame_length,
            end_position,
            append_waker: None,
        }
    }

    /// Sets the waker that wakes a parked driver, or for IPC the parked subscribers, after the
    /// commit.
    #[inline]
    pub(crate) fn with_append_waker(mut self, append_waker: &'a AppendWaker) -> Self {
        self.append_waker = Some(append_waker);
        self
    }

    /// Returns the payload to fill. Its initial contents are unspecified, though usually zero.
    #[inline]
    pub fn payload(&mut self) -> &mut [u8] {
        // SAFETY: by the contract of `new`, the frame is exclusive to this claim and uncommitted
        // while the claim lives. `&mut self` prevents a second borrow.
        unsafe { self.term.payload_mut(self.offset, self.frame_length) }
    }

    /// Returns the length of the payload, in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        (self.frame_length - HEADER_LENGTH) as usize
    }

    /// Returns whether the payload is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.frame_length == HEADER_LENGTH
    }

    /// Returns the offset of the frame in its term.
    #[inline]
    pub fn term_offset(&self) -> i32 {
        self.offset
    }

    /// Returns the position after the frame, which [`Claim::commit`] also returns.
    #[inline]
    pub fn position(&self) -> i64 {
        self.end_position
    }

    /// Returns the frame's flags. By default they mark it as unfragmented.
    #[inline]
    pub fn flags(&self) -> u8 {
        frame::flags_of(self.term.kind(self.offset))
    }

    /// Sets the frame's flags.
    #[inline]
    pub fn set_flags(&mut self, flags: u8) {
        let frame_type = self.frame_type();
        self.term
            .set_kind(self.offset, frame::kind(flags, frame_type));
    }

    /// Returns the frame's type, which is data by default.
    #[inline]
    pub fn frame_type(&self) -> u16 {
        frame::type_of(self.term.kind(self.offset))
    }

    /// Sets the frame's type. Readers skip frames of type `TYPE_PAD`.
    #[inline]
    pub fn set_frame_type(&mut self, frame_type: u16) {
        let flags = self.flags();
        self.term
            .set_kind(self.offset, frame::kind(flags, frame_type));
    }

    /// Returns the frame's application-defined reserved value, which is 0 by default.
    #[inline]
    pub fn reserved_value(&self) -> i64 {
        self.term.reserved(self.offset)
    }

    /// Sets the frame's application-defined reserved value.
    #[inline]
    pub fn set_reserved_value(&mut self, value: i64) {
        self.term.set_reserved(self.offset, value);
    }

    /// Makes the frame visible to readers and returns the position after it.
    #[inline]
    pub fn commit(self) -> i64 {
        let (position, append_waker) = (self.end_position, self.append_waker);
        self.term.publish(self.offset, self.frame_length);
        std::mem::forget(self);
        if let Some(append_waker) = append_waker {
            append_waker.wake_consumers();
        }
        position
    }

    /// Aborts the claim. The frame becomes padding, which readers skip.
    pub fn abort(self) {
        drop(self);
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.set_frame_type(TYPE_PAD);
        self.term.publish(self.offset, self.frame_length);
        if let Some(append_waker) = self.append_waker {
            append_waker.wake_consumers();
        }
    }
}

/// The reason why an offer or a claim appended nothing. It holds only plain values, so a failed
/// offer does not allocate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The publication is at its position limit and has no subscriber.
    #[error("not connected: the publication has no subscriber")]
    NotConnected,
    /// The publication is at its position limit until the subscribers catch up.
    #[error("back pressured: at the position limit")]
    BackPressured,
    /// The term was just rotated or is being rotated. Retry immediately.
    #[error("admin action: the term was rotated, try again")]
    AdminAction,
    /// The publication or its client was closed.
    #[error("the publication is closed")]
    Closed,
    /// The stream has reached its maximum position. Close the publication and add another, with a
    /// longer term length if this happened too soon.
    #[error("max position exceeded: the stream cannot grow any further")]
    MaxPositionExceeded,
    /// The message, claim or padding is longer than this publication allows.
    #[error("{length} bytes: at most {max} can be appended at once")]
    MessageTooLong {
        /// The requested length, in bytes.
        length: usize,
        /// The maximum length, in bytes.
        max: usize,
    },
    /// The frames passed to `offer_block` do not fit into the rest of the term, or their length is
    /// 0 or not a multiple of 32.
    #[error(
        "block of {length} bytes: a block must consist of whole frames and fit in the {left} bytes left in the term"
    )]
    BlockLength {
        /// The length of the block, in bytes.
        length: usize,
        /// The space left in the term, in bytes.
        left: usize,
    },
    /// The header of a block's first frame does not match this stream and its current position.
    #[error(
        "improperly formatted block: its first frame has the wrong type, term offset, session id, stream id or term id"
    )]
    ImproperBlock,
}

impl Refused {
    /// Returns Aeron's numeric return code for this error (02 §4.2).
    pub fn code(self) -> i64 {
        match self {
            Self::NotConnected => -1,
            Self::BackPressured => -2,
            Self::AdminAction => -3,
            Self::Closed => -4,
            Self::MaxPositionExceeded => -5,
            Self::MessageTooLong { .. } | Self::BlockLength { .. } | Self::ImproperBlock => -6,
        }
    }

    /// Returns whether the same call may succeed later. That is so unless the publication is
    /// closed, the maximum position is reached, or an argument is invalid.
    pub fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::NotConnected | Self::BackPressured | Self::AdminAction
        )
    }
}
