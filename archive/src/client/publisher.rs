//! The calls with which a publisher starts or extends the recording of a name, and learns where it was.

use std::net::SocketAddr;

use taranis_runtime::clock::Now;
use taranis_transport::{
    client::ExclusivePublication,
    uri::{ChannelUri, keys},
};

use super::{
    Archive, ArchiveError, Incoming, Recording, Replay, listing::Listing, name::RecordingName,
};
use crate::{
    codecs::{RecordingSignal, SourceLocation},
    error::ErrorCode,
};

/// The interval at which a recording that has yet to stop is listed again.
const ASK_AGAIN_NS: i64 = 50_000_000;

const FRAGMENT_LIMIT: usize = 1_024;

/// The group tag by which flow control knows a remote archive. The number spells `ARCH`.
const ARCHIVE_TAG: &str = "1095910216";

/// The parameters that the recording or the driver determines.
const CHOSEN: [&str; 5] = [
    keys::ALIAS,
    keys::SESSION_ID,
    keys::INIT_TERM_ID,
    keys::TERM_ID,
    keys::TERM_OFFSET,
];

impl Archive<'_> {
    /// Adds a publication that continues the recording called `name` at its stop position, or that starts
    /// this recording. It returns once the archive records the publication.
    ///
    /// The name becomes the channel's `alias`, and identifies the recording among those of `stream_id`.
    /// Readers pass it to [`PersistentSubscription::named`](super::PersistentSubscription::named).
    /// Use `SourceLocation::Local` if the archive has the same media driver. A UDP channel then gets
    /// `ssc=true` by default, so that it needs no other subscriber. With `Remote`, a multicast or
    /// multi-destination channel without `fc` gets a flow control by which the archive sets the pace.
    ///
    /// The recording stops when the publication closes. If it is still active, this waits for twice the
    /// message timeout, because a driver may take that long to notice that a publisher was killed.
    /// The publication belongs to this archive client's Aeron client, and closes with that.
    ///
    /// # Errors
    /// [`ArchiveError::NameInUse`] if another publisher goes on. [`ArchiveError::InvalidName`].
    /// [`ArchiveError::Unsuitable`] if `channel` has an alias, a session id or an initial position, and
    /// [`ArchiveError::Mismatch`] if it has another term length or MTU than the recording. Also fails if the
    /// driver or the archive rejects a request or does not respond in time.
    pub fn add_recorded_publication(
        &mut self,
        name: &str,
        channel: &str,
        stream_id: i32,
        source_location: SourceLocation,
    ) -> Result<ExclusivePublication, ArchiveError> {
        let name = RecordingName::new(name, stream_id)?;
        let mut channel = named_channel(channel, &name, source_location)?;
        let former = self.stopped_recording(&name)?;
        if let Some(recording) = &former {
            continue_at_stop(&mut channel, recording)?;
        }
        let publication =
            (self.client).add_exclusive_publication(&channel.to_string(), stream_id)?;

        // The former publication may linger on the same channel.
        channel.set_session_id(publication.session_id())?;
        if source_location == SourceLocation::Remote {
            // An image that returned after a timeout would start another recording with this name.
            channel.put(keys::REJOIN, "false")?;
        }
        // A subscription that outlasts a failed recording holds its publisher back.
        let (channel, auto_stop, session) = (channel.to_string(), false, self.session());
        let request = match &former {
            Some(it) => {
                let id = it.recording_id;
                session.extend_recording(id, &channel, stream_id, source_location, auto_stop)?
            }
            None => session.start_recording(&channel, stream_id, source_location, auto_stop)?,
        };
        let started = match (self.await_recording(request), &former) {
            // The descriptor does not show an extension that is still being prepared.
            (Err(ArchiveError::Refused { code, .. }), Some(recording))
                if ErrorCode::of(code) == Some(ErrorCode::ActiveRecording) =>
            {
                return Err(in_use(&name, recording));
            }
            (started, _) => started,
        };
        self.yield_to_rival(&name, publication.session_id(), former.as_ref())?;
        self.stop_former_subscriptions(&name, started?)?;
        Ok(publication)
    }

    /// Returns the last whole message of the recording called `name`, if there is one. A restarted publisher calls
    /// this after [`Self::add_recorded_publication`], and before its first offer.
    ///
    /// It replays the recording's last term on a channel and a stream of the caller's choice, such as
    /// `"aeron:ipc"` and 1003 if the archive has the same media driver.
    ///
    /// # Errors
    /// [`ArchiveError::InvalidName`], [`ArchiveError::ReplayLost`], and those of [`Self::replay`].
    pub fn last_message(
        &mut self,
        name: &str,
        stream_id: i32,
        replay_channel: &str,
        replay_stream_id: i32,
    ) -> Result<Option<Vec<u8>>, ArchiveError> {
        let Some(recording) = self
            .list_named(&RecordingName::new(name, stream_id)?)?
            .pop()
        else {
            return Ok(None);
        };
        let (id, start) = (recording.recording_id, recording.start_position);
        let mut end = match self.recording_position(id)? {
            Some(position) => position,
            None => self.stop_position(id)?.unwrap_or(start),
        };
        // No message crosses the end of a term, but a term may have only padding or a part of one.
        while end > start {
            let position = start.max((end - 1) & -i64::from(recording.term_buffer_length));
            let replay = Replay {
                position,
                length: end - position,
                ..Replay::new(id, replay_channel, replay_stream_id)
            };
            if let Some(message) = self.last_replayed(&replay)? {
                return Ok(Some(message));
            }
            end = position;
        }
        Ok(None)
    }

    fn last_replayed(&mut self, replay: &Replay<'_>) -> Result<Option<Vec<u8>>, ArchiveError> {
        let (mut subscription, mut deadline_ns) = (self.replay(replay)?, self.deadline());
        let mut image = loop {
            let id = subscription
                .images()
                .first()
                .map(|it| it.info().correlation_id());
            match id.and_then(|id| subscription.take_image(id)) {
                Some(image) => break image,
                None => self.idle(0, "replay image", deadline_ns)?,
            }
        };
        let mut last = None;
        while image.position() < replay.position + replay.length {
            let polled = image.poll(FRAGMENT_LIMIT, |message| {
                message.payload.clone_into(last.get_or_insert_default())
            });
            let position = image.position();
            if polled > 0 {
                deadline_ns = self.deadline();
            } else if image.is_closed() && position < replay.position + replay.length {
                return Err(ArchiveError::ReplayLost { position });
            }
            self.idle(polled, "replaying the last messages", deadline_ns)?;
        }
        Ok(last)
    }

    fn list_named(&mut self, name: &RecordingName) -> Result<Vec<Recording>, ArchiveError> {
        let (mut listing, deadline_ns) = (Listing::default(), self.deadline());
        loop {
            if let Some(recordings) = listing.by_name(self.session(), name, 0)? {
                return Ok(recordings);
            }
            let polled = self.poll(|incoming| listing.on_incoming(&incoming))?;
            self.idle(polled, "listing recordings", deadline_ns)?;
        }
    }

    /// Returns the newest recording with a name, once it has stopped.
    fn stopped_recording(
        &mut self,
        name: &RecordingName,
    ) -> Result<Option<Recording>, ArchiveError> {
        let deadline_ns = self.deadline().saturating_add(self.timeout_ns);
        loop {
            let recording = self.list_named(name)?.pop();
            let Some(active) = recording.as_ref().filter(|it| it.stop_position < 0) else {
                return Ok(recording);
            };
            let now_ns = Now::read().mono_ns;
            if now_ns > deadline_ns {
                return Err(in_use(name, active));
            }
            while Now::read().mono_ns < now_ns + ASK_AGAIN_NS {
                self.client.idle(0);
            }
        }
    }

    /// Waits until a request has started or extended a recording, and returns the id of its subscription.
    /// An archive may refuse the image after it has accepted the request. The subscription is then stopped.
    fn await_recording(&mut self, request: i64) -> Result<i64, ArchiveError> {
        let (deadline_ns, mut subscription_id) = (self.deadline(), None);
        let error = loop {
            let mut refused = None;
            let polled = self.poll(|incoming| match incoming {
                Incoming::Response(response) if response.correlation_id == request => {
                    match response.into_result() {
                        Ok(id) => subscription_id = Some(id),
                        Err(error) => refused = Some(error),
                    }
                }
                _ => {}
            })?;
            if let Some(error) = refused {
                break error;
            }
            let mut signals = self
                .signals
                .iter()
                .filter(|it| it.correlation_id == request);
            if let Some(id) = subscription_id
                && signals
                    .any(|it| matches!(it.signal, RecordingSignal::Start | RecordingSignal::Extend))
            {
                return Ok(id);
            }
            if let Err(error) = self.idle(polled, "waiting for the recording to start", deadline_ns)
            {
                break error;
            }
        };
        if let Some(id) = subscription_id {
            // If this fails too, the next publisher stops the subscription.
            let _ = self.session().stop_recording(id);
        }
        Err(error)
    }

    /// Fails if another publisher has started or extended a recording with this name at the same time, and has
    /// come first. If this one has started a second recording, that is still empty, and is purged.
    fn yield_to_rival(
        &mut self,
        name: &RecordingName,
        session_id: i32,
        former: Option<&Recording>,
    ) -> Result<(), ArchiveError> {
        let mut recordings = self.list_named(name)?;
        let is_rival = |it: &Recording| {
            it.session_id != session_id && former.is_none_or(|old| old.session_id != it.session_id)
        };
        let first = if former.is_some() {
            recordings.last()
        } else {
            recordings.first()
        };
        let Some(error) = first.filter(|it| is_rival(it)).map(|it| in_use(name, it)) else {
            return Ok(());
        };
        recordings.retain(|it| former.is_none() && it.session_id == session_id);
        for id in recordings.iter().map(|it| it.recording_id) {
            let request = self.session().stop_recording_by_identity(id)?;
            self.wait("stop recording", request)?;
            let deadline_ns = self.deadline();
            while self.stop_position(id)?.is_none() {
                self.idle(0, "stopping a recording", deadline_ns)?;
            }
            let request = self.session().purge_recording(id)?;
            self.wait("purge recording", request)?;
        }
        Err(error)
    }

    /// Stops the subscriptions that earlier publishers of this name have left in the archive.
    fn stop_former_subscriptions(
        &mut self,
        name: &RecordingName,
        own: i64,
    ) -> Result<(), ArchiveError> {
        let listed = self.list_recording_subscriptions(&name.fragment(), Some(name.stream_id()))?;
        let mut former = listed
            .iter()
            .filter(|it| it.subscription_id != own && name.is_in(&it.channel));
        former.try_for_each(|it| match self.stop_recording(it.subscription_id) {
            // A rival that has lost may have stopped its own meanwhile.
            Err(ArchiveError::Refused { .. }) => Ok(()),
            other => other,
        })
    }
}

fn named_channel(
    channel: &str,
    name: &RecordingName,
    source_location: SourceLocation,
) -> Result<ChannelUri, ArchiveError> {
    let mut uri = ChannelUri::parse(channel)?;
    if CHOSEN.iter().any(|key| uri.contains(key)) {
        return Err(ArchiveError::Unsuitable {
            channel: channel.to_owned(),
            allowed: "one without alias, session-id, init-term-id, term-id and term-offset",
        });
    }
    uri.put(keys::ALIAS, name.as_str())?;
    let endpoint = uri
        .get(keys::ENDPOINT)
        .and_then(|it| it.parse::<SocketAddr>().ok());
    let is_group =
        uri.contains(keys::CONTROL_MODE) || endpoint.is_some_and(|it| it.ip().is_multicast());
    match source_location {
        SourceLocation::Local if uri.is_udp() && !uri.contains(keys::SSC) => {
            uri.put(keys::SSC, "true")?;
        }
        // By default, a group's fastest receiver would set the pace, and the archive could be overrun.
        SourceLocation::Remote if is_group && !uri.contains(keys::FC) => {
            uri.put(keys::FC, &format!("tagged,g:{ARCHIVE_TAG}/1"))?;
            uri.put(keys::GTAG, ARCHIVE_TAG)?;
        }
        _ => {}
    }
    Ok(uri)
}

/// Makes a publication on `channel` start where a recording has stopped.
fn continue_at_stop(channel: &mut ChannelUri, recording: &Recording) -> Result<(), ArchiveError> {
    let (term_length, mtu) = (recording.term_buffer_length, recording.mtu_length);
    for (key, recorded) in [(keys::TERM_LENGTH, term_length), (keys::MTU, mtu)] {
        if let Some(given) = channel.length(key)?.filter(|it| *it != recorded) {
            return Err(ArchiveError::Mismatch {
                key,
                given,
                recording_id: recording.recording_id,
                recorded,
            });
        }
    }
    channel.set_initial_position(
        recording.stop_position,
        recording.initial_term_id,
        term_length,
    )?;
    channel.put(keys::MTU, &mtu.to_string())?;
    Ok(())
}

fn in_use(name: &RecordingName, by: &Recording) -> ArchiveError {
    ArchiveError::NameInUse {
        name: name.as_str().to_owned(),
        recording_id: by.recording_id,
    }
}
