//! The conductor's state for images, the streams that arrive from the network (spec 03 §4.5–§4.9,
//! 04 §2.11).

use std::path::PathBuf;

use taranis_runtime::{
    clock::Now,
    cycle::Rng,
    readiness::{Due, Readiness, Schedule},
};

use super::{
    links::{self, Place, Source, Stream},
    responses::Responses,
    subscribers::Subscribers,
    table::StreamTable,
    visits::Visited,
};
use crate::{
    driver::{
        agenda::Watches,
        conductor::{
            context::Context, counters::AllocatedCounter, endpoints::receive::ReceiveEndpoints,
        },
        delegates::{ImageRequest, ReceiveEndpointId, ToReceiver},
        encryption::Peer,
        event_log::Code,
        image_state::ConductorImageState,
        receiver::{
            congestion::CongestionInputs, dispatcher, loss::LossDetector, rebuild::Rebuild,
        },
    },
    frame::limits::EOS_STATUS_MESSAGE_MULTIPLE,
    log::{Gap, LogBuffer},
    loss_report::{ImageLoss, LossReport},
};

/// The interval at which an idle image adapts a congestion window that is still growing.
const GROWTH_INTERVAL_NS: i64 = 10_000_000;

/// The conductor's state for an image.
#[derive(Debug)]
pub(crate) struct PublicationImage {
    correlation_id: i64,
    endpoint: ReceiveEndpointId,
    session_id: i32,
    stream_id: i32,
    /// The source identity, as `ip:port`.
    identity: Vec<u8>,
    /// The peer that set the image up, or `None` if its SETUP frame was plain.
    peer: Option<Peer>,
    subscribers: Subscribers,
    responses: Responses,
    path: PathBuf,
    log: LogBuffer,
    counters: ImageCounters,
    shared: ConductorImageState,
    rebuild: Rebuild,
    /// The rebuild position. The `rcv-pos` counter is only a copy, because any client can write to
    /// it.
    rebuilt: i64,
    /// The slowest subscriber's position when congestion control last ran, and the time at which it
    /// runs again if no subscriber moves and nothing is lost.
    adapted: (i64, i64),
    loss: LossDetector,
    reported: ImageLoss,
    /// The end of the last gap in the loss report.
    reported_to: i64,
    state: State,
    since_ns: i64,
    is_rejoin: bool,
    is_released: bool,
}

/// An image's counters. The receiver writes `high_water_mark` and `naks_sent`.
#[derive(Debug)]
pub(crate) struct ImageCounters {
    pub(super) high_water_mark: AllocatedCounter,
    pub(crate) position: AllocatedCounter,
    pub(super) naks_sent: AllocatedCounter,
    /// The round-trip time and window counters, present with CUBIC congestion control.
    pub(super) congestion: Option<[AllocatedCounter; 2]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Active,
    Draining,
    Linger,
    Done,
}

/// What has been prepared for a new image.
pub(crate) struct ImageParts {
    pub(crate) channel: String,
    pub(crate) path: PathBuf,
    pub(crate) log: LogBuffer,
    pub(crate) counters: ImageCounters,
    pub(crate) shared: ConductorImageState,
    pub(crate) rebuild: Rebuild,
    pub(crate) loss: LossDetector,
    pub(crate) is_rejoin: bool,
}

impl PublicationImage {
    /// Creates an image on a newly initialised log buffer, starting at position `join`.
    pub(crate) fn new(request: &ImageRequest, parts: ImageParts, join: i64, now_ns: i64) -> Self {
        let (path, log) = (parts.path, parts.log);
        Self {
            correlation_id: log.constants().registration_id,
            endpoint: request.endpoint,
            session_id: request.setup.session_id,
            stream_id: request.setup.stream_id,
            identity: request.from.to_string().into_bytes(),
            peer: request.peer,
            subscribers: Subscribers::default(),
            responses: if request.setup.wants_response() {
                Responses::Wanted
            } else {
                Responses::Unwanted
            },
            path,
            log,
            counters: parts.counters,
            shared: parts.shared,
            rebuild: parts.rebuild,
            rebuilt: join,
            adapted: (join, now_ns),
            loss: parts.loss,
            reported: ImageLoss::new(
                request.setup.session_id,
                request.setup.stream_id,
                parts.channel,
                request.from.to_string(),
            ),
            reported_to: join,
            state: State::Active,
            since_ns: now_ns,
            is_rejoin: parts.is_rejoin,
            is_released: false,
        }
    }

    /// Returns whether the image is live and has subscribers, so that its gaps must be reported.
    fn is_followed(&self) -> bool {
        let is_over = self.log.status().is_publication_revoked() || self.state == State::Done;
        !is_over && self.subscribers.has_working()
    }

    /// Updates the rebuild position, gaps and window of a live image that has subscribers. Adds
    /// their position counters to `watches`, so that the conductor calls this again when one moves.
    fn visit(
        &mut self,
        watches: &mut Watches,
        now: Now,
        rng: &mut Rng,
        report: &mut LossReport,
    ) -> Visited {
        if !self.is_followed() {
            return Visited::default();
        }
        watches.set_window(self.rebuild.window().into());
        self.shared.watch(watches);
        self.subscribers.watch(watches);
        let work = self.track(now, rng, report);
        // A congestion window grows with time alone, until it has its full size.
        let growth_ns = self.rebuild.is_growing().then_some(self.adapted.1);
        Visited {
            work,
            due_ns: self.loss.due_ns().into_iter().chain(growth_ns).min(),
            is_unwatched: false,
            position: self.shared.high_water_mark(),
        }
    }

    /// Advances the rebuild position, reports gaps, cleans old terms and publishes the receiver
    /// window (03 §4.7). Returns a work count, because senders may be waiting for the window.
    fn track(&mut self, now: Now, rng: &mut Rng, report: &mut LossReport) -> usize {
        let now_ns = now.mono_ns;
        let mut work = 0;
        // The receiver tracks where the contiguous data ends, so scan only beyond that.
        let (from, highest) = (self.contiguous(), self.shared.high_water_mark());
        let found = if self.loss.sends_naks() {
            self.rebuild.scan_for_nak(from, highest)
        } else {
            self.rebuild.scan(from, highest)
        };
        if found.position > self.rebuilt {
            self.rebuilt = found.position;
            self.counters.position.word.store_release(found.position);
        }
        while let Some(gap) = self.shared.take_later_gap() {
            self.observe(gap, report, now);
        }
        if let Some(gap) = self.loss.on_scan(found.gap, now_ns, rng) {
            self.shared.report_gap(gap);
            self.observe(gap, report, now);
            work += 1;
        }
        let slowest = self.join_position();
        if let Some([round_trip, window]) = &self.counters.congestion {
            round_trip.word.store_release(self.shared.round_trip_ns());
            let (position, due_ns) = self.adapted;
            if self.loss.has_found_loss() || slowest != position || now_ns >= due_ns {
                self.adapted = (slowest, now_ns + GROWTH_INTERVAL_NS);
                let rtt_ns = self.shared.round_trip_ns();
                let seen = CongestionInputs {
                    now_ns,
                    is_lossy: self.loss.has_found_loss(),
                    has_moved: false,
                    rtt_ns,
                };
                self.rebuild.adapt(slowest, seen);
                window.word.store_release(self.rebuild.window().into());
            }
        }
        // A sender that is shutting down waits for this acknowledgement.
        if self.is_complete() && !self.shared.signals_eos() {
            self.shared.signal_eos();
            self.rebuild.make_urgent();
        }
        if let Some(window_update) = self.rebuild.window_update(slowest) {
            self.shared.window_update(window_update);
            work += 1;
        }
        work
    }

    /// Returns where the contiguous data ends now. `rebuilt` is only as new as the last visit.
    fn contiguous(&self) -> i64 {
        self.rebuilt.max(self.shared.complete())
    }

    /// Adds a gap to the loss report, unless the report already covers it.
    fn observe(&mut self, gap: Gap, report: &mut LossReport, now: Now) {
        let end = self.log.shape().position(gap.term_id, gap.term_offset) + i64::from(gap.length);
        if end > self.reported_to {
            self.reported_to = end;
            report.observe(&mut self.reported, gap, now.epoch_ms());
        }
    }

    /// Returns whether the stream has ended, and all of it has arrived.
    fn is_complete(&self) -> bool {
        // The receiver raises the high-water mark only after it has noted the end.
        let end =
            || (self.log.status().end_of_stream_position()).max(self.shared.high_water_mark());
        self.shared.is_end_of_stream() && self.contiguous() >= end()
    }

    fn is_at_end(&self, now_ns: i64, liveness_ns: i64) -> bool {
        let silent = now_ns - self.shared.last_packet_ns() > liveness_ns;
        let revoked = self.log.status().is_publication_revoked();
        !self.subscribers.has_working() || silent || self.is_complete() || revoked
    }

    /// Advances the lifecycle, and returns whether the image can be deleted. Runs once per timer
    /// interval.
    fn check(&mut self, context: &mut Context, endpoints: &mut ReceiveEndpoints) -> bool {
        let (now_ns, liveness_ns) = (context.now_ns(), context.settings.image_liveness_timeout.0);
        match self.state {
            State::Active if self.is_at_end(now_ns, liveness_ns) => {
                self.shared.signal_eos();
                self.state = State::Draining;
                self.since_ns = now_ns;
            }
            State::Active => {
                let window = i64::from(self.rebuild.window());
                if let Some(furthest) = self.subscribers.max_working(self.contiguous()) {
                    links::check_untethered(context, self, furthest - window + window / 4);
                }
            }
            State::Draining => self.check_draining(context, endpoints),
            State::Linger
                if self.subscribers.is_empty() || now_ns - self.since_ns > liveness_ns =>
            {
                self.state = State::Done;
            }
            State::Linger | State::Done => {}
        }
        self.state == State::Done && self.is_released
    }

    fn check_draining(&mut self, context: &mut Context, endpoints: &mut ReceiveEndpoints) {
        let status_timeout_ns = context.settings.rcv_status_message_timeout.0;
        let grace_ns = status_timeout_ns.saturating_mul(EOS_STATUS_MESSAGE_MULTIPLE);
        let (end, waited) = (
            self.contiguous(),
            context.now_ns() - self.since_ns > grace_ns,
        );
        if self.log.status().is_publication_revoked() {
            let position = self.log.status().end_of_stream_position();
            links::note(
                context,
                self,
                Code::ImageRevoke,
                format_args!("position={position}"),
            );
            self.end(context, endpoints);
        } else if waited && self.subscribers.are_drained(end) {
            self.end(context, endpoints);
        } else {
            links::check_draining(context, self, end);
        }
    }

    /// Removes the image from the receiver and notifies its subscribers. With `rejoin`, new data
    /// for the session can then create a new image.
    fn end(&mut self, context: &mut Context, endpoints: &mut ReceiveEndpoints) {
        self.state = State::Linger;
        self.since_ns = context.now_ns();
        let correlation_id = self.correlation_id;
        context
            .to_receiver
            .send(ToReceiver::RemoveImage { correlation_id });
        for subscription_id in self.subscribers.subscription_ids() {
            links::notify_unavailable(context, self, subscription_id);
        }
        if self.is_rejoin {
            context.to_receiver.send(ToReceiver::Forget {
                endpoint: self.endpoint,
                stream_id: self.stream_id,
                session_id: self.session_id,
                what: dispatcher::State::CoolDown,
            });
        }
        endpoints.release(context, self.endpoint);
    }

    /// Frees the image's counters and its log buffer. Its subscribers were notified earlier.
    fn free(mut self, context: &mut Context) {
        let readers: Vec<i64> = self.subscribers.subscription_ids().collect();
        for subscription_id in readers {
            links::drop_subscriber(context, &mut self, subscription_id);
        }
        let counters = &self.counters;
        let always = [
            &counters.high_water_mark,
            &counters.position,
            &counters.naks_sent,
        ];
        for counter in always
            .into_iter()
            .chain(counters.congestion.iter().flatten())
        {
            context.free_counter(counter.id);
        }
        context.free_log(self.path, self.log.region().clone());
    }
}

impl Source for PublicationImage {
    fn stream(&self) -> Stream<'_> {
        Stream {
            id: self.correlation_id,
            place: Place::Endpoint(self.endpoint),
            session_id: self.session_id,
            stream_id: self.stream_id,
            log_file: self.path.as_os_str().as_encoded_bytes(),
            identity: &self.identity,
            untethered: None,
        }
    }

    fn log(&self) -> (&LogBuffer, i64) {
        (&self.log, self.shared.high_water_mark())
    }

    fn subscribers(&self) -> &Subscribers {
        &self.subscribers
    }

    fn subscribers_mut(&mut self) -> &mut Subscribers {
        &mut self.subscribers
    }

    /// Returns whether a subscriber may join now. Once the last subscriber has left, the receiver
    /// has dropped the session, and later subscribers get a new image.
    fn accepts(&self) -> bool {
        match self.state {
            State::Active => self.subscribers.has_working(),
            State::Draining => {
                self.subscribers.has_working() && !self.subscribers.are_drained(self.contiguous())
            }
            State::Linger | State::Done => false,
        }
    }

    /// Returns the position at which a new subscriber joins: that of the slowest subscriber, but no
    /// further than the rebuild position.
    fn join_position(&self) -> i64 {
        let end = self.contiguous();
        self.subscribers.min_working(end).unwrap_or(end)
    }
}

/// The driver's images, and the report of their losses.
pub(crate) struct Images {
    table: StreamTable<PublicationImage>,
    loss_report: LossReport,
}

impl Images {
    pub(crate) fn new(loss_report: LossReport) -> Self {
        Self {
            table: StreamTable::default(),
            loss_report,
        }
    }

    pub(crate) fn insert(&mut self, context: &mut Context, image: PublicationImage) {
        self.table.insert(context, image);
    }

    pub(crate) fn contains(&self, id: i64) -> bool {
        self.table.get(id).is_some()
    }

    pub(crate) fn ids(
        &self,
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    ) -> Vec<i64> {
        self.table
            .ids(Place::Endpoint(endpoint), stream_id, session_id)
    }

    pub(crate) fn source(&mut self, id: i64) -> Option<&mut dyn Source> {
        Some(self.table.get_mut(id)?)
    }

    /// Returns whether the requested session already has an image that accepts subscribers.
    pub(super) fn serves(&self, request: &ImageRequest) -> bool {
        let place = Place::Endpoint(request.endpoint);
        let (stream_id, session_id) = (request.setup.stream_id, request.setup.session_id);
        let mut all = self.table.find(place, stream_id, Some(session_id));
        all.any(Source::accepts)
    }

    pub(super) fn peer_of(&self, id: i64) -> Option<Peer> {
        self.table.get(id)?.peer
    }

    pub(super) fn responses_of(&self, id: i64) -> Option<Responses> {
        Some(self.table.get(id)?.responses)
    }

    /// Starts to send a new response publication's session id to the sender of an image.
    pub(crate) fn offer_responses(
        &mut self,
        context: &mut Context,
        correlation_id: i64,
        publication_id: i64,
        session_id: i32,
    ) {
        if let Some(image) = self.table.get_mut(correlation_id) {
            image.responses = Responses::Offered(publication_id);
            context.to_receiver.send(ToReceiver::OfferResponses {
                correlation_id,
                session_id: Some(session_id),
            });
        }
    }

    /// Stops sending the session id of a response publication that has connected or is gone. A
    /// later publication for the same image is not affected.
    pub(super) fn end_offer(
        &mut self,
        context: &mut Context,
        correlation_id: i64,
        publication_id: i64,
    ) {
        if let Some(image) = self.table.get_mut(correlation_id)
            && image.responses == Responses::Offered(publication_id)
        {
            image.responses = Responses::Wanted;
            context.to_receiver.send(ToReceiver::OfferResponses {
                correlation_id,
                session_id: None,
            });
        }
    }

    /// Makes the receiver drop an image's packets and send errors to its sources. Returns whether
    /// the image exists.
    pub(super) fn reject(&self, context: &mut Context, id: i64, reason: &[u8]) -> bool {
        if !self.contains(id) {
            return false;
        }
        context.to_receiver.send(ToReceiver::RejectImage {
            correlation_id: id,
            reason: reason.into(),
        });
        true
    }

    /// Records that the receiver has released its state for the image.
    pub(crate) fn on_released(&mut self, id: i64) {
        if let Some(image) = self.table.get_mut(id) {
            image.is_released = true;
        }
    }

    pub(crate) fn visit(
        &mut self,
        id: i64,
        watches: &mut Watches,
        now: Now,
        rng: &mut Rng,
    ) -> Option<Visited> {
        Some(
            self.table
                .get_mut(id)?
                .visit(watches, now, rng, &mut self.loss_report),
        )
    }

    /// Advances the lifecycle of the images whose check is due, and returns their number.
    pub(crate) fn check(
        &mut self,
        context: &mut Context,
        endpoints: &mut ReceiveEndpoints,
    ) -> usize {
        let due = self.table.due(context);
        for &id in due.iter() {
            let is_over = self
                .table
                .get_mut(id)
                .is_some_and(|one| one.check(context, endpoints));
            if is_over && let Some(image) = self.table.remove(context, id) {
                image.free(context);
            }
        }
        due.len()
    }
}

impl Readiness for Images {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::At(self.table.deadline_ns()));
    }
}
