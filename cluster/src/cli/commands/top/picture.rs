//! The data for one refresh of the display (`Picture`), computed from two samples of a driver's
//! counters.

use std::{cmp::Reverse, collections::BTreeMap};

use ratatui::{style::Style, text::Line};
use taranis_transport::{
    counters::{SystemCounter, type_id},
    tools::{
        date,
        errors::DistinctError,
        sample::{Life, Reading, Sample},
        streams::Stream,
    },
};

use super::pane::{self, Field, Pane};
use crate::{
    admin::{
        local::Condition,
        output::{bytes, time},
    },
    node::{NodeError, metrics::agents::AgentTimes},
    timings::{
        Finding,
        stages::{STAGES, StageTimes},
    },
};

pub(super) const PANES: usize = 7;
/// The style of a line in the heading that needs attention.
const ALARM: Style = Style::new().red().bold();

/// One reading of a driver's counters, and of the times of its process's agents.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub(super) sample: Sample,
    pub(super) agents: Vec<AgentTimes>,
    pub(super) findings: Vec<Finding>,
    pub(super) stages: Option<StageTimes>,
}

#[derive(Debug)]
pub(super) struct Picture {
    pub(super) heading: Vec<Line<'static>>,
    /// The panes, in the order of their tabs.
    pub(super) panes: [Pane; PANES],
}

impl Picture {
    pub(super) fn new(before: &Observation, now: &Observation, seen: Vec<DistinctError>) -> Self {
        let change = Change {
            before: &before.sample,
            now: &now.sample,
        };
        Self {
            heading: change.heading(),
            panes: [
                change.streams(),
                change.recordings(),
                slow(&now.findings),
                errors(seen),
                change.counters(),
                change.agents([&before.agents, &now.agents]),
                stages(before.stages.as_ref(), now.stages.as_ref()),
            ],
        }
    }

    /// Marks the display as stale, and shows the error that prevented a refresh.
    pub(super) fn mark_stale(&mut self, error: &NodeError) {
        self.heading[0] = pane::line(&format!("STALE    {error}")).style(ALARM);
    }
}

struct Change<'a> {
    before: &'a Sample,
    now: &'a Sample,
}

impl Change<'_> {
    /// Returns the increase per second, or `None` unless both samples are from the same live
    /// driver.
    fn rate(&self, from: Option<i64>, to: i64) -> Option<i64> {
        let Self { before, now } = self;
        if now.life != Life::Alive || (before.pid, before.start_ms) != (now.pid, now.start_ms) {
            return None;
        }
        let grown = i128::from(to) - i128::from(from?);
        let rate =
            (grown * 1_000_000_000).checked_div((now.at.mono_ns - before.at.mono_ns).into())?;
        rate.try_into().ok()
    }

    fn rate_of(&self, counter: &Reading) -> Option<i64> {
        let all = &self.before.counters;
        let before = &all[all.binary_search_by_key(&counter.id, |it| it.id).ok()?];
        let is_same =
            (before.type_id, before.registration_id) == (counter.type_id, counter.registration_id);
        self.rate(is_same.then_some(before.value), counter.value)
    }

    fn heading(&self) -> Vec<Line<'static>> {
        let now = self.now;
        let line = |part: &str, is_well: bool, text: &str| {
            let style = if is_well { Style::new() } else { ALARM };
            pane::line(&format!("{part:<8} {text}")).style(style)
        };
        let count = |counter| Field::count(now.system(counter).map(|it| it.value)).text;
        let rate = |counter| flow(now.system(counter).and_then(|it| self.rate_of(it))).text;
        let driver = format!(
            "{}, pid {}, clients {}, errors {}, started {:.19} UTC",
            now.life,
            now.pid,
            now.of_type(type_id::CLIENT_HEARTBEAT).count(),
            count(SystemCounter::Errors),
            date::text(now.start_ms)
        );
        let network = format!(
            "out {}, in {}, NAKs sent {}, retransmits {}",
            rate(SystemCounter::BytesSent),
            rate(SystemCounter::BytesReceived),
            count(SystemCounter::NakMessagesSent),
            count(SystemCounter::RetransmitsSent)
        );
        let mut lines = vec![line("driver", now.life == Life::Alive, &driver)];
        lines.extend(
            Condition::all_of(now)
                .iter()
                .map(|it| line(it.part, it.is_healthy, &it.state)),
        );
        lines.push(line("network", true, &network));
        lines
    }

    fn streams(&self) -> Pane {
        let before = Stream::all_of(self.before).into_iter();
        let before: BTreeMap<_, _> = before.map(|it| (it.registration_id, it.position)).collect();
        let row = |it: Stream| {
            vec![
                Field::id(it.stream_id),
                Field::text(it.direction),
                flow(self.rate(before.get(&it.registration_id).copied(), it.position)),
                Field::number(Some(it.backlog()), size),
                it.slowest()
                    .map_or_else(|| Field::text("-"), |slowest| Field::text(&slowest.party)),
                Field::number(it.room(), size),
                Field::count(it.position),
                Field::count(it.naks),
                Field::id(it.session_id),
                Field::text(it.channel),
            ]
        };
        Pane {
            name: "streams",
            // The least important columns are last, because a narrow window cuts them off.
            heads: &[
                "STREAM", "DIR", "RATE", "BACKLOG", "HELD BY", "ROOM", "POSITION", "NAKS",
                "SESSION", "CHANNEL",
            ],
            rows: Stream::all_of(self.now).into_iter().map(row).collect(),
        }
    }

    fn recordings(&self) -> Pane {
        // A recording's stream id and channel are available only from its counter's label (spec
        // 06 §11).
        let row = |it: &Reading| {
            let mut words = it.label.splitn(5, ' ').skip(1);
            let mut id = || Some(Field::id(words.next()?.parse::<i64>().ok()?));
            let (recording, session, stream) = (id()?, id()?, id()?);
            Some(vec![
                recording,
                stream,
                flow(self.rate_of(it)),
                Field::count(it.value),
                session,
                Field::text(words.next()?),
            ])
        };
        Pane {
            name: "recordings",
            heads: &[
                "RECORDING",
                "STREAM",
                "RATE",
                "POSITION",
                "SESSION",
                "CHANNEL",
            ],
            rows: self
                .now
                .of_type(type_id::RECORDING_POSITION)
                .filter_map(row)
                .collect(),
        }
    }

    fn agents(&self, [before, now]: [&[AgentTimes]; 2]) -> Pane {
        let row = |(at, it): (usize, &AgentTimes)| {
            let busy = self.rate(before.get(at).map(|it| it.busy_ns), it.busy_ns);
            vec![
                Field::number(busy, |ns| format!("{:.1}%", ns as f64 / 1e7)),
                duration(it.busy_ns),
                duration(it.longest_ns),
                Field::count(it.long_count),
                Field::text(&it.role),
                Field::text(&it.thread),
            ]
        };
        Pane {
            name: "agents",
            heads: &["BUSY", "TOTAL", "LONGEST", "OVER 10MS", "ROLE", "THREAD"],
            rows: now.iter().enumerate().map(row).collect(),
        }
    }

    fn counters(&self) -> Pane {
        let row = |it: &Reading| {
            vec![
                Field::id(it.id),
                Field::count(it.value),
                Field::count(self.rate_of(it)),
                Field::text(&it.label),
            ]
        };
        Pane {
            name: "counters",
            heads: &["ID", "VALUE", "A SECOND", "LABEL"],
            rows: self.now.counters.iter().map(row).collect(),
        }
    }
}

fn duration(ns: i64) -> Field {
    Field::number(Some(ns), |ns| time(ns.unsigned_abs()))
}

fn slow(findings: &[Finding]) -> Pane {
    let row = |Finding { entry, cause }: &Finding| {
        vec![
            duration(entry.took_ns),
            Field::number(Some(entry.ended_ns / 1_000_000), |ms| {
                format!("{:.23}", date::text(ms))
            }),
            Field::text(cause),
        ]
    };
    Pane {
        name: "slow",
        heads: &["TOOK", "ENDED (UTC)", "CAUSE"],
        rows: findings.iter().take(20).map(row).collect(),
    }
}

/// Builds a row for each stage in the last interval, and then one since the member's start.
fn stages(before: Option<&StageTimes>, now: Option<&StageTimes>) -> Pane {
    let mut rows = Vec::new();
    for (period, before) in [("interval", before), ("total", None)] {
        let Some(now) = now else { break };
        let mut times = StageTimes::default();
        times.add_between(before, now);
        for (name, it) in STAGES.into_iter().zip(&times.0) {
            let quantiles = [0.5, 0.99, 0.999, 1.0].map(|quantile| it.value_at_quantile(quantile));
            let figure = |ns: u64| {
                Field::number((!it.is_empty()).then_some(ns.cast_signed()), |ns| {
                    time(ns.unsigned_abs())
                })
            };
            let first = [
                Field::text(name),
                Field::text(period),
                Field::count(it.len().cast_signed()),
                figure(it.mean() as u64),
            ];
            rows.push(first.into_iter().chain(quantiles.map(figure)).collect());
        }
    }
    Pane {
        name: "stages",
        heads: &[
            "STAGE", "PERIOD", "SAMPLES", "MEAN", "P50", "P99", "P99.9", "MAX",
        ],
        rows,
    }
}

fn errors(mut seen: Vec<DistinctError>) -> Pane {
    seen.sort_by_key(|it| Reverse(it.last_ms));
    let row = |it: DistinctError| {
        vec![
            Field::number(Some(it.last_ms), |ms| format!("{:.19}", date::text(ms))),
            Field::count(i64::from(it.count)),
            Field::text(it.text.split_whitespace().collect::<Vec<_>>().join(" ")),
        ]
    };
    Pane {
        name: "errors",
        heads: &["LAST (UTC)", "COUNT", "ERROR"],
        rows: seen.into_iter().map(row).collect(),
    }
}

fn size(count: i64) -> String {
    bytes(count.try_into().unwrap_or(0)).replace("bytes", "B")
}

/// Formats a byte rate at a fixed width, so that the columns do not move when rates change.
fn flow(rate: Option<i64>) -> Field {
    let mut field = Field::number(rate, |rate| size(rate) + "/s");
    field.text = format!("{:>9}", field.text);
    field
}
