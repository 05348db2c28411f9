//! Settings of a backup node (08 §8.3).

use taranis_runtime::{
    config::{Nanos, Setting},
    settings,
};
use taranis_transport::security::Secret;

use crate::members::is_endpoint;

settings! {
    /// Settings of a backup node; names and defaults are Aeron's, where Aeron has them. Its directory, cluster id and streams are those of `[cluster]`.
    pub struct BackupContext {
        /// Consensus endpoints of the members that may be asked; empty: those of cluster.members.
        pub consensus_endpoints: String = "", env "AERON_CLUSTER_CONSENSUS_ENDPOINTS",
            allowed "endpoints host:port, joined by commas"
            if |list: &String| list.is_empty() || list.split(',').all(|one| is_endpoint(one.trim()));
        /// Where members answer this node, on an address that they reach; port 0 takes any.
        pub endpoint: String = "localhost:0", env "TARANIS_CLUSTER_BACKUP_ENDPOINT",
            allowed "host:port" if |endpoint: &String| is_endpoint(endpoint);
        /// Where they send their log; empty: any port of the same host.
        pub catchup_endpoint: String = "", env "AERON_CLUSTER_BACKUP_CATCHUP_ENDPOINT",
            allowed "host:port, or nothing" if |endpoint: &String| endpoint.is_empty() || is_endpoint(endpoint);
        /// Channel on which they send their log and their snapshots; the endpoint is added.
        pub catchup_channel: String = "aeron:udp?alias=backup", env "AERON_CLUSTER_BACKUP_CATCHUP_CHANNEL",
            allowed "a UDP channel";
        /// Between two questions for newer snapshots.
        pub interval: Nanos = "3600s", env "AERON_CLUSTER_BACKUP_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a member may take to answer before the next one is asked.
        pub response_timeout: Nanos = "5s", env "AERON_CLUSTER_BACKUP_RESPONSE_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// For how long nothing may come of what is copied before it is begun anew.
        pub progress_timeout: Nanos = "10s", env "AERON_CLUSTER_BACKUP_PROGRESS_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// The longest pause after failures that follow one another; the first is a thirtieth of it.
        pub cool_down_interval: Nanos = "30s", env "AERON_CLUSTER_BACKUP_COOL_DOWN_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Whom to copy from.
        pub source_type: SourceType = "ANY", env "AERON_CLUSTER_BACKUP_SOURCE_TYPE", allowed "ANY, LEADER or FOLLOWER";
        /// Where a new copy of the log begins.
        pub initial_replay_start: ReplayStart = "BEGINNING", env "TARANIS_CLUSTER_BACKUP_INITIAL_REPLAY_START",
            allowed "BEGINNING or LATEST_SNAPSHOT";
        /// Snapshots that are kept, and the log from the oldest of them on; 0: all, and the whole log.
        pub snapshots_kept: usize = "0", env "TARANIS_CLUSTER_BACKUP_SNAPSHOTS_KEPT",
            allowed "0, or a number from 2" if |v: &usize| *v != 1;
        /// Whom this node shows itself as to members that have cluster.users.
        pub credentials: Secret = "", env "TARANIS_CLUSTER_BACKUP_CREDENTIALS", allowed "NAME:PASSWORD, or empty";
    }
}

/// Which members a backup is taken from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SourceType {
    /// Whoever answers.
    #[default]
    Any,
    /// The leader alone.
    Leader,
    /// Anybody but the leader.
    Follower,
}

impl SourceType {
    /// Whether a member is one to copy from, as far as it knows who leads.
    pub(super) fn accepts(self, member_id: i32, leader_member_id: i32) -> bool {
        match self {
            Self::Any => true,
            Self::Leader => member_id == leader_member_id,
            Self::Follower => member_id != leader_member_id,
        }
    }
}

impl Setting for SourceType {
    fn parse(text: &str) -> Option<Self> {
        let all = [Self::Any, Self::Leader, Self::Follower];
        all.into_iter()
            .find(|one| one.show().eq_ignore_ascii_case(text))
    }

    fn show(&self) -> String {
        match self {
            Self::Any => "ANY",
            Self::Leader => "LEADER",
            Self::Follower => "FOLLOWER",
        }
        .to_owned()
    }
}

/// Where a new copy of the log begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplayStart {
    /// Where the member's begins.
    #[default]
    Beginning,
    /// At its newest snapshot.
    LatestSnapshot,
}

impl Setting for ReplayStart {
    fn parse(text: &str) -> Option<Self> {
        let all = [Self::Beginning, Self::LatestSnapshot];
        all.into_iter()
            .find(|one| one.show().eq_ignore_ascii_case(text))
    }

    fn show(&self) -> String {
        match self {
            Self::Beginning => "BEGINNING",
            Self::LatestSnapshot => "LATEST_SNAPSHOT",
        }
        .to_owned()
    }
}

impl BackupContext {
    /// The host that members reach this node by, with any port.
    pub(crate) fn any_port(&self) -> String {
        let host = self.endpoint.rsplit_once(':').map(|(host, _)| host);
        format!("{}:0", host.unwrap_or("localhost"))
    }

    /// The members that may be asked.
    pub(super) fn endpoints(&self) -> Vec<String> {
        let list = self.consensus_endpoints.split(',').map(str::trim);
        list.filter(|one| !one.is_empty())
            .map(str::to_owned)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::Settings as _;

    use super::*;

    #[test]
    fn every_default_can_be_written_and_read_back() {
        let mut context = BackupContext::default();
        for row in BackupContext::rows() {
            assert_eq!(context.get(row.key).unwrap(), row.default);
            context.set(row.key, row.default).unwrap();
        }
        assert_eq!(context, BackupContext::default());
        for (key, value) in [
            ("consensus_endpoints", "a:1,b"),
            ("source_type", "LEADERS"),
            ("snapshots_kept", "1"),
            ("endpoint", "a"),
        ] {
            assert!(context.set(key, value).is_err(), "{key}={value}");
        }
        context.set("consensus_endpoints", "a:1, b:2").unwrap();
        assert_eq!(context.endpoints(), ["a:1", "b:2"]);
    }

    #[test]
    fn a_follower_is_who_does_not_lead_also_where_nobody_does_09_18() {
        let accepting = |leader| {
            let all = [SourceType::Any, SourceType::Leader, SourceType::Follower];
            all.map(|source| source.accepts(1, leader))
        };
        assert_eq!(accepting(1), [true, true, false]);
        assert_eq!(accepting(0), [true, false, true]);
        assert_eq!(accepting(-1), [true, false, true]);
    }
}
