//! The handling of commands that add a subscription (spec 04 §2.9).
//!
//! An IPC subscription is added immediately, a spy once its hostnames are resolved, and a network
//! subscription once its socket is bound.

use taranis_runtime::io::{Outcome, SocketToken};

use super::{
    core::ConductorTables,
    endpoints::{Destination, ReceiveEndpoint},
    names::{PeerAddress, is_name},
    reply::Refusal,
    resolve::{Key, Purpose},
    responses::Handshake,
    subscriptions::{Subscription, SubscriptionKind},
    traffic_class,
    work::{CommandIds, CommandStep, Progress, unexpected},
};
use crate::{
    command::ErrorCode,
    counters::type_id,
    driver::{
        delegates::{
            ReceiveControl, ReceiveDestination, ReceiveEndpointId, ReceiveEndpointSeed, ToReceiver,
        },
        event_log::Code,
        timestamps::ReceiveStamps,
    },
    uri::{
        ChannelUri, ControlMode, SubscriptionParams, TimestampOffset, UdpChannel,
        check_subscription, keys,
    },
};

/// The validated arguments of a command that adds a subscription.
#[derive(Debug)]
pub(crate) struct AddSubscription {
    pub(crate) client_id: i64,
    pub(crate) registration_id: i64,
    pub(crate) stream_id: i32,
    pub(crate) params: SubscriptionParams,
    /// The channel URI as the client sent it.
    pub(crate) channel: String,
}

/// A new network subscription whose socket is being bound.
#[derive(Debug)]
pub(crate) struct OpenReceive {
    add: AddSubscription,
    channel: UdpChannel,
}

impl AddSubscription {
    pub(super) fn into_subscription(self, kind: SubscriptionKind) -> Subscription {
        Subscription {
            registration_id: self.registration_id,
            client_id: self.client_id,
            stream_id: self.stream_id,
            session_id: self.params.session_id,
            channel: self.channel,
            params: self.params,
            kind,
            handshake: self.params.is_response.then_some(Handshake::Pending),
            lacks_link: false,
        }
    }
}

impl ConductorTables {
    pub(super) fn add_subscription(
        &mut self,
        request: CommandIds,
        (stream_id, channel): (i32, &str),
    ) -> Result<Progress, Refusal> {
        let uri = self.read_channel(channel)?;
        let params = SubscriptionParams::evaluate(&uri, &self.settings.subscription_defaults())?;
        let add = AddSubscription {
            client_id: request.client_id,
            registration_id: request.correlation_id,
            stream_id,
            params,
            channel: channel.to_owned(),
        };
        if uri.is_ipc() && uri.is_spy() {
            let text = format!("a spy requires a UDP channel, not IPC: channel={channel}");
            return Err(Refusal::new(ErrorCode::InvalidChannel, text));
        }
        if uri.is_ipc() {
            self.register_subscription(add.into_subscription(SubscriptionKind::Ipc))?;
            return Ok(Progress::Done);
        }
        let purpose = if uri.is_spy() {
            Purpose::AddSpy(add)
        } else {
            Purpose::AddSubscription(add)
        };
        self.with_channel(request, &uri, purpose)
    }

    pub(super) fn add_spy(
        &mut self,
        add: AddSubscription,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        let kind = SubscriptionKind::Spy(Box::new(channel));
        self.register_subscription(add.into_subscription(kind))?;
        Ok(Progress::Done)
    }

    pub(super) fn add_network_subscription(
        &mut self,
        request: CommandIds,
        add: AddSubscription,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        check_subscription(&channel)?;
        check_supported(&channel.uri)?;
        if let Some(endpoint) = self.find_receive_endpoint(&channel)? {
            self.check_options(endpoint, &add)?;
            if let Some(existing) = self.receive_endpoints.get(endpoint.0) {
                for key in [keys::MEDIA_RCV_TS_OFFSET, keys::CHANNEL_RCV_TS_OFFSET] {
                    confirm_timestamp(key, &existing.channel.uri, &channel.uri)?;
                }
                let has_one_socket = existing.destinations.len() == 1;
                if has_one_socket && channel.control_mode != Some(ControlMode::Manual) {
                    self.confirm_buffers(&existing.channel.uri, &channel.uri, false)?;
                }
                traffic_class::confirm(&existing.channel.uri, &channel.uri)?;
                check_window(&add, existing.receive_buffer)?;
            }
            self.register_subscription(add.into_subscription(SubscriptionKind::Network(endpoint)))?;
            return Ok(Progress::Done);
        }
        if channel.control_mode == Some(ControlMode::Manual) && !channel.has_explicit_endpoint() {
            let endpoint = self.create_receive_endpoint(request, &add, channel, None)?;
            self.register_subscription(add.into_subscription(SubscriptionKind::Network(endpoint)))?;
            return Ok(Progress::Done);
        }
        let blocking_op = self.bind_receive(&channel, &channel.uri)?;
        Ok(Progress::Waits(
            CommandStep::OpenReceive(Box::new(OpenReceive { add, channel })),
            blocking_op,
        ))
    }

    pub(super) fn on_receive_socket(
        &mut self,
        request: CommandIds,
        step: OpenReceive,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let OpenReceive { add, channel } = step;
        let mut socket = match outcome {
            Outcome::Socket(socket) => socket.offloaded(self.settings.socket_offload),
            other => return Err(unexpected(&format!("bind: uri = {}", add.channel), &other)),
        };
        traffic_class::apply(&mut socket, &channel.uri)?;
        let endpoint = self.create_receive_endpoint(request, &add, channel, Some(socket))?;
        self.register_subscription(add.into_subscription(SubscriptionKind::Network(endpoint)))?;
        Ok(Progress::Done)
    }

    fn create_receive_endpoint(
        &mut self,
        request: CommandIds,
        add: &AddSubscription,
        channel: UdpChannel,
        socket: Option<SocketToken>,
    ) -> Result<ReceiveEndpointId, Refusal> {
        let id = ReceiveEndpointId(self.endpoint_id());
        let own_tag = self.settings.receiver_group_tag;
        let group_tag = channel.uri.group_tag()?.or(own_tag);
        let stamps = ReceiveStamps::of(&channel.uri)?;
        let granted = socket.as_ref().map(buffer_of);
        let buffer = self.asked_receive_buffer(&channel.uri)?.or(granted);
        check_window(add, buffer)?;
        if let (Some(request), Some(granted)) = (buffer, granted) {
            self.reply
                .note_buffer(self.now.epoch_ms(), request, granted);
        }
        let (uri, asked_id) = (&add.channel, request.correlation_id);
        let bound = socket
            .as_ref()
            .map_or_else(String::new, |socket| socket.local_address().to_string());
        let mut batch = self.counters.batch(self.now.epoch_ms());
        let status = batch.add(|counters, now_ms| {
            let kind = (type_id::RECEIVE_CHANNEL_STATUS, "rcv-channel");
            counters.channel(now_ms, kind, uri, &bound, asked_id)
        })?;
        let opened = match socket {
            Some(socket) => {
                let address = batch.add(|counters, now_ms| {
                    let name = "rcv-local-sockaddr";
                    counters.local_address(now_ms, name, status.id, &bound, asked_id)
                })?;
                Some((socket, address))
            }
            None => None,
        };
        batch.keep();
        let mut endpoint = ReceiveEndpoint::new(channel, status, buffer);
        let destination = opened.map(|(socket, local_address)| {
            endpoint.destinations.push(Destination {
                registration_id: asked_id,
                canonical_form: endpoint.channel.canonical_form.clone(),
                control: control_of(&endpoint.channel, self.now.mono_ns),
                local_address,
                port: socket.local_address().port(),
                is_closing: false,
            });
            new_destination(&endpoint.channel, asked_id, socket)
        });
        let receiver_id = self.next_receiver_id;
        self.next_receiver_id = self.next_receiver_id.wrapping_add(1);
        let seed = ReceiveEndpointSeed {
            id,
            receiver_id,
            group_tag,
            stamps,
            destination,
        };
        self.note(Code::ReceiveChannelCreation, uri);
        self.receive_endpoints.insert(id.0, endpoint);
        self.to_receiver
            .send(ToReceiver::AddEndpoint(Box::new(seed)));
        Ok(id)
    }

    /// Checks that a new subscription's options match those of existing subscriptions to the same
    /// stream and endpoint (03 §6.5.4).
    fn check_options(
        &self,
        endpoint: ReceiveEndpointId,
        add: &AddSubscription,
    ) -> Result<(), Refusal> {
        let mut of_stream = self.subscriptions.iter().filter(|one| {
            matches!(one.kind, SubscriptionKind::Network(id) if id == endpoint)
                && one.stream_id == add.stream_id
                && one.session_id == add.params.session_id
        });
        let Some(existing) = of_stream.next() else {
            return Ok(());
        };
        let conflict = |key: &str, value: bool| {
            let text = format!(
                "option conflicts with existing subscription: {key}={value} existingChannel={} channel={}",
                existing.channel, add.channel
            );
            Err(Refusal::invalid(text))
        };
        if existing.params.is_reliable != add.params.is_reliable {
            return conflict("reliable", add.params.is_reliable);
        }
        if existing.params.is_rejoin != add.params.is_rejoin {
            return conflict("rejoin", add.params.is_rejoin);
        }
        if existing.params.is_response != add.params.is_response
            && existing.handshake != Some(Handshake::Complete)
        {
            return conflict("isResponse", add.params.is_response);
        }
        Ok(())
    }
}

/// Returns the channel's explicit control address, to which the receiver announces itself.
pub(super) fn control_of(channel: &UdpChannel, now_ns: i64) -> Option<PeerAddress> {
    let address = channel
        .has_explicit_control()
        .then_some(channel.local_control)?;
    PeerAddress::of(&channel.uri, Key::Control, Some(address), now_ns)
}

pub(super) fn new_destination(
    channel: &UdpChannel,
    registration_id: i64,
    socket: SocketToken,
) -> ReceiveDestination {
    let control = if channel.is_multicast() {
        Some(ReceiveControl::Group(channel.remote_control))
    } else if channel.has_explicit_control() {
        Some(ReceiveControl::Explicit(channel.local_control))
    } else {
        None
    };
    ReceiveDestination {
        registration_id,
        socket,
        control,
        is_named: channel.has_explicit_control() && is_name(&channel.uri, Key::Control),
        ttl: channel.ttl,
    }
}

/// Validates the channel parameters that only images use, so that an invalid value fails the
/// command rather than a later image.
pub(super) fn check_supported(uri: &ChannelUri) -> Result<(), Refusal> {
    uri.nak_delay_ns()?;
    uri.congestion_control()?;
    Ok(())
}

/// Checks that a channel has the same timestamp offset as the endpoint that it would share
/// (04 §1.4). As in Aeron, the message says "subscription" even for a publication.
pub(super) fn confirm_timestamp(
    key: &'static str,
    existing: &ChannelUri,
    requested: &ChannelUri,
) -> Result<(), Refusal> {
    let offset = requested.timestamp_offset(key)?;
    if offset == existing.timestamp_offset(key)? {
        return Ok(());
    }
    let value = match offset {
        None => "-1 (not specified)".to_owned(),
        Some(TimestampOffset::Reserved) => "-8 (reserved)".to_owned(),
        Some(TimestampOffset::Payload(offset)) => offset.to_string(),
    };
    Err(Refusal::invalid(format!(
        "option conflicts with existing subscription: {key}={value} existingChannel={existing} channel={requested}"
    )))
}

pub(super) fn buffer_of(socket: &SocketToken) -> i32 {
    i32::try_from(socket.granted().receive_buffer_bytes).unwrap_or(i32::MAX)
}

/// Checks that the initial window fits in the requested receive buffer. The granted size is not
/// used, because many hosts grant less and still work (03 §6.5).
fn check_window(add: &AddSubscription, buffer: Option<i32>) -> Result<(), Refusal> {
    let window = add.params.initial_window_length;
    let Some(buffer) = buffer.filter(|buffer| window > *buffer) else {
        return Ok(());
    };
    let text = format!(
        "Initial window greater than SO_RCVBUF for channel: rcv-wnd={window} so-rcvbuf={buffer} channel={}",
        add.channel
    );
    Err(Refusal::invalid(text))
}
