//! The model's safety checker, which is independent of the consensus core's logic.
//!
//! It keeps its own record of the data that was answered (acknowledged to clients) or applied, and
//! of each term's leader, and checks the invariants against that record.

use std::collections::BTreeMap;

use super::disk::{Block, Log};
use super::snapshot::{ServiceState, Snapshot};

/// A violation of a safety or liveness invariant in a model run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// A member commits data that differs from what was acknowledged or applied before.
    #[error(
        "member {member} commits other bytes than were answered or applied, below position {position}"
    )]
    Diverged {
        /// The id of the member whose log differs.
        member: i32,
        /// The end position of the first frame that differs.
        position: i64,
    },
    /// A leader starts its term without data that was acknowledged in an earlier term.
    #[error("leader {member} of term {term} lacks answered bytes: has {has}, answered {answered}")]
    Lost {
        /// The leader's member id.
        member: i32,
        /// The leader's term.
        term: i64,
        /// The position up to which the leader's log matches the acknowledged data.
        has: i64,
        /// The end of the data acknowledged in earlier terms.
        answered: i64,
    },
    /// Two leaders were elected in the same term.
    #[error("members {first} and {second} were both elected in term {term}")]
    TwoLeaders {
        /// The term.
        term: i64,
        /// The id of the member elected first.
        first: i32,
        /// The id of the member elected second.
        second: i32,
    },
    /// A snapshot's state differs from the result of applying the acknowledged log.
    #[error("member {member} loads a snapshot at {position} that does not match the committed log")]
    Restored {
        /// The id of the member that loads the snapshot.
        member: i32,
        /// The snapshot's log position.
        position: i64,
    },
    /// A member has purged log data that it needs in order to start.
    #[error("member {member} has purged its log up to {start}, and has no snapshot to start from")]
    Purged {
        /// The member's id.
        member: i32,
        /// The start position of the member's log.
        start: i64,
    },
    /// A node stopped with a fatal error.
    #[error("member {member} stopped")]
    Stopped {
        /// The member's id.
        member: i32,
    },
    /// The members did not converge on one term after the faults had ended.
    #[error("not live {rounds} rounds after the last fault")]
    NotLive {
        /// The number of fault-free rounds that were allowed.
        rounds: u64,
    },
    /// A read was answered without data that had been answered or applied before it arrived.
    #[error(
        "member {member} answers a read at position {position}; {required} was answered before"
    )]
    StaleRead {
        /// The id of the member that answered.
        member: i32,
        /// The position up to which that member had applied the log.
        position: i64,
        /// The position that the read had to reflect.
        required: i64,
    },
    /// A message of an exactly-once client did not have the outcome that the client was told.
    #[error("a message was not applied exactly once; the last line of the trace says how")]
    NotExactlyOnce,
    /// A leader gave a member's place to a process that had long been silent.
    #[error("leader {leader} gives the place of member {member} to a silent process")]
    SilentAdmitted {
        /// The leader's member id.
        leader: i32,
        /// The id of the member that is replaced.
        member: i32,
    },
}

/// A committed log frame, and the lowest term in which it is known to be committed.
#[derive(Clone, Copy, Debug)]
struct CommittedBlock {
    block: Block,
    term: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    answered: Vec<CommittedBlock>,
    leaders: BTreeMap<i64, i32>,
    pub(crate) violation: Option<Violation>,
}

impl History {
    pub(crate) fn broken(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    /// Records that `member` acknowledges or applies its log up to `position` in `term`, and
    /// advances its applied state, `services`. Returns the last snapshot that these frames request.
    pub(crate) fn committed(
        &mut self,
        member: i32,
        log: &Log,
        position: i64,
        term: i64,
        services: &mut ServiceState,
    ) -> Option<Snapshot> {
        let mut requested = None;
        while let Some(block) = log
            .blocks
            .get(services.frames)
            .filter(|block| block.end <= position)
        {
            match self.answered.get_mut(services.frames) {
                Some(known) if known.block == *block => known.term = known.term.min(term),
                Some(known) => {
                    let position = known.block.end;
                    self.broken(Violation::Diverged { member, position });
                    return None;
                }
                None => self.answered.push(CommittedBlock {
                    block: *block,
                    term,
                }),
            }
            services.apply(block);
            if block.asks_for_snapshot() {
                requested = Some(Snapshot {
                    position: block.end,
                    state: *services,
                });
            }
        }
        requested
    }

    /// Returns whether applying the acknowledged log produces `snapshot`.
    pub(crate) fn leads_to(&self, snapshot: &Snapshot) -> bool {
        let frames = self.answered.iter().take(snapshot.state.frames);
        let end = frames
            .clone()
            .next_back()
            .map(|answered| answered.block.end);
        end == Some(snapshot.position)
            && ServiceState::of(frames.map(|answered| &answered.block)) == snapshot.state
    }

    /// Returns whether `block` has been answered or applied as the frame with this index.
    pub(crate) fn has_answered(&self, index: usize, block: &Block) -> bool {
        self.answered
            .get(index)
            .is_some_and(|it| it.block == *block)
    }

    pub(crate) fn elected(&mut self, member: i32, term: i64) {
        let first = *self.leaders.entry(term).or_insert(member);
        if first != member {
            self.broken(Violation::TwoLeaders {
                term,
                first,
                second: member,
            });
        }
    }

    /// Checks that a new leader's log contains everything acknowledged in earlier terms.
    pub(crate) fn leads(&mut self, member: i32, term: i64, log: &Log) {
        let earlier = self
            .answered
            .iter()
            .filter(|answered| answered.term < term)
            .count();
        let agreeing = self
            .answered
            .iter()
            .zip(&log.blocks)
            .take_while(|(answered, block)| answered.block == **block)
            .count();
        if agreeing < earlier {
            let answered = self.answered[earlier - 1].block.end;
            let has = agreeing
                .checked_sub(1)
                .map_or(0, |last| log.blocks[last].end);
            self.broken(Violation::Lost {
                member,
                term,
                has,
                answered,
            });
        }
    }

    /// Returns the first acknowledged frame that was lost or replaced, if the violation is a loss.
    pub(crate) fn first_lost(&self) -> Option<Block> {
        let mut blocks = self.answered.iter().map(|answered| answered.block);
        match self.violation? {
            Violation::Lost { has, .. } => blocks.find(|block| block.end > has),
            Violation::Diverged { position, .. } => blocks.find(|block| block.end == position),
            Violation::TwoLeaders { .. }
            | Violation::Restored { .. }
            | Violation::Purged { .. }
            | Violation::StaleRead { .. }
            | Violation::NotExactlyOnce
            | Violation::SilentAdmitted { .. }
            | Violation::Stopped { .. }
            | Violation::NotLive { .. } => None,
        }
    }

    pub(crate) fn not_live(&mut self, rounds: u64) {
        self.broken(Violation::NotLive { rounds });
    }

    /// Returns the number of terms that had a leader.
    pub(crate) fn terms(&self) -> u64 {
        self.leaders.len() as u64
    }

    pub(crate) fn stopped(&mut self, member: i32) {
        self.broken(Violation::Stopped { member });
    }

    /// Returns the position up to which the log has been acknowledged or applied.
    pub(crate) fn position(&self) -> i64 {
        self.answered
            .last()
            .map_or(0, |answered| answered.block.end)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::disk::Disk, *};

    #[test]
    fn two_leaders_of_one_term_are_found() {
        let mut history = History::default();
        history.elected(1, 4);
        history.elected(2, 5);
        history.elected(1, 4);
        assert_eq!(history.violation, None);
        history.elected(2, 4);
        let found = Violation::TwoLeaders {
            term: 4,
            first: 1,
            second: 2,
        };
        assert_eq!(history.violation, Some(found));
    }

    #[test]
    fn a_snapshot_of_another_state_is_found() {
        let mut disk = Disk::default();
        disk.extend(0, 1_000);
        let (mut history, mut state) = (History::default(), ServiceState::NOTHING);
        history.committed(1, &disk.log, 1_000, 0, &mut state);
        let snapshot = Snapshot {
            position: history.position(),
            state,
        };
        assert!(history.leads_to(&snapshot));
        let mut other = snapshot;
        other.state.apply(&disk.log.blocks[0]);
        assert!(!history.leads_to(&other));
        other = snapshot;
        other.position += 100;
        assert!(!history.leads_to(&other));
    }
}
