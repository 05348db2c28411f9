//! The conductor's state for receive endpoints. It tracks which subscriptions and images share a
//! socket, closes the socket when none uses it, and manages destinations (spec 03 §4.12, §6.5,
//! 04 §2.8).

use std::{collections::BTreeMap, net::SocketAddr};

use taranis_runtime::{
    idmap::IdMap,
    io::{BlockingOp, SocketToken},
};

use super::{ChannelIndex, check_destinations, closing, ports::Side, sockets, traffic_class};
use crate::{
    counters::{CHANNEL_CLOSING, type_id},
    driver::{
        conductor::{
            commands::{
                add_subscription::{AddSubscription, OpenDestination},
                reply::Refusal,
            },
            context::Context,
            counters::AllocatedCounter,
            names::{
                own_address::OwnAddress,
                peer_address::{PeerAddress, PeerOwner, is_name},
                rebinding::SocketOwner,
                resolve::Key,
            },
        },
        delegates::{
            ReceiveControl, ReceiveDestination, ReceiveEndpointId, ReceiveEndpointSeed, ToReceiver,
        },
        encryption::Protection,
        event_log::Code,
        timestamps::ReceiveStamps,
    },
    uri::{ChannelUri, ControlMode, UdpChannel, keys},
};

/// The name of a receive endpoint in error messages.
const NAME: &str = "receive_channel_endpoint";

/// The driver's receive endpoints.
#[derive(Debug, Default)]
pub(crate) struct ReceiveEndpoints {
    table: IdMap<ReceiveEndpoint>,
    index: ChannelIndex,
    /// The number of sockets of all endpoints, including those that are closing.
    sockets: usize,
    last_id: i64,
    next_receiver_id: i64,
}

/// The conductor's state for a receive endpoint.
#[derive(Debug)]
struct ReceiveEndpoint {
    channel: UdpChannel,
    status: AllocatedCounter,
    /// The endpoint's destinations, each with its own socket.
    destinations: Vec<Destination>,
    interests: BTreeMap<(i32, Option<i32>), usize>,
    /// The number of subscriptions and images on the endpoint.
    users: usize,
    is_closing: bool,
    /// The receive buffer size in bytes that the channel requests, or else the OS default. `None`
    /// until a socket has revealed that default.
    receive_buffer: Option<i32>,
}

/// A receive destination.
#[derive(Debug)]
struct Destination {
    registration_id: i64,
    canonical_form: String,
    /// The explicit control address, if any, to which the receiver announces itself.
    control: Option<PeerAddress>,
    local_address: AllocatedCounter,
    /// The local port of the destination's socket.
    port: u16,
    own: Option<Box<OwnAddress>>,
    /// Whether the conductor has asked the receiver to close the destination.
    is_closing: bool,
}

impl ReceiveEndpoints {
    pub(crate) fn new(first_receiver_id: i64) -> Self {
        Self {
            next_receiver_id: first_receiver_id,
            ..Self::default()
        }
    }

    /// Returns the existing endpoint that `channel` refers to, if any.
    pub(crate) fn find(&self, channel: &UdpChannel) -> Result<Option<ReceiveEndpointId>, Refusal> {
        let endpoint = |id| self.table.get(id).map(|one| (&one.channel, one.is_closing));
        Ok(self
            .index
            .find_open(channel, NAME, endpoint)?
            .map(ReceiveEndpointId))
    }

    fn open(&self, id: ReceiveEndpointId) -> Option<&ReceiveEndpoint> {
        self.table.get(id.0).filter(|one| !one.is_closing)
    }

    /// Returns the channel of an endpoint that is not closing.
    pub(crate) fn channel(&self, id: ReceiveEndpointId) -> Option<&UdpChannel> {
        Some(&self.open(id)?.channel)
    }

    /// Returns the size of an endpoint's receive buffer in bytes, if it is known.
    pub(crate) fn receive_buffer(&self, id: ReceiveEndpointId) -> Option<i32> {
        self.table.get(id.0)?.receive_buffer
    }

    /// Returns the id of an endpoint's status counter, or -1.
    pub(crate) fn status_id(&self, id: ReceiveEndpointId) -> i32 {
        self.table.get(id.0).map_or(-1, |one| one.status.id)
    }

    /// Checks that a new subscription may share an existing endpoint.
    pub(crate) fn confirm(
        &self,
        context: &Context,
        id: ReceiveEndpointId,
        add: &AddSubscription,
        channel: &UdpChannel,
    ) -> Result<(), Refusal> {
        let Some(existing) = self.table.get(id.0) else {
            return Ok(());
        };
        let (settings, uri) = (&context.settings, &existing.channel.uri);
        context.policy.confirm(&existing.channel, channel)?;
        for key in [keys::MEDIA_RCV_TS_OFFSET, keys::CHANNEL_RCV_TS_OFFSET] {
            sockets::confirm_timestamp(key, uri, &channel.uri)?;
        }
        let has_one_socket = existing.destinations.len() == 1;
        if has_one_socket && channel.control_mode != Some(ControlMode::Manual) {
            sockets::confirm_buffers(settings, uri, &channel.uri, false)?;
        }
        traffic_class::confirm(uri, &channel.uri)?;
        check_window(add, existing.receive_buffer)
    }

    /// Returns the blocking operation that binds a channel's socket. The buffer sizes come from the
    /// `endpoint` URI.
    pub(crate) fn bind(
        &self,
        context: &mut Context,
        channel: &UdpChannel,
        endpoint: &ChannelUri,
    ) -> Result<BlockingOp, Refusal> {
        sockets::check_sockets("receiver", self.sockets, channel)?;
        let (settings, local) = (&context.settings, context.confinement.of_receiver(channel)?);
        let options = sockets::socket_options(settings, endpoint)?;
        if channel.is_multicast() {
            return Ok(sockets::bind_in_group(settings, channel, local, options));
        }
        let local = context.ports.assign(local, Side::Receiver)?;
        Ok(BlockingOp::Bind { local, options })
    }

    /// Creates an endpoint for a subscription. One with `control-mode=manual` may have no socket.
    pub(crate) fn create(
        &mut self,
        context: &mut Context,
        add: &AddSubscription,
        channel: UdpChannel,
        socket: Option<SocketToken>,
    ) -> Result<ReceiveEndpointId, Refusal> {
        self.last_id += 1;
        let id = ReceiveEndpointId(self.last_id);
        let own_tag = context.settings.receiver_group_tag;
        let group_tag = channel.uri.group_tag()?.or(own_tag);
        let stamps = ReceiveStamps::of(&channel.uri)?;
        let protection = context.policy.of_endpoint(&channel)?;
        let granted = socket.as_ref().map(buffer_of);
        let buffer =
            sockets::requested_receive_buffer(&context.settings, &channel.uri)?.or(granted);
        check_window(add, buffer)?;
        if let (Some(request), Some(granted)) = (buffer, granted) {
            note_buffer(context, request, granted);
        }
        let (uri, registration_id) = (&add.channel, add.registration_id);
        let bound = socket
            .as_ref()
            .map_or_else(String::new, |socket| socket.local_address().to_string());
        let mut batch = context.counters.batch();
        let status = batch.add(|counters| {
            counters.channel(
                type_id::RECEIVE_CHANNEL_STATUS,
                "rcv-channel",
                uri,
                &bound,
                registration_id,
            )
        })?;
        let opened = match socket {
            Some(socket) => {
                let address = batch.add(|counters| {
                    let name = "rcv-local-sockaddr";
                    counters.local_address(name, status.id, &bound, registration_id)
                })?;
                Some((socket, address))
            }
            None => None,
        };
        batch.keep();
        let mut destinations = Vec::new();
        let destination = opened.map(|(socket, local_address)| {
            let (own, seed) = new_destination(
                context,
                &channel,
                registration_id,
                socket,
                protection,
                local_address,
            );
            destinations.push(own);
            seed
        });
        self.sockets += destinations.len();
        let receiver_id = self.next_receiver_id;
        self.next_receiver_id = self.next_receiver_id.wrapping_add(1);
        let seed = ReceiveEndpointSeed {
            id,
            receiver_id,
            group_tag,
            stamps,
            destination,
        };
        context.note(Code::ReceiveChannelCreation, uri);
        self.index.insert(id.0, &channel);
        let endpoint = ReceiveEndpoint {
            channel,
            status,
            destinations,
            interests: BTreeMap::new(),
            users: 0,
            is_closing: false,
            receive_buffer: buffer,
        };
        self.table.insert(id.0, endpoint);
        context
            .to_receiver
            .send(ToReceiver::AddEndpoint(Box::new(seed)));
        Ok(id)
    }

    /// Counts a subscription or an image that uses an endpoint.
    pub(crate) fn hold(&mut self, id: ReceiveEndpointId) {
        if let Some(endpoint) = self.table.get_mut(id.0) {
            endpoint.users += 1;
        }
    }

    /// Reverses `hold`, and closes the endpoint after its last user.
    pub(crate) fn release(&mut self, context: &mut Context, id: ReceiveEndpointId) {
        let Some(endpoint) = self.table.get_mut(id.0) else {
            return;
        };
        endpoint.users = endpoint.users.saturating_sub(1);
        if endpoint.users == 0 && !endpoint.is_closing {
            endpoint.is_closing = true;
            endpoint.status.word.store_release(CHANNEL_CLOSING);
            context.to_receiver.send(ToReceiver::RemoveEndpoint(id));
        }
    }

    /// Counts a subscription to a stream, or to one of its sessions, on an endpoint. On the first
    /// one, the receiver is told to accept that stream or session.
    pub(crate) fn add_interest(
        &mut self,
        context: &mut Context,
        id: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    ) {
        let Some(endpoint) = self.table.get_mut(id.0) else {
            return;
        };
        let count = endpoint
            .interests
            .entry((stream_id, session_id))
            .or_default();
        *count += 1;
        if *count == 1 {
            context.to_receiver.send(ToReceiver::AddInterest {
                endpoint: id,
                stream_id,
                session_id,
            });
        }
    }

    /// Reverses `add_interest`.
    pub(crate) fn remove_interest(
        &mut self,
        context: &mut Context,
        id: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    ) {
        let Some(endpoint) = self.table.get_mut(id.0) else {
            return;
        };
        let Some(count) = endpoint.interests.get_mut(&(stream_id, session_id)) else {
            return;
        };
        *count -= 1;
        if *count == 0 {
            endpoint.interests.remove(&(stream_id, session_id));
            context.to_receiver.send(ToReceiver::RemoveInterest {
                endpoint: id,
                stream_id,
                session_id,
            });
        }
    }

    /// Frees an endpoint after the receiver has closed its sockets.
    pub(crate) fn on_closed(&mut self, context: &mut Context, id: ReceiveEndpointId) {
        let Some(endpoint) = self.table.remove(id.0) else {
            return;
        };
        self.index.remove(id.0, &endpoint.channel);
        context.note(Code::ReceiveChannelClose, &endpoint.channel.uri);
        for destination in endpoint.destinations {
            self.free_destination(context, &destination);
        }
        context.free_counter(endpoint.status.id);
    }

    /// Returns the blocking operation that binds the socket of a new destination.
    pub(crate) fn bind_destination(
        &self,
        context: &mut Context,
        id: ReceiveEndpointId,
        channel: &UdpChannel,
    ) -> Result<BlockingOp, Refusal> {
        let existing = self.open(id).ok_or_else(|| closing(NAME))?;
        let open = existing.destinations.iter().filter(|one| !one.is_closing);
        check_destinations(open.count(), &existing.channel)?;
        self.bind(context, channel, &existing.channel.uri)
    }

    /// Adds a destination with its bound socket to the endpoint of a subscription.
    pub(crate) fn add_destination(
        &mut self,
        context: &mut Context,
        step: &OpenDestination,
        registration_id: i64,
        mut socket: SocketToken,
    ) -> Result<(), Refusal> {
        let (id, channel) = (step.endpoint, &step.channel);
        let Some(endpoint) = self.table.get_mut(id.0).filter(|one| !one.is_closing) else {
            return Err(closing(NAME));
        };
        traffic_class::apply(&mut socket, &endpoint.channel.uri)?;
        let protection = context.policy.of_destination(&endpoint.channel, channel)?;
        let bound = socket.local_address().to_string();
        let granted = buffer_of(&socket);
        let local_address = context.counters.local_address(
            "rcv-local-sockaddr",
            endpoint.status.id,
            &bound,
            // Register the counter under the subscription's id, not the destination's, because
            // Aeron's Java consensus module looks up the bound port by that id.
            step.subscription_id,
        )?;
        let wanted = *endpoint.receive_buffer.get_or_insert(granted);
        note_buffer(context, wanted, granted);
        let (own, seed) = new_destination(
            context,
            channel,
            registration_id,
            socket,
            protection,
            local_address,
        );
        endpoint.destinations.push(own);
        self.sockets += 1;
        context.to_receiver.send(ToReceiver::AddDestination {
            endpoint: id,
            destination: Box::new(seed),
        });
        Ok(())
    }

    /// Asks the receiver to close the destination with this channel, if the endpoint has one.
    pub(crate) fn remove_destination(
        &mut self,
        context: &mut Context,
        id: ReceiveEndpointId,
        channel: &UdpChannel,
    ) {
        let endpoint = self.table.get_mut(id.0).into_iter();
        let found = endpoint
            .flat_map(|endpoint| &mut endpoint.destinations)
            .find(|one| !one.is_closing && one.canonical_form == channel.canonical_form);
        if let Some(destination) = found {
            destination.is_closing = true;
            context.to_receiver.send(ToReceiver::RemoveDestination {
                endpoint: id,
                destination: destination.registration_id,
            });
        }
    }

    /// Frees a destination after the receiver has closed its socket.
    pub(crate) fn on_destination_closed(
        &mut self,
        context: &mut Context,
        id: ReceiveEndpointId,
        registration_id: i64,
    ) {
        let Some(endpoint) = self.table.get_mut(id.0) else {
            return;
        };
        let is_it = |destination: &Destination| destination.registration_id == registration_id;
        if let Some(at) = endpoint.destinations.iter().position(is_it) {
            let gone = endpoint.destinations.remove(at);
            self.free_destination(context, &gone);
        }
    }

    fn free_destination(&mut self, context: &mut Context, destination: &Destination) {
        self.sockets -= 1;
        context.ports.on_closed(destination.port);
        context.free_counter(destination.local_address.id);
    }

    /// Returns a destination's explicit control address.
    pub(crate) fn peer(
        &mut self,
        id: ReceiveEndpointId,
        destination: i64,
    ) -> Option<&mut PeerAddress> {
        let mut all = self.table.get_mut(id.0)?.destinations.iter_mut();
        all.find(|one| one.registration_id == destination)?
            .control
            .as_mut()
    }

    pub(crate) fn each_peer(&mut self, visit: &mut dyn FnMut(PeerOwner, &mut PeerAddress)) {
        self.table.for_each_mut(|id, endpoint| {
            for one in &mut endpoint.destinations {
                if let Some(place) = &mut one.control {
                    visit(
                        PeerOwner::Control(ReceiveEndpointId(id), one.registration_id),
                        place,
                    );
                }
            }
        });
    }

    /// Gives a destination a new control address. A later channel that refers to the endpoint by
    /// tag is compared with the new address.
    pub(crate) fn redirect(
        &mut self,
        context: &mut Context,
        id: ReceiveEndpointId,
        destination: i64,
        control: SocketAddr,
    ) {
        if let Some(endpoint) = self.table.get_mut(id.0) {
            let text = endpoint.channel.uri.get(keys::CONTROL).unwrap_or_default();
            let mut all = endpoint.destinations.iter();
            let moved = all.find(|one| one.registration_id == destination);
            let place = moved.and_then(|one| one.control.as_ref());
            if place.is_some_and(|place| place.is_named(text)) {
                endpoint.channel.local_data = control;
                endpoint.channel.local_control = control;
            }
        }
        context.to_receiver.send(ToReceiver::Redirect {
            endpoint: id,
            destination,
            control,
        });
    }

    /// Returns the derived local address of a destination that is not closing.
    pub(crate) fn own(
        &mut self,
        id: ReceiveEndpointId,
        destination: i64,
    ) -> Option<&mut OwnAddress> {
        let endpoint = self.table.get_mut(id.0).filter(|one| !one.is_closing)?;
        let mut all = endpoint.destinations.iter_mut();
        let found = all.find(|one| one.registration_id == destination && !one.is_closing)?;
        found.own.as_deref_mut()
    }

    pub(crate) fn each_own(&mut self, visit: &mut dyn FnMut(SocketOwner, &mut OwnAddress)) {
        self.table.for_each_mut(|id, endpoint| {
            for one in &mut endpoint.destinations {
                let owner = SocketOwner::Receive(ReceiveEndpointId(id), one.registration_id);
                one.own.iter_mut().for_each(|own| visit(owner, own));
            }
        });
    }

    /// Replaces a destination's socket with one that is bound for `channel`.
    pub(crate) fn rebind(
        &mut self,
        context: &mut Context,
        id: ReceiveEndpointId,
        destination: i64,
        mut channel: UdpChannel,
        mut socket: SocketToken,
    ) -> Result<(), Refusal> {
        let endpoint = self.table.get_mut(id.0).ok_or_else(|| closing(NAME))?;
        let mut all = endpoint.destinations.iter_mut();
        let old = all.find(|one| one.registration_id == destination);
        let old = old.ok_or_else(|| closing(NAME))?;
        traffic_class::apply(&mut socket, &endpoint.channel.uri)?;
        let protection = context.policy.of_destination(&endpoint.channel, &channel)?;
        let (status_id, former_id) = (endpoint.status.id, old.local_address.id);
        let bound = socket.local_address().to_string();
        let counter =
            (context.counters).moved_address("rcv-local-sockaddr", status_id, former_id, &bound)?;
        if let Some(control) = old.control.as_ref().and_then(PeerAddress::address) {
            (channel.local_data, channel.local_control) = (control, control);
        }
        let (new, seed) =
            new_destination(context, &channel, destination, socket, protection, counter);
        let old = std::mem::replace(old, new);
        // Only the socket that came with the subscription has the endpoint's channel.
        if endpoint.channel.uri == channel.uri {
            endpoint.channel = channel;
        }
        self.sockets += 1;
        self.free_destination(context, &old);
        context.to_receiver.send(ToReceiver::AddDestination {
            endpoint: id,
            destination: Box::new(seed),
        });
        Ok(())
    }
}

/// Returns the conductor's and the receiver's state for a new destination.
fn new_destination(
    context: &mut Context,
    channel: &UdpChannel,
    registration_id: i64,
    socket: SocketToken,
    protection: Option<Protection>,
    local_address: AllocatedCounter,
) -> (Destination, ReceiveDestination) {
    let port = socket.local_address().port();
    context.ports.on_bound(port);
    let explicit = channel
        .has_explicit_control()
        .then_some(channel.local_control);
    let peer =
        |address| PeerAddress::of(&channel.uri, Key::Control, Some(address), context.now_ns());
    let own = Destination {
        registration_id,
        canonical_form: channel.canonical_form.clone(),
        control: explicit.and_then(peer),
        local_address,
        port,
        own: OwnAddress::of(channel, Side::Receiver, socket.local_address()),
        is_closing: false,
    };
    let control = if channel.is_multicast() {
        Some(ReceiveControl::Group(channel.remote_control))
    } else {
        explicit.map(ReceiveControl::Explicit)
    };
    let seed = ReceiveDestination {
        registration_id,
        socket,
        control,
        is_watched: own.own.is_some() || explicit.is_some() && is_name(&channel.uri, Key::Control),
        ttl: channel.ttl,
        protection,
    };
    (own, seed)
}

fn buffer_of(socket: &SocketToken) -> i32 {
    i32::try_from(socket.granted().receive_buffer_bytes).unwrap_or(i32::MAX)
}

/// Logs a warning if a socket got a smaller receive buffer than requested, which means that the
/// host's limits should be raised.
fn note_buffer(context: &mut Context, requested: i32, granted: i32) {
    if granted < requested {
        let text =
            format!("Could not get desired SO_RCVBUF: attempted={requested}, actual={granted}");
        context.warn(&text);
    }
}

/// Checks that the initial window fits in the requested receive buffer. The granted size is not
/// used, because many hosts grant less and still work (03 §6.5).
fn check_window(add: &AddSubscription, buffer: Option<i32>) -> Result<(), Refusal> {
    let window = add.params.initial_window_length;
    let Some(buffer) = buffer.filter(|buffer| window > *buffer) else {
        return Ok(());
    };
    let text = format!(
        "Initial window greater than SO_RCVBUF for channel: rcv-wnd={window} \
         so-rcvbuf={buffer} channel={}",
        add.channel
    );
    Err(Refusal::invalid(text))
}
