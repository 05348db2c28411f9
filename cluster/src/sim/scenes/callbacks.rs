//! Services that pass every error on with `?`. Errors that say nothing about the replicated state
//! must not stop their nodes.

use taranis_runtime::sim::Fate;
use taranis_transport::{
    client::Refused,
    counters::{StreamKey, type_id},
};

use super::{
    actors::{Counting, LENGTH, Shared},
    stage::{ALL, Stage},
};
use crate::{
    codecs::CloseReason,
    service::{
        ClientSession, Cluster, ClusteredService, NotSent, Role, ServiceContext, ServiceError,
    },
    sim::{
        configs::{CLIENT, ip},
        slow_names::SECOND_NS,
    },
};

/// The term length of the stream from the services to the consensus module.
const CONTROL_TERM: i64 = 128 << 10;
/// How often [`Flooding`] makes each kind of request.
const REQUESTS: i64 = 2_500;

/// Answers a client's message with more requests of each kind than a term of the control stream
/// holds. It counts the timers and messages that come back.
struct Flooding(Shared);

impl ClusteredService for Flooding {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        if session.is_none() {
            self.0.add(1);
            return Ok(());
        }
        let mut ends = [0; 4];
        for id in 0..REQUESTS {
            ends[1] = cluster.schedule_timer(id, timestamp)?;
        }
        for id in REQUESTS..2 * REQUESTS {
            ends[2] = cluster.cancel_timer(id)?;
        }
        for _ in 0..REQUESTS {
            ends[3] = cluster.offer(b"to all")?;
        }
        assert!(ends.is_sorted_by(|one, next| next - one > CONTROL_TERM));
        Ok(())
    }

    fn on_timer_event(&mut self, _: &mut Cluster<'_>, _: i64, _: i64) -> Result<(), ServiceError> {
        self.0.add(1);
        Ok(())
    }
}

#[test]
fn requests_to_the_consensus_module_wait_for_room_and_arrive_once() {
    let mut stage = Stage::new(1);
    stage.service = |counting| Box::new(Flooding(counting.count));
    stage.start_all();
    stage.start_streamer().add(1);
    stage.until("all has come back", |stage| stage.count() >= 2 * REQUESTS);
    stage.settle();
    assert_eq!(stage.count(), 2 * REQUESTS);

    // The replay makes the same requests again.
    ALL.into_iter().for_each(|member| stage.kill(member));
    stage.start_all();
    stage.simulation.run_for(SECOND_NS / 2);
    stage.settle();
    assert_eq!(stage.count(), 2 * REQUESTS);
    assert_eq!(stage.simulation.take_faults(), []);
}

/// The position at which the stream to the consensus module is full.
fn control_limit(cluster: &Cluster<'_>) -> i64 {
    let control = ServiceContext::default().consensus_module_stream_id;
    let mut counters = cluster.aeron().counters().iter();
    let limit = counters.find(|counter| {
        counter.type_id() == type_id::PUBLISHER_LIMIT
            && StreamKey::decode(&counter.key()).is_some_and(|key| key.stream_id == control)
    });
    limit.unwrap().value()
}

/// Fills the control stream, and then closes the session. It counts a client's message, and the
/// end of its session.
struct Closing(Shared);

impl ClusteredService for Closing {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        if session.is_some() {
            self.0.add(1);
            cluster.schedule_timer(1, timestamp + 100)?;
        }
        Ok(())
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _correlation_id: i64,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        let session = cluster.client_sessions().next().unwrap();
        while cluster.offer(&[0; 1_000])? < control_limit(cluster) {}
        Ok(session.close(cluster)?)
    }

    fn on_session_close(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: ClientSession,
        _timestamp: i64,
        reason: CloseReason,
    ) -> Result<(), ServiceError> {
        assert_eq!(reason, CloseReason::ServiceAction);
        self.0.add(1);
        Ok(())
    }
}

#[test]
fn closing_a_session_waits_for_room() {
    let mut stage = Stage::new(1);
    stage.service = |counting| Box::new(Closing(counting.count));
    stage.start_all();
    stage.start_streamer().add(1);
    stage.until("the message is applied", |stage| stage.count() == 1);
    // The streamer does not expect the end of its session.
    stage.simulation.set_wire(Some(Box::new(|datagram| {
        if datagram.to.ip() == std::net::IpAddr::from(ip(CLIENT)) {
            Fate::Lose
        } else {
            Fate::Pass
        }
    })));
    stage.until("the session is closed", |stage| stage.count() == 2);
    stage.settle();
    assert_eq!(stage.simulation.take_faults(), []);
}

/// Sends each message back. It waits for a slow client, but fails at any other refusal.
struct Echoing;

impl ClusteredService for Echoing {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        loop {
            match session.unwrap().offer(cluster, message) {
                Err(NotSent::Refused(Refused::BackPressured)) => cluster.idle()?,
                sent => return Ok(sent.map(drop)?),
            }
        }
    }
}

#[test]
fn an_answer_is_not_refused_at_the_end_of_a_term() {
    const EGRESS_TERM: usize = 64 << 10;
    let mut stage = Stage::new(1);
    stage.service = |_| Box::new(Echoing);
    stage.start_all();
    stage.call(i64::try_from(3 * EGRESS_TERM / LENGTH).unwrap());
    assert_eq!(stage.simulation.take_faults(), []);
}

/// Tries to schedule a timer when its member becomes the leader, which is not allowed.
struct Ambitious(Counting);

impl ClusteredService for Ambitious {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0
            .on_session_message(cluster, session, timestamp, message)
    }

    fn on_role_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        role: Role,
    ) -> Result<(), ServiceError> {
        if role == Role::Leader {
            cluster.schedule_timer(1, 0)?;
        }
        Ok(())
    }
}

#[test]
fn an_error_in_a_role_change_is_reported_and_stops_no_member() {
    let mut stage = Stage::new(1);
    stage.service = |counting| Box::new(Ambitious(counting));
    stage.start_all();
    stage.call(3);
    stage.settle();
    assert_eq!(ALL.map(|member| stage.is_alive(member)), [true; 3]);
    let faults = stage.simulation.take_faults();
    let is_role_change = |(_, fault): &(_, String)| fault.contains("on_role_change failed");
    assert!(!faults.is_empty(), "the error was not reported");
    assert!(faults.iter().all(is_role_change), "{faults:?}");
}
