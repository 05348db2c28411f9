//! The persistent subscription, which delivers a stream without gaps. It replays any part of the
//! live stream that it misses from the stream's recording (06 §10).
//!
//! ```text
//!   Connecting ──► Describing ──► Replaying ── both images at one position ──► Live
//!       ▲            ▲    └─────► AwaitingLive ── nothing was missed ────────►  │
//!    Resting         └───────────────────── an image is lost ◄──────────────────┘
//! ```
//!
//! `Resting` is the delay before a retry. This file polls for messages, and `steps.rs` implements
//! the state transitions.

mod context;
mod feeds;
mod steps;

pub use context::{PersistentContext, PersistentError, PersistentEvent, StartFrom};

use taranis_runtime::clock::Now;
use taranis_transport::{
    client::Aeron,
    counters::type_id,
    log::{Action, Fragment, ImageAssembler},
    uri::ChannelUri,
};

use self::feeds::{Feed, ReplayFeed};
use super::{ArchiveError, Connect, Session};
use crate::gauge::Gauge;

/// Aeron's codes, for the state's counter.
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

/// Gives every message of a recorded stream once and in order: from the live stream while it keeps up, else from a replay. It has
/// a session of its own with the archive, and connects again when that is lost. Nothing in it waits.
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
    /// Until when the phase may wait, or rests.
    deadline_ns: i64,
    live: Option<Feed>,
    /// Behind the last fragment that was taken; `None` until it is known where reading begins.
    position: Option<i64>,
    /// How far the live stream was seen to be.
    live_position: Option<i64>,
    /// One for all images: a message may begin in one and end in the next.
    assembler: ImageAssembler,
    join_difference: Option<i64>,
    joined: i64,
    gauges: [Gauge; 4],
}

#[derive(Debug)]
enum Phase {
    Resting,
    Connecting(Box<Connect>),
    Describing { correlation_id: Option<i64> },
    Replaying(Box<ReplayFeed>),
    AwaitingLive,
    Live,
    Failed(PersistentError),
}

impl PersistentSubscription {
    /// It begins with its first poll.
    ///
    /// # Errors
    /// [`ArchiveError::NotSet`], [`ArchiveError::Channel`] and [`ArchiveError::Unsuitable`].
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
                allowed: "a response channel of the control channel's media",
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
        Ok(Self {
            aeron: aeron.clone(),
            context,
            listener: Box::new(drop),
            session: None,
            phase: Phase::Resting,
            deadline_ns: i64::MIN,
            live: None,
            position: None,
            live_position: None,
            assembler: ImageAssembler::default(),
            join_difference: None,
            joined: 0,
            gauges,
        })
    }

    /// Tells the listener what happens, from within polls.
    #[must_use]
    pub fn with_listener(mut self, listener: impl FnMut(PersistentEvent) + Send + 'static) -> Self {
        self.listener = Box::new(listener);
        self
    }

    /// Whether messages come from the live stream.
    pub fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Live)
    }

    /// Whether they come from a replay.
    pub fn is_replaying(&self) -> bool {
        matches!(self.state(), state::REPLAY | state::ATTEMPT_SWITCH)
    }

    /// Gives whole messages to the handler, from at most `fragment_limit` fragments; returns how many fragments it took.
    ///
    /// # Errors
    /// [`PersistentError`], with every poll from then on.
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

    /// As [`Self::poll`]; the handler says how to go on.
    ///
    /// # Errors
    /// As [`Self::poll`].
    pub fn controlled_poll(
        &mut self,
        now: Now,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, PersistentError> {
        self.work(now);
        self.show();
        let live = self.live.as_mut().and_then(|live| live.image.as_mut());
        let (image, limit) = match &mut self.phase {
            Phase::Failed(error) => return Err(error.clone()),
            Phase::Live => (live, None),
            // Not past a live image that waits ahead.
            Phase::Replaying(replay) => (
                replay.image(),
                live.map(|live| live.position())
                    .filter(|at| Some(*at) > self.position),
            ),
            _ => return Ok(0),
        };
        let Some(image) = image else { return Ok(0) };
        // The image's own position stands still from the moment it is closed, which may be in the middle of this poll.
        let mut taken_to = None;
        let taken = image.bounded_controlled_poll_fragments(
            limit.unwrap_or(i64::MAX),
            fragment_limit,
            |fragment| {
                let action = self
                    .assembler
                    .on_controlled_fragment(fragment, &mut handler);
                if action != Action::Abort {
                    taken_to = Some(fragment.header.position);
                }
                action
            },
        );
        // An open one has passed padding, too.
        let passed = Some(image.position()).filter(|_| !image.is_closed());
        self.position = self.position.max(taken_to).max(passed);
        Ok(taken)
    }

    fn state(&self) -> i64 {
        match &self.phase {
            Phase::Resting | Phase::Connecting(_) => state::AWAIT_ARCHIVE_CONNECTION,
            Phase::Describing { .. } => state::AWAIT_LIST_RECORDING_RESPONSE,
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
        self.disconnect(Phase::Resting);
    }
}
