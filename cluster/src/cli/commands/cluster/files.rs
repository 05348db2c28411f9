//! The `taranis cluster` subcommands that inspect a node's files, or edit them while the node is
//! stopped.

use std::{io, path::PathBuf, process::ExitCode};

use clap::{Args, value_parser};
use taranis_runtime::{config::system_environment, io::OsDisk};
use taranis_transport::tools::printable;

use crate::{
    admin::{
        local::{
            ErrorLogs, OperatorError, StoppedNode, plan::loss_by_seeding, recording_log,
            recovery_plan,
        },
        output::Table,
    },
    cli::{
        client::refused,
        commands::{CLI, installed, json, show},
    },
    node::{NodeError, NodeSettings, stopped_member::Edit},
    storage::record::{Directories, Found},
};

/// The flags of subcommands that work on a node's cluster directory.
#[derive(Debug, Args)]
pub(super) struct Files {
    /// The node's cluster.dir. Default: the one in --config, or else aeron-cluster, or else that
    /// of the installed node.
    #[arg(long = "cluster-dir", visible_alias = "dir", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The node's settings file, which the variables override as they do for the node. Run the
    /// command in the node's working directory.
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

/// The flags of subcommands that also need the node's archive directory.
#[derive(Debug, Args)]
pub(super) struct WithArchive {
    #[command(flatten)]
    files: Files,
    /// The node's archive.dir. Default: the one in --config, or else that of the installed node.
    #[arg(long, value_name = "DIR")]
    archive_dir: Option<PathBuf>,
}

/// The flags of `taranis cluster recovery-plan`.
#[derive(Debug, Args)]
pub(super) struct RecoveryPlan {
    #[command(flatten)]
    node: WithArchive,
    /// The node's cluster.service_count. Default: the one in --config, or else 1.
    #[arg(long, value_name = "COUNT",  value_parser = value_parser!(u8).range(..=10))]
    service_count: Option<u8>,
}

/// The flags of `taranis cluster seed`.
#[derive(Debug, Args)]
pub(super) struct Seed {
    #[command(flatten)]
    files: Files,
    /// Seed even if the log may have entries after the snapshot.
    #[arg(long)]
    accept_loss: bool,
}

/// The flags of `taranis cluster errors`.
#[derive(Debug, Args)]
pub(super) struct Errors {
    #[command(flatten)]
    files: Files,
    /// Exit with status 1 if there are errors other than warnings.
    #[arg(long)]
    check: bool,
}

impl Files {
    /// Returns the installed node's settings, if there is one and no flag names another.
    fn installed(&self) -> Result<Option<NodeSettings>, NodeError> {
        match self.dir.is_none() && self.config.is_empty() {
            true => installed::settings(),
            false => Ok(None),
        }
    }

    fn settings(&self) -> Result<NodeSettings, NodeError> {
        let settings = self.installed()?.map_or_else(|| self.given(), Ok)?;
        let dir = &settings.cluster.context.dir;
        if self.dir.is_none() && self.config.is_empty() && matches!(dir.try_exists(), Ok(false)) {
            let text = "no such directory; expected the node's --config or --cluster-dir";
            let cause = io::Error::new(io::ErrorKind::NotFound, text);
            return Err(NodeError::system(dir.display().to_string(), cause));
        }
        Ok(settings)
    }

    /// Returns the settings of `--config` or else the defaults, with the directory of the flag.
    fn given(&self) -> Result<NodeSettings, NodeError> {
        let lookup = |name: &str| system_environment(name).filter(|_| !self.config.is_empty());
        let settings = NodeSettings::load(&self.config, lookup, &[])?;
        Ok(self
            .dir
            .iter()
            .fold(settings, NodeSettings::with_cluster_dir))
    }

    fn dir(&self) -> Result<PathBuf, NodeError> {
        Ok(self.settings()?.cluster.context.dir)
    }

    pub(super) fn list(&self) -> Result<ExitCode, NodeError> {
        show(&recording_log(&self.dir()?)?, self.json)
    }

    pub(super) fn change(
        &self,
        change: impl FnOnce(StoppedNode) -> Result<Table, OperatorError>,
    ) -> Result<ExitCode, NodeError> {
        show(&change(StoppedNode::hold(&self.dir()?)?)?, self.json)
    }
}

impl Seed {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        let settings = self.files.settings()?;
        let cluster_dir = &settings.cluster.context.dir;
        let node = StoppedNode::hold(cluster_dir)?;
        let loss = loss_by_seeding(cluster_dir, &settings.archive.storage.dir);
        if let Some(loss) = loss.as_ref().filter(|_| !self.accept_loss) {
            CLI.print_error(&format!(
                "nothing was changed, because {loss}. Add --accept-loss to drop them"
            ));
            return Ok(ExitCode::FAILURE);
        }
        // The directory of a Java member has no identity to replace.
        let directories = Directories::both(cluster_dir, &settings.archive.storage.dir);
        let found = || Found::read(&OsDisk, directories).map_err(OperatorError::from);
        if loss.is_some() && found()?.exists() {
            Edit::Renew.write(&mut OsDisk, directories)?;
        }
        show(&node.seed_from_snapshot()?, self.files.json)
    }
}

impl WithArchive {
    pub(super) const fn is_json(&self) -> bool {
        self.files.json
    }

    pub(super) fn settings(&self) -> Result<NodeSettings, NodeError> {
        if self.archive_dir.is_none() && self.files.config.is_empty() {
            let missing =
                "the node is not named; expected --config FILE, or --cluster-dir and --archive-dir";
            return (self.files.installed()?).ok_or_else(|| refused(missing.to_owned()));
        }
        Ok(self
            .archive_dir
            .iter()
            .fold(self.files.given()?, NodeSettings::with_archive_dir))
    }

    pub(super) fn repair(self) -> Result<ExitCode, NodeError> {
        let settings = self.settings()?;
        let node = StoppedNode::hold(&settings.cluster.context.dir)?;
        show(
            &node.repair(&settings.archive.storage.dir)?,
            self.files.json,
        )
    }
}

impl RecoveryPlan {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let settings = self.node.settings()?;
        let context = &settings.cluster.context;
        let service_count = self
            .service_count
            .map_or(context.service_count, usize::from);
        let plan = recovery_plan(&context.dir, &settings.archive.storage.dir, service_count)?;
        show(&plan, self.node.files.json)
    }
}

impl Errors {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let logs = ErrorLogs::find(&self.files.dir()?)?;
        CLI.print(&if self.files.json {
            json::table(&logs.to_table())
        } else {
            printable::lines(&logs.to_text())
        })?;
        Ok(ExitCode::from(u8::from(self.check && logs.has_failures())))
    }
}
