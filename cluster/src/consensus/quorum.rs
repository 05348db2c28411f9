//! The quorum calculation over the members' latest reports (spec 09 §5.1, §19.4 C), and the proof
//! type [`Committed`] for the commit position that results from it.
//!
//! A member has adopted a term when it has stored that term on disk, has promised no higher one,
//! and has recorded the log up to the position at which the term begins.
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

use super::{
    evidence::{FollowerProgress, Kind},
    recorded::Recorded,
    rules::Rules,
    term_history::TermOnDisk,
};

/// Proof that a quorum has recorded the log up to a position, so that this data cannot be lost.
///
/// A leader gets it from `quorum` once a quorum has adopted its term. On a follower, it is the
/// smaller of the leader's commit position and the follower's recorded position. In a service, it
/// comes from the single reader of the commit counter.
///
/// ```
/// # use taranis_cluster::consensus::{protocol::Effect, quorum::{Committed, Quorum}};
/// fn answer(quorum: &Quorum) -> Option<Effect> { quorum.committed().map(Effect::Commit) }
/// ```
/// The constructors from a plain number are private to this crate:
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::Effect, quorum::{Committed, Quorum}};
/// fn answer(position: i64) -> Effect { Effect::Commit(Committed(position)) }
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::Effect, quorum::{Committed, Quorum}};
/// fn answer(position: i64) -> Effect { Effect::Commit(Committed::read_by_service(position)) }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Committed(i64);

/// Keeps the `compile_fail` doc test meaningful: if this constructor were renamed, the test would
/// pass for the wrong reason.
const _: fn(i64) -> Committed = Committed::read_by_service;

impl Committed {
    /// Returns a follower's commit position: the leader's, capped at the locally recorded position.
    pub(crate) fn from_leader(by_leader: i64, recorded: Recorded) -> Self {
        Self(by_leader.min(recorded.position()))
    }

    /// Creates the proof in a service. Only the reader of the commit counter may call this.
    pub(crate) const fn read_by_service(counter: i64) -> Self {
        Self(counter)
    }

    /// Returns this commit position, capped at `position`.
    pub(crate) fn up_to(self, position: i64) -> Self {
        Self(self.0.min(position))
    }

    /// Returns the log position in bytes.
    #[must_use]
    pub const fn position(self) -> i64 {
        self.0
    }
}

/// Returns the quorum size for a cluster with the given number of members.
#[must_use]
pub const fn threshold(members: usize) -> usize {
    (members >> 1) + 1
}

/// The inputs to a leader's quorum calculation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Question<'a> {
    /// The consensus rules to apply.
    pub(crate) rules: Rules,
    /// The latest report of each member. The entry at index `own` is ignored.
    pub(crate) members: &'a [Option<FollowerProgress>],
    /// The index of this member in `members`.
    pub(crate) own: usize,
    /// The position up to which this member has recorded the log.
    pub(crate) append: Recorded,
    /// Proof that the leader has written its term to `recording.log`, or `None` until then. Except
    /// under Aeron's rules, the leader counts towards the quorum only with this proof.
    pub(crate) own_term: Option<TermOnDisk>,
    /// The leader's term.
    pub(crate) term: i64,
    /// The log position at which the term begins.
    pub(crate) base: i64,
    /// Whether an earlier calculation in this term has already found that a quorum has adopted the
    /// term (`Quorum::gate`).
    pub(crate) gate_was_open: bool,
    /// The current time on the monotonic clock.
    pub(crate) now_ns: i64,
    /// Aeron's `leaderHeartbeatTimeout`. Reports older than this are ignored.
    pub(crate) timeout_ns: i64,
}

/// The result of a quorum calculation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// The position that a quorum has recorded, capped at the leader's own recorded position.
    pub(crate) position: i64,
    /// The number of active members, including the leader, that have adopted the term and recorded
    /// the log up to its base position.
    pub(crate) adopted: usize,
    /// The number of members that have reported within the timeout, plus the leader.
    pub(crate) active: usize,
    /// Whether the leader's gate is open, which happens once a quorum has adopted its term. Only
    /// then may the leader publish, apply and answer beyond the position that it already knows to
    /// be committed (§19.4 G).
    pub(crate) gate: bool,
    base: i64,
    rules: Rules,
}

impl Quorum {
    /// Returns the commit position if a quorum has adopted the leader's term and the position has
    /// reached the term's base. Under Aeron's rules, it is always returned.
    #[must_use]
    pub fn committed(&self) -> Option<Committed> {
        let counts = !self.rules.is_strict_or_mixed() || (self.gate && self.position >= self.base);
        counts.then_some(Committed(self.position))
    }
}

/// Calculates the quorum from the members' reports. It does not allocate. Its time is quadratic in
/// the number of members, which is small.
#[must_use]
pub(crate) fn quorum(question: &Question<'_>) -> Quorum {
    let needed = threshold(question.members.len());
    let positions = |index: usize| position_of(question, index);
    let reached_by = |position: i64| {
        (0..question.members.len())
            .filter(|&index| positions(index) >= position)
            .count()
    };
    let position = (0..question.members.len())
        .map(positions)
        .filter(|&position| reached_by(position) >= needed)
        .max()
        .unwrap_or(0);
    let adopted = (0..question.members.len())
        .filter(|&index| has_adopted(question, index))
        .count();
    let active = (0..question.members.len())
        .filter(|&index| index == question.own || active_evidence(question, index).is_some())
        .count();
    let gate = match question.rules {
        Rules::Aeron => adopted >= needed,
        Rules::Mixed | Rules::Strict => {
            question.gate_was_open || (adopted >= needed && question.own_term.is_some())
        }
    };
    Quorum {
        position: position.min(question.append.position()),
        adopted,
        active,
        gate,
        base: question.base,
        rules: question.rules,
    }
}

fn active_evidence<'a>(question: &Question<'a>, index: usize) -> Option<&'a FollowerProgress> {
    let evidence = question.members.get(index)?.as_ref()?;
    (evidence.at_ns.saturating_add(question.timeout_ns) > question.now_ns).then_some(evidence)
}

/// Returns the position that a member contributes to the quorum, `pos(m)` in the spec.
fn position_of(question: &Question<'_>, index: usize) -> i64 {
    if index == question.own {
        return match (question.rules, question.own_term) {
            (Rules::Aeron, _) | (Rules::Mixed | Rules::Strict, Some(_)) => {
                question.append.position()
            }
            (Rules::Mixed | Rules::Strict, None) => 0,
        };
    }
    let Some(evidence) = active_evidence(question, index) else {
        return 0;
    };
    if question.rules == Rules::Aeron {
        return evidence.position.max(0);
    }
    // Count a catch-up report whatever term it names. A Java member in catch-up reports the
    // previous term until it has consumed this term's first event, and it needs a commit position
    // to do that.
    let is_java = question.rules == Rules::Mixed && evidence.kind == Kind::Catchup;
    if is_java || adopts(question, evidence) {
        evidence.position
    } else {
        0
    }
}

/// Returns whether the report shows that the member has the leader's term on disk and has promised
/// no higher term. A vote never shows this, because it counts only in elections.
fn adopts(question: &Question<'_>, evidence: &FollowerProgress) -> bool {
    evidence.kind != Kind::Vote
        && evidence.term == question.term
        && evidence.promise <= question.term
}

fn has_adopted(question: &Question<'_>, index: usize) -> bool {
    if index == question.own {
        return question.own_term.is_some() || question.rules == Rules::Aeron;
    }
    active_evidence(question, index).is_some_and(|evidence| {
        let adopts = match question.rules {
            Rules::Aeron => evidence.term == question.term,
            Rules::Mixed | Rules::Strict => adopts(question, evidence),
        };
        adopts && evidence.position >= question.base
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::term_history::{Change, TermHistory, TermHistoryWritten};

    const T: i64 = 5;
    const BASE: i64 = 1000;
    const NOW: i64 = 10_000;
    const TIMEOUT: i64 = 100;

    fn on_disk() -> TermOnDisk {
        TermHistory::default()
            .complete(TermHistoryWritten::completed(Change::Term {
                term: T,
                base: BASE,
            }))
            .unwrap()
    }

    /// Returns every distinct kind of report that can matter to a leader of term `T`.
    fn reports() -> Vec<Option<FollowerProgress>> {
        let mut all = vec![None];
        for kind in [Kind::Canvass, Kind::Vote, Kind::Append, Kind::Catchup] {
            for (term, promise) in [(T, T), (T, T + 1), (T - 1, T), (T - 1, T - 1)] {
                for position in [700, 1000, 1300] {
                    for at_ns in [NOW - TIMEOUT, NOW - TIMEOUT + 1] {
                        all.push(Some(FollowerProgress {
                            kind,
                            term,
                            position,
                            at_ns,
                            promise,
                            protocol_version: 0,
                        }));
                    }
                }
            }
        }
        all
    }

    /// A slow reference implementation, which follows the table in §19.4 C line by line and finds
    /// the quorum position by sorting.
    fn slowly(question: &Question<'_>) -> (i64, usize, bool) {
        let ours = question.rules.is_strict_or_mixed();
        let mut positions = Vec::new();
        let mut adopted = 0;
        for (index, member) in question.members.iter().enumerate() {
            if index == question.own {
                let counts = !ours || question.own_term.is_some();
                positions.push(if counts {
                    question.append.position()
                } else {
                    0
                });
                adopted += usize::from(counts);
                continue;
            }
            let active =
                member.filter(|evidence| evidence.at_ns + question.timeout_ns > question.now_ns);
            let Some(e) = active else {
                positions.push(0);
                continue;
            };
            let own_term =
                e.term == question.term && e.promise <= question.term && e.kind != Kind::Vote;
            let in_catch_up = question.rules == Rules::Mixed && e.kind == Kind::Catchup;
            let counts = !ours || own_term || in_catch_up;
            positions.push(if counts { e.position } else { 0 });
            let has_term = if ours {
                own_term
            } else {
                e.term == question.term
            };
            adopted += usize::from(has_term && e.position >= question.base);
        }
        positions.sort_unstable();
        positions.reverse();
        let needed = question.members.len() / 2 + 1;
        let position = positions[needed - 1].min(question.append.position());
        let gate = if ours {
            question.gate_was_open || (adopted >= needed && question.own_term.is_some())
        } else {
            adopted >= needed
        };
        (position, adopted, gate)
    }

    #[test]
    fn quorum_matches_the_reference_implementation_for_every_pair_of_reports_09_19_4_c() {
        let reports = reports();
        for rules in [Rules::Aeron, Rules::Mixed, Rules::Strict] {
            for own_term in [None, Some(on_disk())] {
                for first in &reports {
                    for second in &reports {
                        let members = [None, *first, *second];
                        let question = Question {
                            rules,
                            members: &members,
                            own: 0,
                            append: Recorded::completed(1200),
                            own_term,
                            term: T,
                            base: BASE,
                            gate_was_open: false,
                            now_ns: NOW,
                            timeout_ns: TIMEOUT,
                        };
                        let fast = quorum(&question);
                        assert_eq!(
                            (fast.position, fast.adopted, fast.gate),
                            slowly(&question),
                            "{question:?}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn quorum_matches_the_reference_implementation_for_random_clusters_of_any_size() {
        let reports = reports();
        let mut state = 1_u64;
        let mut draw = |below: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(state >> 33).unwrap() % below
        };
        for _ in 0..20_000 {
            let members: Vec<Option<FollowerProgress>> = (0..=draw(7))
                .map(|_| reports[draw(reports.len())])
                .collect();
            let question = Question {
                rules: [Rules::Aeron, Rules::Mixed, Rules::Strict][draw(3)],
                members: &members,
                own: draw(members.len()),
                append: Recorded::completed(1200),
                own_term: [None, Some(on_disk())][draw(2)],
                term: T,
                base: BASE,
                gate_was_open: draw(2) == 1,
                now_ns: NOW,
                timeout_ns: TIMEOUT,
            };
            let fast = quorum(&question);
            assert_eq!(
                (fast.position, fast.adopted, fast.gate),
                slowly(&question),
                "{question:?}"
            );
        }
    }

    #[test]
    fn a_divergent_tail_counts_under_aeron_only_script_1() {
        let report = |kind, term, position| {
            Some(FollowerProgress {
                kind,
                term,
                position,
                at_ns: NOW,
                promise: term,
                protocol_version: 0,
            })
        };
        let members = [
            None,
            report(Kind::Append, T, 700),
            report(Kind::Canvass, 1, 1000),
        ];
        let mut question = Question {
            rules: Rules::Aeron,
            members: &members,
            own: 0,
            append: Recorded::completed(900),
            own_term: Some(on_disk()),
            term: T,
            base: 600,
            gate_was_open: true,
            now_ns: NOW,
            timeout_ns: TIMEOUT,
        };
        assert_eq!(
            quorum(&question).position,
            900,
            "Aeron commits 700..900 on the leader alone"
        );
        question.rules = Rules::Strict;
        assert_eq!(
            quorum(&question).committed().map(Committed::position),
            Some(700)
        );
    }
}
