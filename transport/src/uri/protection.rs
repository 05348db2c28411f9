//! The removal of the parameters that decide about a channel's encryption.

use std::borrow::Cow;

use super::{grammar::ChannelUri, keys};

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_keys_go_even_if_they_are_repeated_and_nothing_else_changes() {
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
