//! Keeps the ids of sessions out of monitoring data, because an id may suffice to take over its
//! session.

use std::ops::Range;

use taranis_transport::{counters::type_id, tools::sample::Sample};

/// The ids of the sessions of a cluster that authenticates its clients.
pub(crate) const SECRET_SESSION_IDS: Range<i64> = 1 << 61..1 << 62;
/// The text before a replication's id, in the label of its session at the source archive.
const REPLICATION: &str = "replicationSessionId=";

/// Sets to 0 the counters whose value is a secret session id of a cluster or an archive, and
/// removes the ids of replications from labels.
pub(crate) fn hide_session_ids(sample: &mut Sample) {
    for counter in &mut sample.counters {
        let is_secret = match counter.type_id {
            type_id::CLUSTER_SESSION => SECRET_SESSION_IDS.contains(&counter.value),
            type_id::ARCHIVE_CONTROL_SESSION => true,
            _ => false,
        };
        if is_secret {
            counter.value = 0;
        }
        if let Some((before, id)) = counter.label.split_once(REPLICATION) {
            let after = id.trim_start_matches(|it: char| it.is_ascii_digit());
            counter.label = format!("{before}{REPLICATION}0{after}");
        }
    }
}
