//! Tests that kill a simulated backup at arbitrary points. A member must always be able to start
//! from its files, with all the data that the backup had reported (09 §18).

use std::path::Path;

use taranis_runtime::{
    config::{Bytes, Nanos},
    cycle::Rng,
    mem::counters::CountersReader,
    sim::{HostId, Simulation},
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::type_id,
};

use crate::{
    consensus::codecs::log::NewLeadershipTermEvent,
    node::{Members, NodeSettings, ThreadingMode},
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
    testkit::sim::{
        cluster::SimCluster,
        configs::{self, AERON_DIR, DATA_DIR, machine_of},
        machine::add_backup,
        observer::Observer,
        scenes::slow_names::SECOND_NS,
    },
};

const MEMBERS: usize = 3;
/// The machine indexes of the backup and of the member that is restored from it.
pub(crate) const BACKUP: usize = 3;
const RESTORED: usize = 4;
const KILLS: u64 = 4;
const LOOK_NS: u64 = 5_000_000;
/// The interval between two timers.
const TICK_MS: i64 = 2;
const BACKING_UP: i64 = 5;

/// A service that counts its timers, each of which schedules the next. It fails if the log has a
/// gap.
#[derive(Default)]
struct Ticking {
    count: i64,
}

impl Ticking {
    fn schedule_next(&self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        let deadline = cluster.time() + TICK_MS;
        while let Err(refused) = cluster.schedule_timer(self.count + 1, deadline) {
            if !refused.is_retryable() {
                return Err(refused.into());
            }
            cluster.idle()?;
        }
        Ok(())
    }
}

impl ClusteredService for Ticking {
    fn on_session_message(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        _timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        self.schedule_next(cluster)
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        correlation_id: i64,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        if correlation_id > self.count + 1 {
            return Err(format!("timer {correlation_id} follows {}", self.count).into());
        }
        self.count = self.count.max(correlation_id);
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
    ) -> Result<(), ServiceError> {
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
    let data = Path::new(DATA_DIR);
    settings.archive.storage.dir = data.join("archive");
    settings.archive.storage.segment_file_length = Bytes(64 << 10);
    settings.cluster.context.dir = data.join("cluster");
    settings.cluster.context.members = Some(members.clone());
    settings.backup.endpoint = format!("10.0.0.{}:0", machine_of(BACKUP));
    settings.backup.interval = Nanos(300_000_000);
    settings.backup.cool_down_interval = Nanos(3_000_000_000);
    settings.backup.snapshots_kept = 2;
    settings.fill_for_backup();
    settings
}

/// Returns the backup's live log position, if it is currently in the `BACKING_UP` state.
pub(crate) fn backed_up(simulation: &Simulation, host: HostId) -> Option<i64> {
    let names = simulation.names(host);
    let Ok(CncProbe::Found(cnc)) = probe_cnc(&names, &Path::new(AERON_DIR).join(CNC_FILE)) else {
        return None;
    };
    let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
    let counters = CountersReader::open(values.clone(), metadata.clone()).ok()?;
    let of = |type_id| {
        let mut all = counters.iter();
        Some(all.find(|one| one.type_id() == type_id)?.value())
    };
    (of(type_id::BACKUP_STATE)? == BACKING_UP)
        .then(|| of(type_id::BACKUP_LIVE_LOG_POSITION))
        .flatten()
}

struct World {
    cluster: SimCluster,
    members: Members,
}

impl World {
    fn start(seed: u64) -> Self {
        let mut world = Self {
            cluster: SimCluster::new(configs::world(seed), RESTORED + 1),
            members: configs::members(MEMBERS),
        };
        for member in 0..MEMBERS {
            let settings = configs::node(&world.members, member, ThreadingMode::OneCore);
            world.start_member(member, keeping_little(settings));
        }
        world.until("the members have settled", |observer| {
            observer.leader().is_some()
        });
        // Run the restored member once, so that its directories exist.
        world.start_alone();
        world.kill_alone();
        world
    }

    fn start_member(&mut self, at: usize, settings: NodeSettings) {
        self.cluster.start(at, &settings, Ticking::default());
    }

    fn start_backup(&mut self) {
        let settings = backup_settings(&self.members);
        let machine = &mut self.cluster.machines[BACKUP];
        let started = machine.start(&mut self.cluster.simulation, &settings, |builder| {
            add_backup(builder, &settings)
        });
        started.unwrap();
    }

    fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Observer) -> bool) {
        let until_ns = self.cluster.now_ns() + 60 * SECOND_NS;
        let mut faults = Vec::new();
        while !holds(&mut self.cluster.observer) {
            self.cluster.run_for(SECOND_NS / 10);
            faults.extend(self.cluster.simulation.take_faults());
            assert!(self.cluster.now_ns() < until_ns, "{what}: {faults:?}");
        }
    }

    fn whole(&self) -> Option<i64> {
        backed_up(&self.cluster.simulation, self.cluster.host(BACKUP))
    }

    /// Kills the backup after `after_ns` plus `steps` simulation steps. Returns the highest
    /// position that it reported as backed up.
    fn kill_backup(&mut self, after_ns: u64, steps: u64) -> i64 {
        let (until_ns, mut whole) = (self.cluster.now_ns() + after_ns, -1);
        let mut is_killed = false;
        while self.cluster.is_alive(BACKUP) {
            whole = whole.max(self.whole().unwrap_or(-1));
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
        self.until("who is started from the backup leads", |observer| {
            observer
                .shown(RESTORED)
                .is_some_and(|shown| shown.is_leader())
        });
        self.cluster.run_for(SECOND_NS / 10);
        let shown = self.cluster.observer.shown(RESTORED).unwrap();
        assert!(
            self.cluster.is_alive(RESTORED),
            "{:?}",
            self.cluster.simulation.take_faults()
        );
        self.kill_alone();
        shown.commit_position
    }

    /// Starts the restored member as a single-member cluster.
    fn start_alone(&mut self) {
        let alone = configs::members(RESTORED + 1).get(4).cloned();
        let alone = Members::new(alone.into_iter().collect()).unwrap();
        let settings = configs::node(&alone, RESTORED, ThreadingMode::OneCore);
        self.start_member(RESTORED, keeping_little(settings));
    }

    fn kill_alone(&mut self) {
        self.cluster.machines[RESTORED].kill_after(&mut self.cluster.simulation, 0);
        self.cluster.run_for(LOOK_NS);
        self.cluster.observer.on_kill(RESTORED);
    }
}

#[test]
fn a_member_can_be_restored_from_a_backup_that_was_killed_at_any_time() {
    for seed in 1..=2 {
        let mut world = World::start(seed);
        let mut rng = Rng::with_seed(seed);
        let mut most = -1;
        for kill in 0..KILLS {
            world.start_backup();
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
