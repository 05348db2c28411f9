//! Derives three things from the channel URIs in requests: stripped channels (only the identifying
//! parameters), keys for recording subscriptions, and control response channels (07 §3).

use taranis_transport::uri::{ChannelUri, Media, UriError, keys};

use crate::error::Refusal;

/// The bytes that a descriptor has for its two channels, in a message of the shortest term length.
const CHANNELS_MAX: usize = 8_192 - 256;

/// The URI parameters that a stripped channel keeps, in the order in which they are written.
const STRIPPED: [&str; 23] = [
    keys::TAGS,
    keys::ENDPOINT,
    keys::INTERFACE,
    keys::CONTROL,
    keys::CONTROL_MODE,
    keys::SESSION_ID,
    keys::TTL,
    keys::ALIAS,
    keys::CC,
    keys::FC,
    keys::GTAG,
    keys::TETHER,
    keys::GROUP,
    keys::REJOIN,
    keys::SO_SNDBUF,
    keys::SO_RCVBUF,
    keys::RCV_WND,
    keys::MEDIA_RCV_TS_OFFSET,
    keys::CHANNEL_RCV_TS_OFFSET,
    keys::CHANNEL_SND_TS_OFFSET,
    keys::RESPONSE_ENDPOINT,
    keys::RESPONSE_CORRELATION_ID,
    keys::STREAM_ID,
];

/// The URI parameters that distinguish two recording subscriptions with the same stream id.
const KEY: [&str; 5] = [
    keys::ENDPOINT,
    keys::INTERFACE,
    keys::CONTROL,
    keys::SESSION_ID,
    keys::TAGS,
];

/// Returns the channel with only its identifying parameters, and without an `aeron-spy:` prefix.
pub(crate) fn stripped(channel: &ChannelUri) -> Result<ChannelUri, UriError> {
    let mut stripped = ChannelUri::new(channel.media());
    for key in STRIPPED {
        if let Some(value) = channel.get(key) {
            stripped.put(key, value)?;
        }
    }
    Ok(stripped)
}

/// Returns the stripped channel for a catalog entry, whose descriptor every client can receive.
pub(crate) fn for_catalog(original: &str) -> Result<String, Refusal> {
    let stripped = stripped(&ChannelUri::parse(original)?)?.to_string();
    let length = original.len() + stripped.len();
    if length > CHANNELS_MAX {
        return Err(Refusal::generic(format!(
            "the channel has {length} bytes together with its stripped form, and at most {CHANNELS_MAX} are allowed"
        )));
    }
    Ok(stripped)
}

/// Returns the key that identifies a recording subscription (07 §3.1).
pub(crate) fn recording_key(channel: &ChannelUri, stream_id: i32) -> String {
    let mut key = format!("{stream_id}:{}?", channel.media().name());
    for name in KEY {
        if let Some(value) = channel.get(name) {
            key.push_str(&format!("{name}={value}|"));
        }
    }
    key.pop();
    key
}

/// Returns the channel to subscribe to for a recording. A local UDP stream uses a spy (07 §3.3).
pub(crate) fn recorded(channel: &ChannelUri, is_local: bool) -> Result<ChannelUri, UriError> {
    let mut recorded = stripped(channel)?;
    if is_local && channel.media() == Media::Udp {
        recorded.set_spy(true);
    }
    Ok(recorded)
}

/// Returns the channel for a session's responses, with defaults for omitted parameters (06 §5.3).
pub(crate) fn response(
    channel: &ChannelUri,
    term_length: u64,
    mtu: u64,
    is_sparse: bool,
) -> Result<ChannelUri, UriError> {
    let mut response = stripped(channel)?;
    let settings = [
        (keys::TERM_LENGTH, term_length.to_string()),
        (keys::MTU, mtu.to_string()),
        (keys::SPARSE, is_sparse.to_string()),
    ];
    for (key, default) in settings {
        response.put(key, channel.get(key).unwrap_or(&default))?;
    }
    Ok(response)
}

/// Sets the response correlation id of a `control-mode=response` channel to `image_id`, the image
/// on which the request arrived. Any other channel is returned unchanged.
pub(crate) fn answering(mut channel: ChannelUri, image_id: i64) -> Result<ChannelUri, UriError> {
    if channel.has_control_mode_response() {
        channel.put(keys::RESPONSE_CORRELATION_ID, &image_id.to_string())?;
    }
    Ok(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recording_key_holds_only_the_parameters_that_identify_a_channel() {
        let key = |text: &str| recording_key(&ChannelUri::parse(text).unwrap(), 7);
        assert_eq!(key("aeron:ipc"), "7:ipc");
        assert_eq!(
            key("aeron:udp?endpoint=a:1|mtu=1408|session-id=3"),
            "7:udp?endpoint=a:1|session-id=3"
        );
    }

    #[test]
    fn local_udp_is_spied_on() {
        let udp = ChannelUri::parse("aeron:udp?term-length=64k|endpoint=a:1").unwrap();
        assert_eq!(
            recorded(&udp, true).unwrap().to_string(),
            "aeron-spy:aeron:udp?endpoint=a:1"
        );
        assert_eq!(
            recorded(&udp, false).unwrap().to_string(),
            "aeron:udp?endpoint=a:1"
        );
        let ipc = ChannelUri::parse("aeron:ipc").unwrap();
        assert_eq!(recorded(&ipc, true).unwrap().to_string(), "aeron:ipc");
    }
}
