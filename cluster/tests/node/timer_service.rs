//! A service that schedules one timer for each client message.
//!
//! The test data in `tests/kept` contains snapshots and timers of this service. Its snapshot format
//! and its rule for deadlines must therefore not change.

use std::{collections::BTreeMap, env, iter, process::Child};

use taranis_cluster::{
    node::{Flag, NodeBuilder, NodeSettings},
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
};
use taranis_transport::client::Counter;

use crate::{
    harness::{Nodes, SETTINGS},
    timer_workload::start_service,
};

/// This service's id. Id 0 belongs to the example auction service, which runs beside it.
const SERVICE_ID: i32 = 1;
/// Every tenth timer is due after this delay. All others are due at once.
const DELAY_MS: i64 = 3_600_000;
const RESTORED_TYPE: i32 = 1_231;
const FIRST_DELAYED_TYPE: i32 = 1_232;
const FIRED_TYPE: i32 = 1_233;
/// The type ids and labels of the counters. The number of fired timers is stored last, so the other
/// counters are at least as new.
const COUNTERS: [(i32, &str); 3] = [
    (RESTORED_TYPE, "timers: pending in the snapshot"),
    (FIRST_DELAYED_TYPE, "timers: position of the first delayed"),
    (FIRED_TYPE, "timers: fired"),
];

/// The counters of the service on one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimerCounts {
    /// The number of timers that have fired since the cluster first started.
    pub(crate) fired: i64,
    /// The number of pending timers in the snapshot that the service loaded.
    pub(crate) restored: i64,
    /// The log position of the first delayed timer that fired in this process, or 0.
    pub(crate) first_delayed_position: i64,
}

impl TimerCounts {
    pub(crate) fn read(nodes: &Nodes, id: usize) -> Option<Self> {
        Some(Self {
            fired: nodes.counter(id, FIRED_TYPE)?,
            restored: nodes.counter(id, RESTORED_TYPE)?,
            first_delayed_position: nodes.counter(id, FIRST_DELAYED_TYPE)?,
        })
    }
}

/// The process that runs the service for one member. Dropping it kills the process.
pub(crate) struct TimerProcess(Child);

impl TimerProcess {
    pub(crate) fn start(nodes: &Nodes, id: usize) -> Self {
        let test = "timer_service::child_that_is_a_service";
        Self(start_service(nodes, id, test))
    }
}

impl Drop for TimerProcess {
    fn drop(&mut self) {
        // The process may already have exited with its member.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "run by the tests in kept.rs, in a process of its own"]
fn child_that_is_a_service() {
    let settings = env::var(SETTINGS).unwrap();
    let flags = settings.lines().map(|text| Flag::parse(text).unwrap());
    let settings = NodeSettings::load(&[], |_| None, &flags.collect::<Vec<_>>()).unwrap();
    let mut builder = NodeBuilder::new().unwrap();
    let service = Box::<TimerService>::default();
    builder
        .add_service_as(&settings, SERVICE_ID, service)
        .unwrap();
    builder.run(&settings.process).unwrap().wait().unwrap();
}

/// The service fails if a timer fires twice, fires early or was never scheduled.
#[derive(Default)]
struct TimerService {
    scheduled: i64,
    /// The deadlines of the pending timers by correlation id.
    pending: BTreeMap<i64, i64>,
    restored: i64,
    first_delayed_position: Option<i64>,
    counters: Vec<Counter>,
}

fn is_delayed(id: i64) -> bool {
    id % 10 == 0
}

impl TimerService {
    fn update_counters(&self) {
        let fired = self.scheduled - i64::try_from(self.pending.len()).unwrap();
        let position = self.first_delayed_position.unwrap_or(0);
        for (counter, value) in self.counters.iter().zip([self.restored, position, fired]) {
            counter.set(value);
        }
    }
}

impl ClusteredService for TimerService {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        for (type_id, label) in COUNTERS {
            let counter = cluster.aeron().async_add_counter(type_id, &[], label)?;
            self.counters.push(cluster.wait(counter)?);
        }
        Ok(())
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        self.scheduled += 1;
        let id = self.scheduled;
        let deadline = timestamp + if is_delayed(id) { DELAY_MS } else { 0 };
        self.pending.insert(id, deadline);
        loop {
            match cluster.schedule_timer(id, deadline) {
                Ok(_) => return Ok(()),
                Err(not_sent) if not_sent.is_retryable() => cluster.idle()?,
                Err(not_sent) => return Err(not_sent.into()),
            }
        }
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        id: i64,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        let deadline = self.pending.remove(&id);
        if deadline.is_none_or(|deadline| timestamp < deadline) {
            return Err(format!("timer {id} fired at {timestamp}, due: {deadline:?}").into());
        }
        if is_delayed(id) && self.first_delayed_position.is_none() {
            self.first_delayed_position = Some(cluster.log_position());
        }
        self.update_counters();
        Ok(())
    }

    /// The snapshot holds the number of scheduled timers, then each pending id and its deadline.
    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let pending = self.pending.iter().flat_map(|(id, due)| [*id, *due]);
        let words = iter::once(self.scheduled).chain(pending);
        let bytes: Vec<u8> = words.flat_map(i64::to_le_bytes).collect();
        Ok(Snapshot::InPieces(Box::new(iter::once(bytes))))
    }

    /// The service does not schedule the timers again: the consensus module must restore them.
    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let bytes = snapshot.read(cluster)?.ok_or("the snapshot is empty")?;
        let words: Vec<i64> = bytes
            .chunks(8)
            .map(|word| i64::from_le_bytes(word.try_into().unwrap()))
            .collect();
        self.scheduled = words[0];
        self.pending = words[1..].chunks(2).map(|it| (it[0], it[1])).collect();
        self.restored = i64::try_from(self.pending.len()).unwrap();
        self.update_counters();
        Ok(())
    }
}
