//! The initialisation of a new publication's log buffer, sender settings and endpoint
//! (spec 04 §2.6, 03 §2).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use taranis_runtime::{
    io::{BlockingOp, Multicast, SocketOptions, SocketToken, net::SOCKETS_PER_AGENT},
    mem::Region,
};

use super::{
    add_publication::AddPublication,
    core::ConductorTables,
    endpoints::SendEndpoint,
    names::{PeerAddress, is_name},
    publication_counters::NewPublication,
    reply::Refusal,
    resolve::Key,
    responses::role_of,
    storage::NewLog,
    work::CommandIds,
};
use crate::{
    command::ErrorCode,
    counters::type_id,
    driver::{
        context::length,
        delegates::{
            FlowControlSettings, GroupSettings, SendEndpointId, SendEndpointSeed, SendTarget,
            SenderSettings, ToSender,
        },
        event_log::Code,
        flow::GroupFlowControl,
    },
    frame::limits::HEARTBEAT_INTERVAL_NS,
    log::{Constants, Kind, LogBuffer, Shape, layout::log_length},
    uri::{
        ChannelUri, ControlMode, FlowControl, GroupOptions, PublicationParams, ResponseCorrelation,
        UdpChannel, keys,
    },
};

impl ConductorTables {
    pub(super) fn log_to_map(&self, id: i64, params: &PublicationParams) -> NewLog {
        NewLog {
            path: self.publication_path(id),
            len: log_length(
                params.term_length.value,
                length(self.settings.file_page_size),
            ),
            is_sparse: params.is_sparse,
        }
    }

    /// Initialises a publication's log buffer, and returns it with its initial position.
    pub(super) fn init_log(
        &mut self,
        new: NewPublication<'_>,
        region: Region,
        group: bool,
    ) -> Result<(LogBuffer, i64), Refusal> {
        let position = new.add.params.position;
        let initial_term_id = position.map_or_else(|| self.rng.i32(..), |at| at.initial_term_id);
        let constants = self.log_constants(new, initial_term_id, group);
        let shape = Shape::new(constants.term_length, initial_term_id)
            .map_err(|error| Refusal::invalid(error.to_string()))?;
        let start = position.map_or(0, |at| shape.position(at.term_id, at.term_offset));
        let log = LogBuffer::create(region, constants, start)
            .map_err(|error| Refusal::invalid(error.to_string()))?;
        Ok((log, start))
    }

    fn log_constants(
        &self,
        new: NewPublication<'_>,
        initial_term_id: i32,
        group: bool,
    ) -> Constants {
        let NewPublication {
            request,
            add,
            session_id,
        } = new;
        let params = &add.params;
        let untethered = params.untethered;
        Constants {
            kind: if add.is_exclusive {
                Kind::Exclusive
            } else {
                Kind::Concurrent
            },
            registration_id: request.correlation_id,
            session_id,
            stream_id: add.stream_id,
            initial_term_id,
            mtu: params.mtu_length.value,
            term_length: params.term_length.value,
            page_size: length(self.settings.file_page_size),
            publication_window: super::publication_log::window(params) as i32,
            max_resend: params.max_resend.unwrap_or(self.settings.max_resend) as i32,
            entity_tag: params.entity_tag.unwrap_or(-1),
            response_correlation_id: match params.response_correlation {
                ResponseCorrelation::None => -1,
                ResponseCorrelation::Prototype => -2,
                ResponseCorrelation::Id(id) => id,
            },
            linger_timeout_ns: params.linger_timeout_ns,
            untethered_window_limit_timeout_ns: untethered.window_limit_ns,
            untethered_resting_timeout_ns: untethered.resting_ns,
            untethered_linger_timeout_ns: untethered
                .linger_ns
                .unwrap_or(untethered.window_limit_ns),
            group,
            is_response: params.is_response,
            sparse: params.is_sparse,
            signal_eos: params.signals_eos,
            spies_simulate_connection: params.spies_simulate_connection,
            ..Constants::default()
        }
    }

    pub(super) fn sender_settings(
        &self,
        params: &PublicationParams,
        channel: &UdpChannel,
    ) -> Result<SenderSettings, Refusal> {
        let settings = &self.settings;
        let max_resend = params.max_resend.unwrap_or(settings.max_resend) as usize;
        Ok(SenderSettings {
            role: role_of(params),
            timestamp: channel.uri.timestamp_offset(keys::CHANNEL_SND_TS_OFFSET)?,
            flow_control: self.flow_control(channel)?,
            initial_window: length(settings.rcv_initial_window_length),
            ttl: channel.ttl,
            // Signal end of stream as late as Aeron does, because its archive needs that time to
            // record the end of a replication, but before the publication stops lingering.
            end_delay_ns: HEARTBEAT_INTERVAL_NS.min(params.linger_timeout_ns / 2),
            signal_eos: params.signals_eos,
            spies_simulate_connection: params.spies_simulate_connection,
            connection_timeout_ns: settings.publication_connection_timeout.0,
            retransmit_delay_ns: settings.retransmit_unicast_delay.0,
            retransmit_linger_ns: settings.retransmit_unicast_linger.0,
            max_resend,
            retransmit_windows: retransmit_windows(channel)?,
        })
    }

    /// Returns a channel's flow control strategy. Only channels with group semantics can choose one
    /// (03 §3.1).
    fn flow_control(&self, channel: &UdpChannel) -> Result<FlowControlSettings, Refusal> {
        if !channel.has_group_semantics() {
            return Ok(FlowControlSettings::Unicast);
        }
        let group = |options: GroupOptions| GroupSettings {
            receiver_timeout_ns: options
                .receiver_timeout_ns
                .unwrap_or(self.settings.flow_control_receiver_timeout.0),
            group_min_size: options
                .group_min_size
                .unwrap_or(self.settings.flow_control_group_min_size),
        };
        let tagged = |options, tag: Option<i64>| FlowControlSettings::Tagged {
            group: group(options),
            tag: tag.unwrap_or(self.settings.flow_control_group_tag),
        };
        let none = GroupOptions::default();
        Ok(match channel.uri.flow_control()? {
            None => match self.settings.multicast_flow_control {
                GroupFlowControl::Max => FlowControlSettings::Max,
                GroupFlowControl::Min => FlowControlSettings::Min(group(none)),
                GroupFlowControl::Tagged => tagged(none, None),
            },
            Some(FlowControl::Max { .. }) => FlowControlSettings::Max,
            Some(FlowControl::Min(options)) => FlowControlSettings::Min(group(options)),
            Some(FlowControl::Tagged { group_tag, options }) => tagged(options, group_tag),
        })
    }

    /// Returns the blocking operation that binds a channel's send socket.
    pub(super) fn bind_send(&self, channel: &UdpChannel) -> Result<BlockingOp, Refusal> {
        check_sockets("sender", self.send_endpoints.len(), channel)?;
        let options = self.socket_options(&channel.uri)?;
        if channel.is_multicast() {
            return Ok(self.bind_in_group(channel, channel.remote_control, options));
        }
        let local = if channel.has_explicit_control() {
            self.with_port(channel.local_control, &self.sender_ports)?
        } else {
            channel.local_control
        };
        Ok(BlockingOp::Bind {
            local,
            options: SocketOptions {
                connect: is_connected(channel).then_some(channel.remote_data),
                ..options
            },
        })
    }

    /// Returns the blocking operation that binds a channel's receive socket. The buffer sizes come
    /// from the `endpoint` URI.
    pub(super) fn bind_receive(
        &self,
        channel: &UdpChannel,
        endpoint: &ChannelUri,
    ) -> Result<BlockingOp, Refusal> {
        let endpoints = self.receive_endpoints.values();
        let sockets = endpoints.map(|endpoint| endpoint.destinations.len()).sum();
        check_sockets("receiver", sockets, channel)?;
        let options = self.socket_options(endpoint)?;
        if channel.is_multicast() {
            return Ok(self.bind_in_group(channel, channel.remote_data, options));
        }
        Ok(BlockingOp::Bind {
            local: self.with_port(channel.remote_data, &self.receiver_ports)?,
            options,
        })
    }

    /// Returns the blocking operation that binds a socket and joins a multicast group on the
    /// channel's interface. Other group members on this machine share the port.
    fn bind_in_group(
        &self,
        channel: &UdpChannel,
        group: SocketAddr,
        options: SocketOptions,
    ) -> BlockingOp {
        let any: IpAddr = match group {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let multicast = Multicast {
            join: Some(group.ip()),
            interface: channel.local_data.ip(),
            interface_index: channel.interface_index,
            ttl: match channel.ttl {
                0 => self.settings.socket_multicast_ttl,
                ttl => ttl,
            },
        };
        BlockingOp::Bind {
            local: SocketAddr::new(any, group.port()),
            options: SocketOptions {
                reuse_address: true,
                multicast: Some(multicast),
                ..options
            },
        }
    }

    /// Returns the receive buffer size that a channel requests, in bytes, or `None` for the OS
    /// default.
    pub(super) fn asked_receive_buffer(&self, uri: &ChannelUri) -> Result<Option<i32>, Refusal> {
        let bytes = self.socket_options(uri)?.receive_buffer_bytes;
        Ok(i32::try_from(bytes).ok().filter(|bytes| *bytes > 0))
    }

    pub(super) fn socket_options(&self, uri: &ChannelUri) -> Result<SocketOptions, Refusal> {
        let size = |key, default: taranis_runtime::config::Bytes| -> Result<usize, Refusal> {
            Ok(uri
                .length(key)?
                .map_or(default.0 as usize, |bytes| bytes.max(0) as usize))
        };
        Ok(SocketOptions {
            send_buffer_bytes: size(keys::SO_SNDBUF, self.settings.socket_so_sndbuf)?,
            receive_buffer_bytes: size(keys::SO_RCVBUF, self.settings.socket_so_rcvbuf)?,
            ..SocketOptions::UNICAST
        })
    }

    /// Checks that the MTU fits in the requested send buffer, whatever the OS granted. If no size
    /// was requested, the MTU must fit in `granted` (03 §6.6).
    pub(super) fn check_mtu(
        &self,
        add: &AddPublication,
        (whose, uri): (&str, &ChannelUri),
        granted: usize,
    ) -> Result<(), Refusal> {
        let (whose, buffer) = match self.socket_options(uri)?.send_buffer_bytes {
            0 => ("os default", granted),
            request if uri.contains(keys::SO_SNDBUF) => (whose, request),
            request => ("context", request),
        };
        let mtu = add.params.mtu_length.value;
        if usize::try_from(mtu).is_ok_and(|mtu| mtu > buffer) {
            let text =
                format!("MTU greater than SO_SNDBUF for {whose}: mtu={mtu} so-sndbuf={buffer}");
            return Err(Refusal::invalid(text));
        }
        Ok(())
    }

    /// Checks that a channel's socket buffer sizes match those of the endpoint that it would share
    /// (03 §6.5.4). If `is_open` is set, a size that the channel omits always matches.
    pub(super) fn confirm_buffers(
        &self,
        existing: &ChannelUri,
        requested: &ChannelUri,
        is_open: bool,
    ) -> Result<(), Refusal> {
        let (old, new) = (
            self.socket_options(existing)?,
            self.socket_options(requested)?,
        );
        let sizes = [
            (
                keys::SO_RCVBUF,
                old.receive_buffer_bytes,
                new.receive_buffer_bytes,
            ),
            (
                keys::SO_SNDBUF,
                old.send_buffer_bytes,
                new.send_buffer_bytes,
            ),
        ];
        for (key, old, new) in sizes {
            if old == new || (is_open && !requested.contains(key)) {
                continue;
            }
            let old = match old {
                0 => "OS default".to_owned(),
                bytes => bytes.to_string(),
            };
            return Err(Refusal::invalid(format!(
                "{key}={new} does not match existing value of {old}: existingChannel={existing} channel={requested}"
            )));
        }
        Ok(())
    }

    pub(super) fn create_send_endpoint(
        &mut self,
        request: CommandIds,
        add: &AddPublication,
        channel: UdpChannel,
        socket: SocketToken,
    ) -> Result<SendEndpointId, Refusal> {
        let id = SendEndpointId(self.endpoint_id());
        let (uri, asked_id) = (&add.channel, request.correlation_id);
        let port = socket.local_address().port();
        let bound = socket.local_address().to_string();
        let mut batch = self.counters.batch(self.now.epoch_ms());
        let status = batch.add(|counters, now_ms| {
            let kind = (type_id::SEND_CHANNEL_STATUS, "snd-channel");
            counters.channel(now_ms, kind, uri, &bound, asked_id)
        })?;
        let local_address = batch.add(|counters, now_ms| {
            let name = "snd-local-sockaddr";
            counters.local_address(now_ms, name, status.id, &bound, asked_id)
        })?;
        let send_buffer = socket.granted().send_buffer_bytes;
        let target = match channel.control_mode {
            Some(ControlMode::Manual) => SendTarget::Manual,
            Some(ControlMode::Dynamic) => SendTarget::Dynamic,
            Some(ControlMode::Response) | None => SendTarget::One {
                address: channel.remote_data,
                connected: is_connected(&channel),
            },
        };
        // Only a single unicast address is tracked for re-resolution. A multicast socket has
        // already joined its group, and a response channel replies to whoever asks.
        let follows = matches!(target, SendTarget::One { .. })
            && !channel.is_multicast()
            && !channel.uri.has_control_mode_response();
        let place = follows.then(|| {
            let address = Some(channel.remote_data);
            PeerAddress::of(&channel.uri, Key::Endpoint, address, self.now.mono_ns)
        });
        let destination_count = match target {
            SendTarget::One { .. } => None,
            SendTarget::Manual | SendTarget::Dynamic => {
                let counter = batch.add(|counters, now_ms| {
                    let kind = (type_id::MDC_DESTINATIONS, "mdc-num-dest");
                    counters.channel(now_ms, kind, uri, "", asked_id)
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
        };
        self.to_sender.send(ToSender::AddEndpoint(Box::new(seed)));
        let endpoint = SendEndpoint {
            channel,
            status,
            local_address,
            port,
            destination_count,
            target: place.flatten(),
            destinations: Vec::new(),
            send_buffer,
            users: 0,
            is_closing: false,
            last_counters: Vec::new(),
        };
        self.note(Code::SendChannelCreation, uri);
        self.send_endpoints.insert(id.0, endpoint);
        Ok(id)
    }
}

/// Returns whether a channel's send socket is connected to its endpoint address.
///
/// The socket stays unconnected in three cases. A hostname may resolve to a new address, and a
/// connected socket would keep its old source address. A socket connected to a group receives
/// nothing from the members. Responses go to whichever receiver requests them.
fn is_connected(channel: &UdpChannel) -> bool {
    let is_one = channel.has_explicit_endpoint() && !channel.has_group_semantics();
    is_one && !channel.uri.has_control_mode_response() && !is_name(&channel.uri, Key::Endpoint)
}

/// Rejects a new socket if the agent already has the maximum number. Sockets that are closing
/// count, because the agent still holds them.
fn check_sockets(agent: &str, count: usize, channel: &UdpChannel) -> Result<(), Refusal> {
    let limit = usize::from(SOCKETS_PER_AGENT);
    if count < limit {
        return Ok(());
    }
    let text = format!(
        "the {agent} has {count} sockets, and the maximum is {limit}: channel={}",
        channel.uri
    );
    Err(Refusal::new(ErrorCode::GenericError, text))
}

/// Returns the retransmission limit in receiver windows, if a group channel sets one (03 §3.4).
fn retransmit_windows(channel: &UdpChannel) -> Result<Option<u32>, Refusal> {
    if !channel.has_group_semantics() {
        return Ok(None);
    }
    let flow_control = channel.uri.flow_control()?;
    Ok(flow_control.and_then(FlowControl::retransmit_window_multiple))
}
