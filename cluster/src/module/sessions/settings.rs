//! The consensus module's settings that apply to client sessions.

use taranis_transport::uri::{ChannelUri, UriError, response_channel};

/// A member's session settings, named as in the consensus module's settings (08 §8.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionSettings {
    /// The cluster id, used in the session counters.
    pub(crate) cluster_id: i32,
    /// The id of this member.
    pub(crate) member_id: i32,
    /// The ingress endpoints of all members, as a comma-separated list of `id=host:port` (08 §3.5).
    pub(crate) ingress_endpoints: String,
    /// A channel whose parameters override those of every response channel. Unused if empty.
    pub(crate) egress_channel: String,
    /// Whether clients on this machine may use IPC.
    pub(crate) ingress_ipc_allowed: bool,
    /// The maximum number of sessions, including those that are still connecting.
    pub(crate) max_concurrent_sessions: usize,
    /// The time without a message from a client after which its session is closed.
    pub(crate) session_timeout_ns: i64,
    /// The leader heartbeat timeout, which is sent to clients in session events.
    pub(crate) leader_heartbeat_timeout_ns: i64,
    /// The maximum number of ingress fragments read per duty cycle.
    pub(crate) ingress_fragment_limit: usize,
}

impl Default for SessionSettings {
    fn default() -> Self {
        Self {
            cluster_id: 0,
            member_id: 0,
            ingress_endpoints: String::new(),
            egress_channel: String::new(),
            ingress_ipc_allowed: false,
            max_concurrent_sessions: 10,
            session_timeout_ns: 10_000_000_000,
            leader_heartbeat_timeout_ns: 10_000_000_000,
            ingress_fragment_limit: 2_000,
        }
    }
}

impl SessionSettings {
    /// Returns the response channel to use, after applying `egress_channel` to the one that a
    /// client sent (08 §3.3). The client may name an IPC channel only if `admits_ipc`.
    pub(super) fn refine(&self, received: &str, admits_ipc: bool) -> Result<String, UriError> {
        let (named, has_template) = (
            ChannelUri::parse(received)?,
            !self.egress_channel.is_empty(),
        );
        if named.is_ipc() && admits_ipc && (self.ingress_ipc_allowed || !has_template) {
            return Ok(received.to_owned());
        }
        if named.is_ipc() && has_template {
            return Ok(self.egress_channel.clone());
        }
        let mut channel = response_channel(&named)?;
        if !has_template {
            return Ok(channel.to_string());
        }
        let template = ChannelUri::parse(&self.egress_channel)?;
        for (key, value) in template.params() {
            channel.put(key, value)?;
        }
        Ok(channel.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parameters of `egress_channel` override those of a client's response channel. An IPC
    /// response channel is replaced by `egress_channel` unless IPC is allowed (08 §3.3).
    #[test]
    fn the_egress_channel_overrides_a_response_channel_and_replaces_forbidden_ipc() {
        let mut settings = SessionSettings::default();
        let udp = "aeron:udp?endpoint=host:1|mtu=1408";
        assert_eq!(settings.refine(udp, false).unwrap(), udp);
        assert!(settings.refine("aeron:ipc", false).is_err());
        settings.egress_channel = "aeron:udp?mtu=8k".to_owned();
        assert_eq!(
            settings.refine(udp, false).unwrap(),
            "aeron:udp?endpoint=host:1|mtu=8k"
        );
        assert_eq!(
            settings.refine("aeron:ipc", true).unwrap(),
            "aeron:udp?mtu=8k"
        );
        settings.ingress_ipc_allowed = true;
        assert_eq!(settings.refine("aeron:ipc", true).unwrap(), "aeron:ipc");
        assert_eq!(
            settings.refine("aeron:ipc", false).unwrap(),
            "aeron:udp?mtu=8k"
        );
        assert!(settings.refine("nonsense", false).is_err());
    }
}
