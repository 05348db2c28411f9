//! Exactly-once requests under kills, cuts, lost sessions, snapshots and transfers.

use taranis_runtime::{
    config::Nanos,
    sim::{Act, Fate},
};

use super::puppet::{MS, Puppet, context, lose_egress, stage};
use crate::{
    client::{ClusterContext, ClusterError},
    testkit::sim::{
        configs::{INGRESS_PORT, LOG_PORT},
        scenes::fixtures::stage::{ALL, Stage},
        workloads::{
            tally::Tally,
            tally_client::{TallyClient, TallyControl, TallyOptions},
        },
    },
};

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

fn lose_datagrams_to(stage: &mut Stage, port: u16) {
    stage
        .cluster
        .simulation
        .set_wire(Some(Box::new(move |datagram| {
            if datagram.to.port() == port {
                Fate::Lose
            } else {
                Fate::Pass
            }
        })));
}

#[test]
fn a_counter_equals_its_requests_under_kills_cuts_lost_sessions_and_snapshots() {
    let mut stage = stage();
    // If all members die while they close its session, the client notices only by this timeout.
    stage.set_client = |settings| settings.driver.image_liveness_timeout = Nanos(2_000_000_000);
    stage.start_all();
    let options = TallyOptions {
        is_exactly_once: true,
        may_lose_data: false,
    };
    let (context, mut control) = (context(&stage), None);
    stage.start_client(context.clone(), |aeron, _| {
        let (client, its_control) = TallyClient::new(aeron, context, options);
        control = Some(its_control);
        client
    });
    let client = &mut control.unwrap();
    go_on(&mut stage, client);

    let killed = stage.cluster.observer.leader().unwrap();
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
    stage
        .cluster
        .observer
        .order_transfer(Some(deposed as i32))
        .unwrap();
    stage.until("it leads again", |it| {
        it.cluster.observer.leader() == Some(deposed)
    });
    go_on(&mut stage, client);

    // A member installs a snapshot, and then leads.
    (0..3).for_each(|_| stage.snapshot(&ALL));
    let installed = (deposed + 1) % 3;
    stage.replace_disk(installed);
    stage.settle();
    assert_ne!(
        stage.snapshots(installed),
        [],
        "it has replayed the whole log"
    );
    go_on(&mut stage, client);
    stage
        .cluster
        .observer
        .order_transfer(Some(installed as i32))
        .unwrap();
    stage.until("it leads", |it| {
        it.cluster.observer.leader() == Some(installed)
    });
    go_on(&mut stage, client);

    ALL.into_iter().for_each(|member| stage.kill(member));
    stage.start_all();
    go_on(&mut stage, client);
    let progress = client.progress();
    assert!(progress.reconnections >= 3, "{progress:?}");
}

#[test]
fn a_lost_answer_is_repeated_after_a_failover_a_lost_session_and_a_restart_from_a_snapshot() {
    let mut stage = stage();
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(500_000_000);
    let leader = stage.start_all();
    let client = Puppet::start(&mut stage);
    client.ask(&mut stage, 1, 1);

    lose_egress(&mut stage);
    client.begin_and_commit(&mut stage, Tally::request(2, false, 0));
    stage.kill(leader);
    stage.cluster.simulation.set_wire(None);
    client.expect(&mut stage, 2, 2);
    stage.start(leader);

    stage.settle();
    client.lose_answer_and_pause(&mut stage, 3, 700 * MS);
    client.expect(&mut stage, 3, 3);

    lose_egress(&mut stage);
    client.begin_and_commit(&mut stage, Tally::request(4, false, 0));
    stage.snapshot(&ALL);
    ALL.into_iter().for_each(|member| stage.kill(member));
    stage.cluster.simulation.set_wire(None);
    stage.start_all();
    client.expect(&mut stage, 4, 4);
    client.ask(&mut stage, 5, 5);
}

#[test]
fn a_request_that_closes_its_session_is_applied_once_and_has_no_answer() {
    let mut stage = stage();
    stage.start_all();
    let client = Puppet::start(&mut stage);
    client.begin(Tally::request(1, true, 0));
    let outcome = client.outcome(&mut stage);
    assert!(
        matches!(outcome, Err(ClusterError::AppliedUnanswered)),
        "{outcome:?}"
    );
    client.ask(&mut stage, 2, 2);
}

/// The leader steps down with its commit position inside a request, of which only it has the rest.
/// It is elected again, and reads only that rest from its log.
#[test]
fn a_request_that_was_half_committed_is_counted_by_the_leader_that_appended_it() {
    const FLAGS_AT: usize = 5;
    let mut stage = stage();
    let leader = stage.start_all();
    let client = Puppet::start(&mut stage);
    client.ask(&mut stage, 1, 1);
    stage.settle();
    stage.cluster.simulation.set_wire(Some(Box::new(|datagram| {
        let is_later_fragment = datagram.bytes.len() > 64 && datagram.bytes[FLAGS_AT] & 0x80 == 0;
        if datagram.to.port() == LOG_PORT && is_later_fragment {
            Fate::Lose
        } else {
            Fate::Pass
        }
    })));
    client.begin_and_commit(&mut stage, Tally::request(2, false, 4_000));
    let others = ALL.into_iter().filter(|member| *member != leader);
    others.for_each(|member| stage.kill(member));
    stage.until("it steps down", |it| it.cluster.observer.leader().is_none());
    stage.cluster.simulation.set_wire(None);
    stage.start((leader + 1) % 3);
    stage.until("it leads again", |it| {
        it.cluster.observer.leader() == Some(leader)
    });
    client.expect(&mut stage, 2, 2);
    client.ask(&mut stage, 3, 3);
}

#[test]
fn a_new_leader_is_reported_with_whether_an_offer_was_lost() {
    let mut stage = stage();
    let first = stage.start_all();
    let client = Puppet::start(&mut stage);
    client.ask(&mut stage, 1, 1);
    client.offer(Tally::request(2, false, 0));
    stage.cluster.run_for(20 * MS);
    stage.kill(first);
    assert!(!client.has_lost(&mut stage));
    stage.start(first);

    let second = stage.settle();
    lose_datagrams_to(&mut stage, INGRESS_PORT);
    client.offer(Tally::request(3, false, 0));
    stage.cluster.run_for(20 * MS);
    stage.kill(second);
    stage.cluster.simulation.set_wire(None);
    assert!(client.has_lost(&mut stage));
    client.ask(&mut stage, 4, 3);
}

/// The old leader reads neither message. The session carries the offer over, and the request is
/// sent again, each with a new number.
#[test]
fn a_transfer_carries_an_offer_over_but_not_a_request() {
    let mut stage = stage();
    stage.start_all();
    let context = ClusterContext {
        carry_over: true,
        ..context(&stage)
    };
    let client = Puppet::start_with(&mut stage, context);
    client.ask(&mut stage, 1, 1);
    lose_datagrams_to(&mut stage, INGRESS_PORT);
    client.offer(Tally::request(2, false, 0));
    client.begin(Tally::request(3, false, 0));
    stage.cluster.run_for(5 * MS);
    let old = stage.cluster.observer.order_transfer(None).unwrap();
    stage.until("it steps down", |it| {
        it.cluster.observer.leader() != Some(old)
    });
    stage.cluster.simulation.set_wire(None);
    assert!(!client.has_lost(&mut stage));
    // Answers are matched by order, so the offer's answer counts as the request's.
    client.expect(&mut stage, 2, 2);
    stage.settle();
    client.ask(&mut stage, 4, 4);
}
