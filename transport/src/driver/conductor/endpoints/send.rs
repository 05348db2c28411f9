//! The conductor's state for send endpoints. It tracks which publications share a socket, closes
//! the socket when none uses it, and manages manual destinations (spec 03 §2.11, §6.5, 04 §2.8).

use std::net::{IpAddr, SocketAddr};

use taranis_runtime::{
    idmap::IdMap,
    io::{BlockingOp, Outcome, SocketOptions, SocketToken},
};

use super::{
    ChannelIndex, check_destinations, closing, ports::Side, protection::Policy, sockets,
    traffic_class,
};
use crate::{
    counters::{CHANNEL_CLOSING, type_id},
    driver::{
        conductor::{
            commands::{add_publication::AddPublication, reply::Refusal, work::CommandIds},
            context::Context,
            counters::AllocatedCounter,
            names::{
                own_address::OwnAddress,
                peer_address::{PeerAddress, PeerOwner, is_name},
                rebinding::SocketOwner,
                resolve::Key,
            },
            streams::responses::check_sharing,
        },
        delegates::{SendEndpointId, SendEndpointSeed, SendTarget, ToSender},
        event_log::Code,
    },
    uri::{ControlMode, UdpChannel, keys},
};

/// The name of a send endpoint in error messages.
const NAME: &str = "send_channel_endpoint";

/// The driver's send endpoints.
#[derive(Debug, Default)]
pub(crate) struct SendEndpoints {
    table: IdMap<SendEndpoint>,
    index: ChannelIndex,
    last_id: i64,
}

/// The conductor's state for a send endpoint.
#[derive(Debug)]
struct SendEndpoint {
    channel: UdpChannel,
    status: AllocatedCounter,
    local_address: AllocatedCounter,
    /// The local port of the endpoint's socket.
    port: u16,
    own: Option<Box<OwnAddress>>,
    destination_count: Option<AllocatedCounter>,
    /// The single remote address of a unicast endpoint, tracked for re-resolution.
    target: Option<PeerAddress>,
    /// The destinations that clients have added, with `control-mode=manual`.
    destinations: Vec<SendDestination>,
    /// The send buffer size that the OS granted to the socket, in bytes.
    send_buffer: usize,
    /// The number of publications that use the endpoint, including pending ones.
    users: usize,
    is_closing: bool,
    /// The counters of the endpoint's last publication. They are freed only when the socket is
    /// closed, so a client that sees them disappear can add the channel again immediately.
    last_counters: Vec<i32>,
}

/// A manually added destination of a send endpoint.
#[derive(Debug)]
struct SendDestination {
    registration_id: i64,
    place: PeerAddress,
}

/// The channel of a new endpoint, and the source address of the route to its hostname, once
/// that is known.
#[derive(Debug)]
pub(crate) struct SendRoute {
    pub(crate) channel: UdpChannel,
    pub(crate) source: Option<IpAddr>,
}

impl SendEndpoints {
    /// Returns the existing endpoint that `channel` refers to, if any. `addresses` are those that
    /// the channel's hostname has now.
    ///
    /// An endpoint whose receiver answers at a former address of that name is not shared, unless a
    /// tag or a fixed port requires it. A silent endpoint is, because re-resolution corrects it.
    pub(crate) fn find(
        &self,
        channel: &UdpChannel,
        addresses: &[IpAddr],
        policy: &Policy,
    ) -> Result<Option<SendEndpointId>, Refusal> {
        let is_free = channel.tag.is_none() && channel.local_control.port() == 0;
        let is_current = |ip| ip == channel.remote_data.ip() || addresses.contains(&ip);
        let endpoint = |id| {
            let one = self.table.get(id)?;
            let is_stale = is_free
                && one
                    .target
                    .as_ref()
                    .is_some_and(|it| it.is_stale(is_current));
            let is_shared = !is_stale && !policy.separates(&one.channel, channel);
            is_shared.then_some((&one.channel, one.is_closing))
        };
        Ok(self
            .index
            .find_open(channel, NAME, endpoint)?
            .map(SendEndpointId))
    }

    pub(crate) fn channel(&self, id: SendEndpointId) -> Result<&UdpChannel, Refusal> {
        let endpoint = self.table.get(id.0).ok_or_else(|| closing(NAME))?;
        Ok(&endpoint.channel)
    }

    /// Returns the id of an endpoint's status counter, or -1.
    pub(crate) fn status_id(&self, id: SendEndpointId) -> i32 {
        self.table.get(id.0).map_or(-1, |one| one.status.id)
    }

    /// Returns whether `channel` refers to an endpoint, by tag or else by canonical form. A channel
    /// whose tag conflicts with the endpoint does not match.
    pub(crate) fn is_meant_by(&self, id: SendEndpointId, channel: &UdpChannel) -> bool {
        self.channel(id).is_ok_and(|own| {
            let is_tagged = channel.matches_tag(own);
            is_tagged.is_ok_and(|is_tagged| is_tagged || channel.shares_endpoint_with(own))
        })
    }

    /// Checks that a new publication may share an existing endpoint.
    pub(crate) fn confirm(
        &self,
        context: &Context,
        id: SendEndpointId,
        add: &AddPublication,
        channel: &UdpChannel,
    ) -> Result<(), Refusal> {
        let Some(existing) = self.table.get(id.0) else {
            return Ok(());
        };
        let (settings, uri) = (&context.settings, &existing.channel.uri);
        context.policy.confirm(&existing.channel, channel)?;
        check_sharing(&existing.channel, add)?;
        sockets::confirm_timestamp(keys::CHANNEL_SND_TS_OFFSET, uri, &channel.uri)?;
        sockets::confirm_buffers(settings, uri, &channel.uri, true)?;
        traffic_class::confirm(uri, &channel.uri)?;
        let mtu = add.params.mtu_length.value;
        context.policy.check_mtu(&existing.channel, mtu)?;
        sockets::check_mtu(settings, mtu, "endpoint", uri, existing.send_buffer)
    }

    /// Returns the blocking operation that binds a channel's send socket.
    pub(crate) fn bind(
        &self,
        context: &mut Context,
        channel: &UdpChannel,
    ) -> Result<BlockingOp, Refusal> {
        sockets::check_sockets("sender", self.table.len(), channel)?;
        let options = sockets::socket_options(&context.settings, &channel.uri)?;
        let local = context.confinement.of_sender(channel)?;
        if channel.is_multicast() {
            let group = channel.remote_control;
            return Ok(sockets::bind_in_group(
                &context.settings,
                channel,
                group,
                options,
            ));
        }
        let local = if channel.has_explicit_control() {
            context.ports.assign(local, Side::Sender)?
        } else {
            local
        };
        Ok(BlockingOp::Bind {
            local,
            options: SocketOptions {
                connect: is_connected(channel).then_some(channel.remote_data),
                ..options
            },
        })
    }

    /// Creates an endpoint with the socket that [`Self::bind`] asked for. `source` is the address
    /// to report instead of the socket's wildcard address.
    pub(crate) fn create(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        add: &AddPublication,
        SendRoute { channel, source }: SendRoute,
        outcome: Outcome,
    ) -> Result<SendEndpointId, Refusal> {
        let what = format!("bind: uri={}", add.channel);
        let mut socket = sockets::bound(&context.settings, outcome, &what)?;
        configure(&mut socket, &channel)?;
        let own = OwnAddress::of(&channel, Side::Sender, socket.local_address());
        let (mtu, send_buffer) = (
            add.params.mtu_length.value,
            socket.granted().send_buffer_bytes,
        );
        sockets::check_mtu(&context.settings, mtu, "channel", &channel.uri, send_buffer)?;
        let protection = context.policy.of_endpoint(&channel)?;
        self.last_id += 1;
        let id = SendEndpointId(self.last_id);
        let (uri, registration_id) = (&add.channel, request.correlation_id);
        let (any, port) = (socket.local_address().ip(), socket.local_address().port());
        let bound = SocketAddr::new(source.unwrap_or(any), port).to_string();
        let mut batch = context.counters.batch();
        let status = batch.add(|counters| {
            counters.channel(
                type_id::SEND_CHANNEL_STATUS,
                "snd-channel",
                uri,
                &bound,
                registration_id,
            )
        })?;
        let local_address = batch.add(|counters| {
            let name = "snd-local-sockaddr";
            counters.local_address(name, status.id, &bound, registration_id)
        })?;
        let target = target_of(&channel);
        // Only a single unicast address is tracked for re-resolution. A multicast socket has
        // already joined its group, and a response channel replies to whoever asks.
        let follows = matches!(target, SendTarget::One { .. })
            && !channel.is_multicast()
            && !channel.uri.has_control_mode_response();
        let place = follows.then(|| {
            let address = Some(channel.remote_data);
            PeerAddress::of(&channel.uri, Key::Endpoint, address, context.now.mono_ns)
        });
        let destination_count = match target {
            SendTarget::One { .. } => None,
            SendTarget::Manual | SendTarget::Dynamic => {
                let counter = batch.add(|counters| {
                    counters.channel(
                        type_id::MDC_DESTINATIONS,
                        "mdc-num-dest",
                        uri,
                        "",
                        registration_id,
                    )
                })?;
                counter.word.store_release(0);
                Some(counter)
            }
        };
        batch.keep();
        let seed = SendEndpointSeed {
            id,
            target,
            group: channel.has_group_semantics(),
            destination_count: destination_count
                .as_ref()
                .map(|counter| counter.word.clone()),
            socket,
            protection,
        };
        context
            .to_sender
            .send(ToSender::AddEndpoint(Box::new(seed)));
        let endpoint = SendEndpoint {
            channel,
            status,
            local_address,
            port,
            own,
            destination_count,
            target: place.flatten(),
            destinations: Vec::new(),
            send_buffer,
            users: 0,
            is_closing: false,
            last_counters: Vec::new(),
        };
        context.note(Code::SendChannelCreation, uri);
        context.ports.on_bound(port);
        self.index.insert(id.0, &endpoint.channel);
        self.table.insert(id.0, endpoint);
        Ok(id)
    }

    /// Counts a publication that uses an endpoint.
    pub(crate) fn hold(&mut self, id: SendEndpointId) {
        if let Some(endpoint) = self.table.get_mut(id.0) {
            endpoint.users += 1;
        }
    }

    /// Releases one publication's use of an endpoint, and closes the endpoint after the last one.
    /// The publication's counters are freed now, or with the endpoint if that is closing.
    pub(crate) fn release(
        &mut self,
        context: &mut Context,
        id: SendEndpointId,
        counter_ids: &[i32],
    ) {
        if let Some(endpoint) = self.table.get_mut(id.0) {
            endpoint.users = endpoint.users.saturating_sub(1);
            if endpoint.users == 0 && !endpoint.is_closing {
                endpoint.is_closing = true;
                endpoint.status.word.store_release(CHANNEL_CLOSING);
                context.to_sender.send(ToSender::RemoveEndpoint(id));
            }
            if endpoint.is_closing {
                endpoint.last_counters.extend(counter_ids);
                return;
            }
        }
        for counter_id in counter_ids {
            context.free_counter(*counter_id);
        }
    }

    /// Frees an endpoint after the sender has closed its socket.
    pub(crate) fn on_closed(&mut self, context: &mut Context, id: SendEndpointId) {
        let Some(endpoint) = self.table.remove(id.0) else {
            return;
        };
        self.index.remove(id.0, &endpoint.channel);
        context.ports.on_closed(endpoint.port);
        context.note(Code::SendChannelClose, &endpoint.channel.uri);
        for counter_id in endpoint.last_counters {
            context.free_counter(counter_id);
        }
        context.free_counter(endpoint.local_address.id);
        context.free_counter(endpoint.status.id);
        if let Some(count) = endpoint.destination_count {
            context.free_counter(count.id);
        }
    }

    /// Checks that clients may add and remove the destinations of a publication's endpoint.
    pub(crate) fn check_manual(
        &self,
        id: SendEndpointId,
        publication_id: i64,
    ) -> Result<(), Refusal> {
        let open = self.table.get(id.0).filter(|one| !one.is_closing);
        if open.ok_or_else(|| closing(NAME))?.channel.control_mode == Some(ControlMode::Manual) {
            return Ok(());
        }
        Err(Refusal::invalid(format!(
            "channel does not allow manual control of destinations: \
             publication_registration_id={publication_id}"
        )))
    }

    /// Adds a destination. `address` is `None` if its hostname could not be resolved yet.
    pub(crate) fn add_destination(
        &mut self,
        context: &mut Context,
        endpoint: SendEndpointId,
        registration_id: i64,
        channel: &UdpChannel,
        address: Option<SocketAddr>,
    ) -> Result<(), Refusal> {
        let existing = self
            .table
            .get_mut(endpoint.0)
            .ok_or_else(|| closing(NAME))?;
        let now_ns = context.now_ns();
        check_destinations(existing.destinations.len(), &existing.channel)?;
        context
            .policy
            .check_send_destination(&existing.channel, channel)?;
        if let Some(address) = address {
            context.confinement.check(address.ip(), channel)?;
        }
        let Some(place) = PeerAddress::of(&channel.uri, Key::Endpoint, address, now_ns) else {
            let text = format!("a destination needs an endpoint: channel={}", channel.uri);
            return Err(Refusal::invalid(text));
        };
        let is_named = place.host().is_some();
        existing.destinations.push(SendDestination {
            registration_id,
            place,
        });
        context.to_sender.send(ToSender::AddDestination {
            endpoint,
            registration_id,
            address,
            is_named,
        });
        Ok(())
    }

    /// Removes the destinations whose registration id and address match, and returns their number.
    pub(crate) fn remove_destinations(
        &mut self,
        context: &mut Context,
        endpoint: SendEndpointId,
        is_it: impl Fn(i64, &PeerAddress) -> bool,
    ) -> usize {
        let Some(existing) = self.table.get_mut(endpoint.0) else {
            return 0;
        };
        let gone = existing
            .destinations
            .extract_if(.., |one| is_it(one.registration_id, &one.place));
        let registration_ids: Box<[_]> = gone.map(|one| one.registration_id).collect();
        let count = registration_ids.len();
        if count > 0 {
            context.to_sender.send(ToSender::RemoveDestinations {
                endpoint,
                registration_ids,
            });
        }
        count
    }

    /// Returns the address of a destination, or of the endpoint's single target.
    pub(crate) fn peer(
        &mut self,
        id: SendEndpointId,
        destination: Option<i64>,
    ) -> Option<&mut PeerAddress> {
        let endpoint = self.table.get_mut(id.0)?;
        let Some(destination) = destination else {
            return endpoint.target.as_mut();
        };
        let mut all = endpoint.destinations.iter_mut();
        Some(&mut all.find(|one| one.registration_id == destination)?.place)
    }

    pub(crate) fn each_peer(&mut self, visit: &mut dyn FnMut(PeerOwner, &mut PeerAddress)) {
        self.table.for_each_mut(|id, endpoint| {
            let id = SendEndpointId(id);
            if let Some(place) = &mut endpoint.target {
                visit(PeerOwner::Send(id, None), place);
            }
            for one in &mut endpoint.destinations {
                visit(
                    PeerOwner::Send(id, Some(one.registration_id)),
                    &mut one.place,
                );
            }
        });
    }

    /// Sends the data of a destination, or of the endpoint's single target, to a new address.
    pub(crate) fn redirect(
        &mut self,
        context: &mut Context,
        endpoint: SendEndpointId,
        destination: Option<i64>,
        address: SocketAddr,
    ) {
        if let Some(moved) = self.table.get_mut(endpoint.0)
            && destination.is_none()
        {
            // A later channel that refers to the endpoint by tag is compared with the new address.
            moved.channel.remote_data = address;
            moved.channel.remote_control = address;
        }
        context.to_sender.send(ToSender::Redirect {
            endpoint,
            destination,
            address,
        });
    }

    /// Returns the derived local address of an endpoint that is not closing.
    pub(crate) fn own(&mut self, id: SendEndpointId) -> Option<&mut OwnAddress> {
        let endpoint = self.table.get_mut(id.0).filter(|one| !one.is_closing)?;
        endpoint.own.as_deref_mut()
    }

    pub(crate) fn each_own(&mut self, visit: &mut dyn FnMut(SocketOwner, &mut OwnAddress)) {
        self.table.for_each_mut(|id, endpoint| {
            if let Some(own) = &mut endpoint.own {
                visit(SocketOwner::Send(SendEndpointId(id)), own);
            }
        });
    }

    /// Replaces an endpoint's socket with one that has the local addresses of `moved`.
    pub(crate) fn rebind(
        &mut self,
        context: &mut Context,
        id: SendEndpointId,
        moved: &UdpChannel,
        mut socket: SocketToken,
    ) -> Result<(), Refusal> {
        let endpoint = self.table.get_mut(id.0).ok_or_else(|| closing(NAME))?;
        let (channel, bound) = (&mut endpoint.channel, socket.local_address());
        configure(&mut socket, channel)?;
        let protection = context.policy.of_endpoint(channel)?;
        let (status_id, former_id) = (endpoint.status.id, endpoint.local_address.id);
        endpoint.local_address = (context.counters).moved_address(
            "snd-local-sockaddr",
            status_id,
            former_id,
            &bound.to_string(),
        )?;
        context.free_counter(former_id);
        context.ports.on_closed(endpoint.port);
        context.ports.on_bound(bound.port());
        (channel.local_data, channel.local_control) = (moved.local_data, moved.local_control);
        (endpoint.port, endpoint.own) = (bound.port(), OwnAddress::of(moved, Side::Sender, bound));
        let seed = SendEndpointSeed {
            id,
            target: target_of(channel),
            group: channel.has_group_semantics(),
            destination_count: None,
            socket,
            protection,
        };
        (context.to_sender).send(ToSender::AddEndpoint(Box::new(seed)));
        Ok(())
    }
}

fn configure(socket: &mut SocketToken, channel: &UdpChannel) -> Result<(), Refusal> {
    traffic_class::apply(socket, &channel.uri)?;
    let follows_name = matches!(channel.uri.bool(keys::FOLLOW_NAME), Ok(Some(true)));
    if is_connected(channel) || has_one_peer(channel) && follows_name {
        // Refusals only shorten a wait, so the endpoint works without them.
        let _ = socket.report_refusals();
    }
    Ok(())
}

fn target_of(channel: &UdpChannel) -> SendTarget {
    match channel.control_mode {
        Some(ControlMode::Manual) => SendTarget::Manual,
        Some(ControlMode::Dynamic) => SendTarget::Dynamic,
        Some(ControlMode::Response) | None => SendTarget::One {
            address: channel.remote_data,
            connected: is_connected(channel),
        },
    }
}

/// Returns whether a channel's send socket is connected to its endpoint address.
///
/// The socket stays unconnected in three cases. A hostname may resolve to a new address, and a
/// connected socket would keep its old source address. A socket connected to a group receives
/// nothing from the members. Responses go to whichever receiver requests them.
fn is_connected(channel: &UdpChannel) -> bool {
    has_one_peer(channel) && !is_name(&channel.uri, Key::Endpoint)
}

fn has_one_peer(channel: &UdpChannel) -> bool {
    let is_one = channel.has_explicit_endpoint() && !channel.has_group_semantics();
    is_one && !channel.uri.has_control_mode_response()
}

/// Returns the blocking operation that finds the source address of a channel to a hostname, unless
/// the channel names that address. It connects a temporary socket, which sends nothing.
pub(crate) fn find_source(channel: &UdpChannel) -> Option<BlockingOp> {
    let local = SocketAddr::new(channel.local_control.ip(), 0);
    let options = SocketOptions {
        connect: Some(channel.remote_data),
        ..SocketOptions::UNICAST
    };
    let is_unknown = local.ip().is_unspecified() && has_one_peer(channel) && !is_connected(channel);
    is_unknown.then_some(BlockingOp::Bind { local, options })
}
