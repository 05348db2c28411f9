//! Handlers for requests that list recordings, query their positions or update their channels
//! (07 §6).

use taranis_runtime::sbe::Message as _;
use taranis_transport::uri::ChannelUri;

use super::{
    core::ConductorState,
    edits::Edit,
    requests::{ClientRequest, Refusal},
};
use crate::{
    codecs::{
        records::ListRecordingSubscriptionsRequest, response::RecordingSubscriptionDescriptor,
    },
    control::{ControlSession, channel::stripped},
    error::ErrorCode,
};

/// The maximum number of catalog entries that one listing examines per duty cycle.
const ENTRIES_PER_TURN: usize = 64;

/// A listing of recordings, which may span several duty cycles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listing {
    correlation_id: i64,
    next: i64,
    left: i32,
    filter: Option<(i32, Vec<u8>)>,
}

impl Listing {
    pub(super) fn all(asked: ClientRequest, from: i64, count: i32) -> Self {
        Self {
            correlation_id: asked.correlation_id,
            next: from,
            left: count,
            filter: None,
        }
    }

    pub(super) fn matching(
        asked: ClientRequest,
        (from, count): (i64, i32),
        filter: (i32, Vec<u8>),
    ) -> Self {
        Self {
            filter: Some(filter),
            ..Self::all(asked, from, count)
        }
    }
}

impl ConductorState {
    fn must_not_be_listing(&self, asked: ClientRequest) -> Result<(), Refusal> {
        if self.listings.contains_key(&asked.session_id) {
            return Err(Refusal::new(
                ErrorCode::ActiveListing,
                "active listing already in progress",
            ));
        }
        Ok(())
    }

    pub(super) fn list(&mut self, asked: ClientRequest, listing: Listing) -> Result<(), Refusal> {
        self.must_not_be_listing(asked)?;
        self.listings.insert(asked.session_id, listing);
        Ok(())
    }

    /// Lists recording subscriptions in the order of their creation. All are sent at once, since
    /// each is a subscription in the driver and there are few of them.
    pub(super) fn list_subscriptions(
        &mut self,
        asked: ClientRequest,
        request: &ListRecordingSubscriptionsRequest<'_>,
    ) -> Result<(), Refusal> {
        self.must_not_be_listing(asked)?;
        let Some(session) = self.sessions.get_mut(asked.session_id) else {
            return Ok(());
        };
        let count = usize::try_from(request.subscription_count).unwrap_or(0);
        let listed = self
            .subscriptions
            .values()
            .filter(|one| !one.is_stopped())
            .filter_map(|one| one.added())
            .skip(usize::try_from(request.pseudo_index).unwrap_or(usize::MAX))
            .filter(|one| !request.apply_stream_id || one.stream_id() == request.stream_id)
            .filter(|one| one.channel().contains(request.channel));
        let mut sent = 0;
        for subscription in listed.take(count) {
            let descriptor = RecordingSubscriptionDescriptor {
                control_session_id: asked.session_id,
                correlation_id: asked.correlation_id,
                subscription_id: subscription.registration_id(),
                stream_id: subscription.stream_id(),
                stripped_channel: subscription.channel(),
            };
            session.send(descriptor.to_vec());
            sent += 1;
        }
        if sent < count.max(1) {
            session.subscription_unknown(asked.correlation_id);
        }
        Ok(())
    }

    pub(super) fn list_one(
        &mut self,
        asked: ClientRequest,
        recording_id: i64,
    ) -> Result<(), Refusal> {
        if !self.describe(asked.session_id, asked.correlation_id, recording_id)
            && let Some(session) = self.session(asked.session_id)
        {
            session.recording_unknown(asked.correlation_id, recording_id);
        }
        Ok(())
    }

    pub(super) fn find_last_matching(
        &mut self,
        asked: ClientRequest,
        min_id: i64,
        (session_id, stream_id): (i32, i32),
        fragment: &str,
    ) -> Result<(), Refusal> {
        if min_id < 0 {
            return Err(Refusal::new(
                ErrorCode::UnknownRecording,
                format!("minRecordingId={min_id} < 0"),
            ));
        }
        let found = self
            .catalog
            .last_matching(min_id, session_id, stream_id, fragment.as_bytes());
        let id = found.map_or(-1, |recording| recording.id);
        self.ok(asked, id);
        Ok(())
    }

    pub(super) fn start_position(&mut self, asked: ClientRequest, id: i64) -> Result<(), Refusal> {
        let position = self.recording(id)?.start_position;
        self.ok(asked, position);
        Ok(())
    }

    pub(super) fn update_channel(
        &mut self,
        asked: ClientRequest,
        id: i64,
        channel: &str,
    ) -> Result<(), Refusal> {
        self.must_not_be_listing(asked)?;
        if self.catalog.get(id).is_none() {
            if let Some(session) = self.session(asked.session_id) {
                session.recording_unknown(asked.correlation_id, id);
            }
            return Ok(());
        }
        let stripped = stripped(&ChannelUri::parse(channel)?)?.to_string();
        let original = channel.to_owned();
        self.edits.push_back(Edit::Channel {
            asked,
            id,
            original,
            stripped,
        });
        Ok(())
    }

    pub(super) fn stop_position(&mut self, asked: ClientRequest, id: i64) -> Result<(), Refusal> {
        let stop = self.recording(id)?.stop;
        self.ok(asked, stop.map_or(-1, |stop| stop.position));
        Ok(())
    }

    pub(super) fn recording_position(
        &mut self,
        asked: ClientRequest,
        id: i64,
    ) -> Result<(), Refusal> {
        self.recording(id)?;
        let position = self.recorded_position(id).unwrap_or(-1);
        self.ok(asked, position);
        Ok(())
    }

    pub(super) fn max_recorded_position(
        &mut self,
        asked: ClientRequest,
        id: i64,
    ) -> Result<(), Refusal> {
        let stop = self.recording(id)?.stop;
        let position = self
            .recorded_position(id)
            .or_else(|| stop.map(|stop| stop.position))
            .unwrap_or(-1);
        self.ok(asked, position);
        Ok(())
    }

    /// Continues every listing whose session can accept more responses.
    pub(super) fn turn_listings(&mut self) -> usize {
        let mut work = 0;
        for (session_id, mut listing) in std::mem::take(&mut self.listings) {
            let is_taken = self.has_room(session_id);
            work += usize::from(is_taken);
            if !is_taken || self.continue_listing(session_id, &mut listing) {
                self.listings.insert(session_id, listing);
            }
        }
        work
    }

    fn has_room(&self, session_id: i64) -> bool {
        let session = self.sessions.get(session_id);
        session.is_some_and(ControlSession::has_room)
    }

    /// Sends the next descriptors of a listing, and returns whether there is more to list.
    fn continue_listing(&mut self, session_id: i64, listing: &mut Listing) -> bool {
        let mut last = None;
        let mut matching = Vec::new();
        for recording in self.catalog.from(listing.next).take(ENTRIES_PER_TURN) {
            last = Some(recording.id);
            let wanted = listing
                .filter
                .as_ref()
                .is_none_or(|(stream_id, part)| recording.is_of(*stream_id, part));
            if wanted {
                matching.push(recording.id);
            }
        }
        for id in matching {
            if listing.left <= 0 {
                return false;
            }
            if !self.has_room(session_id) {
                listing.next = id;
                return true;
            }
            if self.describe(session_id, listing.correlation_id, id) {
                listing.left -= 1;
            }
        }
        if let Some(last) = last {
            listing.next = last + 1;
        }
        let is_over = last.is_none() || listing.left <= 0;
        if is_over
            && listing.left != 0
            && let Some(session) = self.session(session_id)
        {
            session.recording_unknown(listing.correlation_id, listing.next);
        }
        !is_over
    }

    /// Sends a recording's descriptor, and returns whether the recording exists.
    fn describe(&mut self, session_id: i64, correlation_id: i64, recording_id: i64) -> bool {
        let Some(length) = self.catalog.message_length(recording_id) else {
            return false;
        };
        let mut message = vec![0; length];
        let encoded =
            self.catalog
                .encode_message(recording_id, session_id, correlation_id, &mut message);
        if !matches!(encoded, Ok(Some(_))) {
            return false;
        }
        if let Some(session) = self.session(session_id) {
            session.send(message);
        }
        true
    }
}
