//! Marks the log as one that may hold packs (09 §19.4 O 10).
//!
//! Aeron cannot read a log from its mark on. The leader therefore waits for a client that can use packs,
//! and for all members of its roster to support them.

use super::{activation::ActivationNeeds, versions_round::Round};
use crate::{
    NOTICE,
    consensus::{codecs::ConsensusMessage, versions::LogFormat},
    module::{
        component::{Component, Due},
        error::ModuleError,
        events::Event,
    },
};

/// The pause after a round in which a member has not supported packs.
const PAUSE_NS: i64 = 1_000_000_000;

/// The component that activates packing.
#[derive(Debug, Default)]
pub(crate) struct Packing {
    round: Option<Round>,
    ask_ns: Option<i64>,
}

fn is_wanted(needs: &ActivationNeeds<'_>) -> bool {
    needs.sessions.callers().wants_packing()
        && needs.members.roster().is_some()
        && !needs.log.latest_format().has_packs
}

impl Component for Packing {
    type Needs<'a> = ActivationNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ActivationNeeds<'_>) -> Due {
        match is_wanted(needs) {
            true if self.round.is_some() => Due::Pending,
            true => Due::At(self.ask_ns.unwrap_or(needs.now.mono_ns)),
            false => Due::Idle,
        }
    }

    fn poll(&mut self, needs: &mut ActivationNeeds<'_>) -> Result<usize, ModuleError> {
        let now = *needs.now;
        if !is_wanted(needs) || self.ask_ns > Some(now.mono_ns) {
            return Ok(0);
        }
        let begin = || Round::new(needs.own.id, needs.supported(), now);
        let round = self.round.get_or_insert_with(begin);
        let Some(answers) = round.poll(needs.members, needs.outbox, now.mono_ns) else {
            return Ok(0);
        };
        if answers.iter().all(|(_, it)| it.is_some_and(|it| it.packs)) {
            let format = LogFormat {
                has_packs: true,
                ..needs.log.latest_format()
            };
            if !needs.append(format)? {
                return Ok(0);
            }
            let member = needs.own.id;
            tracing::info!(
                target: NOTICE,
                "member {member} begins to pack requests; Aeron and releases before 0.2.0 cannot read the log from here on"
            );
        }
        (self.round, self.ask_ns) = (None, Some(now.mono_ns + PAUSE_NS));
        Ok(1)
    }

    fn on_election(&mut self, _: i64, _: &mut ActivationNeeds<'_>) {
        *self = Self::default();
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ActivationNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let (Event::Message(ConsensusMessage::VersionsAnswer(answer)), Some(round)) =
            (event, &mut self.round)
        {
            round.on_answer(answer, needs.members);
        }
        Ok(())
    }
}
