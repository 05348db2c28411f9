//! The result of one measurement of one system under test.

use std::{collections::BTreeMap, str::FromStr};

use hdrhistogram::Histogram;

use super::outcome::Cost;
use crate::{error::BenchError, measured::Trips};

/// The result of one measurement, as reported by a benchmark client.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) kind: Kind,
    /// The two main figures, which depend on `kind`: messages and bytes per second for throughput,
    /// or p50 and p99 in nanoseconds for latency.
    pub(super) figures: [f64; 2],
    /// The full histogram, for a latency measurement.
    pub(super) trips: Option<Trips>,
    /// The number of messages, including the warm-up.
    pub(super) total: u64,
    /// The number of messages after the warm-up.
    pub(super) messages: u64,
    /// The number of allocations after the warm-up, if the client has counted them.
    pub(super) allocations: Option<u64>,
    /// The number of times that the measured thread has blocked, if the client has counted them.
    pub(super) blocks: Option<u64>,
    /// The messages per second that a client has sent beside the measured work.
    pub(super) offered: Option<u64>,
}

/// The meaning of a sample's two figures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Throughput. Higher is better.
    Flow,
    /// Latency. Lower is better.
    Times,
    /// The mean and maximum CPU usage of the servers, in percent of one core. Lower is better.
    Shares,
    /// CPU time in nanoseconds, and peak memory in bytes. Lower is better.
    Usage,
    /// The flushes of the disks for each message, and the bytes of messages per second. Lower is better.
    Flushes,
}

impl Sample {
    /// Parses the `DONE` line that a benchmark client prints after a measurement.
    pub(super) fn parse(who: &str, line: &str) -> Result<Self, BenchError> {
        let refused = || BenchError::Answer {
            who: who.to_owned(),
            line: line.chars().take(200).collect(),
        };
        let words: BTreeMap<_, _> = line
            .strip_prefix("DONE ")
            .ok_or_else(refused)?
            .split_whitespace()
            .filter_map(|word| word.split_once('='))
            .collect();
        let number = |key: &str| words.get(key)?.parse::<u64>().ok();
        let messages = number("messages").ok_or_else(refused)?;
        let total = number("total").ok_or_else(refused)?;
        let elapsed_ns = number("elapsed_ns").ok_or_else(refused)?.max(1);
        let (kind, figures, trips) = match words.get("trips") {
            Some(text) => {
                let trips = trips(text).ok_or_else(refused)?;
                let figures = [trips.at(0.5) as f64, trips.at(0.99) as f64];
                (Kind::Times, figures, Some(trips))
            }
            None if words.contains_key("cpu_ns") => {
                let (ns, bytes) = number("cpu_ns")
                    .zip(number("peak_bytes"))
                    .ok_or_else(refused)?;
                (Kind::Usage, [ns as f64, bytes as f64], None)
            }
            None => {
                let bytes = number("bytes").ok_or_else(refused)?;
                let per_second = |count: u64| count as f64 * 1e9 / elapsed_ns as f64;
                (Kind::Flow, [per_second(messages), per_second(bytes)], None)
            }
        };
        Ok(Self {
            kind,
            figures,
            trips,
            total,
            messages,
            allocations: number("allocations"),
            blocks: number("blocks"),
            offered: number("offered"),
        })
    }
}

impl Sample {
    /// Replaces the sample's figures with the servers' CPU usage from `cost`.
    pub(super) fn of_shares(mut self, cost: Cost) -> (Self, Cost) {
        let sum: f64 = cost.shares.iter().sum();
        let most = cost.shares.iter().copied().fold(0.0, f64::max);
        self.kind = Kind::Shares;
        self.figures = [sum / cost.shares.len().max(1) as f64, most].map(|share| share * 100.0);
        self.trips = None;
        (self, cost)
    }

    /// Replaces the sample's first figure with the flushes for each message, of which there were `count` in all.
    pub(super) fn of_flushes(mut self, count: u64) -> Self {
        self.kind = Kind::Flushes;
        self.figures[0] = count as f64 / self.messages.max(1) as f64;
        self
    }
}

/// Parses a histogram from comma-separated `nanoseconds:count` pairs.
fn trips(text: &str) -> Option<Trips> {
    let mut trips = Trips::new();
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let (ns, count) = pair.split_once(':')?;
        trips.record_many(u64::from_str(ns).ok()?, u64::from_str(count).ok()?);
    }
    Some(trips)
}

/// Merges the latency histograms of several samples.
pub(super) fn merged<'a>(samples: impl IntoIterator<Item = &'a Sample>) -> Option<Histogram<u64>> {
    let mut all: Option<Histogram<u64>> = None;
    for trips in samples
        .into_iter()
        .filter_map(|sample| sample.trips.as_ref())
    {
        let histogram = trips.histogram();
        match &mut all {
            None => all = Some(histogram.clone()),
            // This cannot fail, because all histograms have the same bounds.
            Some(all) => all.add(histogram).ok()?,
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_lines_of_clients_are_parsed_and_other_lines_are_refused() {
        let flow = Sample::parse(
            "x",
            "DONE messages=500 bytes=16000 elapsed_ns=500000000 total=700",
        )
        .unwrap();
        assert_eq!((flow.kind, flow.figures), (Kind::Flow, [1_000.0, 32_000.0]));
        let times = Sample::parse(
            "x",
            "DONE messages=3 elapsed_ns=5 total=4 trips=100:2,900:1",
        )
        .unwrap();
        assert_eq!((times.kind, times.figures), (Kind::Times, [100.0, 900.0]));
        let merged = merged([&times, &flow, &times]).unwrap();
        assert_eq!((merged.len(), merged.max()), (6, 900));
        for refused in [
            "",
            "STEADY",
            "DONE messages=1",
            "DONE messages=1 elapsed_ns=1 total=1 trips=7",
        ] {
            assert!(Sample::parse("x", refused).is_err(), "{refused}");
        }
    }
}
