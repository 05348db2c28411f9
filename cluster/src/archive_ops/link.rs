//! The control session with the local archive. It sends requests, matches responses by correlation
//! id, and collects recording signals.

use std::{collections::VecDeque, task::Poll};

use taranis_archive::{
    client::{
        ArchiveError, Incoming, Replay, Response, ResponseRoute, Session, Signal, unless_busy,
    },
    codecs::ControlResponseCode,
    recorder::UNSYNCED_SEGMENTS,
    segment::Geometry,
};
use taranis_runtime::retry_backoff::RetryBackoff;
use taranis_transport::log::Shape;

use super::{
    error::ArchiveOpError,
    orders::{Order, Orders},
    replication::ArchiveRoutes,
};

/// The maximum number of uncollected responses. The oldest are dropped first, since they belong to
/// abandoned tasks.
const ANSWERS_MAX: usize = 64;
/// The backoff between queries for the stop position of a recording that is being stopped. A slow
/// disk can delay the stop.
pub(crate) const END_BACKOFF: RetryBackoff = RetryBackoff::forgiving(1_000_000, 100_000_000);
/// A channel fragment that matches every channel.
const ANY_CHANNEL: &str = "aeron";

/// The parameters that a publication must match to extend a log recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogShape {
    pub(crate) initial_term_id: i32,
    pub(crate) term_length: i32,
    pub(crate) mtu_length: i32,
}

/// The fields of a recording descriptor that the module needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordingInfo {
    pub(crate) recording_id: i64,
    pub(crate) start_timestamp: i64,
    pub(crate) start_position: i64,
    /// The stop position, or -1 while the recording is active.
    pub(crate) stop_position: i64,
    pub(crate) shape: LogShape,
    pub(crate) segment_length: i32,
}

impl RecordingInfo {
    /// Returns the base position of the segment file that contains `position`.
    pub(crate) fn segment_base(&self, position: i64) -> Option<i64> {
        let shape = Shape::new(self.shape.term_length, self.shape.initial_term_id).ok()?;
        let geometry = Geometry::new(shape, self.segment_length).ok()?;
        Some(geometry.base(self.start_position, position))
    }

    /// Returns the position up to which a stopped recording is certainly on disk, at any sync
    /// level. Only the last `UNSYNCED_SEGMENTS` segment files can be unsynced.
    pub(crate) fn forced(&self) -> i64 {
        let last = self.segment_base((self.stop_position - 1).max(self.start_position));
        let before = i64::from(self.segment_length) * (UNSYNCED_SEGMENTS as i64 - 1);
        let forced = last.map_or(0, |last| last - before);
        forced.max(self.start_position)
    }
}

/// The control session with this node's archive.
#[derive(Debug)]
pub(crate) struct ArchiveLink {
    session: Session,
    answers: VecDeque<(i64, Answer)>,
    signals: Vec<Signal>,
    orders: Orders,
    /// The number of requests sent since the last call of `take_sent`.
    sent: usize,
    /// Tracks, for each other member's archive, whether to reach it through its response endpoint.
    routes: ArchiveRoutes,
    /// The id of the subscription of the latest replay over a response channel, and its request.
    replay_route: Option<Box<(i64, ResponseRoute)>>,
}

#[derive(Debug)]
enum Answer {
    Response(Response),
    RecordingInfo(RecordingInfo),
}

/// The state of a request that has one response and starts no lasting operation. Sending is retried
/// until the control stream accepts it.
#[derive(Debug, Default)]
pub(crate) enum Request {
    #[default]
    Unsent,
    /// The request was sent with this correlation id, and awaits its response.
    Sent(i64),
}

impl ArchiveLink {
    pub(crate) fn new(session: Session) -> Self {
        Self {
            session,
            answers: VecDeque::new(),
            signals: Vec::new(),
            orders: Orders::default(),
            sent: 0,
            routes: ArchiveRoutes::default(),
            replay_route: None,
        }
    }

    /// Returns the archive's id, which identifies its counters.
    pub(crate) fn archive_id(&self) -> i64 {
        self.session.archive_id()
    }

    /// Returns whether the archive has sent something, or has disconnected.
    #[inline]
    pub(crate) fn has_work(&mut self) -> bool {
        self.session.has_work()
    }

    /// Returns whether an abandoned operation has not ended. `poll` stops it.
    pub(crate) fn is_stopping(&self) -> bool {
        self.orders.has_abandoned()
    }

    /// Returns whether the archive has accepted an operation and has reported no failure of it.
    pub(crate) fn is_running(&self, order: &Order) -> bool {
        let sent = order.sent.as_deref();
        sent.is_some_and(|correlation_id| self.orders.is_running(*correlation_id))
    }

    /// Returns the number of requests sent since the last call.
    pub(crate) fn take_sent(&mut self) -> usize {
        std::mem::take(&mut self.sent)
    }

    /// Polls the archive's responses and signals. A malformed response is reported and skipped.
    pub(crate) fn poll(
        &mut self,
        report: impl FnOnce(ArchiveError),
    ) -> Result<usize, ArchiveOpError> {
        let polled = self.session.poll(|incoming| {
            if let Some(route) = &mut self.replay_route {
                route.1.on_incoming(&incoming);
            }
            match incoming {
                Incoming::Response(response) => {
                    let left = self.orders.take(response);
                    let answer = left.map(|one| (one.correlation_id, Answer::Response(one)));
                    self.answers.extend(answer);
                }
                Incoming::Descriptor(descriptor) => {
                    let described = RecordingInfo {
                        recording_id: descriptor.recording_id,
                        start_timestamp: descriptor.start_timestamp,
                        start_position: descriptor.start_position,
                        stop_position: descriptor.stop_position,
                        shape: LogShape {
                            initial_term_id: descriptor.initial_term_id,
                            term_length: descriptor.term_buffer_length,
                            mtu_length: descriptor.mtu_length,
                        },
                        segment_length: descriptor.segment_file_length,
                    };
                    let answer = Answer::RecordingInfo(described);
                    self.answers.push_back((descriptor.correlation_id, answer));
                }
                Incoming::Signal(signal) => {
                    self.orders.on_signal(&signal);
                    self.signals.push(signal);
                }
                Incoming::Challenged => {}
            }
        });
        while self.answers.len() > ANSWERS_MAX {
            self.answers.pop_front();
        }
        self.sent += self.orders.work(&mut self.session)?;
        match polled {
            Ok(polled) if polled == 0 && !self.session.is_connected() => {
                Err(ArchiveOpError::ArchiveGone)
            }
            Ok(polled) => Ok(polled),
            Err(error) => {
                report(error);
                Ok(1)
            }
        }
    }

    /// Takes the signals of a replication from a member's archive. They may confirm its route.
    pub(crate) fn take_signals_of(&mut self, replication_id: i64, member_id: i32) -> Vec<Signal> {
        let is_its = |signal: &mut Signal| signal.correlation_id == replication_id;
        let its = self.signals.extract_if(.., is_its);
        its.inspect(|signal| {
            self.routes.on_signal(member_id, signal);
            self.orders.on_signal_taken(signal);
        })
        .collect()
    }

    /// Returns whether an abandoned replication has left a recording to which nothing refers.
    pub(crate) const fn has_strays(&self) -> bool {
        !self.orders.strays.is_empty()
    }

    pub(super) fn take_stray(&mut self) -> Option<i64> {
        self.orders.strays.pop()
    }

    /// Takes the recording that an operation has created, once the archive has named it.
    pub(super) fn claim_recording(&mut self, order: &Order) -> Option<i64> {
        self.orders.claim(order)
    }

    /// Drops the remaining signals, which are for recordings that nothing is waiting for.
    pub(crate) fn forget_signals(&mut self) {
        self.signals.clear();
    }

    pub(crate) const fn routes(&mut self) -> &mut ArchiveRoutes {
        &mut self.routes
    }

    /// Advances a request whose response is a number. Returns the number once it has arrived.
    pub(crate) fn ask(
        &mut self,
        request: &mut Request,
        send: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> Result<Option<i64>, ArchiveOpError> {
        let sent = self.send(request, send)?;
        match sent.and_then(|correlation_id| self.take_answer(correlation_id)) {
            Some(Answer::Response(response)) => Ok(Some(response.into_result()?)),
            Some(Answer::RecordingInfo(_)) | None => Ok(None),
        }
    }

    /// Advances a request for a recording's descriptor. The result is `None` if the archive has no such
    /// recording.
    pub(crate) fn describe(
        &mut self,
        request: &mut Request,
        recording_id: i64,
    ) -> Result<Poll<Option<RecordingInfo>>, ArchiveOpError> {
        self.list(request, |session| session.list_recording(recording_id))
    }

    /// Like `describe`, but finds the first recording of a stream that has at least this id.
    pub(crate) fn find(
        &mut self,
        request: &mut Request,
        recording_id: i64,
        stream_id: i32,
    ) -> Result<Poll<Option<RecordingInfo>>, ArchiveOpError> {
        self.find_from(request, recording_id, ANY_CHANNEL, stream_id)
    }

    /// Finds the first recording of a stream that has at least this id, and whose channel contains
    /// the fragment.
    pub(crate) fn find_from(
        &mut self,
        request: &mut Request,
        recording_id: i64,
        fragment: &str,
        stream_id: i32,
    ) -> Result<Poll<Option<RecordingInfo>>, ArchiveOpError> {
        self.list(request, |session| {
            session.list_recordings_for_uri(recording_id, 1, fragment, stream_id)
        })
    }

    fn list(
        &mut self,
        request: &mut Request,
        send: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> Result<Poll<Option<RecordingInfo>>, ArchiveOpError> {
        let sent = self.send(request, send)?;
        match sent.and_then(|correlation_id| self.take_answer(correlation_id)) {
            Some(Answer::RecordingInfo(described)) => Ok(Poll::Ready(Some(described))),
            Some(Answer::Response(response))
                if response.code == ControlResponseCode::RecordingUnknown =>
            {
                Ok(Poll::Ready(None))
            }
            Some(Answer::Response(response)) => {
                response.into_result()?;
                Ok(Poll::Pending)
            }
            None => Ok(Poll::Pending),
        }
    }

    /// Advances a request that starts an archive operation. Returns the archive's id for the
    /// operation once it has been accepted.
    ///
    /// # Errors
    /// The archive's error response, even one that follows the acceptance. It is returned only
    /// once.
    pub(crate) fn start(
        &mut self,
        order: &mut Order,
        send: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> Result<Option<i64>, ArchiveOpError> {
        if order.sent.is_none() {
            // Stop abandoned operations first, because they can conflict with the new one.
            self.sent += self.orders.work(&mut self.session)?;
            let sent = self.send(&mut Request::Unsent, send)?;
            order.sent = sent.map(|correlation_id| self.orders.add(order, correlation_id));
            return Ok(None);
        }
        self.check(order)?;
        let sent = order.sent.as_deref();
        Ok(sent.and_then(|correlation_id| self.orders.id_of(*correlation_id)))
    }

    /// Like `start`, for a replay to a subscription with `control-mode=response`. Only the latest such
    /// replay of a session can begin.
    pub(crate) fn replay_as_response(
        &mut self,
        order: &mut Order,
        subscription_id: i64,
        replay: &Replay<'_>,
    ) -> Result<Option<i64>, ArchiveOpError> {
        if let Some(correlation_id) = order.sent.as_deref().copied() {
            self.check(order)?;
            return Ok(self.orders.id_of(correlation_id));
        }
        self.replay_route.take_if(|it| it.0 != subscription_id);
        let begin = || Box::new((subscription_id, ResponseRoute::to(subscription_id)));
        let route = &mut self.replay_route.get_or_insert_with(begin).1;
        let sent = route.poll(&mut self.session, replay, None)?;
        order.sent = sent.map(|correlation_id| self.orders.add(order, correlation_id));
        Ok(None)
    }

    /// Checks that the archive has not reported a failure of a started operation.
    ///
    /// # Errors
    /// The archive's error response for that operation. It is returned only once.
    pub(crate) fn check(&mut self, order: &Order) -> Result<(), ArchiveOpError> {
        let sent = order.sent.as_deref();
        match sent.and_then(|correlation_id| self.orders.take_refusal(*correlation_id)) {
            Some(refusal) => Err(refusal.into()),
            None => Ok(()),
        }
    }

    /// Returns whether any requested operation may still write to a recording.
    pub(crate) fn may_write(&self) -> bool {
        self.orders.may_write()
    }

    pub(crate) fn into_session(self) -> Session {
        self.session
    }

    /// Asks the archive to stop all started operations, without waiting for the responses.
    pub(crate) fn close(&mut self) {
        self.orders.stop_all(&mut self.session);
    }

    fn send(
        &mut self,
        request: &mut Request,
        send: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> Result<Option<i64>, ArchiveOpError> {
        if let Request::Sent(correlation_id) = request {
            return Ok(Some(*correlation_id));
        }
        let sent = unless_busy(send(&mut self.session))?;
        if let Some(correlation_id) = sent {
            *request = Request::Sent(correlation_id);
            self.sent += 1;
        }
        Ok(sent)
    }

    fn take_answer(&mut self, correlation_id: i64) -> Option<Answer> {
        let index = self
            .answers
            .iter()
            .position(|(id, _)| *id == correlation_id)?;
        self.answers.remove(index).map(|(_, answer)| answer)
    }
}
