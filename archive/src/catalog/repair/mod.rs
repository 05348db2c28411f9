//! Catalog repair at startup, which gives every interrupted recording a stop position before the
//! archive serves requests (07 §9).

mod invariants;

use std::{io, path::Path};

use taranis_runtime::io::{Disk, Entry};

use super::{
    checked_end::{CheckedEnd, Findings, Writes},
    coverage::{self, Names},
    damage::{RecoveredEnd, describe_range},
    index::{Catalog, Slot},
    layout::FILE_NAME,
    losses::{Loss, end_before, end_of_stopped, path_of, written_until_ms},
    recording::{Recording, Stop},
    recover::{Facts, Verdict, first_frame, judge, run_tag},
    remnants,
    setup::{self, CatalogError, at},
    walk::{FrameExpectations, Tail, has_frames_up_to, walk_marked},
};
use crate::{
    checksum::Checksum,
    codecs::RecordingState,
    io_failure::{is_damage, is_full},
    recorder::{Evidence, ahead},
    segment::{SegmentFiles, SegmentName, SegmentPlace},
    sums,
};

/// The settings for repairing recordings.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The policy for a last frame that may be torn.
    pub torn_tail: TornTail,
    /// The checksum that frames were recorded with.
    pub checksum: Option<Checksum>,
    /// The stop timestamp for repaired recordings, in epoch milliseconds.
    pub now_ms: i64,
}

/// The policy for a recording's last frame if it may be torn (07 §9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TornTail {
    /// The archive refuses to start, so that an operator can inspect the frame.
    Refuse,
    /// The frame is cut off.
    Cut,
}

/// The repair that was applied to one recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The recording id.
    pub(crate) recording_id: i64,
    /// The new stop position.
    pub stop: i64,
    /// The location from which the last segment file was zeroed, or `None` if it was unchanged.
    pub cut: Option<SegmentPlace>,
    /// The stream position at which an added, empty segment file begins. A recording that ends on a
    /// segment boundary is followed by an empty segment.
    pub added: Option<i64>,
    /// Whether a possibly torn frame was cut off.
    pub torn: bool,
}

/// Gives a stop position to every valid recording that lacks one. All recordings are examined
/// before any file is changed. Files left by an interrupted purge are also deleted.
///
/// After a power failure, a recording is cut before its first missing byte. This includes a
/// recording that stopped so recently that its stop position may have reached the disk ahead of its
/// frames, unless its entry says that they were synced. No other stopped recording is cut. The
/// bytes that are cut off are saved in files named `cut-<recording id>-<position>.dat`.
///
/// # Errors
/// [`CatalogError`]. Nothing was changed if it is [`CatalogError::Torn`] or [`CatalogError::Name`].
pub fn repair(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
    evidence: &Evidence,
    rules: Rules,
) -> Result<Vec<Repair>, CatalogError> {
    repair_at(Writes::UNSYNCED, disk, directory, catalog, evidence, rules).map(|it| it.repairs)
}

/// What recovery has done and found.
pub(crate) struct Recovered {
    pub(crate) repairs: Vec<Repair>,
    /// The recordings that have sector checksums.
    pub(crate) ends: Vec<RecoveredEnd>,
}

/// Like [`repair`], for an archive that may sync its writes.
pub(crate) fn repair_at(
    writes: Writes,
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
    evidence: &Evidence,
    rules: Rules,
) -> Result<Recovered, CatalogError> {
    await_writes(disk, directory, catalog)?;
    ahead::recover(disk, directory, catalog).map_err(at(directory))?;
    // Tidying replaces lost files, which are evidence that a recording was longer.
    let Listing { files, names, .. } = Listing::of(disk, directory)?;
    let findings = Findings {
        directory,
        files: &files,
        names: &names,
        evidence,
        checksum: rules.checksum,
        writes,
    };
    let (mut uncertain, mut outdated) = (Vec::new(), Vec::new());
    for recording in catalog.from(i64::MIN).filter(|it| catalog.has_sums(it.id)) {
        let decision = findings.decision(disk, catalog, recording);
        if decision.map_err(at(directory))?.is_uncertain {
            uncertain.push(recording.id);
            outdated.extend(recording.stop.map(|stop| (recording.id, stop.position)));
        }
    }
    store_uncertain(disk, directory, catalog, uncertain)?;
    sums::recovery::tidy(disk, directory, catalog).map_err(at(directory))?;
    sums::recovery::complete_again(disk, directory, catalog).map_err(at(directory))?;
    let listing = Listing::of(disk, directory)?;
    let files = &listing.files;
    let findings = Findings {
        files,
        names: &listing.names,
        ..findings
    };
    let (mut repairs, mut checked) = (Vec::new(), Vec::new());
    let written_ms = written_until_ms(catalog);
    for recording in catalog.from(i64::MIN) {
        match recording.stop {
            stop if catalog.has_sums(recording.id) => {
                let end = findings.end_of(disk, catalog, recording);
                let end = end.map_err(at(directory))?;
                let has_moved = stop.is_none_or(|it| it.position != end.repair.stop);
                repairs.extend(has_moved.then_some(end.repair));
                checked.push((recording.clone(), end));
            }
            None => repairs.push(plan(disk, directory, recording, files, evidence, rules)?),
            Some(_) if catalog.is_sealed(recording) => {}
            Some(stop) if evidence.is_of_this_boot() || stop.timestamp_ms < written_ms => {}
            Some(stop) => {
                let end = end_of_stopped(
                    disk,
                    directory,
                    recording,
                    files,
                    stop.position,
                    rules.checksum,
                );
                if let Some(loss) = end.map_err(at(directory))? {
                    repairs.push(repair_for_lost_data(recording, loss, rules)?);
                }
            }
        }
    }
    invariants::check_decided(catalog, &repairs);
    let doubtful = checked.iter().filter(|(it, end)| end.is_doubtful(it));
    store_uncertain(
        disk,
        directory,
        catalog,
        doubtful.map(|it| it.0.id).collect(),
    )?;
    let ends = complete(disk, directory, catalog, &checked).map_err(at(directory))?;
    apply(disk, directory, catalog, &listing, &repairs, rules.now_ms)?;
    invariants::check_applied(catalog, &repairs);
    // Data follows a stop position that is older than the segments, and an extension would erase it.
    outdated.retain(|(id, _)| repairs.iter().all(|it| it.recording_id != *id));
    for (recording, stop) in outdated
        .iter()
        .filter_map(|(id, stop)| Some((catalog.get(*id)?, *stop)))
    {
        let kept = remnants::keep(disk, directory, recording, files, stop);
        unless_repairable(kept, true).map_err(at(directory))?;
    }
    sums::recovery::fill_short_segments(disk, directory, catalog).map_err(at(directory))?;
    coverage::check(disk, directory, catalog).map_err(at(directory))?;
    // A new recording must not take the files of one that the catalog lacks.
    let after_files = names
        .last_recording_id()
        .map_or(0, |it| it.saturating_add(1));
    if after_files < i64::MAX {
        catalog.next_recording_id = catalog.next_recording_id.max(after_files);
    }
    Ok(Recovered { repairs, ends })
}

/// Waits for the writes of a killed archive, which could otherwise land after recovery has judged their place.
fn await_writes(disk: &dyn Disk, directory: &Path, catalog: &Catalog) -> Result<(), CatalogError> {
    for Entry { name, .. } in disk.list(directory).map_err(at(directory))? {
        let id = name.split_once('-').and_then(|(id, _)| id.parse().ok());
        if id.is_some_and(|id| catalog.get(id).is_none_or(|it| it.stop.is_none())) {
            let path = directory.join(name);
            disk.await_writes(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

/// Completes the checksum files of the recordings, and describes their ends.
fn complete(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &Catalog,
    checked: &[(Recording, CheckedEnd)],
) -> io::Result<Vec<RecoveredEnd>> {
    let noted = sums::notes::UNVERIFIED.collect(disk, directory, catalog)?;
    let mut ends = Vec::new();
    for (recording, end) in checked {
        let id = recording.id;
        let new = end.complete(disk, directory, recording, catalog.coverage(id))?;
        let own = noted.iter().filter(|(it, _)| it.id == id);
        let from = own.map(|(_, [position])| *position).chain(new).min();
        // A full disk has no room for the note.
        let from = from.or_else(|| end.may_be_torn().then_some(end.certain_end));
        let range = from.map(|it| it.max(recording.start_position)..end.repair.stop);
        ends.push(RecoveredEnd {
            recording_id: id,
            certain_end: end.certain_end,
            may_be_torn: end.may_be_torn(),
            is_uncertain: catalog.is_uncertain(id),
            unverified: range
                .filter(|it| !it.is_empty())
                .map(|it| describe_range(recording, it, None)),
        });
    }
    Ok(ends)
}

/// The files in an archive directory.
struct Listing {
    entries: Vec<Entry>,
    files: SegmentFiles,
    names: Names,
}

impl Listing {
    fn of(disk: &dyn Disk, directory: &Path) -> Result<Self, CatalogError> {
        let entries = disk.list(directory).map_err(at(directory))?;
        let files = SegmentFiles::among(&entries).map_err(|problem| CatalogError::Name {
            directory: directory.to_owned(),
            problem,
        })?;
        Ok(Self {
            names: Names::among(&entries),
            entries,
            files,
        })
    }
}

/// Durably notes that these recordings may have been longer, before recovery removes the evidence.
fn store_uncertain(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
    ids: Vec<i64>,
) -> Result<(), CatalogError> {
    let path = directory.join(FILE_NAME);
    for id in ids {
        if !catalog.is_uncertain(id) {
            let changes = catalog.seal_changed(id, Slot::made_uncertain);
            setup::write(disk, &path, changes).map_err(at(&path))?;
            disk.sync(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

/// Ends the recordings where `repairs` says, and deletes the files of purged ones.
fn apply(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
    listing: &Listing,
    repairs: &[Repair],
    now_ms: i64,
) -> Result<(), CatalogError> {
    let Listing { entries, files, .. } = listing;
    let path = directory.join(FILE_NAME);
    let highest = entries.iter().filter_map(|entry| id_of(&entry.name)).max();
    let changes = catalog.id_taken(highest.unwrap_or(-1));
    let is_changed = !repairs.is_empty() || !changes.is_empty();
    setup::write(disk, &path, changes).map_err(at(&path))?;
    // Cut the already stopped recordings first, and keep their stop timestamps. Recovery checks
    // only recordings that stopped shortly before the catalog's latest timestamp. If it wrote a new
    // timestamp first and then crashed, the next recovery would skip them.
    for repair in repairs {
        let id = repair.recording_id;
        let Some(recording) = catalog.get(id).filter(|it| it.stop.is_some()) else {
            continue;
        };
        let cut = repair_files(disk, directory, recording, files, repair);
        unless_repairable(cut, catalog.has_sums(id)).map_err(at(directory))?;
        if let Ok(changes) = catalog.stop_moved(id, repair.stop) {
            setup::write(disk, &path, changes).map_err(at(&path))?;
            disk.sync(&path).map_err(at(&path))?;
        }
    }
    for repair in repairs {
        let id = repair.recording_id;
        let Some(recording) = catalog.get(id).filter(|it| it.stop.is_none()) else {
            continue;
        };
        let cut = repair_files(disk, directory, recording, files, repair);
        unless_repairable(cut, catalog.has_sums(id)).map_err(at(directory))?;
        let stop = Stop {
            position: repair.stop,
            timestamp_ms: now_ms,
        };
        if let Ok(changes) = catalog.stopped(id, stop) {
            setup::write(disk, &path, changes).map_err(at(&path))?;
        }
    }
    if is_changed {
        disk.sync(&path).map_err(at(&path))?;
    }
    for name in entries.iter().map(|entry| &entry.name) {
        if is_of_purged(catalog, name) {
            let path = directory.join(name);
            disk.remove(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

/// Ignores that the last page of a recording with checksums is unreadable. It is repaired like any
/// other, and the next extension erases what follows the stop position.
fn unless_repairable(cut: io::Result<()>, has_sums: bool) -> io::Result<()> {
    match cut {
        Err(error) if has_sums && is_damage(&error) => Ok(()),
        cut => cut,
    }
}

/// Returns whether a file belongs to a purged recording. It is then safe to delete, because
/// recording ids are never reused.
fn is_of_purged(catalog: &Catalog, name: &str) -> bool {
    id_of(name).is_some_and(|id| catalog.state(id) == Some(RecordingState::Deleted))
}

/// Returns the recording id in the name of a checksum file or a segment file, even one renamed for
/// deletion.
pub(crate) fn id_of(name: &str) -> Option<i64> {
    let segment = SegmentName::parse_any(name).or_else(|| sums::segment_of(name));
    segment.map(|segment| segment.recording_id)
}

/// Logs that a power failure lost part of a recording, and returns the repair that ends it before
/// the loss. If that would cut off a frame that may be intact, the policy for torn tails decides.
fn repair_for_lost_data(
    recording: &Recording,
    loss: Loss,
    rules: Rules,
) -> Result<Repair, CatalogError> {
    let (id, end) = (recording.id, loss.position.max(recording.start_position));
    if let Some((path, begin)) = loss.doubtful
        && rules.torn_tail == TornTail::Refuse
    {
        return Err(CatalogError::Torn { path, begin });
    }
    tracing::warn!(
        "recording {id} lost data from position {end} that never reached the disk; it now ends there"
    );
    Ok(Repair {
        recording_id: id,
        stop: end,
        cut: None,
        added: None,
        torn: true,
    })
}

pub(crate) fn plan(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    evidence: &Evidence,
    rules: Rules,
) -> Result<Repair, CatalogError> {
    let facts = Facts {
        geometry: recording.geometry,
        start: recording.start_position,
        last_base: recording.last_base_among(files),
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
        Verdict::Exactly { stop } => {
            confirm_saved_position(disk, directory, recording.id, facts, stop)?
        }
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
                let end = end_before(disk, directory, recording, files, from.base, rules.checksum);
                if let Some(loss) = end.map_err(at(directory))? {
                    return repair_for_lost_data(recording, loss, rules);
                }
            }
            let path = path_of(directory, recording.id, from.base);
            let mut marks = FrameExpectations::of(recording, rules.checksum);
            marks.cuts_torn_tail = rules.torn_tail == TornTail::Cut;
            if !evidence.is_of_this_boot() {
                marks = marks.after_power_failure(disk, directory);
            }
            let walked = walk_marked(disk, &path, &facts.geometry, from, marks);
            let tail = walked.map_err(at(&path))?;
            let end = match tail {
                Tail::Whole { end } => end,
                Tail::Doubtful { begin, .. } if rules.torn_tail == TornTail::Refuse => {
                    return Err(CatalogError::Torn { path, begin });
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

/// Accepts the recorder's saved position only if a frame ends exactly there. Otherwise the frames
/// must be scanned.
fn confirm_saved_position(
    disk: &dyn Disk,
    directory: &Path,
    recording_id: i64,
    facts: Facts,
    stop: i64,
) -> Result<Verdict, CatalogError> {
    let Facts {
        geometry, start, ..
    } = facts;
    if stop == start {
        return Ok(Verdict::Exactly { stop });
    }
    // Use the last segment that contains data, since an empty one may follow it.
    let base = geometry.base(start, stop - 1);
    let from = first_frame(&geometry, start, base);
    let end = (stop - base).unsigned_abs();
    let path = path_of(directory, recording_id, base);
    match has_frames_up_to(disk, &path, &geometry, from, end) {
        Ok(true) => Ok(Verdict::Exactly { stop }),
        Ok(false) => {
            tracing::warn!(
                "recording {recording_id}: {} has no frame that ends at the saved recorded position {stop}",
                path.display()
            );
            Ok(Verdict::Walk { from })
        }
        Err(error) => Err(CatalogError::Io { path, error }),
    }
}

/// Saves the bytes after the new stop position, and then makes the files end there.
pub(crate) fn repair_files(
    disk: &mut dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    repair: &Repair,
) -> io::Result<()> {
    // If the recording is cut at the position that the recorder saved, no later byte was
    // acknowledged. A disk too full to hold a copy of such bytes must not prevent startup.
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
            // An extension of the recording will create the file, once there is space again.
            Err(error) if is_full(error.kind()) => {
                tracing::warn!("could not create {}: {error}", path.display());
            }
            made => made?,
        }
    }
    Ok(())
}
