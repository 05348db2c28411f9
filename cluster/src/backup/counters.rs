//! The counters in which a backup node publishes its state and progress (08 §6, 09 §18).

use taranis_transport::{
    client::{Adding, Aeron, ClientError, Counter},
    counters::type_id,
};

use crate::module::monitoring::counters::{Row, VERSION, poll_all};

/// The type id of the counter of committed bytes that a backup lacks, which is 0 while it keeps up.
/// Aeron has no such counter.
pub(crate) const BACKUP_LAG: i32 = 2_123;

/// The type id of the counter that is 1 while the cluster has another history than the backup.
pub(crate) const BACKUP_DIVERGED: i32 = 2_129;

/// The values of the backup state counter (type id 208).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackupState {
    Query = 0,
    SnapshotRetrieve = 1,
    LiveLogRecord = 2,
    LiveLogReplay = 3,
    UpdateRecordingLog = 4,
    BackingUp = 5,
    ResetBackup = 6,
    Closed = 7,
}

impl BackupState {
    /// Aeron's names of the states, indexed by counter value.
    pub(crate) const NAMES: [&str; 8] = [
        "BACKUP_QUERY",
        "SNAPSHOT_RETRIEVE",
        "LIVE_LOG_RECORD",
        "LIVE_LOG_REPLAY",
        "UPDATE_RECORDING_LOG",
        "BACKING_UP",
        "RESET_BACKUP",
        "CLOSED",
    ];
}

#[derive(Clone, Copy)]
enum CounterKind {
    State,
    Position,
    Deadline,
    Errors,
    Snapshots,
    Lag,
    Diverged,
}

/// The type id and label of each counter, in the order of [`CounterKind`].
const LABELS: [Row; 7] = [
    (type_id::BACKUP_STATE, "ClusterBackup State"),
    (
        type_id::BACKUP_LIVE_LOG_POSITION,
        "ClusterBackup live log position",
    ),
    (
        type_id::BACKUP_QUERY_DEADLINE,
        "ClusterBackup next query deadline in ms",
    ),
    (type_id::BACKUP_ERRORS, "ClusterBackup Errors"),
    (
        type_id::BACKUP_SNAPSHOT_RETRIEVE_COUNT,
        "ClusterBackup snapshots retrieved",
    ),
    (BACKUP_LAG, "ClusterBackup lag in bytes"),
    (BACKUP_DIVERGED, "ClusterBackup has another history"),
];

/// The backup's counters, while the requests to add them to the driver are pending.
#[derive(Debug)]
pub(super) struct Connecting(Vec<Adding<Counter>>);

#[derive(Debug)]
pub(super) struct Counters(Vec<Counter>);

impl Connecting {
    pub(super) fn new(aeron: &Aeron, cluster_id: i32) -> Result<Self, ClientError> {
        let add = |(type_id, name): Row| {
            let has_version = type_id == type_id::BACKUP_ERRORS;
            let version = if has_version { VERSION } else { "" };
            let label = format!("{name} - clusterId={cluster_id}{version}");
            aeron.async_add_counter(type_id, &cluster_id.to_le_bytes(), &label)
        };
        let adding = LABELS.into_iter().map(|row| add(row).map(Adding::Pending));
        adding.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn poll(&mut self) -> Result<Option<Counters>, ClientError> {
        Ok(poll_all(&mut self.0)?.map(Counters))
    }
}

impl Counters {
    pub(super) fn set_state(&self, state: BackupState) {
        self.set(CounterKind::State, state as i64);
    }

    /// Publishes the position up to which a member could restore the log from the files.
    pub(super) fn set_position(&self, log_position: i64) {
        self.set(CounterKind::Position, log_position);
    }

    pub(super) fn set_lag(&self, bytes: i64) {
        self.set(CounterKind::Lag, bytes);
    }

    pub(super) fn set_diverged(&self, is_diverged: bool) {
        self.set(CounterKind::Diverged, is_diverged.into());
    }

    /// Publishes the time of the next backup query, in epoch milliseconds.
    pub(super) fn set_deadline(&self, epoch_ms: i64) {
        self.set(CounterKind::Deadline, epoch_ms);
    }

    /// Replaces the time of the next backup query, unless an operator has. Returns whether it did.
    pub(super) fn swap_deadline(&self, before_ms: i64, epoch_ms: i64) -> bool {
        let counter = self.0.get(CounterKind::Deadline as usize);
        counter.is_some_and(|it| it.compare_and_set(before_ms, epoch_ms))
    }

    /// Returns the time of the next backup query. An operator may have changed the counter.
    pub(super) fn deadline(&self) -> i64 {
        let counter = self.0.get(CounterKind::Deadline as usize);
        counter.map_or(i64::MAX, Counter::get)
    }

    pub(super) fn on_error(&self) {
        self.add(CounterKind::Errors);
    }

    pub(super) fn on_snapshot(&self) {
        self.add(CounterKind::Snapshots);
    }

    fn set(&self, which: CounterKind, value: i64) {
        if let Some(counter) = self.0.get(which as usize) {
            counter.set(value);
        }
    }

    fn add(&self, which: CounterKind) {
        if let Some(counter) = self.0.get(which as usize) {
            counter.increment();
        }
    }
}
