//! The `taranis archive` command, which runs an archive or works on an archive's directory.

use std::process::ExitCode;

use clap::Args;

use crate::{
    cli::commands::{CLI, archive_tool::Tool},
    node::{NodeError, ProcessRole, Supervisor},
    program::settings::SettingsFlags,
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
            CLI.print_info(&format!(
                "archive in {} on {}: {}, {}\n",
                settings.archive.storage.dir.display(),
                settings.aeron_dir().display(),
                crate::node::settings::cores::describe_threads(&settings),
                running.backend()
            ));
            running
                .wait()
                .map_err(|error| error.naming_setting(&settings))
        })?;
        CLI.print_info(&format!("archive ended: {} {}\n", reason.by, reason.why));
        Ok(ExitCode::SUCCESS)
    }
}
