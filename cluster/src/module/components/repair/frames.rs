//! Compares copies of the log. Their frame headers may have different session ids and stream ids,
//! which a replay overwrites.

use std::ops::Range;

use taranis_archive::checksum::Checksum;
use taranis_transport::log::{Place, Shape, frame::HEADER_LENGTH};

use crate::module::repair::UNIT;

/// The offsets in a frame header of the fields that are used here (02 §4.1).
const LENGTH: usize = 0;
const TERM_OFFSET: usize = 8;
const IDS: Range<usize> = 12..20;
const TERM_ID: usize = 20;

type Unit = [u8; UNIT];

/// A part of one copy of the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frames<'a> {
    pub(super) shape: Shape,
    pub(super) position: i64,
    pub(super) bytes: &'a [u8],
}

impl Frames<'_> {
    /// Returns a checksum that is the same for all sound copies.
    pub(super) fn crc(&self) -> i32 {
        let common: Vec<_> = self.common_units().collect();
        crc32fast::hash(common.as_flattened()).cast_signed()
    }

    /// Returns the position up to which another copy of this part is the same.
    pub(super) fn equal_to(&self, bytes: &[u8]) -> i64 {
        let other = Frames { bytes, ..*self };
        let pairs = self.common_units().zip(other.common_units());
        self.position + (pairs.take_while(|(own, other)| own == other).count() * UNIT) as i64
    }

    /// Returns whether another copy of this part has the same frame header at `position`, and the same
    /// start of the entry, which names its leadership term.
    pub(super) fn has_same_entry_at(&self, position: i64, bytes: &[u8]) -> bool {
        let other = Frames { bytes, ..*self };
        let skipped = (position - self.position) as usize / UNIT;
        let pairs = self.common_units().zip(other.common_units()).skip(skipped);
        // Zeros follow the header of a padding frame.
        let is_same = |(own, other): &(Unit, Unit)| own == other && *own != [0; UNIT];
        pairs.take(2).filter(is_same).count() == 2
    }

    /// Returns the end of this part's first frame, if the other copy's first frame ends elsewhere.
    pub(super) fn misframed_end(&self, bytes: &[u8]) -> Option<i64> {
        let [own, other] =
            [self.bytes, bytes].map(|it| self.frame_units(self.position, it.first_chunk()?));
        (own? != other?).then_some(self.position + (own? * UNIT) as i64)
    }

    /// Returns this part as another copy has it. The intact headers keep their own ids, because a
    /// session id field may hold a checksum.
    pub(super) fn corrected(&self, bytes: &[u8]) -> Vec<u8> {
        let other = Frames { bytes, ..*self };
        let units = self
            .units()
            .zip(other.units())
            .map(|((position, own), (_, other))| {
                let mut unit = *other;
                if [own, other]
                    .iter()
                    .all(|it| self.frame_units(position, it).is_some())
                {
                    unit[IDS].copy_from_slice(&own[IDS]);
                }
                unit
            });
        units.flatten().collect()
    }

    /// Returns the end of the frame that has `position` in its payload, if the frame lies in this part and
    /// was recorded with a checksum that matches.
    pub(super) fn proven_to(&self, position: i64) -> Option<i64> {
        let earlier = self.units().take_while(|(at, _)| *at <= position);
        let (start, header, units) = earlier
            .filter_map(|(at, unit)| Some((at, unit, self.frame_units(at, unit)?)))
            .last()?;
        let end = start + (units * UNIT) as i64;
        let offset = (start - self.position) as usize;
        let payload = self.bytes.get(offset + UNIT..offset + units * UNIT)?;
        let matches = |it: Checksum| header[IDS].starts_with(&it.of(payload).to_le_bytes());
        let is_proven = (start + 1..end).contains(&position)
            && [Checksum::Crc32, Checksum::Crc32c].into_iter().any(matches);
        is_proven.then_some(end)
    }

    fn units(&self) -> impl Iterator<Item = (i64, &Unit)> {
        (self.position..)
            .step_by(UNIT)
            .zip(self.bytes.as_chunks().0)
    }

    fn common_units(&self) -> impl Iterator<Item = Unit> {
        self.units().map(|(position, unit)| {
            let mut unit = *unit;
            if self.frame_units(position, &unit).is_some() {
                unit[IDS].fill(0);
            }
            unit
        })
    }

    /// Returns the number of units in a frame, if this is a header that matches its position.
    fn frame_units(&self, position: i64, unit: &Unit) -> Option<usize> {
        let int = |at: usize| Some(i32::from_le_bytes(*unit.get(at..)?.first_chunk()?));
        let (length, place) = (int(LENGTH)?, Place::of(&self.shape, position));
        let is_header = length >= HEADER_LENGTH
            && int(TERM_OFFSET)? == place.offset
            && int(TERM_ID)? == place.term_id;
        is_header.then(|| (length as usize).div_ceil(UNIT))
    }
}
