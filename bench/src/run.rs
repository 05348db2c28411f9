//! Performs one benchmark run, which measures the baseline and then the driver.

use std::{path::Path, process::ExitCode};

use taranis_cluster::program::CliOutput;
use taranis_runtime::signals::Signals;

use crate::{
    error::BenchError,
    floor,
    measured::{Allocated, Flow},
    pair::Pair,
    report::{Measurement, Report, Row, prepare_file},
    rig::{self, Rig},
    round_trip::{self, Plan},
    settings::{Channel, Program, Settings, idle_strategy},
    stopwatch::Stopwatch,
    throughput,
};

/// The length of a full datagram, which is the driver's default MTU.
const MTU: usize = 1_408;
/// The maximum number of baseline round trips, which is enough for the 99.9th percentile.
const FLOOR_TRIPS_MAX: u64 = 100_000;
/// The maximum number of datagrams in a throughput baseline, which take about half a second.
const FLOOR_DATAGRAMS_MAX: u64 = 100_000;

/// Runs a benchmark and prints its report. `hgrm` and `svg` name files for its latency distribution.
/// The process's global allocator must be a
/// [`CountingAllocator`](taranis_runtime::testing::CountingAllocator).
///
/// # Errors
/// Returns [`BenchError`] if the settings are invalid or a measurement fails.
pub fn run(
    program: Program,
    settings: &Settings,
    hgrm: Option<&Path>,
    svg: Option<&Path>,
    cli: CliOutput,
) -> Result<ExitCode, BenchError> {
    // Install the signal handlers before creating anything that needs cleaning up.
    let signals = Signals::take_over().map_err(BenchError::system("signal handlers"))?;
    // Check that the output files are writable before measuring, not afterwards.
    let prepare = |path: Option<&Path>| path.map(prepare_file).transpose();
    prepare(hgrm)?;
    let (json, svg) = (prepare(settings.json.as_deref())?, prepare(svg)?);
    let report = measure(program, settings, &signals, &mut |what| {
        cli.note(&format!("measuring: {what}"));
    })?;
    cli.print(&report.to_text())?;
    if let Some(file) = hgrm {
        report.write_hgrm(file)?;
    }
    if let Some(file) = json {
        file.write(&report.to_json())
            .map_err(BenchError::system("--json"))?;
    }
    match (svg, report.to_svg()) {
        (Some(file), Some(svg)) => file.write(&svg).map_err(BenchError::system("--svg"))?,
        (Some(_), None) => cli.note("--svg: too few round trips for a drawing"),
        (None, _) => {}
    }
    if report.holds() {
        return Ok(ExitCode::SUCCESS);
    }
    cli.print_error("the sending or receiving thread allocated memory after the warm-up");
    Ok(ExitCode::FAILURE)
}

/// Takes all measurements of a run. If it has idle streams, the same measurement without them comes
/// first, and is reported as a baseline.
fn measure(
    program: Program,
    settings: &Settings,
    signals: &Signals,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Report, BenchError> {
    let (channel, plan) = (settings.channel, settings.plan(program));
    let pair = Pair {
        cores: settings.pins()?,
        idle: idle_strategy(&settings.idle)?,
        clock: Stopwatch::new(),
        watch: &|| rig::check(signals),
    };
    // Measure the baselines before starting the driver, which would compete for the CPU.
    let mut floor = match program {
        _ if !settings.floor => Vec::new(),
        Program::RoundTrip { .. } => round_trip_floor(&pair, channel, plan, on_progress)?,
        Program::Throughput => throughput_floor(&pair, channel, plan, on_progress)?,
    };
    let name = format!("taranis {}", channel.name());
    on_progress(&name);
    let mut rig = Rig::start(settings, signals.clone(), pair.clock)?;
    let measure = |rig: &mut Rig| through_driver(program, pair, plan, rig);
    let idle_streams = settings.idle_streams;
    if idle_streams > 0 {
        floor.insert(0, Row::new("no idle streams", measure(&mut rig)?.0));
        on_progress(&format!("{name} beside {idle_streams} idle streams"));
    }
    let _idle = rig.idle_streams(channel, idle_streams)?;
    let (measurement, allocated) = measure(&mut rig)?;
    Ok(Report {
        program,
        channel,
        plan,
        idle: settings.idle.clone(),
        cores: pair.cores,
        backend: rig.backend(),
        run: Row { name, measurement },
        floor,
        allocated,
    })
}

fn through_driver(
    program: Program,
    pair: Pair<'_>,
    plan: Plan,
    rig: &mut Rig,
) -> Result<(Measurement, Allocated), BenchError> {
    if program == Program::Throughput {
        let (publication, subscription) = rig.one_way()?;
        let watch = &|| rig.check();
        let pair = Pair { watch, ..pair };
        let (flow, allocated) = throughput::through(&pair, plan, publication, subscription)?;
        return Ok((Measurement::Flow(flow), allocated));
    }
    let (near, far) = rig.wires()?;
    let watch = &|| rig.check();
    let (trips, allocated) = round_trip::measure(&Pair { watch, ..pair }, plan, near, far)?;
    Ok((Measurement::Trips(trips), allocated))
}

/// Measures the latency baselines. They keep one message in flight, even if the run has a rate.
fn round_trip_floor(
    pair: &Pair<'_>,
    channel: Channel,
    Plan { messages, size, .. }: Plan,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Vec<Row>, BenchError> {
    let count = messages.min(FLOOR_TRIPS_MAX);
    let mut rows = Vec::new();
    if channel == Channel::Udp {
        let name = "UDP socket";
        on_progress(name);
        let (near, far) = floor::UdpWire::pair()?;
        let plan = Plan::new(count / 10, count, size, None);
        let (trips, _) = round_trip::measure(pair, plan, near, far)?;
        rows.push(Row::new(name, Measurement::Trips(trips)));
    }
    let name = "cache line";
    on_progress(name);
    let trips = floor::ping_pong(pair, count)?;
    rows.push(Row::new(name, Measurement::Trips(trips)));
    Ok(rows)
}

fn throughput_floor(
    pair: &Pair<'_>,
    channel: Channel,
    Plan { messages, size, .. }: Plan,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Vec<Row>, BenchError> {
    let plan = |count: u64, size| Plan::new(count / 10, count, size, None);
    let mut rows = Vec::new();
    let mut row = |name: &str, measure: &dyn Fn() -> Result<Flow, BenchError>| {
        on_progress(name);
        rows.push(Row::new(name, Measurement::Flow(measure()?)));
        Ok::<_, BenchError>(())
    };
    if channel == Channel::Udp {
        let count = messages.min(FLOOR_DATAGRAMS_MAX);
        row("UDP socket, a datagram each", &|| {
            floor::datagrams(pair, plan(count, size))
        })?;
        row("UDP socket, full datagrams", &|| {
            floor::datagrams(pair, plan(count, MTU))
        })?;
    }
    row("cache lines", &|| {
        floor::ring_throughput(pair, plan(messages, size))
    })?;
    Ok(rows)
}
