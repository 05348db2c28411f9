//! The initialisation of a new image: its log buffer, its counters, and its halves for the
//! conductor and the receiver (spec 03 §4.4, 04 §2.11).

use taranis_runtime::mem::Region;

use super::{
    images::{ImageCounters, ImageParts, PublicationImage},
    subscriptions::Subscription,
};
use crate::{
    counters::{StreamKey, type_id},
    driver::{
        conductor::{
            commands::reply::Refusal,
            context::Context,
            counters::{Batch, Ids},
        },
        context::{DriverSettings, length},
        delegates::{ImageRequest, ReceiverSeed, ReceiverSettings},
        image_state::image_state,
        receiver::{
            congestion::{Congestion, CongestionSupplier, Cubic, CubicSettings},
            loss::{LossDetector, NakDelay},
            rebuild::Rebuild,
        },
    },
    log::{Constants, Kind, LogBuffer, Shape, layout::log_length},
    uri::{CongestionControl, Inferable, UdpChannel},
};

/// The minimum unicast NAK delay. Shorter delays are raised to this value (03 §4.8).
const NAK_DELAY_MIN_NS: i64 = 1_000;

/// A requested image, with the subscription and the endpoint's channel that configure it.
pub(crate) struct NewImage<'a> {
    pub(crate) request: &'a ImageRequest,
    pub(crate) subscription: &'a Subscription,
    pub(crate) channel: &'a UdpChannel,
}

impl NewImage<'_> {
    /// Validates the SETUP frame before any resource is created for it. Returns the length of the
    /// log buffer.
    pub(crate) fn check(
        &self,
        settings: &DriverSettings,
        receive_buffer: Option<i32>,
    ) -> Result<usize, Refusal> {
        let setup = &self.request.setup;
        let window = self.subscription.params.initial_window_length;
        if let Some(fault) = mtu_error(setup.mtu_length, window, receive_buffer) {
            let (stream_id, session_id) = (setup.stream_id, setup.session_id);
            let text = format!("{fault} stream_id={stream_id} session_id={session_id}");
            return Err(Refusal::invalid(text));
        }
        Ok(log_length(
            setup.term_length,
            length(settings.file_page_size),
        ))
    }

    /// Initialises the image on its mapped log buffer.
    pub(super) fn init(
        &self,
        context: &mut Context,
        correlation_id: i64,
        region: &Region,
    ) -> Result<(PublicationImage, ReceiverSeed), Refusal> {
        let (request, params, now_ns) = (self.request, self.subscription.params, context.now_ns());
        let is_group = match params.group {
            Inferable::ForceTrue => true,
            Inferable::ForceFalse => false,
            Inferable::Infer => request.setup.is_group() || self.channel.is_multicast(),
        };
        let shape = Shape::new(request.setup.term_length, request.setup.initial_term_id)
            .map_err(|error| Refusal::invalid(error.to_string()))?;
        let join = shape
            .checked_position(request.setup.active_term_id, request.setup.term_offset)
            .ok_or_else(|| {
                Refusal::invalid("SETUP position is before the start or past the end of the stream")
            })?;
        let constants = self.constants(&context.settings, correlation_id, is_group);
        let log = LogBuffer::create(region.clone(), constants, join)?;
        if let Some(origin) = &request.origin {
            origin.write(region);
        }
        let (mut shared, mut state) =
            image_state(join, now_ns).map_err(|error| Refusal::invalid(error.to_string()))?;
        (shared.notifier, state.notifier) = context.visits.image_notifiers(correlation_id);
        let window = params
            .initial_window_length
            .min(request.setup.term_length / 2);
        let congestion = self.congestion(&context.settings, window, now_ns)?;
        let is_adaptive = matches!(congestion, Congestion::Cubic(_));
        let rebuild = Rebuild::new(log.gap_scanner(), join, congestion);
        let nak_delay = self.nak_delay(&context.settings, is_group)?;
        let loss = LossDetector::new(nak_delay);

        let mut batch = context.counters.batch();
        let counters = image_counters(
            &mut batch,
            request,
            correlation_id,
            join,
            is_adaptive,
            self.subscription,
        )?;
        batch.keep();
        let seed = ReceiverSeed {
            endpoint: request.endpoint,
            correlation_id,
            session_id: request.setup.session_id,
            stream_id: request.setup.stream_id,
            log: region.clone(),
            state,
            high_water_mark: counters.high_water_mark.word.clone(),
            naks_sent: counters.naks_sent.word.clone(),
            source: request.source,
            peer: request.peer,
            settings: ReceiverSettings {
                reliable: params.is_reliable,
                is_group,
                nak_delay_ns: match nak_delay {
                    NakDelay::Unicast { delay_ns, .. } => delay_ns,
                    NakDelay::None | NakDelay::Multicast { .. } => 0,
                },
                max_window: window,
                status_message_timeout_ns: context.settings.rcv_status_message_timeout.0,
                liveness_timeout_ns: context.settings.image_liveness_timeout.0,
                measures_every_ns: (is_adaptive && context.settings.cubic_measure_rtt)
                    .then_some(4 * context.settings.cubic_initial_rtt.0),
            },
        };
        let parts = ImageParts {
            channel: self.channel.uri.to_string(),
            path: context.logs.image_path(correlation_id),
            log,
            counters,
            shared,
            rebuild,
            loss,
            is_rejoin: params.is_rejoin,
        };
        Ok((PublicationImage::new(request, parts, join, now_ns), seed))
    }

    fn constants(&self, settings: &DriverSettings, correlation_id: i64, group: bool) -> Constants {
        let (setup, params) = (&self.request.setup, &self.subscription.params);
        let untethered = params.untethered;
        Constants {
            kind: Kind::Image,
            registration_id: correlation_id,
            session_id: setup.session_id,
            stream_id: setup.stream_id,
            initial_term_id: setup.initial_term_id,
            mtu: setup.mtu_length,
            term_length: setup.term_length,
            page_size: length(settings.file_page_size),
            receiver_window: params.initial_window_length,
            untethered_window_limit_timeout_ns: untethered.window_limit_ns,
            untethered_resting_timeout_ns: untethered.resting_ns,
            untethered_linger_timeout_ns: untethered.linger_or_limit_ns(),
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
    fn congestion(
        &self,
        settings: &DriverSettings,
        window: i32,
        now_ns: i64,
    ) -> Result<Congestion, Refusal> {
        let is_cubic = match settings.congestion_control {
            CongestionSupplier::Static => false,
            CongestionSupplier::Cubic => true,
            CongestionSupplier::Default => {
                self.channel.uri.congestion_control()? == Some(CongestionControl::Cubic)
            }
        };
        if !is_cubic {
            return Ok(Congestion::Static { window });
        }
        let cubic = CubicSettings {
            initial_rtt: settings.cubic_initial_rtt,
            tcp_mode: settings.cubic_tcp_mode,
        };
        let cubic = Cubic::new(cubic, window, self.request.setup.mtu_length, now_ns);
        Ok(Congestion::Cubic(cubic))
    }

    /// Returns an image's NAK delay from the driver settings. For a unicast stream, the endpoint's
    /// channel can override the delay (03 §4.8).
    fn nak_delay(&self, settings: &DriverSettings, is_group: bool) -> Result<NakDelay, Refusal> {
        if !self.subscription.params.is_reliable {
            return Ok(NakDelay::None);
        }
        if is_group {
            return Ok(NakDelay::Multicast {
                max_backoff_ns: settings.nak_multicast_max_backoff.0,
                group_size: settings.nak_multicast_group_size,
            });
        }
        let given = self.channel.uri.nak_delay_ns()?;
        let delay_ns = given
            .unwrap_or(settings.nak_unicast_delay.0)
            .max(NAK_DELAY_MIN_NS);
        let retry_ns = delay_ns.saturating_mul(settings.nak_unicast_retry_delay_ratio);
        Ok(NakDelay::Unicast { delay_ns, retry_ns })
    }
}

fn image_counters(
    batch: &mut Batch<'_>,
    request: &ImageRequest,
    correlation_id: i64,
    join: i64,
    is_adaptive: bool,
    subscription: &Subscription,
) -> Result<ImageCounters, Refusal> {
    let key = StreamKey {
        registration_id: correlation_id,
        session_id: request.setup.session_id,
        stream_id: request.setup.stream_id,
        channel: subscription.channel.as_bytes(),
    };
    let ids = Ids::new(correlation_id, subscription.client_id);
    let mut make = |type_id, name, value| {
        batch.add(|counters| counters.stream(type_id, name, &key, ids, value))
    };
    Ok(ImageCounters {
        high_water_mark: make(type_id::RECEIVER_HWM, "rcv-hwm", join)?,
        position: make(type_id::RECEIVER_POSITION, "rcv-pos", join)?,
        naks_sent: make(type_id::RECEIVER_NAKS_SENT, "rcv-naks-sent", 0)?,
        congestion: match is_adaptive {
            true => Some([
                make(type_id::PER_IMAGE, "rcv-cc-cubic-rtt", 0)?,
                make(type_id::PER_IMAGE, "rcv-cc-cubic-wnd", 0)?,
            ]),
            false => None,
        },
    })
}

/// Returns an error message if a SETUP's MTU, the receiver window and the socket buffer do not fit
/// each other. The receiver has already dropped a SETUP whose MTU is invalid by itself.
fn mtu_error(mtu: i32, window: i32, buffer: Option<i32>) -> Option<String> {
    let buffer = buffer.unwrap_or(i32::MAX);
    if mtu > window {
        Some(format!("mtuLength={mtu} > initialWindowLength={window}"))
    } else if window > buffer {
        Some(format!(
            "Max Window length greater than socket SO_RCVBUF, increase \
             'AERON_RCV_INITIAL_WINDOW_LENGTH' to match window: value={window}, \
             SO_RCVBUF={buffer}"
        ))
    } else {
        None
    }
}
