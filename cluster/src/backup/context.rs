//! Settings of a backup node (08 §8.3).

use taranis_runtime::{
    config::{Nanos, Setting},
    settings,
};
use taranis_transport::security::Secret;

use crate::consensus::members::is_endpoint;

settings! {
    /// The settings of a backup node. Names and defaults match Aeron's where Aeron has the setting.
    /// The directory, cluster id and streams come from `[cluster]`.
    pub struct BackupContext {
        /// Consensus endpoints of the members to query. If empty, they are taken from
        /// cluster.members.
        pub consensus_endpoints: String = "", env "AERON_CLUSTER_CONSENSUS_ENDPOINTS",
            allowed "endpoints host:port, joined by commas"
            if |list: &String| list.is_empty() || list.split(',').all(|one| is_endpoint(one.trim()));
        /// Endpoint on which this node receives the members' responses. Members must be able to
        /// reach it. Port 0 picks a free port, and the host 0.0.0.0 the address from which this
        /// machine reaches the members.
        pub endpoint: String = "localhost:0", env "TARANIS_CLUSTER_BACKUP_ENDPOINT",
            allowed "host:port" if |endpoint: &String| is_endpoint(endpoint);
        /// Endpoint on which this node receives the log. If empty, a free port on the host of
        /// `endpoint` is used.
        pub catchup_endpoint: String = "", env "AERON_CLUSTER_BACKUP_CATCHUP_ENDPOINT",
            allowed "host:port, or nothing" if |endpoint: &String| endpoint.is_empty() || is_endpoint(endpoint);
        /// Channel on which members send their log and snapshots. The endpoint is added to it.
        pub catchup_channel: String = "aeron:udp?alias=backup", env "AERON_CLUSTER_BACKUP_CATCHUP_CHANNEL",
            allowed "a UDP channel";
        /// Interval between queries for newer snapshots.
        pub interval: Nanos = "3600s", env "AERON_CLUSTER_BACKUP_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Time to wait for a member's response before querying the next member.
        pub response_timeout: Nanos = "5s", env "AERON_CLUSTER_BACKUP_RESPONSE_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Time that a copy may make no progress before it is restarted.
        pub progress_timeout: Nanos = "10s", env "AERON_CLUSTER_BACKUP_PROGRESS_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Maximum backoff after consecutive failures. The first backoff is a thirtieth of this.
        pub cool_down_interval: Nanos = "30s", env "AERON_CLUSTER_BACKUP_COOL_DOWN_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Which members to copy from.
        pub source_type: SourceType = "ANY", env "AERON_CLUSTER_BACKUP_SOURCE_TYPE", allowed "ANY, LEADER or FOLLOWER";
        /// Where a new copy of the log starts.
        pub initial_replay_start: ReplayStart = "BEGINNING", env "TARANIS_CLUSTER_BACKUP_INITIAL_REPLAY_START",
            allowed "BEGINNING or LATEST_SNAPSHOT";
        /// Number of snapshots to keep, with the log from the oldest of them onwards. 0 keeps all
        /// snapshots and the whole log.
        pub snapshots_kept: usize = "0", env "TARANIS_CLUSTER_BACKUP_SNAPSHOTS_KEPT",
            allowed "0, or a number from 2" if |v: &usize| *v != 1;
        /// Credentials with which this node authenticates to members that set cluster.users.
        pub credentials: Secret = "", env "TARANIS_CLUSTER_BACKUP_CREDENTIALS", allowed "NAME:PASSWORD, or empty";
    }
}

/// The members that a backup node may copy from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SourceType {
    /// Any member that responds.
    #[default]
    Any,
    /// Only the leader.
    Leader,
    /// Any member except the leader.
    Follower,
}

impl SourceType {
    /// Returns whether a member is an acceptable source, given the leader that it reports.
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

/// The position at which a new copy of the log starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplayStart {
    /// The start of the source member's log.
    #[default]
    Beginning,
    /// The position of the source member's latest snapshot.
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
    /// Returns the host of the `endpoint` setting with port 0.
    pub(crate) fn any_port(&self) -> String {
        let host = self.endpoint.rsplit_once(':').map(|(host, _)| host);
        format!("{}:0", host.unwrap_or("localhost"))
    }

    /// Returns the consensus endpoints of the members to query.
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
    fn the_follower_source_type_accepts_any_non_leader_even_without_a_leader_09_18() {
        let accepting = |leader| {
            let all = [SourceType::Any, SourceType::Leader, SourceType::Follower];
            all.map(|source| source.accepts(1, leader))
        };
        assert_eq!(accepting(1), [true, true, false]);
        assert_eq!(accepting(0), [true, false, true]);
        assert_eq!(accepting(-1), [true, false, true]);
    }
}
