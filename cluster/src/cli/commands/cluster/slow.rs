//! The `taranis cluster` subcommand that says why a member was slow.

use std::process::ExitCode;

use clap::{ArgGroup, Args};
use taranis_runtime::{clock::Now, sbe::Decode as _};
use taranis_transport::tools::date;

use super::{
    NodeFlags,
    log::{Time, time_at},
    remote::RemoteFlags,
};
use crate::{
    admin::{
        MS,
        messages::{TimingQuery, TimingReport},
        output::{Cell, Table, time},
        slow,
    },
    cli::{
        client::refused,
        commands::{CLI, show},
        remote::timings::slow_events,
    },
    node::{NodeError, metrics::agents::AgentTable},
};

/// How far from the given time an event may be.
const NEAR_MS: i64 = 2_000;
const DAY_MS: i64 = 86_400_000;

/// The flags of `taranis cluster slow`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["dir", "endpoints"])))]
#[command(after_help = "Example: taranis cluster slow --endpoints 10.0.0.1:9002 --at 09:30:02")]
pub(super) struct Slow {
    /// Show only events within 2 s of this time: `[YYYY-MM-DD ]HH:MM:SS` in UTC, or an age such as `30s`.
    #[arg(long, value_name = "TIME", value_parser = |it: &str| epoch_ms(it.trim(), Now::read().epoch_ms()))]
    at: Option<i64>,
    #[command(flatten)]
    node: NodeFlags,
    /// Print the output as JSON, with durations in nanoseconds.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    remote: RemoteFlags,
}

/// A time without a date is the latest such time.
fn epoch_ms(text: &str, now_ms: i64) -> Result<i64, &'static str> {
    let today = format!("{:.10} {text}", date::text(now_ms));
    match (time_at(text, now_ms), time_at(&today, now_ms)) {
        (Ok(Time::EpochMs(ms)), _) => Ok(ms),
        (_, Ok(Time::EpochMs(ms))) if ms > now_ms => Ok(ms - DAY_MS),
        (_, Ok(Time::EpochMs(ms))) => Ok(ms),
        _ => Err("expected [YYYY-MM-DD ]HH:MM:SS in UTC, or an age such as 30s or 5min"),
    }
}

impl Slow {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let bound = |offset_ms: i64| self.at.map(|it| (it + offset_ms).saturating_mul(MS));
        let query = TimingQuery {
            token: 0,
            id: 0,
            from_ns: bound(-NEAR_MS).unwrap_or(0),
            to_ns: bound(NEAR_MS).unwrap_or(i64::MAX),
            first_bucket: None,
        };
        let mut answers = Vec::new();
        if self.remote.is_used(&self.node)? {
            let mut remote = self.remote.connect(self.node.cluster_id)?;
            for (id, answer) in slow_events(&mut remote, query, self.node.timeout())? {
                match answer {
                    Some(answer) => answers.push((Some(id), answer)),
                    None => CLI.note(&format!("member {id} does not answer; it is down, or runs Java or an earlier release")),
                }
            }
        } else {
            let dir = self.node.dir()?;
            let no_node = || {
                refused(format!(
                    "no Taranis node has the driver directory {}; expected --endpoints, or the --aeron-dir of a member",
                    dir.display()
                ))
            };
            let timings = AgentTable::open(&dir).ok_or_else(no_node)?.timings;
            let owner = timings
                .stages()
                .and_then(|it| i32::try_from(it.owner()?[1]).ok());
            answers.push((owner, slow::report(&timings, &query)));
        }
        let reports = answers
            .iter()
            .filter_map(|(id, it)| Some((*id, TimingReport::decode(it).ok()?)));
        show(&table(&Vec::from_iter(reports), self.json), self.json)?;
        Ok(ExitCode::from(u8::from(answers.is_empty())))
    }
}

/// Returns the events in the members' reports, the slowest first. With `is_exact`, durations are in nanoseconds.
fn table(reports: &[(Option<i32>, TimingReport<'_>)], is_exact: bool) -> Table {
    let events = reports
        .iter()
        .flat_map(|(id, it)| it.events.iter().map(|it| (*id, it)));
    let mut events = Vec::from_iter(events);
    events.sort_by_key(|it| std::cmp::Reverse(it.1.took_ns));
    let known = |value: i64| Some(value).filter(|it| *it != 0);
    let duration = |ns| match known(ns) {
        Some(ns) if !is_exact => time(ns.unsigned_abs()).into(),
        ns => Cell::from(ns),
    };
    Table::of(&events)
        .column("began", |(_, it)| {
            date::text(it.ended_ns.saturating_sub(it.took_ns) / MS)
        })
        .column("took", |(_, it)| duration(it.took_ns))
        .column("member", |(id, _)| *id)
        .column("position", |(_, it)| known(it.position))
        .column("session", |(_, it)| known(it.session))
        .column("ingress", |(_, it)| duration(it.ingress_ns))
        .column("record", |(_, it)| duration(it.record_ns))
        .column("quorum", |(_, it)| duration(it.quorum_ns))
        .column("apply", |(_, it)| duration(it.apply_ns))
        .column("cause", |(_, it)| it.cause)
        .build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_without_a_date_is_the_latest_one() {
        let now_ms = 10 * DAY_MS + 60_000;
        for (text, expected) in [
            ("00:00:02", Some(10 * DAY_MS + 2_000)),
            ("00:02", Some(9 * DAY_MS + 120_000)),
            ("1970-01-02 00:00:01", Some(DAY_MS + 1_000)),
            ("30s", Some(now_ms - 30_000)),
            ("93002", None),
            ("25:00:00", None),
        ] {
            assert_eq!(epoch_ms(text, now_ms).ok(), expected, "{text}");
        }
    }
}
