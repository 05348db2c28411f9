//! Counts the system calls and the allocations that three members need for a batch of requests.
//!
//! The members, their helper agents and the client all run on one thread, and each batch waits for the
//! one before it. The counts therefore do not depend on the machine's speed.

use nix::time::ClockId;
use taranis_cluster::{
    client::{ClientEvent, ClusterClient},
    node::{Invoked, io_work},
};
use taranis_runtime::{clock::Now, testing::allocations};
use taranis_transport::client::Client;

use super::Cluster;
use crate::{
    error::BenchError,
    part::{
        command::Command,
        gateways::{MarkedEcho, typed_request},
        guarantees::Guarantees,
        invoked::{self, cycle, until},
        production, servers,
        site::{self, Membership, Site},
    },
};

const MEMBERS: usize = 3;
/// The number of batches. Periodic work adds to many of them, so the fifth percentile counts.
const BATCHES: usize = 200;
/// The clock whose reading makes `bench/cycle-timer/slow_clock.rs` slow the others.
const SLOW_CLOCKS: i32 = 1_000;
/// The time that each batch takes for the client. With the slowed clocks alone, it would send no receipts, and the
/// members would need ever more memory for its outcomes.
const BATCH_NS: i64 = 1_000_000;
/// The agents that a batch needs.
const ROLES: [&str; 8] = [
    "conductor",
    "sender",
    "receiver",
    "archive-*",
    "consensus*",
    "service*",
    "chores",
    "flushes",
];

struct Lockstep {
    sender: ClusterClient,
    // Field order matters: the client must close while its driver still exists.
    client: Client,
    /// The client's driver, followed by the members.
    nodes: Vec<Invoked>,
    /// How far the client's time is ahead of the slowed clocks.
    ahead_ns: i64,
}

/// Returns the counts for a batch of the command's `amount` of requests. With `case=production`, the
/// service is typed and has the generated settings.
pub(in crate::part) fn count(site: &Site, command: &Command) -> Result<String, BenchError> {
    let is_production = command.case == "production";
    let mut lockstep = Lockstep::start(site, is_production)?;
    let request = if is_production {
        typed_request()
    } else {
        [1; 32]
    };
    // This fails unless that library is loaded, and the clocks then run on.
    let _ = ClockId::from_raw(SLOW_CLOCKS).now();
    let (mut calls, mut allocated) = (Vec::new(), Vec::new());
    for _ in 0..BATCHES {
        let (before, mut done) = (lockstep.system_calls(), Ok(()));
        let counted = allocations(|| done = lockstep.run_batch(&request, command.amount));
        done?;
        allocated.push(counted.here);
        calls.push(lockstep.system_calls() - before);
    }
    let [calls, allocated] = [calls, allocated].map(|mut counts| {
        counts.sort_unstable();
        counts[BATCHES / 20]
    });
    Ok(format!("system_calls={calls} allocations={allocated}"))
}

impl Lockstep {
    fn start(site: &Site, is_production: bool) -> Result<Self, BenchError> {
        let mut site = site.clone();
        if is_production {
            let keys = production::write_keys(&site.disk)?;
            site.overrides.splice(..0, production::encryption(&keys));
        }
        let (cluster, own) = (Cluster::new(&site, MEMBERS, &[])?, site.named("client"));
        let mut nodes = vec![invoked::driver(&own, &[])?];
        for member in 0..MEMBERS {
            nodes.push(start_member(&cluster, member, is_production)?);
        }
        let client = invoked::client(&own)?;
        let mut sender = ClusterClient::new(cluster.udp_context("1m"))?;
        if is_production {
            sender = sender.with_window(1 << 16);
        }
        until("opening a session", &mut nodes, || {
            sender.poll(client.aeron(), Now::read(), |_| {})?;
            Ok(sender.session().map(drop))
        })?;
        Ok(Self {
            sender,
            client,
            nodes,
            ahead_ns: 0,
        })
    }

    fn system_calls(&self) -> u64 {
        let members = self.nodes[1..].iter().filter_map(io_work);
        members.map(|(_, work)| work.system_calls).sum()
    }

    /// Sends requests, and runs all nodes until those are answered and no node has work. `bench/counts`
    /// has Valgrind report after each call.
    #[inline(never)]
    fn run_batch(&mut self, request: &[u8], count: usize) -> Result<(), BenchError> {
        let (mut sent, mut answered) = (0, 0);
        self.ahead_ns += BATCH_NS;
        loop {
            let mut now = Now::read();
            now.mono_ns += self.ahead_ns;
            while sent < count && self.sender.offer(request, now).is_ok() {
                sent += 1;
            }
            let mut work = 0;
            for node in &mut self.nodes {
                while let worked @ 1.. = cycle(node)? {
                    work += worked;
                }
            }
            self.sender.poll(self.client.aeron(), now, |event| {
                answered += usize::from(matches!(event, ClientEvent::Message { .. }));
            })?;
            if work == 0 && answered == count {
                return Ok(());
            }
        }
    }
}

fn start_member(
    cluster: &Cluster<'_>,
    member: usize,
    is_production: bool,
) -> Result<Invoked, BenchError> {
    let site = cluster.site.named(&member.to_string());
    let membership = Membership {
        member,
        members: &cluster.endpoints.members,
        guarantees: match is_production {
            true => Guarantees::Synced,
            false => Guarantees::Unsynced,
        },
    };
    let mut own = site::node(&site.aeron_dir, &site.disk, membership);
    let mut more = cluster.more.clone();
    if is_production {
        let config = site.disk.join("config");
        // The founder of a cluster with a roster leads its first term, and no other can be appointed.
        more.retain(|it| !it.starts_with("cluster.appointed_leader_id"));
        own.extend(production::settings(
            &config,
            &site.aeron_dir,
            &site.disk,
            membership,
        )?);
    }
    own.extend(more);
    let mut settings = site.settings(&own)?;
    let builder = servers::member(&mut settings, Box::new(MarkedEcho::default()))?;
    Ok(builder.invoke(&settings.process, &ROLES)?)
}
