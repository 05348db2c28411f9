//! The child processes of a comparison: the Taranis driver, archive and cluster node, their
//! clients, and the floors. The clients take the same commands as those of other implementations.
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
mod batch;
mod bidder;
mod client;
mod command;
mod gaps;
mod gateways;
pub(crate) mod guarantees;
mod invoked;
mod long_link;
mod members;
mod node_cycles;
mod orders;
pub(crate) mod ports;
pub(crate) mod production;
mod reads;
mod roster;
mod scale;
mod servers;
pub(crate) mod site;
mod stalls;
mod streams;
mod timed;

use std::io;

use command::Command;
use guarantees::Guarantees;
use scale::store::Store;
use site::{Membership, Site};
use taranis_cluster::{
    admin::output::write_and_flush, demo::auction::Auction, service::ClusteredService,
};
use tracing_subscriber::filter::LevelFilter;

use crate::error::BenchError;

/// The prefix of an argument that carries a setting, as in `set=driver.mtu_length=8k`.
pub(crate) const SET: &str = "set=";
pub(crate) use bare::file::{DirectBuffer, try_direct};
pub(crate) use node_cycles::cycles_file;

/// Runs the child process role `part` until standard input closes. The parent process passes the
/// directories and channels in `arguments`.
///
/// # Errors
/// Returns [`BenchError`] if the role or its arguments are invalid, or if the role fails.
pub fn take(part: &str, arguments: &[String]) -> Result<(), BenchError> {
    let overrides = arguments.iter().filter_map(|it| it.strip_prefix(SET));
    let overrides: Vec<_> = overrides.map(str::to_owned).collect();
    let site = |aeron_dir: &str, disk: &str| Site {
        aeron_dir: aeron_dir.into(),
        disk: disk.into(),
        overrides: overrides.clone(),
    };
    let arguments = arguments.iter().filter(|it| !it.starts_with(SET));
    let arguments: Vec<_> = arguments.map(String::as_str).collect();
    let refused = || unknown(part, &arguments);
    start_log(part);
    match (part, &arguments[..]) {
        ("driver", [aeron_dir]) => servers::driver(&site(aeron_dir, aeron_dir)),
        ("client", [aeron_dir]) => client::client(&site(aeron_dir, aeron_dir)),
        ("client", [aeron_dir, disk]) => client::client(&site(aeron_dir, disk)),
        ("archive", [aeron_dir, dir, channel]) => servers::archive(&site(aeron_dir, dir), channel),
        ("keeper", [aeron_dir, channel]) => archive::client(&site(aeron_dir, aeron_dir), channel),
        ("keeper", [aeron_dir, channel, dir]) => archive::client(&site(aeron_dir, dir), channel),
        (
            "node" | "auction-node" | "store-node",
            [aeron_dir, dir, member, members, sync_level, more @ ..],
        ) => {
            let membership = Membership {
                member: member.parse().map_err(|_| refused())?,
                members,
                guarantees: Guarantees::parse(sync_level).ok_or_else(refused)?,
            };
            let service: Box<dyn ClusteredService> = match (part, more) {
                ("node", []) => Box::new(gateways::MarkedEcho::default()),
                ("auction-node", []) => Box::new(Auction::new()),
                ("store-node", [mib]) => {
                    Box::new(Store::of_mib(mib.parse().map_err(|_| refused())?))
                }
                _ => return Err(refused()),
            };
            servers::node(&site(aeron_dir, dir), membership, service)
        }
        ("bidder", [aeron_dir, endpoints]) => {
            bidder::bidder(&site(aeron_dir, aeron_dir), endpoints)
        }
        ("replay", [cluster_dir, archive_dir]) => servers::replay(cluster_dir, archive_dir),
        ("roster", [aeron_dir, disk]) => roster::client(&site(aeron_dir, disk)),
        ("scale", [aeron_dir, disk, java @ ..]) => scale::client(&site(aeron_dir, disk), java),
        ("bare-node", [file, member, endpoints, sync_level]) => {
            let member = member.parse().map_err(|_| refused())?;
            bare::cluster::node(file.as_ref(), member, endpoints, *sync_level != "0")
        }
        ("bare-bidder", [endpoints, folder, sync_level]) => {
            bare::cluster::bidder(endpoints, folder.as_ref(), *sync_level != "0")
        }
        ("bare-synced", folders @ [_, ..]) => bare::synced(folders),
        _ => Err(refused()),
    }
}

/// Logs to standard error, which the parent process shows if a measurement fails. A steady cluster logs nothing.
fn start_log(part: &str) {
    let level = match part {
        "archive" | "keeper" => LevelFilter::WARN,
        "node" | "auction-node" | "store-node" => LevelFilter::INFO,
        _ => return,
    };
    let log = tracing_subscriber::fmt().with_writer(io::stderr);
    log.with_max_level(level).init();
}

fn unknown(part: &str, arguments: &[&str]) -> BenchError {
    BenchError::Settings(format!(
        "part {part} {}: unknown part or invalid arguments",
        arguments.join(" ")
    ))
}

/// Reports that the process is ready, and then answers each command with the result of `measure`.
fn serve(
    mut measure: impl FnMut(&Command) -> Result<String, BenchError>,
) -> Result<(), BenchError> {
    print_line("READY")?;
    for line in io::stdin().lines() {
        let line = line.map_err(BenchError::system("standard input"))?;
        let result = measure(&Command::parse(&line)?)?;
        print_line(&format!("DONE {result}"))?;
    }
    Ok(())
}

fn wait_for_end_of_input() -> Result<(), BenchError> {
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(BenchError::system("standard input"))?;
    Ok(())
}

/// Writes a line to standard output for the parent process.
fn print_line(line: &str) -> Result<(), BenchError> {
    Ok(write_and_flush(&mut io::stdout(), &format!("{line}\n"))?)
}
