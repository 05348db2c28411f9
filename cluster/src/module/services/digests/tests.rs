use super::*;

const MEMBERS: usize = 3;

fn service_digest(member_id: i32, answers: i64) -> ServiceDigest {
    ServiceDigest {
        from_position: 96,
        to_position: 4_096,
        sent: 7,
        answers,
        state: None,
        member_id,
        service_id: 1,
    }
}

fn take(digests: &mut Digests, all: &[ServiceDigest]) -> Vec<Difference> {
    let each = all.iter().map(|digest| digests.take(*digest, MEMBERS));
    each.flatten().collect()
}

#[test]
fn a_member_that_differs_from_the_majority_is_reported_once() {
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
        let later = all.map(|digest| ServiceDigest {
            to_position: 8_192,
            ..digest
        });
        assert_eq!(take(&mut digests, &later), []);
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
    let mut found = Vec::new();
    for stretch in 0..20 {
        let all = [0, 1].map(|member| ServiceDigest {
            to_position: 4_096 + stretch,
            ..service_digest(member, member.into())
        });
        found.extend(take(&mut digests, &all));
    }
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
        digests.take(digest, MEMBERS);
    }
    assert_eq!(digests.rounds.len(), ROUNDS_MAX);
}
