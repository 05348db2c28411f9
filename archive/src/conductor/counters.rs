//! What an archive shows of itself among its driver's counters (07 §11).

use taranis_transport::{
    client::{Aeron, ImageInfo},
    counters::type_id,
    uri::quantity::format_duration_ns,
};

use super::core::Core;
use crate::gauge::Gauge;

/// The counters of the archive as a whole, and what they count.
#[derive(Debug)]
pub(super) struct Counters {
    pub(super) errors: i64,
    pub(super) writes: Transfers,
    pub(super) reads: Transfers,
    cycles: Cycles,
    /// In the order of their type ids.
    gauges: [Gauge; 12],
}

/// Reads or writes, each timed from the turn that began it to the turn that saw its end.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    max_ns: i64,
    bytes: i64,
    total_ns: i64,
}

#[derive(Debug, Default)]
struct Cycles {
    begun_ns: Option<i64>,
    max_ns: i64,
    exceeded: i64,
}

impl Transfers {
    pub(super) fn add(&mut self, bytes: i64, took_ns: i64) {
        self.max_ns = self.max_ns.max(took_ns);
        self.bytes += bytes;
        self.total_ns += took_ns;
    }
}

impl Counters {
    pub(super) fn add(aeron: &Aeron, archive_id: i64, threshold_ns: i64) -> Self {
        let threshold = format_duration_ns(threshold_ns);
        let exceeded = format!(
            "archive-conductor work cycle time exceeded count: threshold={threshold} SHARED"
        );
        let names = [
            (type_id::ARCHIVE_ERRORS, "Archive Errors"),
            (
                type_id::ARCHIVE_CONTROL_SESSIONS,
                "Archive Control Sessions",
            ),
            (
                type_id::ARCHIVE_MAX_CYCLE_TIME,
                "archive-conductor max cycle time in ns: SHARED",
            ),
            (type_id::ARCHIVE_CYCLE_TIME_EXCEEDED, &exceeded),
            (
                type_id::RECORDER_MAX_WRITE_TIME,
                "archive-recorder max write time in ns",
            ),
            (
                type_id::RECORDER_TOTAL_WRITE_BYTES,
                "archive-recorder total write bytes",
            ),
            (
                type_id::RECORDER_TOTAL_WRITE_TIME,
                "archive-recorder total write time in ns",
            ),
            (
                type_id::REPLAYER_MAX_READ_TIME,
                "archive-replayer max read time in ns",
            ),
            (
                type_id::REPLAYER_TOTAL_READ_BYTES,
                "archive-replayer total read bytes",
            ),
            (
                type_id::REPLAYER_TOTAL_READ_TIME,
                "archive-replayer total read time in ns",
            ),
            (type_id::RECORDING_SESSIONS, "Archive Recording Sessions"),
            (type_id::REPLAY_SESSIONS, "Archive Replay Sessions"),
        ];
        let gauges = names.map(|(id, name)| {
            let mut suffix = suffix(archive_id);
            if id == type_id::ARCHIVE_ERRORS {
                suffix += concat!(" version=", env!("CARGO_PKG_VERSION"));
            }
            Gauge::add(aeron, id, &archive_id.to_le_bytes(), name, &suffix)
        });
        Self {
            errors: 0,
            writes: Transfers::default(),
            reads: Transfers::default(),
            cycles: Cycles::default(),
            gauges,
        }
    }
}

impl Core {
    /// Once in every turn.
    pub(super) fn show_counters(&mut self) {
        let Counters {
            errors,
            writes,
            reads,
            cycles,
            gauges,
        } = &mut self.counters;
        if let Some(begun_ns) = cycles.begun_ns.replace(self.now.mono_ns) {
            let took_ns = self.now.mono_ns - begun_ns;
            cycles.max_ns = cycles.max_ns.max(took_ns);
            cycles.exceeded += i64::from(took_ns > self.settings.conductor_cycle_threshold.0);
        }
        let values = [
            *errors,
            self.sessions.len() as i64,
            cycles.max_ns,
            cycles.exceeded,
            writes.max_ns,
            writes.bytes,
            writes.total_ns,
            reads.max_ns,
            reads.bytes,
            reads.total_ns,
            self.recorders.len() as i64,
            self.replays.len() as i64,
        ];
        for (gauge, value) in gauges.iter_mut().zip(values) {
            gauge.show(value);
        }
    }

    /// The counter that tells who a control session's client is.
    pub(super) fn session_counter(&self, id: i64, client_info: &str, image: &ImageInfo) -> Gauge {
        let (source, session_id) = (image.source_identity(), image.session_id());
        let client = format!("{client_info} sourceIdentity={source} sessionId={session_id}");
        let name = format!("control-session: {}", client.trim_start());
        let key = [self.archive_id, id].map(i64::to_le_bytes).concat();
        Gauge::add(
            &self.aeron,
            type_id::ARCHIVE_CONTROL_SESSION,
            &key,
            &name,
            &suffix(self.archive_id),
        )
    }
}

fn suffix(archive_id: i64) -> String {
    format!(" - archiveId={archive_id}")
}
