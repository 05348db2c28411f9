//! Single steps of the read index protocol, on the members of an established model cluster.

use super::*;
use taranis_cluster::consensus::{
    codecs::query::read_index::{Confirm, Echo},
    rules::Rules,
};

/// Returns a cluster that has a leader, and that leader's place in it.
fn established(members: usize) -> (World, usize) {
    let mut world = World::new(members, Rules::Strict, 1);
    (0..members).for_each(|index| world.start(index));
    (0..200).for_each(|_| world.run_round());
    let leader = world.members.iter().position(ModelMember::leads).unwrap();
    (world, leader)
}

fn step(protocol: &mut ReadProtocol, view: &View<'_>, message: Option<Echo>) -> Vec<Output> {
    let mut out = Vec::new();
    if let Some(echo) = message {
        protocol.on_message(&ReadMessage::Echo(echo), view, &mut out);
    }
    protocol.advance(view, &mut out);
    assert!(protocol.due_ns(view).is_none_or(|at| at > view.now_ns));
    out
}

/// Returns the echoes that the rounds among `outputs` ask for.
fn echoes(outputs: &[Output]) -> Vec<Echo> {
    let echo = |output: &Output| match *output {
        Output::Send(member_id, ReadMessage::Confirm(confirm)) => Some(Echo {
            leadership_term_id: confirm.leadership_term_id,
            round: confirm.round,
            member_id,
        }),
        Output::Send(..) | Output::Release { .. } => None,
    };
    outputs.iter().filter_map(echo).collect()
}

#[test]
fn queries_that_arrive_during_a_round_share_the_next_one() {
    let (world, leader) = established(3);
    let view = view_of(&world.members[leader], 0).unwrap();
    let index = world.history.position();
    let mut protocol = ReadProtocol::new(0, RETRY_NS);
    protocol.on_query();
    let first = echoes(&step(&mut protocol, &view, None));
    for _ in 0..100 {
        protocol.on_query();
        assert_eq!(step(&mut protocol, &view, None), []);
    }
    let outputs = step(&mut protocol, &view, Some(first[0]));
    assert_eq!(outputs[0], Output::Release { through: 1, index });
    assert_eq!(step(&mut protocol, &view, Some(first[1])), []);
    let outputs = step(&mut protocol, &view, Some(echoes(&outputs)[1]));
    let through = 101;
    assert_eq!(outputs, [Output::Release { through, index }]);
    assert_eq!(protocol.due_ns(&view), None);
}

#[test]
fn only_a_quorum_of_distinct_voters_in_this_term_and_round_confirms() {
    let (world, leader) = established(5);
    let view = view_of(&world.members[leader], 0).unwrap();
    let mut protocol = ReadProtocol::new(0, RETRY_NS);
    protocol.on_query();
    let requests = echoes(&step(&mut protocol, &view, None));
    let changes: [fn(&mut Echo); 4] = [
        |echo| echo.member_id = 99,
        |echo| echo.leadership_term_id -= 1,
        |echo| echo.round -= 1,
        |echo| echo.round += 1,
    ];
    let wrong = changes.map(|change| {
        let mut echo = requests[1];
        change(&mut echo);
        echo
    });
    for echo in [requests[0], requests[0]].into_iter().chain(wrong) {
        assert_eq!(step(&mut protocol, &view, Some(echo)), [], "{echo:?}");
    }
    let mut impaired = view;
    impaired.is_whole = false;
    assert_eq!(step(&mut protocol, &impaired, Some(requests[1])), []);
    assert_eq!(step(&mut protocol, &view, None).len(), 1);
}

#[test]
fn only_an_unimpaired_follower_of_the_sender_in_the_same_term_echoes() {
    let (world, leader) = established(3);
    let view = view_of(&world.members[(leader + 1) % 3], 0).unwrap();
    let Standing::Follower { term, leader } = view.standing else {
        panic!("{:?}", view.standing);
    };
    let echoes = |view: &View<'_>, leadership_term_id, leader_member_id| {
        let confirm = ReadMessage::Confirm(Confirm {
            leadership_term_id,
            round: 1,
            leader_member_id,
        });
        let mut out = Vec::new();
        ReadProtocol::new(0, RETRY_NS).on_message(&confirm, view, &mut out);
        !out.is_empty()
    };
    let mut impaired = view;
    impaired.is_whole = false;
    assert!(echoes(&view, term, leader) && !echoes(&impaired, term, leader));
    assert!(!echoes(&view, term - 1, leader) && !echoes(&view, term, leader + 1));
}

#[test]
fn a_silent_voter_is_sent_few_rounds_and_is_queried_again_when_it_is_needed() {
    let (world, leader) = established(3);
    let mut view = view_of(&world.members[leader], 0).unwrap();
    let (mut protocol, mut sent) = (ReadProtocol::new(0, RETRY_NS), 0);
    for _ in 0..1_000 {
        protocol.on_query();
        let requests = echoes(&step(&mut protocol, &view, None));
        sent += requests.len() - 1;
        assert_eq!(step(&mut protocol, &view, Some(requests[0])).len(), 1);
    }
    assert_eq!(sent, 32);
    protocol.on_query();
    assert_eq!(step(&mut protocol, &view, None).len(), 1);
    view.now_ns = protocol.due_ns(&view).unwrap();
    let requests = echoes(&step(&mut protocol, &view, None));
    let outputs = step(&mut protocol, &view, Some(requests[1]));
    assert!(
        matches!(outputs[..], [Output::Release { .. }]),
        "{outputs:?}"
    );
}
