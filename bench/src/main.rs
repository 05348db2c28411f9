//! The `taranis-bench` command, which measures round-trip latency and throughput through a driver
//! and compares them with the machine's baseline.
//!
//! The exit status is 0 if the run stayed within its work budget, 1 if it exceeded the budget or
//! did not finish, and 2 for invalid flags.
#![forbid(unsafe_code)]

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};
use taranis_bench::{
    BenchError, Channel, CompareOptions, Comparison, IDLE_NAMES, MESSAGE_MAX, MESSAGE_MIN, Program,
    Settings, part, row_names,
};
use taranis_cluster::command_line::{CliOutput, ResultFile, number};
use taranis_runtime::{pin::Core, signals::Signals, testing::CountingAllocator};

/// How the command speaks.
const CLI: CliOutput = CliOutput("taranis-bench");

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Measure Taranis on this machine, beside what the machine gives without it.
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
    /// Round trips: a message there, and back.
    #[command(
        after_help = "Example: taranis-bench rtt --channel udp --rate 10000 --floor --hgrm rtt.hgrm"
    )]
    Rtt {
        /// Messages per second, each timed from when it was due; without it, one is sent when the one before is back.
        #[arg(long, value_name = "R", value_parser = number::<u64>(1..=10_000_000))]
        rate: Option<u64>,
        /// Write the distribution in HdrHistogram's format; those of the floor go beside it.
        #[arg(long, value_name = "FILE")]
        hgrm: Option<PathBuf>,
        /// Draw the distribution, and those of the floor.
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
        #[command(flatten)]
        flags: Flags,
    },
    /// Throughput: as many messages as go through, one way.
    #[command(after_help = "Example: taranis-bench throughput --channel ipc --floor")]
    Throughput {
        #[command(flatten)]
        flags: Flags,
    },
    /// Taranis beside Aeron's C and Java, where they are installed, and beside the bare machine.
    #[command(after_help = "Example: taranis-bench compare udp-1344 ipc-32 --rounds 7")]
    Compare(Compare),
    /// What a comparison starts as a process of its own.
    #[command(hide = true)]
    Part {
        part: String,
        arguments: Vec<String>,
    },
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
struct Compare {
    /// What to compare; everything, unless told. `--list` names all.
    rows: Vec<String>,
    /// Measurements of everybody in each row.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = number::<usize>(1..=1_000))]
    rounds: usize,
    /// Short measurements.
    #[arg(long)]
    quick: bool,
    /// The folder with Aeron's C driver and client, as built from bench/c-driver. The default is
    /// TARANIS_C_DRIVER, or else target/c-driver/bin.
    #[arg(long, value_name = "DIR")]
    c: Option<PathBuf>,
    /// Write every measurement as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Draw distributions of times into this folder, as SVG.
    #[arg(long, value_name = "DIR")]
    svg: Option<PathBuf>,
    /// Say where the processor's time of Taranis goes in each row; needs `perf`.
    #[arg(long)]
    profile: bool,
    /// Name the rows, and measure nothing.
    #[arg(long)]
    list: bool,
}

#[derive(Debug, Args)]
struct Flags {
    /// Over shared memory, or UDP on the loopback interface.
    #[arg(long, value_name = "CHANNEL", default_value = "ipc", value_parser = ["ipc", "udp"])]
    channel: String,
    /// Messages that are measured; 100000 round trips or 5000000 one way, 2000 or 20000 with --quick.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=10_000_000_000))]
    messages: Option<u64>,
    /// Messages before them; a tenth of them.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=1_000_000_000))]
    warmup: Option<u64>,
    /// Bytes of a message.
    #[arg(long, value_name = "B", default_value_t = 32, value_parser = number::<usize>(MESSAGE_MIN as u64..=MESSAGE_MAX as u64))]
    size: usize,
    /// What threads without work do; the driver's, too, over UDP.
    #[arg(long, value_name = "STRATEGY", default_value = IDLE_NAMES[0], value_parser = IDLE_NAMES)]
    idle: String,
    /// Cores of the sending and of the other thread; the first two that this process may use, unless given.
    #[arg(long, value_name = "A,B", value_parser = cores)]
    cores: Option<[Core; 2]>,
    /// Use the driver that runs in this directory, of whatever make, and start none.
    #[arg(long, value_name = "DIR")]
    driver: Option<PathBuf>,
    /// Measure the bare cache line, too (its round trips are means of a hundred), and for UDP the bare socket.
    #[arg(long)]
    floor: bool,
    /// Write the result as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// The same with fewer messages.
    #[arg(long)]
    quick: bool,
}

const ROUND_TRIPS: u64 = 100_000;
const ROUND_TRIPS_QUICK: u64 = 2_000;
const ONE_WAY: u64 = 5_000_000;
const ONE_WAY_QUICK: u64 = 20_000;

fn cores(text: &str) -> Result<[Core; 2], String> {
    let allowed = || "allowed are the numbers of two cores, as 2,3".to_owned();
    let (near, far) = text.split_once(',').ok_or_else(allowed)?;
    let core = |text: &str| text.trim().parse().map(Core).map_err(|_| allowed());
    let [near, far] = [core(near)?, core(far)?];
    if near == far {
        return Err(allowed());
    }
    Ok([near, far])
}

impl Flags {
    fn settings(
        self,
        (program, rate, hgrm): (Program, Option<u64>, Option<PathBuf>),
        signals: Signals,
    ) -> (Settings, Option<PathBuf>) {
        let flags = self;
        let usual = match (program, flags.quick) {
            (Program::RoundTrip, false) => ROUND_TRIPS,
            (Program::RoundTrip, true) => ROUND_TRIPS_QUICK,
            (Program::Throughput, false) => ONE_WAY,
            (Program::Throughput, true) => ONE_WAY_QUICK,
        };
        let messages = flags.messages.unwrap_or(usual);
        let channel = match flags.channel.as_str() {
            "udp" => Channel::Udp,
            _ => Channel::Ipc,
        };
        let settings = Settings {
            program,
            channel,
            messages,
            warmup: flags.warmup.unwrap_or(messages / 10 + 1),
            rate,
            size: flags.size,
            idle_name: flags.idle,
            cores: flags.cores,
            driver: flags.driver,
            floor: flags.floor,
            hgrm,
            signals: Some(signals),
        };
        (settings, flags.json)
    }
}

fn main() -> ExitCode {
    let command = match Command::try_parse() {
        Ok(command) => command,
        Err(error) => return CLI.refuse(&error),
    };
    let done = match command.program {
        Sub::Rtt {
            rate,
            hgrm,
            svg,
            flags,
        } => measure((Program::RoundTrip, rate, hgrm), svg.as_deref(), flags),
        Sub::Throughput { flags } => measure((Program::Throughput, None, None), None, flags),
        Sub::Compare(flags) => compare(flags),
        Sub::Part { part, arguments } => part::take(&part, &arguments).map(|()| ExitCode::SUCCESS),
    };
    CLI.conclude(done, BenchError::is_of_settings)
}

fn compare(flags: Compare) -> Result<ExitCode, BenchError> {
    if flags.list {
        CLI.say(&(row_names().join("\n") + "\n"))?;
        return Ok(ExitCode::SUCCESS);
    }
    // Before there is anything that a signal could leave behind.
    let signals = Signals::take_over().map_err(BenchError::system("signal handlers"))?;
    let json = flags.json.as_deref().map(prepare).transpose()?;
    let options = CompareOptions {
        program: env::current_exe().map_err(BenchError::system("this program"))?,
        rows: flags.rows,
        rounds: flags.rounds,
        is_quick: flags.quick,
        c: flags.c,
        signals: Some(signals),
    };
    let run = if flags.profile {
        Comparison::profile
    } else {
        Comparison::run
    };
    let comparison = run(&options, &mut |what| {
        CLI.note(&format!("comparing: {what}"))
    })?;
    CLI.say(&comparison.to_text())?;
    if let Some(folder) = &flags.svg {
        comparison.draw(folder)?;
    }
    if let Some(file) = json {
        file.write(&comparison.to_json())
            .map_err(BenchError::system("--json"))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn measure(
    what: (Program, Option<u64>, Option<PathBuf>),
    svg: Option<&Path>,
    flags: Flags,
) -> Result<ExitCode, BenchError> {
    // Before there is anything that a signal could leave behind.
    let signals = Signals::take_over().map_err(BenchError::system("signal handlers"))?;
    let (settings, json) = flags.settings(what, signals);
    // A place that can't be written to is found now, not when all is done.
    let files = [settings.hgrm.as_deref(), json.as_deref(), svg].map(|path| path.map(prepare));
    let [hgrm, json, svg] = files.map(Option::transpose);
    drop(hgrm?);
    let (json, svg) = (json?, svg?);
    let report = taranis_bench::run(&settings, &mut |what| {
        CLI.note(&format!("measuring: {what}"));
    })?;
    CLI.say(&report.to_text())?;
    if let Some(file) = &settings.hgrm {
        report.write_hgrm(file)?;
    }
    if let Some(file) = json {
        file.write(&report.to_json())
            .map_err(BenchError::system("--json"))?;
    }
    match (svg, report.to_svg()) {
        (Some(file), Some(svg)) => file.write(&svg).map_err(BenchError::system("--svg"))?,
        (Some(_), None) => CLI.note("--svg: too few round trips for a drawing"),
        (None, _) => {}
    }
    if report.holds() {
        return Ok(ExitCode::SUCCESS);
    }
    CLI.complain("the steady phase allocated on the way from publication to subscription");
    Ok(ExitCode::FAILURE)
}

fn prepare(path: &Path) -> Result<ResultFile, BenchError> {
    ResultFile::prepare(path).map_err(BenchError::system(path.display().to_string()))
}

#[cfg(test)]
#[path = "../../cluster/src/bin/taranis/released/commands.rs"]
mod released_commands;

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    const RELEASED: &str = include_str!("released_commands.txt");

    #[test]
    fn every_released_command_and_flag_is_accepted() {
        let rejected = released_commands::rejected(Command::command(), RELEASED);
        assert!(rejected.is_empty(), "no longer accepted: {rejected:#?}");
    }

    /// The parser takes any word as the name of a row, so the test above does not check these.
    #[test]
    fn every_released_row_of_a_comparison_exists() {
        let rows: Vec<&str> = released_commands::entries(RELEASED)
            .filter_map(|entry| entry.strip_prefix("taranis-bench compare <"))
            .map(|row| row.trim_end_matches('>'))
            .collect();
        assert!(!rows.is_empty());
        for row in rows {
            assert!(row_names().contains(&row), "no longer accepted: {row}");
        }
    }

    #[test]
    fn unknown_commands_flags_and_values_are_reported() {
        let list = "taranis-bench made-up\n\
                    taranis-bench rtt --made-up\n\
                    taranis-bench rtt --channel=made-up";
        let rejected = released_commands::rejected(Command::command(), list);
        assert_eq!(rejected, list.lines().collect::<Vec<_>>());
    }
}
