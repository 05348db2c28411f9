//! A gateway's orders are applied once and in order, whatever happens while they are in flight.

use taranis_runtime::{
    config::Nanos,
    sim::{Act, Fate},
};

use super::{Exchange, MS};
use crate::testkit::sim::{
    configs::{self, CLIENT},
    scenes::fixtures::stage::ALL,
    workloads::gateway::Command,
};

#[test]
fn orders_in_flight_survive_a_kill_a_partition_a_transfer_and_a_restart_of_all_members() {
    let mut exchange = Exchange::start(|stage| {
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(2_000_000_000);
    });
    exchange.begin_burst();
    let killed = exchange.stage.cluster.observer.leader().unwrap();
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
    let before = exchange.gateway.report().lost_responses;
    let former = exchange.stage.cluster.observer.order_transfer(None);
    assert_eq!(exchange.await_fills().lost_responses, before);
    assert_ne!(Some(exchange.stage.settle()), former);

    exchange.stage.snapshot(&ALL);
    exchange.begin_burst();
    ALL.into_iter().for_each(|it| exchange.stage.kill(it));
    ALL.into_iter().for_each(|it| exchange.stage.start(it));
    assert_eq!(exchange.await_fills().fills, Some((1, 12_000)));
}

#[test]
fn exactly_the_responses_that_did_not_arrive_are_reported_as_lost() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(10, 0);
    let stage = &mut exchange.stage;
    let leader = stage.settle();
    stage.cluster.simulation.set_wire(Some(Box::new(|it| {
        let is_data = it.bytes.get(6) == Some(&1);
        match is_data && it.to.ip() == std::net::IpAddr::from(configs::ip(CLIENT)) {
            true => Fate::Lose,
            false => Fate::Pass,
        }
    })));
    // The window stays full, so only that many are applied.
    exchange.allow(100, 0);
    exchange.stage.cluster.run_for(50 * MS);
    exchange.stage.kill(leader);
    exchange.stage.cluster.simulation.set_wire(None);
    assert_eq!(exchange.await_fills().lost_responses, 64);
}

#[test]
fn responses_that_were_reported_as_lost_do_not_arrive_when_a_cut_heals() {
    let mut exchange = Exchange::start(|stage| {
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(10_000_000_000);
    });
    exchange.trade(10, 0);
    let stage = &mut exchange.stage;
    let leader = stage.settle();
    let (from, to) = (stage.cluster.host(leader), stage.client.host);
    stage.cluster.simulation.act(Act::Cut(from, to));
    exchange.allow(100, 0);
    exchange.stage.cluster.run_for(50 * MS);
    exchange.stage.set_links(leader, Act::Cut);
    let lost = exchange.await_fills().lost_responses;
    assert!(lost > 0);
    exchange.stage.set_links(leader, Act::Heal);
    exchange.stage.cluster.simulation.act(Act::Heal(from, to));
    exchange.stage.cluster.run_for(1_000 * MS);
    exchange.allow(10, 0);
    assert_eq!(exchange.await_fills().lost_responses, lost);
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
    let mut exchange = Exchange::start(|stage| {
        stage.set = |settings| {
            settings.cluster.context.session_timeout = Nanos(500_000_000);
            settings.callers.caller_timeout = Nanos(1_000_000_000);
        };
    });
    exchange.trade(10, 0);
    let (client, cluster) = (exchange.stage.client.host, &mut exchange.stage.cluster);
    let hosts = ALL.map(|member| cluster.host(member));
    hosts
        .iter()
        .for_each(|it| cluster.simulation.act(Act::Cut(client, *it)));
    exchange.allow(10, 0);
    let cluster = &mut exchange.stage.cluster;
    cluster.run_for(2_500 * MS);
    hosts
        .iter()
        .for_each(|it| cluster.simulation.act(Act::Heal(client, *it)));
    let gateway = &mut exchange.gateway;
    exchange
        .stage
        .until("it fails", |_| gateway.report().violation.is_some());
    exchange.stage.cluster.run_for(2_000 * MS);
    let report = gateway.report();
    assert!(report.violation.as_ref().unwrap().contains("has forgotten"));
    assert_eq!((report.committed, report.fills), (10, Some((1, 10))));
}
