use super::{
    round::{Outcome, WAIT_NS},
    *,
};
use crate::consensus::diverged::StopDiverged;

const VOTERS: [i32; 3] = [0, 1, 2];

fn service_digest(member_id: i32, answers: i64) -> ServiceDigest {
    ServiceDigest {
        from_position: 96,
        to_position: 4_096,
        sent: 7,
        answers,
        state: None,
        member_id,
        service_id: 1,
        has_responses: true,
        has_digest: false,
        is_left_out: false,
    }
}

/// Adds digests of one round, and returns the differences after the last one that has changed it.
fn take(digests: &mut Digests, all: &[ServiceDigest]) -> Vec<Difference> {
    let each =
        (all.iter()).filter_map(|it| Some(digests.add(*it, &VOTERS, 0)?.differences(&VOTERS)));
    each.fold(Vec::new(), |_, later| later)
}

/// Returns the outcomes for the members that send these digests, at once and after the wait.
fn outcomes(voters: &[i32], all: &[ServiceDigest]) -> [Vec<Option<Outcome>>; 2] {
    let mut digests = Digests::default();
    for digest in all {
        digests.add(*digest, voters, 0);
    }
    [WAIT_NS - 1, WAIT_NS].map(|now_ns| {
        digests.next_overdue(now_ns);
        let outcome = |id| digests.rounds[0].outcome(id, voters, StopDiverged::State);
        all.iter()
            .map(|it| Some(outcome(it.member_id)?.0))
            .collect()
    })
}

/// Returns the digests of members 0, 1 and so on.
fn with_answers(answers: &[i64]) -> Vec<ServiceDigest> {
    let all = (0..).zip(answers);
    all.map(|(id, it)| service_digest(id, *it)).collect()
}

#[test]
fn after_the_wait_only_the_voters_that_have_sent_a_digest_count() {
    use Outcome::*;
    let five = [0, 1, 2, 3, 4];
    for (voters, answers, at_once, later) in [
        (&five[..3], &[5, 9][..], &[Split; 2][..], &[Disputed; 2][..]),
        (&five[..2], &[5, 9], &[Disputed; 2], &[Disputed; 2]),
        (&five[..4], &[5, 9, 5, 9], &[Disputed; 4], &[Disputed; 4]),
        (
            &five,
            &[5, 9, 5],
            &[Split; 3],
            &[SameOutput, Disputed, SameOutput],
        ),
    ] {
        let expected = [at_once, later].map(|it| it.iter().copied().map(Some).collect::<Vec<_>>());
        assert_eq!(outcomes(voters, &with_answers(answers)), expected);
    }
}

#[test]
fn learners_neither_outvote_nor_hold_up_a_voter() {
    let [at_once, _] = outcomes(&[0], &with_answers(&[5, 9, 9]));
    let outvoted = Some(Outcome::Outvoted);
    assert_eq!(at_once, [None, outvoted, outvoted]);
    let [at_once, later] = outcomes(&[0, 7, 8], &with_answers(&[5, 9]));
    assert_eq!(at_once, [None, Some(Outcome::Split)]);
    assert_eq!(later, [None, Some(Outcome::Disputed)]);
}

#[test]
fn output_decides_only_if_no_digest_could_show_an_equal_state() {
    let (with, without) = (true, false);
    for (own, others, decides) in [
        (with, with, false),
        (with, without, true),
        (without, with, true),
        (without, without, true),
    ] {
        let mut all = with_answers(&[9, 5, 5]);
        for (digest, has_digest) in all.iter_mut().zip([own, others, others]) {
            digest.has_digest = has_digest;
        }
        let expected = decides.then_some(Outcome::Outvoted);
        assert_eq!(
            outcomes(&VOTERS, &all)[0][0],
            expected,
            "{own:?} {others:?}"
        );
    }
}

#[test]
fn a_member_that_differs_from_the_majority_is_found_in_any_order() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let mut digests = Digests::default();
        let values = [5, 9, 5];
        let all = order.map(|member| service_digest(member, values[member as usize]));
        let expected = Difference {
            member_id: Some(1),
            service_id: 1,
            log: (96, 4_096),
            what: DigestKind::Answers,
            digests: (9, 5),
        };
        assert_eq!(take(&mut digests, &all), [expected]);
    }
}

#[test]
fn equal_or_missing_digests_report_no_difference() {
    let mut digests = Digests::default();
    let all = [0, 1, 2].map(|member| service_digest(member, 5));
    assert_eq!(take(&mut digests, &all), []);
    let mut digests = Digests::default();
    assert_eq!(
        take(&mut digests, &[service_digest(0, 5), service_digest(1, 6)]),
        []
    );
    let again = [
        service_digest(0, 5),
        service_digest(0, 5),
        service_digest(0, 6),
    ];
    assert_eq!(take(&mut digests, &again), [], "one member has one voice");
}

#[test]
fn no_member_is_blamed_if_all_digests_differ() {
    let mut digests = Digests::default();
    let all = [0, 1, 2].map(|member| service_digest(member, member.into()));
    let found = take(&mut digests, &all);
    assert_eq!(found.len(), 1);
    assert_eq!((found[0].member_id, found[0].digests), (None, (0, 1)));
}

/// One of three members is absent, so it is unknown which of the other two is right.
#[test]
fn two_differing_members_are_reported_if_the_third_sends_no_digest() {
    let mut digests = Digests::default();
    assert_eq!(take(&mut digests, &with_answers(&[0, 1])), []);
    // The rounds of a member that catches up do not displace this one.
    for to_position in 0..1_000 {
        let digest = ServiceDigest {
            to_position,
            ..service_digest(0, 5)
        };
        digests.add(digest, &VOTERS, 0);
    }
    let found = digests.next_overdue(WAIT_NS).unwrap().differences(&VOTERS);
    let found: Vec<_> = found.iter().map(|it| (it.member_id, it.log.1)).collect();
    assert_eq!(found, [(None, 4_096)]);
}

#[test]
fn differing_state_is_found_despite_equal_answers() {
    let mut digests = Digests::default();
    let all = [Some(1), Some(1), Some(2)];
    let all = [0, 1, 2].map(|member| ServiceDigest {
        state: all[member as usize],
        ..service_digest(member, 5)
    });
    let found = take(&mut digests, &all);
    assert_eq!(found.len(), 1);
    assert_eq!(
        (found[0].member_id, found[0].what),
        (Some(2), DigestKind::State)
    );
}

/// A service that checks `cluster.role() == Role::Leader` before responding has not diverged.
#[test]
fn a_service_that_answers_only_as_leader_is_not_reported_as_diverged() {
    let mut digests = Digests::default();
    let mut all = [0, 1, 2].map(|member| service_digest(member, 0));
    for follower in &mut all[1..] {
        follower.sent = 0;
    }
    all[0].answers = 9;
    assert_eq!(take(&mut digests, &all), []);
}

#[test]
fn the_number_of_incomplete_digest_rounds_is_bounded() {
    let mut digests = Digests::default();
    for to_position in 0..10_000 {
        let digest = ServiceDigest {
            to_position,
            ..service_digest(1, 5)
        };
        digests.add(digest, &VOTERS, 0);
    }
    assert_eq!(digests.rounds.len(), ROUNDS_MAX);
}
