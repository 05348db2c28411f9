//! A follower's preparation to take over, after its leader has named it as the successor in a
//! leadership transfer. It connects to the clients early, and invites them to its ingress.

use super::transfer::NOTICE_NS;
use crate::{
    consensus::codecs::ConsensusMessage,
    module::{
        component::{Component, Due, needs},
        control::{Activity, Control},
        error::ModuleError,
        events::Event,
    },
};

needs! {
    struct SuccessionNeeds;
    mut: control, outbox;
    ref: now, election;
    sessions: TransferAccess;
}

/// The time until which this member expects to become leader, if it does.
#[derive(Debug, Default)]
pub(crate) struct Succession(Option<i64>);

impl Component for Succession {
    type Needs<'a> = SuccessionNeeds<'a>;

    #[inline]
    fn due(&self, _: &SuccessionNeeds<'_>) -> Due {
        Due::busy_if(self.0.is_some())
    }

    fn poll(&mut self, needs: &mut SuccessionNeeds<'_>) -> Result<usize, ModuleError> {
        match self.0 {
            Some(until_ns) if needs.now.mono_ns < until_ns => {
                return Ok(needs.sessions.invite());
            }
            Some(_) => {
                self.expect(None, needs.control);
                needs.outbox.publish(Event::SuccessionExpired);
            }
            None => {}
        }
        Ok(0)
    }

    /// The expected election is the one that makes this member the leader.
    fn on_election(&mut self, _: i64, _: &mut SuccessionNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut SuccessionNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match event {
            Event::Message(ConsensusMessage::GetReady(word)) => {
                let election = needs.election;
                let term = election.following().map(|following| following.term);
                if term == Some(word.leadership_term_id)
                    && election.leader() == word.leader_member_id
                {
                    let wait_ns = NOTICE_NS + election.settings().election_timeout_ns;
                    self.expect(Some(needs.now.mono_ns + wait_ns), needs.control);
                    needs.outbox.publish(Event::SuccessionBegan);
                }
            }
            Event::Elected { .. } => self.expect(None, needs.control),
            _ => {}
        }
        Ok(())
    }
}

impl Succession {
    const fn expect(&mut self, until_ns: Option<i64>, control: &mut Control) {
        self.0 = until_ns;
        control.set(Activity::Succession, until_ns.is_some());
    }
}
