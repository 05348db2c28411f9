//! Client sessions during a leadership transfer.
//!
//! The old leader tells each client, in a `HandingOver` message, up to which position it has
//! accepted that client's messages. The successor connects its egress publications to the clients
//! in advance, and sends each an `Invitation` to connect to its ingress.

use super::{
    egress::{Egress, Progress, Response},
    messenger::Messenger,
    open::OpenSessions,
    pending::is_over,
    session::ClusterSession,
};
use crate::consensus::codecs::{
    resumption::AnswersPending,
    transfer::{HandingOver, Invitation},
};

/// A final `HandingOver` message that could not be sent to a client, and is being retried.
#[derive(Debug)]
struct HandoverNotice {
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
struct LeaderPreparation {
    /// The registration id of the ingress subscription kept through the election, if there is one.
    registration_id: Option<i64>,
    /// The sessions whose clients have yet to be sent an `Invitation`, because their egress is not
    /// connected yet.
    uninvited: Vec<i64>,
}

/// The state of the clients' part in a leadership transfer, on the old leader and on its successor.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    notices: Vec<HandoverNotice>,
    /// Set while this member expects to become leader.
    ahead: Option<LeaderPreparation>,
}

impl Handover {
    /// Returns whether a final message has yet to be sent to a client.
    pub(super) const fn has_notices(&self) -> bool {
        !self.notices.is_empty()
    }

    pub(super) const fn expects_to_lead(&self) -> bool {
        self.ahead.is_some()
    }

    /// Announces to clients that this leader is about to transfer leadership. The send is not
    /// retried: a client that misses it merely gives up sooner on the final `HandingOver` message.
    pub(super) fn announce(open: &OpenSessions, leadership_term_id: i64) {
        for session in open.iter().filter(|session| session.is_open()) {
            session.egress().send(&HandingOver {
                ingress_position: None,
                ..handover_message(session, leadership_term_id)
            });
        }
    }

    /// Sends each client the final `HandingOver` message, once everything this leader accepted is
    /// committed. With `are_answers_pending`, clients are told not to resend unanswered requests.
    pub(super) fn take_leave(
        &mut self,
        open: &mut OpenSessions,
        leadership_term_id: i64,
        are_answers_pending: bool,
        now_ns: i64,
    ) {
        open.for_each_mut(|session| {
            let word = handover_message(session, leadership_term_id);
            let pending = are_answers_pending.then_some(AnswersPending {
                cluster_session_id: session.id(),
                leadership_term_id,
                ingress_position: session.taken().position,
            });
            if session.is_open() && !send_last(session.egress(), pending.as_ref(), &word) {
                self.notices.push(HandoverNotice {
                    egress: session.take_egress(),
                    response: session.response().clone(),
                    pending,
                    word,
                    since_ns: now_ns,
                });
            }
        });
    }

    /// Retries unsent final messages until the leader heartbeat timeout, when clients stop waiting.
    /// Returns how many are no longer pending.
    pub(super) fn retry_notices(&mut self, messenger: &Messenger, now_ns: i64) -> usize {
        let timeout_ns = messenger.settings().leader_heartbeat_timeout.0;
        let before = self.notices.len();
        self.notices.retain_mut(|notice| {
            let (egress, word) = (&mut notice.egress, &notice.word);
            let id = word.cluster_session_id;
            let is_done = match egress.poll(messenger, &notice.response, id) {
                Ok(Progress::Absent) | Err(_) => true,
                Ok(_) => send_last(egress, notice.pending.as_ref(), word),
            };
            !is_done && !is_over(Some(notice.since_ns), now_ns, timeout_ns)
        });
        before - self.notices.len()
    }

    /// Connects the egress of all open sessions in advance, because this follower expects to lead.
    /// The publications stay open through the election.
    pub(super) fn get_ready(
        &mut self,
        open: &mut OpenSessions,
        messenger: &Messenger,
        registration_id: Option<i64>,
    ) {
        let mut uninvited = Vec::new();
        open.for_each_mut(|session| {
            if session.is_open() {
                session.connect(messenger.aeron(), messenger.settings().cluster_id);
                uninvited.push(session.id());
            }
        });
        self.ahead = Some(LeaderPreparation {
            registration_id,
            uninvited,
        });
    }

    /// Sends an `Invitation` to each client whose egress has connected. Returns the number of
    /// sessions that are no longer waiting for one.
    pub(super) fn invite(&mut self, open: &mut OpenSessions, messenger: &Messenger) -> usize {
        let Some(ahead) = &mut self.ahead else {
            return 0;
        };
        let before = ahead.uninvited.len();
        ahead.uninvited.retain(|id| {
            let Some(session) = open.get_mut(*id) else {
                return false;
            };
            match session.try_poll_egress(messenger) {
                Ok(Progress::Connected) => ahead.registration_id.is_some_and(|it| {
                    let word = invitation(*id, None, it, messenger.settings().member_id);
                    !session.egress().send(&word)
                }),
                Ok(Progress::Awaited | Progress::Added | Progress::NotConnected) => true,
                // Give up for now. Once this member leads, it adds the publication again and
                // reports any error.
                Ok(Progress::Absent) | Err(_) => false,
            }
        });
        before - ahead.uninvited.len()
    }

    /// Confirms an earlier invitation to a client, now that this member is the leader.
    pub(super) fn confirm_invitation(&self, session: &ClusterSession, messenger: &Messenger) {
        if let Some(it) = self.ahead.as_ref().and_then(|ahead| ahead.registration_id) {
            let term = Some(messenger.leadership_term_id());
            let member_id = messenger.settings().member_id;
            session
                .egress()
                .send(&invitation(session.id(), term, it, member_id));
        }
    }

    /// Ends the preparations to lead. Closes the egress publications unless this member is the
    /// leader.
    pub(super) fn stand_down(&mut self, open: &mut OpenSessions, messenger: &Messenger) {
        if self.ahead.take().is_some() && !messenger.leads() {
            open.for_each_mut(ClusterSession::disconnect);
        }
    }
}

/// Sends `pending`, if any, and then `word`. Returns whether the egress accepted both.
fn send_last(egress: &Egress, pending: Option<&AnswersPending>, word: &HandingOver) -> bool {
    pending.is_none_or(|pending| egress.send(pending)) && egress.send(word)
}

fn handover_message(session: &ClusterSession, leadership_term_id: i64) -> HandingOver {
    HandingOver {
        cluster_session_id: session.id(),
        leadership_term_id,
        ingress_position: Some(session.taken().position),
        ingress_session_id: session.taken().session_id,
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
