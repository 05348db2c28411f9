//! The route of a client on a member's own media driver. It reaches that member over IPC, and the others
//! over UDP, all within one session.
//!
//! ```text
//!   ingress   client ── IPC ──► own member          egress   own member ── IPC ──┐ one subscription
//!             client ── UDP ──► other members                other members ─ UDP ┘ with two destinations
//! ```
//!
//! The aliases of the client's two channels name the member. Its session is an ordinary UDP session in the
//! log, so any member can serve it, whatever its release.

use taranis_transport::{
    client::{ClientError, Pending, Subscription},
    uri::{ChannelUri, Media, UriError, keys},
};

/// The beginning of both aliases. The member id follows, and in the ingress channel also the stream id.
const ALIAS: &str = "ipc-with-member-";
/// The first of the stream ids for each direction. They are far from those that people choose, and a
/// response can go to no other IPC stream.
const INGRESS_STREAMS: i32 = 0x7400_0000;
const EGRESS_STREAMS: i32 = 0x7500_0000;
const INDEX_MASK: i32 = 0x00ff_ffff;

/// Returns the IPC stream on which a consensus module listens. The id of its Aeron client keeps it apart
/// from other modules on that driver.
pub(crate) const fn ingress_stream_id(client_id: i64) -> i32 {
    INGRESS_STREAMS | (client_id as i32 & INDEX_MASK)
}

/// Returns a client's own egress stream, so that a slow client holds back no other.
pub const fn egress_stream_id(random: i32) -> i32 {
    EGRESS_STREAMS | (random & INDEX_MASK)
}

pub(crate) fn ingress_alias(member_id: i32, stream_id: i32) -> String {
    format!("{ALIAS}{member_id}-{stream_id}")
}

/// Returns the alias on the egress channel of a member's own client.
pub fn egress_alias(member_id: i32) -> String {
    format!("{ALIAS}{member_id}")
}

/// Returns whether a channel is part of such a route.
pub(super) fn is_local(channel: &str) -> bool {
    channel.contains(ALIAS)
}

/// Returns whether a session's responses go to some member's own client.
pub(crate) fn is_local_egress(channel: &str, stream_id: i32) -> bool {
    stream_id & !INDEX_MASK == EGRESS_STREAMS && is_local(channel)
}

/// Returns the IPC channel and stream that replace an ingress channel, if `member_id` is the client's own.
pub(super) fn ipc_ingress(channel: &str, member_id: i32) -> Option<(String, i32)> {
    let (ipc, names) = over_ipc(channel)?;
    let (own_id, stream_id) = names.split_once('-')?;
    (own_id.parse() == Ok(member_id)).then_some((ipc, stream_id.parse().ok()?))
}

/// Returns the IPC channel on which the member `member_id` responds, if the session is of its own client.
pub(crate) fn ipc_egress(channel: &str, stream_id: i32, member_id: i32) -> Option<String> {
    let (ipc, own_id) = over_ipc(channel)?;
    (is_local_egress(channel, stream_id) && own_id.parse() == Ok(member_id)).then_some(ipc)
}

/// Returns the IPC form of a channel, and the end of its alias. The term length stays, so that the longest
/// message does not depend on the leader.
fn over_ipc(channel: &str) -> Option<(String, String)> {
    let udp = is_local(channel).then(|| ChannelUri::parse(channel).ok())??;
    let names = udp.get(keys::ALIAS)?.strip_prefix(ALIAS)?;
    let mut ipc = ChannelUri::new(Media::Ipc);
    for key in [keys::ALIAS, keys::TERM_LENGTH] {
        if let Some(value) = udp.get(key) {
            ipc.put(key, value).ok()?;
        }
    }
    Some((ipc.to_string(), names.to_owned()))
}

/// Turns an egress channel into that of a subscription whose destinations are added later.
pub(super) fn make_manual(egress: &mut ChannelUri) -> Result<(), UriError> {
    egress.remove(keys::ENDPOINT);
    egress.put(keys::CONTROL_MODE, "manual").map(drop)
}

/// Requests the two destinations of such a subscription.
pub(super) fn add_destinations(
    subscription: &Subscription,
    egress: &ChannelUri,
) -> Result<Vec<Pending<()>>, ClientError> {
    let endpoint = egress.get(keys::ENDPOINT).unwrap_or_default();
    ["aeron:ipc", &format!("aeron:udp?endpoint={endpoint}")]
        .into_iter()
        .map(|channel| subscription.async_add_destination(channel))
        .collect()
}

/// Returns the egress channel with the port that the subscription has bound, once it has one.
pub(super) fn response_channel(subscription: &Subscription, egress: &str) -> Option<String> {
    let bound = subscription.local_socket_addresses().into_iter().next()?;
    let mut channel = ChannelUri::parse(egress).ok()?;
    channel.replace_endpoint_wildcard_port(&bound).ok()?;
    Some(channel.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_clients_own_member_is_reached_over_ipc() {
        let alias = ingress_alias(1, 77);
        let channel = format!("aeron:udp?term-length=1m|ats=true|alias={alias}");
        let ipc = format!("aeron:ipc?alias={alias}|term-length=1m");
        assert_eq!(ipc_ingress(&channel, 1), Some((ipc, 77)));
        for other in [-1, 0, 11] {
            assert_eq!(ipc_ingress(&channel, other), None);
        }
        assert_eq!(ipc_ingress("aeron:udp?alias=1-77", 1), None);
    }

    #[test]
    fn a_response_goes_over_ipc_only_from_that_member_and_on_an_egress_stream() {
        let channel = format!("aeron:udp?endpoint=a:1|alias={}", egress_alias(1));
        let stream_id = egress_stream_id(-5);
        assert!(ipc_egress(&channel, stream_id, 1).is_some_and(|it| it.starts_with("aeron:ipc")));
        assert_eq!(ipc_egress(&channel, stream_id, 0), None);
        for other in [10, 104, -1, ingress_stream_id(-5)] {
            assert_eq!(ipc_egress(&channel, other, 1), None);
        }
        for alias in [ALIAS, "ipc-with-member-1-2", "x-ipc-with-member-1"] {
            let channel = format!("aeron:udp?endpoint=a:1|alias={alias}");
            assert_eq!(ipc_egress(&channel, stream_id, 1), None);
        }
    }
}
