//! Acts on what the comparisons of this member's services have found (09 §19.4 Y 3, Y 13). It shows the
//! problem, and keeps the leadership away from a member that is unfit or unchecked.

use crate::{
    consensus::{codecs::digest::EndReads, diverged::Fitness, election::ExecutorInput},
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        events::Event,
        monitoring::{
            alarm::Alarm,
            problem::{Area, Problem},
        },
    },
};

needs! {
    struct FitnessWatchNeeds;
    mut: services, faults, outbox;
    ref: own, comparison, member_states, control, counters, election;
}

/// The component that passes the results of the comparisons on.
#[derive(Debug)]
pub(crate) struct FitnessWatch {
    /// The problem at the last review, which the alarm may not show yet.
    problem: Option<Problem>,
    alarm: Alarm,
    has_had_leader: bool,
    /// Whether this member was elected while it was unchecked, and has yet to hand over.
    is_stand_in: bool,
}

impl Create for FitnessWatch {
    fn new(needs: &mut FitnessWatchNeeds<'_>) -> Self {
        let mut watch = Self {
            problem: None,
            alarm: Alarm::new(Area::History, needs.own.id),
            has_had_leader: false,
            is_stand_in: false,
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
        self.is_stand_in &= needs.comparison.is_unchecked();
        if self.is_stand_in
            && needs.control.is_active()
            && let Some(successor) = needs.member_states.checked_successor()
        {
            self.is_stand_in = false;
            needs.outbox.publish(Event::Unchecked { successor });
        }
        Ok(0)
    }

    fn on_election(&mut self, _: i64, _: &mut FitnessWatchNeeds<'_>) {
        self.is_stand_in = false;
    }

    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut FitnessWatchNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Elected { leader, .. } = *event {
            self.has_had_leader = true;
            self.is_stand_in = leader == needs.own.id && needs.comparison.is_unchecked();
            self.review(needs);
        }
        Ok(())
    }
}

impl FitnessWatch {
    fn review(&mut self, needs: &mut FitnessWatchNeeds<'_>) {
        let fitness = needs.fitness();
        if fitness != needs.election.common().fitness || needs.must_step_down() {
            needs.outbox.submit(ExecutorInput::Fitness(fitness));
            if fitness == Fitness::Unfit {
                let member_id = needs.own.id;
                (needs.faults).check(needs.services.send_message(&EndReads { member_id }));
            }
        }
        self.problem = needs.comparison.problem();
        // An election says enough about a member that is still starting.
        let is_shown = self.has_had_leader || fitness == Fitness::Unfit;
        (self.alarm).publish(self.problem.filter(|_| is_shown), needs.counters);
    }
}

impl FitnessWatchNeeds<'_> {
    fn fitness(&self) -> Fitness {
        if self.comparison.is_unfit() {
            Fitness::Unfit
        } else if self.comparison.is_unchecked() && self.member_states.knows_checked_voter() {
            Fitness::Unchecked
        } else {
            Fitness::Fit
        }
    }

    #[inline]
    fn must_step_down(&self) -> bool {
        self.comparison.is_unfit() && self.election.state().stands_or_leads()
    }
}
