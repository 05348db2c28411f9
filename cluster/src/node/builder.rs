//! The node builder (`NodeBuilder`), which holds components that have been created from settings but are
//! not running yet.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    agent::Agent,
    bus_error,
    config::ConfigError,
    halt::Halt,
    io::{BlockingOpCounter, BlockingWorker},
    mem::{
        dir_lock::{DirectoryLock, LOCK_FILE_NAME, Predecessors},
        mark_file::{MarkAgent, MarkRelay},
    },
    signals::{SignalAgent, Signals},
};
use taranis_transport::{
    client::{Connect, Handlers},
    cnc::DriverHeartbeat,
    driver::{TerminationRule, TerminationValidator, directory::Takeover},
    security::{AccessControl, PasswordCounter, PasswordWorker, UserAuthenticator, Users},
};

use super::{
    agents::{self, Agents, Connected, MODULE_ROLE, Shown, client_context, service_roles},
    cluster_settings::ModuleChoice,
    directories::{Held, Role, hold},
    environment::Environment,
    error::NodeError,
    settings::{NodeSettings, ProcessRole},
};
use crate::{
    identity::IdentityFiles,
    login::Credentials,
    module::ModuleFiles,
    service::{ClusteredService, ServiceContext},
};

/// Who asked, in the halt's reason, when a client ended the driver.
pub(super) const BY_CLIENT: &str = "client";
/// Who asked, when it was the program around the parts.
pub(super) const BY_PROGRAM: &str = "program";

/// Agents by role, and what is to be cleaned up around them.
///
/// Signals are taken over as soon as this exists, unless the program minds them itself; each part is reachable as soon as it
/// was added, and answers once [`Self::run`] was called.
#[must_use = "nothing runs before `run` or `invoke`"]
pub struct NodeBuilder {
    pub(super) halt: Halt,
    pub(crate) departure: crate::module::Departure,
    pub(super) agents: Agents,
    pub(super) chores: BlockingOpCounter,
    /// The driver's directory, and whether it is to go when the driver has stopped.
    pub(super) driver_directory: Option<(PathBuf, bool)>,
    /// The directory of the archive, if this process runs one.
    archive_directory: Option<PathBuf>,
    /// The driver's, which has no turns yet, and may be held up later.
    pub(super) driver_heartbeat: Option<DriverHeartbeat>,
    /// Signs of life that go into mark files.
    marks: Vec<MarkRelay>,
    /// Those that ask this process to end, if it minds them.
    pub(super) signals: Option<Signals>,
    /// Of the directories in use, until the process has ended.
    pub(super) locks: Vec<DirectoryLock>,
    environment: Environment,
    /// Of the archive and the consensus module that are added next.
    archive_guards: AccessControl,
    cluster_guards: AccessControl,
    shown: Shown,
    /// Where passwords are checked, once somebody has users.
    passwords: Option<PasswordCounter>,
}

impl NodeBuilder {
    /// No part yet, but what every process has: somebody to do chores, somebody to look up names, and somebody to look for
    /// signals.
    ///
    /// # Errors
    /// [`NodeError::System`] when the system refuses signal handlers.
    pub fn new() -> Result<Self, NodeError> {
        let refused = |cause| NodeError::System {
            what: "signal handlers".to_owned(),
            cause,
        };
        bus_error::explain().map_err(refused)?;
        let mut parts = Self::without_signals();
        let signals = SignalAgent::new(parts.halt()).map_err(refused)?;
        parts.signals = Some(signals.signals());
        parts.add("signals", Box::new(signals));
        Ok(parts)
    }

    /// The same for a program of its own, which minds its signals itself.
    pub fn without_signals() -> Self {
        Self::within(Environment::of_system(), Halt::new())
    }

    /// All parts of a cluster's member, and the signals: driver, archive, consensus module and that service.
    ///
    /// # Errors
    /// As [`NodeSettings::check`], [`Self::new`], and the adding of each part.
    pub fn of_node(
        settings: &NodeSettings,
        service: impl ClusteredService + 'static,
    ) -> Result<Self, NodeError> {
        settings.check(ProcessRole::Node)?;
        let mut parts = Self::new()?;
        parts.add_driver(settings)?;
        parts.add_archive(settings)?;
        parts.add_member(settings, Some(Box::new(service)))?;
        Ok(parts)
    }

    /// No part yet, in a process that knows no signals.
    pub(crate) fn within(environment: Environment, halt: Halt) -> Self {
        let (desk, chores) = BlockingWorker::new();
        let (resolver, chores) = chores.with_resolver();
        Self {
            halt,
            departure: crate::module::Departure::default(),
            agents: vec![("chores", Box::new(desk)), ("resolver", Box::new(resolver))],
            chores,
            driver_directory: None,
            archive_directory: None,
            driver_heartbeat: None,
            marks: Vec::new(),
            signals: None,
            locks: Vec::new(),
            environment,
            archive_guards: AccessControl::default(),
            cluster_guards: AccessControl::default(),
            shown: Shown::default(),
            passwords: None,
        }
    }

    /// The parts' halt, for whoever wants to end them in order, or to know that somebody does.
    pub fn halt(&self) -> Halt {
        self.halt.clone()
    }

    /// Adds a media driver in its directory. Clients may attach from now on. Blocks while another driver is starting there,
    /// for at most the driver timeout.
    ///
    /// # Errors
    /// [`NodeError::InUse`], [`NodeError::Directory`], [`NodeError::Driver`].
    pub fn add_driver(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        let directory = settings.aeron_dir();
        let before = self.hold(&directory)?;
        let names = self.environment.names();
        let Environment { disk, time, .. } = &mut self.environment;
        let takeover = Takeover::new(&directory, &settings.driver, time.now()).locked(before);
        let prepared = time.until(|now| takeover.poll_on(&names, &mut **disk, now))?;
        if let Some(saved) = prepared.saved_errors {
            tracing::warn!("existing errors saved to: {}", saved.display());
        }
        let on_terminate = validator(settings.driver.termination_validator, self.halt.clone());
        let (made, driver_heartbeat) =
            agents::driver(settings, &mut self.environment, on_terminate)?;
        self.driver_heartbeat = Some(driver_heartbeat);
        self.agents.extend(made);
        self.driver_directory = Some((directory, settings.driver.dir_delete_on_shutdown));
        Ok(())
    }

    /// Adds an archive over the driver in the settings' directory, this process's or another's. Blocks while it opens and
    /// repairs its catalog.
    ///
    /// # Errors
    /// [`NodeError::InUse`], [`NodeError::Archive`].
    pub fn add_archive(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        Role::Archive.check(&*self.environment.disk, &settings.archive.storage.dir)?;
        let before = self.hold(&settings.archive.storage.dir)?;
        self.archive_directory = Some(settings.archive.storage.dir.clone());
        self.add_flushes();
        let guards = std::mem::take(&mut self.archive_guards);
        let guards =
            self.with_users(guards, "archive", settings.archive.access.users.as_deref())?;
        let its = (before, guards);
        let made = agents::archive(&settings.filled(), &mut self.environment, its)?;
        self.add_marked(made);
        Ok(())
    }

    /// Somebody to wait for disks, once there are files that must survive a power cut.
    fn add_flushes(&mut self) {
        const ROLE: &str = "flushes";
        if self.agents.iter().any(|(role, _)| *role == ROLE) {
            return;
        }
        let (desk, chores) = self.chores.clone().with_flushes();
        self.agents.push((ROLE, Box::new(desk)));
        self.chores = chores;
    }

    /// Guards the sessions of the consensus module that [`Self::add_member`] adds: who gets one, and who may have a snapshot taken.
    /// All members must decide alike. An authenticator goes before the file in `cluster.users`.
    ///
    /// ```no_run
    /// # use taranis_cluster::node::NodeBuilder;
    /// use taranis_transport::security::{Authenticator, AccessControl, Verdict};
    ///
    /// /// Lets in who knows the word.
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
    /// # fn guard(parts: &mut NodeBuilder) {
    /// parts.guard_cluster(AccessControl {
    ///     authenticator: Some(Box::new(Word::default())),
    ///     ..AccessControl::default()
    /// });
    /// # }
    /// ```
    pub fn guard_cluster(&mut self, guards: AccessControl) {
        self.cluster_guards = guards;
    }

    /// The same for the archive that [`Self::add_archive`] adds, whose clients are the node's own parts and other members' archives, too:
    /// they show `archive.credentials`.
    pub fn guard_archive(&mut self, guards: AccessControl) {
        self.archive_guards = guards;
    }

    /// Has the parts that are added from now on show these to their archive and to those of members, in the place of `archive.credentials`.
    /// An archive that copies from another one shows them too, and answers no challenge.
    pub fn set_archive_credentials(&mut self, credentials: Credentials) {
        self.shown.to_archives = Some(credentials);
    }

    /// Has the backup that [`Self::add_backup`] adds show these to members, and answer their challenges, in the place of `backup.credentials`.
    pub fn set_backup_credentials(&mut self, credentials: Credentials) {
        self.shown.to_members = Some(credentials);
    }

    /// Guards with the users of the settings' file, unless the program has an authenticator of its own.
    fn with_users(
        &mut self,
        mut guards: AccessControl,
        section: &str,
        file: Option<&Path>,
    ) -> Result<AccessControl, NodeError> {
        let Some(file) = file.filter(|_| guards.authenticator.is_none()) else {
            return Ok(guards);
        };
        let refused = |fault: String| {
            let fault = format!("{section}.users=`{}` is refused: {fault}", file.display());
            NodeError::Settings(vec![ConfigError::Contradiction(fault)])
        };
        let read = self.environment.disk.read(file);
        let read = read.map_err(|error| refused(format!("{error}; allowed is a file")))?;
        let users = Users::parse(&read).map_err(|error| refused(error.to_string()))?;
        let desk = self.passwords.take().unwrap_or_else(|| {
            let (desk, counter) = PasswordWorker::new();
            self.add("passwords", Box::new(desk));
            counter
        });
        self.passwords = Some(desk.clone());
        guards.authenticator = Some(Box::new(UserAuthenticator::new(users, desk)));
        Ok(guards)
    }

    /// Adds what makes a driver and an archive a member of a cluster: the consensus module and its service, unless one of them
    /// is a process of its own. Where there are several services, [`Self::add_service_as`] adds the others. All are after
    /// `add_driver` and `add_archive`: the order of parts is the order of turns where they share a thread, and the reverse order
    /// of closing.
    ///
    /// # Errors
    /// [`NodeError::InUse`], [`NodeError::Client`], [`NodeError::Service`], [`NodeError::Mark`].
    pub fn add_member(
        &mut self,
        settings: &NodeSettings,
        service: Option<Box<dyn ClusteredService>>,
    ) -> Result<(), NodeError> {
        Role::Cluster.check(&*self.environment.disk, &settings.cluster.context.dir)?;
        let before = self.hold(&settings.cluster.context.dir)?;
        match settings.cluster.parts.module {
            ModuleChoice::Own => self.add_module(settings, before)?,
            ModuleChoice::None => {}
        }
        match service {
            Some(service) => {
                let context = settings.cluster.service_context();
                self.check_service(settings, &context)?;
                self.start_service(settings, context, service, before)
            }
            None => Ok(()),
        }
    }

    /// The one place where the consensus module joins the parts, with a client of its own before it.
    fn add_module(
        &mut self,
        settings: &NodeSettings,
        before: Predecessors,
    ) -> Result<(), NodeError> {
        self.add_flushes();
        let name = settings.cluster.context.name();
        let connected = self.connect(settings, &name)?;
        let guards = std::mem::take(&mut self.cluster_guards);
        let guards = self.with_users(guards, "cluster", settings.cluster.parts.users.as_deref())?;
        let settings = settings.filled();
        let files = ModuleFiles::open_with_archive(
            &mut *self.environment.disk,
            &settings.cluster.context.dir,
            self.archive_directory.as_deref(),
            settings.archive.storage.file_sync_level,
        )?;
        let made = agents::module(
            &settings,
            &mut self.environment,
            connected,
            (files, before, guards),
            (self.halt.clone(), self.departure.clone()),
            &self.shown,
        )?;
        self.add_marked(made);
        Ok(())
    }

    /// Adds what makes a driver and an archive a backup of a cluster, in `cluster.dir`. Members start from that directory and the archive's.
    ///
    /// ```no_run
    /// use taranis_cluster::node::{NodeSettings, NodeBuilder};
    /// use taranis_runtime::config::system_environment;
    ///
    /// let mut settings = NodeSettings::load(&["backup.toml".into()], system_environment, &[])?;
    /// settings.fill_for_backup();
    /// let mut parts = NodeBuilder::new()?;
    /// parts.add_driver(&settings)?;
    /// parts.add_archive(&settings)?;
    /// parts.add_backup(&settings)?;
    /// parts.run(&settings.process)?.wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError::InUse`], [`NodeError::Client`], [`NodeError::Mark`] where a member lives or has lived, [`NodeError::Backup`].
    pub fn add_backup(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        Role::Cluster.check(&*self.environment.disk, &settings.cluster.context.dir)?;
        let before = self.hold(&settings.cluster.context.dir)?;
        self.add_flushes();
        let name = format!("cluster-backup-{}", settings.cluster.context.cluster_id);
        let connected = self.connect(settings, &name)?;
        let identity = IdentityFiles::open(
            &*self.environment.disk,
            &settings.cluster.context.dir,
            self.archive_directory.as_deref(),
        )?;
        let made = agents::backup(
            settings,
            &mut self.environment,
            connected,
            (identity, before),
            &self.shown,
        )?;
        self.add_marked(made);
        Ok(())
    }

    /// Adds the service alone, for a process beside that of its consensus module, Aeron's or ours (whose `cluster.service` is
    /// `none`), on the same driver and the same `cluster.dir`. The process ends with the module. Its id is `cluster.service_id`.
    ///
    /// # Errors
    /// As [`Self::add_member`].
    pub fn add_service(
        &mut self,
        settings: &NodeSettings,
        service: Box<dyn ClusteredService>,
    ) -> Result<(), NodeError> {
        self.add_service_as(settings, settings.cluster.parts.service_id, service)
    }

    /// The same under an id of the program's choice, beside other services or in the process of the consensus module. A node has
    /// `cluster.service_count` of them, with the ids from 0 on, in as many processes as you like. Where the service has a thread
    /// of its own ([`ThreadingMode`](super::ThreadingMode)), each of them has.
    ///
    /// ```no_run
    /// # use taranis_cluster::{node::{NodeError, NodeSettings, NodeBuilder}, service::ClusteredService};
    /// # fn add(parts: &mut NodeBuilder, settings: &NodeSettings, [orders, prices, audit]: [Box<dyn ClusteredService>; 3]) -> Result<(), NodeError> {
    /// parts.add_member(settings, Some(orders))?; // whose cluster.service_count is 3
    /// parts.add_service_as(settings, 1, prices)?;
    /// parts.add_service_as(settings, 2, audit)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Self::add_member`]; [`NodeError::Settings`] for an id that another service of the process has, or that its consensus module does not know.
    pub fn add_service_as(
        &mut self,
        settings: &NodeSettings,
        service_id: i32,
        service: Box<dyn ClusteredService>,
    ) -> Result<(), NodeError> {
        let mut context = settings.cluster.service_context();
        if service_id != context.service_id {
            (context.service_id, context.service_name) = (service_id, String::new());
        }
        self.check_service(settings, &context)?;
        let lock = format!("taranis-service-{service_id}.lock");
        let before = self.hold_as(&context.cluster_dir, &lock)?;
        self.start_service(settings, context, service, before)
    }

    /// Whether there is room for a service of that id.
    fn check_service(
        &self,
        settings: &NodeSettings,
        context: &ServiceContext,
    ) -> Result<(), NodeError> {
        context.check()?;
        let service_id = context.service_id;
        let has = |role: &str| self.agents.iter().any(|(one, _)| *one == role);
        let fault = if has(service_roles(service_id).1) {
            Some(format!(
                "service_id=`{service_id}` is invalid; expected an id that no other service of this process has"
            ))
        } else if has(MODULE_ROLE) {
            settings.cluster.fault_of_service(service_id)
        } else {
            None
        };
        let refused = |fault| ConfigError::Contradiction(format!("cluster.{fault}"));
        fault.map_or(Ok(()), |fault| {
            Err(NodeError::Settings(vec![refused(fault)]))
        })
    }

    fn start_service(
        &mut self,
        settings: &NodeSettings,
        context: ServiceContext,
        service: Box<dyn ClusteredService>,
        before: Predecessors,
    ) -> Result<(), NodeError> {
        let connected = self.connect(settings, &context.name())?;
        let its = (service, before, self.halt.clone());
        let made = agents::service(
            (settings, context),
            &self.environment,
            connected,
            its,
            &self.shown,
        )?;
        self.add_marked(made);
        Ok(())
    }

    /// Agents more, and the way of their signs of life into a mark file.
    fn add_marked(&mut self, (made, relay): (Agents, MarkRelay)) {
        self.agents.extend(made);
        self.marks.push(relay);
    }

    /// One agent more.
    pub(crate) fn add(&mut self, role: &'static str, agent: Box<dyn Agent>) {
        self.agents.push((role, agent));
    }

    /// The agents alone, for threads that are somebody else's business.
    pub(crate) fn into_agents(mut self) -> Agents {
        self.add_marks();
        self.agents
    }

    /// Somebody to store signs of life into files, once all are there that give some.
    pub(super) fn add_marks(&mut self) {
        let marks = std::mem::take(&mut self.marks);
        if !marks.is_empty() {
            self.add("marks", Box::new(MarkAgent::new(marks)));
        }
    }

    /// A client of the driver in the settings' directory. That of this process has its file by now; another's is waited for.
    pub(crate) fn connect(
        &self,
        settings: &NodeSettings,
        name: &str,
    ) -> Result<Connected, NodeError> {
        let (context, names) = (client_context(settings, name), self.environment.names());
        let time = &self.environment.time;
        if let Some(driver_heartbeat) = &self.driver_heartbeat {
            // Opening an archive may have taken longer than a driver may be silent.
            driver_heartbeat.beat(time.now().epoch_ms());
        }
        let mut connect = Connect::new(context, Handlers::default(), time.now())?;
        Ok(time.until(|now| connect.poll(now, &names))?)
    }

    /// Makes a directory the process's until it ends; says whose it was.
    fn hold(&mut self, directory: &Path) -> Result<Predecessors, NodeError> {
        self.hold_as(directory, LOCK_FILE_NAME)
    }

    fn hold_as(&mut self, directory: &Path, lock: &str) -> Result<Predecessors, NodeError> {
        let Held { lock, before } = hold((directory, lock), &mut self.environment)?;
        self.locks.extend(lock);
        Ok(before)
    }
}

/// Notes in the halt that it was a client's wish, before the conductor ends itself.
fn validator(rule: TerminationRule, halt: Halt) -> TerminationValidator {
    match rule {
        TerminationRule::Deny => Box::new(|_| false),
        TerminationRule::Allow => Box::new(move |_| {
            halt.request(BY_CLIENT, "asked for the driver's end");
            true
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, rc::Rc};

    use taranis_runtime::{clock::Now, testing::FreshDir};

    use super::*;

    /// An archive with many recordings takes its time.
    #[test]
    fn clients_find_the_driver_alive_however_long_the_process_takes_to_open() {
        let fresh = FreshDir::in_shm("parts-slow");
        let late_ns = Rc::new(Cell::new(0));
        let mut environment = Environment::of_system();
        let added_ns = Rc::clone(&late_ns);
        environment.time.read = Box::new(move || {
            let now = Now::read();
            Now {
                mono_ns: now.mono_ns + added_ns.get(),
                epoch_ns: now.epoch_ns + added_ns.get(),
            }
        });
        let mut parts = NodeBuilder::within(environment, Halt::new());
        let mut settings = NodeSettings::default();
        settings.driver.dir = Some(fresh.join("driver"));
        parts.add_driver(&settings).unwrap();
        late_ns.set(60_000_000_000);
        parts.connect(&settings, "late").unwrap();
    }
}
