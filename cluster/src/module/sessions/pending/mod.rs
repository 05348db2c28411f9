//! The leader's connect requests, from their arrival until their open event is appended (09 §6.3).

pub(super) mod admission;
pub(super) mod ids;
pub(super) mod member_streams;

use std::{collections::VecDeque, mem};

use taranis_runtime::sbe::Message as _;

use super::{
    answers::{Answer, Answers},
    egress::{Egress, Progress, Response},
    ingress::image_index::ImageIndex,
    log_publisher::LogPublisher,
    messenger::Messenger,
    open::{
        OpenSessions,
        check::{SLICE, Upkeep},
    },
    session::ClusterSession,
    table::Time,
};
use crate::consensus::codecs::{EventCode, log::SessionOpenEvent};
use admission::{AuthState, Authentication};

/// A connect request on the leader whose open event has not been appended yet.
#[derive(Debug)]
pub(crate) struct ConnectRequest {
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    pub(super) egress: Egress,
    pub(super) ingress_image: Option<i64>,
    pub(super) auth_state: AuthState,
    /// The principal of the client's key, which counts if it has no other.
    pub(super) key: Option<Box<[u8]>>,
    /// Whether the egress has ever been connected. If it disconnects, the client has given up.
    pub(super) was_connected: bool,
    /// The monotonic time from which the client's timeout runs. `None` until the response
    /// publication is added, since that delay is not the client's.
    pub(super) since_ns: Option<i64>,
}

/// The connect requests in progress.
#[derive(Debug, Default)]
pub(crate) struct ConnectRequests {
    queue: VecDeque<ConnectRequest>,
    by_image: ImageIndex,
    /// The number of requests that the current pass has yet to visit.
    left: usize,
    /// Whether the log has refused an open event in the last pass over the requests.
    awaits_log: bool,
}

/// The other parts of the session table that a connect request passes through.
pub(crate) struct Admission<'a> {
    pub(super) authentication: &'a mut Authentication,
    pub(super) answers: &'a mut Answers,
    pub(super) open: &'a mut OpenSessions,
    pub(super) upkeep: &'a mut Upkeep,
    pub(super) messenger: &'a mut Messenger,
}

impl ConnectRequests {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns whether an open event waits for room in the log.
    #[inline]
    pub(super) const fn awaits_log(&self) -> bool {
        self.awaits_log
    }

    /// Returns whether the current pass has requests left to visit.
    pub(super) const fn is_behind(&self) -> bool {
        self.left > 0
    }

    /// Begins a pass in which `check` visits each request once.
    pub(super) fn begin_pass(&mut self) {
        self.left = self.len();
        self.awaits_log = false;
    }

    pub(super) fn push(&mut self, request: ConnectRequest) {
        self.by_image.add(request.ingress_image, request.id);
        self.queue.push_back(request);
    }

    /// Returns whether a request with this correlation id has arrived through `image`.
    pub(super) fn contains(&mut self, correlation_id: i64, image: i64) -> bool {
        let request = (correlation_id, Some(image));
        self.has_image(image)
            && self
                .queue
                .iter()
                .any(|it| (it.correlation_id, it.ingress_image) == request)
    }

    fn has_image(&mut self, image: i64) -> bool {
        self.by_image.ids(image).next().is_some()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ConnectRequest> {
        self.queue.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut ConnectRequest> {
        self.queue.iter_mut()
    }

    /// Drops the requests of a client that has closed its ingress publication.
    pub(super) fn forget_image(&mut self, image: i64, authentication: &mut Authentication) {
        if !self.has_image(image) {
            return;
        }
        self.queue.retain(|request| {
            let is_its = request.ingress_image == Some(image);
            if is_its {
                self.by_image.remove(request.ingress_image, request.id);
                authentication.settle(request.id);
            }
            !is_its
        });
    }

    /// Ends all requests, because an election begins.
    pub(super) fn close_all(&mut self, authentication: &mut Authentication, messenger: &Messenger) {
        self.by_image.clear();
        self.left = 0;
        self.awaits_log = false;
        for request in self.queue.drain(..) {
            messenger.send_event(
                &request.egress,
                request.id,
                request.correlation_id,
                EventCode::Closed,
                "election",
            );
            authentication.settle(request.id);
        }
    }

    /// Advances the next slice of the pass, and returns how many have ended.
    pub(super) fn check(
        &mut self,
        mut parts: Admission<'_>,
        log: &mut LogPublisher,
        time: Time,
    ) -> usize {
        let before = self.len();
        let left = self.left.min(before);
        self.left = left.saturating_sub(SLICE);
        for _ in 0..left.min(SLICE) {
            let Some(mut request) = self.queue.pop_front() else {
                break;
            };
            if request.advance(&mut parts, log, time, &mut self.awaits_log) {
                self.queue.push_back(request);
            } else {
                self.by_image.remove(request.ingress_image, request.id);
                parts.authentication.settle(request.id);
            }
        }
        before - self.len()
    }
}

impl ConnectRequest {
    /// Advances the request, and returns whether it is still pending. Sets `awaits_log` if the log
    /// refuses its open event.
    fn advance(
        &mut self,
        parts: &mut Admission<'_>,
        log: &mut LogPublisher,
        time: Time,
        awaits_log: &mut bool,
    ) -> bool {
        let timeout_ns = parts.messenger.settings().session_timeout.0;
        if is_over(self.since_ns, time.mono_ns, timeout_ns) {
            parts.upkeep.count_timeout();
            return false;
        }
        match parts
            .messenger
            .poll(&mut self.egress, &self.response, self.id)
        {
            Progress::Added => self.since_ns = Some(time.mono_ns),
            Progress::NotConnected if self.was_connected => return false,
            Progress::Connected => {
                self.was_connected = true;
                parts.authentication.poll(self, parts.messenger, time);
                match self.auth_state {
                    AuthState::Authenticated(_) if self.egress.has_window() => {
                        let is_open = self.open(parts, log, time);
                        *awaits_log |= !is_open;
                        return !is_open;
                    }
                    AuthState::Rejected => {
                        self.reject(parts.answers, parts.messenger);
                        return false;
                    }
                    AuthState::Authenticated(_)
                    | AuthState::CredentialsReceived
                    | AuthState::ToChallenge(_)
                    | AuthState::Challenged => {}
                }
            }
            Progress::Awaited | Progress::NotConnected => {}
            Progress::Absent => return false,
        }
        true
    }

    /// Opens the session. Returns `false` if the open event could not be appended.
    fn open(&mut self, parts: &mut Admission<'_>, log: &mut LogPublisher, time: Time) -> bool {
        let event = SessionOpenEvent {
            leadership_term_id: log.leadership_term_id(),
            correlation_id: self.correlation_id,
            cluster_session_id: self.id,
            timestamp: time.timestamp,
            response_stream_id: self.response.stream_id,
            response_channel: &self.response.channel,
            encoded_principal: match (self.auth_state.principal(), &self.key) {
                ([], Some(key)) => key,
                (principal, _) => principal,
            },
        };
        let position = match log.offer(&[&event.to_vec()]) {
            Ok(position) => position,
            Err(not_appended) => {
                parts.messenger.report_lasting(not_appended);
                return false;
            }
        };
        let egress = mem::take(&mut self.egress);
        let session = ClusterSession::opened(&event, position).accepted(
            egress,
            self.ingress_image,
            time.mono_ns,
        );
        parts.upkeep.watch(&session);
        parts.open.on_open_appended(session);
        true
    }

    /// Sends an authentication rejection. If the send fails, queues it if there is room.
    fn reject(&mut self, answers: &mut Answers, messenger: &mut Messenger) {
        let code = EventCode::AuthenticationRejected;
        let detail = "session failed authentication";
        if messenger.send_event(&self.egress, self.id, self.correlation_id, code, detail) {
            return;
        }
        let ingress_image = self.ingress_image.unwrap_or(-1);
        if answers.has_room(ingress_image, messenger) {
            answers.push(Answer {
                id: self.id,
                correlation_id: self.correlation_id,
                response: self.response.clone(),
                egress: mem::take(&mut self.egress),
                ingress_image,
                code,
                detail: detail.to_owned(),
                since_ns: self.since_ns,
            });
        }
    }
}

/// Returns whether more than `timeout_ns` has passed since `since_ns`, if that is set.
pub(super) fn is_over(since_ns: Option<i64>, now_ns: i64, timeout_ns: i64) -> bool {
    since_ns.is_some_and(|since| now_ns.saturating_sub(since) > timeout_ns)
}
