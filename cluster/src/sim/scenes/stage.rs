//! The fixture for scenario tests (`Stage`): the simulated machines, and the operator's actions on
//! them.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    agent::Agent,
    config::{Bytes, Nanos},
    mem::counters::CountersReader,
    sim::{Settings, Simulation},
};
use taranis_transport::{
    client::Aeron,
    cnc::{CNC_FILE, CncProbe, probe_cnc},
};

use super::actors::{Caller, Calls, Counting, Shared, Streamer};
use crate::{
    client::{ClusterContext, Connect},
    node::{Members, NodeBuilder, NodeSettings, ThreadingMode},
    recording_log::layout::{self, Entry},
    service::ClusteredService,
    sim::{
        configs::{self, AERON_DIR, CLIENT, DATA_DIR, machine_of},
        machine::{Machine, add_backup, add_member},
        observer::Observer,
        slow_names::{SECOND_NS, TYPES},
    },
};

pub(super) const ALL: [usize; 3] = [0, 1, 2];
/// The index of the backup's machine, which follows the members' machines.
pub(super) const BACKUP: usize = 3;
const LOOK_NS: u64 = 2_000_000;

pub(super) struct Stage {
    pub(super) simulation: Simulation,
    pub(super) machines: Vec<Machine>,
    pub(super) observer: Observer,
    pub(super) members: Members,
    pub(super) mode: ThreadingMode,
    pub(super) log_channel: &'static str,
    /// The number of pieces in a service's snapshot.
    pub(super) pieces: usize,
    /// Customizes each node's builder before any component is added.
    pub(super) prepare: fn(&mut NodeBuilder),
    /// Customizes each node's settings.
    pub(super) set: fn(&mut NodeSettings),
    /// Makes the service of each member that starts from now on.
    pub(super) service: fn(Counting) -> Box<dyn ClusteredService>,
    pub(super) calls: Calls,
    /// Customizes the settings of the client's driver.
    pub(super) set_client: fn(&mut NodeSettings),
    pub(super) client: Machine,
    counts: [Shared; 3],
}

impl Stage {
    /// Creates a fixture without packet loss or slow disks. No process is started yet.
    pub(super) fn new(seed: u64) -> Self {
        Self::losing(seed, 0)
    }

    /// Like `new`, but `loss_ppm` of every million datagrams are lost.
    pub(super) fn losing(seed: u64, loss_ppm: u32) -> Self {
        let mut world = configs::world(seed);
        world.link.loss_ppm = loss_ppm;
        world.disk.slow_ppm = 0;
        Self::in_world(world)
    }

    /// Creates a fixture with these simulator settings. No process is started yet.
    pub(super) fn in_world(world: Settings) -> Self {
        let mut simulation = Simulation::new(world);
        let machine = |at| Machine::node(&mut simulation, at);
        Self {
            machines: (0..=BACKUP).map(machine).collect(),
            client: Machine::new(&mut simulation, "client", CLIENT),
            simulation,
            observer: Observer::new(ALL.len(), TYPES),
            members: configs::members(ALL.len()),
            mode: ThreadingMode::OneCore,
            // With term buffers this short, a follower loses the stream unless flow control waits
            // for it.
            log_channel: "aeron:udp?term-length=64k|fc=min,t:100ms",
            pieces: 1,
            prepare: |_| {},
            set: |_| {},
            set_client: |_| {},
            service: |counting| Box::new(counting),
            calls: Calls::default(),
            counts: Default::default(),
        }
    }

    /// Returns a machine's settings: small segments, two retained snapshots and short timeouts.
    pub(super) fn settings(&self, at: usize) -> NodeSettings {
        let mut settings = configs::node(&self.members, at, self.mode);
        settings.archive.storage.segment_file_length = Bytes(64 << 10);
        let cluster = &mut settings.cluster.context;
        cluster.log_channel = self.log_channel.to_owned();
        cluster.leader_heartbeat_timeout = Nanos(300_000_000);
        cluster.leader_heartbeat_interval = Nanos(50_000_000);
        cluster.election_timeout = Nanos(100_000_000);
        cluster.election_status_interval = Nanos(20_000_000);
        cluster.snapshots_kept = 2;
        cluster.purge_delay = Nanos(0);
        cluster.purge_patience = Nanos(0);
        (self.set)(&mut settings);
        settings
    }

    pub(super) fn start(&mut self, member: usize) {
        let settings = self.settings(member);
        self.counts[member].set(0);
        let service = Counting {
            count: self.counts[member].clone(),
            member: machine_of(member),
            pieces: self.pieces,
        };
        let machine = &mut self.machines[member];
        let observed = (&mut self.observer, member);
        machine.start_member(&mut self.simulation, observed, &settings, |parts| {
            (self.prepare)(parts);
            add_member(parts, &settings, (self.service)(service))
        });
    }

    /// Starts all members, and returns the leader.
    pub(super) fn start_all(&mut self) -> usize {
        ALL.into_iter().for_each(|member| self.start(member));
        self.settle()
    }

    pub(super) fn start_backup(&mut self) {
        let mut settings = self.settings(BACKUP);
        settings.backup.endpoint = format!("10.0.0.{}:0", machine_of(BACKUP));
        settings.backup.progress_timeout = Nanos(500_000_000);
        settings.backup.cool_down_interval = Nanos(100_000_000);
        settings.fill_for_backup();
        let started = self.machines[BACKUP].start(&mut self.simulation, &settings, |parts| {
            (self.prepare)(parts);
            add_backup(parts, &settings)
        });
        started.unwrap();
    }

    pub(super) fn kill(&mut self, member: usize) {
        self.machines[member].kill_after(&mut self.simulation, 0);
        self.until("it is dead", |stage| !stage.is_alive(member));
        self.observer.on_kill(member);
    }

    /// Shuts a member down gracefully, as SIGTERM does.
    pub(super) fn terminate(&mut self, member: usize) {
        self.until("it has handed over", |stage| {
            let machine = &stage.machines[member];
            let now = stage.simulation.now_of(machine.host);
            machine.departure.request(now.mono_ns)
        });
        self.machines[member].terminate();
        self.until("it has ended", |stage| !stage.is_alive(member));
        self.observer.on_kill(member);
    }

    pub(super) fn wipe(&mut self, member: usize) {
        self.machines[member].wipe(&mut self.simulation);
    }

    pub(super) fn replace_disk(&mut self, member: usize) {
        self.kill(member);
        self.wipe(member);
        self.start(member);
    }

    pub(super) fn is_alive(&self, member: usize) -> bool {
        self.machines[member].is_alive(&self.simulation)
    }

    /// Runs the simulation until `holds` is true, restarting any member that exits for a restart.
    /// Panics after eight seconds of virtual time.
    #[track_caller]
    pub(super) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        let until_ns = self.simulation.now_ns() + 8 * SECOND_NS;
        while !holds(self) {
            self.simulation.run_for(LOOK_NS);
            for member in ALL {
                if !self.is_alive(member) && self.machines[member].needs_restart() {
                    self.start(member);
                }
            }
            let is_late = self.simulation.now_ns() > until_ns;
            assert!(!is_late, "{what}: {:?}", self.simulation.take_faults());
        }
    }

    /// Waits until all members have the same term and commit position, asserts that their services'
    /// counts are equal, and returns the leader.
    #[track_caller]
    pub(super) fn settle(&mut self) -> usize {
        self.until("all have settled", |stage| {
            let places = ALL.map(|member| {
                let shown = stage.observer.shown(member).filter(|it| it.is_settled());
                shown.map(|it| (it.commit_position, it.term))
            });
            places[0] > Some((1, 0)) && places == [places[0]; 3]
        });
        self.simulation.run_for(10 * LOOK_NS);
        let counts = self.counts.each_ref().map(Shared::get);
        assert_eq!(counts, [self.count(); 3], "services differ");
        self.observer.leader().unwrap()
    }

    /// The counters of a member's driver.
    pub(super) fn counters(&self, member: usize) -> CountersReader {
        let names = self.simulation.names(self.machines[member].host);
        let Ok(CncProbe::Found(cnc)) = probe_cnc(&names, &Path::new(AERON_DIR).join(CNC_FILE))
        else {
            panic!("member {member} has no CnC file");
        };
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        CountersReader::open(values.clone(), metadata.clone()).unwrap()
    }

    /// The value of a member's first counter of this type, if the member runs and has one.
    pub(super) fn counter(&self, member: usize, type_id: i32) -> Option<i64> {
        let counters = self.is_alive(member).then(|| self.counters(member))?;
        let found = counters.iter().find(|it| it.type_id() == type_id);
        found.map(|counter| counter.value())
    }

    pub(super) fn count(&self) -> i64 {
        self.counts[0].get()
    }

    pub(super) fn count_of(&self, member: usize) -> i64 {
        self.counts[member].get()
    }

    pub(super) fn start_client<A: Agent + 'static>(
        &mut self,
        context: ClusterContext,
        make: impl FnOnce(Aeron, Connect) -> A,
    ) {
        let now = self.simulation.now_of(self.client.host);
        let connect = Connect::new(context, now).unwrap();
        let mut settings = configs::driver();
        (self.set_client)(&mut settings);
        let started = self.client.start(&mut self.simulation, &settings, |parts| {
            parts.add_driver(&settings)?;
            let (aeron, conductor) = parts.connect(&settings, "caller")?;
            parts.add("client", Box::new(conductor));
            parts.add("bidder", Box::new(make(aeron, connect)));
            Ok(())
        });
        started.unwrap();
    }

    /// Sends messages one at a time until `count` of them are answered.
    #[track_caller]
    pub(super) fn call(&mut self, count: i64) {
        if self.client.process.is_none() {
            let (context, calls) = (configs::client(&self.members), self.calls.clone());
            self.start_client(context, |aeron, connect| Caller::new(aeron, connect, calls));
        }
        self.calls.left.set(count);
        self.until("all is answered", |stage| stage.calls.left.get() == 0);
    }

    /// Starts a client that does not wait for answers. Add to the returned number to make it send
    /// that many more messages.
    pub(super) fn start_streamer(&mut self) -> Shared {
        let (context, unsent) = (configs::client(&self.members), Shared::default());
        self.start_client(context, |aeron, connect| {
            Streamer::new(aeron, connect, unsent.clone())
        });
        unsent
    }

    /// Requests a snapshot, and waits until these members have taken it.
    #[track_caller]
    pub(super) fn snapshot(&mut self, members: &[usize]) {
        let before = self.snapshots(members[0]).pop();
        self.until("it is ordered", |stage| {
            stage.observer.order_snapshot().is_some()
        });
        self.until("it is taken", |stage| {
            members.iter().all(|at| stage.snapshots(*at).pop() > before)
        });
    }

    /// Sends messages and takes two snapshots, so that these members purge all of the existing log.
    pub(super) fn purge(&mut self, members: &[usize]) {
        self.call(20);
        (0..2).for_each(|_| self.snapshot(members));
        self.simulation.run_for(10 * LOOK_NS);
    }

    /// Starts a backup, and waits until it has copied the latest snapshot.
    #[track_caller]
    pub(super) fn back_up(&mut self) {
        self.start_backup();
        self.until("the backup has it", |stage| {
            stage.snapshots(BACKUP).last() == stage.snapshots(0).last()
        });
    }

    /// Returns the log positions of a machine's valid snapshots.
    pub(super) fn snapshots(&self, at: usize) -> Vec<i64> {
        let entries = self.entries(at).into_iter();
        let modules = entries.filter(|it| it.is_valid_snapshot() && it.service_id < 0);
        modules.map(|entry| entry.log_position).collect()
    }

    pub(super) fn entries(&self, at: usize) -> Vec<Entry> {
        let host = self.machines[at].host;
        layout::entries(&self.simulation.read_file(host, &recording_log()).unwrap()).unwrap()
    }
}

pub(super) fn recording_log() -> PathBuf {
    Path::new(DATA_DIR).join("cluster").join(layout::FILE_NAME)
}
