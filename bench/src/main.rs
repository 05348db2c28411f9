//! The `taranis-bench` command, which measures round-trip latency and throughput through a driver
//! and compares them with the machine's baseline.
//!
//! The exit status is 0 if the run succeeded, 1 if a measurement did not finish or if the sending
//! or receiving thread allocated memory after the warm-up, and 2 for invalid flags.
#![forbid(unsafe_code)]

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
use taranis_bench::{BenchError, Compare, Load, Plot, Program, Settings, part, run};
use taranis_cluster::program::{CliOutput, number};
use taranis_runtime::testing::CountingAllocator;

/// The writer for this command's output and error messages.
const CLI: CliOutput = CliOutput("taranis-bench");

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Benchmark Taranis and compare it with this machine's baseline.
#[derive(Debug, Parser)]
#[command(
    name = "taranis-bench",
    version,
    subcommand_required = true,
    arg_required_else_help = false
)]
struct Command {
    #[command(subcommand)]
    program: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    /// Measure round-trip latency.
    #[command(
        after_help = "Example: taranis-bench rtt --channel udp --rate 10000 --floor --hgrm rtt.hgrm"
    )]
    Rtt {
        /// Send rate in messages per second. Latency is measured from each scheduled send time. By
        /// default, each message is sent when the previous reply arrives.
        #[arg(long, value_name = "R", value_parser = number::<u64>(1..=10_000_000))]
        rate: Option<u64>,
        /// Write the latency distribution in HdrHistogram format. Baselines go to adjacent files.
        #[arg(long, value_name = "FILE")]
        hgrm: Option<PathBuf>,
        /// Draw the latency distributions, including the baselines, as an SVG chart.
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
        #[command(flatten)]
        settings: Settings,
    },
    /// Measure the maximum one-way throughput.
    #[command(after_help = "Example: taranis-bench throughput --channel ipc --floor")]
    Throughput {
        #[command(flatten)]
        settings: Settings,
    },
    Compare(Compare),
    Load(Box<Load>),
    Plot(Plot),
    /// Run a child process of a comparison.
    #[command(hide = true)]
    Part {
        part: String,
        arguments: Vec<String>,
    },
}

fn main() -> ExitCode {
    let command = match Command::try_parse() {
        Ok(command) => command,
        Err(error) => return CLI.report_usage_error(&error),
    };
    let done = match command.program {
        Sub::Rtt {
            rate,
            hgrm,
            svg,
            settings,
        } => run(
            Program::RoundTrip { rate },
            &settings,
            hgrm.as_deref(),
            svg.as_deref(),
            CLI,
        ),
        Sub::Throughput { settings } => run(Program::Throughput, &settings, None, None, CLI),
        Sub::Compare(compare) => compare.run(CLI).map(|()| ExitCode::SUCCESS),
        Sub::Load(load) => load.run(CLI).map(|()| ExitCode::SUCCESS),
        Sub::Plot(plot) => plot.run().map(|()| ExitCode::SUCCESS),
        Sub::Part { part, arguments } => part::take(&part, &arguments).map(|()| ExitCode::SUCCESS),
    };
    CLI.report_result(done, BenchError::is_config_error)
}
