//! Tests of a member's admin agent with requests that `taranis cluster` would not send. The
//! messages are encoded here by hand, which also fixes their layout.

use taranis_transport::client::{Client, ExclusivePublication, Subscription};

use super::{ANN, Users, await_line, endpoint, start_with};
use crate::{bidder::ClientDriver, harness::Nodes, snapshots::taken};

const STREAM: i32 = 1_040;
const REPORT: u16 = 1_041;
const OUTCOME: u16 = 1_043;
const SNAPSHOT: i32 = 4;
/// The number of sessions that a member holds.
const SESSIONS_MAX: i64 = 16;

fn message(template: u16, block: &[&[u8]], tail: &[u8]) -> Vec<u8> {
    let block = block.concat();
    let header = [block.len() as u16, template, 111, 16].map(u16::to_le_bytes);
    [header.as_flattened(), &block, tail].concat()
}

fn number(message: &[u8], at: usize) -> i64 {
    i64::from_le_bytes(message[at..at + 8].try_into().unwrap())
}

fn snapshot_command(token: i64, challenge: i64, id: i64) -> Vec<u8> {
    let numbers = [token, challenge, id, 60_000].map(i64::to_le_bytes);
    let codes = [SNAPSHOT, i32::MIN].map(i32::to_le_bytes);
    message(1_042, &[numbers.as_flattened(), codes.as_flattened()], &[])
}

struct Tool<'a> {
    nodes: &'a Nodes,
    replies: Subscription,
    client: Client,
    /// The token of every answer so far.
    answered: Vec<i64>,
}

impl Tool<'_> {
    fn publish(&mut self, term_length: &str) -> ExclusivePublication {
        let endpoint = endpoint(self.nodes, 0);
        let channel = format!("aeron:udp?endpoint={endpoint}|term-length={term_length}");
        let requests = self.client.add_exclusive_publication(&channel, STREAM);
        let requests = requests.unwrap();
        self.nodes
            .until("it connects", || requests.is_connected().then_some(()));
        requests
    }

    fn query(&self, token: i64) -> Vec<u8> {
        let address = self.replies.local_socket_addresses().remove(0);
        let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
        let block: [&[u8]; 3] = [
            &token.to_le_bytes(),
            &i32::MIN.to_le_bytes(),
            &port.to_le_bytes(),
        ];
        let credentials = [&(ANN.len() as u32).to_le_bytes(), ANN.as_bytes()].concat();
        message(1_040, &block, &credentials)
    }

    /// Repeats a request until an answer of this template has the request's token, and returns the
    /// number that follows the token: a report's challenge, or an outcome's command id.
    fn ask(&mut self, requests: &mut ExclusivePublication, request: &[u8], template: u16) -> i64 {
        self.nodes.until("the member answers", || {
            let _ = requests.offer(request);
            let mut found = None;
            self.replies.poll(100, |answer| {
                let (answer, token) = (answer.payload, number(answer.payload, 8));
                self.answered.push(token);
                if answer[2..4] == template.to_le_bytes() && token == number(request, 8) {
                    found = Some(number(answer, 16));
                }
            });
            found
        })
    }
}

#[test]
fn a_command_runs_once_and_only_in_its_session_and_sessions_are_limited() {
    let users = Users::new("remote-protocol");
    let mut nodes = Nodes::configure("remote-protocol", None, 1, &[]);
    start_with(&mut nodes, 0, &users.setting("admins"));
    nodes.await_first_leader();
    let driver = ClientDriver::start("remote-protocol");
    let mut client = driver.client();
    let replies = client.add_subscription("aeron:udp?endpoint=127.0.0.1:0", STREAM);
    let mut tool = Tool {
        nodes: &nodes,
        replies: replies.unwrap(),
        client,
        answered: Vec::new(),
    };
    let mut oversized = tool.publish("128k");
    oversized.offer(&tool.query(-1)).unwrap();

    let mut first = tool.publish("64k");
    let query = tool.query(0);
    for malformed in [&query[..query.len() - 1], &[0xff; 5_000], &[]] {
        nodes.until("it is sent", || first.offer(malformed).ok());
    }
    let challenge = tool.ask(&mut first, &query, REPORT);
    let command = snapshot_command(0, challenge, 1);
    for request in [&command, &command, &snapshot_command(0, challenge, 2)] {
        assert_eq!(tool.ask(&mut first, request, OUTCOME), 1);
    }

    // Further sessions displace the first. The new one with its token rejects the same command.
    let mut others: Vec<_> = (0..SESSIONS_MAX).map(|_| tool.publish("64k")).collect();
    for (token, requests) in (1..).zip(&mut others) {
        tool.ask(requests, &tool.query(token), REPORT);
    }
    assert_ne!(tool.ask(&mut first, &query, REPORT), challenge);
    nodes.until("it is sent", || first.offer(&command).ok());
    let challenge = tool.ask(&mut first, &query, REPORT);
    assert_eq!(
        tool.ask(&mut first, &snapshot_command(0, challenge, 3), OUTCOME),
        3
    );
    assert_eq!(taken(&nodes, 0), 2);
    await_line(&nodes, 0, &["SNAPSHOT from user \"ann\"", "done"]);
    assert!(!tool.answered.contains(&-1));
}
