//! A wrapper service (`TimerWorkload`) that adds timers and service messages to another service.
//!
//! Each task is a timer followed by a message to
//! the cluster. The wrapper checks that both arrive as expected.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    ops::RangeInclusive,
};

use taranis_cluster::node::simulated::internals::{into_pieces, work_inline};
use taranis_runtime::{
    idmap::IdMap,
    mem::counters::{CountersReader, ReadableCounter},
};
use taranis_transport::client::Counter;

use super::{
    extra_load::ExtraLoad,
    orders::Orders,
    overload::{self, Spent},
    tally::Tally,
};
use crate::plan::{Feature, Plan};
use taranis_cluster::service::{
    ClientSession, Cluster, ClusteredService, Query, QueryError, Role, ServiceError, Snapshot,
    SnapshotReader, SnapshotWriter,
    typed::{ServiceTypes, StateHash, service_types},
};

/// The counter types for the number of completed tasks and for their digest. Both values are equal
/// on all members that have applied the same log.
const DONE_TYPE: i32 = 1_211;
pub(crate) const DIGEST_TYPE: i32 = 1_212;
/// The counter type for the number of outstanding tasks.
const LEFT_TYPE: i32 = 1_213;
/// The counters in the order in which they are updated. A reader that finds nothing left sees final values.
const COUNTERS: [(i32, &str); 3] = [
    (DIGEST_TYPE, "tasks: digest"),
    (DONE_TYPE, "tasks: done"),
    (LEFT_TYPE, "tasks: left"),
];
/// The prefix of the workload's own service messages.
/// The start of a task's message, as logs store it.
const MARK: &[u8] = b"errand ";
/// The upper bound of a timer's initial delay, in the cluster's time unit.
const LATER_MAX: i64 = 200;

/// A service wrapper that tests a cluster's timers and service messages, in a simulation or in a
/// real deployment.
///
/// Each client message starts a task by scheduling a timer with the task's number. Some timers are
/// immediately rescheduled or cancelled. When a timer fires, the wrapper sends a message to the
/// cluster, and the task is complete when that message arrives.
///
/// The service fails if a timer fires twice or too early, or if a message arrives twice or out of
/// order. A lost timer or message leaves its task outstanding, which [`TimerWorkloadCounters`]
/// shows.
pub struct TimerWorkload {
    service: Box<dyn ClusteredService>,
    ledger: Ledger,
    counters: Vec<Counter>,
    extra_load: ExtraLoad,
    tally: Option<Tally>,
    orders: Option<Orders>,
    highest_version: u16,
    spent: Option<Spent>,
    is_typed: bool,
}

/// Read-only handles to the counters of a member's timer workload.
pub struct TimerWorkloadCounters {
    left: ReadableCounter,
    digest: ReadableCounter,
    done: ReadableCounter,
}

/// The values of a timer workload's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimerWorkloadState {
    /// The number of completed tasks.
    pub done: i64,
    /// A digest of all timer events and workload messages up to the last completed task.
    pub(crate) digest: i64,
    /// The number of tasks that were started and are neither completed nor cancelled.
    pub left: i64,
}

impl TimerWorkload {
    /// Wraps `service`, which must have no timers of its own. It does not see the workload's
    /// messages.
    pub fn around(service: Box<dyn ClusteredService>) -> Self {
        Self {
            service,
            ledger: Ledger::default(),
            counters: Vec::new(),
            extra_load: ExtraLoad::default(),
            tally: None,
            orders: None,
            highest_version: 1,
            spent: None,
            is_typed: false,
        }
    }

    /// Disables the rescheduling of timers, for use with Aeron's consensus module. There, a timer
    /// that is already due when it is rescheduled fires twice.
    #[must_use]
    pub fn on_aerons(mut self) -> Self {
        self.ledger.moves_none = true;
        self
    }

    /// Adds what a run's other clients need: the requests of an exactly-once client, the orders of the
    /// plan's gateway, and the messages of a flood, whose time `spent` adds up. The versions after the
    /// first compute another digest of their timers.
    pub(crate) fn for_run(self, plan: &Plan, spent: Spent, highest_version: u16) -> Self {
        Self {
            extra_load: ExtraLoad::of(plan),
            tally: Some(Tally::default()),
            orders: plan.has(Feature::Gateway).then(Orders::default),
            highest_version,
            spent: Some(spent),
            is_typed: plan.has(Feature::Typed),
            ..self
        }
    }

    fn begin(&mut self, cluster: &mut Cluster<'_>, timestamp: i64) -> Result<(), ServiceError> {
        let (id, plan) = self.ledger.begin(timestamp);
        cluster.schedule_timer(id, plan.deadline)?;
        if let Some(deadline) = plan.moved_to {
            cluster.schedule_timer(id, deadline)?;
        }
        if plan.is_called_off {
            cluster.cancel_timer(id)?;
        }
        self.show();
        Ok(())
    }

    fn pieces(&self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let ledger = self.ledger.to_pieces();
        let tally = [
            self.tally.map(Tally::encode),
            self.orders.map(Orders::encode),
        ];
        (ledger.into_iter().chain(self.extra_load.padding())).chain(tally.into_iter().flatten())
    }

    /// Returns the hash of all that a snapshot holds.
    pub(super) fn whole_state(&self) -> StateHash {
        let mut hasher = DefaultHasher::new();
        let Ledger {
            begun,
            done,
            digest,
            ..
        } = self.ledger;
        (begun, done, digest, self.service.digest()).hash(&mut hasher);
        (
            self.tally.map(Tally::encode),
            self.orders.map(Orders::encode),
        )
            .hash(&mut hasher);
        StateHash {
            value: hasher.finish(),
            length: size_of::<Self>() + self.extra_load.padding_length(),
        }
    }

    fn show(&self) {
        let (done, digest) = self.ledger.done;
        let shown = [digest, done, self.ledger.left()];
        for (counter, value) in self.counters.iter().zip(shown) {
            counter.set(value);
        }
    }
}

impl TimerWorkloadCounters {
    /// Looks up the workload's counters among a member's counters. Returns `None` if the member has
    /// no timer workload or has not allocated the counters yet.
    pub fn find(counters: &CountersReader) -> Option<Self> {
        let of = |type_id: i32| {
            let counter = counters.iter().find(|one| one.type_id() == type_id)?;
            counters.readable(counter.id())
        };
        Some(Self {
            done: of(DONE_TYPE)?,
            digest: of(DIGEST_TYPE)?,
            left: of(LEFT_TYPE)?,
        })
    }

    /// Returns the current values of the counters.
    pub fn shown(&self) -> TimerWorkloadState {
        TimerWorkloadState {
            // The order is the reverse of the updates.
            left: self.left.get(),
            done: self.done.get(),
            digest: self.digest.get(),
        }
    }
}

impl ClusteredService for TimerWorkload {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        if self.is_typed {
            work_inline(cluster);
        }
        let key = [cluster.cluster_id(), cluster.service_id()].map(i32::to_le_bytes);
        for (type_id, label) in COUNTERS {
            let counter = cluster
                .aeron()
                .async_add_counter(type_id, &key.concat(), label)?;
            self.counters.push(cluster.wait(counter)?);
        }
        self.service.on_start(cluster)
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        self.service.on_query(query, answer)
    }

    fn digest(&self) -> Option<u64> {
        self.service.digest()
    }

    fn may_consume(&self, encoded_principal: &[u8]) -> bool {
        self.service.may_consume(encoded_principal)
    }

    fn digest_version(&self) -> u16 {
        self.service.digest_version()
    }

    fn types(&self, _version: u16) -> Option<ServiceTypes<'_>> {
        self.is_typed.then(|| service_types(self))
    }

    fn versions(&self) -> RangeInclusive<u16> {
        1..=self.highest_version
    }

    fn on_version_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        previous: u16,
    ) -> Result<(), ServiceError> {
        self.ledger
            .mix([3, previous.into(), 0, cluster.log_position()]);
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let own = self.pieces();
        Ok(match into_pieces(self.service.on_take_snapshot(cluster)?) {
            Ok(pieces) => Snapshot::TryInPieces(Box::new(own.map(Ok).chain(pieces))),
            Err(other) => other,
        })
    }

    fn write_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        for piece in self.pieces() {
            snapshot.write(cluster, &piece)?;
        }
        self.service.write_snapshot(cluster, snapshot)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.ledger = Ledger {
            moves_none: self.ledger.moves_none,
            ..Ledger::read(cluster, snapshot)?
        };
        self.extra_load.read_padding(cluster, snapshot)?;
        if let Some(tally) = &mut self.tally {
            tally.on_load_snapshot(cluster, snapshot)?;
        }
        if let Some(orders) = &mut self.orders {
            orders.on_load_snapshot(cluster, snapshot)?;
        }
        self.show();
        self.service.on_load_snapshot(cluster, snapshot)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        if session.is_none()
            && let Some(id) = message.strip_prefix(MARK)
        {
            self.ledger.on_message(id, cluster.log_position())?;
            self.show();
            return Ok(());
        }
        match &self.spent {
            Some(spent) if message == overload::MESSAGE => {
                spent.on_message();
                return Ok(());
            }
            Some(spent) if cluster.role() == Role::Leader => spent.on_cheap_message(),
            _ => {}
        }
        if let Some(tally) = self.tally.as_mut().filter(|_| Tally::is_request(message)) {
            return tally.on_session_message(cluster, session, timestamp, message);
        }
        if let Some(orders) = self.orders.as_mut().filter(|_| Orders::is_order(message)) {
            return orders.on_session_message(cluster, session, timestamp, message);
        }
        self.service
            .on_session_message(cluster, session, timestamp, message)?;
        if session.is_some() {
            self.begin(cluster, timestamp)?;
            for _ in 0..self.extra_load.timers_after(self.ledger.begun, cluster)? {
                self.begin(cluster, timestamp)?;
            }
        }
        Ok(())
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        correlation_id: i64,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        let position = cluster.log_position();
        if cluster.version() > 1 {
            self.ledger.mix([4, cluster.version().into(), 0, position]);
        }
        let is_due = self.ledger.on_timer(correlation_id, timestamp, position)?;
        if is_due {
            let message = [MARK, &correlation_id.to_le_bytes()].concat();
            cluster.offer(&message)?;
        }
        Ok(())
    }
}

/// The workload's replicated state: the timers and messages that it requested, and their outcomes.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(super) moves_none: bool,
    pub(crate) begun: i64,
    /// Timers that may still fire.
    pub(crate) timers: IdMap<Timer>,
    /// The ids of the messages that were sent but have not arrived, in sending order.
    pub(crate) messages: VecDeque<i64>,
    pub(super) called_off: i64,
    /// The number of completed tasks, and the digest when the last one completed.
    pub(crate) done: (i64, i64),
    pub(crate) digest: i64,
}

pub(crate) struct Timer {
    /// Earlier deadlines. Each may still fire once, because it may have expired before the timer
    /// was rescheduled or cancelled.
    pub(crate) before: Vec<i64>,
    pub(crate) deadline: Option<i64>,
}

pub(crate) struct TimerPlan {
    deadline: i64,
    moved_to: Option<i64>,
    is_called_off: bool,
}

impl Ledger {
    pub(crate) fn begin(&mut self, timestamp: i64) -> (i64, TimerPlan) {
        self.begun += 1;
        let id = self.begun;
        let deadline = timestamp + id * 7_919 % LATER_MAX;
        let plan = TimerPlan {
            deadline,
            moved_to: (id % 8 == 3 && !self.moves_none).then_some(deadline + LATER_MAX / 2),
            is_called_off: id % 8 == 5,
        };
        let last = plan.moved_to.unwrap_or(deadline);
        let mut before: Vec<i64> = plan.moved_to.map(|_| deadline).into_iter().collect();
        if plan.is_called_off {
            before.push(last);
            self.called_off += 1;
        }
        let deadline = (!plan.is_called_off).then_some(last);
        self.timers.insert(id, Timer { before, deadline });
        (id, plan)
    }

    /// Records a timer event. Returns whether the task must now send its message.
    pub(super) fn on_timer(
        &mut self,
        id: i64,
        timestamp: i64,
        position: i64,
    ) -> Result<bool, String> {
        self.mix([1, id, timestamp, position]);
        let refused = format!("timer {id} fired at {timestamp}, twice or too early");
        let timer = self.timers.get_mut(id).ok_or(&*refused)?;
        if timer.deadline.is_some_and(|deadline| deadline <= timestamp) {
            self.timers.remove(id);
            self.messages.push_back(id);
            return Ok(true);
        }
        let mut before = timer.before.iter();
        let stale = before.position(|deadline| *deadline <= timestamp);
        timer.before.remove(stale.ok_or(refused)?);
        Ok(false)
    }

    fn on_message(&mut self, id: &[u8], position: i64) -> Result<(), String> {
        let next = self.messages.front().copied();
        let id = id.first_chunk().map(|bytes| i64::from_le_bytes(*bytes));
        if id.is_none() || id != next {
            return Err(format!(
                "the message of task {id:?} came, where that of {next:?} is next"
            ));
        }
        self.messages.pop_front();
        self.mix([2, id.unwrap_or_default(), 0, position]);
        self.done = (self.done.0 + 1, self.digest);
        Ok(())
    }

    pub(crate) fn left(&self) -> i64 {
        self.begun - self.called_off - self.done.0
    }

    fn mix(&mut self, words: [i64; 4]) {
        for word in words {
            self.digest = (self.digest ^ word).wrapping_mul(0x100_0000_01b3);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a state with a single task, whose timer has fired.
    fn fired() -> Ledger {
        let mut ledger = Ledger::default();
        let (id, plan) = ledger.begin(1_000);
        assert_eq!(ledger.on_timer(id, plan.deadline, 640), Ok(true));
        ledger
    }

    #[test]
    fn a_task_completes_after_its_timer_and_then_its_message() {
        let mut ledger = fired();
        assert_eq!((ledger.left(), ledger.done.0), (1, 0));
        ledger.on_message(&1_i64.to_le_bytes(), 704).unwrap();
        assert_eq!((ledger.left(), ledger.done.0), (0, 1));
    }

    #[test]
    fn duplicate_early_and_out_of_order_events_are_found() {
        let mut ledger = fired();
        assert!(ledger.on_timer(1, 5_000, 704).is_err());
        let (id, plan) = ledger.begin(1_000);
        assert!(ledger.on_timer(id, plan.deadline - 1, 704).is_err());
        assert!(ledger.on_message(&id.to_le_bytes(), 704).is_err());
        ledger.on_message(&1_i64.to_le_bytes(), 704).unwrap();
        assert!(ledger.on_message(&1_i64.to_le_bytes(), 768).is_err());
        assert!(ledger.on_message(b"short", 768).is_err());
    }

    #[test]
    fn one_late_event_of_a_rescheduled_or_cancelled_timer_is_tolerated() {
        let mut ledger = Ledger::default();
        let plans: Vec<_> = (0..5).map(|_| ledger.begin(1_000)).collect();
        let [.., (moved, plan), _, (called_off, cancelled)] = &*plans else {
            panic!("there are five");
        };
        let late = plan.moved_to.unwrap();
        assert_eq!(ledger.on_timer(*moved, plan.deadline, 640), Ok(false));
        assert!(ledger.on_timer(*moved, plan.deadline, 640).is_err());
        assert_eq!(ledger.on_timer(*moved, late, 640), Ok(true));
        assert_eq!(
            ledger.on_timer(*called_off, cancelled.deadline, 640),
            Ok(false)
        );
        assert!(ledger.on_timer(*called_off, 9_000, 640).is_err());
        assert_eq!(ledger.left(), 4);
    }
}
