//! The `taranis-bench` command, which measures round-trip latency and throughput through a driver
//! and compares them with the machine's baseline.
//!
//! The exit status is 0 if the run succeeded, 1 if a measurement did not finish or if the sending
//! or receiving thread allocated memory after the warm-up, and 2 for invalid flags.
#![forbid(unsafe_code)]

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};
use taranis_bench::{
    BenchError, Channel, Compare, IDLE_NAMES, Load, MESSAGE_MAX, MESSAGE_MIN, Plot, Program,
    Settings, part,
};
use taranis_cluster::program::{CliOutput, ResultFile, number};
use taranis_runtime::{pin::Core, signals::Signals, testing::CountingAllocator};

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
        flags: Flags,
    },
    /// Measure the maximum one-way throughput.
    #[command(after_help = "Example: taranis-bench throughput --channel ipc --floor")]
    Throughput {
        #[command(flatten)]
        flags: Flags,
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

#[derive(Debug, Args)]
struct Flags {
    /// Transport: shared memory (ipc) or UDP on the loopback interface (udp).
    #[arg(long, value_name = "CHANNEL", default_value = "ipc", value_parser = ["ipc", "udp"])]
    channel: String,
    /// Number of messages to measure. The default is 100000 for rtt and 5000000 for throughput, or
    /// 2000 and 20000 with --quick.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=10_000_000_000))]
    messages: Option<u64>,
    /// Number of warm-up messages. The default is a tenth of --messages.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=1_000_000_000))]
    warmup: Option<u64>,
    /// Message length in bytes.
    #[arg(long, value_name = "B", default_value_t = 32, value_parser = number::<usize>(MESSAGE_MIN as u64..=MESSAGE_MAX as u64))]
    size: usize,
    /// Idle strategy of the measuring threads and, for UDP, of the driver.
    #[arg(long, value_name = "STRATEGY", default_value = IDLE_NAMES[0], value_parser = IDLE_NAMES)]
    idle: String,
    /// Cores for the sending and receiving threads. The default is the first two available cores.
    #[arg(long, value_name = "A,B", value_parser = cores)]
    cores: Option<[Core; 2]>,
    /// Use the Taranis or Aeron driver running in this directory instead of starting one.
    #[arg(long, value_name = "DIR")]
    driver: Option<PathBuf>,
    /// Also measure the baselines: raw cache lines (latencies are means of 100 round trips) and,
    /// for UDP, raw sockets.
    #[arg(long)]
    floor: bool,
    /// Also open this many streams that carry no messages, and compare with a run without them.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = number::<u16>(0..=1_000))]
    idle_streams: u16,
    /// Write the result as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Measure fewer messages.
    #[arg(long)]
    quick: bool,
}

const ROUND_TRIPS: u64 = 100_000;
const ROUND_TRIPS_QUICK: u64 = 2_000;
const ONE_WAY: u64 = 5_000_000;
const ONE_WAY_QUICK: u64 = 20_000;

fn cores(text: &str) -> Result<[Core; 2], String> {
    let allowed = || "expected two different core numbers, such as 2,3".to_owned();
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
        Err(error) => return CLI.report_usage_error(&error),
    };
    let done = match command.program {
        Sub::Rtt {
            rate,
            hgrm,
            svg,
            flags,
        } => measure((Program::RoundTrip, rate, hgrm), svg.as_deref(), flags),
        Sub::Throughput { flags } => measure((Program::Throughput, None, None), None, flags),
        Sub::Compare(compare) => compare.run(CLI).map(|()| ExitCode::SUCCESS),
        Sub::Load(load) => load.run(CLI).map(|()| ExitCode::SUCCESS),
        Sub::Plot(plot) => plot.run().map(|()| ExitCode::SUCCESS),
        Sub::Part { part, arguments } => part::take(&part, &arguments).map(|()| ExitCode::SUCCESS),
    };
    CLI.report_result(done, BenchError::is_config_error)
}

fn measure(
    what: (Program, Option<u64>, Option<PathBuf>),
    svg: Option<&Path>,
    flags: Flags,
) -> Result<ExitCode, BenchError> {
    // Install the signal handlers before creating anything that needs cleaning up.
    let signals = Signals::take_over().map_err(BenchError::system("signal handlers"))?;
    let idle_streams = flags.idle_streams;
    let (settings, json) = flags.settings(what, signals);
    // Check that the output files are writable before measuring, not afterwards.
    let files = [settings.hgrm.as_deref(), json.as_deref(), svg].map(|path| path.map(prepare));
    let [hgrm, json, svg] = files.map(Option::transpose);
    drop(hgrm?);
    let (json, svg) = (json?, svg?);
    let report = taranis_bench::run_beside_idle_streams(&settings, idle_streams, &mut |what| {
        CLI.note(&format!("measuring: {what}"));
    })?;
    CLI.print(&report.to_text())?;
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
    CLI.print_error("the sending or receiving thread allocated memory after the warm-up");
    Ok(ExitCode::FAILURE)
}

fn prepare(path: &Path) -> Result<ResultFile, BenchError> {
    ResultFile::prepare(path).map_err(BenchError::system(path.display().to_string()))
}
