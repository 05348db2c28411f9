//! The receiver's state for a receive endpoint: its sockets, its subscribed streams, and the SETUP
//! frames that it is waiting for (spec 03 §4.2, §4.3, §4.12).

use std::net::SocketAddr;

use taranis_runtime::io::{Datagram, Socket};

use super::dispatcher::{Dispatcher, State};
use crate::{
    driver::{
        delegates::{ReceiveControl, ReceiveEndpointId},
        encryption::Outlet,
        silence::is_silent,
        timestamps::ReceiveStamps,
    },
    frame::{
        GroupTag, StatusMessage,
        limits::{PENDING_SETUP_TIMEOUT_NS, SETUP_INTERVAL_NS},
    },
};

/// The receiver's state for a receive endpoint.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) id: ReceiveEndpointId,
    pub(super) receiver_id: i64,
    pub(super) group_tag: Option<i64>,
    pub(super) stamps: Option<ReceiveStamps>,
    pub(super) dispatcher: Dispatcher,
    pub(super) destinations: Destinations,
    /// The end of the round in which the destinations were last checked for silence.
    pub(super) round_ns: Option<i64>,
    pending: Vec<PendingSetup>,
}

/// The destinations of an endpoint, each with its own socket.
#[derive(Debug, Default)]
pub(super) struct Destinations {
    list: Vec<Destination>,
}

/// One socket of a receive endpoint, with its control address.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) registration_id: i64,
    pub(super) socket: Socket,
    pub(super) control: Option<ReceiveControl>,
    pub(super) ttl: u8,
    /// Whether a silence is reported, because an address of the destination may change.
    pub(super) is_watched: bool,
    /// The time at which the last datagram for one of the endpoint's images arrived.
    last_activity_ns: i64,
    /// The time at which this receiver last announced itself to the explicit control address.
    announced_ns: i64,
}

/// The maximum number of SETUPs that one endpoint waits for. Remote senders choose session ids, so
/// further new sessions are ignored until there is room.
const PENDING_MAX: usize = 1024;

/// A SETUP that the receiver has requested.
#[derive(Clone, Copy, Debug)]
struct PendingSetup {
    stream_id: i32,
    session_id: i32,
    /// From this time on, data of the session causes another request. A sender answers no more often.
    repeat_ns: i64,
}

impl Endpoint {
    pub(super) fn new(id: ReceiveEndpointId, receiver_id: i64, group_tag: Option<i64>) -> Self {
        Self {
            id,
            receiver_id,
            group_tag,
            stamps: None,
            dispatcher: Dispatcher::default(),
            destinations: Destinations::default(),
            round_ns: None,
            pending: Vec::new(),
        }
    }

    pub(super) fn add_destination(
        &mut self,
        net: &mut Outlet<'_>,
        mut destination: Destination,
        now_ns: i64,
    ) {
        destination.last_activity_ns = now_ns;
        self.destinations.list.push(destination);
        let at = self.destinations.list.len() - 1;
        self.announce(net, at, now_ns);
    }

    /// Requests a SETUP from the sender of data for an unknown session.
    pub(super) fn elicit_setup(
        &mut self,
        net: &mut Outlet<'_>,
        stream_id: i32,
        session_id: i32,
        data: &Datagram<'_>,
        now_ns: i64,
    ) {
        if self.pending.len() >= PENDING_MAX {
            self.dispatcher
                .forget(stream_id, session_id, State::PendingSetup);
            return;
        }
        let request = self.setup_request(stream_id, session_id);
        // If the send queue is full, the request is repeated after the pending SETUP times out.
        self.destinations.reply(net, data, request.frame());
        self.pending.push(PendingSetup {
            stream_id,
            session_id,
            repeat_ns: now_ns + SETUP_INTERVAL_NS,
        });
    }

    /// Requests a SETUP for one session from every destination's explicit control address.
    pub(super) fn ask_controls(&mut self, net: &mut Outlet<'_>, stream_id: i32, session_id: i32) {
        let request = self.setup_request(stream_id, session_id);
        for destination in &self.destinations.list {
            if let Some(ReceiveControl::Explicit(address)) = destination.control {
                // A failed send is harmless, because the periodic announcement also asks the sender
                // for a SETUP.
                let _ = net.send_copy(destination.socket, request.frame(), Some(address));
            }
        }
    }

    /// Expires the SETUP requests that were not answered, and repeats this receiver's announcements
    /// to explicit control addresses. Returns the time at which either is next due.
    pub(super) fn check_pending(&mut self, net: &mut Outlet<'_>, now_ns: i64) -> Option<i64> {
        let dispatcher = &mut self.dispatcher;
        self.pending.retain(|pending| {
            let is_over = now_ns >= pending.repeat_ns;
            if is_over {
                dispatcher.forget(pending.stream_id, pending.session_id, State::PendingSetup);
            }
            !is_over
        });
        let mut due_ns = self.pending.first().map(|pending| pending.repeat_ns);
        if self.dispatcher.has_interest() {
            for at in 0..self.destinations.list.len() {
                if now_ns > self.destinations.list[at].announced_ns + PENDING_SETUP_TIMEOUT_NS {
                    self.announce(net, at, now_ns);
                }
            }
            let all = self.destinations.list.iter();
            let explicit =
                all.filter(|one| matches!(one.control, Some(ReceiveControl::Explicit(_))));
            let announcements = explicit.map(|one| one.announced_ns + PENDING_SETUP_TIMEOUT_NS + 1);
            due_ns = announcements.chain(due_ns).min();
        }
        due_ns
    }

    /// Changes a destination's control address after re-resolution, and announces this receiver
    /// there. The silence timer restarts, so that the new peer can answer before the next lookup.
    pub(super) fn redirect(
        &mut self,
        net: &mut Outlet<'_>,
        destination: i64,
        control: SocketAddr,
        now_ns: i64,
    ) {
        let mut all = self.destinations.list.iter();
        let Some(at) = all.position(|one| one.registration_id == destination) else {
            return;
        };
        let moved = &mut self.destinations.list[at];
        moved.control = Some(ReceiveControl::Explicit(control));
        moved.last_activity_ns = now_ns;
        self.announce(net, at, now_ns);
    }

    /// Repeats what a destination may have failed to send to its control address, now that a link
    /// to that address is up.
    pub(super) fn on_linked(
        &mut self,
        net: &mut Outlet<'_>,
        socket: Socket,
        address: SocketAddr,
        now_ns: i64,
    ) {
        let control = Some(ReceiveControl::Explicit(address));
        let mut all = self.destinations.list.iter();
        let Some(at) = all.position(|one| one.socket == socket && one.control == control) else {
            return;
        };
        self.announce(net, at, now_ns);
        for (stream_id, session_id) in self.dispatcher.awaited() {
            let request = self.setup_request(stream_id, session_id);
            // A failed send is harmless, as in `ask_controls`.
            let _ = net.send_copy(socket, request.frame(), Some(address));
        }
    }

    /// Announces this receiver to an explicit control address, with a status message that requests
    /// a SETUP. A sender with dynamic control mode then adds the receiver as a destination.
    fn announce(&mut self, net: &mut Outlet<'_>, at: usize, now_ns: i64) {
        let request = self.setup_request(0, 0);
        let destination = &mut self.destinations.list[at];
        if let Some(ReceiveControl::Explicit(address)) = destination.control {
            // A failed send is harmless, because announcements are periodic.
            let _ = net.send_copy(destination.socket, request.frame(), Some(address));
            destination.announced_ns = now_ns;
        }
    }

    fn setup_request(&self, stream_id: i32, session_id: i32) -> SetupRequest {
        let message = StatusMessage {
            flags: StatusMessage::FLAG_SEND_SETUP,
            session_id,
            stream_id,
            consumption_term_id: 0,
            consumption_term_offset: 0,
            receiver_window: 0,
            receiver_id: self.receiver_id,
            group_tag: self.group_tag.map_or(GroupTag::Absent, GroupTag::Present),
        };
        let mut bytes = [0; StatusMessage::LENGTH_WITH_GROUP_TAG];
        let length = message
            .encode(&mut bytes)
            .expect("a status message with zeroed fields is valid");
        SetupRequest { bytes, length }
    }
}

/// An encoded status message that requests a SETUP.
struct SetupRequest {
    bytes: [u8; StatusMessage::LENGTH_WITH_GROUP_TAG],
    length: usize,
}

impl SetupRequest {
    fn frame(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl Destination {
    pub(super) fn new(
        registration_id: i64,
        socket: Socket,
        control: Option<ReceiveControl>,
        ttl: u8,
    ) -> Self {
        Self {
            registration_id,
            socket,
            control,
            ttl,
            is_watched: false,
            last_activity_ns: 0,
            announced_ns: 0,
        }
    }

    /// Returns the address for the control frames of an image whose data comes from `source`.
    pub(super) fn control_for(&self, source: SocketAddr) -> SocketAddr {
        self.fixed_control().unwrap_or(source)
    }

    /// Queues a small frame, and returns whether it was queued.
    fn send(&self, net: &mut Outlet<'_>, frame: &[u8], to: SocketAddr) -> bool {
        match self.control {
            Some(_) => net.send_copy(self.socket, frame, Some(to)).is_ok(),
            None => net.reply(self.socket, frame, to).is_ok(),
        }
    }

    pub(super) fn is_group(&self) -> bool {
        matches!(self.control, Some(ReceiveControl::Group(_)))
    }

    /// Returns the control address that the channel determines, if any, regardless of the source.
    pub(super) fn fixed_control(&self) -> Option<SocketAddr> {
        match self.control {
            Some(ReceiveControl::Group(address) | ReceiveControl::Explicit(address)) => {
                Some(address)
            }
            None => None,
        }
    }
}

impl Destinations {
    pub(super) fn by_socket(&self, socket: Socket) -> Option<&Destination> {
        self.list
            .iter()
            .find(|destination| destination.socket == socket)
    }

    /// Records that a datagram for one of the endpoint's images has arrived at a destination.
    pub(super) fn record_activity(&mut self, destination: i64, now_ns: i64) {
        let mut all = self.list.iter_mut();
        if let Some(found) = all.find(|one| one.registration_id == destination) {
            found.last_activity_ns = now_ns;
        }
    }

    /// Returns whether any destination is watched for silence.
    pub(super) fn has_watched(&self) -> bool {
        self.list.iter().any(|one| one.is_watched)
    }

    /// Returns the ids of the watched destinations that are silent.
    pub(super) fn silent(&self, now_ns: i64) -> impl Iterator<Item = i64> {
        let watched = self.list.iter().filter(|one| one.is_watched);
        watched
            .filter(move |one| is_silent(one.last_activity_ns, now_ns))
            .map(|one| one.registration_id)
    }

    /// Queues a small frame on a destination's socket, and returns whether it was queued.
    pub(super) fn send(
        &self,
        net: &mut Outlet<'_>,
        destination: i64,
        frame: &[u8],
        to: SocketAddr,
    ) -> bool {
        let found = self
            .list
            .iter()
            .find(|one| one.registration_id == destination);
        found.is_some_and(|one| one.send(net, frame, to))
    }

    /// Queues a reply that belongs to no image. It goes to the multicast group's control address, or
    /// else to the source of `datagram`.
    pub(super) fn reply(&self, net: &mut Outlet<'_>, datagram: &Datagram<'_>, frame: &[u8]) {
        if let Some(destination) = self.by_socket(datagram.socket) {
            let to = match destination.control {
                Some(ReceiveControl::Group(group)) => group,
                Some(ReceiveControl::Explicit(_)) | None => datagram.from,
            };
            destination.send(net, frame, to);
        }
    }

    pub(super) fn remove(&mut self, registration_id: i64) -> Option<Destination> {
        let at = self
            .list
            .iter()
            .position(|one| one.registration_id == registration_id)?;
        Some(self.list.remove(at))
    }

    pub(super) fn take_all(&mut self) -> Vec<Destination> {
        std::mem::take(&mut self.list)
    }
}
