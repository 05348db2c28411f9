//! A leader's question to all members about what they support (09 §19.4 Y 5).

use super::activation::ActivationNeeds;
use crate::{
    consensus::{
        protocol::To,
        versions::{VersionsAnswer, VersionsQuery},
    },
    module::{events::Outbox, member_list::MemberList},
};

/// The interval at which members are asked again, and how long they have to answer.
const RETRY_NS: i64 = 100_000_000;
const TIMEOUT_NS: i64 = 2_000_000_000;

/// One round of asking all members.
#[derive(Debug)]
pub(super) struct Round {
    query: VersionsQuery,
    answers: Vec<VersionsAnswer>,
    retry_ns: i64,
    until_ns: i64,
}

impl Round {
    /// Begins with this member's own answer. `version` is the one to be activated, or 0.
    pub(super) fn new(version: u16, needs: &ActivationNeeds<'_>) -> Self {
        let now = *needs.now;
        let query = VersionsQuery {
            correlation_id: now.epoch_ns,
            member_id: needs.own.id,
            version,
        };
        Self {
            answers: vec![needs.answer(&query)],
            query,
            retry_ns: i64::MIN,
            until_ns: now.mono_ns + TIMEOUT_NS,
        }
    }

    pub(super) fn on_answer(&mut self, answer: &VersionsAnswer, members: &MemberList) {
        let id = answer.member_id;
        if answer.correlation_id == self.query.correlation_id && members.get(id).is_some() {
            self.answers.retain(|it| it.member_id != id);
            self.answers.push(*answer);
        }
    }

    /// Returns each member's id and answer, once all have answered or their time is over.
    pub(super) fn poll(
        &mut self,
        members: &MemberList,
        outbox: &mut Outbox,
        now_ns: i64,
    ) -> Option<Vec<(i32, Option<VersionsAnswer>)>> {
        let answer_of = |id| self.answers.iter().find(|it| it.member_id == id).copied();
        let answers = || members.all().iter().map(|it| (it.id, answer_of(it.id)));
        if now_ns >= self.until_ns || answers().all(|(_, answer)| answer.is_some()) {
            return Some(answers().collect());
        }
        if now_ns >= self.retry_ns {
            self.retry_ns = now_ns + RETRY_NS;
            outbox.send(To::All, &self.query);
        }
        None
    }
}
