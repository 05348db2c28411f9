//! The child processes of a comparison: the Taranis driver, archive and cluster node, and their
//! clients. The clients take the same commands as those of other implementations.
//!
//! ```text
//!   READY                                                                  ready for commands
//!   ◄── throughput channel=aeron:ipc size=32 warmup_ms=250 steady_ms=500   one command per line
//!   STEADY                                                                 after the warm-up
//!   DONE messages=… bytes=… elapsed_ns=… total=… trips=NS:COUNT,…          the result
//! ```
//!
//! Each process exits when its standard input closes.

mod archive;
mod bare;
mod bare_file;
mod bidder;
mod client;
mod command;
mod driver;
mod invoked;
mod node;
mod timed;

use std::{io, path::Path};

use taranis_cluster::{command_line::write_and_flush, node::NodeSettings};
use taranis_runtime::config::system_environment;

use crate::error::BenchError;

/// Returns the default settings with `TARANIS_*` overrides, so that a setting's cost can be
/// measured. `AERON_*` variables are ignored, because they would affect only some of the compared
/// systems.
fn settings() -> Result<NodeSettings, BenchError> {
    let own = |name: &str| system_environment(name).filter(|_| name.starts_with("TARANIS_"));
    Ok(NodeSettings::load(&[], own, &[])?)
}

/// Runs the child process role `part` until standard input closes. The parent process passes the
/// directories and channels in `arguments`.
///
/// # Errors
/// Returns [`BenchError`] if the role or its arguments are invalid, or if the role fails.
pub fn take(part: &str, arguments: &[String]) -> Result<(), BenchError> {
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    match (part, &arguments[..]) {
        ("driver", [aeron_dir]) => driver::driver(Path::new(aeron_dir)),
        ("client", [aeron_dir]) => client::client(Path::new(aeron_dir)),
        ("archive", [aeron_dir, dir, channel]) => {
            archive::archive(Path::new(aeron_dir), Path::new(dir), channel)
        }
        ("keeper", [aeron_dir, channel]) => archive::archive_client(Path::new(aeron_dir), channel),
        ("node", [aeron_dir, dir, member, members, sync_level]) => {
            let numbers = member.parse().ok().zip(sync_level.parse().ok());
            let (member, sync_level) = numbers.ok_or_else(|| unknown(part, &arguments))?;
            let membership = node::Membership {
                member,
                members: (*members).to_owned(),
                sync_level,
            };
            node::node(Path::new(aeron_dir), Path::new(dir), &membership)
        }
        ("bidder", [aeron_dir, endpoints]) => bidder::bidder(Path::new(aeron_dir), endpoints),
        _ => Err(unknown(part, &arguments)),
    }
}

fn unknown(part: &str, arguments: &[&str]) -> BenchError {
    BenchError::Settings(format!(
        "part {part} {}: unknown part or invalid arguments",
        arguments.join(" ")
    ))
}

/// Writes a line to standard output for the parent process.
fn print_line(line: &str) -> Result<(), BenchError> {
    Ok(write_and_flush(&mut io::stdout(), &format!("{line}\n"))?)
}
