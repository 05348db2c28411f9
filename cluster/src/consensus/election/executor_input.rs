//! The inputs of a step as the executor gives them, and the options with which it starts the
//! election. The public [`Input`] and [`Recovered`](super::Recovered) cannot grow, so whatever the
//! election must learn beyond them is declared here.

use super::{
    Reason,
    commit_pacing::CommitPacing,
    common::Common,
    effect::{Effects, Ticket},
    facts::StepInputs,
    invariants::checked,
    refusals,
    state::{Closed, State},
    step::{Input, Outcome, transition},
    transfer,
    turn::StepContext,
    voters::{self, RosterInput},
};
use crate::consensus::{
    lateness::{Lateness, Resignation},
    roster::Stamp,
};

/// The options of [`Common::start_with`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StartOptions {
    /// The term of the snapshot from which an operator has restarted the log (09 §19.4 S 5).
    pub(crate) seed_term: Option<i64>,
    pub(crate) commit_pacing: CommitPacing,
}

/// Any input to an election step.
#[derive(Clone, Debug)]
pub(crate) enum ExecutorInput<'a> {
    Public(Input<'a>),
    /// The member has resumed after a pause of this length, which its clock excludes.
    Resumed {
        paused_ns: i64,
    },
    /// The completion of `Effect::AppendTermEvent`. The event ends at the log position `end`.
    TermEventAppended {
        ticket: Ticket,
        end: i64,
    },
    /// The leader has just appended to its log, so its followers are about to be woken.
    LogAppended,
    /// The leader has appended a snapshot request that ends at this position.
    SnapshotAppended(i64),
    /// The machine of this member's leader has refused a datagram.
    Refused,
    /// The member cannot replay its log, and leaves the election that it is in (09 §19.4 V).
    Abstain,
    /// The frames of an abstaining member's log are wrong from this position on (09 §19.4 V 7).
    Misframed {
        position: i64,
    },
    /// The member's services have replayed the log differently. It gives up any candidacy or
    /// leadership, and never stands again (09 §19.4 Y 3).
    Unfit,
    /// A member, which may be this one, says whether it is behind with its work (09 §19.4 L 2).
    Lateness(Lateness),
    /// A leader, which may be this member, steps down without a successor (09 §19.4 L 4).
    Resigned(Resignation),
    /// A message whose trailer has this stamp. A node with a roster gets all messages this way.
    Stamped(Option<Stamp>, Input<'a>),
    Roster(Box<RosterInput>),
}

impl<'a> From<Input<'a>> for ExecutorInput<'a> {
    fn from(input: Input<'a>) -> Self {
        Self::Public(input)
    }
}

/// Like [`step`](super::step()), for any input.
pub(crate) fn step_any(
    state: State,
    common: &mut Common,
    facts: &StepInputs<'_>,
    input: ExecutorInput<'_>,
    out: &mut Effects,
) -> State {
    checked(common, facts, |common| {
        transition_any(state, common, facts, input, out)
    })
}

fn transition_any(
    mut state: State,
    common: &mut Common,
    facts: &StepInputs<'_>,
    input: ExecutorInput<'_>,
    out: &mut Effects,
) -> State {
    match input {
        ExecutorInput::Public(input) => return transition(state, common, facts, input, out),
        ExecutorInput::Stamped(stamp, input) => {
            common.roles.incoming = stamp;
            let state = transition(state, common, facts, input, out);
            return voters::watch_replay(state, &mut StepContext { common, facts, out });
        }
        ExecutorInput::Roster(input) => {
            return voters::on_input(state, &mut StepContext { common, facts, out }, *input);
        }
        ExecutorInput::Resumed { paused_ns } => common.on_pause(facts.now_ns, paused_ns),
        ExecutorInput::TermEventAppended { ticket, end } => {
            common.term_event_end = Some(end);
            let done = Input::Done(ticket, Outcome::Done);
            return transition(state, common, facts, done, out);
        }
        ExecutorInput::Abstain if matches!(state, State::Init(_) | State::Closed(_)) => {}
        ExecutorInput::Abstain => {
            return StepContext { common, facts, out }.enter_init(state.code(), Reason::Failed);
        }
        ExecutorInput::Misframed { position } => {
            if matches!(state, State::Init(_)) {
                return StepContext { common, facts, out }.cut_misframed(position);
            }
        }
        ExecutorInput::Unfit => {
            common.unfit_ns = Some(facts.now_ns);
            if state.stands_or_leads() {
                return StepContext { common, facts, out }.enter_init(state.code(), Reason::Failed);
            }
        }
        ExecutorInput::Lateness(word) => {
            if let Some(member) = common.index_of(word.member_id) {
                let until_ns = facts.now_ns + facts.settings.leader_heartbeat_timeout_ns;
                common.members[member].late_until_ns = word.is_late.then_some(until_ns);
            }
        }
        ExecutorInput::Resigned(word) => {
            return transfer::on_resignation(state, &mut StepContext { common, facts, out }, word);
        }
        ExecutorInput::Refused => {
            refusals::on_refusal(&state, &mut StepContext { common, facts, out });
        }
        ExecutorInput::SnapshotAppended(position) => {
            common.commit_pacing.snapshot_position = position
        }
        ExecutorInput::LogAppended => {
            if let State::Closed(Closed::Leader(leading)) = &mut state {
                StepContext { common, facts, out }.announce_with_log(leading);
            }
        }
    }
    state
}
