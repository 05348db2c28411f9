//! The checks that a channel is valid for a publication, a subscription or a destination (04 §1.8).

use super::{
    address::HostPort, canonical::UdpChannel, error::UriError, grammar::ChannelUri, keys,
    params::ControlMode,
};

/// The keys that are allowed on a channel but not on its destinations.
const NOT_FOR_DESTINATIONS: [&str; 6] = [
    keys::MTU,
    keys::RCV_WND,
    keys::SO_RCVBUF,
    keys::SO_SNDBUF,
    keys::SO_TOS,
    keys::RESPONSE_CORRELATION_ID,
];

/// Checks that a channel's addresses are valid for a publication.
///
/// # Errors
/// Returns [`UriError::Refused`] for port 0 in the endpoint of a single-destination channel, for
/// `control` without `endpoint` or `control-mode`, for dynamic control mode without `control`, and
/// for `fc` on a channel to a single receiver.
pub fn check_publication(channel: &UdpChannel) -> Result<(), UriError> {
    if channel.has_explicit_endpoint()
        && !channel.is_multi_destination()
        && channel.remote_data.port() == 0
    {
        return refuse("endpoint has port=0 for publication", &channel.uri);
    }
    if channel.has_explicit_control()
        && !channel.has_explicit_endpoint()
        && channel.control_mode.is_none()
    {
        return refuse(
            "'control' parameter requires that either 'endpoint' or 'control-mode' is specified",
            &channel.uri,
        );
    }
    if channel.control_mode == Some(ControlMode::Dynamic) && !channel.has_explicit_control() {
        return refuse(
            "'control-mode=dynamic' requires that 'control' parameter is set",
            &channel.uri,
        );
    }
    if channel.uri.contains(keys::FC)
        && channel.has_explicit_endpoint()
        && !channel.has_group_semantics()
    {
        return refuse(
            "unsupported unicast flow control strategy: fc needs multicast or a control-mode",
            &channel.uri,
        );
    }
    Ok(())
}

/// Checks that a publication's channel names no other stream.
pub(crate) fn check_stream_id(uri: &ChannelUri, stream_id: i32) -> Result<(), UriError> {
    let named = uri.int32(keys::STREAM_ID)?.unwrap_or(stream_id);
    check_equal(keys::STREAM_ID, named, "provided streamId", stream_id)
}

pub(super) const fn check_equal(
    key: &'static str,
    value: i32,
    source_name: &'static str,
    expected: i32,
) -> Result<(), UriError> {
    if value == expected {
        return Ok(());
    }
    Err(UriError::Mismatch {
        key,
        value,
        source_name,
        expected,
    })
}

/// Checks that a publication can create a new endpoint when its tag matches no existing one.
///
/// # Errors
/// Returns [`UriError::Refused`] if the channel has a tag but no address or manual control mode.
pub fn check_original_publication(channel: &UdpChannel) -> Result<(), UriError> {
    let has_address = channel.has_explicit_endpoint()
        || channel.has_explicit_control()
        || channel.control_mode == Some(ControlMode::Manual);
    if channel.tag.is_some() && !has_address {
        return refuse(
            "URI must have explicit control, endpoint, or be manual control-mode when original",
            &channel.uri,
        );
    }
    Ok(())
}

/// Checks that a channel's addresses are valid for a subscription.
///
/// # Errors
/// Returns [`UriError::Refused`] if `control` has port 0.
pub fn check_subscription(channel: &UdpChannel) -> Result<(), UriError> {
    if channel.has_explicit_control() && channel.local_control.port() == 0 {
        return refuse("control has port=0 for subscription", &channel.uri);
    }
    Ok(())
}

/// Checks that a URI is valid as a destination of a publication or subscription.
///
/// # Errors
/// Returns [`UriError::DestinationKey`] for a parameter that only the parent channel may have, such
/// as `mtu`, and [`UriError::InvalidChannel`] for `control-mode=response`.
pub fn check_destination(uri: &ChannelUri) -> Result<(), UriError> {
    if let Some(key) = NOT_FOR_DESTINATIONS
        .into_iter()
        .find(|key| uri.contains(key))
    {
        return Err(UriError::DestinationKey {
            key,
            uri: uri.to_string(),
        });
    }
    if uri.has_control_mode_response() {
        let rule = "destinations may not specify control-mode=response";
        return Err(UriError::invalid_channel(rule, uri));
    }
    Ok(())
}

/// Checks that a URI is valid as a destination of a publication.
///
/// # Errors
/// Returns the errors of [`check_destination`], [`UriError::InvalidChannel`] for a spy, and
/// [`UriError::Refused`] if the endpoint is missing or has port 0.
pub fn check_send_destination(uri: &ChannelUri) -> Result<(), UriError> {
    if uri.is_spy() {
        let rule = "Aeron spies are invalid as send destinations";
        return Err(UriError::invalid_channel(rule, uri));
    }
    check_destination(uri)?;
    let endpoint = match uri.get(keys::ENDPOINT).filter(|_| uri.is_udp()) {
        Some(endpoint) => HostPort::parse(keys::ENDPOINT, endpoint)?,
        None => return refuse("incorrect URI format for destination", uri),
    };
    if endpoint.port == 0 {
        return refuse("endpoint has port=0 for send destination", uri);
    }
    Ok(())
}

/// Refuses `ats=true`, as a driver without encryption does.
pub fn check_security(uri: &ChannelUri) -> Result<(), UriError> {
    if uri.bool(keys::ATS)? == Some(true) {
        return refuse("ATS is not enabled and thus ats=true not allowed", uri);
    }
    Ok(())
}

fn refuse(rule: &'static str, uri: &ChannelUri) -> Result<(), UriError> {
    Err(UriError::Refused {
        rule,
        uri: uri.to_string(),
    })
}
