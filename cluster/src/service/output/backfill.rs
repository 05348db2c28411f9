//! Fetches the output that the member lacks before its live recording, and joins its recordings.
//!
//! The first hash of the live recording is the service's own. A member whose stream leads to that
//! hash has the same messages before it, so the fetch takes the gap from any such member. The recording
//! that then reaches the live one gets a copy of it, and replaces it. This repeats for earlier gaps.

use std::mem;

use taranis_archive::client::ArchiveContext;
use taranis_runtime::{clock::Now, config::Nanos, retry_backoff::RetryBackoff};
use taranis_transport::uri::ChannelUri;

use crate::{
    archive_ops::{
        deletion::{Deletion, Reason},
        login::ArchiveLogin,
        output::{
            Base, BaseSearch, Change, Changes, Extent, Failure, Listing, Local, Probe, Reader,
            Recording, Remote, TIMEOUT_NS, VerifiedCopy, Writer,
        },
        replication::Origin,
    },
    consensus::output::{Cursor, Gap, OutputSource, OutputSourceQuery},
    service::module::ModuleProxy,
};

/// The pauses between rounds, each of which tries all members.
const BACKOFF: RetryBackoff = RetryBackoff::new(1_000_000_000, 10_000_000_000);
/// After this many rounds without progress, the member stops waiting for its gap, and only retries.
const PATIENT_ROUNDS: u32 = 3;
/// How long the consensus module and another member's archive have to answer.
const ANSWER_NS: i64 = 3_000_000_000;

/// An owned copy of an [`OutputSource`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    query: OutputSourceQuery,
    member_id: Option<i32>,
    control_stream_id: i32,
    control_channel: String,
    replay_channel: String,
}

impl From<OutputSource<'_>> for Source {
    fn from(message: OutputSource<'_>) -> Self {
        let (service_id, index) = (message.service_id, message.index);
        Self {
            query: OutputSourceQuery { service_id, index },
            member_id: message.member_id,
            control_stream_id: message.control_stream_id,
            control_channel: message.control_channel.to_owned(),
            replay_channel: message.replay_channel.to_owned(),
        }
    }
}

/// What the backfill needs besides the archive.
pub(super) struct Needs<'a> {
    pub(super) live: Extent,
    /// The cursor up to which the live recording is copied. The tail has the rest.
    pub(super) tail_start: Cursor,
    /// The position before which the output has expired.
    pub(super) expired: i64,
    pub(super) module: &'a ModuleProxy,
    pub(super) login: &'a ArchiveLogin,
    pub(super) now: Now,
}

#[derive(Debug)]
pub(super) struct Backfill {
    /// The member's other recordings of the stream.
    pub(super) earlier: Vec<Extent>,
    step: Step,
    deadline_ns: i64,
    /// The first cursor of the live recording, and the own recording that comes closest to it.
    anchor: Cursor,
    base: Option<Base>,
    /// The source that is being tried, the module's answer, and the session with its archive.
    query: OutputSourceQuery,
    answer: Option<Source>,
    remote: Option<Box<Remote>>,
    backoff: RetryBackoff,
    /// The length that was missing when this round began.
    missing: i64,
    idle_rounds: u32,
    /// Whether the last round found recordings besides the live one.
    has_others: bool,
}

#[derive(Debug)]
enum Step {
    Idle,
    List(Listing),
    Tidy(Changes),
    ReadAnchor(Box<Reader>),
    FindBase(BaseSearch),
    SetAside(Changes),
    /// The query is sent unless this is true.
    Ask(bool),
    ListTheirs(Listing),
    /// Their recording is read up to the anchor.
    Check(Extent, Box<Probe>),
    Fetch(Box<VerifiedCopy>),
    Join(Box<VerifiedCopy>),
}

impl Backfill {
    pub(super) fn new(service_id: i32, earlier: Vec<Extent>) -> Self {
        Self {
            has_others: !earlier.is_empty(),
            earlier,
            step: Step::Idle,
            deadline_ns: 0,
            anchor: Cursor::START,
            base: None,
            query: OutputSourceQuery {
                service_id,
                index: 0,
            },
            answer: None,
            remote: None,
            backoff: BACKOFF,
            missing: 0,
            idle_rounds: 0,
        }
    }

    #[inline]
    pub(super) const fn is_busy(&self) -> bool {
        !matches!(self.step, Step::Idle)
    }

    /// Returns whether the tail must keep its start, because a joined recording is about to take over
    /// there.
    #[inline]
    pub(super) fn holds(&self, tail_start: Cursor) -> bool {
        matches!(&self.step, Step::Join(it) if it.has_offered(tail_start.position))
    }

    pub(super) fn gap(&self) -> Gap {
        let fetched = match &self.step {
            Step::Fetch(fetch) => fetch.stored(),
            _ => 0,
        };
        let missing = (self.missing - fetched).max(self.missing.min(1));
        let is_awaited = self.idle_rounds < PATIENT_ROUNDS || fetched > 0;
        Gap {
            missing,
            awaited: if is_awaited { missing } else { 0 },
        }
    }

    pub(super) fn on_source(&mut self, source: Source) {
        if source.query == self.query && matches!(self.step, Step::Ask(_)) {
            self.answer = Some(source);
        }
    }

    /// Begins a round if one is due and has anything to do.
    pub(super) fn look(&mut self, live: &Extent, expired: i64, now_ns: i64) {
        if self.is_busy() {
            return;
        }
        self.measure(live, expired);
        if (self.has_others || self.missing > 0) && self.backoff.is_due(now_ns) {
            self.enter(Step::List(Listing::default()), now_ns);
        }
    }

    /// Notes how much is missing between the expired output and the live recording.
    fn measure(&mut self, live: &Extent, expired: i64) {
        let (mut missing, mut end) = (0, expired);
        let earlier = self.earlier.iter().filter(|it| it.start < live.start);
        for extent in earlier.chain([live]) {
            missing += (extent.start - end).max(0);
            end = end.max(extent.end);
        }
        if self.missing == 0 && missing > 0 {
            self.idle_rounds = 0;
        }
        self.missing = missing;
    }

    fn enter(&mut self, step: Step, now_ns: i64) {
        let is_answer = matches!(step, Step::Ask(_));
        self.deadline_ns = now_ns + if is_answer { ANSWER_NS } else { TIMEOUT_NS };
        if !matches!(
            step,
            Step::ListTheirs(_) | Step::Check(..) | Step::Fetch(..)
        ) {
            self.remote = None;
        }
        self.step = step;
    }

    /// Returns the work count, and the recording that replaces the live one from the tail's start on.
    pub(super) fn work(
        &mut self,
        local: &mut Local<'_>,
        needs: &Needs<'_>,
    ) -> (usize, Option<(Writer, Extent)>) {
        let (mut work, mut joined, now_ns) = (0, None, local.now_ns);
        let mut step = mem::replace(&mut self.step, Step::Idle);
        let advanced = match &mut step {
            Step::Idle => Ok(None),
            Step::Fetch(fetch) => self.fetch(fetch, local, needs, &mut work),
            Step::Join(step) => join(step, local, needs, &mut work).map(|writer| {
                joined = writer.zip(self.base.map(|it| it.extent));
                joined.is_some().then(|| self.on_progress())
            }),
            _ if now_ns > self.deadline_ns => Err(Failure::Timeout("an answer")),
            other => self.advance(other, local, needs),
        };
        match advanced.unwrap_or_else(|failure| Some(self.on_failure(&failure, now_ns))) {
            Some(next) => {
                self.enter(next, now_ns);
                work += 1;
            }
            None => self.step = step,
        }
        (work, joined)
    }

    /// Returns the next step once this one has ended.
    fn advance(
        &mut self,
        step: &mut Step,
        local: &mut Local<'_>,
        needs: &Needs<'_>,
    ) -> Result<Option<Step>, Failure> {
        let (live, now_ns) = (&needs.live, local.now_ns);
        Ok(match step {
            Step::List(listing) => {
                let listed = listing.poll(local.link, local.alias)?;
                listed.map(|all| self.tidy(all, needs))
            }
            Step::Tidy(changes) => match changes.poll(local) {
                Ok(false) => None,
                result => {
                    // A replay may still need the files. A later round deletes them.
                    _ = result.inspect_err(|failure| tracing::debug!("{failure}"));
                    Some(match self.earlier.is_empty() && self.missing == 0 {
                        true => self.end_round(now_ns),
                        false => Step::ReadAnchor(Box::new(Reader::at(live.start, now_ns))),
                    })
                }
            },
            Step::ReadAnchor(reader) => {
                let mut first = Some(needs.tail_start).filter(|it| it.position == live.start);
                if first.is_none() {
                    let mut recording = Recording::own(local.link, local.aeron, live.id);
                    reader.poll(&mut recording, i64::MAX, now_ns, |record, [position, _]| {
                        let hash = record.hash;
                        first = Some(Cursor { position, hash });
                        false
                    })?;
                }
                first.map(|anchor| {
                    self.anchor = anchor;
                    Step::FindBase(BaseSearch::new(self.earlier.clone(), anchor.position))
                })
            }
            Step::FindBase(search) => search.poll(local).map(|base| {
                (self.base, self.query.index) = (base, 0);
                match base {
                    Some(it) if it.cursor.hash == self.anchor.hash => {
                        Step::Join(VerifiedCopy::new(Some(it), live, 0, now_ns))
                    }
                    Some(it) if it.extent.end >= self.anchor.position => set_aside(it.extent.id),
                    _ if self.anchor.position <= needs.expired => self.end_round(now_ns),
                    _ => Step::Ask(false),
                }
            }),
            Step::SetAside(changes) => changes.poll(local)?.then(|| self.on_progress()),
            Step::Ask(is_sent) => {
                *is_sent = *is_sent || needs.module.send(&self.query).is_ok();
                let answer = self.answer.take();
                answer
                    .map(|it| self.connect(it, local, needs))
                    .transpose()?
            }
            Step::ListTheirs(_) | Step::Check(..) => self.examine(step, local, needs)?,
            Step::Idle | Step::Fetch(..) | Step::Join(_) => None,
        })
    }

    /// Takes the list of the own recordings, and returns the step that deletes what is not needed.
    fn tidy(&mut self, mut all: Vec<Extent>, needs: &Needs<'_>) -> Step {
        let live = &needs.live;
        all.retain(|it| it.id != live.id);
        self.has_others = !all.is_empty();
        if all.iter().any(Extent::is_active) {
            // It is about to stop.
            return Step::List(Listing::default());
        }
        let covered = all.extract_if(.., |it| it.start >= live.start);
        let covered = covered.filter(|it| it.end <= live.end);
        let mut changes: Vec<_> = covered
            .map(|it| Change::Delete(Deletion::whole(it.id, Reason::Replaced)))
            .flat_map(|delete| [Change::Sync(live.id), delete])
            .collect();
        changes.extend(all.iter_mut().filter_map(|it| it.expire(needs.expired)));
        all.retain(|it| it.start < it.end);
        self.earlier = all;
        self.measure(live, needs.expired);
        Step::Tidy(Changes::of(changes))
    }

    fn connect(
        &mut self,
        source: Source,
        local: &Local<'_>,
        needs: &Needs<'_>,
    ) -> Result<Step, Failure> {
        let Some(member_id) = source.member_id else {
            return Ok(self.end_round(local.now_ns));
        };
        let login = needs.login.with(ArchiveContext {
            control_channel: source.control_channel.clone(),
            control_stream_id: source.control_stream_id,
            control_response_channel: source.replay_channel.clone(),
            message_timeout: Nanos(ANSWER_NS),
            ..needs.login.context().clone()
        });
        let connect = login.connect(local.aeron, needs.now)?;
        let is_response = ChannelUri::parse(&source.replay_channel)?.has_control_mode_response();
        let origin = Origin {
            member_id,
            control_channel: source.control_channel,
            response_channel: is_response.then(|| source.replay_channel.clone()),
            replication_channel: source.replay_channel,
            login,
        };
        self.remote = Some(Remote::new(connect, origin)?);
        Ok(Step::ListTheirs(Listing::default()))
    }

    /// Looks for a recording of the source that leads to the anchor.
    fn examine(
        &mut self,
        step: &mut Step,
        local: &Local<'_>,
        needs: &Needs<'_>,
    ) -> Result<Option<Step>, Failure> {
        let remote = self.remote.as_mut().ok_or(Failure::Disconnected)?;
        let (Cursor { position, hash }, now_ns) = (self.anchor, local.now_ns);
        remote.poll(local.aeron, needs.now)?;
        Ok(match step {
            Step::ListTheirs(listing) => remote.list(listing, local.alias)?.map(|all| {
                let leads_there = |it: &Extent| it.start < position && position <= it.end;
                match all.into_iter().find(leads_there) {
                    Some(it) => Step::Check(it, Box::new(Probe::new(&it, position, now_ns))),
                    None => self.next_source(),
                }
            }),
            Step::Check(theirs, probe) => {
                match probe.poll(&mut remote.recording(local.aeron, theirs.id)?, now_ns)? {
                    None => None,
                    Some(cursor) if cursor.hash != hash => {
                        return Err(Failure::OtherHash(position));
                    }
                    Some(_) => {
                        let base = self.base.filter(|it| it.extent.end >= theirs.start);
                        let fetch = VerifiedCopy::new(base, theirs, needs.expired, now_ns);
                        tracing::info!(
                            target: crate::NOTICE,
                            "fetching the output stream from position {} to {position} from member {}",
                            fetch.start,
                            remote.origin.member_id
                        );
                        Some(Step::Fetch(fetch))
                    }
                }
            }
            _ => None,
        })
    }

    fn fetch(
        &mut self,
        fetch: &mut VerifiedCopy,
        local: &mut Local<'_>,
        needs: &Needs<'_>,
        work: &mut usize,
    ) -> Result<Option<Step>, Failure> {
        let remote = self.remote.as_mut().ok_or(Failure::Disconnected)?;
        let polled = remote.poll(local.aeron, needs.now).and_then(|_| {
            let mut source = remote.recording(local.aeron, fetch.source_id)?;
            fetch.fetch(&mut source, local, self.anchor.into())
        });
        match polled {
            // The next attempt must find the new end of the own recording.
            Err(failure) if fetch.stored() > 0 => {
                tracing::info!("the fetch of output is interrupted: {failure}");
                Ok(Some(self.on_progress()))
            }
            Err(failure) => Err(failure),
            Ok(None) => Ok(Some(self.on_progress())),
            Ok(Some(read)) => {
                *work += read;
                Ok(None)
            }
        }
    }

    /// Begins the next round at once.
    fn on_progress(&mut self) -> Step {
        (self.backoff, self.idle_rounds) = (BACKOFF, 0);
        Step::List(Listing::default())
    }

    const fn next_source(&mut self) -> Step {
        self.query.index += 1;
        Step::Ask(false)
    }

    fn on_failure(&mut self, failure: &Failure, now_ns: i64) -> Step {
        match (failure, &self.remote) {
            (&Failure::OtherHistory(id), _) => set_aside(id),
            (_, Some(remote)) => {
                let member_id = remote.origin.member_id;
                tracing::info!("cannot fetch output from member {member_id}: {failure}");
                self.next_source()
            }
            (_, None) => {
                tracing::info!("cannot complete the output stream yet: {failure}");
                self.end_round(now_ns)
            }
        }
    }

    fn end_round(&mut self, now_ns: i64) -> Step {
        self.backoff.failed(now_ns);
        self.idle_rounds = self.idle_rounds.saturating_add(1);
        if self.idle_rounds == PATIENT_ROUNDS && self.missing > 0 {
            let missing = self.missing;
            tracing::warn!("no member supplies the {missing} bytes of output that this one lacks");
        }
        Step::Idle
    }
}

fn set_aside(id: i64) -> Step {
    Step::SetAside(Changes::of([Change::SetAside(id)]))
}

/// Copies the live recording up to the tail.
fn join(
    join: &mut VerifiedCopy,
    local: &mut Local<'_>,
    needs: &Needs<'_>,
    work: &mut usize,
) -> Result<Option<Writer>, Failure> {
    let mut live = Recording::own(local.link, local.aeron, needs.live.id);
    *work += join.read(&mut live, needs.tail_start.into(), local.now_ns)?;
    join.write(local, needs.tail_start.into())
}
