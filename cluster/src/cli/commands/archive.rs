//! The `taranis archive` command, which runs an archive or works on an archive's directory.

use std::process::ExitCode;

use clap::Args;

use crate::{
    cli::commands::{CLI, archive_tool::Tool},
    node::{NodeError, ProcessRole, Supervisor},
    program::{log, settings::SettingsFlags},
};

/// Run an archive and its media driver until SIGTERM, SIGINT or a client stops it.
///
/// Flags override AERON_* variables, which override configuration files. A control channel is
/// required. With a subcommand, no archive runs, and the subcommand works on an archive's
/// directory.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    args_conflicts_with_subcommands = true,
    after_help = "Example: taranis archive --set archive.dir=recordings --set archive.control_channel=aeron:udp?endpoint=localhost:8010"
)]
pub(crate) struct Archive {
    #[command(subcommand)]
    tool: Option<Tool>,
    #[command(flatten)]
    settings: SettingsFlags,
    /// Use the driver that is running in the driver directory instead of starting one.
    #[arg(long)]
    no_driver: bool,
}

impl Archive {
    /// Returns whether this runs an archive, and not a tool.
    pub(super) const fn is_server(&self) -> bool {
        self.tool.is_none()
    }

    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        if let Some(mut tool) = self.tool {
            tool.locate()?;
            return Ok(CLI.report_result(tool.run(), |_| false));
        }
        let Some(settings) = self.settings.load(ProcessRole::Archive)? else {
            return Ok(ExitCode::SUCCESS);
        };
        let reason = Supervisor::new()?.run(|mut builder| {
            if !self.no_driver {
                builder.add_driver(&settings)?;
            }
            builder.add_archive(&settings)?;
            let running = builder.run(&settings.process)?;
            log::announce(&format!(
                "archive in {} on {}: {}, {}",
                settings.archive.storage.dir.display(),
                settings.aeron_dir().display(),
                crate::node::settings::cores::describe_threads(&settings),
                running.backend()
            ));
            running
                .wait()
                .map_err(|error| error.naming_setting(&settings))
        })?;
        log::announce_end("archive", &reason);
        Ok(ExitCode::SUCCESS)
    }
}
