//! The flags that are common to all commands which build a process from settings.

use std::path::PathBuf;

use crate::node::{
    Flag, NodeError, NodeSettings, ProcessRole,
    settings::{config_dir::BACKUP_FILE, properties::Properties},
    unused_variables,
};
use clap::Args;
use taranis_runtime::config::{Settings, system_environment, system_variables};
use taranis_runtime::io::whole_file::{SMALL_FILE_MAX, read_at_most};

use super::CLI;

/// The sources of settings. In increasing order of precedence, they are configuration files,
/// environment variables, properties and flags.
#[derive(Clone, Debug, Args)]
pub(crate) struct SettingsFlags {
    /// The driver's directory. Default: driver.dir, or else /dev/shm/aeron-$USER.
    #[arg(long = "aeron-dir", visible_alias = "dir", value_name = "DIR")]
    dir: Option<String>,
    /// A TOML file with the sections `process`, `driver`, `archive`, `cluster`, `backup`, `admin`,
    /// `membership`, `encryption`, `integrity`, `output` and `tuning`. Later files override earlier
    /// ones. A directory stands for its node.toml, or for a backup its backup.toml.
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// Set any setting, such as driver.mtu_length=8k or process.threading_mode=SHARED.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
    /// Print all settings as a TOML file, with descriptions and allowed values, and exit. Those that
    /// are not set are commented out.
    #[arg(long)]
    print_config: bool,
    /// Set an Aeron property, such as -Daeron.mtu.length=8k.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    define: Vec<String>,
    /// Aeron properties files. They override -D, and later files override earlier ones.
    #[arg(value_name = "PROPERTIES")]
    properties: Vec<PathBuf>,
}

impl SettingsFlags {
    /// Loads and checks the settings for a process with the given role. With `--print-config`, it
    /// prints them and returns `None`.
    pub(crate) fn load(&self, purpose: ProcessRole) -> Result<Option<NodeSettings>, NodeError> {
        let flags = self.flags()?;
        let properties = Properties::load(&self.define, &self.properties)?;
        let lookup = |name: &str| properties.get(name).or_else(|| system_environment(name));
        let placed = |error| properties.place(error);
        // A member and a backup may share a directory.
        let file = |path: &PathBuf| match purpose {
            ProcessRole::Backup if path.is_dir() => path.join(BACKUP_FILE),
            _ => path.clone(),
        };
        let files: Vec<_> = self.config.iter().map(file).collect();
        if self.print_config {
            let settings = NodeSettings::read(&files, lookup, &flags).map_err(placed)?;
            CLI.print(&without_passwords(&settings.chosen_as_toml()))?;
            return Ok(None);
        }
        let mut settings = NodeSettings::load(&files, lookup, &flags).map_err(placed)?;
        // A pipe has been read already, and has no directory.
        if let Some(path) = self.properties.first().filter(|it| it.is_file())
            && let Ok(bytes) = read_at_most(path, SMALL_FILE_MAX)
        {
            settings.note_file(path, &String::from_utf8_lossy(&bytes));
        }
        if purpose == ProcessRole::Backup {
            settings.fill_for_backup();
        }
        settings.check(purpose)?;
        super::log::place(&settings);
        if settings.process.print_configuration {
            let process = values("process", &settings.process);
            CLI.print_info(&(process + &values("driver", &settings.driver)));
        }
        let mut variables = system_variables();
        variables.extend(properties.variables());
        variables.retain(|name| lookup(name).is_some_and(|value| !value.is_empty()));
        for variable in unused_variables(variables)? {
            if variable.is_needless {
                tracing::info!("{variable}");
            } else {
                tracing::warn!("{variable}");
            }
        }
        Ok(Some(settings))
    }

    /// Loads the settings of a process that this command only inspects, so they are not checked
    /// against each other or against this host. With `--print-config`, it acts as [`Self::load`].
    #[cfg(feature = "cli")]
    pub(crate) fn load_unchecked(&self) -> Result<Option<NodeSettings>, NodeError> {
        if self.print_config {
            return self.load(ProcessRole::Driver);
        }
        let properties = Properties::load(&self.define, &self.properties)?;
        let lookup = |name: &str| properties.get(name).or_else(|| system_environment(name));
        let settings = NodeSettings::load(&self.config, lookup, &self.flags()?);
        settings.map(Some).map_err(|error| properties.place(error))
    }

    /// Returns whether no flag names a setting or a file.
    #[cfg(feature = "cli")]
    pub(crate) fn is_empty(&self) -> bool {
        let files = self.config.len() + self.properties.len();
        self.dir.is_none() && files + self.set.len() + self.define.len() == 0
    }

    /// Adds a settings file.
    #[cfg(feature = "cli")]
    pub(crate) fn add_config(&mut self, file: PathBuf) {
        self.config.push(file);
    }

    /// Adds a setting, which overrides all others.
    #[cfg(feature = "cli")]
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.set.push(format!("{key}={value}"));
    }

    fn flags(&self) -> Result<Vec<Flag>, NodeError> {
        let set = self.set.iter().map(|text| Flag::parse(text));
        let mut flags = set
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| NodeError::Settings(vec![error]))?;
        if let Some(dir) = &self.dir {
            flags.push(Flag::named("--dir", "driver", "dir", dir));
        }
        Ok(flags)
    }
}

/// Replaces each `credentials` setting that has a value with a comment.
fn without_passwords(toml: &str) -> String {
    let lines = toml.split_inclusive('\n').map(|line| {
        match line.trim_end().strip_prefix("credentials = ") {
            None | Some("\"\"") => line,
            Some(_) => "# credentials is set, but it is not printed.\n",
        }
    });
    lines.collect()
}

/// Formats the keys and values of a section, without their descriptions.
fn values<S: Settings>(section: &str, settings: &S) -> String {
    let lines = S::rows().iter().filter_map(|row| {
        let key = row.key;
        Some(format!("    {key}={}\n", settings.get(key)?))
    });
    let lines: String = lines.collect();
    format!("{section} {{\n{lines}}}\n")
}
