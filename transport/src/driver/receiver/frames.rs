//! The receiver's handling of incoming data, SETUP and RTTM frames (spec 03 §4.2, §4.6, §5.3).

use std::mem;

use taranis_runtime::{
    cycle::Cycle,
    io::{Datagram, Run, Socket, completions},
    wakers::{WakerRegistry, descriptor::wake_listeners},
};

use super::{
    Receiver,
    dispatcher::{OnData, OnSetup, State},
    image::ReceiveOutcome,
    source::endpoint_of,
};
use crate::{
    driver::{
        delegates::{FromReceiver, ImageRequest},
        encryption::{Binding, Opened, Outlet, Peer},
        timestamps::ReceiveStamps,
    },
    frame::{DataDatagram, Frame, Rttm, Setup},
};

/// The receiver id that addresses an RTTM frame to all receivers.
const ANY_RECEIVER: i64 = 0;

impl Receiver {
    /// Processes the datagrams that have arrived, and returns the work count.
    pub(super) fn receive(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = cycle.now.mono_ns;
        let mut bytes = 0;
        let mut received = 0;
        let mut stamped = self.stamped.take();
        let (mut links, mut scratch) = (self.links.take(), mem::take(&mut self.opened));
        let mut net = Outlet::new(cycle.net, links.as_deref_mut());
        for (run, arrived_ns) in completions::timed_runs(cycle.mail) {
            let mut left = (self.users.admits(run.socket, run.from, now_ns)).then_some(run);
            received += usize::from(left.is_none());
            while let Some(run) = left {
                let (taken, opened) = net.open(run, &mut scratch);
                left = run.behind(taken);
                let Some(Opened { mut run, peer }) = opened else {
                    received += 1;
                    continue;
                };
                if let Some(scratch) = &mut stamped
                    && let Some(stamps) = self.stamps_of(run.socket)
                {
                    run = stamps.stamped(run, arrived_ns, scratch, cycle.now.epoch_ns);
                }
                bytes += run.bytes.len();
                received += self.receive_run(run, peer, &mut net, now_ns);
            }
        }
        (self.links, self.opened, self.stamped) = (links, scratch, stamped);
        if let Some(text) = self.users.take_report()
            && self.queues.outbox.has_room_for_more()
        {
            self.queues.outbox.push(FromReceiver::Problem(text));
        }
        self.system.bytes_received.add(bytes as i64);
        if mem::take(&mut self.has_new_data) {
            wake_listeners(WakerRegistry::of(cycle));
        }
        received
    }

    /// Processes a run of plain or opened datagrams, and returns the work count.
    fn receive_run(
        &mut self,
        run: Run<'_>,
        peer: Option<Peer>,
        net: &mut Outlet<'_>,
        now_ns: i64,
    ) -> usize {
        let (mut left, mut received) = (Some(run), 0);
        net.send_only_to(Binding(peer));
        while let Some(run) = left {
            let taken = match self.tap.pass(run) {
                Some(passed) => self.receive_first(&passed, peer, net, now_ns),
                None => run.first().bytes.len(),
            };
            received += 1;
            left = run.behind(taken);
        }
        received
    }

    fn stamps_of(&self, socket: Socket) -> Option<ReceiveStamps> {
        self.endpoints.get(self.by_socket.get(&socket)?.0)?.stamps
    }

    /// Processes the first datagram of a coalesced run, together with any that continue it in the
    /// term. Returns the number of bytes consumed.
    fn receive_first(
        &mut self,
        run: &Run<'_>,
        peer: Option<Peer>,
        net: &mut Outlet<'_>,
        now_ns: i64,
    ) -> usize {
        let datagram = run.first();
        let taken = match Frame::decode(datagram.bytes) {
            Ok(Frame::Data(data)) => self.on_data(&data, run, peer, net, now_ns),
            Ok(Frame::Setup(setup)) => self.on_setup(&setup, &datagram, peer, net, now_ns),
            Ok(Frame::Rttm(rttm)) => {
                self.on_rttm(&rttm, &datagram, peer, net, now_ns);
                ReceiveOutcome::Taken
            }
            // As in Aeron, frames that are unsupported or not meant for a receiver are ignored.
            Ok(_) => ReceiveOutcome::Taken,
            Err(_) => ReceiveOutcome::Invalid,
        };
        match taken {
            ReceiveOutcome::Joined(bytes) => bytes,
            ReceiveOutcome::Taken => datagram.bytes.len(),
            ReceiveOutcome::Invalid => {
                self.system.invalid_packets.increment();
                datagram.bytes.len()
            }
        }
    }

    fn on_data(
        &mut self,
        data: &DataDatagram<'_>,
        run: &Run<'_>,
        peer: Option<Peer>,
        net: &mut Outlet<'_>,
        now_ns: i64,
    ) -> ReceiveOutcome {
        let found = endpoint_of(&mut self.endpoints, &self.by_socket, &run.first());
        let Some((endpoint, source)) = found else {
            return ReceiveOutcome::Taken;
        };
        let header = data.header();
        let (stream_id, session_id) = (header.stream_id, header.session_id);
        let is_end = header.flags & crate::frame::DataHeader::FLAG_EOS != 0;
        match endpoint.dispatcher.on_data(stream_id, session_id, is_end) {
            OnData::Drop => ReceiveOutcome::Taken,
            OnData::ElicitSetup => {
                endpoint.elicit_setup(net, stream_id, session_id, &run.first(), now_ns);
                self.endpoint_agenda.wake(endpoint.id.0);
                ReceiveOutcome::Taken
            }
            OnData::Insert(id) => match self.images.get_mut(id) {
                Some(image) => {
                    if !image.admits(source, peer) {
                        net.count_wrong_peer();
                        return ReceiveOutcome::Taken;
                    }
                    endpoint
                        .destinations
                        .record_activity(source.destination, now_ns);
                    // A heartbeat has no length.
                    self.has_new_data |= header.frame_length != 0 || is_end;
                    image.receive(data, run, source, &self.system, now_ns)
                }
                None => ReceiveOutcome::Taken,
            },
        }
    }

    pub(super) fn on_setup(
        &mut self,
        setup: &Setup,
        datagram: &Datagram<'_>,
        peer: Option<Peer>,
        net: &Outlet<'_>,
        now_ns: i64,
    ) -> ReceiveOutcome {
        if setup.check().is_err() {
            return ReceiveOutcome::Invalid;
        }
        let found = endpoint_of(&mut self.endpoints, &self.by_socket, datagram);
        let Some((endpoint, source)) = found else {
            return ReceiveOutcome::Taken;
        };
        match endpoint
            .dispatcher
            .on_setup(setup.stream_id, setup.session_id, self.session_limit)
        {
            OnSetup::Drop => {}
            OnSetup::Refresh(id) => {
                if let Some(image) = self.images.get_mut(id) {
                    if !image.admits(source, peer) {
                        net.count_wrong_peer();
                        return ReceiveOutcome::Taken;
                    }
                    endpoint
                        .destinations
                        .record_activity(source.destination, now_ns);
                    image.refresh(source, now_ns);
                    self.agenda.wake(id);
                }
            }
            OnSetup::OverLimit => {
                // This error repeats with each SETUP, so drop it while the conductor's queue is
                // full.
                if self.queues.outbox.has_room_for_more() {
                    let stream_id = setup.stream_id;
                    let text = format!("exceeded session limit, stream-id={stream_id}");
                    self.queues.outbox.push(FromReceiver::Problem(text.into()));
                }
            }
            OnSetup::Create if !self.queues.outbox.has_room_for_more() => {
                // The conductor's queue is full. Do not buffer the request, because remote senders
                // can invent any number of sessions. The next SETUP tries again.
                endpoint.dispatcher.forget(
                    setup.stream_id,
                    setup.session_id,
                    State::InitInProgress,
                );
            }
            OnSetup::Create => {
                let found = endpoint.destinations.by_socket(datagram.socket);
                if found.is_some_and(|one| one.is_group() && i32::from(one.ttl) < setup.ttl) {
                    self.system.ttl_asymmetry.increment();
                }
                let request = ImageRequest {
                    endpoint: endpoint.id,
                    setup: *setup,
                    source,
                    from: datagram.from,
                    origin: net.origin(datagram.socket, peer),
                    peer,
                };
                self.queues
                    .outbox
                    .send(FromReceiver::CreateImage(Box::new(request)));
            }
        }
        ReceiveOutcome::Taken
    }

    /// Handles an RTTM frame, which is a sender's measurement request or the reply to this
    /// receiver's request (03 §5.3).
    fn on_rttm(
        &mut self,
        rttm: &Rttm,
        datagram: &Datagram<'_>,
        peer: Option<Peer>,
        net: &mut Outlet<'_>,
        now_ns: i64,
    ) {
        let found = endpoint_of(&mut self.endpoints, &self.by_socket, datagram);
        let Some((endpoint, source)) = found else {
            return;
        };
        let is_meant = rttm.receiver_id == endpoint.receiver_id || rttm.receiver_id == ANY_RECEIVER;
        let image = endpoint.dispatcher.image(rttm.stream_id, rttm.session_id);
        let Some(image) = image
            .filter(|_| is_meant)
            .and_then(|id| self.images.get_mut(id))
        else {
            return;
        };
        if !image.admits(source, peer) {
            return net.count_wrong_peer();
        }
        if !rttm.wants_answer() {
            return image.on_round_trip(rttm, now_ns);
        }
        let answer = Rttm {
            receiver_id: endpoint.receiver_id,
            ..rttm.answer()
        };
        let mut frame = [0; Rttm::LENGTH];
        if answer.encode(&mut frame).is_ok() {
            // If the send queue is full, the reply is lost, as it could be on the network.
            endpoint.destinations.reply(net, datagram, &frame);
        }
    }
}
