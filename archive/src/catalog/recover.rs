//! The rule that determines the stop position of a recording that was active when the archive
//! crashed (07 §9; `docs/deviations.md`).
//!
//! Bytes of a frame that were never written read as zeros, and so do bytes that really are zero.
//! Aeron's archive cannot tell them apart, so it treats a last frame with a page of zeros as
//! possibly torn. Taranis saves its recorded position while it records, which removes the
//! ambiguity:
//!
//! | Evidence | Survives | Verdict |
//! |---|---|---|
//! | The recorded position, in shared memory ([`Progress`](crate::recorder::Progress)) | A process crash | [`Verdict::Exactly`] at that position: all earlier bytes were written, and no later byte was acknowledged |
//! | None, as for recordings made by Aeron's archive | | [`Verdict::Walk`]: scan the frames and apply Aeron's rule |
//!
//! A saved position applies only to the run that saved it, where a run is the start or one
//! extension of a recording ([`run_tag`]). It must also agree with the files: the recorder creates
//! a segment file only after it has filled the previous one, and frames are contiguous up to the
//! recorded position. The files may disagree if the file system was forcibly detached, or if they
//! were copied while the recording was active.
//!
//! That is `judge`. A recording with sector checksums has more evidence, which `decide` weighs.

use taranis_runtime::io::Durability;

use super::recording::Recording;
use crate::segment::{Geometry, SegmentPlace};

/// The information available about a recording that was interrupted by a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    /// The term and segment file dimensions.
    pub(crate) geometry: Geometry,
    /// The start position.
    pub(crate) start: i64,
    /// The stream position at which the last segment file begins, if there is such a file.
    pub(crate) last_base: Option<i64>,
    /// The recorded position that the recorder saved, if it is still valid.
    pub(crate) recorded: Option<i64>,
}

/// The decision on how to find the stop position of an interrupted recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing was recorded, so the stop position is the start position.
    Empty,
    /// The stop position is known exactly.
    Exactly {
        /// The stop position.
        stop: i64,
    },
    /// The stop position is unknown, so the frames of the last segment must be scanned.
    Walk {
        /// The location of the first frame in that segment.
        from: SegmentPlace,
    },
}

/// Decides how to find the stop position of an interrupted recording.
///
/// ```text
///   last segment file        recorded position                                     verdict
///   none, or before start    any                                                   Empty
///   exists                   none                                                  Walk
///   exists                   before start, or not frame-aligned                    Walk
///   exists                   in the last file, or at its end                       Exactly
///   exists                   in another file                                       Walk
/// ```
pub(crate) fn judge(facts: &Facts) -> Verdict {
    let (geometry, start) = (facts.geometry, facts.start);
    let first_base = geometry.base(start, start);
    let Some(last_base) = facts.last_base.filter(|base| *base >= first_base) else {
        return Verdict::Empty;
    };
    match facts.recorded {
        Some(stop) if is_possible(facts, last_base, stop) => Verdict::Exactly { stop },
        Some(_) | None => Verdict::Walk {
            from: first_frame(&geometry, start, last_base),
        },
    }
}

/// The evidence about the end of a recording that has sector checksums.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct SummedFacts {
    pub(super) state: EntryState,
    /// The position before which the recording is known to be on disk. It is at least the start.
    pub(super) synced: i64,
    /// Whether the page cache has survived since the recording was written.
    pub(super) is_cached: bool,
    /// The durability of a completed write.
    pub(super) durability: Durability,
    /// Whether a checksum covers data after the stop position or the saved position.
    pub(super) has_later_checksum: bool,
    /// Whether the last segment file that is known to have existed is missing or too short.
    pub(super) lacks_last_file: bool,
}

/// What the catalog and the progress file say about the end of a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryState {
    Sealed(i64),
    Stopped(i64),
    /// The recording was active, and its recorder has saved this position.
    Saved(i64),
    Active,
}

/// Where a recording with sector checksums ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Decision {
    /// The position before which nothing is cut. Data before it that is missing counts as damage.
    pub(super) floor: i64,
    pub(super) search: Search,
    /// Whether the recording may have been longer, whatever the search finds.
    pub(super) is_uncertain: bool,
}

/// How recovery looks for data after the floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    /// The recording ends at the floor.
    None,
    /// No completed write is lost, so the recording reaches at least as far as its checksums.
    Written,
    /// The recording ends before the first write that a power failure has lost.
    Survivors,
}

/// Decides where a recording with sector checksums ends (07 §9.1).
pub(super) fn decide(facts: &SummedFacts) -> Decision {
    let (synced, is_stale) = (facts.synced, facts.has_later_checksum);
    let has_all_writes = facts.is_cached || facts.durability == Durability::OnDisk;
    let (floor, search, is_uncertain) = match facts.state {
        EntryState::Sealed(stop) => (stop, Search::None, is_stale),
        EntryState::Stopped(stop) if has_all_writes => (stop, Search::None, is_stale),
        EntryState::Stopped(_) => (synced, Search::Survivors, is_stale),
        EntryState::Saved(saved) if saved >= synced && !is_stale => (saved, Search::None, false),
        // The progress file is older than the other files.
        EntryState::Saved(saved) => (saved.max(synced), Search::Written, true),
        EntryState::Active if has_all_writes => (synced, Search::Written, facts.lacks_last_file),
        EntryState::Active => (synced, Search::Survivors, true),
    };
    Decision {
        floor,
        search,
        is_uncertain,
    }
}

/// Returns the location of the first frame in the segment at `base`, for a recording that starts at
/// `start`.
pub fn first_frame(geometry: &Geometry, start: i64, base: i64) -> SegmentPlace {
    let first = geometry.place(start, start);
    if base == first.base {
        return first;
    }
    SegmentPlace { base, offset: 0 }
}

fn is_possible(facts: &Facts, last_base: i64, stop: i64) -> bool {
    let geometry = &facts.geometry;
    stop >= facts.start
        && geometry.shape().is_frame_position(stop)
        && (last_base..=geometry.next_base(last_base)).contains(&stop)
}

/// Returns a tag that identifies one run of a recording, which is its start or an extension. A
/// position saved under another tag is ignored. The tag excludes the start position, which may move
/// during a run.
pub fn run_tag(recording: &Recording) -> i64 {
    let parts = [
        recording.control_session_id,
        recording.correlation_id,
        recording.start_timestamp_ms,
    ];
    let bytes = parts.map(i64::to_le_bytes).concat();
    let [a, b, c, d] = crc32c::crc32c(&bytes).to_le_bytes();
    let [e, f, g, h] = recording.session_id.to_le_bytes();
    i64::from_le_bytes([a, b, c, d, e, f, g, h])
}

#[cfg(test)]
mod tests {
    use taranis_transport::log::Shape;

    use super::*;

    const TERM: i64 = 65_536;

    fn facts(last_base: Option<i64>, recorded: Option<i64>) -> Facts {
        let shape = Shape::new(65_536, 0).unwrap();
        Facts {
            geometry: Geometry::new(shape, 2 * 65_536).unwrap(),
            start: TERM + 96,
            last_base,
            recorded,
        }
    }

    /// Returns every combination of evidence for a recording that is synced up to 64.
    fn all_summed_facts() -> impl Iterator<Item = SummedFacts> {
        let stopped = [64, 96].map(|at| [EntryState::Sealed(at), EntryState::Stopped(at)]);
        let saved = [32, 64, 96].map(EntryState::Saved);
        let states = stopped.into_iter().flatten().chain(saved);
        states.chain([EntryState::Active]).flat_map(|state| {
            (0..16).map(move |bits: usize| SummedFacts {
                state,
                synced: 64,
                is_cached: bits & 1 != 0,
                durability: [Durability::Taken, Durability::OnDisk][bits >> 1 & 1],
                has_later_checksum: bits & 4 != 0,
                lacks_last_file: bits & 8 != 0,
            })
        })
    }

    #[test]
    fn no_evidence_makes_recovery_cut_a_byte_that_is_known_to_have_survived() {
        for facts in all_summed_facts() {
            let has_all_writes = facts.is_cached || facts.durability == Durability::OnDisk;
            let known = match facts.state {
                EntryState::Sealed(at) | EntryState::Saved(at) => at,
                EntryState::Stopped(at) if has_all_writes => at,
                _ => 0,
            };
            let decision = decide(&facts);
            assert_eq!(decision.floor, known.max(facts.synced), "{facts:?}");
            assert!(!has_all_writes || decision.search != Search::Survivors);
        }
    }

    #[test]
    fn any_sign_of_a_longer_recording_makes_its_end_uncertain() {
        for facts in all_summed_facts() {
            let has_sign = match facts.state {
                EntryState::Saved(at) if at < facts.synced => true,
                EntryState::Active => {
                    facts.lacks_last_file
                        || !facts.is_cached && facts.durability == Durability::Taken
                }
                _ => facts.has_later_checksum,
            };
            assert_eq!(decide(&facts).is_uncertain, has_sign, "{facts:?}");
        }
    }

    /// Checks the verdict for every combination of last segment file and recorded position.
    #[test]
    fn recovery_has_a_verdict_for_every_last_segment_and_recorded_position() {
        let (first, second, third) = (TERM, 3 * TERM, 5 * TERM);
        let files = [None, Some(0), Some(first), Some(second), Some(third)];
        let words = [
            None,
            Some(i64::MIN),
            Some(-32),
            Some(0),
            Some(TERM + 64),
            Some(TERM + 96),
            Some(TERM + 100),
            Some(second - 32),
            Some(second),
            Some(second + 32),
            Some(third),
            Some(third + 2 * TERM),
            Some(third + 2 * TERM + 32),
            Some(i64::MAX & !31),
        ];
        for last in files {
            for word in words {
                let verdict = judge(&facts(last, word));
                let Some(base) = last.filter(|base| *base >= first) else {
                    assert_eq!(verdict, Verdict::Empty, "{last:?} {word:?}");
                    continue;
                };
                let offset = if base == first { 96 } else { 0 };
                let walk = Verdict::Walk {
                    from: SegmentPlace { base, offset },
                };
                let agrees = word.filter(|word| {
                    *word >= TERM + 96 && word % 32 == 0 && (base..=base + 2 * TERM).contains(word)
                });
                let expected = agrees.map_or(walk, |stop| Verdict::Exactly { stop });
                assert_eq!(verdict, expected, "{last:?} {word:?}");
            }
        }
    }
}
