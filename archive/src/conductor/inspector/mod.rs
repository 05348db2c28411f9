//! Finds, reports and repairs damage in the recordings that have checksums (07 §9.1).
//!
//! ```text
//!   scrub, a replay's suspicion ──► read and verify ──► DamageSet ──► log, counters, link
//!   link: another copy's bytes ──► Patch ──┘ └──► link: sound bytes for another copy
//! ```
//!
//! One job runs at a time, and never while another operation changes the recording's files.

pub(crate) mod counters;
mod damage;
mod files;
pub(crate) mod link;
mod patch;
pub(crate) mod place;
mod saving;
pub(crate) mod scrub;

use std::{
    collections::VecDeque,
    ops::Range,
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps, IoFailure},
    readiness::{Due, Readiness, Schedule},
    scheduler::Probe,
};

pub(super) use self::files::Files;
use self::{
    counters::Counters,
    damage::DamageSet,
    files::RETRY_NS,
    patch::Patch,
    place::{PlaceFile, Progress},
    saving::Saving,
    scrub::{Next, Scrub},
};
pub use self::{
    counters::IntegrityCounter,
    link::{End, RepairLink, Report, Request},
    place::SCRUB_FILE,
    scrub::ScrubSettings,
};
use super::{health::Health, services::Services};
pub use crate::catalog::damage::{Damage, RecoveredEnd};
use crate::sums::{self, CHUNK, SECTOR, SectorReader, Verdict};

/// The interval at which a known damaged range is read again. The disk may have recovered, or an
/// operator may have restored the file.
const RECHECK_NS: i64 = 2_000_000_000;

/// How an archive with checksums is set up.
pub(crate) struct Integrity {
    pub(crate) scrub: ScrubSettings,
    pub(crate) progress: Progress,
    pub(crate) link: End<Report, Request>,
}

/// The component that keeps track of an archive's damage.
pub(crate) struct Inspector {
    link: End<Report, Request>,
    scrub: Scrub,
    place_file: PlaceFile,
    counters: Counters,
    damage: DamageSet,
    /// The damage as last sent over the link.
    reported: Vec<Damage>,
    queue: VecDeque<Task>,
    job: Option<Job>,
    saving: Option<Box<Saving>>,
    /// The scrub's reader between two of its reads.
    spare: Option<SectorReader>,
    /// The reader of a job that has just ended. Only one that begins in the next turn may take it.
    last: Option<SectorReader>,
    retry_ns: i64,
    recheck_ns: i64,
    /// The recording id and position from which the next recheck looks for damage.
    recheck_from: (i64, i64),
}

struct Task {
    recording_id: i64,
    range: Range<i64>,
    purpose: Purpose,
}

enum Purpose {
    /// Verifies what the disk holds.
    Scrub,
    /// Verifies what a replay would read, which may come from the page cache.
    Confirm,
    Serve {
        token: i64,
    },
    Repair(Damage, Vec<u8>),
    /// Verifies the result of a repair.
    Repaired,
    /// Verifies a range that may not be replaced now.
    Unwritable,
}

struct Job {
    reader: SectorReader,
    purpose: Purpose,
    patch: Option<Patch>,
}

impl Inspector {
    pub(super) fn new(integrity: Integrity, services: &Services) -> Self {
        Self {
            link: integrity.link,
            scrub: Scrub::new(integrity.scrub, integrity.progress, services.now),
            place_file: PlaceFile::new(&services.context.dir, integrity.progress),
            counters: Counters::add(&services.aeron, services.archive_id),
            damage: DamageSet::default(),
            reported: Vec::new(),
            queue: VecDeque::new(),
            job: None,
            saving: None,
            spare: None,
            last: None,
            retry_ns: 0,
            recheck_ns: i64::MAX,
            recheck_from: (0, 0),
        }
    }

    /// Returns the id of the recording whose files are in use.
    pub(super) fn recording_id(&self) -> Option<i64> {
        self.job
            .as_ref()
            .map(|job| job.reader.segment().recording_id)
    }

    /// Has the data from a position's page on verified, because another component has met damage.
    pub(super) fn suspect(&mut self, recording_id: i64, position: i64) {
        if self.damage.run_at(recording_id, position).is_none() {
            let range = position & -sums::PAGE..(position + CHUNK) & -sums::PAGE;
            self.confirm(recording_id, range);
        }
    }

    /// Queues the verification of a range, unless it is queued already.
    fn confirm(&mut self, recording_id: i64, range: Range<i64>) {
        let is_queued = |it: &Task| it.recording_id == recording_id && it.range == range;
        if !self.queue.iter().any(is_queued) {
            let purpose = Purpose::Confirm;
            self.queue.push_back(Task {
                recording_id,
                range,
                purpose,
            });
        }
    }

    /// Takes the completion of the current job's operation, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let completion = self.place_file.ended(completion)?;
        let completion =
            (self.saving.iter_mut()).try_fold(completion, |left, it| it.ended(left))?;
        match &mut self.job {
            Some(Job {
                patch: Some(patch), ..
            }) => patch.ended(completion),
            Some(job) => job.reader.ended(completion),
            None => Some(completion),
        }
    }

    pub(super) fn turn(
        &mut self,
        files: &Files<'_>,
        health: &mut Health,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let mut work = 0;
        // A repair or a truncation would outdate the entries that the spare reader holds.
        if self.spare.as_ref().is_some_and(|it| {
            !self.damage.is_empty() || files.segments.is_changing(it.segment().recording_id)
        }) {
            self.close_spare(FileOps::of(cycle));
        }
        if self.job.is_none() {
            work += self.begin(files, cycle);
            if let Some(mut reader) = self.last.take() {
                reader.close(FileOps::of(cycle));
            }
        }
        if let Some(Poll::Ready(result)) = self.job.as_mut().map(|job| job.poll(files, cycle))
            && let Some(mut job) = self.job.take()
        {
            match result {
                Ok(()) => self.conclude(&job, files, health),
                Err(failure) => {
                    if matches!(job.purpose, Purpose::Scrub) {
                        self.scrub.postpone(&job.reader, files, cycle.now.mono_ns);
                    }
                    let path = job.reader.segment().path_in(&files.context.dir);
                    health.report_error(&format!(
                        "{} could not be verified or repaired: {failure}",
                        path.display()
                    ));
                }
            }
            match job.purpose {
                Purpose::Scrub
                    if result.is_ok() && self.damage.is_empty() && self.scrub.is_running() =>
                {
                    self.spare = Some(job.reader)
                }
                Purpose::Confirm | Purpose::Repaired | Purpose::Serve { .. } if result.is_ok() => {
                    self.last = Some(job.reader);
                }
                _ => job.reader.close(FileOps::of(cycle)),
            }
            work += 1;
        }
        // Both steps take time for each damaged range, so they wait for the end of the repairs.
        if self.job.is_none() && !self.queue.front().is_some_and(Task::is_repair) {
            let may_report = self.link.is_open() && self.queue.is_empty();
            let ranges = (self.reported.iter()).map(|it| (it.recording_id, it.range.clone()));
            let is_outdated = || files.describe(ranges).ne(self.reported.iter().cloned());
            work += usize::from(!self.reported.is_empty() && may_report && is_outdated());
            if work > 0 {
                self.publish(files, cycle.now.mono_ns);
            }
        }
        self.place_file.poll(self.scrub.progress(), cycle);
        self.counters.show();
        work + self.save(health, cycle)
    }

    /// Advances the copy of a range that is about to be cut off, and returns the work count.
    fn save(&mut self, health: &mut Health, cycle: &mut Cycle<'_>) -> usize {
        let Some(saving) = &mut self.saving else {
            return 0;
        };
        let Poll::Ready(saved) = saving.poll(cycle) else {
            return 0;
        };
        let path = saving.path.display();
        match saved {
            Ok(()) => {
                tracing::warn!("what is cut off is saved in {path}, in case you need it");
                self.link.send(Report::Saved(saving.start));
            }
            Err(failure) => health.report_error(&format!("{path} could not be saved: {failure}")),
        }
        self.saving = None;
        1
    }

    fn close_spare(&mut self, files: &mut FileOps) {
        if let Some(mut reader) = self.spare.take() {
            reader.close(files);
        }
    }

    /// Starts the next job if one is due, and returns the work count.
    fn begin(&mut self, files: &Files<'_>, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = cycle.now.mono_ns;
        let work = usize::from(self.queue.is_empty() && self.fill_queue(files, cycle));
        let Some(task) = self.queue.pop_front() else {
            return work;
        };
        let id = task.recording_id;
        if now_ns < self.retry_ns
            || !files.is_readable(id, task.range.end.min(task.range.start + sums::PAGE))
        {
            if now_ns >= self.retry_ns {
                self.retry_ns = now_ns + RETRY_NS;
            }
            self.queue.push_front(task);
            return work;
        }
        let Some(extent) = files.extent(id) else {
            return 1;
        };
        let Some(range) = extent.first_chunk(task.range) else {
            return 1;
        };
        let (directory, segment) = (&files.context.dir, extent.recording.segment_of(range.start));
        let mut reader = if matches!(task.purpose, Purpose::Scrub) {
            let spare = self.spare.take_if(|it| it.segment() == segment);
            self.close_spare(FileOps::of(cycle));
            spare.unwrap_or_else(|| SectorReader::new(directory, segment, CHUNK).direct())
        } else {
            let length = range.end - range.start;
            let last = (self.last).take_if(|it| it.segment() == segment && it.capacity() >= length);
            last.unwrap_or_else(|| SectorReader::new(directory, segment, length))
        };
        reader.need_sums(files.catalog.needs_sums(id));
        match task.purpose {
            Purpose::Scrub => reader.follow(range, extent.range.end),
            _ => reader.begin(range),
        }
        self.job = Some(Job {
            reader,
            purpose: task.purpose,
            patch: None,
        });
        1
    }

    /// Takes a request, or else plans a recheck or the scrub's next read. Returns whether it did.
    fn fill_queue(&mut self, files: &Files<'_>, cycle: &mut Cycle<'_>) -> bool {
        let now_ns = cycle.now.mono_ns;
        let (recording_id, range, purpose) = match self.link.receive() {
            Some(Request::Read {
                token,
                recording_id,
                range,
                format,
            }) => {
                let id = recording_id.or_else(|| files.output_at(range.start, format));
                let Some(recording_id) =
                    id.filter(|id| files.can_supply(*id, range.clone(), format))
                else {
                    // The range may only lack its entries, which the next request will then find.
                    let is_early = id.is_some_and(|id| !files.is_readable(id, range.end));
                    self.link.send(Report::Read {
                        token,
                        position: range.start,
                        bytes: Vec::new(),
                        is_early,
                        is_damaged: false,
                    });
                    return true;
                };
                (recording_id, range, Purpose::Serve { token })
            }
            Some(Request::Write(damage, bytes)) => {
                self.queue_repair(&damage, &bytes, files);
                return true;
            }
            Some(Request::Replace(part, bytes)) => {
                if part.range.end - part.range.start == bytes.len() as i64 {
                    self.queue.push_back(Task::repair(part, bytes));
                }
                return true;
            }
            Some(Request::Save(id, range)) => {
                if let (None, Some(recording)) = (&self.saving, files.catalog.get(id)) {
                    let (directory, now_ms) = (&files.context.dir, cycle.now.epoch_ms());
                    self.saving = Some(Box::new(Saving::new(directory, recording, range, now_ms)));
                }
                return true;
            }
            None if now_ns >= self.recheck_ns => {
                self.recheck_ns = now_ns + RECHECK_NS;
                let (id, from) = self.recheck_from;
                let mut later = self
                    .damage
                    .iter()
                    .filter(|(other, run)| (*other, run.end) > (id, from));
                let later = later.next().map(|(other, mut run)| {
                    if other == id {
                        run.start = run.start.max(from);
                    }
                    (other, run)
                });
                let Some((id, run)) = later.or_else(|| self.damage.iter().next()) else {
                    return true;
                };
                self.recheck_from = (id, run.end.min((run.start & -CHUNK) + CHUNK));
                (id, run, Purpose::Scrub)
            }
            None => match self
                .scrub
                .next(files, self.counters.scrub_requests(), cycle.now)
            {
                Next::Wait => return false,
                Next::Read(id, range) => (id, range, Purpose::Scrub),
                Next::Finish(requests) => {
                    self.close_spare(FileOps::of(cycle));
                    *self.counters.value(IntegrityCounter::LastScrub) = cycle.now.epoch_ms();
                    *self.counters.value(IntegrityCounter::ScrubRequestsDone) = requests;
                    let unverified_bytes = self.scrub.unverified();
                    *self.counters.value(IntegrityCounter::UnverifiedBytes) = unverified_bytes;
                    let damaged_bytes = self.damage.length();
                    tracing::info!(damaged_bytes, unverified_bytes, "a scrub has ended");
                    return true;
                }
            },
        };
        self.queue.push_back(Task {
            recording_id,
            range,
            purpose,
        });
        true
    }

    /// Queues the jobs that replace the parts of a range that are still damaged.
    fn queue_repair(&mut self, damage: &Damage, bytes: &[u8], files: &Files<'_>) {
        let (recording_id, Range { start, end }) = (damage.recording_id, damage.range.clone());
        let extent = files.extent(recording_id);
        let Some(extent) = extent.filter(|_| end - start == bytes.len() as i64) else {
            return;
        };
        for (_, run) in self.damage.iter().filter(|it| it.0 == recording_id) {
            let mut rest = run.start.max(start)..run.end.min(end);
            while let Some(range) = extent.first_chunk(rest.clone()) {
                rest.start = range.end;
                let part = &bytes[(range.start - start) as usize..(range.end - start) as usize];
                let damage = Damage { range, ..*damage };
                self.queue.push_back(Task::repair(damage, part.to_vec()));
            }
        }
    }

    /// Takes the verdicts of a job.
    fn conclude(&mut self, job: &Job, files: &Files<'_>, health: &mut Health) {
        let (reader, directory) = (&job.reader, &files.context.dir);
        let segment = reader.segment();
        let recording_id = segment.recording_id;
        if matches!(job.purpose, Purpose::Scrub)
            && !(reader.has_sums() || reader.needs_sums())
            && reader.range().start == segment.base
        {
            tracing::info!("{segment} is not verified, because it has no checksum file");
        }
        if matches!(job.purpose, Purpose::Scrub) {
            self.scrub.on_read(reader);
        }
        // The page cache can hide damage that the scrub has found on the disk.
        let clears = matches!(job.purpose, Purpose::Scrub | Purpose::Repaired);
        let [mut found, mut repaired] = [DamageSet::default(), DamageSet::default()];
        for (at, verdict) in reader.verdicts() {
            let is_damaged = matches!(verdict, Verdict::Damaged | Verdict::EntryDamaged);
            if (is_damaged || clears) && self.damage.set(recording_id, at, is_damaged) {
                if is_damaged {
                    &mut found
                } else {
                    &mut repaired
                }
                .set(recording_id, at, true);
            }
            if verdict == Verdict::EntryDamaged
                && matches!(job.purpose, Purpose::Scrub | Purpose::Confirm)
                && let Some(damage) =
                    files.damage(recording_id, at..reader.range().end.min(at + SECTOR))
            {
                let bytes = reader.bytes(damage.range.clone()).to_vec();
                self.queue.push_back(Task::repair(damage, bytes));
            }
        }
        // A replay would reveal a long range only piece by piece, after each repair.
        if matches!(job.purpose, Purpose::Confirm) && !found.is_empty() {
            self.suspect(recording_id, reader.range().end);
        }
        for (_, run) in found.iter() {
            // A sector is found only once, so the log's limit on similar messages is not needed.
            let text = sums::describe(directory, segment, &run);
            tracing::warn!("{text}");
            health.count_error(&text);
            // An unreadable page can be written only as a whole, so all of its damage must be known.
            let pages = sums::widen(&run, sums::PAGE);
            if pages.start < reader.range().start || pages.end > reader.range().end {
                self.confirm(recording_id, pages);
            }
        }
        // A long range is repaired piece by piece, and is logged at its end.
        for (_, run) in repaired
            .iter()
            .filter(|(id, run)| self.damage.run_at(*id, run.end).is_none())
        {
            let path = segment.path_in(directory);
            health.warn(&format!(
                "the damage in {} before position {} is repaired",
                path.display(),
                run.end
            ));
        }
        *self.counters.value(IntegrityCounter::FoundBytes) += found.length();
        *self.counters.value(IntegrityCounter::RepairedBytes) += repaired.length();
        if let Purpose::Serve { token } = job.purpose {
            let sound = reader.first_run(|it| matches!(it, Verdict::Sound | Verdict::EntryDamaged));
            let sound = sound.unwrap_or_else(|| reader.range().start..reader.range().start);
            let (position, bytes) = (sound.start, reader.bytes(sound).to_vec());
            let mut skipped = reader
                .verdicts()
                .take_while(|it| bytes.is_empty() || it.0 < position);
            let is_damaged = skipped.any(|it| it.1 == Verdict::Damaged);
            self.link.send(Report::Read {
                token,
                position,
                bytes,
                is_early: false,
                is_damaged,
            });
        }
    }

    /// Forgets the damage in deleted data, and publishes the rest.
    fn publish(&mut self, files: &Files<'_>, now_ns: i64) {
        let deleted = self.damage.retain(|id, run| files.extent(id)?.clip(run));
        *self.counters.value(IntegrityCounter::RepairedBytes) += deleted;
        *self.counters.value(IntegrityCounter::DamagedBytes) = self.damage.length();
        let all: Vec<_> = files.describe(self.damage.iter()).collect();
        // Damage that is about to be repaired locally needs no other copy.
        let is_final = !self.queue.iter().any(Task::is_repair);
        if is_final && all != self.reported && self.link.send(Report::Damage(all.clone())) {
            self.reported = all;
        }
        let is_clear = self.damage.is_empty() && self.reported.is_empty();
        self.recheck_ns = if is_clear {
            i64::MAX
        } else {
            self.recheck_ns.min(now_ns + RECHECK_NS)
        };
    }
}

impl Task {
    fn repair(damage: Damage, bytes: Vec<u8>) -> Self {
        Self {
            recording_id: damage.recording_id,
            range: damage.range.clone(),
            purpose: Purpose::Repair(damage, bytes),
        }
    }

    const fn is_repair(&self) -> bool {
        matches!(self.purpose, Purpose::Repair(..))
    }
}

impl Job {
    fn poll(&mut self, files: &Files<'_>, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        let directory = &files.context.dir;
        ready!(self.reader.poll_entries(cycle))?;
        if let Purpose::Repair(damage, bytes) = &self.purpose {
            let extent = files.extent(damage.recording_id);
            let extent = extent.filter(|_| files.is_writable(damage));
            if extent.is_some() && !files.is_released(damage) {
                return Poll::Pending;
            }
            self.patch = extent.map(|it| Patch::new(directory, &it, &self.reader, bytes));
            self.purpose = match self.patch {
                Some(_) => Purpose::Repaired,
                None => Purpose::Unwritable,
            };
        }
        if let Some(patch) = &mut self.patch {
            ready!(patch.poll(cycle))?;
            self.reader.repeat();
            self.patch = None;
        }
        self.reader.poll(cycle)
    }
}

impl Readiness for Inspector {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::busy_if(self.counters.is_pending()));
        schedule.add(self.place_file.due());
        schedule.add(Due::busy_if(self.saving.iter().any(|it| !it.is_waiting())));
        schedule.add(match &self.job {
            Some(job) => {
                Due::busy_if(!job.reader.is_waiting() && !job.patch.iter().any(Patch::is_waiting))
            }
            None if !self.queue.is_empty() => Due::At(self.retry_ns),
            None => Due::At(self.scrub.due_ns().min(self.recheck_ns)),
        });
    }

    #[inline]
    fn has_input(&mut self, _: Probe) -> bool {
        (self.link.has_input() || self.counters.scrub_requests() != self.scrub.requests())
            && self.job.is_none()
            && self.queue.is_empty()
    }
}
