//! The conductor's state for images, the streams that arrive from the network (spec 03 §4.5–§4.9,
//! 04 §2.11).

use std::path::PathBuf;

use taranis_runtime::{clock::Now, cycle::Rng};

use super::{
    core::ConductorTables, counters::AllocatedCounter, links::Source, responses::Responses,
    subscribers::Subscribers, visits::Visited,
};
use crate::{
    driver::{
        agenda::Watches,
        delegates::{ImageRequest, ReceiveEndpointId, SessionStateKind, ToReceiver},
        event_log::Code,
        image_state::ConductorImageState,
        receiver::{congestion::CongestionInputs, loss::LossDetector, rebuild::Rebuild},
    },
    frame::limits::EOS_STATUS_MESSAGE_MULTIPLE,
    log::LogBuffer,
    loss_report::{ImageLoss, LossReport},
};

/// The conductor's state for an image.
#[derive(Debug)]
pub(crate) struct PublicationImage {
    pub(crate) endpoint: ReceiveEndpointId,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) path_text: Vec<u8>,
    /// The source identity, as `ip:port`.
    pub(crate) identity: Vec<u8>,
    pub(crate) subscribers: Subscribers,
    pub(crate) responses: Responses,
    path: PathBuf,
    log: LogBuffer,
    counters: ImageCounters,
    shared: ConductorImageState,
    rebuild: Rebuild,
    /// The rebuild position. The `rcv-pos` counter is only a copy, because any client can write to
    /// it.
    rebuilt: i64,
    loss: LossDetector,
    reported: ImageLoss,
    state: State,
    since_ns: i64,
    is_rejoin: bool,
    is_released: bool,
}

/// An image's counters. The receiver writes `high_water_mark` and `naks_sent`.
#[derive(Debug)]
pub(super) struct ImageCounters {
    pub(super) high_water_mark: AllocatedCounter,
    pub(super) position: AllocatedCounter,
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

impl PublicationImage {
    /// Creates an image on a newly initialised log buffer, starting at position `join`.
    pub(super) fn new(
        (request, channel): (&ImageRequest, String),
        (path, log): (PathBuf, LogBuffer),
        counters: ImageCounters,
        (shared, rebuild, loss): (ConductorImageState, Rebuild, LossDetector),
        (join, now_ns): (i64, i64),
        is_rejoin: bool,
    ) -> Self {
        Self {
            endpoint: request.endpoint,
            session_id: request.session_id,
            stream_id: request.stream_id,
            path_text: path.as_os_str().as_encoded_bytes().to_vec(),
            identity: request.source.to_string().into_bytes(),
            subscribers: Subscribers::default(),
            responses: if request.wants_response {
                Responses::Wanted
            } else {
                Responses::Unwanted
            },
            path,
            log,
            counters,
            shared,
            rebuild,
            rebuilt: join,
            loss,
            reported: ImageLoss::new(
                request.session_id,
                request.stream_id,
                channel,
                request.source.to_string(),
            ),
            state: State::Active,
            since_ns: now_ns,
            is_rejoin,
            is_released: false,
        }
    }

    /// Returns whether a subscriber may join now. Once the last subscriber has left, the receiver
    /// has dropped the session, and later subscribers get a new image.
    pub(crate) fn accepts(&self) -> bool {
        match self.state {
            State::Active => self.subscribers.has_working(),
            State::Draining => {
                self.subscribers.has_working() && !self.subscribers.are_drained(self.rebuilt)
            }
            State::Linger | State::Done => false,
        }
    }

    /// Returns the position at which a new subscriber joins: that of the slowest subscriber, but no
    /// further than the rebuild position.
    pub(crate) fn join_position(&self) -> i64 {
        self.subscribers
            .min_working(self.rebuilt)
            .unwrap_or(self.rebuilt)
    }

    /// Returns whether the image is live and has subscribers, so that its gaps must be reported.
    fn is_followed(&self) -> bool {
        let is_over = self.log.status().is_publication_revoked() || self.state == State::Done;
        !is_over && self.subscribers.has_working()
    }

    /// Updates the rebuild position, gaps and window of a live image that has subscribers. Adds
    /// their position counters to `watches`, so that the conductor calls this again when one moves.
    pub(super) fn visit(
        &mut self,
        watches: &mut Watches,
        now: Now,
        rng: &mut Rng,
        report: &mut LossReport,
    ) -> Visited {
        if !self.is_followed() {
            return Visited::default();
        }
        self.subscribers.watch(watches);
        let work = self.track(now, rng, report);
        Visited {
            work,
            due_ns: self.loss.due_ns(),
            // A congestion window can change with time alone, so an image with CUBIC must be
            // updated in every duty cycle.
            is_unwatched: self.counters.congestion.is_some(),
        }
    }

    /// Advances the rebuild position, reports gaps, cleans old terms and publishes the receiver
    /// window (03 §4.7). Returns a work count, because senders may be waiting for the window.
    fn track(&mut self, now: Now, rng: &mut Rng, report: &mut LossReport) -> usize {
        let now_ns = now.mono_ns;
        let mut work = 0;
        // The receiver tracks where the contiguous data ends, so scan only beyond that.
        let known = self.rebuilt.max(self.shared.complete());
        let found = self.rebuild.scan(known, self.shared.high_water_mark());
        if found.position > self.rebuilt {
            self.rebuilt = found.position;
            self.counters.position.word.store_release(found.position);
        }
        if let Some(gap) = self.loss.on_scan(found.gap, now_ns, rng) {
            self.shared.report_gap(gap);
            let gap = (gap.term_id, gap.term_offset, gap.length);
            report.observe(&mut self.reported, gap, now.epoch_ms());
            work += 1;
        }
        let slowest = self.join_position();
        if let Some([round_trip, window]) = &self.counters.congestion {
            let rtt_ns = self.shared.round_trip_ns();
            let seen = CongestionInputs {
                now_ns,
                is_lossy: self.loss.has_found_loss(),
                has_moved: false,
                rtt_ns,
            };
            self.rebuild.adapt(slowest, seen);
            round_trip.word.store_release(rtt_ns);
            window.word.store_release(self.rebuild.window().into());
        }
        if let Some(window_update) = self.rebuild.window_update(slowest) {
            self.shared.window_update(window_update);
            work += 1;
        }
        work
    }

    fn is_at_end(&self, now_ns: i64, liveness_ns: i64) -> bool {
        let silent = now_ns - self.shared.last_packet_ns() > liveness_ns;
        let complete =
            self.shared.is_end_of_stream() && self.rebuilt >= self.shared.high_water_mark();
        let revoked = self.log.status().is_publication_revoked();
        !self.subscribers.has_working() || silent || complete || revoked
    }
}

impl ConductorTables {
    /// Advances the lifecycle of each image, from the last in the table to the first. Runs once per
    /// timer interval.
    pub(super) fn check_images(&mut self) {
        let ids: Vec<i64> = self.images.keys().collect();
        for id in ids.into_iter().rev() {
            self.check_one_image(id);
        }
    }

    fn check_one_image(&mut self, id: i64) {
        let now_ns = self.now_ns();
        let liveness_ns = self.settings.image_liveness_timeout.0;
        let status_timeout_ns = self.settings.rcv_status_message_timeout.0;
        let grace_ns = status_timeout_ns.saturating_mul(EOS_STATUS_MESSAGE_MULTIPLE);
        let Some(image) = self.images.get_mut(id) else {
            return;
        };
        let revoked = image.log.status().is_publication_revoked();
        match image.state {
            State::Active if image.is_at_end(now_ns, liveness_ns) => {
                image.shared.signal_eos();
                image.state = State::Draining;
                image.since_ns = now_ns;
            }
            State::Active => self.check_image_untethered(id),
            State::Draining => {
                let waited = now_ns - image.since_ns > grace_ns;
                if revoked || (waited && image.subscribers.are_drained(image.rebuilt)) {
                    image.state = State::Linger;
                    image.since_ns = now_ns;
                    if revoked {
                        let position = image.log.status().end_of_stream_position();
                        self.note_stream(
                            Code::ImageRevoke,
                            Source::Image(id),
                            format_args!("position={position}"),
                        );
                    }
                    self.end_image(id);
                } else {
                    let end = image.rebuilt;
                    self.check_draining(Source::Image(id), end);
                }
            }
            State::Linger => {
                if image.subscribers.is_empty() || now_ns - image.since_ns > liveness_ns {
                    image.state = State::Done;
                    self.delete_image_if_released(id);
                }
            }
            State::Done => self.delete_image_if_released(id),
        }
    }

    /// Removes the image from the receiver and notifies its subscribers. With `rejoin`, new data
    /// for the session can then create a new image.
    fn end_image(&mut self, id: i64) {
        let Some(image) = self.images.get(id) else {
            return;
        };
        let (endpoint, stream_id, session_id) = (image.endpoint, image.stream_id, image.session_id);
        let is_rejoin = image.is_rejoin;
        self.to_receiver
            .send(ToReceiver::RemoveImage { correlation_id: id });
        let readers: Vec<i64> = image.subscribers.subscription_ids().collect();
        for subscription_id in readers {
            self.notify_unavailable(Source::Image(id), subscription_id);
        }
        if is_rejoin {
            let what = SessionStateKind::CoolDown;
            self.to_receiver.send(ToReceiver::Forget {
                endpoint,
                stream_id,
                session_id,
                what,
            });
        }
        if let Some(endpoint) = self.receive_endpoints.get_mut(endpoint.0) {
            endpoint.images = endpoint.images.saturating_sub(1);
        }
        self.close_if_unused(endpoint);
    }

    fn check_image_untethered(&mut self, id: i64) {
        let now_ns = self.now_ns();
        let Some(image) = self.images.get_mut(id) else {
            return;
        };
        let window = i64::from(image.rebuild.window());
        let Some(furthest) = image.subscribers.max_working(image.rebuilt) else {
            return;
        };
        let join = image.join_position();
        let events = image
            .subscribers
            .check_untethered(now_ns, furthest - window + window / 4);
        self.apply_untethered(Source::Image(id), join, events);
    }

    /// Makes the receiver drop an image's packets and send errors to its sources. Returns whether
    /// the image exists.
    pub(super) fn reject_network_image(&mut self, id: i64, reason: &[u8]) -> bool {
        if !self.images.contains_key(id) {
            return false;
        }
        self.to_receiver.send(ToReceiver::RejectImage {
            correlation_id: id,
            reason: reason.into(),
        });
        true
    }

    /// Records that the receiver has released its state for the image.
    pub(super) fn on_image_released(&mut self, id: i64) {
        if let Some(image) = self.images.get_mut(id) {
            image.is_released = true;
        }
    }

    fn delete_image_if_released(&mut self, id: i64) {
        if !self.images.get(id).is_some_and(|image| image.is_released) {
            return;
        }
        self.drop_subscribers(Source::Image(id));
        let Some(image) = self.images.remove(id) else {
            return;
        };
        let now_ms = self.now_ms();
        let counters = &image.counters;
        let always = [
            &counters.high_water_mark,
            &counters.position,
            &counters.naks_sent,
        ];
        for counter in always
            .into_iter()
            .chain(counters.congestion.iter().flatten())
        {
            self.counters.free(now_ms, counter.id);
        }
        let region = image.log.region().clone();
        self.free_log(image.path.clone(), region);
    }
}
