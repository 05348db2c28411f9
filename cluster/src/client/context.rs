//! Settings of a cluster client, including the cluster's endpoints and the timeouts (08 §4.1).

use taranis_runtime::{
    config::{ConfigError, Nanos, apply_env, system_environment},
    idle::IdleStrategy,
    settings,
};
use taranis_transport::{
    security::Secret,
    uri::{ChannelUri, keys},
};

use super::{endpoints::Endpoints, error::ClusterError};

/// Terms that take messages of 128 KiB: there is a log for each member while the leader is looked for.
const INGRESS: &str = "aeron:udp?term-length=1m";

settings! {
    /// Settings of a cluster client; names and defaults are Aeron's.
    pub struct ClusterContext {
        /// Channel to the cluster; with endpoints, each member's is put into it. Empty: `aeron:udp?term-length=1m`.
        pub ingress_channel: String = "", env "AERON_CLUSTER_INGRESS_CHANNEL", allowed "a channel";
        /// `id=host:port` of each member, joined by commas; empty with multicast or IPC.
        pub ingress_endpoints: String = "", env "AERON_CLUSTER_INGRESS_ENDPOINTS",
            allowed "id=host:port,… of the members";
        /// Stream to the cluster.
        pub ingress_stream_id: i32 = "101", env "AERON_CLUSTER_INGRESS_STREAM_ID", allowed "a 32-bit number";
        /// Channel on which the cluster answers; may be empty where all members are on this machine.
        pub egress_channel: String = "", env "AERON_CLUSTER_EGRESS_CHANNEL", allowed "a channel";
        /// Stream on which the cluster answers.
        pub egress_stream_id: i32 = "102", env "AERON_CLUSTER_EGRESS_STREAM_ID", allowed "a 32-bit number";
        /// For how long connecting may take, and the way to a new leader.
        pub message_timeout: Nanos = "5s", env "AERON_CLUSTER_MESSAGE_TIMEOUT",
            allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// For how long a new leader is waited for; empty: twice the cluster's heartbeat time-out.
        pub new_leader_timeout: Option<Nanos> = "", env none, allowed "a duration";
        /// Whether what was offered to a leader that hands over, and not taken by it, goes to the next one by itself: once, and in order. Whoever sets it sends
        /// nothing again after a new leader unless [`ClusterSession::may_have_lost`](super::ClusterSession::may_have_lost).
        pub carry_over: bool = "false", env "TARANIS_CLUSTER_CARRY_OVER", allowed "true or false";
        /// For how long a request waits for its answer, changes of leader included.
        pub request_timeout: Nanos = "30s", env none, allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// After how much silence a client of requests says that it lives; less than the cluster's session time-out.
        pub keep_alive_interval: Nanos = "1s", env none, allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// What calls that wait do between two looks.
        pub idle_strategy: IdleStrategy = "backoff", env none, allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// Whom this client shows itself as.
        pub credentials: Secret = "", env "TARANIS_CLUSTER_CREDENTIALS", allowed "NAME:PASSWORD, or empty";
        /// Shown by the cluster beside the session.
        pub client_name: String = "", env "AERON_CLUSTER_CLIENT_NAME",
            allowed "up to 100 characters" if |v: &String| v.len() <= 100;
    }
}

impl ClusterContext {
    /// The defaults, for the members at `0=host:port,1=host:port`. Members on other machines need an `egress_channel`, too.
    pub fn new(ingress_endpoints: impl Into<String>) -> Self {
        Self {
            ingress_endpoints: ingress_endpoints.into(),
            ..Self::default()
        }
    }

    /// These settings, and over them the process's `AERON_CLUSTER_*` variables.
    ///
    /// # Errors
    /// The first variable that can't be taken.
    pub fn with_env(mut self) -> Result<Self, ConfigError> {
        let faults = apply_env(&mut self, system_environment);
        faults.into_iter().next().map_or(Ok(self), Err)
    }

    /// Checked, and with the channels that go without saying on one machine.
    pub(super) fn concluded(mut self, endpoints: &Endpoints) -> Result<Self, ClusterError> {
        if self.ingress_channel.is_empty() {
            self.ingress_channel = INGRESS.to_owned();
        }
        let ingress = ChannelUri::parse(&self.ingress_channel)?;
        let leads_somewhere = [keys::ENDPOINT, keys::CONTROL, keys::TAGS]
            .iter()
            .any(|key| ingress.contains(key));
        if ingress.is_udp() && !leads_somewhere && endpoints.is_empty() {
            return Err(ClusterError::NotSet {
                key: "ingress_endpoints",
                allowed: "id=host:port,… of the members, as 0=localhost:9002",
            });
        }
        if self.egress_channel.is_empty() {
            self.egress_channel = if ingress.is_ipc() {
                "aeron:ipc".to_owned()
            } else {
                let host = endpoints.loopback_host().ok_or(ClusterError::NotSet {
                    key: "egress_channel",
                    allowed: "a channel to this machine, as aeron:udp?endpoint=HOST:0",
                })?;
                format!("aeron:udp?endpoint={host}:0")
            };
        }
        ChannelUri::parse(&self.egress_channel)?;
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_work_on_one_machine_and_elsewhere_the_missing_setting_is_named() {
        for (endpoints, expected) in [
            (
                "0=localhost:1,1=127.0.0.1:2",
                "aeron:udp?endpoint=localhost:0",
            ),
            ("0=[::1]:1", "aeron:udp?endpoint=[::1]:0"),
            ("0=localhost:1,1=b:2", "egress_channel is not set; expected"),
            ("", "ingress_endpoints is not set; expected"),
        ] {
            let context = ClusterContext::new(endpoints).concluded(&endpoints.parse().unwrap());
            let found = context.map_or_else(|error| error.to_string(), |it| it.egress_channel);
            assert!(found.starts_with(expected), "{found}");
        }
    }
}
