//! Tests of a repeated connect request against a scripted leader that, like Aeron's, does not
//! recognise the repetition.

use taranis_runtime::{clock::Now, sbe::Message as _, testing::FreshDir};
use taranis_transport::client::{Aeron, ExclusivePublication, ImageHandlers, Subscription};

use super::{Connect, SESSION_LIMIT};
use crate::{
    client::{context::ClusterContext, error::ClusterError, session::ClusterSession},
    consensus::codecs::{EventCode, IngressMessage, egress::SessionEvent},
    test_driver::{CYCLES_MAX, TestDriver},
};

const IPC: &str = "aeron:ipc?term-length=64k";
const SECOND_NS: i64 = 1_000_000_000;

struct ScriptedLeader {
    connect: Connect,
    now: Now,
    correlation_id: i64,
    ingress: Subscription,
    egress: ExclusivePublication,
    aeron: Aeron,
    driver: TestDriver,
    _fresh: FreshDir,
}

impl ScriptedLeader {
    /// Returns a leader that has received the same connect request twice.
    fn with_repeated_request(test: &str) -> Self {
        let fresh = FreshDir::in_shm(test);
        let (mut driver, aeron) = TestDriver::start(&fresh);
        let ingress = aeron.async_add_subscription(IPC, 101, ImageHandlers::default());
        let egress = aeron.async_add_exclusive_publication(IPC, 102);
        let context = ClusterContext {
            ingress_channel: IPC.to_owned(),
            ..ClusterContext::default()
        };
        let now = Now::read();
        let mut leader = Self {
            connect: Connect::new(context, now).unwrap(),
            now,
            correlation_id: 0,
            ingress: driver.wait(ingress.unwrap()),
            egress: driver.wait(egress.unwrap()),
            aeron,
            driver,
            _fresh: fresh,
        };
        leader.correlation_id = leader.await_request();
        leader.now.mono_ns += SECOND_NS;
        assert_eq!(leader.await_request(), leader.correlation_id);
        leader
    }

    fn poll(&mut self) -> Result<Option<ClusterSession>, ClusterError> {
        self.driver.turn();
        self.connect.poll(&self.aeron, self.now)
    }

    fn await_request(&mut self) -> i64 {
        let found = (0..CYCLES_MAX).find_map(|_| {
            assert!(self.poll().unwrap().is_none());
            let mut found = None;
            self.ingress.poll(1, |message| {
                let decoded = IngressMessage::decode(message.payload);
                if let Ok(IngressMessage::SessionConnectRequest(request)) = decoded {
                    found = Some(request.correlation_id);
                }
            });
            found
        });
        found.expect("no request was sent")
    }

    fn respond(&mut self, cluster_session_id: i64, code: EventCode, detail: &str) {
        let event = SessionEvent {
            cluster_session_id,
            correlation_id: self.correlation_id,
            leadership_term_id: 4,
            leader_member_id: 0,
            code,
            version: 3 << 8,
            leader_heartbeat_timeout_ns: None,
            detail,
        };
        let event = event.to_vec();
        let is_sent = (0..CYCLES_MAX).any(|_| {
            self.driver.turn();
            self.egress.offer(&event).is_ok()
        });
        assert!(is_sent);
    }

    fn await_session(&mut self) -> ClusterSession {
        (0..CYCLES_MAX).find_map(|_| self.poll().unwrap()).unwrap()
    }
}

#[test]
fn the_spare_session_of_a_repeated_request_is_closed() {
    let mut leader = ScriptedLeader::with_repeated_request("connect-spare");
    leader.respond(1, EventCode::Ok, "");
    let mut session = leader.await_session();
    assert_eq!(session.cluster_session_id(), 1);
    leader.respond(2, EventCode::Ok, "");
    let polled = session.poll(leader.now, |egress| panic!("{egress:?}"));
    assert_eq!(polled.unwrap(), 1);
    let mut closed = Vec::new();
    leader.ingress.poll(10, |message| {
        let decoded = IngressMessage::decode(message.payload);
        if let Ok(IngressMessage::SessionCloseRequest(request)) = decoded {
            closed.push((request.cluster_session_id, request.leadership_term_id));
        }
    });
    assert_eq!(closed, [(2, 4)]);
}

#[test]
fn a_client_is_not_refused_because_its_own_first_request_took_the_last_session_slot() {
    let mut leader = ScriptedLeader::with_repeated_request("connect-limit");
    leader.respond(2, EventCode::Error, SESSION_LIMIT);
    leader.respond(1, EventCode::Ok, "");
    assert_eq!(leader.await_session().cluster_session_id(), 1);
}

#[test]
fn a_full_cluster_is_reported_even_if_the_first_request_was_lost() {
    let mut leader = ScriptedLeader::with_repeated_request("connect-full");
    leader.respond(2, EventCode::Error, SESSION_LIMIT);
    leader.now.mono_ns += 5 * SECOND_NS;
    let error = leader.poll().unwrap_err().to_string();
    assert!(error.ends_with(SESSION_LIMIT), "{error}");
}
