//! The `[integrity]` section of the settings.

use taranis_archive::__private::ScrubSettings;
use taranis_runtime::{
    config::{Bytes, Nanos},
    settings,
};

use super::NodeSettings;

settings! {
    /// How an archive detects damage in its recordings.
    pub struct IntegritySettings {
        /// Whether the archive keeps a checksum for each sector that it records, and verifies it
        /// before use. If empty, the archive of a cluster member or a backup does, and no other.
        pub checksums: Option<bool> = "", env "TARANIS_INTEGRITY_CHECKSUMS",
            allowed "true, false, or nothing";
        /// The time between the starts of two scrubs, which reread all recordings. With 0, only
        /// `taranis cluster scrub` starts one.
        pub scrub_interval: Nanos = "86400s", env "TARANIS_INTEGRITY_SCRUB_INTERVAL",
            allowed "0, or a duration from 1s" if |v: &Nanos| v.0 == 0 || v.0 >= 1_000_000_000;
        /// The most bytes that a scrub reads per second. The default covers 675 GiB in a day.
        pub scrub_rate: Bytes = "8m", env "TARANIS_INTEGRITY_SCRUB_RATE",
            allowed "a size from 64k" if |v: &Bytes| v.0 >= 65_536;
    }
}

impl IntegritySettings {
    /// Returns how a node's archive scrubs, if it has checksums.
    pub(crate) fn scrub(&self, node: &NodeSettings) -> Option<ScrubSettings> {
        let is_clustered =
            node.cluster.context.members.is_some() || !node.backup.consensus_endpoints.is_empty();
        self.checksums
            .unwrap_or(is_clustered)
            .then_some(ScrubSettings {
                interval_ns: self.scrub_interval.0,
                rate: self.scrub_rate.0,
            })
    }
}
