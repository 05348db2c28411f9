//! A gateway's orders are applied once and in order, whatever happens while they are in flight.

use super::*;

#[test]
fn orders_in_flight_survive_a_kill_a_partition_a_transfer_and_a_restart_of_all_members() {
    assert_eq!(trade_through_faults(with_static_members).packed, 0);
}

#[test]
fn packed_orders_survive_the_same() {
    let packed = trade_through_faults(with_roster).packed;
    assert!(packed > 9_000, "{packed}");
}

fn trade_through_faults(start_members: fn(&mut Stage)) -> Report {
    let prepare = |stage: &mut Stage| {
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(2_000_000_000);
    };
    let mut exchange = Exchange::start_with(prepare, start_members);
    // Packing begins only after a round in which all members answer.
    exchange.stage.run_for(100 * MS);
    exchange.begin_burst();
    let killed = exchange.stage.leader().unwrap();
    exchange.stage.kill(killed);
    exchange.await_fills();
    exchange.stage.start(killed);

    let deposed = exchange.stage.settle();
    exchange.begin_burst();
    exchange.stage.set_links(deposed, Act::Cut);
    exchange.await_fills();
    exchange.stage.set_links(deposed, Act::Heal);

    exchange.stage.settle();
    exchange.begin_burst();
    let former = exchange.stage.request_transfer(None);
    exchange.await_fills();
    assert_ne!(Some(exchange.stage.settle()), former);

    exchange.stage.snapshot(&ALL);
    exchange.begin_burst();
    exchange.stage.restart_all();
    let report = exchange.await_fills();
    assert_eq!(report.fills, Some((1, 12_000)));
    report
}

#[test]
fn the_next_leader_repeats_the_responses_that_did_not_arrive() {
    let mut exchange = Exchange::traded(10, 0);
    let leader = exchange.settle();
    let is_data = |it: &OnWire<'_>| it.bytes.get(6) == Some(&1);
    exchange.lose(move |it| is_data(it) && it.to.ip() == IpAddr::from(ip(CLIENT)));
    // The window stays full, so only that many are applied.
    exchange.allow(100, 0);
    exchange.stage.run_for(50 * MS);
    assert_eq!(exchange.gateway.report().answered, 10);
    exchange.stage.kill(leader);
    exchange.stage.mend_wire();
    assert_eq!(exchange.await_fills().answered, 110);
}

#[test]
fn responses_that_were_repeated_do_not_arrive_again_when_a_cut_heals() {
    let mut exchange = Exchange::start(|stage| {
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(10_000_000_000);
    });
    exchange.trade(10, 0);
    let leader = exchange.settle();
    let (from, to) = (exchange.host(leader), exchange.client.host);
    exchange.act(Act::Cut(from, to));
    exchange.allow(100, 0);
    exchange.stage.run_for(50 * MS);
    assert_eq!(exchange.gateway.report().answered, 10);
    exchange.stage.set_links(leader, Act::Cut);
    exchange.await_fills();
    exchange.stage.set_links(leader, Act::Heal);
    exchange.stage.act(Act::Heal(from, to));
    exchange.stage.run_for(1_000 * MS);
    exchange.allow(10, 0);
    assert_eq!(exchange.await_fills().answered, 120);
}

#[test]
fn a_resumed_gateway_continues_after_the_count_and_its_former_process_is_shut_out() {
    let mut exchange = Exchange::start(|_| {});
    for round in 1..=2 {
        exchange.begin_burst();
        exchange.gateway.command(Command::Resume);
        exchange.await_fills();
        exchange.until("it is shut out", |it| it.superseded == round);
    }
    assert_eq!(exchange.trade(10, 0).fills, Some((1, 6_010)));
}

#[test]
fn a_gateway_that_the_cluster_has_forgotten_ends_and_sends_nothing_again() {
    let mut exchange = Exchange::with_settings(|it| {
        it.cluster.context.session_timeout = Nanos(500_000_000);
        it.cluster.context.caller_timeout = Nanos(1_000_000_000);
    });
    exchange.trade(10, 0);
    let client = exchange.stage.client.host;
    let set_links = |stage: &mut Stage, act: fn(_, _) -> Act| {
        for member in ALL.map(|it| stage.host(it)) {
            stage.act(act(client, member));
        }
    };
    set_links(&mut exchange.stage, Act::Cut);
    exchange.allow(10, 0);
    exchange.stage.run_for(2_500 * MS);
    set_links(&mut exchange.stage, Act::Heal);
    let Exchange { stage, gateway, .. } = &mut exchange;
    stage.until("it fails", |_| gateway.report().violation.is_some());
    stage.run_for(2_000 * MS);
    let report = gateway.report();
    assert!(report.violation.as_ref().unwrap().contains("has forgotten"));
    assert_eq!((report.committed, report.fills), (10, Some((1, 10))));
}
