//! Filler frames, which make the datagrams of a network publication equally long.
//!
//! The kernel sends many datagrams for the cost of one, but only if they have the same length, and
//! a datagram holds whole frames. While the sender is behind, the publisher therefore pads up to
//! the next multiple of the MTU in its term, if a frame would cross that. The sender recognises such
//! padding by its reserved value, and transmits it in full. Receivers see ordinary padding.

use taranis_runtime::mem::Word64;

/// The reserved value of a filler frame.
pub(crate) const FILLER: i64 = i64::from_le_bytes(*b"fill-mtu");
/// The number of datagrams that must be unsent before padding is worth its bytes.
const BACKLOG_DATAGRAMS: i64 = 4;

/// Decides where a publisher appends filler frames.
#[derive(Debug)]
pub(crate) struct Filler {
    mtu: i32,
    sender_position: Word64,
}

impl Filler {
    pub(crate) fn new(mtu: i32, sender_position: Word64) -> Self {
        Self {
            mtu,
            sender_position,
        }
    }

    /// Returns the term offset at which the datagram ends that holds the data up to `end`.
    pub(crate) fn datagram_end(&self, end: i32) -> i32 {
        end + (-end).rem_euclid(self.mtu)
    }

    /// Returns the length of the filler frame to append at `offset` before `room` bytes of frames,
    /// or 0 if there should be none. `position` is the stream position of that offset.
    pub(crate) fn length_before(&self, room: i32, offset: i32, position: i64) -> i32 {
        let left = self.datagram_end(offset) - offset;
        let unsent = || position.saturating_sub(self.sender_position.load_relaxed());
        if room > left && unsent() >= BACKLOG_DATAGRAMS * i64::from(self.mtu) {
            left
        } else {
            0
        }
    }
}
