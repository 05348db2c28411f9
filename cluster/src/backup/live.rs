//! The backup's live copy of the log. A member's archive replays the log up to the commit position,
//! and the backup node's archive records that replay (09 §18).
//!
//! The backup node also reads the stream to find the first event of each leadership term, so that
//! it can add the term to its recording log.

use std::{collections::VecDeque, mem, task::Poll};

use taranis_archive::{
    client::{ArchiveContext, Connect, Replay},
    codecs::SourceLocation,
};
use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff};
use taranis_transport::{
    client::{Aeron, ImageHandlers, Pending, Subscription},
    uri::{ChannelUri, keys},
};

use super::{
    counters::BackupState,
    error::BackupError,
    response::Source,
    seam::{Seam, Verdict},
    start::Contexts,
};
use crate::{
    archive_ops::{
        link::{ArchiveLink, END_BACKOFF, RecordingInfo, Request},
        orders::{Kind, Order},
        recording::LogRecording,
        replication::Origin,
    },
    consensus::term_history::TermEvent,
    module::first_of_term,
    storage::recording_log::layout,
};

/// The maximum number of fragments read per duty cycle, chosen to keep pace with the recorder.
const FRAGMENT_LIMIT: usize = 1_000;

/// The live copy of a member's log, including the steps that set it up.
pub(super) struct Live {
    pub(super) source: Source,
    wanted: LocalState,
    step: Step,
    /// The local recording. It outlives the step, which an error consumes.
    recording_id: Option<i64>,
    /// When the current step began.
    since_ns: i64,
}

/// The local state from which a live copy starts.
#[derive(Debug)]
pub(super) struct LocalState {
    /// The id of the local log recording to extend, if there is one.
    pub(super) recording_id: Option<i64>,
    /// The last term that is known to begin in that recording.
    pub(super) last_term: Option<TermEvent>,
    /// The position of an event, before which the recording log lists all terms.
    pub(super) listed_position: i64,
    /// The terms after it that have been found, and are not listed yet.
    pub(super) unlisted: Vec<TermEvent>,
    /// Whether an earlier comparison has found another history.
    pub(super) is_diverged: bool,
    /// The log position of a copied snapshot, with which a new recording may begin.
    pub(super) snapshot: Option<i64>,
    /// The session id of the new replay stream.
    pub(super) session_id: i32,
}

impl LocalState {
    pub(super) fn on_term(&mut self, event: TermEvent) {
        if self.last_term.is_none_or(|last| last.term < event.term) {
            self.last_term = Some(event);
            self.unlisted.push(event);
        }
    }

    /// Returns whether a log can continue the copy, which ends at `end`, if it is in this term there or
    /// later.
    fn fits(&self, theirs: TermEvent, end: i64) -> bool {
        (self.last_term)
            .is_none_or(|own| own == theirs || own.term < theirs.term && theirs.base >= end)
    }
}

/// The clients, settings and current time that a copy needs in each step.
pub(super) struct CopyContext<'a> {
    pub(super) aeron: &'a Aeron,
    /// The local archive.
    pub(super) archive: &'a mut ArchiveLink,
    pub(super) contexts: &'a Contexts,
    pub(super) now: Now,
}

impl CopyContext<'_> {
    /// Begins to connect to a member's archive.
    pub(super) fn connect(&mut self, source: &Source) -> Result<Connect, BackupError> {
        let origin = self
            .contexts
            .origin(&source.member, self.archive.routes())?;
        self.connect_to(origin)
    }

    pub(super) fn connect_to(&self, origin: Origin) -> Result<Connect, BackupError> {
        let context = ArchiveContext {
            control_channel: origin.control_channel,
            control_stream_id: origin.login.context().control_stream_id,
            control_response_channel: origin
                .response_channel
                .unwrap_or_else(|| self.contexts.any_port()),
            message_timeout: self.contexts.backup.progress_timeout,
            credentials: origin.login.context().credentials.clone(),
            client_name: self.contexts.name(),
            ..ArchiveContext::default()
        };
        Ok(origin.login.with(context).connect(self.aeron, self.now)?)
    }
}

enum Step {
    Connect(Box<Connect>),
    /// Looking up the start position of the member's log.
    QueryStart(Box<ArchiveLink>, Request),
    /// Stopping the local recording, so that its end position can be looked up.
    Stop(Box<ArchiveLink>, i64, Request),
    QueryLocalEnd(Box<ArchiveLink>, i64, Request, RetryBackoff),
    Subscribe(
        Box<ArchiveLink>,
        Begin,
        Pending<Subscription>,
        Option<Box<Seam>>,
    ),
    /// Checking that the member's log continues the local recording. Holds the last work count.
    Compare(Box<ArchiveLink>, Box<Stream>, Box<Seam>, usize),
    Record(Box<ArchiveLink>, Box<Stream>),
    Follow(Box<ArchiveLink>, Box<Stream>),
    /// A placeholder while `poll` has taken the current step out of `Live` to compute the next.
    Transition,
}

/// The parameters with which the local recording starts.
#[derive(Clone, Copy, Debug)]
struct Begin {
    /// The recording to extend, or `None` to start a new one.
    recording_id: Option<i64>,
    from: i64,
    /// The channel tag with which the local archive records from the same socket as this node's own
    /// subscription.
    tag: i64,
}

/// The replay from the member's archive, and its local recording.
struct Stream {
    begin: Begin,
    subscription: Subscription,
    recording: LogRecording,
    recorded: Order,
    replayed: Order,
    terms: VecDeque<TermEvent>,
}

impl Stream {
    fn new(begin: Begin, subscription: Subscription, ctx: &CopyContext<'_>) -> Box<Self> {
        Box::new(Self {
            begin,
            subscription,
            recording: LogRecording::stopped(ctx.archive.archive_id(), None, begin.from),
            recorded: Order::new(Kind::Recording),
            replayed: Order::new(Kind::Replay),
            terms: VecDeque::new(),
        })
    }
}

impl Live {
    pub(super) fn begin(
        source: Source,
        wanted: LocalState,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Self, BackupError> {
        let connect = ctx.connect(&source)?;
        Ok(Self {
            source,
            wanted,
            step: Step::Connect(Box::new(connect)),
            recording_id: None,
            since_ns: ctx.now.mono_ns,
        })
    }

    /// Returns whether setup is complete and the log is being recorded.
    pub(super) const fn follows(&self) -> bool {
        matches!(self.step, Step::Follow(..))
    }

    /// Returns the value for the backup state counter while the live copy is being set up.
    pub(super) const fn state(&self) -> BackupState {
        match self.step {
            Step::Record(..) | Step::Follow(..) => BackupState::LiveLogReplay,
            _ => BackupState::LiveLogRecord,
        }
    }

    /// Returns the id of the local recording, once it is known.
    pub(super) const fn recording_id(&self) -> Option<i64> {
        self.recording_id
    }

    /// Returns the recorded position, or `None` until recording has started.
    pub(super) fn recorded(&mut self) -> Option<i64> {
        match &mut self.step {
            Step::Follow(_, stream) => Some(stream.recording.recorded().position()),
            _ => None,
        }
    }

    /// Returns whether the copy extends an existing recording or starts at position 0, and so needs
    /// no new snapshot to be usable.
    pub(super) fn has_beginning(&self) -> bool {
        let begin = self.stream().map(|stream| stream.begin);
        begin.is_some_and(|begin| begin.recording_id.is_some() || begin.from == 0)
    }

    /// Removes and returns the next leadership term seen in the stream, once the local recording
    /// has passed that term's base position.
    pub(super) fn next_term(&mut self) -> Option<TermEvent> {
        let recorded = self.recorded()?;
        let Step::Follow(_, stream) = &mut self.step else {
            return None;
        };
        let next = stream.terms.front()?;
        (next.base < recorded)
            .then(|| stream.terms.pop_front())
            .flatten()
    }

    /// Removes and returns the terms that have been found in what the recording had before.
    pub(super) fn take_unlisted(&mut self) -> Vec<TermEvent> {
        mem::take(&mut self.wanted.unlisted)
    }

    /// Advances a request to the source's archive, and returns whether that has answered.
    pub(super) fn has_answered(&mut self, request: &mut Request) -> Result<bool, BackupError> {
        let (Step::Follow(theirs, _), id) = (&mut self.step, self.source.log_recording_id) else {
            return Ok(false);
        };
        Ok((theirs.ask(request, |session| session.start_position(id))?).is_some())
    }

    fn stream(&self) -> Option<&Stream> {
        match &self.step {
            Step::Record(_, stream) | Step::Follow(_, stream) => Some(stream),
            _ => None,
        }
    }

    /// Runs one duty cycle and returns the number of fragments read.
    pub(super) fn poll(&mut self, ctx: &mut CopyContext<'_>) -> Result<usize, BackupError> {
        let before = mem::discriminant(&self.step);
        let step = mem::replace(&mut self.step, Step::Transition);
        self.step = self.advance(step, ctx)?;
        let now_ns = ctx.now.mono_ns;
        if mem::discriminant(&self.step) != before || matches!(self.step, Step::Compare(.., 1..)) {
            self.since_ns = now_ns;
        }
        if let Step::Follow(_, stream) | Step::Record(_, stream) = &mut self.step {
            self.recording_id = stream.recording.id().or(stream.begin.recording_id);
            let terms = &mut stream.terms;
            let read = stream
                .subscription
                .poll_fragments(FRAGMENT_LIMIT, |fragment| {
                    terms.extend(first_of_term(&fragment));
                });
            if matches!(self.step, Step::Follow(..)) {
                return Ok(read);
            }
        }
        let waited_ns = now_ns.saturating_sub(self.since_ns);
        if waited_ns > ctx.contexts.backup.progress_timeout.0 {
            return Err(BackupError::NoProgress {
                member_id: self.source.member.id,
                what: self.step.text(),
                waited_ms: waited_ns / 1_000_000,
            });
        }
        Ok(0)
    }

    fn advance(&mut self, step: Step, ctx: &mut CopyContext<'_>) -> Result<Step, BackupError> {
        Ok(match step {
            Step::Connect(mut connect) => match connect.poll(ctx.aeron, ctx.now)? {
                Some(session) => {
                    ctx.archive.routes().confirm(self.source.member.id);
                    let theirs = Box::new(ArchiveLink::new(session));
                    Step::QueryStart(theirs, Request::default())
                }
                None => Step::Connect(connect),
            },
            Step::QueryStart(mut theirs, mut request) => {
                self.poll_source(&mut theirs)?;
                let id = self.source.log_recording_id;
                match theirs.ask(&mut request, |session| session.start_position(id))? {
                    Some(start) if self.wanted.recording_id.is_some() => {
                        Step::Stop(theirs, start, Request::default())
                    }
                    Some(start) => self.subscribe(theirs, start, None, ctx)?,
                    None => Step::QueryStart(theirs, request),
                }
            }
            // Wait, because an abandoned request to the local archive may still be writing to the
            // recording.
            step @ Step::Stop(..) if ctx.archive.may_write() => step,
            Step::Stop(theirs, start, mut request) => {
                let id = self.wanted.recording_id.unwrap_or(-1);
                let response = ctx.archive.ask(&mut request, |session| {
                    session.stop_recording_by_identity(id)
                });
                match response {
                    Ok(None) => Step::Stop(theirs, start, request),
                    // Continue even after an error. If the recording is missing, the next step
                    // reports that.
                    Ok(Some(_)) | Err(_) => {
                        Step::QueryLocalEnd(theirs, start, Request::default(), END_BACKOFF)
                    }
                }
            }
            Step::QueryLocalEnd(.., ref backoff) if !backoff.is_due(ctx.now.mono_ns) => step,
            Step::QueryLocalEnd(theirs, start, mut request, mut backoff) => {
                let recording_id = self.wanted.recording_id.unwrap_or(-1);
                match ctx.archive.describe(&mut request, recording_id)? {
                    Poll::Pending => Step::QueryLocalEnd(theirs, start, request, backoff),
                    Poll::Ready(None) => {
                        let recording_log = ctx.contexts.module.dir.join(layout::FILE_NAME);
                        return Err(BackupError::LogLost {
                            recording_log,
                            recording_id,
                        });
                    }
                    // The recording has not stopped yet.
                    Poll::Ready(Some(log)) if log.stop_position < 0 => {
                        backoff.failed(ctx.now.mono_ns);
                        Step::QueryLocalEnd(theirs, start, Request::default(), backoff)
                    }
                    Poll::Ready(Some(log)) => self.subscribe(theirs, start, Some(log), ctx)?,
                }
            }
            Step::Subscribe(theirs, begin, mut pending, seam) => match pending.poll()? {
                Some(subscription) => {
                    let stream = Stream::new(begin, subscription, ctx);
                    match seam {
                        Some(seam) => Step::Compare(theirs, stream, seam, 0),
                        None => Step::Record(theirs, stream),
                    }
                }
                None => Step::Subscribe(theirs, begin, pending, seam),
            },
            Step::Compare(theirs, stream, seam, _) => self.compare(theirs, stream, seam, ctx)?,
            Step::Record(mut theirs, mut stream) => {
                self.poll_source(&mut theirs)?;
                if self.start(&mut theirs, &mut stream, ctx)? {
                    let (member, log_position) = (self.source.member.id, stream.begin.from);
                    tracing::info!(target: crate::NOTICE, member, log_position, "following a member's log");
                    Step::Follow(theirs, stream)
                } else {
                    Step::Record(theirs, stream)
                }
            }
            Step::Follow(mut theirs, mut stream) => {
                self.poll_source(&mut theirs)?;
                theirs.check(&stream.replayed)?;
                ctx.archive.check(&stream.recorded)?;
                let log_position = stream.recording.recorded().position();
                if !stream.recording.is_active() {
                    return Err(BackupError::LogEnded {
                        member_id: self.source.member.id,
                        log_position,
                    });
                }
                Step::Follow(theirs, stream)
            }
            Step::Transition => Step::Transition,
        })
    }

    fn poll_source(&self, theirs: &mut ArchiveLink) -> Result<(), BackupError> {
        let member_id = self.source.member.id;
        let heard = theirs.poll(drop);
        theirs.forget_signals();
        heard.map_err(|_| BackupError::SourceGone { member_id })?;
        Ok(())
    }

    /// Chooses the start position of the copy and subscribes to the replay channel.
    fn subscribe(
        &self,
        theirs: Box<ArchiveLink>,
        log_start: i64,
        own: Option<RecordingInfo>,
        ctx: &CopyContext<'_>,
    ) -> Result<Step, BackupError> {
        let (recording_id, from) = match own {
            Some(own) => (Some(own.recording_id), own.stop_position),
            None => (None, self.new_start(log_start, ctx.contexts)?),
        };
        let tag = ctx.aeron.next_correlation_id();
        let mut channel = ChannelUri::parse(&ctx.contexts.backup.catchup_channel)?;
        channel.put(keys::ENDPOINT, &ctx.contexts.catchup_endpoint())?;
        channel.put(keys::TAGS, &tag.to_string())?;
        channel.set_session_id(self.wanted.session_id)?;
        let pending = ctx.aeron.async_add_subscription(
            &channel.to_string(),
            ctx.contexts.module.log_stream_id,
            ImageHandlers::default(),
        )?;
        let begin = Begin {
            recording_id,
            from,
            tag,
        };
        let seam = own.map(|own| Seam::new(own, &self.source, log_start, channel, ctx.now.mono_ns));
        let seam = seam.map(Box::new);
        Ok(Step::Subscribe(theirs, begin, pending, seam))
    }

    /// Lets the stream extend the local recording if the member's log continues that. If the member has
    /// purged its end, the stream goes to a new recording.
    fn compare(
        &mut self,
        mut theirs: Box<ArchiveLink>,
        mut stream: Box<Stream>,
        mut seam: Box<Seam>,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Step, BackupError> {
        self.poll_source(&mut theirs)?;
        let (member_id, end) = (self.source.member.id, seam.own.stop_position);
        let other_log = |log_position| BackupError::OtherLog {
            member_id,
            log_position,
        };
        match seam.poll(&self.source, &mut self.wanted, &mut theirs, ctx)? {
            Verdict::Pending(work) => return Ok(Step::Compare(theirs, stream, seam, work)),
            Verdict::Equal => {}
            Verdict::Different(log_position) => return Err(other_log(log_position)),
            Verdict::Unreadable(why) => return Err(BackupError::Unreadable { why }),
            Verdict::Behind(committed) => {
                return Err(BackupError::Shorter {
                    member_id,
                    committed,
                    copied: end,
                });
            }
            Verdict::NotChecked(_) if !self.may_continue(end) => return Err(other_log(end)),
            Verdict::NotChecked(why) if end >= seam.log_start => {
                tracing::warn!(
                    "only the terms show that the member's log continues the copy: {why}"
                );
            }
            Verdict::NotChecked(_) => {
                let begin = Begin {
                    recording_id: None,
                    from: self.new_start(seam.log_start, ctx.contexts)?,
                    ..stream.begin
                };
                stream = Stream::new(begin, stream.subscription, ctx);
            }
        }
        Ok(Step::Record(theirs, stream))
    }

    /// Returns the position at which a new recording starts. It needs a snapshot, unless that is 0.
    fn new_start(&self, log_start: i64, contexts: &Contexts) -> Result<i64, BackupError> {
        match self.wanted.snapshot.filter(|it| *it >= log_start) {
            Some(snapshot) if contexts.begins_at_snapshot() => Ok(snapshot),
            Some(_) => Ok(log_start),
            None if log_start == 0 => Ok(0),
            None => Err(BackupError::Purged {
                member_id: self.source.member.id,
                log_start,
            }),
        }
    }

    /// Returns whether neither an earlier comparison nor the member's terms rule out that its log
    /// continues the copy, which ends at `end`.
    fn may_continue(&self, end: i64) -> bool {
        let (term, base) = self.source.last_term;
        let of_snapshot = self.source.snapshot.filter(|(position, _)| *position > end);
        !self.wanted.is_diverged
            && self.wanted.fits(TermEvent { term, base }, end)
            && of_snapshot.is_none_or(|(_, term)| self.wanted.fits(term, end))
    }

    /// Starts the local recording and then the member's replay. Returns whether the stream is being
    /// recorded.
    fn start(
        &self,
        theirs: &mut ArchiveLink,
        stream: &mut Stream,
        ctx: &mut CopyContext<'_>,
    ) -> Result<bool, BackupError> {
        let (session_id, stream_id) = (self.wanted.session_id, ctx.contexts.module.log_stream_id);
        let Some(replayed_on) = stream.subscription.try_resolve_channel_endpoint_port() else {
            return Ok(false);
        };
        // The recording shares the subscription's socket, which it finds by the tag, so both must ask for
        // the same buffers.
        let mut channel = ChannelUri::parse(&ctx.contexts.backup.catchup_channel)?;
        channel.remove(keys::ENDPOINT);
        channel.put(keys::TAGS, &stream.begin.tag.to_string())?;
        channel.set_session_id(session_id)?;
        let (channel, remote) = (channel.to_string(), SourceLocation::Remote);
        let granted = ctx.archive.start(&mut stream.recorded, |session| {
            match stream.begin.recording_id {
                Some(id) => session.extend_recording(id, &channel, stream_id, remote, true),
                None => session.start_recording(&channel, stream_id, remote, true),
            }
        })?;
        if granted.is_none() {
            return Ok(false);
        }
        let mut replayed_on = ChannelUri::parse(&replayed_on)?;
        replayed_on.remove(keys::TAGS);
        let replay = Replay {
            recording_id: self.source.log_recording_id,
            position: stream.begin.from,
            length: -1,
            channel: &replayed_on.to_string(),
            stream_id,
            limit_counter_id: Some(self.source.commit_position_counter_id),
        };
        theirs.start(&mut stream.replayed, |session| session.replay(&replay))?;
        let counters = ctx.aeron.counters();
        Ok(stream.recording.attach(counters, session_id).is_some())
    }
}

impl Step {
    /// Describes what this step is waiting for, for use in a timeout error.
    const fn text(&self) -> &'static str {
        match self {
            Self::Connect(_) | Self::QueryStart(..) => "its archive has not answered",
            Self::Stop(..) | Self::QueryLocalEnd(..) => "this node's recording has not ended",
            Self::Subscribe(..) | Self::Transition => "the driver has not answered",
            Self::Compare(..) => "the end of the copy has not been compared",
            Self::Record(..) | Self::Follow(..) => "nothing is recorded",
        }
    }
}
