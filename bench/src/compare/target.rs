//! The targets of the scenarios, and whether a run has met them.

use taranis_cluster::admin::output::time;

use super::{
    outcome::{Column, Entry, Outcome, Spread},
    sample::merged,
    system::System,
    table::{format_ratio, markdown},
};

/// A bound on one figure of Taranis, or on its ratio to the same figure of another system.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target(pub(super) Figure, pub(super) Bound, pub(super) Against);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Figure {
    P50,
    P99,
    P999,
    /// The time that 19 of 20 rounds do not exceed, if each round measures one.
    MostRounds,
    /// Messages per second.
    Rate,
    /// The servers' CPU time for each message.
    Cpu,
    /// The flushes of the disks for each message.
    Flushes,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Bound {
    AtMost(f64),
    AtLeast(f64),
    Below(f64),
}

/// What a figure is divided by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Against {
    Nothing,
    /// The median of the best entry in a column.
    The(Column),
}

/// The result of holding a scenario's outcome against one target.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Verdict {
    /// The figure or ratio that the target bounds, if it could be measured.
    pub(super) value: Option<f64>,
    /// Whether the target was met, or `None` if that is unknown.
    pub(super) is_met: Option<bool>,
    /// What the verdict lacks.
    note: Option<String>,
}

impl Figure {
    fn name(self) -> &'static str {
        match self {
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::P999 => "p99.9",
            Self::MostRounds => "19 of 20",
            Self::Rate => "messages/s",
            Self::Cpu => "CPU time",
            Self::Flushes => "flushes",
        }
    }

    fn median(self, entry: &Entry) -> Option<f64> {
        let samples = || entry.samples.iter().map(|(sample, _)| sample);
        match self {
            Self::P999 => {
                let times = samples().filter_map(|it| Some(it.trips.as_ref()?.at(0.999) as f64));
                Spread::of(times).map(|spread| spread.median)
            }
            Self::MostRounds => merged(samples()).map(|all| all.value_at_quantile(0.95) as f64),
            Self::P50 | Self::Rate | Self::Flushes => entry.figure(0).map(|spread| spread.median),
            Self::Cpu => entry.cost(|cost| cost.servers_ns),
            Self::P99 => entry.figure(1).map(|spread| spread.median),
        }
    }
}

/// Divides two figures. A figure of 0 comes from a measurement without messages, and has no ratio.
fn ratio(ours: f64, other: f64) -> Option<f64> {
    (ours > 0.0 && other > 0.0).then(|| ours / other)
}

impl Target {
    /// Returns whether the target is relative to `column`.
    pub(super) fn needs(&self, column: Column) -> bool {
        self.2 == Against::The(column)
    }

    fn value(&self, outcome: &Outcome) -> Option<f64> {
        let (figure, ours) = (self.0, outcome.best(Column::Taranis)?);
        let ours = figure.median(ours)?;
        match self.2 {
            Against::Nothing => Some(ours),
            Against::The(column) => ratio(ours, figure.median(outcome.best(column)?)?),
        }
    }

    pub(super) fn judge(&self, outcome: &Outcome) -> Verdict {
        let value = self.value(outcome);
        if outcome
            .failures
            .iter()
            .any(|it| it.column == Column::Taranis)
        {
            return Verdict {
                value,
                is_met: Some(false),
                note: Some("a measurement failed".to_owned()),
            };
        }
        let is_lacking = |column: &Column| {
            let has_failed = outcome.failures.iter().any(|it| it.column == *column);
            self.needs(*column) && (has_failed || outcome.best(*column).is_none())
        };
        let lacking = Column::OTHERS.into_iter().filter(is_lacking);
        let lacking: Vec<_> = lacking.map(Column::name).collect();
        Verdict {
            value,
            is_met: value.map(|value| match self.1 {
                Bound::AtMost(limit) => value <= limit,
                Bound::AtLeast(limit) => value >= limit,
                Bound::Below(limit) => value < limit,
            }),
            note: (!lacking.is_empty()).then(|| format!("without {}", lacking.join(" and "))),
        }
    }

    fn format_value(&self, value: f64) -> String {
        match self.2 {
            Against::Nothing if self.0 == Figure::Flushes => format_ratio(value),
            Against::Nothing => time(value as u64),
            _ if value < 0.1 => format!("1/{:.1} ×", value.recip()),
            _ => format!("{} ×", format_ratio(value)),
        }
    }

    /// Describes the target, such as `p50 ≤ 2.00 × floor`.
    pub(super) fn describe(&self, outcome: &Outcome) -> String {
        let (sign, limit) = match self.1 {
            Bound::AtMost(limit) => ('≤', limit),
            Bound::AtLeast(limit) => ('≥', limit),
            Bound::Below(limit) => ('<', limit),
        };
        let mut ours = System::Taranis.entrants(outcome.row).into_iter();
        let other = match self.2 {
            Against::Nothing => "",
            Against::The(Column::Machine) => "floor",
            Against::The(Column::Reference) => (ours.find(|it| it.column == Column::Reference))
                .map_or("", |entrant| entrant.label.trim_start_matches("taranis ")),
            Against::The(column) => column.name(),
        };
        let text = format!(
            "{} {sign} {} {other}",
            self.0.name(),
            self.format_value(limit)
        );
        text.trim_end().to_owned()
    }
}

impl Verdict {
    pub(super) fn describe(&self) -> String {
        let word = match self.is_met {
            Some(true) => "met",
            Some(false) => "missed",
            None => "not measured",
        };
        match &self.note {
            Some(note) => format!("{word} ({note})"),
            None => word.to_owned(),
        }
    }
}

/// Describes the options of a scenario: its own, the contender that counts if there are several,
/// and the user's `settings`.
pub(super) fn options(outcome: &Outcome, settings: &[String]) -> String {
    let best = outcome.best(Column::Taranis).map(|entry| entry.label);
    let variant = best.and_then(|label| label.strip_prefix("taranis "));
    let own = Some(outcome.row.options).filter(|options| !options.is_empty());
    let settings = settings.iter().map(String::as_str);
    let all: Vec<_> = own.into_iter().chain(variant).chain(settings).collect();
    if all.is_empty() {
        return "defaults".to_owned();
    }
    all.join("; ")
}

/// Formats a table with a line for each target. Returns an empty string if there are none.
pub(super) fn table(outcomes: &[Outcome], settings: &[String]) -> String {
    let mut rows = vec![["work", "target", "measured", "verdict", "options"].map(str::to_owned)];
    for outcome in outcomes {
        let (mut title, mut options) = (outcome.row.title.to_owned(), options(outcome, settings));
        for target in outcome.row.targets {
            let verdict = target.judge(outcome);
            let value = verdict.value.map(|value| target.format_value(value));
            rows.push([
                std::mem::take(&mut title),
                target.describe(outcome),
                value.unwrap_or_else(|| "–".to_owned()),
                verdict.describe(),
                std::mem::take(&mut options).replace('|', "\\|"),
            ]);
        }
    }
    if rows.len() == 1 {
        return String::new();
    }
    format!("\n{}", markdown(&rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        compare::{
            outcome::tests::{entry, times},
            rows,
        },
        error::BenchError,
    };

    fn outcome(name: &str, entries: &[(Column, &[u64])]) -> Outcome {
        let mut outcome = Outcome::new(rows::all().find(|row| row.name == name).unwrap());
        for (column, us) in entries {
            let lines: Vec<_> = us.iter().map(|us| times(*us)).collect();
            let lines: Vec<_> = lines.iter().map(String::as_str).collect();
            outcome.entries.push(entry(*column, "taranis", &lines));
        }
        outcome
    }

    fn verdict(outcome: &Outcome) -> String {
        outcome.row.targets[0].judge(outcome).describe()
    }

    #[test]
    fn a_ratio_is_met_up_to_its_bound_and_unknown_without_the_other_system() {
        let against_floor = |us| {
            let entries = [(Column::Taranis, us), (Column::Machine, &[10][..])];
            outcome("member-ipc", &entries)
        };
        assert_eq!(verdict(&against_floor(&[14])), "met");
        assert_eq!(verdict(&against_floor(&[16])), "missed");
        let text = table(
            &[against_floor(&[30])],
            &["driver.mtu_length=8k".to_owned()],
        );
        assert!(text.contains("| p50 ≤ 1.50 × floor | 3.00 × "), "{text}");
        assert!(text.contains("; driver.mtu_length=8k |"), "{text}");
        let alone = outcome("cluster-10k", &[(Column::Taranis, &[1])]);
        assert_eq!(verdict(&alone), "not measured (without Java)");
    }

    #[test]
    fn only_a_few_scenarios_have_a_target() {
        let with_targets = rows::all().filter(|row| !row.targets.is_empty());
        let names: Vec<_> = with_targets.map(|row| row.name).collect();
        let expected = "udp-1344-invoked udp-rtt-invoked member-ipc leader-own-core cluster-10k \
                        typed-flood failover archive-record archive-record-32 archive-record-100 \
                        archive-1000 archive-replay archive-names synced-1-300k-ext4 flushes-32 \
                        flushes-20k flushes-output synced-3-500k-ext4";
        assert_eq!(names.join(" "), expected);
    }

    #[test]
    fn a_failed_round_misses_the_target_whatever_the_other_rounds_show() {
        let entries = [(Column::Taranis, &[1][..]), (Column::Machine, &[1])];
        let mut outcome = outcome("member-ipc", &entries);
        outcome.fail(
            System::Taranis.entrants(outcome.row)[0],
            &BenchError::GivenUp,
        );
        assert_eq!(verdict(&outcome), "missed (a measurement failed)");
    }

    #[test]
    fn every_scenario_with_a_speed_target_has_a_floor() {
        for row in rows::all().filter(|row| !row.targets.is_empty()) {
            assert!(row.floor.is_some(), "{}", row.name);
        }
    }
}
