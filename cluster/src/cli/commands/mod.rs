//! The subcommands of `taranis`, which run and inspect every component. The code that builds and runs
//! the components is in [`node`](crate::node).
//!
//! The exit status is 0 after a requested shutdown, 1 after a runtime error, and 2 for an invalid
//! flag, file, environment variable or setting. A driver that is stopped by a signal exits with the
//! signal's number, as Aeron's driver does.

mod archive;
mod archive_tool;
mod backup;
mod bid;
mod cluster;
mod debug_bundle;
mod demo;
mod deployment;
mod dev;
mod doctor;
mod driver;
mod errors;
mod health;
mod init_config;
mod installed;
mod json;
mod keys;
mod log_file;
mod loss;
mod manual;
mod messages;
mod node;
mod stat;
mod streams;
#[cfg(test)]
mod suggestions;
mod top;

use std::process::ExitCode;

use crate::{
    admin::output::{Cell, Table},
    demo::{DemoError, auction},
    node::NodeError,
    program::{
        CliOutput,
        log::{begin_logging, log_fault},
        member_files,
    },
};
use clap::{CommandFactory as _, Parser, Subcommand};
use tracing_subscriber::filter::LevelFilter;

/// The command's output, which prefixes error messages with `taranis`.
const CLI: CliOutput = CliOutput("taranis");

/// Aeron Transport, Archive and Cluster.
#[derive(Debug, Parser)]
#[command(
    name = "taranis",
    version,
    subcommand_required = true,
    arg_required_else_help = false,
    after_help = "For a demonstration, run: taranis demo --quick\n\
                  For a local cluster to try things on, run: taranis dev"
)]
struct Command {
    /// The level of logging to standard error: error, warn, info, debug or trace. By default, the
    /// log has warnings, leader changes, members being waited for, and retries.
    #[arg(long, global = true, value_name = "LEVEL")]
    log_level: Option<LevelFilter>,
    #[command(subcommand)]
    subcommand: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    Archive(archive::Archive),
    #[command(subcommand, arg_required_else_help = false)]
    Auction(bid::Auction),
    Backlog(streams::Backlog),
    Backup(backup::Backup),
    Cluster(cluster::Cluster),
    Completions(manual::Completions),
    Consume(messages::Consume),
    DebugBundle(debug_bundle::DebugBundle),
    Demo(demo::Demo),
    Dev(dev::Dev),
    Doctor(doctor::Doctor),
    Driver(driver::Driver),
    Errors(errors::Errors),
    Health(health::Health),
    #[command(subcommand, arg_required_else_help = false)]
    Keys(keys::Keys),
    Log(log_file::Log),
    Loss(loss::Loss),
    Man(manual::Man),
    Node(node::Node),
    #[command(name = "pub")]
    Publish(messages::Publish),
    Request(messages::Request),
    Stat(stat::Stat),
    Streams(streams::Streams),
    #[command(name = "sub")]
    Subscribe(messages::Subscribe),
    Top(top::Top),
}

/// Prints a table as JSON or as text.
fn show(table: &Table, is_json: bool) -> Result<ExitCode, NodeError> {
    CLI.print(&if is_json {
        json::table(table)
    } else {
        table.to_text()
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Prints a result as one line, which has either `text` or the `fields` as JSON.
fn show_line(
    text: &str,
    fields: Vec<(&'static str, Cell)>,
    is_json: bool,
) -> Result<ExitCode, NodeError> {
    CLI.print(&if is_json {
        json::line(&Cell::Fields(fields))
    } else {
        format!("{text}\n")
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Reports invalid arguments. A command of `taranis cluster` is often typed without that word.
fn refuse(error: &clap::Error) -> ExitCode {
    let (all, word) = (
        Command::command(),
        std::env::args_os().nth(1).unwrap_or_default(),
    );
    let cluster = all.find_subcommand("cluster");
    match cluster.and_then(|it| it.find_subcommand(&word)) {
        Some(meant) if all.find_subcommand(&word).is_none() => {
            CLI.print_error(&format!("unrecognized subcommand '{}'", meant.get_name()));
            CLI.note(&format!("try: taranis cluster {}", meant.get_name()));
            ExitCode::from(2)
        }
        _ => CLI.report_usage_error(error),
    }
}

/// Runs the subcommand that the process's arguments name, and returns its exit status.
pub fn run() -> ExitCode {
    let command = match Command::try_parse_from(driver::arguments()) {
        Ok(command) => command,
        Err(error) => return refuse(&error),
    };
    let log = begin_logging(command.log_level);
    let has_log = match &command.subcommand {
        Sub::Archive(archive) => archive.is_server(),
        other => matches!(other, Sub::Backup(_) | Sub::Driver(_) | Sub::Node(_)),
    };
    let done = match command.subcommand {
        Sub::Archive(archive) => archive.run(),
        Sub::Auction(auction) => auction.run(),
        Sub::Backlog(backlog) => backlog.run(),
        Sub::Backup(backup) => backup.run(),
        Sub::Cluster(cluster) => cluster.run(),
        Sub::Completions(completions) => completions.run(),
        Sub::DebugBundle(bundle) => bundle.run(),
        Sub::Demo(demo) => {
            let done = demo.run();
            drop(log);
            return CLI.report_result(done, DemoError::is_config_error);
        }
        Sub::Dev(dev) => dev.run(),
        Sub::Doctor(doctor) => doctor.run(),
        Sub::Driver(driver) => driver.run(),
        Sub::Errors(errors) => errors.run(),
        Sub::Health(health) => health.run(),
        Sub::Keys(keys) => keys.run(),
        Sub::Log(file) => file.run(),
        Sub::Loss(loss) => loss.run(),
        Sub::Man(man) => man.run(),
        Sub::Node(node) => node.run(),
        Sub::Publish(publish) => publish.run(),
        Sub::Request(request) => request.run(),
        Sub::Consume(consume) => consume.run(),
        Sub::Stat(stat) => stat.run(),
        Sub::Streams(streams) => streams.run(),
        Sub::Subscribe(subscribe) => subscribe.run(),
        Sub::Top(top) => top.run(),
    };
    // Flush the log before printing the final message.
    drop(log);
    let done = if has_log { log_fault(done) } else { done };
    let hints = done.as_ref().err().map(stat::other_drivers);
    let status = CLI.report_result(done, NodeError::is_config_error);
    for hint in hints.iter().flatten() {
        CLI.note(hint);
    }
    status
}
