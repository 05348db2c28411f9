//! Answers operators' requests to change the members (09 §19.4 K 8). A follower passes a request on
//! to its leader, and the answer back. No member remembers a request, because the tool repeats it.

use taranis_runtime::sbe::Decode as _;

use super::roster::observe;
use crate::{
    NOTICE,
    consensus::{
        codecs::{
            ConsensusMessage,
            roster::{ChangeAnswer, ChangeRequest, ChangeVerdict},
        },
        protocol::To,
        roster::{Answer, Change, History, View},
    },
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
    },
};

/// The maximum length of an answer's text, which may quote a request of any length.
const TEXT_MAX: usize = 800;

needs! {
    struct ChangeRequestsNeeds;
    mut: membership, services, peers, faults;
    ref: own, now, control, election, member_states;
}

/// The component that answers requests from the control stream, and from followers.
#[derive(Debug, Default)]
pub(crate) struct ChangeRequests {
    view: View,
    history: History,
}

impl Component for ChangeRequests {
    type Needs<'a> = ChangeRequestsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ChangeRequestsNeeds<'_>) -> Due {
        Due::busy_if(needs.services.has_change_request())
    }

    fn poll(&mut self, needs: &mut ChangeRequestsNeeds<'_>) -> Result<usize, ModuleError> {
        let encoded = needs.services.take_change_request();
        let Some(Ok(request)) = encoded.as_deref().map(ChangeRequest::decode) else {
            return Ok(0);
        };
        let follows = needs.election.following().is_some() && needs.membership.is_some();
        let sent = if follows {
            let passed = ChangeRequest {
                via_member_id: Some(needs.own.id),
                ..request
            };
            let leader = To::Member(needs.election.leader());
            needs.peers.send_message(leader, &passed)
        } else {
            self.answer(&request, None, needs)
        };
        needs.faults.check(sent);
        Ok(1)
    }

    /// Requests are answered during elections too.
    fn on_election(&mut self, _: i64, _: &mut ChangeRequestsNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ChangeRequestsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let sent = match event {
            Event::Message(ConsensusMessage::ChangeRequest(it)) if it.via_member_id.is_some() => {
                self.answer(it, it.via_member_id, needs)
            }
            Event::Message(ConsensusMessage::ChangeAnswer(answer)) => {
                send_answer(*answer, None, needs)
            }
            _ => return Ok(()),
        };
        needs.faults.check(sent);
        Ok(())
    }
}

impl ChangeRequests {
    /// Answers a request, to the follower `via` or else on the control stream.
    fn answer(
        &mut self,
        request: &ChangeRequest<'_>,
        via: Option<i32>,
        needs: &mut ChangeRequestsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let answer = match (&mut *needs.membership, Change::parse_all(request.changes)) {
            (None, _) => Answer::Refused(
                "the members are static. Restart each with `membership.mode = \"roster\"`, which \
                 needs a cluster without Java members"
                    .to_owned(),
            ),
            (Some(_), Err(why)) => Answer::Refused(why),
            (Some(membership), Ok(changes)) => {
                observe(
                    &mut self.view,
                    needs.election,
                    needs.control,
                    needs.member_states,
                    needs.now.mono_ns,
                );
                let leads = needs.election.state().leading().is_some();
                let answer = (membership.stored().roster().filter(|_| leads))
                    .and_then(|it| self.history.intercept(&changes, request.first_version, it))
                    .unwrap_or_else(|| {
                        membership.on_request(&changes, request.is_accepted, &self.view)
                    });
                if matches!(answer, Answer::Accepted(_)) && !request.is_accepted {
                    let changes: Vec<_> = changes.iter().map(Change::to_string).collect();
                    let (id, changes) = (needs.own.id, changes.join("; "));
                    let changes = changes.escape_debug();
                    tracing::info!(target: NOTICE, "member {id} accepts the change: {changes}");
                }
                answer
            }
        };
        let (verdict, text) = match answer {
            Answer::Done(text) => (ChangeVerdict::Done, text),
            Answer::Accepted(text) => (ChangeVerdict::Accepted, text),
            Answer::Later(text) => (ChangeVerdict::Later, text),
            Answer::Refused(text) => (ChangeVerdict::Refused, text),
        };
        let answer = ChangeAnswer {
            correlation_id: request.correlation_id,
            verdict,
            text: text.as_bytes(),
        };
        send_answer(answer, via, needs)
    }
}

fn send_answer(
    mut answer: ChangeAnswer<'_>,
    via: Option<i32>,
    needs: &mut ChangeRequestsNeeds<'_>,
) -> Result<(), ModuleError> {
    answer.text = answer.text.get(..TEXT_MAX).unwrap_or(answer.text);
    match via {
        Some(member) => needs.peers.send_message(To::Member(member), &answer),
        None => needs.services.send_message(&answer).map(drop),
    }
}
