//! The text commands that describe a measurement. The benchmark clients of all implementations
//! share this format.

use clap::ValueEnum;
use taranis_runtime::pin::Core;

use crate::{error::BenchError, settings::MESSAGE_MIN};

/// The kind of benchmark to run. Its name, in kebab case, is the first word of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Program {
    /// One-way throughput. For an archive, it is the throughput of recording.
    Throughput,
    /// Throughput with batch offers and block reads.
    BatchThroughput,
    /// For an archive, the time from an offer to its recorded position.
    Rtt,
    /// The time of a burst over a long link with losses.
    Gaps,
    /// Round trips between two drivers that run on the two measuring threads.
    InvokedRtt,
    InvokedThroughput,
    /// Round trips between two drivers that run on the same measuring thread.
    OneThreadRtt,
    OneThreadThroughput,
    /// The duty cycles without work of a driver.
    DriverCycles,
    /// The throughput of replaying a whole recording.
    Replay,
    ReplayInPlace,
    /// The longest time without a response from a cluster.
    Outage,
    /// The time until a cluster has accepted each of many gateways, which all begin at once.
    Connects,
    /// The time to start a further named recording in an archive that has many.
    Names,
    /// The duty cycles without work of a spinning node.
    NodeCycles,
    /// Round trips through members that run on the measuring threads, in four layouts.
    OneMember,
    ThreeMembers,
    LeaderApart,
    Sessions,
    /// The system calls and allocations of three invoked members.
    Counts,
    /// The duty cycles of an invoked member beside everything that could stall it.
    Stalls,
    /// Round trips beside a learner.
    Learner,
    /// The longest time without a response during a membership change.
    Change,
    /// A scenario at production size.
    Scale,
    /// The floors of the programs above.
    BareThroughput,
    BareInvokedThroughput,
    BareOneThreadThroughput,
    BareLines,
    BareBatches,
    BareWrites,
    BareAppends,
    BareReads,
    BareMappedReads,
    BareRtt,
    BareInvokedRtt,
    BareOneThreadRtt,
    BareCycles,
    BareGaps,
    BareOneMember,
    BareThreeMembers,
    BareLeaderApart,
    BareStalls,
}

/// A parsed command, which describes one measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Command {
    pub(super) program: Program,
    pub(super) channel: String,
    pub(super) plan: TimedPlan,
    pub(super) cores: Option<[Core; 2]>,
    /// The outbound stream id. Replies use `stream + 1`.
    pub(super) stream: i32,
    /// The maximum number of bytes in flight, for baselines that have no driver to set a window.
    pub(super) window: usize,
    /// The number of streams or sessions that are open but carry no messages.
    pub(super) idle: usize,
    /// Whether the measuring threads spin instead of yielding.
    pub(super) spins: bool,
    pub(super) treatment: Treatment,
    /// The variant of a program that has several.
    pub(super) case: String,
    pub(super) access: Access,
    /// The size of a case, in MiB or as a count, and the number by which a quick run divides it.
    pub(super) amount: usize,
    pub(super) divisor: usize,
}

/// What a benchmark client does to its datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    Plain,
    /// The publisher pads them to equal length.
    Padded,
    /// A floor encrypts them.
    Sealed,
}

/// How a client's messages reach a cluster's service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Through the log.
    Write,
    /// As linearizable queries to the leader.
    Read,
    /// Through the log, as the messages of an exactly-once client.
    ExactlyOnce,
    /// Through the log, from the clients that the command's case names.
    Gateway,
}

/// The message sizes, duration and rate of a fixed-duration measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimedPlan {
    /// The minimum and maximum message length in bytes.
    sizes: (usize, usize),
    pub(super) warmup_ns: u64,
    pub(super) steady_ns: u64,
    /// The send rate in messages per second. If `None`, each message follows the previous reply.
    pub(super) rate: Option<u64>,
    /// Without a rate, the time between a reply and the next message.
    pub(super) pause_ns: u64,
    /// The number of messages that a flood sends before it awaits their responses, if it does.
    pub(super) batch: Option<u64>,
}

impl TimedPlan {
    /// Returns the length of message `number`. Lengths are pseudo-random, but the same in every run
    /// and every client.
    #[inline]
    pub(super) fn size(&self, number: u64) -> usize {
        let (least, most) = self.sizes;
        if least == most {
            return least;
        }
        let spread = (most - least + 1) as u64;
        let mixed = (number + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 33;
        least + (mixed % spread) as usize
    }

    /// Returns the scheduled send time of message `number` relative to the first, or 0 without a
    /// rate.
    #[inline]
    pub(super) fn due_ns(&self, number: u64) -> u64 {
        self.rate.map_or(0, |rate| {
            (u128::from(number) * 1_000_000_000 / u128::from(rate)) as u64
        })
    }

    pub(super) fn has_one_size(&self) -> bool {
        self.sizes.0 == self.sizes.1
    }

    /// Returns the maximum message length in bytes.
    pub(super) fn longest(&self) -> usize {
        self.sizes.1
    }
}

impl Command {
    pub(super) fn parse(line: &str) -> Result<Self, BenchError> {
        let refused = || BenchError::Settings(format!("invalid command {line:?}"));
        let mut words = line.split_whitespace();
        let name = words.next().ok_or_else(refused)?;
        let program = Program::from_str(name, false).map_err(|_| refused())?;
        let mut command = Self {
            program,
            channel: "aeron:ipc".to_owned(),
            plan: TimedPlan {
                sizes: (32, 32),
                warmup_ns: 500_000_000,
                steady_ns: 2_000_000_000,
                rate: None,
                pause_ns: 0,
                batch: None,
            },
            cores: None,
            stream: 1_001,
            window: 32 << 20,
            idle: 0,
            spins: false,
            treatment: Treatment::Plain,
            case: String::new(),
            access: Access::Write,
            amount: 1,
            divisor: 1,
        };
        for word in words {
            let (key, value) = word.split_once('=').ok_or_else(refused)?;
            command.set(key, value).ok_or_else(refused)?;
        }
        Ok(command)
    }

    fn set(&mut self, key: &str, value: &str) -> Option<()> {
        let ns = |value: &str| value.parse::<u64>().ok()?.checked_mul(1_000_000);
        match key {
            "channel" => value.clone_into(&mut self.channel),
            "case" => value.clone_into(&mut self.case),
            "size" => {
                let (least, most) = value.split_once("..").unwrap_or((value, value));
                let sizes = (least.parse().ok()?, most.parse().ok()?);
                self.plan.sizes =
                    Some(sizes).filter(|(least, _)| (MESSAGE_MIN..=sizes.1).contains(least))?;
            }
            "warmup_ms" => self.plan.warmup_ns = ns(value)?,
            "steady_ms" => self.plan.steady_ns = ns(value)?,
            "rate" => self.plan.rate = Some(value.parse().ok().filter(|rate| *rate > 0)?),
            "pause_us" => self.plan.pause_ns = ns(value)? / 1_000,
            "batch" => self.plan.batch = Some(value.parse().ok().filter(|it| *it > 0)?),
            "amount" => self.amount = value.parse().ok()?,
            "divisor" => self.divisor = value.parse().ok().filter(|it| *it > 0)?,
            "idle" => self.idle = value.parse().ok()?,
            "pad" if value == "true" => self.treatment = Treatment::Padded,
            "seal" if value == "true" => self.treatment = Treatment::Sealed,
            "access" if value == "read" => self.access = Access::Read,
            "access" if value == "exactly-once" => self.access = Access::ExactlyOnce,
            "access" if value == "gateway" => self.access = Access::Gateway,
            "spin" => self.spins = value.parse().ok()?,
            "stream" => self.stream = value.parse().ok()?,
            "window" => self.window = value.parse().ok().filter(|window| *window >= 4_096)?,
            "cores" => {
                let (near, far) = value.split_once(',')?;
                self.cores = Some([Core(near.parse().ok()?), Core(far.parse().ok()?)]);
            }
            _ => return None,
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_is_parsed_into_a_plan_and_an_invalid_one_is_refused() {
        let line = "rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=32..1376 warmup_ms=1 steady_ms=2 rate=5 cores=0,3";
        let command = Command::parse(line).unwrap();
        assert_eq!(command.program, Program::Rtt);
        assert_eq!(command.channel, "aeron:udp?endpoint=127.0.0.1:0");
        assert_eq!(command.cores, Some([Core(0), Core(3)]));
        let plan = command.plan;
        assert_eq!(
            (plan.warmup_ns, plan.steady_ns, plan.rate),
            (1_000_000, 2_000_000, Some(5))
        );
        let sizes: Vec<_> = (0..10_000).map(|number| plan.size(number)).collect();
        assert_eq!(sizes.iter().min(), Some(&32));
        assert_eq!(sizes.iter().max(), Some(&1_376));
        for refused in [
            "",
            "rtt size",
            "rtt size=15",
            "rtt size=40..39",
            "rtt rate=0",
            "rtt sise=40",
            "fly",
        ] {
            assert!(Command::parse(refused).is_err(), "{refused}");
        }
    }
}
