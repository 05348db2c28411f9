//! The sender's state for a send endpoint: one socket, the publications that use it, and the
//! destinations of their datagrams (spec 03 §2.11).

use std::net::SocketAddr;

use taranis_runtime::{
    io::{Full, NetOut, Socket, Ticket, net::SENDS_PER_TURN},
    mem::{Span, Word64},
};

use crate::{
    driver::{
        delegates::{DESTINATIONS_MAX, SendEndpointId, SendTarget},
        silence::is_silent,
    },
    frame::{StatusMessage, limits::DESTINATION_TIMEOUT_NS},
};

/// The sender's half of an endpoint.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) id: SendEndpointId,
    pub(super) socket: Socket,
    pub(super) group: bool,
    targets: Targets,
    /// Publications on it.
    pub(super) streams: usize,
    pub(super) is_closing: bool,
}

/// Whom a publication's datagrams are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// Wherever its endpoint leads.
    Everybody,
    /// Responses that were not asked for yet.
    Nobody,
    /// Responses, each publication of which has a receiver of its own on the socket that they share.
    Only(SocketAddr),
}

#[derive(Debug)]
enum Targets {
    One {
        address: SocketAddr,
        connected: bool,
        heard_ns: i64,
    },
    Many(Destinations),
}

#[derive(Debug)]
struct Destinations {
    list: Vec<Destination>,
    /// Which one is served first next time: when the socket is full, it is not always the same that go short.
    first: usize,
    is_dynamic: bool,
    count: Option<Word64>,
}

#[derive(Debug)]
struct Destination {
    /// −1 for one learned from a status message.
    registration_id: i64,
    receiver_id: Option<i64>,
    /// `None` until its name is known.
    address: Option<SocketAddr>,
    /// Whether the address stands behind a name.
    is_named: bool,
    heard_ns: i64,
}

/// A destination that was learned, not added.
const LEARNED: i64 = -1;

impl Endpoint {
    pub(super) fn new(
        (id, socket): (SendEndpointId, Socket),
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
                heard_ns: now_ns,
            },
            SendTarget::Manual => many(false),
            SendTarget::Dynamic => many(true),
        };
        let (streams, is_closing) = (0, false);
        Self {
            id,
            socket,
            group,
            targets,
            streams,
            is_closing,
        }
    }

    /// Whether exactly one receiver listens, so that its end of stream is the stream's.
    pub(super) fn is_unicast(&self) -> bool {
        matches!(self.targets, Targets::One { .. }) && !self.group
    }

    /// Whether one send reaches everybody.
    pub(super) fn has_one_target(&self) -> bool {
        matches!(self.targets, Targets::One { .. })
    }

    /// Stages a datagram, or several of `segment` bytes each, to an audience; gives each ticket to `flies`, and says how many there
    /// are.
    pub(super) fn send(
        &mut self,
        net: &mut NetOut,
        (span, segment): (&Span, Option<u16>),
        audience: Audience,
        now_ns: i64,
        mut flies: impl FnMut(Ticket),
    ) -> Result<usize, Full> {
        let socket = self.socket;
        self.each(audience, now_ns, net.remaining(), |to| {
            let sent = match segment {
                Some(segment) => net.send_segments(socket, span.clone(), segment, to),
                None => net.send(socket, span.clone(), to),
            };
            sent.map(&mut flies)
        })
    }

    /// Stages a small frame to an audience.
    pub(super) fn send_copy(
        &mut self,
        net: &mut NetOut,
        frame: &[u8],
        audience: Audience,
        now_ns: i64,
        mut flies: impl FnMut(Ticket),
    ) -> Result<usize, Full> {
        let socket = self.socket;
        self.each(audience, now_ns, net.remaining(), |to| {
            net.send_copy(socket, frame, to).map(&mut flies)
        })
    }

    /// All or none: room for every destination is there before the first is staged.
    fn each(
        &mut self,
        audience: Audience,
        now_ns: i64,
        room: usize,
        mut send: impl FnMut(Option<SocketAddr>) -> Result<(), Full>,
    ) -> Result<usize, Full> {
        match audience {
            Audience::Everybody => {}
            Audience::Nobody => return Ok(0),
            Audience::Only(address) => return send(Some(address)).map(|()| 1),
        }
        match &mut self.targets {
            Targets::One {
                address, connected, ..
            } => {
                send((!*connected).then_some(*address))?;
                Ok(1)
            }
            Targets::Many(destinations) => {
                destinations.expire(now_ns);
                if room < destinations.list.len() {
                    return Err(Full {
                        what: "a turn's send queue",
                        limit: SENDS_PER_TURN,
                    });
                }
                let mut sends = 0;
                for address in destinations.in_rotation() {
                    send(Some(address))?;
                    sends += 1;
                }
                Ok(sends)
            }
        }
    }

    /// A status message keeps its destination alive, or makes one.
    pub(super) fn on_status_message(
        &mut self,
        message: &StatusMessage,
        from: SocketAddr,
        now_ns: i64,
    ) {
        match &mut self.targets {
            Targets::One { heard_ns, .. } => *heard_ns = now_ns,
            Targets::Many(destinations) => destinations.on_status_message(message, from, now_ns),
        }
    }

    /// Tells of names that lead to somebody who says nothing, or nowhere: that of its one target, or those of destinations.
    pub(super) fn each_silent(&self, now_ns: i64, mut tell: impl FnMut(Option<i64>)) {
        match &self.targets {
            Targets::One {
                connected,
                heard_ns,
                ..
            } => {
                if !connected && is_silent(*heard_ns, now_ns) {
                    tell(None);
                }
            }
            Targets::Many(destinations) => {
                let is_lost =
                    |one: &&Destination| one.address.is_none() || is_silent(one.heard_ns, now_ns);
                let named = destinations.list.iter().filter(|one| one.is_named);
                named
                    .filter(is_lost)
                    .for_each(|one| tell(Some(one.registration_id)));
            }
        }
    }

    /// A name leads elsewhere. Whoever is there has time to speak before it is looked up again.
    pub(super) fn redirect(&mut self, destination: Option<i64>, to: SocketAddr, now_ns: i64) {
        match &mut self.targets {
            Targets::One {
                address, heard_ns, ..
            } => (*address, *heard_ns) = (to, now_ns),
            Targets::Many(destinations) => {
                let is_it = |one: &&mut Destination| Some(one.registration_id) == destination;
                if let Some(moved) = destinations.list.iter_mut().find(is_it) {
                    (moved.address, moved.receiver_id) = (Some(to), None);
                    moved.heard_ns = now_ns;
                }
            }
        }
    }

    /// The registration id of the destination an error came from; −1 for none.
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

    /// Adds a destination, for which the conductor has seen that there is room.
    pub(super) fn add_destination(
        &mut self,
        registration_id: i64,
        (address, is_named): (Option<SocketAddr>, bool),
        now_ns: i64,
    ) {
        if let Targets::Many(destinations) = &mut self.targets {
            destinations.add(Destination {
                registration_id,
                receiver_id: None,
                address,
                is_named,
                heard_ns: now_ns,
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
            // A receiver that was started again has another id.
            known = self.list.iter().position(|one| one.address == Some(from));
        }
        if let Some(known) = known.and_then(|at| self.list.get_mut(at)) {
            known.receiver_id = Some(receiver_id);
            known.heard_ns = now_ns;
        } else if self.is_dynamic && from.port() != 0 && self.list.len() < DESTINATIONS_MAX {
            // Strangers that make themselves known can't fill the memory; one that finds no room speaks again. Nobody listens at
            // port 0, and every send to it fails.
            self.add(Destination {
                registration_id: LEARNED,
                receiver_id: Some(receiver_id),
                address: Some(from),
                is_named: false,
                heard_ns: now_ns,
            });
        }
    }

    fn add(&mut self, destination: Destination) {
        self.list.push(destination);
        self.show_count();
    }

    /// Everybody's address, as far as it is known, beginning with another one each time.
    fn in_rotation(&mut self) -> impl Iterator<Item = SocketAddr> {
        if self.first >= self.list.len() {
            self.first = 0;
        }
        let (before, from) = self.list.split_at(self.first);
        self.first += 1;
        from.iter().chain(before).filter_map(|one| one.address)
    }

    /// Learned destinations that were not heard of go; added ones stay.
    fn expire(&mut self, now_ns: i64) {
        let before = self.list.len();
        self.list.retain(|one| {
            one.registration_id != LEARNED
                || now_ns <= one.heard_ns.saturating_add(DESTINATION_TIMEOUT_NS)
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
    /// A receiver is known by its id and port; before that, by its address.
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
