//! Tests of a client without options under leaders that ignore its binding, as Aeron's do.

use std::convert::identity;

use super::*;
use crate::{
    client::ClientEvent,
    consensus::codecs::{
        AdminResponseCode, IngressMessage,
        callers::{Bind, BindCode, Bound, CallerId},
        egress::AdminResponse,
    },
};

/// What the client has sent, and what it has told its application.
#[derive(Debug, Default)]
struct Seen {
    bind: Option<Bind>,
    probe_id: Option<i64>,
    /// The term and the text of each message.
    messages: Vec<(i64, String)>,
    losses: Vec<bool>,
    outcomes: Vec<Result<Vec<u8>, ClusterError>>,
}

struct Scene {
    asking: RequestFixture,
    seen: Seen,
}

impl Scene {
    /// Begins the request `one`.
    fn start(test: &str) -> Self {
        let asking = RequestFixture::of(World::with_options(test, 2, identity));
        let mut scene = Self {
            asking,
            seen: Seen::default(),
        };
        scene.begin("one");
        scene
    }

    fn begin(&mut self, request: &str) {
        let now = self.asking.now;
        self.asking.world.client.begin(request.as_bytes(), now);
    }

    fn turn(&mut self) {
        let (world, seen) = (&mut self.asking.world, &mut self.seen);
        world.turns.turn();
        let polled = world.client.poll(&world.aeron, self.asking.now, |event| {
            if let ClientEvent::NewLeader { may_have_lost, .. } = event {
                seen.losses.push(may_have_lost);
            }
        });
        seen.outcomes
            .extend(polled.map(|it| it.map(<[u8]>::to_vec)).transpose());
        self.asking.ingress.poll(10, |message| {
            match IngressMessage::decode(message.payload).unwrap() {
                IngressMessage::Bind(bind) => seen.bind = Some(bind),
                IngressMessage::AdminRequest(probe) => seen.probe_id = Some(probe.correlation_id),
                IngressMessage::SessionMessage(it) => {
                    let text = String::from_utf8_lossy(it.payload).into_owned();
                    seen.messages.push((it.header.leadership_term_id, text));
                }
                _ => {}
            }
        });
    }

    fn until<T>(&mut self, mut find: impl FnMut(&mut Seen) -> Option<T>) -> T {
        let found = (0..CYCLES_MAX).find_map(|_| {
            self.turn();
            find(&mut self.seen)
        });
        found.unwrap_or_else(|| panic!("{:?}", self.seen))
    }

    fn settle(&mut self) {
        (0..10).for_each(|_| self.turn());
    }

    /// Lets `leader` respond to the probe, as Aeron does.
    fn respond_as_aeron(&mut self, leader: usize) {
        let response = AdminResponse {
            cluster_session_id: ID,
            correlation_id: self.until(|it| it.probe_id.take()),
            request_type: None,
            response_code: AdminResponseCode::UnauthorisedAccess,
            message: "",
            payload: &[],
        };
        self.seen.bind = None;
        self.asking.world.say(leader, &response);
        self.settle();
    }

    /// Lets `leader` grant the binding, as Taranis does.
    fn respond_as_taranis(&mut self, leader: usize, count: i64) {
        let bind = self.until(|it| it.bind.take());
        let bound = Bound {
            caller: Some(CallerId(1, 1)),
            count,
            max_message_length: 1_000,
            ..Bound::refusing(&bind, BindCode::Ok)
        };
        self.seen.probe_id = None;
        self.asking.world.say(leader, &bound);
        self.settle();
    }

    fn outcome(&mut self) -> Result<Vec<u8>, ClusterError> {
        self.until(|it| it.outcomes.pop())
    }
}

#[test]
fn a_request_whose_leader_is_lost_ends_with_an_error_whoever_leads_before_and_after() {
    for (is_first_aeron, is_second_aeron) in [(true, true), (true, false), (false, true)] {
        let mut scene = Scene::start("aeron-leaders");
        for (leader, is_aeron) in [(0, is_first_aeron), (1, is_second_aeron)] {
            if leader == 1 {
                scene.asking.world.lead(1, 5);
            }
            if is_aeron {
                scene.respond_as_aeron(leader);
            } else {
                scene.respond_as_taranis(leader, 0);
            }
        }
        let outcome = scene.outcome();
        let is_unknown = matches!(outcome, Err(ClusterError::OutcomeUnknown));
        assert!(is_unknown, "{outcome:?}");

        scene.begin("two");
        scene.settle();
        scene.asking.answer(1, "TWO");
        assert_eq!(scene.outcome().unwrap(), b"TWO");
        assert_eq!(scene.seen.messages, [(4, "one".into()), (5, "two".into())]);
        assert_eq!(scene.seen.losses, [false]);
        assert_eq!(scene.asking.world.session().take_admin_response(), None);
    }
}

#[test]
fn the_response_of_the_old_leader_counts_although_it_is_read_after_the_new_leaders_event() {
    let mut scene = Scene::start("aeron-late");
    scene.respond_as_aeron(0);
    scene.asking.world.lead(1, 5);
    scene.until(|it| it.probe_id);
    scene.asking.answer(0, "ONE");
    assert_eq!(scene.outcome().unwrap(), b"ONE");
}

#[test]
fn a_silent_leader_is_sent_no_request() {
    let mut scene = Scene::start("aeron-silent");
    for _ in 0..31 {
        scene.asking.now.mono_ns += 1_000_000_000;
        scene.turn();
    }
    let Seen { outcomes, .. } = &scene.seen;
    let has_timed_out = matches!(outcomes[..], [Err(ClusterError::Unanswered { .. })]);
    assert!(
        has_timed_out && scene.seen.messages.is_empty(),
        "{outcomes:?}"
    );
}

#[test]
fn an_offer_without_a_number_may_be_lost_unless_a_binding_has_followed_it() {
    for (responds, may_have_lost) in [(true, false), (false, true)] {
        let asking = RequestFixture::of(World::with_options("aeron-offer", 2, identity));
        let mut scene = Scene {
            asking,
            seen: Seen::default(),
        };
        let now = scene.asking.now;
        scene.asking.world.client.offer(b"offer", now).unwrap();
        scene.begin("one");
        scene.until(|it| it.bind);
        if responds {
            scene.respond_as_taranis(0, 0);
        }
        scene.seen.bind = None;
        scene.asking.world.lead(1, 5);
        scene.respond_as_taranis(1, 0);
        assert_eq!(scene.seen.losses, [may_have_lost]);
    }

    let mut scene = Scene::start("aeron-offer");
    scene.respond_as_aeron(0);
    let now = scene.asking.now;
    scene.asking.world.client.offer(b"offer", now).unwrap();
    scene.asking.world.lead(1, 5);
    scene.respond_as_aeron(1);
    assert_eq!(scene.seen.losses, [true]);
}
