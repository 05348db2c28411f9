//! The `[cluster]` section of the settings, which configures a cluster member and selects which of
//! its components run in this process (08 §8.1).

use std::{path::PathBuf, sync::LazyLock};

use taranis_runtime::{
    config::{Bytes, ConfigError, Nanos, Row, Setting, Settings},
    io::open_files,
    settings,
};
use taranis_transport::driver::DriverSettings;

use crate::{module::ModuleContext, node::checks::session_capacity, service::ServiceContext};

static ROWS: LazyLock<Vec<Row>> =
    LazyLock::new(|| [ModuleContext::rows(), MemberComponents::rows()].concat());

/// The `[cluster]` settings, made up of two settings structs. No key is in both.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterSettings {
    /// The consensus module's settings, from which the other components derive theirs.
    pub context: ModuleContext,
    /// The components that run in this process, and the settings of its services.
    pub components: MemberComponents,
}

settings! {
    /// The components of a member that run in this process, in addition to its driver and archive.
    pub struct MemberComponents {
        /// The service that runs in this process. `own` is that of your program, and `auction` makes
        /// `taranis node` run the example. With `none`, the service container runs in a separate process.
        pub service: ServiceChoice = "own", env "TARANIS_CLUSTER_SERVICE", allowed "own, auction or none";
        /// The id of this process's service among the node's services.
        pub service_id: i32 = "0", env "AERON_CLUSTER_SERVICE_ID",
            allowed "0 to 9, less than service_count" if |id: &i32| (0..=9).contains(id);
        /// The service's name in its counters and its mark file. Empty:
        /// `clustered-service-<cluster>-<service>`.
        pub service_name: String = "", env "AERON_CLUSTER_SERVICE_NAME", allowed "text";
        /// Whether the services in this process respond to clients. If false, they never open
        /// egress publications.
        pub service_responder: bool = "true", env "AERON_CLUSTER_SERVICE_RESPONDER", allowed "true or false";
        /// Service duty cycles that take longer than this are counted.
        pub service_cycle_threshold: Nanos = "100ms", env "AERON_CLUSTER_SERVICE_CYCLE_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// Service snapshots that take longer than this are counted.
        pub service_snapshot_threshold: Nanos = "1s", env "AERON_CLUSTER_SERVICE_SNAPSHOT_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// The length of the error log in each service's mark file.
        pub service_error_buffer_length: Bytes = "1m", env "AERON_CLUSTER_SERVICE_ERROR_BUFFER_LENGTH",
            allowed "1m to 2g less 8k" if |v: &Bytes| (1 << 20..=(1 << 31) - 8193).contains(&v.0);
        /// The rate, in bytes per second, at which a service's incremental snapshot is written
        /// while messages arrive. The rate doubles after each minute. 0: no limit.
        pub snapshot_rate: Bytes = "32m", env "TARANIS_CLUSTER_SNAPSHOT_RATE", allowed "a number of bytes";
        /// The consensus module that runs in this process. With `none`, the module runs in a
        /// separate process, and may be Aeron's.
        pub module: ModuleChoice = "own", env "TARANIS_CLUSTER_MODULE", allowed "own or none";
        /// The file of users that may open a session, as written by `htpasswd -B`. It must be the
        /// same on all members. Empty: no authentication.
        pub users: Option<PathBuf> = "", env "TARANIS_CLUSTER_USERS", allowed "a file of NAME:HASH lines, or empty";
    }
}

impl Settings for ClusterSettings {
    fn rows() -> &'static [Row] {
        &ROWS
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
        if MemberComponents::rows().iter().any(|row| row.key == key) {
            self.components.set(key, text)
        } else {
            self.context.set(key, text)
        }
    }

    fn get(&self, key: &str) -> Option<String> {
        self.context.get(key).or_else(|| self.components.get(key))
    }

    fn fault(&self, key: &str, text: &str) -> Option<String> {
        let of_first = self.context.fault(key, text);
        of_first.or_else(|| self.components.fault(key, text))
    }
}

/// The service that runs in a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceChoice {
    /// The program's own service.
    Own,
    /// The example auction in `taranis node`, and in any other program its own service.
    Auction,
    /// No service. The service container runs in a separate process.
    None,
}

impl Setting for ServiceChoice {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "own" => Some(Self::Own),
            "auction" => Some(Self::Auction),
            "none" => Some(Self::None),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Own => "own",
            Self::Auction => "auction",
            Self::None => "none",
        }
        .to_owned()
    }
}

/// The consensus module that runs in a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModuleChoice {
    /// This crate's consensus module.
    Own,
    /// No consensus module. It runs in a separate process.
    None,
}

impl Setting for ModuleChoice {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "own" => Some(Self::Own),
            "none" => Some(Self::None),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Own => "own",
            Self::None => "none",
        }
        .to_owned()
    }
}

impl ClusterSettings {
    /// Returns all contradictions between the cluster settings. The list is empty if there are
    /// none.
    pub(crate) fn contradictions(&self) -> Vec<ConfigError> {
        let mut faults = self.context.contradictions();
        if self.components.service != ServiceChoice::None
            && self.components.module == ModuleChoice::Own
        {
            faults.extend(self.fault_of_service(self.components.service_id));
        }
        let placed = |fault| ConfigError::Contradiction(format!("cluster.{fault}"));
        faults.into_iter().map(placed).collect()
    }

    /// Refuses a `max_sessions` that the driver of this process cannot serve.
    pub(super) fn check_sessions(&self, driver: &DriverSettings) -> Result<(), ConfigError> {
        match self.components.module {
            ModuleChoice::Own => {
                session_capacity::check(&self.context, driver, open_files::limit())
            }
            ModuleChoice::None => Ok(()),
        }
    }

    /// Returns an error message if `service_id` is out of range for `service_count`.
    pub(crate) fn fault_of_service(&self, service_id: i32) -> Option<String> {
        let count = self.context.service_count;
        let is_there = usize::try_from(service_id).is_ok_and(|id| id < count);
        (!is_there).then(|| {
            format!(
                "service_id=`{service_id}` is invalid; expected less than service_count=`{count}`"
            )
        })
    }

    /// Returns the settings of the service container.
    pub(crate) fn service_context(&self) -> ServiceContext {
        let context = &self.context;
        ServiceContext {
            service_id: self.components.service_id,
            cluster_id: context.cluster_id,
            cluster_dir: context.dir.clone(),
            control_channel: context.control_channel.clone(),
            service_stream_id: context.service_stream_id,
            consensus_module_stream_id: context.consensus_module_stream_id,
            app_version: context.app_version,
            log_fragment_limit: context.log_fragment_limit,
            snapshot_channel: context.snapshot_channel.clone(),
            snapshot_stream_id: context.snapshot_stream_id,
            snapshot_rate: self.components.snapshot_rate,
            service_name: self.components.service_name.clone(),
            is_responder: self.components.service_responder,
            cycle_threshold: self.components.service_cycle_threshold,
            snapshot_threshold: self.components.service_snapshot_threshold,
            error_buffer_length: self.components.service_error_buffer_length,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::members::Members;

    fn texts(settings: &ClusterSettings) -> Vec<String> {
        let faults = settings.contradictions();
        faults.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn every_default_can_be_written_and_read_back() {
        let mut settings = ClusterSettings::default();
        for row in ClusterSettings::rows() {
            assert_eq!(settings.get(row.key).unwrap(), row.default);
            settings.set(row.key, row.default).unwrap();
        }
        assert_eq!(settings, ClusterSettings::default());
        assert!(settings.set("service", "auktion").is_err());
        assert!(settings.set("log_channel", "aeron:udp?term-id=3").is_err());
        let row = ClusterSettings::rows()
            .iter()
            .find(|row| row.key == "members");
        assert_eq!(row.unwrap().allowed, Members::ALLOWED);
    }

    /// Each contradiction between settings names the key, its value and what is allowed (08 §8.1).
    #[test]
    fn contradictions_name_keys_values_and_what_is_allowed() {
        let mut settings = ClusterSettings::default();
        assert!(
            texts(&settings)[0].starts_with("cluster.members is not set; expected members `id,")
        );
        for (key, value) in [
            ("members", "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,b:5"),
            ("member_id", "2"),
            ("appointed_leader_id", "3"),
            ("leader_heartbeat_timeout", "200ms"),
            ("startup_canvass_timeout", "399ms"),
        ] {
            settings.set(key, value).unwrap();
        }
        assert_eq!(
            texts(&settings),
            [
                "cluster.member_id=`2` is invalid; expected the id of one of members: 0, 1",
                "cluster.appointed_leader_id=`3` is invalid; expected the id of one of members: 0, 1",
                "cluster.leader_heartbeat_interval=`200ms` is invalid; expected less than leader_heartbeat_timeout=`200ms`",
                "cluster.startup_canvass_timeout=`399ms` is invalid; expected at least twice leader_heartbeat_timeout=`200ms`",
            ]
        );
        for (key, value) in [
            ("member_id", "1"),
            ("appointed_leader_id", ""),
            ("leader_heartbeat_interval", "100ms"),
            ("startup_canvass_timeout", "400ms"),
        ] {
            settings.set(key, value).unwrap();
        }
        assert!(texts(&settings).is_empty());
    }

    /// `service_id` must be less than `service_count`, and a node has 1 to 10 services (08 §5.5).
    #[test]
    fn the_service_id_must_be_less_than_the_service_count() {
        let mut settings = ClusterSettings::default();
        let members = "0,a:1,a:2,a:3,a:0,a:5";
        for (key, value) in [("members", members), ("service_id", "2")] {
            settings.set(key, value).unwrap();
        }
        assert_eq!(
            texts(&settings),
            ["cluster.service_id=`2` is invalid; expected less than service_count=`1`"]
        );
        settings.set("service_count", "3").unwrap();
        assert!(texts(&settings).is_empty());
        assert_eq!(settings.service_context().service_id, 2);
        for (key, value) in [
            ("service_count", "11"),
            ("service_count", "0"),
            ("service_id", "10"),
        ] {
            assert!(settings.set(key, value).is_err(), "{key}={value}");
        }
    }
}
