//! Catalog repair at startup, which gives every interrupted recording a stop position before the
//! archive serves requests (07 §9).

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{
    index::Catalog,
    layout::FILE_NAME,
    losses::{end_before, end_of_stopped, path_of, written_until_ms},
    recording::{Recording, Stop},
    recover::{Facts, Verdict, first_frame, judge, run_tag},
    remnants, setup,
    walk::{Marks, Tail, has_frames_up_to, walk_marked},
};
use crate::{
    checksum::Checksum,
    codecs::RecordingState,
    context::TornTail,
    io_failure::is_full,
    recorder::Evidence,
    segment::{BadSegmentName, SegmentFiles, SegmentName, SegmentPlace},
};

/// Why an archive can't start on its files.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The system refused.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
    /// A file has a name that is none.
    #[error("{directory}: {problem}")]
    Name {
        /// The directory.
        directory: PathBuf,
        /// The name.
        problem: BadSegmentName,
    },
    /// A last frame may be torn, and the setting says to refuse. No file was changed.
    #[error(
        "Found potentially incomplete last fragment straddling page boundary in file: {path}\n\
         Run `ArchiveTool verify` for corrective action! (The fragment begins at byte {begin}; torn_tail=cut cuts it off.)"
    )]
    Torn {
        /// The segment file.
        path: PathBuf,
        /// Where the frame begins.
        begin: u64,
    },
}

/// How recordings are to be repaired.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// What becomes of a last frame that may be torn.
    pub torn_tail: TornTail,
    /// The checksum that frames were recorded with.
    pub checksum: Option<Checksum>,
    /// The time that repaired recordings stop at.
    pub now_ms: i64,
}

/// What was done to a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The recording.
    pub recording_id: i64,
    /// Where it stops now.
    pub stop: i64,
    /// From where on its last file was made zero; `None` when it was left as it was.
    pub cut: Option<SegmentPlace>,
    /// The file that was added: a recording that ends with a file has an empty one behind it.
    pub added: Option<i64>,
    /// Whether a frame was cut off that may have been torn.
    pub torn: bool,
}

/// Gives every valid recording without a stop position one: first judges all of them, then changes files and catalog. What a
/// purge that was killed has left goes, too.
///
/// After a power cut a recording ends before the first bytes that it lacks. That includes a
/// recording that stopped so shortly before that its stop position may have reached the disk ahead
/// of its frames, unless its entry says that they were synced. No other stopped recording is cut.
/// The bytes that are cut off are saved in files named `cut-<recording id>-<position>.dat`.
///
/// # Errors
/// [`RepairError`]; nothing was changed if it is [`RepairError::Torn`] or [`RepairError::Name`].
pub fn repair(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
    evidence: &Evidence,
    rules: Rules,
) -> Result<Vec<Repair>, RepairError> {
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |error| RepairError::Io { path, error }
    };
    let entries = disk.list(directory).map_err(failed(directory))?;
    let files = SegmentFiles::among(&entries).map_err(|problem| RepairError::Name {
        directory: directory.to_owned(),
        problem,
    })?;
    let mut repairs = Vec::new();
    let written_ms = written_until_ms(catalog);
    for recording in catalog.from(i64::MIN) {
        match recording.stop {
            None => repairs.push(plan(disk, directory, recording, &files, evidence, rules)?),
            Some(_) if catalog.is_sealed(recording) => {}
            Some(stop) if evidence.is_of_this_boot() || stop.timestamp_ms < written_ms => {}
            Some(stop) => {
                let how = (stop.position, rules.checksum);
                let end = end_of_stopped(disk, directory, recording, &files, how);
                repairs.extend(
                    end.map_err(failed(directory))?
                        .map(|end| lacking(recording, end)),
                );
            }
        }
    }
    let path = directory.join(FILE_NAME);
    let highest = entries.iter().filter_map(|entry| id_of(&entry.name)).max();
    let changes = catalog.id_taken(highest.unwrap_or(-1));
    let is_changed = !repairs.is_empty() || !changes.is_empty();
    setup::write(disk, &path, changes).map_err(failed(&path))?;
    // A new stop timestamp would make the stopped recordings look old to the next recovery, if this
    // one were interrupted. So these are cut first, and keep their timestamps.
    for repair in &repairs {
        let id = repair.recording_id;
        let Some(recording) = catalog.get(id).filter(|it| it.stop.is_some()) else {
            continue;
        };
        mend_files(disk, directory, recording, &files, repair).map_err(failed(directory))?;
        if let Ok(changes) = catalog.stop_moved(id, repair.stop) {
            setup::write(disk, &path, changes).map_err(failed(&path))?;
            disk.sync(&path).map_err(failed(&path))?;
        }
    }
    for repair in &repairs {
        let id = repair.recording_id;
        let Some(recording) = catalog.get(id).filter(|it| it.stop.is_none()) else {
            continue;
        };
        mend_files(disk, directory, recording, &files, repair).map_err(failed(directory))?;
        let stop = Stop {
            position: repair.stop,
            timestamp_ms: rules.now_ms,
        };
        if let Ok(changes) = catalog.stopped(id, stop) {
            setup::write(disk, &path, changes).map_err(failed(&path))?;
        }
    }
    if is_changed {
        disk.sync(&path).map_err(failed(&path))?;
    }
    for name in entries.iter().map(|entry| &entry.name) {
        if is_of_purged(catalog, name) {
            let path = directory.join(name);
            disk.remove(&path).map_err(failed(&path))?;
        }
    }
    Ok(repairs)
}

/// Whether it is a file of a recording that is deleted: its id never comes back.
fn is_of_purged(catalog: &Catalog, name: &str) -> bool {
    id_of(name).is_some_and(|id| catalog.state(id) == Some(RecordingState::Deleted))
}

/// The recording that a file is of, or was.
pub(crate) fn id_of(name: &str) -> Option<i64> {
    let segment = SegmentName::parse(name).ok().flatten();
    let segment = segment.or_else(|| SegmentName::parse_deleted(name));
    segment.map(|segment| segment.recording_id)
}

/// A recording that ends before bytes that it lacks.
fn lacking(recording: &Recording, end: i64) -> Repair {
    let id = recording.id;
    tracing::warn!(
        "recording {id} lacks bytes from {end} on, which never came to the disk: it ends there now"
    );
    Repair {
        recording_id: id,
        stop: end,
        cut: None,
        added: None,
        torn: true,
    }
}

pub(crate) fn plan(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    evidence: &Evidence,
    rules: Rules,
) -> Result<Repair, RepairError> {
    let facts = Facts {
        geometry: recording.geometry,
        start: recording.start_position,
        last_base: files.of(recording.id).next_back().map(|(base, _)| base),
        recorded: evidence.recorded(recording.id, run_tag(recording)),
    };
    let mut repair = Repair {
        recording_id: recording.id,
        stop: facts.start,
        cut: None,
        added: None,
        torn: false,
    };
    let verdict = match judge(&facts) {
        Verdict::Exactly { stop } => must_be_borne_out(disk, directory, recording.id, facts, stop)?,
        other => other,
    };
    match verdict {
        Verdict::Empty => {}
        Verdict::Exactly { stop } => {
            repair.stop = stop;
            let place = facts.geometry.place(facts.start, stop);
            if facts.last_base == Some(place.base) {
                repair.cut = Some(place);
            } else {
                repair.added = Some(place.base);
            }
        }
        Verdict::Walk { from } => {
            if !evidence.is_of_this_boot() {
                let end = end_before(
                    disk,
                    directory,
                    recording,
                    files,
                    (from.base, rules.checksum),
                );
                let end = end.map_err(|error| RepairError::Io {
                    path: directory.to_owned(),
                    error,
                })?;
                if let Some(end) = end {
                    return Ok(lacking(recording, end));
                }
            }
            let path = path_of(directory, recording.id, from.base);
            let mut marks = Marks::of(recording, rules.checksum);
            marks.cuts_torn_tail = rules.torn_tail == TornTail::Cut;
            let walked = walk_marked(disk, &path, &facts.geometry, from, marks);
            let tail = walked.map_err(|error| RepairError::Io {
                path: path.clone(),
                error,
            })?;
            let end = match tail {
                Tail::Whole { end } => end,
                Tail::Doubtful { begin, .. } if rules.torn_tail == TornTail::Refuse => {
                    return Err(RepairError::Torn { path, begin });
                }
                Tail::Doubtful { begin, .. } => {
                    repair.torn = true;
                    repair.cut = Some(SegmentPlace {
                        base: from.base,
                        offset: begin,
                    });
                    begin
                }
            };
            let stop = from.base.saturating_add_unsigned(end);
            repair.stop = stop.max(facts.start);
        }
    }
    Ok(repair)
}

/// A recorder's word holds where frames end just there. Otherwise those that there are count.
fn must_be_borne_out(
    disk: &dyn Disk,
    directory: &Path,
    recording_id: i64,
    facts: Facts,
    stop: i64,
) -> Result<Verdict, RepairError> {
    let Facts {
        geometry, start, ..
    } = facts;
    if stop == start {
        return Ok(Verdict::Exactly { stop });
    }
    // The last file with a byte of the recording: there may be an empty one behind it.
    let base = geometry.base(start, stop - 1);
    let from = first_frame(&geometry, start, base);
    let end = (stop - base).unsigned_abs();
    let path = path_of(directory, recording_id, base);
    match has_frames_up_to(disk, &path, &geometry, from, end) {
        Ok(true) => Ok(Verdict::Exactly { stop }),
        Ok(false) => {
            tracing::warn!(
                "recording {recording_id}: {} has no frame that ends where its recorder had written to, {stop}",
                path.display()
            );
            Ok(Verdict::Walk { from })
        }
        Err(error) => Err(RepairError::Io { path, error }),
    }
}

/// Saves the bytes after the new stop position, and then makes the files end there.
pub(crate) fn mend_files(
    disk: &mut dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    repair: &Repair,
) -> io::Result<()> {
    // The recorder's own position shows that no later byte was acknowledged. Such bytes are no
    // reason to keep an archive from starting on a full disk.
    let is_unacknowledged = repair.cut.is_some() && !repair.torn;
    match remnants::keep(disk, directory, recording, files, repair.stop) {
        Err(error) if is_unacknowledged && is_full(error.kind()) => {
            tracing::warn!("{error}; these bytes were never acknowledged, and are discarded");
        }
        kept => kept?,
    }
    if let Some(place) = repair.cut {
        let path = path_of(directory, recording.id, place.base);
        disk.zero_from(&path, place.offset)?;
        disk.sync(&path)?;
    }
    if let Some(base) = repair.added {
        let path = path_of(directory, recording.id, base);
        let length = recording.geometry.segment_length().unsigned_abs();
        match disk.create(&path, &[], length.into()) {
            // Whoever extends the recording makes it, when there is room again.
            Err(error) if is_full(error.kind()) => {
                tracing::warn!("{} is not made: {error}", path.display());
            }
            made => made?,
        }
    }
    Ok(())
}
