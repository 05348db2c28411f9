//! Tests of builds that replay the log differently, and of service versions (09 §19.4 Y).

use super::*;
use crate::machine::Operated as _;
use taranis_cluster::{
    module::{
        activation_toggle,
        monitoring::{
            counters::{DIFFERENCES, SERVICE_VERSION},
            problem::{Area, Cause, Problem},
        },
    },
    storage::checkpoints,
};

const PACE_MS: i64 = 20;

/// A build of a service that counts timers. It fires `ticks` of them, and is idle afterwards.
#[derive(Clone)]
struct Build {
    ticks: u64,
    /// What each timer adds to the state, in addition to the version.
    step: u64,
    /// The delay of its timers, which is its only output.
    pace_ms: i64,
    /// Its state has a digest from this number of timers on.
    digest_from: u64,
    digest_version: u16,
    versions: RangeInclusive<u16>,
    fired: u64,
    total: u64,
}

const OLD: Build = Build {
    ticks: 10,
    step: 0,
    pace_ms: PACE_MS,
    digest_from: 0,
    digest_version: 0,
    versions: 1..=1,
    fired: 0,
    total: 0,
};
const BUSY: Build = Build {
    ticks: 1_000,
    ..OLD
};
const WRONG: Build = Build { step: 1, ..OLD };

const fn paced(pace_ms: i64) -> Build {
    Build { pace_ms, ..OLD }
}

impl ClusteredService for Build {
    ignore_messages!();

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Handled {
        if self.fired == 0 {
            cluster.schedule_timer(1, cluster.time() + self.pace_ms)?;
        }
        Ok(())
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, _: i64, time: i64) -> Handled {
        self.fired += 1;
        self.total += self.step + u64::from(cluster.version());
        if self.fired < self.ticks {
            cluster.schedule_timer(1, time + self.pace_ms)?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let piece = [self.fired, self.total].map(u64::to_le_bytes).concat();
        Ok(Snapshot::InPieces(Box::new(iter::once(piece))))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        let words = snapshot.read(cluster)?.unwrap().as_chunks().0;
        [self.fired, self.total] = [words[0], words[1]].map(u64::from_le_bytes);
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        (self.fired >= self.digest_from).then_some(self.total << self.digest_version)
    }

    fn digest_version(&self) -> u16 {
        self.digest_version
    }

    fn versions(&self) -> RangeInclusive<u16> {
        self.versions.clone()
    }
}

struct Scene {
    cluster: SimCluster,
    size: usize,
    set: fn(&mut NodeSettings),
    faults: String,
}

extends!(Scene, cluster: SimCluster);

impl Scene {
    /// Starts all members, and lets them run for a second after their election.
    fn start(size: usize, build: &Build, set: fn(&mut NodeSettings)) -> Self {
        let mut scene = Self {
            cluster: SimCluster::new(configs::world(1), size),
            size,
            set,
            faults: String::new(),
        };
        (0..size).for_each(|member| scene.restart(member, build));
        (0..size).for_each(|member| scene.await_problem(member, None));
        scene.cluster.run_for(SECOND_NS);
        scene
    }

    fn restart(&mut self, member: usize, build: &Build) {
        self.cluster.kill(member, 0);
        let members = configs::members(self.size);
        let mut settings = configs::node(&members, member, ThreadingMode::OneCore);
        (self.set)(&mut settings);
        self.cluster.start(member, &settings, build.clone());
    }

    /// Stops a member, and does what `taranis cluster accept-history` does.
    fn accept(&mut self, member: usize) {
        self.cluster.kill(member, 0);
        let path = data("cluster").join(checkpoints::FILE_NAME);
        self.write_file(member, &path, &checkpoints::accepting());
    }

    #[track_caller]
    fn until(&mut self, what: &str, is_so: impl Fn(&mut Self) -> bool) {
        let deadline_ns = self.now_ns() + 30 * SECOND_NS;
        loop {
            let faults = self.cluster.take_faults();
            self.faults.extend(faults.into_iter().map(|(_, text)| text));
            if is_so(self) {
                return;
            }
            assert!(self.now_ns() < deadline_ns, "{what}: {}", self.faults);
            self.cluster.run_for(SECOND_NS / 1_000);
        }
    }

    fn problem(&self, member: usize) -> Option<Cause> {
        let value = self.observer.counter(member, Area::History.type_id());
        Problem::of(value?)?.cause()
    }

    /// Waits until a member has ended its election and its check, and asserts the result.
    #[track_caller]
    fn await_problem(&mut self, member: usize, expected: Option<Cause>) {
        self.until("the replay is checked", |it| {
            let is_settled = it.is_settled(member);
            match it.problem(member) {
                Some(Cause::ReplayUnchecked) => false,
                problem => is_settled || problem == Some(Cause::HistoryDiffers),
            }
        });
        assert_eq!(self.problem(member), expected);
    }

    /// Restarts a member with a build, and asserts the result of its check.
    #[track_caller]
    fn replay(&mut self, member: usize, build: &Build, expected: Option<Cause>) {
        self.restart(member, build);
        self.await_problem(member, expected);
    }

    /// Returns the leader, followed by the two followers.
    fn roles(&mut self) -> [usize; 3] {
        self.until("a leader", |it| it.leader().is_some());
        let leader = self.cluster.leader().unwrap();
        [0, 1, 2].map(|step| (leader + step) % self.size)
    }

    #[track_caller]
    fn assert_no_leader(&mut self) {
        let until_ns = self.now_ns() + 8 * SECOND_NS;
        self.until("time passes", |it| {
            assert_eq!(it.leader(), None);
            it.now_ns() > until_ns
        });
    }

    fn snapshot(&mut self) {
        let count = |it: &mut Self| it.shown(0).map(|it| it.snapshots);
        let before = count(self);
        self.until("a snapshot is requested", |it| {
            it.request_snapshot().is_some()
        });
        self.until("it is taken", |it| count(it) > before);
        self.cluster.run_for(SECOND_NS / 2);
    }

    fn await_version(&mut self, member: usize, version: i64) {
        self.until("the version is active", |it| {
            it.observer.counter(member, SERVICE_VERSION) == Some(version)
        });
    }

    #[track_caller]
    fn await_end(&mut self, member: usize, text: &str) {
        self.faults.clear();
        self.until("the member stops", |it| !it.is_alive(member));
        assert!(self.faults.contains(text), "{}", self.faults);
    }
}

#[test]
fn a_majority_with_a_wrong_build_neither_outvotes_the_history_nor_leads() {
    let (old, wrong) = [OLD, WRONG].map(|it| Build { ticks: 1_000, ..it }).into();
    let mut scene = Scene::start(3, &old, |_| {});
    let [leader, first, second] = scene.roles();
    for member in [first, second] {
        scene.replay(member, &wrong, Some(Cause::HistoryDiffers));
    }
    let commit = |it: &mut Scene| it.committed(leader);
    scene.cluster.run_for(5 * SECOND_NS);
    let before = commit(&mut scene);
    scene.until("the log goes on", |it| commit(it) > before);
    assert_eq!(scene.observer.counter(leader, DIFFERENCES), Some(0));

    scene.cluster.kill(leader, 0);
    scene.assert_no_leader();
    // The wrong build has added nothing to the record.
    scene.replay(first, &old, None);
    assert_eq!(scene.roles()[0], first);
}

#[test]
fn a_new_disk_is_compared_with_the_leader_and_keeps_no_wrong_snapshot() {
    let mut scene = Scene::start(3, &OLD, |_| {});
    scene.snapshot();
    let [_, member, _] = scene.roles();
    scene.cluster.kill(member, 0);
    scene.cluster.wipe(member);
    scene.replay(member, &WRONG, Some(Cause::HistoryDiffers));
    scene.until("another snapshot", |it| it.request_snapshot().is_some());
    scene.cluster.run_for(SECOND_NS);
    scene.replay(member, &OLD, None);
}

#[test]
fn a_cluster_with_only_wrong_builds_has_no_leader_until_an_operator_accepts_them() {
    for size in [1, 3] {
        let mut scene = Scene::start(size, &OLD, |_| {});
        (0..size).for_each(|member| scene.cluster.kill(member, 0));
        (0..size).for_each(|member| scene.restart(member, &WRONG));
        scene.assert_no_leader();
        for member in 0..size {
            assert_eq!(scene.problem(member), Some(Cause::HistoryDiffers));
            scene.accept(member);
        }
        (0..size).for_each(|member| scene.restart(member, &WRONG));
        (0..size).for_each(|member| scene.await_problem(member, None));
        // The accepted replay is the history now.
        scene.cluster.run_for(SECOND_NS);
        scene.replay(0, &OLD, Some(Cause::HistoryDiffers));
    }
}

#[test]
fn an_acceptance_excuses_other_output_than_the_leaders_but_no_other_state() {
    let slower = paced(2 * PACE_MS);
    for (build, expected) in [(slower, None), (WRONG, Some(Cause::HistoryDiffers))] {
        let mut scene = Scene::start(3, &OLD, |_| {});
        let [_, member, _] = scene.roles();
        scene.accept(member);
        scene.replay(member, &build, expected);
    }
}

/// The log is never idle here, and the builds differ only in its last events.
#[test]
fn a_stop_inside_an_interval_leaves_a_checkpoint_that_the_replay_meets() {
    let mut scene = Scene::start(3, &BUSY, |_| {});
    let [leader, member, _] = scene.roles();
    let host = scene.cluster.host(leader);
    let is_mid_interval = |it: &mut Scene| it.simulation.now_of(host).epoch_ms() % 1_000 / 10 == 50;
    scene.until("the middle of an interval", is_mid_interval);
    scene.cluster.machines[member].terminate();
    scene.until("the member stops", |it| !it.is_alive(member));
    let host = scene.host(member);
    let disk = scene.simulation.place("tool", host).disk();
    let file = checkpoints::CheckpointFile::open(&*disk, &data("cluster"));
    let last = *file.newest(0).unwrap();
    assert!((400..600).contains(&(last.timestamp % 1_000)), "{last:?}");

    // This build skips one timer request shortly before the stop, which only that checkpoint covers.
    let ticks = last.state.unwrap().cast_unsigned();
    scene.replay(member, &Build { ticks, ..OLD }, Some(Cause::ReplayDiffers));
    let shown = scene.observer.counter(member, Area::History.type_id());
    let expected = Cause::ReplayDiffers.with(last.position);
    assert_eq!(shown, Some(expected.value()));
}

#[test]
fn the_policy_decides_whether_a_difference_keeps_a_member_from_leading() {
    let other_output = paced(PACE_MS + 1);
    let always = |it: &mut NodeSettings| it.cluster.context.stop_diverged = StopDiverged::Always;
    let never = |it: &mut NodeSettings| it.cluster.context.stop_diverged = StopDiverged::Never;
    let cases: [(_, fn(&mut NodeSettings), _); 3] = [
        (&other_output, |_| {}, Cause::ReplayDiffers),
        (&other_output, always, Cause::HistoryDiffers),
        (&WRONG, never, Cause::ReplayDiffers),
    ];
    for (build, set, expected) in cases {
        let mut scene = Scene::start(1, &OLD, set);
        scene.replay(0, build, Some(expected));
        let may_lead = expected == Cause::ReplayDiffers;
        assert_eq!(scene.cluster.leader().is_some(), may_lead);
    }
}

const fn without_digest(build: Build) -> Build {
    Build {
        digest_from: u64::MAX,
        ..build
    }
}

#[test]
fn other_output_keeps_a_member_from_serving_unless_a_digest_shows_an_equal_state() {
    let slower = || paced(PACE_MS + 1);
    let renumbered = Build {
        digest_version: 1,
        ..slower()
    };
    for (old, new) in [
        (without_digest(OLD), without_digest(slower())),
        (without_digest(OLD), slower()),
        (OLD, without_digest(slower())),
        (OLD, renumbered),
    ] {
        let mut scene = Scene::start(1, &old, |_| {});
        scene.replay(0, &new, Some(Cause::HistoryDiffers));
        scene.assert_no_leader();
        // The replay has added nothing to the history.
        scene.replay(0, &old, None);
        scene.accept(0);
        scene.replay(0, &new, None);
        scene.roles();
    }
}

#[test]
fn a_digest_after_the_other_output_shows_an_equal_state_too() {
    let old = Build {
        ticks: 200,
        digest_from: 190,
        ..OLD
    };
    let mut scene = Scene::start(1, &old, |_| {});
    scene.cluster.run_for(5 * SECOND_NS);
    let pace_ms = PACE_MS + 1;
    scene.replay(0, &Build { pace_ms, ..old }, Some(Cause::ReplayDiffers));
    assert!(scene.cluster.leader().is_some());
}

#[test]
fn a_new_disk_without_a_digest_does_not_serve_if_its_output_is_not_the_leaders() {
    let mut scene = Scene::start(3, &without_digest(OLD), |_| {});
    let [leader, member, _] = scene.roles();
    scene.cluster.kill(member, 0);
    scene.cluster.wipe(member);
    let slower = without_digest(paced(PACE_MS + 1));
    scene.replay(member, &slower, Some(Cause::HistoryDiffers));
    assert_eq!(scene.roles()[0], leader);
}

#[test]
fn a_new_digest_function_is_compared_neither_with_the_record_nor_with_old_members() {
    let mut scene = Scene::start(3, &BUSY, |_| {});
    let [leader, first, second] = scene.roles();
    let new = Build {
        digest_version: 1,
        ..BUSY
    };
    for member in [first, second] {
        scene.replay(member, &new, None);
    }
    scene.cluster.run_for(12 * SECOND_NS);
    for member in [leader, first, second] {
        assert_eq!(scene.observer.counter(member, DIFFERENCES), Some(0));
    }
}

fn supporting(versions: RangeInclusive<u16>) -> Build {
    Build {
        versions,
        ticks: 200,
        ..OLD
    }
}

/// Starts members that support versions 1 and 2, and activates version 2.
fn activated() -> Scene {
    let mut scene = Scene::start(3, &supporting(1..=2), |_| {});
    let activation = scene.cluster.observer.command(activation_toggle(2));
    assert!(activation.is_some());
    (0..3).for_each(|member| scene.await_version(member, 2));
    scene
}

#[test]
fn an_old_build_does_not_stand_for_election_after_an_activation() {
    let mut scene = activated();
    // The former leader's log is at least as long as any other, so it would win.
    let [leader, first, second] = scene.roles();
    scene.cluster.run_for(SECOND_NS / 10);
    for member in [first, second] {
        scene.restart(member, &supporting(1..=2));
    }
    scene.restart(leader, &supporting(1..=1));
    scene.await_end(leader, "service version 2 is in force, but this build");
    scene.await_problem(first, None);
    assert_eq!(scene.shown(first).map(|it| it.term), Some(1));
}

#[test]
fn a_build_without_the_active_version_stops_at_its_entry_and_at_a_later_snapshot() {
    let (old, new) = (supporting(1..=1), supporting(1..=2));
    let mut scene = activated();
    let [_, member, _] = scene.roles();
    // On a new disk, the member knows nothing of the activation.
    scene.cluster.kill(member, 0);
    scene.cluster.wipe(member);
    for _ in ["the entry", "the snapshot"] {
        scene.restart(member, &old);
        scene.await_end(member, "service version 2 is in force at log position");
        assert!(scene.faults.contains("supports only version 1"));
        scene.replay(member, &new, None);
        scene.await_version(member, 2);
        scene.snapshot();
    }
    // After a snapshot, the old logic is no longer needed.
    scene.replay(member, &supporting(2..=2), None);
}

#[test]
fn a_new_log_begins_with_the_lowest_supported_version() {
    let build = Build {
        versions: 3..=4,
        ..OLD
    };
    let mut scene = Scene::start(3, &build, |_| {});
    for member in 0..3 {
        scene.replay(member, &build, None);
        scene.await_version(member, 3);
    }
}

#[test]
fn a_validator_lets_the_major_application_version_rise() {
    fn tolerate(settings: &mut NodeSettings) {
        let is_near = |own: i32, other: i32| own.abs_diff(other) <= 1 << 16;
        *settings = settings.clone().with_app_version_validator(is_near);
    }
    let mut scene = Scene::start(3, &OLD, tolerate);
    scene.snapshot();
    scene.set = |it| it.cluster.context.app_version = 1 << 16;
    scene.restart(0, &OLD);
    scene.await_end(0, "incompatible");
    scene.set = |it| {
        tolerate(it);
        it.cluster.context.app_version = 1 << 16;
    };
    for member in [0, 1, 2] {
        scene.replay(member, &OLD, None);
    }
}
