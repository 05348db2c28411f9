//! Dispatch of egress messages, which separates those for the application from the events that the
//! session handles itself (08 §4.5).

use taranis_runtime::sbe::{Decode as _, Malformed, Message as _};
use taranis_transport::log::{Action, Fragment};

use super::{
    admin::AdminResponse,
    egress::Egress,
    session::{SessionInfo, delivery::Delivery, numbering::Numbering, windowed::Windowed},
    typed::replies::Replies,
};
use crate::consensus::codecs::{
    EgressMessage, EventCode,
    callers::ResponseTag,
    pack::Pack,
    resumption::{AnswersPending, ResumeToken},
    session::SessionMessage,
    transfer::{HandingOver, Invitation},
};
use crate::consensus::types::Notification;

/// The results of one egress poll, other than the messages passed to the application.
#[derive(Default)]
pub(crate) struct PollOutcome {
    pub(super) change: Option<Change>,
    pub(super) malformed: Option<Malformed>,
    pub(super) deferral: Deferral,
    /// A token for the session to take before the next message.
    pub(super) token: Option<ResumeToken>,
    /// Whether responses were found to be lost. The application learns that before any later message.
    pub(super) has_lost: bool,
}

/// Whether to leave a `NewLeaderEvent` unread if it is not on the current leader's image. The
/// session can then first read the old leader's report of which messages it accepted.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Deferral {
    #[default]
    Off,
    On,
    /// An event has been left unread.
    Used,
}

/// Where a message of the egress comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) leadership_term_id: i64,
    /// Whether the service has sent it before it came to the pending request. Only a Taranis service says so,
    /// and only to a caller.
    pub(crate) is_before_request: Option<bool>,
}

impl Origin {
    pub(super) const fn untagged(leadership_term_id: i64) -> Self {
        Self {
            leadership_term_id,
            is_before_request: None,
        }
    }
}

pub(crate) enum Change {
    NewLeader(NewLeader),
    HandingOver(HandingOver),
    Invitation(Invitation),
    AnswersPending(AnswersPending),
    Admin(AdminResponse),
    Closed,
}

pub(crate) struct NewLeader {
    pub(super) leadership_term_id: i64,
    pub(super) leader_member_id: i32,
    pub(super) image_id: i32,
    pub(super) ingress_endpoints: String,
}

impl PollOutcome {
    pub(super) fn on_message(
        &mut self,
        message: &Fragment<'_>,
        known: &SessionInfo,
        delivery: &mut Delivery,
        replies: Option<&mut Replies>,
        handler: &mut impl FnMut(Origin, Egress<'_>),
    ) -> Action {
        // The session must apply a change of its state, such as a new leader, before it reads any
        // further message from any leader's image.
        if self.change.is_some() || self.has_lost {
            return Action::Abort;
        }
        let image_id = message.header.session_id;
        let decoded = match SessionMessage::decode_usual(message.payload) {
            Some(usual) => Ok(EgressMessage::SessionMessage(usual)),
            None if Pack::is_pack(message.payload) => {
                if !delivery.is_plain() {
                    let taken = on_pack(message, known, delivery, replies, handler);
                    self.malformed = taken.err().or(self.malformed);
                }
                return Action::Continue;
            }
            None => EgressMessage::decode(message.payload),
        };
        match decoded {
            Ok(EgressMessage::NewLeaderEvent(_))
                if self.deferral != Deferral::Off && image_id != known.image_id =>
            {
                self.deferral = Deferral::Used;
                return Action::Abort;
            }
            Ok(EgressMessage::ResumeToken(token))
                if token.cluster_session_id == known.cluster_session_id =>
            {
                self.token = Some(token);
            }
            Ok(EgressMessage::Unknown(header))
                if header.template_id == Notification::TEMPLATE_ID =>
            {
                match (Notification::decode(message.payload), replies) {
                    (Ok(it), Some(replies))
                        if it.cluster_session_id == known.cluster_session_id =>
                    {
                        replies.on_notification(&it, known.leadership_term_id);
                    }
                    (decoded, _) => self.malformed = decoded.err().or(self.malformed),
                }
            }
            Ok(EgressMessage::Unknown(_)) => {
                let taken = delivery.on_message(message.payload, known, replies);
                self.malformed = taken.err().or(self.malformed);
                self.has_lost = delivery
                    .windowed_mut()
                    .is_some_and(Windowed::has_lost_responses);
            }
            // An exactly-once session reports its new leader once it knows what was lost.
            Ok(egress @ EgressMessage::NewLeaderEvent(_)) if !delivery.is_plain() => {
                dispatch(&egress, known, image_id, self, &mut |_, _| {});
            }
            Ok(egress) => {
                let mine = known.cluster_session_id;
                let tag = ResponseTag::decode(message.header.reserved_value);
                let count = Some(tag.count).filter(|it| *it > 0);
                let caller = delivery.numbering().map(Numbering::caller);
                let is_before_request = caller.zip(count).map(|(it, n)| it.is_before_request(n));
                let reply = match &egress {
                    EgressMessage::SessionMessage(it) if it.header.cluster_session_id == mine => {
                        Some((
                            it.header.leadership_term_id,
                            it.header.timestamp,
                            Ok(it.payload),
                        ))
                    }
                    EgressMessage::SessionEvent(it)
                        if it.cluster_session_id == mine && it.code == EventCode::Error =>
                    {
                        count.map(|_| (it.leadership_term_id, it.correlation_id, Err(it.detail)))
                    }
                    _ => None,
                };
                if let Some((term, stamp, reply)) = reply {
                    if !delivery.on_reply(term, tag, reply) {
                        return Action::Continue;
                    }
                    if let Some(replies) = replies.filter(|_| delivery.has_window()) {
                        replies.push(tag.count, stamp, reply);
                    }
                }
                dispatch(
                    &egress,
                    known,
                    image_id,
                    self,
                    &mut |leadership_term_id, it| {
                        handler(
                            Origin {
                                leadership_term_id,
                                is_before_request,
                            },
                            it,
                        );
                    },
                );
            }
            Err(error) => self.malformed = Some(error),
        }
        Action::Continue
    }
}

/// Passes the new responses in a pack to `handler`, if it is for this session.
#[inline(never)]
fn on_pack(
    message: &Fragment<'_>,
    known: &SessionInfo,
    delivery: &mut Delivery,
    mut replies: Option<&mut Replies>,
    handler: &mut impl FnMut(Origin, Egress<'_>),
) -> Result<(), Malformed> {
    let Pack { header, mut items } = Pack::decode(message.payload)?;
    if header.cluster_session_id != known.cluster_session_id {
        return Ok(());
    }
    let (term, mut timestamp) = (header.leadership_term_id, header.timestamp);
    let mut tag = ResponseTag::decode(message.header.reserved_value);
    tag.count = header.first;
    while let Some(item) = items.next() {
        let Some((step, payload)) = item.split_first() else {
            let item = items.next().unwrap_or_default();
            match (
                Notification::unpack(&header, tag.service_id, item),
                &mut replies,
            ) {
                (Some(it), Some(replies)) => replies.on_notification(&it, known.leadership_term_id),
                (Some(_), None) => {}
                (None, _) => timestamp = item.try_into().map_or(0, i64::from_le_bytes),
            }
            continue;
        };
        tag.count = tag.count.wrapping_add((*step).into());
        if delivery.on_reply(term, tag, Ok(payload)) {
            if let Some(replies) = &mut replies {
                replies.push(tag.count, timestamp, Ok(payload));
            }
            handler(
                Origin::untagged(term),
                Egress::Message { timestamp, payload },
            );
        }
    }
    Ok(())
}

/// Passes this session's messages to `handler`, and records state changes. Messages for other
/// sessions that share the egress stream are skipped. So are close and new leader events of an
/// earlier term, because the images of different leaders are read in any order.
fn dispatch(
    decoded: &EgressMessage<'_>,
    known: &SessionInfo,
    image_id: i32,
    poll_outcome: &mut PollOutcome,
    handler: &mut impl FnMut(i64, Egress<'_>),
) {
    let (mine, term) = (known.cluster_session_id, known.leadership_term_id);
    match decoded {
        EgressMessage::SessionMessage(message) if message.header.cluster_session_id == mine => {
            let (timestamp, payload) = (message.header.timestamp, message.payload);
            let egress = Egress::Message { timestamp, payload };
            handler(message.header.leadership_term_id, egress);
        }
        EgressMessage::SessionEvent(event) if event.cluster_session_id == mine => {
            if event.code == EventCode::Closed {
                if event.leadership_term_id < term {
                    return;
                }
                poll_outcome.change = Some(Change::Closed);
            }
            let egress = Egress::Session {
                correlation_id: event.correlation_id,
                code: event.code,
                detail: event.detail,
            };
            handler(event.leadership_term_id, egress);
        }
        EgressMessage::NewLeaderEvent(event)
            if event.cluster_session_id == mine && event.leadership_term_id >= term =>
        {
            poll_outcome.change = Some(Change::NewLeader(NewLeader {
                leadership_term_id: event.leadership_term_id,
                leader_member_id: event.leader_member_id,
                image_id,
                ingress_endpoints: event.ingress_endpoints.to_owned(),
            }));
            let egress = Egress::NewLeader {
                leadership_term_id: event.leadership_term_id,
                leader_member_id: event.leader_member_id,
            };
            handler(event.leadership_term_id, egress);
        }
        EgressMessage::AdminResponse(response) if response.cluster_session_id == mine => {
            poll_outcome.change = Some(Change::Admin(AdminResponse::of(response)));
        }
        EgressMessage::HandingOver(word)
            if word.cluster_session_id == mine && word.leadership_term_id == term =>
        {
            poll_outcome.change = Some(Change::HandingOver(*word));
        }
        EgressMessage::AnswersPending(pending) if pending.cluster_session_id == mine => {
            poll_outcome.change = Some(Change::AnswersPending(*pending));
        }
        EgressMessage::Invitation(invitation) if invitation.cluster_session_id == mine => {
            poll_outcome.change = Some(Change::Invitation(*invitation));
        }
        EgressMessage::SessionMessage(_)
        | EgressMessage::SessionEvent(_)
        | EgressMessage::NewLeaderEvent(_)
        | EgressMessage::Challenge(_)
        | EgressMessage::AdminResponse(_)
        | EgressMessage::HandingOver(_)
        | EgressMessage::AnswersPending(_)
        | EgressMessage::Invitation(_)
        | EgressMessage::ResumeToken(_)
        | EgressMessage::Unknown(_) => {}
    }
}
