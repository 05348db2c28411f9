//! Replay merge, which feeds one image from both a replay and the live stream, and drops the replay
//! once it has caught up (06 §9).

use taranis_runtime::clock::Now;
use taranis_transport::{
    client::{Image, Pending, Subscription},
    log::Fragment,
    uri::{ChannelUri, keys},
};

use super::{
    error::ArchiveError,
    listing::Listing,
    request::Replay,
    request_tracker::RequestTracker,
    session::{Incoming, Session},
};
use crate::codecs::ControlResponseCode;

/// The maximum number of bytes by which the recording may lead the replay when the live destination
/// is added. A quarter of the term length applies if that is smaller.
const LIVE_ADD_WINDOW_MAX: i64 = 32 << 20;
/// The minimum interval between two queries for the recorded position.
const ASK_AGAIN_NS: i64 = 8_000_000;
/// The default timeout for a merge that makes no progress, as in Aeron.
const PROGRESS_TIMEOUT_NS: i64 = 5_000_000_000;

/// The parameters of a replay merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Merge<'a> {
    /// The recording of the live stream.
    pub recording_id: i64,
    /// The position at which the replay starts.
    pub start_position: i64,
    /// The replay channel, which must have the live stream's session id. Its endpoint is taken from
    /// `replay_destination`.
    pub replay_channel: &'a str,
    /// The destination on which the replay is received. Port 0 selects an ephemeral port.
    pub replay_destination: &'a str,
    /// The destination on which the live stream is received.
    pub live_destination: &'a str,
}

/// Replays a UDP stream from an earlier position, and then switches to the live stream without a
/// gap. It never blocks.
///
/// It joins the live stream only while the recording is active and has the replay channel's session id.
/// Otherwise it delivers what is recorded, and then fails.
///
/// Until the merge [is complete](Self::is_merged), it consumes all messages of the control session.
#[derive(Debug)]
pub struct ReplayMerge {
    subscription: Subscription,
    recording_id: i64,
    /// The position up to which the image has been read.
    position: i64,
    replay_channel: ChannelUri,
    replay_destination: String,
    live_destination: String,
    /// A request to add a destination that the driver has not yet confirmed.
    adding: Option<Pending<()>>,
    state: State,
    tracker: RequestTracker,
    listing: Listing,
    replay_id: Option<i64>,
    has_had_image: bool,
    /// The recorded position that the archive last reported. It is queried again no earlier than
    /// `ask_at_ns`.
    target: i64,
    ask_at_ns: i64,
    progress_ns: i64,
    timeout_ns: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    ResolvingPort,
    StartingReplay,
    CatchingUp,
    /// The descriptor is to show whether the live stream is the recorded one.
    Describing,
    Joining,
    Merged,
}

impl ReplayMerge {
    /// Starts a merge on a subscription that has `control-mode=manual` and no destinations yet.
    ///
    /// # Errors
    /// [`ArchiveError::Unsuitable`] or [`ArchiveError::Channel`] for an invalid channel. Also fails
    /// if the Aeron client is closed.
    pub fn new(
        subscription: Subscription,
        merge: &Merge<'_>,
        now: Now,
    ) -> Result<Self, ArchiveError> {
        if udp(subscription.channel())?.get(keys::CONTROL_MODE) != Some("manual") {
            return Err(unsuitable(
                subscription.channel(),
                "one with control-mode=manual",
            ));
        }
        udp(merge.live_destination)?;
        let destination = udp(merge.replay_destination)?;
        let endpoint = destination
            .get(keys::ENDPOINT)
            .ok_or_else(|| unsuitable(merge.replay_destination, "one with an endpoint"))?;
        let mut replay_channel = udp(merge.replay_channel)?;
        // `eos=false` keeps the end of the replay from being mistaken for the end of the live
        // stream.
        for (key, value) in [
            (keys::ENDPOINT, endpoint),
            (keys::LINGER, "0"),
            (keys::EOS, "false"),
        ] {
            replay_channel.put(key, value)?;
        }
        Ok(Self {
            adding: Some(subscription.async_add_destination(merge.replay_destination)?),
            subscription,
            recording_id: merge.recording_id,
            position: merge.start_position,
            replay_channel,
            replay_destination: merge.replay_destination.to_owned(),
            live_destination: merge.live_destination.to_owned(),
            state: State::ResolvingPort,
            tracker: RequestTracker::default(),
            listing: Listing::default(),
            replay_id: None,
            has_had_image: false,
            target: merge.start_position,
            ask_at_ns: now.mono_ns,
            progress_ns: now.mono_ns,
            timeout_ns: PROGRESS_TIMEOUT_NS,
        })
    }

    /// Sets how long the merge may make no progress before it fails. The default is 5 s.
    #[must_use]
    pub fn with_progress_timeout_ns(mut self, timeout_ns: i64) -> Self {
        self.timeout_ns = timeout_ns;
        self
    }

    /// Advances the merge and passes reassembled messages to the handler. Returns the number of
    /// fragments read.
    ///
    /// # Errors
    /// Fails if the archive rejects a request or disconnects, the driver rejects a destination, the
    /// replay ends early, or the progress timeout expires, and with [`ArchiveError::NotLive`].
    /// [Close](Self::close) the merge afterwards.
    pub fn poll(
        &mut self,
        session: &mut Session,
        now: Now,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>),
    ) -> Result<usize, ArchiveError> {
        if !self.is_merged() {
            self.work(session, now.mono_ns)?;
        }
        Ok(self
            .image()
            .map_or(0, |image| image.poll(fragment_limit, handler)))
    }

    /// Returns whether the merge is complete, so that only the live stream feeds the image.
    pub fn is_merged(&self) -> bool {
        self.state == State::Merged
    }

    /// Returns whether the live destination has been added.
    pub fn is_live_added(&self) -> bool {
        matches!(self.state, State::Joining | State::Merged)
    }

    /// Returns the stream's image, once the replay has started.
    pub fn image(&mut self) -> Option<&mut Image> {
        // The low 32 bits of the replay session id are the session id of the replay stream.
        self.subscription
            .image_by_session_id(self.replay_id? as i32)
    }

    /// Stops the replay if it is still running, and returns the subscription. The subscription
    /// keeps the live destination if that was added.
    pub fn close(self, session: &mut Session) -> Subscription {
        if !self.is_merged() {
            self.leave_replay(session);
        }
        self.subscription
    }

    /// Removes the replay destination and stops the replay. Errors are ignored, because a closed
    /// client has no destinations, and a replay ends when it has no subscriber.
    fn leave_replay(&self, session: &mut Session) {
        drop(
            self.subscription
                .async_remove_destination(&self.replay_destination),
        );
        if let Some(id) = self.replay_id {
            let _ = session.stop_replay(id);
        }
    }

    fn work(&mut self, session: &mut Session, now_ns: i64) -> Result<(), ArchiveError> {
        self.listen(session)?;
        if let Some(adding) = &mut self.adding
            && adding.poll()?.is_some()
        {
            self.adding = None;
        }
        let before = (self.state, self.position);
        let waiting_for = match self.state {
            State::ResolvingPort => self
                .resolve_port()
                .map(|()| "binding the replay's destination"),
            State::StartingReplay => self.start_replay(session).map(|()| "starting the replay"),
            State::CatchingUp => self
                .catch_up(session, now_ns)
                .map(|()| "catching up with the recording"),
            State::Describing => self.describe(session).map(|()| "listing the recording"),
            State::Joining | State::Merged => self
                .catch_up(session, now_ns)
                .map(|()| "joining the live stream"),
        }?;
        if before != (self.state, self.position) {
            self.progress_ns = now_ns;
        } else if now_ns - self.progress_ns > self.timeout_ns {
            return Err(ArchiveError::timeout(waiting_for, self.timeout_ns));
        }
        Ok(())
    }

    /// Polls the control session. Any error response ends the merge, because a replay can report an
    /// error long after its first response.
    fn listen(&mut self, session: &mut Session) -> Result<(), ArchiveError> {
        let mut refused = None;
        let polled = session.poll(|incoming| match incoming {
            Incoming::Response(response) if response.code == ControlResponseCode::Error => {
                refused = Some(response)
            }
            other => {
                self.tracker.on_incoming(&other);
                self.listing.on_incoming(&other);
            }
        })?;
        if polled == 0 && !session.is_response_connected() {
            return Err(ArchiveError::Disconnected);
        }
        refused.map_or(Ok(()), |response| response.into_result().map(drop))
    }

    fn resolve_port(&mut self) -> Result<(), ArchiveError> {
        if self.adding.is_none()
            && let Some(bound) = self.subscription.local_socket_addresses().first()
        {
            self.replay_channel.replace_endpoint_wildcard_port(bound)?;
            self.state = State::StartingReplay;
        }
        Ok(())
    }

    fn start_replay(&mut self, session: &mut Session) -> Result<(), ArchiveError> {
        self.replay_id = self.tracker.ask(|| {
            session.replay(&Replay {
                recording_id: self.recording_id,
                position: self.position,
                length: i64::MAX,
                channel: &self.replay_channel.to_string(),
                stream_id: self.subscription.stream_id(),
                limit_counter_id: None,
            })
        })?;
        if self.replay_id.is_some() {
            self.state = State::CatchingUp;
        }
        Ok(())
    }

    fn catch_up(&mut self, session: &mut Session, now_ns: i64) -> Result<(), ArchiveError> {
        let Some(image) = self.image().filter(|image| !image.is_closed()) else {
            return if self.has_had_image {
                Err(ArchiveError::ReplayLost {
                    position: self.position,
                })
            } else {
                Ok(())
            };
        };
        let window = i64::from(image.info().shape().term_length() / 4).min(LIVE_ADD_WINDOW_MAX);
        let has_both_transports = image.info().active_transport_count() >= 2;
        self.position = image.position();
        self.has_had_image = true;
        let is_joining = self.state == State::Joining;
        if !is_joining && self.position < self.target || now_ns < self.ask_at_ns {
            return Ok(());
        }
        let id = self.recording_id;
        let Some(recorded) = self.tracker.ask(|| session.recording_position(id))? else {
            return Ok(());
        };
        (self.target, self.ask_at_ns) = (recorded, now_ns + ASK_AGAIN_NS);
        if !is_joining && recorded <= self.position + window {
            self.state = State::Describing;
        } else if is_joining && recorded < 0 {
            // The next publication on the live destination may have the same session id.
            return Err(self.not_live("it has stopped".to_owned()));
        } else if is_joining && recorded <= self.position && has_both_transports {
            self.leave_replay(session);
            self.state = State::Merged;
        }
        Ok(())
    }

    /// Adds the live destination if the recording is active, and has the image's session id. The driver
    /// merges all frames of that session, so no later check could keep another stream's messages out.
    fn describe(&mut self, session: &mut Session) -> Result<(), ArchiveError> {
        let Some(recording) = self.listing.by_id(session, self.recording_id)? else {
            return Ok(());
        };
        let (stop, recorded) = (recording.stop_position, recording.session_id);
        let merged = self.replay_id.map_or(recorded, |id| id as i32);
        if stop < 0 && recorded == merged {
            let adding = self
                .subscription
                .async_add_destination(&self.live_destination)?;
            (self.adding, self.state) = (Some(adding), State::Joining);
        } else if self.position < self.target.max(stop) {
            (self.target, self.state) = (self.target.max(stop), State::CatchingUp);
        } else if stop < 0 {
            let reason =
                format!("it has session id {recorded}, and the replay channel has {merged}");
            return Err(self.not_live(reason));
        } else {
            return Err(self.not_live(format!("it has stopped at position {stop}")));
        }
        Ok(())
    }

    fn not_live(&self, reason: String) -> ArchiveError {
        let recording_id = self.recording_id;
        ArchiveError::NotLive {
            recording_id,
            reason,
        }
    }
}

fn udp(channel: &str) -> Result<ChannelUri, ArchiveError> {
    let uri = Some(ChannelUri::parse(channel)?).filter(ChannelUri::is_udp);
    uri.ok_or_else(|| unsuitable(channel, "a UDP channel"))
}

fn unsuitable(channel: &str, allowed: &'static str) -> ArchiveError {
    ArchiveError::Unsuitable {
        channel: channel.to_owned(),
        allowed,
    }
}
