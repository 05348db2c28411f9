//! Listings of recordings and of recording subscriptions, and the requests that may not overlap
//! with a listing (07 §6).

use std::collections::BTreeMap;

use taranis_runtime::{
    readiness::{Due, Readiness, Schedule},
    sbe::Message as _,
};

use super::{
    sessions::Sessions,
    store::{CatalogStore, Edit},
    subscriptions::Subscriptions,
};
use crate::{
    catalog::{Catalog, Recording},
    codecs::{
        records::{FindLastMatchingRecordingRequest, ListRecordingSubscriptionsRequest},
        response::RecordingSubscriptionDescriptor,
    },
    control::{ClientRequest, ControlSession, channel::for_catalog},
    error::{ErrorCode, Refusal},
};

/// The most catalog entries that one listing examines per duty cycle, and the most that it sends.
const ENTRIES_PER_TURN: usize = 1_024;
const DESCRIPTORS_PER_TURN: i32 = 64;

/// The listings in progress, by control session id. A session may have only one.
#[derive(Debug, Default)]
pub(crate) struct Listings {
    listings: BTreeMap<i64, Listing>,
}

/// A listing of recordings, which may span several duty cycles.
#[derive(Debug)]
struct Listing {
    correlation_id: i64,
    next: i64,
    left: i32,
    /// The stream id and the part of the channel that the recordings must have.
    filter: Option<(i32, String)>,
}

impl Listings {
    fn must_not_be_listing(&self, client_request: ClientRequest) -> Result<(), Refusal> {
        if self.listings.contains_key(&client_request.session_id) {
            return Err(Refusal::new(
                ErrorCode::ActiveListing,
                "active listing already in progress",
            ));
        }
        Ok(())
    }

    /// Starts listing `count` recordings from the id `from` on. `filter` selects a stream id and a
    /// part of the channel.
    pub(super) fn start(
        &mut self,
        client_request: ClientRequest,
        from: i64,
        count: i32,
        filter: Option<(i32, String)>,
    ) -> Result<(), Refusal> {
        self.must_not_be_listing(client_request)?;
        let listing = Listing {
            correlation_id: client_request.correlation_id,
            next: from,
            left: count,
            filter,
        };
        self.listings.insert(client_request.session_id, listing);
        Ok(())
    }

    /// Lists recording subscriptions in the order of their creation. All are sent at once.
    pub(super) fn list_subscriptions(
        &self,
        client_request: ClientRequest,
        request: &ListRecordingSubscriptionsRequest<'_>,
        subscriptions: &Subscriptions,
        sessions: &mut Sessions,
    ) -> Result<(), Refusal> {
        self.must_not_be_listing(client_request)?;
        let Some(session) = sessions.get_mut(client_request.session_id) else {
            return Ok(());
        };
        let count = usize::try_from(request.subscription_count).unwrap_or(0);
        let listed = subscriptions
            .candidates(
                usize::try_from(request.pseudo_index).unwrap_or(usize::MAX),
                request.channel,
            )
            .filter(|(_, one)| !request.apply_stream_id || one.stream_id() == request.stream_id)
            .filter(|(_, one)| one.channel().contains(request.channel));
        let mut sent = 0;
        for (subscription_id, subscription) in listed.take(count) {
            let descriptor = RecordingSubscriptionDescriptor {
                control_session_id: client_request.session_id,
                correlation_id: client_request.correlation_id,
                subscription_id,
                stream_id: subscription.stream_id(),
                stripped_channel: subscription.channel(),
            };
            session.send(descriptor.to_vec());
            sent += 1;
        }
        if sent < count.max(1) {
            session.subscription_unknown(client_request.correlation_id);
        }
        Ok(())
    }

    /// Queues the catalog edit that changes a recording's channel.
    pub(super) fn update_channel(
        &self,
        client_request: ClientRequest,
        id: i64,
        channel: &str,
        store: &mut CatalogStore,
        sessions: &mut Sessions,
    ) -> Result<(), Refusal> {
        self.must_not_be_listing(client_request)?;
        if store.catalog().get(id).is_none() {
            sessions.recording_unknown(client_request, id);
            return Ok(());
        }
        store.queue_edit(Edit::Channel {
            client_request,
            id,
            original: channel.to_owned(),
            stripped: for_catalog(channel)?,
        });
        Ok(())
    }

    /// Continues every listing whose session can accept more responses, and drops those whose
    /// session has ended.
    pub(super) fn turn(&mut self, store: &CatalogStore, sessions: &mut Sessions) -> usize {
        let mut work = 0;
        self.listings.retain(|id, listing| {
            sessions.hold_until(*id, store.unwritten().last());
            let session = sessions.get_mut(*id);
            if session.as_deref().is_some_and(|it| !it.has_room()) {
                return true;
            }
            work += 1;
            session.is_some_and(|session| listing.send_next(store, session))
        });
        work
    }
}

impl Listing {
    /// Sends the next descriptors, and returns whether there is more to list.
    fn send_next(&mut self, store: &CatalogStore, session: &mut ControlSession) -> bool {
        if self.left <= 0 {
            session.recording_unknown(self.correlation_id, self.next);
            return false;
        }
        let (mut last, left_before) = (None, self.left);
        let catalog = store.catalog();
        let found = (self.filter.as_ref()).and_then(|(_, part)| store.aliases().find(part));
        for recording in to_examine(catalog, self.next, found) {
            last = Some(recording.id);
            let mut filter = self.filter.iter();
            if !filter.all(|(stream_id, part)| recording.is_of(*stream_id, part.as_bytes())) {
                continue;
            }
            if self.left == 0 {
                return false;
            }
            if !session.has_room() || left_before - self.left == DESCRIPTORS_PER_TURN {
                self.next = recording.id;
                return true;
            }
            if describe(catalog, recording.id, session, self.correlation_id) {
                self.left -= 1;
            }
        }
        if let Some(last) = last {
            self.next = last + 1;
        }
        let is_over = last.is_none() || self.left == 0;
        if is_over && self.left != 0 {
            session.recording_unknown(self.correlation_id, self.next);
        }
        !is_over
    }
}

/// Returns the recordings from the id `next` on that a listing examines in one duty cycle. `found` has the ids of all
/// that can match, if those are known.
fn to_examine(
    catalog: &Catalog,
    next: i64,
    found: Option<Vec<i64>>,
) -> impl Iterator<Item = &Recording> {
    let walked = (catalog.from(next)).take(if found.is_some() { 0 } else { ENTRIES_PER_TURN });
    let found = found.into_iter().flat_map(move |mut ids| {
        // The end of a listing names the id after the catalog's last recording.
        let newest = (0..catalog.next_recording_id())
            .rev()
            .take(ENTRIES_PER_TURN);
        ids.extend(newest.filter(|id| catalog.get(*id).is_some()).take(1));
        ids.dedup();
        ids.into_iter().filter(move |id| *id >= next)
    });
    walked.chain(found.filter_map(|id| catalog.get(id)))
}

/// Sends the descriptor of one recording. This is allowed during a listing.
pub(super) fn list_one(
    client_request: ClientRequest,
    id: i64,
    catalog: &Catalog,
    sessions: &mut Sessions,
) {
    if let Some(session) = sessions.get_mut(client_request.session_id)
        && !describe(catalog, id, session, client_request.correlation_id)
    {
        session.recording_unknown(client_request.correlation_id, id);
    }
}

/// Returns the id of the last recording that matches the request, if there is one.
pub(super) fn last_matching(
    request: &FindLastMatchingRecordingRequest<'_>,
    catalog: &Catalog,
) -> Result<Option<i64>, Refusal> {
    let (min_id, fragment) = (request.min_recording_id, request.channel.as_bytes());
    if min_id < 0 {
        let reason = format!("minRecordingId={min_id} < 0");
        return Err(Refusal::new(ErrorCode::UnknownRecording, reason));
    }
    let found = catalog.last_matching(min_id, request.session_id, request.stream_id, fragment);
    Ok(found.map(|recording| recording.id))
}

/// Sends a recording's descriptor, and returns whether the recording exists.
fn describe(catalog: &Catalog, id: i64, session: &mut ControlSession, correlation_id: i64) -> bool {
    let message = catalog.message(id, session.id, correlation_id);
    message.map(|message| session.send(message)).is_some()
}

impl Readiness for Listings {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::busy_if(!self.listings.is_empty()));
    }
}
