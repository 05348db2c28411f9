//! Tells a checksum file that was lost from one that never existed (07 §9.1).

use std::{collections::BTreeSet, io, path::Path};

use taranis_runtime::io::{Disk, Entry};

use super::{
    Catalog, Recording,
    layout::{ENTRY_COVERAGE, FILE_NAME},
    setup, stamp,
};
use crate::{io_failure::is_full, segment::SegmentName, sums};

/// The mark of [`Coverage::Whole`] in a catalog entry. Damage can remove it, but hardly create it.
pub(super) const WHOLE: &[u8; 4] = b"sums";
/// The suffix that an operator gives a checksum file, so that its segment is used unverified.
const IGNORED: &str = ".ignored";

/// Which of a recording's segments have a checksum file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coverage {
    /// The entry has no stamp, so no checksum file counts.
    None,
    /// Some segments may never have had one.
    Partial,
    Whole,
}

impl Coverage {
    pub(super) fn of_entry(entry: &[u8]) -> Self {
        match (stamp::is_valid(entry), entry[ENTRY_COVERAGE] == *WHOLE) {
            (false, _) => Self::None,
            (true, false) => Self::Partial,
            (true, true) => Self::Whole,
        }
    }
}

/// The names of the files in an archive directory.
pub(crate) struct Names(BTreeSet<String>);

impl Names {
    pub(crate) fn among(entries: &[Entry]) -> Self {
        Self(entries.iter().map(|it| it.name.clone()).collect())
    }

    /// Returns the highest recording id that has a checksum file.
    pub(super) fn last_recording_id(&self) -> Option<i64> {
        let segments = self.0.iter().filter_map(|it| sums::segment_of(it));
        segments.map(|it| it.recording_id).max()
    }

    /// Returns the base position of a recording's last segment that has a checksum file.
    pub(super) fn last_with_sums(&self, recording_id: i64) -> Option<i64> {
        // The dot follows the hyphen in ASCII.
        let (from, to) = (format!("{recording_id}-"), format!("{recording_id}."));
        let segments = self.0.range(from..to).filter_map(|it| sums::segment_of(it));
        segments.map(|it| it.base).max()
    }

    /// Returns the ids of the recordings with a checksum file that an operator has set aside.
    fn with_ignored_sums(&self) -> impl Iterator<Item = i64> {
        let ignored = self.0.iter().filter_map(|it| it.strip_suffix(IGNORED));
        ignored.filter_map(|name| Some(sums::segment_of(name)?.recording_id))
    }

    /// Returns the segment files of a stopped recording that lack a checksum file, unless an
    /// operator has set that aside.
    pub(crate) fn without_sums(&self, recording: &Recording) -> Vec<SegmentName> {
        let start = recording.start_position;
        let stop = recording.stop.map_or(start, |it| it.position);
        let lacks = |segment: &SegmentName| {
            let sums = sums::path_of(Path::new(""), *segment).display().to_string();
            self.0.contains(&segment.to_string())
                && !self.0.contains(&sums)
                && !self.0.contains(&(sums + IGNORED))
        };
        recording.segments_with_data(stop).filter(lacks).collect()
    }
}

/// Replaces each lost checksum file with one that has no entries, so that its segment counts as
/// damaged and is repaired. Marks the recordings whose segments all have checksums by now. Call this
/// after recovery, which computes the checksums that a crash has lost.
pub(super) fn check(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
) -> io::Result<()> {
    let names = Names::among(&disk.list(directory)?);
    for id in names.with_ignored_sums() {
        let slot = catalog.entries.entry(id);
        slot.and_modify(|it| it.has_ignored_sums = true);
    }
    let mut changed = Vec::new();
    for recording in catalog.from(i64::MIN) {
        match catalog.coverage(recording.id) {
            Coverage::None => {}
            Coverage::Partial if !names.without_sums(recording).is_empty() => {}
            Coverage::Partial => changed.push((recording.id, Coverage::Whole)),
            Coverage::Whole => match replace_lost(disk, directory, recording, &names) {
                // The full disk may also be the reason why recovery has not created the file.
                Err(error) if is_full(error.kind()) => {
                    changed.push((recording.id, Coverage::Partial));
                }
                replaced => replaced?,
            },
        }
    }
    for (id, coverage) in changed {
        let changes = catalog.covered(id, coverage);
        setup::write(disk, &directory.join(FILE_NAME), changes)?;
    }
    Ok(())
}

fn replace_lost(
    disk: &mut dyn Disk,
    directory: &Path,
    recording: &Recording,
    names: &Names,
) -> io::Result<()> {
    for segment in names.without_sums(recording) {
        let path = sums::path_of(directory, segment);
        let length = sums::offset_of(segment, recording.geometry.next_base(segment.base));
        let name = path.display();
        tracing::warn!(
            "{name} is missing, so {segment} counts as damaged. To use that segment unverified, \
             stop the archive and rename the file to {name}{IGNORED}"
        );
        if let Err(error) = disk.create(&path, &[], length) {
            return disk.remove(&path).and(Err(error));
        }
    }
    Ok(())
}
