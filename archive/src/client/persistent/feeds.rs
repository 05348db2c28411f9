//! A message source of a persistent subscription, and the replay that is one.

use taranis_transport::{
    client::{Aeron, Image, ImageHandlers, Pending, Subscription},
    uri::{ChannelUri, keys},
};

use super::PersistentContext;
use crate::client::{
    ArchiveError, Incoming, Replay, Response, ResponseRoute, Session,
    request_tracker::{RequestTracker, unless_busy},
};

/// A subscription and one of its images.
#[derive(Debug)]
pub(super) struct Feed {
    pending: Pending<Subscription>,
    pub(super) image: Option<Image>,
    subscription: Option<Subscription>,
}

impl Feed {
    pub(super) fn add(aeron: &Aeron, channel: &str, stream_id: i32) -> Result<Self, ArchiveError> {
        let pending = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default())?;
        Ok(Self {
            pending,
            image: None,
            subscription: None,
        })
    }

    pub(super) fn is_added(&self) -> bool {
        self.subscription.is_some()
    }

    /// Polls the subscription, and returns the image that `choose` has once selected. The image is kept even
    /// after it has closed. All others are discarded, so that they hold no publisher back.
    pub(super) fn poll(
        &mut self,
        choose: impl FnOnce(&[Image]) -> Option<&Image>,
    ) -> Result<Option<&mut Image>, ArchiveError> {
        let Some(subscription) = &mut self.subscription else {
            self.subscription = self.pending.poll()?;
            return Ok(None);
        };
        let images = subscription.images();
        let wanted = self.image.is_none().then(|| choose(images)).flatten();
        let wanted = wanted.map(|it| it.info().correlation_id());
        for image in images
            .iter_mut()
            .filter(|it| Some(it.info().correlation_id()) != wanted)
        {
            image.bounded_poll_fragments(i64::MAX, usize::MAX, |_| {});
        }
        if let Some(id) = wanted {
            self.image = subscription.take_image(id);
        }
        Ok(self.image.as_mut())
    }
}

/// A replay, from its request until it ends.
#[derive(Debug)]
pub(super) struct ReplayFeed {
    channel: ChannelUri,
    feed: Option<Feed>,
    route: Option<ResponseRoute>,
    correlation_id: Option<i64>,
    response: Option<Response>,
    pub(super) id: Option<i64>,
    position_query: RequestTracker,
    /// The recorded position that the archive last reported.
    recorded: i64,
}

impl ReplayFeed {
    pub(super) fn new(aeron: &Aeron, context: &PersistentContext) -> Result<Self, ArchiveError> {
        let mut channel = ChannelUri::parse(&context.replay_channel)?;
        channel.put(keys::REJOIN, "false")?;
        // With a response channel or an ephemeral port, the subscription must exist before the
        // replay is requested. With any other channel it is added later, filtered by the replay's
        // session id.
        let comes_first = channel.has_control_mode_response()
            || channel
                .get(keys::ENDPOINT)
                .is_some_and(|endpoint| endpoint.ends_with(":0"));
        let feed =
            comes_first.then(|| Feed::add(aeron, &channel.to_string(), context.replay_stream_id));
        Ok(Self {
            channel,
            feed: feed.transpose()?,
            route: None,
            correlation_id: None,
            response: None,
            id: None,
            position_query: RequestTracker::default(),
            recorded: 0,
        })
    }

    pub(super) fn image(&mut self) -> Option<&mut Image> {
        self.feed.as_mut()?.image.as_mut()
    }

    /// Returns the value that the persistent subscription's state counter shows for the replay's
    /// current step. The values are Aeron's (06 §10).
    pub(super) fn state(&self) -> i64 {
        match (&self.feed, self.correlation_id, self.id) {
            (Some(feed), ..) if !feed.is_added() => super::state::AWAIT_REPLAY_SUBSCRIPTION,
            (_, None, _) => super::state::SEND_REPLAY_REQUEST,
            (_, _, None) => super::state::AWAIT_REPLAY_RESPONSE,
            _ => super::state::REPLAY,
        }
    }

    pub(super) fn on_incoming(&mut self, incoming: Incoming<'_>) {
        self.position_query.on_incoming(&incoming);
        if let Some(route) = &mut self.route {
            route.on_incoming(&incoming);
        }
        if let Incoming::Response(response) = incoming
            && Some(response.correlation_id) == self.correlation_id
        {
            self.response = Some(response);
        }
    }

    /// Takes the next step in setting up the replay, until its image is available. The archive may
    /// report an error at any time, even after it has accepted the request.
    pub(super) fn work(
        &mut self,
        session: &mut Session,
        context: &PersistentContext,
        position: i64,
    ) -> Result<(), ArchiveError> {
        if let Some(feed) = &mut self.feed {
            feed.poll(<[_]>::first)?;
        }
        if self.correlation_id.is_none() {
            self.correlation_id = self.ask(session, context, position)?;
        }
        if let Some(response) = self.response.take() {
            let id = *self.id.insert(response.into_result()?);
            if self.feed.is_none() {
                // The low 32 bits of the replay session id are the session id of the replay stream.
                self.channel.set_session_id(id as i32)?;
                self.feed = Some(Feed::add(
                    &session.aeron,
                    &self.channel.to_string(),
                    context.replay_stream_id,
                )?);
            }
        }
        Ok(())
    }

    fn ask(
        &mut self,
        session: &mut Session,
        context: &PersistentContext,
        position: i64,
    ) -> Result<Option<i64>, ArchiveError> {
        let subscription = self.feed.as_ref().map(|feed| feed.subscription.as_ref());
        let channel = match subscription {
            None => Some(self.channel.to_string()),
            Some(added) => added.and_then(Subscription::try_resolve_channel_endpoint_port),
        };
        let Some(channel) = &channel else {
            return Ok(None);
        };
        let replay = Replay {
            recording_id: context.recording_id,
            position,
            length: -1,
            channel,
            stream_id: context.replay_stream_id,
            limit_counter_id: None,
        };
        match subscription
            .flatten()
            .filter(|_| self.channel.has_control_mode_response())
        {
            Some(to) => self
                .route
                .get_or_insert_with(|| ResponseRoute::to(to.registration_id()))
                .poll(session, &replay, None),
            None => unless_busy(session.replay(&replay)),
        }
    }

    /// Returns whether the replay is within a quarter of a term of the recorded position, so that
    /// joining would not stall the live stream.
    pub(super) fn has_caught_up(
        &mut self,
        session: &mut Session,
        recording_id: i64,
    ) -> Result<bool, ArchiveError> {
        let Some(image) = self.image() else {
            return Ok(false);
        };
        let near = image.position() + i64::from(image.info().shape().term_length() / 4);
        if near < self.recorded {
            return Ok(false);
        }
        let Some(recorded) = self
            .position_query
            .ask(|| session.max_recorded_position(recording_id))?
        else {
            return Ok(false);
        };
        self.recorded = recorded;
        Ok(near >= recorded)
    }
}
