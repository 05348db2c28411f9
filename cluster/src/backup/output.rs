//! Copies the services' output streams up to a snapshot (09 §19.4 Z). A restored member publishes the
//! rest again when it replays the log.
//!
//! The backup takes whatever the member has and it lacks. It keeps what the member lacks, until its
//! own retention deletes that.

use std::collections::BTreeMap;

use taranis_runtime::clock::Now;

use super::{error::BackupError, live::CopyContext, response::Source};
use crate::{
    archive_ops::output::{
        Base, BaseSearch, Change, Changes, Extent, Failure, Goal, Listing, Local, Probe, Remote,
        VerifiedCopy,
    },
    consensus::output::{TERM_LENGTH, alias},
    service::Ages,
};

/// What a backup keeps about the streams beyond one copy.
#[derive(Debug, Default)]
pub(super) struct OutputHistory {
    /// How often in a row the streams could not be copied.
    pub(super) failures: u32,
    /// When the backup has seen each service's output, on its monotonic clock.
    ages: BTreeMap<i32, Ages>,
}

/// Completes the local copy of each service's stream from a member's archive.
pub(super) struct OutputCopy {
    /// The ids of the services that remain. The last one is being copied.
    service_ids: Vec<i32>,
    remote: Box<Remote>,
    /// The member's recordings of the stream.
    theirs: Vec<Extent>,
    /// The position before which the stream is dealt with, and the one before which it has expired.
    done: i64,
    expired: i64,
    step: Step,
    /// When the current step began.
    since_ns: i64,
}

enum Step {
    ListTheirs(Listing),
    ListOwn(Listing),
    /// Here and below, the member's recording is copied or compared up to the position.
    FindBase(Extent, i64, BaseSearch),
    /// The own recording reaches that far, and must have the same hash there.
    Compare(Extent, i64, Base, Box<Probe>),
    Copy(i64, Box<VerifiedCopy>),
    SetAside(Changes),
    /// The own recordings are synced, and what has expired is deleted.
    Finish(Changes),
}

impl OutputCopy {
    pub(super) fn begin(
        source: &Source,
        service_ids: Vec<i32>,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Self, BackupError> {
        let origin = ctx.contexts.origin(&source.member, ctx.archive.routes())?;
        let remote = Remote::new(ctx.connect_to(origin.clone())?, origin);
        Ok(Self {
            service_ids,
            remote: remote.map_err(|failure| not_copied(source, &failure))?,
            theirs: Vec::new(),
            done: 0,
            expired: 0,
            step: Step::ListTheirs(Listing::default()),
            since_ns: ctx.now.mono_ns,
        })
    }

    /// Advances the copies, and returns whether all are complete.
    pub(super) fn poll(
        &mut self,
        source: &Source,
        history: &mut OutputHistory,
        ctx: &mut CopyContext<'_>,
    ) -> Result<bool, BackupError> {
        let Some(&service_id) = self.service_ids.last() else {
            return Ok(true);
        };
        let (member_id, now) = (source.member.id, ctx.now);
        let polled = self.remote.poll(ctx.aeron, now);
        if polled.map_err(|failure| not_copied(source, &failure))? {
            ctx.archive.routes().confirm(member_id);
        }
        let mut local = Local {
            link: ctx.archive,
            aeron: ctx.aeron,
            alias: &alias(ctx.contexts.module.cluster_id, service_id),
            now_ns: now.mono_ns,
        };
        let (settings, ages) = (&ctx.contexts.output, &mut history.ages);
        let expired = |end| match ctx.contexts.backup.snapshots_kept {
            0 => 0,
            _ => {
                let ages = ages.entry(service_id).or_default();
                ages.expired(settings, [end, mono_ms(now)], mono_ms(now))
            }
        };
        let next = match self.advance(&mut local, expired) {
            Err(Failure::OtherHistory(id)) => {
                Some(Step::SetAside(Changes::of([Change::SetAside(id)])))
            }
            next => next.map_err(|failure| not_copied(source, &failure))?,
        };
        let waited_ns = now.mono_ns.saturating_sub(self.since_ns);
        if let Some(step) = next {
            (self.step, self.since_ns) = (step, now.mono_ns);
        } else if waited_ns > ctx.contexts.backup.progress_timeout.0
            && !matches!(self.step, Step::Copy(..) | Step::FindBase(..))
        {
            return Err(BackupError::NoProgress {
                member_id,
                what: "the output stream is not being copied",
                waited_ms: waited_ns / 1_000_000,
            });
        }
        Ok(self.service_ids.is_empty())
    }

    /// Returns the next step once the current one has ended. `expired` applies the retention to a
    /// stream with this end.
    fn advance(
        &mut self,
        local: &mut Local<'_>,
        expired: impl FnOnce(i64) -> i64,
    ) -> Result<Option<Step>, Failure> {
        let (aeron, now_ns) = (local.aeron, local.now_ns);
        Ok(match &mut self.step {
            Step::ListTheirs(listing) => self.remote.list(listing, local.alias)?.map(|theirs| {
                // A member may keep more than the backup's settings say.
                let oldest = theirs.first().map_or(0, |it| it.start);
                let end = theirs.iter().map(|it| it.end).max();
                self.expired = end.map_or(0, expired).min(oldest);
                (self.theirs, self.done) = (theirs, 0);
                Step::ListOwn(Listing::default())
            }),
            Step::ListOwn(listing) => match listing.poll(local.link, local.alias)? {
                // The last copy has yet to stop.
                Some(own) if own.iter().any(Extent::is_active) => {
                    *listing = Listing::default();
                    None
                }
                own => own.map(|own| self.plan(own)),
            },
            &mut Step::FindBase(theirs, end, ref mut search) => {
                search.poll(local).map(|base| match base {
                    Some(it) if it.extent.end >= end => {
                        Step::Compare(theirs, end, it, Box::new(Probe::new(&theirs, end, now_ns)))
                    }
                    _ => Step::Copy(end, VerifiedCopy::new(base, &theirs, 0, now_ns)),
                })
            }
            &mut Step::Compare(theirs, end, base, ref mut probe) => {
                match probe.poll(&mut self.remote.recording(aeron, theirs.id)?, now_ns)? {
                    Some(it) if it.hash != base.cursor.hash => {
                        return Err(Failure::OtherHistory(base.extent.id));
                    }
                    cursor => cursor.map(|_| self.go_on(end)),
                }
            }
            &mut Step::Copy(end, ref mut fetch) => {
                // The next copy, or a member that starts from this one, checks the last message.
                let goal = Goal {
                    position: end,
                    hash: None,
                };
                let mut source = self.remote.recording(aeron, fetch.source_id)?;
                fetch
                    .fetch(&mut source, local, goal)?
                    .is_none()
                    .then(|| self.go_on(end))
            }
            Step::SetAside(changes) => changes.poll(local)?.then(|| self.go_on(0)),
            Step::Finish(changes) => changes.poll(local)?.then(|| {
                self.service_ids.pop();
                Step::ListTheirs(Listing::default())
            }),
        })
    }

    fn go_on(&mut self, done: i64) -> Step {
        self.done = done;
        Step::ListOwn(Listing::default())
    }

    /// Returns the step for the next range that the member has. It ends where an own recording begins.
    fn plan(&mut self, mut own: Vec<Extent>) -> Step {
        let remains = |it: &&Extent| it.end > self.done.max(it.start);
        let Some(&theirs) = self.theirs.iter().find(remains) else {
            let expired = self.expired & -TERM_LENGTH;
            // An earlier run may have been killed between its last write and the sync.
            let mut changes = Vec::from_iter(own.iter().map(|it| Change::Sync(it.id)));
            changes.extend(own.iter_mut().filter_map(|it| it.expire(expired)));
            return Step::Finish(Changes::of(changes));
        };
        let mut starts = own.iter().map(|it| it.start);
        let next = starts.find(|it| *it > self.done.max(theirs.start));
        let end = next.map_or(theirs.end, |it| it.min(theirs.end));
        own.retain(|it| it.end >= theirs.start);
        Step::FindBase(theirs, end, BaseSearch::new(own, end))
    }
}

const fn mono_ms(now: Now) -> i64 {
    now.mono_ns / 1_000_000
}

fn not_copied(source: &Source, failure: &Failure) -> BackupError {
    BackupError::Output {
        member_id: source.member.id,
        detail: failure.to_string(),
    }
}
