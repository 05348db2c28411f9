//! Election rules for peers that run Aeron's Java implementation (spec 09 §19.3 A3, A5 and A8,
//! §19.4 P 5).
//!
//! The rules limit how far the votes and reported positions of a Java member are trusted. They also
//! release a Java member from the states in which it has no timeout and ignores other leaders.

use super::effect::{Effect, Report};
use super::message::{CanvassPosition, CommitPosition, Message};
use super::turn::StepContext;
use crate::rules::{PROTOCOL_JAVA, PROTOCOL_TARANIS, Rules};

impl StepContext<'_> {
    /// An elected leader without a quorum leads for ever, and refuses whoever has a worse log, which vetoes all candidates. No promise moves it, but the word of a
    /// later term does: a canvass before its first byte, a commit position after that. Neither says more than that the term has been promised: of no byte.
    pub(crate) fn depose_java(&mut self) {
        let promise = self.common.promise;
        let canvass = CanvassPosition {
            log_leadership_term_id: promise,
            log_position: 0,
            leadership_term_id: promise,
            follower_member_id: self.own_id(),
            protocol_version: PROTOCOL_TARANIS,
        };
        let commit = CommitPosition {
            leadership_term_id: promise,
            log_position: 0,
            leader_member_id: self.own_id(),
        };
        for member in self.common.others() {
            let leads = self.common.members[member].leads;
            if self.may_run_java(member) && leads.is_some_and(|term| term < promise) {
                self.send_to(member, Message::CanvassPosition(canvass));
                self.send_to(member, Message::CommitPosition(commit));
            }
        }
    }

    /// A8: a Java member does not keep to its vote. If somebody has led a lower term during this ballot, it may have followed, and have helped to commit what
    /// the candidate lacks.
    pub(crate) fn may_have_lost_voters(&self, term: i64) -> bool {
        let common = &*self.common;
        let has_led = |at: usize| {
            let member = &common.members[at];
            member.leads.is_some_and(|led| led < term) && member.heard_ns > Some(common.since_ns)
        };
        let is_java_voter = |at: usize| {
            let member = &common.members[at];
            member.protocol_version != PROTOCOL_TARANIS && member.vote == Some((term, true))
        };
        self.rules().ours() && common.others().any(has_led) && common.others().any(is_java_voter)
    }

    /// A3: a Java member that catches up ranks by its old term until it has consumed the first frame of this one. It counts for that frame, which it needs
    /// committed, and no further.
    pub(crate) fn counted_in_old_term(&self, position: i64) -> i64 {
        let end = self.common.term_event_end.filter(|_| self.rules().ours());
        end.map_or(position, |end| position.min(end))
    }

    /// A follower that waits for its leader's first commit position (FOLLOWER_REPLAY) reports to it for ever. It has reported to this member, which leads its term
    /// no more: told any position, it looks for the next leader. The first byte is all that it may take for committed then, and that has to be true. In other states it gives up by
    /// itself, and would wait longer for this.
    pub(crate) fn release_java(&mut self, member: usize, term: i64) {
        if !self.may_run_java(member) || self.common.floor() == 0 {
            return;
        }
        let now_ns = self.now();
        let since = &mut self.common.members[member].strays_since_ns;
        let since_ns = *since.get_or_insert(now_ns);
        if now_ns < since_ns + 2 * self.facts.settings.leader_heartbeat_timeout_ns {
            return;
        }
        *since = None;
        let message = CommitPosition {
            leadership_term_id: self.common.promise.max(term.saturating_add(1)),
            log_position: 1,
            leader_member_id: self.own_id(),
        };
        self.send_to(member, Message::CommitPosition(message));
    }

    /// Who leads says no version.
    fn may_run_java(&self, member: usize) -> bool {
        self.rules() == Rules::Mixed
            && self.common.members[member].protocol_version != PROTOCOL_TARANIS
    }

    /// A Java member turns rule M off (§19.4 M) for as long as it is one, and is said to whoever set rules for a cluster without; or the other way round.
    pub(crate) fn note_protocol(&mut self, member: usize, protocol_version: i32) {
        let common = &mut *self.common;
        common.members[member].protocol_version = protocol_version;
        let version_of = |at: usize| common.members[at].protocol_version;
        let java_seen = common.others().any(|at| version_of(at) == PROTOCOL_JAVA);
        let is_all_ours = (common.others()).all(|at| version_of(at) == PROTOCOL_TARANIS);
        let is_news = java_seen && !common.java_seen;
        common.java_seen = java_seen;
        let id = common.members[member].id;
        match self.rules() {
            Rules::Strict if is_news => self.out.push(Effect::Report(Report::Java { member: id })),
            Rules::Mixed if is_all_ours && !self.common.all_ours_reported => {
                self.common.all_ours_reported = true;
                self.out.push(Effect::Report(Report::AllOurs));
            }
            Rules::Aeron | Rules::Mixed | Rules::Strict => {}
        }
    }
}
