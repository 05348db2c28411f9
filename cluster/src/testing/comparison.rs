//! Compares what the instances of a service did at each log position, and explains a difference.

use std::collections::BTreeMap;

use super::{failure::FailureKind, queries::Answer, recorder::SNAPSHOT_PIECES};
use crate::{
    replay::text::{bytes_of, describe, quoted},
    service::Output,
};

/// One run of the service on one member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Instance {
    pub(super) member: usize,
    /// The number of its build. The test begins with build 0.
    pub(super) build: usize,
    /// The log position of the snapshot from which it started, if any.
    pub(super) restored_at: Option<i64>,
}

/// What one instance did at one log position.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) instance: Instance,
    pub(super) is_leader: bool,
    pub(super) position: i64,
    /// Tells apart the records of one log position. Only those with the same subject are compared.
    pub(super) subject: &'static str,
    pub(super) event: String,
    pub(super) outputs: Vec<Output>,
    pub(super) state: Option<String>,
    pub(super) digest: Option<u64>,
    pub(super) digest_version: u16,
    pub(super) answers: Vec<Answer>,
}

/// The first record of each build as a leader and as a follower, at each log position.
pub(super) struct Comparison {
    first: BTreeMap<(i64, &'static str), Vec<Record>>,
    compares_pieces: bool,
}

/// What differs between two records, with each side's value.
struct Difference {
    what: String,
    values: [String; 2],
}

impl Comparison {
    pub(super) const fn new(compares_pieces: bool) -> Self {
        Self {
            first: BTreeMap::new(),
            compares_pieces,
        }
    }

    /// Compares a record with the earlier ones at its position.
    ///
    /// # Errors
    /// Returns the kind and the explanation of a difference.
    pub(super) fn check(&mut self, mut record: Record) -> Result<(), (FailureKind, String)> {
        if record.subject == SNAPSHOT_PIECES {
            if !self.compares_pieces {
                return Ok(());
            }
            // The order of the pieces need not matter to the service that loads them.
            record.outputs.sort();
        }
        let key = (record.position, record.subject);
        let earlier = self.first.entry(key).or_default();
        for first in earlier.iter() {
            if let Some(difference) = Difference::between(first, &record) {
                return Err(difference.explain([first, &record]));
            }
        }
        let kind = |it: &Record| (it.is_leader, it.instance.build, it.answers.len());
        if earlier.iter().all(|it| kind(it) != kind(&record)) {
            earlier.push(record);
        }
        Ok(())
    }
}

impl Difference {
    fn between(one: &Record, other: &Record) -> Option<Self> {
        // Another build may store the same state in another way.
        let is_same_build = one.instance.build == other.instance.build;
        if one.subject == SNAPSHOT_PIECES && !is_same_build {
            return None;
        }
        if let (Some(a), Some(b)) = (&one.state, &other.state)
            && a != b
        {
            let from = common_length(a.as_bytes(), b.as_bytes());
            return Some(Self {
                what: "state".to_owned(),
                values: [a, b].map(|state| quoted(state.as_bytes(), from)),
            });
        }
        let has_both = one.digest.is_some() && other.digest.is_some();
        let has_same_digest =
            has_both && (is_same_build || one.digest_version == other.digest_version);
        let visible = Self::of_outputs(one, other).or_else(|| Self::of_answers(one, other));
        visible.or_else(|| {
            let show = |digest: Option<u64>| digest.map(|it| format!("{it:#018x}"));
            (has_same_digest && one.digest != other.digest).then(|| Self {
                what: "digest".to_owned(),
                values: [one, other].map(|it| show(it.digest).unwrap_or_else(|| "none".to_owned())),
            })
        })
    }

    fn of_answers(one: &Record, other: &Record) -> Option<Self> {
        // A new build may answer queries that the old one does not know.
        if one.instance.build != other.instance.build {
            return None;
        }
        one.answers.iter().find_map(|(question, a)| {
            let (_, b) = other
                .answers
                .iter()
                .find(|it| it.0 == *question && it.1 != *a)?;
            Some(Self {
                what: format!("answer to the query {}", quoted(&question.bytes, 0)),
                values: [a, b].map(|answer| quoted(answer, common_length(a, b))),
            })
        })
    }

    fn of_outputs(one: &Record, other: &Record) -> Option<Self> {
        // A service may choose to respond only while its member leads.
        let is_response = |output: &Output| matches!(output, Output::Response { .. });
        let is_silent = |it: &Record| !it.is_leader && !it.outputs.iter().any(is_response);
        let skips = one.is_leader != other.is_leader && (is_silent(one) || is_silent(other));
        let [a, b] = [one, other].map(|record| {
            let kept = record.outputs.iter();
            let kept = kept.filter(|output| !(skips && is_response(output)));
            kept.collect::<Vec<_>>()
        });
        let at = common_length(&a, &b);
        let pair = [a.get(at).copied(), b.get(at).copied()];
        let from = match pair {
            [None, None] => return None,
            [Some(a), Some(b)] => common_length(bytes_of(a), bytes_of(b)),
            _ => 0,
        };
        let absent = if at == 0 { "nothing" } else { "nothing more" };
        let is_snapshot = one.subject == SNAPSHOT_PIECES;
        Some(Self {
            what: if is_snapshot { "snapshot" } else { "output" }.to_owned(),
            values: pair.map(|it| {
                it.map_or_else(|| absent.to_owned(), |it| describe(it, from, is_snapshot))
            }),
        })
    }

    fn explain(self, records: [&Record; 2]) -> (FailureKind, String) {
        let [one, other] = records;
        let (kind, title, advice) = if one.instance.build != other.instance.build {
            (
                FailureKind::Upgrade,
                "a new build treats the log differently",
                "Keep the old logic until Cluster::version says otherwise. If only digest has changed, \
                 raise digest_version.",
            )
        } else if one.instance.restored_at == other.instance.restored_at {
            (
                FailureKind::NonDeterminism,
                "the service is not deterministic",
                "Look for iteration over a HashMap, a clock, a random number, or use of the role.",
            )
        } else {
            (
                FailureKind::Snapshot,
                "a snapshot does not restore the same state",
                "Look for a field that the snapshot does not save, or that on_load_snapshot does \
                 not restore.",
            )
        };
        let (what, event, position) = (self.what, &other.event, other.position);
        let mut lines = vec![
            format!("{title}: its {what} differs"),
            format!("  after {event}, at log position {position}"),
        ];
        for (record, value) in records.into_iter().zip(self.values) {
            let history = match record.instance.restored_at {
                Some(position) => format!("restored from the snapshot at {position}"),
                None => "which has applied the whole log".to_owned(),
            };
            let member = record.instance.member;
            let build = match record.instance.build {
                0 => String::new(),
                build => format!(" with new build {build}"),
            };
            lines.push(format!(
                "  member {member}{build}, {history}:\n      {value}"
            ));
        }
        lines.push(advice.to_owned());
        if one.subject == SNAPSHOT_PIECES {
            let hint = "If equal states may give different bytes, call ignore_snapshot_bytes.";
            lines.push(hint.to_owned());
        }
        (kind, lines.join("\n"))
    }
}

fn common_length<T: PartialEq>(a: &[T], b: &[T]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
