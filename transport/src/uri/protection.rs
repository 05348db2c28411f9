//! What remains of a channel that a remote client has named, before a server uses it.

use std::borrow::Cow;

use super::{error::UriError, grammar::ChannelUri, keys};

/// Returns a channel that a remote client has named, without `ats` and `peers`. The client could
/// otherwise turn a server's encryption off. A channel that does not parse is returned as it is.
pub fn without_protection(channel: &str) -> Cow<'_, str> {
    let Ok(mut uri) = ChannelUri::parse(channel) else {
        return channel.into();
    };
    match [keys::ATS, keys::PEERS].map(|key| uri.remove(key)) {
        [None, None] => channel.into(),
        _ => uri.to_string().into(),
    }
}

/// Builds the channel for responses from the one that a client has named. It has only the
/// parameters that describe the client's own stream. Others could make the server bind a port,
/// write to one of its own sockets, or turn its encryption off.
///
/// # Errors
/// [`UriError::InvalidChannel`] unless `named` is a UDP channel.
pub fn response_channel(named: &ChannelUri) -> Result<ChannelUri, UriError> {
    if !named.is_udp() || named.is_spy() {
        let rule = "the response channel of a request that arrives over UDP must be aeron:udp";
        return Err(UriError::invalid_channel(rule, named));
    }
    let mut channel = ChannelUri::new(named.media());
    for (key, value) in named.params() {
        let is_allowed = match key {
            keys::ENDPOINT
            | keys::ALIAS
            | keys::TERM_LENGTH
            | keys::MTU
            | keys::TTL
            | keys::SO_SNDBUF
            | keys::SO_RCVBUF
            | keys::CHANNEL_SND_TS_OFFSET => true,
            keys::INTERFACE | keys::FC => named.has_multicast_endpoint(),
            // A tag would name a publication of the server.
            keys::SESSION_ID => value.parse::<i32>().is_ok(),
            keys::SPARSE => value == "true",
            _ => false,
        };
        if is_allowed {
            channel.put(key, value)?;
        }
    }
    Ok(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_channel_keeps_only_what_describes_the_stream_of_its_client() {
        let built = |named: &str| {
            let built = response_channel(&ChannelUri::parse(named).unwrap());
            built.ok().map(|it| it.to_string())
        };
        let unicast = "aeron:udp?endpoint=a:1|mtu=8k|alias=ann";
        let more =
            "control=b:2|control-mode=manual|tags=1|interface=b:3|session-id=tag:4|ats=false";
        assert_eq!(built(&format!("{unicast}|{more}")).unwrap(), unicast);
        let multicast = "aeron:udp?endpoint=224.0.1.1:1|interface=10.0.0.0/8|ttl=2|session-id=-5";
        assert_eq!(built(multicast).unwrap(), multicast);
        for refused in ["aeron:ipc", "aeron-spy:aeron:udp?endpoint=a:1"] {
            assert_eq!(built(refused), None);
        }
    }

    #[test]
    fn ats_and_peers_are_removed_even_if_repeated_and_nothing_else_changes() {
        let named = "aeron:udp?ats=false|endpoint=a:1|peers=eve|ats=false|alias=ats";
        assert_eq!(
            without_protection(named),
            "aeron:udp?endpoint=a:1|alias=ats"
        );
        for same in ["aeron:udp?endpoint=a:1|", "", "no channel"] {
            assert_eq!(without_protection(same), same);
        }
    }
}
