//! The options of a channel's sockets, and the checks that a channel may share an existing socket
//! (spec 03 §6.5, §6.6).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use taranis_runtime::{
    config::Bytes,
    io::{BlockingOp, Multicast, Outcome, SocketOptions, SocketToken, net::SOCKETS_PER_AGENT},
};

use crate::{
    driver::{
        conductor::commands::{reply::Refusal, work::unexpected},
        context::DriverSettings,
    },
    uri::{ChannelUri, TimestampOffset, UdpChannel, keys},
};

/// Returns the blocking operation that binds a socket and joins a multicast group on the
/// channel's interface. Other group members on this machine share the port.
pub(super) fn bind_in_group(
    settings: &DriverSettings,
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
            0 => settings.socket_multicast_ttl,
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
pub(super) fn requested_receive_buffer(
    settings: &DriverSettings,
    uri: &ChannelUri,
) -> Result<Option<i32>, Refusal> {
    let bytes = socket_options(settings, uri)?.receive_buffer_bytes;
    Ok(i32::try_from(bytes).ok().filter(|bytes| *bytes > 0))
}

pub(super) fn socket_options(
    settings: &DriverSettings,
    uri: &ChannelUri,
) -> Result<SocketOptions, Refusal> {
    let size = |key, default: Bytes| -> Result<usize, Refusal> {
        Ok(uri
            .length(key)?
            .map_or(default.0 as usize, |bytes| bytes.max(0) as usize))
    };
    Ok(SocketOptions {
        send_buffer_bytes: size(keys::SO_SNDBUF, settings.send_buffer())?,
        receive_buffer_bytes: size(keys::SO_RCVBUF, settings.receive_buffer())?,
        ..SocketOptions::UNICAST
    })
}

/// Checks that the MTU fits in the requested send buffer, whatever the OS granted. If no size
/// was requested, the MTU must fit in `granted` (03 §6.6).
pub(crate) fn check_mtu(
    settings: &DriverSettings,
    mtu: i32,
    whose: &str,
    uri: &ChannelUri,
    granted: usize,
) -> Result<(), Refusal> {
    let (whose, buffer) = match socket_options(settings, uri)?.send_buffer_bytes {
        0 => ("os default", granted),
        request if uri.contains(keys::SO_SNDBUF) => (whose, request),
        request => ("context", request),
    };
    if usize::try_from(mtu).is_ok_and(|mtu| mtu > buffer) {
        let text = format!("MTU greater than SO_SNDBUF for {whose}: mtu={mtu} so-sndbuf={buffer}");
        return Err(Refusal::invalid(text));
    }
    Ok(())
}

/// Checks that a channel's socket buffer sizes match those of the endpoint that it would share
/// (03 §6.5.4). If `is_open` is set, a size that the channel omits always matches.
pub(super) fn confirm_buffers(
    settings: &DriverSettings,
    existing: &ChannelUri,
    requested: &ChannelUri,
    is_open: bool,
) -> Result<(), Refusal> {
    let (old, new) = (
        socket_options(settings, existing)?,
        socket_options(settings, requested)?,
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
            "{key}={new} does not match existing value of {old}: \
             existingChannel={existing} channel={requested}"
        )));
    }
    Ok(())
}

/// Rejects a new socket if the agent already has the maximum number. Sockets that are closing
/// count, because the agent still holds them.
pub(super) fn check_sockets(
    agent: &str,
    count: usize,
    channel: &UdpChannel,
) -> Result<(), Refusal> {
    let limit = usize::from(SOCKETS_PER_AGENT);
    if count < limit {
        return Ok(());
    }
    let text = format!(
        "the {agent} has {count} sockets, and the maximum is {limit}: channel={}",
        channel.uri
    );
    Err(Refusal::generic(text))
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
        "option conflicts with existing subscription: {key}={value} \
         existingChannel={existing} channel={requested}"
    )))
}

/// Returns the socket that a blocking operation has bound. `what` begins the message of a failure.
pub(crate) fn bound(
    settings: &DriverSettings,
    outcome: Outcome,
    what: &str,
) -> Result<SocketToken, Refusal> {
    match outcome {
        Outcome::Socket(socket) => Ok(socket.offloaded(settings.socket_offload)),
        other => Err(unexpected(what, &other)),
    }
}
