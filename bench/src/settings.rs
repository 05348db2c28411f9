//! The settings of a benchmark run.

use std::path::PathBuf;

use taranis_runtime::{
    idle::IdleStrategy,
    pin::{self, Core, CoreRefused},
    signals::Signals,
};

use crate::error::BenchError;

/// Shortest message: its number and when it was due.
pub const MESSAGE_MIN: usize = 16;
/// Longest message: one datagram of the bare socket, too.
pub const MESSAGE_MAX: usize = 60_000;
/// Idle strategies by name; the first is the default.
pub const IDLE_NAMES: [&str; 7] = [
    "yield",
    "busy-spin",
    "backoff",
    "spin",
    "noop",
    "sleep-ns",
    "sleep-ms",
];

/// The two measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// There and back.
    RoundTrip,
    /// As much as goes through, one way.
    Throughput,
}

impl Program {
    /// As the command calls it.
    pub fn name(self) -> &'static str {
        match self {
            Self::RoundTrip => "rtt",
            Self::Throughput => "throughput",
        }
    }
}

/// What the driver carries messages over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// Shared memory.
    Ipc,
    /// The loopback interface.
    Udp,
}

impl Channel {
    /// As in a channel's URI.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ipc => "ipc",
            Self::Udp => "udp",
        }
    }
}

/// One run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// What is measured.
    pub program: Program,
    /// Over what.
    pub channel: Channel,
    /// Messages that are measured.
    pub messages: u64,
    /// Messages before them, which are not.
    pub warmup: u64,
    /// Messages per second; as soon as the one before is back, if there is none. For round trips.
    pub rate: Option<u64>,
    /// Bytes of a message, [`MESSAGE_MIN`] to [`MESSAGE_MAX`].
    pub size: usize,
    /// Name of what threads without work do.
    pub idle_name: String,
    /// The cores of the near and the far thread; the first two there are, if there are two.
    pub cores: Option<[Core; 2]>,
    /// Directory of a driver that runs; otherwise one is started.
    pub driver: Option<PathBuf>,
    /// Whether to measure the floor, too.
    pub floor: bool,
    /// Where the distribution of round trips goes; those of the floor go beside it.
    pub hgrm: Option<PathBuf>,
    /// The process's signals, if it gives them to the run: one of them ends it, and nothing is left behind.
    pub signals: Option<Signals>,
}

impl Settings {
    /// What threads without work do.
    ///
    /// # Errors
    /// [`BenchError::Settings`] when the name is none of [`IDLE_NAMES`].
    pub fn idle(&self) -> Result<IdleStrategy, BenchError> {
        let name = self.idle_name.as_str();
        let alias = if name == "busy-spin" { "spin" } else { name };
        IdleStrategy::from_alias(alias)
            .filter(|_| IDLE_NAMES.contains(&name))
            .ok_or_else(|| {
                let allowed = IDLE_NAMES.join(", ");
                BenchError::Settings(format!("--idle {name}: allowed is {allowed}"))
            })
    }

    /// The cores to use: those asked for, or the first two of this process, or none where it has one.
    ///
    /// # Errors
    /// [`BenchError::Core`] for one that can't be had.
    pub fn pins(&self) -> Result<Option<[Core; 2]>, BenchError> {
        let allowed = pin::allowed_cores();
        let Some(asked) = self.cores else {
            return Ok(match pin::present_cores()[..] {
                [near, far, ..] => Some([near, far]),
                _ => None,
            });
        };
        match asked.iter().find(|core| !allowed.contains(core)) {
            None => Ok(Some(asked)),
            Some(core) => Err(CoreRefused {
                core: core.0,
                allowed: allowed.iter().map(|core| core.0).collect(),
            }
            .into()),
        }
    }

    /// Checks what one flag alone can't show.
    ///
    /// # Errors
    /// [`BenchError::Settings`] with the rule.
    pub(crate) fn check(&self) -> Result<(), BenchError> {
        let refused = |text: &str| Err(BenchError::Settings(text.to_owned()));
        if self.program == Program::Throughput && self.rate.is_some() {
            return refused("--rate: allowed for rtt; throughput sends as fast as it can");
        }
        if self.program == Program::Throughput && self.hgrm.is_some() {
            return refused("--hgrm: allowed for rtt; throughput measures no times of messages");
        }
        if !(MESSAGE_MIN..=MESSAGE_MAX).contains(&self.size) {
            return refused(&format!(
                "--size {}: allowed is {MESSAGE_MIN} to {MESSAGE_MAX}",
                self.size
            ));
        }
        Ok(())
    }
}
