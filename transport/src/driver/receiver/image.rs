//! The receiver's state for an image. It inserts incoming packets into the log buffer, and sends
//! status messages and NAKs (spec 03 §4.5–§4.8).

use std::net::SocketAddr;

use taranis_runtime::{io::Run, mem::Word64};

use super::{
    connections::{Connections, ControlSender},
    joined,
    repairs::Repairs,
    source::Source,
};
use crate::{
    driver::{
        agenda::Next,
        delegates::{ReceiveEndpointId, ReceiverSeed, ReceiverSettings},
        encryption::Peer,
        image_state::{ReceiverImageState, WindowUpdate},
        network_counters::ReceiverSystem,
    },
    frame::{
        DataDatagram, ErrorFrame, GroupTag, Nak, ResponseSetup, Rttm, StatusMessage, StreamState,
        limits::{FRAME_ALIGNMENT, MAX_ERROR_FRAME_LENGTH},
    },
    log::{Gap, GapScanner, Inserted, Inserter, LogBuffer, LogError, Place, StatusWriter},
};

/// The error code that means that a subscriber has rejected the image.
const IMAGE_REJECTED: i32 = 13;

/// The receiver's state for one image.
#[derive(Debug)]
pub(super) struct Image {
    pub(super) endpoint: ReceiveEndpointId,
    pub(super) session_id: i32,
    pub(super) stream_id: i32,
    /// The journal in which new data is noted, and the image's correlation id.
    pub(super) journal: Option<(crate::cnc::arrivals::ArrivalJournal, i64)>,
    inserter: Inserter,
    gaps: GapScanner,
    status: StatusWriter,
    state: ReceiverImageState,
    /// The high-water mark. The `rcv-hwm` counter is only a copy, because any client can write to
    /// it.
    highest: i64,
    /// The position up to which the received data is contiguous.
    complete: i64,
    high_water_mark: Word64,
    naks_sent: Word64,
    settings: ReceiverSettings,
    connections: Connections,
    repairs: Repairs,
    /// The position at which the image began.
    join: i64,
    last_sm_position: i64,
    over_run_position: i64,
    sm_due_ns: i64,
    /// The time of the last round-trip measurement or reply, from which the next one is scheduled.
    measured_ns: i64,
    is_end_of_stream: bool,
    /// Whether a newer image of the session has replaced this one, which then sends nothing.
    is_silent: bool,
    rejected: Option<Box<[u8]>>,
    /// The response session id to send to the sources, and the time at which it is next due.
    response_setup: Option<(i32, i64)>,
}

/// The upper bound on plausible round-trip times. Longer measurements are discarded.
const ROUND_TRIP_MAX_NS: i64 = 60_000_000_000;

/// The result of processing a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReceiveOutcome {
    Taken,
    /// The datagram was consumed together with any contiguous ones after it, this many bytes in
    /// total.
    Joined(usize),
    /// The datagram violates the protocol.
    Invalid,
}

impl Image {
    pub(super) fn new(seed: ReceiverSeed, now_ns: i64) -> Result<Self, LogError> {
        let mut log = LogBuffer::attach(seed.log)?;
        let join = seed.state.high_water_mark();
        let mut connections = Connections::default();
        connections.record_activity(seed.source, now_ns);
        if let Some(peer) = seed.peer {
            connections.admit(seed.source.destination, peer);
        }
        let status = log.status_writer();
        status.set_active_transport_count(1);
        Ok(Self {
            endpoint: seed.endpoint,
            session_id: seed.session_id,
            stream_id: seed.stream_id,
            over_run_position: join + i64::from(log.shape().term_length() / 2),
            inserter: log.take_inserter()?,
            journal: None,
            gaps: log.gap_scanner(),
            status,
            state: seed.state,
            highest: join,
            complete: join,
            high_water_mark: seed.high_water_mark,
            naks_sent: seed.naks_sent,
            repairs: Repairs::new(
                seed.settings.reliable,
                seed.settings.is_group,
                seed.settings.nak_delay_ns,
            ),
            settings: seed.settings,
            connections,
            join,
            last_sm_position: join,
            // The first status message is sent at once.
            sm_due_ns: now_ns - 1,
            measured_ns: now_ns,
            is_end_of_stream: false,
            is_silent: false,
            rejected: None,
            response_setup: None,
        })
    }

    pub(super) fn is_end_of_stream(&self) -> bool {
        self.is_end_of_stream
    }

    /// Returns whether the image takes a frame from `source`. `peer` is `None` for a plain frame,
    /// which the channel has allowed already. The image follows its authenticated peer to a new address.
    pub(super) fn admits(&mut self, source: Source, peer: Option<Peer>) -> bool {
        let Some(peer) = peer else {
            return true;
        };
        let is_admitted = self.connections.admit(source.destination, peer);
        if is_admitted {
            self.connections
                .redirect(source.destination, source.control);
        }
        is_admitted
    }

    /// Records activity from a source that has repeated its SETUP.
    pub(super) fn refresh(&mut self, source: Source, now_ns: i64) {
        self.connections.record_activity(source, now_ns);
        if self.highest == self.join && self.rejected.is_none() {
            // The sender may have missed the first status message, and sends nothing without one.
            self.sm_due_ns = now_ns - 1;
        }
    }

    /// Adds a connection for a new destination of the endpoint. The stream now ends only after this
    /// destination also signals the end (03 §4.5, §4.12). If its control address is known, it gets
    /// status messages even before it delivers data.
    pub(super) fn add_destination(
        &mut self,
        destination: i64,
        control: Option<SocketAddr>,
        now_ns: i64,
    ) {
        self.connections.add(destination, control, now_ns);
    }

    /// Changes the control address of a destination's connection.
    pub(super) fn redirect(&mut self, destination: i64, control: SocketAddr) {
        self.connections.redirect(destination, control);
    }

    /// Stops the image from sending, because a newer image of its session has taken over
    /// (03 §4.4.7).
    pub(super) fn silence(&mut self) {
        self.is_silent = true;
    }

    /// Rejects the image. From now on its packets are dropped and its sources get ERR frames.
    pub(super) fn reject(&mut self, reason: Box<[u8]>, now_ns: i64) {
        self.rejected = Some(reason);
        self.sm_due_ns = now_ns - 1;
    }

    /// Starts to send the response session id to the sources, immediately and then periodically.
    /// `None` stops it.
    pub(super) fn offer_responses(&mut self, session_id: Option<i32>, now_ns: i64) {
        self.response_setup = session_id.map(|session_id| (session_id, now_ns));
    }

    /// Removes the connection of a destination that was closed.
    pub(super) fn remove_destination(&mut self, destination: i64, now_ns: i64) {
        self.connections.remove(destination);
        self.show_transports(now_ns);
    }

    /// Processes a data, padding or heartbeat datagram (03 §4.6). `datagram` is the first in `run`,
    /// a buffer of datagrams that the kernel has coalesced. Those that continue it in the term are
    /// inserted together with it.
    pub(super) fn receive(
        &mut self,
        datagram: &DataDatagram<'_>,
        run: &Run<'_>,
        source: Source,
        system: &ReceiverSystem,
        now_ns: i64,
    ) -> ReceiveOutcome {
        let shape = *self.inserter.shape();
        let header = datagram.header();
        if header.term_id.wrapping_sub(shape.initial_term_id()) < 0 || self.rejected.is_some() {
            return ReceiveOutcome::Taken;
        }
        let Ok(walked) = datagram.walk(shape.term_length()) else {
            return ReceiveOutcome::Invalid;
        };
        let Some(position) = shape.checked_position(header.term_id, walked.term_offset) else {
            return ReceiveOutcome::Invalid;
        };
        let proposed = position + i64::from(walked.length);
        // A sender counts only the header of padding against the window, and then stands at its end.
        let is_inside = position + walked.copied as i64 <= self.over_run_position;
        if !is_inside && proposed > self.highest {
            system.over_runs.increment();
        } else if datagram.is_heartbeat() {
            self.on_heartbeat(datagram, source, position, system, now_ns);
        } else if position < self.last_sm_position {
            system.under_runs.increment();
            if proposed >= self.last_sm_position - i64::from(self.settings.max_window) {
                self.connections.record_activity(source, now_ns);
            }
        } else {
            self.connections.record_activity(source, now_ns);
            self.state.set_last_packet_ns(now_ns);
            let is_late = position < self.highest;
            let whole = if self.inserter.is_untouched(position) {
                self.track_missing(position, now_ns);
                let room = self.over_run_position - position;
                joined::extend(datagram, walked, run, shape.term_length(), room)
            } else if position < self.complete {
                // The datagram is a duplicate, or it begins inside padding. Subscribers may be
                // polling the bytes that it covers, so none of it is copied.
                self.inserter.reach(proposed);
                self.raise_high_water_mark();
                self.state.report_progress();
                return ReceiveOutcome::Joined(walked.copied);
            } else {
                // Data that arrived earlier must not be overwritten, so insert one datagram at a
                // time.
                walked
            };
            let bytes = &run.bytes[..whole.copied];
            let end = position + i64::from(whole.length);
            let inserted = self.inserter.insert_frames(position, bytes, whole.length);
            self.raise_high_water_mark();
            if inserted == Inserted::Copied {
                self.is_there(position, end);
                if is_late {
                    self.repairs
                        .on_arrived(position..end, self.complete, now_ns);
                }
            }
            self.state.report_progress();
            return ReceiveOutcome::Joined(whole.copied);
        }
        ReceiveOutcome::Taken
    }

    /// Tracks the data between the high-water mark and `position` as missing, term by term.
    fn track_missing(&mut self, position: i64, now_ns: i64) {
        let mut begin = self.highest;
        while begin < position {
            let end = position.min(begin + i64::from(self.inserter.shape().left_in_term(begin)));
            self.repairs.on_missing(begin..end, now_ns);
            begin = end;
        }
    }

    /// Raises the high-water mark to the inserter's frontier, the position up to which the terms
    /// hold no stale data. Nothing else may move the mark, because a gap scan assumes that every
    /// frame below it belongs to the current rotation of the log.
    fn raise_high_water_mark(&mut self) {
        if let Some(position) = self.inserter.frontier()
            && position > self.highest
        {
            self.highest = position;
            self.state.set_high_water_mark(position);
            self.high_water_mark.store_release(position);
        }
    }

    /// Records that the data from `begin` to `end` is in the log, and advances the contiguous
    /// position. Data that arrives in order needs no gap scan.
    fn is_there(&mut self, begin: i64, end: i64) {
        if begin != self.complete {
            return;
        }
        self.complete = end;
        // If this closed a gap, advance over the data that arrived beyond it, up to the next gap.
        while self.complete < self.highest {
            // A longer scan would also measure the next gap, which may be as long as a term.
            let limit = self.complete + i64::from(FRAME_ALIGNMENT);
            let rebuilt = self.gaps.scan(self.complete, limit);
            self.complete = rebuilt.position;
            if rebuilt.gap.is_some() {
                break;
            }
        }
        self.state.set_complete(self.complete);
        if let Some((journal, correlation_id)) = &self.journal {
            journal.note(*correlation_id);
        }
    }

    fn on_heartbeat(
        &mut self,
        datagram: &DataDatagram<'_>,
        source: Source,
        position: i64,
        system: &ReceiverSystem,
        now_ns: i64,
    ) {
        let reach = i64::from(self.inserter.shape().term_length());
        if position < (self.last_sm_position - reach).max(0) {
            system.under_runs.increment();
            return;
        }
        let is_end = matches!(
            datagram.stream_state(),
            Some(StreamState::Ended | StreamState::Revoked)
        );
        let is_revoked = datagram.stream_state() == Some(StreamState::Revoked);
        self.connections.record_activity(source, now_ns);
        if is_end
            && !self.is_end_of_stream
            && let Some(end) = self.connections.end(source.destination, position)
        {
            self.end_stream(end, is_revoked, system);
        }
        self.track_missing(position, now_ns);
        // A sender whose address has changed gets no status messages. It needs a new image.
        if self.connections.answers_to(source) {
            self.state.set_last_packet_ns(now_ns);
        }
        self.inserter.reach(position);
        self.raise_high_water_mark();
        self.state.report_progress();
        system.heartbeats_received.increment();
    }

    /// Ends the stream at position `end`, after all sources have signalled the end.
    fn end_stream(&mut self, end: i64, is_revoked: bool, system: &ReceiverSystem) {
        if is_revoked {
            self.status.set_publication_revoked();
            system.images_revoked.increment();
        }
        self.status.set_end_of_stream_position(end);
        self.state.set_end_of_stream();
        self.is_end_of_stream = true;
    }

    /// Runs the image's duty cycle. It sends any due status message or error, and NAKs or fills a
    /// reported gap (03 §4.7, §4.8).
    pub(super) fn turn(&mut self, control_sender: &mut ControlSender<'_>, now_ns: i64) -> usize {
        if self.is_silent || !self.has_room(control_sender) {
            return 0;
        }
        let is_due = now_ns > self.sm_due_ns;
        if let Some(reason) = &self.rejected {
            if is_due {
                self.send_errors(control_sender, reason);
                self.sm_due_ns = now_ns + self.settings.status_message_timeout_ns;
            }
            return usize::from(is_due);
        }
        let window_update = match self.state.take_window_update() {
            Some(window_update) => Some(window_update),
            None if is_due => self.state.window_update(),
            None => None,
        };
        self.measure(control_sender, now_ns);
        let mut work = 0;
        if let Some(window_update) = window_update {
            self.send_status(control_sender, window_update, now_ns);
            work += 1;
        }
        if self.has_room(control_sender)
            && let Some(gap) = self.state.take_gap()
        {
            self.on_gap(gap, control_sender, now_ns);
            work += 1;
        }
        work + self.send_response_setup(control_sender, now_ns)
    }

    /// Returns when the image needs its next duty cycle, unless the conductor notifies it earlier.
    pub(super) fn next(&self, control_sender: &ControlSender<'_>, now_ns: i64) -> Next {
        if self.is_silent {
            return Next::Rest;
        }
        let every_ns = self.settings.measures_every_ns;
        let measure_ns = every_ns.map(|every_ns| self.measured_ns + every_ns + 1);
        let response_ns = self.response_setup.map(|(_, due_ns)| due_ns);
        let others = measure_ns.into_iter().chain(response_ns);
        let due_ns = others
            .filter(|_| self.rejected.is_none())
            .fold(self.sm_due_ns + 1, i64::min);
        if due_ns <= now_ns || !self.has_room(control_sender) {
            Next::Busy
        } else {
            Next::RestUntil(due_ns)
        }
    }

    /// Sends RSP_SETUP, which announces the response session id, if it is due. It has its own
    /// timer, because the status message timeout never expires on a busy stream.
    fn send_response_setup(
        &mut self,
        control_sender: &mut ControlSender<'_>,
        now_ns: i64,
    ) -> usize {
        let response_session_id = match self.response_setup {
            Some((session_id, due_ns)) if now_ns >= due_ns && self.has_room(control_sender) => {
                session_id
            }
            Some(_) | None => return 0,
        };
        let due_ns = now_ns + self.settings.status_message_timeout_ns;
        self.response_setup = Some((response_session_id, due_ns));
        let setup = ResponseSetup {
            session_id: self.session_id,
            stream_id: self.stream_id,
            response_session_id,
        };
        let mut frame = [0; ResponseSetup::LENGTH];
        if setup.encode(&mut frame).is_ok() {
            self.connections.answer(control_sender, &frame, now_ns);
        }
        1
    }

    /// Sends a round-trip measurement (RTTM) to all sources, if measuring is enabled and due.
    fn measure(&mut self, control_sender: &mut ControlSender<'_>, now_ns: i64) {
        let every_ns = self.settings.measures_every_ns;
        if every_ns.is_none_or(|every_ns| now_ns <= self.measured_ns + every_ns) {
            return;
        }
        self.measured_ns = now_ns;
        let question = Rttm {
            flags: Rttm::FLAG_REPLY,
            session_id: self.session_id,
            stream_id: self.stream_id,
            echo_timestamp_ns: now_ns,
            reception_delta_ns: 0,
            receiver_id: control_sender.receiver_id,
        };
        let mut frame = [0; Rttm::LENGTH];
        if question.encode(&mut frame).is_ok() {
            self.connections.answer(control_sender, &frame, now_ns);
        }
    }

    /// Handles a source's RTTM reply. The echoed values are untrusted, so an implausible time is
    /// ignored.
    pub(super) fn on_round_trip(&mut self, answer: &Rttm, now_ns: i64) {
        let took_ns = now_ns
            .checked_sub(answer.echo_timestamp_ns)
            .and_then(|ns| ns.checked_sub(answer.reception_delta_ns));
        if let Some(ns) = took_ns.filter(|ns| (0..ROUND_TRIP_MAX_NS).contains(ns)) {
            self.state.set_round_trip_ns(ns);
            self.measured_ns = now_ns;
        }
    }

    /// Returns whether the send queue has room for one frame per source. If not, the frames are
    /// deferred to the next duty cycle rather than dropped.
    fn has_room(&self, control_sender: &ControlSender<'_>) -> bool {
        control_sender.net.remaining() >= self.connections.len()
    }

    fn send_status(
        &mut self,
        control_sender: &mut ControlSender<'_>,
        WindowUpdate { position, window }: WindowUpdate,
        now_ns: i64,
    ) {
        let shape = *self.inserter.shape();
        let place = Place::of(&shape, position);
        let message = StatusMessage {
            flags: if self.state.signals_eos() {
                StatusMessage::FLAG_EOS
            } else {
                0
            },
            session_id: self.session_id,
            stream_id: self.stream_id,
            consumption_term_id: place.term_id,
            consumption_term_offset: place.offset,
            receiver_window: window,
            receiver_id: control_sender.receiver_id,
            group_tag: control_sender
                .group_tag
                .map_or(GroupTag::Absent, GroupTag::Present),
        };
        let mut frame = [0; StatusMessage::LENGTH_WITH_GROUP_TAG];
        if let Ok(length) = message.encode(&mut frame) {
            let sent = self
                .connections
                .answer(control_sender, &frame[..length], now_ns);
            control_sender.system.status_messages_sent.add(sent);
        }
        self.last_sm_position = self.last_sm_position.max(position);
        self.over_run_position = self.last_sm_position + i64::from(shape.term_length() / 2);
        self.sm_due_ns = now_ns + self.settings.status_message_timeout_ns;
        self.show_transports(now_ns);
    }

    fn on_gap(&mut self, gap: Gap, control_sender: &mut ControlSender<'_>, now_ns: i64) {
        let shape = *self.inserter.shape();
        let begin = shape.position(gap.term_id, gap.term_offset);
        let first = begin..begin + i64::from(gap.length);
        if !self.settings.reliable {
            if self.inserter.fill_gap(gap) {
                control_sender.system.loss_gap_fills.increment();
                self.is_there(first.start, first.end);
                self.state.report_progress();
            }
            return;
        }
        // A sender to a group drops the NAKs for which it has no slot, so the first gap goes first.
        // A unicast sender may keep only the latest NAK, so there it goes last.
        let is_due = self.repairs.ask_first(first.clone(), now_ns);
        if is_due && self.settings.is_group {
            self.send_nak(gap, control_sender, now_ns);
        }
        while control_sender.net.remaining() >= 2 * self.connections.len().max(1)
            && let Some((range, is_new)) = self.repairs.next_later(first.end, now_ns)
        {
            let place = Place::of(&shape, range.start);
            let later = Gap {
                term_id: place.term_id,
                term_offset: place.offset,
                length: (range.end - range.start) as i32,
            };
            self.send_nak(later, control_sender, now_ns);
            if is_new {
                self.state.report_later_gap(later);
            }
        }
        if is_due && !self.settings.is_group {
            self.send_nak(gap, control_sender, now_ns);
        }
    }

    fn send_nak(&self, gap: Gap, control_sender: &mut ControlSender<'_>, now_ns: i64) {
        let nak = Nak {
            session_id: self.session_id,
            stream_id: self.stream_id,
            term_id: gap.term_id,
            term_offset: gap.term_offset,
            length: gap.length,
        };
        let mut frame = [0; Nak::LENGTH];
        if nak.encode(&mut frame).is_ok() {
            let sent = self.connections.answer(control_sender, &frame, now_ns);
            control_sender.system.naks_sent.add(sent);
            self.naks_sent.add_release(sent);
        }
    }

    fn send_errors(&self, control_sender: &mut ControlSender<'_>, reason: &[u8]) {
        let error = ErrorFrame {
            session_id: self.session_id,
            stream_id: self.stream_id,
            receiver_id: control_sender.receiver_id,
            group_tag: control_sender.group_tag,
            error_code: IMAGE_REJECTED,
            text: reason,
        };
        let mut frame = [0; MAX_ERROR_FRAME_LENGTH];
        let Ok(length) = error.encode(&mut frame) else {
            return;
        };
        let sent = self
            .connections
            .send_to_all(control_sender, &frame[..length]);
        control_sender.system.errors_sent.add(sent);
    }

    fn show_transports(&self, now_ns: i64) {
        let active = self
            .connections
            .active(now_ns, self.settings.liveness_timeout_ns);
        self.status
            .set_active_transport_count(i32::try_from(active).unwrap_or(i32::MAX));
    }
}
