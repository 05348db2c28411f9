//! The persistent subscription, which delivers a stream without gaps. It replays any part of the
//! live stream that it misses from the stream's recording (06 §10).
//!
//! ```text
//!   Connecting ──► Describing ──► Replaying ── both images at one position ──► Live
//!       ▲            ▲    └─────► AwaitingLive ── nothing was missed ────────►  │
//!   BackingOff       └───────────────────── an image is lost ◄──────────────────┘
//! ```
//!
//! `BackingOff` is the delay before a retry. This file polls for messages, and `steps.rs`
//! implements the state transitions. `live.rs` says which image is the recording's live stream.
//!
//! A replay begins with the fragments of the `Trail`, which are compared and not delivered, whenever
//! the recording may have been rewritten: after a new connection, after the live stream has ended,
//! or if the recording has another session id. A reader that has merely fallen behind skips that.
//! One that starts from a cursor first replays what the cursor covers (`cursor.rs`).
//!
//! Only what time can cure is retried: lost connections, busy archives, a recorder that lags and
//! an outdated descriptor. A replay that fails after it has begun is retried only if it got further than the last.

mod context;
mod cursor;
mod feeds;
mod live;
mod steps;

pub use context::{PersistentContext, PersistentError, PersistentEvent, StartFrom};
pub use cursor::RecordingCursor;

use taranis_runtime::clock::Now;
use taranis_transport::{
    client::Aeron,
    counters::type_id,
    log::{Action, Fragment, ImageAssembler},
    uri::ChannelUri,
};

use self::{
    cursor::{CursorMaker, Resumption},
    feeds::ReplayFeed,
    live::{ForeignStream, LiveFeed, Origin},
};
use super::{ArchiveError, Connect, Session, listing::Listing, name::RecordingName};
use crate::{gauge::Gauge, trail::Trail};

/// The values of the state counter, which are the same as in Aeron.
mod state {
    pub(super) const AWAIT_ARCHIVE_CONNECTION: i64 = 0;
    pub(super) const AWAIT_LIST_RECORDING_RESPONSE: i64 = 2;
    pub(super) const SEND_REPLAY_REQUEST: i64 = 3;
    pub(super) const AWAIT_REPLAY_RESPONSE: i64 = 4;
    pub(super) const AWAIT_REPLAY_SUBSCRIPTION: i64 = 6;
    pub(super) const REPLAY: i64 = 12;
    pub(super) const ATTEMPT_SWITCH: i64 = 13;
    pub(super) const AWAIT_LIVE: i64 = 15;
    pub(super) const LIVE: i64 = 16;
    pub(super) const FAILED: i64 = 17;
}

/// A subscription that delivers every message of a recorded stream exactly once and in order.
///
/// It reads the live stream while it keeps up, and a replay otherwise. It has its own control
/// session with the archive, and reconnects if that session is lost. It never blocks.
///
/// It goes live only on the publication that was recorded last, and follows a publisher that extends the
/// recording. If the publisher has restarted with another recording, it delivers all of its own, and then
/// waits or fails.
///
/// It fails if the recording has lost messages that were read, even if it has been extended since.
/// To detect that, it keeps a checksum of each of its last 1,024 fragments. To resume in another process,
/// save its [cursor](Self::cursor).
///
/// ```no_run
/// # use taranis_archive::client::{ArchiveContext, PersistentContext, PersistentSubscription, StartFrom};
/// # use taranis_runtime::clock::Now;
/// # fn read(aeron: &taranis_transport::client::Aeron, archive: ArchiveContext) -> Result<(), Box<dyn std::error::Error>> {
/// let context = PersistentContext {
///     archive,
///     recording_id: 7,
///     start: StartFrom::Start,
///     live_channel: "aeron:udp?control=prices:9000".into(),
///     live_stream_id: 1001,
///     replay_channel: "aeron:udp?endpoint=reader:0".into(),
///     replay_stream_id: 1002,
/// };
/// let mut prices = PersistentSubscription::new(aeron, context)?;
/// loop {
///     prices.poll(Now::read(), 10, |message| println!("up to {}", message.header.position))?;
/// }
/// # }
/// ```
pub struct PersistentSubscription {
    aeron: Aeron,
    context: PersistentContext,
    listener: Box<dyn FnMut(PersistentEvent) + Send>,
    session: Option<Session>,
    phase: Phase,
    /// The time at which the current phase times out, or at which `BackingOff` ends.
    deadline_ns: i64,
    /// The name of the recording, until its id is known.
    name: Option<RecordingName>,
    listing: Listing,
    /// The time of the last descriptor, or of the last search that has found none.
    listed_ns: i64,
    live: Option<LiveFeed>,
    foreign: Option<ForeignStream>,
    /// The position after the last consumed fragment, or `None` until the start position is known.
    position: Option<i64>,
    /// The highest position observed on the live stream.
    live_position: Option<i64>,
    /// The assembler shared by all images, because a message may begin in one and end in the next.
    assembler: ImageAssembler,
    trail: Trail,
    cursors: CursorMaker,
    /// Set until the recording has been compared with the cursor from which the subscription starts.
    resumption: Option<Resumption>,
    origin: Option<Origin>,
    /// Whether the recording may have been rewritten since its last descriptor.
    is_in_doubt: bool,
    /// The session id of the live image that was joined last.
    live_session: Option<i32>,
    /// The furthest position at which a replay has failed after it had begun.
    failed_at: Option<i64>,
    join_difference: Option<i64>,
    joined: i64,
    gauges: [Gauge; 4],
}

#[derive(Debug)]
enum Phase {
    BackingOff,
    Connecting(Box<Connect>),
    Describing,
    Replaying(Box<ReplayFeed>),
    AwaitingLive,
    Live,
    Failed(PersistentError),
}

impl PersistentSubscription {
    /// Creates a persistent subscription, which starts connecting on its first poll.
    ///
    /// # Errors
    /// [`ArchiveError::NotSet`], [`ArchiveError::Channel`] or [`ArchiveError::Unsuitable`] for a
    /// missing, malformed or unsuitable channel.
    pub fn new(aeron: &Aeron, mut context: PersistentContext) -> Result<Self, ArchiveError> {
        context.archive = context.archive.concluded()?;
        let PersistentContext {
            live_channel,
            live_stream_id,
            replay_channel,
            replay_stream_id,
            ..
        } = &context;
        ChannelUri::parse(live_channel)?;
        let replay = ChannelUri::parse(replay_channel)?;
        if replay.has_control_mode_response()
            && replay.media() != ChannelUri::parse(&context.archive.control_channel)?.media()
        {
            return Err(ArchiveError::Unsuitable {
                channel: replay_channel.clone(),
                allowed: "a response channel with the same media as the control channel",
            });
        }
        let streams =
            format!("{replay_stream_id} {replay_channel} {live_stream_id} {live_channel}");
        let names = [
            (type_id::PERSISTENT_SUBSCRIPTION_STATE, "State"),
            (
                type_id::PERSISTENT_SUBSCRIPTION_JOIN_DIFFERENCE,
                "Join Difference",
            ),
            (
                type_id::PERSISTENT_SUBSCRIPTION_LIVE_LEFT,
                "Live Left Count",
            ),
            (
                type_id::PERSISTENT_SUBSCRIPTION_LIVE_JOINED,
                "Live Joined Count",
            ),
        ];
        let gauges = names.map(|(id, name)| {
            let label = format!("Persistent Subscription {name}: {streams}");
            Gauge::add(aeron, id, &[], &label, "")
        });
        let mut trail = Trail::new();
        trail.passes(live_channel);
        trail.passes(replay_channel);
        Ok(Self {
            aeron: aeron.clone(),
            cursors: CursorMaker::default(),
            resumption: context.start.cursor().map(Resumption::from),
            context,
            listener: Box::new(drop),
            session: None,
            phase: Phase::BackingOff,
            deadline_ns: i64::MIN,
            name: None,
            listing: Listing::default(),
            listed_ns: i64::MIN,
            live: None,
            foreign: None,
            position: None,
            live_position: None,
            assembler: ImageAssembler::default(),
            trail,
            origin: None,
            is_in_doubt: true,
            live_session: None,
            failed_at: None,
            join_difference: None,
            joined: 0,
            gauges,
        })
    }

    /// Creates a persistent subscription to the newest recording that has this name and the live stream's
    /// id, as [`Archive::add_recorded_publication`](super::Archive::add_recorded_publication) gives it.
    /// If there is none yet, the subscription waits for it. It then keeps to that recording.
    ///
    /// # Errors
    /// [`ArchiveError::InvalidName`], and those of [`Self::new`].
    pub fn named(
        aeron: &Aeron,
        name: &str,
        context: PersistentContext,
    ) -> Result<Self, ArchiveError> {
        let name = RecordingName::new(name, context.live_stream_id)?;
        let mut subscription = Self::new(aeron, context)?;
        subscription.name = Some(name);
        Ok(subscription)
    }

    /// Sets a listener for the subscription's events. It is called from within the poll methods.
    #[must_use]
    pub fn with_listener(mut self, listener: impl FnMut(PersistentEvent) + Send + 'static) -> Self {
        self.listener = Box::new(listener);
        self
    }

    /// Returns whether messages currently come from the live stream.
    pub fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Live)
    }

    /// Returns whether messages currently come from a replay.
    pub fn is_replaying(&self) -> bool {
        matches!(self.state(), state::REPLAY | state::ATTEMPT_SWITCH)
    }

    /// Returns the place after the last message that a poll has delivered, for [`StartFrom::Cursor`]. Before the
    /// first message, it is the cursor from which the subscription has started, if any.
    pub fn cursor(&self) -> Option<RecordingCursor> {
        let origin = self.origin.filter(|_| self.resumption.is_none());
        let own = origin.and_then(|it| self.cursors.cursor(it.initial_term_id));
        own.or_else(|| self.context.start.cursor())
    }

    /// Reads at most `fragment_limit` fragments and passes reassembled messages to the handler.
    /// Returns the number of fragments read.
    ///
    /// # Errors
    /// [`PersistentError`] after a permanent failure. Every later poll returns the same error.
    pub fn poll(
        &mut self,
        now: Now,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>),
    ) -> Result<usize, PersistentError> {
        self.controlled_poll(now, fragment_limit, |message| {
            handler(message);
            Action::Continue
        })
    }

    /// Like [`Self::poll`], but the handler returns an `Action` that controls how polling
    /// continues.
    ///
    /// # Errors
    /// [`PersistentError`] after a permanent failure. Every later poll returns the same error.
    pub fn controlled_poll(
        &mut self,
        now: Now,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, PersistentError> {
        self.work(now);
        self.show();
        let live = self.live.as_mut().and_then(LiveFeed::image);
        let (image, limit) = match &mut self.phase {
            Phase::Failed(error) => return Err(error.clone()),
            Phase::Live => (live, None),
            // Do not replay past the position of a live image that is ahead.
            Phase::Replaying(replay) => (
                replay.image(),
                live.map(|live| live.position())
                    .filter(|at| self.position.is_none_or(|read| *at > read)),
            ),
            _ => return Ok(0),
        };
        let Some(image) = image else { return Ok(0) };
        // Track the position here, because the image's own position freezes when the image is
        // closed, which may happen during this poll.
        let (mut taken_to, mut differs) = (None, false);
        let taken = image.bounded_controlled_poll_copies(
            limit.unwrap_or(i64::MAX),
            fragment_limit,
            |fragment| {
                let Fragment { header, payload } = fragment;
                self.trail.pass(header.frame_position());
                if self.trail.awaited().is_some() {
                    differs = !self.trail.confirm(&fragment);
                    if differs {
                        return Action::Abort;
                    }
                    taken_to = Some(header.position);
                    return Action::Continue;
                }
                let begin = header.frame_position();
                let sum = (self.trail).push(begin, header.term_id, header.flags, payload);
                let action = match &mut self.resumption {
                    None => self
                        .assembler
                        .on_controlled_fragment(fragment, &mut handler),
                    Some(resumption) => match resumption.compare(header.position, sum) {
                        Some(false) => {
                            differs = true;
                            Action::Abort
                        }
                        is_same => {
                            self.resumption.take_if(|_| is_same.is_some());
                            Action::Continue
                        }
                    },
                };
                if action == Action::Abort {
                    self.trail.pop();
                } else {
                    self.cursors.add(&header, sum);
                    taken_to = Some(header.position);
                }
                action
            },
        );
        // The position of an open image also includes any padding that was skipped.
        let passed = Some(image.position()).filter(|_| !image.is_closed());
        self.position = self.position.max(taken_to).max(passed);
        self.trail.pass(self.position.unwrap_or(0));
        if self.resumption.is_some() {
            return self.judge_resumption(differs, taken, now);
        }
        match self.trail.awaited() {
            // The replay may also have passed that position in padding.
            Some(at) if differs || self.position.is_some_and(|read| at < read) => {
                Err(self.fail_as_rewritten(at))
            }
            _ => Ok(taken),
        }
    }

    fn state(&self) -> i64 {
        match &self.phase {
            Phase::BackingOff | Phase::Connecting(_) => state::AWAIT_ARCHIVE_CONNECTION,
            Phase::Describing => state::AWAIT_LIST_RECORDING_RESPONSE,
            Phase::Replaying(_) if self.join_difference.is_some() => state::ATTEMPT_SWITCH,
            Phase::Replaying(replay) => replay.state(),
            Phase::AwaitingLive => state::AWAIT_LIVE,
            Phase::Live => state::LIVE,
            Phase::Failed(_) => state::FAILED,
        }
    }

    fn show(&mut self) {
        let left = self.joined - i64::from(self.is_live());
        let values = [
            self.state(),
            self.join_difference.unwrap_or(i64::MIN),
            left,
            self.joined,
        ];
        for (gauge, value) in self.gauges.iter_mut().zip(values) {
            gauge.show(value);
        }
    }
}

impl Drop for PersistentSubscription {
    fn drop(&mut self) {
        self.disconnect(Phase::BackingOff);
    }
}
