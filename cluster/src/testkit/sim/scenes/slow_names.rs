//! A test in which the third member is down, and every lookup of its hostname is slow and then
//! fails.

use taranis_runtime::sim::Delay;

use crate::{
    node::{Members, ThreadingMode},
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
    testkit::{
        demo::CounterTypes,
        sim::{cluster::SimCluster, configs, observer::Observer},
    },
};
use taranis_transport::counters::type_id::CLUSTER_NODE_ROLE;

pub(super) const SECOND_NS: u64 = 1_000_000_000;
const LOOK_UP_NS: u64 = 10 * SECOND_NS;
/// The counter types for the observer to read if the service has no counters of its own. The role
/// counter stands in for them, because every member has one.
pub(crate) const TYPES: CounterTypes = CounterTypes {
    count: CLUSTER_NODE_ROLE,
    digest: CLUSTER_NODE_ROLE,
    position: CLUSTER_NODE_ROLE,
};

/// A service that does nothing.
pub(crate) struct Idle;

impl ClusteredService for Idle {
    fn on_session_message(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        _timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }
}

/// Returns three members, of which the last has a hostname that does not resolve.
fn members() -> Members {
    let mut all: Vec<_> = configs::members(3).iter().cloned().collect();
    let absent = all.last_mut().unwrap();
    for endpoint in [
        &mut absent.ingress,
        &mut absent.consensus,
        &mut absent.log,
        &mut absent.catchup,
        &mut absent.archive,
    ] {
        *endpoint = endpoint.replace("10.0.0.3", "absent");
    }
    Members::new(all).unwrap()
}

/// A slow name lookup in the driver must not block the commands that the leader needs.
#[test]
fn a_leader_settles_while_the_name_of_an_absent_member_is_looked_up() {
    let mut world = configs::world(7);
    world.unknown_name = Delay::between(LOOK_UP_NS, LOOK_UP_NS + 1);
    // This test does not depend on low latency.
    world.longest_idle_ns = 5_000_000;
    let mut cluster = SimCluster::new(world, 2);
    for member in 0..2 {
        let mut settings = configs::node(&members(), member, ThreadingMode::Shared);
        settings.cluster.context.bootstrap = true;
        cluster.start(member, &settings, Idle);
    }
    let SimCluster {
        mut simulation,
        mut observer,
        ..
    } = cluster;
    simulation.run_for(15 * SECOND_NS);
    let term = |observer: &mut Observer| {
        let leader = observer.leader()?;
        Some(observer.shown(leader)?.term)
    };
    let settled = term(&mut observer);
    assert!(
        settled.is_some(),
        "nobody leads: {:?}",
        simulation.take_faults()
    );
    simulation.run_for(8 * SECOND_NS);
    assert_eq!(
        term(&mut observer),
        settled,
        "{:?}",
        simulation.take_faults()
    );
}
