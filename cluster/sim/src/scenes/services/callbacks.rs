//! Tests with services that pass every error on with `?`. Errors that say nothing about the
//! replicated state must not stop their nodes.

use super::*;
use taranis_cluster::{
    consensus::codecs::CloseReason,
    service::{NotSent, ServiceContext},
};

/// The term length of the stream from the services to the consensus module.
const CONTROL_TERM: i64 = 128 << 10;
/// How often [`Flooding`] makes each kind of request.
const REQUESTS: i64 = 2_500;

/// A service that reacts to a client's message with more timer requests and cluster messages than
/// one term of the stream to the consensus module holds. It counts the timers and messages that
/// come back.
struct Flooding(Shared);

impl ClusteredService for Flooding {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        _message: &[u8],
    ) -> Handled {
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

    fn on_timer_event(&mut self, _: &mut Cluster<'_>, _: i64, _: i64) -> Handled {
        self.0.add(1);
        Ok(())
    }
}

#[test]
fn requests_to_the_consensus_module_wait_for_room_and_arrive_once() {
    let mut stage = Stage::with_service(|counting| Box::new(Flooding(counting.count)));
    stage.start_all();
    stage.start_streamer().add(1);
    stage.until("all has come back", |stage| stage.count() >= 2 * REQUESTS);
    stage.settle();
    assert_eq!(stage.count(), 2 * REQUESTS);

    // After a restart, the services make the same requests again while they replay the log.
    stage.kill_each(ALL);
    stage.start_all();
    stage.run_for(SECOND_NS / 2);
    stage.settle();
    assert_eq!(stage.count(), 2 * REQUESTS);
    assert_eq!(stage.take_faults(), []);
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

/// A service that fills the stream to the consensus module, and then closes the client's session.
/// It counts the client's message and the end of the session.
struct Closing(Shared);

impl ClusteredService for Closing {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        _message: &[u8],
    ) -> Handled {
        if session.is_some() {
            self.0.add(1);
            cluster.schedule_timer(1, timestamp + 100)?;
        }
        Ok(())
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, _: i64, _: i64) -> Handled {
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
    ) -> Handled {
        assert_eq!(reason, CloseReason::ServiceAction);
        self.0.add(1);
        Ok(())
    }
}

#[test]
fn closing_a_session_waits_for_room() {
    let mut stage = Stage::with_service(|counting| Box::new(Closing(counting.count)));
    stage.start_all();
    stage.start_streamer().add(1);
    stage.until("the message is applied", |stage| stage.count() == 1);
    // Drop all datagrams to the client, because it does not expect its session to be closed.
    stage.lose_egress();
    stage.until("the session is closed", |stage| stage.count() == 2);
    stage.settle();
    assert_eq!(stage.take_faults(), []);
}

/// A service that sends each message back. It waits for a slow client, but fails if a send is
/// refused for any other reason.
fn echoing() -> Service {
    handling(Idle, |_, cluster, session, _, message| {
        loop {
            match session.unwrap().offer(cluster, message) {
                Err(NotSent::Refused(Refused::BackPressured)) => cluster.idle()?,
                sent => return Ok(sent.map(drop)?),
            }
        }
    })
}

#[test]
fn an_answer_is_not_refused_at_the_end_of_a_term() {
    const EGRESS_TERM: usize = 64 << 10;
    let (mut stage, _) = Stage::with_service(|_| echoing()).started();
    stage.call(i64::try_from(3 * EGRESS_TERM / LENGTH).unwrap());
    assert_eq!(stage.take_faults(), []);
}

/// Tries to schedule a timer when its member becomes the leader, which is not allowed.
struct Ambitious(Counting);

impl ClusteredService for Ambitious {
    forward_messages!();

    fn on_role_change(&mut self, cluster: &mut Cluster<'_>, role: Role) -> Handled {
        if role == Role::Leader {
            cluster.schedule_timer(1, 0)?;
        }
        Ok(())
    }
}

#[test]
fn an_error_in_a_role_change_is_reported_and_stops_no_member() {
    let (mut stage, _) = Stage::with_service(|counting| Box::new(Ambitious(counting))).started();
    stage.call(3);
    stage.settle();
    assert_eq!(ALL.map(|member| stage.is_alive(member)), [true; 3]);
    let faults = stage.take_faults();
    let is_role_change = |(_, fault): &(_, String)| fault.contains("on_role_change failed");
    assert!(!faults.is_empty(), "the error was not reported");
    assert!(faults.iter().all(is_role_change), "{faults:?}");
}

/// Counts messages of eight bytes, and rejects others.
fn strict(counting: Counting) -> Service {
    handling(counting, |inner, cluster, session, time, message| {
        if message.len() != 8 {
            return Err(Rejection::new("a request has 8 bytes").into());
        }
        inner.on_session_message(cluster, session, time, message)
    })
}

/// A client that makes six requests. Every other one, starting with the first, is too short for the
/// service.
fn careless(mut link: Link, done: Shared) -> impl Agent {
    let mut client: Option<ClusterClient> = None;
    Closure("careless", move |cycle| {
        let now = cycle.now;
        if done.get() == 6 {
            return WorkStatus::Finished;
        }
        cycle.wake.at(now.mono_ns + 200_000);
        let is_short = || done.get() % 2 == 0;
        let client = if let Some(client) = &mut client {
            match client.poll(&link.aeron, now, |_| {}) {
                Ok(None) => return WorkStatus::Worked(0),
                Ok(Some(_)) => assert!(!is_short()),
                Err(ClusterError::Rejected { reason, .. }) if is_short() => {
                    assert_eq!(reason, "a request has 8 bytes");
                }
                Err(error) => panic!("{error}"),
            }
            done.add(1);
            client
        } else if let Some(session) = link.connect.poll(&link.aeron, now).unwrap() {
            client.insert(resending_client(session))
        } else {
            return WorkStatus::Worked(0);
        };
        client.begin(if is_short() { &[0; 7] } else { &[0; 8] }, now);
        WorkStatus::Worked(1)
    })
}

#[test]
fn a_rejected_message_is_answered_and_stops_no_member_now_or_on_replay() {
    let (mut stage, _) = Stage::with_service(strict).started();
    let done = Shared::default();
    let make = |aeron, connect| careless(Link::new(aeron, connect), done.clone());
    stage.start_client(stage.context(), make);
    stage.until("all is answered", |_| done.get() == 6);
    for _ in 0..2 {
        stage.settle();
        assert_eq!(stage.count(), 3);
        let faults = stage.take_faults();
        let is_rejection = |(_, fault): &(_, String)| fault.contains("the service rejected it");
        assert!(!faults.iter().any(is_rejection), "{faults:?}");
        for member in ALL {
            let errors = type_id::CLUSTERED_SERVICE_ERRORS;
            let counts =
                [taranis_cluster::service::REJECTIONS, errors].map(|it| stage.counter(member, it));
            assert_eq!(counts, [Some(3), Some(0)]);
        }
        stage.restart_all();
    }
}

/// A service that returns an error from the callback with the given name.
struct Failing(&'static str);

impl Failing {
    fn run(&self, callback: &str) -> Handled {
        if callback == self.0 {
            return Err("its state is damaged".into());
        }
        Ok(())
    }
}

impl ClusteredService for Failing {
    fn on_start(&mut self, _: &mut Cluster<'_>) -> Handled {
        self.run("on_start")
    }

    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Handled {
        self.run("on_session_message")
    }
}

#[test]
fn a_node_names_the_failure_of_its_service_in_another_process() {
    for callback in ["on_start", "on_session_message"] {
        let mut stage = Stage::with_settings(|it| {
            let context = &mut it.cluster.context;
            context.service_count = if context.member_id == 2 { 2 } else { 1 };
        });
        stage.start_with_second_services([2], |_| Failing(callback));
        if callback != "on_start" {
            stage.settle();
            stage.start_streamer().add(1);
        }
        stage.until("the node stops", |stage| !stage.is_alive(2));
        let faults = stage.take_faults();
        let parts = ["service=1 ", callback, "its state is damaged"];
        let names_it = |(_, fault): &(_, String)| parts.iter().all(|part| fault.contains(part));
        assert!(faults.iter().any(names_it), "{faults:?}");
    }
}
