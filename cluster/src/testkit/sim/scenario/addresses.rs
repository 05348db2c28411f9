//! Members with hostnames, which restart with each other's addresses as containers do.

use std::net::IpAddr;

use taranis_runtime::sim::Delay;

use super::Scenario;
use crate::{
    node::{Members, NodeSettings},
    testkit::sim::{
        configs::{self, ip, machine_of},
        error::SimError,
        features::{Feature, Features},
        plan::Power,
    },
};

/// The lookup of an unknown name takes up to this long, as with a name server that does not answer.
const LOOKUP_NS: u64 = 20_000_000_000;
/// Each member starts within this time after the previous one.
const DOWN_NS: u64 = 3_000_000_000;

pub(super) fn unknown_name_delay() -> Delay {
    Delay::between(0, LOOKUP_NS)
}

/// Returns a list of `count` members, with hostnames if the run has them.
pub(super) fn members(count: usize, features: &Features) -> Members {
    if features.has(Feature::Hostnames) {
        return configs::named_members(count);
    }
    configs::members(count)
}

/// Puts the node's hostname into the channels that `cluster.members` does not determine.
pub(super) fn use_hostnames(settings: &mut NodeSettings) {
    let channel = format!(
        "aeron:udp?endpoint=node{}:0",
        settings.cluster.context.member_id
    );
    settings
        .archive
        .server
        .replication_channel
        .clone_from(&channel);
    settings.cluster.context.replication_channel = channel;
}

/// Stops both followers or all members, and starts each at the address of another. Until a member
/// runs again, its name is unknown or resolves to its former address.
pub(super) fn exchange(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    let (leader, _) = scenario.leader_and_follower()?;
    // A power failure of all machines could lose answered bids.
    let moves_leader = scenario.plan.power != Power::OfOne && scenario.rng.bool();
    let all = 0..scenario.options.members;
    let mut moved: Vec<_> = all.filter(|it| *it != leader || moves_leader).collect();
    scenario.rng.shuffle(&mut moved);
    scenario.cluster.observer.rules.release_leader();
    let address = |member: usize| [IpAddr::from(ip(machine_of(member)))];
    for &member in &moved {
        scenario.kill(member)?;
        let machine = &scenario.cluster.machines[member];
        scenario.cluster.simulation.move_host(machine.host, &[]);
        let stale = &address(member)[..scenario.rng.usize(..=1)];
        scenario.cluster.simulation.set_name(&machine.name, stale);
    }
    for (&member, &former) in moved.iter().zip(moved.iter().cycle().skip(1)) {
        let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(..DOWN_NS);
        scenario.pass_until(until_ns)?;
        let host = scenario.cluster.host(member);
        scenario
            .cluster
            .simulation
            .move_host(host, &address(former));
        scenario.start(member)?;
    }
    scenario.serve("bids after an exchange of addresses", bids)?;
    scenario.wait_for_all("all members to be back after an exchange of addresses")
}
