//! The leader's announcements of its term (`NewLeadershipTerm`) and its commit position
//! (`CommitPosition`) (spec 09 §11.4, §11.6, §19.4 G 2 and 3).

use super::{
    commit_pacing::{CommitPacing, HeldCommit},
    edges::Code,
    effect::{Effect, Report},
    message::{CommitPosition, Message, NewLeadershipTerm},
    reason::Reason,
    state::{LeaderLogReplication, Leading, State},
    turn::{StepContext, passed},
};
use crate::consensus::{
    quorum::{Question, Quorum},
    rules::{PROTOCOL_JAVA, Rules},
    term_history::Next,
};

/// The term that follows a member's last one, as `NewLeadershipTerm` describes it.
#[derive(Clone, Copy, Debug)]
struct NextTerm {
    term: i64,
    base: i64,
    /// The log position at which it ends, or -1 if it is still open.
    end: i64,
}

impl NextTerm {
    const NONE: Self = Self {
        term: -1,
        base: -1,
        end: -1,
    };
}

impl StepContext<'_> {
    /// Starts leading `term`, and requests a log publication that begins at the end of the local
    /// log.
    pub(crate) fn lead(&mut self, from: Code, term: i64, reason: Reason) -> State {
        let base = self.append().position();
        self.common.leadership_term_id = term;
        self.common.roles.end_change();
        self.note_elected(term);
        let opening = self.issue(|ticket| Effect::OpenLog {
            ticket,
            position: base,
        });
        let leading = Leading {
            term,
            base,
            log_session_id: None,
            gate_open: false,
            opening,
            announced_ns: None,
            committed_ns: None,
            announced_commit: 0,
            held: None,
        };
        let state = LeaderLogReplication {
            leading,
            writing: None,
        };
        self.enter(from, State::LeaderLogReplication(state), reason)
    }

    /// Computes the quorum position from the members' latest reports.
    pub(crate) fn count(&self, leading: &Leading) -> Quorum {
        self.common.count_voters(&Question {
            rules: self.rules(),
            members: &self.common.evidence,
            own: self.common.own,
            append: self.append(),
            own_term: self.common.term_history.proof(leading.term),
            term: leading.term,
            base: leading.base,
            gate_was_open: leading.gate_open,
            now_ns: self.now(),
            timeout_ns: self.facts.settings.leader_heartbeat_timeout_ns,
        })
    }

    /// Sends `NewLeadershipTerm` every heartbeat interval, and the commit position whenever it has
    /// advanced or that interval has passed.
    pub(crate) fn announce(&mut self, leading: &mut Leading, count: &Quorum) {
        let interval_ns = self.facts.settings.leader_heartbeat_interval_ns;
        if passed(&mut leading.announced_ns, self.now(), interval_ns) {
            for member in self.common.others() {
                let log_term = self.common.log_term();
                let commit = self.commit_for(leading, member, count);
                if let Some(message) = self.new_leadership_term(leading, log_term, commit, false) {
                    self.send_to(member, Message::NewLeadershipTerm(message));
                }
            }
        }
        self.announce_commit(leading, count, CommitPacing::AT_ONCE);
    }

    /// Sends a commit position that is being held back, if it may leave together with the log entry
    /// that has just been appended.
    pub(super) fn announce_with_log(&mut self, leading: &mut Leading) {
        let pacing = self.common.commit_pacing(self.rules());
        if pacing.goes_with_log(leading, self.now()) {
            let count = self.count(leading);
            self.announce_commit(leading, &count, CommitPacing::AT_ONCE);
        }
    }

    /// Sends `CommitPosition` to the other members, if the position has advanced and `pacing`
    /// allows it, or else once per heartbeat interval. Until a quorum has adopted the term, members
    /// learn only what is known to be committed in earlier terms (09 §19.4 G 2).
    pub(crate) fn announce_commit(
        &mut self,
        leading: &mut Leading,
        count: &Quorum,
        pacing: CommitPacing,
    ) {
        let interval_ns = self.facts.settings.leader_heartbeat_interval_ns;
        let is_shut = self.rules().is_strict_or_mixed() && !leading.gate_open;
        let position = if is_shut {
            leading.announced_commit
        } else {
            count.position
        };
        let since_ns = leading.held.map_or(self.facts.now_ns, |held| held.since_ns);
        leading.held =
            (position > leading.announced_commit).then_some(HeldCommit { position, since_ns });
        if (pacing.deadline_ns(leading)).is_some_and(|due_ns| self.now() >= due_ns) {
            leading.committed_ns = None;
        }
        if position < leading.announced_commit && self.rules() == Rules::Aeron
            || !passed(&mut leading.committed_ns, self.now(), interval_ns)
        {
            return;
        }
        leading.announced_commit = position.max(leading.announced_commit);
        leading.held = None;
        for member in self.common.others() {
            let log_position = if is_shut {
                self.commit_for(leading, member, count)
            } else {
                leading.announced_commit
            };
            let message = CommitPosition {
                leadership_term_id: leading.term,
                log_position,
                leader_member_id: self.own_id(),
            };
            self.send_to(member, Message::CommitPosition(message));
        }
    }

    /// Advances the local commit position to the position that the quorum has committed.
    pub(crate) fn commit(&mut self, count: &Quorum) {
        if let Some(committed) = count.committed() {
            self.advance_commit(committed);
        }
    }

    /// Returns the commit position to send to `member` (09 §19.4 G 2).
    ///
    /// Until a quorum has adopted the term, a member that is behind the term's base gets the
    /// position known to be committed in earlier terms. Any other member gets 0.
    pub(crate) fn commit_for(&self, leading: &Leading, member: usize, count: &Quorum) -> i64 {
        match self.rules() {
            Rules::Aeron => count.position,
            Rules::Mixed | Rules::Strict if leading.gate_open => self.common.commit,
            Rules::Mixed | Rules::Strict => match self.common.evidence[member] {
                Some(evidence) if evidence.position < leading.base => {
                    self.common.floor().min(leading.base)
                }
                Some(_) | None => 0,
            },
        }
    }

    /// Sends `NewLeadershipTerm` to one member, built for that member's last term, `log_term`.
    pub(crate) fn answer(&mut self, leading: &Leading, member: usize, log_term: i64) {
        let count = self.count(leading);
        let commit = self.commit_for(leading, member, &count);
        self.answer_with(leading, member, log_term, commit, false);
    }

    /// Answers a canvass with `NewLeadershipTerm`, as a leader does after its election has ended.
    pub(crate) fn answer_established(&mut self, leading: &Leading, member: usize, log_term: i64) {
        self.answer_with(leading, member, log_term, self.common.commit, true);
    }

    fn answer_with(
        &mut self,
        leading: &Leading,
        member: usize,
        log_term: i64,
        commit: i64,
        is_established: bool,
    ) {
        let lacks_seed = self.common.seed_term.is_some_and(|seed| log_term < seed);
        let runs_java = self.common.members[member].protocol_version == PROTOCOL_JAVA;
        if lacks_seed && (runs_java || !self.rules().is_strict_or_mixed()) {
            // The member lacks the snapshot from which this log was restarted (the seed), but it
            // cannot take a snapshot offer and would mistake one for a term to follow. Report the
            // gap in the term history to the operator instead.
            return self.report_hole(log_term);
        }
        let message = if lacks_seed || self.needs_snapshot(member, log_term) {
            self.snapshot_offer(leading, commit)
        } else {
            self.new_leadership_term(leading, log_term, commit, is_established)
        };
        if let Some(message) = message {
            self.send_to(member, Message::NewLeadershipTerm(message));
        }
    }

    /// Returns whether the log data that `member` needs next has been purged (09 §19.4 S 1). Terms
    /// before the first entry of the term history lie below the start of the log.
    fn needs_snapshot(&self, member: usize, log_term: i64) -> bool {
        let common = &*self.common;
        let Some(evidence) = common.evidence[member].filter(|_| self.rules().is_strict_or_mixed())
        else {
            return false;
        };
        let needed = match common.term_history.next_after(log_term) {
            Next::Entry(next) => evidence.position.min(next.base),
            Next::End => evidence.position,
            Next::Hole => {
                let first = common.term_history.entries().first();
                return first.is_some_and(|first| log_term < first.term);
            }
        };
        needed < common.log_start
    }

    fn report_hole(&mut self, term: i64) {
        if self.common.hole_reported.replace(term) != Some(term) {
            self.out.push(Effect::Report(Report::Hole { term }));
        }
    }

    fn snapshot_offer(&self, leading: &Leading, commit: i64) -> Option<NewLeadershipTerm> {
        self.term_message(leading, -1, NextTerm::NONE, commit)
    }

    /// Builds the `NewLeadershipTerm` for a member whose last term is `log_term`. Returns `None` if
    /// there is no log publication yet, or the term history lacks the next term (09 §19.4 R).
    fn new_leadership_term(
        &mut self,
        leading: &Leading,
        log_term: i64,
        commit: i64,
        is_established: bool,
    ) -> Option<NewLeadershipTerm> {
        leading.log_session_id?;
        let append = self.append().position();
        let has_no_next =
            log_term >= leading.term && (self.rules().is_strict_or_mixed() || is_established);
        let next = if has_no_next {
            NextTerm::NONE
        } else {
            match self.common.term_history.next_after(log_term) {
                Next::Entry(entry) => NextTerm {
                    term: entry.term,
                    base: entry.base,
                    end: entry
                        .end
                        .unwrap_or(if is_established { -1 } else { append }),
                },
                Next::Hole if self.rules().is_strict_or_mixed() => {
                    self.report_hole(log_term);
                    return None;
                }
                Next::Hole | Next::End => NextTerm {
                    term: leading.term,
                    base: leading.base,
                    end: -1,
                },
            }
        };
        self.term_message(leading, log_term, next, commit)
    }

    fn term_message(
        &self,
        leading: &Leading,
        log_term: i64,
        next: NextTerm,
        commit: i64,
    ) -> Option<NewLeadershipTerm> {
        // A leader announces itself only once its roster has its term (09 §19.4 K 5).
        let has_roster = self.common.has_roster_of(leading.term);
        let log_session_id = leading.log_session_id.filter(|_| has_roster)?;
        Some(NewLeadershipTerm {
            log_leadership_term_id: log_term,
            next_leadership_term_id: next.term,
            next_term_base_log_position: next.base,
            next_log_position: next.end,
            leadership_term_id: leading.term,
            term_base_log_position: leading.base,
            log_position: self.append().position(),
            leader_recording_id: self.common.recording_id.unwrap_or(-1),
            timestamp: self.facts.timestamp,
            leader_member_id: self.own_id(),
            log_session_id,
            app_version: self.facts.settings.app_version,
            // Aeron's leaders close all client sessions after a start. Taranis keeps them open.
            is_startup: false,
            commit_position: commit,
        })
    }
}
