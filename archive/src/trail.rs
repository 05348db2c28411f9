//! The last fragments that a reader has taken from a stream, against which it checks a recording.
//!
//! A recording can lose its end, by a crash, a truncation or a recorder that stopped before its
//! stream, and then be extended with other messages. Neither its descriptor nor its positions show
//! that. A reader that resumes therefore replays its last fragments again, and goes on only if the
//! recording has the same ones at the same positions.
//!
//! On a channel with `reliable=false`, lost frames become padding. Frames that one side has in the
//! other's gap are no difference.

use std::collections::VecDeque;

use taranis_transport::{
    log::{
        Fragment,
        frame::{HEADER_LENGTH, aligned},
    },
    uri::{ChannelUri, keys},
};

use crate::checksum::Checksum;

/// The number of fragments that are remembered.
const CAPACITY: usize = 1_024;
/// An odd multiplier whose bits are well mixed.
const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;

/// The fingerprints of the last fragments, oldest first.
#[derive(Debug)]
pub(crate) struct Trail {
    prints: VecDeque<Fingerprint>,
    /// The number of the newest fingerprints that a replay has yet to confirm.
    awaited: usize,
    compares_payloads: bool,
    /// Whether a channel that the stream passes fills gaps with padding.
    may_have_gaps: bool,
}

/// What is compared of a fragment. A replay changes the session id and the stream id, and drivers
/// may write timestamps into the reserved value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    position: i64,
    term_id: i32,
    frame_length: i32,
    flags: u8,
    sum: i32,
}

impl Trail {
    pub(crate) fn new() -> Self {
        Self {
            prints: VecDeque::with_capacity(CAPACITY),
            awaited: 0,
            compares_payloads: true,
            may_have_gaps: false,
        }
    }

    /// Notes a channel that the stream passes, before its first fragment. If a driver may write
    /// timestamps there, the payloads of two copies differ, so only the headers are compared.
    pub(crate) fn passes(&mut self, channel: &str) {
        let stamps = [
            keys::MEDIA_RCV_TS_OFFSET,
            keys::CHANNEL_RCV_TS_OFFSET,
            keys::CHANNEL_SND_TS_OFFSET,
        ];
        let Ok(uri) = ChannelUri::parse(channel) else {
            return;
        };
        let mut offsets = stamps.into_iter().filter_map(|key| uri.get(key));
        self.compares_payloads &= offsets.all(|offset| offset == "reserved");
        self.may_have_gaps |= matches!(uri.bool(keys::RELIABLE), Ok(Some(false)));
    }

    pub(crate) const fn may_have_gaps(&self) -> bool {
        self.may_have_gaps
    }

    pub(crate) fn clear(&mut self) {
        self.prints.clear();
        self.awaited = 0;
    }

    /// Remembers the frame that starts at `position`, and returns a checksum of all that is compared of it.
    /// Users store such checksums, so their formula must not change.
    #[inline]
    pub(crate) fn push(&mut self, position: i64, term_id: i32, flags: u8, payload: &[u8]) -> u32 {
        if self.prints.len() == CAPACITY {
            self.prints.pop_front();
        }
        let print = self.fingerprint(position, term_id, flags, payload);
        self.prints.push_back(print);
        let words = [
            position,
            (i64::from(print.frame_length) << 8) | i64::from(flags),
            print.sum.into(),
        ];
        let mix = |hash: u64, word: i64| {
            (hash.rotate_left(29) ^ word.cast_unsigned()).wrapping_mul(FACTOR)
        };
        (words.into_iter().fold(0, mix) >> 32) as u32
    }

    /// Forgets the newest frame, which the reader has not taken after all.
    pub(crate) fn pop(&mut self) {
        self.prints.pop_back();
    }

    /// Awaits all remembered frames again that a recording from `start` can have.
    pub(crate) fn rewind(&mut self, start: i64) {
        let kept = self.prints.iter().filter(|it| it.position >= start);
        self.awaited = kept.count();
    }

    /// Returns the position of the next frame that a replay must confirm, if any.
    #[inline]
    pub(crate) fn awaited(&self) -> Option<i64> {
        self.next().map(|it| it.position)
    }

    /// Notes that a replay has nothing but padding between its last fragment and `position`. If that
    /// may be a gap, the frames there are no longer awaited.
    #[inline]
    pub(crate) fn pass(&mut self, position: i64) {
        while self.may_have_gaps && self.awaited().is_some_and(|at| at < position) {
            self.awaited -= 1;
        }
    }

    /// Returns whether a replayed fragment fits the trail. If it is the awaited one, the next one is
    /// awaited.
    pub(crate) fn confirm(&mut self, Fragment { header, payload }: &Fragment<'_>) -> bool {
        match self.awaited() {
            // The reader has had padding there. Its driver may fill gaps without the channel saying so.
            Some(at) if header.position <= at => return true,
            Some(_) => {}
            None => return self.may_have_gaps,
        }
        let found = self.fingerprint(
            header.frame_position(),
            header.term_id,
            header.flags,
            payload,
        );
        let is_same = self.next() == Some(&found);
        self.awaited -= usize::from(is_same);
        is_same
    }

    /// Returns whether another frame is remembered at this fragment's position.
    pub(crate) fn contradicts(&self, Fragment { header, payload }: &Fragment<'_>) -> bool {
        let position = header.frame_position();
        let index = (self.prints).binary_search_by_key(&position, |it| it.position);
        let found = self.fingerprint(position, header.term_id, header.flags, payload);
        index.is_ok_and(|it| self.prints[it] != found)
    }

    /// Returns the position after the newest frame.
    pub(crate) fn end(&self) -> Option<i64> {
        let last = self.prints.back()?;
        Some(last.position + i64::from(aligned(last.frame_length)))
    }

    #[inline]
    fn next(&self) -> Option<&Fingerprint> {
        self.prints.get(self.prints.len() - self.awaited)
    }

    #[inline]
    fn fingerprint(&self, position: i64, term_id: i32, flags: u8, payload: &[u8]) -> Fingerprint {
        Fingerprint {
            position,
            term_id,
            frame_length: HEADER_LENGTH + payload.len() as i32,
            flags,
            sum: if self.compares_payloads {
                Checksum::Crc32c.of(payload)
            } else {
                0
            },
        }
    }
}
