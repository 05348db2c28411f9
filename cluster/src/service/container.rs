//! The service container, which is the agent that hosts a service and feeds it the log (09 §14).

use taranis_archive::client::ArchiveContext;
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    config::Nanos,
    cycle::Cycle,
    halt::{Cause, Halt, with_cause},
    heartbeat::Heartbeats,
    mem::Word64,
    readiness::wake_when_idle,
    scheduler::Probe,
};
use taranis_transport::client::Aeron;

use super::{
    clustered_service::ClusteredService,
    context::ServiceContext,
    counters::ServiceCounters,
    error::ContainerError,
    log::commit::CommitPosition,
    module::{Connecting, ControlAdapter, ModuleProxy},
    output::OutputSettings,
    recovery::RecoveryState,
    running::{End, Running},
    safeguards::Safeguards,
    snapshot::Loading,
    state::{CallbackFailure, ServiceState},
};
use crate::{
    archive_ops::{
        login::{ArchiveLogin, Credentials},
        snapshot::SnapshotReplay,
    },
    consensus::versions::{Supported, Validator},
    storage::mark::ClusterMark,
    timings::Timings,
};

const IPC: &str = "aeron:ipc";
/// The base stream id for the responses to a service's archive session.
const RESPONSE_STREAM: i32 = 121;
/// How long a container keeps trying to report a failed start to the consensus module.
const FAILED_ACK_NS: i64 = 5_000_000_000;
/// The polling interval for events that do not wake the agent, such as the arrival of a log image
/// or the end of the consensus module.
const POLL_INTERVAL_NS: i64 = 1_000_000;

/// The agent that hosts a clustered service. It joins the logs that the node's consensus module
/// announces, and invokes the service's callbacks for the committed events.
///
/// The conductor of its Aeron client must be run separately, either before the container on the
/// same thread or on another thread. The container itself never waits, but the service's callbacks
/// may ([`Cluster::idle`](super::Cluster::idle)).
///
/// ```no_run
/// use taranis_cluster::service::{
///     Cluster, ClientSession, ClusteredService, ServiceContainer, ServiceContext, ServiceError,
/// };
/// # use taranis_transport::client::Aeron;
///
/// struct Echo;
///
/// impl ClusteredService for Echo {
///     fn on_session_message(
///         &mut self,
///         cluster: &mut Cluster<'_>,
///         session: Option<ClientSession>,
///         _timestamp: i64,
///         message: &[u8],
///     ) -> Result<(), ServiceError> {
///         let Some(session) = session else { return Ok(()) };
///         Ok(session.send(cluster, message)?)
///     }
/// }
///
/// # fn make(aeron: Aeron) -> Result<(), taranis_cluster::service::ContainerError> {
/// let container = ServiceContainer::new(aeron, ServiceContext::default(), None, Box::new(Echo))?;
/// // … an agent for a thread, or an invoker, beside the client's conductor
/// # drop(container);
/// # Ok(())
/// # }
/// ```
pub struct ServiceContainer {
    name: String,
    aeron: Aeron,
    context: ServiceContext,
    service: Box<dyn ClusteredService>,
    counters: Option<ServiceCounters>,
    /// The mark file, or `None` while the started service's state owns it.
    mark: Option<ClusterMark>,
    stage: Stage,
    on_termination: Option<Halt>,
    archive: ArchiveLogin,
    validator: Validator,
    output: OutputSettings,
    /// When the service's background work is due.
    background_ns: Option<i64>,
    /// Whether rejections wait for their counter.
    has_uncounted: bool,
    /// The position up to which the service has applied the log, for the application's threads.
    applied_position: Word64,
    timings: Timings,
}

enum Stage {
    New,
    Connecting(Box<Connecting>),
    Recovering(Box<Recovering>),
    Loading(Box<Loading>),
    Running(Box<Running>),
    FailedStart(Box<FailedStart>),
    /// The container has ended, and no more callbacks may be invoked.
    Ended,
}

/// The start-up stage that waits for the consensus module's commit and recovery counters.
struct Recovering {
    control: ControlAdapter,
    module: ModuleProxy,
    commit: Option<CommitPosition>,
}

/// The stage after the service has failed to start. It reports the failure to the consensus module,
/// which then terminates the other services too.
struct FailedStart {
    module: ModuleProxy,
    error: ContainerError,
    deadline_ns: i64,
}

impl ServiceContainer {
    /// Creates a container, which starts when it is run as an agent.
    ///
    /// Create `mark` beforehand with `ClusterMark::create`.
    /// Without a mark file, tools can show less about the service.
    ///
    /// # Errors
    /// Returns [`ContainerError::Setting`] if a setting is invalid.
    pub fn new(
        aeron: Aeron,
        context: ServiceContext,
        mark: Option<ClusterMark>,
        service: Box<dyn ClusteredService>,
    ) -> Result<Self, ContainerError> {
        context.check()?;
        Ok(Self {
            name: context.name(),
            aeron,
            context,
            service,
            counters: None,
            mark,
            stage: Stage::New,
            on_termination: None,
            archive: ArchiveLogin::default(),
            validator: Validator::default(),
            output: OutputSettings::default(),
            background_ns: Some(i64::MIN),
            has_uncounted: false,
            applied_position: Word64::alone(0),
            timings: Timings::default(),
        })
    }

    /// Sets how to reach the node's archive, which stores the snapshots. Both control channels must
    /// be IPC channels. An empty channel selects Aeron's default.
    ///
    /// # Errors
    /// Returns [`ContainerError::Setting`] if a control channel is not an IPC channel.
    pub(crate) fn with_archive(mut self, archive: ArchiveContext) -> Result<Self, ContainerError> {
        for (key, channel) in [
            ("control_channel", &archive.control_channel),
            (
                "control_response_channel",
                &archive.control_response_channel,
            ),
        ] {
            if !channel.is_empty() && !channel.starts_with(IPC) {
                return Err(ContainerError::Setting {
                    key,
                    value: channel.clone(),
                    allowed: "an IPC channel",
                });
            }
        }
        self.archive = self.archive.with(archive);
        Ok(self)
    }

    /// Sets the credentials to present to the archive, in place of those in the archive context.
    #[must_use]
    pub(crate) fn with_archive_credentials(mut self, credentials: Option<Credentials>) -> Self {
        self.archive.set_credentials(credentials);
        self
    }

    /// Sets the rule by which the application version of the log and of a snapshot is accepted.
    pub(crate) const fn with_validator(mut self, validator: Validator) -> Self {
        self.validator = validator;
        self
    }

    pub(crate) const fn with_output(mut self, settings: OutputSettings) -> Self {
        self.output = settings;
        self
    }

    pub(crate) fn with_applied_position(mut self, word: Word64) -> Self {
        self.applied_position = word;
        self
    }

    pub(crate) fn with_timings(mut self, timings: Timings) -> Self {
        self.timings = timings;
        self
    }

    /// Returns the settings for this service's archive sessions (08 §3.1).
    fn archive_context(&self) -> ArchiveLogin {
        let ServiceContext {
            cluster_id,
            service_id,
            ..
        } = self.context;
        let channel = |given: &str, direction: &str| {
            if !given.is_empty() {
                return given.to_owned();
            }
            format!(
                "{IPC}?term-length=64k|alias=sc-{service_id}-archive-ctrl-{direction}-cluster-{cluster_id}"
            )
        };
        let archive = self.archive.context();
        self.archive.with(ArchiveContext {
            control_channel: channel(&archive.control_channel, "req"),
            control_response_channel: channel(&archive.control_response_channel, "resp"),
            control_response_stream_id: cluster_id
                .saturating_mul(100)
                .saturating_add(RESPONSE_STREAM)
                .saturating_add(service_id),
            client_name: self.name.clone(),
            ..archive.clone()
        })
    }

    /// Makes the container halt the node when the consensus module terminates the service normally.
    /// Use this if the process exists only to run the container. A failure halts the node in any
    /// case.
    #[must_use]
    pub fn with_halt(mut self, halt: Halt) -> Self {
        self.on_termination = Some(halt);
        self
    }

    /// Advances start-up to the next stage if possible, and returns the work count.
    fn advance(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, End> {
        if self.aeron.is_closed() {
            return Err(ContainerError::AeronClosed.into());
        }
        let (stage, work) = match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::New => (
                Stage::Connecting(Box::new(Connecting::new(&self.aeron, &self.context)?)),
                1,
            ),
            Stage::Connecting(connecting) => match connecting.poll(self.context.service_id)? {
                Ok((control, module)) => {
                    let recovering = Recovering {
                        control,
                        module,
                        commit: None,
                    };
                    (Stage::Recovering(Box::new(recovering)), 1)
                }
                Err(connecting) => (Stage::Connecting(Box::new(connecting)), 0),
            },
            Stage::Recovering(recovering) => self.recover(recovering, cycle)?,
            Stage::Loading(loading) => self.load(loading, cycle)?,
            Stage::FailedStart(mut failed) => {
                let is_unsent = matches!(failed.module.flush(), Ok(false));
                if !is_unsent || cycle.now.mono_ns >= failed.deadline_ns {
                    return Err(failed.error.into());
                }
                (Stage::FailedStart(failed), 0)
            }
            stage @ (Stage::Running(_) | Stage::Ended) => (stage, 0),
        };
        self.stage = stage;
        Ok(work)
    }

    /// Waits for the consensus module's counters, then loads the snapshot or starts the service.
    /// The commit counter is looked up first because it is created before the recovery counter,
    /// which exists only during start-up.
    fn recover(
        &mut self,
        mut recovering: Box<Recovering>,
        cycle: &mut Cycle<'_>,
    ) -> Result<(Stage, usize), End> {
        let (counters, cluster_id) = (self.aeron.counters(), self.context.cluster_id);
        let known = recovering.commit.take();
        let Some(commit) = known.or_else(|| CommitPosition::find(counters, cluster_id)) else {
            return Ok((Stage::Recovering(recovering), 0));
        };
        let Some(recovery) = RecoveryState::find(counters, cluster_id) else {
            recovering.commit = Some(commit);
            return Ok((Stage::Recovering(recovering), 0));
        };
        let mut state = ServiceState::new(
            self.aeron.clone(),
            &self.context,
            recovering.module,
            self.mark.take(),
            recovery,
        );
        state.stopwatch().log =
            (self.timings).add_log(&[&format!("service {}", self.context.service_id)]);
        state.set_validator(self.validator);
        state.set_settings(self.output.clone());
        let archive = self.archive_context();
        let mut running = Running::new(
            state,
            Safeguards::new(recovery),
            recovering.control,
            commit,
            archive.clone(),
        );
        if !recovery.has_snapshot() {
            let started = running.start(&mut *self.service, None, cycle);
            return self.finish_start(running, started, cycle);
        }
        let service_id = self.context.service_id;
        let Some(recording) = RecoveryState::snapshot_of(counters, cluster_id, service_id) else {
            let unnamed = ContainerError::SnapshotNeeded {
                leadership_term_id: recovery.leadership_term_id,
                log_position: recovery.log_position,
            };
            return self.finish_start(running, Err(CallbackFailure::Failed(unnamed)), cycle);
        };
        match SnapshotReplay::begin(&self.aeron, &archive, recording, None, cycle.now) {
            Ok(replay) => Ok((Stage::Loading(Box::new(Loading::new(running, replay))), 1)),
            Err(error) => {
                self.finish_start(running, Err(CallbackFailure::Failed(error.into())), cycle)
            }
        }
    }

    /// Loads the container's section of the snapshot, then starts the service and lets it read the
    /// rest.
    fn load(
        &mut self,
        mut loading: Box<Loading>,
        cycle: &mut Cycle<'_>,
    ) -> Result<(Stage, usize), End> {
        let loaded = match loading.poll(cycle) {
            Ok(false) => return Ok((Stage::Loading(loading), 0)),
            Ok(true) => {
                let Loading { running, stored } = &mut *loading;
                running.start(&mut *self.service, Some(stored), cycle)
            }
            Err(error) => Err(CallbackFailure::Failed(error.into())),
        };
        self.finish_start(loading.running, loaded, cycle)
    }

    /// Queues the ack that tells the consensus module whether the service has started.
    fn finish_start(
        &mut self,
        mut running: Running,
        started: Result<(), CallbackFailure>,
        cycle: &Cycle<'_>,
    ) -> Result<(Stage, usize), End> {
        let Err(broken) = started else {
            let supported = Supported::of(&self.service.versions());
            let is_typed = self.service.types(supported.highest).is_some();
            let conversions = super::typed::conversions_of(&*self.service);
            (running.state.module()).declare(supported, is_typed, &conversions);
            running.state.ack(self.aeron.client_id());
            return Ok((Stage::Running(Box::new(running)), 1));
        };
        let mut state = running.state;
        self.mark = state.mark().take();
        if let Some(mark) = &self.mark {
            mark.signal_failed_start();
        }
        let CallbackFailure::Failed(error) = broken else {
            return Err(End::Stopped);
        };
        state.module().explain_ack(&error.to_string());
        state.ack(-1);
        let failed = FailedStart {
            module: state.into_module(),
            error,
            deadline_ns: cycle.now.mono_ns.saturating_add(FAILED_ACK_NS),
        };
        Ok((Stage::FailedStart(Box::new(failed)), 1))
    }

    fn work(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, End> {
        match &mut self.stage {
            Stage::Running(running) => running.work(&mut *self.service, cycle),
            Stage::New
            | Stage::Connecting(_)
            | Stage::Recovering(_)
            | Stage::Loading(_)
            | Stage::FailedStart(_) => self.advance(cycle),
            Stage::Ended => Ok(0),
        }
    }

    /// Lets a running service do its background work if that is due. Returns the work count.
    fn work_in_background(&mut self, due_ns: i64, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = cycle.now.mono_ns;
        if !matches!(self.stage, Stage::Running(_)) {
            return 0;
        }
        if due_ns <= now_ns {
            let pause = self.service.do_background_work(cycle.now);
            self.background_ns = pause.map(|it| now_ns.saturating_add(Nanos::from(it).0));
        }
        self.background_ns.inspect(|due_ns| cycle.wake.at(*due_ns));
        usize::from(self.background_ns == Some(now_ns))
    }

    /// Records and returns the next non-fatal error that an event has queued, if there is one.
    fn next_fault(&mut self, cycle: &Cycle<'_>) -> Result<(), Fault> {
        if let Stage::Running(running) = &mut self.stage
            && let Some(error) = running.state.take_fault()
        {
            self.record(cycle, &error);
            return Err(Fault::count(error));
        }
        Ok(())
    }

    fn update_counters(&mut self) {
        if let (Stage::Running(running), Some(counters)) = (&mut self.stage, &mut self.counters) {
            (self.applied_position).store_release(running.applied_position());
            if let Some(took_ns) = running.take_snapshot_duration_ns() {
                counters.on_snapshot(took_ns);
            }
            let count = running.state.rejections();
            self.has_uncounted = !counters.show_rejections(count, &self.aeron, &self.context);
        }
    }

    fn record(&mut self, cycle: &Cycle<'_>, error: &ContainerError) {
        if let Some(counters) = &mut self.counters {
            counters.on_error();
        }
        if let Some(mark) = self.mark_mut() {
            mark.record(cycle.now, &error.to_string());
        }
    }

    fn mark_mut(&mut self) -> &mut Option<ClusterMark> {
        match &mut self.stage {
            Stage::Running(running) => running.state.mark(),
            Stage::Loading(loading) => loading.running.state.mark(),
            Stage::New
            | Stage::Connecting(_)
            | Stage::Recovering(_)
            | Stage::FailedStart(_)
            | Stage::Ended => &mut self.mark,
        }
    }

    /// Ends the container. It keeps the mark file so that the termination can be written there.
    fn end(&mut self) {
        self.mark = self.mark_mut().take();
        self.stage = Stage::Ended;
    }

    fn on_end(&mut self, end: End, cycle: &Cycle<'_>) -> Result<WorkStatus, Fault> {
        // Report the errors queued by `on_terminate` or by whatever ended the service.
        if let Stage::Running(running) = &mut self.stage {
            for error in running.state.take_faults() {
                tracing::warn!("{}: {error}", self.name);
                self.record(cycle, &error);
            }
        }
        let result = match end {
            // The Aeron client has closed, so report a fault. The process's supervisor then learns
            // that the service no longer runs.
            End::Stopped if self.aeron.is_closed() => Err(Fault::stop(ContainerError::AeronClosed)),
            End::Stopped => Ok(WorkStatus::Worked(0)),
            End::Terminated => {
                if let Some(halt) = &self.on_termination {
                    halt.request(&self.name, "the consensus module ended the service");
                }
                Ok(WorkStatus::Finished)
            }
            End::Failed(error) => {
                if let Stage::Running(running) = &mut self.stage {
                    running.state.module().send_failure(&error.to_string());
                }
                self.record(cycle, &error);
                let cause = match error {
                    // A consensus module that has failed ends its services at this position.
                    ContainerError::UnexpectedTermination {
                        termination_position: 0,
                        ..
                    } => Cause::Consequence,
                    _ => Cause::Other,
                };
                Err(with_cause(Fault::stop(error), cause))
            }
        };
        self.end();
        result
    }
}

impl Agent for ServiceContainer {
    fn name(&self) -> &str {
        &self.name
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let counters = ServiceCounters::add(&self.aeron, &self.context).map_err(Fault::stop)?;
        self.counters = Some(counters);
        if let Some(mark) = &self.mark {
            mark.signal_ready(cycle.now);
            mark.keep_up(Heartbeats::of(cycle));
        }
        Ok(())
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        if let Some(counters) = &mut self.counters {
            counters.on_duty_cycle(probe.now.mono_ns);
        }
        match &mut self.stage {
            Stage::Running(running) => running.has_work(probe.now.mono_ns) || self.has_uncounted,
            _ => true,
        }
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if let Some(counters) = &mut self.counters {
            counters.on_duty_cycle(cycle.now.mono_ns);
        }
        self.next_fault(cycle)?;
        let worked = self.work(cycle);
        if let Stage::Running(running) = &mut self.stage
            && running.may_sleep()
        {
            wake_when_idle(cycle.wake, cycle.now);
        } else {
            cycle
                .wake
                .at(cycle.now.mono_ns.saturating_add(POLL_INTERVAL_NS));
        }
        match worked {
            Ok(work) => {
                self.update_counters();
                let due_ns = self.background_ns;
                let more = due_ns.map_or(0, |due_ns| self.work_in_background(due_ns, cycle));
                Ok(WorkStatus::Worked(work.saturating_add(more)))
            }
            // In a shutdown, the thread of the Aeron client may stop before this one.
            Err(End::Stopped | End::Failed(ContainerError::AeronClosed))
                if self.aeron.is_closed()
                    && self.on_termination.as_ref().is_some_and(Halt::is_requested) =>
            {
                self.close_work(cycle)
            }
            Err(end) => self.on_end(end, cycle),
        }
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if let Stage::Running(running) = &mut self.stage {
            let end = running.terminate(&mut *self.service, cycle);
            self.on_end(end, cycle)?;
        }
        Ok(WorkStatus::Finished)
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.end();
        if let Some(mark) = &self.mark {
            mark.signal_terminated();
        }
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_IDLE
    }

    fn shown_state(&self) -> Option<&dyn std::any::Any> {
        let is_running = matches!(self.stage, Stage::Running(_));
        is_running.then(|| self.service.state_for_invoker())?
    }
}
