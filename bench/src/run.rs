//! Performs one benchmark run, which measures the baseline and then the driver.

use crate::{
    error::BenchError,
    floor,
    measured::{Allocated, Flow},
    pair::Pair,
    report::{Measurement, Report, Row},
    rig::{self, Rig},
    round_trip::{self, Plan},
    settings::{Channel, Program, Settings},
    stopwatch::Stopwatch,
    throughput,
};

/// The length of a full datagram, which is the driver's default MTU.
const MTU: usize = 1_408;
/// The maximum number of baseline round trips, which is enough for the 99.9th percentile.
const FLOOR_TRIPS_MAX: u64 = 100_000;
/// The maximum number of datagrams in a throughput baseline, which take about half a second.
const FLOOR_DATAGRAMS_MAX: u64 = 100_000;

/// Runs the benchmark that `settings` describes, and reports progress through `on_progress`. The
/// process's global allocator must be a
/// [`CountingAllocator`](taranis_runtime::testing::CountingAllocator).
///
/// # Errors
/// Returns [`BenchError`] if the settings are invalid or a measurement fails.
pub fn run(settings: &Settings, on_progress: &mut dyn FnMut(&str)) -> Result<Report, BenchError> {
    run_beside_idle_streams(settings, 0, on_progress)
}

/// Runs the benchmark like [`run`], but with `idle_streams` more streams that carry no messages.
/// Unless that number is 0, the same measurement without them comes first, and is reported as a
/// baseline.
///
/// # Errors
/// Returns `BenchError` if the settings are invalid or a measurement fails.
pub fn run_beside_idle_streams(
    settings: &Settings,
    idle_streams: u16,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Report, BenchError> {
    settings.check()?;
    let pair = Pair {
        cores: settings.pins()?,
        idle: settings.idle()?,
        clock: Stopwatch::new(),
        watch: &|| rig::check(settings.signals.as_ref()),
    };
    // Measure the baselines before starting the driver, which would compete for the CPU.
    let mut floor = match (settings.floor, settings.program) {
        (false, _) => Vec::new(),
        (true, Program::RoundTrip) => round_trip_floor(&pair, settings, on_progress)?,
        (true, Program::Throughput) => throughput_floor(&pair, settings, on_progress)?,
    };
    let name = format!("taranis {}", settings.channel.name());
    on_progress(&name);
    let mut rig = Rig::start(settings, pair.clock)?;
    let backend = rig.backend();
    let measure = |rig: &mut Rig| match settings.program {
        Program::RoundTrip => round_trips(pair, settings, rig),
        Program::Throughput => one_way(pair, settings, rig),
    };
    if idle_streams > 0 {
        floor.insert(0, Row::new("no idle streams", measure(&mut rig)?.0));
        on_progress(&format!("{name} beside {idle_streams} idle streams"));
    }
    let _idle = rig.idle_streams(settings.channel, idle_streams)?;
    let (measurement, allocated) = measure(&mut rig)?;
    Ok(Report {
        settings: settings.clone(),
        cores: pair.cores,
        backend,
        run: Row { name, measurement },
        floor,
        allocated,
    })
}

fn round_trips(
    pair: Pair<'_>,
    settings: &Settings,
    rig: &mut Rig,
) -> Result<(Measurement, Allocated), BenchError> {
    let (near, far) = rig.wires()?;
    let watch = || rig.check();
    let pair = Pair {
        watch: &watch,
        ..pair
    };
    let plan = Plan::new(
        (settings.warmup, settings.messages),
        settings.size,
        settings.rate,
    );
    let (trips, allocated) = round_trip::measure(&pair, plan, near, far)?;
    Ok((Measurement::Trips(trips), allocated))
}

fn one_way(
    pair: Pair<'_>,
    settings: &Settings,
    rig: &mut Rig,
) -> Result<(Measurement, Allocated), BenchError> {
    let (publication, subscription) = rig.one_way()?;
    let watch = || rig.check();
    let pair = Pair {
        watch: &watch,
        ..pair
    };
    let plan = Plan::new((settings.warmup, settings.messages), settings.size, None);
    let (flow, allocated) = throughput::through(&pair, plan, publication, subscription)?;
    Ok((Measurement::Flow(flow), allocated))
}

/// Measures the latency baselines. They keep one message in flight, even if the run has a rate.
fn round_trip_floor(
    pair: &Pair<'_>,
    settings: &Settings,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Vec<Row>, BenchError> {
    let count = settings.messages.min(FLOOR_TRIPS_MAX);
    let mut rows = Vec::new();
    if settings.channel == Channel::Udp {
        let name = "UDP socket";
        on_progress(name);
        let (near, far) = floor::UdpWire::pair()?;
        let plan = Plan::new((count / 10, count), settings.size, None);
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
    settings: &Settings,
    on_progress: &mut dyn FnMut(&str),
) -> Result<Vec<Row>, BenchError> {
    let plan = |count: u64, size| Plan::new((count / 10, count), size, None);
    let mut rows = Vec::new();
    let mut row = |name: &str, measure: &dyn Fn() -> Result<Flow, BenchError>| {
        on_progress(name);
        rows.push(Row::new(name, Measurement::Flow(measure()?)));
        Ok::<_, BenchError>(())
    };
    if settings.channel == Channel::Udp {
        let count = settings.messages.min(FLOOR_DATAGRAMS_MAX);
        row("UDP socket, a datagram each", &|| {
            floor::datagrams(pair, plan(count, settings.size))
        })?;
        row("UDP socket, full datagrams", &|| {
            floor::datagrams(pair, plan(count, MTU))
        })?;
    }
    row("cache lines", &|| {
        floor::ring_throughput(pair, plan(settings.messages, settings.size))
    })?;
    Ok(rows)
}
