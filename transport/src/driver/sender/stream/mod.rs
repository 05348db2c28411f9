//! The sender's state and duty cycle for one network publication (spec 03 §2.2–§2.8).

mod output;
mod resend;
mod rest;
mod tail_probe;

use taranis_runtime::io::Full;

pub(super) use self::output::StreamOutput;
use self::tail_probe::TailProbe;
use super::{
    endpoint::{Audience, Datagrams, Endpoint},
    flights::{InFlightBatches, SendExtent, SendKind, SendProgress},
    receivers::Receivers,
    retransmit::{Retransmits, Slots},
    run::{self, Run, RunScan},
};
use crate::{
    driver::{
        delegates::{Role, SendEndpointId, SenderCounters, SenderSeed, SenderSettings},
        encryption::Binding,
        event_log::{EventLog, StreamLog},
        flow::FlowControl,
        network_counters::SenderSystem,
        stream_state::SenderState,
        timestamps::SendStamps,
    },
    frame::{
        Heartbeat, Setup, StatusMessage, StreamState,
        limits::{HEARTBEAT_INTERVAL_NS, SETUP_INTERVAL_NS},
    },
    log::{
        LogBuffer, LogError, Place, Scanner, Shape, Status, Tails, append::notice::AppendNotice,
    },
};

/// The maximum number of data sends per publication and duty cycle, so that no publication starves
/// the others.
const SENDS_PER_TURN: usize = 16;
/// The number of bytes after which a publication stops sending for the current duty cycle.
const BYTES_PER_CYCLE: i64 = 128 * 1024;

/// The sender's state for one network publication.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other (03 §2.2)"
)]
pub(super) struct Stream {
    pub(super) registration_id: i64,
    pub(super) endpoint: SendEndpointId,
    pub(super) session_id: i32,
    pub(super) stream_id: i32,
    pub(super) audience: Audience,
    /// The peer that receives a unicast or response publication. See [`Self::receiver`].
    binding: Binding,
    scanner: Scanner,
    tails: Tails,
    notice: AppendNotice,
    pub(super) status: Status,
    mtu: i32,
    state: SenderState,
    counters: SenderCounters,
    pub(super) settings: SenderSettings,
    flow: FlowControl,
    retransmits: Retransmits,
    flights: InFlightBatches,
    stamps: Option<SendStamps>,
    events: StreamLog,
    /// The sender position and limit. The `snd-pos` and `snd-lmt` counters are only copies, because
    /// any client can write to them.
    position: i64,
    limit: i64,
    /// The position of the next datagram to send. The data from `position` up to here is in flight.
    next: i64,
    /// The number of sends of any kind that have not completed. The log buffer is in use until this
    /// count is 0.
    pub(super) outstanding: usize,
    receivers: Receivers,
    pub(super) was_connected: bool,
    is_setup_requested: bool,
    last_setup_ns: i64,
    begun_ns: i64,
    /// The time until which a multicast or multi-destination publication keeps sending SETUPs, even
    /// if a receiver has already answered.
    gathers_until_ns: i64,
    last_sent_ns: i64,
    last_data_ns: i64,
    /// The interval between heartbeats once the stream has been idle for a while.
    pub(super) idle_heartbeat_ns: i64,
    tail_probe: TailProbe,
    is_eos_sent: bool,
    counts_limits: bool,
    /// Whether the driver is shutting down, so that no more data follows what is in the log.
    pub(super) is_last: bool,
    /// The position beyond which nothing is sent, which is `i64::MAX` until the stream is held.
    held_at: i64,
    /// Whether the conductor has asked the sender to release the publication.
    pub(super) is_removed: bool,
}

/// The pause between a stream's first SETUPs. Later pauses grow to Aeron's interval.
const FIRST_SETUP_PAUSE_NS: i64 = 2_000_000;
/// How long a new multicast or multi-destination publication expects more receivers to arrive, as
/// followers do after an election. `GATHERING_PAUSE_NS` is the pause between its SETUPs during that
/// time.
const GATHERING_NS: i64 = 8_000_000;
const GATHERING_PAUSE_NS: i64 = 400_000;

/// A run to send, the position at which it begins, and why it is sent.
#[derive(Clone, Copy)]
struct PlannedSend {
    run: Run,
    position: i64,
    kind: SendKind,
}

impl Stream {
    /// Creates the sender's state for a publication. `group` is whether it may have several
    /// receivers.
    pub(super) fn new(seed: SenderSeed, group: bool, now_ns: i64) -> Result<Self, LogError> {
        let log = LogBuffer::attach(seed.log)?;
        let position = seed.state.sent_position();
        let settings = seed.settings;
        let slots = if group {
            Slots::Group(settings.max_resend)
        } else {
            Slots::Unicast
        };
        Ok(Self {
            registration_id: seed.registration_id,
            endpoint: seed.endpoint,
            session_id: seed.session_id,
            stream_id: seed.stream_id,
            audience: match settings.role {
                Role::Responses => Audience::None,
                Role::Plain | Role::Requests { .. } => Audience::All,
            },
            binding: seed.receiver,
            mtu: log.constants().mtu,
            scanner: log.scanner(),
            tails: log.tails()?,
            notice: log.append_notice().clone(),
            status: log.status().clone(),
            state: seed.state,
            counters: seed.counters,
            flow: FlowControl::new(settings.flow_control),
            retransmits: Retransmits::new(
                slots,
                settings.retransmit_delay_ns,
                settings.retransmit_linger_ns,
            ),
            stamps: settings.timestamp.map(SendStamps::new),
            events: StreamLog::default(),
            settings,
            flights: InFlightBatches::new(),
            position,
            limit: position,
            next: position,
            outstanding: 0,
            receivers: Receivers::new(),
            was_connected: false,
            is_setup_requested: false,
            // The first duty cycle sends a SETUP.
            last_setup_ns: now_ns - SETUP_INTERVAL_NS - 1,
            begun_ns: now_ns,
            gathers_until_ns: if group {
                now_ns + GATHERING_NS
            } else {
                i64::MIN
            },
            last_sent_ns: now_ns - HEARTBEAT_INTERVAL_NS - 1,
            last_data_ns: i64::MIN,
            idle_heartbeat_ns: HEARTBEAT_INTERVAL_NS,
            tail_probe: TailProbe::new(now_ns),
            is_eos_sent: false,
            counts_limits: false,
            is_last: false,
            held_at: i64::MAX,
            is_removed: false,
        })
    }

    pub(super) fn log_to(&mut self, events: &EventLog) {
        self.events = events.of_stream(self.session_id, self.stream_id);
        self.flow.events = self.events.clone();
    }

    /// Runs the publication's duty cycle: SETUP, retransmissions and data or, if there is no data,
    /// a heartbeat and idle flow control.
    ///
    /// Retransmissions precede new data, because a receiver is stalled until they arrive and their
    /// amount is bounded.
    pub(super) fn turn(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<(), Full> {
        if self.wants_setup() {
            self.check_setup(endpoint, out, now_ns)?;
        }
        self.retransmit(endpoint, out, now_ns)?;
        if !self.send_data(endpoint, out, now_ns)? {
            self.check_heartbeat(endpoint, out, now_ns)?;
            if self.settings.spies_simulate_connection && endpoint.lacks_destinations() {
                // The receivers get nothing more, so the spies do not wait for them to time out.
                self.receivers.expire(0, now_ns);
            }
            self.idle(now_ns);
        }
        Ok(())
    }

    /// Returns the deadline for the next duty cycle, if one of a new stream's frequent SETUPs, a
    /// delayed retransmission or an early heartbeat is pending.
    pub(super) fn next_due_ns(&self) -> Option<i64> {
        let pause_ns = self.wants_setup().then(|| self.setup_pause_ns());
        let setup_ns = pause_ns
            .filter(|pause_ns| *pause_ns < SETUP_INTERVAL_NS)
            .map(|pause_ns| self.last_setup_ns + pause_ns + 1);
        setup_ns
            .into_iter()
            .chain(self.retransmits.next_due_ns())
            .chain(self.tail_probe_ns())
            .min()
    }

    /// Returns when the early heartbeat is due that lets receivers detect the loss of the last
    /// datagram. An ending stream has none, because it sends an end-of-stream heartbeat instead.
    fn tail_probe_ns(&self) -> Option<i64> {
        let due_ns = self.tail_probe.due_ns()?;
        let ends = self.is_last || self.state.is_end_of_stream();
        (self.was_connected && self.flights.is_empty() && !ends).then_some(due_ns)
    }

    fn wants_setup(&self) -> bool {
        (!self.was_connected || self.is_setup_requested || self.gathers())
            && self.audience != Audience::None
    }

    /// Returns whether a new group publication is still in its initial burst of SETUPs. Without the
    /// burst, a receiver that arrives just after the first one would discover the stream only from
    /// its first data, and would miss that data.
    fn gathers(&self) -> bool {
        self.last_setup_ns < self.gathers_until_ns
    }

    /// Returns the pause before the next SETUP. It starts short, so that a receiver that appears
    /// just after the stream connects quickly.
    fn setup_pause_ns(&self) -> i64 {
        if self.gathers() {
            return GATHERING_PAUSE_NS;
        }
        let pause_ns = (self.last_setup_ns - self.begun_ns) / 3;
        pause_ns.clamp(FIRST_SETUP_PAUSE_NS, SETUP_INTERVAL_NS)
    }

    fn move_to(&mut self, position: i64) {
        self.position = position;
        self.state.set_sent_position(position);
        self.counters.position.store_release(position);
    }

    fn limit_to(&mut self, limit: i64) {
        self.limit = limit.min(self.held_at);
        self.counters.limit.store_release(self.limit);
    }

    fn shape(&self) -> Shape {
        *self.scanner.shape()
    }

    /// Handles the completion of a send. Data that was not transmitted is sent again.
    pub(super) fn landed(&mut self, flight: SendKind, sent: SendExtent) {
        self.outstanding -= 1;
        let SendKind::Data { batch, .. } = flight else {
            return;
        };
        match self.flights.ended(batch, sent) {
            SendProgress::Upto(position) => self.move_to(position),
            SendProgress::Refused(sent_to) => {
                if let Some(position) = sent_to {
                    self.move_to(position);
                }
                self.next = self.position;
            }
            SendProgress::Waiting => {}
        }
    }

    fn check_setup(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<(), Full> {
        if now_ns <= self.last_setup_ns + self.setup_pause_ns() {
            return Ok(());
        }
        let shape = self.shape();
        let place = Place::of(&shape, self.position);
        let mut flags = if endpoint.group { Setup::FLAG_GROUP } else { 0 };
        if matches!(self.settings.role, Role::Requests { .. }) {
            flags |= Setup::FLAG_SEND_RESPONSE;
        }
        let setup = Setup {
            flags,
            term_offset: place.offset,
            session_id: self.session_id,
            stream_id: self.stream_id,
            initial_term_id: shape.initial_term_id(),
            active_term_id: place.term_id,
            term_length: shape.term_length(),
            mtu_length: self.mtu,
            ttl: self.settings.ttl.into(),
        };
        let mut frame = [0; Setup::LENGTH];
        if setup.encode(&mut frame).is_ok() {
            if self.is_setup_requested {
                self.flow.on_setup_sent(self.limit, now_ns);
            }
            self.send_frame(endpoint, out, &frame, SendKind::Other, now_ns)?;
        }
        self.last_setup_ns = now_ns;
        if !self.receivers.is_empty() {
            self.is_setup_requested = false;
        }
        Ok(())
    }

    /// Sends datagrams directly from the term buffer, as far as the window and the limits per duty
    /// cycle allow (03 §2.5). Returns whether anything was sent.
    fn send_data(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<bool, Full> {
        let begin = self.next;
        for _ in 0..SENDS_PER_TURN {
            let window = self.limit - self.next;
            if window <= 0 {
                let is_idle = self.next == begin && self.flights.is_empty();
                self.note_limit(is_idle, out.system);
                break;
            }
            if !self.flights.has_room() || self.next - begin >= BYTES_PER_CYCLE {
                break;
            }
            if self.awaits_window(window) {
                self.note_limit(true, out.system);
                break;
            }
            let window = endpoint.run_window(window, self.mtu);
            let run = match run::cut(&self.scanner, self.next, window, self.mtu, i32::MAX) {
                RunScan::Run(run) => run,
                RunScan::TooLong => {
                    self.note_limit(true, out.system);
                    break;
                }
                RunScan::Nothing => break,
            };
            let end = self.next + run.room();
            let send = PlannedSend {
                run,
                position: self.next,
                kind: SendKind::Data {
                    batch: self.flights.next_id(),
                    length: run.length as usize,
                },
            };
            let sends = self.send_run(send, endpoint, out, now_ns)?;
            let landed = self.flights.staged(self.next..end, sends);
            self.next = end;
            if let SendProgress::Upto(position) = landed {
                self.move_to(position);
            }
            self.counts_limits = true;
            self.last_data_ns = now_ns;
            self.tail_probe.on_data(now_ns);
            self.last_sent_ns = now_ns;
        }
        Ok(self.next > begin)
    }

    /// Returns whether `window` is too small for a datagram that the publisher has filled up.
    /// Splitting it would cost two more sends.
    fn awaits_window(&self, window: i64) -> bool {
        window < i64::from(self.mtu)
            && self.limit < self.held_at
            && self.scanner.scan_datagram(self.next, self.mtu).1
    }

    /// Queues a batch of datagrams once per destination. Returns the number of sends.
    fn send_run(
        &mut self,
        send: PlannedSend,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<usize, Full> {
        let mut span = self.scanner.span(send.position, send.run.length);
        if let Some(stamps) = &mut self.stamps {
            span = stamps.stamped(&span, self.outstanding, out.epoch_ns)?;
        }
        let datagrams = Datagrams {
            span: &span,
            segment: send.run.segment,
        };
        let track = |ticket| (out.flights)(ticket, self.registration_id, send.kind);
        let sends = endpoint.send(&mut out.net, datagrams, self.audience, now_ns, track)?;
        self.outstanding += sends;
        Ok(sends)
    }

    /// Counts a back pressure event if the sender is at its limit, but only once until it sends
    /// again.
    fn note_limit(&mut self, is_at_limit: bool, system: &SenderSystem) {
        if self.counts_limits && is_at_limit {
            self.counters.back_pressure.add_release(1);
            system.flow_control_limits.increment();
            self.counts_limits = false;
        }
    }

    fn check_heartbeat(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<(), Full> {
        // End of stream does not wait for the next regular heartbeat. A driver may stop right after
        // its clients, and the followers of a log should not miss the end.
        let has_ended = self.settings.signal_eos
            && (self.state.is_end_of_stream() || (self.is_last && self.is_all_sent()));
        let is_news = has_ended
            && !self.is_eos_sent
            && (self.is_last
                || self.status.is_publication_revoked()
                || now_ns >= self.last_data_ns + self.settings.end_delay_ns);
        let is_due = is_news
            || now_ns > self.last_sent_ns + self.heartbeat_interval_ns()
            || self.tail_probe_ns().is_some_and(|due_ns| now_ns >= due_ns);
        if !self.was_connected || !is_due || !self.flights.is_empty() {
            return Ok(());
        }
        let place = Place::of(&self.shape(), self.position);
        let state = if self.status.is_publication_revoked() {
            StreamState::Revoked
        } else if has_ended {
            StreamState::Ended
        } else {
            StreamState::Open
        };
        let heartbeat = Heartbeat {
            session_id: self.session_id,
            stream_id: self.stream_id,
            term_id: place.term_id,
            term_offset: place.offset,
            state,
        };
        let mut frame = [0; Heartbeat::LENGTH];
        if heartbeat.encode(&mut frame).is_ok() {
            self.send_frame(endpoint, out, &frame, SendKind::Heartbeat, now_ns)?;
        }
        out.system.heartbeats_sent.increment();
        self.last_sent_ns = now_ns;
        self.is_eos_sent = has_ended;
        self.tail_probe.on_heartbeat();
        Ok(())
    }

    fn send_frame(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        frame: &[u8],
        flight: SendKind,
        now_ns: i64,
    ) -> Result<(), Full> {
        let track = |ticket| (out.flights)(ticket, self.registration_id, flight);
        let sends = endpoint.send_copy(&mut out.net, frame, self.audience, now_ns, track)?;
        self.outstanding += sends;
        Ok(())
    }

    /// Updates flow control and receiver liveness in a duty cycle that sent no data (03 §2.3.4).
    fn idle(&mut self, now_ns: i64) {
        if let Some(position) = self.spied_to() {
            self.move_to(position);
            self.next = position;
            self.limit = position;
        }
        let limit = self.flow.on_idle(self.limit, now_ns);
        self.limit_to(limit);
        self.receivers
            .expire(self.settings.connection_timeout_ns, now_ns);
        self.show_receivers();
    }

    /// Returns the position of the furthest spy, if spies simulate the connection. Clients write
    /// spy positions, so an impossible value is ignored.
    fn spied_to(&self) -> Option<i64> {
        let stands_in = self.settings.spies_simulate_connection
            && self.receivers.is_empty()
            && self.flights.is_empty();
        let furthest = self.state.spies().filter(|_| stands_in)?;
        let shape = self.shape();
        let reach = self.position + i64::from(shape.term_length());
        let is_ahead = (self.position..=reach).contains(&furthest);
        (is_ahead && shape.is_frame_position(furthest)).then_some(furthest)
    }

    fn show_receivers(&self) {
        let are_enough = self.flow.has_required_receivers();
        self.state
            .set_receivers(!self.receivers.is_empty(), are_enough);
        if let Some(counter) = &self.counters.receivers {
            counter.store_release(self.flow.receivers() as i64);
        }
    }

    /// Returns whether a status message reports a position near the sender position (03 §2.7.1,
    /// with the wider range of Aeron 1.52.3).
    pub(super) fn is_plausible(&self, message: &StatusMessage) -> bool {
        let Some(consumed) = self.consumed(message) else {
            return false;
        };
        let term_length = i64::from(self.shape().term_length());
        let (sent, half) = (self.position, term_length / 2);
        (sent - half..=sent + term_length + half).contains(&consumed)
    }

    pub(super) fn term_length(&self) -> i32 {
        self.shape().term_length()
    }

    fn consumed(&self, message: &StatusMessage) -> Option<i64> {
        self.shape()
            .checked_position(message.consumption_term_id, message.consumption_term_offset)
    }

    pub(super) fn on_status_message(
        &mut self,
        message: &StatusMessage,
        is_unicast: bool,
        now_ns: i64,
    ) {
        if message.asks_for_setup() {
            if !self.state.is_end_of_stream() {
                self.is_setup_requested = true;
                self.flow.on_setup_requested(message);
            }
            return;
        }
        let Some(consumed) = self.consumed(message) else {
            return;
        };
        if message.is_end_of_stream() {
            self.receivers.left(message.receiver_id);
            if is_unicast {
                self.state.set_unicast_eos();
            }
        } else {
            self.receivers.record_activity(message.receiver_id, now_ns);
        }
        self.was_connected = true;
        let limit = self
            .flow
            .on_status_message(message, consumed, self.limit, now_ns);
        self.limit_to(limit);
        self.show_receivers();
    }

    /// Handles a receiver's rejection of the stream, and returns whether that receiver was live.
    pub(super) fn on_error(&mut self, receiver_id: i64) -> bool {
        self.flow.on_error(receiver_id);
        let was_live = self.receivers.left(receiver_id);
        self.show_receivers();
        was_live
    }
}
