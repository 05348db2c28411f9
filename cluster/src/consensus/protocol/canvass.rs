//! The `CANVASS` and `NOMINATE` states (spec 09 §11.3). A member learns where the other members'
//! logs end, and then becomes a candidate or waits for one.

use super::{
    ballot,
    edges::Code,
    effect::{Ticket, To},
    message::{RequestVote, UnsentMessage},
    precedence::nomination_delay,
    reason::Reason,
    state::{CandidateBallot, Canvass, Nominate, State},
    step::Outcome,
    turn::StepContext,
};
use crate::consensus::rules::{PROTOCOL_JAVA, PROTOCOL_TARANIS, Rules};

pub(crate) fn tick(mut canvass: Canvass, turn: &mut StepContext<'_>) -> State {
    if !turn.common.writes.is_empty() {
        // Do not report the last term and position while a pending write may change them.
        return State::Canvass(canvass);
    }
    if let Some(called) = turn.take_transfer_vote() {
        return turn.enter_nominate(turn.now(), Some(called), Reason::Called);
    }
    if let Some(request) = turn.take_vote_request()
        && let Some(member) = turn.common.index_of(request.candidate_member_id)
    {
        return ballot::request_vote(State::Canvass(canvass), turn, member, &request);
    }
    send_positions(turn);
    turn.report_blank();
    let reason = may_nominate(&canvass, turn);
    if canvass.sees_only_deposed_leaders(turn) {
        canvass.deposed_heard_ns = None;
        turn.depose_java();
    }
    match reason {
        Some(reason) => {
            let deadline_ns = turn.now() + nomination_delay(turn);
            turn.enter_nominate(deadline_ns, None, reason)
        }
        None => State::Canvass(canvass),
    }
}

fn send_positions(turn: &mut StepContext<'_>) {
    let is_member = turn.common.is_member();
    if !is_member || !turn.interval_passed(turn.facts.settings.election_status_interval_ns) {
        return;
    }
    let messages = [turn.waiver_request(), Some(turn.canvass_position())];
    let messages = || messages.into_iter().flatten();
    if turn.common.impaired.is_none() {
        messages().for_each(|message| turn.send(To::All, message));
        return;
    }
    for member in turn.common.others() {
        if turn.may_canvass(member) {
            messages().for_each(|message| turn.send_to(member, message));
        }
    }
}

/// Answers a member's first canvass at once. That member may have started after this one last sent
/// its position, and would otherwise wait a whole interval.
pub(crate) fn answer(turn: &mut StepContext<'_>, member: usize) {
    let common = &*turn.common;
    let has_sent = common.sent_ns.is_some() && common.writes.is_empty();
    let is_first = has_sent && common.evidence[member].is_none();
    if is_first && turn.rules().is_strict_or_mixed() && turn.common.impaired.is_none() {
        turn.send_to(member, turn.canvass_position());
    }
}

/// Notes that a member's report arrives, before it is stored (09 §19.4 M). Reports that a broken link has
/// held back arrive in one or more bursts, and their sender may have found a leader since. A member that still
/// has none repeats its report, so after a silence, only a repetition counts that is no part of a burst.
pub(crate) fn on_report(turn: &mut StepContext<'_>, member: usize) {
    let (now_ns, interval_ns) = (turn.now(), turn.facts.settings.election_status_interval_ns);
    let may_doubt = turn.majority_wins() && !turn.common.is_in_first_canvass();
    let common = &mut *turn.common;
    let last_ns = common.evidence[member].map(|it| it.at_ns);
    let sender = &mut common.members[member];
    // A member with a longer interval is silent before each report, and must still be able to repeat one.
    let is_repetition = last_ns.is_some_and(|it| it < sender.counts_from_ns);
    let silence_ns = now_ns - last_ns.unwrap_or(common.since_ns);
    if may_doubt && !is_repetition && silence_ns > 2 * interval_ns {
        sender.backlog_until_ns = now_ns + turn.facts.settings.leader_heartbeat_timeout_ns;
        sender.counts_from_ns = now_ns + interval_ns / 2;
    } else if now_ns < sender.backlog_until_ns && silence_ns < interval_ns / 4 {
        sender.counts_from_ns = now_ns + interval_ns / 2;
    }
}

/// Returns whether a member's report from this time shows that the member has no leader now.
fn is_current(turn: &StepContext<'_>, member: usize, at_ns: i64) -> bool {
    let settings = turn.facts.settings;
    let lasts_ns =
        (settings.leader_heartbeat_timeout_ns / 2).max(2 * settings.election_status_interval_ns);
    !turn.majority_wins()
        || at_ns >= turn.common.members[member].counts_from_ns && turn.now() - at_ns <= lasts_ns
}

fn may_nominate(canvass: &Canvass, turn: &StepContext<'_>) -> Option<Reason> {
    let settings = turn.facts.settings;
    if settings
        .appointed_leader
        .is_some_and(|id| id != settings.member_id)
        || !turn.common.votes(turn.common.own)
        || !turn.may_elect(turn.common.own, turn.rank())
        || !turn.may_try()
        || turn
            .common
            .yields_until_ns
            .is_some_and(|ns| ns > turn.now())
    {
        return None;
    }
    // A member that is behind with its work lets the others stand first (09 §19.4 L 2).
    if turn.common.is_late(turn.common.own, turn.now())
        && turn.since_state_change() < settings.election_timeout_ns
        && !turn.common.is_only_voter()
    {
        return None;
    }
    let own = turn.rank();
    // This member suspends its candidacy after it has transferred leadership or its messages went
    // unanswered. Ignore canvasses from before the end of that pause: their senders may have
    // elected a leader since.
    let since_ns = turn.common.yields_until_ns.filter(|_| turn.majority_wins());
    let not_better = |member: usize| {
        (turn.common.evidence_at_stamp(member))
            .filter(|evidence| is_current(turn, member, evidence.at_ns))
            .is_some_and(|evidence| {
                evidence.rank() <= own && since_ns.is_none_or(|ns| evidence.at_ns >= ns)
            })
    };
    let count = 1 + turn
        .common
        .other_voters()
        .filter(|&member| not_better(member))
        .count();
    let is_gone = |member: usize| {
        turn.common.gracefully_closed_leader == Some(member) || turn.common.members[member].is_wiped
    };
    let unanimous = turn
        .common
        .other_voters()
        .all(|member| not_better(member) || is_gone(member));
    if unanimous && count >= turn.needed() {
        return Some(Reason::UnanimousCanvass);
    }
    let deadline_ns = if turn.common.is_in_first_canvass() {
        turn.common.since_ns + settings.startup_canvass_timeout_ns
    } else {
        turn.common
            .leader_update_ns
            .map_or(i64::MIN, |at| at + settings.leader_heartbeat_timeout_ns)
    };
    if turn.now() >= deadline_ns && count >= turn.needed() {
        return Some(Reason::QuorumCanvass);
    }
    (canvass.sees_only_deposed_leaders(turn)).then_some(Reason::OnlyDeposedLeaders)
}

impl Canvass {
    /// Returns whether, for a whole heartbeat timeout, the only leaders that this member has heard
    /// from had terms below the one that it has promised to honour (09 §19.4 P 5).
    fn sees_only_deposed_leaders(&self, turn: &StepContext<'_>) -> bool {
        let timeout_ns = turn.facts.settings.leader_heartbeat_timeout_ns;
        let is_over = |since_ns: i64| turn.now() - since_ns >= timeout_ns;
        // Old messages that arrive together after a partition do not show that their sender still leads.
        let still_leads = |(first_ns, last_ns): (i64, i64)| {
            is_over(first_ns) && !is_over(last_ns) && last_ns - first_ns >= timeout_ns / 2
        };
        // A Taranis leader that hears this member waives its promise, or steps down.
        turn.rules().is_strict_or_mixed()
            && !turn.majority_wins()
            && self.deposed_heard_ns.is_some_and(still_leads)
            && turn.common.leader_update_ns.is_none_or(is_over)
    }
}

pub(crate) fn nominate_tick(mut nominate: Nominate, turn: &mut StepContext<'_>) -> State {
    if nominate.proposing.is_some() {
        return State::Nominate(nominate);
    }
    if turn.now() < nominate.deadline_ns {
        send_positions(turn);
        return State::Nominate(nominate);
    }
    let ours = turn.rules().is_strict_or_mixed();
    let common = &mut *turn.common;
    // Each canvass carries the highest term that its sender has promised to honour. A candidacy at
    // or below such a term would be refused.
    let heard = common
        .evidence
        .iter()
        .flatten()
        .map(|evidence| evidence.promise)
        .filter(|_| ours)
        .max();
    let spent = common.candidate_term.max(common.promise);
    let highest = spent.max(heard.unwrap_or(-1));
    // In a leadership transfer, use the term that the former leader voted in, if still possible.
    nominate.called = nominate
        .called
        .filter(|call| call.term > spent && call.term >= highest);
    let wanted = nominate.called.map(|call| call.term);
    let Some(next) = wanted.or_else(|| highest.checked_add(1)) else {
        // The term number would overflow, which only a damaged file can cause.
        return turn.enter_init(Code::Nominate, Reason::Failed);
    };
    common.candidate_term = next;
    common.promise = next;
    let request = request(turn);
    let ticket = turn.persist(Some((To::All, UnsentMessage::RequestVote(request))));
    nominate.proposing = Some((ticket, request.candidate_term_id));
    State::Nominate(nominate)
}

fn request(turn: &StepContext<'_>) -> RequestVote {
    let rank = turn.rank();
    RequestVote {
        log_leadership_term_id: rank.term,
        log_position: rank.position,
        candidate_term_id: turn.common.candidate_term,
        candidate_member_id: turn.own_id(),
        protocol_version: match turn.rules() {
            Rules::Aeron => PROTOCOL_JAVA,
            Rules::Mixed | Rules::Strict => PROTOCOL_TARANIS,
        },
    }
}

pub(crate) fn nominate_done(
    nominate: Nominate,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    let Some((_, term)) = nominate.proposing.filter(|&(own, _)| own == ticket) else {
        return State::Nominate(nominate);
    };
    if !matches!(outcome, Outcome::Proposed(_)) {
        return turn.enter_init(Code::Nominate, Reason::Failed);
    }
    let own = turn.common.own;
    turn.common.members[own].vote = Some((term, true));
    if let Some(called) = nominate.called {
        turn.common.members[called.by].vote = Some((term, true));
        turn.common.called = Some(called);
    }
    turn.enter(
        Code::Nominate,
        State::CandidateBallot(CandidateBallot { term }),
        Reason::Standing,
    )
}
