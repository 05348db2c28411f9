//! The `taranis driver` command, which runs a media driver. It also runs when the program is
//! invoked as `aeronmd`.

use std::{env, ffi::OsString, path::Path, process::ExitCode};

use clap::Args;
use taranis_cluster::node::{NodeBuilder, NodeError, ProcessRole};
use taranis_runtime::{config::Setting, signals::signal_number};

use crate::settings::SettingsFlags;

/// Run a media driver until SIGTERM, SIGINT or a client ends it.
///
/// Settings come from the files, over them the AERON_* variables, over them properties, over them the flags.
/// Under the name `aeronmd` the program is this command. As Aeron's driver, it exits with the number of the signal
/// that ended it, and with 0 when a client did.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Example: taranis driver --dir /dev/shm/aeron-mine --set process.threading_mode=SHARED"
)]
pub(crate) struct Driver {
    #[command(flatten)]
    settings: SettingsFlags,
    /// Print which version of Aeron it speaks, as `aeronmd -v`, and do nothing else.
    #[arg(short = 'v')]
    aeron_version: bool,
}

/// The program's arguments: those of `taranis driver` where it is called `aeronmd`, or `aeronmd_s` as Aeron's static build.
pub(crate) fn arguments() -> Vec<OsString> {
    let mut arguments: Vec<_> = env::args_os().collect();
    let name = arguments.first().and_then(|it| Path::new(it).file_name());
    if name.is_some_and(|name| name == "aeronmd" || name == "aeronmd_s") {
        arguments.splice(..1, ["taranis".into(), "driver".into()]);
    }
    arguments
}

impl Driver {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        if self.aeron_version {
            let own = env!("CARGO_PKG_VERSION");
            crate::CLI.say(&format!(
                "aeronmd 1.52.2 major 1 minor 52 patch 2 git taranis-{own}\n"
            ))?;
            return Ok(ExitCode::SUCCESS);
        }
        let Some(settings) = self.settings.load(ProcessRole::Driver)? else {
            return Ok(ExitCode::SUCCESS);
        };
        let mut parts = NodeBuilder::new()?;
        parts.add_driver(&settings)?;
        let running = parts.run(&settings.process)?;
        crate::CLI.mention(&format!(
            "media driver in {}: {}, {}\n",
            settings.aeron_dir().display(),
            settings.process.threading_mode.show(),
            running.backend()
        ));
        let reason = running.wait()?;
        crate::CLI.mention(&format!(
            "media driver ended: {} {}\n",
            reason.by, reason.why
        ));
        Ok(signal_number(&reason.why).map_or(ExitCode::SUCCESS, ExitCode::from))
    }
}
