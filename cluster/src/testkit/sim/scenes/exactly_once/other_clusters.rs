//! Tests of clients that meet another cluster at their members' addresses.

use std::path::Path;

use super::*;
use crate::storage::identity_files::FILE_NAME;

/// Restarts all members from their data but with a new identity, as a restore does. They know the client's session.
fn restore(stage: &mut Stage) {
    stage.kill_each(ALL);
    for (member, directory) in ALL
        .into_iter()
        .flat_map(|it| [(it, "cluster"), (it, "archive")])
    {
        let (host, path) = (stage.host(member), Path::new(DATA_DIR).join(directory));
        let removed = stage.simulation.remove_file(host, &path.join(FILE_NAME));
        removed.unwrap();
    }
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
            let outcome = client.outcome(&mut stage);
            let is_named = matches!(outcome, Err(ClusterError::OtherCluster { .. }));
            assert!(is_named, "{outcome:?}");
        }
        let context = context(&stage);
        client.order(|hand, _| hand.client = ClusterClient::new(context).ok());
        client.begin(Tally::request(4, false, 0));
        let answer = std::iter::repeat_with(|| client.outcome(&mut stage)).find_map(Result::ok);
        let tally = Tally::decode(&answer.unwrap()).unwrap();
        assert!(tally.sum <= 2, "{} requests were applied", tally.sum);
    }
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
        let outcome = client.outcome(&mut stage);
        let is_named = matches!(outcome, Err(ClusterError::OtherCluster { .. }));
        assert!(is_named, "{outcome:?}");
        client.stop_polling_for(3 * SECOND_NS);
        stage.start_each(ALL.into_iter().filter(|it| *it != retired));
        stage.pass(3 * SECOND_NS);
        client.ask(&mut stage, 3, 2);
    }
}
