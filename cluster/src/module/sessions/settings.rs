//! The consensus module's settings that apply to client sessions.

use taranis_transport::uri::{ChannelUri, UriError};

const IPC: &str = "aeron:ipc";

/// Settings of the sessions of one member; the names are those of the consensus module's (08 §8.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionSettings {
    /// Id of the cluster, for the sessions' counters.
    pub cluster_id: i32,
    /// This member.
    pub member_id: i32,
    /// `id=host:port` of all members, joined by commas (08 §3.5).
    pub ingress_endpoints: String,
    /// What is put onto every response channel; none when empty.
    pub egress_channel: String,
    /// Whether clients on this machine may use IPC.
    pub ingress_ipc_allowed: bool,
    /// How many sessions there may be, opening and open.
    pub max_concurrent_sessions: usize,
    /// For how long a client may be silent.
    pub session_timeout_ns: i64,
    /// Told to clients.
    pub leader_heartbeat_timeout_ns: i64,
    /// Fragments taken in one turn from each ingress subscription.
    pub ingress_fragment_limit: usize,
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
    /// The response channel that is used for the one a client gave (08 §3.3).
    pub(super) fn refine(&self, received: &str) -> Result<String, UriError> {
        if self.egress_channel.is_empty() {
            return Ok(received.to_owned());
        }
        if received.starts_with(IPC) {
            let allowed = self.ingress_ipc_allowed;
            let channel = if allowed {
                received
            } else {
                &self.egress_channel
            };
            return Ok(channel.to_owned());
        }
        let template = ChannelUri::parse(&self.egress_channel)?;
        let mut channel = ChannelUri::parse(received)?;
        for (key, value) in template.params() {
            channel.put(key, value)?;
        }
        Ok(channel.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 08 §3.3.
    #[test]
    fn the_template_goes_over_a_response_channel_and_replaces_forbidden_ipc() {
        let mut settings = SessionSettings::default();
        let udp = "aeron:udp?endpoint=host:1|mtu=1408";
        assert_eq!(settings.refine(udp).unwrap(), udp);
        settings.egress_channel = "aeron:udp?mtu=8k".to_owned();
        assert_eq!(
            settings.refine(udp).unwrap(),
            "aeron:udp?endpoint=host:1|mtu=8k"
        );
        assert_eq!(settings.refine("aeron:ipc").unwrap(), "aeron:udp?mtu=8k");
        settings.ingress_ipc_allowed = true;
        assert_eq!(settings.refine("aeron:ipc").unwrap(), "aeron:ipc");
        assert!(settings.refine("nonsense").is_err());
    }
}
