//! The sender's handling of control frames from receivers, such as status messages and NAKs
//! (spec 03 §2.7).

use std::{mem, net::SocketAddr};

use taranis_runtime::{
    cycle::Cycle,
    io::{Datagram, completions},
};

use super::{
    Sender,
    endpoint::{Audience, Endpoint},
    stream::Stream,
};
use crate::{
    driver::{
        agenda::Agenda,
        delegates::{FromSender, Outbox, PublicationError, Role},
        encryption::{Opened, Outlet, Peer},
        network_counters::SenderSystem,
    },
    frame::{ErrorFrame, Frame, Nak, ResponseSetup, Rttm, StatusMessage},
};

/// The handling of one control frame: where and when it arrived, and what it can affect beside its
/// stream.
struct Control<'a> {
    endpoint: &'a mut Endpoint,
    from: SocketAddr,
    now_ns: i64,
    agenda: &'a mut Agenda,
    system: &'a SenderSystem,
    outbox: &'a mut Outbox<FromSender>,
}

impl Sender {
    /// Processes the control frames from receivers, and returns the number of datagrams.
    pub(super) fn receive(&mut self, cycle: &mut Cycle<'_>) -> usize {
        if cycle.mail.is_empty() {
            return 0;
        }
        let (mut links, mut scratch) = (self.links.take(), mem::take(&mut self.opened));
        let mut net = Outlet::new(cycle.net, links.as_deref_mut());
        let mut received = 0;
        for run in completions::runs(cycle.mail) {
            let mut left =
                (self.users.admits(run.socket, run.from, cycle.now.mono_ns)).then_some(run);
            received += usize::from(left.is_none());
            while let Some(run) = left {
                let (taken, opened) = net.open(run, &mut scratch);
                left = run.behind(taken);
                let Some(Opened { run, peer }) = opened else {
                    received += 1;
                    continue;
                };
                for datagram in run.datagrams() {
                    received += 1;
                    self.on_datagram(&datagram, peer, &mut net, cycle.now.mono_ns);
                }
            }
        }
        (self.links, self.opened) = (links, scratch);
        if let Some(text) = self.users.take_report()
            && self.queues.outbox.has_room_for_more()
        {
            self.queues.outbox.push(FromSender::Problem(text));
        }
        received
    }

    fn on_datagram(
        &mut self,
        datagram: &Datagram<'_>,
        peer: Option<Peer>,
        net: &mut Outlet<'_>,
        now_ns: i64,
    ) {
        if self.tap.drops(datagram.bytes) {
            return;
        }
        let id = self.by_socket.get(&datagram.socket);
        let Some(endpoint) = id.and_then(|id| self.endpoints.get_mut(id.0)) else {
            return;
        };
        let Ok(frame) = Frame::decode(datagram.bytes) else {
            self.system.invalid_packets.increment();
            return;
        };
        let (stream_id, session_id) = match &frame {
            Frame::StatusMessage(it) => (it.stream_id, it.session_id),
            Frame::Nak(it) => (it.stream_id, it.session_id),
            Frame::Error(it) => (it.stream_id, it.session_id),
            Frame::Rttm(it) => (it.stream_id, it.session_id),
            Frame::ResponseSetup(it) => (it.stream_id, it.session_id),
            // As in Aeron, frames that are unsupported or not meant for a sender are ignored.
            _ => return,
        };
        let id = self.index.get(&(endpoint.id, stream_id, session_id));
        let mut stream = id.and_then(|id| self.streams.get_mut(*id));
        if let Some((stream, peer)) = stream.as_mut().zip(peer)
            && !stream.admits(endpoint, datagram.from, peer)
        {
            return net.count_wrong_peer();
        }
        let control = Control {
            endpoint,
            from: datagram.from,
            now_ns,
            agenda: &mut self.agenda,
            system: &self.system,
            outbox: &mut self.queues.outbox,
        };
        match (frame, stream) {
            (Frame::StatusMessage(message), stream) => control.on_status_message(&message, stream),
            (Frame::Error(error), stream) => control.on_error(&error, stream),
            (Frame::Nak(nak), Some(stream)) => control.on_nak(&nak, stream),
            (Frame::Rttm(rttm), Some(stream)) => control.on_rttm(&rttm, stream, net),
            (Frame::ResponseSetup(setup), Some(stream)) => {
                control.on_response_setup(&setup, stream)
            }
            // The other frames for an unknown stream do not count as invalid.
            _ => {}
        }
    }
}

impl Control<'_> {
    fn on_status_message(self, message: &StatusMessage, stream: Option<&mut Stream>) {
        let (endpoint, from, now_ns) = (self.endpoint, self.from, self.now_ns);
        let term_length = stream.as_ref().map(|stream| stream.term_length());
        if message.check(term_length).is_err() {
            self.system.invalid_packets.increment();
            return;
        }
        self.system.status_messages_received.increment();
        if let Some(stream) = &stream
            && !message.asks_for_setup()
            && !stream.is_plausible(message)
        {
            self.system.status_messages_rejected.increment();
            return;
        }
        if stream.is_some() || endpoint.learns_destinations() {
            endpoint.on_status_message(message, from, now_ns);
        }
        let Some(stream) = stream else {
            return;
        };
        self.agenda.wake(stream.registration_id);
        let responds = stream.settings.role == Role::Responses;
        // Port 0 is never a valid reply address, and every send to it fails.
        if responds && message.asks_for_setup() && from.port() != 0 {
            stream.audience = Audience::Only(from);
        }
        if stream.audience == Audience::None {
            return;
        }
        let was_connected = stream.was_connected;
        stream.on_status_message(message, endpoint.is_unicast(), now_ns);
        if responds && stream.was_connected && !was_connected {
            let registration_id = stream.registration_id;
            self.outbox
                .push(FromSender::ResponseConnected { registration_id });
        }
    }

    /// Forwards an RSP_SETUP frame to the conductor. If the conductor's queue is full, the frame is
    /// dropped, and the peer repeats it.
    fn on_response_setup(self, setup: &ResponseSetup, stream: &Stream) {
        if let Role::Requests { subscription_id } = stream.settings.role
            && self.outbox.has_room_for_more()
        {
            self.outbox.send(FromSender::ResponseSetup {
                subscription_id,
                session_id: setup.response_session_id,
            });
        }
    }

    fn on_nak(self, nak: &Nak, stream: &mut Stream) {
        if nak.check(stream.term_length()).is_err() {
            self.system.invalid_packets.increment();
            return;
        }
        self.system.naks_received.increment();
        self.agenda.wake(stream.registration_id);
        stream.on_nak(nak, self.system, self.now_ns);
    }

    fn on_error(self, error: &ErrorFrame<'_>, stream: Option<&mut Stream>) {
        self.system.errors_received.increment();
        let Some(stream) = stream else {
            return;
        };
        // If the conductor's queue is full, ignore the error and keep the receiver, which will
        // repeat it.
        if !self.outbox.has_room_for_more() || !stream.on_error(error.receiver_id) {
            return;
        }
        self.agenda.wake(stream.registration_id);
        let report = PublicationError {
            registration_id: stream.registration_id,
            destination_registration_id: self.endpoint.destination_of(error.receiver_id, self.from),
            session_id: error.session_id,
            stream_id: error.stream_id,
            receiver_id: error.receiver_id,
            group_tag: error.group_tag.unwrap_or(-1),
            source: self.from,
            error_code: error.error_code,
            message: String::from_utf8_lossy(error.text).into(),
        };
        self.outbox
            .send(FromSender::PublicationError(Box::new(report)));
    }

    /// Answers a receiver's round-trip measurement. As in Aeron, the reply goes to the same
    /// addresses as the stream's data.
    fn on_rttm(self, rttm: &Rttm, stream: &Stream, net: &mut Outlet<'_>) {
        if !rttm.wants_answer() {
            return;
        }
        net.send_only_to(stream.receiver());
        let mut frame = [0; Rttm::LENGTH];
        if rttm.answer().encode(&mut frame).is_ok() {
            // If the send queue is full, the reply is lost, as it could be on the network.
            let _ = self
                .endpoint
                .send_copy(net, &frame, stream.audience, self.now_ns, |_| {});
        }
    }
}
