//! The place from which a reader resumes, which identifies the fragments that it has read before it.

use std::{fmt, str::FromStr};

use taranis_transport::log::{
    Header,
    frame::{FLAG_END, FRAME_ALIGNMENT},
};

use super::PersistentError;
use crate::client::Recording;

/// A cursor covers between one and two times this many fragments, unless its reader has had fewer in a row.
const BLOCK: u32 = 512;

/// The place after a message of a recorded stream. Store its text, and parse that to resume.
///
/// It holds a checksum of the last 512 or more fragments, so it cannot be mistaken for a place in another
/// recording, or in one that has lost its end and was extended. It is valid in a replicated copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordingCursor {
    position: i64,
    initial_term_id: i32,
    recent: Stretch,
    /// The last fragment alone, for a recording that lacks the earlier ones.
    last: Stretch,
}

/// The fragments from a position on, as the sum of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Stretch {
    begin: i64,
    sum: u32,
}

impl RecordingCursor {
    /// Returns the stream position after the message.
    pub const fn position(self) -> i64 {
        self.position
    }
}

impl fmt::Display for RecordingCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.position, self.initial_term_id)?;
        let write = |it: &Stretch| write!(f, "-{:x}-{:08x}", self.position - it.begin, it.sum);
        [self.recent, self.last].iter().try_for_each(write)
    }
}

impl FromStr for RecordingCursor {
    type Err = PersistentError;

    fn from_str(text: &str) -> Result<Self, PersistentError> {
        parse(text.trim()).ok_or_else(|| {
            PersistentError::InvalidPosition(format!(
                "`{}` is no cursor; expected the text of one, such as 6400-1f2e3d4c-1900-0a1b2c3d-40-4e5f6a7b",
                text.escape_debug()
            ))
        })
    }
}

fn parse(text: &str) -> Option<RecordingCursor> {
    let words: Vec<_> = text.split('-').collect();
    let [position, term_id, recent, recent_sum, last, last_sum] = words[..] else {
        return None;
    };
    let is_aligned = |it: &i64| it % i64::from(FRAME_ALIGNMENT) == 0;
    let position = position.parse().ok().filter(is_aligned)?;
    let stretch = |length, sum: &str| {
        let length = i64::from_str_radix(length, 16).ok().filter(is_aligned)?;
        let is_valid = (1..=position).contains(&length) && sum.len() == 8;
        let sum = u32::from_str_radix(sum, 16).ok().filter(|_| is_valid)?;
        Some(Stretch {
            begin: position - length,
            sum,
        })
    };
    Some(RecordingCursor {
        position,
        initial_term_id: u32::from_str_radix(term_id, 16).ok()?.cast_signed(),
        recent: stretch(recent, recent_sum)?,
        last: stretch(last, last_sum)?,
    })
}

/// Makes the cursor of a reader from the fragments that it takes.
#[derive(Debug, Default)]
pub(super) struct CursorMaker {
    /// The previous block, and the current one with its number of fragments.
    blocks: [Stretch; 2],
    count: u32,
    end: Option<i64>,
    /// The place after the last whole message, with its two stretches.
    place: Option<(i64, [Stretch; 2])>,
}

impl CursorMaker {
    #[inline]
    pub(super) fn add(&mut self, header: &Header, sum: u32) {
        let begin = header.frame_position();
        let empty = Stretch { begin, sum: 0 };
        // Padding inside a term may stand for frames that the recording has.
        if self
            .end
            .is_none_or(|end| end != begin && header.term_offset != 0)
        {
            (self.blocks, self.count) = ([empty; 2], 0);
        } else if self.count == BLOCK {
            (self.blocks, self.count) = ([self.blocks[1], empty], 0);
        }
        let [previous, current] = &mut self.blocks;
        current.sum = current.sum.wrapping_add(sum);
        (self.count, self.end) = (self.count + 1, Some(header.position));
        if header.flags & FLAG_END != 0 {
            let recent = Stretch {
                begin: previous.begin,
                sum: previous.sum.wrapping_add(current.sum),
            };
            self.place = Some((header.position, [recent, Stretch { begin, sum }]));
        }
    }

    pub(super) fn cursor(&self, initial_term_id: i32) -> Option<RecordingCursor> {
        let (position, [recent, last]) = self.place?;
        Some(RecordingCursor {
            position,
            initial_term_id,
            recent,
            last,
        })
    }
}

/// The comparison of a recording with the cursor from which a reader resumes.
#[derive(Debug)]
pub(super) struct Resumption {
    pub(super) cursor: RecordingCursor,
    /// What the fragments that have yet to be replayed must add up to.
    sum_left: u32,
}

impl Resumption {
    pub(super) const fn from(cursor: RecordingCursor) -> Self {
        Self {
            cursor,
            sum_left: 0,
        }
    }

    /// Restarts the comparison, and returns the position from which to replay. That is the cursor's own if all
    /// before it has been purged. `may_have_gaps` is whether the recording may lack what the reader has had.
    pub(super) fn begin(
        &mut self,
        recording: &Recording,
        may_have_gaps: bool,
    ) -> Result<i64, PersistentError> {
        let RecordingCursor {
            position,
            initial_term_id,
            recent,
            last,
        } = self.cursor;
        let (id, start, stop) = (
            recording.recording_id,
            recording.start_position,
            recording.stop_position,
        );
        if recording.initial_term_id != initial_term_id {
            return Err(self.refusal(id, "it is of another stream"));
        } else if position < start {
            return Err(self.refusal(id, &format!("it now starts at {start}")));
        } else if (0..position).contains(&stop) {
            return Err(self.refusal(id, &format!("it stops at {stop}")));
        }
        let mut stretches = [recent, last].into_iter().skip(may_have_gaps.into());
        let stretch = stretches.find(|it| it.begin >= start);
        self.sum_left = stretch.map_or(0, |it| it.sum);
        Ok(stretch.map_or(position, |it| it.begin))
    }

    /// Takes a replayed fragment that ends at `position`. Returns whether all are the same, once that is known.
    pub(super) fn compare(&mut self, position: i64, sum: u32) -> Option<bool> {
        self.sum_left = self.sum_left.wrapping_sub(sum);
        (position >= self.cursor.position)
            .then_some(position == self.cursor.position && self.sum_left == 0)
    }

    pub(super) fn refusal(&self, recording_id: i64, why: &str) -> PersistentError {
        let position = self.cursor.position;
        PersistentError::InvalidPosition(format!(
            "recording {recording_id} does not continue what was read up to position {position}: {why}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_text_of_a_cursor_is_parsed() {
        let text = "6400-ff2e3d4c-1900-0a1b2c3d-40-4e5f6a7b";
        let cursor: RecordingCursor = format!("{text}\r\n").parse().unwrap();
        assert_eq!(
            (cursor.position(), cursor.to_string().as_str()),
            (6_400, text)
        );
        let wrong = [
            "6401-1-40-0a1b2c3d-40-4e5f6a7b",
            "64-1-80-0a1b2c3d-40-4e5f6a7b",
        ];
        for text in (0..text.len()).map(|length| &text[..length]).chain(wrong) {
            assert!(text.parse::<RecordingCursor>().is_err(), "{text}");
        }
    }
}
