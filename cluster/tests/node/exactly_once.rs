//! Tests of exactly-once requests against node processes (09 §19.4 O).

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
    thread,
    time::Duration,
};

use taranis_cluster::client::{ClientEvent, ClusterClient, ClusterContext, ClusterError, Egress};
use taranis_runtime::{clock::Now, testing::peer::Peer};
use taranis_transport::{client::Client, counters::type_id::COMMIT_POSITION};

use crate::{
    bid::{Answer, Bid},
    bidder::{ClientDriver, context},
    harness::{DataDirs, Nodes, TIMEOUT},
    snapshots::{run_admin_command, take_snapshot},
    snapshots_with_java::hand_over,
    with_a_java_service::service_on,
};

const JAVA_SERVICES: [(&str, &str); 1] = [("cluster", "service = \"none\"")];

/// An exactly-once client of the auction, with a media driver of its own. The auction recognises
/// the repetition of these bids only within one session.
pub(crate) struct ExactBidder {
    cluster_client: ClusterClient,
    has_reconnected: bool,
    client: Client,
    _driver: ClientDriver,
}

impl ExactBidder {
    pub(crate) fn start(test: &str, nodes: &Nodes) -> Self {
        let context = ClusterContext {
            request_timeout: TIMEOUT.into(),
            ..context(&nodes.ingress_endpoints)
        };
        Self::on_new_driver(test, ClusterClient::new(context).unwrap().exactly_once())
    }

    fn on_new_driver(test: &str, cluster_client: ClusterClient) -> Self {
        let driver = ClientDriver::start(test);
        Self {
            cluster_client,
            has_reconnected: false,
            client: driver.client(),
            _driver: driver,
        }
    }

    fn begin(&mut self, id: i64) {
        let (customer_id, price) = (7, id);
        let bid = Bid {
            id,
            customer_id,
            price,
        };
        self.cluster_client.begin(&bid.encode(40), Now::read());
    }

    fn poll(&mut self) -> Result<Option<Answer>, ClusterError> {
        let polled = self
            .cluster_client
            .poll(self.client.aeron(), Now::read(), |event| {
                self.has_reconnected |= matches!(event, ClientEvent::Reconnected(_));
            })?;
        Ok(polled.map(|answer| Answer::decode(answer).unwrap()))
    }

    pub(crate) fn outcome(&mut self) -> Result<Answer, ClusterError> {
        loop {
            if let Some(answer) = self.poll()? {
                return Ok(answer);
            }
            thread::sleep(Duration::from_millis(1));
        }
    }

    pub(crate) fn ask(&mut self, id: i64) -> Result<Answer, ClusterError> {
        self.begin(id);
        self.outcome()
    }

    /// Sends a bid, and throws its answer away before the client sees it. Returns the bid's id,
    /// which is above `first` if an election has interfered.
    pub(crate) fn lose_answer(&mut self, nodes: &Nodes, first: i64) -> i64 {
        let is_lost = |id: &i64| {
            self.begin(*id);
            // A poll reads before it sends, so it cannot find the answer.
            assert_eq!(self.poll().unwrap(), None);
            let is_lost = nodes.until("an answer or a new leader", || {
                let Some(session) = self.cluster_client.session() else {
                    return Some(false);
                };
                let mut is_answer = None;
                let polled = session.poll(Now::read(), |egress| {
                    is_answer.get_or_insert(matches!(egress, Egress::Message { .. }));
                });
                is_answer.or_else(|| polled.err().map(|_| false))
            });
            if !is_lost {
                assert_applied(self.outcome());
            }
            is_lost
        };
        (first..first + 20).find(is_lost).unwrap()
    }

    /// Replaces the client's media driver, which loses its session and all unread answers.
    fn lose_driver(self, test: &str) -> Self {
        self.client.aeron().close();
        Self::on_new_driver(test, self.cluster_client)
    }
}

#[track_caller]
fn assert_applied(outcome: Result<Answer, ClusterError>) {
    let is_applied = matches!(outcome, Ok(_) | Err(ClusterError::AppliedUnanswered));
    assert!(is_applied, "{outcome:?}");
}

#[test]
fn a_bid_whose_answer_dies_with_the_leader_is_applied_once_and_answered() {
    let mut nodes = Nodes::start("node-once", 3, &[]);
    nodes.await_first_leader();
    let mut bidder = ExactBidder::start("node-once", &nodes);
    assert_eq!(bidder.ask(1).unwrap().number, 1);
    let lost = bidder.lose_answer(&nodes, 2);
    nodes.kill(nodes.await_leader());
    let mut bidder = bidder.lose_driver("node-once-again");
    let answer = bidder.outcome().unwrap();
    assert_eq!((answer.bid_id, answer.number), (lost, lost));
    for id in lost + 1..50 {
        assert_eq!(bidder.ask(id).unwrap().number, id);
    }
}

/// Runs `taranis request` with a message that the auction ignores, and restarts the only member once that is
/// committed. Returns the command's error.
fn request_across_a_restart(test: &str, settings: &[(&str, &str)]) -> String {
    let mut nodes = Nodes::start(test, 1, settings);
    nodes.await_leader();
    let (_, endpoint) = nodes.ingress_endpoints.split_once('=').unwrap();
    let mut command = nodes.client_command();
    command.args(["request", "--hex", "--endpoints", endpoint]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    writeln!(input, "{}", "01".repeat(24)).unwrap();
    let mut responses = BufReader::new(child.stdout.take().unwrap()).lines();
    responses.next().expect("the bid is answered").unwrap();

    let before = nodes.counter(0, COMMIT_POSITION);
    writeln!(input, "00").unwrap();
    nodes.until("the request is committed", || {
        (nodes.counter(0, COMMIT_POSITION) > before).then_some(())
    });
    nodes.kill(0);
    nodes.start_node(0);
    let ended = child.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(1), "{ended:?}");
    String::from_utf8(ended.stderr).unwrap()
}

#[test]
fn the_request_command_learns_that_its_request_was_applied() {
    let error = request_across_a_restart("node-once-command", &[]);
    assert!(error.contains("was applied once"), "{error}");
}

#[test]
fn the_request_command_says_so_if_the_cluster_cannot_tell_what_was_applied() {
    let rules = [("cluster", "rules = \"mixed\"")];
    let error = request_across_a_restart("node-once-unknown", &rules);
    assert!(error.contains("it is not sent again"), "{error}");
}

fn java_service(nodes: &Nodes, id: usize) -> Option<Peer> {
    nodes.until("there is a driver", || nodes.counter(id, 0));
    service_on(&nodes.driver_dir(id), &nodes.cluster_dir(id))
}

/// The Java service echoes each message, so a bid that was sent again would be answered.
#[test]
fn with_java_services_a_bid_whose_answer_dies_with_the_leader_is_applied_once_and_unanswered() {
    let mut nodes = Nodes::start("node-once-java", 3, &JAVA_SERVICES);
    let services: Option<Vec<_>> = (0..3).map(|id| java_service(&nodes, id)).collect();
    let Some(_services) = services else {
        return;
    };
    nodes.await_first_leader();
    let mut bidder = ExactBidder::start("node-once-java", &nodes);
    assert_applied(bidder.ask(1));
    let lost = bidder.lose_answer(&nodes, 2);
    nodes.kill(nodes.await_leader());
    let outcome = bidder.outcome();
    assert!(
        matches!(outcome, Err(ClusterError::AppliedUnanswered)),
        "{outcome:?}"
    );
    assert_applied(bidder.ask(lost + 1));
}

/// Aeron's services and consensus module must skip the entries and the snapshot records of callers.
/// The service must also reach the end of a log whose last client event is such an entry.
#[test]
#[ignore = "long"]
fn aeron_terminates_and_recovers_on_a_log_and_a_snapshot_with_callers() {
    let mut nodes = Nodes::start("node-once-files", 1, &JAVA_SERVICES);
    let Some(mut service) = java_service(&nodes, 0) else {
        return;
    };
    service.ready(TIMEOUT).unwrap();
    nodes.await_leader();
    let mut bidder = ExactBidder::start("node-once-files", &nodes);
    bidder.ask(1).unwrap();
    take_snapshot(&nodes, &[0], 0);
    let mut bidder = bidder.lose_driver("node-once-files-again");
    nodes.until("the new session is bound", || {
        bidder.poll().unwrap();
        bidder.has_reconnected.then_some(())
    });
    run_admin_command(&nodes, "abort", &nodes.driver_dir(0)).unwrap();
    nodes.await_good_end(0);
    drop(service);

    let ours = nodes.data_dirs(0);
    let theirs = ours.archive.with_file_name("theirs");
    let their_dirs = DataDirs::under(&theirs.join("0"));
    hand_over(&ours, &their_dirs);
    let arguments = [theirs.to_str().unwrap(), "1"];
    let mut modules = Peer::java("tests/peers/ModulePeer.java", &arguments).unwrap();
    modules.ready(TIMEOUT).unwrap();
    let mut service = service_on(&theirs.join("0/driver"), &their_dirs.cluster).unwrap();
    assert_eq!(service.ready(TIMEOUT).unwrap(), "1");
    nodes.until("Aeron's module has replayed the log, and leads", || {
        run_admin_command(&nodes, "snapshot", &theirs.join("0/driver")).ok()
    });
}
