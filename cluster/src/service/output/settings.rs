//! The `[output]` section of the settings.

use std::path::Path;

use taranis_runtime::{
    config::{Bytes, Nanos},
    settings,
};

use crate::storage::volume_size;

settings! {
    /// The limits on what a service sends: its queues to clients, and its output stream. They may
    /// differ between members.
    pub struct OutputSettings {
        /// The most bytes that `ClientSession::send` queues for one client. The session of a client
        /// that falls further behind is closed.
        pub session_queue_length: Bytes = "16m", env "TARANIS_OUTPUT_SESSION_QUEUE_LENGTH",
            allowed "a size from 1k" if |v: &Bytes| v.0 >= 1_024;
        /// The most bytes that a service queues for all clients. Beyond it, the session with the
        /// longest queue is closed.
        pub total_queue_length: Bytes = "256m", env "TARANIS_OUTPUT_TOTAL_QUEUE_LENGTH",
            allowed "a size from 1k" if |v: &Bytes| v.0 >= 1_024;
        /// How much of a service's output stream a member keeps. It deletes whole segment files
        /// before that. With 0, there is no limit.
        pub retention_size: Bytes = "16g", env "TARANIS_OUTPUT_RETENTION_SIZE", allowed "a size";
        /// How long a member keeps a service's output stream, unless `retention_size` is reached
        /// first. With 0, there is no limit.
        pub retention_age: Nanos = "604800s", env "TARANIS_OUTPUT_RETENTION_AGE", allowed "a duration";
        /// The percentage of the archive's volume to which `retention_size` is lowered at the start,
        /// for each service. With 0, it is not lowered.
        pub retention_percent: u32 = "0", env "TARANIS_OUTPUT_RETENTION_PERCENT",
            allowed "0 to 100" if |v: &u32| *v <= 100;
    }
}

impl OutputSettings {
    /// Returns the settings for an archive in this directory, which need not exist yet.
    pub(crate) fn for_archive(&self, dir: &Path) -> Self {
        let mut settings = self.clone();
        if self.retention_percent > 0
            && let Some(total) = volume_size(dir)
        {
            let (share, size) = (
                total / 100 * u64::from(self.retention_percent),
                self.retention_size.0,
            );
            settings.retention_size = Bytes(if size == 0 { share } else { size.min(share) });
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;

    #[test]
    fn the_retained_size_is_at_most_its_percentage_of_the_volume() {
        let fresh = FreshDir::in_shm("output-percent");
        let total = volume_size(fresh.path()).unwrap();
        let size = |retention_percent, size| {
            let settings = OutputSettings {
                retention_percent,
                retention_size: Bytes(size),
                ..OutputSettings::default()
            };
            settings
                .for_archive(&fresh.path().join("not/yet"))
                .retention_size
                .0
        };
        let fifth = total / 100 * 20;
        let sizes = [size(20, total), size(20, 0), size(20, 1), size(0, total)];
        assert_eq!(sizes, [fifth, fifth, 1, total]);
    }
}
