//! Verifies the frames of recordings against their catalog entries, and adds checksums to both
//! (07 §10.1).

use std::ops::ControlFlow;

use taranis_transport::log::frame::{HEADER_LENGTH, aligned};

use super::{ArchiveTool, ToolError, at};
use crate::{
    catalog::{
        Recording, RefusedEdit, Stop,
        repair::{Repair, RepairError, Rules, plan, repair_files},
        walk::Window,
    },
    checksum::Checksum,
    codecs::RecordingState,
    context::TornTail,
    frame::{FrameHeader, HEADER, put_session_id},
    recorder::{Evidence, progress},
    segment::{SegmentFiles, SegmentName},
};

/// The number of frames whose checksums are stored in one write.
const FRAMES_PER_WRITE: usize = 1024;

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
    /// The recording is damaged, and is marked invalid. The text describes the damage.
    Damaged(String),
}

/// The options and directory state that all recordings are verified against.
struct VerifyContext {
    asked: Verification,
    files: SegmentFiles,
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
        asked: Verification,
        now_ms: i64,
    ) -> Result<Vec<(i64, Finding)>, ToolError> {
        self.catalog.use_checksum(asked.checksum);
        let verify_context = VerifyContext {
            asked,
            files: self.segment_files()?,
            evidence: self.evidence(),
            is_live: !self.may_write && self.mark().is_ok_and(|mark| mark.is_active(now_ms)),
            now_ms,
        };
        let mut findings = Vec::new();
        for id in self.ids(asked.recording_id)? {
            let finding = match self.verify_one(id, &verify_context) {
                Err(ToolError::Damaged { problem, .. }) => {
                    self.mark_invalid(id)?;
                    Finding::Damaged(problem)
                }
                found => found?,
            };
            findings.push((id, finding));
        }
        Ok(findings)
    }

    /// Adds checksums to the catalog entry and all frames of one stopped recording, or of all valid
    /// ones, and returns their ids. If it is interrupted, some frames lack checksums until it is
    /// run again.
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
            for segment in segments(&recording, stop.position) {
                let mut sums = Vec::new();
                self.walk(&recording, segment, stop.position, |offset, _, payload| {
                    sums.push((offset, checksum.of(payload)));
                    Ok(ControlFlow::Continue(()))
                })?;
                if self.may_write {
                    self.put_checksums(segment, &sums)?;
                }
            }
            let changes = self.catalog.checksummed(id, checksum);
            self.write(changes)?;
        }
        Ok(ids)
    }

    fn put_checksums(
        &mut self,
        segment: SegmentName,
        sums: &[(u64, i32)],
    ) -> Result<(), ToolError> {
        let path = segment.path_in(&self.directory);
        for frames in sums.chunks(FRAMES_PER_WRITE) {
            let (first, last) = (frames[0].0, frames[frames.len() - 1].0);
            let mut bytes = vec![0; (last - first) as usize + HEADER];
            self.disk
                .read_at(&path, first, &mut bytes)
                .map_err(at(&path))?;
            for (offset, sum) in frames {
                put_session_id(&mut bytes[(offset - first) as usize..], *sum);
            }
            self.disk
                .write_at(&path, first, &bytes)
                .map_err(at(&path))?;
        }
        Ok(self.disk.sync(&path).map_err(at(&path))?)
    }

    /// Reads the positions that the recorder saved for crash recovery. Without them, stop positions
    /// are found by scanning frames, as for recordings made by Aeron's archive.
    pub(super) fn evidence(&self) -> Evidence {
        let path = self.directory.join(progress::FILE_NAME);
        let cache_id = self.disk.page_cache_id(&self.directory).ok();
        Evidence::read_either(self.names, &path, cache_id, self.disk.boot_id()).unwrap_or_default()
    }

    pub(super) fn segment_files(&self) -> Result<SegmentFiles, ToolError> {
        let entries = self
            .disk
            .list(&self.directory)
            .map_err(at(&self.directory))?;
        Ok(SegmentFiles::among(&entries)?)
    }

    pub(super) fn recording(&self, id: i64) -> Result<Recording, ToolError> {
        let descriptor = self
            .catalog
            .descriptor(id)
            .ok_or(RefusedEdit::Unknown(id))?;
        Recording::of(&descriptor).map_err(|problem| damaged(id, problem))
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
            self.check_files(&recording, stop.position, verify_context)?;
            self.mark_valid(id)?;
            return Ok(Finding::Sound);
        }
        if verify_context.is_live {
            return Ok(Finding::Skipped("being recorded"));
        }
        let rules = Rules {
            torn_tail: if verify_context.asked.cut_torn_tail {
                TornTail::Cut
            } else {
                TornTail::Refuse
            },
            checksum: verify_context.asked.checksum,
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
            Err(RepairError::Torn { path, begin }) => Ok(Finding::Torn(format!(
                "the last frame, at byte {begin} of {}, may be torn",
                path.display()
            ))),
            Err(RepairError::Io { path, error }) => Err(at(&path)(error).into()),
            Err(RepairError::Name { problem, .. }) => Err(problem.into()),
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
        // One pass over `files` is enough, because the files and the expected segments are both in
        // ascending order.
        let mut files = verify_context.files.of(recording.id);
        for segment in segments(recording, stop) {
            if !files.any(|(base, _)| base == segment.base) {
                return Err(damaged(recording.id, format!("{segment} is missing")));
            }
            if !verify_context.asked.all_segments
                && recording.geometry.next_base(segment.base) < stop
            {
                continue;
            }
            self.walk(
                recording,
                segment,
                stop,
                |_,
                 FrameHeader {
                     session_id: recorded,
                     ..
                 },
                 payload| match verify_context
                    .asked
                    .checksum
                    .map(|checksum| checksum.of(payload))
                {
                    Some(computed) if computed != recorded => Err(format!(
                        "recorded checksum={recorded}, computed checksum={computed}"
                    )),
                    _ => Ok(ControlFlow::Continue(())),
                },
            )?;
        }
        Ok(())
    }

    /// Visits a segment's data frames up to `stop`, passing each frame's file offset, header and
    /// aligned payload. Returns false if the visitor stopped early.
    pub(super) fn walk(
        &self,
        recording: &Recording,
        segment: SegmentName,
        stop: i64,
        mut visit: impl FnMut(u64, FrameHeader, &[u8]) -> Result<ControlFlow<()>, String>,
    ) -> Result<bool, ToolError> {
        let path = segment.path_in(&self.directory);
        let mut file = Window::new(self.disk, &path);
        let mut position = segment.base.max(recording.start_position);
        while position < stop.min(recording.geometry.next_base(segment.base)) {
            let wrong = |problem: String| {
                damaged(
                    recording.id,
                    format!("{segment}, position {position}: {problem}"),
                )
            };
            let short = || wrong("the file ends there".to_owned());
            let offset = (position - segment.base).unsigned_abs();
            let header = FrameHeader::read(file.get(offset, HEADER).map_err(at(&path))?)
                .ok_or_else(short)?;
            check_header(recording, &header, position, stop).map_err(wrong)?;
            if !header.is_padding {
                let length = aligned(header.length) as usize;
                let frame = file.get(offset, length).map_err(at(&path))?;
                let payload = frame.get(HEADER..length).ok_or_else(short)?;
                if visit(offset, header, payload).map_err(wrong)?.is_break() {
                    return Ok(false);
                }
            }
            position += i64::from(aligned(header.length));
        }
        Ok(true)
    }
}

fn check_header(
    recording: &Recording,
    header: &FrameHeader,
    position: i64,
    stop: i64,
) -> Result<(), String> {
    let shape = recording.geometry.shape();
    let (length, longest) = (
        header.length,
        (stop - position).min(shape.left_in_term(position).into()),
    );
    if length < HEADER_LENGTH || i64::from(length) > longest {
        return Err(format!(
            "frameLength={length} (expected={HEADER_LENGTH} to {longest})"
        ));
    }
    let place = shape.place(position);
    let fields = [
        ("termOffset", header.term_offset, place.offset),
        ("termId", header.term_id, place.term_id),
        ("streamId", header.stream_id, recording.stream_id),
    ];
    match fields
        .iter()
        .find(|(_, actual, expected)| actual != expected)
    {
        Some((what, actual, expected)) => Err(format!("{what}={actual} (expected={expected})")),
        None => Ok(()),
    }
}

/// Returns the segments that hold a recording's data up to `stop`.
pub(super) fn segments(recording: &Recording, stop: i64) -> impl Iterator<Item = SegmentName> {
    let (recording_id, start) = (recording.id, recording.start_position);
    let bases = recording
        .geometry
        .bases(start, start, stop)
        .filter(move |_| start < stop);
    bases.map(move |base| SegmentName { recording_id, base })
}

pub(super) fn damaged(id: i64, problem: impl Into<String>) -> ToolError {
    ToolError::Damaged {
        id,
        problem: problem.into(),
    }
}
