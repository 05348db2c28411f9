//! Settings of a process, from files, environment and flags.

pub(super) mod aeron_forms;
pub(super) mod archive;
pub(super) mod cluster;
pub mod config_dir;
pub mod cores;
pub(super) mod flag;
pub mod integrity;
mod origins;
pub(super) mod process;
pub mod production;
#[cfg(feature = "main")]
pub(crate) mod properties;
pub(super) mod sections;
mod setters;
#[cfg(test)]
mod tests;
pub mod threading_mode;
mod toml_text;
mod tuning;
pub(super) mod variables;

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use taranis_archive::conductor::ArchiveSettings;
use taranis_runtime::io::whole_file::read_text;
use taranis_runtime::{
    config::{ConfigError, Settings, TomlFile, system_environment, system_variables},
    user::default_aeron_dir,
};
use taranis_transport::{client::Context, driver::DriverSettings};

use super::{
    checks::listeners::{look_up, own_member, source_towards},
    encryption::EncryptionSection,
    error::NodeError,
};
use crate::{
    admin::AdminSettings,
    backup::BackupContext,
    client::ClusterContext,
    module::{ModuleContext, membership::settings::MembershipSettings},
    service::OutputSettings,
};
use archive::ArchiveSection;
use cluster::ClusterSettings;
use flag::Flag;
use integrity::IntegritySettings;
use origins::Origins;
use process::Process;
use threading_mode::ThreadingMode;
use tuning::TuningSettings;
use variables::unused_variables;

/// All settings of a process, with one field for each section of the TOML file.
///
/// Equality compares only the values, not where they came from.
#[derive(Clone, Debug, Default)]
pub struct NodeSettings {
    /// The `[process]` section: threads, CPU affinity, idle strategies and I/O.
    pub process: Process,
    /// The `[driver]` section: the media driver.
    pub driver: DriverSettings,
    /// The `[archive]` section: the archive.
    pub archive: ArchiveSection,
    /// The `[cluster]` section: the consensus module and the services.
    pub cluster: ClusterSettings,
    /// The `[backup]` section: the cluster backup.
    pub backup: BackupContext,
    pub(crate) admin: AdminSettings,
    pub(crate) membership: MembershipSettings,
    pub(crate) encryption: EncryptionSection,
    pub(crate) integrity: IntegritySettings,
    pub(crate) output: OutputSettings,
    pub(crate) tuning: TuningSettings,
    pub(crate) app_version_validator: crate::consensus::versions::Validator,
    origins: Origins,
    /// The directory of the first settings file.
    pub(super) config_dir: Option<PathBuf>,
    pub(super) first_file: Option<config_dir::FirstFile>,
    /// The directory that [`Self::with_data_dir`] was given.
    pub(super) data_dir: Option<PathBuf>,
    /// Whether `AERON_THREADING_MODE` is `INVOKER`, which runs as `SHARED`.
    is_invoker: bool,
}

impl PartialEq for NodeSettings {
    fn eq(&self, other: &Self) -> bool {
        sections::are_equal(self, other)
            && self.app_version_validator == other.app_version_validator
    }
}

/// The set of components in a process, which determines the settings that must be consistent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessRole {
    /// A media driver.
    Driver,
    /// A media driver and an archive.
    Archive,
    /// A cluster member: a media driver, an archive, a consensus module and a service.
    Node,
    /// A cluster backup: a media driver, an archive and the backup agent.
    Backup,
}

impl NodeSettings {
    /// Loads the application's `defaults`, each in the form `section.key=value`, and overrides them
    /// with environment variables. It logs a warning for each Aeron or Taranis variable that
    /// matches no setting.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn from_env(defaults: &[&str]) -> Result<Self, NodeError> {
        warn_of_unused_variables()?;
        let mut settings = Self::default();
        settings.driver.dir = Some(default_aeron_dir(system_environment));
        let taken = defaults.iter().map(|text| {
            let flag = Flag::parse(text)?;
            let spelling = format!("{}.{}", flag.section, flag.key);
            sections::take_flag(&mut settings, &Flag { spelling, ..flag })
        });
        let mut faults: Vec<_> = taken.filter_map(Result::err).collect();
        faults.extend(settings.take_env(system_environment));
        NodeError::refuse_any(faults)?;
        Ok(settings)
    }

    /// Loads settings. In increasing order of precedence, the sources are the defaults, the files,
    /// the environment and the flags. Later files and flags override earlier ones.
    ///
    /// A directory among the `files` stands for its `node.toml`. In a file, a path that begins with
    /// `$CONFIG_DIR/` is relative to that file's directory.
    ///
    /// Outside tests, pass [`system_environment`] as `lookup`. This blocks on file I/O, so call it
    /// at start-up.
    ///
    /// # Errors
    /// [`NodeError::Settings`], with every error from every source.
    pub fn load(
        files: &[PathBuf],
        lookup: impl Fn(&str) -> Option<String> + Copy,
        flags: &[Flag],
    ) -> Result<Self, NodeError> {
        let mut settings = Self::read(files, lookup, flags)?;
        if settings.driver.dir.is_none() {
            settings.driver.dir = Some(default_aeron_dir(lookup));
        }
        Ok(settings)
    }

    /// Loads settings as [`Self::load`] does, but leaves the driver's directory unset if no source
    /// names one. This is useful for printing the settings.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn read(
        files: &[PathBuf],
        lookup: impl Fn(&str) -> Option<String> + Copy,
        flags: &[Flag],
    ) -> Result<Self, NodeError> {
        let mut settings = Self::default();
        let mut faults = Vec::new();
        for path in files {
            faults.extend(settings.take_file(&config_dir::settings_file(path)));
        }
        faults.extend(settings.take_env(lookup));
        faults.extend(
            flags
                .iter()
                .filter_map(|flag| sections::take_flag(&mut settings, flag).err()),
        );
        NodeError::refuse_any(faults)?;
        Ok(settings)
    }

    /// Checks for settings that contradict each other, or that are required but missing. Each error
    /// names the file, variable or flag that the settings came from.
    ///
    /// # Errors
    /// [`NodeError::Settings`], with all such errors. [`NodeError::Layout`] if a thread is pinned
    /// to a core that the process may not use.
    pub fn check(&self, purpose: ProcessRole) -> Result<(), NodeError> {
        // These messages begin with a key, so prefix them with the section.
        let of = |section, fault| ConfigError::Contradiction(format!("{section}.{fault}"));
        let driver = self.driver.contradictions().into_iter();
        let mut faults: Vec<_> = driver.map(|fault| of("driver", fault)).collect();
        if purpose != ProcessRole::Driver {
            let storage = self.archive.storage.check().into_iter();
            faults.extend(storage.map(|fault| of("archive", fault)));
            faults.extend(self.missing_checksums(purpose));
            if self.tuning.mapped_recording == Some(true) {
                let conflict = self.archive.storage.check_mapped_recording().err();
                faults.extend(conflict.map(|fault| of("archive", fault)));
            }
            let local = &self.archive.server.local_control_channel;
            if !local.is_empty() && !local.starts_with("aeron:ipc") {
                faults.push(ConfigError::Contradiction(format!(
                    "archive.local_control_channel=`{local}` is invalid; expected an IPC channel"
                )));
            }
        }
        match purpose {
            ProcessRole::Archive
                if self.archive.server.control_channel_enabled
                    && self.archive.server.control_channel.is_empty() =>
            {
                let needed =
                    "archive.control_channel is not set; expected a UDP channel with an endpoint";
                faults.push(ConfigError::Contradiction(needed.to_owned()));
            }
            ProcessRole::Backup if self.backup.consensus_endpoints.is_empty() => {
                let needed = "backup.consensus_endpoints is not set; expected a comma-separated list of the members' endpoints (host:port)";
                faults.push(ConfigError::Contradiction(needed.to_owned()));
            }
            ProcessRole::Backup if wildcard(&self.backup.endpoint).is_some() => {
                faults.push(ConfigError::Contradiction(format!(
                    "backup.endpoint=`{}` needs a route to a member, and there is none to `{}`; expected an address of this machine",
                    self.backup.endpoint, self.backup.consensus_endpoints
                )));
            }
            ProcessRole::Driver | ProcessRole::Archive | ProcessRole::Backup => {}
            ProcessRole::Node => {
                faults.extend(self.cluster.contradictions());
                let membership = self.membership.contradictions(&self.cluster.context);
                let placed = |fault| ConfigError::Contradiction(format!("membership.{fault}"));
                faults.extend(membership.into_iter().map(placed));
                faults.extend(self.cluster.check_sessions(&self.driver).err());
                let access = &self.archive.access;
                if access.users.is_some() && access.credentials.as_bytes().is_empty() {
                    let needed = "archive.credentials is not set; expected NAME:PASSWORD of a user in archive.users, for this node's own components";
                    faults.push(ConfigError::Contradiction(needed.to_owned()));
                }
            }
        }
        match self.process.resolve_here() {
            Ok(threading) if faults.is_empty() => return threading.check_cores(),
            Ok(_) => {}
            Err(of_cores) => faults.extend(of_cores),
        }
        let placed = faults.iter().map(|fault| self.origins.place(fault));
        Err(NodeError::Settings(placed.collect()))
    }

    /// Lends the sections that have no public field to the simulator.
    #[cfg(feature = "cli")]
    pub(super) const fn private_sections(&mut self) -> super::simulated::internals::Sections<'_> {
        super::simulated::internals::Sections {
            admin: &mut self.admin,
            membership: &mut self.membership,
            encryption: &mut self.encryption,
            integrity: &mut self.integrity,
            output: &mut self.output,
        }
    }

    /// Refuses to start a component without the checksums that it needs. An application may add one
    /// without a call of [`Self::check`].
    pub(super) fn require_checksums(&self, purpose: ProcessRole) -> Result<(), NodeError> {
        let faults = self.missing_checksums(purpose);
        NodeError::refuse_any(faults.map(|fault| self.origins.place(&fault)).collect())
    }

    /// Describes each kind of checksum that is off although the archive's guarantees depend on it.
    fn missing_checksums(&self, purpose: ProcessRole) -> impl Iterator<Item = ConfigError> {
        let level = self.archive.storage.file_sync_level;
        let of_frames = (level > 0 && self.archive.storage.record_checksum.is_none()).then(|| {
            format!(
                "archive.record_checksum=`none` is invalid with archive.file_sync_level=`{level}`, because a \
                 power failure can tear a frame; expected CRC-32C, CRC-32, or the sync level 0"
            )
        });
        let of_sectors = (purpose == ProcessRole::Node && !self.integrity.checksums).then(|| {
            "integrity.checksums=`false` is invalid on a member, which would pass damage on to the \
             others; expected true"
                .to_owned()
        });
        let missing = of_frames.into_iter().chain(of_sectors);
        missing.map(ConfigError::Contradiction)
    }

    /// Derives unset channels from this member's entry in `cluster.members`: the archive's control
    /// channel and the replication channels. The builder does this automatically.
    pub fn fill_from_members(&mut self) {
        super::encryption::open_ingress(self);
        let Some(endpoint) = own_member(self).map(|me| me.archive.clone()) else {
            return;
        };
        let server = &mut self.archive.server;
        if server.control_channel.is_empty() {
            server.control_channel = format!("aeron:udp?endpoint={endpoint}");
        }
        let Some((host, _)) = endpoint.rsplit_once(':') else {
            return;
        };
        // Aeron's default channels are reachable only from the same machine.
        let own = format!("aeron:udp?endpoint={host}:0");
        if server.replication_channel == ArchiveSettings::default().replication_channel {
            server.replication_channel.clone_from(&own);
        }
        let module = &mut self.cluster.context;
        if module.replication_channel == ModuleContext::default().replication_channel {
            module.replication_channel = own;
        }
    }

    /// Adapts the settings for a backup node. Call it before adding components.
    ///
    /// It clears `cluster.members`, because a backup is not a member, and uses their consensus
    /// endpoints if `backup.consensus_endpoints` is unset. Unset archive channels get the host of
    /// `backup.endpoint`. If that is `0.0.0.0`, it becomes the address from which this machine
    /// reaches the members, for which their names are resolved.
    pub fn fill_for_backup(&mut self) {
        let members = self.cluster.context.members.take();
        if let Some(members) = members.filter(|_| self.backup.consensus_endpoints.is_empty()) {
            let endpoints: Vec<&str> = members.iter().map(|one| &*one.consensus).collect();
            self.backup.consensus_endpoints = endpoints.join(",");
        }
        if let Some(wildcard) = wildcard(&self.backup.endpoint)
            && let Some(mut own) = self
                .backup
                .consensus_endpoints
                .split(',')
                .filter_map(look_up)
                .find_map(source_towards)
        {
            own.set_port(wildcard.port());
            self.backup.endpoint = own.to_string();
        }
        let own = format!("aeron:udp?endpoint={}", self.backup.any_port());
        let server = &mut self.archive.server;
        if server.replication_channel == ArchiveSettings::default().replication_channel {
            server.replication_channel.clone_from(&own);
        }
        if server.control_channel.is_empty() && server.control_response_channel.is_empty() {
            server.control_response_channel = own;
        }
    }

    /// Returns a copy of the settings with `fill_from_members` applied.
    pub(super) fn filled(&self) -> Self {
        let mut settings = self.clone();
        settings.fill_from_members();
        settings
    }

    /// Formats all settings as a TOML file. A comment describes each setting and its allowed
    /// values.
    pub fn to_toml(&self) -> String {
        sections::to_toml(self, &|_, _| true)
    }

    /// Like [`Self::to_toml`], but comments out the settings that no file, variable or flag has
    /// given, so that the file pins no default.
    #[cfg(feature = "main")]
    pub(crate) fn chosen_as_toml(&self) -> String {
        sections::to_toml(self, &|section, key| self.origins.has(section, key))
    }

    /// Returns the driver's directory.
    pub fn aeron_dir(&self) -> PathBuf {
        let dir = self.driver.dir.clone();
        dir.unwrap_or_else(|| default_aeron_dir(|_| None))
    }

    /// Returns the threading mode as it appears in the labels of the driver's counters.
    pub(super) fn threading_label(&self) -> &'static str {
        match self.process.threading_mode {
            _ if self.process.pins_data_path() => ThreadingMode::Shared.aeron_name(),
            ThreadingMode::Shared if self.is_invoker => "INVOKER",
            mode => mode.aeron_name(),
        }
    }

    fn take_file(&mut self, path: &Path) -> Vec<ConfigError> {
        let name = path.display().to_string();
        let refused = |problem: &str| {
            let (file, problem) = (name.clone(), problem.to_owned());
            vec![ConfigError::Syntax { file, problem }]
        };
        let text = match read_text(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return refused(&error.to_string());
            }
            Err(error) => {
                let error = taranis_runtime::io::permissions::explain_private(path, error);
                return refused(&format!("can't be read: {error}"));
            }
        };
        let faults = self.take_toml(path, &name, &text);
        if faults.is_empty() || !is_properties_file(path, &text) {
            return faults;
        }
        let problem = "holds Aeron's properties, but --config takes TOML; \
                       give it as an argument without --config";
        refused(problem)
    }

    /// Returns every setting that is a path, and is set.
    fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let paths = [
            self.process.event_log_filename.as_mut(),
            self.driver.dir.as_mut(),
            Some(&mut self.archive.storage.dir),
            self.archive.server.mark_file_dir.as_mut(),
            self.archive.access.users.as_mut(),
            Some(&mut self.cluster.context.dir),
            self.cluster.components.users.as_mut(),
            self.admin.users.as_mut(),
            self.membership.identity_dir.as_mut(),
            self.encryption.key.as_mut(),
            self.encryption.trusted.as_mut(),
        ];
        paths.into_iter().flatten()
    }

    pub(crate) fn take_toml(&mut self, path: &Path, name: &str, text: &str) -> Vec<ConfigError> {
        let mut file = match TomlFile::parse(name, text) {
            Ok(file) => file,
            Err(error) => return vec![error],
        };
        sections::take_toml(self, &mut file);
        config_dir::expand(self.paths_mut(), path);
        self.note_file(path, text);
        self.origins.take_file(path, &file);
        file.finish()
    }

    /// Notes a file with settings or properties. The first one says where a member keeps its evidence.
    pub(crate) fn note_file(&mut self, path: &Path, text: &str) {
        (self.config_dir).get_or_insert_with(|| config_dir::directory_of(path));
        (self.first_file).get_or_insert_with(|| config_dir::FirstFile::of(text));
    }

    pub(super) fn take_env(
        &mut self,
        lookup: impl Fn(&str) -> Option<String> + Copy,
    ) -> Vec<ConfigError> {
        let lookup = variables::by_any_name(lookup);
        let mode = lookup("AERON_THREADING_MODE");
        self.is_invoker = mode.is_some_and(|mode| mode.trim().eq_ignore_ascii_case("INVOKER"));
        sections::take_env(self, lookup)
    }
}

/// Returns an endpoint's address if that names no machine.
fn wildcard(endpoint: &str) -> Option<SocketAddr> {
    let address = endpoint.parse::<SocketAddr>().ok();
    address.filter(|it| it.ip().is_unspecified())
}

/// Logs a warning for each unused variable. Client variables are exempt, because the application
/// may run clients as well as a node.
pub(super) fn warn_of_unused_variables() -> Result<(), NodeError> {
    let of_clients = [Context::rows(), ClusterContext::rows()].concat();
    let mut names = system_variables();
    names.retain(|name| of_clients.iter().all(|row| row.env != Some(name)));
    for variable in unused_variables(names)?.iter().filter(|it| !it.is_needless) {
        tracing::warn!("{variable}");
    }
    Ok(())
}

/// Returns whether a file that was refused as TOML seems to hold Aeron's properties.
fn is_properties_file(path: &Path, text: &str) -> bool {
    let has_line = |start| text.lines().any(|it| it.trim_start().starts_with(start));
    !has_line("[") && (has_line("aeron.") || path.extension().is_some_and(|it| it == "properties"))
}
