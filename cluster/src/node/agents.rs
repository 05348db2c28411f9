//! The factory that builds agents from settings and an `Environment`. It accesses files, the clock
//! and the process only through that environment, and the network only if that is not simulated.

use std::{io, path::Path};

use taranis_archive::{
    client::ArchiveContext,
    conductor::{ArchiveConfig, ArchiveSetup, SetupError, inspector::RepairLink},
    secret_rng::system_key,
};
use taranis_runtime::{
    agent::Agent,
    halt::{Cause, Halt, request_with_cause},
    io::Durability,
    mem::{Word64, dir_lock::Predecessors, mark_file::MarkRelay},
};
use taranis_transport::{
    client::{Aeron, ClientConductor, Context},
    cnc::DriverHeartbeat,
    driver::{
        MediaDriver, SendHold, TerminationRule,
        encryption::{EncryptionMode, PlainTraffic, PlainTrafficChoice},
    },
    security::AccessControl,
};

use super::{
    checks::{self, Part, mtu},
    environment::{Environment, Network},
    error::NodeError,
    event_log::{self, EventWriter},
    low_latency,
    settings::NodeSettings,
};
use crate::module::{Opening, Wanted};
use crate::{
    archive_ops::login::{ArchiveLogin, Credentials},
    backup::{ClusterBackup, Contexts},
    consensus::codecs::mark::ClusterComponentType,
    module::{
        ConsensusModule, Departure, Embedding, ModuleError, ModuleFiles, ModuleSetup, SingleRead,
    },
    service::{ClusteredService, ServiceContainer, ServiceContext, mark_spec},
    storage::{
        evidence::{Evidence, IdentityRecord},
        mark::{ClusterMark, MarkSpec, NONE},
        record::{self, BACKUP, Directories, Found},
        recording_log::{RecordingLog, layout},
        stored_identity::SharedIdentity,
    },
};

/// Agents with their role names, by which a thread layout assigns them to threads. They are in
/// dependency order: each comes after the agents that it needs.
pub(crate) type Agents = Vec<(&'static str, Box<dyn Agent>)>;

/// The roles of the agents that a dedicated archive runs in addition to its conductor.
pub(super) const ARCHIVE_WORKERS: [&str; 2] = ["archive-recorder", "archive-replayer"];
/// The role of the consensus module's agent.
pub(super) const MODULE_ROLE: &str = "consensus";
/// The roles of each service's Aeron client and container, indexed by service id.
const SERVICE_ROLES: [(&str, &str); 10] = [
    ("service-client", "service"),
    ("service-1-client", "service-1"),
    ("service-2-client", "service-2"),
    ("service-3-client", "service-3"),
    ("service-4-client", "service-4"),
    ("service-5-client", "service-5"),
    ("service-6-client", "service-6"),
    ("service-7-client", "service-7"),
    ("service-8-client", "service-8"),
    ("service-9-client", "service-9"),
];

/// Returns the roles of a service's Aeron client and of its container.
pub(super) fn service_roles(service_id: i32) -> (&'static str, &'static str) {
    let roles = usize::try_from(service_id).ok();
    let roles = roles.and_then(|id| SERVICE_ROLES.get(id));
    *roles.unwrap_or(&SERVICE_ROLES[0])
}

/// A connected Aeron client and its conductor agent.
pub(crate) type Connected = (Aeron, ClientConductor);

/// Credentials set by the application, which override those in the settings.
#[derive(Default)]
pub(crate) struct CredentialOverrides {
    pub(super) to_archives: Option<Credentials>,
    pub(super) to_members: Option<Credentials>,
}

/// Builds a media driver's agents. The driver directory must exist and belong to the caller.
pub(crate) fn driver(
    settings: &NodeSettings,
    environment: &mut Environment,
    halt: Halt,
) -> Result<(Agents, DriverHeartbeat, SendHold, PlainTrafficChoice), NodeError> {
    let encryption = super::encryption::load(settings, environment)?;
    let mut driver_settings = mtu::driver_settings(settings);
    if environment.network != Network::Simulated {
        low_latency::widen(&mut driver_settings, settings);
    }
    let mut driver = MediaDriver::of_process(
        environment.me.pid,
        driver_settings,
        &settings.aeron_dir(),
        &*environment.names,
        environment.time.now(),
        environment.rng.fork(),
    )?
    .with_termination_validator(validator(settings.driver.termination_validator, halt))
    .with_threading_mode(settings.threading_label())
    .with_idle_heartbeat_interval(settings.tuning.idle_heartbeat_interval);
    if !settings.tuning.prefault {
        driver = driver.without_prefaulting();
    }
    if settings.tuning.huge_pages {
        driver = driver.with_huge_pages();
    }
    let mut key_worker = None;
    if let Some(encryption) = encryption {
        let (encrypted, worker) = driver.with_encryption(encryption)?;
        (driver, key_worker) = (encrypted, Some(worker));
    } else if environment.network != Network::Simulated {
        driver = driver.with_local_users_checked();
    }
    if environment.network == Network::OfAnotherProcess {
        environment.network = Network::Own;
    }
    let driver_heartbeat = driver.conductor.driver_heartbeat();
    let events = driver.conductor.take_event_log();
    let send_hold = SendHold::of(&driver.sender);
    let plain_traffic = PlainTrafficChoice::of(&driver.conductor);
    if is_encryption_off(settings) {
        plain_traffic.choose(PlainTraffic::Anywhere);
    }
    let mut agents: Agents = vec![
        ("conductor", Box::new(driver.conductor)),
        ("sender", Box::new(driver.sender)),
        ("receiver", Box::new(driver.receiver)),
    ];
    if let Some(worker) = key_worker {
        agents.push(("keys", Box::new(worker)));
    }
    if let Some(events) = events {
        let writer = EventWriter::open(events, &settings.process)?;
        agents.push((event_log::ROLE, Box::new(writer)));
    }
    Ok((agents, driver_heartbeat, send_hold, plain_traffic))
}

fn is_encryption_off(settings: &NodeSettings) -> bool {
    settings.encryption.mode == Some(EncryptionMode::Off)
}

/// Builds an archive's agents and repairs its catalog. The archive uses the driver that the
/// settings name. `before` identifies the previous holders of the archive directory's lock, and
/// `send_hold` is that of a driver in the same process.
pub(crate) fn archive(
    settings: &NodeSettings,
    environment: &mut Environment,
    before: Predecessors,
    access_control: AccessControl,
    send_hold: Option<SendHold>,
    owner: SharedIdentity,
) -> Result<((Agents, MarkRelay), Option<RepairLink>), NodeError> {
    let section = &settings.archive;
    checks::at_start(Part::Archive, settings, environment)?;
    let config = ArchiveConfig {
        storage: section.storage.clone(),
        server: section.server.clone(),
        client: client_context(settings, "archive"),
    };
    let now = environment.time.now();
    let mut setup = ArchiveSetup::open(
        config,
        &mut *environment.disk,
        &environment.names,
        now,
        environment.me,
        before,
    )
    .map_err(|error| match (error, &section.server.mark_file_dir) {
        (SetupError::Mark(error), Some(dir)) => NodeError::System {
            what: format!("archive.mark_file_dir=`{}`", dir.display()),
            cause: io::Error::other(error),
        },
        (error, _) => error.into(),
    })?;
    // The member reports a damaged record. A backup's may be about to get another identity.
    let found = record::read_in(&*environment.disk, &section.storage.dir).unwrap_or_default();
    let is_members = found.ownership.owner.is_some_and(|id| id != BACKUP);
    owner.set(found.ownership.claim.confirmed().filter(|_| is_members));
    setup = setup.owned_by(move || Some(owner.get()?.as_archive_owner()));
    let (tuning, scrub) = (&settings.tuning, settings.integrity.scrub());
    // The simulator cannot map a durable file.
    let may_map =
        (scrub.is_some() || tuning.low_latency) && environment.network != Network::Simulated;
    match tuning.mapped_recording {
        Some(true) => setup = setup.with_mapped_recording(&mut *environment.disk)?,
        None if may_map => setup = setup.mapping_where_safe(&mut *environment.disk)?,
        Some(false) | None => {}
    }
    setup.zero_where_safe(&mut *environment.disk, scrub.is_some());
    if let Some(hold) = send_hold {
        setup.stop_with_driver(hold);
    }
    let relay = setup.relay_mark();
    let link = scrub.map(|scrub| setup.enable_checksums(scrub));
    let agents = setup.with_access_control(access_control).into_agents();
    Ok(((agents, relay), link))
}

/// What a consensus module, a backup and a service container start with.
pub(crate) struct ComponentStart<'a> {
    pub(crate) settings: &'a NodeSettings,
    pub(crate) environment: &'a mut Environment,
    /// The previous holders of the cluster directory's lock.
    pub(crate) before: Predecessors,
    pub(crate) halt: Halt,
    pub(crate) credentials: &'a CredentialOverrides,
}

/// What connects a consensus module to the rest of its process.
pub(crate) struct ModuleLinks {
    pub(crate) departure: Departure,
    pub(crate) embedding: Embedding,
    pub(crate) single_read: SingleRead,
    pub(crate) repair: Option<RepairLink>,
}

/// Builds a consensus module's agent, preceded by its client conductor.
pub(crate) fn module(
    start: ComponentStart<'_>,
    (aeron, conductor): Connected,
    files: ModuleFiles,
    access_control: AccessControl,
    links: ModuleLinks,
) -> Result<(Agents, MarkRelay), NodeError> {
    let (settings, environment) = (start.settings, start.environment);
    let context = settings.cluster.context.clone();
    let archive = archive_client(settings);
    let spec = context.mark(&settings.aeron_dir(), archive.control_stream_id);
    let page_size = aeron.file_page_size();
    let mut mark = ClusterMark::create(
        &spec,
        page_size,
        &*environment.names,
        environment.me,
        start.before,
    )?;
    let relay = mark.relay();
    let mut archive = ArchiveLogin::new(archive);
    archive.set_credentials(start.credentials.to_archives.clone());
    let setup = ModuleSetup {
        repair: links.repair,
        aeron,
        context,
        files,
        archive,
        archive_dir: settings.archive.storage.dir.clone(),
        access_control,
        validator: settings.app_version_validator,
        single_read: links.single_read,
    };
    let (departure, embedding) = (links.departure, links.embedding);
    let module = ConsensusModule::new(
        setup,
        mark,
        start.halt,
        departure,
        embedding,
        environment.timings.clone(),
    )?;
    let agents: Agents = vec![
        ("consensus-client", Box::new(conductor)),
        (MODULE_ROLE, Box::new(module)),
    ];
    Ok((agents, relay))
}

/// Builds a cluster backup's agents. They use the role names of a consensus module's agents, and so
/// run on the same threads. `before` identifies the previous holders of the cluster directory's
/// lock.
pub(super) fn backup(
    start: ComponentStart<'_>,
    (aeron, conductor): Connected,
    archive_directory: Option<&Path>,
) -> Result<(Agents, MarkRelay), NodeError> {
    let (settings, environment) = (start.settings, start.environment);
    checks::at_start(Part::Backup, settings, environment)?;
    let context = settings.cluster.context.clone();
    let archive = archive_client(settings);
    let spec = MarkSpec {
        component: ClusterComponentType::Backup,
        member_id: NONE,
        ..context.mark(&settings.aeron_dir(), archive.control_stream_id)
    };
    let directories = Directories::new(&context.dir, archive_directory);
    let found = Found::read(&*environment.disk, directories).map_err(ModuleError::from)?;
    let page_size = aeron.file_page_size();
    // Create the mark file first. That fails if the directory belongs to a member, whose other
    // files must not be touched.
    let mut mark = ClusterMark::create(
        &spec,
        page_size,
        &*environment.names,
        environment.me,
        start.before,
    )?;
    let relay = mark.relay();
    let (kept, random) = (found.record.clone(), draw(environment));
    let record = (found.write(&mut *environment.disk, kept, random)).map_err(ModuleError::from)?;
    let log = RecordingLog::open(&mut *environment.disk, &context.dir, Durability::OnDisk);
    let log = log.map_err(|cause| ModuleError::File {
        path: context.dir.join(layout::FILE_NAME),
        cause: cause.into(),
    })?;
    let mut archive = ArchiveLogin::new(archive);
    archive.set_credentials(start.credentials.to_archives.clone());
    let contexts = Contexts {
        backup: settings.backup.clone(),
        module: context,
        archive,
        space: super::admin::disk_space(settings),
        output: settings.output.for_archive(&settings.archive.storage.dir),
        credentials: start.credentials.to_members.clone(),
    };
    let backup = ClusterBackup::new(aeron, contexts, &*environment.disk, log, record, mark)?;
    let agents: Agents = vec![
        ("consensus-client", Box::new(conductor)),
        (MODULE_ROLE, Box::new(backup)),
    ];
    Ok((agents, relay))
}

/// Builds a service container's agent, preceded by its client conductor.
pub(crate) fn service(
    start: ComponentStart<'_>,
    (aeron, conductor): Connected,
    context: ServiceContext,
    service: Box<dyn ClusteredService>,
    applied_position: Word64,
) -> Result<(Agents, MarkRelay), NodeError> {
    let (settings, environment) = (start.settings, start.environment);
    let (client_role, role) = service_roles(context.service_id);
    let spec = mark_spec(&context, &settings.aeron_dir());
    let page_size = aeron.file_page_size();
    let mut mark = ClusterMark::create(
        &spec,
        page_size,
        &*environment.names,
        environment.me,
        start.before,
    )?;
    if !service.is_built_in() {
        mark.set_own_service();
    }
    let relay = mark.relay();
    let container = ServiceContainer::new(aeron, context, Some(mark), service)?
        .with_applied_position(applied_position)
        .with_timings(environment.timings.clone())
        .with_validator(settings.app_version_validator)
        .with_output(settings.output.for_archive(&settings.archive.storage.dir))
        .with_halt(start.halt)
        .with_archive_credentials(start.credentials.to_archives.clone())
        .with_archive(archive_client(settings))?;
    let agents: Agents = vec![
        (client_role, Box::new(conductor)),
        (role, Box::new(container)),
    ];
    Ok((agents, relay))
}

/// Returns the context for connecting to the node's archive through the driver that it uses.
pub(crate) fn archive_client(settings: &NodeSettings) -> ArchiveContext {
    let server = &settings.archive.server;
    ArchiveContext {
        control_channel: server.local_control_channel.clone(),
        control_stream_id: server.local_control_stream_id,
        control_response_channel: server.local_control_channel.clone(),
        credentials: settings.archive.access.credentials.clone(),
        ..ArchiveContext::default()
    }
}

/// Returns the context for a client named `name` of the driver that the settings name.
pub(crate) fn client_context(settings: &NodeSettings, name: &str) -> Context {
    Context {
        client_name: name.to_owned(),
        plain_credentials: is_encryption_off(settings),
        ..Context::new(settings.aeron_dir())
    }
}

/// Opens the consensus module's files. That may write to them, so the member's checks come first.
pub(super) fn module_files(
    settings: &NodeSettings,
    environment: &mut Environment,
    archive_directory: Option<&Path>,
) -> Result<ModuleFiles, NodeError> {
    let (context, membership) = (&settings.cluster.context, &settings.membership);
    if let Some(fault) = membership.contradictions(context).first() {
        return Err(ModuleError::Contradiction(format!("membership.{fault}")).into());
    }
    let members = context.check()?;
    checks::at_start(Part::Member, settings, environment)?;
    let place = super::founding::record_place(settings);
    let disk = &mut *environment.disk;
    let can_record = (place.clone()).is_some_and(|it| IdentityRecord::read(disk, it).prepare(disk));
    // A simulated machine has no state directory, and needs no place.
    let is_real = environment.network != Network::Simulated;
    let pointer = is_real
        .then(|| super::founding::data_pointer(settings))
        .flatten();
    let evidence = super::founding::evidence(settings, pointer.as_ref(), can_record || !is_real);
    let is_hidden = matches!(evidence, Some(Evidence::File(_)));
    let opening = Opening {
        directories: Directories::new(&context.dir, archive_directory),
        place,
        evidence,
        wanted: Wanted {
            membership,
            members: &members,
            member_id: context.member_id,
            syncs_votes: settings.archive.storage.file_sync_level > 0,
        },
    };
    let random = draw(environment);
    let files = opening.open(&mut *environment.disk, random)?;
    // The pointer stays with hidden data until the member has a cluster here. The identity record does without it.
    if let Some(pointer) =
        pointer.filter(|_| !is_hidden || files.identity.claim().confirmed().is_some())
    {
        let _ = pointer.write();
    }
    Ok(files)
}

/// Draws a number. The kernel's entropy keeps those of two processes with one seed apart.
fn draw(environment: &mut Environment) -> u64 {
    let key = system_key(&*environment.disk).unwrap_or_default();
    environment.rng.u64(..) ^ u64::from_le_bytes(key.first_chunk().copied().unwrap_or_default())
}

/// Returns the driver's termination validator. If it allows a client's request, it records the
/// client as the halt reason before the conductor stops itself.
fn validator(rule: TerminationRule, halt: Halt) -> impl FnMut(&[u8]) -> bool + Send {
    move |_| match rule {
        TerminationRule::Deny => false,
        TerminationRule::Allow => {
            request_with_cause(
                &halt,
                Cause::ClientRequest,
                "client",
                "asked for the driver's end",
            );
            true
        }
    }
}
