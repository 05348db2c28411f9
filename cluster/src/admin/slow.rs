//! A member's slowest recent events and its stages, as it reports them.

use taranis_runtime::sbe::{Group, Message as _};

use super::messages::{Bucket, SlowEvent, TimingQuery, TimingReport};
use crate::timings::{Finding, Timings, is_within};

/// The most events and buckets in a report, which then fits one message.
const EVENTS_MAX: usize = 10;
pub(crate) const BUCKETS_MAX: usize = 700;

/// Returns the encoded answer to a query.
pub(crate) fn report(timings: &Timings, query: &TimingQuery) -> Vec<u8> {
    let (mut findings, mut buckets) = (Vec::new(), Vec::new());
    match (query.first_bucket, timings.stages()) {
        (None, _) => {
            let wanted = timings.slowest(|it| is_within(it, query.from_ns, query.to_ns));
            findings.extend(wanted.take(EVENTS_MAX));
        }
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
    let events = Vec::from_iter(findings.iter().map(event_of));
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
