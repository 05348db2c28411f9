//! Builds the channel URIs of the consensus module by adding parameters to the configured channels
//! (08 §3.2).

use taranis_transport::uri::{
    ChannelUri, HostPort, Media, SPY_PREFIX, UriError, keys, replace_port_with_wildcard,
};

use super::context::ModuleContext;
use crate::{archive_ops::link::LogShape, consensus::members::Member};

/// The default control channel of a local archive.
const ARCHIVE_CONTROL: &str = "aeron:ipc?term-length=64k";

/// The tags of a driver endpoint that several subscribers share: the channel tag, and the tag of
/// the publication or subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tags {
    pub(crate) channel: i64,
    pub(super) entity: i64,
}

impl Tags {
    fn text(self) -> String {
        format!("{},{}", self.channel, self.entity)
    }
}

/// Returns whether the log uses multi-destination-cast, with one destination per follower.
pub(super) fn is_log_mdc(log_channel: &ChannelUri) -> bool {
    log_channel.is_udp() && !log_channel.contains(keys::ENDPOINT)
}

/// Builds the channel of the leader's log publication (09 §13.1).
pub(super) fn log_publication(
    context: &ModuleContext,
    own: &Member,
    tags: Tags,
    shape: Option<LogShape>,
    position: i64,
    is_alone: bool,
) -> Result<String, UriError> {
    let mut channel = ChannelUri::parse(&context.log_channel)?;
    channel.put(keys::ALIAS, "log")?;
    channel.put(keys::TAGS, &tags.text())?;
    if channel.is_udp() {
        channel.put(keys::SSC, if is_alone { "true" } else { "false" })?;
        if is_log_mdc(&channel) {
            channel.put(keys::CONTROL_MODE, "manual")?;
            if context.log_control_enable {
                bind_to_host_of(&mut channel, &own.log)?;
            }
        }
    }
    match shape {
        Some(shape) => {
            channel.set_initial_position(position, shape.initial_term_id, shape.term_length)?;
            channel.put(keys::MTU, &shape.mtu_length.to_string())?;
        }
        None => {
            for key in [keys::INIT_TERM_ID, keys::TERM_ID, keys::TERM_OFFSET] {
                channel.put(key, "0")?;
            }
        }
    }
    Ok(channel.to_string())
}

/// Builds the channel on which the leader's archive records the log (09 §13.2).
pub(super) fn leader_recording(
    log_channel: &str,
    tags: Tags,
    session_id: i32,
) -> Result<ChannelUri, UriError> {
    let mut channel = ChannelUri::new(ChannelUri::parse(log_channel)?.media());
    channel.put(keys::TAGS, &tags.channel.to_string())?;
    channel.set_session_id(session_id)?;
    channel.put(keys::ALIAS, "log")?;
    Ok(channel)
}

/// Builds the channel on which the leader's services read the log.
pub(super) fn leader_services(recording: &ChannelUri) -> String {
    if recording.is_udp() {
        format!("{SPY_PREFIX}{recording}")
    } else {
        recording.to_string()
    }
}

/// Builds the channel of a follower's log subscription (09 §13.4).
pub(super) fn follower_subscription(
    log_channel: &str,
    tags: Tags,
    session_id: i32,
) -> Result<String, UriError> {
    let log_channel = ChannelUri::parse(log_channel)?;
    let mut channel = ChannelUri::new(Media::Udp);
    channel.put(keys::TAGS, &tags.text())?;
    channel.put(keys::CONTROL_MODE, "manual")?;
    channel.set_session_id(session_id)?;
    channel.put(keys::GROUP, "true")?;
    channel.put(keys::REJOIN, "false")?;
    channel.put(keys::ALIAS, "log-cm")?;
    for key in [keys::SO_RCVBUF, keys::RCV_WND, keys::ATS, keys::PEERS] {
        if let Some(value) = log_channel.get(key) {
            channel.put(key, value)?;
        }
    }
    Ok(channel.to_string())
}

/// Builds the destination at which a follower receives the live log.
pub(crate) fn live_destination(log_channel: &str, own: &Member) -> Result<String, UriError> {
    let channel = ChannelUri::parse(log_channel)?;
    if is_log_mdc(&channel) {
        Ok(channel.destination(&own.log)?.to_string())
    } else {
        Ok(channel.to_string())
    }
}

/// Builds a destination for `endpoint`, with the media and interface of `channel`. The control
/// request channel of another member's archive has this form too (09 §13.5).
pub(crate) fn destination(channel: &str, endpoint: &str) -> Result<String, UriError> {
    Ok(ChannelUri::parse(channel)?
        .destination(endpoint)?
        .to_string())
}

/// Builds the channel on which a leader replays the log to a follower that catches up (09 §13.6).
/// The follower receives it on its log subscription, so it is encrypted as the log is.
pub(super) fn catchup_replay(
    context: &ModuleContext,
    endpoint: &str,
    session_id: i32,
    follower: i32,
) -> Result<String, UriError> {
    let mut channel = ChannelUri::parse(&context.follower_catchup_channel)?;
    let log_channel = ChannelUri::parse(&context.log_channel)?;
    for key in [keys::ATS, keys::PEERS] {
        channel.remove(key);
        if let Some(value) = log_channel.get(key) {
            channel.put(key, value)?;
        }
    }
    channel.put(keys::ENDPOINT, endpoint)?;
    channel.set_session_id(session_id)?;
    channel.put(keys::LINGER, "0")?;
    channel.put(keys::EOS, "false")?;
    channel.put(keys::ALIAS, &format!("catchup-followerId-{follower}"))?;
    Ok(channel.to_string())
}

/// Builds the channel on which this member sends consensus messages to `other`.
pub(super) fn consensus_publication(
    context: &ModuleContext,
    own: &Member,
    other: &Member,
) -> Result<String, UriError> {
    let mut channel = ChannelUri::parse(&context.consensus_channel)?;
    channel.put(keys::ENDPOINT, &other.consensus)?;
    if context.consensus_control_enable {
        bind_to_host_of(&mut channel, &own.consensus)?;
    }
    Ok(channel.to_string())
}

/// Builds the channel on which this member receives messages from clients.
pub(super) fn ingress_subscription(channel: &str, own: &Member) -> Result<String, UriError> {
    let mut channel = ChannelUri::parse(&with_endpoint_if_none(channel, &own.ingress)?)?;
    channel.put(keys::REJOIN, "false")?;
    channel.put(keys::RELIABLE, "true")?;
    Ok(channel.to_string())
}

/// Returns whether the channel's endpoint is a literal multicast address.
pub(crate) fn is_multicast(channel: &str) -> bool {
    let address = ChannelUri::parse(channel).ok().and_then(|channel| {
        HostPort::parse(keys::ENDPOINT, channel.get(keys::ENDPOINT)?)
            .ok()?
            .literal()
    });
    address.is_some_and(|address| address.ip().is_multicast())
}

/// Restricts a channel to one session id.
pub(super) fn of_session(channel: &str, session_id: i32) -> Result<String, UriError> {
    let mut channel = ChannelUri::parse(channel)?;
    channel.set_session_id(session_id)?;
    Ok(channel.to_string())
}

/// Builds a control channel of the local archive, adding an alias if it has none (08 §3.1).
pub(super) fn archive_control(
    context: &ModuleContext,
    channel: &str,
    direction: &str,
) -> Result<String, UriError> {
    let channel = if channel.is_empty() {
        ARCHIVE_CONTROL
    } else {
        channel
    };
    let mut channel = ChannelUri::parse(channel)?;
    if !channel.contains(keys::ALIAS) {
        let (cluster, member) = (context.cluster_id, context.member_id);
        let alias = format!("cm-archive-ctrl-{direction}-cluster-{cluster}-member-{member}");
        channel.put(keys::ALIAS, &alias)?;
    }
    Ok(channel.to_string())
}

pub(crate) fn with_endpoint_if_none(channel: &str, endpoint: &str) -> Result<String, UriError> {
    let mut channel = ChannelUri::parse(channel)?;
    if !channel.contains(keys::ENDPOINT) {
        channel.put(keys::ENDPOINT, endpoint)?;
    }
    Ok(channel.to_string())
}

/// Makes a publication send from the host of `endpoint`, on an ephemeral port.
fn bind_to_host_of(channel: &mut ChannelUri, endpoint: &str) -> Result<(), UriError> {
    match replace_port_with_wildcard(endpoint) {
        Some(control) => channel.put(keys::CONTROL, &control).map(drop),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAGS: Tags = Tags {
        channel: 7,
        entity: 8,
    };

    fn member() -> Member {
        Member {
            id: 2,
            ingress: "h:1".into(),
            consensus: "h:2".into(),
            log: "h:3".into(),
            catchup: "h:0".into(),
            archive: "h:5".into(),
            archive_response: None,
            egress_response: None,
        }
    }

    /// Compares two channels, ignoring the order of their parameters (08 §3.2).
    fn assert_is(channel: &str, expected: &str) {
        let sorted = |text: &str| {
            let channel = ChannelUri::parse(text).unwrap();
            let mut params: Vec<String> = channel
                .params()
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            params.sort();
            (channel.media(), channel.is_spy(), params)
        };
        assert_eq!(sorted(channel), sorted(expected));
    }

    #[test]
    fn a_new_log_starts_at_term_0_and_goes_to_destinations_08_3_2() {
        let context = ModuleContext::default();
        let channel = log_publication(&context, &member(), TAGS, None, 0, false).unwrap();
        assert_is(
            &channel,
            "aeron:udp?term-length=64m|alias=log|tags=7,8|ssc=false|control-mode=manual|control=h:0|init-term-id=0|term-id=0|\
             term-offset=0",
        );
    }

    #[test]
    fn a_recorded_log_continues_at_its_end_with_its_own_term_length_and_mtu_09_13_1() {
        let context = ModuleContext {
            log_channel: "aeron:udp?endpoint=224.0.1.1:9|mtu=8k".into(),
            ..ModuleContext::default()
        };
        let shape = LogShape {
            initial_term_id: 5,
            term_length: 65_536,
            mtu_length: 1408,
        };
        let position = 65_536 + 96;
        let channel =
            log_publication(&context, &member(), TAGS, Some(shape), position, true).unwrap();
        assert_is(
            &channel,
            "aeron:udp?endpoint=224.0.1.1:9|mtu=1408|alias=log|tags=7,8|ssc=true|init-term-id=5|term-id=6|term-offset=96|\
             term-length=65536",
        );
    }

    #[test]
    fn services_spy_on_a_leaders_log_and_share_a_followers_endpoint() {
        let recording = leader_recording("aeron:udp?term-length=64k", TAGS, -3).unwrap();
        assert_is(
            &recording.to_string(),
            "aeron:udp?tags=7|session-id=-3|alias=log",
        );
        assert!(leader_services(&recording).starts_with("aeron-spy:aeron:udp?"));
        let ipc = leader_recording("aeron:ipc", TAGS, -3).unwrap();
        assert_is(
            &leader_services(&ipc),
            "aeron:ipc?tags=7|session-id=-3|alias=log",
        );
        let follower = follower_subscription("aeron:udp?rcv-wnd=1m", TAGS, -3).unwrap();
        assert_is(
            &follower,
            "aeron:udp?tags=7,8|control-mode=manual|session-id=-3|group=true|rejoin=false|alias=log-cm|rcv-wnd=1m",
        );
    }

    #[test]
    fn members_are_reached_at_their_endpoints() {
        let (own, other) = (
            member(),
            Member {
                consensus: "o:2".into(),
                ..member()
            },
        );
        assert_is(
            &consensus_publication(&ModuleContext::default(), &own, &other).unwrap(),
            "aeron:udp?endpoint=o:2|control=h:0",
        );
        let unbound = ModuleContext {
            consensus_control_enable: false,
            log_control_enable: false,
            ..ModuleContext::default()
        };
        assert_is(
            &consensus_publication(&unbound, &own, &other).unwrap(),
            "aeron:udp?endpoint=o:2",
        );
        let tags = Tags {
            channel: 1,
            entity: 2,
        };
        let log = log_publication(&unbound, &own, tags, None, 0, false).unwrap();
        assert!(!log.contains("control="), "{log}");
        assert_is(
            &ingress_subscription("aeron:udp?term-length=64k", &own).unwrap(),
            "aeron:udp?term-length=64k|endpoint=h:1|rejoin=false|reliable=true",
        );
        assert_is(
            &catchup_replay(&unbound, "o:77", 9, 4).unwrap(),
            "aeron:udp?endpoint=o:77|session-id=9|linger=0|eos=false|alias=catchup-followerId-4",
        );
        assert_is(
            &destination("aeron:udp?term-length=64k", &own.archive).unwrap(),
            "aeron:udp?endpoint=h:5",
        );
    }
}
