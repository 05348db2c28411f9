//! Segment file names, and the mapping from stream positions to segment files and offsets
//! (06 §3.2).
//!
//! A recording is split into files of equal length. That length is a power of two, and at least the
//! term length. Segments are counted from the beginning of the *term* that contains the recording's
//! start position, not from position zero:
//!
//! ```text
//!          beginning of the first term
//!   ───────┬───────────────────────────────┬───────────────────────────────┬─────────
//!          │ zeros │ frames …              │ frames …                      │ frames …
//!          └───────┴───────────────────────┴───────────────────────────────┴─────────
//!          7-131072.rec                    7-262144.rec                    7-393216.rec
//!                  ▲ start position
//! ```

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{BlockingOp, Durability, Entry, FileAccess, Opening};
use taranis_transport::log::Shape;

/// The minimum segment file length, 64 KiB.
pub(crate) const SEGMENT_LENGTH_MIN: u32 = 64 * 1024;
/// The maximum segment file length, 1 GiB.
pub(crate) const SEGMENT_LENGTH_MAX: u32 = 1024 * 1024 * 1024;

/// The term and segment file dimensions of a recording, which map stream positions to segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Geometry {
    shape: Shape,
    segment_length: i32,
}

/// The location of a stream position in a recording's segment files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentPlace {
    /// The stream position of the file's first byte.
    pub base: i64,
    /// The offset within the file.
    pub offset: u64,
}

/// An invalid segment file length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "segment file length {segment_length}: with term length {term_length} it must be a power of two from {} to {SEGMENT_LENGTH_MAX}",
    (*term_length).max(SEGMENT_LENGTH_MIN.cast_signed())
)]
pub struct BadGeometry {
    segment_length: i32,
    term_length: i32,
}

impl Geometry {
    /// Creates the geometry of a recording whose segment files are `segment_length` bytes long.
    ///
    /// # Errors
    /// [`BadGeometry`] if the length is not a power of two in the allowed range, or is shorter than
    /// a term.
    pub fn new(shape: Shape, segment_length: i32) -> Result<Self, BadGeometry> {
        let term_length = shape.term_length();
        let min = term_length.max(SEGMENT_LENGTH_MIN.cast_signed());
        let max = SEGMENT_LENGTH_MAX.cast_signed();
        let in_range = (min..=max).contains(&segment_length);
        if !in_range || !segment_length.cast_unsigned().is_power_of_two() {
            return Err(BadGeometry {
                segment_length,
                term_length,
            });
        }
        Ok(Self {
            shape,
            segment_length,
        })
    }

    /// Creates the geometry of a new recording. Its segment length is the configured length or the
    /// term length, whichever is greater.
    ///
    /// # Errors
    /// Fails like [`Self::new`].
    pub(crate) fn of_new_recording(shape: Shape, configured: i32) -> Result<Self, BadGeometry> {
        Self::new(shape, configured.max(shape.term_length()))
    }

    /// Returns the term length and initial term id.
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Returns the length of a segment file in bytes.
    pub fn segment_length(&self) -> i32 {
        self.segment_length
    }

    /// Returns the location of `position` in a recording that starts at `start`. A position on a
    /// boundary belongs to the later segment.
    pub fn place(&self, start: i64, position: i64) -> SegmentPlace {
        let first = self.shape.term_begin(start);
        let within = position.wrapping_sub(first);
        let offset = within & i64::from(self.segment_length - 1);
        SegmentPlace {
            base: first.wrapping_add(within - offset),
            // The offset is not negative, because the mask is positive.
            offset: offset.cast_unsigned(),
        }
    }

    /// Returns the position of the first byte of the segment that contains `position`. Aeron calls
    /// it the segment file base position.
    pub fn base(&self, start: i64, position: i64) -> i64 {
        self.place(start, position).base
    }

    /// Returns the base position of the segment after the one at `base`.
    pub fn next_base(&self, base: i64) -> i64 {
        base.saturating_add(self.segment_length.into())
    }

    /// Returns the base positions of the segments that cover `from` to `to`, in ascending order. A
    /// segment that starts exactly at `to` is not included.
    pub(crate) fn bases(&self, start: i64, from: i64, to: i64) -> impl Iterator<Item = i64> {
        let step = i64::from(self.segment_length);
        let mut base = self.base(start, from);
        std::iter::from_fn(move || {
            let this = base;
            base = base.saturating_add(step);
            (this < to).then_some(this)
        })
    }
}

/// The name of a segment file: `<recording id>-<base position>.rec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// The id of the recording that the segment belongs to.
    pub recording_id: i64,
    /// The stream position of the segment's first byte.
    pub base: i64,
}

/// A file name that looks like a segment file's but is malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: a segment file must be named <recording id>-<non-negative position>.rec")]
pub struct BadSegmentName {
    /// The file name.
    pub(crate) name: String,
}

/// The suffix of segment files.
const SUFFIX: &str = ".rec";
/// The suffix of a segment file that was renamed for deletion, as older archives also did.
const SUFFIX_DELETED: &str = ".rec.del";

impl SegmentName {
    /// Parses a file name, or returns `None` if it is not that of a segment file.
    ///
    /// # Errors
    /// [`BadSegmentName`] if the name ends in `.rec` and has a `-` after its first character, but
    /// is otherwise malformed.
    pub fn parse(name: &str) -> Result<Option<Self>, BadSegmentName> {
        name.strip_suffix(SUFFIX)
            .map_or(Ok(None), |stem| Self::of_stem(name, stem))
    }

    /// Parses the name of a segment file that was renamed for deletion, or returns `None` for any
    /// other name.
    pub fn parse_deleted(name: &str) -> Option<Self> {
        let stem = name.strip_suffix(SUFFIX_DELETED)?;
        Self::of_stem(name, stem).ok().flatten()
    }

    /// Parses the name of a segment file, even one that was renamed for deletion.
    pub(crate) fn parse_any(name: &str) -> Option<Self> {
        let segment = Self::parse(name).ok().flatten();
        segment.or_else(|| Self::parse_deleted(name))
    }

    fn of_stem(name: &str, stem: &str) -> Result<Option<Self>, BadSegmentName> {
        let Some((id, base)) = stem.split_once('-').filter(|(id, _)| !id.is_empty()) else {
            return Ok(None);
        };
        let bad = || BadSegmentName {
            name: name.to_owned(),
        };
        let recording_id = id.parse().map_err(|_| bad())?;
        let base = base.parse().map_err(|_| bad())?;
        if base < 0 {
            return Err(bad());
        }
        Ok(Some(Self { recording_id, base }))
    }

    /// Returns the path of this segment's file in `directory`.
    pub fn path_in(self, directory: &Path) -> PathBuf {
        directory.join(self.to_string())
    }

    /// Returns the blocking operation that creates this segment in `directory`, at its full length
    /// and with all blocks allocated. It fails if the file exists. The directory entry is synced
    /// only if `durability` requires writes to be synced.
    pub(crate) fn create_in(
        self,
        directory: &Path,
        geometry: &Geometry,
        access: FileAccess,
        durability: Durability,
    ) -> BlockingOp {
        // The segment length is always positive.
        let len = geometry.segment_length.unsigned_abs().into();
        BlockingOp::OpenFile {
            path: self.path_in(directory),
            access,
            opening: match durability {
                Durability::Taken => Opening::NewUnsynced { len },
                Durability::OnDisk => Opening::New { len },
            },
        }
    }

    /// Returns the blocking operation that opens this existing segment in `directory`.
    pub(crate) fn open_in(self, directory: &Path, access: FileAccess) -> BlockingOp {
        BlockingOp::OpenFile {
            path: self.path_in(directory),
            access,
            opening: Opening::Existing,
        }
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}{SUFFIX}", self.recording_id, self.base)
    }
}

/// The segment files in a directory with their lengths, sorted by recording id and base position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentFiles {
    files: BTreeMap<SegmentName, u64>,
}

impl SegmentFiles {
    /// Collects the segment files from a directory listing.
    ///
    /// # Errors
    /// [`BadSegmentName`] for the first malformed segment file name.
    pub fn among(entries: &[Entry]) -> Result<Self, BadSegmentName> {
        let mut files = BTreeMap::new();
        for entry in entries {
            if let Some(name) = SegmentName::parse(&entry.name)? {
                files.insert(name, entry.len);
            }
        }
        Ok(Self { files })
    }

    /// Returns the base position and length of each of a recording's files, in ascending order.
    pub fn of(&self, recording_id: i64) -> impl DoubleEndedIterator<Item = (i64, u64)> {
        let from = SegmentName {
            recording_id,
            base: i64::MIN,
        };
        let to = SegmentName {
            recording_id,
            base: i64::MAX,
        };
        self.files
            .range(from..=to)
            .map(|(name, len)| (name.base, *len))
    }

    /// Returns the length of a segment file, or `None` if it does not exist.
    pub(crate) fn file_length(&self, recording_id: i64, base: i64) -> Option<u64> {
        self.files.get(&SegmentName { recording_id, base }).copied()
    }

    /// Returns the position at which a segment's file ends, which is `base` if it is missing.
    pub(crate) fn file_end(&self, recording_id: i64, base: i64) -> i64 {
        base.saturating_add_unsigned(self.file_length(recording_id, base).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn geometry(term_length: i32, segment_length: i32) -> Geometry {
        Geometry::new(Shape::new(term_length, 7).unwrap(), segment_length).unwrap()
    }

    /// A reference implementation of the mapping from a position to a segment base and offset,
    /// using division instead of masks (06 §3.2).
    fn slow_place(start: i64, position: i64, term: i64, segment: i64) -> (i64, i64) {
        let start_term_base = start / term * term;
        let n = position - start_term_base;
        let base = start_term_base + n / segment * segment;
        (base, position - base)
    }

    /// The position arithmetic agrees with the reference implementation of 06 §3.2.
    #[test]
    fn segment_arithmetic_agrees_with_division() {
        let mut rng = fastrand::Rng::with_seed(7);
        for _ in 0..2_000 {
            let term = 1 << rng.i32(16..=20);
            let segment = term << rng.i32(0..=4);
            let start = rng.i64(0..1 << 40) & !31;
            let position = start + (rng.i64(0..1 << 30) & !31);
            let geometry = geometry(term, segment);
            let place = geometry.place(start, position);
            let (base, offset) = slow_place(start, position, term.into(), segment.into());
            assert_eq!((place.base, place.offset.cast_signed()), (base, offset));
            assert_eq!(geometry.next_base(base), base + i64::from(segment));
            let bases: Vec<i64> = geometry.bases(start, start, position).collect();
            let expected =
                (0..).map(|n| start / i64::from(term) * i64::from(term) + n * i64::from(segment));
            let expected: Vec<i64> = expected.take_while(|base| *base < position).collect();
            assert_eq!(bases, expected);
        }
    }

    /// Names that lack a `-` or start with one are ignored, and all other `.rec` names must be
    /// well-formed (06 §3.1).
    #[test]
    fn segment_file_names_round_trip_and_malformed_ones_are_errors() {
        let name = SegmentName {
            recording_id: 12,
            base: 131_072,
        };
        assert_eq!(name.to_string(), "12-131072.rec");
        assert_eq!(SegmentName::parse("12-131072.rec"), Ok(Some(name)));
        assert_eq!(SegmentName::parse_deleted("12-131072.rec.del"), Some(name));
        for other in [
            "archive.catalog",
            "12.rec",
            "-5-0.rec",
            "12-131072.rec.del",
            ".rec",
        ] {
            assert_eq!(SegmentName::parse(other), Ok(None), "{other}");
        }
        for bad in ["a-0.rec", "1-.rec", "1--64.rec", "1-x.rec"] {
            assert!(SegmentName::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_directory_gives_each_recordings_files_in_order() {
        let entry = |name: &str, len| Entry {
            name: name.to_owned(),
            len,
        };
        let entries = [
            entry("archive.catalog", 5),
            entry("1-131072.rec", 2),
            entry("1-65536.rec", 1),
            entry("11-0.rec", 3),
        ];
        let files = SegmentFiles::among(&entries).unwrap();
        assert_eq!(files.of(1).collect::<Vec<_>>(), [(65_536, 1), (131_072, 2)]);
        assert_eq!(files.of(11).collect::<Vec<_>>(), [(0, 3)]);
        assert_eq!(files.of(2).count(), 0);
        let bad = SegmentFiles::among(&[entry("x-1.rec", 0)]).unwrap_err();
        assert_eq!(
            bad.to_string(),
            "x-1.rec: a segment file must be named <recording id>-<non-negative position>.rec"
        );
    }

    #[test]
    fn invalid_segment_lengths_are_refused() {
        let shape = Shape::new(1 << 20, 0).unwrap();
        for bad in [0, -1, 65_536, (1 << 20) - 1, 3 << 20, i32::MIN] {
            assert!(Geometry::new(shape, bad).is_err(), "{bad}");
        }
        let text = Geometry::new(shape, 65_536).unwrap_err().to_string();
        assert!(text.contains("from 1048576 to 1073741824"), "{text}");
        let raised = Geometry::of_new_recording(shape, 65_536).unwrap();
        assert_eq!(raised.segment_length(), 1 << 20);
    }
}
