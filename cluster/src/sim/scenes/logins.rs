//! Members and backups with credentials of their program's (08 §7.4).

use std::collections::BTreeMap;

use taranis_transport::security::{Authenticator, CredentialsSupplier, Guards, Verdict};

use super::stage::{ALL, Stage};
use crate::node::Credentials;

/// No text, as a setting would have to be.
const TOKEN: &[u8] = &[0xFF, 0];

/// Shows the token, and says a challenge backwards.
#[derive(Clone)]
struct Tokens;

impl CredentialsSupplier for Tokens {
    fn encoded_credentials(&mut self) -> Vec<u8> {
        TOKEN.to_vec()
    }

    fn on_challenge(&mut self, encoded_challenge: &[u8]) -> Vec<u8> {
        encoded_challenge.iter().rev().copied().collect()
    }
}

/// Decides by a session's id and the first thing that it has shown; who is challenged has to say `ba`.
struct Door(BTreeMap<i64, Vec<u8>>, fn(i64, &[u8]) -> Verdict);

impl Authenticator for Door {
    fn on_connect_request(&mut self, id: i64, shown: &[u8], _: i64) {
        self.0.insert(id, shown.to_vec());
    }

    fn on_connected_session(&mut self, id: i64, _: i64) -> Verdict {
        (self.1)(id, &self.0[&id])
    }

    fn on_challenge_response(&mut self, id: i64, shown: &[u8], now_ms: i64) {
        self.on_connect_request(id, shown, now_ms);
    }

    fn on_challenged_session(&mut self, id: i64, _: i64) -> Verdict {
        match &*self.0[&id] {
            b"ba" => Verdict::Authenticated(Vec::new()),
            _ => Verdict::Undecided,
        }
    }
}

fn door(judge: fn(i64, &[u8]) -> Verdict) -> Guards {
    Guards {
        authenticator: Some(Box::new(Door(BTreeMap::new(), judge))),
        ..Guards::default()
    }
}

#[test]
fn a_member_heals_and_a_challenged_backup_copies_where_archives_demand_a_token() {
    let mut stage = Stage::new(1);
    stage.prepare = |parts| {
        parts.guard_archive(door(|_, shown| match shown {
            TOKEN => Verdict::Authenticated(Vec::new()),
            _ => Verdict::Rejected,
        }));
        // Ids of backups are below those of clients.
        parts.guard_cluster(door(|id, shown| match (id, shown) {
            (0.., _) => Verdict::Authenticated(Vec::new()),
            (_, TOKEN) => Verdict::Challenge(b"ab".to_vec()),
            _ => Verdict::Rejected,
        }));
        parts.show_to_archives(Credentials::new(Tokens));
        parts.show_to_members(Credentials::new(Tokens));
    };
    let follower = (stage.start_all() + 1) % 3;
    stage.purge(&ALL);
    stage.replace_disk(follower);
    stage.settle();
    assert_eq!(stage.snapshots(follower).len(), 1, "it has not healed");
    stage.back_up();
}
