//! The `taranis completions` and `taranis man` commands. Both generate their output from the same
//! definitions as `--help`.

use std::{fs, path::PathBuf, process::ExitCode};

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

use crate::{
    admin::output::OutputError,
    cli::commands::{CLI, Command, member_files::system},
    node::NodeError,
};

/// Print a shell completion script.
#[derive(Debug, Args)]
#[command(after_help = "Example: source <(taranis completions bash)")]
pub(crate) struct Completions {
    /// The shell to generate the script for.
    shell: Shell,
}

/// Print the man page, or write one for each command.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis man --into /usr/local/share/man/man1")]
pub(crate) struct Man {
    /// Write all pages into this directory.
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
}

impl Completions {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        // Generate into memory, because the generator panics on a broken pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Command::command(), CLI.0, &mut script);
        CLI.print(&String::from_utf8_lossy(&script))?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Man {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let command = Command::command().disable_help_subcommand(true);
        if let Some(dir) = self.into {
            let written =
                fs::create_dir_all(&dir).and_then(|()| clap_mangen::generate_to(command, &dir));
            written.map_err(system(&dir))?;
        } else {
            let mut page = Vec::new();
            clap_mangen::Man::new(command)
                .render(&mut page)
                .map_err(OutputError::from)?;
            CLI.print(&String::from_utf8_lossy(&page))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
