//! The settings that give the data path one core and that number cores within the cpuset, and the
//! threads that result from them on a given machine.

#[cfg(test)]
mod tests;

use taranis_runtime::{
    config::{ConfigError, Setting as _},
    idle::IdleStrategy,
    layout::{Layout, ThreadSpec, check_cores},
    pin::{self, Core, inherited_cores},
};

use super::{
    NodeSettings,
    process::{AgentGroup, Process, assign},
    threading_mode::{HELPERS, ThreadingMode},
};
use crate::node::{
    agents::{ARCHIVE_WORKERS, Agents},
    application::INVOKED_CLIENT_ROLE,
    error::NodeError,
    invoked::{is_on_data_path, matches_role},
};

/// The name of the thread that runs the data path.
const THREAD: &str = "data-path";

/// The settings of a process's threads, with the kernel's numbers for all cores.
#[derive(Debug)]
pub(crate) struct Threading {
    pub(crate) process: Process,
    /// The core of the data path, if that has one thread.
    pub(crate) data_path: Option<Core>,
}

/// Returns whether `process.data_path_core` applies to the agent with this role. The replayer of a
/// dedicated archive keeps its own thread, because no commit waits for it.
pub(in crate::node) fn follows_data_path_core(role: &str) -> bool {
    let [_, replayer] = ARCHIVE_WORKERS;
    is_on_data_path(role) && role != replayer && role != INVOKED_CLIENT_ROLE
}

/// Returns the threads that a process with these settings may start, if it may use these cores.
///
/// # Errors
/// [`NodeError::Settings`] if the settings for cores contradict each other or the cores.
pub(crate) fn thread_layout(settings: &NodeSettings, cores: &[Core]) -> Result<Layout, NodeError> {
    let threading = settings.process.resolve(cores, cores);
    threading.map_err(NodeError::Settings)?.layout(cores)
}

/// Returns the threading mode, or the core that takes its place, for a message at start-up.
pub fn describe_threads(settings: &NodeSettings) -> String {
    let threading = settings.process.resolve_here().ok();
    match threading.and_then(|it| it.data_path) {
        Some(core) => format!("data path on core {}", core.0),
        None => settings.process.threading_mode.show(),
    }
}

impl Process {
    pub(crate) const fn pins_data_path(&self) -> bool {
        self.data_path_core >= 0
    }

    /// Calls [`Self::resolve`] for the threads that the calling thread starts.
    pub(crate) fn resolve_here(&self) -> Result<Threading, Vec<ConfigError>> {
        self.resolve(&cores_for(self), &inherited_cores())
    }

    /// Translates offsets into cores, and checks the data path's core. `cpuset` is sorted, and
    /// `inherited` is the affinity mask of the threads that are not pinned.
    fn resolve(&self, cpuset: &[Core], inherited: &[Core]) -> Result<Threading, Vec<ConfigError>> {
        let (mut process, mut data_path_core) = (self.clone(), self.data_path_core);
        let mut faults = self.contradictions();
        if self.cpuset_offsets {
            let own = ("data_path_core", &mut data_path_core);
            for (key, value) in process.cores_mut().into_iter().chain([own]) {
                match usize::try_from(*value).map(|offset| cpuset.get(offset)) {
                    Ok(Some(core)) => *value = core.0.try_into().unwrap_or(i32::MAX),
                    Ok(None) => faults.push(format!(
                        "{key}=`{value}` is invalid; with process.cpuset_offsets, expected an index \
                         below {} into this process's cores {:?}",
                        cpuset.len(),
                        numbers(cpuset)
                    )),
                    Err(_) => {}
                }
            }
        }
        let data_path = usize::try_from(data_path_core).ok().map(Core);
        if faults.is_empty() {
            faults.extend(data_path.and_then(|core| self.misfit(core, cpuset, inherited)));
        }
        if faults.is_empty() {
            return Ok(Threading { process, data_path });
        }
        let in_section = |fault| ConfigError::Contradiction(format!("process.{fault}"));
        Err(faults.into_iter().map(in_section).collect())
    }

    /// Returns a message for each other setting that `data_path_core` contradicts.
    fn contradictions(&self) -> Vec<String> {
        if !self.pins_data_path() {
            return Vec::new();
        }
        let own = format!("process.data_path_core=`{}`", self.data_path_core);
        let mut faults = Vec::new();
        for (key, core) in self.clone().cores_mut() {
            let has_own_thread = ["helper_core", "replayer_core"].contains(&key);
            if has_own_thread && *core == self.data_path_core {
                faults.push(format!(
                    "{key}=`{core}` would share the core on which {own} spins; expected another \
                     core, or -1"
                ));
            } else if !has_own_thread && *core >= 0 {
                faults.push(format!(
                    "{key}=`{core}` pins an agent that {own} runs; expected only one of the two"
                ));
            }
        }
        for (thread, idle) in [
            ("conductor", self.conductor_idle_strategy),
            ("sender", self.sender_idle_strategy),
            ("receiver", self.receiver_idle_strategy),
            ("sharednetwork", self.sharednetwork_idle_strategy),
            ("shared", self.shared_idle_strategy),
            ("archive", self.archive_idle_strategy),
            (
                "recorder",
                (self.recorder_idle_strategy).unwrap_or(IdleStrategy::BACKOFF),
            ),
            ("consensus", self.consensus_idle_strategy),
            ("service", self.service_idle_strategy),
        ] {
            // `backoff` is the default, so it does not show that the user wants a pause.
            if matches!(idle, IdleStrategy::Yielding | IdleStrategy::Sleeping { .. }) {
                faults.push(format!(
                    "{thread}_idle_strategy=`{}` pauses an agent that spins with {own}; expected \
                     only one of the two",
                    idle.show()
                ));
            }
        }
        faults
    }

    /// Returns why the data path cannot have `core` to itself.
    fn misfit(&self, core: Core, cpuset: &[Core], inherited: &[Core]) -> Option<String> {
        let problem = if !cpuset.contains(&core) {
            format!(
                "is invalid; expected one of this process's cores {:?}, or an index into them with \
                 process.cpuset_offsets=true",
                numbers(cpuset)
            )
        } else if cpuset == [core] {
            format!(
                "leaves no core for blocking operations, because this process may use only core {}; \
                 give it a second core, or use process.threading_mode=AUTO instead",
                core.0
            )
        } else if inherited == [core] {
            format!(
                "leaves no core for blocking operations, because the affinity mask has only core {}; \
                 start the process on other cores (taskset, CPUAffinity=), and it pins the data path \
                 itself",
                core.0
            )
        } else {
            return None;
        };
        Some(format!(
            "data_path_core=`{}` {problem}",
            self.data_path_core
        ))
    }
}

/// Returns the cores among which a process's threads are placed. The cpuset matters only if one of them is pinned.
/// Finding it takes `sched_setaffinity`, which a hardened unit may forbid.
pub(super) fn cores_for(process: &Process) -> Vec<Core> {
    let mut process = process.clone();
    if process.pins_data_path() || process.cores_mut().iter().any(|(_, core)| **core >= 0) {
        pin::allowed_cores().to_vec()
    } else {
        inherited_cores()
    }
}

fn numbers(cores: &[Core]) -> Vec<usize> {
    cores.iter().map(|core| core.0).collect()
}

impl Threading {
    /// Returns the threads for a process that may use `cores`, with those of a dedicated archive.
    fn layout(&self, cores: &[Core]) -> Result<Layout, NodeError> {
        let Some(core) = self.data_path else {
            return self.process.layout_with_workers(cores);
        };
        let dedicated = Process {
            threading_mode: ThreadingMode::Dedicated,
            ..self.process.clone()
        };
        let mut threads = dedicated.layout_with_workers(cores)?.threads;
        let merged = threads.extract_if(.., |thread| {
            thread.roles.iter().all(|role| follows_data_path_core(role))
        });
        // The archive's pattern covers its recorder, and runs it before the consensus module.
        let roles = merged
            .flat_map(|thread| thread.roles)
            .filter(|role| !ARCHIVE_WORKERS.contains(&role.as_str()))
            .collect();
        threads.push(ThreadSpec {
            name: THREAD.to_owned(),
            roles,
            core: Some(core),
            idle: IdleStrategy::BusySpin,
        });
        Ok(Layout { threads })
    }

    /// Returns the cores that this process's threads may be placed on.
    pub(crate) fn cores(&self) -> Vec<Core> {
        cores_for(&self.process)
    }

    /// Assigns agents to threads. A pinned thread must use one of `cores`.
    pub(crate) fn place(
        &self,
        agents: Agents,
        cores: &[Core],
    ) -> Result<Vec<AgentGroup>, NodeError> {
        assign(self.layout(cores)?, agents, cores)
    }

    /// Returns the cores that the settings name for the threads on a message's path.
    #[cfg(feature = "main")]
    pub(crate) fn pinned_cores(&self) -> Vec<Core> {
        let mut cores = self.process.pinned_cores();
        let recorder = usize::try_from(self.process.recorder_core).ok().map(Core);
        cores.extend([self.data_path, recorder].into_iter().flatten());
        cores
    }

    /// Checks that the process may use the cores that its threads are pinned to. This runs before
    /// any directory is touched.
    pub(super) fn check_cores(&self) -> Result<(), NodeError> {
        let cores = &self.cores();
        let layout = self.layout(cores)?;
        for key in self.process.unused_cores(&layout) {
            tracing::warn!(
                "process.{key} pins nothing, because that agent shares a thread here. Use \
                 process.threading_mode=DEDICATED, or conductor_core for the shared thread"
            );
        }
        let misfits = check_cores(&layout.threads, cores);
        if misfits.is_empty() {
            Ok(())
        } else {
            Err(NodeError::layout(misfits))
        }
    }

    /// Checks that no thread of an application's agent is pinned to the data path's core.
    pub(crate) fn check_groups(&self, groups: &[AgentGroup]) -> Result<(), NodeError> {
        let Some(core) = self.data_path else {
            return Ok(());
        };
        let is_rival = |group: &&AgentGroup| {
            let mut roles = group.agents.iter().map(|(role, _)| *role);
            group.thread.core == Some(core) && !roles.any(follows_data_path_core)
        };
        groups.iter().find(is_rival).map_or(Ok(()), |group| {
            Err(NodeError::contradiction(format!(
                "`{}` is pinned to core {}, on which process.data_path_core spins; expected another \
                 core, or `AgentThread::Beside`",
                group.thread.name, core.0
            )))
        })
    }

    /// Returns the settings and the application's `pinned` agents whose cores get no thread, because all agents of
    /// that thread are among the invoked roles, and not among the others. The caller's own core counts as used.
    pub(crate) fn unused_when_invoked(
        &self,
        [invoked, others]: &[Vec<&str>; 2],
        pinned: impl Iterator<Item = (&'static str, Core)>,
        callers_core: Option<Core>,
    ) -> Vec<String> {
        let threads = self
            .layout(&self.cores())
            .map_or_else(|_| Vec::new(), |it| it.threads);
        let is_named = |role: &str| (threads.iter().flat_map(|it| &it.roles)).any(|it| it == role);
        let runs_on = |core: Core, roles: &[&str]| {
            let on_core = threads.iter().filter(|it| it.core == Some(core));
            // A pattern leaves out the roles that another entry names.
            let has =
                |entry: &str, role| entry == role || !is_named(role) && matches_role(entry, role);
            (on_core.flat_map(|it| &it.roles))
                .any(|entry| roles.iter().any(|role| has(entry, role)))
        };
        let is_unused =
            |core| Some(core) != callers_core && runs_on(core, invoked) && !runs_on(core, others);
        let mut process = self.process.clone();
        let settings = process.cores_mut().into_iter();
        let settings =
            settings.filter(|(_, core)| usize::try_from(**core).map(Core).is_ok_and(is_unused));
        let callers_core = callers_core.or(self.data_path);
        let agents =
            pinned.filter(|(role, core)| invoked.contains(role) && Some(*core) != callers_core);
        let agents = agents.map(|(role, _)| format!("`AgentThread::Pinned` of `{role}`"));
        settings
            .map(|(key, _)| format!("process.{key}"))
            .chain(agents)
            .collect()
    }

    /// Checks the roles that the application invokes and those that it leaves to the node. A thread
    /// that invokes any of the data path must be able to take the place of the data path's thread.
    pub(crate) fn check_invoked(
        &self,
        invoked: &[&str],
        others: &[&str],
        callers_core: Option<Core>,
    ) -> Result<(), NodeError> {
        let Some(core) = self.data_path else {
            return Ok(());
        };
        let remedy = "call `invoke_data_path`, or unset it";
        let problem = if !invoked.iter().any(|role| follows_data_path_core(role)) {
            if callers_core != Some(core) {
                return Ok(());
            }
            format!(
                "spins on core {}, to which the invoking thread is pinned; expected another core",
                core.0
            )
        } else if let Some(role) = others.iter().find(|role| follows_data_path_core(role)) {
            format!("runs the data path on one thread, but `{role}` is not invoked; {remedy}")
        } else if let Some(role) = invoked.iter().find(|role| HELPERS.contains(role)) {
            format!("keeps blocking operations off its core, but `{role}` is invoked; {remedy}")
        } else if let Some(other) = callers_core.filter(|other| *other != core) {
            format!(
                "names core {}, but the invoking thread is pinned to core {}; expected only one of \
                 the two",
                core.0, other.0
            )
        } else {
            return Ok(());
        };
        Err(NodeError::contradiction(format!(
            "process.data_path_core {problem}"
        )))
    }
}
