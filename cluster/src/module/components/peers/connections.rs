//! Keeps up the streams to the other members: the consensus publications, and the destinations of
//! the log (09 §5.4, §13.1).

use taranis_runtime::{clock::Now, sbe::Message as _};

use super::duplicates::DuplicateWatch;
use crate::{
    consensus::{
        codecs::ConsensusMessage,
        lateness::LeaderRefusal,
        protocol::{ExecutorInput, To},
    },
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        events::Event,
        monitoring::{alarm::STALL_NS, missing_voters::MissingVoters},
        wake,
    },
};

needs! {
    struct ConnectionsNeeds;
    mut: leader_log, log, peers, notices, faults, outbox;
    ref: aeron, own, members, now, counters, election;
}

/// The component that adds missing streams, repeats unsent messages, and reports members that are
/// missing, refuse datagrams or run twice.
#[derive(Debug)]
pub(crate) struct Connections {
    duplicates: DuplicateWatch,
    missing_voters: MissingVoters,
    /// The last count of the refusals by the leader's machine.
    refusals: Option<i32>,
}

impl ConnectionsNeeds<'_> {
    #[inline]
    fn refusals(&self) -> Option<i32> {
        self.election.following()?;
        self.peers.refusals(self.election.leader())
    }
}

impl Create for Connections {
    fn new(needs: &mut ConnectionsNeeds<'_>) -> Self {
        Self {
            duplicates: DuplicateWatch::new(needs.own.id),
            missing_voters: MissingVoters::default(),
            refusals: None,
        }
    }
}

impl Component for Connections {
    type Needs<'a> = ConnectionsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ConnectionsNeeds<'_>) -> Due {
        let is_there = |member| needs.election.is_heard(member, needs.now.mono_ns);
        if needs.peers.is_connecting(is_there)
            || needs.log.is_connecting()
            || needs.leader_log.is_connecting(is_there)
        {
            Due::Pending
        } else {
            Due::Periodic
        }
    }

    #[inline]
    fn has_input(&mut self, needs: &mut ConnectionsNeeds<'_>, _: Now) -> bool {
        needs.refusals() != self.refusals
    }

    fn poll(&mut self, needs: &mut ConnectionsNeeds<'_>) -> Result<usize, ModuleError> {
        let before = std::mem::replace(&mut self.refusals, needs.refusals());
        let is_refused = before
            .zip(self.refusals)
            .is_some_and(|(old, new)| old != new);
        if is_refused && let Some(following) = needs.election.following() {
            let (leadership_term_id, leader) = (following.term, needs.election.leader());
            for other in needs.members.others().filter(|it| it.id != leader) {
                let word = LeaderRefusal { leadership_term_id };
                needs.outbox.send(To::Member(other.id), &word);
            }
            needs.outbox.submit(ExecutorInput::Refused);
        }
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let is_there = |member| election.is_heard(member, now_ns);
        if wake::is_new(election.common().since_ns, now_ns) {
            needs.peers.probe_tails(now_ns);
        }
        needs.notices.look(now_ns, is_there);
        let timeout_ns = election.settings().leader_heartbeat_timeout_ns;
        let is_voter = |member| election.common().is_voter(member);
        (needs.notices).look_as_leader(now_ns, timeout_ns, is_there, is_voter);
        // A member that hears no majority has nothing to do but to reach the absent ones.
        let since_ns = now_ns.saturating_sub(timeout_ns);
        let is_isolated = !election.is_closed() && !election.hears_quorum_since(since_ns);
        let is_urgent = |member| is_isolated || is_there(member);
        needs
            .peers
            .connect(needs.aeron, now_ns, is_urgent, needs.faults, needs.notices);
        needs.peers.send_again(needs.log.catchup_endpoint())?;
        needs.log.settle_changes(needs.faults);
        needs
            .leader_log
            .reach_followers(now_ns, is_there, needs.faults);
        let roster = needs.members.roster().filter(|_| needs.election.leads());
        let missing = (self.missing_voters).poll(roster, needs.now.mono_ns, STALL_NS);
        self.duplicates.poll(missing, needs);
        Ok(is_refused.into())
    }

    /// The consensus streams outlast elections, and the `Prepare` task closes those of the log.
    fn on_election(&mut self, _: i64, _: &mut ConnectionsNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ConnectionsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match event {
            Event::MembersChanged => needs.notices.set_members(&needs.members.all().ids()),
            Event::Send(to, message) => needs.faults.check(needs.peers.send_bytes(*to, message)),
            Event::SendState(state) => {
                let mut buffer = [0; 32];
                let length = state.encode(&mut buffer).ok();
                if let Some(bytes) = length.and_then(|it| buffer.get(..it)) {
                    needs.faults.check(needs.peers.send_bytes(To::All, bytes));
                }
            }
            Event::Message(ConsensusMessage::LeaderRefusal(word))
                if needs.election.following().map(|it| it.term)
                    == Some(word.leadership_term_id) =>
            {
                needs.outbox.submit(ExecutorInput::Refused);
            }
            _ => {}
        }
        Ok(())
    }
}
