//! Collects latencies in intervals. A thread of its own adds them up and writes HdrHistogram's
//! interval log, so that the measuring thread only records.

use std::{
    fs,
    io::{self, BufWriter, Write},
    mem,
    path::PathBuf,
    sync::mpsc::{self, Receiver, Sender},
    thread::{self, JoinHandle},
    time::{Duration, UNIX_EPOCH},
};

use hdrhistogram::serialization::{V2DeflateSerializer, interval_log::IntervalLogWriterBuilder};
use taranis_runtime::{clock::Now, io::permissions::open_or_create};

use super::interval_log::VERDICT;
use crate::{error::BenchError, measured::Trips};

/// The length of an interval. It is shorter than a failover, so that one shows as a gap.
pub(super) const INTERVAL_NS: u64 = 100_000_000;
/// HdrHistogram's tools expect values in nanoseconds, and each line's maximum in milliseconds.
const NS_PER_MS: f64 = 1e6;

type Log = BufWriter<Box<dyn Write + Send>>;

/// The latencies of one measurement.
#[derive(Debug)]
pub(super) struct Summary {
    pub(super) all: Trips,
    /// For each interval, its p50, p99 and maximum, unless no response arrived during it.
    pub(super) intervals: Vec<Option<[u64; 3]>>,
}

/// The measuring thread's end. A latency belongs to the interval in which its response arrives.
pub(super) struct Intervals {
    current: Trips,
    /// The end of the current interval, on the step's clock.
    end_ns: u64,
    full: Sender<Trips>,
    emptied: Receiver<Trips>,
    writer: JoinHandle<io::Result<(Summary, Log)>>,
    has_latencies: bool,
    name: String,
}

impl Intervals {
    /// Starts the thread for a measurement that begins in `warmup_ns`.
    pub(super) fn start(log: Option<PathBuf>, warmup_ns: u64) -> Result<Self, BenchError> {
        let name = log
            .as_ref()
            .map(|it| it.display().to_string())
            .unwrap_or_default();
        let mut options = fs::OpenOptions::new();
        options.write(true).truncate(true);
        let file: Box<dyn Write + Send> = match log {
            Some(path) => {
                Box::new(open_or_create(&options, &path).map_err(BenchError::system(&name))?)
            }
            None => Box::new(io::sink()),
        };
        let ((full, arriving), (returning, emptied)) = (mpsc::channel(), mpsc::channel());
        // With this one, the measuring thread allocates no histogram while the writer keeps up.
        let _ = returning.send(Trips::new());
        let epoch_ns = Now::read().epoch_ns.unsigned_abs() + warmup_ns;
        let writer = thread::Builder::new()
            .name("intervals".to_owned())
            .spawn(move || write(BufWriter::new(file), epoch_ns, &arriving, &returning));
        Ok(Self {
            current: Trips::new(),
            end_ns: warmup_ns + INTERVAL_NS,
            full,
            emptied,
            writer: writer.map_err(BenchError::system("thread"))?,
            has_latencies: false,
            name,
        })
    }

    pub(super) fn record(&mut self, latency_ns: u64) {
        self.current.record(latency_ns);
        self.has_latencies = true;
    }

    pub(super) const fn has_latencies(&self) -> bool {
        self.has_latencies
    }

    /// Ends the intervals before `now_ns`.
    pub(super) fn advance(&mut self, now_ns: u64) {
        while now_ns >= self.end_ns {
            let next = self.emptied.try_recv().unwrap_or_else(|_| Trips::new());
            // `finish` reports why the writer has stopped.
            let _ = self.full.send(mem::replace(&mut self.current, next));
            self.end_ns += INTERVAL_NS;
        }
    }

    /// Ends the log with a comment that has the verdict.
    pub(super) fn finish(self, verdict: &str) -> Result<Summary, BenchError> {
        if !self.current.histogram().is_empty() {
            let _ = self.full.send(self.current);
        }
        drop(self.full);
        let written = self.writer.join().map_err(|_| BenchError::GivenUp)?;
        let ended = written.and_then(|(summary, mut file)| {
            writeln!(file, "{VERDICT}{verdict}")?;
            file.flush().map(|()| summary)
        });
        ended.map_err(BenchError::system(self.name))
    }
}

/// Writes and adds up the intervals, of which the first begins at `epoch_ns`.
fn write(
    mut file: Log,
    epoch_ns: u64,
    arriving: &Receiver<Trips>,
    returning: &Sender<Trips>,
) -> io::Result<(Summary, Log)> {
    let mut serializer = V2DeflateSerializer::new();
    let start = UNIX_EPOCH + Duration::from_nanos(epoch_ns);
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("Latencies in nanoseconds, from each message's scheduled time to its reply")
        .with_start_time(start)
        .with_base_time(start)
        .with_max_value_divisor(NS_PER_MS)
        .begin_log_with(&mut file, &mut serializer)?;
    let (mut all, mut intervals) = (Trips::new(), Vec::new());
    for mut trips in arriving {
        let [at, length] =
            [intervals.len() as u64, 1].map(|it| Duration::from_nanos(it * INTERVAL_NS));
        let written = log.write_histogram(trips.histogram(), at, length, None);
        written.map_err(io::Error::other)?;
        let has_any = !trips.histogram().is_empty();
        intervals.push(has_any.then(|| [trips.at(0.5), trips.at(0.99), trips.max()]));
        all.take_from(&mut trips);
        let _ = returning.send(trips);
    }
    Ok((Summary { all, intervals }, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_without_a_response_is_a_gap() {
        let mut intervals = Intervals::start(None, 7 * INTERVAL_NS).unwrap();
        for (at, latency_ns) in [(7, 10), (7, 30), (10, 2_000)] {
            intervals.advance(at * INTERVAL_NS);
            intervals.record(latency_ns);
        }
        let summary = intervals.finish("sustained").unwrap();
        assert_eq!(
            summary.intervals,
            [Some([10, 30, 30]), None, None, Some([2_000; 3])]
        );
        assert_eq!(summary.all.histogram().len(), 3);
    }
}
