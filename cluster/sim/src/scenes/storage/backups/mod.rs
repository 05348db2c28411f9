//! Tests that kill a simulated backup at arbitrary points. A member must always be able to start
//! from its files, with all the data that the backup had reported, and of one history (09 §18).

mod histories;
mod sources;
mod status;
mod unlisted_terms;

use super::{
    super::{health::sample, storage::terms::terms},
    *,
};
use taranis_cluster::{admin::local::Condition, storage::recording_log::layout};

const MEMBERS: usize = 3;
/// The machine index of the member that is restored from the backup.
const RESTORED: usize = 4;
const KILLS: u64 = 4;
const LOOK_NS: u64 = 5_000_000;
/// The interval between two timers.
const TICK_MS: i64 = 2;

fn health(stage: &Stage) -> Condition {
    let mut all = Condition::all_of(&sample(stage, BACKUP)).into_iter();
    all.find(|it| it.part == "backup").unwrap()
}

#[track_caller]
fn within_a_minute(stage: &mut Stage, holds: impl Fn(&Stage) -> bool) {
    let has_held = (0..600).any(|_| {
        stage.pass(100 * MS);
        holds(stage)
    });
    assert!(has_held, "{:?}", health(stage));
}

fn assert_catches_up(stage: &mut Stage, leader: usize) {
    let end = stage.committed(leader);
    within_a_minute(stage, |it| {
        it.backed_up() >= Some(end) && health(it).is_healthy
    });
}

/// Returns a cluster that purges nothing, and its leader.
fn keeping_all() -> (Stage, usize) {
    Stage::with_settings(|it| it.cluster.context.snapshots_kept = 0).started()
}

/// Runs the backup until it has all that is committed, and kills it.
fn back_up_all(stage: &mut Stage) {
    let leader = stage.settle();
    stage.start_backup();
    assert_catches_up(stage, leader);
    stage.kill(BACKUP);
}

/// Starts all members on copies of the stopped backup's files, and returns their service's count.
fn restore_all(stage: &mut Stage) -> i64 {
    stage.kill_each(ALL);
    ALL.into_iter().for_each(|at| stage.copy_disk(BACKUP, at));
    stage.start_all();
    stage.count()
}

fn log_recording(stage: &Stage) -> i64 {
    let mut entries = stage.entries(BACKUP).into_iter();
    entries.find(|it| it.is_valid_term()).unwrap().recording_id
}

/// A service that counts its timers, each of which schedules the next. It fails if the log has a
/// gap.
#[derive(Default)]
struct Ticking {
    count: i64,
}

impl Ticking {
    fn schedule_next(&self, cluster: &mut Cluster<'_>) -> Handled {
        cluster.schedule_timer(self.count + 1, cluster.time() + TICK_MS)?;
        Ok(())
    }
}

impl ClusteredService for Ticking {
    ignore_messages!();

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _event: &NewLeadershipTermEvent,
    ) -> Handled {
        self.schedule_next(cluster)
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, id: i64, _timestamp: i64) -> Handled {
        if id > self.count + 1 {
            return Err(format!("timer {id} follows {}", self.count).into());
        }
        self.count = self.count.max(id);
        self.schedule_next(cluster)
    }

    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let state = vec![self.count.to_le_bytes().to_vec()];
        Ok(Snapshot::InPieces(Box::new(state.into_iter())))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        while let Some(piece) = snapshot.read(cluster)? {
            self.count = i64::from_le_bytes(piece.try_into()?);
        }
        Ok(())
    }
}

/// Configures a member to take a snapshot every second and to retain little of its log.
fn keeping_little(mut settings: NodeSettings) -> NodeSettings {
    settings.archive.storage.segment_file_length = Bytes(64 << 10);
    let cluster = &mut settings.cluster.context;
    cluster.log_channel = "aeron:udp?term-length=64k".to_owned();
    cluster.snapshot_interval = Nanos(1_000_000_000);
    cluster.snapshots_kept = 2;
    cluster.purge_delay = Nanos(0);
    settings
}

pub(crate) fn backup_settings(members: &Members) -> NodeSettings {
    let mut settings = configs::driver();
    settings.archive.storage.dir = data("archive");
    settings.archive.storage.segment_file_length = Bytes(64 << 10);
    settings.cluster.context.dir = data("cluster");
    settings.cluster.context.members = Some(members.clone());
    settings.backup.endpoint = format!("10.0.0.{}:0", machine_of(BACKUP));
    settings.backup.interval = Nanos(300_000_000);
    settings.backup.cool_down_interval = Nanos(3_000_000_000);
    settings.backup.snapshots_kept = 2;
    settings.fill_for_backup();
    settings
}

struct World {
    cluster: SimCluster,
}

extends!(World, cluster: SimCluster);

impl World {
    fn start(seed: u64) -> Self {
        let cluster = SimCluster::new(configs::world(seed), RESTORED + 1);
        let (mut world, members) = (Self { cluster }, configs::members(MEMBERS));
        for member in 0..MEMBERS {
            world.start_member(member, &members);
        }
        world.watch(100 * MS, 60 * SECOND_NS, |it| it.leader().is_some());
        // Run the restored member once, so that its directories exist.
        world.start_alone();
        world.kill_alone();
        world
    }

    fn start_member(&mut self, at: usize, members: &Members) {
        let settings = keeping_little(configs::node(members, at, ThreadingMode::OneCore));
        self.cluster.start(at, &settings, Ticking::default());
    }

    fn start_backup(&mut self, members: usize) {
        let settings = backup_settings(&configs::members(members));
        let add = |builder: &mut _| add_backup(builder, &settings);
        self.cluster.start_unobserved(BACKUP, &settings, add);
    }

    /// Kills the backup after `after_ns` plus `steps` simulation steps. Returns the highest
    /// position that it reported as backed up.
    fn kill_backup(&mut self, after_ns: u64, steps: u64) -> i64 {
        let (until_ns, mut whole) = (self.cluster.now_ns() + after_ns, -1);
        let mut is_killed = false;
        while self.cluster.is_alive(BACKUP) {
            whole = whole.max(self.cluster.backed_up().unwrap_or(-1));
            if !is_killed && self.cluster.now_ns() >= until_ns {
                is_killed = true;
                self.cluster.machines[BACKUP].kill_after(&mut self.cluster.simulation, steps);
            }
            self.cluster.run_for(LOOK_NS);
        }
        whole
    }

    /// Starts a single-member cluster on another machine from a copy of the backup's files, and
    /// returns its commit position.
    fn restore(&mut self) -> i64 {
        self.cluster.copy_disk(BACKUP, RESTORED);
        self.start_alone();
        self.watch(100 * MS, 60 * SECOND_NS, |it| {
            it.shown(RESTORED).is_some_and(|shown| shown.is_leader())
        });
        self.cluster.run_for(SECOND_NS / 10);
        let shown = self.cluster.state(RESTORED);
        assert!(self.is_alive(RESTORED), "{:?}", self.take_faults());
        self.kill_alone();
        shown.commit_position
    }

    /// Starts the restored member as a single-member cluster.
    fn start_alone(&mut self) {
        let alone = configs::members(RESTORED + 1).get(4).cloned();
        let alone = Members::new(alone.into_iter().collect()).unwrap();
        self.start_member(RESTORED, &alone);
    }

    fn kill_alone(&mut self) {
        self.cluster.machines[RESTORED].kill_after(&mut self.cluster.simulation, 0);
        self.cluster.run_for(LOOK_NS);
        self.cluster.observer.on_kill(RESTORED);
    }
}

#[test]
#[ignore = "long"]
fn a_member_can_be_restored_from_a_backup_that_was_killed_at_any_time() {
    for seed in 1..=2 {
        let mut world = World::start(seed);
        let mut rng = Rng::with_seed(seed);
        let mut most = -1;
        for kill in 0..KILLS {
            world.start_backup(MEMBERS);
            let life_ns = rng.u64(0..2 * SECOND_NS);
            let whole = world.kill_backup(life_ns, rng.u64(0..5_000));
            most = most.max(whole);
            let restored = world.restore();
            assert!(
                restored >= most,
                "seed {seed}, kill {kill}: at {restored}, and the backup had {most}"
            );
            world.cluster.run_for(rng.u64(0..SECOND_NS));
        }
        assert!(most > 0, "seed {seed}: no backup was ever whole");
    }
}

/// The machine that holds an older copy of the only member's files.
const SAVED: usize = 1;

/// The steps of a cluster of one member that purges nothing, with its backup.
impl World {
    /// Starts the member, and runs until it has committed beyond `position`.
    fn lead_beyond(&mut self, position: i64) {
        let settings = configs::node(&configs::members(1), 0, ThreadingMode::OneCore);
        let mut settings = keeping_little(settings);
        settings.cluster.context.snapshots_kept = 0;
        self.cluster.start(0, &settings, Ticking::default());
        self.watch(LOOK_NS, 60 * SECOND_NS, |it| {
            let shown = it.shown(0).filter(|it| it.is_leader());
            shown.is_some_and(|it| it.commit_position > position)
        });
    }

    fn kill(&mut self, at: usize) {
        self.cluster.machines[at].kill_after(&mut self.cluster.simulation, 0);
        self.watch(LOOK_NS, SECOND_NS, |it| !it.is_alive(at));
        self.cluster.observer.on_kill(at);
    }

    /// Runs the backup until it has passed the member's commit position, and then kills both.
    /// Returns the position that it has reached, or `None` if it does not get there in ten seconds.
    fn back_up(&mut self) -> Option<i64> {
        self.start_backup(1);
        let end = self.committed(0);
        let reached = (0..10 * SECOND_NS / LOOK_NS).find_map(|_| {
            self.run_for(LOOK_NS);
            self.backed_up().filter(|it| *it > end)
        });
        self.kill(BACKUP);
        self.kill(0);
        reached
    }

    /// Returns the id of a machine's log recording, and the timestamps of its timer events by position.
    fn timers(&self, at: usize) -> (i64, BTreeMap<usize, Vec<u8>>) {
        let entries = self.entries(at);
        let term = entries.iter().rfind(|it| it.is_valid_term());
        let (id, mut timers) = (term.unwrap().recording_id, BTreeMap::new());
        for base in (0..1 << 20).step_by(64 << 10) {
            let segment = self.read_file(at, &data(format!("archive/{id}-{base}.rec")));
            let segment = segment.unwrap_or_default();
            for offset in (0..segment.len().saturating_sub(32)).step_by(32) {
                let frame = &segment[offset..offset + 64];
                if frame[..4] == [64, 0, 0, 0] && frame[TEMPLATE_AT] == 20 {
                    timers.insert(base + offset, frame[56..].to_vec());
                }
            }
        }
        (id, timers)
    }
}

/// Puts a cluster back on older volumes behind its backup's back. Returns whether the backup then
/// claims to catch up, and whether its log stays as it was.
fn back_up_restored_cluster(seed: u64, elections: u64) -> (bool, bool) {
    let cluster = SimCluster::new(configs::world(seed), BACKUP + 1);
    let mut world = World { cluster };
    let host = world.host(SAVED);
    for directory in ["archive", "cluster"].map(data) {
        world.simulation.create_directory(host, &directory).unwrap();
    }
    world.lead_beyond(40_000);
    let saved = world.back_up().unwrap();
    world.copy_disk(0, SAVED);
    let first = world.timers(BACKUP).0;

    world.copy_disk(SAVED, 0);
    world.lead_beyond(saved + 12_000 + 4_000 * seed.cast_signed());
    let lost = world.back_up().unwrap();
    assert_eq!(world.timers(BACKUP).0, first, "a sound copy is extended");

    world.copy_disk(SAVED, 0);
    world.lead_beyond(lost + 10_000);
    if elections == 2 {
        world.kill(0);
        world.lead_beyond(lost + 20_000);
    }
    let before = world.timers(BACKUP);
    assert!(!before.1.is_empty(), "seed {seed}");
    (world.back_up().is_some(), world.timers(BACKUP) == before)
}

/// The terms of the restored cluster fit the backup's in both cases. After one election, its last
/// term has the same id and base position. After two, that term begins beyond the backup's end. The
/// seed decides whether a frame of the new history begins at that end.
#[test]
fn a_backup_never_joins_the_log_of_a_restored_cluster_to_another_history() {
    let outcomes = [1, 2, 3, 4, 5, 6].map(|seed| back_up_restored_cluster(seed, 1 + seed % 2));
    assert_eq!(outcomes, [(false, true); 6]);
}
