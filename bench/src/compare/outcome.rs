//! The results of one comparison scenario: all measurements of every system under test.

use super::{
    rows::Row,
    sample::{Kind, Sample, merged},
    system::Entrant,
};
use crate::{error::BenchError, pauses::Pauses, picture::Curve};

/// The column of the results table that a system under test belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Taranis,
    /// An older build of Taranis.
    Baseline,
    /// This build without what the scenario adds, such as idle streams or a learner.
    Reference,
    C,
    Java,
    /// The machine's floor, without any Aeron implementation.
    Machine,
}

impl Column {
    /// The columns that Taranis is divided by, in the order of the table.
    pub(super) const OTHERS: [Self; 5] = [
        Self::C,
        Self::Java,
        Self::Machine,
        Self::Baseline,
        Self::Reference,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Taranis => "taranis",
            Self::Baseline => "baseline",
            Self::Reference => "taranis, plain",
            Self::C => "C",
            Self::Java => "Java",
            Self::Machine => "bare machine",
        }
    }

    pub(super) fn is_peer(self) -> bool {
        matches!(self, Self::C | Self::Java)
    }
}

/// The CPU time used during a measurement.
#[derive(Clone, Debug, Default)]
pub(super) struct Cost {
    /// The CPU time of all servers per message.
    pub(super) servers_ns: Option<f64>,
    /// The CPU time of the client per message.
    pub(super) client_ns: Option<f64>,
    /// The CPU usage of each server, as a fraction of one core.
    pub(super) shares: Vec<f64>,
    /// The pauses of the machine, if they were watched.
    pub(super) pauses: Option<Pauses>,
}

/// The measurements of one system in one scenario.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) column: Column,
    pub(super) label: &'static str,
    pub(super) samples: Vec<(Sample, Cost)>,
    /// The number of system calls of all the system's processes per thousand messages.
    pub(super) system_calls: Option<f64>,
}

/// The results of all systems in one scenario.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) row: &'static Row,
    pub(super) entries: Vec<Entry>,
    pub(super) failures: Vec<Failure>,
}

/// A measurement that failed or timed out.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) column: Column,
    pub(super) label: &'static str,
    /// The error, in one line.
    pub(super) why: String,
}

/// The median, minimum and maximum of a set of values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Spread {
    pub(super) median: f64,
    pub(super) least: f64,
    pub(super) greatest: f64,
}

impl Spread {
    /// Summarises `values`. Returns `None` if there are none.
    pub(super) fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<_> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let (least, greatest) = (*values.first()?, *values.last()?);
        let (lower, upper) = (values[(values.len() - 1) / 2], values[values.len() / 2]);
        Some(Self {
            median: f64::midpoint(lower, upper),
            least,
            greatest,
        })
    }

    /// Returns the range of the values as a percentage of their median.
    pub(super) fn percent(&self) -> f64 {
        (self.greatest - self.least) / self.median.max(f64::MIN_POSITIVE) * 100.0
    }
}

impl Entry {
    /// Summarises one of a sample's two main results, such as p50 (`which` is 0) or p99 (1), over
    /// all samples.
    pub(super) fn figure(&self, which: usize) -> Option<Spread> {
        Spread::of(self.samples.iter().map(|(sample, _)| sample.figures[which]))
    }

    pub(super) fn kind(&self) -> Option<Kind> {
        self.samples.first().map(|(sample, _)| sample.kind)
    }

    pub(super) fn pauses(&self) -> Option<Pauses> {
        let pauses = self.samples.iter().filter_map(|(_, cost)| cost.pauses);
        pauses.reduce(Pauses::and)
    }

    pub(super) fn cost(&self, of: impl Fn(&Cost) -> Option<f64>) -> Option<f64> {
        let costs = self.samples.iter().filter_map(|(_, cost)| of(cost));
        Spread::of(costs).map(|spread| spread.median)
    }
}

impl Outcome {
    pub(super) fn new(row: &'static Row) -> Self {
        Self {
            row,
            entries: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn fail(&mut self, entrant: Entrant, error: &BenchError) {
        let text = error.to_string();
        let lines: Vec<_> = text.lines().filter(|line| !line.is_empty()).collect();
        self.failures.push(Failure {
            column: entrant.column,
            label: entrant.label,
            why: lines.join("; "),
        });
    }

    pub(super) fn has_failed(&self, label: &str) -> bool {
        self.failures.iter().any(|failure| failure.label == label)
    }

    /// Returns the entry for `entrant`, and creates it on first use.
    pub(super) fn entry(&mut self, entrant: Entrant) -> &mut Entry {
        let known = self
            .entries
            .iter()
            .position(|entry| entry.label == entrant.label);
        let at = known.unwrap_or_else(|| {
            self.entries.push(Entry {
                column: entrant.column,
                label: entrant.label,
                samples: Vec::new(),
                system_calls: None,
            });
            self.entries.len() - 1
        });
        &mut self.entries[at]
    }

    /// Returns each system's label with the merged latency histogram of all its samples. Systems
    /// without latency samples are left out.
    pub(super) fn curves(&self) -> Vec<Curve<'static>> {
        let times = |entry: &Entry| merged(entry.samples.iter().map(|(sample, _)| sample));
        let entries = self.entries.iter();
        entries
            .filter_map(|entry| Some((entry.label, times(entry)?)))
            .collect()
    }

    /// Returns the entry in `column` with the best median.
    pub(super) fn best(&self, column: Column) -> Option<&Entry> {
        let worth = |entry: &Entry| {
            let median = entry.figure(0).map_or(0.0, |spread| spread.median);
            match entry.kind() {
                Some(Kind::Flow) => median,
                _ => -median,
            }
        };
        let entries = self.entries.iter().filter(|entry| entry.column == column);
        entries.max_by(|a, b| worth(a).total_cmp(&worth(b)))
    }

    /// Divides the medians of Taranis's two main results, such as p50 and p99, by those of the best
    /// entry in `column`.
    pub(super) fn ratios(&self, column: Column) -> Option<[f64; 2]> {
        let (ours, other) = (self.best(Column::Taranis)?, self.best(column)?);
        let ratio = |which| {
            let under = other.figure(which)?.median;
            (under > 0.0).then(|| ours.figure(which).map(|ours| ours.median / under))?
        };
        Some([ratio(0)?, ratio(1)?])
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::compare) fn entry(column: Column, label: &'static str, lines: &[&str]) -> Entry {
        let cost = Cost {
            servers_ns: Some(100.0),
            ..Cost::default()
        };
        Entry {
            column,
            label,
            samples: lines
                .iter()
                .map(|line| (Sample::parse(label, line).unwrap(), cost.clone()))
                .collect(),
            system_calls: Some(1.5),
        }
    }

    /// Returns a benchmark client's `DONE` result line for one round trip of `us` microseconds.
    pub(in crate::compare) fn times(us: u64) -> String {
        format!(
            "DONE messages=1 elapsed_ns=1 total=1 trips={}:1",
            us * 1_000
        )
    }

    #[test]
    fn a_spread_has_median_and_extremes_and_an_empty_input_has_no_spread() {
        let spread = Spread::of([4.0, 1.0, 2.0, 3.0]).unwrap();
        assert_eq!(
            (spread.median, spread.least, spread.greatest),
            (2.5, 1.0, 4.0)
        );
        assert_eq!(spread.percent(), 120.0);
        assert_eq!(Spread::of([]), None);
    }

    #[test]
    fn ratios_use_the_best_entry_of_a_column() {
        let outcome = Outcome {
            row: super::super::rows::all().next().unwrap(),
            failures: Vec::new(),
            entries: vec![
                entry(Column::Taranis, "taranis", &[&times(1)]),
                entry(Column::C, "slow", &[&times(90)]),
                entry(Column::C, "fast", &[&times(2)]),
            ],
        };
        assert_eq!(outcome.best(Column::C).unwrap().label, "fast");
        assert_eq!(outcome.ratios(Column::C), Some([0.5, 0.5]));
        assert_eq!(outcome.ratios(Column::Java), None);
    }
}
