//! The counters that the archive publishes through its media driver (07 §11).

use taranis_runtime::{
    clock::Now,
    config::{Nanos, Setting},
    io::Wake,
    readiness::{Due, Readiness, Schedule},
};
use taranis_transport::{
    client::{Aeron, ImageInfo},
    counters::type_id,
    uri::quantity::format_duration_ns,
};

use crate::{
    gauge::Gauge,
    recorder::RecordingSession,
    replayer::ReplaySession,
    settings::{ArchiveSettings, ArchiveThreadingMode},
    worker::{Cycles, Link, Meters, Session},
};

/// The conductor's role name, which also labels its counters.
pub(super) const ROLE: &str = "archive-conductor";

/// The type id of the counter with `max_concurrent_recordings`.
pub const RECORDINGS_MAX: i32 = 2_157;
/// The type id of the counter that is 1 from a refusal for that limit until a recording ends.
pub const REFUSES_RECORDINGS: i32 = 2_158;

const WRITES: [i32; 3] = [
    type_id::RECORDER_MAX_WRITE_TIME,
    type_id::RECORDER_TOTAL_WRITE_BYTES,
    type_id::RECORDER_TOTAL_WRITE_TIME,
];
const READS: [i32; 3] = [
    type_id::REPLAYER_MAX_READ_TIME,
    type_id::REPLAYER_TOTAL_READ_BYTES,
    type_id::REPLAYER_TOTAL_READ_TIME,
];

/// The conductor's counters.
#[derive(Debug)]
pub(crate) struct Counters {
    cycles: Cycles,
    /// The counters for errors, control sessions, recordings, replays, and the limit of recordings with its refusal.
    gauges: [Gauge; 6],
}

/// The current values of the conductor's counters.
pub(crate) struct Totals {
    pub(super) errors: i64,
    pub(super) sessions: usize,
    pub(super) recordings: usize,
    pub(super) replays: usize,
    pub(super) recordings_max: usize,
    pub(super) is_refusing: bool,
}

/// A helper that adds counters to the media driver for one archive id.
struct Adder<'a> {
    aeron: &'a Aeron,
    archive_id: i64,
    mode: ArchiveThreadingMode,
}

impl Counters {
    /// Adds the conductor's counters, and also those of the recorder and the replayer.
    pub(super) fn add(
        aeron: &Aeron,
        archive_id: i64,
        settings: &ArchiveSettings,
        recorder: &mut Link<RecordingSession>,
        replayer: &mut Link<ReplaySession>,
    ) -> Self {
        let mode = if recorder.is_dedicated() {
            ArchiveThreadingMode::Dedicated
        } else {
            ArchiveThreadingMode::Shared
        };
        let add = Adder {
            aeron,
            archive_id,
            mode,
        };
        let errors = add.gauge(type_id::ARCHIVE_ERRORS, "Archive Errors");
        let sessions = add.gauge(
            type_id::ARCHIVE_CONTROL_SESSIONS,
            "Archive Control Sessions",
        );
        let cycles = add.cycles(ROLE, settings.conductor_cycle_threshold);
        add.meters(recorder, "write", WRITES, settings.recorder_cycle_threshold);
        add.meters(replayer, "read", READS, settings.replayer_cycle_threshold);
        let recordings = add.gauge(type_id::RECORDING_SESSIONS, "Archive Recording Sessions");
        let replays = add.gauge(type_id::REPLAY_SESSIONS, "Archive Replay Sessions");
        let max = add.gauge(RECORDINGS_MAX, "Archive max recordings");
        let refusal = add.gauge(REFUSES_RECORDINGS, "Archive refuses recordings");
        Self {
            cycles,
            gauges: [errors, sessions, recordings, replays, max, refusal],
        }
    }

    pub(super) fn show(&mut self, totals: Totals) {
        let [errors, sessions, recordings, replays, max, refusal] = &mut self.gauges;
        max.show(totals.recordings_max as i64);
        refusal.show(totals.is_refusing.into());
        errors.show(totals.errors);
        sessions.show(totals.sessions as i64);
        recordings.show(totals.recordings as i64);
        replays.show(totals.replays as i64);
    }

    /// Measures the time since the conductor last ran or was asked for work.
    pub(super) fn measure_cycle(&mut self, now_ns: i64) {
        self.cycles.show(now_ns);
    }

    pub(super) fn request_wake(&self, now: Now, wake: &mut Wake) {
        self.cycles.request_wake(now, wake);
    }
}

impl Adder<'_> {
    fn gauge(&self, id: i32, name: &str) -> Gauge {
        let mut suffix = suffix(self.archive_id);
        if id == type_id::ARCHIVE_ERRORS {
            suffix += concat!(" version=", env!("CARGO_PKG_VERSION"));
        }
        let key = self.archive_id.to_le_bytes();
        Gauge::add(self.aeron, id, &key, name, &suffix)
    }

    fn cycles(&self, role: &str, Nanos(threshold_ns): Nanos) -> Cycles {
        let (threshold, mode) = (format_duration_ns(threshold_ns), self.mode.show());
        let max = format!("{role} max cycle time in ns: {mode}");
        let over = format!("{role} work cycle time exceeded count: threshold={threshold} {mode}");
        let gauges = [
            self.gauge(type_id::ARCHIVE_MAX_CYCLE_TIME, &max),
            self.gauge(type_id::ARCHIVE_CYCLE_TIME_EXCEEDED, &over),
        ];
        Cycles::new(threshold_ns, gauges)
    }

    fn meters<S: Session>(&self, to: &mut Link<S>, verb: &str, ids: [i32; 3], threshold: Nanos) {
        let (role, [max, bytes, total]) = (S::ROLE, ids);
        to.show_on(Meters {
            client_id: self.aeron.client_id(),
            cycles: to.is_dedicated().then(|| self.cycles(role, threshold)),
            transfers: [
                self.gauge(max, &format!("{role} max {verb} time in ns")),
                self.gauge(bytes, &format!("{role} total {verb} bytes")),
                self.gauge(total, &format!("{role} total {verb} time in ns")),
            ],
        });
    }
}

/// Adds the counter whose label identifies a control session's client.
pub(super) fn session_counter(
    aeron: &Aeron,
    archive_id: i64,
    id: i64,
    client_info: &str,
    image: &ImageInfo,
) -> Gauge {
    let (source, session_id) = (image.source_identity(), image.session_id());
    let client = format!("{client_info} sourceIdentity={source} sessionId={session_id}");
    let name = format!("control-session: {}", client.trim_start());
    let key = [archive_id, id].map(i64::to_le_bytes).concat();
    let type_id = type_id::ARCHIVE_CONTROL_SESSION;
    Gauge::add(aeron, type_id, &key, &name, &suffix(archive_id))
}

pub(super) fn suffix(archive_id: i64) -> String {
    format!(" - archiveId={archive_id}")
}

impl Readiness for Counters {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        // The driver may have yet to add a counter.
        let is_pending = self.gauges.iter().any(Gauge::is_pending) || self.cycles.is_pending();
        schedule.add(Due::busy_if(is_pending));
    }
}
