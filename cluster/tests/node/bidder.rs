//! A test client of the example auction service. It sends bids as fast as they are answered,
//! follows leader changes, and computes the state that every node must reach.

use std::{
    collections::VecDeque,
    fs,
    ops::RangeInclusive,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use taranis_cluster::client::{
    BlockingClient, ClusterClient, ClusterContext, ClusterError, ClusterSession, Connect, Egress,
};
use taranis_runtime::{
    clock::Now, config::Nanos, cycle::Rng, signals::end_with_this_thread, testing::FreshDir,
};
use taranis_transport::client::{Client, Context, Handlers};

use crate::{
    bid::{Answer, Bid, SESSIONS_OWN, digest},
    harness::{Auction, Nodes, TIMEOUT, until},
};

/// The maximum number of unanswered bids.
const WINDOW: usize = 64;
/// Unanswered bids are resent after this time without any answer, because a successful offer can be
/// lost with its leader.
const SEND_AGAIN_NS: i64 = 3_000_000_000;
const KEEP_ALIVE_NS: i64 = 500_000_000;

/// A `taranis driver` process for clients. Dropping it kills the process.
pub(crate) struct ClientDriver {
    child: Child,
    dir: FreshDir,
}

impl ClientDriver {
    /// Starts the driver on the local machine.
    pub(crate) fn start(test: &str) -> Self {
        Self::run(test, Command::new(env!("CARGO_BIN_EXE_taranis")))
    }

    /// Starts the driver with `command`, which runs `taranis`.
    pub(crate) fn run(test: &str, command: Command) -> Self {
        Self::run_with(test, command, &[])
    }

    /// Like [`Self::run`], with further flags.
    pub(crate) fn run_with(test: &str, mut command: Command, flags: &[String]) -> Self {
        let dir = FreshDir::in_shm(&format!("{test}-client"));
        end_with_this_thread(&mut command);
        let child = command
            .env_clear()
            .env("AERON_THREADING_MODE", "SHARED")
            .env("AERON_TERM_BUFFER_LENGTH", "1m")
            .env("AERON_COUNTERS_BUFFER_LENGTH", "1m")
            .args(["--log-level", "info", "driver", "--dir"])
            .arg(dir.join("driver"))
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(dir.join("log")).unwrap())
            .spawn()
            .unwrap();
        Self { child, dir }
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.dir.join("driver")
    }

    pub(crate) fn client(&self) -> Client {
        until("the client's driver is there", || {
            let context = Context::new(self.dir.join("driver"));
            Client::launch(context, Handlers::default()).ok()
        })
    }
}

impl Drop for ClientDriver {
    fn drop(&mut self) {
        // The driver may already have failed, which the test has noticed by now.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the context with which test clients connect to the cluster.
pub(crate) fn context(ingress_endpoints: &str) -> ClusterContext {
    ClusterContext {
        ingress_channel: "aeron:udp?term-length=1m".to_owned(),
        ingress_endpoints: ingress_endpoints.to_owned(),
        egress_channel: "aeron:udp?endpoint=127.0.0.1:0|term-length=1m".to_owned(),
        message_timeout: Nanos(20_000_000_000),
        // By default the client waits two heartbeat timeouts for a new leader. On a busy machine,
        // an election of the test nodes can take longer.
        new_leader_timeout: Some(Nanos(4_000_000_000)),
        ..ClusterContext::default()
    }
}

/// Opens the only session of a blocking client.
pub(crate) fn connect(client: Client, context: ClusterContext) -> BlockingClient {
    let cluster = ClusterClient::new(context).unwrap().without_reconnection();
    BlockingClient::with_client(client, cluster).unwrap()
}

/// The state shared between the bidding thread and the test.
#[derive(Default)]
struct Shared {
    is_held: AtomicBool,
    is_over: AtomicBool,
    answered: AtomicUsize,
    /// The number of answers that the test waits for.
    awaited: AtomicUsize,
    outstanding: AtomicUsize,
    sessions: AtomicUsize,
    /// The sequence number that the auction gave each bid, indexed by bid id. It is 0 for an
    /// unanswered bid.
    numbers: Mutex<Vec<i64>>,
}

/// A client that bids on its own thread until it is dropped.
pub(crate) struct Bidder {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Bidding>>,
    sizes: RangeInclusive<usize>,
    #[cfg_attr(
        not(feature = "encryption"),
        expect(dead_code, reason = "it must only run")
    )]
    driver: ClientDriver,
}

impl Bidder {
    /// Starts sending bids whose lengths in bytes are drawn from `sizes`.
    pub(crate) fn start(test: &str, nodes: &Nodes, sizes: RangeInclusive<usize>) -> Self {
        let driver = ClientDriver::run(test, nodes.client_command());
        let client = driver.client();
        let shared = Arc::new(Shared::default());
        let egress = format!(
            "aeron:udp?endpoint={}:0|term-length=1m",
            nodes.client_address()
        );
        let bidding = Bidding {
            client,
            context: ClusterContext {
                egress_channel: egress,
                ..context(&nodes.ingress_endpoints)
            },
            shared: Arc::clone(&shared),
            sizes: sizes.clone(),
            to_send: VecDeque::new(),
            sent: 0,
            last_answer_ns: 0,
        };
        Self {
            shared,
            thread: Some(bidding.spawn()),
            sizes,
            driver,
        }
    }

    pub(crate) fn answered(&self) -> usize {
        self.shared.answered.load(Ordering::Acquire)
    }

    /// Returns the number of sessions that the bidder has opened.
    pub(crate) fn sessions(&self) -> usize {
        self.shared.sessions.load(Ordering::Acquire)
    }

    /// Waits until `more` further bids are answered.
    pub(crate) fn await_more(&self, nodes: &Nodes, more: usize) {
        let wanted = self.answered() + more;
        self.shared.awaited.store(wanted, Ordering::Release);
        nodes.until(&format!("{wanted} bids are answered"), || {
            assert!(
                !self.thread.as_ref().unwrap().is_finished(),
                "the bidder failed"
            );
            (self.answered() >= wanted).then_some(())
        });
    }

    /// Pauses bidding until [`Self::resume`] is called, and waits until all sent bids are answered.
    pub(crate) fn hold(&self, nodes: &Nodes) {
        self.shared.is_held.store(true, Ordering::Release);
        nodes.until("all that was sent is answered", || {
            (self.shared.outstanding.load(Ordering::Acquire) == 0).then_some(())
        });
    }

    pub(crate) fn resume(&self) {
        self.shared.is_held.store(false, Ordering::Release);
    }

    /// Pauses bidding, and asserts that every node has applied exactly the answered bids: each
    /// once, in the same order and up to the same log position.
    pub(crate) fn hold_and_compare(&self, nodes: &Nodes) {
        self.hold(nodes);
        let mine = self.auction();
        let auctions = nodes.await_bids(mine.count);
        for (id, auction) in auctions.iter().enumerate() {
            let both = (auction.count, auction.digest);
            assert_eq!(
                both,
                (mine.count, mine.digest),
                "node {id}: {auctions:?}\n{}",
                nodes.logs()
            );
            assert_eq!(
                auction.position, auctions[0].position,
                "node {id}: {auctions:?}"
            );
        }
    }

    /// Computes the auction's state from the answers.
    fn auction(&self) -> Auction {
        let numbers = self.shared.numbers.lock().unwrap();
        let mut by_number: Vec<(i64, usize)> = numbers
            .iter()
            .enumerate()
            .map(|(id, number)| (*number, id))
            .collect();
        by_number.sort_unstable();
        let mut running_digest = 0;
        for (expected, (number, id)) in (1..).zip(&by_number) {
            assert_eq!(
                *number, expected,
                "bid {id}: numbers are given once, without a gap"
            );
            running_digest = digest(running_digest, *number, bid_id(*id), &bid(*id, &self.sizes));
        }
        Auction {
            count: by_number.len() as i64,
            digest: running_digest.cast_signed(),
            position: 0,
        }
    }
}

#[cfg(feature = "encryption")]
impl Bidder {
    /// Goes on with a new driver that has these flags. Unanswered bids are sent again.
    pub(crate) fn replace_driver(&mut self, test: &str, nodes: &Nodes, flags: &[String]) {
        self.shared.is_over.store(true, Ordering::Release);
        let mut bidding = self.thread.take().unwrap().join().unwrap();
        let driver = ClientDriver::run_with(test, nodes.client_command(), flags);
        bidding.client = driver.client();
        self.driver = driver;
        self.shared.is_over.store(false, Ordering::Release);
        self.thread = Some(bidding.spawn());
    }

    pub(crate) fn driver_log(&self) -> String {
        fs::read_to_string(self.driver.dir.join("log")).unwrap()
    }

    /// Returns the bytes of the bid with this id.
    pub(crate) fn bytes_of(&self, id: usize) -> Vec<u8> {
        bid(id, &self.sizes)
    }
}

impl Drop for Bidder {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Release);
        let has_ended = self.thread.take().is_some_and(|it| it.join().is_ok());
        assert!(has_ended || thread::panicking(), "the bidder failed");
    }
}

/// Returns the id of bid number `id`. Ids from `SESSIONS_OWN` on are not tied to a session, so the
/// auction recognises the bid if it is resent on another session.
fn bid_id(id: usize) -> i64 {
    SESSIONS_OWN + id as i64
}

/// Returns the encoded bid with this id. Every eighth bid has only zeros after its header.
fn bid(id: usize, sizes: &RangeInclusive<usize>) -> Vec<u8> {
    let mut rng = Rng::with_seed(id as u64 + 1);
    let head = Bid {
        id: bid_id(id),
        customer_id: 1,
        price: rng.i64(1..1_000_000),
    };
    let mut bytes = head.encode(rng.usize(sizes.clone()));
    if !id.is_multiple_of(8) {
        bytes[24..].iter_mut().for_each(|byte| *byte = rng.u8(..));
    }
    bytes
}

struct Bidding {
    client: Client,
    context: ClusterContext,
    shared: Arc<Shared>,
    sizes: RangeInclusive<usize>,
    /// The ids of the bids to send or resend before any new bid.
    to_send: VecDeque<usize>,
    sent: usize,
    last_answer_ns: i64,
}

impl Bidding {
    /// Bids on a new thread, which hands the state back when it is stopped.
    fn spawn(mut self) -> JoinHandle<Self> {
        let thread = thread::Builder::new().name("bidder".to_owned());
        let run = move || {
            self.run();
            self
        };
        thread.spawn(run).unwrap()
    }

    fn run(&mut self) {
        while !self.is_over() {
            let Some(mut session) = self.connect() else {
                continue;
            };
            self.shared.sessions.fetch_add(1, Ordering::AcqRel);
            self.send_again();
            match self.bid(&mut session) {
                Ok(()) => session.close(Now::read()),
                Err(ClusterError::Closed { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }

    fn is_over(&self) -> bool {
        self.shared.is_over.load(Ordering::Acquire)
    }

    /// Opens a session. Returns `None` if the bidder is stopping, or if the attempt times out or is
    /// rejected.
    fn connect(&self) -> Option<ClusterSession> {
        let mut connect = Connect::new(self.context.clone(), Now::read()).unwrap();
        while !self.is_over() {
            match connect.poll(self.client.aeron(), Now::read()) {
                Ok(Some(session)) => return Some(session),
                Ok(None) => thread::sleep(Duration::from_millis(1)),
                Err(ClusterError::Timeout { .. } | ClusterError::Refused { .. }) => return None,
                Err(error) => panic!("{error}"),
            }
        }
        None
    }

    /// Bids until the bidder is stopped or the session closes.
    fn bid(&mut self, session: &mut ClusterSession) -> Result<(), ClusterError> {
        let mut last_send_ns = 0;
        while !self.is_over() {
            let now = Now::read();
            let polled = self.poll(session, now)?;
            if now.mono_ns - self.last_answer_ns > SEND_AGAIN_NS {
                self.send_again();
            }
            let sent = self.send(session, now);
            let is_silent = now.mono_ns - last_send_ns > KEEP_ALIVE_NS;
            if sent > 0 || (is_silent && session.keep_alive(now).is_ok()) {
                last_send_ns = now.mono_ns;
            }
            if polled + sent == 0 {
                thread::sleep(self.pause());
            }
        }
        Ok(())
    }

    /// Returns the time between two polls. While the test waits for something else, a full window every few
    /// milliseconds keeps messages in flight, and leaves the cores to the members.
    fn pause(&self) -> Duration {
        let count = |it: &AtomicUsize| it.load(Ordering::Acquire);
        let is_awaited = count(&self.shared.answered) < count(&self.shared.awaited);
        Duration::from_micros(if is_awaited { 500 } else { 4_000 })
    }

    fn poll(&mut self, session: &mut ClusterSession, now: Now) -> Result<usize, ClusterError> {
        let mut has_new_leader = false;
        let mut numbers = self.shared.numbers.lock().unwrap();
        let mut answered = 0;
        let polled = session.poll(now, |egress| match egress {
            Egress::Message { payload, .. } => {
                let answer = Answer::decode(payload).unwrap();
                let number = &mut numbers[usize::try_from(answer.bid_id - bid_id(0)).unwrap()];
                if *number == 0 {
                    *number = answer.number;
                    answered += 1;
                }
                assert_eq!(
                    *number, answer.number,
                    "bid {} has two numbers",
                    answer.bid_id
                );
            }
            Egress::NewLeader { .. } => has_new_leader = true,
            Egress::Session { .. } => {}
        })?;
        drop(numbers);
        if answered > 0 {
            self.last_answer_ns = now.mono_ns;
            self.shared.answered.fetch_add(answered, Ordering::AcqRel);
            self.shared
                .outstanding
                .fetch_sub(answered, Ordering::AcqRel);
        }
        if has_new_leader {
            self.send_again();
        }
        Ok(polled)
    }

    /// Queues all unanswered bids for resending.
    fn send_again(&mut self) {
        self.last_answer_ns = Now::read().mono_ns;
        let numbers = self.shared.numbers.lock().unwrap();
        self.to_send = (0..self.sent).filter(|id| numbers[*id] == 0).collect();
    }

    fn send(&mut self, session: &mut ClusterSession, now: Now) -> usize {
        let mut count = 0;
        loop {
            if self.to_send.is_empty() && !self.begin_one() {
                return count;
            }
            let id = self.to_send[0];
            if session.offer(&bid(id, &self.sizes), now).is_err() {
                return count;
            }
            self.to_send.pop_front();
            count += 1;
        }
    }

    /// Queues a new bid if the window has room, and returns whether it did.
    fn begin_one(&mut self) -> bool {
        let is_full = self.shared.outstanding.load(Ordering::Acquire) >= WINDOW;
        // Count the bid before checking `is_held`, so that a concurrent `hold` waits for it.
        self.shared.outstanding.fetch_add(1, Ordering::AcqRel);
        if is_full || self.shared.is_held.load(Ordering::Acquire) {
            self.shared.outstanding.fetch_sub(1, Ordering::AcqRel);
            return false;
        }
        self.shared.numbers.lock().unwrap().push(0);
        self.to_send.push_back(self.sent);
        self.sent += 1;
        true
    }
}

/// Waits until no bid has been answered for `how_long`, as expected of a cluster without a quorum.
/// Panics if answers keep coming.
pub(crate) fn sees_no_progress(bidder: &Bidder, nodes: &Nodes, how_long: Duration) {
    // Bids that the leader committed earlier may still be answered.
    let deadline = std::time::Instant::now() + TIMEOUT;
    let mut before = bidder.answered();
    let mut since = std::time::Instant::now();
    while since.elapsed() < how_long {
        assert!(
            std::time::Instant::now() < deadline,
            "the cluster answers bids without a quorum: {}",
            nodes.logs()
        );
        thread::sleep(Duration::from_millis(20));
        if bidder.answered() != before {
            before = bidder.answered();
            since = std::time::Instant::now();
        }
    }
}
