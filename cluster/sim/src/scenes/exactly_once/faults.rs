//! Exactly-once requests under kills, cuts, lost sessions, snapshots and transfers.

use super::*;

/// Waits for more answers, each of which the client checks against the requests so far.
#[track_caller]
fn go_on(stage: &mut Stage, client: &mut TallyControl) {
    let enough = client.progress().answered + 15;
    stage.until("the client is answered", |_| {
        let progress = client.progress().clone();
        assert_eq!(progress.violation, None);
        client.allow(progress.ended + 20);
        progress.answered >= enough
    });
}

#[test]
fn a_counter_equals_its_requests_under_kills_cuts_lost_sessions_and_snapshots() {
    let mut stage = stage();
    // If all members die while they close its session, the client notices only by this timeout.
    stage.set_client = |settings| settings.driver.image_liveness_timeout = Nanos(2_000_000_000);
    stage.start_all();
    let client = &mut stage.start_tally(context(&stage), true);
    go_on(&mut stage, client);

    let killed = stage.leader().unwrap();
    stage.kill(killed);
    go_on(&mut stage, client);
    stage.start(killed);

    // The deposed leader has counted a request that it cannot commit, and then leads again.
    let deposed = stage.settle();
    go_on(&mut stage, client);
    stage.set_links(deposed, Act::Cut);
    go_on(&mut stage, client);
    stage.set_links(deposed, Act::Heal);
    stage.settle();
    go_on(&mut stage, client);
    stage.transfer_to(deposed);
    go_on(&mut stage, client);

    // A member installs a snapshot, and then leads.
    (0..3).for_each(|_| stage.snapshot(&ALL));
    let installed = (deposed + 1) % 3;
    stage.replace_disk(installed);
    stage.settle();
    let snapshots = stage.snapshots(installed);
    assert_ne!(snapshots, [0; 0], "it has replayed the whole log");
    stage.until("it has checked its history", |stage| {
        condition(stage, installed).phase == Some("serving")
    });
    go_on(&mut stage, client);
    stage.transfer_to(installed);
    go_on(&mut stage, client);

    stage.kill_each(ALL);
    stage.start_all();
    go_on(&mut stage, client);
    let progress = client.progress();
    assert!(progress.reconnections >= 3, "{progress:?}");
}

#[test]
fn a_lost_answer_is_repeated_after_a_failover_a_lost_session_and_a_restart_from_a_snapshot() {
    let (mut stage, client, leader) =
        started(|it| it.cluster.context.session_timeout = Nanos(500_000_000));
    client.ask(&mut stage, 1, 1);

    stage.lose_egress();
    client.begin_and_commit(&mut stage, Tally::request(2, false, 0));
    stage.kill(leader);
    stage.mend_wire();
    client.expect(&mut stage, 2, 2);
    stage.rejoin(leader);
    client.lose_answer_and_pause(&mut stage, 3, 700 * MS);
    client.expect(&mut stage, 3, 3);

    client.lose_answer_and_restart(&mut stage, 4);
    client.expect(&mut stage, 4, 4);
    client.ask(&mut stage, 5, 5);
}

#[test]
fn a_request_that_closes_its_session_is_applied_once_and_has_no_answer() {
    let (mut stage, client, _) = started(|_| {});
    client.ask_to_close(&mut stage, 1);
    client.ask(&mut stage, 2, 2);
}

/// The leader steps down with its commit position inside a request, of which only it has the rest.
/// It is elected again, and reads only that rest from its log.
#[test]
fn a_request_that_was_half_committed_is_counted_by_the_leader_that_appended_it() {
    const FLAGS_AT: usize = 5;
    let (mut stage, client, leader) = started(|_| {});
    client.ask(&mut stage, 1, 1);
    stage.settle();
    stage.lose(|datagram| {
        let is_later_fragment = datagram.bytes.len() > 64 && datagram.bytes[FLAGS_AT] & 0x80 == 0;
        datagram.to.port() == LOG_PORT && is_later_fragment
    });
    client.begin_and_commit(&mut stage, Tally::request(2, false, 4_000));
    stage.kill_each(ALL.into_iter().filter(|member| *member != leader));
    stage.until("it steps down", |it| it.leader().is_none());
    stage.mend_wire();
    stage.start((leader + 1) % 3);
    stage.await_lead_of(leader);
    client.expect(&mut stage, 2, 2);
    client.ask(&mut stage, 3, 3);
}

#[test]
fn a_new_leader_is_reported_with_whether_an_offer_was_lost() {
    let (mut stage, client, first) = started(|_| {});
    client.ask(&mut stage, 1, 1);
    client.offer(Tally::request(2, false, 0));
    stage.run_for(20 * MS);
    stage.kill(first);
    assert!(!client.has_lost(&mut stage));
    stage.start(first);

    let second = stage.settle();
    stage.lose(|datagram| datagram.to.port() == INGRESS_PORT);
    client.offer(Tally::request(3, false, 0));
    stage.run_for(20 * MS);
    stage.kill(second);
    stage.mend_wire();
    assert!(client.has_lost(&mut stage));
    client.ask(&mut stage, 4, 3);
}

/// The old leader reads neither message.
#[test]
fn after_a_transfer_a_lost_offer_is_reported_and_the_request_is_sent_again() {
    let (mut stage, _) = stage().started();
    let context = context(&stage);
    let client = Puppet::start_with(&mut stage, context);
    client.ask(&mut stage, 1, 1);
    stage.lose(|datagram| datagram.to.port() == INGRESS_PORT);
    client.offer(Tally::request(2, false, 0));
    client.begin(Tally::request(3, false, 0));
    stage.run_for(5 * MS);
    let old = stage.request_transfer(None).unwrap();
    stage.until("it steps down", |it| it.leader() != Some(old));
    stage.mend_wire();
    assert!(client.has_lost(&mut stage));
    client.expect(&mut stage, 3, 2);
    stage.settle();
    client.ask(&mut stage, 4, 3);
}
