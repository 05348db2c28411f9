//! The context of one election step (`StepContext`): the shared state, the read-only inputs and the
//! list of effects, with the operations that all states use.

use super::{
    Fatal, Outcome,
    common::{Catchup, Common, Startup, backoff},
    edges::Code,
    effect::{Effect, Effects, Role, Ticket, To},
    facts::StepInputs,
    message::{AppendPosition, CanvassPosition, Message, Proven, Vote},
    reason::Reason,
    state::{Canvass, Init, Nominate, Progress, Stage, State, TermWrite},
    transfer::TransferVote,
};
use crate::consensus::{
    evidence::{FollowerProgress, Kind, Rank},
    quorum::Committed,
    recorded::Recorded,
    rules::{FromMemory, PROTOCOL_JAVA, PROTOCOL_TARANIS, Rules},
    term_history::Change,
};

pub(crate) struct StepContext<'a> {
    pub(crate) common: &'a mut Common,
    pub(crate) facts: &'a StepInputs<'a>,
    pub(crate) out: &'a mut Effects,
}

impl StepContext<'_> {
    /// Returns whether the log is applied up to `position`, and no snapshot still holds it there.
    pub(crate) fn has_consumed(&self, position: i64) -> bool {
        self.facts.applied >= position && self.common.held != Some(position)
    }

    pub(crate) const fn now(&self) -> i64 {
        self.facts.now_ns
    }

    pub(crate) const fn rules(&self) -> Rules {
        self.facts.settings.rules
    }

    pub(crate) const fn append(&self) -> Recorded {
        self.facts.recorded
    }

    pub(crate) fn rank(&self) -> Rank {
        self.common.rank(self.facts.recorded)
    }

    /// Returns the current log position and time, as the starting point for stall detection.
    pub(crate) const fn progress(&self) -> Progress {
        Progress {
            position: self.append().position(),
            at_ns: self.now(),
        }
    }

    pub(crate) const fn own_id(&self) -> i32 {
        self.facts.settings.member_id
    }

    pub(crate) const fn needed(&self) -> usize {
        self.common.quorum_size()
    }

    /// Returns whether a simple majority wins a ballot (09 §19.4 M). This requires the strict
    /// rules, which are for Taranis-only clusters, and that no member is known to run Java.
    pub(crate) const fn majority_wins(&self) -> bool {
        matches!(self.rules(), Rules::Strict) && !self.common.java_seen
    }

    pub(crate) fn send(&mut self, to: To, message: Message) {
        let now = self.now();
        match to {
            To::All => self
                .common
                .members
                .iter_mut()
                .for_each(|member| member.sent_ns = Some(now)),
            To::Member(id) => {
                if let Some(index) = self.common.index_of(id) {
                    self.common.members[index].sent_ns = Some(now);
                }
            }
        }
        self.out.push(Effect::Send { to, message });
    }

    pub(crate) fn send_to(&mut self, member: usize, message: Message) {
        self.send(To::Member(self.common.members[member].id), message);
    }

    /// Returns whether the state's periodic message is due, and if so starts the next interval.
    pub(crate) fn interval_passed(&mut self, interval_ns: i64) -> bool {
        passed(&mut self.common.sent_ns, self.facts.now_ns, interval_ns)
    }

    pub(crate) fn since_state_change(&self) -> i64 {
        self.now() - self.common.since_ns
    }

    /// Performs a state transition: checks that it is legal, resets the state's timers, and emits
    /// the effects that update the counters and log the change. All transitions go through here.
    ///
    /// # Panics
    /// Panics if the transition is illegal. That is a bug in this module, and no peer can cause it.
    pub(crate) fn enter(&mut self, from: Code, to: State, reason: Reason) -> State {
        let code = to.code();
        if from == code {
            return to;
        }
        assert!(
            from.leads_to(code),
            "illegal election edge {} -> {}",
            from.name(),
            code.name()
        );
        if reason.is_failure() {
            self.back_off();
        }
        self.common.since_ns = self.now();
        self.common.sent_ns = None;
        if from == Code::Canvass {
            self.common.startup = Startup::Over;
        }
        self.out.push(Effect::Enter {
            from,
            to: code,
            reason,
        });
        match code {
            Code::Canvass => {
                self.forget_members();
                self.out.push(Effect::SetRole(Role::Follower));
            }
            Code::CandidateBallot => self.out.push(Effect::SetRole(Role::Candidate)),
            Code::LeaderLogReplication => self.out.push(Effect::SetRole(Role::Leader)),
            Code::FollowerLogReplication | Code::FollowerReplay => {
                self.out.push(Effect::SetRole(Role::Follower))
            }
            Code::Init
            | Code::Nominate
            | Code::FollowerBallot
            | Code::LeaderReplay
            | Code::LeaderInit
            | Code::LeaderReady
            | Code::FollowerCatchupInit
            | Code::FollowerCatchupAwait
            | Code::FollowerCatchup
            | Code::FollowerLogInit
            | Code::FollowerLogAwait
            | Code::FollowerReady
            | Code::Closed => {}
        }
        to
    }

    pub(crate) fn enter_canvass(&mut self, from: Code, reason: Reason) -> State {
        self.enter(from, State::Canvass(Canvass::default()), reason)
    }

    pub(super) fn enter_nominate(
        &mut self,
        deadline_ns: i64,
        called: Option<TransferVote>,
        reason: Reason,
    ) -> State {
        let nominate = Nominate {
            deadline_ns,
            proposing: None,
            called,
        };
        self.enter(Code::Canvass, State::Nominate(nominate), reason)
    }

    /// Returns to `INIT`, which closes everything that the last attempt opened.
    ///
    /// A failure such as a full disk may persist, so retries back off. The only member of a cluster
    /// waits before it begins `INIT`. Others wait before they become a candidate or follower.
    pub(crate) fn enter_init(&mut self, from: Code, reason: Reason) -> State {
        let mut init = Init::new(Stage::Prepare, None);
        init.has_failed = reason.is_failure() && self.common.is_only_voter();
        self.enter(from, State::Init(init), reason)
    }

    fn back_off(&mut self) {
        let (term, now_ns) = (self.common.leadership_term_id, self.now());
        let earlier = self.common.term_backoff.filter(|it| it.0 == term);
        let mut in_term = earlier.map_or_else(|| backoff(self.facts.settings), |it| it.1);
        in_term.failed(now_ns);
        self.common.term_backoff = Some((term, in_term));
        self.common.backoff.failed(now_ns);
    }

    /// Returns whether the backoff after failed attempts to follow in `term` has elapsed.
    pub(super) fn may_try_in(&self, term: i64) -> bool {
        let mut failures = self.common.term_backoff.iter();
        failures.all(|(failed, backoff)| *failed < term || backoff.is_due(self.now()))
    }

    /// Returns whether the backoff after failed attempts has elapsed.
    pub(crate) const fn may_try(&self) -> bool {
        self.common.backoff.is_due(self.now())
    }

    pub(crate) fn stop(&mut self, from: Code, fatal: Fatal) -> State {
        self.out.push(Effect::Stop(fatal));
        self.enter(
            from,
            State::Closed(super::Closed::Stopped(fatal)),
            Reason::Stopped,
        )
    }

    /// Clears the members' votes and reports for a new canvass, but keeps the times of last
    /// contact.
    fn forget_members(&mut self) {
        for member in &mut self.common.members {
            member.vote = None;
            member.fenced_since_ns = None;
            member.refuses_up_to = -1;
            (member.counts_from_ns, member.backlog_until_ns) = (i64::MIN, i64::MIN);
            member.catchup = Catchup::NotRequested;
            member.catchup_end = None;
            member.is_wiped = false;
        }
        self.common.evidence.fill(None);
    }

    pub(crate) fn report_of(&mut self, member: usize, kind: Kind, rank: Rank, promise: i64) {
        let protocol_version = self.common.members[member].protocol_version;
        let at_ns = self.now();
        self.common.members[member].stamp = self.common.roles.incoming;
        self.common.evidence[member] = Some(FollowerProgress {
            kind,
            term: rank.term,
            position: rank.position,
            at_ns,
            promise,
            protocol_version,
        });
    }

    pub(crate) fn canvass_position(&self) -> Message {
        let rank = self.rank();
        let (promise, protocol_version) = match self.rules() {
            Rules::Aeron => (self.common.leadership_term_id, PROTOCOL_JAVA),
            Rules::Mixed | Rules::Strict => (self.common.promise, PROTOCOL_TARANIS),
        };
        Message::CanvassPosition(CanvassPosition {
            log_leadership_term_id: rank.term,
            log_position: rank.position,
            leadership_term_id: promise,
            follower_member_id: self.own_id(),
            protocol_version,
        })
    }

    /// Builds this member's vote in `term`, with the end of its log.
    pub(super) fn vote_for(&self, candidate_member_id: i32, term: i64, granted: bool) -> Vote {
        let rank = self.rank();
        Vote {
            candidate_term_id: term,
            log_leadership_term_id: rank.term,
            log_position: rank.position,
            candidate_member_id,
            follower_member_id: self.own_id(),
            vote: granted,
        }
    }

    /// Builds this follower's `AppendPosition` for `term`. Returns `None` if the `TERM` entry is
    /// not on disk, except under Aeron's rules, which do not require that.
    pub(crate) fn append_position(&self, term: i64, flags: u8) -> Option<Proven<AppendPosition>> {
        let (recorded, own_id) = (self.append(), self.own_id());
        if let Some(licence) = FromMemory::under(self.rules()) {
            return Some(Proven::from_memory(licence, term, recorded, own_id, flags));
        }
        let proof = self.common.term_history.proof(term)?;
        Some(Proven::append_position(proof, recorded, own_id, flags))
    }

    pub(super) fn advance_commit(&mut self, committed: Committed) {
        if committed.position() > self.common.commit {
            self.common.commit = committed.position();
            self.out.push(Effect::Commit(committed));
        }
    }

    /// Emits an effect under a new ticket, and returns the ticket.
    pub(super) fn issue(&mut self, effect: impl FnOnce(Ticket) -> Effect) -> Ticket {
        let ticket = self.common.next_ticket();
        self.out.push(effect(ticket));
        ticket
    }

    pub(crate) fn write_term_history(&mut self, change: Change) -> Ticket {
        let ticket = self.issue(|ticket| Effect::WriteTermHistory { ticket, change });
        self.common.writes.push(ticket);
        ticket
    }

    pub(crate) fn persist(&mut self, then: Option<(To, super::UnsentMessage)>) -> Ticket {
        let candidate_term = self.common.candidate_term;
        self.issue(|ticket| Effect::PersistThenSend {
            ticket,
            candidate_term,
            then,
        })
    }

    /// Returns whether this node may have lost its state, and its promised term is not on disk.
    pub(super) fn must_persist_promise(&self) -> bool {
        let proposed = self.common.proposed;
        let is_on_disk = proposed.is_some_and(|it| it.candidate_term() >= self.common.promise);
        self.common.impaired.is_some() && !is_on_disk
    }

    /// Starts writing a `TERM` entry. A node that may have lost its state first writes the highest
    /// term that it has promised to honour (09 §19.4 D 1).
    pub(crate) fn open_term(&mut self, change: Change) -> TermWrite {
        if self.must_persist_promise() {
            return TermWrite::Promise(self.persist(None), change);
        }
        TermWrite::Entry(self.write_term_history(change))
    }
}

/// What the completion of an effect means for a pending write of a `TERM` entry to the recording
/// log.
pub(crate) enum TermWriteStatus {
    /// The completion belongs to another effect.
    NotMine,
    /// The promised term is on disk, and the entry is now being written.
    Continues(TermWrite),
    /// The entry is on disk.
    Opened,
    /// The write failed.
    Failed,
}

impl TermWrite {
    pub(crate) fn done(
        self,
        ticket: Ticket,
        outcome: &Outcome,
        turn: &mut StepContext<'_>,
    ) -> TermWriteStatus {
        match (self, outcome) {
            (Self::Promise(own, _) | Self::Entry(own), _) if own != ticket => {
                TermWriteStatus::NotMine
            }
            (Self::Promise(_, change), Outcome::Proposed(_)) => {
                TermWriteStatus::Continues(turn.open_term(change))
            }
            (Self::Entry(_), Outcome::TermHistoryWritten(_)) => TermWriteStatus::Opened,
            (Self::Promise(..) | Self::Entry(_), _) => TermWriteStatus::Failed,
        }
    }
}

/// Returns whether `interval_ns` has passed since `last`, or `last` is `None`. If so, sets `last`
/// to `now_ns`.
pub(crate) fn passed(last: &mut Option<i64>, now_ns: i64, interval_ns: i64) -> bool {
    let due = last.is_none_or(|last| now_ns >= last + interval_ns);
    if due {
        *last = Some(now_ns);
    }
    due
}
