//! The targets of the scenarios, and whether a run has met them.

use taranis_cluster::command_line::time;

use super::{
    outcome::{Column, Entry, Outcome, Spread},
    sample::merged,
    system::System,
    table::{format_ratio, markdown},
};

const PEERS: [Column; 2] = [Column::C, Column::Java];

/// A bound on one figure of Taranis, or on its ratio to the same figure of another system.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target(pub(super) Figure, pub(super) Bound, pub(super) Against);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Figure {
    P50,
    P99,
    P999,
    /// The longest time of all rounds.
    Longest,
    /// The time that 19 of 20 rounds do not exceed, if each round measures one.
    MostRounds,
    /// How often the measured thread blocks, in the round with the most.
    Blocks,
    /// Messages per second.
    Rate,
    /// That rate over the one at which a client sends meanwhile.
    OverOffered,
    /// The CPU time and the peak memory of a whole procedure.
    TotalCpu,
    Memory,
    /// The CPU time per message of all processes.
    Cpu,
    /// The system calls per message of all processes.
    SystemCalls,
    /// The percentage of a core that the busiest server uses.
    Busiest,
    /// The number of allocations after the warm-up, in the round with the most.
    Allocations,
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
    /// Nothing, but the target is also met if the figure does not exceed the floor's.
    UnlessFloor,
    /// The median of the best entry in a column.
    The(Column),
    /// The best median of Aeron's C and Java implementations.
    BetterPeer,
    /// Every figure of those implementations in the same round. The highest ratio counts.
    PeersInEveryRound,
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
            Self::Longest => "longest",
            Self::MostRounds => "19 of 20",
            Self::Blocks => "blocks",
            Self::Rate => "messages/s",
            Self::OverOffered => "rate over the client's",
            Self::Cpu | Self::TotalCpu => "CPU time",
            Self::Memory => "memory",
            Self::SystemCalls => "system calls",
            Self::Busiest => "busiest node",
            Self::Allocations => "allocations",
        }
    }

    /// Returns the index of this figure in a sample.
    fn index(self) -> usize {
        usize::from(matches!(self, Self::P99 | Self::Busiest | Self::Memory))
    }

    fn median(self, entry: &Entry) -> Option<f64> {
        let samples = || entry.samples.iter().map(|(sample, _)| sample);
        match self {
            Self::P999 => {
                let times = samples().filter_map(|it| Some(it.trips.as_ref()?.at(0.999) as f64));
                Spread::of(times).map(|spread| spread.median)
            }
            Self::OverOffered => {
                let ratios = samples().filter_map(|it| ratio(it.figures[0], it.offered? as f64));
                Spread::of(ratios).map(|spread| spread.median)
            }
            Self::Longest => merged(samples()).map(|all| all.max() as f64),
            Self::MostRounds => merged(samples()).map(|all| all.value_at_quantile(0.95) as f64),
            Self::Blocks => samples()
                .filter_map(|it| it.blocks)
                .max()
                .map(|most| most as f64),
            Self::Cpu => entry.cost(|cost| Some(cost.servers_ns? + cost.client_ns?)),
            Self::SystemCalls => entry.system_calls.map(|per_1000| per_1000 / 1e3),
            Self::Allocations => {
                let counts = entry.samples.iter().map(|(sample, _)| sample.allocations);
                counts.max().flatten().map(|most| most as f64)
            }
            _ => entry.figure(self.index()).map(|spread| spread.median),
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
        match self.2 {
            Against::Nothing => false,
            Against::UnlessFloor => column == Column::Machine,
            Against::The(own) => own == column,
            Against::BetterPeer | Against::PeersInEveryRound => column.is_peer(),
        }
    }

    pub(super) fn needs_system_calls(&self) -> bool {
        self.0 == Figure::SystemCalls
    }

    fn value(&self, outcome: &Outcome) -> Option<f64> {
        let (figure, ours) = (self.0, outcome.best(Column::Taranis)?);
        let over = |column| ratio(figure.median(ours)?, figure.median(outcome.best(column)?)?);
        match self.2 {
            Against::Nothing | Against::UnlessFloor => figure.median(ours),
            Against::The(column) => over(column),
            Against::BetterPeer => {
                let ratios = PEERS.into_iter().filter_map(over);
                ratios.reduce(if figure == Figure::Rate {
                    f64::min
                } else {
                    f64::max
                })
            }
            Against::PeersInEveryRound => {
                let peers = outcome.entries.iter().filter(|it| it.column.is_peer());
                let rounds = peers.flat_map(|peer| ours.samples.iter().zip(&peer.samples));
                let at = figure.index();
                let ratios =
                    rounds.map(|(ours, peer)| ratio(ours.0.figures[at], peer.0.figures[at]));
                ratios
                    .collect::<Option<Vec<_>>>()?
                    .into_iter()
                    .reduce(f64::max)
            }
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
        let mut lacking: Vec<_> = lacking.map(Column::name).collect();
        if self.needs_system_calls() && value.is_none() {
            lacking.push("perf");
        }
        let floor = outcome
            .best(Column::Machine)
            .filter(|_| self.2 == Against::UnlessFloor);
        let floor = floor.and_then(|it| self.0.median(it));
        let of_floor = floor.map(|it| format!("the floor's is {}", self.format_value(it)));
        Verdict {
            value,
            is_met: value.map(|value| match self.1 {
                _ if floor.is_some_and(|floor| value <= floor) => true,
                Bound::AtMost(limit) => value <= limit,
                Bound::AtLeast(limit) => value >= limit,
                Bound::Below(limit) => value < limit,
            }),
            note: (!lacking.is_empty())
                .then(|| format!("without {}", lacking.join(" and ")))
                .or(of_floor),
        }
    }

    fn format_value(&self, value: f64) -> String {
        match (self.2, self.0) {
            (Against::Nothing, Figure::Busiest) => format!("{value:.2} %"),
            (Against::Nothing, Figure::SystemCalls | Figure::Rate | Figure::OverOffered) => {
                format!("{value:.1}")
            }
            (Against::Nothing, Figure::Allocations | Figure::Blocks) => format!("{value:.0}"),
            (Against::Nothing | Against::UnlessFloor, _) => time(value as u64),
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
            Against::UnlessFloor => "or the floor's",
            Against::The(Column::Machine) => "floor",
            Against::The(Column::Reference) => (ours.find(|it| it.column == Column::Reference))
                .map_or("", |entrant| entrant.label.trim_start_matches("taranis ")),
            Against::The(column) => column.name(),
            Against::BetterPeer => "the better peer",
            Against::PeersInEveryRound => "each peer in each round",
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
    let of_row = outcome
        .row
        .setup
        .settings
        .iter()
        .copied()
        .filter(|it| it.starts_with("tuning."));
    let all: Vec<_> = own
        .into_iter()
        .chain(of_row)
        .chain(variant)
        .chain(settings)
        .collect();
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
            rows::{Metric, ROWS},
        },
        error::BenchError,
    };

    fn outcome(name: &str, entries: &[(Column, &[u64])]) -> Outcome {
        let mut outcome = Outcome::new(ROWS.iter().find(|row| row.name == name).unwrap());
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
            let entries = [(Column::Taranis, us), (Column::Machine, &[1][..])];
            outcome("member-ipc-profile", &entries)
        };
        assert_eq!(verdict(&against_floor(&[2])), "met");
        assert_eq!(verdict(&against_floor(&[3])), "missed");
        let text = table(&[against_floor(&[3])], &["driver.mtu_length=8k".to_owned()]);
        assert!(text.contains("| p50 ≤ 2.00 × floor | 3.00 × "), "{text}");
        assert!(text.contains("; driver.mtu_length=8k |"), "{text}");
        let alone = outcome("node-cycle", &[(Column::Taranis, &[1])]);
        assert_eq!(verdict(&alone), "not measured (without baseline)");
    }

    #[test]
    fn one_round_that_a_peer_wins_misses_the_target_of_every_round() {
        let (ours, c) = ((Column::Taranis, &[5, 5, 5][..]), (Column::C, &[9; 3][..]));
        let with = |java| verdict(&outcome("udp-rtt", &[ours, c, (Column::Java, java)]));
        assert_eq!(with(&[9, 6, 9]), "met");
        assert_eq!(with(&[9, 4, 9]), "missed");
        assert_eq!(
            verdict(&outcome("udp-rtt", &[ours, c])),
            "met (without Java)"
        );
    }

    #[test]
    fn throughput_is_compared_with_the_faster_peer() {
        let flow = |column, messages| {
            let line = format!("DONE messages={messages} bytes=1 elapsed_ns=1 total=1");
            entry(column, "", &[&line])
        };
        let mut outcome = outcome("udp-sizes", &[]);
        outcome.entries = vec![
            flow(Column::Taranis, 60),
            flow(Column::C, 10),
            flow(Column::Java, 20),
        ];
        let verdict = outcome.row.targets[0].judge(&outcome);
        assert_eq!((verdict.value, verdict.is_met), (Some(3.0), Some(false)));
    }

    #[test]
    fn a_failed_round_misses_the_target_whatever_the_other_rounds_show() {
        let entries = [(Column::Taranis, &[1][..]), (Column::Machine, &[1])];
        let mut outcome = outcome("member-ipc-profile", &entries);
        outcome.fail(
            System::Taranis.entrants(outcome.row)[0],
            &BenchError::GivenUp,
        );
        assert_eq!(verdict(&outcome), "missed (a measurement failed)");
    }

    #[test]
    fn every_scenario_with_a_speed_target_has_a_floor() {
        for row in ROWS
            .iter()
            .filter(|row| !row.targets.is_empty() && row.metric != Metric::Usage)
        {
            assert!(row.floor.is_some(), "{}", row.name);
        }
    }
}
