//! Tests that the simulation's invariants cover a member that has started from a snapshot. They
//! must notice if its [`TimerWorkload`] differs from the others'.

use super::*;
use crate::{TimerWorkload, workloads::timer_workload::DIGEST_TYPE};

/// A deliberately faulty service. It flips the lowest bit of the timer workload's digest counter
/// when it loads a snapshot, and at no other time.
struct Forging(Counting);

impl ClusteredService for Forging {
    forward_messages!();

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        let counters = cluster.aeron().counters();
        let digest = counters.iter().find(|one| one.type_id() == DIGEST_TYPE);
        let digest = AtomicCounter::find(counters, digest.unwrap().id()).unwrap();
        digest.set(digest.get() ^ 1);
        self.0.on_load_snapshot(cluster, snapshot)
    }
}

/// Makes the observer look up a member's counters again. In this fixture, the first lookup happens
/// before the timer workload has added its counters.
fn find_counters(stage: &mut Stage, member: usize) {
    let names = stage.cluster.simulation.names(stage.host(member));
    stage.cluster.observer.on_start(member, &names);
}

/// Restarts a member, and returns the invariant violations found once it has caught up.
fn broken_after_restart(stage: &mut Stage, member: usize) -> Vec<String> {
    stage.restart(member);
    stage.settle();
    find_counters(stage, member);
    stage.cluster.observer.look();
    let rules = &stage.cluster.observer.rules;
    [rules.broken(), rules.delay().map(str::to_owned).as_slice()].concat()
}

#[test]
fn a_diverged_timer_workload_is_found() {
    let mut stage =
        Stage::with_service(|counting| Box::new(TimerWorkload::around(Box::new(counting))));
    let leader = stage.start_all();
    for member in ALL {
        find_counters(&mut stage, member);
    }
    stage.call(3);
    let timer_workload = |stage: &mut Stage| stage.state(leader).timer_workload;
    stage.until("three tasks are done", |it| timer_workload(it).done == 3);
    stage.snapshot(&ALL);
    stage.cluster.observer.look();

    let follower = (leader + 1) % 3;
    assert_eq!(broken_after_restart(&mut stage, follower), [""; 0]);

    stage.service = |counting| Box::new(TimerWorkload::around(Box::new(Forging(counting))));
    let digest = timer_workload(&mut stage).digest;
    let expected = format!(
        "member {follower}: digest {:016x} after 3 tasks, where another had {digest:016x}",
        digest ^ 1
    );
    assert_eq!(broken_after_restart(&mut stage, follower), [expected]);
}
