//! The `taranis driver` command, which runs a media driver. It also runs when the program is
//! invoked as `aeronmd`.

use std::{env, ffi::OsString, path::Path, process::ExitCode};

use crate::{
    cli::commands::CLI,
    node::{NodeError, ProcessRole, Supervisor},
    program::{log, settings::SettingsFlags},
};
use clap::Args;
use taranis_runtime::signals::signal_number;

/// Run a media driver until SIGTERM, SIGINT or a client stops it.
///
/// Settings come from configuration files, AERON_* variables, properties and flags, in increasing
/// order of precedence.
///
/// The program runs this command when it is invoked as `aeronmd`. Like Aeron's driver, it exits
/// with the number of the signal that stopped it, or with 0 if a client stopped it.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Example: taranis driver --dir /dev/shm/aeron-mine --set process.threading_mode=SHARED"
)]
pub(crate) struct Driver {
    #[command(flatten)]
    settings: SettingsFlags,
    /// Print the compatible Aeron version, as `aeronmd -v` does, and exit.
    #[arg(short = 'v')]
    aeron_version: bool,
}

/// Returns the program's arguments. If the program was invoked as `aeronmd`, or as `aeronmd_s`
/// (Aeron's static build), the name is replaced with `taranis driver`.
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
            CLI.print(&format!(
                "aeronmd 1.52.2 major 1 minor 52 patch 2 git taranis-{own}\n"
            ))?;
            return Ok(ExitCode::SUCCESS);
        }
        let Some(settings) = self.settings.load(ProcessRole::Driver)? else {
            return Ok(ExitCode::SUCCESS);
        };
        crate::node::checks::check_limits(&settings);
        let reason = Supervisor::new()?.run(|mut builder| {
            builder.add_driver(&settings)?;
            let running = builder.run(&settings.process)?;
            log::announce(&format!(
                "media driver in {}: {}, {}",
                settings.aeron_dir().display(),
                crate::node::settings::cores::describe_threads(&settings),
                running.backend()
            ));
            running.wait()
        })?;
        log::announce_end("media driver", &reason);
        Ok(signal_number(&reason.why).map_or(ExitCode::SUCCESS, ExitCode::from))
    }
}
