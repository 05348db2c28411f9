//! Verifies the frames of recordings against their catalog entries, and adds checksums to both
//! (07 §10.1).

use std::{
    ops::{ControlFlow, Range},
    path::Path,
};

use super::{ArchiveTool, ToolError, at, frame_checksums::FrameChecksums, segments::damaged};
use crate::{
    catalog::{
        CatalogError, Recording, Stop,
        checked_end::{Findings, Writes},
        coverage::{Coverage, Names},
        repair::{Repair, Rules, TornTail, plan, repair_files},
    },
    checksum::Checksum,
    codecs::RecordingState,
    recorder::Evidence,
    recorder::ahead,
    segment::{SegmentFiles, SegmentName},
    sums,
};

/// The most damaged ranges that a finding lists.
const RANGES_SHOWN: usize = 10;

/// The options for verifying recordings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Verification {
    /// The recording to verify, or `None` for all.
    pub recording_id: Option<i64>,
    /// Whether to read the frames of every segment rather than only the last. The presence of all
    /// files is always checked.
    pub all_segments: bool,
    /// The checksum that the frames and catalog entries were recorded with.
    pub checksum: Option<Checksum>,
    /// Whether to cut off a last frame that may be torn. Otherwise its recording is left unchanged.
    pub cut_torn_tail: bool,
}

/// The result of verifying one recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The recording is intact, and is marked valid.
    Sound,
    /// The recording was active when its archive crashed, and now stops at this position.
    Stopped(i64),
    /// The recording was not verified, for this reason.
    Skipped(&'static str),
    /// The last frame may be torn. The text gives its location.
    Torn(String),
    /// The recording is damaged, as the text describes. It is marked invalid, unless it has sector
    /// checksums: the rest is then still used, and a cluster repairs it.
    Damaged(String),
}

/// The options and directory state that all recordings are verified against.
struct VerifyContext {
    verification: Verification,
    files: SegmentFiles,
    names: Names,
    evidence: Evidence,
    is_live: bool,
    now_ms: i64,
}

impl ArchiveTool<'_> {
    /// Verifies recordings and marks each as valid or invalid. Returns their ids with the results.
    ///
    /// # Errors
    /// [`ToolError`] for an unknown id, or for a file that exists but cannot be read. A read error
    /// never marks a recording as invalid.
    pub fn verify(
        &mut self,
        verification: Verification,
        now_ms: i64,
    ) -> Result<Vec<(i64, Finding)>, ToolError> {
        self.catalog.use_checksum(verification.checksum);
        if self.may_write {
            ahead::recover(self.disk, &self.directory, &self.catalog)
                .map_err(at(&self.directory))?;
        }
        let entries = self
            .disk
            .list(&self.directory)
            .map_err(at(&self.directory))?;
        let verify_context = VerifyContext {
            verification,
            names: Names::among(&entries),
            files: self.reader().segment_files()?,
            evidence: self.reader().evidence(),
            is_live: !self.may_write && self.mark().is_ok_and(|mark| mark.is_active(now_ms)),
            now_ms,
        };
        let mut findings = Vec::new();
        for id in self.ids(verification.recording_id)? {
            let finding = match self.verify_one(id, &verify_context) {
                Err(ToolError::Damaged { problem, .. }) => {
                    // A member would take an invalid log for a lost one, and start empty.
                    if !self.catalog.has_sums(id) {
                        self.mark_invalid(id)?;
                    }
                    Finding::Damaged(problem)
                }
                found => found?,
            };
            findings.push((id, finding));
        }
        Ok(findings)
    }

    /// Adds checksums to the catalog entry and all frames of one stopped recording, or of all valid
    /// ones, and returns their ids. Sector checksums stay in force. If it is interrupted, a segment may
    /// count as damaged until it is run again.
    ///
    /// # Errors
    /// [`ToolError`] for an unknown id, a recording that is damaged or has no stop position, or a
    /// file that cannot be read or written.
    pub fn checksum(
        &mut self,
        checksum: Checksum,
        only: Option<i64>,
    ) -> Result<Vec<i64>, ToolError> {
        let mut ids = self.ids(only)?;
        ids.retain(|id| only.is_some() || self.catalog.get(*id).is_some());
        for &id in &ids {
            let recording = self.recording(id)?;
            let stop = recording
                .stop
                .ok_or_else(|| damaged(id, "has no stop position: verify it first"))?;
            let (directory, has_sums) = (self.directory.clone(), self.catalog.has_sums(id));
            // New checksums must not hide damage. An interrupted run only looks like it.
            if has_sums && let Some(damage) = self.damage(&recording, stop.position)? {
                for segment in recording.segments_with_data(stop.position) {
                    let frames = self.frame_checksums(&directory, &recording, segment, checksum);
                    if !frames.is_ok_and(|it| it.is_sound(self.disk).unwrap_or(false)) {
                        return Err(damaged(id, damage));
                    }
                }
            }
            for segment in recording.segments_with_data(stop.position) {
                let frames = self.frame_checksums(&directory, &recording, segment, checksum)?;
                if self.may_write && has_sums {
                    let path = sums::path_of(&directory, segment);
                    frames
                        .store_sector_checksums(self.disk)
                        .map_err(at(&path))?;
                }
                if self.may_write {
                    let path = segment.path_in(&directory);
                    frames.store(self.disk).map_err(at(&path))?;
                }
            }
            let changes = self.catalog.checksummed(id, checksum);
            self.write(changes)?;
        }
        Ok(ids)
    }

    /// Computes the checksums of a stopped recording's frames in one segment.
    fn frame_checksums<'d>(
        &mut self,
        directory: &'d Path,
        recording: &Recording,
        segment: SegmentName,
        checksum: Checksum,
    ) -> Result<FrameChecksums<'d>, ToolError> {
        let (start, mut frames) = (recording.start_position, Vec::new());
        let stop = recording.stop.map_or(start, |it| it.position);
        self.reader()
            .walk(recording, segment, stop, |offset, _, payload| {
                frames.push((offset, checksum.of(payload)));
                Ok(ControlFlow::Continue(()))
            })?;
        Ok(FrameChecksums {
            directory,
            segment,
            range: start.max(segment.base)..stop.min(recording.geometry.next_base(segment.base)),
            frames,
        })
    }

    fn verify_one(
        &mut self,
        id: i64,
        verify_context: &VerifyContext,
    ) -> Result<Finding, ToolError> {
        if self.catalog.state(id) == Some(RecordingState::Deleted) {
            return Ok(Finding::Skipped("DELETED"));
        }
        let recording = self.recording(id)?;
        if self.catalog.is_intact(id) == Some(false) {
            return Err(damaged(id, "its entry in the catalog has a wrong checksum"));
        }
        if let Some(stop) = recording.stop {
            if self.catalog.has_sums(id)
                && let Some(damage) = self.damage(&recording, stop.position)?
            {
                return Ok(Finding::Damaged(damage));
            }
            self.check_files(&recording, stop.position, verify_context)?;
            if self.catalog.coverage(id) == Coverage::Whole
                && let Some(segment) = verify_context.names.without_sums(&recording).first()
            {
                let path = sums::path_of(&self.directory, *segment);
                return Ok(Finding::Damaged(format!("{} is missing", path.display())));
            }
            self.mark_valid(id)?;
            return Ok(Finding::Sound);
        }
        if self.catalog.has_sums(id) {
            return self.verify_unstopped(&recording, verify_context);
        }
        if verify_context.is_live {
            return Ok(Finding::Skipped("being recorded"));
        }
        let rules = Rules {
            torn_tail: if verify_context.verification.cut_torn_tail {
                TornTail::Cut
            } else {
                TornTail::Refuse
            },
            checksum: verify_context.verification.checksum,
            now_ms: verify_context.now_ms,
        };
        match plan(
            self.disk,
            &self.directory,
            &recording,
            &verify_context.files,
            &verify_context.evidence,
            rules,
        ) {
            Ok(repair) => self.stop(&recording, &repair, verify_context),
            Err(CatalogError::Torn { path, begin }) => Ok(Finding::Torn(format!(
                "the last frame, at byte {begin} of {}, may be torn",
                path.display()
            ))),
            Err(error) => Err(error.into()),
        }
    }

    /// Describes where a recording differs from its sector checksums before the position `end`.
    fn damage(&self, recording: &Recording, end: i64) -> Result<Option<String>, ToolError> {
        let (directory, range) = (&self.directory, recording.start_position..end);
        let found =
            sums::scan::damage(self.disk, directory, recording, range).map_err(at(directory))?;
        let describe =
            |it: &Range<i64>| sums::describe(directory, recording.segment_of(it.start), it);
        let mut texts: Vec<_> = found.iter().take(RANGES_SHOWN).map(describe).collect();
        texts.extend(
            (found.len() > RANGES_SHOWN)
                .then(|| format!("{} ranges are damaged in all", found.len())),
        );
        Ok((!texts.is_empty()).then(|| texts.join("; ")))
    }

    /// Verifies a recording that has sector checksums but no stop position.
    fn verify_unstopped(
        &mut self,
        recording: &Recording,
        verify_context: &VerifyContext,
    ) -> Result<Finding, ToolError> {
        let directory = &self.directory;
        let findings = Findings {
            directory,
            files: &verify_context.files,
            names: &verify_context.names,
            evidence: &verify_context.evidence,
            checksum: verify_context.verification.checksum,
            writes: Writes::UNSYNCED,
        };
        let end = findings
            .end_of(self.disk, &self.catalog, recording)
            .map_err(at(directory))?;
        // Only the archive knows its sync level, by which it tells a lost write from damage.
        if end.stored_to > end.repair.stop && !verify_context.verification.cut_torn_tail {
            return Ok(Finding::Torn(format!(
                "the data at position {} in {} is lost or damaged",
                end.repair.stop,
                recording.segment_of(end.repair.stop)
            )));
        }
        let mut checked_to = end.stored_to.min(end.repair.stop);
        if self.may_write {
            end.complete(
                self.disk,
                directory,
                recording,
                self.catalog.coverage(recording.id),
            )
            .map_err(at(directory))?;
            checked_to = end.repair.stop;
        }
        match self.damage(recording, checked_to)? {
            Some(damage) => Ok(Finding::Damaged(damage)),
            None if verify_context.is_live => Ok(Finding::Skipped("being recorded")),
            None => self.stop(recording, &end.repair, verify_context),
        }
    }

    /// Gives a recording the stop position that the archive's next startup would give it.
    fn stop(
        &mut self,
        recording: &Recording,
        repair: &Repair,
        verify_context: &VerifyContext,
    ) -> Result<Finding, ToolError> {
        self.check_files(recording, repair.stop, verify_context)?;
        if self.may_write {
            repair_files(
                self.disk,
                &self.directory,
                recording,
                &verify_context.files,
                repair,
            )
            .map_err(at(&self.directory))?;
        }
        self.mark_valid(recording.id)?;
        let stop = Stop {
            position: repair.stop,
            timestamp_ms: verify_context.now_ms,
        };
        let changes = self.catalog.stopped(recording.id, stop)?;
        self.write(changes)?;
        Ok(Finding::Stopped(repair.stop))
    }

    fn check_files(
        &self,
        recording: &Recording,
        stop: i64,
        verify_context: &VerifyContext,
    ) -> Result<(), ToolError> {
        let checksum = verify_context.verification.checksum;
        // One pass over `files` is enough, because the files and the expected segments are both in
        // ascending order.
        let mut files = verify_context.files.of(recording.id);
        for segment in recording.segments_with_data(stop) {
            if !files.any(|(base, _)| base == segment.base) {
                return Err(damaged(recording.id, format!("{segment} is missing")));
            }
            if !verify_context.verification.all_segments
                && recording.geometry.next_base(segment.base) < stop
            {
                continue;
            }
            self.reader()
                .walk(recording, segment, stop, |_, header, payload| {
                    let recorded = header.session_id;
                    match checksum.map(|checksum| checksum.of(payload)) {
                        Some(computed) if computed != recorded => Err(format!(
                            "recorded checksum={recorded}, computed checksum={computed}"
                        )),
                        _ => Ok(ControlFlow::Continue(())),
                    }
                })?;
        }
        Ok(())
    }
}
