//! The `taranis cluster` subcommands that change what a stopped node knows about its cluster.

use std::process::ExitCode;

use clap::Args;

use crate::{
    cli::commands::{CLI, installed},
    node::{NodeError, NodeSettings, ProcessRole, StoppedMember},
    program::settings::SettingsFlags,
};

/// The flags that name a stopped node by its settings.
#[derive(Debug, Args)]
#[command(after_help = "Run it with the node's settings, user and working directory.")]
pub(super) struct Stopped {
    /// The node's cluster.dir, instead of the one in its settings.
    #[arg(long, value_name = "DIR")]
    cluster_dir: Option<String>,
    /// The node's archive.dir, instead of the one in its settings.
    #[arg(long, value_name = "DIR")]
    archive_dir: Option<String>,
    #[command(flatten)]
    settings: SettingsFlags,
}

/// The flags of `taranis cluster force`.
#[derive(Debug, Args)]
pub(super) struct Force {
    /// Write the files. Without this flag, the command only prints what it would keep and lose, and
    /// exits with status 1.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    node: Stopped,
}

/// The flags of `taranis cluster accept-members`.
#[derive(Debug, Args)]
pub(super) struct AcceptMembers {
    /// Drop even a majority of the former members. The cluster then gets a new identity.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    node: Stopped,
}

impl AcceptMembers {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        self.node.run(|settings| {
            let done = StoppedMember::hold(settings)?.accept_members(self.accept_loss)?;
            CLI.print(&format!("{done}\n"))?;
            CLI.note("Do this on every member that has data, and then start all members.");
            Ok(ExitCode::SUCCESS)
        })
    }
}

impl Stopped {
    pub(super) fn settings(&self) -> SettingsFlags {
        let mut settings = match (&self.cluster_dir, &self.archive_dir) {
            (None, None) => installed::flags_or(&self.settings),
            _ => self.settings.clone(),
        };
        for (key, dir) in [
            ("cluster.dir", &self.cluster_dir),
            ("archive.dir", &self.archive_dir),
        ] {
            if let Some(dir) = dir {
                settings.set(key, dir);
            }
        }
        settings
    }

    pub(super) fn accept_loss(&self) -> Result<ExitCode, NodeError> {
        self.run(|settings| {
            CLI.print(&format!("{}\n", StoppedMember::accept_loss(settings)?))?;
            CLI.note("Do this on every member that lacks data, and then start all members. If they need an \
                 election, the cluster gets a new identity.");
            Ok(ExitCode::SUCCESS)
        })
    }

    pub(super) fn rejoin(&self) -> Result<ExitCode, NodeError> {
        self.run(|settings| {
            CLI.print(&format!("{}\n", StoppedMember::hold(settings)?.rejoin()?))?;
            Ok(ExitCode::SUCCESS)
        })
    }

    pub(super) fn make_static(&self) -> Result<ExitCode, NodeError> {
        self.run(|settings| {
            let done = StoppedMember::hold(settings)?.make_static()?;
            CLI.print(&format!("{done}\n"))?;
            CLI.note(
                "Do this on every voter before you start any, and remove the [membership] settings.",
            );
            Ok(ExitCode::SUCCESS)
        })
    }

    fn run(
        &self,
        command: impl FnOnce(&NodeSettings) -> Result<ExitCode, NodeError>,
    ) -> Result<ExitCode, NodeError> {
        let settings = self.settings().load(ProcessRole::Node)?;
        settings.as_ref().map_or(Ok(ExitCode::SUCCESS), command)
    }
}

impl Force {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        self.node.run(|settings| {
            let member = StoppedMember::hold(settings)?;
            CLI.print(&member.describe_force()?)?;
            if !self.accept_loss {
                CLI.print_error(
                    "nothing was changed. Make sure that no majority of the old voters can run \
                     again, and then add --accept-loss",
                );
                return Ok(ExitCode::FAILURE);
            }
            CLI.print(&format!("{}\n", member.force()?))?;
            CLI.note(
                "Start this node, and then add the others with --voter, on empty directories.",
            );
            Ok(ExitCode::SUCCESS)
        })
    }
}
