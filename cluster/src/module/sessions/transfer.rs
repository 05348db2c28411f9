//! Client sessions during a leadership transfer.
//!
//! The old leader tells each client, in a `HandingOver` message, up to which position it has
//! accepted that client's messages. The successor connects its egress publications to the clients
//! in advance, and sends each an `Invitation` to connect to its ingress.

use super::{
    egress::{Egress, Progress, Response},
    pending::is_over,
    session::ClusterSession,
    table::{Sessions, Time},
};
use crate::codecs::{
    pending_answers::AnswersPending,
    transfer::{HandingOver, Invitation},
};

/// A final `HandingOver` message that could not be sent to a client, and is being retried.
#[derive(Debug)]
pub(super) struct HandoverNotice {
    egress: Egress,
    response: Response,
    /// An optional message to send before the `HandingOver` message. It tells the client not to
    /// resend unanswered requests.
    pending: Option<AnswersPending>,
    word: HandingOver,
    since_ns: i64,
}

/// The preparations of a member that expects to become leader.
#[derive(Debug)]
pub(super) struct LeaderPreparation {
    /// The registration id of the ingress subscription kept through the election, if there is one.
    registration_id: Option<i64>,
    /// The sessions whose clients have yet to be sent an `Invitation`, because their egress is not
    /// connected yet.
    uninvited: Vec<i64>,
}

impl Sessions {
    /// Announces to clients that this leader is about to transfer leadership. The send is not
    /// retried: a client that misses it merely gives up sooner on the final `HandingOver` message.
    pub(in crate::module) fn announce_transfer(&self) {
        for session in self.by_id.values().filter(|session| session.is_open()) {
            session.egress.send(&HandingOver {
                ingress_position: None,
                ..handover_message(session, self.leadership_term_id)
            });
        }
    }

    /// Sends each client the final `HandingOver` message, once everything this leader accepted is
    /// committed. With `are_answers_pending`, clients are told not to resend unanswered requests.
    pub(in crate::module) fn take_leave(&mut self, time: Time, are_answers_pending: bool) {
        self.by_id.for_each_mut(|_, session| {
            let word = handover_message(session, self.leadership_term_id);
            let pending = are_answers_pending.then_some(AnswersPending {
                cluster_session_id: session.id,
                leadership_term_id: self.leadership_term_id,
                ingress_position: session.taken.position,
            });
            if session.is_open() && !send_last(&session.egress, pending.as_ref(), &word) {
                self.handover_notices.push(HandoverNotice {
                    egress: std::mem::take(&mut session.egress),
                    response: session.response.clone(),
                    pending,
                    word,
                    since_ns: time.mono_ns,
                });
            }
        });
    }

    /// Retries unsent final messages until the leader heartbeat timeout, when clients stop waiting.
    pub(in crate::module) fn retry_handover_notices(&mut self, time: Time) {
        let (aeron, timeout_ns) = (&self.aeron, self.settings.leader_heartbeat_timeout_ns);
        self.handover_notices.retain_mut(|farewell| {
            let HandoverNotice {
                egress,
                pending,
                word,
                ..
            } = farewell;
            let is_done = match egress.poll(aeron, &farewell.response, word.cluster_session_id) {
                Ok(Progress::Absent) | Err(_) => true,
                Ok(_) => send_last(egress, pending.as_ref(), word),
            };
            !is_done && !is_over(Some(farewell.since_ns), time.mono_ns, timeout_ns)
        });
    }

    /// Connects the egress of all open sessions in advance, because this follower expects to lead.
    /// The publications stay open through the election.
    pub(in crate::module) fn get_ready(&mut self, registration_id: Option<i64>) {
        let (aeron, cluster_id) = (&self.aeron, self.settings.cluster_id);
        let mut uninvited = Vec::new();
        self.by_id.for_each_mut(|id, session| {
            if session.is_open() {
                session.connect(aeron, cluster_id);
                uninvited.push(id);
            }
        });
        self.ahead = Some(LeaderPreparation {
            registration_id,
            uninvited,
        });
    }

    /// Sends an `Invitation` to each client whose egress has connected. Returns the number of
    /// sessions that are no longer waiting for one.
    pub(in crate::module) fn invite(&mut self) -> usize {
        let Some(mut ahead) = self.ahead.take() else {
            return 0;
        };
        let before = ahead.uninvited.len();
        ahead.uninvited.retain(|id| {
            let Some(session) = self.by_id.get_mut(*id) else {
                return false;
            };
            match session.egress.poll(&self.aeron, &session.response, *id) {
                Ok(Progress::Connected) => (ahead.registration_id).is_some_and(|it| {
                    let word = invitation(*id, None, it, self.settings.member_id);
                    !session.egress.send(&word)
                }),
                Ok(Progress::Awaited | Progress::Added | Progress::NotConnected) => true,
                // Give up for now. Once this member leads, it adds the publication again and
                // reports any error.
                Ok(Progress::Absent) | Err(_) => false,
            }
        });
        let invited = before - ahead.uninvited.len();
        self.ahead = Some(ahead);
        invited
    }

    /// Confirms an earlier invitation to a client, now that this member is the leader.
    pub(super) fn confirm_invitation(&self, session: &ClusterSession) {
        if let Some(it) = self.ahead.as_ref().and_then(|ahead| ahead.registration_id) {
            let term = Some(self.leadership_term_id);
            (session.egress).send(&invitation(session.id, term, it, self.settings.member_id));
        }
    }

    /// Ends the preparations to lead. Closes the egress publications unless this member is the
    /// leader.
    pub(in crate::module) fn stand_down(&mut self) {
        let leads = self.leader_member_id() == Some(self.settings.member_id);
        if self.ahead.take().is_some() && !leads {
            self.by_id
                .for_each_mut(|_, session| session.egress.disconnect());
        }
    }
}

/// Sends `pending`, if any, and then `word`. Returns whether the egress accepted both.
fn send_last(egress: &Egress, pending: Option<&AnswersPending>, word: &HandingOver) -> bool {
    pending.is_none_or(|pending| egress.send(pending)) && egress.send(word)
}

fn handover_message(session: &ClusterSession, leadership_term_id: i64) -> HandingOver {
    HandingOver {
        cluster_session_id: session.id,
        leadership_term_id,
        ingress_position: Some(session.taken.position),
        ingress_session_id: session.taken.session_id,
    }
}

fn invitation(
    cluster_session_id: i64,
    leadership_term_id: Option<i64>,
    registration_id: i64,
    member_id: i32,
) -> Invitation {
    Invitation {
        cluster_session_id,
        leadership_term_id,
        registration_id,
        member_id,
    }
}
