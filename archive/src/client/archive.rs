//! The blocking archive client, whose methods wait for the archive's response.

use taranis_runtime::{clock::Now, idle::IdleStrategy};
use taranis_transport::{
    client::{Client, HeldClient, Subscription},
    security::CredentialsSupplier,
};

use super::{
    connect::Connect,
    context::ArchiveContext,
    error::ArchiveError,
    request::Replay,
    route::ResponseRoute,
    session::{Descriptor, Incoming, Response, Session, Signal},
    subscriptions::RecordingSubscription,
};
use crate::codecs::{ControlResponseCode, SourceLocation};
use crate::recorder::RecPos;

/// A blocking archive client, whose methods wait for the archive's response.
///
/// The Aeron client's conductor must either run on its own thread or be invoked by this client.
pub struct Archive<'c> {
    pub(super) client: HeldClient<'c>,
    session: Session,
    pub(super) timeout_ns: i64,
    pub(super) signals: Vec<Signal>,
}

/// The description of a recording, as returned by a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the catalog's own fields (06 §2.4)")]
pub struct Recording {
    pub recording_id: i64,
    pub start_timestamp_ms: i64,
    pub stop_timestamp_ms: i64,
    pub start_position: i64,
    pub stop_position: i64,
    pub initial_term_id: i32,
    pub segment_file_length: i32,
    pub term_buffer_length: i32,
    pub mtu_length: i32,
    pub session_id: i32,
    pub stream_id: i32,
    pub stripped_channel: String,
    pub original_channel: String,
    pub source_identity: String,
}

impl<'c> Archive<'c> {
    /// Connects to an archive, waiting for at most the message timeout.
    ///
    /// # Errors
    /// Fails if a channel is missing or invalid, if the archive rejects the connection, or if the
    /// message timeout expires.
    pub fn connect(client: &'c mut Client, context: ArchiveContext) -> Result<Self, ArchiveError> {
        let client = HeldClient::borrowed(client, IdleStrategy::BACKOFF);
        Self::open(client, context, None)
    }

    /// Connects to an archive with a supplier that provides credentials and answers challenges.
    ///
    /// # Errors
    /// Fails if a channel is missing or invalid, if the archive rejects the connection, or if the
    /// message timeout expires.
    pub fn connect_with(
        client: &'c mut Client,
        context: ArchiveContext,
        credentials: Box<dyn CredentialsSupplier>,
    ) -> Result<Self, ArchiveError> {
        let client = HeldClient::borrowed(client, IdleStrategy::BACKOFF);
        Self::open(client, context, Some(credentials))
    }

    /// Connects to an archive and takes ownership of the Aeron client, which is a [`Client`] or a
    /// handle to a [`SharedClient`](taranis_transport::client::SharedClient). The result borrows
    /// nothing, so it can be an `Archive<'static>`.
    ///
    /// # Errors
    /// Fails if a channel is missing or invalid, if the archive rejects the connection, or if the
    /// message timeout expires.
    pub fn with_client(
        client: impl Into<Client>,
        context: ArchiveContext,
    ) -> Result<Self, ArchiveError> {
        let client = HeldClient::owned(client.into(), IdleStrategy::BACKOFF);
        Self::open(client, context, None)
    }

    fn open(
        mut client: HeldClient<'c>,
        context: ArchiveContext,
        supplier: Option<Box<dyn CredentialsSupplier>>,
    ) -> Result<Self, ArchiveError> {
        let timeout_ns = context.message_timeout.0;
        let mut connect = Connect::new(context, client.aeron(), Now::read())?;
        if let Some(supplier) = supplier {
            connect = connect.with_supplier(supplier);
        }
        let aeron = client.aeron().clone();
        loop {
            if let Some(session) = connect.poll(&aeron, Now::read())? {
                return Ok(Self {
                    client,
                    session,
                    timeout_ns,
                    signals: Vec::new(),
                });
            }
            client.idle(0);
        }
    }

    /// Waits until the publication with `session_id` is recorded up to `position`, and returns the
    /// recording id. The archive must use the same media driver as this client.
    ///
    /// # Errors
    /// [`ArchiveError::Timeout`] if no active recording reaches the position within the message
    /// timeout.
    pub fn await_recorded(&mut self, session_id: i32, position: i64) -> Result<i64, ArchiveError> {
        let (archive_id, deadline_ns) = (self.session.archive_id(), self.deadline());
        loop {
            let counters = self.client.aeron().counters();
            if let Some((recording_id, counter)) =
                RecPos::find_by_session(counters, archive_id, session_id)
                && counter
                    .recorded()
                    .is_some_and(|at| at.position() >= position)
            {
                return Ok(recording_id);
            }
            self.idle(0, "waiting for a recording's position", deadline_ns)?;
        }
    }

    /// Returns the underlying control session, for requests that have no blocking method.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// Polls the session once, and returns the recording signals received since the last call.
    ///
    /// # Errors
    /// [`ArchiveError::Malformed`] if the archive sent a message that cannot be decoded.
    pub fn take_signals(&mut self) -> Result<Vec<Signal>, ArchiveError> {
        self.poll(|_| {})?;
        Ok(std::mem::take(&mut self.signals))
    }

    /// Starts recording a stream, and returns the id of the recording subscription.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn start_recording(
        &mut self,
        channel: &str,
        stream_id: i32,
        source_location: SourceLocation,
    ) -> Result<i64, ArchiveError> {
        let correlation_id =
            self.session
                .start_recording(channel, stream_id, source_location, false)?;
        self.wait("start recording", correlation_id)
    }

    /// Stops the recordings of a recording subscription.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn stop_recording(&mut self, subscription_id: i64) -> Result<(), ArchiveError> {
        let correlation_id = self.session.stop_recording(subscription_id)?;
        self.wait("stop recording", correlation_id).map(|_| ())
    }

    /// Returns the recorded position of an active recording, or `None` if it is not active.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn recording_position(&mut self, recording_id: i64) -> Result<Option<i64>, ArchiveError> {
        let correlation_id = self.session.recording_position(recording_id)?;
        self.wait("recording position", correlation_id)
            .map(|position| Some(position).filter(|at| *at >= 0))
    }

    /// Returns the stop position of a recording, or `None` while it is active.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn stop_position(&mut self, recording_id: i64) -> Result<Option<i64>, ArchiveError> {
        let correlation_id = self.session.stop_position(recording_id)?;
        self.wait("stop position", correlation_id)
            .map(|position| Some(position).filter(|at| *at >= 0))
    }

    /// Returns the id of the newest recording from `min_recording_id` on that has this stream id
    /// and session id and whose channel contains `channel`, or `None` if there is none.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn find_last_matching_recording(
        &mut self,
        min_recording_id: i64,
        channel: &str,
        stream_id: i32,
        session_id: i32,
    ) -> Result<Option<i64>, ArchiveError> {
        let correlation_id = self.session.find_last_matching_recording(
            min_recording_id,
            channel,
            stream_id,
            session_id,
        )?;
        self.wait("find last matching recording", correlation_id)
            .map(|id| Some(id).filter(|id| *id >= 0))
    }

    /// Truncates a stopped recording, and returns the number of segment files to be deleted.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn truncate_recording(
        &mut self,
        recording_id: i64,
        position: i64,
    ) -> Result<i64, ArchiveError> {
        let correlation_id = self.session.truncate_recording(recording_id, position)?;
        self.wait("truncate recording", correlation_id)
    }

    /// Lists up to `count` recordings, starting at the recording id `from`.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn list_recordings(
        &mut self,
        from: i64,
        count: i32,
    ) -> Result<Vec<Recording>, ArchiveError> {
        let correlation_id = self.session.list_recordings(from, count)?;
        let deadline_ns = self.deadline();
        let mut recordings = Vec::new();
        while recordings.len() < usize::try_from(count).unwrap_or(0) {
            let mut end = None;
            let polled = self.poll(|incoming| match incoming {
                Incoming::Descriptor(one) if one.correlation_id == correlation_id => {
                    recordings.push(Recording::from(&one));
                }
                Incoming::Response(response) if response.correlation_id == correlation_id => {
                    end = Some(response)
                }
                _ => {}
            })?;
            match end {
                Some(response) if response.code == ControlResponseCode::RecordingUnknown => break,
                Some(response) => {
                    response.into_result()?;
                }
                None => self.idle(polled, "list recordings", deadline_ns)?,
            }
        }
        Ok(recordings)
    }

    /// Starts a replay and subscribes to it.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond, or if the subscription cannot
    /// be added.
    pub fn replay(&mut self, replay: &Replay<'_>) -> Result<Subscription, ArchiveError> {
        let mut channel = taranis_transport::uri::ChannelUri::parse(replay.channel)?;
        if channel.has_control_mode_response() {
            return self.replay_as_response(replay);
        }
        let correlation_id = self.session.replay(replay)?;
        let replay_session_id = self.wait("replay", correlation_id)?;
        // The low 32 bits of the replay session id are the session id of the replay stream.
        channel.set_session_id(replay_session_id as i32)?;
        Ok(self
            .client
            .add_subscription(&channel.to_string(), replay.stream_id)?)
    }

    fn replay_as_response(&mut self, replay: &Replay<'_>) -> Result<Subscription, ArchiveError> {
        let mut subscription = self
            .client
            .add_subscription(replay.channel, replay.stream_id)?;
        let mut route = ResponseRoute::to(subscription.registration_id());
        let deadline_ns = self.deadline();
        let correlation_id = loop {
            if let Some(sent) = route.poll(&mut self.session, replay, None)? {
                break sent;
            }
            let polled = self.poll(|incoming| route.on_incoming(&incoming))?;
            self.idle(polled, "replay token", deadline_ns)?;
        };
        self.wait("replay", correlation_id)?;
        while !subscription.is_connected() {
            self.idle(0, "replay image", deadline_ns)?;
        }
        Ok(subscription)
    }

    /// Moves all segments of a stopped recording to the start or the end of another recording, and
    /// returns the number of segments moved.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn migrate_segments(
        &mut self,
        src_recording_id: i64,
        dst_recording_id: i64,
    ) -> Result<i64, ArchiveError> {
        let correlation_id = self
            .session
            .migrate_segments(src_recording_id, dst_recording_id)?;
        self.wait("migrate segments", correlation_id)
    }

    /// Lists the recording subscriptions whose channel contains `channel`, optionally only those
    /// with the given stream id.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond in time.
    pub fn list_recording_subscriptions(
        &mut self,
        channel: &str,
        stream_id: Option<i32>,
    ) -> Result<Vec<RecordingSubscription>, ArchiveError> {
        let correlation_id =
            self.session
                .list_recording_subscriptions(0, i32::MAX, channel, stream_id)?;
        let end = self.response("list recording subscriptions", correlation_id)?;
        if end.code != ControlResponseCode::SubscriptionUnknown {
            end.into_result()?;
        }
        Ok(self.session.take_recording_subscriptions())
    }

    /// Waits for the response to a request sent through [`Self::session`], and returns its relevant
    /// id. `what` names the request in a timeout error.
    ///
    /// # Errors
    /// Fails if the archive rejects the request or does not respond within the message timeout.
    pub fn wait(&mut self, what: &'static str, correlation_id: i64) -> Result<i64, ArchiveError> {
        self.response(what, correlation_id)?.into_result()
    }

    /// Polls the session, and stores recording signals for [`Self::take_signals`].
    pub(super) fn poll(
        &mut self,
        mut handler: impl FnMut(Incoming<'_>),
    ) -> Result<usize, ArchiveError> {
        self.session.poll(|incoming| match incoming {
            Incoming::Signal(signal) => self.signals.push(signal),
            other => handler(other),
        })
    }

    fn response(
        &mut self,
        what: &'static str,
        correlation_id: i64,
    ) -> Result<Response, ArchiveError> {
        let deadline_ns = self.deadline();
        loop {
            let mut found = None;
            let polled = self.poll(|incoming| {
                if let Incoming::Response(response) = incoming
                    && response.correlation_id == correlation_id
                {
                    found = Some(response);
                }
            })?;
            match found {
                Some(response) => return Ok(response),
                None => self.idle(polled, what, deadline_ns)?,
            }
        }
    }

    /// Closes the control session.
    pub fn close(self) {
        self.session.close();
    }

    /// Resets the idle strategy's backoff, because a response is expected soon, and returns the
    /// deadline for that response.
    pub(super) fn deadline(&mut self) -> i64 {
        self.client.expect_answer();
        Now::read().mono_ns.saturating_add(self.timeout_ns)
    }

    pub(super) fn idle(
        &mut self,
        polled: usize,
        waiting_for: &'static str,
        deadline_ns: i64,
    ) -> Result<(), ArchiveError> {
        if polled > 0 {
            self.client.expect_answer();
            return Ok(());
        }
        if !self.session.is_connected() {
            return Err(ArchiveError::Disconnected);
        }
        if Now::read().mono_ns > deadline_ns {
            return Err(ArchiveError::timeout(waiting_for, self.timeout_ns));
        }
        self.client.idle(0);
        Ok(())
    }
}

impl From<&Descriptor<'_>> for Recording {
    fn from(one: &Descriptor<'_>) -> Self {
        Self {
            recording_id: one.recording_id,
            start_timestamp_ms: one.start_timestamp,
            stop_timestamp_ms: one.stop_timestamp,
            start_position: one.start_position,
            stop_position: one.stop_position,
            initial_term_id: one.initial_term_id,
            segment_file_length: one.segment_file_length,
            term_buffer_length: one.term_buffer_length,
            mtu_length: one.mtu_length,
            session_id: one.session_id,
            stream_id: one.stream_id,
            stripped_channel: one.stripped_channel.to_owned(),
            original_channel: one.original_channel.to_owned(),
            source_identity: one.source_identity.to_owned(),
        }
    }
}

/// Converts a recording back to a descriptor, whose control session id and correlation id are 0.
impl<'a> From<&'a Recording> for Descriptor<'a> {
    fn from(one: &'a Recording) -> Self {
        Self {
            control_session_id: 0,
            correlation_id: 0,
            recording_id: one.recording_id,
            start_timestamp: one.start_timestamp_ms,
            stop_timestamp: one.stop_timestamp_ms,
            start_position: one.start_position,
            stop_position: one.stop_position,
            initial_term_id: one.initial_term_id,
            segment_file_length: one.segment_file_length,
            term_buffer_length: one.term_buffer_length,
            mtu_length: one.mtu_length,
            session_id: one.session_id,
            stream_id: one.stream_id,
            stripped_channel: &one.stripped_channel,
            original_channel: &one.original_channel,
            source_identity: &one.source_identity,
        }
    }
}
