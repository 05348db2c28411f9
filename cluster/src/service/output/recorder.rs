//! Has the member's archive record the output stream, sync it for snapshots, and delete its old part.
//!
//! The recording continues where the tail begins. What the archive has beyond that is cut off, because
//! it may stem from a part of the log that was lost, and the service publishes the rest again.

use std::mem;

use taranis_archive::{
    __private::IS_DAMAGED, client::Connect, codecs::SourceLocation, error::ErrorCode,
    recorder::RecPos,
};
use taranis_runtime::clock::Now;
use taranis_transport::{
    client::{Adding, Aeron, ExclusivePublication, Refused},
    uri::ChannelUri,
};

use super::{
    Failure, OutputStream,
    reader::{Reader, Recording},
    tail::Tail,
};
use crate::{
    archive_ops::{
        error::ArchiveOpError,
        link::{ArchiveLink, RecordingInfo, Request},
        login::ArchiveLogin,
        orders::{Kind, Order},
    },
    consensus::output::{Cursor, MTU, Record, STREAM_ID, TERM_LENGTH, alias, position_after},
    service::state::{Publishing, ServiceState},
};

/// The pause after a failure.
const PAUSE_NS: i64 = 1_000_000_000;
/// The pause before a recording that is being stopped is described again.
const STOP_PAUSE_NS: i64 = 10_000_000;
/// How long the archive has to begin the recording.
const TIMEOUT_NS: i64 = 30_000_000_000;
const RETENTION_INTERVAL_NS: i64 = 1_000_000_000;
/// The number of the tail's blocks that one duty cycle offers at most.
const BLOCKS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Recorder {
    link: Option<ArchiveLink>,
    request: Request,
    stage: Stage,
    /// The recorder does nothing before this time.
    paused_until_ns: Option<i64>,
    deadline_ns: i64,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    New,
    Connecting(Box<Connect>),
    Finding,
    /// A killed process has left the recording with this id active.
    Stopping(i64),
    /// The recording is read up to the tail, to compare the hashes.
    Verifying(RecordingInfo, Box<Reader>),
    /// The recording is about to be cut back if it has this position, and else to be deleted.
    StoppingReplays(i64, Option<i64>),
    Cutting(i64, Option<i64>),
    /// The publication is added, to extend this recording or to begin one.
    Starting(Option<i64>, Box<Adding<ExclusivePublication>>, Order),
    Recording(Box<Active>),
}

#[derive(Debug)]
struct Active {
    publication: ExclusivePublication,
    order: Order,
    counter: RecPos,
    id: i64,
    /// The descriptor, or the request for it.
    info: Result<RecordingInfo, Request>,
    /// The tail's index of the next record to offer.
    index: u64,
    recorded: i64,
    /// The request that syncs the recording up to this position.
    sync: Option<(i64, Request)>,
    /// The request that deletes the recording before this position.
    purge: Option<(i64, Request)>,
    retention_ns: i64,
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
    pub(super) fn recording(&mut self) -> Option<Recording<'_>> {
        let Stage::Recording(active) = &self.stage else {
            return None;
        };
        Some(Recording {
            link: self.link.as_mut()?,
            id: active.id,
            start_position: active.info.as_ref().ok()?.start_position,
        })
    }

    #[inline]
    pub(super) fn is_busy(&self, stream: &OutputStream) -> bool {
        let Stage::Recording(active) = &self.stage else {
            return true;
        };
        active.index < stream.tail.end_index()
            || active.recorded < stream.end().position - super::UNRECORDED_MAX
            || active.info.is_err()
            || active.purge.is_some()
            || stream.is_synced() == Some(false)
            || self.link.as_ref().is_some_and(ArchiveLink::is_stopping)
    }

    #[inline]
    pub(super) fn has_work(&mut self, stream: &OutputStream, now_ns: i64) -> bool {
        self.is_busy(stream)
            || matches!(&self.stage, Stage::Recording(active) if now_ns >= active.retention_ns)
            || self.link.as_mut().is_some_and(ArchiveLink::has_work)
    }

    /// Gives up the recording after a failure, in order to begin again later.
    pub(super) fn pause(&mut self, now_ns: i64) {
        *self = Self::default();
        self.paused_until_ns = Some(now_ns + PAUSE_NS);
    }

    pub(super) fn work(
        &mut self,
        archive: &ArchiveLogin,
        state: &mut ServiceState,
        now: Now,
    ) -> Result<usize, Failure> {
        if self.paused_until_ns > Some(now.mono_ns) {
            return Ok(0);
        }
        let mut parts = state.publishing();
        let Some(link) = &mut self.link else {
            return self.connect(archive, parts.aeron, now);
        };
        let mut work = 0;
        if link.has_work() || link.is_stopping() {
            work += link.poll(|error| tracing::warn!("output stream: {error}"))?;
            link.forget_signals();
        }
        if let Stage::Recording(active) = &mut self.stage {
            return Ok(work + active.work(link, &mut parts, now)? + link.take_sent());
        }
        let before = mem::discriminant(&self.stage);
        self.advance(&parts, now)?;
        if mem::discriminant(&self.stage) != before {
            self.request = Request::Unsent;
            work += 1;
        } else if now.mono_ns > self.deadline_ns {
            return Err(Failure("the archive has not begun to record it".to_owned()));
        }
        Ok(work)
    }

    fn connect(
        &mut self,
        archive: &ArchiveLogin,
        aeron: &Aeron,
        now: Now,
    ) -> Result<usize, Failure> {
        let Stage::Connecting(connect) = &mut self.stage else {
            self.stage = Stage::Connecting(Box::new(archive.connect(aeron, now)?));
            return Ok(1);
        };
        let Some(session) = connect.poll(aeron, now)? else {
            return Ok(0);
        };
        (self.link, self.stage) = (Some(ArchiveLink::new(session)), Stage::Finding);
        self.deadline_ns = now.mono_ns + TIMEOUT_NS;
        Ok(1)
    }

    /// Takes the next step towards an active recording.
    fn advance(&mut self, parts: &Publishing<'_>, now: Now) -> Result<(), Failure> {
        let (Some(link), request) = (&mut self.link, &mut self.request) else {
            return Ok(());
        };
        let ((start, _), aeron) = (parts.stream.tail.start(), parts.aeron);
        let alias = alias(parts.context.cluster_id, parts.context.service_id);
        self.stage = match &mut self.stage {
            Stage::Finding => match link.find_from(request, 0, (&alias, STREAM_ID))? {
                None => return Ok(()),
                Some(None) => add_publication(aeron, &alias, start, None)?,
                Some(Some(it)) if it.stop_position < 0 => Stage::Stopping(it.recording_id),
                Some(Some(it)) if it.start_position >= start.position => discard(&it, None),
                Some(Some(it)) if it.stop_position < start.position => {
                    discard(&it, Some("ends before the snapshot"))
                }
                Some(Some(it)) => {
                    let recording = recording_of(link, &it);
                    let reader = Reader::around(start.position - 1, &recording, now.mono_ns);
                    Stage::Verifying(it, Box::new(reader))
                }
            },
            &mut Stage::Stopping(id) => {
                if link
                    .ask(request, |it| it.stop_recording_by_identity(id))?
                    .is_none()
                {
                    return Ok(());
                }
                self.paused_until_ns = Some(now.mono_ns + STOP_PAUSE_NS);
                Stage::Finding
            }
            Stage::Verifying(info, reader) => {
                let id = info.recording_id;
                match is_followed_by(start, reader, &mut recording_of(link, info), aeron, now) {
                    Ok(None) => return Ok(()),
                    Ok(Some(true)) if info.stop_position > start.position => {
                        Stage::StoppingReplays(id, Some(start.position))
                    }
                    Ok(Some(true)) => add_publication(aeron, &alias, start, Some(id))?,
                    Ok(Some(false)) => discard(info, Some("is not the one of the snapshot")),
                    Err(Failure(why)) if why.contains(IS_DAMAGED) => {
                        discard(info, Some("is damaged"))
                    }
                    Err(failure) => return Err(failure),
                }
            }
            &mut Stage::StoppingReplays(id, cut) => {
                if link.ask(request, |it| it.stop_all_replays(id))?.is_none() {
                    return Ok(());
                }
                Stage::Cutting(id, cut)
            }
            &mut Stage::Cutting(id, cut) => {
                let response = link.ask(request, |it| match cut {
                    Some(position) => it.truncate_recording(id, position),
                    None => it.purge_recording(id),
                });
                match response {
                    Ok(None) => return Ok(()),
                    Ok(Some(_)) if cut.is_some() => {
                        add_publication(aeron, &alias, start, Some(id))?
                    }
                    Ok(Some(_)) => Stage::Finding,
                    // A replay takes a moment to end.
                    Err(error) if error.is_refusal(ErrorCode::ActiveRecording) => {
                        self.paused_until_ns = Some(now.mono_ns + STOP_PAUSE_NS);
                        Stage::StoppingReplays(id, cut)
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Stage::Starting(id, adding, order) => {
                let Some(session_id) = adding.poll_mut()?.map(|it| it.session_id()) else {
                    return Ok(());
                };
                let channel = &format!("aeron:ipc?{alias}|session-id={session_id}");
                let (stream, source) = ((&**channel, STREAM_ID), SourceLocation::Local);
                let granted = link.start(order, |it| match *id {
                    Some(id) => it.extend_recording(id, stream, source, true),
                    None => it.start_recording(channel, STREAM_ID, source, true),
                })?;
                let find =
                    |_| RecPos::find_by_session(aeron.counters(), link.archive_id(), session_id);
                let Some(found) = granted.and_then(find) else {
                    return Ok(());
                };
                mem::take(&mut self.stage).begun(found, &parts.stream.tail)
            }
            Stage::New | Stage::Connecting(_) | Stage::Recording(_) => return Ok(()),
        };
        Ok(())
    }
}

impl Stage {
    /// Returns the stage after `Starting`, now that the recording has this id and this counter.
    fn begun(self, (id, counter): (i64, RecPos), tail: &Tail) -> Self {
        let Self::Starting(_, adding, order) = self else {
            return self;
        };
        let (Adding::Added(publication), (start, index)) = (*adding, tail.start()) else {
            return Self::Finding;
        };
        Self::Recording(Box::new(Active {
            publication,
            order,
            counter,
            id,
            info: Err(Request::Unsent),
            index,
            recorded: start.position,
            sync: None,
            purge: None,
            retention_ns: i64::MIN,
        }))
    }
}

/// Reads a recording up to `cursor`, and then returns whether it has the same hash there.
fn is_followed_by(
    cursor: Cursor,
    reader: &mut Reader,
    recording: &mut Recording<'_>,
    aeron: &Aeron,
    now: Now,
) -> Result<Option<bool>, Failure> {
    let mut is_same = None;
    reader.poll(recording, aeron, now.mono_ns, |record, [position, end]| {
        let hash = record.hash;
        let matches = || Cursor { position, hash }.after(record.message) == cursor;
        is_same = (end >= cursor.position).then(matches);
        is_same.is_none()
    })?;
    Ok(is_same)
}

impl Drop for Recorder {
    fn drop(&mut self) {
        if let Some(mut link) = self.link.take() {
            link.close();
            link.into_session().close();
        }
    }
}

fn recording_of<'a>(link: &'a mut ArchiveLink, info: &RecordingInfo) -> Recording<'a> {
    Recording {
        link,
        id: info.recording_id,
        start_position: info.start_position,
    }
}

/// Returns the stage that deletes a recording. Without a `fault`, the service publishes all of it again.
fn discard(info: &RecordingInfo, fault: Option<&str>) -> Stage {
    let id = info.recording_id;
    if let Some(fault) = fault {
        tracing::info!(
            target: crate::NOTICE,
            "the output stream in recording {id} {fault}, so it is deleted; consumers get earlier \
             output from other members"
        );
    }
    Stage::StoppingReplays(id, None)
}

fn add_publication(
    aeron: &Aeron,
    alias: &str,
    start: Cursor,
    extended: Option<i64>,
) -> Result<Stage, Failure> {
    let mut channel = ChannelUri::parse(&format!("aeron:ipc?{alias}|mtu={MTU}"))?;
    channel.set_initial_position(start.position, 0, TERM_LENGTH as i32)?;
    let pending = aeron.async_add_exclusive_publication(&channel.to_string(), STREAM_ID)?;
    let adding = Box::new(Adding::Pending(pending));
    Ok(Stage::Starting(
        extended,
        adding,
        Order::new(Kind::Recording),
    ))
}

impl Active {
    #[inline]
    fn work(
        &mut self,
        link: &mut ArchiveLink,
        parts: &mut Publishing<'_>,
        now: Now,
    ) -> Result<usize, Failure> {
        let Some(recorded) = self.counter.recorded() else {
            link.check(&self.order)?;
            return Err(Failure(format!("recording {} has stopped", self.id)));
        };
        self.recorded = recorded.position();
        parts.stream.tail.trim(self.recorded);
        let work = self.offer(&parts.stream.tail)? + self.sync(link, parts.stream)?;
        self.retain(link, parts, now)?;
        Ok(work)
    }

    fn offer(&mut self, tail: &Tail) -> Result<usize, Failure> {
        let mut work = 0;
        for _ in 0..BLOCKS_MAX {
            let mut records = tail.records(self.index);
            if records.is_empty() {
                break;
            }
            while let Some(record) = Record::first_of(records) {
                let expected = position_after(self.publication.position(), record.message.len());
                match self
                    .publication
                    .offer_with(record.message, &mut |_| record.hash)
                {
                    Ok(position) if position == expected => {}
                    Ok(position) => {
                        return Err(Failure(format!(
                            "a message ends at position {position}; expected {expected}"
                        )));
                    }
                    Err(Refused::AdminAction) => continue,
                    Err(refused) if refused.is_temporary() => return Ok(work),
                    Err(refused) => return Err(refused.into()),
                }
                records = records.split_at(record.encoded_len()).1;
                self.index += record.encoded_len() as u64;
                work += 1;
            }
        }
        Ok(work)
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
            .ask(request, |it| it.max_recorded_position(self.id))?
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
        match (&mut self.info, &mut self.purge) {
            (Err(request), _) => match link.describe(request, self.id)? {
                Some(Some(info)) => self.info = Ok(info),
                Some(None) => return Err(Failure(format!("recording {} is gone", self.id))),
                None => {}
            },
            (Ok(info), Some((position, request))) => {
                match link.ask(request, |it| it.purge_segments(self.id, *position)) {
                    Ok(None) => return Ok(()),
                    Ok(Some(_)) => info.start_position = *position,
                    // A replay still needs them, so they are deleted later.
                    Err(ArchiveOpError::Archive(error)) => tracing::debug!("{error}"),
                    Err(error) => return Err(error.into()),
                }
                self.purge = None;
            }
            (Ok(info), None) if now.mono_ns >= self.retention_ns => {
                self.retention_ns = now.mono_ns + RETENTION_INTERVAL_NS;
                let stream = &mut *parts.stream;
                let per_ms = parts
                    .standing
                    .time_unit
                    .map_or(1, |it| it.of_nanos(1_000_000));
                let end = [stream.end().position, parts.standing.time / per_ms.max(1)];
                let expired = stream.ages.expired(parts.settings, end, now.epoch_ms());
                let limit = expired.min(stream.tail.start().0.position);
                let base = info.segment_base(limit.max(info.start_position));
                let base = base.filter(|base| *base > info.start_position);
                self.purge = base.map(|base| (base, Request::Unsent));
            }
            (_, None) => {}
        }
        Ok(())
    }
}
