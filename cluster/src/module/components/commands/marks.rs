//! Marks the log as one that may hold packs (09 §19.4 O 10), or whose typed requests have budgets (Y 15).
//!
//! Aeron and older releases cannot read a log from its mark on. The leader therefore waits until something needs
//! the mark, and all members support it.

use super::{activation::ActivationNeeds, versions_round::Round};
use crate::{
    NOTICE,
    consensus::{
        codecs::ConsensusMessage,
        versions::{LogFormat, VersionsAnswer},
    },
    module::{
        component::{Component, Due},
        error::ModuleError,
        events::Event,
    },
};

/// The pause after a round in which a member has not supported a mark.
const PAUSE_NS: i64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    Budgets,
    Packs,
}

impl Mark {
    const ALL: [Self; 2] = [Self::Budgets, Self::Packs];

    #[inline]
    pub(super) fn is_wanted(self, needs: &ActivationNeeds<'_>) -> bool {
        match self {
            Self::Budgets => {
                needs.records_types()
                    && !needs.log.latest_format().has_budgets
                    && needs.election.leads()
            }
            Self::Packs => {
                needs.sessions.callers().wants_packing()
                    && needs.members.roster().is_some()
                    && !needs.log.latest_format().has_packs
            }
        }
    }

    /// Returns whether each member has answered that it supports this mark.
    pub(super) fn is_supported(self, answers: &[(i32, Option<VersionsAnswer>)]) -> bool {
        let supports = |it: VersionsAnswer| match self {
            Self::Budgets => it.budgets,
            Self::Packs => it.packs,
        };
        answers.iter().all(|(_, it)| it.is_some_and(supports))
    }

    /// Returns whether the log has taken the mark.
    pub(super) fn append(self, needs: &mut ActivationNeeds<'_>) -> Result<bool, ModuleError> {
        let format = LogFormat {
            version: needs.log.latest_format().version,
            has_packs: self == Self::Packs,
            has_budgets: self == Self::Budgets,
        };
        let (is_taken, member) = (needs.append(format)?, needs.own.id);
        let (what, release) = match self {
            Self::Budgets => ("bound the decoding of requests", "0.3.0"),
            Self::Packs => ("pack requests", "0.2.0"),
        };
        if is_taken {
            tracing::info!(
                target: NOTICE,
                "member {member} begins to {what}; Aeron and releases before {release} cannot read the log from here on"
            );
        }
        Ok(is_taken)
    }
}

/// The component that appends the marks.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    round: Option<Round>,
    ask_ns: Option<i64>,
}

#[inline]
fn is_any_wanted(needs: &ActivationNeeds<'_>) -> bool {
    Mark::ALL.iter().any(|it| it.is_wanted(needs))
}

impl Component for Marks {
    type Needs<'a> = ActivationNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ActivationNeeds<'_>) -> Due {
        match is_any_wanted(needs) {
            true if self.round.is_some() => Due::Pending,
            true => Due::At(self.ask_ns.unwrap_or(needs.now.mono_ns)),
            false => Due::Idle,
        }
    }

    fn poll(&mut self, needs: &mut ActivationNeeds<'_>) -> Result<usize, ModuleError> {
        let now = *needs.now;
        if !is_any_wanted(needs) || self.ask_ns.is_some_and(|ask_ns| ask_ns > now.mono_ns) {
            return Ok(0);
        }
        let begin = || Round::new(0, needs);
        let round = self.round.get_or_insert_with(begin);
        let Some(answers) = round.poll(needs.members, needs.outbox, now.mono_ns) else {
            return Ok(0);
        };
        for mark in Mark::ALL {
            if mark.is_wanted(needs) && mark.is_supported(&answers) && !mark.append(needs)? {
                return Ok(0);
            }
        }
        let pause_ns = is_any_wanted(needs).then_some(now.mono_ns + PAUSE_NS);
        (self.round, self.ask_ns) = (None, pause_ns);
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
