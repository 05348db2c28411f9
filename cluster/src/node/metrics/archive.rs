//! The `taranis_archive_*` metrics. Only an archive with checksums has those of its integrity.

use std::collections::BTreeMap;

use taranis_archive::conductor::{RECORDINGS_MAX, inspector::IntegrityCounter};
use taranis_transport::{
    counters::type_id,
    tools::{
        prometheus::{Metrics, Value},
        sample::Sample,
    },
};

use crate::admin::local::integrity::sampled;

/// A metric's name, its help text, its counter's type, and the conversion of that counter's value.
type Row = (&'static str, &'static str, i32, fn(i64) -> Value);

const ROWS: [Row; 6] = [
    (
        "taranis_archive_recordings",
        "The active recordings.",
        type_id::RECORDING_SESSIONS,
        Value::Gauge,
    ),
    (
        "taranis_archive_recordings_max",
        "The value of archive.max_concurrent_recordings.",
        RECORDINGS_MAX,
        Value::Gauge,
    ),
    (
        "taranis_archive_damaged_bytes",
        "The recorded bytes that are known to be damaged now.",
        IntegrityCounter::DamagedBytes as i32,
        Value::Gauge,
    ),
    (
        "taranis_archive_damage_found_bytes",
        "The damaged bytes that the archive has found since its start.",
        IntegrityCounter::FoundBytes as i32,
        Value::Total,
    ),
    (
        "taranis_archive_damage_repaired_bytes",
        "The damaged bytes that were repaired, or are no longer needed.",
        IntegrityCounter::RepairedBytes as i32,
        Value::Total,
    ),
    (
        "taranis_archive_last_scrub_timestamp_seconds",
        "When the last scrub ended, or 0 if none has since the archive's start.",
        IntegrityCounter::LastScrub as i32,
        |ms| Value::Gauge(ms / 1_000),
    ),
];

/// Adds the metrics of every archive in the sample.
pub(super) fn add(metrics: &mut Metrics, sample: &Sample) {
    // A killed archive's counters stay for some time. Its successor has a higher client id.
    let mut all: Vec<_> = sample.of_type(type_id::ARCHIVE_CONTROL_SESSIONS).collect();
    all.sort_by_key(|it| it.owner_id);
    let newest: BTreeMap<_, _> = (all.into_iter())
        .filter_map(|it| Some((i64::from_le_bytes(*it.key.first_chunk()?), it)))
        .collect();
    for (id, archive) in newest {
        for (name, help, which, convert) in ROWS {
            if let Some(value) = sampled(sample, archive, which) {
                let labels = vec![("archive_id", id.to_string())];
                metrics.add(name, help, labels, convert(value));
            }
        }
    }
}
