//! A test service which checks that every service of a node sees all client messages, and sees each
//! timer and service message exactly once.

use std::{iter, thread, time::Duration};

use taranis_cluster::service::{
    ClientSession, Cluster, ClusteredService, NotSent, ServiceError, Snapshot, SnapshotReader,
};
use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::client::Counter;

/// The type ids of the service's counters.
const LEFT_TYPE: i32 = 1_221;
const DIGEST_TYPE: i32 = 1_222;
const COUNT_TYPE: i32 = 1_223;
/// The service writes them in this order, and a test reads them in reverse. So a test that waits for a
/// count with nothing left never gets an older digest.
const COUNTERS: [(i32, &str); 3] = [
    (DIGEST_TYPE, "tally: digest"),
    (LEFT_TYPE, "tally: left"),
    (COUNT_TYPE, "tally: count"),
];
/// A timer's id is the count of client messages times `IDS`, plus the id of the service that owns
/// the timer.
const IDS: i64 = 16;
/// The prefix of the messages that this service sends to the cluster.
const MARK: &[u8] = b"tally ";

/// The values of one service's counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TallyCounts {
    /// The number of client messages applied.
    pub(crate) count: i64,
    /// A digest of all events in order. It must be the same for all services on all nodes.
    pub(crate) digest: i64,
    /// The number of this service's timers and messages that are still pending.
    pub(crate) left: i64,
}

impl TallyCounts {
    /// Reads a service's counters, or returns `None` if they do not exist yet.
    pub(crate) fn of(counters: &CountersReader, service_id: i32) -> Option<Self> {
        let of = |type_id| {
            let its = |key: &[u8]| key.get(4..8) == Some(&service_id.to_le_bytes());
            let mut all = counters.iter();
            all.find(|one| one.type_id() == type_id && its(&one.key()))
                .map(|one| one.value())
        };
        Some(Self {
            count: of(COUNT_TYPE)?,
            left: of(LEFT_TYPE)?,
            digest: of(DIGEST_TYPE)?,
        })
    }
}

/// A service that schedules a timer for each client message, and sends a message to the cluster
/// when the timer fires.
pub(crate) struct Tally {
    /// An optional inner service that answers clients.
    service: Option<Box<dyn ClusteredService>>,
    /// The time that the service sleeps for each event.
    pace: Duration,
    state: State,
    counters: Vec<Counter>,
}

#[derive(Default)]
struct State {
    count: i64,
    digest: i64,
    /// The ids of this service's pending timers.
    timers: Vec<i64>,
    /// The ids of the fired timers whose service messages have not come back through the log yet.
    sent: Vec<i64>,
}

impl Tally {
    pub(crate) fn new(service: Option<Box<dyn ClusteredService>>, pace: Duration) -> Self {
        Self {
            service,
            pace,
            state: State::default(),
            counters: Vec::new(),
        }
    }

    fn see(&mut self, event: i64, cluster: &Cluster<'_>) {
        let state = &mut self.state;
        for word in [event, cluster.log_position()] {
            state.digest = (state.digest ^ word).wrapping_mul(0x100_0000_01b3);
        }
        thread::sleep(self.pace);
    }

    fn show(&self) {
        let State {
            count,
            digest,
            timers,
            sent,
        } = &self.state;
        let left = i64::try_from(timers.len() + sent.len()).unwrap();
        for (counter, value) in self.counters.iter().zip([*digest, left, *count]) {
            counter.set(value);
        }
    }
}

fn send(
    cluster: &mut Cluster<'_>,
    mut ask: impl FnMut(&mut Cluster<'_>) -> Result<i64, NotSent>,
) -> Result<(), ServiceError> {
    loop {
        match ask(cluster) {
            Ok(_) => return Ok(()),
            Err(not_sent) if not_sent.is_retryable() => cluster.idle()?,
            Err(not_sent) => return Err(not_sent.into()),
        }
    }
}

/// Removes `number` from the list, and fails if it is not there.
fn take(from: &mut Vec<i64>, number: i64, what: &str) -> Result<(), ServiceError> {
    let at = from.iter().position(|one| *one == number);
    let at = at.ok_or_else(|| format!("{what} {number} came twice, or was never asked for"))?;
    from.remove(at);
    Ok(())
}

impl ClusteredService for Tally {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        let key = [cluster.cluster_id(), cluster.service_id()].map(i32::to_le_bytes);
        for (type_id, label) in COUNTERS {
            let counter = cluster
                .aeron()
                .async_add_counter(type_id, &key.concat(), label)?;
            self.counters.push(cluster.wait(counter)?);
        }
        match &mut self.service {
            Some(service) => service.on_start(cluster),
            None => Ok(()),
        }
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let own = i64::from(cluster.service_id());
        if session.is_none() {
            let id = message.strip_prefix(MARK).and_then(<[u8]>::first_chunk);
            let id = i64::from_le_bytes(*id.ok_or("a message of nobody")?);
            self.see(id, cluster);
            if id % IDS == own {
                if self.state.sent.first() != Some(&id) {
                    return Err(format!("message {id} came out of turn").into());
                }
                self.state.sent.remove(0);
            }
            self.show();
            return Ok(());
        }
        if let Some(service) = &mut self.service {
            service.on_session_message(cluster, session, timestamp, message)?;
        }
        self.see(0, cluster);
        self.state.count += 1;
        let id = self.state.count * IDS + own;
        let deadline = timestamp + id * 7_919 % 100;
        self.state.timers.push(id);
        send(cluster, |it| it.schedule_timer(id, deadline))?;
        self.show();
        Ok(())
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        id: i64,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        self.see(-id, cluster);
        if id % IDS == i64::from(cluster.service_id()) {
            take(&mut self.state.timers, id, "timer")?;
            self.state.sent.push(id);
            let message = [MARK, &id.to_le_bytes()].concat();
            send(cluster, |it| it.offer(&message))?;
        }
        self.show();
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let State {
            count,
            digest,
            timers,
            sent,
        } = &self.state;
        let lengths = [timers.len(), sent.len()].map(|length| i64::try_from(length).unwrap());
        let numbers = [*count, *digest].into_iter().chain(lengths);
        let numbers = numbers.chain(timers.iter().chain(sent).copied());
        let own: Vec<u8> = numbers.flat_map(i64::to_le_bytes).collect();
        let own = iter::once(own);
        let Some(service) = &mut self.service else {
            return Ok(Snapshot::InPieces(Box::new(own)));
        };
        Ok(match service.on_take_snapshot(cluster)? {
            Snapshot::InPieces(pieces) => Snapshot::InPieces(Box::new(own.chain(pieces))),
            other => other,
        })
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let own = snapshot.read(cluster)?.ok_or("a snapshot without tally")?;
        let numbers = own.chunks_exact(8);
        let mut numbers = numbers.map(|bytes| i64::from_le_bytes(bytes.try_into().unwrap()));
        let mut next = || numbers.next().ok_or("a torn tally");
        let (count, digest, timers, sent) = (next()?, next()?, next()?, next()?);
        let mut list = |length| (0..length).map(|_| next()).collect::<Result<Vec<_>, _>>();
        self.state = State {
            count,
            digest,
            timers: list(timers)?,
            sent: list(sent)?,
        };
        self.show();
        match &mut self.service {
            Some(service) => service.on_load_snapshot(cluster, snapshot),
            None => Ok(()),
        }
    }
}
