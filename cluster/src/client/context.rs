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

/// The variable with a cluster's ingress endpoints.
pub(crate) const ENDPOINTS_VARIABLE: &str = "AERON_CLUSTER_INGRESS_ENDPOINTS";
/// The default ingress channel. Its 1 MiB terms allow messages of 128 KiB. The terms are small
/// because the client has a log buffer for each member while it looks for the leader.
pub(crate) const INGRESS: &str = "aeron:udp?term-length=1m";
/// The term length of the egress channels that Taranis chooses. With the members' default, the log buffer
/// would not fit into the 64 MiB of shared memory that a container has by default.
pub(crate) const EGRESS_TERM_LENGTH: &str = "4m";

settings! {
    /// The settings of a cluster client. Names and defaults follow Aeron's.
    pub struct ClusterContext {
        /// The channel for messages to the cluster. If `ingress_endpoints` is set, each member's
        /// endpoint is inserted into it. If empty, it is `aeron:udp?term-length=1m`.
        pub ingress_channel: String = "", env "AERON_CLUSTER_INGRESS_CHANNEL", allowed "a channel";
        /// The members' ingress endpoints, as comma-separated `id=host:port` entries. Leave it
        /// empty for multicast or IPC ingress. The variable counts only if the program names none.
        pub ingress_endpoints: String = "", env "AERON_CLUSTER_INGRESS_ENDPOINTS",
            allowed "id=host:port,… of the members";
        /// The stream id for messages to the cluster.
        pub ingress_stream_id: i32 = "101", env "AERON_CLUSTER_INGRESS_STREAM_ID", allowed "a 32-bit number";
        /// The channel on which the client receives responses. It may be empty if all members are
        /// on this machine and are addressed by loopback or IPC.
        pub egress_channel: String = "", env "AERON_CLUSTER_EGRESS_CHANNEL", allowed "a channel";
        /// The stream id for responses from the cluster.
        pub egress_stream_id: i32 = "102", env "AERON_CLUSTER_EGRESS_STREAM_ID", allowed "a 32-bit number";
        /// The timeout for opening a session, and for connecting to a new leader.
        pub message_timeout: Nanos = "5s", env "AERON_CLUSTER_MESSAGE_TIMEOUT",
            allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// How long to wait for a new leader before the session closes. If empty, it is twice the
        /// cluster's leader heartbeat timeout, but at least 10 s.
        pub new_leader_timeout: Option<Nanos> = "", env none, allowed "a duration";
        /// Whether the client may move to another cluster than the one that it first reached, such as a
        /// restored one. Otherwise it fails with [`ClusterError::OtherCluster`].
        pub accepts_other_cluster: bool = "false", env "TARANIS_CLUSTER_ACCEPTS_OTHER_CLUSTER", allowed "true or false";
        /// How long a request waits for its response, including any leader changes.
        pub request_timeout: Nanos = "30s", env none, allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// How long a client may be silent before it sends a keep-alive. It
        /// must be less than the cluster's session timeout.
        pub keep_alive_interval: Nanos = "1s", env none, allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// The idle strategy that blocking calls use between polls.
        pub idle_strategy: IdleStrategy = "backoff", env none, allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The credentials with which this client authenticates.
        pub credentials: Secret = "", env "TARANIS_CLUSTER_CREDENTIALS", allowed "NAME:PASSWORD, or empty";
        /// A name that the cluster displays with the session.
        pub client_name: String = "", env "AERON_CLUSTER_CLIENT_NAME",
            allowed "up to 100 characters" if |v: &String| v.len() <= 100;
    }
}

impl ClusterContext {
    /// Returns the default settings with the given endpoints, written as `0=host:port,1=host:port`.
    /// If any member is on another machine, set `egress_channel` too.
    pub fn new(ingress_endpoints: impl Into<String>) -> Self {
        Self {
            ingress_endpoints: ingress_endpoints.into(),
            ..Self::default()
        }
    }

    /// Overrides these settings with the process's environment variables, except that no variable leads away from
    /// a cluster that they name. `AERON_CLUSTER_INGRESS_ENDPOINTS` thus counts only if they name none.
    ///
    /// An `AERON_CLUSTER_EGRESS_CHANNEL` without an address is ignored. It is meant for a member in the same
    /// environment, which reads that variable too.
    ///
    /// # Errors
    /// Returns an error for the first variable with an invalid value.
    pub fn with_env(self) -> Result<Self, ConfigError> {
        self.with_variables(system_environment)
    }

    fn with_variables(
        mut self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        let (endpoints, ingress_channel) =
            (self.ingress_endpoints.clone(), self.ingress_channel.clone());
        let egress_channel = self.egress_channel.clone();
        let faults = apply_env(&mut self, lookup);
        let has_address =
            |channel: &str| ChannelUri::parse(channel).is_ok_and(|it| !lacks_address(&it));
        if !endpoints.is_empty() || has_address(&ingress_channel) {
            if endpoints.is_empty() || has_address(&self.ingress_channel) {
                self.ingress_channel = ingress_channel;
            }
            self.ingress_endpoints = endpoints;
        }
        let is_template =
            |uri: ChannelUri| lacks_address(&uri) && !uri.contains(keys::CONTROL_MODE);
        if ChannelUri::parse(&self.egress_channel).is_ok_and(is_template) {
            self.egress_channel = egress_channel;
        }
        faults.into_iter().next().map_or(Ok(self), Err)
    }

    /// Validates the channels, and fills in the default for each empty one. The egress channel has
    /// a default only for a cluster on this machine.
    pub(super) fn concluded(mut self, endpoints: &Endpoints) -> Result<Self, ClusterError> {
        if self.ingress_channel.is_empty() {
            self.ingress_channel = INGRESS.to_owned();
        }
        let ingress = ChannelUri::parse(&self.ingress_channel)?;
        if lacks_address(&ingress) && endpoints.is_empty() {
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

/// Returns the endpoints that a deployment supplies in `AERON_CLUSTER_INGRESS_ENDPOINTS`, as the script
/// `client/run` does, or `fallback` if it supplies none.
pub fn endpoints_from_env(fallback: &str) -> String {
    let supplied = system_environment(ENDPOINTS_VARIABLE).filter(|it| !it.trim().is_empty());
    supplied.unwrap_or_else(|| fallback.to_owned())
}

fn lacks_address(uri: &ChannelUri) -> bool {
    let addresses = [keys::ENDPOINT, keys::CONTROL, keys::TAGS];
    uri.is_udp() && !addresses.iter().any(|key| uri.contains(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_variable_leads_away_from_a_cluster_that_the_program_names() {
        let (own, other, small) = ("0=own:1", "0=other:1", "aeron:udp?term-length=64k");
        let group = "aeron:udp?endpoint=224.0.1.1:1";
        for (named, variable, expected) in [
            (["", ""], small, [other, small]),
            (["", ""], "aeron:ipc", [other, "aeron:ipc"]),
            ([own, ""], small, [own, small]),
            ([own, ""], "aeron:ipc", [own, ""]),
            ([own, ""], group, [own, ""]),
            (["", "aeron:ipc"], small, ["", "aeron:ipc"]),
            (["", group], "aeron:ipc", ["", group]),
        ] {
            let mut context = ClusterContext::new(named[0]);
            named[1].clone_into(&mut context.ingress_channel);
            let lookup = |name: &str| match name {
                ENDPOINTS_VARIABLE => Some(other.to_owned()),
                "AERON_CLUSTER_INGRESS_CHANNEL" => Some(variable.to_owned()),
                _ => None,
            };
            let context = context.with_variables(lookup).unwrap();
            assert_eq!(
                [context.ingress_endpoints, context.ingress_channel],
                expected
            );
        }
    }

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
