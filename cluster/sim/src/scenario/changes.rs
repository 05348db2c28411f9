//! The procedures with which operators change the members of a cluster that has a roster
//! (09 §19.4 K).

use std::collections::VecDeque;

use taranis_runtime::cycle::Rng;

use super::{Scenario, nodes::Nodes, settings};
use crate::{
    error::SimError,
    plan::{Kind, Plan},
};
use taranis_cluster::{consensus::roster::Change, node::Member};

/// The index of a machine that does not exist.
pub(super) const ABSENT: usize = 7;

/// The steps that remain of a procedure.
pub(super) struct Procedure {
    node: usize,
    voters: usize,
    steps: VecDeque<Step>,
    has_begun_step: bool,
    /// Whether the second operator's command is still running.
    is_second_waiting: bool,
}

enum Step {
    /// The first operator requests a change until it has taken effect.
    Request(Change),
    /// The second operator requests changes until every voter lists the absent member. Its command then
    /// goes on waiting, if the flag is set.
    Interfere([Change; 2], bool),
    /// Nothing happens until the fault's time is up.
    Pause,
    /// The same for a member that has been removed. It is then killed, and wiped if the flag is set.
    Exit(bool),
    /// A removed member that has its files would learn of its removal again if it started before this.
    AddBack(Change),
}

fn member(plan: &Plan, node: usize) -> Member {
    let last = settings::members(plan, node + 1).iter().last().cloned();
    last.expect("a list of members is never empty")
}

/// Adds the voters that the cluster was not founded with, and the plan's learner.
pub(super) fn grow(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let plan = scenario.plan;
    let add = |node| match node < plan.shape.voters {
        true => Step::Request(Change::AddVoter(member(plan, node))),
        false => Step::Request(Change::AddLearner(member(plan, node))),
    };
    let steps = plan.members().skip(plan.founders()).map(add).collect();
    let mut procedure = Procedure::of(plan.learner(), plan, steps);
    scenario.wait("the further members to be added", |it| {
        procedure.poll(&mut it.nodes, true)
    })
}

impl Procedure {
    pub(super) fn new(kind: Kind, node: usize, plan: &Plan, rng: &mut Rng) -> Self {
        use {Change::*, Step::*};
        let (id, absent) = (node as i32, ABSENT as i32);
        let steps = match kind {
            Kind::Demote => vec![Request(Demote(id)), Pause, Request(Promote(id))],
            Kind::Remove if rng.bool() => {
                vec![
                    Request(Remove(id)),
                    Exit(true),
                    Request(AddVoter(member(plan, node))),
                ]
            }
            Kind::Remove => {
                let add = AddBack(AddLearner(member(plan, node)));
                vec![Request(Remove(id)), Exit(false), add, Request(Promote(id))]
            }
            _ => {
                let replace = Interfere([AddVoter(member(plan, ABSENT)), Remove(id)], rng.bool());
                vec![
                    replace,
                    Request(Remove(absent)),
                    Pause,
                    Request(Remove(absent)),
                ]
            }
        };
        Self::of(node, plan, steps)
    }

    fn of(node: usize, plan: &Plan, steps: Vec<Step>) -> Self {
        Self {
            node,
            voters: plan.shape.voters,
            steps: steps.into(),
            has_begun_step: false,
            is_second_waiting: false,
        }
    }

    /// Returns whether the member must not be started.
    pub(super) fn is_member_out(&self) -> bool {
        matches!(self.steps.front(), Some(Step::Exit(_) | Step::AddBack(_)))
    }

    /// Advances the procedure, and returns whether it has ended. `is_over` is whether its time is up.
    pub(super) fn poll(&mut self, nodes: &mut Nodes<'_>, is_over: bool) -> bool {
        let now_ns = nodes.cluster.now_ns();
        let [first, second] = &mut nodes.operators;
        self.is_second_waiting = self.is_second_waiting && second.poll(now_ns).is_none();
        let is_done = match self.steps.front() {
            None => return true,
            Some(Step::Request(change) | Step::AddBack(change)) => {
                // The members' condition may be the reason for a refusal, so an operator tries again.
                let outcome = self.has_begun_step.then(|| first.poll(now_ns));
                if matches!(outcome, None | Some(Some(false))) {
                    first.begin(std::slice::from_ref(change));
                }
                outcome == Some(Some(true))
            }
            Some(Step::Interfere(changes, waits)) => {
                if !self.has_begun_step || second.poll(now_ns) == Some(false) {
                    second.begin(changes);
                }
                let is_accepted = (0..self.voters).all(|it| lists_absent(nodes, it));
                self.is_second_waiting = is_accepted && *waits;
                is_accepted
            }
            Some(Step::Pause) => is_over,
            Some(Step::Exit(wipes)) => {
                match (is_over, wipes) {
                    (true, true) => nodes.wipe(self.node),
                    (true, false) => nodes.kill(self.node),
                    (false, _) => {}
                }
                is_over
            }
        };
        self.has_begun_step = !is_done;
        if is_done {
            self.steps.pop_front();
        }
        false
    }
}

/// Returns whether a voter's roster has the member that never starts.
pub(super) fn lists_absent(nodes: &Nodes<'_>, voter: usize) -> bool {
    let stored = nodes.cluster.stored_on(voter);
    stored.is_some_and(|it| {
        it.roster()
            .is_some_and(|it| it.entry(ABSENT as i32).is_some())
    })
}
