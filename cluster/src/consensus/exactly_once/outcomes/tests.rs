use taranis_runtime::testing::allocations;

use super::{AnswerKind::*, *};

const SMALL: Limits = Limits {
    caller: 64 << 10,
    flags: 4_000,
    total: 100 << 10,
};

fn bind(kept: &mut KeptOutcomes, session: i64, caller: i64, count: i64, wanted: i64) {
    kept.on_bound(&CallerBound {
        cluster_session_id: session,
        caller: CallerId(caller, caller),
        count,
        attempt: 0,
        wanted,
        owner: Some(1),
        encoded_principal: &[],
    });
}

/// Returns outcomes with the callers 1 and 2, whose sessions have the same ids.
fn bound(limits: Limits) -> KeptOutcomes {
    let mut kept = KeptOutcomes {
        limits,
        ..KeptOutcomes::default()
    };
    (1..=2).for_each(|id| bind(&mut kept, id, id, 0, i64::MAX));
    kept
}

/// Applies requests at positions equal to their numbers. Every tenth is rejected, and four share a time.
fn apply(kept: &mut KeptOutcomes, session: i64, numbers: std::ops::RangeInclusive<i64>) {
    for number in numbers {
        kept.on_message(session, number, Some(number / 4));
        let kind = if number % 10 == 0 { Rejection } else { Message };
        kept.on_offer(session, number, kind, &[number as u8; 100]);
    }
}

/// Checks the outcomes from `wanted` on, and returns the numbers of the first one, the first whole one and the last.
fn check(kept: &KeptOutcomes, session: i64, wanted: i64) -> [i64; 3] {
    let all: Vec<_> = kept.since(session, wanted).collect();
    let is_whole = |it: &Outcome<'_>| {
        !matches!(
            it,
            Outcome::NotKept | Outcome::Rejection { reason: None, .. }
        )
    };
    let whole = all.iter().find(|(_, it)| is_whole(it)).unwrap().0;
    for (&(number, outcome), expected_number) in all.iter().zip(all[0].0..) {
        let (timestamp, bytes) = (number / 4, &[number as u8; 100]);
        let expected = match (number % 10 == 0, number >= whole) {
            (true, is_whole) => Outcome::Rejection {
                timestamp: if is_whole { number / 4 } else { 0 },
                reason: is_whole.then_some(bytes),
            },
            (false, true) => Outcome::Response { timestamp, bytes },
            (false, false) => Outcome::NotKept,
        };
        assert_eq!((number, outcome), (expected_number, expected));
    }
    let lengths = kept.callers.iter().map(|(_, it)| it.data.length);
    assert_eq!(lengths.sum::<usize>(), kept.length);
    [all[0].0, whole, all[all.len() - 1].0]
}

fn records(kept: &mut KeptOutcomes) -> Vec<Vec<u8>> {
    kept.snapshot().collect()
}

#[test]
fn a_snapshot_shares_the_outcomes_and_keeps_those_of_its_moment() {
    let mut kept = bound(Limits::default());
    apply(&mut kept, 1, 1..=10_000);
    let (expected, snapshot) = (records(&mut kept), kept.snapshot());
    let chunks = &kept.callers.of_session(1).unwrap().data.chunks;
    let holders = chunks
        .iter()
        .filter_map(|it| Some(Arc::strong_count(it.shared.as_ref()?)));
    assert_eq!(Vec::from_iter(holders), vec![2; chunks.len() - 1]);
    assert!(chunks.len() > 10);
    kept.on_received(1, 9_000);
    apply(&mut kept, 1, 10_001..=20_000);
    assert!(snapshot.eq(expected));
}

#[test]
fn the_largest_usual_window_is_kept_whole_and_follows_its_caller() {
    let mut kept = bound(Limits::default());
    apply(&mut kept, 1, 1..=65_536);
    bind(&mut kept, 7, 1, 65_536, 1);
    assert_eq!(check(&kept, 7, 1), [1, 1, 65_536]);
    assert_eq!(check(&kept, 7, 60_001), [60_001, 60_001, 65_536]);
    assert_eq!(kept.since(1, 1).count(), 0);
}

#[test]
fn received_outcomes_are_forgotten_and_their_memory_is_used_again() {
    let mut kept = bound(Limits::default());
    let mut run = |rounds: std::ops::Range<i64>| {
        for last in rounds.map(|it| it * 500) {
            apply(&mut kept, 1, last - 499..=last);
            kept.on_received(1, last - 300);
        }
    };
    run(1..10);
    assert_eq!(allocations(|| run(10..101)).here, 0);
    let [first, whole, last] = check(&kept, 1, 1);
    assert!((49_600..=49_701).contains(&first) && (whole, last) == (first, 50_000));
    kept.on_received(1, i64::MAX);
    assert_eq!((kept.length, kept.since(1, 1).count()), (0, 0));
}

#[test]
fn beyond_a_callers_limit_only_the_rejections_of_its_oldest_requests_are_known() {
    let mut kept = bound(SMALL);
    apply(&mut kept, 1, 1..=3_000);
    let [first, whole, _] = check(&kept, 1, 1);
    assert!(first == 1 && (2_380..2_500).contains(&whole), "{whole}");
    kept.on_received(1, 1_000);
    assert_eq!(check(&kept, 1, 1), [1_001, whole, 3_000]);
    apply(&mut kept, 1, 3_001..=9_000);
    let [first, whole, _] = check(&kept, 1, 1);
    assert!(whole - first == 4_000 && kept.length <= SMALL.caller);
}

#[test]
fn the_common_limit_is_met_at_the_cost_of_the_largest_caller() {
    let mut kept = bound(SMALL);
    apply(&mut kept, 1, 1..=600);
    assert_eq!(check(&kept, 1, 1), [1, 1, 600]);
    apply(&mut kept, 2, 1..=400);
    assert_eq!(check(&kept, 2, 1), [1, 1, 400]);
    let [first, whole, _] = check(&kept, 1, 1);
    assert!(first == 1 && whole > 1 && kept.length <= SMALL.total);
    kept.on_gone(CallerId(1, 1));
    assert_eq!(check(&kept, 2, 1), [1, 1, 400]);
}

#[test]
fn a_response_that_is_too_long_displaces_no_other() {
    let mut kept = bound(SMALL);
    apply(&mut kept, 1, 1..=2);
    kept.on_message(1, 3, Some(0));
    kept.on_offer(1, 3, Message, &vec![0; SMALL.caller]);
    let outcomes: Vec<_> = kept.since(1, 2).collect();
    assert!(matches!(
        outcomes[..],
        [(2, Outcome::Response { .. }), (3, Outcome::NotKept)]
    ));
}

#[test]
fn a_request_whose_own_responses_exceed_the_limit_keeps_its_rejection() {
    let mut kept = bound(SMALL);
    kept.on_message(1, 1, Some(0));
    (0..5).for_each(|_| kept.on_offer(1, 1, Message, &[0; 20_000]));
    kept.on_offer(1, 1, Rejection, b"no");
    assert!(kept.since(1, 1).eq([(
        1,
        Outcome::Rejection {
            timestamp: 0,
            reason: None
        }
    )]));
}

#[test]
fn only_offers_to_the_sender_during_its_request_are_kept() {
    let mut kept = bound(SMALL);
    kept.on_message(1, 1, Some(5));
    kept.on_message(1, 2, Some(6));
    kept.on_offer(1, 2, Message, b"one");
    kept.on_offer(2, 2, Message, b"to another");
    kept.on_offer(1, 3, Message, b"from a timer");
    let (timestamp, bytes) = (6, &b"one"[..]);
    let response = Outcome::Response { timestamp, bytes };
    assert!(kept.since(1, 1).eq([(1, Outcome::Silent), (2, response)]));
}

#[test]
fn a_client_that_does_not_ask_for_outcomes_has_none_kept() {
    let mut kept = bound(SMALL);
    apply(&mut kept, 1, 1..=5);
    bind(&mut kept, 3, 1, 5, 0);
    apply(&mut kept, 3, 6..=9);
    assert_eq!((kept.length, kept.since(3, 1).count()), (0, 0));
}

#[test]
fn a_member_that_starts_from_a_snapshot_goes_on_like_the_others() {
    use taranis_runtime::sbe::Decode as _;
    let mut kept = bound(SMALL);
    apply(&mut kept, 1, 1..=2_001);
    let mut loaded = KeptOutcomes {
        limits: SMALL,
        ..KeptOutcomes::default()
    };
    for record in records(&mut kept) {
        loaded.load(&OutcomesRecord::decode(&record).unwrap());
    }
    for it in [&mut kept, &mut loaded] {
        apply(it, 1, 2_002..=2_100);
        apply(it, 2, 1..=10);
    }
    assert_eq!(check(&loaded, 1, 1), check(&kept, 1, 1));
    assert_eq!(records(&mut loaded), records(&mut kept));
}
