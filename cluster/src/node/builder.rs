//! The node builder (`NodeBuilder`), which holds components that have been created from settings
//! but are not running yet.

use std::{
    mem,
    path::{Path, PathBuf},
};

use taranis_archive::conductor::inspector::RepairLink;
use taranis_runtime::{
    agent::Agent,
    bus_error,
    halt::Halt,
    io::{BlockingOpCounter, BlockingWorker},
    mem::{
        dir_lock::{DirectoryLock, LOCK_FILE_NAME, Predecessors},
        mark_file::MarkRelay,
    },
    signals::{SignalAgent, Signals},
};
use taranis_transport::{
    client::{
        Aeron, Connect, Handlers,
        aeron::{announce_presence, omit_remote_waker},
    },
    cnc::DriverHeartbeat,
    driver::{SendHold, directory::Takeover},
    security::AccessControl,
};

use super::{
    agents::{self, Agents, Connected, MODULE_ROLE, client_context, service_roles},
    application::{OwnMember, Placements},
    checks::{Part, shared_driver::DriverClaims},
    directories::{LockedDirectory, Role, check_owner_of_driver_dir, hold},
    encryption::check_driver,
    environment::{Environment, Network},
    error::NodeError,
    metrics::Component,
    run::{
        data_watch::{DataWatch, LossNote},
        directory_watch::DirectoryWatch,
    },
    security::Security,
    settings::{NodeSettings, ProcessRole, cluster::ModuleChoice},
    wakers::EarlyWakers,
};
use crate::{
    archive_ops::login::Credentials,
    module::{Departure, SingleRead},
    service::{ClusteredService, ServiceContext},
    storage::{node_state::CleanStop, stored_identity::SharedIdentity},
};

/// The value of `HaltReason::by` when the embedding application requested the shutdown.
pub(super) const BY_PROGRAM: &str = "program";

/// A builder for a process that runs a media driver, an archive, a cluster member or a backup.
///
/// Add the components, and then start them with [`Self::run`]. Clients can reach a component as
/// soon as it has been added, but it responds only after it has been started.
///
/// The builder installs signal handlers when it is created, unless it comes from `without_signals`.
#[must_use = "nothing runs before `run` or `invoke`"]
pub struct NodeBuilder {
    pub(super) halt: Halt,
    /// The stop flag of the node's supervisor, which outlives each start of the node.
    pub(super) supervisor: Halt,
    pub(crate) departure: Departure,
    pub(crate) single_read: SingleRead,
    pub(crate) agents: Agents,
    pub(super) placements: Placements,
    pub(super) own_member: OwnMember,
    pub(super) blocking_ops: BlockingOpCounter,
    /// The driver's directory, and whether to delete it after the driver has stopped.
    pub(super) driver_directory: Option<(PathBuf, bool)>,
    pub(super) wakers: Option<EarlyWakers>,
    /// The hold on the driver's sender, until an archive takes it.
    send_hold: Option<SendHold>,
    /// The archive's directory, if this process runs an archive.
    archive_directory: Option<PathBuf>,
    /// The cluster to which that archive belongs.
    archive_owner: SharedIdentity,
    /// The link to that archive, until a consensus module takes it.
    pub(super) repair: Option<RepairLink>,
    /// The components that `/readyz` waits for.
    pub(super) components: Vec<Component>,
    /// A handle for updating the driver's heartbeat before the driver runs, and later while its
    /// thread is stalled.
    pub(super) driver_heartbeat: Option<DriverHeartbeat>,
    /// The relays that carry the components' heartbeats to their mark files.
    pub(super) marks: Vec<MarkRelay>,
    /// The termination signals, if this builder handles them.
    pub(super) signals: Option<Signals>,
    /// The locks on the directories in use. They are held until the node has stopped.
    pub(super) locks: Vec<DirectoryLock>,
    /// `None` in the simulator, whose files are not the operating system's.
    pub(super) data_watch: Option<DataWatch>,
    pub(super) claims: DriverClaims,
    pub(super) clean_stop: Option<CleanStop>,
    pub(super) loss_note: Option<LossNote>,
    pub(super) make_scheduler: Option<super::run::SchedulerFactory>,
    /// How long the kernel busy-polls the driver's sockets.
    pub(super) busy_poll: std::time::Duration,
    /// Whether a component has the low-latency profile, which concerns the whole process.
    pub(super) is_low_latency: bool,
    pub(super) environment: Environment,
    pub(super) security: Security,
    /// Whether a member gets an admin agent. A simulated member has no remote tools to serve.
    pub(super) serves_admin: bool,
}

impl NodeBuilder {
    /// Creates a builder without components, and installs the signal handlers.
    ///
    /// The builder starts with the agents that every process has: the worker for blocking
    /// operations, the name resolver, and the agent that polls for signals.
    ///
    /// # Errors
    /// [`NodeError::System`] if the signal handlers cannot be installed.
    pub fn new() -> Result<Self, NodeError> {
        let refused = |cause| NodeError::system("signal handlers", cause);
        bus_error::explain().map_err(refused)?;
        let mut builder = Self::without_signals();
        let signals = SignalAgent::new(builder.halt()).map_err(refused)?;
        builder.signals = Some(signals.signals());
        builder.add("signals", Box::new(signals));
        Ok(builder)
    }

    /// Creates a builder without components, for an application that handles signals itself.
    pub fn without_signals() -> Self {
        let mut builder = Self::within(Environment::of_system(), Halt::new());
        builder.serves_admin = true;
        builder
    }

    /// Adds a complete cluster member: a driver, an archive, a consensus module and `service`.
    ///
    /// # Errors
    /// The errors of [`NodeSettings::check`], and of adding each component.
    pub fn with_member(
        mut self,
        settings: &NodeSettings,
        service: impl ClusteredService + 'static,
    ) -> Result<Self, NodeError> {
        settings.check(ProcessRole::Node)?;
        self.add_driver(settings)?;
        self.add_archive(settings)?;
        self.add_member(settings, Some(Box::new(service)))?;
        Ok(self)
    }

    /// Creates a builder without components or signal handlers in the given environment.
    pub(crate) fn within(environment: Environment, halt: Halt) -> Self {
        let (worker, blocking_ops) = BlockingWorker::new();
        let (resolver, blocking_ops) = blocking_ops.with_resolver();
        let data_watch = (environment.network != Network::Simulated).then(DataWatch::default);
        Self {
            halt,
            supervisor: Halt::new(),
            departure: Departure::default(),
            single_read: SingleRead::default(),
            agents: vec![
                ("chores", Box::new(worker)),
                ("resolver", Box::new(resolver)),
            ],
            placements: Placements::default(),
            own_member: OwnMember::default(),
            blocking_ops,
            driver_directory: None,
            wakers: None,
            send_hold: None,
            archive_directory: None,
            archive_owner: SharedIdentity::default(),
            repair: None,
            components: Vec::new(),
            driver_heartbeat: None,
            marks: Vec::new(),
            signals: None,
            locks: Vec::new(),
            data_watch,
            claims: DriverClaims::default(),
            clean_stop: None,
            loss_note: None,
            make_scheduler: None,
            busy_poll: std::time::Duration::ZERO,
            is_low_latency: false,
            environment,
            security: Security::default(),
            serves_admin: false,
        }
    }

    /// Returns the node's halt handle, which can request an orderly shutdown or detect such a
    /// request.
    pub fn halt(&self) -> Halt {
        self.halt.clone()
    }

    /// Adds a media driver in the directory that the settings name. Clients can attach from now on.
    ///
    /// If another driver is starting in that directory, this blocks for at most the driver timeout.
    ///
    /// # Errors
    /// [`NodeError::InUse`] if another process holds the directory, [`NodeError::Directory`] if it
    /// cannot be prepared, and [`NodeError::Driver`] if the driver fails to start.
    pub fn add_driver(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        self.take_process_settings(settings);
        let directory = settings.aeron_dir();
        check_owner_of_driver_dir(settings, &self.environment)?;
        let before = self.hold("driver.dir", &directory, LOCK_FILE_NAME)?;
        // A stranger may have been quicker to create it.
        check_owner_of_driver_dir(settings, &self.environment)?;
        let names = self.environment.names();
        let Environment { disk, time, .. } = &mut self.environment;
        let takeover = Takeover::new(&directory, &settings.driver, time.now()).locked(before);
        let prepared = time.until(|now| takeover.poll(&names, &mut **disk, now))?;
        if let Some(saved) = prepared.saved_errors {
            tracing::warn!("existing errors saved to: {}", saved.display());
        }
        if self.environment.network != Network::Simulated {
            self.wakers = Some(EarlyWakers::new(&settings.process, &directory));
        }

        let (made, driver_heartbeat, send_hold, plain_traffic) =
            agents::driver(settings, &mut self.environment, self.halt.clone())?;
        (self.driver_heartbeat, self.send_hold) = (Some(driver_heartbeat), Some(send_hold));
        self.security.plain_traffic = plain_traffic;
        self.agents.extend(made);
        if self.environment.network != Network::Simulated {
            self.add(
                "chores",
                Box::new(DirectoryWatch::new(&directory, self.halt())),
            );
        }
        let busy_poll = settings.tuning.socket_busy_poll;
        self.busy_poll = busy_poll.try_into().unwrap_or_default();
        self.driver_directory = Some((directory, settings.driver.dir_delete_on_shutdown));
        Ok(())
    }

    /// Adds an archive. It uses the driver that the settings name, in this process or in another.
    ///
    /// This blocks while the archive opens and repairs its catalog.
    ///
    /// # Errors
    /// [`NodeError::InUse`] if another process holds the archive's directory, and
    /// [`NodeError::Archive`] if the archive cannot be opened.
    pub fn add_archive(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        self.use_driver(settings)?;
        self.security
            .admit(Part::Archive, settings, &self.environment)?;
        Role::Archive.check(&*self.environment.disk, &settings.archive.storage.dir)?;
        let before = self.hold("archive.dir", &settings.archive.storage.dir, LOCK_FILE_NAME)?;
        self.claims.add_archive(settings, &self.environment)?;
        self.archive_directory = Some(settings.archive.storage.dir.clone());
        self.components.push(Component::archive(settings));
        self.add_flushes();
        let given = mem::take(&mut self.security.archive);
        let users = settings.archive.access.users.as_deref();
        let access_control = self.with_users(given, "archive", users)?;
        let (hold, owner) = (self.send_hold.take(), self.archive_owner.clone());
        let ((made, relay), repair) = agents::archive(
            &settings.filled(),
            &mut self.environment,
            before,
            access_control,
            hold,
            owner,
        )?;
        self.repair = repair;
        if let Some(watch) = &mut self.data_watch {
            watch.add(&settings.archive.storage.dir);
        }
        self.add_marked(made, relay);
        Ok(())
    }

    /// Prepares for a component that uses the driver which the settings name.
    pub(super) fn use_driver(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        self.take_process_settings(settings);
        check_driver(self, settings)
    }

    /// Applies a section's users file, unless the application has set an authenticator.
    fn with_users(
        &mut self,
        mut given: AccessControl,
        section: &str,
        file: Option<&Path>,
    ) -> Result<AccessControl, NodeError> {
        if given.authenticator.is_none() {
            let (environment, agents) = (&mut self.environment, &mut self.agents);
            given.authenticator = self.security.users(section, file, environment, agents)?;
        }
        Ok(given)
    }

    /// Returns a consensus module's admin agent, if it has one. Call this before the module takes
    /// its access control.
    pub(super) fn admin_agent(
        &mut self,
        settings: &NodeSettings,
        aeron: &Aeron,
    ) -> Result<Agents, NodeError> {
        if !self.serves_admin {
            return Ok(Vec::new());
        }
        let has_authenticator = self.security.cluster.authenticator.is_some();
        let (environment, agents) = (&mut self.environment, &mut self.agents);
        let (has_archive, timings) = (
            self.archive_directory.is_some(),
            environment.timings.clone(),
        );
        let safety = super::checks::safety::of(settings, has_archive);
        let users = |section: &str, file: Option<&Path>| {
            self.security.users(section, file, environment, agents)
        };
        super::admin::agent(settings, aeron, has_authenticator, safety, timings, users)
    }

    /// Adds the fsync worker, if there is none yet. Components with durable files need it.
    fn add_flushes(&mut self) {
        const ROLE: &str = "flushes";
        if self.agents.iter().any(|(role, _)| *role == ROLE) {
            return;
        }
        let (worker, blocking_ops) = self.blocking_ops.clone().with_flushes();
        self.agents.push((ROLE, Box::new(worker)));
        self.blocking_ops = blocking_ops;
    }

    /// Sets the access control of the consensus module that [`Self::add_member`] adds later. It
    /// decides which clients may open a session, and which may request a snapshot.
    ///
    /// All members must make the same decisions. An authenticator that is set here takes precedence
    /// over the file in `cluster.users`. On a network without encryption, the archive needs one too.
    ///
    /// ```no_run
    /// # use taranis_cluster::node::NodeBuilder;
    /// # use taranis_transport::security::{Authenticator, AccessControl, Verdict};
    /// /// Accepts clients that know the password.
    /// #[derive(Default)]
    /// struct Word(Vec<i64>);
    ///
    /// impl Authenticator for Word {
    ///     fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], _now_ms: i64) {
    ///         if encoded_credentials == b"sesame" {
    ///             self.0.push(session_id);
    ///         }
    ///     }
    ///
    ///     fn on_connected_session(&mut self, session_id: i64, _now_ms: i64) -> Verdict {
    ///         if self.0.contains(&session_id) {
    ///             Verdict::Authenticated(b"ali baba".to_vec())
    ///         } else {
    ///             Verdict::Rejected
    ///         }
    ///     }
    ///
    ///     fn on_decided_session(&mut self, session_id: i64) {
    ///         self.0.retain(|id| *id != session_id);
    ///     }
    /// }
    ///
    /// # fn guard(builder: &mut NodeBuilder) {
    /// builder.set_cluster_access_control(AccessControl {
    ///     authenticator: Some(Box::new(Word::default())),
    ///     ..AccessControl::default()
    /// });
    /// # }
    /// ```
    pub fn set_cluster_access_control(&mut self, access_control: AccessControl) {
        self.security.cluster = access_control;
    }

    /// Sets the access control of the archive that [`Self::add_archive`] adds later.
    ///
    /// The archive's clients include the node's own components and the archives of other members,
    /// which present `archive.credentials`. An authenticator that is set here takes precedence over
    /// the file in `archive.users`.
    pub fn set_archive_access_control(&mut self, access_control: AccessControl) {
        self.security.archive = access_control;
    }

    /// Sets the credentials that components added from now on present to their own archive and to
    /// the archives of other members. They override `archive.credentials`.
    ///
    /// An archive that replicates from another archive presents them too, but does not answer
    /// challenges.
    pub fn set_archive_credentials(&mut self, credentials: Credentials) {
        self.security.credentials.to_archives = Some(credentials);
    }

    /// Sets the credentials with which the backup that [`Self::add_backup`] adds later
    /// authenticates to members and answers their challenges. They override `backup.credentials`.
    pub fn set_backup_credentials(&mut self, credentials: Credentials) {
        self.security.credentials.to_members = Some(credentials);
    }

    /// Adds the components that turn a driver and an archive into a cluster member: the consensus
    /// module and its service. Either of them may run in a separate process instead.
    ///
    /// If there are several services, add the others with [`Self::add_service_as`]. Call both
    /// methods after `add_driver` and `add_archive`, because components that share a thread run in
    /// the order in which they were added, and close in the reverse order.
    ///
    /// # Errors
    /// [`NodeError::InUse`] if another process holds the cluster directory, [`NodeError::Client`]
    /// if the driver cannot be reached, [`NodeError::Service`] if a setting of the service is
    /// invalid, and [`NodeError::Mark`] if a mark file cannot be created.
    pub fn add_member(
        &mut self,
        settings: &NodeSettings,
        service: Option<Box<dyn ClusteredService>>,
    ) -> Result<(), NodeError> {
        self.use_driver(settings)?;
        self.security
            .admit(Part::Member, settings, &self.environment)?;
        let before = self.hold_cluster_dir(settings)?;
        self.claims.add_member(settings, &self.environment)?;
        self.components.push(Component::member(settings));
        match settings.cluster.components.module {
            ModuleChoice::Own => self.add_module(settings, before)?,
            ModuleChoice::None => {}
        }
        let Some(service) = service else {
            return Ok(());
        };
        let context = settings.cluster.service_context();
        self.check_service(settings, &context)?;
        self.start_service(settings, context, service, before)
    }

    /// Adds the consensus module, preceded by its own Aeron client.
    fn add_module(
        &mut self,
        settings: &NodeSettings,
        before: Predecessors,
    ) -> Result<(), NodeError> {
        let settings = &settings.filled();
        self.add_flushes();
        let name = settings.cluster.context.name();
        let connected = self.connect(settings, &name)?;
        let admin = self.admin_agent(settings, &connected.0)?;
        let given = mem::take(&mut self.security.cluster);
        let users = settings.cluster.components.users.as_deref();
        let access_control = self.with_users(given, "cluster", users)?;
        let archive_directory = self.archive_directory.as_deref();
        self.clean_stop = CleanStop::of(&settings.cluster.context.dir, archive_directory);
        let mut files = agents::module_files(settings, &mut self.environment, archive_directory)?;
        files.identity.share_with(self.archive_owner.clone());
        let links = agents::ModuleLinks {
            departure: self.departure.clone(),
            embedding: self
                .own_member
                .add_module(settings, connected.0.client_id()),
            single_read: self.single_read.clone(),
            repair: self.repair.take(),
        };
        let start = self.component_start(settings, before);
        let (made, relay) = agents::module(start, connected, files, access_control, links)?;
        self.add_marked(made, relay);
        self.agents.extend(admin);
        if let Some(watch) = &mut self.data_watch {
            self.loss_note = Some(watch.add_member(&settings.cluster.context.dir));
        }
        Ok(())
    }

    /// Adds a cluster backup, which uses the node's driver and archive and keeps its files in
    /// `cluster.dir`. A member can later start from that directory and the archive's directory.
    ///
    /// First call [`NodeSettings::fill_for_backup`], `add_driver` and `add_archive`.
    ///
    /// # Errors
    /// [`NodeError::InUse`], [`NodeError::Client`], [`NodeError::Backup`], or [`NodeError::Mark`]
    /// if a member uses or has used the directory.
    pub fn add_backup(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        self.use_driver(settings)?;
        self.security
            .admit(Part::Backup, settings, &self.environment)?;
        let before = self.hold_cluster_dir(settings)?;
        self.add_flushes();
        self.claims.add_backup(settings, &self.environment)?;
        self.components.push(Component::backup(settings));
        let name = format!("cluster-backup-{}", settings.cluster.context.cluster_id);
        let connected = self.connect(settings, &name)?;
        let archive_directory = self.archive_directory.clone();
        let start = self.component_start(settings, before);
        let (made, relay) = agents::backup(start, connected, archive_directory.as_deref())?;
        if let Some(watch) = &mut self.data_watch {
            watch.add(&settings.cluster.context.dir);
        }
        self.add_marked(made, relay);
        Ok(())
    }

    /// Adds only a service, with the id `cluster.service_id`, for a process separate from the
    /// consensus module's.
    ///
    /// The consensus module may be Aeron's, or a Taranis module whose `cluster.service` is `none`.
    /// Both processes must use the same driver and the same `cluster.dir`. This process stops when
    /// the consensus module does.
    ///
    /// # Errors
    /// As [`Self::add_member`].
    pub fn add_service(
        &mut self,
        settings: &NodeSettings,
        service: Box<dyn ClusteredService>,
    ) -> Result<(), NodeError> {
        self.add_service_as(settings, settings.cluster.components.service_id, service)
    }

    /// Adds a service with the given id, next to other services or in the consensus module's
    /// process.
    ///
    /// A node has `cluster.service_count` services, numbered from 0, in any number of processes. If
    /// the [`ThreadingMode`](super::ThreadingMode) gives the service its own thread, every service
    /// gets one.
    ///
    /// ```no_run
    /// # use taranis_cluster::{node::{NodeError, NodeSettings, NodeBuilder}, service::ClusteredService};
    /// # fn add(builder: &mut NodeBuilder, settings: &NodeSettings, [orders, prices, audit]: [Box<dyn ClusteredService>; 3]) -> Result<(), NodeError> {
    /// builder.add_member(settings, Some(orders))?; // whose cluster.service_count is 3
    /// builder.add_service_as(settings, 1, prices)?;
    /// builder.add_service_as(settings, 2, audit)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Self::add_member`]. [`NodeError::Settings`] if another service in this process has the
    /// id, or if the id is out of range for the consensus module in this process.
    pub fn add_service_as(
        &mut self,
        settings: &NodeSettings,
        service_id: i32,
        service: Box<dyn ClusteredService>,
    ) -> Result<(), NodeError> {
        self.use_driver(settings)?;
        let mut context = settings.cluster.service_context();
        if service_id != context.service_id {
            (context.service_id, context.service_name) = (service_id, String::new());
        }
        self.check_service(settings, &context)?;
        let lock = format!("taranis-service-{service_id}.lock");
        let before = self.hold("cluster.dir", &context.cluster_dir, &lock)?;
        self.start_service(settings, context, service, before)
    }

    /// Checks that the service id is unused in this process and, if the consensus module is in this
    /// process, less than its service count.
    fn check_service(
        &self,
        settings: &NodeSettings,
        context: &ServiceContext,
    ) -> Result<(), NodeError> {
        context.check()?;
        let service_id = context.service_id;
        let has = |role: &str| self.agents.iter().any(|(one, _)| *one == role);
        let refused = |fault: String| Err(NodeError::contradiction(format!("cluster.{fault}")));
        if has(service_roles(service_id).1) {
            return refused(format!(
                "service_id=`{service_id}` is invalid; expected an id that no other service of this process has"
            ));
        }
        let fault = settings.cluster.fault_of_service(service_id);
        fault.filter(|_| has(MODULE_ROLE)).map_or(Ok(()), refused)
    }

    fn start_service(
        &mut self,
        settings: &NodeSettings,
        context: ServiceContext,
        service: Box<dyn ClusteredService>,
        before: Predecessors,
    ) -> Result<(), NodeError> {
        if !service.is_built_in() {
            self.placements
                .add_service(service_roles(context.service_id).1);
        }
        let connected = self.connect(settings, &context.name())?;
        let applied_position = self.own_member.add_service();
        let start = self.component_start(settings, before);
        let (made, relay) = agents::service(start, connected, context, service, applied_position)?;
        self.single_read.add_service();
        self.add_marked(made, relay);
        Ok(())
    }

    fn component_start<'a>(
        &'a mut self,
        settings: &'a NodeSettings,
        before: Predecessors,
    ) -> agents::ComponentStart<'a> {
        agents::ComponentStart {
            settings,
            environment: &mut self.environment,
            before,
            halt: self.halt.clone(),
            credentials: &self.security.credentials,
        }
    }

    /// Adds a component's agents, and the relay that carries its heartbeat to its mark file.
    fn add_marked(&mut self, made: Agents, relay: MarkRelay) {
        self.agents.extend(made);
        self.marks.push(relay);
    }

    pub(crate) fn add(&mut self, role: &'static str, agent: Box<dyn Agent>) {
        self.agents.push((role, agent));
    }

    /// Connects a client to the driver that the settings name. A driver in this process has created
    /// its CnC file already. For a driver in another process, this waits.
    pub(crate) fn connect(
        &self,
        settings: &NodeSettings,
        name: &str,
    ) -> Result<Connected, NodeError> {
        let (context, names) = (client_context(settings, name), self.environment.names());
        let time = &self.environment.time;
        if let Some(driver_heartbeat) = &self.driver_heartbeat {
            // Refresh the driver's heartbeat, because opening an archive may have taken longer than
            // the driver timeout.
            driver_heartbeat.beat(time.now().epoch_ms());
        }
        let own_driver = self.driver_directory.as_ref().map(|it| &it.0);
        let is_own = own_driver == Some(&context.aeron_dir);
        let mut connect = Connect::new(context, Handlers::default(), time.now())?;
        if is_own {
            omit_remote_waker(&mut connect);
        } else {
            announce_presence(&mut connect);
        }
        Ok(time.until(|now| connect.poll(now, &names))?)
    }

    fn hold_cluster_dir(&mut self, settings: &NodeSettings) -> Result<Predecessors, NodeError> {
        let directory = &settings.cluster.context.dir;
        Role::Cluster.check(&*self.environment.disk, directory)?;
        self.hold("cluster.dir", directory, LOCK_FILE_NAME)
    }

    /// Locks a directory until the node stops, and returns the previous holders of the lock.
    fn hold(&mut self, key: &str, directory: &Path, lock: &str) -> Result<Predecessors, NodeError> {
        let LockedDirectory { lock, before } = hold(key, directory, lock, &mut self.environment)?;
        self.locks.extend(lock);
        Ok(before)
    }
}
