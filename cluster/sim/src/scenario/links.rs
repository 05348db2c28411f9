//! The state of the simulated network, which follows from the plan and the faults that are in effect.

use taranis_runtime::{
    cycle::Rng,
    sim::{Act, Delay, SimAction},
};

use super::faults::Active;
use crate::{
    cluster::SimCluster,
    configs::{self, SMALL_DATAGRAM},
    plan::{Feature, Kind, Plan},
};

/// Returns whether a fault hits the datagrams from one machine to another.
fn hits(fault: &Active, from: usize, to: usize, plan: &Plan) -> bool {
    let (node, peer) = (fault.node, fault.peer);
    let has_node = from == node || to == node;
    match fault.fault.kind {
        Kind::Isolate | Kind::PowerCut => has_node,
        // The clients' machine follows the backup's.
        _ if from.max(to) > plan.backup() => false,
        Kind::CutOff | Kind::CutLong | Kind::BadLinks | Kind::SlowLinks => has_node,
        Kind::CutLink => has_node && (from == peer || to == peer),
        Kind::CutOneWay => (from, to) == (node, peer),
        Kind::Mute => from == node,
        Kind::Deafen => to == node,
        Kind::Split => [node, peer].contains(&from) != [node, peer].contains(&to),
        _ => false,
    }
}

/// Returns one bit for each voter whose link with `voter` is hit by a fault in either direction.
pub(super) fn unreachable_from(voter: usize, active: &[Active], plan: &Plan) -> u32 {
    let is_hit = |other: &usize| {
        let links = [(voter, *other), (*other, voter)];
        *other != voter
            && active
                .iter()
                .any(|it| links.iter().any(|&(from, to)| hits(it, from, to, plan)))
    };
    (0..plan.shape.voters)
        .filter(is_hit)
        .map(|it| 1 << it)
        .sum()
}

/// Gives every link the state that it has during these faults.
pub(super) fn apply(cluster: &mut SimCluster, active: &[Active], plan: &Plan) {
    let (count, most_ppm) = (cluster.machines.len(), plan.shape.link_faults_ppm);
    let mut rng = Rng::with_seed(plan.seed);
    let all = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
    for (from, to) in all.filter(|(from, to)| from != to) {
        let mut link = configs::world(plan.seed).link;
        let delay_ns = 20_000 << rng.u8(..4);
        link.delay = Delay::between(delay_ns, delay_ns * 3 / 2);
        [link.loss_ppm, link.reorder_ppm, link.duplicate_ppm] =
            [(); 3].map(|()| rng.u32(..=most_ppm));
        let mut longest = plan.has(Feature::SmallMtu).then_some(SMALL_DATAGRAM);
        let mut act: fn(_, _) -> Act = Act::Heal;
        for fault in active.iter().filter(|it| hits(it, from, to, plan)) {
            let mut rng = Rng::with_seed(fault.fault.detail.into());
            match fault.fault.kind {
                Kind::CutLong => longest = Some(rng.usize(200..SMALL_DATAGRAM - 100)),
                Kind::BadLinks => {
                    [link.loss_ppm, link.reorder_ppm, link.duplicate_ppm] =
                        [(); 3].map(|()| rng.u32(..333_000));
                    link.reorder = Delay::between(10_000, 1_000_000 << rng.u8(..7));
                }
                Kind::SlowLinks => {
                    let delay_ns = rng.u64(10_000_000..60_000_000);
                    link.delay = Delay::between(delay_ns, delay_ns);
                }
                _ => act = Act::Cut,
            }
        }
        let (from, to) = (cluster.host(from), cluster.host(to));
        cluster.simulation.set_link(from, to, link);
        cluster.simulation.act(act(from, to));
        SimAction::LimitDatagrams(from, to, longest).apply(&mut cluster.simulation);
    }
}
