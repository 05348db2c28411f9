//! Random walks of exactly-once requests (09 §19.4 O).
//!
//! The model drives the product's `Caller`, `Table` and `KeptAnswers`. Streams keep their order, but
//! each is delivered at its own pace, and may have gaps. In [`Callers`], a walk of the consensus
//! core decides who leads, what is committed and what is lost. In `tests`, random numbers do.

mod client;
mod cluster;
mod member;
mod on_consensus;

use taranis_runtime::cycle::Rng;

use self::{client::Client, cluster::Cluster};
pub(super) use on_consensus::Callers;

const CALM_ROUNDS: usize = 200;

/// A rule that the model's members break, which the walks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planted {
    /// A deposed leader keeps the counts of what it had not committed.
    KeepsUncommitted,
    /// A deposed leader misses the entry in which its commit position lay.
    MissesTornEntry,
    /// A caller's former session stays open, so its late messages are appended.
    KeepsFormerSession,
    /// `Bound` is sent before its entry is committed.
    BoundBeforeCommit,
    /// A message is appended whatever its number.
    IgnoresNumbers,
    /// A caller that was forgotten is bound with the count 0.
    RevivesForgotten,
    /// A refused offer is kept again when the leader's service repeats it.
    KeepsRefusedTwice,
}

/// How often the situations that matter have occurred.
#[derive(Debug, Default)]
struct Seen {
    answered: u64,
    repeated: u64,
    resent: u64,
    unanswered: u64,
    expired: u64,
    lost_offers: u64,
    late_messages: u64,
    torn_entries: u64,
    snapshot_starts: u64,
}

struct Walk {
    rng: Rng,
    cluster: Cluster,
    clients: [Client; 2],
    seen: Seen,
    /// The first time that a client was misled. A planted fault may do that before it does harm, so
    /// the walk goes on.
    misled: Result<(), String>,
}

impl Walk {
    fn new(seed: u64, members: usize, planted: Option<Planted>) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            // In every fourth walk, some snapshots come from a release that knows no callers.
            cluster: Cluster::new(members, planted, seed % 4 == 3),
            clients: [Client::new(0), Client::new(1 << 32)],
            seen: Seen::default(),
            misled: Ok(()),
        }
    }

    /// Lets a client, a stream, a member or a service take a random step.
    fn step(&mut self) {
        let (rng, cluster, seen) = (&mut self.rng, &mut self.cluster, &mut self.seen);
        let client = &mut self.clients[rng.usize(..2)];
        match rng.u32(..165) {
            0..35 => client.work(cluster, rng),
            35..40 => client.offer(cluster),
            40..85 => {
                let received = client.receive(cluster, rng, seen);
                if self.misled.is_ok() {
                    self.misled = received;
                }
            }
            85..120 => cluster.take_ingress(rng, seen),
            120..155 => cluster.run_member(rng),
            155 => client.lose_session(),
            156..158 => client.abandon(),
            158 => cluster.time_out_session(rng),
            159 if rng.bool() => cluster.forget_caller(rng),
            160..162 => cluster.lose_message(rng),
            162.. => cluster.take_snapshot(rng),
            _ => {}
        }
    }

    /// Ends the walk, and checks that each message had the outcome that its client was told.
    fn finish(&mut self) -> Result<(), String> {
        let calmed = self.calm_down();
        self.cluster.check_applied_once()?;
        self.clients
            .iter()
            .try_for_each(|client| client.check(&self.cluster))?;
        self.misled.clone().and(calmed)?;
        self.cluster.check_members_agree()
    }

    /// Ends all faults. Every client must then be answered again.
    fn calm_down(&mut self) -> Result<(), String> {
        let (rng, cluster, seen) = (&mut self.rng, &mut self.cluster, &mut self.seen);
        for client in &mut self.clients {
            let before = seen.answered;
            for round in 0.. {
                if seen.answered > before {
                    break;
                } else if round == CALM_ROUNDS {
                    return Err("a client is stuck".to_owned());
                } else if round % 20 == 0 {
                    client.lose_session();
                }
                client.work(cluster, rng);
                cluster.drain(rng, seen);
                (0..20).try_for_each(|_| client.receive(cluster, rng, seen))?;
            }
        }
        cluster.drain(rng, seen);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
