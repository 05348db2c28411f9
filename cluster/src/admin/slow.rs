//! A member's slowest recent events, as it reports them and as a table.

use taranis_runtime::sbe::{Group, Message as _};
use taranis_transport::tools::date;

use super::{
    MS,
    messages::{Bucket, SlowEvent, TimingQuery, TimingReport},
    output::{Cell, Table, time},
};
use crate::timings::{Finding, Timings};

/// The most events and buckets in a report, which then fits one message.
const EVENTS_MAX: usize = 10;
pub(crate) const BUCKETS_MAX: usize = 700;

/// Returns the encoded answer to a query.
pub(crate) fn report(timings: &Timings, query: &TimingQuery) -> Vec<u8> {
    let (mut findings, mut buckets) = (Vec::new(), Vec::new());
    match (query.first_bucket, timings.stages()) {
        (None, _) => findings = timings.findings(),
        (Some(first), Some(counts)) => {
            let wanted = counts
                .buckets()
                .filter(|it| i32::from(it.0) >= first)
                .take(BUCKETS_MAX);
            buckets.extend(wanted.map(|(number, count)| Bucket {
                count: count.cast_signed(),
                number,
            }));
        }
        (Some(_), None) => {}
    }
    let wanted = findings
        .iter()
        .filter(|it| it.is_within(query.from_ns, query.to_ns));
    let events = Vec::from_iter(wanted.take(EVENTS_MAX).map(event_of));
    let report = TimingReport {
        token: query.token,
        id: query.id,
        events: Group::from(&events[..]),
        buckets: Group::from(&buckets[..]),
    };
    report.to_vec()
}

fn event_of(Finding { entry, cause }: &Finding) -> SlowEvent<'_> {
    let [ingress_ns, record_ns, quorum_ns, apply_ns] = entry.stages_ns;
    SlowEvent {
        ended_ns: entry.ended_ns,
        took_ns: entry.took_ns,
        position: entry.position,
        session: entry.session,
        ingress_ns,
        record_ns,
        quorum_ns,
        apply_ns,
        cause,
    }
}

/// Returns the events in the members' reports, the slowest first. With `is_exact`, durations are in nanoseconds.
pub(crate) fn table(reports: &[(Option<i32>, TimingReport<'_>)], is_exact: bool) -> Table {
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
