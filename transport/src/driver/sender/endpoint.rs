//! The sender's state for a send endpoint: one socket, the publications that use it, and the
//! destinations of their datagrams (spec 03 §2.11).

use std::net::SocketAddr;

use taranis_runtime::{
    io::{Full, Socket, Ticket, net::SENDS_PER_TURN},
    mem::{Span, Word64},
};

use crate::{
    driver::{
        delegates::{DESTINATIONS_MAX, SendEndpointId, SendTarget},
        encryption::{Outlet, RUN_BYTES_MAX},
        silence::{Doubt, ReceiverWatch},
    },
    frame::{StatusMessage, limits::DESTINATION_TIMEOUT_NS},
};

/// The sender's state for a send endpoint.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) id: SendEndpointId,
    pub(super) socket: Socket,
    pub(super) group: bool,
    targets: Targets,
    /// The maximum number of bytes of frames in one send of several datagrams.
    run_bytes_max: i64,
    /// The number of publications that use the endpoint.
    pub(super) streams: usize,
    pub(super) is_closing: bool,
}

/// The recipients of a publication's datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// All destinations of the endpoint.
    All,
    /// No recipient, for a response publication that no receiver has requested yet.
    None,
    /// One address. Response publications share a socket, but each has its own receiver.
    Only(SocketAddr),
}

#[derive(Debug)]
enum Targets {
    One {
        address: SocketAddr,
        connected: bool,
        last_activity_ns: i64,
        watch: ReceiverWatch,
    },
    Many(Destinations),
}

#[derive(Debug)]
struct Destinations {
    list: Vec<Destination>,
    /// The index of the destination that gets the next datagram first. The index rotates, so that a
    /// full socket buffer does not always affect the same destinations.
    first: usize,
    is_dynamic: bool,
    count: Option<Word64>,
}

#[derive(Debug)]
struct Destination {
    /// The registration id, or −1 for a destination learned from a status message.
    registration_id: i64,
    receiver_id: Option<i64>,
    /// The address, or `None` if the hostname has not been resolved yet.
    address: Option<SocketAddr>,
    /// Whether the destination was given as a hostname.
    is_named: bool,
    last_activity_ns: i64,
    watch: ReceiverWatch,
}

/// The registration id of destinations that were learned from status messages.
const LEARNED: i64 = -1;

/// A part of a log, and the length of every datagram but the last if it has several.
#[derive(Clone, Copy)]
pub(super) struct Datagrams<'a> {
    pub(super) span: &'a Span,
    pub(super) segment: Option<u16>,
}

impl Endpoint {
    pub(super) fn new(
        id: SendEndpointId,
        socket: Socket,
        target: SendTarget,
        group: bool,
        count: Option<Word64>,
        now_ns: i64,
    ) -> Self {
        let many = |is_dynamic| {
            Targets::Many(Destinations {
                list: Vec::new(),
                first: 0,
                is_dynamic,
                count,
            })
        };
        let targets = match target {
            SendTarget::One { address, connected } => Targets::One {
                address,
                connected,
                last_activity_ns: now_ns,
                watch: ReceiverWatch::NEW,
            },
            SendTarget::Manual => many(false),
            SendTarget::Dynamic => many(true),
        };
        Self {
            id,
            socket,
            group,
            targets,
            run_bytes_max: i64::MAX,
            streams: 0,
            is_closing: false,
        }
    }

    /// Returns whether the endpoint has exactly one receiver. If so, the stream ends when that
    /// receiver signals end of stream.
    pub(super) fn is_unicast(&self) -> bool {
        matches!(self.targets, Targets::One { .. }) && !self.group
    }

    /// Returns whether `address` is the endpoint's single target.
    pub(super) fn is_target(&self, address: SocketAddr) -> bool {
        matches!(self.targets, Targets::One { address: own, .. } if own == address)
    }

    /// Shortens the endpoint's sends, so that they stay within the limit of UDP once sealed.
    pub(super) fn leave_room_for_sealing(&mut self) {
        self.run_bytes_max = RUN_BYTES_MAX;
    }

    /// Returns how much of `window` one send of datagrams of `mtu` bytes may take.
    pub(super) fn run_window(&self, window: i64, mtu: i32) -> i64 {
        window.min(self.run_bytes_max.max(mtu.into()))
    }

    /// Returns whether the endpoint's destinations are added by hand, and it has none.
    pub(super) fn lacks_destinations(&self) -> bool {
        matches!(&self.targets, Targets::Many(it) if !it.is_dynamic && it.list.is_empty())
    }

    /// Returns whether any receiver that announces itself becomes a destination.
    pub(super) fn learns_destinations(&self) -> bool {
        matches!(&self.targets, Targets::Many(it) if it.is_dynamic)
    }

    /// Returns whether a single send reaches all receivers.
    pub(super) fn has_one_target(&self) -> bool {
        matches!(self.targets, Targets::One { .. })
    }

    /// Queues a datagram, or several of `segment` bytes each, for every recipient. Passes the id
    /// (ticket) of each send to `on_ticket`, so that its completion can be matched. Returns the
    /// number of sends.
    pub(super) fn send(
        &mut self,
        net: &mut Outlet<'_>,
        Datagrams { span, segment }: Datagrams<'_>,
        audience: Audience,
        now_ns: i64,
        mut on_ticket: impl FnMut(Ticket),
    ) -> Result<usize, Full> {
        let socket = self.socket;
        let target = match &self.targets {
            Targets::One { address, .. } => Some(*address),
            Targets::Many(destinations) => {
                net.reserve(socket, span, segment, destinations.list.len())?;
                None
            }
        };
        self.each(audience, now_ns, net.remaining(), |to| {
            if to
                .or(target)
                .is_some_and(|it| !net.may_reach(socket, it, now_ns))
            {
                return Ok(false);
            }
            let ticket = net.send_run(socket, span, segment, to)?;
            Ok(ticket.map(&mut on_ticket).is_some())
        })
    }

    /// Queues a copy of a small frame for every recipient.
    pub(super) fn send_copy(
        &mut self,
        net: &mut Outlet<'_>,
        frame: &[u8],
        audience: Audience,
        now_ns: i64,
        mut on_ticket: impl FnMut(Ticket),
    ) -> Result<usize, Full> {
        let socket = self.socket;
        self.each(audience, now_ns, net.remaining(), |to| {
            let ticket = net.send_copy(socket, frame, to)?;
            Ok(ticket.map(&mut on_ticket).is_some())
        })
    }

    /// Calls `send` for every recipient, or for none if the send queue lacks room for all of them.
    /// `send` returns whether it has queued a send, which it does not for a recipient without a
    /// link, or of another user.
    fn each(
        &mut self,
        audience: Audience,
        now_ns: i64,
        room: usize,
        mut send: impl FnMut(Option<SocketAddr>) -> Result<bool, Full>,
    ) -> Result<usize, Full> {
        match audience {
            Audience::All => {}
            Audience::None => return Ok(0),
            Audience::Only(address) => return send(Some(address)).map(usize::from),
        }
        match &mut self.targets {
            Targets::One {
                address, connected, ..
            } => send((!*connected).then_some(*address)).map(usize::from),
            Targets::Many(destinations) => {
                destinations.expire(now_ns);
                if room < destinations.list.len() {
                    return Err(Full {
                        what: "a duty cycle's send queue",
                        limit: SENDS_PER_TURN,
                    });
                }
                let mut sends = 0;
                for address in destinations.in_rotation() {
                    sends += usize::from(send(Some(address))?);
                }
                Ok(sends)
            }
        }
    }

    /// Refreshes the destination that sent a status message. In dynamic control mode, an unknown
    /// source is added as a destination.
    pub(super) fn on_status_message(
        &mut self,
        message: &StatusMessage,
        from: SocketAddr,
        now_ns: i64,
    ) {
        match &mut self.targets {
            Targets::One {
                last_activity_ns,
                watch,
                ..
            } => {
                *last_activity_ns = now_ns;
                watch.on_status_message(message.receiver_id, now_ns);
            }
            Targets::Many(destinations) => destinations.on_status_message(message, from, now_ns),
        }
    }

    /// Calls `report` for each peer whose hostname may need re-resolution. The first argument is
    /// the destination's id, or `None` for the endpoint's single target or for all destinations.
    pub(super) fn each_doubt(&mut self, now_ns: i64, mut report: impl FnMut(Option<i64>, Doubt)) {
        match &mut self.targets {
            Targets::One {
                connected,
                last_activity_ns,
                watch,
                ..
            } => {
                let is_silent = watch.is_silent(*last_activity_ns, now_ns);
                // In a group, different receivers answer all the time.
                if (is_silent || !*connected && !self.group)
                    && let Some(doubt) = watch.check(is_silent, now_ns)
                {
                    report(None, doubt);
                }
            }
            Targets::Many(destinations) => {
                let mut all = destinations.list.iter();
                if all.all(|one| one.watch.is_silent(one.last_activity_ns, now_ns)) {
                    report(None, Doubt::Silent);
                }
                for one in destinations.list.iter_mut().filter(|one| one.is_named) {
                    let is_lost =
                        one.address.is_none() || one.watch.is_silent(one.last_activity_ns, now_ns);
                    if let Some(doubt) = one.watch.check(is_lost, now_ns) {
                        report(Some(one.registration_id), doubt);
                    }
                }
            }
        }
    }

    /// Changes a peer's address after re-resolution. The silence timer restarts, so that the new
    /// peer can answer before the next lookup.
    pub(super) fn redirect(&mut self, destination: Option<i64>, to: SocketAddr, now_ns: i64) {
        match &mut self.targets {
            Targets::One {
                address,
                last_activity_ns,
                ..
            } => (*address, *last_activity_ns) = (to, now_ns),
            Targets::Many(destinations) => {
                let is_it = |one: &&mut Destination| Some(one.registration_id) == destination;
                if let Some(moved) = destinations.list.iter_mut().find(is_it) {
                    (moved.address, moved.receiver_id) = (Some(to), None);
                    moved.last_activity_ns = now_ns;
                }
            }
        }
    }

    /// Returns the registration id of the destination that sent an error, or −1 if none matches.
    pub(super) fn destination_of(&self, receiver_id: i64, from: SocketAddr) -> i64 {
        match &self.targets {
            Targets::One { .. } => LEARNED,
            Targets::Many(destinations) => {
                let found = destinations
                    .list
                    .iter()
                    .find(|one| one.is_source(receiver_id, from));
                found.map_or(LEARNED, |one| one.registration_id)
            }
        }
    }

    /// Adds a manual destination. The conductor has already checked the destination limit.
    pub(super) fn add_destination(
        &mut self,
        registration_id: i64,
        address: Option<SocketAddr>,
        is_named: bool,
        now_ns: i64,
    ) {
        if let Targets::Many(destinations) = &mut self.targets {
            destinations.add(Destination {
                registration_id,
                receiver_id: None,
                address,
                is_named,
                last_activity_ns: now_ns,
                watch: ReceiverWatch::NEW,
            });
        }
    }

    pub(super) fn remove_destinations(&mut self, registration_ids: &[i64]) {
        if let Targets::Many(destinations) = &mut self.targets {
            destinations
                .list
                .retain(|one| !registration_ids.contains(&one.registration_id));
            destinations.show_count();
        }
    }
}

impl Destinations {
    fn on_status_message(&mut self, message: &StatusMessage, from: SocketAddr, now_ns: i64) {
        let receiver_id = message.receiver_id;
        let mut known = self
            .list
            .iter()
            .position(|one| one.is_source(receiver_id, from));
        if known.is_none() && !self.is_dynamic {
            // A restarted receiver has a new id, so match it by address.
            known = self.list.iter().position(|one| one.address == Some(from));
        }
        if let Some(known) = known.and_then(|at| self.list.get_mut(at)) {
            known.receiver_id = Some(receiver_id);
            known.last_activity_ns = now_ns;
            known.watch.on_status_message(receiver_id, now_ns);
        } else if self.is_dynamic && from.port() != 0 && self.list.len() < DESTINATIONS_MAX {
            // The list is bounded so that remote hosts cannot exhaust memory. A receiver that finds
            // it full retries with its next status message. Port 0 is excluded because every send
            // to it fails.
            self.add(Destination {
                registration_id: LEARNED,
                receiver_id: Some(receiver_id),
                address: Some(from),
                is_named: false,
                last_activity_ns: now_ns,
                watch: ReceiverWatch::NEW,
            });
        }
    }

    fn add(&mut self, destination: Destination) {
        self.list.push(destination);
        self.show_count();
    }

    /// Returns the addresses of all resolved destinations, starting with a different one each time.
    fn in_rotation(&mut self) -> impl Iterator<Item = SocketAddr> {
        if self.first >= self.list.len() {
            self.first = 0;
        }
        let (before, from) = self.list.split_at(self.first);
        self.first += 1;
        from.iter().chain(before).filter_map(|one| one.address)
    }

    /// Removes the learned destinations that have timed out. Manually added ones never expire.
    fn expire(&mut self, now_ns: i64) {
        let before = self.list.len();
        self.list.retain(|one| {
            one.registration_id != LEARNED
                || now_ns <= one.last_activity_ns.saturating_add(DESTINATION_TIMEOUT_NS)
        });
        if self.list.len() != before {
            self.show_count();
        }
    }

    fn show_count(&self) {
        if let Some(count) = &self.count {
            count.store_release(self.list.len() as i64);
        }
    }
}

impl Destination {
    /// Returns whether a frame came from this destination. It is matched by receiver id and port
    /// once the id is known, and by address before that.
    fn is_source(&self, receiver_id: i64, from: SocketAddr) -> bool {
        match self.receiver_id {
            Some(known) => {
                let port = self.address.map(|address| address.port());
                known == receiver_id && port == Some(from.port())
            }
            None => self.address == Some(from),
        }
    }
}
