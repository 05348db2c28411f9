//! Tests that a session accepts messages only from its own client's ingress publication.

use super::{
    admission::{answer, ask, guarded},
    world::{IPC, TERM, World},
};
use crate::consensus::codecs::resumption::{self, ResumeToken};

/// Opens session 1 for `ann`, then switches to the publication of a client that has failed
/// authentication.
fn beside_a_rejected_client(test: &str) -> World {
    let mut world = guarded(test);
    ask(&mut world, 7, b"ann");
    assert!(answer(&mut world).contains("code: Ok"));
    world.switch_publication(IPC);
    ask(&mut world, 8, b"mallory");
    assert!(answer(&mut world).contains("AuthenticationRejected"));
    world.events();
    world
}

#[test]
fn another_client_cannot_send_close_or_administrate_in_a_session() {
    let mut world = beside_a_rejected_client("sessions-foreign");
    world.send(TERM, 1, b"foreign");
    world.request_snapshot(1, 9);
    world.request_close(1);
    world.lead();
    assert_eq!(world.events(), []);
    assert_eq!(world.sessions.take_snapshot_requests(), []);
    let faults = world.faults();
    let is_named = |fault: &str| fault.contains("clusterSessionId=1 belongs to another");
    assert!(matches!(&faults[..], [it] if is_named(it)), "{faults:?}");

    world.swap_streams();
    world.send(TERM, 1, b"own");
    world.lead();
    assert_eq!(world.events().len(), 1);
}

#[test]
fn another_client_cannot_keep_a_session_alive() {
    let mut world = beside_a_rejected_client("sessions-foreign-sign");
    world.pass(9);
    world.keep_alive(TERM, 1);
    world.lead();
    world.pass(2);
    world.lead();
    assert!(world.sessions.is_empty());
}

#[test]
fn another_client_cannot_answer_a_challenge() {
    let mut world = guarded("sessions-foreign-answer");
    ask(&mut world, 7, b"bob");
    assert!(answer(&mut world).starts_with("Challenge"));
    world.switch_publication(IPC);
    world.answer_challenge(1, 8, b"wrong");
    world.lead();
    assert_eq!(world.sessions.pending(), 1);
    world.swap_streams();
    world.answer_challenge(1, 8, b"bob!");
    assert!(answer(&mut world).contains("code: Ok"));
}

/// Aeron's clients open a new publication for each new leader, also if it is the same member.
#[test]
fn after_an_election_a_session_belongs_to_the_first_publication_of_the_new_term() {
    let mut world = World::leader("sessions-rebound");
    let id = world.open(1);
    elect_again(&mut world);
    world.send(TERM - 1, id, b"late");
    world.lead();
    world.switch_publication(IPC);
    world.send(TERM, id, b"own");
    world.lead();
    assert_eq!(world.events().len(), 1);
    world.swap_streams();
    world.send(TERM, id, b"foreign");
    world.lead();
    assert_eq!(world.events(), []);
}

#[test]
fn a_session_cannot_be_claimed_before_its_client_is_notified_of_the_new_leader() {
    let mut world = World::leader("sessions-untold");
    let id = world.open(1);
    world.close_egress();
    world.sessions.prepare_for_election(world.log.position());
    world.sessions.lead(TERM, world.time);
    world.switch_publication(IPC);
    world.send(TERM, id, b"foreign");
    world.lead();
    assert_eq!(world.events(), []);
}

#[test]
fn a_wrong_or_missing_token_gets_no_session_of_a_taranis_client() {
    let mut world = World::leader("sessions-token");
    world.sessions.ids.use_key([7; 32]);
    let id = world.open(resumption::marked(1));
    elect_again(&mut world);
    let right = world.sessions.open.get(id).unwrap().resume_token();
    for (token, messages) in [(None, 0), (right.map(|it| it ^ 1), 0), (right, 1)] {
        world.switch_publication(IPC);
        world.send_message(&ResumeToken {
            cluster_session_id: id,
            leadership_term_id: TERM,
            token,
        });
        world.send(TERM, id, b"message");
        world.lead();
        assert_eq!(world.events().len(), messages, "{token:?}");
    }
}

/// Makes the member win an election, and waits until the client has its `NewLeaderEvent`.
pub(super) fn elect_again(world: &mut World) {
    world.commit(world.log.position());
    world.sessions.prepare_for_election(world.log.position());
    world.sessions.lead(TERM, world.time);
    world.until("the client is told", |world| {
        world.lead();
        let mut heard = world.heard().into_iter();
        heard.find(|it| it.starts_with("NewLeaderEvent"))
    });
}

#[test]
fn a_truncated_token_is_reported() {
    let mut world = World::leader("sessions-short-token");
    let token = ResumeToken {
        cluster_session_id: 1,
        leadership_term_id: TERM,
        token: Some(1),
    };
    world.offer(&taranis_runtime::sbe::Message::to_vec(&token)[..12]);
    world.lead();
    let faults = world.faults();
    assert!(
        matches!(&faults[..], [only] if only.starts_with("ingress message")),
        "{faults:?}"
    );
}

/// An Aeron client claims its session with a message, and a Taranis client with its token.
#[test]
fn a_session_that_was_claimed_after_an_election_ends_with_its_image() {
    for correlation_id in [1, resumption::marked(1)] {
        let mut world = World::leader("sessions-claimed-image");
        world.sessions.ids.use_key([7; 32]);
        let id = world.open(correlation_id);
        elect_again(&mut world);
        let token = world.sessions.open.get(id).unwrap().resume_token();
        if token.is_some() {
            world.send_message(&ResumeToken {
                cluster_session_id: id,
                leadership_term_id: TERM,
                token,
            });
        } else {
            world.keep_alive(TERM, id);
        }
        world.lead();
        assert_eq!(world.sessions.len(), 1);
        world.replace_client();
        world.lead();
        assert!(world.sessions.is_empty(), "{correlation_id}");
    }
}
