//! Copies the services' output streams up to a snapshot (09 §19.4 Z). A restored member publishes the
//! rest again when it replays the log.

use taranis_archive::client::Connect;

use super::{error::BackupError, live::CopyContext, response::Source};
use crate::{
    archive_ops::{
        copying::Copy,
        link::{ArchiveLink, RecordingInfo, Request},
        purging::Purging,
    },
    consensus::output::{STREAM_ID, alias},
};

/// Extends the local copy of each service's stream to where a member's archive has it.
pub(super) struct OutputCopy {
    /// The ids of the services that remain. The last one is being copied.
    service_ids: Vec<i32>,
    /// Whether the local copies may be of another history, and are replaced.
    replaces: bool,
    theirs: Option<Box<ArchiveLink>>,
    step: Step,
    request: Request,
    /// When the current step began.
    since_ns: i64,
}

enum Step {
    Connect(Box<Connect>),
    FindTheirs,
    QueryTheirEnd(RecordingInfo),
    /// Here and below, the member's descriptor has its recorded position as the stop position.
    FindOwn(RecordingInfo),
    Delete(RecordingInfo, Purging),
    /// Holds the local recording as it was before.
    Copy(RecordingInfo, Option<RecordingInfo>, Box<Copy>),
    /// The local recording with this id is deleted before this position.
    Purge(i64, i64),
}

impl OutputCopy {
    pub(super) fn begin(
        source: &Source,
        service_ids: Vec<i32>,
        replaces: bool,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Self, BackupError> {
        Ok(Self {
            service_ids,
            replaces,
            theirs: None,
            step: Step::Connect(Box::new(ctx.connect(source)?)),
            request: Request::Unsent,
            since_ns: ctx.now.mono_ns,
        })
    }

    /// Advances the copies, and returns whether all are complete.
    pub(super) fn poll(
        &mut self,
        source: &Source,
        ctx: &mut CopyContext<'_>,
    ) -> Result<bool, BackupError> {
        let (member_id, now_ns) = (source.member.id, ctx.now.mono_ns);
        if let Some(theirs) = &mut self.theirs {
            let heard = theirs.poll(drop);
            heard.map_err(|_| BackupError::SourceGone { member_id })?;
            theirs.forget_signals();
        }
        let waited_ns = now_ns.saturating_sub(self.since_ns);
        if let Some(step) = self.advance(source, ctx)? {
            (self.step, self.request, self.since_ns) = (step, Request::Unsent, now_ns);
        } else if waited_ns > ctx.contexts.backup.progress_timeout.0
            && !matches!(self.step, Step::Copy(..))
        {
            return Err(BackupError::NoProgress {
                member_id,
                what: "the output stream is not being copied",
                waited_ms: waited_ns / 1_000_000,
            });
        }
        Ok(self.service_ids.is_empty())
    }

    /// Returns the next step once the current one has ended.
    fn advance(
        &mut self,
        source: &Source,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Option<Step>, BackupError> {
        let service_id = self.service_ids.last().copied().unwrap_or_default();
        let alias = alias(ctx.contexts.module.cluster_id, service_id);
        let (request, stream) = (&mut self.request, (&*alias, STREAM_ID));
        Ok(match (&mut self.step, &mut self.theirs) {
            (Step::Connect(connect), theirs) => connect.poll(ctx.aeron, ctx.now)?.map(|session| {
                ctx.archive.routes().confirm(source.member.id);
                *theirs = Some(Box::new(ArchiveLink::new(session)));
                Step::FindTheirs
            }),
            (_, None) => None,
            (Step::FindTheirs, Some(theirs)) => match theirs.find_from(request, 0, stream)? {
                Some(None) => Some(self.next_service()),
                found => found.flatten().map(Step::QueryTheirEnd),
            },
            (Step::QueryTheirEnd(info), Some(theirs)) => theirs
                .ask(request, |it| it.max_recorded_position(info.recording_id))?
                .map(|stop_position| {
                    Step::FindOwn(RecordingInfo {
                        stop_position,
                        ..*info
                    })
                }),
            (&mut Step::FindOwn(theirs), _) => match ctx.archive.find_from(request, 0, stream)? {
                // An abandoned copy has yet to stop.
                Some(Some(own)) if own.stop_position < 0 => {
                    *request = Request::Unsent;
                    None
                }
                Some(own) => Some(self.choose(source, theirs, own, ctx)?),
                None => None,
            },
            (Step::Delete(theirs, purging), _) => purging
                .poll(ctx.archive, ctx.now.mono_ns)?
                .then_some(Step::FindOwn(*theirs)),
            (Step::Copy(theirs, own, copy), _) => {
                let copied = copy.poll(ctx.archive, ctx.aeron.counters(), ctx.now.mono_ns)?;
                let own = own.filter(|_| ctx.contexts.backup.snapshots_kept > 0);
                let expired = own.and_then(|own| {
                    let base = own.segment_base(theirs.start_position.max(own.start_position))?;
                    (base > own.start_position).then_some(Step::Purge(own.recording_id, base))
                });
                copied.map(|_| expired.unwrap_or_else(|| self.next_service()))
            }
            (&mut Step::Purge(id, position), _) => ctx
                .archive
                .ask(request, |it| it.purge_segments(id, position))?
                .map(|_| self.next_service()),
        })
    }

    /// Returns the step that brings the local recording up to the member's.
    fn choose(
        &mut self,
        source: &Source,
        theirs: RecordingInfo,
        own: Option<RecordingInfo>,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Step, BackupError> {
        if let Some(own) =
            own.filter(|it| self.replaces || it.stop_position < theirs.start_position)
        {
            tracing::info!(
                target: crate::NOTICE,
                member = source.member.id,
                position = theirs.start_position,
                "the member's output stream does not continue the copy, which begins again"
            );
            return Ok(Step::Delete(theirs, Purging::new(vec![own.recording_id])));
        }
        if theirs.stop_position <= own.map_or(theirs.start_position, |it| it.stop_position) {
            return Ok(self.next_service());
        }
        let archive_id = ctx.archive.archive_id();
        let mut copy = Copy::new(
            archive_id,
            ctx.contexts.origin(&source.member, ctx.archive.routes())?,
            (theirs.recording_id, Some(theirs.stop_position)),
            ctx.contexts.backup.progress_timeout.0,
        );
        if let Some(own) = own {
            copy.resume(archive_id, own.recording_id);
        }
        Ok(Step::Copy(theirs, own, Box::new(copy)))
    }

    fn next_service(&mut self) -> Step {
        self.service_ids.pop();
        Step::FindTheirs
    }
}

impl Drop for OutputCopy {
    fn drop(&mut self) {
        if let Some(theirs) = self.theirs.take() {
            theirs.into_session().close();
        }
    }
}
