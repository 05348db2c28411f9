//! Clients that record when each bid began and ended, and the check that this history is
//! linearizable. The auction numbers its bids, so it is a counter whose every value is returned.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use taranis_cluster::client::{ClusterContext, Connect, Egress};
use taranis_runtime::{clock::Now, config::Nanos, testing::peer::Peer};

use crate::{
    bid::{Answer, BID_LENGTH, Bid, SESSIONS_OWN, digest},
    bidder::{self, ClientDriver},
    harness::{Nodes, TIMEOUT, until},
};

/// The time after which an unanswered bid is sent again.
const RESEND: Duration = Duration::from_millis(500);
/// The pause between a client's bids, which leaves processor time to the nodes.
const PAUSE: Duration = Duration::from_millis(3);
/// The number of Taranis clients.
const OURS: usize = 2;

/// An answered bid.
#[derive(Clone, Copy, Debug)]
struct Operation {
    client: usize,
    id: i64,
    began: Instant,
    ended: Instant,
    number: i64,
}

/// Clients that each send one bid after another. A client that loses its session fails the test.
pub(super) struct Clients {
    history: Arc<Mutex<Vec<Operation>>>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
    driver: ClientDriver,
}

fn encoded(id: i64) -> Vec<u8> {
    let (customer_id, price) = (1, 1);
    Bid {
        id,
        customer_id,
        price,
    }
    .encode(BID_LENGTH)
}

impl Clients {
    /// Starts our clients, and Aeron's if it is installed, on the clients' host.
    pub(super) fn start(test: &str, nodes: &Nodes, endpoints: &str) -> Self {
        let mut clients = Self {
            history: Arc::default(),
            is_over: Arc::default(),
            threads: Vec::new(),
            driver: ClientDriver::run(test, nodes.client_command()),
        };
        let egress = format!(
            "aeron:udp?endpoint={}:0|term-length=64k",
            nodes.client_address()
        );
        for _ in 0..OURS {
            let timeout = Nanos(TIMEOUT.as_nanos() as i64);
            clients.add_ours(ClusterContext {
                egress_channel: egress.clone(),
                message_timeout: timeout,
                new_leader_timeout: Some(timeout),
                ..bidder::context(endpoints)
            });
        }
        let dir = clients.driver.dir();
        let arguments = [endpoints, &egress, dir.to_str().unwrap()];
        if let Some(mut peer) = Peer::java("tests/peers/StepwiseBidderPeer.java", &arguments) {
            peer.ready(TIMEOUT).unwrap();
            clients.add(move |id| {
                peer.send(&id.to_string()).unwrap();
                peer.line(TIMEOUT).unwrap().parse().unwrap()
            });
        }
        clients
    }

    fn add_ours(&mut self, context: ClusterContext) {
        let client = self.driver.client();
        let mut connect = Connect::new(context, Now::read()).unwrap();
        let mut session = until("a session is open", || {
            connect.poll(client.aeron(), Now::read()).unwrap()
        });
        self.add(move |id| {
            // The Aeron client must live as long as its session.
            let (_, began) = (&client, Instant::now());
            let (mut due, mut number) = (began, None);
            while number.is_none() {
                assert!(began.elapsed() < TIMEOUT, "bid {id} has no answer");
                if Instant::now() >= due && session.offer(&encoded(id), Now::read()).is_ok() {
                    due = Instant::now() + RESEND;
                }
                thread::sleep(Duration::from_millis(1));
                let polled = session.poll(Now::read(), |egress| {
                    if let Egress::Message { payload, .. } = egress {
                        let answer = Answer::decode(payload).filter(|it| it.bid_id == id);
                        number = number.or_else(|| answer.map(|it| it.number));
                    }
                });
                polled.unwrap();
            }
            number.unwrap()
        });
    }

    /// Runs a client, whose `bid` returns the number of a bid.
    fn add(&mut self, mut bid: impl FnMut(i64) -> i64 + Send + 'static) {
        let (history, is_over) = (Arc::clone(&self.history), Arc::clone(&self.is_over));
        let client = self.threads.len();
        self.threads.push(thread::spawn(move || {
            let mut id = SESSIONS_OWN * (1 + client as i64);
            while !is_over.load(Ordering::Acquire) {
                let began = Instant::now();
                let number = bid(id);
                let ended = Instant::now();
                history.lock().unwrap().push(Operation {
                    client,
                    id,
                    began,
                    ended,
                    number,
                });
                id += 1;
                thread::sleep(PAUSE);
            }
        }));
    }

    /// Waits until each client has had `more` further answers.
    pub(super) fn await_more(&self, nodes: &Nodes, more: usize) {
        let from = self.history.lock().unwrap().len();
        nodes.until("every client gets answers", || {
            let failed = self.threads.iter().position(JoinHandle::is_finished);
            assert_eq!(failed, None, "a client has failed\n{}", nodes.logs());
            let history = self.history.lock().unwrap();
            let count = |client| {
                history[from..]
                    .iter()
                    .filter(|it| it.client == client)
                    .count()
            };
            (0..self.threads.len())
                .all(|client| count(client) >= more)
                .then_some(())
        });
    }

    /// Stops the clients, asserts that their history is linearizable, and returns the number and
    /// the digest of their bids.
    pub(super) fn finish(mut self) -> (i64, i64) {
        self.is_over.store(true, Ordering::Release);
        let count = self.threads.len();
        self.threads.drain(..).for_each(|it| it.join().unwrap());
        let mut history = self.history.lock().unwrap();
        history.sort_by_key(|it| it.number);
        assert_eq!(violation(&history), None);
        let longest = history.iter().map(|it| it.ended - it.began).max().unwrap();
        println!(
            "{count} clients had {} answers, and waited up to {longest:?}",
            history.len()
        );
        let add = |so_far, it: &Operation| digest(so_far, it.number, it.id, &encoded(it.id));
        (
            history.len() as i64,
            history.iter().fold(0, add).cast_signed(),
        )
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
    }
}

/// Returns why a history that is sorted by number is not linearizable, if it is not.
fn violation(history: &[Operation]) -> Option<String> {
    let mut latest: Option<&Operation> = None;
    for (expected, operation) in (1..).zip(history) {
        if operation.number != expected {
            return Some(format!("expected number {expected}: {operation:?}"));
        }
        if let Some(earlier) = latest.filter(|it| it.began > operation.ended) {
            return Some(format!("{earlier:?} began after {operation:?} had ended"));
        }
        latest = latest
            .filter(|it| it.began > operation.began)
            .or(Some(operation));
    }
    None
}

#[test]
fn a_gap_a_repeated_number_and_a_number_against_real_time_are_violations() {
    let start = Instant::now();
    let check = |operations: [(i64, u64, u64); 3]| {
        let at = |ms| start + Duration::from_millis(ms);
        violation(&operations.map(|(number, began, ended)| Operation {
            client: 0,
            id: 0,
            began: at(began),
            ended: at(ended),
            number,
        }))
    };
    assert_eq!(check([(1, 2, 9), (2, 0, 3), (3, 4, 5)]), None);
    assert!(check([(1, 0, 1), (2, 2, 3), (4, 4, 5)]).is_some());
    assert!(check([(1, 0, 1), (2, 2, 3), (2, 4, 5)]).is_some());
    assert!(check([(1, 4, 5), (2, 0, 9), (3, 1, 2)]).is_some());
}
