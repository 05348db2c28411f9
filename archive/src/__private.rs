//! Items for the other crates of Taranis. They are not part of the API, and may change at any time.

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::{Disk, OsDisk};
use taranis_transport::__private::SendHold;

use crate::{
    catalog::{Catalog, Recording},
    client::Connect,
    conductor::{ArchiveSetup, SetupError},
    sums::scan,
};

pub use crate::{
    conductor::inspector::{
        counters::IntegrityCounter,
        link::{Damage, End, RecoveredEnd, RepairLink, Report, Request},
        place::SCRUB_FILE,
        scrub::ScrubSettings,
    },
    recorder::zeros::obstacle_to_zeros,
    sums::{PAGE, SECTOR},
};

/// Makes an archive record sector checksums, and scrub its recordings. While the returned link
/// exists, a replay that meets damage waits briefly for its repair.
pub fn enable_checksums(setup: &mut ArchiveSetup, scrub: ScrubSettings) -> RepairLink {
    setup.enable_checksums(scrub)
}

/// Tells an archive that its driver stops together with it. Its shutdown then holds that driver's
/// sender for good, so that the recordings contain all that was sent.
pub fn stop_with_driver(setup: &mut ArchiveSetup, hold: SendHold) {
    setup.stop_with_driver(hold);
}

/// Turns on mapped recording if the settings allow it, for the recordings that lose no safety by it.
///
/// # Errors
/// Fails like [`ArchiveSetup::with_mapped_recording`].
pub fn map_where_safe(
    setup: ArchiveSetup,
    disk: &mut dyn Disk,
) -> Result<ArchiveSetup, SetupError> {
    setup.mapping_where_safe(disk)
}

/// Makes an archive that syncs write directly into zeroed blocks, if recovery loses no safety by it.
pub fn zero_where_safe(setup: &mut ArchiveSetup, disk: &mut dyn Disk, has_sums: bool) {
    setup.zero_where_safe(disk, has_sums);
}

/// Returns whether the bytes of a catalog file say that a recording is completely on disk.
pub fn is_sealed(catalog: &[u8], recording_id: i64) -> bool {
    Catalog::decode(catalog, None).is_ok_and(|catalog| {
        let recording = catalog.get(recording_id);
        recording.is_some_and(|it| catalog.is_sealed(it))
    })
}

/// Makes a connection over IPC wait while several archives read its requests.
pub fn with_sole_archive(connect: Connect) -> Connect {
    connect.with_sole_archive()
}

/// Returns the first part of a range of a recording that does not match its sector checksums.
///
/// # Errors
/// Any I/O error that is not damage.
pub fn first_damage(
    catalog: &Catalog,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> io::Result<Option<Range<i64>>> {
    if !catalog.has_sums(recording.id) {
        return Ok(None);
    }
    if recording.stop.is_some() {
        return Ok(scan::damage(&OsDisk, directory, recording, range)?
            .into_iter()
            .next());
    }
    // The newest sectors of an active recording may have no entry yet, or a short one.
    let mut found = None;
    scan::scan(&OsDisk, directory, recording, range, |sector| {
        let both = sector.entry().zip(sector.bytes);
        if found.is_none() && both.is_some_and(|(entry, bytes)| !entry.matches(bytes)) {
            found = Some(sector.position..sector.position + sector.length as i64);
        }
    })?;
    Ok(found)
}
