//! Formats the comparison as JSON, and as Markdown tables that are also readable in a terminal.

use std::fmt::Write as _;

use taranis_cluster::command_line::{grouped, time};

use super::{
    outcome::{Column, Cost, Entry, Outcome, Spread},
    sample::Kind,
};

const PEERS: [(Column, &str); 3] = [
    (Column::C, "C"),
    (Column::Java, "Java"),
    (Column::Machine, "bare machine"),
];

/// Formats the results table, with each system's figures and the ratio of Taranis to them.
pub(super) fn figures(outcomes: &[Outcome]) -> String {
    let mut rows = vec![["work", "taranis", "C", "Java", "bare machine"].map(str::to_owned)];
    for outcome in outcomes {
        let ours = outcome.best(Column::Taranis);
        let mut row = [
            outcome.title.to_owned(),
            ours.map_or_else(dash, value),
            dash(),
            dash(),
            dash(),
        ];
        for (cell, (column, _)) in row[2..].iter_mut().zip(PEERS) {
            if let (Some(entry), Some(ratios)) = (outcome.best(column), outcome.ratios(column)) {
                *cell = format!("{}: **{}**", value(entry), ratio(entry, ratios));
            }
        }
        rows.push(row);
    }
    markdown(&rows)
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
    ];
    let mut rows = vec![heads.map(str::to_owned)];
    for outcome in outcomes {
        let mut title = outcome.title;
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
    match kind {
        Kind::Flow => format!(
            "{}/s, {:.0} MB/s",
            grouped(first.median as u64),
            second.median / 1e6
        ),
        Kind::Times => format!(
            "{} / {}",
            time(first.median as u64),
            time(second.median as u64)
        ),
        Kind::Shares => format!("{:.1} %, busiest {:.1} %", first.median, second.median),
    }
}

/// Formats the ratios of Taranis to another system: both p50 and p99 for latency, the message rate
/// for throughput, and the mean for CPU usage.
fn ratio(entry: &Entry, [first, second]: [f64; 2]) -> String {
    let shown = |ratio: f64| match ratio {
        ..10.0 => format!("{ratio:.2}"),
        _ => format!("{ratio:.1}"),
    };
    match entry.kind() {
        Some(Kind::Times) => format!("{} / {} ×", shown(first), shown(second)),
        _ => format!("{} ×", shown(first)),
    }
}

/// Formats a Markdown table, with each column padded to its widest cell.
pub(super) fn markdown<const N: usize>(rows: &[[String; N]]) -> String {
    let widths: [usize; N] = std::array::from_fn(|column| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.max().unwrap_or(0)
    });
    let mut text = String::new();
    for (at, row) in rows.iter().enumerate() {
        for (cell, width) in row.iter().zip(widths) {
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
pub(super) fn json(outcomes: &[Outcome]) -> String {
    let rows: Vec<_> = outcomes.iter().map(row_json).collect();
    format!("{{\"rows\":{{{}}}}}\n", rows.join(","))
}

fn row_json(outcome: &Outcome) -> String {
    let entries: Vec<_> = outcome.entries.iter().map(entry_json).collect();
    format!("\"{}\":{{{}}}", outcome.name, entries.join(","))
}

fn entry_json(entry: &Entry) -> String {
    let names = match entry.kind() {
        Some(Kind::Times) => ["p50_ns", "p99_ns"],
        Some(Kind::Shares) => ["mean_percent", "busiest_percent"],
        _ => ["messages_per_s", "bytes_per_s"],
    };
    let figures = names.iter().enumerate().map(|(which, name)| {
        let values: Vec<_> = entry
            .samples
            .iter()
            .map(|(sample, _)| format!("{:.1}", sample.figures[which]))
            .collect();
        format!("\"{name}\":[{}]", values.join(","))
    });
    let number =
        |value: Option<f64>| value.map_or_else(|| "null".to_owned(), |value| format!("{value:.2}"));
    let costs = [
        ("servers_cpu_ns", entry.cost(|cost| cost.servers_ns)),
        ("client_cpu_ns", entry.cost(|cost| cost.client_ns)),
        ("system_calls_per_1000", entry.system_calls),
    ];
    let costs = costs.map(|(name, value)| format!("\"{name}\":{}", number(value)));
    let all: Vec<_> = figures.chain(costs).collect();
    format!("\"{}\":{{{}}}", entry.label, all.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::outcome::tests::{entry, times};

    fn outcomes() -> Vec<Outcome> {
        let flow = "DONE messages=5000 bytes=160000 elapsed_ns=1000000000 total=6000";
        let half = "DONE messages=2500 bytes=80000 elapsed_ns=1000000000 total=6000";
        vec![
            Outcome {
                name: "flow",
                title: "Flow",
                entries: vec![
                    entry(Column::Taranis, "taranis", &[flow]),
                    entry(Column::C, "C driver", &[half]),
                ],
            },
            Outcome {
                name: "trip",
                title: "Round trip",
                entries: vec![
                    entry(Column::Taranis, "taranis", &[&times(5)]),
                    entry(Column::Machine, "bare sockets", &[&times(4)]),
                ],
            },
        ]
    }

    #[test]
    fn tables_say_who_reached_what_and_at_which_cost() {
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
    fn machines_get_every_measurement() {
        let json = json(&outcomes());
        assert!(json.starts_with("{\"rows\":{\"flow\":{\"taranis\":{\"messages_per_s\":[5000.0],\"bytes_per_s\":[160000.0],"));
        assert!(json.contains("\"client_cpu_ns\":null,\"system_calls_per_1000\":1.50}"));
        assert_eq!(json.matches('{').count(), json.matches('}').count());
    }
}
