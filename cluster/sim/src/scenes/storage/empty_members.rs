//! When a member without data starts from the newest snapshot, and when it replays the log
//! (09 §19.4 S 6).

use std::cell::Cell;

use super::*;
use taranis_cluster::module::activation_toggle;
use taranis_cluster::node::simulated::internals::remove_supervisor;

const LOADS: &str = "starts from a snapshot";

thread_local! {
    /// The lowest version of the build that members start with.
    static LOWEST: Cell<u16> = const { Cell::new(1) };
}

struct Versioned(Counting, u16);

impl ClusteredService for Versioned {
    forward_messages!();

    fn versions(&self) -> RangeInclusive<u16> {
        self.1..=2
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.0.on_take_snapshot(cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        self.0.on_load_snapshot(cluster, snapshot)
    }
}

/// A cluster whose log is never purged.
#[derive(Clone, Copy, Debug)]
struct Case {
    set: fn(&mut NodeSettings),
    is_supervised: bool,
    has_snapshot: bool,
    /// The version with which the log begins, and the lowest one of the empty member's build.
    versions: (u16, u16),
}

const RETAINING: Case = Case {
    set: |_| {},
    is_supervised: true,
    has_snapshot: true,
    versions: (1, 1),
};

const KEEPING_ALL: Case = Case {
    set: |it| it.cluster.context.snapshots_kept = 0,
    ..RETAINING
};

impl Case {
    /// Returns the cluster in version 2, and its leader.
    fn start(self) -> (Stage, usize) {
        LOWEST.set(self.versions.0);
        let mut stage = Stage::with_service(|it| Box::new(Versioned(it, LOWEST.get())));
        stage.set = self.set;
        if !self.is_supervised {
            stage.prepare = remove_supervisor;
        }
        let leader = stage.start_all();
        stage.call(3);
        command(&stage, leader, activation_toggle(2));
        stage.await_counter(leader, type_id::CLUSTER_CONTROL_TOGGLE, NEUTRAL);
        if self.has_snapshot {
            stage.snapshot(&ALL);
        }
        stage.call(3);
        LOWEST.set(self.versions.1);
        (stage, leader)
    }

    /// Replaces a follower's disk, and returns whether it has then loaded a snapshot.
    fn loads(self) -> bool {
        let (mut stage, leader) = self.start();
        let (member, messages) = ((leader + 1) % 3, Messages::capture());
        stage.replace_disk(member);
        stage.settle();
        assert_eq!(stage.count_of(member), 6, "{self:?}");
        assert_eq!(errors_of(&stage, member), 0, "{self:?}");
        stage.until("no copy is left over", |it| it.leaks(member).is_empty());
        messages.count(Some(member), LOADS) > 0
    }
}

#[test]
fn an_empty_member_loads_the_snapshot_if_retention_is_on_and_it_can_restart() {
    for (case, retains) in [(RETAINING, true), (KEEPING_ALL, false)] {
        for (is_supervised, has_snapshot) in [(true, true), (true, false), (false, true)] {
            let case = Case {
                is_supervised,
                has_snapshot,
                ..case
            };
            let expected = retains && is_supervised && has_snapshot;
            assert_eq!(case.loads(), expected, "{case:?}");
        }
    }
}

#[test]
fn an_empty_member_loads_the_snapshot_if_its_build_lacks_the_logs_first_version() {
    for first in [1, 2] {
        for (case, is_supervised) in [(KEEPING_ALL, true), (RETAINING, false)] {
            let case = Case {
                is_supervised,
                versions: (first, 2),
                ..case
            };
            assert_eq!(case.loads(), first == 1, "{case:?}");
        }
    }
}

#[test]
fn an_empty_member_that_cannot_replay_the_log_has_a_first_snapshot_taken() {
    let case = Case {
        has_snapshot: false,
        versions: (1, 2),
        ..KEEPING_ALL
    };
    assert!(case.loads());
}

/// A Java member's service may write snapshots in another format.
#[test]
fn an_empty_member_of_a_mixed_cluster_replays_the_log() {
    let set = |it: &mut NodeSettings| it.cluster.context.rules = Rules::Mixed;
    assert!(!Case { set, ..RETAINING }.loads());
}

#[test]
fn an_empty_majority_starts_from_the_snapshot_of_the_last_member() {
    let (mut stage, leader) = RETAINING.start();
    let messages = Messages::capture();
    for member in [1, 2].map(|it| (leader + it) % 3) {
        stage.replace_disk(member);
    }
    stage.settle();
    assert_eq!((stage.count(), messages.count(None, LOADS)), (6, 2));
}

#[test]
fn an_empty_member_joins_although_every_copy_of_the_snapshot_is_damaged() {
    let (mut stage, leader) = RETAINING.start();
    stage.pass(SECOND_NS / 2);
    for member in ALL {
        let mut entries = stage.entries(member).into_iter();
        let part = entries.find(|it| it.is_valid_snapshot() && it.service_id == 0);
        let path = data(format!("archive/{}-0.rec", part.unwrap().recording_id));
        stage.damage(member, &path, 40, FileDamage::Bytes(b"?"));
    }
    stage.replace_disk((leader + 1) % 3);
    stage.settle();
    assert_eq!(stage.count(), 6);
}

#[test]
fn a_new_learner_starts_from_the_snapshot() {
    let mut stage = RosterStage::founded(1, &ALL);
    stage.call(3);
    stage.begin_snapshot();
    stage.pass(SECOND_NS / 5);
    stage.call(3);
    let messages = Messages::capture();
    stage.start(3);
    stage.change(&[Change::AddLearner(member(3))]).unwrap();
    stage.settle(&ALL, &[3]);
    assert_eq!((stage.count(3), messages.count(Some(3), LOADS)), (6, 1));
}
