//! The sender's handling of control frames from receivers, such as status messages and NAKs
//! (spec 03 §2.7).

use std::{mem, net::SocketAddr};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completions as _, Datagram},
};

use super::{Sender, endpoint::Audience};
use crate::{
    driver::{
        delegates::{FromSender, PublicationError, Role, SendEndpointId},
        encryption::{Opened, Outlet, Peer},
    },
    frame::{ErrorFrame, Frame, Nak, ResponseSetup, Rttm, StatusMessage},
};

impl Sender {
    /// Processes the control frames from receivers, and returns the number of datagrams.
    pub(super) fn receive(&mut self, cycle: &mut Cycle<'_>) -> usize {
        if cycle.mail.is_empty() {
            return 0;
        }
        let (mut links, mut scratch) = (self.links.take(), mem::take(&mut self.opened));
        let mut net = Outlet::new(cycle.net, links.as_deref_mut());
        let mut received = 0;
        for run in cycle.mail.runs() {
            let mut left = Some(run);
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
        let Some(&id) = self.by_socket.get(&datagram.socket) else {
            return;
        };
        let Ok(frame) = Frame::decode(datagram.bytes) else {
            self.system.invalid_packets.increment();
            return;
        };
        if peer.is_some_and(|peer| !self.admits(id, &frame, datagram.from, peer)) {
            return net.count_wrong_peer();
        }
        let is_valid = match frame {
            Frame::StatusMessage(message) => {
                self.on_status_message(id, &message, datagram.from, now_ns)
            }
            Frame::Nak(nak) => self.on_nak(id, &nak, now_ns),
            Frame::Error(error) => {
                self.on_error(id, &error, datagram.from);
                true
            }
            Frame::Rttm(rttm) => {
                self.on_rttm(id, &rttm, net, now_ns);
                true
            }
            Frame::ResponseSetup(setup) => {
                self.on_response_setup(id, &setup);
                true
            }
            // As in Aeron, frames that are unsupported or not meant for a sender are ignored.
            _ => true,
        };
        if !is_valid {
            self.system.invalid_packets.increment();
        }
    }

    /// Returns whether the stream that a sealed frame names, if any, takes frames from `peer`.
    fn admits(
        &mut self,
        endpoint_id: SendEndpointId,
        frame: &Frame<'_>,
        from: SocketAddr,
        peer: Peer,
    ) -> bool {
        let (stream_id, session_id) = match frame {
            Frame::StatusMessage(it) => (it.stream_id, it.session_id),
            Frame::Nak(it) => (it.stream_id, it.session_id),
            Frame::Error(it) => (it.stream_id, it.session_id),
            Frame::Rttm(it) => (it.stream_id, it.session_id),
            Frame::ResponseSetup(it) => (it.stream_id, it.session_id),
            _ => return true,
        };
        let id = self.index.get(&(endpoint_id, stream_id, session_id));
        let stream = id.and_then(|id| self.streams.get_mut(*id));
        let both = stream.zip(self.endpoints.get(endpoint_id.0));
        both.is_none_or(|(stream, endpoint)| stream.admits(endpoint, from, peer))
    }

    /// Handles a status message, and returns whether it is valid.
    fn on_status_message(
        &mut self,
        endpoint_id: SendEndpointId,
        message: &StatusMessage,
        from: SocketAddr,
        now_ns: i64,
    ) -> bool {
        let Some(endpoint) = self.endpoints.get_mut(endpoint_id.0) else {
            return true;
        };
        let key = (endpoint.id, message.stream_id, message.session_id);
        let stream = self
            .index
            .get(&key)
            .and_then(|id| self.streams.get_mut(*id));
        if message
            .check(stream.as_ref().map(|stream| stream.term_length()))
            .is_err()
        {
            return false;
        }
        self.system.status_messages_received.increment();
        if let Some(stream) = &stream
            && !message.asks_for_setup()
            && !stream.is_plausible(message)
        {
            self.system.status_messages_rejected.increment();
            return true;
        }
        if stream.is_some() || endpoint.learns_destinations() {
            endpoint.on_status_message(message, from, now_ns);
        }
        let Some(stream) = stream else {
            return true;
        };
        self.agenda.wake(stream.registration_id);
        let responds = stream.settings.role == Role::Responses;
        // Port 0 is never a valid reply address, and every send to it fails.
        if responds && message.asks_for_setup() && from.port() != 0 {
            stream.audience = Audience::Only(from);
        }
        if stream.audience == Audience::Nobody {
            return true;
        }
        let was_connected = stream.was_connected;
        stream.on_status_message(message, endpoint.is_unicast(), now_ns);
        if responds && stream.was_connected && !was_connected {
            let registration_id = stream.registration_id;
            self.queues
                .outbox
                .push(FromSender::ResponseConnected { registration_id });
        }
        true
    }

    /// Forwards an RSP_SETUP frame to the conductor. If the conductor's queue is full, the frame is
    /// dropped, and the peer repeats it.
    fn on_response_setup(&mut self, endpoint_id: SendEndpointId, setup: &ResponseSetup) {
        let key = (endpoint_id, setup.stream_id, setup.session_id);
        let stream = self.index.get(&key).and_then(|id| self.streams.get(*id));
        if let Some(Role::Requests { subscription_id }) = stream.map(|one| one.settings.role)
            && self.queues.outbox.has_room_for_more()
        {
            self.queues.outbox.send(FromSender::ResponseSetup {
                subscription_id,
                session_id: setup.response_session_id,
            });
        }
    }

    /// Handles a NAK, and returns whether it is valid. A NAK for an unknown stream counts as valid.
    fn on_nak(&mut self, endpoint_id: SendEndpointId, nak: &Nak, now_ns: i64) -> bool {
        let key = (endpoint_id, nak.stream_id, nak.session_id);
        let id = self.index.get(&key);
        let Some(stream) = id.and_then(|id| self.streams.get_mut(*id)) else {
            return true;
        };
        if nak.check(stream.term_length()).is_err() {
            return false;
        }
        self.system.naks_received.increment();
        self.agenda.wake(stream.registration_id);
        stream.on_nak(nak, &self.system, now_ns);
        true
    }

    fn on_error(&mut self, endpoint_id: SendEndpointId, error: &ErrorFrame<'_>, from: SocketAddr) {
        self.system.errors_received.increment();
        let Some(endpoint) = self.endpoints.get(endpoint_id.0) else {
            return;
        };
        let key = (endpoint.id, error.stream_id, error.session_id);
        let id = self.index.get(&key);
        let Some(stream) = id.and_then(|id| self.streams.get_mut(*id)) else {
            return;
        };
        // If the conductor's queue is full, ignore the error and keep the receiver, which will
        // repeat it.
        if !self.queues.outbox.has_room_for_more() || !stream.on_error(error.receiver_id) {
            return;
        }
        self.agenda.wake(stream.registration_id);
        let report = PublicationError {
            registration_id: stream.registration_id,
            destination_registration_id: endpoint.destination_of(error.receiver_id, from),
            session_id: error.session_id,
            stream_id: error.stream_id,
            receiver_id: error.receiver_id,
            group_tag: error.group_tag.unwrap_or(-1),
            source: from,
            error_code: error.error_code,
            message: String::from_utf8_lossy(error.text).into(),
        };
        self.queues
            .outbox
            .send(FromSender::PublicationError(Box::new(report)));
    }

    /// Answers a receiver's round-trip measurement. As in Aeron, the reply goes to the same
    /// addresses as the stream's data.
    fn on_rttm(
        &mut self,
        endpoint_id: SendEndpointId,
        rttm: &Rttm,
        net: &mut Outlet<'_>,
        now_ns: i64,
    ) {
        let Some(endpoint) = self.endpoints.get_mut(endpoint_id.0) else {
            return;
        };
        let key = (endpoint.id, rttm.stream_id, rttm.session_id);
        let stream = self.index.get(&key).and_then(|id| self.streams.get(*id));
        let Some(stream) = stream.filter(|_| rttm.wants_answer()) else {
            return;
        };
        net.send_only_to(stream.receiver());
        let mut frame = [0; Rttm::LENGTH];
        if rttm.answer().encode(&mut frame).is_ok() {
            // If the send queue is full, the reply is lost, as it could be on the network.
            let _ = endpoint.send_copy(net, &frame, stream.audience, now_ns, |_| {});
        }
    }
}
