//! A window's requests share log entries where all members support that, and none waits for it (09 §19.4 O 10).

use super::{
    trader::{Trader, Wish, obliging, outcomes},
    *,
};
use taranis_cluster::consensus::{
    codecs::{pack::Pack, snapshot::SnapshotMarker},
    versions::LogFormat,
};

const SHORT: fn(u64) -> Wish = |_| Wish::Send(0);

fn roster_stage() -> Stage {
    let mut stage = Stage::with_service(obliging);
    with_roster(&mut stage);
    stage
}

/// Takes a snapshot, and returns whether it has the mark of a log with packs. That holds for all its parts or none.
fn is_marked(stage: &mut Stage) -> bool {
    stage.snapshot(&ALL);
    let parts = ALL
        .iter()
        .flat_map(|at| [-1, 0].map(|id| snapshot_messages(stage, *at, id)));
    let marks = parts.map(|it| SnapshotMarker::decode(&it[0]).unwrap().app_version);
    let marks: BTreeSet<_> = marks
        .map(|it| LogFormat::FIRST.after(it).has_packs)
        .collect();
    assert_eq!(marks.len(), 1);
    marks.contains(&true)
}

/// Counts the datagrams to or from the client that begin with a pack.
fn packs(it: &OnWire<'_>, is_to_client: bool) -> usize {
    let is_pack = it.bytes.get(32..).is_some_and(Pack::is_pack);
    let is_ingress = it.to.port() == INGRESS_PORT;
    let is_egress = it.to.ip() == IpAddr::from(ip(CLIENT));
    usize::from(is_pack && if is_to_client { is_egress } else { is_ingress })
}

#[test]
fn a_busy_clients_requests_and_responses_travel_packed_and_shrink_the_log() {
    for count in [
        |it: &OnWire<'_>| packs(it, false),
        |it: &OnWire<'_>| packs(it, true),
    ] {
        let mut stage = roster_stage();
        let wish = |number| match number % 400 {
            0 => Wish::Reject,
            100 => Wish::OfferTwo,
            200 => Wish::Ignore,
            300 => Wish::Send(2_000),
            _ => Wish::Send(0),
        };
        let mut trader = Trader::start(&mut stage, 1_000, wish);
        let (packs, expected) = (stage.count_on_wire(count), outcomes(1..=20_000, wish));
        trader.trade(&mut stage, 20_000, expected.len());
        assert_eq!(trader.heard, expected);
        assert!(packs.get() > 100, "{}", packs.get());
        let length = stage.committed(0);
        assert!(length < 20_000 * 96 / 4, "{length}");
    }
}

#[test]
fn a_request_that_is_alone_travels_as_a_session_message() {
    let mut stage = roster_stage();
    let mut trader = Trader::start(&mut stage, 1_000, SHORT);
    trader.trade(&mut stage, 2_000, 2_000);
    let packs =
        stage.count_on_wire(|it| usize::from(it.bytes.get(32..).is_some_and(Pack::is_pack)));
    let packed = trader.packed.get();
    (2_001..2_020).for_each(|last| trader.trade(&mut stage, last, last as usize));
    assert!(packed > 0 && (packs.get(), trader.packed.get()) == (0, packed));
}

#[test]
fn a_burst_of_an_idle_client_is_applied_and_packed_without_another_poll() {
    let mut stage = roster_stage();
    let mut trader = Trader::start(&mut stage, 1_000, SHORT);
    trader.trade(&mut stage, 2_000, 2_000);
    stage.run_for(20 * MS);
    let before = stage.committed(0);
    trader.last_polled.set(2_001);
    trader.allowed.set(2_100);
    stage.until("all are applied", |it| it.count_of(0) == 2_100);
    assert_eq!((trader.sent.get(), trader.committed.get()), (2_100, 2_000));
    assert!(stage.committed(0) - before < 100 * 96 / 3);
}

#[test]
fn the_log_is_marked_only_for_a_window_and_once_every_member_has_answered() {
    let mut stage = roster_stage();
    assert!(!is_marked(&mut stage));
    let absent = (stage.settle() + 1) % 3;
    stage.kill(absent);
    let mut trader = Trader::start(&mut stage, 100, SHORT);
    stage.run_for(4_000 * MS);
    trader.trade(&mut stage, 1_000, 1_000);
    assert_eq!(trader.packed.get(), 0);
    stage.start(absent);
    stage.run_for(4_000 * MS);
    trader.trade(&mut stage, 2_000, 2_000);
    assert!(trader.packed.get() > 800 && is_marked(&mut stage));

    // The members learn of the mark from their snapshots, and a further one has it too.
    stage.restart_all();
    let before = trader.packed.get();
    trader.trade(&mut stage, 3_000, 3_000);
    assert!(trader.packed.get() > before + 800 && is_marked(&mut stage));
}

#[test]
fn static_members_neither_pack_nor_mark_their_log() {
    let (mut stage, _) = Stage::with_service(obliging).started();
    let mut trader = Trader::start(&mut stage, 1_000, SHORT);
    trader.trade(&mut stage, 5_000, 5_000);
    assert_eq!(trader.heard, outcomes(1..=5_000, SHORT));
    assert!(trader.packed.get() == 0 && !is_marked(&mut stage));
}
