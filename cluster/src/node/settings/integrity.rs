//! The `[integrity]` section of the settings.

use taranis_archive::conductor::inspector::ScrubSettings;
use taranis_runtime::{
    config::{Bytes, Nanos},
    settings,
};

settings! {
    /// How an archive detects damage in its recordings.
    pub struct IntegritySettings {
        /// Whether the archive keeps a checksum for each sector that it records, and verifies it
        /// before use. A member always does.
        pub checksums: bool = "true" via empty_as_true, env "TARANIS_INTEGRITY_CHECKSUMS",
            allowed "true or false";
        /// The time between the starts of two scrubs, which reread all recordings. With 0, only
        /// `taranis cluster scrub` starts one.
        pub scrub_interval: Nanos = "86400s", env "TARANIS_INTEGRITY_SCRUB_INTERVAL",
            allowed "0, or a duration from 1s" if |v: &Nanos| v.0 == 0 || v.0 >= 1_000_000_000;
        /// The most bytes that a scrub reads per second. The default covers 675 GiB in a day.
        pub scrub_rate: Bytes = "8m", env "TARANIS_INTEGRITY_SCRUB_RATE",
            allowed "a size from 64k" if |v: &Bytes| v.0 >= 65_536;
    }
}

/// Up to format 7, the files of `--print-config` hold an empty value.
fn empty_as_true(text: &str) -> &str {
    if text.is_empty() { "true" } else { text }
}

impl IntegritySettings {
    /// Returns how a node's archive scrubs, if it has checksums.
    pub(crate) fn scrub(&self) -> Option<ScrubSettings> {
        self.checksums.then_some(ScrubSettings {
            interval_ns: self.scrub_interval.0,
            rate: self.scrub_rate.0,
        })
    }
}
