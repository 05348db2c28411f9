//! Settings of a service container (08 §8.2).

use std::path::{Path, PathBuf};

use taranis_runtime::{
    config::{Bytes, Nanos, Settings as _},
    settings,
};

use super::error::ContainerError;
use crate::{
    consensus::codecs::mark::ClusterComponentType,
    storage::mark::{MarkSpec, NONE},
};

const SERVICE_ID_MAX: i32 = 9;

settings! {
    /// The settings of a service container. Names and defaults follow Aeron's. The stream ids and
    /// the cluster id must match those of the consensus module.
    pub struct ServiceContext {
        /// The cluster id, which distinguishes clusters that share a media driver.
        pub cluster_id: i32 = "0", env "AERON_CLUSTER_ID", allowed "a 32-bit number";
        /// The id of this service among the services of its node.
        pub service_id: i32 = "0", env "AERON_CLUSTER_SERVICE_ID",
            allowed "0 to 9" if |id: &i32| (0..=SERVICE_ID_MAX).contains(id);
        /// The service's name. If empty, it is `clustered-service-<cluster>-<service>`.
        pub service_name: String = "", env "AERON_CLUSTER_SERVICE_NAME", allowed "text";
        /// The directory of the service's mark file.
        pub cluster_dir: PathBuf = "aeron-cluster", env "AERON_CLUSTER_DIR", allowed "a path";
        /// The channel between the consensus module and the services.
        pub control_channel: String = "aeron:ipc?term-length=128k", env "AERON_CLUSTER_CONTROL_CHANNEL",
            allowed "a channel";
        /// The stream id for messages from the consensus module.
        pub service_stream_id: i32 = "104", env "AERON_CLUSTER_SERVICE_STREAM_ID", allowed "a 32-bit number";
        /// The stream id for messages to the consensus module.
        pub consensus_module_stream_id: i32 = "105", env "AERON_CLUSTER_CONSENSUS_MODULE_STREAM_ID",
            allowed "a 32-bit number";
        /// Whether the service responds to clients. If false, it opens no egress publications.
        pub is_responder: bool = "true", env "AERON_CLUSTER_SERVICE_RESPONDER", allowed "true or false";
        /// The maximum number of log fragments processed in one duty cycle.
        pub log_fragment_limit: usize = "2000", env "AERON_CLUSTER_LOG_FRAGMENT_LIMIT",
            allowed "at least 1" if |limit: &usize| *limit >= 1;
        /// The channel on which snapshots are sent to the archive. One piece of a snapshot can be
        /// at most an eighth of its term length.
        pub snapshot_channel: String = "aeron:ipc?alias=snapshot", env "AERON_CLUSTER_SNAPSHOT_CHANNEL", allowed "a channel";
        /// The stream id for snapshots. If empty, it is 106.
        pub snapshot_stream_id: Option<i32> = "", env "AERON_CLUSTER_SNAPSHOT_STREAM_ID", allowed "a 32-bit number, or nothing";
        /// Snapshots that take longer than this increment a counter.
        pub snapshot_threshold: Nanos = "1s", env "AERON_CLUSTER_SERVICE_SNAPSHOT_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// The rate limit, in bytes per second, for a snapshot that is written in pieces while the
        /// log advances. It doubles after each minute of a snapshot. 0 means no limit.
        pub snapshot_rate: Bytes = "32m", env "TARANIS_CLUSTER_SNAPSHOT_RATE", allowed "a number of bytes";
        /// The length of the error log in the mark file.
        pub error_buffer_length: Bytes = "1m", env "AERON_CLUSTER_SERVICE_ERROR_BUFFER_LENGTH",
            allowed "1m to 2g less 8k" if |v: &Bytes| (1 << 20..=(1 << 31) - 8193).contains(&v.0);
        /// Duty cycles that take longer than this increment a counter.
        pub cycle_threshold: Nanos = "100ms", env "AERON_CLUSTER_SERVICE_CYCLE_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// The application's semantic version, which is stored as major << 16 | minor << 8 | patch.
        /// By default, a log with a different major version stops the node.
        pub app_version: i32 = "1" via crate::consensus::versions::packed, env none,
            allowed "MAJOR.MINOR.PATCH with numbers up to 255, or the packed number; not 0" if |v: &i32| (1..=0xFF_FF_FF).contains(v);
    }
}

impl ServiceContext {
    /// Returns the configured service name, or Aeron's default name if none is set.
    pub(crate) fn name(&self) -> String {
        if self.service_name.is_empty() {
            format!("clustered-service-{}-{}", self.cluster_id, self.service_id)
        } else {
            self.service_name.clone()
        }
    }

    /// Validates every setting.
    ///
    /// # Errors
    /// Returns [`ContainerError::Setting`] for the first invalid setting.
    pub(crate) fn check(&self) -> Result<(), ContainerError> {
        let mut taken = self.clone();
        for row in Self::rows() {
            let value = self.get(row.key).unwrap_or_default();
            taken
                .set(row.key, &value)
                .map_err(|allowed| ContainerError::Setting {
                    key: row.key,
                    value,
                    allowed,
                })?;
        }
        Ok(())
    }
}

/// Returns the path and contents of the service's mark file, for a media driver in `aeron_dir`.
pub fn mark_spec(context: &ServiceContext, aeron_dir: &Path) -> MarkSpec {
    MarkSpec {
        path: context
            .cluster_dir
            .join(mark_name(context.service_id) + ".dat"),
        component: ClusterComponentType::Container,
        archive_stream_id: NONE,
        service_stream_id: context.service_stream_id,
        consensus_module_stream_id: context.consensus_module_stream_id,
        ingress_stream_id: NONE,
        member_id: NONE,
        service_id: context.service_id,
        cluster_id: context.cluster_id,
        error_buffer_length: usize::try_from(context.error_buffer_length.0).unwrap_or(usize::MAX),
        texts: [
            aeron_dir.display().to_string(),
            context.control_channel.clone(),
            String::new(),
            context.name(),
            String::new(),
            String::new(),
        ],
    }
}

/// Returns the name of a service's mark file in the cluster directory, without `.dat`.
pub(crate) fn mark_name(service_id: i32) -> String {
    format!("cluster-mark-service-{service_id}")
}
