//! Decides when the start of an installed node has succeeded.
//!
//! A loop over the machines goes on to the next member after each success. So a replacement succeeds only
//! once the member serves again, which shows that the new build has read all data.

const SECOND_NS: i64 = 1_000_000_000;
/// How long a node may take to appear, which includes the recovery of its archive.
const ABSENT_NS: i64 = 120 * SECOND_NS;
/// How long a member that must serve may go without a leader, or be stalled.
const ELECTION_NS: i64 = 60 * SECOND_NS;
/// How long any other member is watched in that state. The others may not be installed yet.
const FIRST_ELECTION_NS: i64 = 3 * SECOND_NS;
/// How long a member may load or replay without a change of its counters. A load changes none.
const STANDSTILL_NS: i64 = 3_600 * SECOND_NS;

/// What a node's counters show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sighting {
    /// A backup has none.
    pub(super) phase: Option<&'static str>,
    pub(super) state: String,
    /// Whether it is a member without a log of which it is sure, as on a new disk.
    pub(super) is_impaired: bool,
}

impl Sighting {
    pub(super) fn serves(&self) -> bool {
        self.phase.is_none_or(|it| it == "serving")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Serves,
    /// The member runs, and cannot serve without members that may not be installed yet.
    Waits,
    Fails,
}

/// Watches one start.
#[derive(Debug)]
pub(super) struct StartWatch {
    is_replacement: bool,
    has_served: bool,
    /// The kind of wait, or the member's state while it loads or replays, and since when that has lasted.
    waiting: Option<(String, i64)>,
}

impl StartWatch {
    /// `before` is what the node showed before it was stopped.
    pub(super) fn new(is_replacement: bool, before: Option<&Sighting>) -> Self {
        Self {
            is_replacement,
            has_served: before.is_some_and(Sighting::serves),
            waiting: None,
        }
    }

    /// Returns the outcome, or `None` while the node should be watched further.
    pub(super) fn judge(&mut self, seen: Option<&Sighting>, now_ns: i64) -> Option<Outcome> {
        let (wait, limit_ns, outcome) = match seen {
            None => ("absent", ABSENT_NS, Outcome::Fails),
            Some(it) if it.serves() => return Some(Outcome::Serves),
            Some(it) if matches!(it.phase, Some("loading" | "replaying")) => {
                (&*it.state, STANDSTILL_NS, Outcome::Fails)
            }
            Some(it) if self.is_replacement && (self.has_served || !it.is_impaired) => {
                ("election", ELECTION_NS, Outcome::Fails)
            }
            Some(_) => ("first election", FIRST_ELECTION_NS, Outcome::Waits),
        };
        self.waiting.take_if(|(before, _)| before != wait);
        let (_, since_ns) = self
            .waiting
            .get_or_insert_with(|| (wait.to_owned(), now_ns));
        (now_ns - *since_ns >= limit_ns).then_some(outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(phase: &'static str, second: i64, is_impaired: bool) -> Option<Sighting> {
        Some(Sighting {
            phase: Some(phase),
            state: format!("commit {second}"),
            is_impaired,
        })
    }

    /// Returns the outcome and its second, for what the node shows in each second.
    fn watch(mut watch: StartWatch, seen: impl Fn(i64) -> Option<Sighting>) -> (Outcome, i64) {
        let judged = |it| Some((watch.judge(seen(it).as_ref(), it * SECOND_NS)?, it));
        (0..).find_map(judged).unwrap()
    }

    #[test]
    fn a_member_that_loads_and_replays_is_awaited_however_long_that_takes() {
        for (is_replacement, is_impaired) in
            [(true, true), (true, false), (false, true), (false, false)]
        {
            let seen = |second| match second {
                ..100 => None,
                100..102 => member("starting", 0, is_impaired),
                102..1_000 => member("loading", 0, is_impaired),
                1_000..10_000 => member("replaying", second, is_impaired),
                _ => member("serving", second, false),
            };
            let found = watch(StartWatch::new(is_replacement, None), seen);
            assert_eq!(found, (Outcome::Serves, 10_000));
        }
    }

    #[test]
    fn a_replacement_that_does_not_serve_fails_unless_the_member_is_new() {
        let served = member("serving", 0, false);
        for phase in ["starting", "stalled"] {
            for (is_replacement, before, is_impaired, expected) in [
                (true, &served, false, (Outcome::Fails, 60)),
                (true, &served, true, (Outcome::Fails, 60)),
                // The operator repeats the loop that has stopped here.
                (true, &None, false, (Outcome::Fails, 60)),
                (true, &None, true, (Outcome::Waits, 3)),
                (false, &None, false, (Outcome::Waits, 3)),
            ] {
                let start = StartWatch::new(is_replacement, before.as_ref());
                assert_eq!(watch(start, |it| member(phase, it, is_impaired)), expected);
            }
        }
    }

    #[test]
    fn no_wait_is_endless() {
        let new = || StartWatch::new(false, None);
        assert_eq!(watch(new(), |_| None), (Outcome::Fails, 120));
        assert_eq!(
            watch(new(), |_| member("loading", 0, false)),
            (Outcome::Fails, 3_600)
        );
    }
}
