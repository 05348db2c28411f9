//! Records which position reports each frame's commit relied on, so that a loss of data can be
//! traced to its cause.
//!
//! A Java leader counts reports that prove nothing about its term (09 §19.3 A1 to A3), and no other
//! member can prevent that. A loss is blamed on such a report only if no leader ever committed the
//! first lost frame in any other way.

use std::collections::BTreeMap;

use super::{history::History, member::ModelMember};
use taranis_cluster::consensus::{
    evidence::{FollowerProgress, Kind},
    protocol::{Effect, Message},
    quorum::threshold,
    rules::Rules,
};

/// The reason why a leader should not count a position towards its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    /// The report is a vote, or is not for the leader's term.
    OtherTerm,
    /// The position is the leader's own, and the leader has not written its term to its recording
    /// log.
    LeaderWithoutTerm,
    /// The report is from a Java member that has not written the leader's term to its recording
    /// log.
    TermInMemory,
}

impl Flaw {
    const fn text(self) -> &'static str {
        match self {
            Self::OtherTerm => "whose report was not for that term (A1)",
            Self::LeaderWithoutTerm => "itself, before it had that term on disk (A2)",
            Self::TermInMemory => "a Java member that did not have that term on disk (A3)",
        }
    }
}

/// The position that a leader counts for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CountedPosition {
    member: i32,
    position: i64,
    flaw: Option<Flaw>,
}

/// A commit that reached its quorum only by counting a flawed position.
#[derive(Clone, Copy, Debug)]
struct Miscount {
    leader: i32,
    term: i64,
    member: i32,
    flaw: Flaw,
}

#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// The committed frames, by end position and id. The value is the Java leader's miscount that
    /// committed the frame, or `None` once the frame has been committed in any other way.
    frames: BTreeMap<(i64, u64), Option<Miscount>>,
}

impl Audit {
    /// Records the basis of the commit, if `effect` is a commit by a leader.
    pub(crate) fn on_effect(&mut self, members: &[ModelMember], index: usize, effect: &Effect) {
        let leader = &members[index];
        let Some(term) = leader.leading_term() else {
            return;
        };
        let Some(position) = committed_by(leader, effect) else {
            return;
        };
        let counted: Vec<CountedPosition> = members
            .iter()
            .filter_map(|member| counted(leader, term, member))
            .collect();
        let log = leader.disk.log.blocks.iter();
        for block in log.take_while(|block| block.end <= position) {
            let miscount = decisive_flaw(&counted, threshold(members.len()), block.end)
                .filter(|_| runs_java(leader))
                .map(|(member, flaw)| Miscount {
                    leader: leader.settings.member_id,
                    term,
                    member,
                    flaw,
                });
            let known = self.frames.entry((block.end, block.id)).or_insert(miscount);
            *known = miscount.and(*known);
        }
    }

    /// Describes the miscounted commit that caused the data loss in `history`. Returns `None` if
    /// there is no loss, or it has another cause.
    pub(crate) fn explain(&self, history: &History) -> Option<String> {
        let block = history.first_lost()?;
        let miscount = (*self.frames.get(&(block.end, block.id))?)?;
        Some(format!(
            "miscounted: Java leader {} of term {} committed position {} by counting member {}, {}",
            miscount.leader,
            miscount.term,
            block.end,
            miscount.member,
            miscount.flaw.text()
        ))
    }
}

fn runs_java(member: &ModelMember) -> bool {
    member.settings.rules == Rules::Aeron
}

/// Returns the position that a leader commits with `effect`, if any. During its election, a Java
/// leader commits by sending the position to its followers.
fn committed_by(leader: &ModelMember, effect: &Effect) -> Option<i64> {
    if let Effect::Commit(committed) = effect {
        return Some(committed.position());
    }
    let Effect::Send { message, .. } = effect else {
        return None;
    };
    let position = if let Message::CommitPosition(message) = message {
        message.log_position
    } else if let Message::NewLeadershipTerm(message) = message {
        message.commit_position
    } else {
        return None;
    };
    runs_java(leader).then_some(position)
}

/// Returns the position that the leader of `term` counts for `member`, which may be the leader.
fn counted(leader: &ModelMember, term: i64, member: &ModelMember) -> Option<CountedPosition> {
    let has_term = member.disk.term_history.last_term() >= term;
    let (position, flaw) = if member.index == leader.index {
        let flaw = (!has_term).then_some(Flaw::LeaderWithoutTerm);
        (leader.disk.log.end(), flaw)
    } else {
        let report = leader.process.as_ref()?.common.evidence[member.index]?;
        // A Taranis member that reports a term too early has a bug, which must not be excused.
        let is_from_memory = runs_java(member) && !has_term;
        (report.position, flaw_of(&report, term, is_from_memory))
    };
    Some(CountedPosition {
        member: member.settings.member_id,
        position,
        flaw,
    })
}

fn flaw_of(report: &FollowerProgress, term: i64, is_from_memory: bool) -> Option<Flaw> {
    match report.kind {
        Kind::Vote => Some(Flaw::OtherTerm),
        Kind::Canvass | Kind::Append if report.term != term => Some(Flaw::OtherTerm),
        Kind::Canvass | Kind::Append | Kind::Catchup => {
            is_from_memory.then_some(Flaw::TermInMemory)
        }
    }
}

/// Returns a member and the flaw in its position, if position `end` has a quorum only when flawed
/// positions are counted.
fn decisive_flaw(counted: &[CountedPosition], quorum: usize, end: i64) -> Option<(i32, Flaw)> {
    let reaching = || counted.iter().filter(|one| one.position >= end);
    let sound = reaching().filter(|one| one.flaw.is_none()).count();
    let flawed = reaching().find_map(|one| Some((one.member, one.flaw?)));
    flawed.filter(|_| sound < quorum && reaching().count() >= quorum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model_test::Violation;
    use crate::model_test::world::World;
    use taranis_cluster::consensus::term_history::Change;
    use taranis_cluster::node::simulated::internals;

    /// A cluster of three that has an established leader and a committed frame.
    struct Fixture {
        world: World,
        audit: Audit,
        leader: usize,
        term: i64,
    }

    impl Fixture {
        fn new(rules: Rules) -> Self {
            let mut world = World::new(3, Rules::Mixed, 1);
            (0..3).for_each(|index| world.start(index));
            (0..200).for_each(|_| world.run_round());
            let leads = |member: &ModelMember| match member.is_settled() {
                Some((term, true)) => Some((member.index, term)),
                Some((_, false)) | None => None,
            };
            let (leader, term) = world.members.iter().find_map(leads).unwrap();
            assert!(world.history.position() > 0);
            for member in &mut world.members {
                member.settings.rules = rules;
            }
            // Pretend that the checker has found that the next leader lacks the whole log.
            world.history.broken(Violation::Lost {
                member: 1,
                term: term + 1,
                has: 0,
                answered: world.history.position(),
            });
            Self {
                world,
                audit: Audit::default(),
                leader,
                term,
            }
        }

        /// Has the leader commit its log with these reports from its two followers, and returns the
        /// audit's explanation of the loss.
        fn commit(&mut self, reports: [Option<(Kind, i64)>; 2]) -> Option<String> {
            let leader = &mut self.world.members[self.leader];
            let position = leader.disk.log.end();
            let evidence = &mut leader.process.as_mut().unwrap().common.evidence;
            for (after, report) in (1..).zip(reports) {
                evidence[(self.leader + after) % 3] = report.map(|(kind, term)| FollowerProgress {
                    kind,
                    term,
                    position,
                    at_ns: 0,
                    promise: term,
                    protocol_version: 0,
                });
            }
            let effect = Effect::Commit(internals::committed(position));
            self.audit
                .on_effect(&self.world.members, self.leader, &effect);
            self.audit.explain(&self.world.history)
        }

        /// Removes the `TERM` entries of the member whose index is `after` places past the
        /// leader's.
        fn forget_terms(&mut self, after: usize) -> &mut ModelMember {
            let member = &mut self.world.members[(self.leader + after) % 3];
            member
                .disk
                .write_term_history(Change::Invalidate { above: -1 });
            member
        }
    }

    #[test]
    fn a_loss_is_explained_only_while_no_quorum_of_sound_reports_has_committed_the_frame() {
        let mut scene = Fixture::new(Rules::Aeron);
        let old = Some((Kind::Canvass, scene.term - 1));
        let sound = Some((Kind::Append, scene.term));
        assert!(scene.commit([old, None]).unwrap().ends_with("(A1)"));
        assert_eq!(scene.commit([old, sound]), None);
        assert_eq!(scene.commit([old, None]), None);
    }

    #[test]
    fn a_commit_without_any_quorum_explains_no_loss() {
        let mut scene = Fixture::new(Rules::Aeron);
        scene.forget_terms(0);
        assert_eq!(scene.commit([None, None]), None);
    }

    #[test]
    fn a_miscount_by_a_taranis_leader_explains_no_loss() {
        let mut scene = Fixture::new(Rules::Mixed);
        let old = Some((Kind::Canvass, scene.term - 1));
        assert_eq!(scene.commit([old, None]), None);
    }

    #[test]
    fn a_term_that_is_not_on_disk_explains_a_loss_only_on_a_java_member() {
        let explain = |after, rules| {
            let mut scene = Fixture::new(Rules::Aeron);
            scene.forget_terms(after).settings.rules = rules;
            scene.commit([Some((Kind::Append, scene.term)), None])
        };
        assert!(explain(0, Rules::Aeron).unwrap().ends_with("(A2)"));
        assert!(explain(1, Rules::Aeron).unwrap().ends_with("(A3)"));
        assert_eq!(explain(1, Rules::Mixed), None);
    }
}
