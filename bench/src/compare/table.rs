//! Formats the comparison as JSON, and as Markdown tables that are also readable in a terminal.

use std::fmt::Write as _;

use taranis_cluster::admin::output::{grouped, time};

use super::{
    outcome::{Column, Cost, Entry, Outcome, Spread},
    sample::{Kind, Sample},
    target,
};
use crate::json::{self, Json};

/// Formats the results table, with each system's figures and the ratio of Taranis to them. The
/// columns of other builds and runs of Taranis appear only if they have entries.
pub(super) fn figures(outcomes: &[Outcome]) -> String {
    let is_shown = |column: &Column| {
        let is_optional = matches!(column, Column::Baseline | Column::Reference);
        !is_optional || outcomes.iter().any(|it| it.best(*column).is_some())
    };
    let others = Column::OTHERS.into_iter().filter(is_shown);
    let columns: Vec<_> = [Column::Taranis].into_iter().chain(others).collect();
    let heads = ["work"]
        .into_iter()
        .chain(columns.iter().map(|it| it.name()));
    let mut rows = vec![heads.map(str::to_owned).collect::<Vec<_>>()];
    for outcome in outcomes {
        let title = [outcome.row.title.to_owned()].into_iter();
        let cells = columns.iter().map(|column| cell(outcome, *column));
        rows.push(title.chain(cells).collect());
    }
    markdown(&rows)
}

fn cell(outcome: &Outcome, column: Column) -> String {
    match (outcome.best(column), outcome.ratios(column)) {
        (Some(entry), Some(ratios)) if column != Column::Taranis => {
            format!("{}: **{}**", value(entry), ratio(entry, ratios))
        }
        (Some(entry), _) => value(entry),
        _ if outcome.failures.iter().any(|it| it.column == column) => "failed".to_owned(),
        _ => dash(),
    }
}

/// Formats the cost table, with each system's CPU time and system calls per message.
pub(super) fn costs(outcomes: &[Outcome]) -> String {
    let heads = [
        "work",
        "who",
        "median",
        "spread",
        "servers' CPU per message",
        "client's",
        "system calls per 1,000",
        "the machine's pauses",
    ];
    let mut rows = vec![heads.map(str::to_owned)];
    for outcome in outcomes {
        let mut title = outcome.row.title;
        for entry in &outcome.entries {
            let cpu = |of: fn(&Cost) -> Option<f64>| {
                entry.cost(of).map_or_else(dash, |ns| time(ns as u64))
            };
            let spread = entry.figure(0).as_ref().map(Spread::percent);
            rows.push([
                title.to_owned(),
                entry.label.to_owned(),
                value(entry),
                spread.map_or_else(dash, |percent| format!("{percent:.0} %")),
                cpu(|cost| cost.servers_ns),
                cpu(|cost| cost.client_ns),
                entry
                    .system_calls
                    .map_or_else(dash, |calls| format!("{calls:.1}")),
                entry.pauses().map_or_else(dash, |it| it.to_string()),
            ]);
            title = "";
        }
    }
    markdown(&rows)
}

fn dash() -> String {
    "–".to_owned()
}

/// Formats the medians of a system's two main results, such as its p50 and p99 latency.
fn value(entry: &Entry) -> String {
    let (Some(first), Some(second), Some(kind)) = (entry.figure(0), entry.figure(1), entry.kind())
    else {
        return dash();
    };
    format_figures(kind, [first.median, second.median])
}

pub(super) fn format_figures(kind: Kind, [first, second]: [f64; 2]) -> String {
    match kind {
        Kind::Flow => format!("{}/s, {:.0} MB/s", grouped(first as u64), second / 1e6),
        Kind::Times => format!("{} / {}", time(first as u64), time(second as u64)),
        Kind::Usage => format!("{} / {:.0} MB", time(first as u64), second / 1e6),
        Kind::Flushes => format!("{first:.2} flushes, {:.1} MB/s", second / 1e6),
        Kind::Shares => format!("{first:.1} %, busiest {second:.1} %"),
    }
}

pub(super) fn format_ratio(ratio: f64) -> String {
    match ratio {
        ..10.0 => format!("{ratio:.2}"),
        _ => format!("{ratio:.1}"),
    }
}

/// Formats the ratios of Taranis to another system: both p50 and p99 for latency, the message rate
/// for throughput, and the mean for CPU usage.
fn ratio(entry: &Entry, [first, second]: [f64; 2]) -> String {
    let (first, second) = (format_ratio(first), format_ratio(second));
    match entry.kind() {
        Some(Kind::Times | Kind::Usage) => format!("{first} / {second} ×"),
        _ => format!("{first} ×"),
    }
}

/// Formats a Markdown table, with each column padded to its widest cell.
pub(super) fn markdown(rows: &[impl AsRef<[String]>]) -> String {
    let rows: Vec<_> = rows.iter().map(AsRef::as_ref).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let columns = rows.first().map_or(0, |heads| heads.len());
    let widths: Vec<_> = (0..columns).filter_map(width).collect();
    let mut text = String::new();
    for (at, row) in rows.iter().enumerate() {
        for (cell, width) in row.iter().zip(&widths) {
            // Writing to a `String` cannot fail.
            let _ = write!(text, "| {cell:width$} ");
        }
        text.push_str("|\n");
        if at == 0 {
            widths.iter().for_each(|width| {
                let _ = write!(text, "|{}", "-".repeat(width + 2));
            });
            text.push_str("|\n");
        }
    }
    text
}

/// Formats all results as one line of JSON. Times are in nanoseconds.
pub(super) fn json(outcomes: &[Outcome], settings: &[String]) -> String {
    let rows = outcomes.iter().map(|outcome| {
        let entries = outcome.entries.iter().map(|it| (it.label, entry_json(it)));
        (outcome.row.name, json::object(entries))
    });
    let targets = outcomes.iter().flat_map(|it| targets_json(it, settings));
    let failures = outcomes.iter().flat_map(|outcome| {
        outcome.failures.iter().map(|failure| {
            json::object([
                ("row", json::value(outcome.row.name)),
                ("who", json::value(failure.label)),
                ("error", json::value(&failure.why)),
            ])
        })
    });
    let all = json::object([
        ("rows", json::object(rows)),
        ("targets", json::value(targets.collect::<Vec<_>>())),
        ("failures", json::value(failures.collect::<Vec<_>>())),
    ]);
    format!("{all}\n")
}

fn entry_json(entry: &Entry) -> Json {
    let names = match entry.kind() {
        Some(Kind::Times) => ["p50_ns", "p99_ns"],
        Some(Kind::Usage) => ["cpu_ns", "peak_bytes"],
        Some(Kind::Shares) => ["mean_percent", "busiest_percent"],
        Some(Kind::Flushes) => ["flushes_per_message", "bytes_per_s"],
        _ => ["messages_per_s", "bytes_per_s"],
    };
    let figures = names.into_iter().enumerate().map(|(which, name)| {
        let samples = entry.samples.iter();
        let values = samples.map(|(sample, _)| json::fixed(sample.figures[which], 1));
        (name, json::value(values.collect::<Vec<_>>()))
    });
    let costs = [
        ("servers_cpu_ns", entry.cost(|cost| cost.servers_ns)),
        ("client_cpu_ns", entry.cost(|cost| cost.client_ns)),
        ("system_calls_per_1000", entry.system_calls),
        (
            "machine_paused_ns",
            entry.pauses().map(|it| it.total_ns as f64),
        ),
    ];
    let costs = costs.map(|(name, value)| (name, json::fixed(value, 2)));
    // Only some clients report these. The greatest of all rounds counts.
    let most =
        |of: fn(&Sample) -> Option<u64>| entry.samples.iter().filter_map(|it| of(&it.0)).max();
    let extremes = [
        ("longest_ns", most(|it| Some(it.trips.as_ref()?.at(1.0)))),
        ("blocks", most(|it| it.blocks)),
        ("allocations", most(|it| it.allocations)),
        ("offered_per_s", most(|it| it.offered)),
    ];
    let extremes = extremes.into_iter();
    let extremes = extremes.filter_map(|(name, value)| Some((name, json::value(value?))));
    json::object(figures.chain(costs).chain(extremes))
}

fn targets_json(outcome: &Outcome, settings: &[String]) -> Vec<Json> {
    let targets = outcome.row.targets.iter().map(|target| {
        let verdict = target.judge(outcome);
        json::object([
            ("row", json::value(outcome.row.name)),
            ("target", json::value(target.describe(outcome))),
            ("value", json::fixed(verdict.value, 3)),
            ("verdict", json::value(verdict.describe())),
            ("options", json::value(target::options(outcome, settings))),
        ])
    });
    targets.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::{
        outcome::tests::{entry, times},
        rows::{Row, Stage},
    };

    const FLOW: Row = Row::new("flow", "Flow", Stage::Drivers, "");
    const TRIP: Row = Row::new("trip", "Round trip", Stage::Drivers, "");

    fn outcomes() -> Vec<Outcome> {
        let flow = "DONE messages=5000 bytes=160000 elapsed_ns=1000000000 total=6000";
        let half = "DONE messages=2500 bytes=80000 elapsed_ns=1000000000 total=6000";
        vec![
            Outcome {
                row: &FLOW,
                failures: Vec::new(),
                entries: vec![
                    entry(Column::Taranis, "taranis", &[flow]),
                    entry(Column::C, "C driver", &[half]),
                ],
            },
            Outcome {
                row: &TRIP,
                failures: Vec::new(),
                entries: vec![
                    entry(Column::Taranis, "taranis", &[&times(5)]),
                    entry(Column::Machine, "bare sockets", &[&times(4)]),
                ],
            },
        ]
    }

    #[test]
    fn tables_show_the_results_and_costs_of_each_contender() {
        let table = figures(&outcomes());
        let lines: Vec<_> = table.lines().collect();
        assert!(lines[0].starts_with("| work       | taranis"), "{table}");
        assert!(lines[1].starts_with("|------------|--"), "{table}");
        assert!(
            lines[2].contains("| 5,000/s, 0 MB/s   | 2,500/s, 0 MB/s: **2.00 ×** |"),
            "{table}"
        );
        assert!(
            lines[3].contains("4.00 us / 4.00 us: **1.25 / 1.25 ×** |"),
            "{table}"
        );
        let table = costs(&outcomes());
        assert!(table.contains("| C driver "), "{table}");
        assert!(table.contains("| 100 ns "), "{table}");
        assert!(table.contains("| 1.5 "), "{table}");
    }

    #[test]
    fn the_json_output_has_every_measurement() {
        let json = json(&outcomes(), &[]);
        assert!(json.starts_with("{\"rows\":{\"flow\":{\"taranis\":{\"messages_per_s\":[5000.0],\"bytes_per_s\":[160000.0],"));
        assert!(json.contains("\"client_cpu_ns\":null,\"system_calls_per_1000\":1.50,"));
        assert!(json.contains("1.50,\"machine_paused_ns\":null}"));
        assert_eq!(json.matches('{').count(), json.matches('}').count());
    }
}
