//! The `main` of a program that runs a member, and the commands that it shares with `taranis`.
//!
//! | File | Contents |
//! |---|---|
//! | `node`, `dev/`, `replay` | The commands |
//! | `settings`, `member_files` | The flags for settings, and the settings files of a new cluster |
//! | `flags`, `output`, `result_file` | The conventions for numbers, messages, exit statuses and files of results |
//! | `local_node`, `ports` | Members as child processes on this machine, and free ports for them |
//! | `log` | The thread that writes log messages |

pub(crate) mod dev;
mod flags;
pub mod local_node;
pub mod log;
pub(crate) mod member_files;
pub(crate) mod node;
mod output;
pub mod ports;
mod replay;
mod result_file;
pub(crate) mod settings;

use std::{ffi::OsString, path::Path, process::ExitCode};

use clap::{Parser, Subcommand};
use taranis_runtime::halt::HaltReason;
use tracing_subscriber::filter::LevelFilter;

use self::{
    dev::{Dev, DevProgram},
    node::NodeFlags,
    replay::ReplayFlags,
};
pub use self::{flags::number, output::CliOutput, result_file::ResultFile};
use crate::{
    node::{NodeBuilder, NodeError, NodeSettings},
    service::{ClusteredService, ServiceError},
};

/// The output of the commands. They leave it to their caller to print errors, with the program's name.
const CLI: CliOutput = CliOutput("taranis");

type Setup<'a> = Box<dyn FnMut(&mut NodeBuilder, &NodeSettings) -> Result<(), ServiceError> + 'a>;
type Loop<'a> = Box<dyn FnMut(NodeBuilder, &NodeSettings) -> Result<HaltReason, ServiceError> + 'a>;

/// The command line of a program that runs a clustered service.
///
/// | Command | What it does |
/// |---|---|
/// | `node` | Runs a member until a signal stops it. It has the flags and the log of `taranis node`. |
/// | `dev` | Runs three members on this machine, each as a process of this program. |
/// | `replay` | Runs the service over a recorded log, and prints what it does. |
///
/// ```no_run
/// # use taranis_cluster::{program::Program, demo::auction::Auction};
/// fn main() -> std::process::ExitCode {
///     Program::new(Auction::new).run(std::env::args_os())
/// }
/// ```
#[must_use = "nothing happens before `run`"]
#[non_exhaustive]
pub struct Program<'a, F> {
    make_service: F,
    setup: Setup<'a>,
    own_loop: Option<Loop<'a>>,
}

/// A member of a Taranis cluster.
#[derive(Debug, Parser)]
#[command(subcommand_required = true, arg_required_else_help = false)]
struct Arguments {
    /// The level of logging to standard error: error, warn, info, debug or trace. By default, the
    /// log has warnings, leader changes, members being waited for, and retries.
    #[arg(long, global = true, value_name = "LEVEL")]
    log_level: Option<LevelFilter>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a cluster member until SIGTERM, SIGINT, a client or its consensus module stops it.
    Node(NodeFlags),
    Dev(Dev),
    Replay(ReplayFlags),
}

impl<'a, S: ClusteredService + 'static, F: FnMut() -> S> Program<'a, F> {
    /// Creates a program. `make_service` is called whenever a member or a replay starts.
    pub fn new(make_service: F) -> Self {
        Self {
            make_service,
            setup: Box::new(|_, _| Ok(())),
            own_loop: None,
        }
    }

    /// Has `setup` add [agents](NodeBuilder::add_agent), further services or a scheduler whenever the
    /// member starts. The builder has the member's components by then.
    pub fn with_setup(
        self,
        setup: impl FnMut(&mut NodeBuilder, &NodeSettings) -> Result<(), ServiceError> + 'a,
    ) -> Self {
        let setup = Box::new(setup);
        Self { setup, ..self }
    }

    /// Has `run` drive the member in the program's own loop, on the thread that calls [`Self::run`]. Whenever the
    /// member starts, `run` receives the builder with its components, [invokes](NodeBuilder::invoke_data_path) it, and
    /// returns the result of [`wait`](crate::node::Invoked::wait).
    pub fn with_loop(
        self,
        run: impl FnMut(NodeBuilder, &NodeSettings) -> Result<HaltReason, ServiceError> + 'a,
    ) -> Self {
        let own_loop = Some(Box::new(run) as Loop<'a>);
        Self { own_loop, ..self }
    }

    /// Runs the command that `arguments` name, and prints any error. The first argument is the program, as
    /// in [`std::env::args`]. The status is 2 for an invalid flag or setting, and 1 for other errors.
    pub fn run(mut self, arguments: impl IntoIterator<Item = impl Into<OsString>>) -> ExitCode {
        let arguments: Vec<OsString> = arguments.into_iter().map(Into::into).collect();
        let started_as = arguments.first().cloned().unwrap_or_default();
        let name = Path::new(&started_as).file_name().unwrap_or_default();
        let cli = CliOutput(name.to_string_lossy().into_owned().leak());
        let Arguments { log_level, command } = match Arguments::try_parse_from(arguments) {
            Ok(arguments) => arguments,
            Err(error) => return cli.report_usage_error(&error),
        };
        let log = log::begin_logging(log_level);
        let is_node = matches!(command, Command::Node(_));
        let done = match command {
            Command::Node(flags) => self.run_node(&flags),
            Command::Dev(dev) => dev.run(DevProgram {
                started_as: &started_as,
                node_flags: &[],
                examples: None,
            }),
            Command::Replay(flags) => flags.run((self.make_service)()),
        };
        // Flush the log before printing the final message.
        drop(log);
        let done = if is_node { log::log_fault(done) } else { done };
        cli.report_result(done, NodeError::is_config_error)
    }

    fn run_node(&mut self, flags: &NodeFlags) -> Result<ExitCode, NodeError> {
        let add_member = |builder: &mut NodeBuilder, settings: &NodeSettings| {
            builder.add_member(settings, Some(Box::new((self.make_service)())))?;
            (self.setup)(builder, settings).map_err(|error| failed("setup", error))
        };
        let Some(own_loop) = &mut self.own_loop else {
            return flags.run(|_| Ok(()), add_member);
        };
        let run = |builder, settings: &NodeSettings| {
            node::announce(settings, "in the program's own loop");
            own_loop(builder, settings).map_err(|error| failed("loop", error))
        };
        flags.run_with(|_| Ok(()), add_member, run)
    }
}

/// Converts the error of a part of the program.
fn failed(part: &str, error: ServiceError) -> NodeError {
    match error.downcast() {
        Ok(own) => *own,
        Err(other) => NodeError::fault(format!("the program's {part}"), other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_and_the_flags_of_replay_are_accepted() {
        for line in [
            "program --log-level info node",
            "program dev",
            "program replay data --snapshot 64 --to 128",
            "program replay --config node.toml",
        ] {
            let parsed = Arguments::try_parse_from(line.split(' '));
            assert!(parsed.is_ok(), "{line}: {parsed:?}");
        }
    }
}
