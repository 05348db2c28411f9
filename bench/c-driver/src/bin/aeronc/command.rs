//! Parses the benchmark commands that `aeronc` accepts.

use std::time::Duration;

use core_affinity::CoreId;

use crate::Failure;

/// The kind of benchmark to run.
#[derive(Clone, Copy)]
pub(crate) enum Program {
    Throughput,
    RoundTrip,
}

/// A parsed command, which describes one measurement.
pub(crate) struct Command {
    pub(crate) program: Program,
    pub(crate) channel: String,
    /// The minimum and maximum message length in bytes.
    sizes: (usize, usize),
    pub(crate) warmup: Duration,
    pub(crate) steady: Duration,
    /// The send rate in messages per second. If `None`, each message follows the previous reply.
    pub(crate) rate: Option<u64>,
    /// The outbound stream id. Replies use `stream + 1`.
    pub(crate) stream: i32,
    cores: Option<[usize; 2]>,
}

impl Command {
    pub(crate) fn parse(line: &str) -> Result<Self, Failure> {
        let mut words = line.split_whitespace();
        let program = match words.next() {
            Some("throughput") => Program::Throughput,
            Some("rtt") => Program::RoundTrip,
            _ => return Err(format!("{line:?} begins with neither throughput nor rtt").into()),
        };
        let mut command = Self {
            program,
            channel: "aeron:ipc".to_owned(),
            sizes: (32, 32),
            warmup: Duration::from_millis(500),
            steady: Duration::from_millis(2_000),
            rate: None,
            stream: 1_001,
            cores: None,
        };
        for word in words {
            let (key, value) = word
                .split_once('=')
                .ok_or_else(|| format!("{word} is not KEY=VALUE"))?;
            match key {
                "channel" => command.channel = value.to_owned(),
                "size" => command.sizes = sizes(value)?,
                "warmup_ms" => command.warmup = Duration::from_millis(value.parse()?),
                "steady_ms" => command.steady = Duration::from_millis(value.parse()?),
                "rate" => command.rate = Some(value.parse::<u64>()?.max(1)),
                "stream" => command.stream = value.parse()?,
                "cores" => {
                    let (near, far) = value.split_once(',').ok_or("cores=A,B")?;
                    command.cores = Some([near.parse()?, far.parse()?]);
                }
                _ => return Err(format!("unknown key {key}").into()),
            }
        }
        Ok(command)
    }

    /// Returns the length of message `number`. Lengths are pseudo-random but the same in every run.
    #[inline]
    pub(crate) fn size(&self, number: u64) -> usize {
        let (least, most) = self.sizes;
        if least == most {
            return least;
        }
        let spread = (most - least + 1) as u64;
        let mixed = (number + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 33;
        least + (mixed % spread) as usize
    }

    /// Returns a buffer of the maximum message length.
    pub(crate) fn message(&self) -> Vec<u8> {
        vec![7; self.sizes.1]
    }

    /// Pins the calling thread to the first or second configured core, if cores are configured.
    pub(crate) fn pin(&self, which: usize) -> Result<(), Failure> {
        match self.cores {
            Some(cores) if !core_affinity::set_for_current(CoreId { id: cores[which] }) => {
                Err(format!("cannot pin to core {}", cores[which]).into())
            }
            _ => Ok(()),
        }
    }
}

fn sizes(text: &str) -> Result<(usize, usize), Failure> {
    let (least, most) = match text.split_once("..") {
        None => (text.parse()?, text.parse()?),
        Some((least, most)) => (least.parse()?, most.parse()?),
    };
    if (16..=most).contains(&least) {
        Ok((least, most))
    } else {
        Err("size must be B or MIN..MAX, and at least 16".into())
    }
}
