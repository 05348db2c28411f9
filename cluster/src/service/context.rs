//! Settings of a service container (08 §8.2).

use std::path::{Path, PathBuf};

use taranis_runtime::{
    config::{Bytes, Nanos, Settings as _},
    settings,
};

use super::error::ContainerError;
use crate::{
    codecs::mark::ClusterComponentType,
    mark::{MarkSpec, NONE},
};

const SERVICE_ID_MAX: i32 = 9;

settings! {
    /// Settings of a service container; names and defaults are Aeron's. Streams and cluster id must be those of the consensus
    /// module.
    pub struct ServiceContext {
        /// The cluster, where a driver serves several.
        pub cluster_id: i32 = "0", env "AERON_CLUSTER_ID", allowed "a 32-bit number";
        /// The service among those of its node.
        pub service_id: i32 = "0", env "AERON_CLUSTER_SERVICE_ID",
            allowed "0 to 9" if |id: &i32| (0..=SERVICE_ID_MAX).contains(id);
        /// Its name; empty: `clustered-service-<cluster>-<service>`.
        pub service_name: String = "", env "AERON_CLUSTER_SERVICE_NAME", allowed "text";
        /// Where its mark file is.
        pub cluster_dir: PathBuf = "aeron-cluster", env "AERON_CLUSTER_DIR", allowed "a path";
        /// Channel between consensus module and services.
        pub control_channel: String = "aeron:ipc?term-length=128k", env "AERON_CLUSTER_CONTROL_CHANNEL",
            allowed "a channel";
        /// Stream from the consensus module.
        pub service_stream_id: i32 = "104", env "AERON_CLUSTER_SERVICE_STREAM_ID", allowed "a 32-bit number";
        /// Stream to the consensus module.
        pub consensus_module_stream_id: i32 = "105", env "AERON_CLUSTER_CONSENSUS_MODULE_STREAM_ID",
            allowed "a 32-bit number";
        /// Whether it answers clients; one that doesn't never opens a way to them.
        pub is_responder: bool = "true", env "AERON_CLUSTER_SERVICE_RESPONDER", allowed "true or false";
        /// Fragments of the log taken in one turn.
        pub log_fragment_limit: usize = "2000", env "AERON_CLUSTER_LOG_FRAGMENT_LIMIT",
            allowed "at least 1" if |limit: &usize| *limit >= 1;
        /// Channel of its snapshots on their way into the archive; a piece may have an eighth of its term length.
        pub snapshot_channel: String = "aeron:ipc?alias=snapshot", env "AERON_CLUSTER_SNAPSHOT_CHANNEL", allowed "a channel";
        /// Its stream; empty: 106.
        pub snapshot_stream_id: Option<i32> = "", env "AERON_CLUSTER_SNAPSHOT_STREAM_ID", allowed "a 32-bit number, or nothing";
        /// Snapshots longer than this are counted.
        pub snapshot_threshold: Nanos = "1s", env "AERON_CLUSTER_SERVICE_SNAPSHOT_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// Bytes per second at which a service's snapshot in pieces is written while messages come; twice as many after each minute. 0: as many as go.
        pub snapshot_rate: Bytes = "32m", env "TARANIS_CLUSTER_SNAPSHOT_RATE", allowed "a number of bytes";
        /// Room for errors in the mark file.
        pub error_buffer_length: Bytes = "1m", env "AERON_CLUSTER_SERVICE_ERROR_BUFFER_LENGTH",
            allowed "1m to 2g less 8k" if |v: &Bytes| (1 << 20..=(1 << 31) - 8193).contains(&v.0);
        /// Turns longer than this are counted.
        pub cycle_threshold: Nanos = "100ms", env "AERON_CLUSTER_SERVICE_CYCLE_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// The application's version, packed; a log of another major version stops the node.
        pub app_version: i32 = "1", env none,
            allowed "major << 16 | minor << 8 | patch, from 1" if |v: &i32| (1..=0xFF_FF_FF).contains(v);
    }
}

impl ServiceContext {
    /// The service's name, as it was given or by Aeron's rule.
    pub fn name(&self) -> String {
        if self.service_name.is_empty() {
            format!("clustered-service-{}-{}", self.cluster_id, self.service_id)
        } else {
            self.service_name.clone()
        }
    }

    /// What its mark file says, over a driver in that directory.
    pub fn mark(&self, aeron_dir: &Path) -> MarkSpec {
        MarkSpec {
            path: self
                .cluster_dir
                .join(format!("cluster-mark-service-{}.dat", self.service_id)),
            component: ClusterComponentType::Container,
            archive_stream_id: NONE,
            service_stream_id: self.service_stream_id,
            consensus_module_stream_id: self.consensus_module_stream_id,
            ingress_stream_id: NONE,
            member_id: NONE,
            service_id: self.service_id,
            cluster_id: self.cluster_id,
            error_buffer_length: usize::try_from(self.error_buffer_length.0).unwrap_or(usize::MAX),
            texts: [
                aeron_dir.display().to_string(),
                self.control_channel.clone(),
                String::new(),
                self.name(),
                String::new(),
                String::new(),
            ],
        }
    }

    /// Checks every setting against what is allowed.
    ///
    /// # Errors
    /// [`ContainerError::Setting`] for the first fault.
    pub fn check(&self) -> Result<(), ContainerError> {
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
