//! An exactly-once client of a cluster that authenticates its sessions.

use std::collections::BTreeMap;

use taranis_transport::security::{AccessControl, Authenticator, Verdict};

use super::puppet::{Puppet, context, lose_egress, stage};
use crate::{
    client::{ClusterClient, ClusterError},
    node::Credentials,
    testkit::sim::{scenes::fixtures::stage::ALL, workloads::tally::Tally},
};

/// Credentials that are so long that an entry with them as principal has several fragments.
const NAME: [u8; 2_000] = [b'a'; 2_000];

/// Admits only `NAME`, and makes it the principal.
#[derive(Default)]
struct Door(BTreeMap<i64, bool>);

impl Authenticator for Door {
    fn on_connect_request(&mut self, id: i64, shown: &[u8], _: i64) {
        self.0.insert(id, shown == NAME);
    }

    fn on_connected_session(&mut self, id: i64, _: i64) -> Verdict {
        if self.0[&id] {
            Verdict::Authenticated(NAME.to_vec())
        } else {
            Verdict::Rejected
        }
    }

    fn on_challenge_response(&mut self, _: i64, _: &[u8], _: i64) {}

    fn on_challenged_session(&mut self, _: i64, _: i64) -> Verdict {
        Verdict::Rejected
    }
}

#[test]
fn later_sessions_have_the_same_credentials_and_the_principal_survives_a_snapshot() {
    let mut stage = stage();
    stage.prepare = |builder| {
        builder.set_cluster_access_control(AccessControl {
            authenticator: Some(Box::new(Door::default())),
            ..AccessControl::default()
        });
    };
    stage.start_all();
    let client = Puppet::start(&mut stage);
    let own = ClusterClient::new(context(&stage)).unwrap().exactly_once();
    let own = own.with_credentials(Credentials::new(NAME.to_vec()));
    client.order(|hand, _| hand.client = Some(own));
    client.ask(&mut stage, 1, 1);

    lose_egress(&mut stage);
    client.begin_and_commit(&mut stage, Tally::request(2, false, 0));
    stage.snapshot(&ALL);
    ALL.into_iter().for_each(|member| stage.kill(member));
    stage.cluster.simulation.set_wire(None);
    stage.start_all();
    client.expect(&mut stage, 2, 2);

    for id in 3..=4 {
        client.begin(Tally::request(id, true, 0));
        let outcome = client.outcome(&mut stage);
        assert!(
            matches!(outcome, Err(ClusterError::AppliedUnanswered)),
            "{outcome:?}"
        );
    }
    client.ask(&mut stage, 5, 5);
}
