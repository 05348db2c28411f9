//! The geometry of a log buffer (`Shape`). All shifting and masking that converts between
//! positions, term ids and term offsets happens here (02 §3.4).

use std::fmt;

use crate::frame::limits::{
    FRAME_ALIGNMENT, TERM_MAX_LENGTH, TERM_MIN_LENGTH, is_term_length, max_message_length,
};

/// The number of term partitions in a log.
pub(crate) const PARTITIONS: usize = 3;

/// The term length and initial term id of a log, with the conversions between positions, term ids
/// and term offsets.
///
/// A *position* is the number of bytes since the start of the stream. A *term id* counts terms from
/// a random initial id and wraps from `i32::MAX` to `i32::MIN`. A *term count* is the number of
/// terms since the start. No function panics: even a corrupt value from another process or a peer
/// maps to a location inside the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    term_length: i32,
    bits: u32,
    initial_term_id: i32,
}

impl Shape {
    /// Creates the geometry of a log with terms of `term_length` bytes.
    ///
    /// # Errors
    /// `BadTermLength` unless the length is a power of two from `TERM_MIN_LENGTH` to
    /// `TERM_MAX_LENGTH`.
    pub fn new(term_length: i32, initial_term_id: i32) -> Result<Self, BadTermLength> {
        if !is_term_length(term_length) {
            return Err(BadTermLength(term_length));
        }
        Ok(Self {
            term_length,
            bits: term_length.trailing_zeros(),
            initial_term_id,
        })
    }

    /// Returns the term length in bytes.
    #[inline]
    pub fn term_length(&self) -> i32 {
        self.term_length
    }

    /// Returns the id of the stream's first term.
    #[inline]
    pub fn initial_term_id(&self) -> i32 {
        self.initial_term_id
    }

    /// Returns log2 of the term length, from 16 to 30 (Aeron's `positionBitsToShift`).
    #[inline]
    pub fn position_bits_to_shift(&self) -> u32 {
        self.bits
    }

    /// Returns the maximum position of the stream, which is 2^31 terms.
    #[inline]
    pub fn max_position(&self) -> i64 {
        i64::from(self.term_length) << 31
    }

    /// Returns the maximum message length in bytes: an eighth of a term, and at most 16 MiB
    /// (02 §4.1).
    #[inline]
    pub fn max_message_length(&self) -> usize {
        max_message_length(self.term_length) as usize
    }

    /// Returns the number of terms before `term_id`. It is negative for an id that precedes the
    /// initial one.
    #[inline]
    pub fn term_count(&self, term_id: i32) -> i32 {
        term_id.wrapping_sub(self.initial_term_id)
    }

    /// Returns the id of the term that has `count` terms before it.
    #[inline]
    pub fn term_id(&self, count: i32) -> i32 {
        self.initial_term_id.wrapping_add(count)
    }

    /// Returns the position of `term_offset` in the term `term_id`.
    #[inline]
    pub fn position(&self, term_id: i32, term_offset: i32) -> i64 {
        (i64::from(self.term_count(term_id)) << self.bits) + i64::from(term_offset)
    }

    /// Returns the position of an untrusted term id and offset. Returns `None` if the term precedes
    /// the initial one, or the offset is negative, beyond the term or not frame-aligned.
    pub fn checked_position(&self, term_id: i32, term_offset: i32) -> Option<i64> {
        let is_offset =
            (0..self.term_length).contains(&term_offset) && term_offset % FRAME_ALIGNMENT == 0;
        (is_offset && self.term_count(term_id) >= 0).then(|| self.position(term_id, term_offset))
    }

    /// Returns the position at which the term containing `position` starts.
    #[inline]
    pub fn term_begin(&self, position: i64) -> i64 {
        position & !i64::from(self.term_length - 1)
    }

    /// Returns the number of bytes from the frame at `position` to the end of its term, from 32 to
    /// the term length.
    #[inline]
    pub fn left_in_term(&self, position: i64) -> i32 {
        self.term_length - self.offset(position)
    }

    /// Returns whether `position` is a multiple of 32 from 0 to the maximum position inclusive.
    pub(crate) fn is_position(&self, position: i64) -> bool {
        (0..=self.max_position()).contains(&position) && self.is_frame_position(position)
    }

    /// Returns whether `position` is frame-aligned.
    #[inline]
    pub fn is_frame_position(&self, position: i64) -> bool {
        position & i64::from(FRAME_ALIGNMENT - 1) == 0
    }

    /// Returns whether both positions lie in the same term.
    #[inline]
    pub(crate) fn same_term(&self, one: i64, other: i64) -> bool {
        one >> self.bits == other >> self.bits
    }

    /// Returns the offset in the log file at which a partition starts.
    #[inline]
    pub(super) fn partition_start(&self, partition: Partition) -> usize {
        partition.index() * self.term_length as usize
    }

    /// Returns the term offset of `position`, rounded down to the frame alignment.
    #[inline]
    fn offset(&self, position: i64) -> i32 {
        // The masked value is less than the term length, so it fits in an `i32`.
        (position & i64::from(self.term_length - FRAME_ALIGNMENT)) as i32
    }
}

impl fmt::Debug for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Shape({} bytes a term, first term {})",
            self.term_length, self.initial_term_id
        )
    }
}

/// The location of a position in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The partition that holds the term.
    pub partition: Partition,
    /// The number of terms before this one.
    pub(crate) term_count: i32,
    /// The id of the term.
    pub term_id: i32,
    /// The offset of the frame in the term, a multiple of 32 that is less than the term length.
    pub offset: i32,
}

impl Place {
    /// Returns the partition, term and offset of `position`. An unaligned position is rounded down.
    #[inline]
    pub fn of(shape: &Shape, position: i64) -> Self {
        // The term count fits in 32 bits, because positions end at 2^31 terms.
        let count = (position >> shape.bits) as i32;
        Self {
            partition: Partition::of(count),
            term_count: count,
            term_id: shape.term_id(count),
            offset: shape.offset(position),
        }
    }

    /// Returns the offset of this place in the log file.
    #[inline]
    pub fn file_offset(self, shape: &Shape) -> usize {
        shape.partition_start(self.partition) + self.offset as usize
    }
}

/// One of the three term partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partition(PartitionIndex);

/// A partition index. It is an enum rather than a number, so that indexing needs no bounds check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PartitionIndex {
    First,
    Second,
    Last,
}

impl Partition {
    /// The number of partitions as an `i32`, for arithmetic on term ids.
    pub(super) const COUNT: i32 = PARTITIONS as i32;

    /// Returns the partition of a term, which is its term count modulo three.
    #[inline]
    pub(crate) fn of(term_count: i32) -> Self {
        // A valid count is never negative, but a corrupt one still gives an index below three.
        Self(match term_count.cast_unsigned() % 3 {
            0 => PartitionIndex::First,
            1 => PartitionIndex::Second,
            _ => PartitionIndex::Last,
        })
    }

    /// Returns the partition of the next term.
    #[inline]
    pub(crate) fn next(self) -> Self {
        Self(match self.0 {
            PartitionIndex::First => PartitionIndex::Second,
            PartitionIndex::Second => PartitionIndex::Last,
            PartitionIndex::Last => PartitionIndex::First,
        })
    }

    /// Returns the partition's index: 0, 1 or 2.
    #[inline]
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

/// A tail counter as stored in the metadata. The high half is the term id. The low half is the
/// unsigned offset after the last claim, which exceeds the term length once a claim has overrun the
/// term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RawTail(pub i64);

impl RawTail {
    /// Packs a term id and an offset into a raw tail.
    #[inline]
    pub(crate) fn pack(term_id: i32, offset: i32) -> Self {
        Self((i64::from(term_id) << 32) | i64::from(offset.cast_unsigned()))
    }

    /// Returns the term id.
    #[inline]
    pub(crate) fn term_id(self) -> i32 {
        (self.0 >> 32) as i32
    }

    /// Returns the offset after the last claim, clamped to the term length and rounded down to the
    /// frame alignment.
    #[inline]
    pub(crate) fn offset(self, shape: &Shape) -> i32 {
        // The offset is the low half, read as unsigned.
        let low = self.0 as u32;
        low.min(shape.term_length.cast_unsigned()).cast_signed() & !(FRAME_ALIGNMENT - 1)
    }
}

/// The error for an invalid term length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("term length {0}: must be a power of two from {TERM_MIN_LENGTH} to {TERM_MAX_LENGTH}")]
pub struct BadTermLength(pub i32);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A reference implementation of `Place::of`, using 128-bit division.
    fn slow_place(term_length: i32, initial: i32, position: i64) -> (i128, i32, i128) {
        let term_length = i128::from(term_length);
        let count = i128::from(position) / term_length;
        let term_id = (i128::from(initial) + count + (1 << 31)).rem_euclid(1 << 32) - (1 << 31);
        (
            count,
            i32::try_from(term_id).unwrap(),
            i128::from(position) % term_length,
        )
    }

    fn shapes() -> impl Strategy<Value = Shape> {
        let ids = prop_oneof![
            any::<i32>(),
            Just(i32::MAX),
            Just(i32::MIN),
            Just(-1),
            Just(0)
        ];
        (16_u32..=30, ids).prop_map(|(bits, id)| Shape::new(1 << bits, id).unwrap())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: if cfg!(miri) { 4 } else { 512 },
            failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        /// Shifts and masks give the same term, offset and partition as division does (02 §3.4).
        #[test]
        fn position_arithmetic_agrees_with_division(shape in shapes(), part in 0_i64..i64::MAX) {
            let position = (part % shape.max_position()) & !31;
            let place = Place::of(&shape, position);
            let (count, term_id, offset) =
                slow_place(shape.term_length(), shape.initial_term_id(), position);
            prop_assert_eq!(i128::from(place.term_count), count);
            prop_assert_eq!(place.term_id, term_id);
            prop_assert_eq!(i128::from(place.offset), offset);
            prop_assert_eq!(place.partition.index() as i128, count % 3);
            prop_assert_eq!(shape.position(place.term_id, place.offset), position);
            prop_assert_eq!(shape.term_begin(position) + i64::from(place.offset), position);
            prop_assert_eq!(shape.left_in_term(position), shape.term_length() - place.offset);
        }

        /// A raw tail keeps any term id and offset. Packing must not sign-extend the offset into
        /// the term id (02 §3.4).
        #[test]
        fn a_packed_tail_keeps_id_and_offset(term_id in any::<i32>(), frames in 0..=TERM_MAX_LENGTH / 32) {
            let offset = frames * 32;
            let shape = Shape::new(TERM_MAX_LENGTH, 0).unwrap();
            let raw = RawTail::pack(term_id, offset);
            prop_assert_eq!(raw.term_id(), term_id);
            prop_assert_eq!(raw.offset(&shape), offset);
        }

        #[test]
        fn arbitrary_positions_and_tails_do_not_panic(shape in shapes(), position in any::<i64>(), raw in any::<i64>(), id in any::<i32>()) {
            let place = Place::of(&shape, position);
            prop_assert!(place.partition.index() < 3);
            prop_assert!((0..shape.term_length()).contains(&place.offset));
            let offset = RawTail(raw).offset(&shape);
            prop_assert!((0..=shape.term_length()).contains(&offset));
            let _ = shape.checked_position(id, offset);
        }
    }

    #[test]
    fn term_ids_wrap_and_positions_go_on() {
        let shape = Shape::new(TERM_MIN_LENGTH, i32::MAX).unwrap();
        let second = Place::of(&shape, i64::from(TERM_MIN_LENGTH) + 64);
        assert_eq!(second.term_id, i32::MIN);
        assert_eq!(second.offset, 64);
        assert_eq!(shape.position(i32::MIN, 64), 65_600);
        assert_eq!(shape.checked_position(i32::MAX - 1, 0), None);
        assert_eq!(shape.checked_position(i32::MIN, 33), None);
        assert_eq!(shape.checked_position(i32::MIN, TERM_MIN_LENGTH), None);
    }

    #[test]
    fn a_tail_beyond_the_term_end_is_clamped_to_the_term_length() {
        let shape = Shape::new(TERM_MIN_LENGTH, -7).unwrap();
        let raw = RawTail(RawTail::pack(-7, TERM_MIN_LENGTH).0 + 1_000);
        assert_eq!(raw.term_id(), -7);
        assert_eq!(raw.offset(&shape), TERM_MIN_LENGTH);
    }

    #[test]
    fn invalid_term_lengths_are_refused() {
        for length in [0, -1, i32::MIN, 65_535, 65_537, 100_000, i32::MAX] {
            assert_eq!(Shape::new(length, 0), Err(BadTermLength(length)));
        }
        assert_eq!(
            BadTermLength(100_000).to_string(),
            "term length 100000: must be a power of two from 65536 to 1073741824"
        );
    }
}
