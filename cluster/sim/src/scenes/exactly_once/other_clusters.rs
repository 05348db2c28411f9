//! Tests of clients that meet another cluster at their members' addresses.

use taranis_transport::counters::type_id;

use super::{super::health::sample, *};
use taranis_cluster::storage::record::FILE_NAME;

/// The time after which a client notices that its leader has died without a word.
const IMAGE_TIMEOUT_NS: u64 = 10 * SECOND_NS;

/// Stops all members, and makes them forget the identity of their cluster.
fn forget_identity(stage: &mut Stage) {
    stage.kill_each(ALL);
    for member in ALL {
        for directory in ["cluster", "archive"] {
            stage.remove_file(member, &data(directory).join(FILE_NAME));
        }
    }
}

/// Restarts all members with a new identity. They keep their sessions, and so call the client.
fn restore(stage: &mut Stage) {
    forget_identity(stage);
    stage.start_all();
}

fn replace(stage: &mut Stage) {
    stage.kill_each(ALL);
    ALL.into_iter().for_each(|member| stage.wipe(member));
    stage.start_all();
}

/// Starts a client whose session is older than the cluster's identity.
fn served_client(accepts_other_cluster: bool) -> (Stage, Puppet) {
    let mut stage = stage();
    stage.set = |it| it.cluster.context.startup_canvass_timeout = Nanos(700_000_000);
    stage.start_all();
    forget_identity(&mut stage);
    let context = ClusterContext {
        accepts_other_cluster,
        ..context(&stage)
    };
    let client = Puppet::start_with(&mut stage, context);
    stage.start_each(0..2);
    stage.await_leader();
    stage.pass(2 * SECOND_NS);
    stage.rejoin(2);
    stage.pass(2 * SECOND_NS);
    client.ask(&mut stage, 1, 1);
    (stage, client)
}

#[test]
fn a_restored_or_new_cluster_takes_no_request_of_the_former_ones_client() {
    for change in [restore, replace] {
        let (mut stage, client) = served_client(false);
        change(&mut stage);
        for id in 2..4 {
            client.begin(Tally::request(id, false, 0));
            stage.run_for(IMAGE_TIMEOUT_NS);
            let outcome = client.outcome(&mut stage);
            let is_named = matches!(outcome, Err(ClusterError::OtherCluster { .. }));
            assert!(is_named, "{outcome:?}");
        }
        let context = context(&stage);
        client.command(|hand, _| hand.client = ClusterClient::new(context).ok());
        client.begin(Tally::request(4, false, 0));
        let answer = std::iter::repeat_with(|| client.outcome(&mut stage)).find_map(Result::ok);
        let tally = Tally::decode(&answer.unwrap()).unwrap();
        assert!(tally.sum <= 2, "{} requests were applied", tally.sum);
    }
}

/// Java's clients check no identity, so the members must leave them alone.
#[test]
fn members_on_copies_of_a_backup_draw_a_new_identity_and_contact_no_former_client() {
    let (mut stage, _client) = served_client(false);
    let former = identity_of(&stage, 0);
    stage.snapshot(&ALL);
    stage.back_up();
    stage.kill(BACKUP);
    stage.kill_each(ALL);
    ALL.into_iter().for_each(|at| stage.copy_disk(BACKUP, at));
    stage.start_each(ALL);
    // The client has nothing to send, so it does not ask them.
    let until_ns = stage.now_ns() + SECOND_NS / 2;
    stage.until("time passes", |stage| {
        for member in ALL {
            let counters = sample(stage, member).counters;
            let to_client = counters.iter().find(|it| it.label.contains("10.0.0.9:"));
            assert_eq!(to_client.map(|it| &it.label), None);
        }
        stage.now_ns() > until_ns
    });
    let identities = ALL.map(|at| identity_of(&stage, at));
    assert_ne!(identities[0], former);
    assert!(identities.iter().all(|it| *it == identities[0]));
    let origin = stage.record_on(0).unwrap().ownership.origin;
    assert!(identities[0].confirmed().is_some() && origin.is_none());
}

#[test]
fn one_member_on_a_copy_of_a_backup_joins_its_cluster_and_keeps_its_sessions() {
    let (mut stage, client) = served_client(false);
    stage.back_up();
    stage.kill(BACKUP);
    let member = (stage.settle() + 1) % 3;
    let identity = identity_of(&stage, member);
    stage.kill(member);
    stage.copy_disk(BACKUP, member);
    stage.rejoin(member);
    assert_eq!(identity_of(&stage, member), identity);
    stage.pass(SECOND_NS);
    stage.transfer_to(member);
    client.ask(&mut stage, 2, 2);
    let timed_out = stage.counter(member, type_id::CLUSTER_CLIENT_TIMEOUTS);
    assert_eq!(timed_out, Some(0));
}

fn identity_of(stage: &Stage, member: usize) -> taranis_cluster::consensus::identity::Claim {
    stage.record_on(member).unwrap().ownership.claim
}

#[test]
fn a_client_moves_to_a_restored_cluster_if_its_application_says_so() {
    let (mut stage, client) = served_client(true);
    restore(&mut stage);
    client.ask(&mut stage, 2, 2);
}

#[test]
fn a_client_passes_over_an_address_that_another_cluster_has_taken() {
    for retired in ALL {
        let (mut stage, client) = served_client(false);
        stage.kill_each(ALL);
        stage.wipe(retired);
        let all = stage.members.to_string();
        let alone = all.split('|').nth(retired).unwrap();
        let members = std::mem::replace(&mut stage.members, alone.parse().unwrap());
        stage.start(retired);
        stage.members = members;
        client.begin(Tally::request(2, false, 0));
        stage.run_for(IMAGE_TIMEOUT_NS);
        let outcome = client.outcome(&mut stage);
        let is_named = matches!(outcome, Err(ClusterError::OtherCluster { .. }));
        assert!(is_named, "{outcome:?}");
        stage.start_each(ALL.into_iter().filter(|it| *it != retired));
        stage.pass(3 * SECOND_NS);
        // Each attempt to connect meanwhile has failed in the same way.
        for outcome in client.outcomes() {
            let is_named = matches!(outcome, Err(ClusterError::OtherCluster { .. }));
            assert!(is_named, "{outcome:?}");
        }
        client.ask(&mut stage, 3, 2);
    }
}

/// Clients of several clusters may share an egress stream, on which only the session id tells their messages apart.
#[test]
fn two_clusters_give_out_different_session_ids() {
    let [one, other] = [1, 2].map(|seed| {
        let (mut stage, id) = (Stage::new(seed).started().0, Shared::default());
        let (client, shared) = (Puppet::start(&mut stage), id.clone());
        stage.run_for(300 * MS);
        client.command(move |hand, _| {
            let session = hand.client.as_mut().unwrap().session().unwrap();
            shared.set(session.cluster_session_id());
        });
        stage.until("the id is known", |_| id.get() != 0);
        id.get()
    });
    assert!(one.abs_diff(other) > 1 << 20, "{one} and {other}");
}
