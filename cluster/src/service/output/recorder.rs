//! Has the member's archive record the output stream, sync it for snapshots, and delete its old part.
//!
//! The live recording continues where the tail begins. What the archive has beyond that is cut off,
//! because it may stem from a part of the log that was lost, and the service publishes the rest again.
//! If no recording can be read up to there in time, a new one begins, and the [`Backfill`] joins them later.

use std::{mem, task::Poll};

use taranis_archive::client::Connect;
use taranis_runtime::clock::Now;

use super::{
    OutputStream,
    backfill::{Backfill, Needs, Source},
    gap::GapCounters,
    tail::Tail,
};
use crate::{
    archive_ops::{
        deletion::{Deletion, Reason},
        error::ArchiveOpError,
        link::{ArchiveLink, Request},
        login::ArchiveLogin,
        output::{
            BaseSearch, Change, Changes, Extent, Failure, Listing, Local, Opening, TIMEOUT_NS,
            Writer,
        },
    },
    consensus::output::{Cursor, OutputEnd, alias},
    service::state::{Publishing, ServiceState},
};

/// The pause after a failure.
const PAUSE_NS: i64 = 1_000_000_000;
/// The pause after a request to stop a recording or its replays, which takes a moment.
const STOP_PAUSE_NS: i64 = 10_000_000;
const RETENTION_INTERVAL_NS: i64 = 1_000_000_000;
/// How long a snapshot or the log waits while an old recording is read. A longer read waits for a repair, which
/// may never come.
const VERIFY_NS: i64 = 100_000_000;
/// The number of the tail's blocks that one duty cycle offers at most.
const BLOCKS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Recorder {
    link: Option<ArchiveLink>,
    alias: String,
    stage: Stage,
    /// The recordings that the archive had at the start.
    found: Vec<Extent>,
    counters: GapCounters,
    /// The recorder does nothing before this time.
    paused_until_ns: Option<i64>,
    deadline_ns: i64,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    New,
    Connecting(Box<Connect>),
    Listing(Listing),
    Changing(Changes),
    /// A recording is read up to the tail since this time, to compare the hashes.
    Verifying(BaseSearch, i64),
    Opening(Opening),
    Recording(Box<Active>),
}

#[derive(Debug)]
struct Active {
    writer: Writer,
    /// The live recording, or the request for its descriptor.
    extent: Result<Extent, Request>,
    /// The tail's index of the next record to offer.
    index: u64,
    recorded: i64,
    /// The request that syncs the recording up to this position.
    sync: Option<(i64, Request)>,
    /// The request that deletes the recording before this position.
    purge: Option<(i64, Request)>,
    /// The position before which the output has expired.
    expired: i64,
    retention_ns: i64,
    /// The end of the stream that the consensus module knows.
    reported: Cursor,
    backfill: Backfill,
}

/// The member's recordings of the stream, and the session with its archive.
pub(super) struct Recordings<'a> {
    pub(super) link: &'a mut ArchiveLink,
    live: Extent,
    earlier: &'a [Extent],
}

impl Recordings<'_> {
    /// Returns the recording that has `position`, or else the next one, and the position up to which
    /// it may be read.
    pub(super) fn at(&self, position: i64) -> (Extent, i64) {
        let limit = |it: &Extent| it.end.min(self.live.start);
        let earlier = self.earlier.iter().find(|it| position < limit(it));
        earlier.map_or((self.live, i64::MAX), |it| (*it, limit(it)))
    }
}

impl Recorder {
    /// Returns the position up to which the stream is recorded, or was when the container started.
    #[inline]
    pub(super) fn recorded(&self, stream: &OutputStream) -> i64 {
        match &self.stage {
            Stage::Recording(active) => active.recorded,
            _ => stream.tail.start().0.position,
        }
    }

    #[inline]
    pub(super) fn recordings(&mut self) -> Option<Recordings<'_>> {
        let Stage::Recording(active) = &self.stage else {
            return None;
        };
        Some(Recordings {
            link: self.link.as_mut()?,
            live: *active.extent.as_ref().ok()?,
            earlier: &active.backfill.earlier,
        })
    }

    #[inline]
    pub(super) fn is_busy(&self, stream: &OutputStream) -> bool {
        let Stage::Recording(active) = &self.stage else {
            return true;
        };
        active.index < stream.tail.end_index()
            || active.recorded < stream.end().position - super::UNRECORDED_MAX
            || active.extent.is_err()
            || active.purge.is_some()
            || active.backfill.is_busy()
            || stream.is_synced() == Some(false)
            || self.link.as_ref().is_some_and(ArchiveLink::is_stopping)
    }

    #[inline]
    pub(super) fn has_work(&mut self, stream: &OutputStream, now_ns: i64) -> bool {
        self.is_busy(stream)
            || matches!(&self.stage, Stage::Recording(active) if now_ns >= active.retention_ns)
            || self.link.as_mut().is_some_and(ArchiveLink::has_work)
    }

    pub(super) fn on_source(&mut self, source: Source) {
        if let Stage::Recording(active) = &mut self.stage {
            active.backfill.on_source(source);
        }
    }

    /// Gives up the recording after a failure, in order to begin again later.
    pub(super) fn pause(&mut self, now_ns: i64) {
        let counters = mem::take(&mut self.counters);
        *self = Self::default();
        (self.counters, self.paused_until_ns) = (counters, Some(now_ns + PAUSE_NS));
    }

    pub(super) fn work(
        &mut self,
        login: &ArchiveLogin,
        state: &mut ServiceState,
        now: Now,
    ) -> Result<usize, Failure> {
        if self.paused_until_ns.is_some_and(|it| now.mono_ns < it) {
            return Ok(0);
        }
        let mut parts = state.publishing();
        let Some(link) = &mut self.link else {
            return self.connect(login, &parts, now);
        };
        let mut work = 0;
        if link.has_work() || link.is_stopping() {
            link.forget_signals();
            work += link.poll(|error| tracing::warn!("output stream: {error}"))?;
        }
        let Stage::Recording(active) = &mut self.stage else {
            return Ok(work + self.advance(&parts, now.mono_ns)?);
        };
        let is_due = now.mono_ns >= active.retention_ns;
        work += active.work(link, &mut parts, now)?;
        if is_due {
            active.report_end(&parts);
        }
        if is_due || active.backfill.is_busy() {
            let mut local = Local {
                link,
                aeron: parts.aeron,
                alias: &self.alias,
                now_ns: now.mono_ns,
            };
            work += active.fill(&mut local, &parts, login, now);
            self.counters
                .show(active.backfill.gap(), parts.aeron, parts.context);
        }
        Ok(work + link.take_sent())
    }

    fn connect(
        &mut self,
        login: &ArchiveLogin,
        parts: &Publishing<'_>,
        now: Now,
    ) -> Result<usize, Failure> {
        let Stage::Connecting(connect) = &mut self.stage else {
            self.stage = Stage::Connecting(Box::new(login.connect(parts.aeron, now)?));
            return Ok(1);
        };
        let Some(session) = connect.poll(parts.aeron, now)? else {
            return Ok(0);
        };
        self.link = Some(ArchiveLink::new(session));
        self.alias = alias(parts.context.cluster_id, parts.context.service_id);
        self.stage = Stage::Listing(Listing::default());
        self.deadline_ns = now.mono_ns + TIMEOUT_NS;
        Ok(1)
    }

    /// Takes the next step towards an active recording, and returns the work count.
    fn advance(&mut self, parts: &Publishing<'_>, now_ns: i64) -> Result<usize, Failure> {
        let Some(link) = &mut self.link else {
            return Ok(0);
        };
        let local = &mut Local {
            link,
            aeron: parts.aeron,
            alias: &self.alias,
            now_ns,
        };
        let (start, _) = parts.stream.tail.start();
        let begin = || Stage::Opening(Opening::new(None, start.position, now_ns));
        let next = match &mut self.stage {
            Stage::Listing(_) | Stage::Changing(_) if now_ns > self.deadline_ns => {
                return Err(Failure::Timeout("the archive to begin the recording"));
            }
            Stage::Listing(listing) => listing.poll(local.link, local.alias)?.map(|found| {
                self.found = found;
                prepare(&self.found, start, now_ns)
            }),
            Stage::Changing(changes) => match changes.poll(local) {
                Ok(false) => None,
                Ok(true) | Err(Failure::Archive(_)) => {
                    self.paused_until_ns = Some(now_ns + STOP_PAUSE_NS);
                    Some(Stage::Listing(Listing::default()))
                }
                Err(failure) => return Err(failure),
            },
            Stage::Verifying(_, since_ns)
                if now_ns > *since_ns + VERIFY_NS && parts.stream.awaits_recording() =>
            {
                Some(begin())
            }
            Stage::Verifying(search, _) => search.poll(local).map(|base| match base {
                Some(it) if it.cursor == start => {
                    Stage::Opening(Opening::new(Some(&it.extent), start.position, now_ns))
                }
                Some(it) => Stage::Changing(Changes::of([Change::SetAside(it.extent.id)])),
                None => begin(),
            }),
            Stage::Opening(opening) => match opening.poll(local) {
                Ok(writer) => writer.map(|writer| {
                    let mut earlier = mem::take(&mut self.found);
                    earlier.retain(|it| it.id != writer.id);
                    let backfill = Backfill::new(parts.context.service_id, earlier);
                    Stage::Recording(Box::new(Active::new(writer, backfill, &parts.stream.tail)))
                }),
                // The frame at the cut may be damaged.
                Err(Failure::Archive(error)) if opening.is_extension() => {
                    tracing::info!("the output stream continues in a new recording: {error}");
                    Some(begin())
                }
                Err(failure) => return Err(failure),
            },
            Stage::New | Stage::Connecting(_) | Stage::Recording(_) => None,
        };
        let work = local.link.take_sent();
        Ok(work + next.map(|next| self.stage = next).map_or(0, |()| 1))
    }
}

/// Returns the next stage for an archive with these recordings, and a tail that begins at `start`.
fn prepare(found: &[Extent], start: Cursor, now_ns: i64) -> Stage {
    // A killed process leaves its recordings active.
    if let Some(it) = found.iter().find(|it| it.is_active()) {
        return Stage::Changing(Changes::of([Change::Stop(it.id)]));
    }
    if let Some(&Extent { id, .. }) = found.iter().find(|it| it.start >= start.position) {
        let delete = Change::Delete(Deletion::whole(id, Reason::Reproducible));
        return Stage::Changing(Changes::of([Change::StopReplays(id), delete]));
    }
    let reaching = found.iter().filter(|it| it.end >= start.position);
    Stage::Verifying(BaseSearch::new(reaching.copied(), start.position), now_ns)
}

impl Drop for Recorder {
    fn drop(&mut self) {
        if let Some(mut link) = self.link.take() {
            link.close();
            link.into_session().close();
        }
    }
}

impl Active {
    fn new(writer: Writer, backfill: Backfill, tail: &Tail) -> Self {
        let (start, index) = tail.start();
        Self {
            writer,
            extent: Err(Request::Unsent),
            index,
            recorded: start.position,
            sync: None,
            purge: None,
            expired: 0,
            retention_ns: i64::MIN,
            reported: Cursor::START,
            backfill,
        }
    }

    #[inline]
    fn work(
        &mut self,
        link: &mut ArchiveLink,
        parts: &mut Publishing<'_>,
        now: Now,
    ) -> Result<usize, Failure> {
        self.recorded = self.writer.recorded(link)?;
        let tail = &mut parts.stream.tail;
        if !self.backfill.is_busy() || !self.backfill.holds(tail.start().0) {
            tail.trim(self.recorded);
        }
        let work = self.offer(tail)? + self.sync(link, parts.stream)?;
        self.retain(link, parts, now)?;
        Ok(work)
    }

    fn offer(&mut self, tail: &Tail) -> Result<usize, Failure> {
        for work in 0..BLOCKS_MAX {
            let records = tail.records(self.index);
            let offered = self.writer.offer(records)?;
            self.index += offered as u64;
            if offered < records.len().max(1) {
                return Ok(work + usize::from(offered > 0));
            }
        }
        Ok(BLOCKS_MAX)
    }

    /// Tells the consensus module the newest hash, with which it has the last messages repaired.
    #[cold]
    fn report_end(&mut self, parts: &Publishing<'_>) {
        let end = parts.stream.end();
        let message = OutputEnd {
            position: end.position,
            hash: end.hash,
            service_id: parts.context.service_id,
        };
        if end != self.reported && parts.module.send(&message).is_ok() {
            self.reported = end;
        }
    }

    /// Runs the backfill, and changes to the recording that it has joined.
    #[cold]
    fn fill(
        &mut self,
        local: &mut Local<'_>,
        parts: &Publishing<'_>,
        login: &ArchiveLogin,
        now: Now,
    ) -> usize {
        let (Ok(live), true) = (&mut self.extent, self.retention_ns > i64::MIN) else {
            return 0;
        };
        live.end = self.recorded;
        self.backfill.look(live, self.expired, now.mono_ns);
        let (tail_start, index) = parts.stream.tail.start();
        let needs = Needs {
            live: *live,
            tail_start,
            expired: self.expired,
            module: parts.module,
            login,
            now,
        };
        let (work, joined) = self.backfill.work(local, &needs);
        if let Some((writer, extent)) = joined {
            self.backfill.earlier.retain(|it| it.id != extent.id);
            (self.writer, self.extent) = (writer, Ok(extent));
            (self.index, self.recorded) = (index, tail_start.position);
            (self.sync, self.purge) = (None, None);
        }
        work
    }

    /// Has the output before a snapshot synced. A Taranis archive does so before it reports the
    /// position of such a recording (`docs/deviations.md`, D-238).
    #[inline]
    fn sync(
        &mut self,
        link: &mut ArchiveLink,
        stream: &mut OutputStream,
    ) -> Result<usize, Failure> {
        let is_due = |goal| stream.synced < goal && goal <= self.recorded;
        if self.sync.is_none() && stream.sync_goal.is_some_and(is_due) {
            self.sync = Some((self.recorded, Request::Unsent));
        }
        let Some((position, request)) = &mut self.sync else {
            return Ok(0);
        };
        if link
            .ask(request, |it| it.max_recorded_position(self.writer.id))?
            .is_none()
        {
            return Ok(0);
        }
        stream.synced = *position;
        self.sync = None;
        Ok(1)
    }

    /// Deletes the segment files that have expired.
    #[inline]
    fn retain(
        &mut self,
        link: &mut ArchiveLink,
        parts: &mut Publishing<'_>,
        now: Now,
    ) -> Result<(), Failure> {
        let id = self.writer.id;
        match (&mut self.extent, &mut self.purge) {
            (Err(request), _) => match link.describe(request, id)? {
                Poll::Ready(Some(info)) => self.extent = Ok(Extent::of(info)),
                Poll::Ready(None) => return Err(Failure::RecordingStopped(id)),
                Poll::Pending => {}
            },
            (Ok(extent), Some((position, request))) => {
                match Deletion::expired_before(id, *position).poll(link, request) {
                    Ok(None) => return Ok(()),
                    Ok(Some(_)) => extent.start = *position,
                    // A replay still needs them, so they are deleted later.
                    Err(ArchiveOpError::Archive(error)) => tracing::debug!("{error}"),
                    Err(error) => return Err(error.into()),
                }
                self.purge = None;
            }
            (Ok(extent), None) if now.mono_ns >= self.retention_ns => {
                self.retention_ns = now.mono_ns + RETENTION_INTERVAL_NS;
                let stream = &mut *parts.stream;
                let per_ms = parts
                    .standing
                    .time_unit
                    .map_or(1, |it| it.of_nanos(1_000_000));
                let time_ms = parts.standing.time / per_ms.max(1);
                let now_ms = stream.clock.read(time_ms, now);
                let end = [stream.end().position, time_ms];
                let expired = stream.ages.expired(parts.settings, end, now_ms);
                self.expired = expired.min(stream.tail.start().0.position);
                let start = extent.start_after(self.expired);
                self.purge = start.map(|start| (start, Request::Unsent));
            }
            (_, None) => {}
        }
        Ok(())
    }
}
