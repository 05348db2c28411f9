//! Handles the requests and messages that clients send on the ingress (09 §6.3, §6.4).

use std::iter;

use taranis_transport::{
    client::ImageInfo,
    log::{Action, Fragment, Refused},
};

use super::{
    answers::Answer,
    egress::{Egress, Progress, Response},
    fault::SessionFault,
    ingress::Ingress,
    limits::{Limited, Places},
    log_publisher::{LogPublisher, NotAppended},
    packer::{Appending, NotTaken},
    pending::ConnectRequest,
    session::IngressPosition,
    table::{SessionRole, Sessions, Time},
};
use crate::{
    client::PROTOCOL_VERSION,
    consensus::{
        codecs::{
            CloseReason, EventCode, IngressMessage, SessionMessage, SessionMessageHeader,
            ingress::SessionConnectRequest, pack::Pack, resumption,
        },
        dropped,
        identity::{Identity, Trailer},
    },
};

/// The image of a message, and the position that it has been read to.
#[derive(Clone, Copy)]
struct Source<'a> {
    image: &'a ImageInfo,
    taken: IngressPosition,
}

impl Sessions {
    /// Polls client messages, up to `ingress_fragment_limit` fragments, and returns the work count.
    ///
    /// A leader reads nothing until it has appended its term's first event, because it may not
    /// respond before then. A message that the log back-pressures stays in its image and is read
    /// again.
    pub(super) fn poll_ingress(
        &mut self,
        ingress: &mut Ingress,
        mut role: SessionRole<'_>,
        time: Time,
    ) -> usize {
        if matches!(&role, SessionRole::Leader(log) if !log.has_begun()) {
            return 0;
        }
        let is_leader = matches!(role, SessionRole::Leader(_));
        ingress.track(|image| {
            self.answers.forget_image(image);
            self.connecting
                .forget_image(image, &mut self.authentication);
            if is_leader {
                self.on_unavailable_image(image);
            }
        });
        let limit = self.messenger.settings().ingress_fragment_limit;
        let polled = ingress.poll(limit, |image, fragment| {
            self.on_ingress(&fragment, image, &mut role, time)
        });
        if let SessionRole::Leader(log) = role {
            self.flush_pack(log, time);
        }
        polled
    }

    /// Appends the requests that wait to be packed. Every other entry must follow them.
    #[inline]
    fn flush_pack(&mut self, log: &mut LogPublisher, time: Time) {
        let Some(id) = self.packer.session_id() else {
            return;
        };
        let session = self.open.get_mut(id);
        let mut to = Appending {
            id,
            session: session.expect("a session is removed only after its requests"),
            table: Some(&mut self.callers.table),
            log,
            timestamp: time.timestamp,
        };
        if let Err(refused) = self.packer.flush(&mut to) {
            self.upkeep.close(to.session, CloseReason::Timeout);
            self.messenger.report_lasting(refused);
        }
    }

    /// Closes the sessions of an unavailable image. Messages may have been lost with the image, and
    /// services must never see a gap.
    fn on_unavailable_image(&mut self, image: i64) {
        self.open.for_each_of_image(image, |session| {
            self.upkeep.close(session, CloseReason::Timeout);
        });
    }

    fn on_ingress(
        &mut self,
        fragment: &Fragment<'_>,
        image: &ImageInfo,
        role: &mut SessionRole<'_>,
        time: Time,
    ) -> Action {
        let taken = IngressPosition::from(&fragment.header);
        let is_leader = matches!(role, SessionRole::Leader(_));
        let decoded = match SessionMessage::decode_usual(fragment.payload) {
            Some(message) => Ok(IngressMessage::SessionMessage(message)),
            None if Pack::is_pack(fragment.payload) => {
                return self.on_pack(fragment, image, role, time);
            }
            None => IngressMessage::decode(fragment.payload),
        };
        let message = match decoded {
            Ok(message) => message,
            Err(malformed) => {
                self.messenger.report(SessionFault::Ingress(malformed));
                return Action::Continue;
            }
        };
        if let SessionRole::Leader(log) = role
            && !matches!(message, IngressMessage::SessionMessage(_))
        {
            self.flush_pack(log, time);
        }
        match (message, role) {
            (
                IngressMessage::SessionMessage(SessionMessage { header, payload }),
                SessionRole::Leader(log),
            ) => {
                log.set_last(header.cluster_session_id, fragment.header.reserved_value);
                let action = self.on_messages(
                    &header,
                    iter::once(payload),
                    Source { image, taken },
                    log,
                    time,
                );
                return self.note_hold(action, header.cluster_session_id, time);
            }
            (IngressMessage::SessionConnectRequest(request), _) => {
                let cluster = Trailer::of(fragment.payload).and_then(|it| it.identity);
                self.on_connect(&request, cluster, image, is_leader, time);
            }
            (IngressMessage::Query(query), _) => {
                let action =
                    (self.queries).on_query(&mut self.open, &query, image, is_leader, time);
                return self.note_hold(action, query.cluster_session_id, time);
            }
            (message, SessionRole::Leader(log)) => {
                self.on_control(message, Source { image, taken }, log, time);
            }
            // The other messages are only for the leader.
            (_, SessionRole::Follower) => {}
        }
        Action::Continue
    }

    /// Handles a message by which a client manages its session with the leader.
    fn on_control(
        &mut self,
        message: IngressMessage<'_>,
        Source { image, taken }: Source<'_>,
        log: &mut LogPublisher,
        time: Time,
    ) {
        match message {
            IngressMessage::SessionKeepAlive(sign)
                if sign.leadership_term_id == log.leadership_term_id() =>
            {
                if let Some(session) =
                    self.open
                        .of_sender(sign.cluster_session_id, image, &mut self.messenger)
                {
                    session.on_heard(time.mono_ns);
                    session.on_taken(taken);
                }
            }
            IngressMessage::SessionCloseRequest(request)
                if request.leadership_term_id == log.leadership_term_id() =>
            {
                let id = request.cluster_session_id;
                if let Some(session) = self.open.of_sender(id, image, &mut self.messenger) {
                    self.upkeep.close(session, CloseReason::ClientAction);
                    session.disconnect();
                    self.callers.on_client_close(id);
                    let (open, messenger) = (&mut self.open, &mut self.messenger);
                    self.upkeep.append_close(id, open, messenger, log, time);
                }
            }
            IngressMessage::AdminRequest(request)
                if request.leadership_term_id == log.leadership_term_id() =>
            {
                if self
                    .open
                    .of_sender(request.cluster_session_id, image, &mut self.messenger)
                    .is_some()
                {
                    self.admin
                        .on_request(&request, &self.open, &mut self.authentication);
                }
            }
            IngressMessage::ChallengeResponse(response) => {
                let (requests, image) = (self.connecting.iter_mut(), Some(image.correlation_id()));
                self.authentication
                    .on_challenge_response(requests, image, &response, time);
            }
            IngressMessage::ResumeToken(token) => {
                self.open
                    .on_token(&token, image.correlation_id(), &self.messenger);
            }
            IngressMessage::Bind(bind) if bind.leadership_term_id == log.leadership_term_id() => {
                let id = bind.cluster_session_id;
                if (self.open.of_sender(id, image, &mut self.messenger)).is_some() {
                    self.callers.on_bind(bind);
                }
            }
            IngressMessage::Receipt(receipt) => {
                let id = receipt.cluster_session_id;
                if (self.open.of_sender(id, image, &mut self.messenger)).is_some() {
                    self.callers.on_receipt(receipt);
                }
            }
            IngressMessage::Release(release) => {
                let id = release.cluster_session_id;
                if (self.open.of_sender(id, image, &mut self.messenger)).is_some() {
                    self.callers.on_release(id);
                }
            }
            // Ignore messages for another term, and unknown messages from newer clients.
            IngressMessage::SessionMessage(_)
            | IngressMessage::SessionConnectRequest(_)
            | IngressMessage::Query(_)
            | IngressMessage::SessionKeepAlive(_)
            | IngressMessage::SessionCloseRequest(_)
            | IngressMessage::AdminRequest(_)
            | IngressMessage::Bind(_)
            | IngressMessage::Unknown(_) => {}
        }
    }

    /// Passes on the `action` for a message of session `id`, and notes if it holds the image back.
    #[inline]
    fn note_hold(&mut self, action: Action, id: i64, time: Time) -> Action {
        if action == Action::Abort {
            let timeout_ns = self.messenger.settings().session_timeout.0;
            (self.upkeep).on_held(id, &mut self.open, time.mono_ns, timeout_ns);
        }
        action
    }

    #[inline(never)]
    fn on_pack(
        &mut self,
        fragment: &Fragment<'_>,
        image: &ImageInfo,
        role: &mut SessionRole<'_>,
        time: Time,
    ) -> Action {
        match (Pack::decode(fragment.payload), role) {
            (Ok(Pack { header, items }), SessionRole::Leader(log)) => {
                let header = SessionMessageHeader {
                    leadership_term_id: header.leadership_term_id,
                    cluster_session_id: header.cluster_session_id,
                    timestamp: header.first,
                };
                log.set_last(header.cluster_session_id, fragment.header.reserved_value);
                let taken = IngressPosition::from(&fragment.header);
                let action = self.on_messages(&header, items, Source { image, taken }, log, time);
                return self.note_hold(action, header.cluster_session_id, time);
            }
            (Ok(_), SessionRole::Follower) => {}
            (Err(malformed), _) => self.messenger.report(SessionFault::Ingress(malformed)),
        }
        Action::Continue
    }

    /// Takes the requests of one message. If it must be read again, those that were taken are then skipped.
    #[inline]
    fn on_messages<'a>(
        &mut self,
        header: &SessionMessageHeader,
        mut requests: impl ExactSizeIterator<Item = &'a [u8]>,
        Source { image, taken }: Source<'_>,
        log: &mut LogPublisher,
        time: Time,
    ) -> Action {
        let id = header.cluster_session_id;
        if header.leadership_term_id != log.leadership_term_id() {
            return Action::Continue;
        }
        if self.packer.session_id().is_some_and(|it| it != id) {
            self.flush_pack(log, time);
        }
        let Some(session) = self.open.of_sender(id, image, &mut self.messenger) else {
            return Action::Continue;
        };
        if session.is_for_queries() {
            let query = requests.next().unwrap_or_default();
            return self.queries.on_plain(session, query, taken, time);
        }
        // An exactly-once client puts each message's number into the timestamp (09 §19.4 O 3).
        let (table, number) = (&mut self.callers.table, header.timestamp.wrapping_abs());
        let next = table.next_number(id);
        let expected = next.map_or(number, |it| it.wrapping_add(self.packer.count() as i64));
        let skipped = usize::try_from(expected.wrapping_sub(number)).unwrap_or(usize::MAX);
        // Only numbers show how much of a pack has been taken.
        if skipped >= requests.len() || next.is_none() && requests.len() > 1 {
            self.upkeep.close(session, CloseReason::ClientAction);
            self.messenger.report(SessionFault::OutOfOrder {
                id,
                number,
                expected: next.map_or(0, |_| expected),
            });
            return Action::Continue;
        }
        let may_pack = log.may_pack && next.is_some() && !table.ends_with(id);
        let mut to = Appending {
            id,
            session,
            table: next.map(|_| table),
            log,
            timestamp: time.timestamp,
        };
        for request in requests.skip(skipped) {
            if let Err(why) = self.packer.take(request, may_pack, &mut to) {
                return self.on_not_taken(why, id, request.len(), taken, time);
            }
        }
        to.session.on_heard(time.mono_ns);
        to.session.on_taken(taken);
        Action::Continue
    }

    #[cold]
    fn on_not_taken(
        &mut self,
        why: NotTaken,
        id: i64,
        length: usize,
        taken: IngressPosition,
        time: Time,
    ) -> Action {
        // The message can never fit, so it is dropped, but only once the client has been
        // notified. If the client is not connected, its session times out meanwhile.
        if let NotTaken::Refused(NotAppended::Refused(Refused::MessageTooLong { max, .. })) = why
            && !self.notify_too_long(id, length, max)
        {
            return Action::Abort;
        }
        let Some(session) = self.open.get_mut(id) else {
            return Action::Continue;
        };
        session.on_heard(time.mono_ns);
        match why {
            NotTaken::Throttled => {}
            NotTaken::Refused(NotAppended::Refused(refused @ Refused::MessageTooLong { .. })) => {
                session.on_taken(taken);
                self.messenger.report(SessionFault::Message { id, refused });
                return Action::Continue;
            }
            NotTaken::Refused(refused) => self.messenger.report_lasting(refused),
            NotTaken::Dropped(refused) => {
                self.upkeep.close(session, CloseReason::Timeout);
                self.messenger.report_lasting(refused);
            }
        }
        Action::Abort
    }

    /// Notifies a client that its message is dropped, and returns whether the event was sent. `max`
    /// is the log's limit, which includes the session header.
    #[cold]
    fn notify_too_long(&self, id: i64, length: usize, max: usize) -> bool {
        let max = max.saturating_sub(SessionMessageHeader::LENGTH);
        let detail = dropped::detail(id, length, max);
        let session = self.open.get(id);
        session.is_some_and(|it| {
            self.messenger
                .send_event(it.egress(), id, -1, EventCode::Error, &detail)
        })
    }

    /// Returns whether a Taranis client repeats a connect request that this leader has accepted. If
    /// its session is open already, the client is told so again.
    fn is_repetition(&mut self, correlation_id: i64, image: i64) -> bool {
        if !resumption::is_marked(correlation_id) {
            return false;
        }
        let mut is_known = self.connecting.contains(correlation_id, image);
        self.open.for_each_of_image(image, |session| {
            if session.correlation_id() == correlation_id {
                self.upkeep.confirm_again(session);
                is_known = true;
            }
        });
        is_known
    }

    /// Handles a connect request. A Taranis client that has had a session names its `cluster`.
    fn on_connect(
        &mut self,
        request: &SessionConnectRequest<'_>,
        cluster: Option<Identity>,
        image: &ImageInfo,
        is_leader: bool,
        time: Time,
    ) {
        let channel = match self.messenger.response_channel(request, image) {
            Ok(channel) => channel.into_boxed_str(),
            Err(error) => return self.messenger.report(SessionFault::ResponseChannel(error)),
        };
        if is_leader && self.is_repetition(request.correlation_id, image.correlation_id()) {
            return;
        }
        let (correlation_id, stream_id) = (request.correlation_id, request.response_stream_id);
        let response = Response { channel, stream_id };
        let refusal = if is_leader {
            self.refusal(request.version, cluster, &response)
        } else {
            let endpoints = self.messenger.ingress_endpoints().to_owned();
            Some((EventCode::Redirect, endpoints))
        };
        let ingress_image = image.correlation_id();
        if refusal.is_some() && !self.answers.has_room(ingress_image, &mut self.messenger) {
            return;
        }
        let id = if is_leader {
            self.ids.take(self.authentication.is_required())
        } else {
            -1
        };
        let Some((code, detail)) = refusal else {
            let auth_state = self
                .authentication
                .begin(id, request.encoded_credentials, time);
            let info = session_info(request.client_info, image);
            let cluster_id = self.messenger.settings().cluster_id;
            let mut egress = Egress::connect(self.messenger.aeron(), cluster_id, id, &info);
            let since_ns = self.request_publication(&mut egress, &response, id, time);
            self.connecting.push(ConnectRequest {
                id,
                correlation_id,
                response,
                egress,
                ingress_image: Some(ingress_image),
                auth_state,
                key: image
                    .peer_name()
                    .filter(|_| self.names_keys)
                    .map(super::session::key_principal),
                was_connected: false,
                since_ns,
            });
            return;
        };
        if is_leader {
            self.messenger.report(SessionFault::Rejected {
                code,
                detail: detail.clone(),
                member_id: self.messenger.settings().member_id,
                id,
            });
        }
        let mut egress = Egress::for_one_answer();
        let since_ns = self.request_publication(&mut egress, &response, id, time);
        self.answers.push(Answer {
            id,
            correlation_id,
            response,
            egress,
            ingress_image,
            code,
            detail,
            since_ns,
        });
    }

    /// Requests a new client's response publication without waiting for the next slow tick. Returns
    /// the monotonic time if it is added at once.
    fn request_publication(
        &mut self,
        egress: &mut Egress,
        response: &Response,
        id: i64,
        time: Time,
    ) -> Option<i64> {
        (self.messenger.poll(egress, response, id) == Progress::Added).then_some(time.mono_ns)
    }

    /// Returns the event code and detail with which to reject a connect request, if it must be
    /// rejected.
    fn refusal(
        &mut self,
        version: i32,
        cluster: Option<Identity>,
        response: &Response,
    ) -> Option<(EventCode, String)> {
        if let Some(detail) = fault_of_version(version) {
            return Some((EventCode::Error, detail));
        }
        if let Some(other) = cluster.filter(|it| Some(*it) != self.messenger.identity) {
            let detail = format!("the client belongs to cluster {other}, which is not this one");
            return Some((EventCode::Error, detail));
        }
        if Places(self, Limited::Sessions).has_room(response) {
            return None;
        }
        self.refused_for = Some(Limited::Sessions);
        Some((EventCode::Error, "concurrent session limit".to_owned()))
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
