//! Acts on what the comparisons of this member's services have found (09 §19.4 Y 3, Y 13). It shows the
//! problem, and keeps the leadership away from a member that is unfit or unchecked.

use crate::{
    consensus::{diverged::Fitness, protocol::ExecutorInput},
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        monitoring::{
            alarm::Alarm,
            problem::{Area, Cause, Problem},
        },
    },
};

needs! {
    struct FitnessWatchNeeds;
    mut: control, outbox;
    ref: own, now, comparison, member_states, counters, election;
}

/// The component that passes the results of the comparisons on.
#[derive(Debug)]
pub(crate) struct FitnessWatch {
    /// The problem at the last review, which the alarm may not show yet.
    problem: Option<Problem>,
    alarm: Alarm,
    has_had_leader: bool,
    /// Whether this member was elected while it was unchecked or unfit, and has yet to hand over.
    is_stand_in: bool,
    /// When the latest election began. A member that has been silent since may be the leader that has died.
    election_ns: i64,
}

impl Create for FitnessWatch {
    fn new(needs: &mut FitnessWatchNeeds<'_>) -> Self {
        let mut watch = Self {
            problem: None,
            alarm: Alarm::new(Area::History, needs.own.id),
            has_had_leader: false,
            is_stand_in: false,
            election_ns: i64::MIN,
        };
        watch.review(needs);
        watch
    }
}

impl Component for FitnessWatch {
    type Needs<'a> = FitnessWatchNeeds<'a>;

    #[inline]
    fn due(&self, needs: &FitnessWatchNeeds<'_>) -> Due {
        if needs.comparison.problem() != self.problem || needs.must_step_down() {
            Due::Busy
        } else {
            Due::Periodic
        }
    }

    fn poll(&mut self, needs: &mut FitnessWatchNeeds<'_>) -> Result<usize, ModuleError> {
        self.review(needs);
        // A transfer pauses the clients, so a member that serves them tries only one.
        let has_tried = needs.control.has(Activity::Transfer);
        self.is_stand_in &=
            needs.comparison.is_unfit() || needs.comparison.is_unchecked() && !has_tried;
        if self.is_stand_in
            && let Some(successor) = needs
                .member_states
                .successor(self.election_ns, needs.comparison.is_unfit())
        {
            needs.outbox.publish(Event::StandsIn { successor });
        }
        Ok(0)
    }

    fn on_election(&mut self, _: i64, needs: &mut FitnessWatchNeeds<'_>) {
        (self.is_stand_in, self.election_ns) = (false, needs.now.mono_ns);
        (needs.control).set(Activity::Withholding, needs.comparison.is_unfit());
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut FitnessWatchNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Elected { leader, .. } = *event {
            let comparison = needs.comparison;
            self.has_had_leader = true;
            self.is_stand_in =
                leader == needs.own.id && (comparison.is_unchecked() || comparison.is_unfit());
            self.review(needs);
        }
        Ok(())
    }
}

impl FitnessWatch {
    fn review(&mut self, needs: &mut FitnessWatchNeeds<'_>) {
        let (problem, is_unfit) = (needs.comparison.problem(), needs.comparison.is_unfit());
        let is_newly_unfit = is_unfit && !self.problem.is_some_and(Problem::is_disqualifying);
        if is_newly_unfit {
            needs.outbox.publish(Event::Unfit);
        }
        // A leader steps down first, because it may have responses in flight.
        let fitness = if is_newly_unfit {
            Fitness::Unfit
        } else {
            needs.fitness()
        };
        if fitness != needs.election.common().fitness || needs.must_step_down() {
            needs.outbox.submit(ExecutorInput::Fitness(fitness));
        }
        let follows = needs.election.is_closed() && !needs.election.leads();
        (needs.control).set(Activity::Withholding, is_unfit && !follows);
        self.problem = problem;
        // An election says enough about a member that is still starting.
        let is_shown = self.has_had_leader || is_unfit;
        (self.alarm).publish(problem.filter(|_| is_shown), needs.counters);
    }
}

impl FitnessWatchNeeds<'_> {
    fn fitness(&self) -> Fitness {
        let others = self.member_states;
        if self.comparison.is_unfit() {
            // The voter that could settle a dispute may first need this member's log.
            let cause = self.comparison.problem().and_then(Problem::cause);
            match cause == Some(Cause::MembersDiffer) && others.knows_sound_voter() {
                true => Fitness::LastResort,
                false => Fitness::Unfit,
            }
        } else if self.comparison.is_unchecked() && others.knows_checked_voter() {
            Fitness::LastResort
        } else {
            Fitness::Fit
        }
    }

    #[inline]
    fn must_step_down(&self) -> bool {
        self.election.common().is_unfit() && self.election.state().stands_or_leads()
    }
}
