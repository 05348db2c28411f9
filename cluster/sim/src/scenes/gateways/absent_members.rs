//! A member whose hostname has gone, or that has been removed, is no error to a running client.

use super::*;

fn name(member: usize) -> String {
    format!("ingress{member}")
}

fn set_resolvable(stage: &mut Stage, members: &[usize], is_resolvable: bool) {
    for &member in members {
        let address = is_resolvable.then(|| address(member));
        stage.simulation.set_name(&name(member), address.as_slice());
    }
}

/// Starts members whose ingress endpoints have hostnames, and returns the leader too.
fn start_with_names() -> (Exchange, usize) {
    let mut exchange = Exchange::start(|stage| {
        stage.change_members(|it| it.ingress = format!("{}:{INGRESS_PORT}", name(it.id as usize)));
        set_resolvable(stage, &ALL, true);
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(1_000_000_000);
    });
    exchange.trade(10, 0);
    let leader = exchange.stage.settle();
    (exchange, leader)
}

#[test]
fn a_consumer_leaves_a_member_whose_name_is_unknown() {
    let (mut exchange, leader) = start_with_names();
    let follower = (leader + 1) % 3;
    exchange.stage.kill(follower);
    set_resolvable(&mut exchange.stage, &[follower], false);
    exchange
        .gateway
        .consume(Cursor::START, Some(follower as i32));
    assert_eq!(exchange.trade(10, 0).fills, Some((1, 20)));
}

#[test]
fn clients_wait_while_no_name_is_known() {
    let (mut exchange, _) = start_with_names();
    for member in ALL {
        exchange.stage.terminate(member);
        set_resolvable(&mut exchange.stage, &[member], false);
    }
    exchange.allow(10, 0);
    exchange.stage.run_for(6_000 * MS);
    set_resolvable(&mut exchange.stage, &ALL, true);
    exchange.stage.start_all();
    assert_eq!(exchange.await_fills().fills, Some((1, 20)));
}

#[test]
fn clients_wait_for_the_name_of_a_new_leader() {
    let (mut exchange, leader) = start_with_names();
    set_resolvable(&mut exchange.stage, &ALL, false);
    exchange.stage.kill(leader);
    exchange.allow(10, 0);
    exchange.stage.run_for(1_500 * MS);
    set_resolvable(&mut exchange.stage, &ALL, true);
    assert_eq!(exchange.await_fills().fills, Some((1, 20)));
}

#[test]
fn a_new_consumer_is_told_of_an_unknown_member_and_of_unknown_names() {
    let (mut exchange, _) = start_with_names();
    let refusal = |exchange: &mut Exchange, member_id| {
        exchange.gateway.consume(Cursor::START, member_id);
        let report = exchange.until("it fails", |it| it.refusal.is_some());
        match report.refusal {
            Some(Refusal::Other(why)) => why,
            refusal => panic!("{refusal:?}"),
        }
    };
    let why = refusal(&mut exchange, Some(7));
    assert!(why.contains("member 7"), "{why}");
    set_resolvable(&mut exchange.stage, &ALL, false);
    let why = refusal(&mut exchange, None);
    assert!(why.contains("Unable to resolve"), "{why}");
}

/// The consumer knows its member only from the list that the cluster sends. It loses its session while
/// that member is removed, and a follower that redirects it then sends a list without the member.
fn remove_the_member_of_a_paused_consumer(seed: u64) {
    let mut stage = RosterStage::new(seed, &ALL);
    stage.service = |_| Box::new(Orders::default());
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(1_000_000_000);
    stage.found(&ALL);
    stage.start_each(ALL);
    let leader = stage.settle(&ALL, &[]);
    let mut context = configs::client(&members(&[(leader + 1) % 3, (leader + 2) % 3]));
    context.keep_alive_interval = Nanos(100_000_000);
    let mut gateway = stage.start_gateway(context);
    let trade = |stage: &mut RosterStage, gateway: &mut GatewayControl, last_id| {
        gateway.command(Command::Send(last_id, 0));
        stage.until("all fills have arrived", |_| {
            let report = gateway.report();
            assert_eq!((&report.violation, &report.refusal), (&None, &None));
            report.fills == Some((1, last_id))
        });
        gateway.report().member_id
    };
    assert_eq!(trade(&mut stage, &mut gateway, 10), Some(leader as i32));
    gateway.command(Command::PauseConsumer(true));
    stage.pass(1_500 * MS);
    stage.change(&[Change::Remove(leader as i32)]).unwrap();
    stage.pass(500 * MS);
    gateway.command(Command::PauseConsumer(false));
    assert_ne!(trade(&mut stage, &mut gateway, 20), Some(leader as i32));
}

#[test]
fn a_consumer_leaves_a_member_that_is_removed() {
    (1..=4).for_each(remove_the_member_of_a_paused_consumer);
}
