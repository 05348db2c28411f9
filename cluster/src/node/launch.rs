//! The methods with which an application decides where and how a node's agents run, and starts them.

use taranis_runtime::{
    agent::{Agent, AgentProfile},
    mem::mark_file::MarkAgent,
    pin::pinned_core,
    scheduler::Scheduler,
};
use taranis_transport::client::Aeron;

use super::{
    agents::Agents,
    application::{AgentThread, Placements, Watched},
    builder::NodeBuilder,
    error::NodeError,
    invoked::{self, Invoked},
    run::Running,
    settings::{NodeSettings, process::Process},
};
use crate::client::ClusterClient;

impl NodeBuilder {
    /// Adds an agent of the application, such as a gateway. Call this after adding the node's components.
    ///
    /// `make` receives a new client of the driver that the settings name. That client's conductor runs on
    /// the agent's thread. `role` names the agent in [`Self::invoke`], in `taranis top` and in the metrics.
    ///
    /// The agent must not block. It can [watch its own
    /// descriptors](taranis_runtime::io::NetOut::watch). At shutdown, it closes before the components.
    ///
    /// # Errors
    /// [`NodeError::Settings`] if the role is invalid or taken, or if `thread` names an unknown one.
    /// [`NodeError::Layout`] if the process may not use the core, and [`NodeError::Client`] if the driver
    /// cannot be reached.
    pub fn add_agent<A: Agent + 'static>(
        &mut self,
        settings: &NodeSettings,
        role: &'static str,
        thread: AgentThread,
        make: impl FnOnce(Aeron) -> A,
    ) -> Result<(), NodeError> {
        Placements::check(role, thread, &self.agents)?;
        self.use_driver(settings)?;
        let (aeron, conductor) = self.connect(settings, role)?;
        let client_role = self.placements.add(role, thread);
        self.add(client_role, Box::new(conductor));
        self.add(role, Box::new(Watched(make(aeron))));
        Ok(())
    }

    /// Returns a client of the cluster whose member this builder has, for [an agent](Self::add_agent) or
    /// for any other Aeron client of the member's driver. Call this after adding the member and its services.
    ///
    /// The client needs no settings. While that member leads, requests and responses pass through shared
    /// memory. While another leads, they go over UDP. The session stays the same.
    ///
    /// # Errors
    /// [`NodeError::Settings`] if no consensus module has been added, or if `cluster.members` lacks it.
    pub fn member_client(&mut self, settings: &NodeSettings) -> Result<ClusterClient, NodeError> {
        (self.own_member).client(&settings.filled(), &mut self.environment.rng)
    }

    /// Like [`Invoked::client`], before the node has started.
    ///
    /// # Errors
    /// Fails like [`Self::member_client`], and with [`NodeError::Client`] if the driver cannot be reached.
    pub fn add_invoked_client(
        &mut self,
        settings: &NodeSettings,
    ) -> Result<(Aeron, ClusterClient), NodeError> {
        self.connect_invoker()?;
        (self.own_member).invoked_client(Some(&settings.filled()), &mut self.environment.rng)
    }

    /// Gives the caller's loop an Aeron client, if there is a member and it has none yet.
    fn connect_invoker(&mut self) -> Result<(), NodeError> {
        if let Some(settings) = self.own_member.settings_to_connect() {
            let connected = self.connect(settings, "invoker")?;
            self.own_member.set_invoked(connected);
        }
        Ok(())
    }

    /// Replaces the default [scheduler](taranis_runtime::scheduler). `make` is called once for each
    /// thread that runs the node's agents, including the caller's own after `invoke`. A scheduler
    /// can tell by the agents' names which thread it serves.
    pub fn set_scheduler<S: Scheduler + 'static>(
        &mut self,
        make: impl Fn() -> S + Send + Sync + 'static,
    ) {
        self.make_scheduler = Some(Box::new(move || Box::new(make())));
    }

    /// Starts the node's threads. Without a [`Supervisor`](super::Supervisor), the caller must
    /// start the node again in the cases that [`Supervisor::run`](super::Supervisor::run) lists.
    ///
    /// [`Process`] has no fields for `process.data_path_core` and `process.cpuset_offsets`. They come
    /// from the settings with which the components were added.
    ///
    /// # Errors
    /// [`NodeError`] if the thread layout does not fit the machine, or if a thread or an `io_uring`
    /// instance cannot be created. Any threads that have already started are stopped.
    /// [`NodeError::Settings`] after [`Self::add_invoked_client`], whose client nothing would run.
    pub fn run(self, process: &Process) -> Result<Running, NodeError> {
        self.own_member.check_none_invoked()?;
        let may_be_held_up = self.may_be_held_up();
        let threading = process.resolve_here().map_err(NodeError::Settings)?;
        let drains = self.own_member.drains();
        Running::start(self, &threading, may_be_held_up, drains)
    }

    /// Starts the node as [`Self::run`] does, except that the agents with the given roles get no
    /// thread. The caller runs their duty cycles through the returned value.
    ///
    /// The roles are those of thread layouts: `conductor`, `sender`, `receiver`, `chores`,
    /// `signals`, `archive-conductor`, `consensus-client`, `consensus`, `consensus-admin`,
    /// `service-client` and `service`. Further services have `service-1-client`, `service-1` and so
    /// on. A dedicated archive also has `archive-recorder` and `archive-replayer`. Invoking
    /// `consensus` also invokes `consensus-admin`.
    ///
    /// A role that ends in `*` matches all roles with that prefix. Keep a component together with
    /// its Aeron client, as `consensus*` does. `["*"]` also selects the agents that wait for the
    /// disk, so prefer [`Self::invoke_data_path`]. The `pulse` thread always runs, so that
    /// heartbeats continue while a callback or a disk blocks the caller.
    ///
    /// Of the settings for cores, only `process.data_path_core` pins the caller. A warning names any other that
    /// has no effect.
    ///
    /// ```no_run
    /// # use taranis_cluster::node::{NodeSettings, NodeBuilder};
    /// # use taranis_runtime::{config::system_environment, invoker::CycleStatus};
    /// # fn my_own_work() -> usize { 0 }
    /// let settings = NodeSettings::load(&["node.toml".into()], system_environment, &[])?;
    /// let mut builder = NodeBuilder::new()?;
    /// builder.add_driver(&settings)?;
    /// builder.add_archive(&settings)?;
    /// builder.add_member(&settings, None)?;
    ///
    /// let mut node = builder.invoke(&settings.process, &["consensus*"])?;
    /// while let CycleStatus::Worked(work) = node.cycle()? {
    ///     if work + my_own_work() == 0 {
    ///         std::hint::spin_loop();
    ///     }
    /// }
    /// let reason = node.wait()?;
    /// println!("{}: {}", reason.by, reason.why);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError::Layout`] if a role matches no agent or the thread layout does not fit the
    /// machine. It also fails if a thread or an `io_uring` instance cannot be created.
    /// [`NodeError::Settings`] if `process.data_path_core` is set, and the roles are only a part of the
    /// data path or mix it with agents that block.
    pub fn invoke(mut self, process: &Process, roles: &[&str]) -> Result<Invoked, NodeError> {
        self.add_file_agents();
        let may_be_held_up = self.may_be_held_up();
        let mut mine = invoked::take(&mut self.agents, roles)?;
        self.placements.take_along(&mut mine, &mut self.agents);
        let threading = process.resolve_here().map_err(NodeError::Settings)?;
        threading.check_invoked(&roles_of(&mine), &roles_of(&self.agents), pinned_core())?;
        let roles = [roles_of(&mine), roles_of(&self.agents)];
        for what in threading.unused_when_invoked(&roles, self.placements.pinned(), pinned_core()) {
            tracing::warn!(
                "{what} pins nothing, because the application invokes that agent. Pin the invoking \
                 thread, or use process.data_path_core with `invoke_data_path`"
            );
        }
        self.connect_invoker()?;
        let mut member = std::mem::take(&mut self.own_member);
        member.invoke_with(&mut mine);
        let running = Running::start(self, &threading, may_be_held_up, member.drains())?;
        Invoked::new(running, mine, member)
    }

    /// Like [`Self::invoke`], for the agents that a message passes through: those of the driver, the
    /// archive, the consensus module and the services, as far as the node has them.
    ///
    /// A message then crosses no thread. Creating files, syncing them, resolving names and
    /// checking passwords stay on other threads. If `process.data_path_core` is set, the first duty
    /// cycle pins the thread that runs it to that core, and those other threads avoid it.
    ///
    /// # Errors
    /// Fails like [`Self::invoke`].
    pub fn invoke_data_path(self, process: &Process) -> Result<Invoked, NodeError> {
        let roles = invoked::data_path(&self.agents);
        self.invoke(process, &roles)
    }

    /// Notes those of a component's settings that concern the whole process.
    pub(super) fn take_process_settings(&mut self, settings: &NodeSettings) {
        self.is_low_latency |= settings.tuning.low_latency;
    }

    /// Returns the agents, for a caller that runs them itself.
    pub(crate) fn into_agents(mut self) -> Agents {
        self.add_file_agents();
        self.agents
    }

    /// Adds the agents that write heartbeats to mark files, and that watch the stored files. Call it after
    /// adding all components.
    pub(super) fn add_file_agents(&mut self) {
        if let Some(watch) = self.data_watch.take().filter(|it| !it.is_empty()) {
            self.add("chores", Box::new(watch));
        }
        let marks = std::mem::take(&mut self.marks);
        if !marks.is_empty() {
            self.add("marks", Box::new(MarkAgent::new(marks)));
        }
    }

    /// Returns whether application code or disk I/O may stall any agent's thread.
    pub(super) fn may_be_held_up(&self) -> bool {
        let mut agents = self.agents.iter();
        agents.any(|(_, agent)| agent.profile().has(AgentProfile::MAY_BE_HELD_UP))
    }
}

fn roles_of(agents: &Agents) -> Vec<&'static str> {
    agents.iter().map(|(role, _)| *role).collect()
}
