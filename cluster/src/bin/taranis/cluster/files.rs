//! The `taranis cluster` subcommands that inspect a node's files, or edit them while the node is
//! stopped.

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, value_parser};
use taranis_cluster::{
    node::NodeError,
    operator::{ErrorLogs, OperatorError, StoppedNode, Table, recording_log, recovery_plan},
};
use taranis_transport::tools::printable;

use super::look::show;

/// The flags of subcommands that work on a node's cluster directory.
#[derive(Debug, Args)]
pub(super) struct Files {
    /// The node's cluster.dir.
    #[arg(long, value_name = "DIR", default_value = "aeron-cluster")]
    dir: PathBuf,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

/// The flags of subcommands that also need the node's archive directory.
#[derive(Debug, Args)]
pub(super) struct WithArchive {
    #[command(flatten)]
    files: Files,
    /// The node's archive.dir.
    #[arg(long, value_name = "DIR")]
    archive_dir: PathBuf,
}

/// The flags of `taranis cluster recovery-plan`.
#[derive(Debug, Args)]
pub(super) struct RecoveryPlan {
    #[command(flatten)]
    node: WithArchive,
    /// The node's cluster.service_count.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u8).range(..=10))]
    service_count: u8,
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
    pub(super) fn list(&self) -> Result<ExitCode, NodeError> {
        show(&recording_log(&self.dir)?, self.json)
    }

    pub(super) fn change(
        &self,
        change: impl FnOnce(StoppedNode) -> Result<Table, OperatorError>,
    ) -> Result<ExitCode, NodeError> {
        show(&change(StoppedNode::hold(&self.dir)?)?, self.json)
    }
}

impl WithArchive {
    pub(super) fn repair(self) -> Result<ExitCode, NodeError> {
        self.files.change(|node| node.repair(&self.archive_dir))
    }
}

impl RecoveryPlan {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let WithArchive { files, archive_dir } = self.node;
        let plan = recovery_plan(&files.dir, &archive_dir, self.service_count.into())?;
        show(&plan, files.json)
    }
}

impl Errors {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let logs = ErrorLogs::find(&self.files.dir)?;
        crate::CLI.print(&if self.files.json {
            crate::json::table(&logs.to_table())
        } else {
            printable::lines(&logs.to_text())
        })?;
        Ok(ExitCode::from(u8::from(self.check && logs.has_failures())))
    }
}
