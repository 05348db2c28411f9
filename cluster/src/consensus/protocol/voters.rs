//! The election's part in membership changes: which members vote, and what a new roster ends (spec
//! 09 §19.4 K 4 to K 8). Without a roster, every member is a voter and nothing here has any effect.

use super::{
    common::{Common, MemberRecord},
    edges::Code,
    effect::Effect,
    reason::Reason,
    state::{Closed, Leading, State},
    turn::StepContext,
};
use crate::consensus::{
    evidence::{FollowerProgress, Kind, Rank},
    quorum::{Question, Quorum, quorum, threshold},
    recorded::Recorded,
    roster::{Entry, MEMBERS_MAX, Report, RosterVersion, Standing, Stored},
};

/// What the membership tells the election.
#[derive(Clone, Debug)]
pub enum RosterInput {
    /// This is now on disk.
    InForce(Stored),
    /// The leader commits only what a majority of these members has too, because they are the
    /// voters of its next roster. `None` ends that.
    NextVoters(Option<Vec<i32>>),
    /// Other processes have taken the places of exactly these members, whose logs count as empty.
    Wiped(Vec<i32>),
    /// An impaired node elects no candidate whose log ranks below this (K 13).
    LeastRank(Option<Rank>),
}

/// A set of indices into `Common::members`. A roster needs at most `MEMBERS_MAX + 1` of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Indices(u32);

impl Indices {
    #[inline]
    pub(crate) const fn contains(self, index: usize) -> bool {
        index < u32::BITS as usize && self.0 >> index & 1 == 1
    }

    fn of(indices: impl Iterator<Item = usize>) -> Self {
        let valid = indices.filter(|index| *index < u32::BITS as usize);
        Self(valid.fold(0, |set, index| set | 1 << index))
    }
}

/// The roles of the members. A member keeps its index for as long as the roster names it, because
/// the election's states refer to members by index.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Roles {
    stamp: Option<RosterVersion>,
    /// The stamp in the trailer of the message that is being processed.
    pub(super) incoming: Option<RosterVersion>,
    /// The indices that belong to no member. This node's own is among them if it is not a member.
    pub(super) vacant: Indices,
    /// The indices that do not vote, including the vacant ones.
    non_voters: Indices,
    standbys: Indices,
    /// The voters that are to stop voting.
    pub(super) departing: Indices,
    /// The indices that do not vote in the leader's next roster.
    next_non_voters: Option<Indices>,
}

impl Roles {
    /// Returns whether the leader is about to replace its roster.
    pub(super) const fn is_changing(&self) -> bool {
        self.next_non_voters.is_some()
    }

    pub(super) const fn end_change(&mut self) {
        self.next_non_voters = None;
    }
}

impl Common {
    /// Returns the stamp of the roster in force.
    pub(crate) const fn stamp(&self) -> Option<RosterVersion> {
        self.roles.stamp
    }

    /// Returns the indices of the other voters.
    pub(crate) fn other_voters(&self) -> impl Iterator<Item = usize> + use<> {
        let non_voters = self.roles.non_voters;
        self.others().filter(move |at| !non_voters.contains(*at))
    }

    pub(crate) const fn voter_count(&self) -> usize {
        self.members.len() - self.roles.non_voters.0.count_ones() as usize
    }

    pub(crate) const fn quorum_size(&self) -> usize {
        threshold(self.voter_count())
    }

    /// Returns whether this node is a voter or a learner.
    pub(crate) const fn is_member(&self) -> bool {
        !self.roles.vacant.contains(self.own)
    }

    pub(super) const fn votes(&self, index: usize) -> bool {
        !self.roles.non_voters.contains(index)
    }

    /// Returns whether the member with this id votes.
    pub fn is_voter(&self, id: i32) -> bool {
        self.index_of(id).is_some_and(|index| self.votes(index))
    }

    /// Returns whether this member votes, and no other does.
    pub const fn is_only_voter(&self) -> bool {
        self.voter_count() == 1 && self.votes(self.own)
    }

    /// Returns whether this node is a learner that reads a replay instead of the live log.
    pub(crate) const fn is_standby(&self) -> bool {
        self.is_standby_at(self.own)
    }

    pub(super) const fn is_standby_at(&self, index: usize) -> bool {
        self.roles.standbys.contains(index)
    }

    /// Returns whether this node and the sender of the current message are voters of one roster.
    pub(super) fn shares_ballot_with(&self, sender: usize) -> bool {
        self.roles.incoming == self.roles.stamp && self.votes(sender) && self.votes(self.own)
    }

    /// Returns a member's latest report, if it came with this node's stamp.
    pub(super) fn evidence_at_stamp(&self, index: usize) -> Option<FollowerProgress> {
        self.evidence[index].filter(|_| self.members[index].stamp == self.roles.stamp)
    }

    /// Returns the best log of any voter, if this node is one and has heard all the others.
    pub(crate) fn best_log(&self, append: Recorded) -> Option<Rank> {
        let own = self.votes(self.own).then(|| self.rank(append))?;
        let mut others = self.other_voters().filter(|at| !self.members[*at].is_wiped);
        others.try_fold(own, |best, at| {
            Some(best.max(self.evidence_at_stamp(at)?.rank()))
        })
    }

    /// Returns the term and the end of the last data that this node has, and knows to be committed.
    pub(crate) fn committed_rank(&self, append: Recorded) -> Option<Rank> {
        let position = self.protected().min(append.position());
        let mut terms = self.term_history.entries().iter();
        let term = terms.rfind(|it| it.base < position)?.term;
        Some(Rank { term, position })
    }

    /// Returns whether this node's roster, if any, was written by the leader of `term`.
    pub(super) fn has_roster_of(&self, term: i64) -> bool {
        self.roles.stamp.is_none_or(|stamp| stamp.term == term)
    }

    /// Returns whether a member's latest report came with a roster of `term` (K 5).
    fn reports_roster_of(&self, index: usize, term: i64) -> bool {
        let reported = self.members[index].stamp;
        self.roles.stamp.is_none() || reported.is_some_and(|stamp| stamp.term == term)
    }

    /// Returns the reports which show that a member has adopted this leader's term.
    pub(crate) fn reports(&self, leading: &Leading) -> impl Iterator<Item = Report> {
        let (term, base) = (leading.term, leading.base);
        self.others().filter_map(move |index| {
            let (member, it) = (&self.members[index], self.evidence[index]?);
            let is_in_term = it.kind != Kind::Vote && it.term == term && it.promise <= term;
            let counts = is_in_term && it.position >= base && self.reports_roster_of(index, term);
            counts.then_some(Report {
                id: member.id,
                stamp: member.stamp,
                position: it.position,
                at_ns: it.at_ns,
            })
        })
    }

    /// Calculates the quorum of the voters. `question` has the reports of all members.
    #[inline]
    pub(super) fn count_voters(&self, question: &Question<'_>) -> Quorum {
        if self.roles.stamp.is_none() {
            return quorum(question);
        }
        let mut count = self.count_without(self.roles.non_voters, question);
        if let Some(next) = self.roles.next_non_voters {
            count.position = count
                .position
                .min(self.count_without(next, question).position);
        }
        count
    }

    fn count_without(&self, non_voters: Indices, question: &Question<'_>) -> Quorum {
        // The leader is the first of the voters, and its entry is not read.
        let (mut reports, mut count) = ([None; MEMBERS_MAX], 1);
        let voters = self.others().filter(|at| !non_voters.contains(*at));
        for (report, index) in reports.iter_mut().skip(1).zip(voters) {
            *report = self.evidence[index];
            if let Some(report) = report
                && !self.reports_roster_of(index, question.term)
            {
                // Like a vote, such a report only shows that the member is active.
                report.kind = Kind::Vote;
            }
            count += 1;
        }
        quorum(&Question {
            members: &reports[..count],
            own: 0,
            ..*question
        })
    }
}

pub(super) fn on_input(state: State, turn: &mut StepContext<'_>, input: RosterInput) -> State {
    let common = &mut *turn.common;
    match input {
        RosterInput::InForce(stored) => return in_force(state, turn, &stored),
        RosterInput::NextVoters(voters) => {
            let others = |voters: Vec<i32>| {
                let all = common.members.iter().enumerate();
                Indices::of(all.filter_map(|(at, it)| (!voters.contains(&it.id)).then_some(at)))
            };
            common.roles.next_non_voters = voters.map(others);
        }
        RosterInput::Wiped(ids) => {
            for member in &mut common.members {
                member.is_wiped = ids.contains(&member.id);
            }
        }
        RosterInput::LeastRank(rank) => {
            if let Some(impaired) = &mut common.impaired {
                impaired.least_rank = rank;
            }
        }
    }
    state
}

fn in_force(mut state: State, turn: &mut StepContext<'_>, stored: &Stored) -> State {
    let (entries, stamp) = match &stored.standing {
        Standing::Static => return state,
        Standing::Blank => (&[][..], None),
        Standing::Known(roster) => (&roster.entries[..], Some(roster.stamp)),
    };
    let (was_standby, was_only_voter) = (turn.common.is_standby(), turn.common.is_only_voter());
    let own = turn.common.own;
    turn.common.members[own].incarnation = Some(stored.incarnation);
    let gone = release_indices(turn, entries);
    assign_indices(turn.common, entries, stamp);
    let (common, code, term) = (&mut *turn.common, state.code(), stamp.map(|it| it.term));
    common.raise_promise(term.unwrap_or(-1));
    if state.leading().is_some_and(|it| Some(it.term) == term) {
        // A log publication that was opened for followers accepts nothing without them.
        let is_left_alone = common.is_only_voter() && !was_only_voter;
        return match is_left_alone {
            true => turn.enter_init(code, Reason::OnlyMember),
            false => state,
        };
    }
    (common.called, common.deferred_vote_request) = (None, None);
    if state.leading().is_some() {
        return turn.enter_init(code, Reason::Deposed);
    }
    if matches!(code, Code::Nominate | Code::CandidateBallot) {
        return turn.enter_canvass(code, Reason::Deposed);
    }
    let has_subscribed = !matches!(code, Code::FollowerLogReplication | Code::FollowerReplay);
    let Some(following) = state.following_mut() else {
        return state;
    };
    following.reported_ns = None;
    if gone.contains(following.leader) || common.roles.vacant.contains(own) {
        return turn.enter_init(code, Reason::Deposed);
    }
    if has_subscribed && was_standby != common.is_standby() {
        return turn.enter_init(code, Reason::NeedsCatchup);
    }
    state
}

/// Forgets all about the other members whose id and incarnation are not among `entries`, and
/// returns their indices.
fn release_indices(turn: &mut StepContext<'_>, entries: &[Entry]) -> Indices {
    let common = &mut *turn.common;
    // Static members have no incarnation. The first roster names those that have just reported.
    let was_static = common.roles.stamp.is_none();
    let is_gone = |index: &usize| {
        let member = &common.members[*index];
        let entry = entries.iter().find(|entry| entry.id() == member.id);
        entry.is_none_or(|entry| !was_static && entry.incarnation != member.incarnation)
    };
    let gone = Indices::of(common.others().filter(is_gone));
    for index in common.others().filter(|index| gone.contains(*index)) {
        let member = std::mem::replace(
            &mut common.members[index],
            MemberRecord::unknown(MemberRecord::VACANT),
        );
        if member.catchup.has_replay() {
            turn.out.push(Effect::StopCatchup { member: member.id });
        }
        common.evidence[index] = None;
        common.gracefully_closed_leader.take_if(|it| *it == index);
        common.abdicated.take_if(|it| *it == index);
    }
    gone
}

/// Gives each new member an index, and sets the roles of all.
fn assign_indices(common: &mut Common, entries: &[Entry], stamp: Option<RosterVersion>) {
    let own_id = common.members[common.own].id;
    for entry in entries.iter().filter(|entry| entry.id() != own_id) {
        let position_of = |id| common.members.iter().position(|it| it.id == id);
        let found = position_of(entry.id()).or_else(|| position_of(MemberRecord::VACANT));
        let index = found.unwrap_or_else(|| {
            common
                .members
                .push(MemberRecord::unknown(MemberRecord::VACANT));
            common.evidence.push(None);
            common.members.len() - 1
        });
        let member = &mut common.members[index];
        (member.id, member.incarnation) = (entry.id(), entry.incarnation);
    }
    let matching = |holds: fn(Option<&Entry>) -> bool| {
        Indices::of(common.members.iter().enumerate().filter_map(|(at, it)| {
            let is_it = |entry: &&Entry| (entry.id(), entry.incarnation) == (it.id, it.incarnation);
            holds(entries.iter().find(is_it)).then_some(at)
        }))
    };
    common.roles = Roles {
        stamp,
        incoming: None,
        vacant: matching(|entry| entry.is_none()),
        non_voters: matching(|entry| entry.is_none_or(|it| !it.is_voter)),
        standbys: matching(|entry| entry.is_some_and(Entry::is_standby)),
        departing: matching(|entry| entry.is_some_and(Entry::awaits_demotion)),
        next_non_voters: None,
    };
}

/// Starts a new election if a learner's log has stalled, although its leader has committed more.
/// The leader may have ended a standby's replay under a roster that this node never saw, or may
/// have stopped sending it the live log (K 11).
pub(super) fn watch_replay(state: State, turn: &mut StepContext<'_>) -> State {
    if turn.common.votes(turn.common.own) || !matches!(state, State::Closed(Closed::Follower(_))) {
        return state;
    }
    let (now, timeout_ns) = (
        turn.progress(),
        turn.facts.settings.leader_heartbeat_timeout_ns,
    );
    let progress = &mut turn.common.replay_progress;
    if now.position >= turn.common.notified || progress.at_ns < turn.common.since_ns {
        *progress = now;
    }
    if progress.is_stuck(now.position, now.at_ns, timeout_ns) {
        return turn.enter_init(Code::Closed, Reason::LogEnded);
    }
    state
}
