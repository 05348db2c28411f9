//! The settings of a benchmark run.

use std::path::PathBuf;

use taranis_runtime::{
    idle::IdleStrategy,
    pin::{self, Core, CoreRefused},
    signals::Signals,
};

use crate::error::BenchError;

/// The minimum message length, which holds a sequence number and a scheduled send time.
pub const MESSAGE_MIN: usize = 16;
/// The maximum message length. A message must fit in one datagram of the raw socket baseline.
pub const MESSAGE_MAX: usize = 60_000;
/// The names of the idle strategies. The first is the default.
pub const IDLE_NAMES: [&str; 7] = [
    "yield",
    "busy-spin",
    "backoff",
    "spin",
    "noop",
    "sleep-ns",
    "sleep-ms",
];

/// The kind of benchmark to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Round-trip latency.
    RoundTrip,
    /// Maximum one-way throughput.
    Throughput,
}

impl Program {
    /// Returns the name of the subcommand.
    pub fn name(self) -> &'static str {
        match self {
            Self::RoundTrip => "rtt",
            Self::Throughput => "throughput",
        }
    }
}

/// The transport over which the driver carries messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// Shared memory.
    Ipc,
    /// UDP on the loopback interface.
    Udp,
}

impl Channel {
    /// Returns the transport's name in a channel URI.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ipc => "ipc",
            Self::Udp => "udp",
        }
    }
}

/// The settings of one benchmark run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The benchmark to run.
    pub program: Program,
    /// The transport to measure.
    pub channel: Channel,
    /// The number of messages to measure.
    pub messages: u64,
    /// The number of warm-up messages, which are not measured.
    pub warmup: u64,
    /// The send rate for round trips, in messages per second. If `None`, each message is sent when
    /// the previous reply arrives.
    pub rate: Option<u64>,
    /// The message length in bytes, from [`MESSAGE_MIN`] to [`MESSAGE_MAX`].
    pub size: usize,
    /// The name of the idle strategy.
    pub idle_name: String,
    /// The cores for the sending and receiving threads. The default is the first two, if available.
    pub cores: Option<[Core; 2]>,
    /// The directory of a running driver. If `None`, an embedded driver is started.
    pub driver: Option<PathBuf>,
    /// Whether to also measure the machine's baseline: raw cache lines and sockets, without a
    /// driver.
    pub floor: bool,
    /// The output file for the latency distribution. The baselines' files are written next to it.
    pub hgrm: Option<PathBuf>,
    /// The process's signal handler, if any. A signal stops the run, which then cleans up.
    pub signals: Option<Signals>,
}

impl Settings {
    /// Returns the configured idle strategy.
    ///
    /// # Errors
    /// Returns [`BenchError::Settings`] if the name is not in [`IDLE_NAMES`].
    pub fn idle(&self) -> Result<IdleStrategy, BenchError> {
        idle_strategy(&self.idle_name)
    }

    /// Returns the requested cores, or by default the process's first two. Returns `None` if none
    /// were requested and the process has only one.
    ///
    /// # Errors
    /// Returns [`BenchError::Core`] if a requested core is not available.
    pub fn pins(&self) -> Result<Option<[Core; 2]>, BenchError> {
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

    /// Checks the message size and the combinations of flags.
    ///
    /// # Errors
    /// Returns [`BenchError::Settings`] with the rule that was violated.
    pub(crate) fn check(&self) -> Result<(), BenchError> {
        let refused = |text: &str| Err(BenchError::Settings(text.to_owned()));
        if self.program == Program::Throughput && self.rate.is_some() {
            return refused("--rate: only valid for rtt; throughput sends as fast as it can");
        }
        if self.program == Program::Throughput && self.hgrm.is_some() {
            return refused("--hgrm: only valid for rtt; throughput does not measure latency");
        }
        if !(MESSAGE_MIN..=MESSAGE_MAX).contains(&self.size) {
            return refused(&format!(
                "--size {}: expected {MESSAGE_MIN} to {MESSAGE_MAX}",
                self.size
            ));
        }
        Ok(())
    }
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
