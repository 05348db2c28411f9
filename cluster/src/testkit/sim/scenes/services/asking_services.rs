//! Tests of the timers and cluster messages that services request (09 §8, §9), in cases where the
//! timing of a node's threads matters.

use std::sync::mpsc::{Receiver, Sender, channel};

use taranis_transport::counters::type_id;

use crate::{
    consensus::codecs::log::NewLeadershipTermEvent,
    node::ThreadingMode,
    service::{ClientSession, Cluster, ClusteredService, Role, ServiceError},
    testkit::{
        demo::CounterTypes,
        sim::{
            cluster::SimCluster,
            configs,
            observer::Observer,
            scenes::slow_names::{SECOND_NS, TYPES},
        },
    },
};

/// Starts members with one service each. The observer reports each member's counter of type
/// `counter_type` in place of the service's message count.
fn start<S: ClusteredService + 'static>(
    members: usize,
    counter_type: i32,
    mut service: impl FnMut() -> S,
) -> SimCluster {
    let mut cluster = SimCluster::new(configs::world(5), members);
    let types = CounterTypes {
        count: counter_type,
        ..TYPES
    };
    cluster.observer = Observer::new(members, types);
    for member in 0..members {
        let settings = configs::node(&configs::members(members), member, ThreadingMode::Dedicated);
        cluster.start(member, &settings, service());
    }
    cluster
}

/// Schedules a new timer whenever one fires, and reports how late each one fired.
struct Ticking {
    deadline: i64,
    late: Sender<i64>,
}

impl Ticking {
    fn next(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.deadline = cluster.time() + 37;
        cluster.schedule_timer(1, self.deadline)?;
        Ok(())
    }
}

impl ClusteredService for Ticking {
    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        self.next(cluster)
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: i64,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        self.late.send(timestamp - self.deadline)?;
        self.next(cluster)
    }
}

/// Timers must fire exactly on time, although nothing else wakes the consensus module's thread at
/// their deadlines.
#[test]
fn a_thread_that_has_nothing_to_do_wakes_for_the_next_timer() {
    let (late, late_receiver): (_, Receiver<i64>) = channel();
    let mut cluster = start(1, type_id::CLUSTER_NODE_ROLE, || Ticking {
        deadline: 0,
        late: late.clone(),
    });
    cluster.run_for(10 * SECOND_NS);
    let late: Vec<i64> = late_receiver.try_iter().collect();
    assert!(late.len() > 100, "{}", late.len());
    assert!(late.iter().all(|late| *late == 0), "{late:?}");
}

/// A deliberately faulty service, which sends a message to the cluster only when its member is the
/// leader.
struct Selfish;

impl ClusteredService for Selfish {
    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        if cluster.role() == Role::Leader {
            cluster.offer(b"mine")?;
        }
        Ok(())
    }
}

/// The messages of a service that sends only on the leader would be lost at failover, with no
/// indication of the cause. The other members must therefore report it.
#[test]
fn a_service_that_sends_only_where_it_leads_is_named_by_the_others() {
    let errors = type_id::CONSENSUS_MODULE_ERRORS;
    let SimCluster {
        mut simulation,
        mut observer,
        ..
    } = start(3, errors, || Selfish);
    while observer.leader().is_none() {
        simulation.run_for(SECOND_NS / 100);
        assert!(simulation.now_ns() < 20 * SECOND_NS);
    }
    simulation.run_for(SECOND_NS);
    let leader = observer.leader().unwrap();
    for member in 0..3 {
        let errors = observer.shown(member).unwrap().service.count;
        assert_eq!(errors, i64::from(member != leader), "member {member}");
    }
}
