//! Every request of a window gets its outcome once, whatever happens to the leader (09 §19.4 O 11).

use super::{
    trader::{Heard, StandIn, Trader, Wish, obliging, outcomes},
    *,
};
use taranis_cluster::consensus::codecs::callers::OutcomesRecord;

const MIXED: fn(u64) -> Wish = |number| match number % 50 {
    7 | 8 => Wish::Reject,
    // A service that offers waits for its client, so only the first requests ask for that.
    20 if number < 600 => Wish::OfferTwo,
    30 => Wish::Send(3_000),
    other => Wish::Send(other as u16),
};

fn start(start_members: fn(&mut Stage), window: usize, wish: fn(u64) -> Wish) -> (Stage, Trader) {
    let mut stage = Stage::with_service(obliging);
    start_members(&mut stage);
    let trader = Trader::start(&mut stage, window, wish);
    (stage, trader)
}

/// Has all members apply the requests up to `last`, while no data reaches the client.
fn apply_unheard(stage: &mut Stage, trader: &Trader, last: i64) {
    let is_data = |it: &OnWire<'_>| it.bytes.get(6) == Some(&1);
    stage.lose(move |it| is_data(it) && it.to.ip() == IpAddr::from(ip(CLIENT)));
    trader.allowed.set(last);
    stage.until("all have applied them", |it| {
        ALL.iter().all(|at| it.count_of(*at) == last)
    });
}

/// Returns the length of the outcomes in a member's newest snapshot.
fn kept_length(stage: &Stage, member: usize) -> usize {
    let messages = snapshot_messages(stage, member, 0);
    let records = messages
        .iter()
        .filter_map(|it| OutcomesRecord::decode(it).ok());
    records.map(|it| it.part.len()).sum()
}

#[test]
fn a_full_window_gets_its_outcomes_after_a_snapshot_and_a_restart_of_all_members() {
    for start_members in [with_roster, with_static_members] {
        let (mut stage, mut trader) = start(start_members, 2_000, MIXED);
        trader.trade(&mut stage, 500, outcomes(1..=500, MIXED).len());
        apply_unheard(&mut stage, &trader, 2_500);
        stage.snapshot(&ALL);
        stage.kill_each(ALL);
        stage.mend_wire();
        stage.start_each(ALL);
        let expected = outcomes(1..=3_000, MIXED);
        trader.trade(&mut stage, 3_000, expected.len());
        assert_eq!(trader.heard, expected);
    }
}

#[test]
fn leaders_that_die_while_they_repeat_outcomes_lose_and_double_none() {
    let wish = |number| {
        if number % 9 == 0 {
            Wish::Reject
        } else {
            Wish::Send(500)
        }
    };
    let (mut stage, mut trader) = start(with_roster, 4_000, wish);
    apply_unheard(&mut stage, &trader, 4_000);
    for more in [0, 100, 100] {
        let (leader, count) = (stage.await_leader(), trader.count() + more);
        stage.until("some have arrived", |_| trader.count() >= count);
        assert!(trader.count() < 4_000);
        stage.kill(leader);
        stage.mend_wire();
        stage.start(leader);
    }
    trader.trade(&mut stage, 5_000, 5_000);
    assert_eq!(trader.heard, outcomes(1..=5_000, wish));
}

#[test]
fn beyond_the_limit_a_client_still_learns_which_requests_were_rejected() {
    let wish = |number| {
        if number % 10 == 0 {
            Wish::Reject
        } else {
            Wish::Send(8_000)
        }
    };
    let (mut stage, mut trader) = start(with_roster, 2_500, wish);
    apply_unheard(&mut stage, &trader, 2_500);
    let leader = stage.leader().unwrap();
    stage.kill(leader);
    stage.mend_wire();
    trader.trade(&mut stage, 2_500, 2_500);
    let kept = trader
        .heard
        .iter()
        .position(|it| matches!(it, Heard::Response(_)));
    let kept = kept.unwrap() as u64;
    // 16 MiB hold 2,095 of the responses.
    assert!((170..180).contains(&kept), "{kept}");
    let flag = |number| match wish(number) {
        Wish::Reject => Heard::Rejection(0),
        _ => Heard::Lost(number),
    };
    let expected = (1..=kept).map(flag).chain(outcomes(kept + 1..=2_500, wish));
    assert_eq!(trader.heard, expected.collect::<Vec<_>>());
}

#[test]
fn a_request_without_a_kept_response_is_reported_in_its_place() {
    let wish = |number| {
        if number % 3 == 2 {
            Wish::Ignore
        } else {
            Wish::Send(0)
        }
    };
    let (mut stage, mut trader) = start(with_roster, 16, wish);
    apply_unheard(&mut stage, &trader, 5);
    let leader = stage.leader().unwrap();
    stage.kill(leader);
    stage.mend_wire();
    trader.trade(&mut stage, 5, 5);
    use Heard::*;
    assert_eq!(
        trader.heard,
        [Response(1), Lost(2), Response(3), Response(4), Lost(5)]
    );
}

#[test]
fn members_forget_the_outcomes_that_their_client_has_received() {
    let (mut stage, mut trader) = start(with_roster, 64, |_| Wish::Send(200));
    trader.trade(&mut stage, 5_000, 5_000);
    stage.run_for(50 * MS);
    stage.snapshot(&ALL);
    let lengths = ALL.map(|it| kept_length(&stage, it));
    assert!(lengths.iter().all(|it| *it < 48 << 10), "{lengths:?}");
}

/// The second service has few outcomes to repeat, so it has passed all requests long before the first one.
#[test]
fn an_outcome_comes_only_from_the_service_that_has_answered() {
    let wishes: [fn(u64) -> Wish; 2] = [
        |number| match number % 7 {
            0 => Wish::Reject,
            _ => Wish::Send(3_000),
        },
        |number| match number % 7 {
            0 => Wish::Reject,
            3 => Wish::Ignore,
            _ => Wish::Send(3_000),
        },
    ];
    for wish in wishes {
        let mut stage = Stage::with_service(obliging);
        stage.set = |it| it.cluster.context.service_count = 2;
        stage.start_with_second_services(ALL, |_| StandIn);
        let leader = stage.settle();
        let mut trader = Trader::start(&mut stage, 512, wish);
        apply_unheard(&mut stage, &trader, 500);
        stage.kill(leader);
        stage.mend_wire();
        trader.trade(&mut stage, 600, 600);
        stage.run_for(100 * MS);
        assert_eq!(trader.count(), 600);
        for number in 1..=600 {
            let outcome = match wish(number) {
                Wish::Reject => Heard::Rejection(number),
                _ => Heard::Response(number),
            };
            assert!(trader.heard.contains(&outcome), "{outcome:?}");
        }
    }
}

#[test]
fn a_response_is_not_lost_because_its_offer_met_back_pressure() {
    for is_killed in [false, true] {
        let wish = |_| Wish::OfferOnce;
        let (mut stage, mut trader) = start(with_roster, 256, wish);
        apply_unheard(&mut stage, &trader, 256);
        if is_killed {
            let leader = stage.leader().unwrap();
            stage.kill(leader);
        }
        stage.mend_wire();
        trader.trade(&mut stage, 256, 256);
        assert_eq!(trader.heard, outcomes(1..=256, wish));
    }
}

/// The trader panics at any error of its client.
#[test]
fn a_slow_repetition_of_outcomes_is_not_taken_for_a_silent_leader() {
    let wish = |_| Wish::Send(8_000);
    let (mut stage, mut trader) = start(with_roster, 1_000, wish);
    apply_unheard(&mut stage, &trader, 1_000);
    let leader = stage.leader().unwrap();
    stage.kill(leader);
    stage.mend_wire();
    let until_ns = stage.now_ns() + 35 * SECOND_NS;
    while stage.now_ns() < until_ns {
        let count = trader.count();
        trader.last_polled.set(i64::MAX);
        while trader.count() == count {
            stage.run_for(20_000);
        }
        trader.last_polled.set(0);
        stage.run_for(400 * MS);
    }
    assert!(trader.count() < 1_000);
    trader.last_polled.set(i64::MAX);
    trader.trade(&mut stage, 1_000, 1_000);
    assert_eq!(trader.heard, outcomes(1..=1_000, wish));
}
