//! The conductor's state for send and receive channel endpoints. It tracks which streams share a
//! socket, and closes the socket when none uses it (spec 03 §6.5, 04 §2.8).

use std::{collections::BTreeMap, net::SocketAddr};

use super::{
    core::ConductorTables,
    counters::AllocatedCounter,
    names::PeerAddress,
    reply::Refusal,
    subscriptions::{Subscription, SubscriptionKind},
};
use crate::{
    command::ErrorCode,
    driver::delegates::{
        DESTINATIONS_MAX, ReceiveEndpointId, SendEndpointId, ToReceiver, ToSender,
    },
    driver::event_log::Code,
    uri::{ControlMode, UdpChannel, keys},
};

/// The conductor's state for a send endpoint.
#[derive(Debug)]
pub(crate) struct SendEndpoint {
    pub(crate) channel: UdpChannel,
    pub(crate) status: AllocatedCounter,
    pub(crate) local_address: AllocatedCounter,
    /// The local port of the endpoint's socket.
    pub(crate) port: u16,
    pub(crate) destination_count: Option<AllocatedCounter>,
    /// The single remote address of a unicast endpoint, tracked for re-resolution.
    pub(crate) target: Option<PeerAddress>,
    /// The destinations that clients have added, with `control-mode=manual`.
    pub(crate) destinations: Vec<SendDestination>,
    /// The send buffer size that the OS granted to the socket, in bytes.
    pub(crate) send_buffer: usize,
    /// The number of publications that use the endpoint, including pending ones.
    pub(crate) users: usize,
    pub(crate) is_closing: bool,
    /// The counters of the endpoint's last publication. They are freed only when the socket is
    /// closed, so a client that sees them disappear can add the channel again immediately.
    pub(crate) last_counters: Vec<i32>,
}

/// A manually added destination of a send endpoint.
#[derive(Debug)]
pub(crate) struct SendDestination {
    pub(crate) registration_id: i64,
    pub(crate) place: PeerAddress,
}

/// The conductor's state for a receive endpoint.
#[derive(Debug)]
pub(crate) struct ReceiveEndpoint {
    pub(crate) channel: UdpChannel,
    pub(crate) status: AllocatedCounter,
    /// The endpoint's destinations, each with its own socket.
    pub(crate) destinations: Vec<Destination>,
    interests: BTreeMap<(i32, Option<i32>), usize>,
    /// The number of images on the endpoint.
    pub(crate) images: usize,
    pub(crate) is_closing: bool,
    /// The receive buffer size in bytes that the channel requests, or else the OS default. `None`
    /// until a socket has revealed that default.
    pub(crate) receive_buffer: Option<i32>,
}

/// A receive destination.
#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) registration_id: i64,
    pub(crate) canonical_form: String,
    /// The explicit control address, if any, to which the receiver announces itself.
    pub(crate) control: Option<PeerAddress>,
    pub(crate) local_address: AllocatedCounter,
    /// The local port of the destination's socket.
    pub(crate) port: u16,
    /// Whether the conductor has asked the receiver to close the destination.
    pub(crate) is_closing: bool,
}

impl SendEndpoint {
    pub(crate) fn is_manual(&self) -> bool {
        self.channel.control_mode == Some(ControlMode::Manual)
    }

    /// Returns whether `channel` refers to this endpoint, by tag or else by canonical form. A
    /// channel whose tag conflicts with the endpoint does not match.
    pub(crate) fn is_meant_by(&self, channel: &UdpChannel) -> bool {
        match channel.matches_tag(&self.channel, (None, None)) {
            Ok(true) => true,
            Ok(false) => channel.shares_endpoint_with(&self.channel),
            Err(_) => false,
        }
    }
}

impl ReceiveEndpoint {
    pub(crate) fn new(
        channel: UdpChannel,
        status: AllocatedCounter,
        receive_buffer: Option<i32>,
    ) -> Self {
        Self {
            channel,
            status,
            destinations: Vec::new(),
            interests: BTreeMap::new(),
            images: 0,
            is_closing: false,
            receive_buffer,
        }
    }

    /// Returns the destinations that are not closing.
    pub(crate) fn open_destinations(&mut self) -> impl Iterator<Item = &mut Destination> {
        self.destinations.iter_mut().filter(|one| !one.is_closing)
    }

    /// Records a destination's new control address. A later channel that refers to the endpoint by
    /// tag is compared with the new address.
    pub(crate) fn redirect(&mut self, destination: i64, control: SocketAddr) {
        let text = self.channel.uri.get(keys::CONTROL).unwrap_or_default();
        let mut all = self.destinations.iter();
        let moved = all.find(|one| one.registration_id == destination);
        let place = moved.and_then(|one| one.control.as_ref());
        if place.is_some_and(|place| place.is_named(text)) {
            self.channel.local_data = control;
            self.channel.local_control = control;
        }
    }

    fn is_unused(&self) -> bool {
        self.interests.is_empty() && self.images == 0
    }
}

impl ConductorTables {
    /// Returns the existing send endpoint that `channel` refers to, if any.
    pub(super) fn find_send_endpoint(
        &self,
        channel: &UdpChannel,
    ) -> Result<Option<SendEndpointId>, Refusal> {
        let all = self.send_endpoints.iter();
        let all = all.map(|(id, one)| (id, &one.channel, one.is_closing));
        let found = find_open(all, channel, "send_channel_endpoint")?;
        Ok(found.map(SendEndpointId))
    }

    /// Returns the existing receive endpoint that `channel` refers to, if any.
    pub(super) fn find_receive_endpoint(
        &self,
        channel: &UdpChannel,
    ) -> Result<Option<ReceiveEndpointId>, Refusal> {
        let all = self.receive_endpoints.iter();
        let all = all.map(|(id, one)| (id, &one.channel, one.is_closing));
        let found = find_open(all, channel, "receive_channel_endpoint")?;
        Ok(found.map(ReceiveEndpointId))
    }

    /// Releases one publication's use of an endpoint, and closes the endpoint after the last one.
    pub(super) fn release_send_endpoint(&mut self, id: SendEndpointId) {
        let Some(endpoint) = self.send_endpoints.get_mut(id.0) else {
            return;
        };
        endpoint.users = endpoint.users.saturating_sub(1);
        if endpoint.users == 0 && !endpoint.is_closing {
            endpoint.is_closing = true;
            endpoint
                .status
                .word
                .store_release(crate::counters::CHANNEL_CLOSING);
            self.to_sender.send(ToSender::RemoveEndpoint(id));
        }
    }

    /// Frees a send endpoint after the sender has closed its socket.
    pub(super) fn on_send_endpoint_closed(&mut self, id: SendEndpointId) {
        let Some(endpoint) = self.send_endpoints.remove(id.0) else {
            return;
        };
        let now_ms = self.now_ms();
        self.note(Code::SendChannelClose, &endpoint.channel.uri);
        for counter_id in endpoint.last_counters {
            self.counters.free(now_ms, counter_id);
        }
        self.counters.free(now_ms, endpoint.local_address.id);
        self.counters.free(now_ms, endpoint.status.id);
        if let Some(count) = endpoint.destination_count {
            self.counters.free(now_ms, count.id);
        }
    }

    /// Counts a subscription to a stream, or to one of its sessions, on an endpoint. On the first
    /// one, the receiver is told to accept that stream or session.
    pub(super) fn add_interest(
        &mut self,
        id: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    ) {
        let Some(endpoint) = self.receive_endpoints.get_mut(id.0) else {
            return;
        };
        let count = endpoint
            .interests
            .entry((stream_id, session_id))
            .or_default();
        *count += 1;
        if *count == 1 {
            self.to_receiver.send(ToReceiver::AddInterest {
                endpoint: id,
                stream_id,
                session_id,
            });
        }
    }

    /// Reverses `add_interest`, and closes the endpoint if it is no longer used.
    pub(super) fn remove_interest(
        &mut self,
        id: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    ) {
        let Some(endpoint) = self.receive_endpoints.get_mut(id.0) else {
            return;
        };
        let Some(count) = endpoint.interests.get_mut(&(stream_id, session_id)) else {
            return;
        };
        *count -= 1;
        if *count == 0 {
            endpoint.interests.remove(&(stream_id, session_id));
            self.to_receiver.send(ToReceiver::RemoveInterest {
                endpoint: id,
                stream_id,
                session_id,
            });
        }
        self.close_if_unused(id);
    }

    pub(super) fn close_if_unused(&mut self, id: ReceiveEndpointId) {
        let Some(endpoint) = self.receive_endpoints.get_mut(id.0) else {
            return;
        };
        // A response subscription is not counted in `interests` until it learns its session id, but
        // it already needs the endpoint.
        let is_here =
            |one: &Subscription| matches!(one.kind, SubscriptionKind::Network(at) if at == id);
        if endpoint.is_unused() && !self.subscriptions.iter().any(is_here) && !endpoint.is_closing {
            endpoint.is_closing = true;
            endpoint
                .status
                .word
                .store_release(crate::counters::CHANNEL_CLOSING);
            self.to_receiver.send(ToReceiver::RemoveEndpoint(id));
        }
    }

    /// Frees a receive endpoint after the receiver has closed its sockets.
    pub(super) fn on_receive_endpoint_closed(&mut self, id: ReceiveEndpointId) {
        let Some(endpoint) = self.receive_endpoints.remove(id.0) else {
            return;
        };
        let now_ms = self.now_ms();
        self.note(Code::ReceiveChannelClose, &endpoint.channel.uri);
        for destination in endpoint.destinations {
            self.counters.free(now_ms, destination.local_address.id);
        }
        self.counters.free(now_ms, endpoint.status.id);
    }

    /// Frees a destination after the receiver has closed its socket.
    pub(super) fn on_destination_closed(&mut self, id: ReceiveEndpointId, registration_id: i64) {
        let now_ms = self.now_ms();
        let Some(endpoint) = self.receive_endpoints.get_mut(id.0) else {
            return;
        };
        let is_it = |destination: &Destination| destination.registration_id == registration_id;
        let Some(at) = endpoint.destinations.iter().position(is_it) else {
            return;
        };
        let gone = endpoint.destinations.remove(at);
        self.counters.free(now_ms, gone.local_address.id);
    }
}

/// Rejects a new destination if the channel already has the maximum number.
pub(super) fn check_destinations(count: usize, channel: &UdpChannel) -> Result<(), Refusal> {
    if count < DESTINATIONS_MAX {
        return Ok(());
    }
    let uri = &channel.uri;
    let text = format!(
        "the channel has {count} destinations, and the maximum is {DESTINATIONS_MAX}: channel={uri}"
    );
    Err(Refusal::new(ErrorCode::GenericError, text))
}

/// Finds the endpoint that `channel` refers to, first by tag and then by canonical form. Fails if
/// that endpoint is closing.
fn find_open<'a>(
    endpoints: impl Iterator<Item = (i64, &'a UdpChannel, bool)>,
    channel: &UdpChannel,
    what: &str,
) -> Result<Option<i64>, Refusal> {
    let (mut tagged, mut sharing) = (None, None);
    for (id, existing, is_closing) in endpoints {
        if channel.matches_tag(existing, (None, None))? {
            tagged = Some((id, is_closing));
            break;
        }
        if sharing.is_none() && channel.shares_endpoint_with(existing) {
            sharing = Some((id, is_closing));
        }
    }
    match tagged.or(sharing) {
        Some((_, true)) => Err(closing(what)),
        found => Ok(found.map(|(id, _)| id)),
    }
}

pub(super) fn closing(what: &str) -> Refusal {
    let text = format!("{what} found in CLOSING state, please retry");
    Refusal::new(ErrorCode::ResourceTemporarilyUnavailable, text)
}
