//! Settings for how a process runs its agents: the thread layout, CPU affinity, idle strategies and
//! the I/O backend.

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, ConfigError, Setting},
    idle::IdleStrategy,
    io::BackendChoice,
    layout::{self, Layout, Placement, ThreadSpec},
    pin::{self, Core},
    settings,
};

use super::{
    aeron_forms::{IdleArgs, tuned},
    cores::cores_for,
    threading_mode::{DEDICATED_THREADS, HELPERS, ThreadingMode, has_role},
};
use crate::node::{
    agents::{ARCHIVE_WORKERS, Agents},
    error::NodeError,
    event_log,
    metrics::is_endpoint,
};

/// Returns a sleeping thread for a single agent. The heartbeat agent needs one because it must run
/// while other threads are stalled. The event log writer needs one because it may stall.
fn own_thread(role: &str) -> ThreadSpec {
    ThreadSpec {
        name: role.to_owned(),
        roles: vec![role.to_owned()],
        core: None,
        idle: IdleStrategy::Sleeping {
            park_ns: 10_000_000,
        },
    }
}

/// If the layout gives the service its own thread, adds a thread for each further service in the
/// process. Only the first service's thread is pinned.
fn spread_services(layout: &mut Layout, roles: &[&'static str]) {
    let is_its = |thread: &ThreadSpec| thread.roles == ["service*"];
    let Some(at) = layout.threads.iter().position(is_its) else {
        return;
    };
    let containers = |role: &&&str| role.starts_with("service") && !role.ends_with("-client");
    let further = roles.iter().filter(containers).skip(1);
    let threads: Vec<_> = further
        .map(|role| ThreadSpec {
            name: (*role).to_owned(),
            roles: vec![format!("{role}-client"), (*role).to_owned()],
            core: None,
            idle: layout.threads[at].idle,
        })
        .collect();
    layout.threads.splice(at + 1..=at, threads);
}

/// Assigns agents to the threads of a layout. A pinned thread must use one of `cores`.
pub(super) fn assign(
    mut layout: Layout,
    agents: Agents,
    cores: &[Core],
) -> Result<Vec<AgentGroup>, NodeError> {
    let roles: Vec<_> = agents.iter().map(|(role, _)| *role).collect();
    if roles.contains(&event_log::ROLE) {
        layout.threads.push(own_thread(event_log::ROLE));
    }
    spread_services(&mut layout, &roles);
    let assignment = layout::assign(&layout, &roles, cores).map_err(NodeError::layout)?;
    let mut agents: Vec<_> = agents.into_iter().map(Some).collect();
    let group = |placement: Placement| AgentGroup {
        thread: placement.spec,
        agents: placement
            .agents
            .into_iter()
            .filter_map(|at| agents[at].take())
            .collect(),
    };
    Ok(assignment.into_iter().map(group).collect())
}

/// The choice of I/O backend ([`BackendChoice`]) as a setting: `auto`, `io_uring` or `plain`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Io(pub BackendChoice);

impl Setting for Io {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "auto" => Some(Self(BackendChoice::Auto)),
            "io_uring" => Some(Self(BackendChoice::Ring)),
            "plain" => Some(Self(BackendChoice::Plain)),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self.0 {
            BackendChoice::Auto => "auto",
            BackendChoice::Ring => "io_uring",
            BackendChoice::Plain => "plain",
        }
        .to_owned()
    }
}

/// The agents of one thread, in the order in which they run.
pub(crate) struct AgentGroup {
    /// The thread's name, core and idle strategy.
    pub(crate) thread: ThreadSpec,
    /// The agents, with their roles.
    pub(crate) agents: Agents,
}

settings! {
    /// The settings for how a process runs its components (spec 04 §3.1, 01 §13.4).
    pub struct Process {
        /// The assignment of agents to threads.
        pub threading_mode: ThreadingMode = "DEDICATED", env "AERON_THREADING_MODE",
            allowed "DEDICATED, SHARED_NETWORK, SHARED, ONE_CORE or AUTO";
        /// The idle strategy of the driver conductor's thread.
        pub conductor_idle_strategy: IdleStrategy = "backoff", env "AERON_CONDUCTOR_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of the sender's thread.
        pub sender_idle_strategy: IdleStrategy = "backoff", env "AERON_SENDER_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of the receiver's thread.
        pub receiver_idle_strategy: IdleStrategy = "backoff", env "AERON_RECEIVER_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of the thread that the sender and the receiver share in
        /// `SHARED_NETWORK` mode.
        pub sharednetwork_idle_strategy: IdleStrategy = "backoff", env "AERON_SHAREDNETWORK_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of the thread that runs the whole driver, in the modes that have one.
        pub shared_idle_strategy: IdleStrategy = "backoff", env "AERON_SHARED_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The arguments of `conductor_idle_strategy`. Empty: the strategy's defaults.
        pub conductor_idle_args: Option<IdleArgs> = "", env "AERON_CONDUCTOR_IDLE_STRATEGY_INIT_ARGS",
            allowed "a sleep up to 1s, or SPINS-YIELDS-MINPARK-MAXPARK, such as 10-20-1us-1ms";
        /// The arguments of `sender_idle_strategy`. Empty: the strategy's defaults.
        pub sender_idle_args: Option<IdleArgs> = "", env "AERON_SENDER_IDLE_STRATEGY_INIT_ARGS",
            allowed "a sleep up to 1s, or SPINS-YIELDS-MINPARK-MAXPARK, such as 10-20-1us-1ms";
        /// The arguments of `receiver_idle_strategy`. Empty: the strategy's defaults.
        pub receiver_idle_args: Option<IdleArgs> = "", env "AERON_RECEIVER_IDLE_STRATEGY_INIT_ARGS",
            allowed "a sleep up to 1s, or SPINS-YIELDS-MINPARK-MAXPARK, such as 10-20-1us-1ms";
        /// The arguments of `sharednetwork_idle_strategy`. Empty: the strategy's defaults.
        pub sharednetwork_idle_args: Option<IdleArgs> = "", env "AERON_SHAREDNETWORK_IDLE_STRATEGY_INIT_ARGS",
            allowed "a sleep up to 1s, or SPINS-YIELDS-MINPARK-MAXPARK, such as 10-20-1us-1ms";
        /// The arguments of `shared_idle_strategy`. Empty: the strategy's defaults.
        pub shared_idle_args: Option<IdleArgs> = "", env "AERON_SHARED_IDLE_STRATEGY_INIT_ARGS",
            allowed "a sleep up to 1s, or SPINS-YIELDS-MINPARK-MAXPARK, such as 10-20-1us-1ms";
        /// The idle strategy of the archive's thread, in the modes that have one.
        pub archive_idle_strategy: IdleStrategy = "backoff", env "AERON_ARCHIVE_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of a dedicated archive's recorder. Empty: `archive_idle_strategy`.
        pub recorder_idle_strategy: Option<IdleStrategy> = "", env "AERON_ARCHIVE_RECORDER_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of a dedicated archive's replayer. Empty: `archive_idle_strategy`.
        pub replayer_idle_strategy: Option<IdleStrategy> = "", env "AERON_ARCHIVE_REPLAYER_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of the consensus module's thread, in the modes that have one.
        pub consensus_idle_strategy: IdleStrategy = "backoff", env "AERON_CLUSTER_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The idle strategy of the service's thread, in the modes that have one.
        pub service_idle_strategy: IdleStrategy = "backoff", env "TARANIS_SERVICE_IDLE_STRATEGY",
            allowed "noop, spin, yield, sleep-ns, sleep-ms or backoff";
        /// The CPU core of the conductor's thread, or of the thread that runs the whole driver. -1:
        /// not pinned.
        pub conductor_core: i32 = "-1", env "AERON_CONDUCTOR_CPU_AFFINITY",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of the sender's thread, even if the receiver shares it. -1: not pinned.
        pub sender_core: i32 = "-1", env "AERON_SENDER_CPU_AFFINITY",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of the receiver's thread, if it has its own. -1: not pinned.
        pub receiver_core: i32 = "-1", env "AERON_RECEIVER_CPU_AFFINITY",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of the threads for blocking operations, in the modes that have them. -1:
        /// not pinned.
        pub helper_core: i32 = "-1", env "AERON_DRIVER_NATIVE_RESOURCE_AGENT_CPU_AFFINITY",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of the archive's thread, even if the consensus module and the service share
        /// it. -1: not pinned.
        pub archive_core: i32 = "-1", env "TARANIS_ARCHIVE_CORE",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of a dedicated archive's recorder. -1: not pinned.
        pub recorder_core: i32 = "-1", env "TARANIS_ARCHIVE_RECORDER_CORE",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of a dedicated archive's replayer. -1: not pinned.
        pub replayer_core: i32 = "-1", env "TARANIS_ARCHIVE_REPLAYER_CORE",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of the consensus module's thread, if it has its own. -1: not pinned.
        pub consensus_core: i32 = "-1", env "TARANIS_CONSENSUS_CORE",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// The CPU core of the first service's thread, if it has its own. -1: not pinned.
        pub service_core: i32 = "-1", env "TARANIS_SERVICE_CORE",
            allowed "-1 to 255" if |core: &i32| (-1..=255).contains(core);
        /// Whether clients of other users and in other containers can also wake the driver. They
        /// use a named pipe in the driver's directory, on which programs that copy the directory
        /// may hang.
        pub named_waker: bool = "false", env "TARANIS_NAMED_WAKER", allowed "true or false";
        /// Whether the command prints the process and driver settings at start-up.
        pub print_configuration: bool = "false", env "AERON_PRINT_CONFIGURATION", allowed "true or false";
        /// The file to which the events of `driver.event_log` are appended. Empty: standard output.
        pub event_log_filename: Option<PathBuf> = "", env "AERON_EVENT_LOG_FILENAME", allowed "a path";
        /// The length at which the event log file is rotated: it gets a numeric suffix, and a new
        /// file is started. Empty: no rotation.
        pub event_log_file_max_length: Option<Bytes> = "", env "AERON_EVENT_LOG_FILE_MAX_LENGTH",
            allowed "a number of bytes from 1" if |v: &Option<Bytes>| *v != Some(Bytes(0));
        /// The I/O backend: io_uring, plain system calls, or (`auto`) io_uring if the kernel allows
        /// it.
        pub io: Io = "auto", env "TARANIS_IO", allowed "auto, io_uring or plain";
        /// The endpoint on which a process with a driver serves `/metrics`, `/livez` and `/readyz`,
        /// over HTTP and without authentication. Empty: disabled.
        pub metrics_endpoint: Option<String> = "", env "TARANIS_METRICS_ENDPOINT",
            allowed "host:port with a port from 1 to 65535, or empty" if |at: &Option<String>| at.as_deref().is_none_or(is_endpoint);
        /// The CPU core of one spinning thread that runs the driver, the archive, the consensus
        /// module and the services, whatever `threading_mode` is. Blocking operations stay on the
        /// other cores. -1: the threading mode applies.
        pub data_path_core: i32 = "-1", env "TARANIS_DATA_PATH_CORE",
            allowed "-1 to 8191" if |core: &i32| (-1..=8_191).contains(core);
        /// Whether each `*_core` setting is an index into the process's cpuset, from 0, instead of
        /// the kernel's number for a core. `AERON_DRIVER_CPUSET_AFFINITY` also sets it.
        pub cpuset_offsets: bool = "false", env "AERON_THREAD_AFFINITY_USE_CPUSET_OFFSETS",
            allowed "true or false";
    }
}

impl Process {
    /// Returns the thread layout that these settings describe, without `data_path_core` and
    /// `cpuset_offsets`.
    ///
    /// # Errors
    /// Fails if there is no layout with the threading mode's name.
    pub fn layout(&self) -> Result<Layout, ConfigError> {
        self.layout_on(&cores_for(self))
    }

    /// Returns the thread layout for a process that may use the given cores.
    fn layout_on(&self, cores: &[Core]) -> Result<Layout, ConfigError> {
        let mode = self.threading_mode;
        let name = mode.layout_name();
        let count = match mode {
            ThreadingMode::Auto if cores.len() >= DEDICATED_THREADS => {
                pin::usable_core_count(&self.pinned_cores())
            }
            _ => cores.len(),
        };
        let mut layout = mode
            .layout(count, self.shared_idle_strategy)
            .ok_or_else(|| ConfigError::Contradiction(format!("there is no layout `{name}`")))?;
        for thread in &mut layout.threads {
            self.fit(thread);
        }
        layout.threads.push(own_thread("pulse"));
        Ok(layout)
    }

    /// Returns the cores that the settings name for the threads on a message's path.
    pub(super) fn pinned_cores(&self) -> Vec<Core> {
        let cores = [
            self.conductor_core,
            self.sender_core,
            self.receiver_core,
            self.archive_core,
            self.consensus_core,
            self.service_core,
        ];
        let pinned = cores.into_iter().filter_map(|core| core.try_into().ok());
        pinned.map(Core).collect()
    }

    /// Returns each setting that names a core, with its key.
    pub(super) const fn cores_mut(&mut self) -> [(&'static str, &mut i32); 9] {
        [
            ("conductor_core", &mut self.conductor_core),
            ("sender_core", &mut self.sender_core),
            ("receiver_core", &mut self.receiver_core),
            ("helper_core", &mut self.helper_core),
            ("archive_core", &mut self.archive_core),
            ("recorder_core", &mut self.recorder_core),
            ("replayer_core", &mut self.replayer_core),
            ("consensus_core", &mut self.consensus_core),
            ("service_core", &mut self.service_core),
        ]
    }

    /// Returns the thread layout for the given cores, with the threads of a dedicated archive.
    pub(super) fn layout_with_workers(&self, cores: &[Core]) -> Result<Layout, NodeError> {
        let mut layout = self.layout_on(cores).map_err(NodeError::invalid)?;
        layout.threads.extend(self.archive_workers());
        Ok(layout)
    }

    /// Assigns agents to the threads of the threading mode. A pinned thread must use one of `cores`.
    pub(crate) fn place(
        &self,
        agents: Agents,
        cores: &[Core],
    ) -> Result<Vec<AgentGroup>, NodeError> {
        assign(self.layout_with_workers(cores)?, agents, cores)
    }

    /// Returns the settings that name a core to which no thread is pinned.
    pub(super) fn unused_cores(&self, layout: &Layout) -> Vec<&'static str> {
        let settings = [
            ("sender_core", self.sender_core),
            ("receiver_core", self.receiver_core),
            ("archive_core", self.archive_core),
            ("consensus_core", self.consensus_core),
            ("service_core", self.service_core),
        ];
        let is_unused = |core| layout.threads.iter().all(|it| it.core != Some(Core(core)));
        let unused = settings
            .iter()
            .filter(|it| usize::try_from(it.1).is_ok_and(is_unused));
        unused.map(|it| it.0).collect()
    }

    /// Returns the threads of the recorder and the replayer, which are the same in every mode. They
    /// start only if the archive is dedicated.
    fn archive_workers(&self) -> [ThreadSpec; 2] {
        let [recorder, replayer] = ARCHIVE_WORKERS;
        let thread = |role, idle: Option<IdleStrategy>, core: i32| ThreadSpec {
            idle: idle.unwrap_or(self.archive_idle_strategy),
            core: usize::try_from(core).ok().map(Core),
            ..own_thread(role)
        };
        [
            thread(recorder, self.recorder_idle_strategy, self.recorder_core),
            thread(replayer, self.replayer_idle_strategy, self.replayer_core),
        ]
    }

    /// Sets a thread's core and idle strategy according to its roles (01 §13.4).
    fn fit(&self, thread: &mut ThreadSpec) {
        let has = |role: &str| has_role(thread, role);
        let (conductor, sender, receiver) = (has("conductor"), has("sender"), has("receiver"));
        let core = match (conductor, sender, receiver) {
            (true, true, true) => {
                thread.idle = tuned(self.shared_idle_strategy, self.shared_idle_args);
                self.conductor_core
            }
            (false, true, true) => {
                thread.idle = tuned(
                    self.sharednetwork_idle_strategy,
                    self.sharednetwork_idle_args,
                );
                self.sender_core
            }
            (true, ..) => {
                thread.idle = tuned(self.conductor_idle_strategy, self.conductor_idle_args);
                self.conductor_core
            }
            (_, true, _) => {
                thread.idle = tuned(self.sender_idle_strategy, self.sender_idle_args);
                self.sender_core
            }
            (_, _, true) => {
                thread.idle = tuned(self.receiver_idle_strategy, self.receiver_idle_args);
                self.receiver_core
            }
            (false, false, false) if HELPERS.into_iter().any(has) => self.helper_core,
            (false, false, false) if has("archive-*") => {
                thread.idle = self.archive_idle_strategy;
                self.archive_core
            }
            (false, false, false) if has("consensus*") => {
                thread.idle = self.consensus_idle_strategy;
                self.consensus_core
            }
            (false, false, false) if has("service*") => {
                thread.idle = self.service_idle_strategy;
                self.service_core
            }
            (false, false, false) => return,
        };
        thread.core = usize::try_from(core).ok().map(Core);
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{agent::Agent, config::Settings, io::BlockingWorker};

    use super::*;

    #[test]
    fn a_core_is_reported_if_its_agent_has_no_thread_of_its_own() {
        let mut process = Process {
            consensus_core: 1,
            ..Process::default()
        };
        for (mode, expected) in [
            (ThreadingMode::Auto, &["consensus_core"][..]),
            (ThreadingMode::Dedicated, &[]),
        ] {
            process.threading_mode = mode;
            let layout = process.layout_on(&[Core(1)]).unwrap();
            assert_eq!(process.unused_cores(&layout), expected);
        }
    }

    /// In both real and simulated nodes, a component shares its thread with its Aeron client.
    #[test]
    fn agents_share_threads_according_to_the_threading_mode() {
        let roles = "chores conductor sender receiver archive-conductor consensus-client consensus \
                     service-1-client service-1 service-client service service-7-client service-7";
        for (threading_mode, expected) in [
            (
                ThreadingMode::Dedicated,
                "chores|conductor|sender|receiver|archive-conductor|consensus-client consensus|service-1-client service-1|\
                 service-client service|service-7-client service-7",
            ),
            (
                ThreadingMode::Shared,
                "sender receiver conductor|chores|archive-conductor consensus-client consensus service-1-client service-1 \
                 service-client service service-7-client service-7",
            ),
        ] {
            let process = Process {
                threading_mode,
                ..Process::default()
            };
            let agents = roles
                .split(' ')
                .map(|role| (role, Box::new(BlockingWorker::new().0) as Box<dyn Agent>));
            let groups = process.place(agents.collect(), &[]).unwrap();
            let threads = groups.iter().map(|group| {
                let roles: Vec<_> = group.agents.iter().map(|(role, _)| *role).collect();
                roles.join(" ")
            });
            assert_eq!(threads.collect::<Vec<_>>().join("|"), expected);
        }
    }

    fn threads(mode: &str) -> Vec<(String, Option<Core>, IdleStrategy)> {
        let mut process = Process::default();
        for (key, value) in [
            ("threading_mode", mode),
            ("conductor_core", "1"),
            ("sender_core", "2"),
            ("receiver_core", "3"),
            ("helper_core", "4"),
            ("archive_core", "5"),
            ("consensus_core", "6"),
            ("service_core", "7"),
            ("service_idle_strategy", "noop"),
            ("sender_idle_strategy", "spin"),
            ("sharednetwork_idle_strategy", "yield"),
            ("shared_idle_strategy", "noop"),
        ] {
            process.set(key, value).unwrap();
        }
        let threads = process.layout().unwrap().threads.into_iter();
        threads
            .filter(|thread| thread.core.is_some())
            .map(|thread| (thread.name, thread.core, thread.idle))
            .collect()
    }

    /// 01 §13.4: the `SHARED` thread uses the conductor's core, and the `SHARED_NETWORK` thread
    /// uses the sender's.
    #[test]
    fn cores_and_idling_follow_the_roles() {
        let (backoff, blocking_ops) = (
            IdleStrategy::BACKOFF,
            IdleStrategy::Sleeping { park_ns: 1_000_000 },
        );
        let thread = |name: &str, core, idle| (name.to_owned(), Some(Core(core)), idle);
        assert_eq!(
            threads("dedicated"),
            [
                thread("aeron-md-nra", 4, blocking_ops),
                thread("name-resolver", 4, blocking_ops),
                thread("conductor", 1, backoff),
                thread("sender", 2, IdleStrategy::BusySpin),
                thread("receiver", 3, backoff),
                thread("flushes", 4, backoff),
                thread("archive", 5, backoff),
                thread("consensus", 6, backoff),
                thread("service", 7, IdleStrategy::NoOp),
                thread("passwords", 4, blocking_ops),
                thread("keys", 4, blocking_ops),
            ]
        );
        assert_eq!(
            threads("SHARED_NETWORK"),
            [
                thread("aeron-md-nra", 4, blocking_ops),
                thread("name-resolver", 4, blocking_ops),
                thread("conductor", 1, backoff),
                thread("sender,receiver", 2, IdleStrategy::Yielding),
                thread("flushes", 4, backoff),
                thread("archive", 5, backoff),
                thread("consensus", 6, backoff),
                thread("service", 7, IdleStrategy::NoOp),
                thread("passwords", 4, blocking_ops),
                thread("keys", 4, blocking_ops),
            ]
        );
        assert_eq!(
            threads("SHARED"),
            [
                thread("driver", 1, IdleStrategy::NoOp),
                thread("aeron-md-nra", 4, blocking_ops),
                thread("flushes", 4, backoff),
                thread("node", 5, backoff),
                thread("name-resolver", 4, blocking_ops),
                thread("passwords", 4, blocking_ops),
                thread("keys", 4, blocking_ops),
            ]
        );
        assert_eq!(threads("ONE_CORE"), [thread("node", 1, IdleStrategy::NoOp)]);
    }

    #[test]
    fn with_few_cores_all_non_blocking_agents_share_a_thread() {
        let names = |cores| {
            let layout = ThreadingMode::Auto.layout(cores, IdleStrategy::BACKOFF);
            let threads = layout.unwrap().threads.into_iter();
            let of = |thread: ThreadSpec| format!("{}: {}", thread.name, thread.roles.join(" "));
            threads.map(of).collect::<Vec<_>>()
        };
        let dedicated = ThreadingMode::Dedicated.layout(2, IdleStrategy::BACKOFF);
        assert_eq!(names(6).len(), dedicated.unwrap().threads.len());
        assert_eq!(
            names(5),
            [
                "node: sender receiver conductor archive-* consensus* service* *",
                "aeron-md-nra: chores signals*",
                "name-resolver: resolver",
                "flushes: flushes marks",
                "passwords: passwords",
                "keys: keys",
            ]
        );
        assert_eq!(ThreadingMode::parse("auto"), Some(ThreadingMode::Auto));
    }

    #[test]
    fn auto_counts_the_cores_that_the_process_can_use_and_not_those_of_its_host() {
        let process = Process {
            threading_mode: ThreadingMode::Auto,
            ..Process::default()
        };
        let host: Vec<_> = (0..64).map(Core).collect();
        let usable = std::thread::available_parallelism().unwrap().get();
        let count = |cores| process.layout_on(cores).unwrap().threads.len();
        assert_eq!(
            count(&host) == count(&host[..1]),
            usable < DEDICATED_THREADS
        );
    }

    #[test]
    fn every_default_can_be_written_and_read_back() {
        let mut process = Process::default();
        for row in Process::rows() {
            assert_eq!(process.get(row.key).unwrap(), row.default);
            process.set(row.key, row.default).unwrap();
        }
        assert_eq!(process, Process::default());
        process.set("threading_mode", "INVOKER").unwrap();
        assert_eq!(process.threading_mode, ThreadingMode::Shared);
    }
}
