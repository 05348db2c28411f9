//! The settings of a benchmark run.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use taranis_cluster::program::number;
use taranis_runtime::{
    idle::IdleStrategy,
    pin::{self, Core, CoreRefused},
};

use crate::{error::BenchError, round_trip::Plan};

/// The minimum message length, which holds a sequence number and a scheduled send time.
pub(crate) const MESSAGE_MIN: usize = 16;
/// The maximum message length. A message must fit in one datagram of the raw socket baseline.
const MESSAGE_MAX: usize = 60_000;
/// The names of the idle strategies. The first is the default.
pub(crate) const IDLE_NAMES: [&str; 7] = [
    "yield",
    "busy-spin",
    "backoff",
    "spin",
    "noop",
    "sleep-ns",
    "sleep-ms",
];

const ROUND_TRIPS: u64 = 100_000;
const ROUND_TRIPS_QUICK: u64 = 2_000;
const ONE_WAY: u64 = 5_000_000;
const ONE_WAY_QUICK: u64 = 20_000;

/// The kind of benchmark to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Round-trip latency.
    RoundTrip {
        /// The send rate in messages per second. If `None`, each message is sent when the previous
        /// reply arrives.
        rate: Option<u64>,
    },
    /// Maximum one-way throughput.
    Throughput,
}

impl Program {
    /// Returns the name of the subcommand.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RoundTrip { .. } => "rtt",
            Self::Throughput => "throughput",
        }
    }

    pub(crate) fn rate(self) -> Option<u64> {
        match self {
            Self::RoundTrip { rate } => rate,
            Self::Throughput => None,
        }
    }
}

/// The transport over which the driver carries messages: shared memory, or UDP on the loopback
/// interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Channel {
    Ipc,
    Udp,
}

impl Channel {
    /// Returns the transport's name in a channel URI.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ipc => "ipc",
            Self::Udp => "udp",
        }
    }
}

/// The settings of one benchmark run.
#[derive(Debug, Args)]
pub struct Settings {
    /// Transport: shared memory (ipc) or UDP on the loopback interface (udp).
    #[arg(long, value_name = "CHANNEL", default_value = "ipc")]
    pub(crate) channel: Channel,
    /// Number of messages to measure. The default is 100000 for rtt and 5000000 for throughput, or
    /// 2000 and 20000 with --quick.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=10_000_000_000))]
    pub(crate) messages: Option<u64>,
    /// Number of warm-up messages. The default is a tenth of --messages.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=1_000_000_000))]
    pub(crate) warmup: Option<u64>,
    /// Message length in bytes.
    #[arg(long, value_name = "B", default_value_t = 32, value_parser = number::<usize>(MESSAGE_MIN as u64..=MESSAGE_MAX as u64))]
    pub(crate) size: usize,
    /// Idle strategy of the measuring threads and, for UDP, of the driver.
    #[arg(long, value_name = "STRATEGY", default_value = IDLE_NAMES[0], value_parser = IDLE_NAMES)]
    pub(crate) idle: String,
    /// Cores for the sending and receiving threads. The default is the first two available cores.
    #[arg(long, value_name = "A,B", value_parser = cores)]
    pub(crate) cores: Option<[Core; 2]>,
    /// Use the Taranis or Aeron driver running in this directory instead of starting one.
    #[arg(long, value_name = "DIR")]
    pub(crate) driver: Option<PathBuf>,
    /// Also measure the baselines: raw cache lines (latencies are means of 100 round trips) and,
    /// for UDP, raw sockets.
    #[arg(long)]
    pub(crate) floor: bool,
    /// Also open this many streams that carry no messages, and compare with a run without them.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = number::<u16>(0..=1_000))]
    pub(crate) idle_streams: u16,
    /// Write the result as JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Measure fewer messages.
    #[arg(long)]
    pub(crate) quick: bool,
}

impl Settings {
    /// Returns the messages that `program` sends.
    pub(crate) fn plan(&self, program: Program) -> Plan {
        let messages = self.messages.unwrap_or(match (program, self.quick) {
            (Program::RoundTrip { .. }, false) => ROUND_TRIPS,
            (Program::RoundTrip { .. }, true) => ROUND_TRIPS_QUICK,
            (Program::Throughput, false) => ONE_WAY,
            (Program::Throughput, true) => ONE_WAY_QUICK,
        });
        let warmup = self.warmup.unwrap_or(messages / 10 + 1);
        Plan::new(warmup, messages, self.size, program.rate())
    }

    /// Returns the requested cores, or by default the process's first two. Returns `None` if none
    /// were requested and the process has only one.
    ///
    /// # Errors
    /// Returns [`BenchError::Core`] if a requested core is not available.
    pub(crate) fn pins(&self) -> Result<Option<[Core; 2]>, BenchError> {
        let allowed = pin::allowed_cores();
        let Some(requested) = self.cores else {
            return Ok(match pin::present_cores()[..] {
                [near, far, ..] => Some([near, far]),
                _ => None,
            });
        };
        match requested.iter().find(|core| !allowed.contains(core)) {
            None => Ok(Some(requested)),
            Some(core) => Err(CoreRefused {
                core: core.0,
                allowed: allowed.iter().map(|core| core.0).collect(),
            }
            .into()),
        }
    }
}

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

/// Returns the idle strategy that has one of the [`IDLE_NAMES`].
pub(crate) fn idle_strategy(name: &str) -> Result<IdleStrategy, BenchError> {
    let alias = if name == "busy-spin" { "spin" } else { name };
    IdleStrategy::from_alias(alias)
        .filter(|_| IDLE_NAMES.contains(&name))
        .ok_or_else(|| {
            let allowed = IDLE_NAMES.join(", ");
            BenchError::Settings(format!("--idle {name}: expected one of {allowed}"))
        })
}
