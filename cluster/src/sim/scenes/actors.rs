//! The counting service and the clients that the scenario tests use.
#![expect(
    clippy::disallowed_types,
    reason = "a test shares counters with its agents, all on one thread"
)]

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering::Relaxed},
};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use crate::{
    client::{ClusterSession, Connect, Egress, Requester},
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
};

/// The length of a client's message, and of a snapshot piece.
pub(super) const LENGTH: usize = 4_096;

/// A number that a test shares with an agent.
#[derive(Clone, Debug, Default)]
pub(super) struct Shared(Arc<AtomicI64>);

impl Shared {
    pub(super) fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }

    pub(super) fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    pub(super) fn add(&self, more: i64) {
        self.0.fetch_add(more, Relaxed);
    }
}

/// Counts messages, and answers each with the previous count and the message's first eight bytes.
/// Each member writes different snapshot bytes, and loading a mix of them panics.
pub(super) struct Counting {
    pub(super) count: Shared,
    pub(super) member: u8,
    pub(super) pieces: usize,
}

impl ClusteredService for Counting {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let answer = [&self.count.get().to_le_bytes(), &message[..8]].concat();
        self.count.add(1);
        while let Err(not_sent) = session.unwrap().offer(cluster, &answer)
            && not_sent.is_retryable()
        {
            cluster.idle()?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let mut piece = vec![self.member; LENGTH];
        piece[..8].copy_from_slice(&self.count.get().to_le_bytes());
        let pieces = std::iter::repeat_n(piece, self.pieces);
        Ok(Snapshot::InPieces(Box::new(pieces)))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let mut pieces = Vec::new();
        while let Some(piece) = snapshot.read(cluster)? {
            pieces.push(piece.to_vec());
        }
        assert_eq!(pieces.len(), self.pieces);
        assert!(pieces.iter().all(|piece| *piece == pieces[0]), "a mixture");
        self.count
            .set(i64::from_le_bytes(pieces[0][..8].try_into()?));
        Ok(())
    }
}

/// The state that a test shares with a `Caller`.
#[derive(Clone, Default)]
pub(super) struct Calls {
    /// The number of answers that the client must still receive. The test raises it to make the
    /// client send.
    pub(super) left: Shared,
    /// The longest time that the client has waited for an answer.
    pub(super) longest_ns: Shared,
}

/// A client that sends one message at a time, and resends it to each new leader.
pub(super) struct Caller {
    aeron: Aeron,
    connect: Connect,
    session: Option<ClusterSession>,
    calls: Calls,
    since_ns: Option<i64>,
    is_sent: bool,
}

impl Caller {
    pub(super) fn new(aeron: Aeron, connect: Connect, calls: Calls) -> Self {
        Self {
            aeron,
            connect,
            session: None,
            calls,
            since_ns: None,
            is_sent: false,
        }
    }
}

impl Agent for Caller {
    fn name(&self) -> &str {
        "caller"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, Calls { left, longest_ns }) = (cycle.now, &self.calls);
        if left.get() == 0 {
            return Ok(WorkStatus::Worked(0));
        }
        cycle.wake.at(now.mono_ns + 200_000);
        let Some(session) = &mut self.session else {
            self.session = self.connect.poll(&self.aeron, now).unwrap();
            return Ok(WorkStatus::Worked(0));
        };
        let since_ns = *self.since_ns.get_or_insert(now.mono_ns);
        if !self.is_sent && session.offer(&[0; LENGTH], now).is_ok() {
            self.is_sent = true;
            return Ok(WorkStatus::Worked(1));
        }
        let polled = session.poll(now, |egress| {
            self.is_sent &= matches!(egress, Egress::Session { .. });
            if matches!(egress, Egress::Message { .. }) {
                left.add(-1);
                longest_ns.set(longest_ns.get().max(now.mono_ns - since_ns));
                self.since_ns = None;
            }
        });
        Ok(WorkStatus::Worked(polled.unwrap()))
    }
}

/// The value of every byte of a [`Streamer`]'s messages. It is not zero, so that a lost disk sector
/// can be detected.
pub(super) const FILL: u8 = 0xA5;

/// Sends messages as fast as the cluster takes them, and discards the answers.
pub(super) struct Streamer {
    aeron: Aeron,
    connect: Connect,
    session: Option<ClusterSession>,
    unsent: Shared,
}

impl Streamer {
    pub(super) fn new(aeron: Aeron, connect: Connect, unsent: Shared) -> Self {
        Self {
            aeron,
            connect,
            session: None,
            unsent,
        }
    }
}

impl Agent for Streamer {
    fn name(&self) -> &str {
        "streamer"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        let Some(session) = &mut self.session else {
            self.session = self.connect.poll(&self.aeron, now).unwrap();
            return Ok(WorkStatus::Worked(0));
        };
        if self.unsent.get() > 0 && session.offer(&[FILL; LENGTH], now).is_ok() {
            self.unsent.add(-1);
            return Ok(WorkStatus::Worked(1));
        }
        Ok(WorkStatus::Worked(session.poll(now, |_| {}).unwrap()))
    }
}

/// A client that makes one numbered request at a time, and checks that each answer matches its
/// request.
pub(super) struct Asker {
    aeron: Aeron,
    connect: Connect,
    requester: Option<Requester>,
    /// Builds the request with the given number.
    request: fn(i64) -> Vec<u8>,
    answered: Shared,
}

impl Asker {
    pub(super) fn new(
        aeron: Aeron,
        connect: Connect,
        request: fn(i64) -> Vec<u8>,
        answered: Shared,
    ) -> Self {
        Self {
            aeron,
            connect,
            requester: None,
            request,
            answered,
        }
    }
}

impl Agent for Asker {
    fn name(&self) -> &str {
        "asker"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        cycle.wake.at(now.mono_ns + 100_000);
        let requester = if let Some(requester) = &mut self.requester {
            let Some(answer) = requester.poll(now).unwrap() else {
                return Ok(WorkStatus::Worked(0));
            };
            let number = self.answered.get().to_le_bytes();
            assert_eq!(answer, number.repeat(2), "a request was applied twice");
            self.answered.add(1);
            requester
        } else if let Some(session) = self.connect.poll(&self.aeron, now).unwrap() {
            self.requester.insert(session.into())
        } else {
            return Ok(WorkStatus::Worked(0));
        };
        requester.begin(&(self.request)(self.answered.get()), now);
        Ok(WorkStatus::Worked(1))
    }
}
