//! Tells the other members this one's phase and wall clock, and compares the clocks (09 §19.4 L 8, L 9).

use crate::{
    consensus::{codecs::ConsensusMessage, lateness::MemberState, protocol::Code},
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        events::Event,
        monitoring::{
            alarm::{Alarm, STALL_NS},
            phase::Phase,
            problem::Area,
        },
        peers::states::INTERVAL_NS,
    },
};

needs! {
    struct StateExchangeNeeds;
    mut: member_states, cluster_clock, outbox;
    ref: own, members, now, counters, election, comparison;
}

/// The component that sends this member's state, keeps the others', and reports a wrong clock.
#[derive(Debug)]
pub(crate) struct StateExchange {
    /// The phase, the election state and whether this member was unchecked at the last message, and its time.
    sent: Option<((Phase, Code, bool), i64)>,
    /// The time since which this member's clock has differed from the others'.
    differs_ns: Option<i64>,
    alarm: Alarm,
}

impl Create for StateExchange {
    fn new(needs: &mut StateExchangeNeeds<'_>) -> Self {
        Self {
            sent: None,
            differs_ns: None,
            alarm: Alarm::new(Area::Timers, needs.own.id),
        }
    }
}

impl Component for StateExchange {
    type Needs<'a> = StateExchangeNeeds<'a>;

    #[inline]
    fn due(&self, _: &StateExchangeNeeds<'_>) -> Due {
        Due::Periodic
    }

    fn poll(&mut self, needs: &mut StateExchangeNeeds<'_>) -> Result<usize, ModuleError> {
        let (settings, now_ns) = (needs.election.settings(), needs.now.mono_ns);
        self.send(needs);
        let timeout_ns = settings.leader_heartbeat_timeout_ns;
        needs
            .member_states
            .expire(needs.members, now_ns, timeout_ns);
        let own_ns = needs.member_states.compare_clocks(needs.cluster_clock);
        let differs = needs.member_states.problem_of(own_ns);
        // Messages that have waited for this member make the others seem behind, until the next ones arrive.
        self.differs_ns = differs.map(|_| self.differs_ns.unwrap_or(now_ns));
        let has_lasted = self
            .differs_ns
            .is_some_and(|since_ns| since_ns <= now_ns - STALL_NS);
        let differs = differs.filter(|_| has_lasted);
        let problem = needs.cluster_clock.problem(differs);
        self.alarm.show(problem, needs.counters, now_ns);
        Ok(0)
    }

    /// Neither phases nor clocks depend on a term.
    fn on_election(&mut self, _: i64, _: &mut StateExchangeNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut StateExchangeNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Message(ConsensusMessage::MemberState(state)) = event
            && needs.members.others().any(|it| it.id == state.member_id)
        {
            // A member that has just started needs the others' clocks before it can win an election.
            if state.phase != Phase::Serving as i32 {
                self.sent.take_if(|((own, ..), _)| *own == Phase::Serving);
            }
            needs.member_states.on_state(
                state,
                needs.members,
                needs.cluster_clock,
                needs.now.mono_ns,
            );
            needs.member_states.compare_clocks(needs.cluster_clock);
        }
        Ok(())
    }
}

impl StateExchange {
    /// Sends the state if it is due. A message is dropped while its stream is not connected, so each step of
    /// an election repeats it. A leader thus knows the phase of a member by the time that member follows.
    fn send(&mut self, needs: &mut StateExchangeNeeds<'_>) {
        let (phase, now_ns) = (needs.counters.phase(), needs.now.mono_ns);
        let is_unchecked = needs.comparison.is_unchecked();
        let shown = (phase, needs.election.state().code(), is_unchecked);
        let interval_ns = match phase {
            Phase::Serving => INTERVAL_NS,
            _ => INTERVAL_NS.min(needs.election.settings().leader_heartbeat_interval_ns),
        };
        if self
            .sent
            .is_some_and(|(sent, at_ns)| sent == shown && now_ns - at_ns < interval_ns)
        {
            return;
        }
        self.sent = Some((shown, now_ns));
        let state = MemberState {
            epoch_ns: needs.cluster_clock.system().epoch_ns,
            member_id: needs.own.id,
            phase: phase as i32,
            is_unchecked,
        };
        needs.outbox.publish(Event::SendState(state));
    }
}
