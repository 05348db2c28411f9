//! An exactly-once client of a cluster that authenticates its sessions.

use super::*;

/// Credentials that are so long that an entry with them as principal has several fragments.
const NAME: [u8; 2_000] = [b'a'; 2_000];

#[test]
fn later_sessions_have_the_same_credentials_and_the_principal_survives_a_snapshot() {
    let mut stage = stage();
    stage.prepare = |builder| {
        // Only `NAME` is admitted, and becomes the principal.
        guard(builder, |_, shown| match shown == NAME {
            true => Verdict::Authenticated(NAME.to_vec()),
            false => Verdict::Rejected,
        });
    };
    stage.start_all();
    let client = Puppet::start(&mut stage);
    let own = ClusterClient::new(context(&stage)).unwrap().exactly_once();
    let own = own.with_credentials(Credentials::new(NAME.to_vec()));
    client.command(|hand, _| hand.client = Some(own));
    client.ask(&mut stage, 1, 1);

    client.lose_answer_and_restart(&mut stage, 2);
    client.expect(&mut stage, 2, 2);

    for id in 3..=4 {
        client.ask_to_close(&mut stage, id);
    }
    client.ask(&mut stage, 5, 5);
}
