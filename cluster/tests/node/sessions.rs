//! Tests of client sessions against node processes (08 §1.3, §1.4, §4; 09 §6). Client messages are
//! bids to the example auction service.

use std::{
    thread,
    time::{Duration, Instant},
};

use taranis_cluster::{
    client::{ClusterContext, ClusterError, ClusterSession, Connect, Egress, State},
    consensus::codecs::EventCode,
};
use taranis_runtime::{clock::Now, config::Nanos};
use taranis_transport::{
    client::Client,
    counters::type_id::{self, CLUSTER_CLIENT_TIMEOUTS},
};

use crate::{
    bid::{Answer, BID_LENGTH, Bid},
    bidder::{ClientDriver, context},
    harness::{Nodes, TIMEOUT, until},
};

/// Long timeouts that keep the first leader in place even on a slow machine.
const STEADY: [(&str, &str); 2] = [
    ("cluster", "leader_heartbeat_timeout = \"20s\""),
    ("cluster", "startup_canvass_timeout = \"40s\""),
];

fn connect(client: &Client, context: ClusterContext) -> Result<ClusterSession, ClusterError> {
    let mut connect = Connect::new(context, Now::read())?;
    loop {
        if let Some(session) = connect.poll(client.aeron(), Now::read())? {
            return Ok(session);
        }
        thread::sleep(Duration::from_millis(1));
    }
}

/// Polls the session and sends keep-alives for `how_long`.
fn keep_alive(session: &mut ClusterSession, how_long: Duration) {
    let began = Instant::now();
    while began.elapsed() < how_long {
        session.poll(Now::read(), |_| {}).unwrap();
        // A keep-alive that cannot be sent is retried in the next iteration.
        let _ = session.keep_alive(Now::read());
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_silent_client_is_closed_one_that_keeps_alive_is_kept_and_one_too_many_is_refused() {
    let limits = [
        ("cluster", "session_timeout = \"5s\""),
        ("cluster", "max_sessions = 2"),
        STEADY[0],
        STEADY[1],
    ];
    let nodes = Nodes::start("node-sessions", 3, &limits);
    let leader = nodes.await_leader();
    let driver = ClientDriver::start("node-sessions");
    let client = driver.client();
    let context = || context(&nodes.ingress_endpoints);
    let admitted =
        || connect(&client, context()).unwrap_or_else(|error| panic!("{error}\n{}", nodes.logs()));
    let (mut lively, mut silent) = (admitted(), admitted());
    let refused = connect(&client, context()).unwrap_err();
    let ClusterError::Refused { detail } = refused else {
        panic!("{refused}");
    };
    assert_eq!(detail, "concurrent session limit");
    assert_eq!(nodes.counter(leader, CLUSTER_CLIENT_TIMEOUTS), Some(0));

    nodes.until("the silent client times out", || {
        keep_alive(&mut lively, Duration::from_millis(100));
        (nodes.counter(leader, CLUSTER_CLIENT_TIMEOUTS) == Some(1)).then_some(())
    });
    let mut session_event = None;
    until("the silent client is notified", || {
        let polled = silent.poll(Now::read(), |egress| {
            if let Egress::Session { code, detail, .. } = egress {
                session_event = Some((code, detail.to_owned()));
            }
        });
        keep_alive(&mut lively, Duration::from_millis(10));
        (polled.is_err() || matches!(silent.state(), State::Closed { .. })).then_some(())
    });
    let (code, _) = session_event.expect("an event before the end");
    assert_eq!(code, EventCode::Closed);

    // The active session is still open, and there is room for a new one.
    assert_eq!(lively.state(), State::Connected);
    let third = admitted();
    third.close(Now::read());
    assert_eq!(nodes.counter(leader, CLUSTER_CLIENT_TIMEOUTS), Some(1));
    lively.close(Now::read());
}

#[test]
fn a_client_that_knows_only_a_follower_is_sent_to_the_leader() {
    let nodes = Nodes::start("node-redirect", 3, &STEADY);
    let leader = nodes.await_leader();
    let driver = ClientDriver::start("node-redirect");
    let client = driver.client();
    for follower in (0..3).filter(|id| *id != leader) {
        nodes.until("the follower follows", || {
            (nodes.counter(follower, type_id::ELECTION_STATE) == Some(17)).then_some(())
        });
        let endpoints = nodes.ingress_endpoints.split(',').nth(follower).unwrap();
        let session = connect(&client, context(endpoints)).unwrap();
        assert_eq!(session.leader_member_id(), leader as i32);
        session.close(Now::read());
    }
}

/// The followers redirect the second client to the dead leader until they notice its death.
#[test]
fn clients_from_before_and_after_the_death_of_a_leader_find_the_next_one() {
    let mut nodes = Nodes::start("node-dead-leader", 3, &[]);
    nodes.await_first_leader();
    let driver = ClientDriver::start("node-dead-leader");
    let client = driver.client();
    let patient = ClusterContext {
        message_timeout: TIMEOUT.into(),
        new_leader_timeout: Some(TIMEOUT.into()),
        ..context(&nodes.ingress_endpoints)
    };
    let mut before = connect(&client, patient.clone()).unwrap();
    let leader = nodes.await_leader();
    nodes.kill(leader);
    let after = connect(&client, patient).unwrap();
    assert_ne!(after.leader_member_id(), leader as i32);
    until("the first client is told of a possible loss", || {
        let mut may_have_lost = false;
        let polled = before.poll_events(Now::read(), |it| may_have_lost |= it.may_have_lost());
        polled.unwrap();
        may_have_lost.then_some(())
    });
}

/// The session must stay open. The client gets a new-leader event that names the same member in a
/// new term.
#[test]
fn a_session_outlives_a_leader_that_is_killed_and_leads_again() {
    let mut nodes = Nodes::start("node-again", 1, &[]);
    nodes.await_leader();
    let driver = ClientDriver::start("node-again");
    let client = driver.client();
    let patient = ClusterContext {
        new_leader_timeout: Some(Nanos(TIMEOUT.as_nanos() as i64)),
        ..context(&nodes.ingress_endpoints)
    };
    let mut session = connect(&client, patient).unwrap();
    let (id, term) = (session.cluster_session_id(), session.leadership_term_id());
    nodes.kill(0);
    nodes.start_node(0);
    nodes.until("the client is with the new leader", || {
        session.poll(Now::read(), |_| {}).unwrap();
        let is_back = session.leadership_term_id() > term && session.state() == State::Connected;
        is_back.then_some(())
    });
    assert_eq!(session.cluster_session_id(), id);

    assert_eq!(first_bid(&nodes, &mut session).number, 1);
    session.close(Now::read());
    // Different sessions may use the same bid ids, as the client of Aeron's tutorial does.
    let mut other = connect(&client, context(&nodes.ingress_endpoints)).unwrap();
    assert_eq!(first_bid(&nodes, &mut other).number, 2);
    other.close(Now::read());
}

/// Sends the bid with id 1, and returns the answer.
fn first_bid(nodes: &Nodes, session: &mut ClusterSession) -> Answer {
    let bid = Bid {
        id: 1,
        customer_id: 1,
        price: 7,
    };
    let bid = bid.encode(BID_LENGTH);
    nodes.until("a bid is taken", || session.offer(&bid, Now::read()).ok());
    nodes.until("it is answered", || {
        let mut answer = None;
        let polled = session.poll(Now::read(), |egress| {
            if let Egress::Message { payload, .. } = egress {
                answer = Answer::decode(payload);
            }
        });
        polled.unwrap();
        answer
    })
}
