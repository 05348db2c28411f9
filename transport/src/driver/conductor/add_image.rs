//! Image creation. The conductor validates a SETUP frame, initialises the image's log buffer and
//! allocates its counters (spec 03 §4.4, 04 §2.11).

use taranis_runtime::mem::Region;

use super::{
    core::ConductorTables,
    counters::{Batch, Ids},
    images::{ImageCounters, PublicationImage},
    links::Source,
    reply::Refusal,
    subscriptions::{Subscription, SubscriptionKind},
};
use crate::{
    counters::{StreamKey, type_id},
    driver::{
        context::length,
        delegates::{
            ImageRequest, ReceiveEndpointId, ReceiverSeed, ReceiverSettings, SessionStateKind,
            ToReceiver,
        },
        image_state::image_state,
        receiver::{
            congestion::{Congestion, CongestionSupplier, Cubic, CubicSettings},
            loss::{LossDetector, NakDelay},
            rebuild::{Rebuild, RebuildSettings},
        },
    },
    log::{Constants, Kind, LogBuffer, Shape, layout::log_length},
    uri::{CongestionControl, Inferable},
};

/// The minimum unicast NAK delay. Shorter delays are raised to this value (03 §4.8).
const NAK_DELAY_MIN_NS: i64 = 1_000;

impl ConductorTables {
    /// Validates a SETUP frame before any resource is created for it. Returns the length of the log
    /// buffer and whether it may be sparse.
    ///
    /// Returns `None` if no subscription wants the session any more, or if its image already
    /// exists. The latter happens when a subscription added during image creation makes the
    /// receiver repeat its request.
    pub(super) fn check_image(
        &self,
        request: &ImageRequest,
    ) -> Result<Option<(usize, bool)>, Refusal> {
        let Some(endpoint) = self
            .receive_endpoints
            .get(request.endpoint.0)
            .filter(|one| !one.is_closing)
        else {
            return Ok(None);
        };
        let is_there = |image: &PublicationImage| {
            (image.endpoint, image.stream_id, image.session_id)
                == (request.endpoint, request.stream_id, request.session_id)
                && image.accepts()
        };
        if self.images.values().any(is_there) {
            return Ok(None);
        }
        let Some(oldest) = self.image_subscriptions(request).next() else {
            return Ok(None);
        };
        let params = &self.subscriptions[oldest].params;
        let buffer = endpoint.receive_buffer.unwrap_or(i32::MAX);
        let sizes = (params.initial_window_length, buffer);
        if let Some(fault) = mtu_error(request.mtu, sizes) {
            let (stream_id, session_id) = (request.stream_id, request.session_id);
            let text = format!("{fault} stream_id={stream_id} session_id={session_id}");
            return Err(Refusal::invalid(text));
        }
        let page_size = length(self.settings.file_page_size);
        let log_length = log_length(request.term_length, page_size);
        Ok(Some((log_length, params.is_sparse)))
    }

    /// Creates an image on its mapped log buffer. The image is fully initialised before it is
    /// announced to clients.
    pub(super) fn create_image(
        &mut self,
        request: &ImageRequest,
        correlation_id: i64,
        region: Region,
    ) -> Result<(), Refusal> {
        let Some(first) = self.image_subscriptions(request).next() else {
            self.forget(request);
            self.free_log(self.image_path(correlation_id), region);
            return Ok(());
        };
        let laid_out = self.init_image(request, correlation_id, &region, first);
        let (image, seed) =
            laid_out.inspect_err(|_| self.free_log(self.image_path(correlation_id), region))?;
        self.images.insert(correlation_id, image);
        if let Some(endpoint) = self.receive_endpoints.get_mut(request.endpoint.0) {
            endpoint.images += 1;
        }
        self.link_all(Source::Image(correlation_id));
        self.to_receiver.send(ToReceiver::AddImage(Box::new(seed)));
        Ok(())
    }

    fn init_image(
        &mut self,
        request: &ImageRequest,
        correlation_id: i64,
        region: &Region,
        first: usize,
    ) -> Result<(PublicationImage, ReceiverSeed), Refusal> {
        let now_ns = self.now_ns();
        let params = self.subscriptions[first].params;
        let is_group = self.is_group(request, params.group);
        let shape = Shape::new(request.term_length, request.initial_term_id)
            .map_err(|error| Refusal::invalid(error.to_string()))?;
        let join = shape
            .checked_position(request.active_term_id, request.term_offset)
            .ok_or_else(|| {
                Refusal::invalid("SETUP position is before the start or past the end of the stream")
            })?;
        let constants = self.image_constants(request, correlation_id, first, is_group);
        let mut log = LogBuffer::create(region.clone(), constants, join)?;
        let (mut shared, mut state) =
            image_state(join, now_ns).map_err(|error| Refusal::invalid(error.to_string()))?;
        shared.notifier = self.notifications.receiver.notifier(correlation_id);
        state.notifier = self.notifications.conductor.notifier(correlation_id);
        let window = params.initial_window_length.min(request.term_length / 2);
        let congestion = self.congestion(request, window)?;
        let is_adaptive = matches!(congestion, Congestion::Cubic(_));
        let settings = RebuildSettings {
            join_position: join,
            congestion,
            updates_per_window: self.settings.status_messages_per_window,
            cleaner: (!self.settings.clean_ahead)
                .then(|| log.take_cleaner(join))
                .transpose()?,
        };
        let rebuild = Rebuild::new(log.gap_scanner(), settings);
        let nak_delay = self.nak_delay(request.endpoint, params.is_reliable, is_group)?;
        let loss = LossDetector::new(nak_delay);

        let mut batch = self.counters.batch(self.now.epoch_ms());
        let subscription = &self.subscriptions[first];
        let about = (correlation_id, join, is_adaptive);
        let counters = image_counters(&mut batch, request, about, subscription)?;
        batch.keep();
        let seed = ReceiverSeed {
            endpoint: request.endpoint,
            correlation_id,
            session_id: request.session_id,
            stream_id: request.stream_id,
            log: region.clone(),
            state,
            high_water_mark: counters.high_water_mark.word.clone(),
            naks_sent: counters.naks_sent.word.clone(),
            destination: request.destination,
            control: request.control,
            settings: ReceiverSettings {
                reliable: params.is_reliable,
                max_window: window,
                status_message_timeout_ns: self.settings.rcv_status_message_timeout.0,
                liveness_timeout_ns: self.settings.image_liveness_timeout.0,
                measures_every_ns: (is_adaptive && self.settings.cubic_measure_rtt)
                    .then_some(4 * self.settings.cubic_initial_rtt.0),
            },
        };
        let endpoint = self.receive_endpoints.get(request.endpoint.0);
        let channel = endpoint.map_or_else(String::new, |one| one.channel.uri.to_string());
        let image = PublicationImage::new(
            (request, channel),
            (self.image_path(correlation_id), log),
            counters,
            (shared, rebuild, loss),
            (join, now_ns),
            params.is_rejoin,
        );
        Ok((image, seed))
    }

    fn is_group(&self, request: &ImageRequest, said: Inferable) -> bool {
        match said {
            Inferable::ForceTrue => true,
            Inferable::ForceFalse => false,
            Inferable::Infer => {
                let endpoint = self.receive_endpoints.get(request.endpoint.0);
                request.group || endpoint.is_some_and(|one| one.channel.is_multicast())
            }
        }
    }

    fn image_constants(
        &self,
        request: &ImageRequest,
        correlation_id: i64,
        first: usize,
        group: bool,
    ) -> Constants {
        let params = &self.subscriptions[first].params;
        let untethered = params.untethered;
        Constants {
            kind: Kind::Image,
            registration_id: correlation_id,
            session_id: request.session_id,
            stream_id: request.stream_id,
            initial_term_id: request.initial_term_id,
            mtu: request.mtu,
            term_length: request.term_length,
            page_size: length(self.settings.file_page_size),
            receiver_window: params.initial_window_length,
            untethered_window_limit_timeout_ns: untethered.window_limit_ns,
            untethered_resting_timeout_ns: untethered.resting_ns,
            untethered_linger_timeout_ns: untethered
                .linger_ns
                .unwrap_or(untethered.window_limit_ns),
            group,
            is_response: params.is_response,
            rejoin: params.is_rejoin,
            reliable: params.is_reliable,
            sparse: params.is_sparse,
            tether: params.is_tether,
            ..Constants::default()
        }
    }

    /// Creates an image's congestion control, as chosen by the driver settings or, if they are
    /// `default`, by the endpoint's channel (03 §5.1).
    fn congestion(&self, request: &ImageRequest, window: i32) -> Result<Congestion, Refusal> {
        let settings = &self.settings;
        let is_cubic = match settings.congestion_control {
            CongestionSupplier::Static => false,
            CongestionSupplier::Cubic => true,
            CongestionSupplier::Default => {
                let endpoint = self.receive_endpoints.get(request.endpoint.0);
                let said = endpoint.map(|endpoint| endpoint.channel.uri.congestion_control());
                said.transpose()?.flatten() == Some(CongestionControl::Cubic)
            }
        };
        if !is_cubic {
            return Ok(Congestion::Static { window });
        }
        let cubic = CubicSettings {
            initial_rtt: settings.cubic_initial_rtt,
            tcp_mode: settings.cubic_tcp_mode,
        };
        let cubic = Cubic::new(cubic, window, request.mtu, self.now_ns());
        Ok(Congestion::Cubic(cubic))
    }

    /// Returns an image's NAK delay from the driver settings. For a unicast stream, the endpoint's
    /// channel can override the delay (03 §4.8).
    fn nak_delay(
        &self,
        endpoint: ReceiveEndpointId,
        is_reliable: bool,
        is_group: bool,
    ) -> Result<NakDelay, Refusal> {
        let settings = &self.settings;
        if !is_reliable {
            return Ok(NakDelay::None);
        }
        if is_group {
            return Ok(NakDelay::Multicast {
                max_backoff_ns: settings.nak_multicast_max_backoff.0,
                group_size: settings.nak_multicast_group_size,
            });
        }
        let given = match self.receive_endpoints.get(endpoint.0) {
            Some(endpoint) => endpoint.channel.uri.nak_delay_ns()?,
            None => None,
        };
        let delay_ns = given
            .unwrap_or(settings.nak_unicast_delay.0)
            .max(NAK_DELAY_MIN_NS);
        let retry_ns = delay_ns.saturating_mul(settings.nak_unicast_retry_delay_ratio);
        Ok(NakDelay::Unicast { delay_ns, retry_ns })
    }

    /// Returns the indices of the subscriptions that match the requested session, oldest first.
    fn image_subscriptions(&self, request: &ImageRequest) -> impl Iterator<Item = usize> {
        let (endpoint, stream_id, session_id) =
            (request.endpoint, request.stream_id, request.session_id);
        let wanting = self
            .subscriptions
            .iter()
            .enumerate()
            .filter(move |(_, one)| {
                let here = matches!(one.kind, SubscriptionKind::Network(id) if id == endpoint);
                let session = one
                    .session_id
                    .map_or(!one.params.is_response, |session| session == session_id);
                here && session && one.stream_id == stream_id
            });
        wanting.map(|(at, _)| at)
    }

    /// Notifies the receiver that a SETUP produced no image, so that the next SETUP tries again.
    pub(super) fn forget(&mut self, request: &ImageRequest) {
        self.to_receiver.send(ToReceiver::Forget {
            endpoint: request.endpoint,
            stream_id: request.stream_id,
            session_id: request.session_id,
            what: SessionStateKind::InitInProgress,
        });
    }
}

fn image_counters(
    batch: &mut Batch<'_>,
    request: &ImageRequest,
    (correlation_id, join, is_adaptive): (i64, i64, bool),
    subscription: &Subscription,
) -> Result<ImageCounters, Refusal> {
    let key = StreamKey {
        registration_id: correlation_id,
        session_id: request.session_id,
        stream_id: request.stream_id,
        channel: subscription.channel.as_bytes(),
    };
    let ids = Ids {
        registration_id: correlation_id,
        owner_id: subscription.client_id,
        reference_id: 0,
    };
    let mut make =
        |kind, value| batch.add(|counters, now_ms| counters.stream(now_ms, kind, &key, ids, value));
    Ok(ImageCounters {
        high_water_mark: make((type_id::RECEIVER_HWM, "rcv-hwm"), join)?,
        position: make((type_id::RECEIVER_POSITION, "rcv-pos"), join)?,
        naks_sent: make((type_id::RECEIVER_NAKS_SENT, "rcv-naks-sent"), 0)?,
        congestion: match is_adaptive {
            true => Some([
                make((type_id::PER_IMAGE, "rcv-cc-cubic-rtt"), 0)?,
                make((type_id::PER_IMAGE, "rcv-cc-cubic-wnd"), 0)?,
            ]),
            false => None,
        },
    })
}

/// Returns an error message if a SETUP's MTU is invalid, or if the MTU, the receiver window and the
/// socket buffer do not fit each other.
fn mtu_error(mtu: i32, (window, buffer): (i32, i32)) -> Option<String> {
    if mtu < 32 {
        Some(format!("mtuLength={mtu} < DATA_HEADER_LENGTH=32"))
    } else if mtu > 65_504 {
        Some(format!("mtuLength={mtu} > MAX_UDP_PAYLOAD_LENGTH=65504"))
    } else if mtu % 32 != 0 {
        Some(format!(
            "mtuLength={mtu} must be a multiple of FRAME_ALIGNMENT=32"
        ))
    } else if mtu > window {
        Some(format!("mtuLength={mtu} > initialWindowLength={window}"))
    } else if window > buffer {
        Some(format!(
            "Max Window length greater than socket SO_RCVBUF, increase 'AERON_RCV_INITIAL_WINDOW_LENGTH' to \
             match window: value={window}, SO_RCVBUF={buffer}"
        ))
    } else {
        None
    }
}
