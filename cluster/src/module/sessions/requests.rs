//! Handles the requests and messages that clients send on the ingress (09 §6.3, §6.4).

use taranis_runtime::sbe::Decode as _;
use taranis_transport::{
    client::ImageInfo,
    log::{Action, Fragment, Refused},
};

use super::{
    egress::{Egress, Response},
    fault::SessionFault,
    ingress::Ingress,
    log_publisher::{LogPublisher, NotAppended},
    pending::{Answer, Connecting},
    session::IngressPosition,
    table::{PROTOCOL_VERSION, SessionRole, Sessions, Time},
};
use crate::codecs::{
    CloseReason, EventCode, IngressMessage, SessionMessage, SessionMessageHeader,
    ingress::SessionConnectRequest,
    resumption::{self, ResumeToken},
};
use crate::dropped;

/// The maximum number of pending redirects and rejections per ingress image.
const ANSWERS_OF_CLIENT: usize = 16;
/// The maximum number of pending redirects and rejections in total.
const ANSWERS_MAX: usize = 256;

impl Sessions {
    /// Polls client messages, up to `ingress_fragment_limit` fragments, and returns the work count.
    ///
    /// A leader reads nothing until it has appended its term's first event, because it may not
    /// respond before then. A message that the log back-pressures stays in its image and is read
    /// again.
    pub fn poll_ingress(
        &mut self,
        ingress: &mut Ingress,
        mut post: SessionRole<'_>,
        time: Time,
    ) -> usize {
        if matches!(&post, SessionRole::Leader(log) if !log.has_begun()) {
            return 0;
        }
        let is_leader = matches!(post, SessionRole::Leader(_));
        ingress.track(|image| {
            self.forget_requests_of(image);
            if is_leader {
                self.on_unavailable_image(image);
            }
        });
        let limit = self.settings.ingress_fragment_limit;
        ingress.poll(limit, |image, fragment| {
            self.on_ingress(&fragment, image, &mut post, time)
        })
    }

    /// Closes the sessions of an unavailable image. Messages may have been lost with the image, and
    /// services must never see a gap.
    fn on_unavailable_image(&mut self, image: i64) {
        self.by_id.for_each_mut(|_, session| {
            if session.is_open() && session.ingress_image == Some(image) {
                session.close(CloseReason::Timeout);
            }
        });
    }

    /// Drops the pending requests of a client that has closed its ingress publication.
    fn forget_requests_of(&mut self, image: i64) {
        self.answers.retain(|answer| answer.ingress_image != image);
        let is_its = |request: &Connecting| request.ingress_image == Some(image);
        while let Some(at) = self.connecting.iter().position(is_its) {
            let id = self.connecting.remove(at).id;
            self.settle(id);
        }
    }

    fn on_ingress(
        &mut self,
        fragment: &Fragment<'_>,
        image: &ImageInfo,
        post: &mut SessionRole<'_>,
        time: Time,
    ) -> Action {
        let taken = IngressPosition::from(&fragment.header);
        let message = match IngressMessage::decode(fragment.payload) {
            Ok(message) => message,
            Err(malformed) => {
                self.report(SessionFault::Ingress(malformed));
                return Action::Continue;
            }
        };
        match (message, post) {
            (IngressMessage::SessionMessage(message), SessionRole::Leader(log)) => {
                return self.on_message(&message, (image, taken), (log, time));
            }
            (IngressMessage::SessionConnectRequest(request), post) => {
                self.on_connect(
                    &request,
                    image,
                    (matches!(post, SessionRole::Leader(_)), time),
                );
            }
            (IngressMessage::SessionKeepAlive(sign), SessionRole::Leader(log))
                if sign.leadership_term_id == log.leadership_term_id() =>
            {
                if let Some(session) = self.session_of(sign.cluster_session_id, image) {
                    session.heard_ns = time.mono_ns;
                    session.taken = taken;
                }
            }
            (IngressMessage::SessionCloseRequest(request), SessionRole::Leader(log))
                if request.leadership_term_id == log.leadership_term_id() =>
            {
                let id = request.cluster_session_id;
                if let Some(session) = self.session_of(id, image) {
                    session.close(CloseReason::ClientAction);
                    session.egress.disconnect();
                    self.append_close((id, CloseReason::ClientAction), log, time);
                }
            }
            (IngressMessage::AdminRequest(request), SessionRole::Leader(log))
                if request.leadership_term_id == log.leadership_term_id() =>
            {
                if self.session_of(request.cluster_session_id, image).is_some() {
                    self.on_admin_request(&request);
                }
            }
            (IngressMessage::ChallengeResponse(response), SessionRole::Leader(_)) => {
                self.on_response_from(Some(image.correlation_id()), &response, time);
            }
            (IngressMessage::Unknown(_), SessionRole::Leader(_)) => {
                if let Ok(message) = ResumeToken::decode(fragment.payload)
                    && let Some(session) = self.by_id.get_mut(message.cluster_session_id)
                {
                    session.on_token(&message, image.correlation_id());
                }
            }
            // Ignore messages for another term, leader-only messages on a follower, and unknown
            // messages from newer clients.
            (
                IngressMessage::SessionMessage(_)
                | IngressMessage::SessionKeepAlive(_)
                | IngressMessage::SessionCloseRequest(_)
                | IngressMessage::AdminRequest(_)
                | IngressMessage::ChallengeResponse(_)
                | IngressMessage::Unknown(_),
                _,
            ) => {}
        }
        Action::Continue
    }

    #[inline]
    fn on_message(
        &mut self,
        message: &SessionMessage<'_>,
        (image, taken): (&ImageInfo, IngressPosition),
        (log, time): (&mut LogPublisher, Time),
    ) -> Action {
        let id = message.header.cluster_session_id;
        if message.header.leadership_term_id != log.leadership_term_id() {
            return Action::Continue;
        }
        let Some(session) = self.session_of(id, image) else {
            return Action::Continue;
        };
        match log.append_message(id, time.timestamp, message.payload) {
            Ok(_) => {
                session.heard_ns = time.mono_ns;
                session.taken = taken;
                session.time_of_last_activity = time.timestamp;
                Action::Continue
            }
            // The message can never fit, so it is dropped, but only once the client has been
            // notified. If the client is not connected, its session times out meanwhile.
            Err(NotAppended::Refused(refused @ Refused::MessageTooLong { max, .. })) => {
                if !self.notify_too_long(id, message.payload.len(), max) {
                    return Action::Abort;
                }
                if let Some(session) = self.session_of(id, image) {
                    session.heard_ns = time.mono_ns;
                    session.taken = taken;
                }
                self.report(SessionFault::Message { id, refused });
                Action::Continue
            }
            Err(not_appended) => {
                self.report_lasting(not_appended);
                Action::Abort
            }
        }
    }

    /// Notifies a client that its message is dropped, and returns whether the event was sent. `max`
    /// is the log's limit, which includes the session header.
    #[cold]
    fn notify_too_long(&self, id: i64, length: usize, max: usize) -> bool {
        let max = max.saturating_sub(SessionMessageHeader::LENGTH);
        let detail = dropped::detail(id, length, max);
        let session = self.by_id.get(id);
        session.is_some_and(|it| self.send_event(&it.egress, (id, -1), EventCode::Error, &detail))
    }

    fn on_connect(
        &mut self,
        request: &SessionConnectRequest<'_>,
        image: &ImageInfo,
        (is_leader, time): (bool, Time),
    ) {
        let channel = match self.settings.refine(request.response_channel) {
            Ok(channel) => channel.into_boxed_str(),
            Err(error) => return self.report(SessionFault::ResponseChannel(error)),
        };
        if is_leader && self.is_repetition(request.correlation_id, image.correlation_id()) {
            return;
        }
        let refusal = if is_leader {
            self.refusal(request.version)
        } else {
            let endpoints = self.settings.ingress_endpoints.clone();
            Some((EventCode::Redirect, endpoints))
        };
        let ingress_image = image.correlation_id();
        if refusal.is_some() && !self.has_room_for_answer(ingress_image) {
            return;
        }
        let id = if is_leader {
            self.take_session_id()
        } else {
            -1
        };
        let (correlation_id, stream_id) = (request.correlation_id, request.response_stream_id);
        let response = Response { channel, stream_id };
        let Some((code, detail)) = refusal else {
            let auth_state = self.begin_authentication(id, request.encoded_credentials, time);
            self.connecting.push(Connecting {
                id,
                correlation_id,
                response,
                egress: self.connect(id, &session_info(request.client_info, image)),
                ingress_image: Some(ingress_image),
                auth_state,
                was_connected: false,
                since_ns: None,
            });
            return;
        };
        if is_leader {
            self.report(SessionFault::Rejected {
                code,
                detail: detail.clone(),
                member_id: self.settings.member_id,
                id,
            });
        }
        self.answer(Answer {
            id,
            correlation_id,
            response,
            egress: Egress::for_one_answer(),
            ingress_image,
            code,
            detail,
            since_ns: None,
        });
    }

    /// Returns whether a Taranis client repeats a connect request that this leader has accepted. If
    /// its session is open already, the client is told so again.
    fn is_repetition(&mut self, correlation_id: i64, image: i64) -> bool {
        if !resumption::is_marked(correlation_id) {
            return false;
        }
        let request = (correlation_id, Some(image));
        let mut connecting = self.connecting.iter();
        let mut is_known = connecting.any(|it| (it.correlation_id, it.ingress_image) == request);
        self.by_id.for_each_mut(|_, session| {
            if session.is_open() && (session.correlation_id, session.ingress_image) == request {
                (session.unsent.open, is_known) = (true, true);
            }
        });
        is_known
    }

    /// Returns whether another redirect or rejection may be queued for this image.
    ///
    /// Each one holds a publication until the client connects or the session timeout expires. The
    /// limit per image stops one client from starving others. A client that gets no response
    /// retries.
    pub(super) fn has_room_for_answer(&mut self, ingress_image: i64) -> bool {
        let answers = self.answers.iter();
        let of_client = answers.filter(|answer| answer.ingress_image == ingress_image);
        let has_room = of_client.count() < ANSWERS_OF_CLIENT && self.answers.len() < ANSWERS_MAX;
        if !has_room && !self.is_flooded {
            self.report(SessionFault::Flood);
        }
        self.is_flooded = !has_room;
        has_room
    }

    /// Returns the event code and detail with which to reject a connect request, if it must be
    /// rejected.
    fn refusal(&self, version: i32) -> Option<(EventCode, String)> {
        if let Some(detail) = fault_of_version(version) {
            return Some((EventCode::Error, detail));
        }
        let sessions = self.connecting.len() + self.by_id.len();
        let is_full = sessions >= self.settings.max_concurrent_sessions;
        is_full.then(|| (EventCode::Error, "concurrent session limit".to_owned()))
    }

    pub(super) fn report_lasting(&mut self, not_appended: NotAppended) {
        if !not_appended.is_temporary() {
            self.report(SessionFault::Log(not_appended));
        }
    }
}

/// Returns the description of a client for the label of its session counter.
fn session_info(client_info: &str, image: &ImageInfo) -> String {
    let (source, session) = (image.source_identity(), image.session_id());
    let separator = if client_info.is_empty() { "" } else { " " };
    format!("{client_info}{separator}sourceIdentity={source} sessionId={session}")
}

/// Returns an error message if the major protocol version differs from this member's.
pub(super) fn fault_of_version(version: i32) -> Option<String> {
    (version >> 16 != PROTOCOL_VERSION >> 16).then(|| {
        let (version, own) = (dotted(version), dotted(PROTOCOL_VERSION));
        format!("invalid client version {version}, cluster is {own}")
    })
}

/// Formats a packed version as `major.minor.patch`.
fn dotted(version: i32) -> String {
    let part = |shift: i32| (version >> shift) & 0xFF;
    format!("{}.{}.{}", part(16), part(8), part(0))
}
