//! Names the cause of each slow event. An event that another one covers has that one's cause.

use std::cmp::Reverse;

use taranis_runtime::invoker::{SlowEntry, SlowKind};

/// From this length on, one thread's pause shows that the whole process has not run. A shorter one may be the effect of
/// another thread's work.
const STOP_NS: i64 = 100_000_000;

/// A slow event and its cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) entry: SlowEntry,
    pub(crate) cause: String,
}

impl Finding {
    /// Describes an entry by itself. `names` are those of its log.
    pub(super) fn of(entry: SlowEntry, names: &str) -> Self {
        let mut names = names.split('\0');
        let (name, who) = (names.next().unwrap_or_default(), entry.who);
        let cause = match entry.kind {
            SlowKind::Turn => {
                let agent = names.nth(who.unsigned_abs() as usize).unwrap_or_default();
                format!("a duty cycle of agent {agent} on thread {name}")
            }
            SlowKind::Pause => format!("thread {name} did not run"),
            SlowKind::OwnLoop => "the application's part of its own loop".to_owned(),
            SlowKind::Callback if who > 1 => format!(
                "the callbacks of {name} for {who} requests up to log position {}",
                entry.position
            ),
            SlowKind::Callback => {
                format!("the callback of {name} at log position {}", entry.position)
            }
            SlowKind::Queries => format!("queries of {name}"),
            SlowKind::Digest => format!("a clone or a digest of the state of {name}"),
            SlowKind::Snapshot => format!("a snapshot of {name}"),
            SlowKind::Commit => match (0..4).max_by_key(|at| entry.stages_ns[*at]) {
                Some(0) => "the wait in the ingress".to_owned(),
                Some(1) => "the member's own disk".to_owned(),
                Some(2) if who >= 0 => format!("follower {who}, or the network to it"),
                Some(2) => "the wait for a quorum".to_owned(),
                _ => "a service that is behind".to_owned(),
            },
        };
        Self { entry, cause }
    }

    /// Returns whether the event overlaps a span of epoch times.
    pub(crate) const fn is_within(&self, from_ns: i64, to_ns: i64) -> bool {
        self.entry.ended_ns >= from_ns && self.began_ns() <= to_ns
    }

    const fn began_ns(&self) -> i64 {
        self.entry.ended_ns.saturating_sub(self.entry.took_ns)
    }

    /// A cause has a higher rank than its effects.
    const fn rank(&self) -> u8 {
        match self.entry.kind {
            SlowKind::Commit => 0,
            SlowKind::Pause if self.entry.took_ns < STOP_NS => 1,
            SlowKind::Turn | SlowKind::OwnLoop => 2,
            SlowKind::Callback | SlowKind::Queries | SlowKind::Digest | SlowKind::Snapshot => 3,
            SlowKind::Pause => 4,
        }
    }

    /// Returns whether this has lasted for most of another event, and may have caused it.
    fn explains(&self, other: &Self) -> bool {
        let shared_ns = (self.entry.ended_ns.min(other.entry.ended_ns))
            .saturating_sub(self.began_ns().max(other.began_ns()));
        // An effect outlasts its cause, although two threads may note the end of one stop in either order.
        let has_ended =
            self.entry.ended_ns <= other.entry.ended_ns.saturating_add(other.entry.took_ns / 4);
        has_ended
            && self.rank() > other.rank()
            && other.entry.kind != SlowKind::Pause
            && shared_ns > other.entry.took_ns / 2
    }
}

/// Returns the events with their causes, the slowest first. It leaves out a duty cycle that another event explains.
pub(super) fn explain(all: &[Finding]) -> Vec<Finding> {
    let explained = |it: &Finding| {
        let cause = all
            .iter()
            .filter(|cause| cause.explains(it))
            .max_by_key(|it| it.rank());
        (cause.is_none() || it.entry.kind != SlowKind::Turn).then(|| Finding {
            entry: it.entry,
            cause: cause.unwrap_or(it).cause.clone(),
        })
    };
    let mut findings = Vec::from_iter(all.iter().filter_map(explained));
    findings.sort_by_key(|it| Reverse(it.entry.took_ns));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: SlowKind, from_ms: i64, to_ms: i64) -> Finding {
        let entry = SlowEntry {
            kind,
            ended_ns: to_ms * 1_000_000,
            took_ns: (to_ms - from_ms) * 1_000_000,
            position: 96,
            stages_ns: [0, 2, 1, 0],
            ..SlowEntry::default()
        };
        Finding::of(entry, "node\0archive")
    }

    #[test]
    fn a_commit_has_the_cause_that_covers_most_of_it_or_else_its_longest_stage() {
        use SlowKind::{Callback, Commit, Pause, Turn};
        let callback = "the callback of node at log position 96";
        for (others, expected) in [
            (&[][..], &["the member's own disk"][..]),
            (&[(Callback, 0, 900)], &[callback, "the member's own disk"]),
            (&[(Callback, 0, 240)], &["the member's own disk", callback]),
            (&[(Turn, 0, 490), (Callback, 0, 480)], &[callback; 2]),
            (
                &[(Turn, 0, 490)],
                &["a duty cycle of agent archive on thread node"; 2],
            ),
            (
                &[(Callback, 0, 490), (Pause, 0, 480)],
                &["thread node did not run"; 3],
            ),
        ] {
            let all = [&[(Commit, 0, 500)], others].concat();
            let found = explain(&Vec::from_iter(
                all.into_iter().map(|it| event(it.0, it.1, it.2)),
            ));
            assert_eq!(Vec::from_iter(found.iter().map(|it| &*it.cause)), expected);
        }
        let found = explain(&[event(Callback, 0, 5), event(Pause, 0, 4)]);
        assert_eq!(found[0].cause, callback);
    }
}
