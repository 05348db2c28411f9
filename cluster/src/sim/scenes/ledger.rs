//! A client that keeps a cluster under load, a service that numbers its messages, and the check
//! that every member has applied exactly the messages that were answered.
#![expect(
    clippy::disallowed_types,
    reason = "a test shares state with its client, and both run on one thread"
)]

use std::{
    collections::{BTreeMap, VecDeque},
    ops::RangeInclusive,
    sync::{Arc, Mutex},
};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    config::Nanos,
    cycle::{Cycle, Rng},
};
use taranis_transport::client::{Aeron, Counter};

use super::stage::{ALL, Stage};
use crate::{
    client::{ClusterContext, ClusterError, ClusterSession, Connect, Egress},
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
    sim::configs,
};

/// The counter types of a [`Ledger`]'s message count, digest and log position.
const COUNTER_TYPES: [i32; 3] = [1_231, 1_232, 1_233];
/// The client has at most this many unanswered messages.
const WINDOW: usize = 64;
/// The interval between two new messages of the client.
const INTERVAL_NS: i64 = 1_000_000;
/// After this time without an answer, the client sends all unanswered messages again.
const RESEND_NS: i64 = 1_000_000_000;
const KEEP_ALIVE_NS: i64 = 500_000_000;

/// Adds a word to a digest that depends on the order of its words.
pub(super) fn mix(digest: i64, word: i64) -> i64 {
    (digest.rotate_left(5) ^ word).wrapping_mul(0x100_0000_01b3)
}

fn mix_message(digest: i64, message: &[u8]) -> i64 {
    let bytes = message.iter().map(|byte| i64::from(*byte));
    bytes.fold(mix(digest, message.len() as i64), mix)
}

pub(super) fn words(bytes: &[u8]) -> impl Iterator<Item = i64> {
    let words = bytes.chunks_exact(8);
    words.map(|word| i64::from_le_bytes(word.try_into().unwrap()))
}

/// Registers one counter of each type for a service.
pub(super) fn add_counters(
    cluster: &mut Cluster<'_>,
    types: [i32; 3],
) -> Result<Vec<Counter>, ServiceError> {
    let add = |type_id| {
        let pending = cluster.aeron().async_add_counter(type_id, &[], "scene")?;
        cluster.wait(pending)
    };
    types.into_iter().map(add).collect()
}

/// Answers each message with its id and a consecutive number. A message that is sent again keeps
/// its number.
#[derive(Default)]
pub(super) struct Ledger {
    numbers: BTreeMap<i64, i64>,
    digest: i64,
    position: i64,
    counters: Vec<Counter>,
}

impl Ledger {
    fn publish(&self) {
        let values = [self.numbers.len() as i64, self.digest, self.position];
        for (counter, value) in self.counters.iter().zip(values) {
            counter.set(value);
        }
    }
}

impl ClusteredService for Ledger {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.counters = add_counters(cluster, COUNTER_TYPES)?;
        self.publish();
        Ok(())
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let Some(session) = session else {
            return Ok(());
        };
        let (id, next) = (
            words(message).next().unwrap(),
            self.numbers.len() as i64 + 1,
        );
        let number = *self.numbers.entry(id).or_insert(next);
        if number == next {
            self.digest = mix_message(self.digest, message);
            self.position = cluster.log_position();
            self.publish();
        }
        let answer = [id, number].map(i64::to_le_bytes).concat();
        while let Err(not_sent) = session.offer(cluster, &answer)
            && not_sent.is_retryable()
        {
            cluster.idle()?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let mut pairs = vec![(self.digest, self.position)];
        pairs.extend(self.numbers.clone());
        let encode = |pair: (i64, i64)| [pair.0, pair.1].map(i64::to_le_bytes).concat();
        Ok(Snapshot::InPieces(Box::new(pairs.into_iter().map(encode))))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let mut pairs = Vec::new();
        while let Some(piece) = snapshot.read(cluster)? {
            let pair: Vec<_> = words(piece).collect();
            pairs.push((pair[0], pair[1]));
        }
        (self.digest, self.position) = pairs.remove(0);
        self.numbers = pairs.into_iter().collect();
        self.publish();
        Ok(())
    }
}

/// What the client has sent, and what the cluster has answered.
#[derive(Default)]
struct History {
    /// Each message with its number, once it is answered. The index is the message's id.
    messages: Vec<(Vec<u8>, Option<i64>)>,
    answered: usize,
    sessions: usize,
    is_paused: bool,
}

impl History {
    fn on_answer(&mut self, answer: &[u8]) {
        let answer: Vec<_> = words(answer).collect();
        let (id, number) = (usize::try_from(answer[0]).unwrap(), answer[1]);
        match self.messages[id].1.replace(number) {
            None => self.answered += 1,
            Some(first) => assert_eq!(first, number, "message {id} has two numbers"),
        }
    }
}

/// A test's handle to a client that sends messages to a [`Ledger`] until it is paused.
pub(super) struct Load(Arc<Mutex<History>>);

impl Load {
    /// Starts the client, whose messages have lengths in this range.
    pub(super) fn start(stage: &mut Stage, lengths: RangeInclusive<usize>) -> Self {
        let history = Arc::<Mutex<History>>::default();
        let context = ClusterContext {
            message_timeout: Nanos(2_000_000_000),
            new_leader_timeout: Some(Nanos(4_000_000_000)),
            ..configs::client(&stage.members)
        };
        stage.start_client(context.clone(), |aeron, connect| Client {
            aeron,
            context,
            connect,
            session: None,
            history: Arc::clone(&history),
            lengths,
            queue: VecDeque::new(),
            next_message_ns: 0,
            resend_ns: 0,
            keep_alive_ns: 0,
        });
        Self(history)
    }

    pub(super) fn answered(&self) -> usize {
        self.0.lock().unwrap().answered
    }

    /// How many sessions the client has opened.
    pub(super) fn sessions(&self) -> usize {
        self.0.lock().unwrap().sessions
    }

    /// Resumes the client if it is paused, and waits for this many more answers.
    #[track_caller]
    pub(super) fn await_more(&self, stage: &mut Stage, more: usize) {
        self.0.lock().unwrap().is_paused = false;
        let wanted = self.answered() + more;
        stage.until("more messages are answered", |_| self.answered() >= wanted);
    }

    /// Stops new messages, and waits until all messages are answered.
    #[track_caller]
    pub(super) fn pause(&self, stage: &mut Stage) {
        self.0.lock().unwrap().is_paused = true;
        let sent = self.0.lock().unwrap().messages.len();
        stage.until("all messages are answered", |_| self.answered() == sent);
    }

    /// Pauses the client. Asserts that every member has applied each answered message once, in
    /// the order of the answers and up to the same log position.
    #[track_caller]
    pub(super) fn pause_and_compare(&self, stage: &mut Stage) {
        self.pause(stage);
        let mut messages = self.0.lock().unwrap().messages.clone();
        messages.sort_by_key(|(_, number)| *number);
        let (mut count, mut digest) = (0, 0);
        for (message, number) in &messages {
            count += 1;
            assert_eq!(*number, Some(count), "a number is missing or repeated");
            digest = mix_message(digest, message);
        }
        let states = |stage: &Stage| ALL.map(|at| COUNTER_TYPES.map(|it| stage.counter(at, it)));
        stage.until("all members have applied the messages", |stage| {
            states(stage).iter().all(|state| state[0] >= Some(count))
        });
        let states = states(stage);
        assert_eq!(states, [[Some(count), Some(digest), states[0][2]]; 3]);
        assert_eq!(ALL.map(|member| stage.is_alive(member)), [true; 3]);
    }
}

struct Client {
    aeron: Aeron,
    context: ClusterContext,
    connect: Connect,
    session: Option<ClusterSession>,
    history: Arc<Mutex<History>>,
    lengths: RangeInclusive<usize>,
    /// The ids of the messages that are waiting to be sent.
    queue: VecDeque<usize>,
    next_message_ns: i64,
    resend_ns: i64,
    keep_alive_ns: i64,
}

impl Client {
    fn work(&mut self, now: Now) -> Result<usize, ClusterError> {
        let mut history = self.history.lock().unwrap();
        let Some(session) = &mut self.session else {
            self.session = self.connect.poll(&self.aeron, now)?;
            history.sessions += usize::from(self.session.is_some());
            self.resend_ns = now.mono_ns;
            return Ok(0);
        };
        let mut work = session.poll(now, |egress| match egress {
            Egress::Message { payload, .. } => {
                history.on_answer(payload);
                self.resend_ns = now.mono_ns + RESEND_NS;
            }
            Egress::NewLeader { .. } => self.resend_ns = now.mono_ns,
            Egress::Session { .. } => {}
        })?;
        let sent = history.messages.len();
        if now.mono_ns >= self.resend_ns {
            self.resend_ns = now.mono_ns + RESEND_NS;
            let unanswered = (0..sent).filter(|id| history.messages[*id].1.is_none());
            self.queue = unanswered.collect();
        }
        let has_room = sent - history.answered < WINDOW;
        if has_room && !history.is_paused && now.mono_ns >= self.next_message_ns {
            self.next_message_ns = now.mono_ns + INTERVAL_NS;
            history.messages.push((message(sent, &self.lengths), None));
            self.queue.push_back(sent);
        }
        while let Some(id) = self.queue.front()
            && session.offer(&history.messages[*id].0, now).is_ok()
        {
            self.queue.pop_front();
            work += 1;
        }
        if now.mono_ns >= self.keep_alive_ns && session.keep_alive(now).is_ok() {
            self.keep_alive_ns = now.mono_ns + KEEP_ALIVE_NS;
        }
        Ok(work)
    }
}

/// A message begins with its id. The rest is random, or zero in every eighth message.
fn message(id: usize, lengths: &RangeInclusive<usize>) -> Vec<u8> {
    let mut rng = Rng::with_seed(id as u64 + 1);
    let mut bytes = (id as u64).to_le_bytes().to_vec();
    let length = rng.usize(lengths.clone());
    bytes.resize_with(length, || if id.is_multiple_of(8) { 0 } else { rng.u8(..) });
    bytes
}

impl Agent for Client {
    fn name(&self) -> &str {
        "load"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        if !self.history.lock().unwrap().is_paused {
            cycle.wake.at(now.mono_ns + INTERVAL_NS);
        }
        let error = match self.work(now) {
            Ok(work) => return Ok(WorkStatus::Worked(work)),
            Err(error) => error,
        };
        let may_reconnect = match error {
            ClusterError::Closed { .. } => self.session.is_some(),
            ClusterError::Timeout { .. } | ClusterError::Refused { .. } => self.session.is_none(),
            _ => false,
        };
        assert!(may_reconnect, "the client failed: {error}");
        self.session = None;
        self.connect = Connect::new(self.context.clone(), now).unwrap();
        Ok(WorkStatus::Worked(1))
    }
}
