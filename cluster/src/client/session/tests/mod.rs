//! Tests of a client that reads the events of several leaders late (08 §4.5, 09 §7), and of its
//! requests to those leaders.

mod aeron_leaders;

use std::iter;

use taranis_runtime::{
    clock::Now,
    sbe::Message,
    testing::{FreshDir, allocations},
};
use taranis_transport::client::{Aeron, ExclusivePublication, ImageHandlers, Subscription};

use super::{ClusterSession, Delivery, SessionInfo, State};
use crate::{
    client::{
        context::ClusterContext, egress::Egress, endpoints::Endpoints, error::ClusterError,
        non_blocking::ClusterClient,
    },
    consensus::codecs::{
        EventCode, SessionMessageHeader,
        egress::{NewLeaderEvent, SessionEvent},
        ingress::SessionKeepAlive,
        transfer::{HandingOver, Invitation},
    },
    test_driver::{CYCLES_MAX, TestDriver},
};

const IPC: &str = "aeron:ipc?term-length=64k";
const EGRESS: i32 = 102;
const ID: i64 = 9;

struct World {
    client: ClusterClient,
    aeron: Aeron,
    /// The egress publication of each scripted leader.
    leaders: Vec<ExclusivePublication>,
    turns: TestDriver,
    _fresh: FreshDir,
}

impl World {
    /// Creates a session in term 4, with `leaders` scripted leaders. Its client resends requests.
    fn new(test: &str, leaders: usize) -> Self {
        Self::with_options(test, leaders, ClusterClient::at_least_once)
    }

    fn with_options(
        test: &str,
        leaders: usize,
        options: fn(ClusterClient) -> ClusterClient,
    ) -> Self {
        let fresh = FreshDir::in_shm(test);
        let (mut turns, aeron) = TestDriver::start(&fresh);
        let egress = aeron.async_add_subscription(IPC, EGRESS, ImageHandlers::default());
        let mut egress = turns.wait(egress.unwrap());
        let ingress = aeron.async_add_exclusive_publication(IPC, 101);
        let ingress = turns.wait(ingress.unwrap());
        let leaders: Vec<_> = (0..leaders)
            .map(|_| turns.wait(aeron.async_add_exclusive_publication(IPC, EGRESS).unwrap()))
            .collect();
        for _ in 0..CYCLES_MAX {
            turns.turn();
            if egress.images().len() == leaders.len() {
                break;
            }
        }
        let opened = SessionInfo {
            cluster_session_id: ID,
            leadership_term_id: 4,
            leader_member_id: 0,
            heartbeat_timeout_ns: 1_000_000_000,
            image_id: leaders[0].session_id(),
        };
        let context = ClusterContext {
            ingress_channel: IPC.to_owned(),
            ..ClusterContext::default()
        };
        let endpoints = Endpoints::parse("").unwrap();
        let session =
            ClusterSession::new(aeron.clone(), context, endpoints, ingress, egress, opened);
        Self {
            client: options(ClusterClient::from(session).without_reconnection()),
            aeron,
            leaders,
            turns,
            _fresh: fresh,
        }
    }

    fn session(&mut self) -> &mut ClusterSession {
        self.client.session().unwrap()
    }

    fn poll_request(&mut self, now: Now) -> Result<Option<&[u8]>, ClusterError> {
        self.client.poll(&self.aeron, now, |_| {})
    }

    fn say(&mut self, leader: usize, message: &impl Message) {
        self.leaders[leader].offer(&message.to_vec()).unwrap();
    }

    fn lead(&mut self, leader: usize, leadership_term_id: i64) {
        self.say(
            leader,
            &NewLeaderEvent {
                leadership_term_id,
                cluster_session_id: ID,
                leader_member_id: leader as i32,
                ingress_endpoints: "",
            },
        );
    }

    fn close(&mut self, leader: usize, leadership_term_id: i64) {
        self.say(
            leader,
            &SessionEvent {
                cluster_session_id: ID,
                correlation_id: 1,
                leadership_term_id,
                leader_member_id: leader as i32,
                code: EventCode::Closed,
                version: 3 << 8,
                leader_heartbeat_timeout_ns: None,
                detail: "TIMEOUT",
            },
        );
    }

    /// Polls until the egress is empty, and returns the term ids of the new leader events
    /// delivered.
    fn poll(&mut self) -> Vec<i64> {
        let mut term_ids = Vec::new();
        loop {
            self.turns.turn();
            let polled = self.session().poll(Now::read(), |egress| {
                if let Egress::NewLeader {
                    leadership_term_id, ..
                } = egress
                {
                    term_ids.push(leadership_term_id);
                }
            });
            if matches!(polled, Ok(0) | Err(_)) {
                return term_ids;
            }
        }
    }
}

#[test]
fn a_close_event_that_arrives_with_a_new_leader_event_is_not_lost() {
    let mut world = World::new("client-end", 2);
    world.lead(1, 5);
    world.close(1, 5);
    world.poll();
    let state = world.session().state();
    assert!(matches!(state, State::Closed { .. }), "{state:?}");
}

/// A session retries if the client conductor's request queue is full, as can happen when many
/// sessions of one client reconnect at once.
#[test]
fn a_session_retries_while_the_request_queue_of_the_conductor_is_full() {
    let mut world = World::new("client-busy", 2);
    let ingress = world
        .aeron
        .async_add_subscription(IPC, 101, ImageHandlers::default());
    let _ingress = world.turns.wait(ingress.unwrap());
    world.lead(1, 5);
    let counter = || world.aeron.async_add_counter(1_999, &[], "one of many");
    let _requests: Vec<_> = iter::from_fn(|| counter().ok()).collect();
    for _ in 0..3 {
        world.session().poll(Now::read(), |_| {}).unwrap();
    }
    assert_eq!(world.session().state(), State::AwaitNewLeaderConnection);
    for _ in 0..CYCLES_MAX {
        world.poll();
        if world.session().state() == State::Connected {
            return;
        }
    }
    panic!("it never asks again: {:?}", world.session().state());
}

#[test]
fn the_later_of_two_new_leaders_is_followed_whatever_the_order_of_their_events() {
    for (first, second) in [(1, 2), (2, 1)] {
        let mut world = World::new("client-leaders", 3);
        world.lead(first, 5);
        world.lead(second, 6);
        let term_ids = world.poll();
        let session = world.session();
        let followed = (session.leadership_term_id(), session.leader_member_id());
        assert_eq!(followed, (6, second as i32), "{term_ids:?}");
        assert!(term_ids.is_sorted(), "{term_ids:?}");
    }
}

/// A session ignores a close event from a deposed leader, which may time out a session that its
/// successor still serves.
#[test]
fn a_close_event_from_a_deposed_leader_is_ignored() {
    let mut world = World::new("client-deposed", 2);
    world.lead(1, 5);
    world.poll();
    world.close(0, 4);
    world.poll();
    let state = world.session().state();
    assert!(!matches!(state, State::Closed { .. }), "{state:?}");
}

/// A member that expects to become leader invites the client to connect early. The client uses that
/// publication only if the member confirms, as leader, that it still has the same subscription. A
/// newer subscription would miss the first messages of a publication that still appears connected.
#[test]
fn an_early_publication_to_an_invited_leader_is_used_only_if_that_leader_confirms_it() {
    for (confirmed, is_taken) in [(Some(7), true), (Some(8), false), (None, false)] {
        let mut world = World::new("client-invited", 2);
        let ingress = world
            .aeron
            .async_add_subscription(IPC, 101, ImageHandlers::default());
        let mut ingress = world.turns.wait(ingress.unwrap());
        let invitation = |leadership_term_id, registration_id| Invitation {
            cluster_session_id: ID,
            leadership_term_id,
            registration_id,
            member_id: 1,
        };
        world.say(1, &invitation(None, 7));
        let made = (0..CYCLES_MAX).find_map(|_| {
            world.poll();
            Some(ingress.images().get(1)?.info().session_id())
        });
        if let Some(registration_id) = confirmed {
            world.say(1, &invitation(Some(5), registration_id));
        }
        world.lead(1, 5);
        let mut used = None;
        let _ = (0..CYCLES_MAX).find(|_| {
            world.poll();
            ingress.poll(1, |message| used = Some(message.header.session_id)) > 0
        });
        assert_eq!(made.unwrap() == used.unwrap(), is_taken, "{confirmed:?}");
    }
}

/// In a leadership transfer, a client with a window waits only 250 ms for the old leader's final notice of
/// which messages it accepted. That leader may have stopped, and the new leader times out a silent
/// client.
#[test]
fn a_client_waits_250_ms_for_the_final_handover_notice_of_the_old_leader() {
    let mut world = World::new("client-last-word", 2);
    world.session().delivery = Delivery::with_window(1, None);
    let announcement = HandingOver {
        cluster_session_id: ID,
        leadership_term_id: 4,
        ingress_position: None,
        ingress_session_id: 0,
    };
    world.say(0, &announcement);
    world.lead(1, 5);
    let (session, mut now) = (world.session(), Now::read());
    for (after_ms, term) in [(0, 4), (249, 4), (2, 5)] {
        now.mono_ns += after_ms * 1_000_000;
        for _ in 0..3 {
            session.poll(now, |_| {}).unwrap();
        }
        assert_eq!(session.leadership_term_id(), term);
    }
}

#[test]
fn the_handler_of_a_leader_change_learns_that_plain_offers_may_be_lost() {
    for is_transfer in [true, false] {
        let mut world = World::new("client-may-have-lost", 2);
        if is_transfer {
            let final_notice = HandingOver {
                cluster_session_id: ID,
                leadership_term_id: 4,
                ingress_position: Some(0),
                ingress_session_id: 0,
            };
            world.say(0, &final_notice);
        }
        world.lead(1, 5);
        let mut loss_flags = Vec::new();
        for _ in 0..3 {
            let session = world.session();
            let polled =
                session.poll_events(Now::read(), |event| loss_flags.push(event.may_have_lost()));
            polled.unwrap();
        }
        assert_eq!(loss_flags, [true]);
    }
}

/// A fixture for requests, with a clock that the test advances.
struct RequestFixture {
    world: World,
    ingress: Subscription,
    now: Now,
}

impl RequestFixture {
    fn new(test: &str) -> Self {
        Self::of(World::new(test, 2))
    }

    fn of(mut world: World) -> Self {
        let ingress = world
            .aeron
            .async_add_subscription(IPC, 101, ImageHandlers::default());
        let ingress = world.turns.wait(ingress.unwrap());
        Self {
            world,
            ingress,
            now: Now::read(),
        }
    }

    fn ask(&mut self, term: i64, request: &str) {
        self.world.client.begin(request.as_bytes(), self.now);
        self.await_ingress(&framed(term, request));
    }

    fn await_ingress(&mut self, expected: &[u8]) {
        let mut has_come = false;
        for _ in 0..CYCLES_MAX {
            self.world.turns.turn();
            assert_eq!(self.poll().unwrap(), None);
            self.ingress
                .poll(10, |message| has_come |= message.payload == expected);
            if has_come {
                return;
            }
        }
        panic!("never sent: {expected:?}");
    }

    /// Sends a response from `leader`, whose term id is 4 plus its index.
    fn answer(&mut self, leader: usize, text: &str) {
        let bytes = framed(4 + leader as i64, text);
        self.world.leaders[leader].offer(&bytes).unwrap();
    }

    fn poll(&mut self) -> Result<Option<&str>, ClusterError> {
        let answer = self.world.poll_request(self.now)?;
        Ok(answer.map(|bytes| str::from_utf8(bytes).unwrap()))
    }
}

fn framed(leadership_term_id: i64, text: &str) -> Vec<u8> {
    let header = SessionMessageHeader {
        leadership_term_id,
        cluster_session_id: ID,
        timestamp: 0,
    };
    [&header.to_vec(), text.as_bytes()].concat()
}

#[test]
fn a_request_is_resent_to_the_new_leader_and_a_late_answer_of_the_old_one_is_ignored() {
    let mut asking = RequestFixture::new("request-again");
    asking.ask(4, "one");
    asking.world.lead(1, 5);
    asking.await_ingress(&framed(5, "one"));
    asking.answer(1, "ONE");
    assert_eq!(asking.poll().unwrap(), Some("ONE"));
    asking.ask(5, "two");
    asking.answer(0, "ONE");
    assert_eq!(asking.poll().unwrap(), None);
    asking.answer(1, "TWO");
    assert_eq!(asking.poll().unwrap(), Some("TWO"));
}

#[test]
fn a_late_answer_to_a_timed_out_request_is_not_mistaken_for_the_next_answer() {
    let mut asking = RequestFixture::new("request-late");
    asking.ask(4, "one");
    asking.now.mono_ns += 31_000_000_000;
    assert!(matches!(
        asking.poll(),
        Err(ClusterError::Unanswered { .. })
    ));
    asking.ask(4, "two");
    asking.answer(0, "ONE");
    asking.answer(0, "TWO");
    assert_eq!(asking.poll().unwrap(), Some("TWO"));
}

/// A restored cluster elects its first leader in a term that the former cluster may have had.
#[test]
fn requests_go_on_under_another_leader_of_the_same_term() {
    for has_timed_out in [false, true] {
        let mut asking = RequestFixture::new("request-restored");
        asking.ask(4, "one");
        if has_timed_out {
            asking.now.mono_ns += 31_000_000_000;
            asking.poll().unwrap_err();
        }
        asking.world.lead(1, 4);
        if has_timed_out {
            asking.poll().unwrap();
            asking.world.client.begin(b"two", asking.now);
        }
        let request = if has_timed_out { "two" } else { "one" };
        asking.await_ingress(&framed(4, request));
        asking.world.leaders[1].offer(&framed(4, "OK")).unwrap();
        assert_eq!(asking.poll().unwrap(), Some("OK"));
    }
}

#[test]
fn a_request_is_not_sent_again_if_its_leader_announces_itself() {
    let mut asking = RequestFixture::new("request-announced");
    asking.ask(4, "one");
    asking.world.lead(0, 4);
    let keep_alive = SessionKeepAlive {
        leadership_term_id: 4,
        cluster_session_id: ID,
    };
    for _ in 0..2 {
        asking.now.mono_ns += 1_000_000_000;
        asking.await_ingress(&keep_alive.to_vec());
    }
    asking.answer(0, "ONE");
    assert_eq!(asking.poll().unwrap(), Some("ONE"));
    asking.ask(4, "two");
    asking.answer(0, "TWO");
    assert_eq!(asking.poll().unwrap(), Some("TWO"));
}

#[test]
fn an_answer_is_found_among_other_messages_and_none_of_them_is_lost() {
    let mut asking = RequestFixture::new("request-matching");
    asking.ask(4, "one");
    for text in ["news ", "ONE", " more"] {
        asking.answer(0, text);
    }
    let mut seen = Vec::new();
    let is_answer = |message: &[u8]| {
        seen.extend_from_slice(message);
        message == b"ONE"
    };
    let World { client, aeron, .. } = &mut asking.world;
    let answer = client.poll_matching(aeron, asking.now, is_answer, |_| {});
    assert_eq!(answer.unwrap().unwrap(), b"ONE");
    assert_eq!(seen, b"news ONE more");
}

#[test]
fn an_idle_client_sends_a_keep_alive_once_a_second() {
    let mut asking = RequestFixture::new("request-alive");
    asking.ask(4, "one");
    let alive = SessionKeepAlive {
        leadership_term_id: 4,
        cluster_session_id: ID,
    };
    for expected in [0, 1, 0, 1] {
        asking.now.mono_ns += 500_000_000;
        asking.poll().unwrap();
        let sent = asking
            .ingress
            .poll(10, |message| assert_eq!(message.payload, alive.to_vec()));
        assert_eq!(sent, expected);
    }
}

#[test]
fn a_request_that_is_too_long_is_refused_and_later_ones_allocate_nothing() {
    let mut asking = RequestFixture::new("request-long");
    asking.ask(4, "one");
    asking.answer(0, "ONE");
    asking.poll().unwrap();
    asking.world.client.begin(&[0; 9_000], asking.now);
    let refused = asking.poll().unwrap_err().to_string();
    assert!(refused.contains("9000 bytes: at most 8160"), "{refused}");
    let answer = framed(4, "TWO");
    let made = allocations(|| {
        asking.world.client.begin(b"two", asking.now);
        assert_eq!(asking.poll().unwrap(), None);
        asking.world.leaders[0].offer(&answer).unwrap();
        assert_eq!(asking.poll().unwrap(), Some("TWO"));
    });
    assert_eq!(made.here, 0);
}

#[test]
fn a_session_whose_aeron_client_is_closed_names_the_media_driver() {
    let mut world = World::new("client-driver-gone", 1);
    world.aeron.close();
    world.turns.turn();
    let polled = world.session().poll(Now::read(), |_| {});
    let error = polled.unwrap_err().to_string();
    assert!(error.contains("media driver"), "{error}");
    let state = world.session().state();
    assert!(matches!(state, State::Closed { .. }), "{state:?}");
}

/// The MTU is invalid on purpose, so the driver refuses every ingress publication. Connecting must
/// fail with the driver's reason.
#[test]
fn connecting_fails_with_the_drivers_reason_if_it_refuses_every_publication() {
    let mut world = World::new("client-refused", 1);
    let context = ClusterContext {
        ingress_channel: "aeron:udp?term-length=64k|mtu=7".to_owned(),
        ingress_endpoints: "0=127.0.0.1:1,1=127.0.0.1:2".to_owned(),
        egress_channel: IPC.to_owned(),
        ..ClusterContext::default()
    };
    let now = Now::read();
    let mut connect = crate::client::Connect::new(context, now).unwrap();
    let error = (0..CYCLES_MAX).find_map(|_| {
        world.turns.turn();
        connect.poll(&world.aeron, now).err()
    });
    let error = error.expect("the refusal is hidden").to_string();
    assert!(error.to_lowercase().contains("mtu"), "{error}");
}

#[test]
fn a_request_is_not_sent_again_while_the_old_leaders_answer_is_unread() {
    for delay in 0..2 {
        let mut world = World::new("client-unread", 2);
        let ingress = world
            .aeron
            .async_add_subscription(IPC, 101, ImageHandlers::default());
        let mut ingress = world.turns.wait(ingress.unwrap());
        let turn = |world: &mut World| {
            (0..10).for_each(|_| world.turns.turn());
            world.poll_request(Now::read()).unwrap().is_some()
        };
        world.client.begin(b"once", Now::read());
        // Each poll starts at a different image, so vary the number of polls to cover both reading
        // orders.
        (0..=delay).for_each(|_| assert!(!turn(&mut world)));
        let header = SessionMessageHeader {
            leadership_term_id: 4,
            cluster_session_id: ID,
            timestamp: 0,
        };
        // Responses to other sessions, which share the stream, come first.
        let other = SessionMessageHeader {
            cluster_session_id: ID + 1,
            ..header
        };
        (0..100).for_each(|_| world.say(0, &other));
        world.say(0, &header);
        world.lead(1, 5);
        assert!((0..100).any(|_| turn(&mut world)), "there is no answer");
        let mut requests = 0;
        ingress.poll(100, |it| {
            requests += usize::from(it.payload.ends_with(b"once"))
        });
        assert_eq!(requests, 1);
    }
}

#[test]
fn a_session_counts_offers_and_admin_requests_but_no_requests_or_keep_alives() {
    let mut asking = RequestFixture::new("client-offered");
    asking.ask(4, "one");
    let (session, now) = (asking.world.session(), asking.now);
    session.keep_alive(now).unwrap();
    session.offer(&[0; 9_000], now).unwrap_err();
    assert_eq!(session.offered, 0);
    session.offer(b"two", now).unwrap();
    session
        .send_admin_request_to_take_a_snapshot(1, now)
        .unwrap();
    assert_eq!(session.offered, 2);
}
