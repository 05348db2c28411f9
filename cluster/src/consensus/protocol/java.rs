//! Election rules for peers that run Aeron's Java implementation (spec 09 §19.3 A3, A5 and A8,
//! §19.4 P 5).
//!
//! The rules limit how far the votes and reported positions of a Java member are trusted. They also
//! release a Java member from the states in which it has no timeout and ignores other leaders.

use super::{
    effect::{Effect, Report},
    message::{CanvassPosition, CommitPosition, Message},
    turn::StepContext,
};
use crate::consensus::rules::{PROTOCOL_JAVA, PROTOCOL_TARANIS, Rules};

impl StepContext<'_> {
    /// Makes Java leaders of outdated terms step down (09 §19.4 P 5).
    ///
    /// A Java leader that is elected but has no quorum leads forever, and vetoes every candidate
    /// with a worse log. Up to 1.54.2, it ignores a member's promise (the lowest term that the member will
    /// still take part in), but reacts to a later term in a `CanvassPosition` (before its first append)
    /// or a `CommitPosition` (after it). Both are sent with position 0, so they make no claim about
    /// log data.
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

    /// Returns whether a Java voter may have abandoned its vote in `term` (09 §19.3 A8). If a
    /// leader of a lower term was active during this ballot, the voter may have followed it and
    /// helped to commit data that the candidate lacks.
    pub(crate) fn may_have_lost_voters(&self, term: i64) -> bool {
        let common = &*self.common;
        let has_led = |at: usize| {
            let member = &common.members[at];
            member.leads.is_some_and(|led| led < term)
                && member.heard_ns.is_some_and(|ns| ns > common.since_ns)
        };
        let is_java_voter = |at: usize| {
            let member = &common.members[at];
            member.protocol_version != PROTOCOL_TARANIS && member.vote == Some((term, true))
        };
        self.rules().is_strict_or_mixed()
            && common.others().any(has_led)
            && common.others().any(is_java_voter)
    }

    /// Caps the position reported by a Java member that is catching up (09 §19.3 A3). Such a member
    /// stays in its old term until it has consumed the first event of the new one. It needs that
    /// event committed, so it counts towards the quorum up to the event's end and no further.
    pub(crate) fn counted_in_old_term(&self, position: i64) -> i64 {
        let end = self
            .common
            .term_event_end
            .filter(|_| self.rules().is_strict_or_mixed());
        end.map_or(position, |end| position.min(end))
    }

    /// Releases a Java follower that keeps reporting to this member, which no longer leads.
    ///
    /// In `FOLLOWER_REPLAY`, a Java member waits forever for a first commit position, and looks for
    /// a new leader once it gets any. This sends it position 1, and so requires that the log's
    /// first byte is really committed. In other states the follower times out by itself, which this
    /// message would only delay.
    pub(crate) fn release_java(&mut self, member: usize, term: i64) {
        if !self.may_run_java(member) || self.common.floor() == 0 {
            return;
        }
        let now_ns = self.now();
        let since = &mut self.common.members[member].misdirected_since_ns;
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

    /// Returns whether `member` may run Java. Its version can be unknown, because a leader's
    /// messages carry none.
    fn may_run_java(&self, member: usize) -> bool {
        self.rules() == Rules::Mixed
            && self.common.members[member].protocol_version != PROTOCOL_TARANIS
    }

    /// Records a member's protocol version. While any member runs Java, ballots use Aeron's rules
    /// (09 §19.4 M). Notifies the operator of a Java member under the strict rules, which are for
    /// Taranis-only clusters, or of the absence of any under the mixed rules, which allow for Java.
    pub(crate) fn note_protocol(&mut self, member: usize, protocol_version: i32) {
        let common = &mut *self.common;
        common.members[member].protocol_version = protocol_version;
        let version_of = |at: usize| common.members[at].protocol_version;
        let java_seen = common.others().any(|at| version_of(at) == PROTOCOL_JAVA);
        let is_all_ours = common.others().all(|at| version_of(at) == PROTOCOL_TARANIS);
        let is_first = java_seen && !common.java_seen;
        common.java_seen = java_seen;
        let id = common.members[member].id;
        match self.rules() {
            Rules::Strict if is_first => self.out.push(Effect::Report(Report::Java { member: id })),
            Rules::Mixed if is_all_ours && !self.common.all_ours_reported => {
                self.common.all_ours_reported = true;
                self.out.push(Effect::Report(Report::AllOurs));
            }
            Rules::Aeron | Rules::Mixed | Rules::Strict => {}
        }
    }
}
