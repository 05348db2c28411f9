//! The fixture for scenario tests of membership changes: eight machines, an operator and a client.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    agent::Agent,
    config::{Bytes, Nanos},
    sim::{Act, Delay, DiskFaults, Simulation},
};
use taranis_transport::client::Aeron;

use super::actors::{Caller, Calls, Counting, Shared};
use crate::{
    client::{ClusterContext, Connect},
    members::{Member, Members},
    node::{NodeSettings, ThreadingMode},
    roster::{Change, Mode, Roster},
    service::ClusteredService,
    sim::{
        configs::{self, CLIENT, DATA_DIR, machine_of},
        machine::{Machine, add_member},
        observer::Observer,
        roster::{Operator, found, stored_on},
        slow_names::{SECOND_NS, TYPES},
    },
};

pub(super) const MACHINES: usize = 8;
pub(super) const MS: u64 = 1_000_000;

/// The paths and contents of a machine's files.
pub(super) type DiskImage = Vec<(PathBuf, Vec<u8>)>;

pub(super) struct RosterStage {
    pub(super) simulation: Simulation,
    pub(super) machines: Vec<Machine>,
    pub(super) observer: Observer,
    pub(super) operator: Operator,
    /// The machines in the settings of a node that starts from now on, besides its own.
    pub(super) configured: Vec<usize>,
    /// Customizes each node's settings.
    pub(super) set: fn(&mut NodeSettings),
    /// Makes the service of each member that starts from now on.
    pub(super) service: fn(Counting) -> Box<dyn ClusteredService>,
    pub(super) calls: Calls,
    counts: [Shared; MACHINES],
    pub(super) client: Machine,
    seed: u64,
}

/// Returns the member on a machine, whose id is the machine's index.
pub(super) fn member(at: usize) -> Member {
    configs::members(MACHINES).iter().nth(at).unwrap().clone()
}

pub(super) fn members(machines: &[usize]) -> Members {
    Members::new(machines.iter().map(|at| member(*at)).collect()).unwrap()
}

impl RosterStage {
    /// Creates a fixture without packet loss or slow disks. No process is started yet.
    pub(super) fn new(seed: u64, configured: &[usize]) -> Self {
        let mut world = configs::world(seed);
        (world.link.loss_ppm, world.disk.slow_ppm) = (0, 0);
        let mut simulation = Simulation::new(world);
        let machine = |at| Machine::node(&mut simulation, at);
        Self {
            machines: (0..MACHINES).map(machine).collect(),
            client: Machine::new(&mut simulation, "client", CLIENT),
            simulation,
            observer: Observer::new(MACHINES, TYPES),
            operator: Operator::new(),
            configured: configured.to_vec(),
            set: |_| {},
            service: |counting| Box::new(counting),
            calls: Calls::default(),
            counts: Default::default(),
            seed,
        }
    }

    /// Starts a new cluster, and waits until all these machines vote.
    pub(super) fn founded(seed: u64, voters: &[usize]) -> Self {
        let mut stage = Self::new(seed, voters);
        stage.found(voters);
        voters.iter().for_each(|at| stage.start(*at));
        stage.settle(voters, &[]);
        stage
    }

    pub(super) fn found(&mut self, voters: &[usize]) {
        let (host, random) = (
            self.machines[voters[0]].host,
            self.seed << 8 | voters[0] as u64,
        );
        found(&mut self.simulation, host, &members(voters), random);
    }

    pub(super) fn settings(&self, at: usize) -> NodeSettings {
        let mut listed = self.configured.clone();
        listed.retain(|other| *other != at);
        listed.push(at);
        let mut settings = configs::node(&members(&listed), at, ThreadingMode::OneCore);
        settings.added.membership.mode = Mode::Roster;
        settings.archive.storage.segment_file_length = Bytes(64 << 10);
        let cluster = &mut settings.cluster.context;
        // Under this flow control, any slow receiver of the live log would slow the cluster.
        cluster.log_channel = "aeron:udp?term-length=64k|fc=min,t:100ms".to_owned();
        cluster.leader_heartbeat_timeout = Nanos(600_000_000);
        cluster.leader_heartbeat_interval = Nanos(50_000_000);
        cluster.election_timeout = Nanos(100_000_000);
        cluster.election_status_interval = Nanos(20_000_000);
        cluster.startup_canvass_timeout = Nanos(1_200_000_000);
        cluster.snapshots_kept = 2;
        (cluster.purge_delay, cluster.purge_patience) = (Nanos(0), Nanos(0));
        (self.set)(&mut settings);
        settings
    }

    pub(super) fn start(&mut self, at: usize) {
        self.start_with(at, &self.settings(at));
    }

    pub(super) fn start_with(&mut self, at: usize, settings: &NodeSettings) {
        self.counts[at].set(0);
        let service = (self.service)(Counting {
            count: self.counts[at].clone(),
            member: machine_of(at),
            pieces: 1,
        });
        let observed = (&mut self.observer, at);
        self.machines[at].start_member(&mut self.simulation, observed, settings, |parts| {
            add_member(parts, settings, service)?;
            self.operator.attach(parts, settings)
        });
    }

    pub(super) fn kill(&mut self, at: usize) {
        self.machines[at].kill_member(&mut self.simulation, (&mut self.observer, at), 0);
    }

    pub(super) fn replace_disk(&mut self, at: usize) {
        self.kill(at);
        self.machines[at].wipe(&mut self.simulation);
        self.start(at);
    }

    /// Returns a copy of a machine's archive and cluster files.
    pub(super) fn disk_image(&self, at: usize) -> DiskImage {
        let (simulation, host) = (&self.simulation, self.machines[at].host);
        let paths = ["archive", "cluster"].into_iter().flat_map(|name| {
            let directory = Path::new(DATA_DIR).join(name);
            let files = simulation.list(host, &directory).unwrap();
            files.into_iter().map(move |it| directory.join(it.name))
        });
        let read = |path: PathBuf| Some((path.clone(), simulation.read_file(host, &path).ok()?));
        paths.filter_map(read).collect()
    }

    /// Kills a member and gives it these files. Returns the files that it had.
    pub(super) fn swap_disk(&mut self, at: usize, image: DiskImage) -> DiskImage {
        self.kill(at);
        let (old, host) = (self.disk_image(at), self.machines[at].host);
        self.machines[at].wipe(&mut self.simulation);
        for (path, bytes) in image {
            self.simulation.write_file(host, &path, &bytes).unwrap();
        }
        old
    }

    /// Makes every later write survive a power failure. A member cannot know that it has.
    pub(super) fn write_through(&mut self) {
        let faults = DiskFaults {
            writeback_ns: 0,
            ..DiskFaults::default()
        };
        for machine in &self.machines {
            self.simulation.set_disk_faults(machine.host, faults);
        }
    }

    pub(super) fn cut_power(&mut self, at: usize) {
        self.simulation.act(Act::CutPower(self.machines[at].host));
        self.kill(at);
    }

    pub(super) fn is_alive(&self, at: usize) -> bool {
        self.machines[at].is_alive(&self.simulation)
    }

    /// Sets the one-way delay between a machine and all others.
    pub(super) fn set_distance(&mut self, at: usize, delay_ns: u64) {
        let mut link = configs::world(self.seed).link;
        (link.loss_ppm, link.delay) = (0, Delay::between(delay_ns, delay_ns));
        let host = self.machines[at].host;
        for other in self
            .machines
            .iter()
            .map(|it| it.host)
            .filter(|it| *it != host)
        {
            self.simulation.set_link(host, other, link.clone());
            self.simulation.set_link(other, host, link.clone());
        }
    }

    /// Runs the simulation until `holds` is true, and restarts any member that exits for a restart.
    /// Panics after 15 seconds of virtual time.
    #[track_caller]
    pub(super) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        let until_ns = self.simulation.now_ns() + 15 * SECOND_NS;
        while !holds(self) {
            self.simulation.run_for(2 * MS);
            for at in 0..MACHINES {
                if !self.is_alive(at) && self.machines[at].needs_restart() {
                    self.start(at);
                } else if !self.is_alive(at) {
                    self.observer.on_kill(at);
                }
            }
            assert!(
                self.simulation.now_ns() < until_ns,
                "{what}: {}",
                self.describe()
            );
        }
    }

    fn describe(&mut self) -> String {
        let mut text = format!("the last answer was `{}`\n", self.operator.text);
        for at in 0..MACHINES {
            let (roster, shown) = (
                self.roster(at).map(|it| it.summary()),
                self.observer.shown(at),
            );
            text += &format!("{at}: {roster:?} {shown:?}\n");
        }
        format!("{text}{:?}", self.simulation.take_faults())
    }

    #[track_caller]
    pub(super) fn pass(&mut self, ns: u64) {
        let until_ns = self.simulation.now_ns() + ns;
        self.until("time passes", |stage| stage.simulation.now_ns() >= until_ns);
    }

    pub(super) fn roster(&self, at: usize) -> Option<Roster> {
        let stored = stored_on(&self.simulation, self.machines[at].host)?;
        stored.roster().cloned()
    }

    /// Makes a request, and returns the reason if it is refused.
    #[track_caller]
    pub(super) fn change(&mut self, changes: &[Change]) -> Result<(), String> {
        self.operator.begin(changes);
        self.await_answer()
    }

    #[track_caller]
    pub(super) fn await_answer(&mut self) -> Result<(), String> {
        let mut is_done = None;
        self.until("the request is answered", |stage| {
            is_done = stage.operator.poll(stage.simulation.now_ns());
            is_done.is_some()
        });
        (is_done.filter(|it| *it).map(drop)).ok_or_else(|| self.operator.text.clone())
    }

    /// Waits until exactly these members have these roles, follow one leader and have applied all
    /// that was committed. Returns the leader.
    #[track_caller]
    pub(super) fn settle(&mut self, voters: &[usize], learners: &[usize]) -> usize {
        let all = [voters, learners].concat();
        let count = self.counts.iter().map(Shared::get).max();
        self.until("the members have their roles", |stage| {
            let Some(leader) = stage.observer.leader().filter(|it| all.contains(it)) else {
                return false;
            };
            let term = stage.observer.shown(leader).map(|it| it.term);
            let roster = stage
                .roster(leader)
                .filter(|it| it.entries.len() == all.len());
            all.iter().all(|&at| {
                let shown = stage.observer.shown(at).filter(|it| it.is_settled());
                let stored = stored_on(&stage.simulation, stage.machines[at].host);
                let entry = roster.as_ref().and_then(|it| it.entry(member(at).id));
                shown.is_some_and(|it| Some(it.term) == term && it.commit_position > 0)
                    && Some(stage.counts[at].get()) >= count
                    && entry.zip(stored).is_some_and(|(entry, stored)| {
                        entry.incarnation == Some(stored.incarnation)
                            && entry.is_voter == voters.contains(&at)
                            && stored.roster() == roster.as_ref()
                    })
            })
        });
        self.observer.leader().unwrap()
    }

    /// Returns the number of messages that a member's service has applied.
    pub(super) fn count(&self, at: usize) -> i64 {
        self.counts[at].get()
    }

    pub(super) fn term(&mut self) -> i64 {
        let leader = self.observer.leader().unwrap();
        self.observer.shown(leader).unwrap().term
    }

    /// Lets the client send `count` messages, one at a time. It panics if it loses its session.
    pub(super) fn begin_calls(&mut self, count: i64) {
        self.calls.left.set(count);
        if self.client.process.is_some() {
            return;
        }
        let (context, calls) = (
            configs::client(&members(&self.configured)),
            self.calls.clone(),
        );
        self.start_client(context, |aeron, connect| Caller::new(aeron, connect, calls));
    }

    pub(super) fn start_client<A: Agent + 'static>(
        &mut self,
        context: ClusterContext,
        make: impl FnOnce(Aeron, Connect) -> A,
    ) {
        let connect = Connect::new(context, self.simulation.now_of(self.client.host)).unwrap();
        let settings = configs::driver();
        let started = self.client.start(&mut self.simulation, &settings, |parts| {
            parts.add_driver(&settings)?;
            let (aeron, conductor) = parts.connect(&settings, "caller")?;
            parts.add("client", Box::new(conductor));
            parts.add("bidder", Box::new(make(aeron, connect)));
            Ok(())
        });
        started.unwrap();
    }

    /// Sends `count` messages, and returns the longest wait for an answer in nanoseconds.
    #[track_caller]
    pub(super) fn call(&mut self, count: i64) -> i64 {
        self.calls.longest_ns.set(0);
        self.begin_calls(count);
        self.until("all is answered", |stage| stage.calls.left.get() == 0);
        self.calls.longest_ns.get()
    }
}
