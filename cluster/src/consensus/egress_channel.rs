//! The channel of the publications to a session's client.

use std::borrow::Cow;

use taranis_transport::uri::{ChannelUri, HostPort, keys};

/// Returns a session's response channel without the parameters for which a driver refuses a publication. The log
/// or a snapshot may have the session from a release whose driver ignored them.
pub(crate) fn publishable(channel: &str) -> Cow<'_, str> {
    let is_suspect = channel.contains("fc=") || channel.contains("stream-id=");
    let Some(Ok(mut uri)) = is_suspect.then(|| ChannelUri::parse(channel)) else {
        return channel.into();
    };
    let endpoint = uri
        .get(keys::ENDPOINT)
        .and_then(|it| HostPort::parse(keys::ENDPOINT, it).ok()?.literal());
    if !uri.contains(keys::CONTROL_MODE) && !endpoint.is_some_and(|it| it.ip().is_multicast()) {
        uri.remove(keys::FC);
    }
    uri.remove(keys::STREAM_ID);
    uri.to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_has_had_no_effect_is_removed() {
        let group = "aeron:udp?endpoint=224.0.1.1:1|fc=min";
        assert_eq!(publishable(group), group);
        assert_eq!(
            publishable("aeron:udp?endpoint=a:1|fc=min|mtu=2k"),
            "aeron:udp?endpoint=a:1|mtu=2k"
        );
        assert_eq!(
            publishable("aeron:ipc?stream-id=1|mtu=2k"),
            "aeron:ipc?mtu=2k"
        );
    }
}
