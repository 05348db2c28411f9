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

/// An entry, and the index of its log.
pub(super) type Event = (SlowEntry, usize);

/// Describes an entry by itself. `names` are those of its log.
pub(super) fn describe(entry: &SlowEntry, names: &str) -> String {
    let mut names = names.split('\0');
    let (name, who) = (names.next().unwrap_or_default(), entry.who);
    match entry.kind {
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
    }
}

/// Returns whether an event overlaps a span of epoch times.
pub(crate) const fn is_within(entry: &SlowEntry, from_ns: i64, to_ns: i64) -> bool {
    entry.ended_ns >= from_ns && began_ns(entry) <= to_ns
}

const fn began_ns(entry: &SlowEntry) -> i64 {
    entry.ended_ns.saturating_sub(entry.took_ns)
}

/// A cause has a higher rank than its effects.
const fn rank(entry: &SlowEntry) -> u8 {
    match entry.kind {
        SlowKind::Commit => 0,
        SlowKind::Pause if entry.took_ns < STOP_NS => 1,
        SlowKind::Turn | SlowKind::OwnLoop => 2,
        SlowKind::Callback | SlowKind::Queries | SlowKind::Digest | SlowKind::Snapshot => 3,
        SlowKind::Pause => 4,
    }
}

/// Returns the event that has lasted for most of `effect`, and may have caused it. `all` are sorted by their ends.
fn cause_of(effect: &SlowEntry, all: &[Event]) -> Option<Event> {
    // An effect outlasts its cause, although two threads may note the end of one stop in either order.
    let (from_ns, to_ns) = (
        began_ns(effect),
        effect.ended_ns.saturating_add(effect.took_ns / 4),
    );
    let later = all[all.partition_point(|it| it.0.ended_ns < from_ns)..].iter();
    let explains = |(it, _): &&Event| {
        let shared_ns =
            (it.ended_ns.min(effect.ended_ns)).saturating_sub(began_ns(it).max(from_ns));
        rank(it) > rank(effect) && effect.kind != SlowKind::Pause && shared_ns > effect.took_ns / 2
    };
    let causes = later
        .take_while(|it| it.0.ended_ns <= to_ns)
        .filter(explains);
    causes.max_by_key(|it| (rank(&it.0), it.1)).copied()
}

/// Returns the wanted events with their causes, the slowest first, and finds each cause only when it is taken. It
/// leaves out a duty cycle that another event explains.
pub(super) fn explain(
    mut all: Vec<Event>,
    is_wanted: impl Fn(&SlowEntry) -> bool,
) -> impl Iterator<Item = (SlowEntry, Event)> {
    all.sort_unstable_by_key(|it| it.0.ended_ns);
    let mut wanted = Vec::from_iter(0..all.len());
    wanted.retain(|at| is_wanted(&all[*at].0));
    wanted.sort_unstable_by_key(|at| (Reverse(all[*at].0.took_ns), all[*at].1));
    wanted.into_iter().filter_map(move |at| {
        let (event, cause) = (all[at], cause_of(&all[at].0, &all));
        (cause.is_none() || event.0.kind != SlowKind::Turn)
            .then(|| (event.0, cause.unwrap_or(event)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: SlowKind, from_ms: i64, to_ms: i64) -> Event {
        let entry = SlowEntry {
            kind,
            ended_ns: to_ms * 1_000_000,
            took_ns: (to_ms - from_ms) * 1_000_000,
            position: 96,
            stages_ns: [0, 2, 1, 0],
            ..SlowEntry::default()
        };
        (entry, 0)
    }

    fn causes(all: impl IntoIterator<Item = Event>) -> Vec<String> {
        let found = explain(all.into_iter().collect(), |_| true);
        Vec::from_iter(found.map(|(_, cause)| describe(&cause.0, "node\0archive")))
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
            let found = causes(all.into_iter().map(|it| event(it.0, it.1, it.2)));
            assert_eq!(found, expected);
        }
        let found = causes([event(Callback, 0, 5), event(Pause, 0, 4)]);
        assert_eq!(found[0], callback);
    }
}
