//! No replay waits for a snapshot that is written in the background, and an abandoned snapshot is taken
//! again (09 §19.4 B).

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

use super::*;
use taranis_cluster::node::simulated::internals::delay_snapshot;
use taranis_cluster::service::SnapshotWriter;

/// How the members' services write their snapshots.
#[derive(Clone, Copy, Debug)]
enum Way {
    Background,
    AtOnce,
    Failing,
}

thread_local! {
    static WAY: Cell<Way> = const { Cell::new(Way::Background) };
    /// No snapshot ends while this has a value.
    static HOLD: RefCell<Option<Arc<()>>> = const { RefCell::new(None) };
    /// The number of snapshots that each member has begun.
    static BEGUN: Cell<[usize; 3]> = const { Cell::new([0; 3]) };
}

fn hold(way: Way) {
    WAY.set(way);
    HOLD.set(Some(Arc::new(())));
    BEGUN.set([0; 3]);
}

fn release() {
    HOLD.set(None);
}

/// A service whose snapshots last until the test releases them.
struct Slow(Counting);

impl ClusteredService for Slow {
    forward_messages!();

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let mut begun = BEGUN.get();
        begun[usize::from(self.0.member) - 1] += 1;
        BEGUN.set(begun);
        if let Some(hold) = HOLD.with_borrow(|it| it.as_ref().map(Arc::downgrade)) {
            delay_snapshot(cluster, hold);
        }
        match WAY.get() {
            Way::Background => self.0.on_take_snapshot(cluster),
            Way::AtOnce => Ok(Snapshot::AtOnce),
            Way::Failing => Err("the test says so".into()),
        }
    }

    fn write_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotWriter<'_>,
    ) -> Handled {
        snapshot.write(cluster, &self.0.count.get().to_le_bytes())
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        self.0.on_load_snapshot(cluster, snapshot)
    }
}

/// A service without state, which writes its snapshots at once.
struct Quick;

impl ClusteredService for Quick {
    ignore_messages!();

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::AtOnce)
    }

    fn write_snapshot(&mut self, _: &mut Cluster<'_>, _: &mut SnapshotWriter<'_>) -> Handled {
        Ok(())
    }
}

fn stage(seed: u64, set: fn(&mut NodeSettings)) -> Stage {
    let mut stage = Stage::new(seed);
    stage.service = |counting| Box::new(Slow(counting));
    stage.set = set;
    stage
}

fn begin(stage: &mut Stage, way: Way, members: &[usize]) {
    hold(way);
    stage.begin_snapshot();
    await_begin(stage, members);
}

fn await_begin(stage: &mut Stage, members: &[usize]) {
    stage.until("they have begun", |_| {
        members.iter().all(|it| BEGUN.get()[*it] > 0)
    });
    stage.pass(20 * MS);
}

/// Cuts a member off until it has begun an election.
fn isolate(stage: &mut Stage, member: usize) {
    stage.set_links(member, Act::Cut);
    stage.pass(800 * MS);
    stage.set_links(member, Act::Heal);
}

/// Releases the snapshots, and waits until all members have the same newest one.
#[track_caller]
fn finish(stage: &mut Stage) {
    release();
    stage.until("all have a snapshot", |it| {
        let newest = ALL.map(|member| it.snapshots(member).pop());
        newest[0].is_some() && newest == [newest[0]; 3]
    });
}

/// Each is called with the leader. The first three restart no process.
const DISRUPTIONS: [fn(&mut Stage, usize); 7] = [
    |stage, leader| {
        // An automatic snapshot leaves the toggle free like this.
        command(stage, leader, NEUTRAL);
        stage.transfer_to((leader + 1) % 3);
    },
    isolate,
    |stage, leader| isolate(stage, (leader + 1) % 3),
    |stage, leader| stage.restart(leader),
    |stage, leader| stage.restart((leader + 1) % 3),
    |stage, leader| {
        stage.terminate(leader);
        stage.start(leader);
    },
    |stage, _| stage.restart_all(),
];

/// Asserts that the cluster serves before its snapshot ends, and that no second one is needed.
#[track_caller]
fn assert_serves_and_finishes(stage: &mut Stage) {
    stage.settle();
    stage.call(2);
    stage.settle();
    assert_eq!(ALL.map(|it| stage.snapshots(it).len()), [0; 3]);
    let begun = BEGUN.get();
    finish(stage);
    assert_eq!(BEGUN.get(), begun);
}

#[test]
fn a_background_snapshot_outlasts_elections_and_delays_no_restart() {
    for (seed, disrupt) in (1..).zip(DISRUPTIONS) {
        let (mut stage, leader) = stage(seed, |_| {}).started();
        stage.call(3);
        begin(&mut stage, Way::Background, &ALL);
        // The log ends at the snapshot's position in every second case.
        stage.call(seed.cast_signed() % 2);
        disrupt(&mut stage, leader);
        assert_serves_and_finishes(&mut stage);
        let count = stage.count();
        stage.restart_all();
        stage.settle();
        assert_eq!(stage.count(), count, "case {seed}");
    }
}

#[test]
fn a_service_that_writes_at_once_does_not_make_an_election_wait_for_the_other() {
    for (seed, disrupt) in (1..).zip(&DISRUPTIONS[..3]) {
        let mut stage = stage(seed, |it| it.cluster.context.service_count = 2);
        stage.start_with_second_services(ALL, |_| Quick);
        let leader = stage.settle();
        stage.call(3);
        begin(&mut stage, Way::Background, &ALL);
        disrupt(&mut stage, leader);
        assert_serves_and_finishes(&mut stage);
    }
}

#[test]
fn a_member_that_catches_up_passes_a_background_snapshot() {
    for is_wiped in [false, true] {
        let (mut stage, leader) = stage(1, |_| {}).started();
        let member = (leader + 1) % 3;
        stage.kill(member);
        if is_wiped {
            stage.wipe(member);
        }
        stage.call(3);
        begin(&mut stage, Way::Background, &[leader]);
        stage.start(member);
        assert_serves_and_finishes(&mut stage);
    }
}

#[test]
fn a_replay_with_many_snapshots_waits_for_none_and_keeps_the_last() {
    let (mut stage, leader) = stage(1, |_| {}).started();
    // There are more of them than a service may have acks queued.
    for _ in 0..70 {
        begin(&mut stage, Way::Failing, &ALL);
    }
    let last = stage.committed(leader);
    hold(Way::Background);
    stage.restart_all();
    assert_serves_and_finishes(&mut stage);
    assert_eq!(stage.snapshots(leader), [last]);
}

#[test]
fn a_replay_waits_for_a_snapshot_that_is_written_at_once() {
    let (mut stage, _) = stage(1, |_| {}).started();
    begin(&mut stage, Way::Failing, &ALL);
    hold(Way::AtOnce);
    stage.restart_all();
    stage.until("a replay reaches it", |_| BEGUN.get() != [0; 3]);
    stage.pass(100 * MS);
    assert_eq!(stage.leader(), None);
    finish(&mut stage);
    stage.settle();
}

#[test]
fn a_snapshot_that_an_election_has_abandoned_is_taken_again_whatever_began_it() {
    let triggers: [fn(&mut NodeSettings); 3] = [
        |_| {},
        |it| it.cluster.context.snapshot_interval = Nanos(6_000_000_000),
        |it| it.cluster.context.snapshot_log_length = Bytes(64 << 10),
    ];
    // The member is the leader or the one after it.
    for (trigger, member) in [(0, 0), (0, 1), (1, 0), (2, 1)] {
        let (mut stage, leader) = stage(1, triggers[trigger]).started();
        stage.call(15);
        hold(Way::AtOnce);
        match trigger {
            0 => _ = stage.request_snapshot().unwrap(),
            1 => {}
            _ => stage.calls.left.set(1),
        }
        await_begin(&mut stage, &ALL);
        isolate(&mut stage, (leader + member) % 3);
        let released_ns = stage.now_ns();
        finish(&mut stage);
        assert!(stage.now_ns() - released_ns < 3 * SECOND_NS, "{trigger}");
    }
}

#[test]
fn a_snapshot_that_always_times_out_is_taken_again_at_growing_intervals() {
    let set = |it: &mut NodeSettings| it.cluster.context.snapshot_timeout = Nanos(1_000_000_000);
    let (mut stage, leader) = stage(1, set).started();
    begin(&mut stage, Way::Background, &ALL);
    // The attempts begin after 0, 1, 4 and 9 seconds.
    stage.pass(7 * SECOND_NS);
    assert_eq!(BEGUN.get(), [3; 3]);
    assert_eq!(causes(&stage, leader), ["snapshot_failed"]);
    finish(&mut stage);
    stage.until("the problem ends", |it| causes(it, leader).is_empty());
}

#[test]
fn a_snapshot_that_a_service_fails_is_not_taken_again() {
    let (mut stage, leader) = stage(1, |_| {}).started();
    begin(&mut stage, Way::Failing, &ALL);
    stage.transfer_to((leader + 1) % 3);
    stage.pass(3 * SECOND_NS);
    assert_eq!(BEGUN.get(), [1; 3]);
}
