//! Finds the member or the backup that is installed on this machine, for a command that names no node.

use std::{
    path::{Path, PathBuf},
    sync::Once,
};

use crate::{
    cli::{client::Endpoint, commands::CLI},
    consensus::members::Member,
    node::{
        Flag, NodeError, NodeSettings,
        settings::config_dir::{BACKUP_FILE, PACKAGED_SETTINGS, settings_file},
    },
    program::settings::SettingsFlags,
};
use taranis_runtime::io::whole_file::read_text;
use taranis_runtime::{clock::Now, config::system_environment, mem::RegionMapper};
use taranis_transport::{
    cnc::CNC_FILE,
    tools::{sample::Life, stat::Stat},
};

/// The directory from which the package's units take their settings.
pub(crate) const SETTINGS_DIR: &str = "/etc/taranis";
/// The units' working directory.
const STATE_DIR: &str = "/var/lib/taranis";
/// The directory in which the member's unit keeps the identity record.
const IDENTITY_DIR: &str = "/var/lib/taranis-identity";

/// What one of the package's units runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Installed {
    Member,
    Backup,
}

impl Installed {
    pub(crate) fn aeron_dir(self) -> &'static Path {
        Path::new(match self {
            Self::Member => "/dev/shm/aeron-taranis",
            Self::Backup => "/dev/shm/aeron-taranis-backup",
        })
    }

    /// Returns the component's name, as `taranis health` shows it.
    pub(crate) const fn part(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Backup => "backup",
        }
    }

    /// Returns the settings with the directories that they have under the unit.
    pub(crate) fn place(self, mut settings: NodeSettings) -> NodeSettings {
        settings.driver.dir = Some(self.aeron_dir().to_owned());
        for dir in [
            &mut settings.archive.storage.dir,
            &mut settings.cluster.context.dir,
        ] {
            *dir = Path::new(STATE_DIR).join(&*dir);
        }
        settings
    }

    /// Tells the user which node the command has chosen.
    fn announce(self, place: &Path) {
        static ANNOUNCED: Once = Once::new();
        let text = format!("using the installed {}: {}", self.part(), place.display());
        ANNOUNCED.call_once(|| CLI.note(&text));
    }

    /// Returns the installed node and its settings file, unless variables describe another node or cluster.
    fn with_settings() -> Option<(Self, PathBuf)> {
        let of_variables = NodeSettings::read(&[], system_environment, &[]).ok()?;
        let places = |it: NodeSettings| {
            let context = it.cluster.context;
            (
                it.driver.dir,
                it.archive.storage.dir,
                context.dir,
                context.members,
            )
        };
        let file = settings_file(SETTINGS_DIR.as_ref());
        let is_other =
            places(of_variables) != places(NodeSettings::default()) || is_of_other_cluster(&file);
        // The package's own settings count once they have run.
        let is_unused = read_text(&file).is_ok_and(|it| it == PACKAGED_SETTINGS)
            && !may_exist(&Path::new(STATE_DIR).join("cluster"));
        let node = if file.ends_with(BACKUP_FILE) {
            Self::Backup
        } else {
            Self::Member
        };
        (file.exists() && !is_other && !is_unused).then_some((node, file))
    }

    fn load(self, file: PathBuf) -> Result<NodeSettings, NodeError> {
        let settings = NodeSettings::load(std::slice::from_ref(&file), system_environment, &[]);
        self.announce(&file);
        Ok(self.place(settings?))
    }
}

/// Returns whether a variable supplies endpoints, and none is of a member in this settings file.
fn is_of_other_cluster(file: &Path) -> bool {
    let supplied = Endpoint::supplied().unwrap_or_default();
    let settings = NodeSettings::read(&[file.to_owned()], |_| None, &[]);
    let members = settings.ok().and_then(|it| it.cluster.context.members);
    let is_supplied = |member: &Member| supplied.iter().any(|it| it.is(&member.ingress));
    !supplied.is_empty() && members.is_some_and(|it| !it.iter().any(is_supplied))
}

/// Another user's directory may be closed to this one.
fn may_exist(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}

/// Returns the driver directory from the environment, or else this user's default one.
pub(crate) fn default_driver_dir() -> Result<PathBuf, NodeError> {
    Ok(NodeSettings::load(&[], system_environment, &[] as &[Flag])?.aeron_dir())
}

/// Returns whether a variable names the driver directory.
pub(crate) fn is_driver_dir_set() -> Result<bool, NodeError> {
    let settings = NodeSettings::read(&[], system_environment, &[])?;
    Ok(settings.driver.dir.is_some())
}

/// Returns the driver directory for a command that was given none. Without `AERON_DIR`, that is the first of
/// the default one and those of `nodes` whose driver runs, or else the first that has had a driver.
pub(crate) fn driver_dir(nodes: &[Installed]) -> Result<PathBuf, NodeError> {
    let default = default_driver_dir()?;
    let had_driver = |dir: &Path| may_exist(&dir.join(CNC_FILE));
    let may_run = |dir: &Path| match Stat::open(&RegionMapper::of_files_to_read(), dir) {
        Ok(stat) => stat.sample(Now::read()).life == Life::Alive,
        Err(_) => had_driver(dir),
    };
    if is_driver_dir_set()? {
        return Ok(default);
    }
    for fits in [&may_run as &dyn Fn(&Path) -> bool, &had_driver] {
        let Some(node) = nodes.iter().find(|it| fits(it.aeron_dir())) else {
            continue;
        };
        if fits(&default) {
            break;
        }
        node.announce(node.aeron_dir());
        return Ok(node.aeron_dir().to_owned());
    }
    Ok(default)
}

/// Returns the installed node's settings, unless the default `cluster.dir` exists here.
pub(crate) fn settings() -> Result<Option<NodeSettings>, NodeError> {
    let is_here = NodeSettings::default().cluster.context.dir.exists();
    let found = Installed::with_settings().filter(|_| !is_here);
    found.map(|(node, file)| node.load(file)).transpose()
}

/// Returns flags for the installed node if the `given` ones are empty. Loading them reports any error.
pub(crate) fn flags_or(given: &SettingsFlags) -> SettingsFlags {
    let mut flags = given.clone();
    if let Some((node, file)) = Installed::with_settings().filter(|_| given.is_empty()) {
        flags.add_config(file.clone());
        if let Ok(settings) = node.load(file) {
            for (key, dir) in [
                ("driver.dir", node.aeron_dir()),
                ("archive.dir", &settings.archive.storage.dir),
                ("cluster.dir", &settings.cluster.context.dir),
                ("membership.identity_dir", Path::new(IDENTITY_DIR)),
            ] {
                flags.set(key, &dir.to_string_lossy());
            }
        }
    }
    flags
}

/// Like [`flags_or`], for a command that is of use without the node's settings too.
pub(crate) fn readable_or(given: &SettingsFlags) -> SettingsFlags {
    match Installed::with_settings().filter(|_| given.is_empty()) {
        Some((_, file)) if read_text(&file).is_err() => {
            CLI.note(&format!(
                "using the default settings, because {} is unreadable; use sudo for the installed node",
                file.display()
            ));
            given.clone()
        }
        _ => flags_or(given),
    }
}
