//! The consensus module's agent, which takes a member through startup, operation and shutdown.

use std::path::PathBuf;

use taranis_archive::client::ArchiveContext;
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    halt::Halt,
    log_limiter::LogLimiter,
};
use taranis_transport::{client::Aeron, security::AccessControl};

use crate::{login::Credentials, mark::ClusterMark};

use super::{
    category::WARNING_PREFIX,
    context::ModuleContext,
    departure::{Departure, Leaving},
    error::ModuleError,
    files::ModuleFiles,
    member::{Member, SOON_NS},
    start::Starting,
};

/// Why a node ends that has taken its leader's snapshot, and is to be started again on its directories: [`needs_restart`](crate::node::needs_restart).
pub(crate) const NEEDS_RESTART: &str =
    "has taken its leader's snapshot, and begins anew from that: its node is to be started again";

/// A consensus module: makes its node a member of a cluster.
///
/// It is made over an Aeron client whose conductor has turns elsewhere: on the same thread before it, or on another; so have the node's driver, archive and
/// services. It never waits for any of them, and reads its streams while it does.
///
/// ```no_run
/// use taranis_archive::client::ArchiveContext;
/// use taranis_cluster::module::{ConsensusModule, ModuleContext, ModuleFiles};
/// # use taranis_runtime::io::Disk;
/// # use taranis_transport::client::Aeron;
///
/// # fn make(aeron: Aeron, disk: &mut dyn Disk) -> Result<(), Box<dyn std::error::Error>> {
/// let context = ModuleContext {
///     members: Some("0,host:9002,host:9003,host:9004,host:0,host:8010".parse()?),
///     ..ModuleContext::default()
/// };
/// let files = ModuleFiles::open(disk, &context.dir, 0)?;
/// let module = ConsensusModule::new(aeron, (context, ArchiveContext::default()), files, None)?;
/// // … an agent for a thread, or an invoker
/// # drop(module);
/// # Ok(())
/// # }
/// ```
pub struct ConsensusModule {
    name: String,
    stage: Stage,
    /// What tools see of it.
    mark: Option<ClusterMark>,
    said: LogLimiter,
    on_termination: Option<Halt>,
    leaving: Leaving,
}

enum Stage {
    Starting(Box<Starting>),
    Member(Box<Member>),
    /// What it knew last is being written.
    Closing(Box<ModuleFiles>),
    Ended,
}

impl ConsensusModule {
    /// A module, not started. Its archive is reached by IPC: an empty control channel is Aeron's default one, and the response stream is always that of
    /// this cluster's consensus module (08 §3.1). The mark file is made before, with `ClusterMark::create`; without one, tools see less.
    ///
    /// # Errors
    /// [`ModuleError::Setting`], [`ModuleError::Contradiction`].
    pub fn new(
        aeron: Aeron,
        (context, archive): (ModuleContext, ArchiveContext),
        files: ModuleFiles,
        mark: Option<ClusterMark>,
    ) -> Result<Self, ModuleError> {
        let members = context.check()?;
        Ok(Self {
            name: context.name(),
            stage: Stage::Starting(Box::new(Starting::new(
                aeron,
                (context, archive),
                members,
                files,
            ))),
            mark,
            said: LogLimiter::default(),
            on_termination: None,
            leaving: Leaving::default(),
        })
    }

    /// Has the node halted when an operator has ended the cluster: for a module that is a process's purpose.
    #[must_use]
    pub fn with_halt(mut self, halt: Halt) -> Self {
        self.on_termination = Some(halt);
        self
    }

    /// Lets a leader hand over before its process closes any agent.
    pub(crate) fn departing(mut self, departure: Departure) -> Self {
        self.leaving = Leaving::new(departure);
        self
    }

    /// Where the module's archive has its files, for what people are told of them.
    #[must_use]
    pub fn with_archive_in(mut self, directory: PathBuf) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.archive_dir = directory;
        }
        self
    }

    /// Has clients prove who they are, and looks at what they may do.
    #[must_use]
    pub fn with_access_control(mut self, guards: AccessControl) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.guards = guards;
        }
        self
    }

    /// What its archive and those of other members are shown, if not the credentials of the archive's context.
    #[must_use]
    pub fn with_archive_credentials(mut self, credentials: Option<Credentials>) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.archive.credentials = credentials;
        }
        self
    }

    /// Says in the mark file that the module lives, and what it has met.
    fn show(&mut self, cycle: &Cycle<'_>) {
        if let Some(mark) = &mut self.mark {
            mark.beat(cycle.now);
        }
        while let Some(fault) = self.stage.next_fault() {
            self.record(cycle, &fault);
        }
    }

    /// The cluster has ended: what is known is written, and the node told.
    fn terminate(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let turn = self.close_work(cycle)?;
        if turn == WorkStatus::Finished
            && let Some(halt) = &self.on_termination
        {
            halt.request(&self.name, "ended with its cluster, as an operator wanted");
        }
        Ok(turn)
    }

    fn record(&mut self, cycle: &Cycle<'_>, fault: &str) {
        if let Some(again) = self.said.admit(fault, cycle.now.mono_ns) {
            // The line already shows its level.
            let fault = fault.trim_start_matches(WARNING_PREFIX);
            tracing::warn!("{}: {fault}{again}", self.name);
        }
        if let Some(mark) = &mut self.mark {
            mark.record(cycle.now, fault);
        }
    }
}

impl Stage {
    /// The oldest fault that was not told yet.
    fn next_fault(&mut self) -> Option<String> {
        match self {
            Self::Starting(starting) => starting.next_fault(),
            Self::Member(member) => member.next_fault(),
            Self::Closing(_) | Self::Ended => None,
        }
    }
}

impl Agent for ConsensusModule {
    fn name(&self) -> &str {
        &self.name
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        if let Some(mark) = &self.mark {
            mark.signal_ready(cycle.now);
            mark.keep_up(cycle.heartbeats);
        }
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let worked = match &mut self.stage {
            Stage::Starting(starting) => match starting.work(cycle) {
                Ok(Some(mut member)) => {
                    (member.sessions).use_secret_ids(member.files.entropy, cycle.rng);
                    self.stage = Stage::Member(member);
                    Ok(1)
                }
                Ok(None) => Ok(0),
                Err(error) => Err(error),
            },
            Stage::Member(member) => self.leaving.work(member, cycle),
            Stage::Closing(_) => return self.terminate(cycle),
            Stage::Ended => return Ok(WorkStatus::Finished),
        };
        if matches!(&self.stage, Stage::Member(member) if member.needs_restart())
            && let Some(halt) = &self.on_termination
        {
            // Before services are told to end, and say why.
            halt.request(&self.name, NEEDS_RESTART);
        }
        if matches!(&self.stage, Stage::Member(member) if member.has_ended)
            && let Stage::Member(member) = std::mem::replace(&mut self.stage, Stage::Ended)
        {
            self.stage = Stage::Closing(Box::new(member.close(true)));
            return Ok(WorkStatus::Worked(1));
        }
        match &self.stage {
            Stage::Member(member) => member.ask_for_turn(cycle),
            _ => cycle.wake.at(cycle.now.mono_ns.saturating_add(SOON_NS)),
        }
        self.show(cycle);
        if let Err(error) = &worked {
            self.record(cycle, &error.to_string());
        }
        worked.map(WorkStatus::Worked).map_err(|error| {
            if let Stage::Member(member) = std::mem::replace(&mut self.stage, Stage::Ended) {
                member.close(false);
            }
            Fault::stop(error)
        })
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut files = match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Member(mut member) => {
                if member.is_leaving(cycle) {
                    member.ask_for_turn(cycle);
                    self.stage = Stage::Member(member);
                    return Ok(WorkStatus::Worked(0));
                }
                Box::new(member.close(true))
            }
            Stage::Closing(files) => files,
            Stage::Starting(_) | Stage::Ended => return Ok(WorkStatus::Finished),
        };
        files.work(cycle).map_err(Fault::count)?;
        if files.is_idle() {
            return Ok(WorkStatus::Finished);
        }
        self.stage = Stage::Closing(files);
        Ok(WorkStatus::Worked(0))
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        if let Some(mark) = &self.mark {
            mark.signal_terminated();
        }
    }
}
