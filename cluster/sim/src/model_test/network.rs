//! The model of the network, which can delay, reorder and drop messages, and cut links.

use super::packet::name_of;
use super::rng::Rng;
use taranis_cluster::consensus::{protocol::Packet, roster::Sender};

#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(super) due: u64,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) packet: Packet,
    /// The trailer of a sender that uses a roster.
    pub(crate) sender: Option<Sender>,
}

#[derive(Clone, Debug)]
pub(crate) struct Network {
    members: usize,
    /// Whether each one-way link is cut, indexed by `from * members + to`.
    cut: Vec<bool>,
    pub(crate) flying: Vec<InFlight>,
    /// One in this many messages is lost. 0 means none.
    pub(crate) loss: u64,
    /// The maximum latency of a message, in rounds.
    pub(crate) delay: u64,
    /// The filters with which a script drops or delays messages.
    pub(crate) filters: Vec<Filter>,
}

/// A filter for messages of one name, optionally limited to one sender or receiver.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) name: String,
    pub(crate) from: Option<usize>,
    pub(crate) to: Option<usize>,
    /// Whether matching messages are delayed rather than dropped.
    pub(crate) holds: bool,
}

/// The delivery round of a message that is delayed until it is released.
const HELD: u64 = u64::MAX;

impl Network {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            members,
            cut: vec![false; members * members],
            flying: Vec::with_capacity(64),
            loss: 0,
            delay: 2,
            filters: Vec::new(),
        }
    }

    pub(crate) fn is_up(&self, from: usize, to: usize) -> bool {
        !self.cut[from * self.members + to]
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize, is_cut: bool) {
        self.cut[from * self.members + to] = is_cut;
    }

    pub(crate) fn join_all(&mut self) {
        self.cut.fill(false);
    }

    pub(crate) fn heal(&mut self) {
        self.join_all();
        self.loss = 0;
        self.delay = 2;
        self.release();
    }

    /// Removes all filters and releases the delayed messages.
    pub(crate) fn release(&mut self) {
        self.filters.clear();
        for flight in self.flying.iter_mut().filter(|flight| flight.due == HELD) {
            flight.due = 0;
        }
    }

    pub(crate) fn send(&mut self, round: u64, rng: &mut Rng, mut flight: InFlight) {
        let filter = self.filters.iter().find(|filter| filter.takes(&flight));
        let is_dropped = filter.is_some_and(|filter| !filter.holds);
        if is_dropped || !self.is_up(flight.from, flight.to) || rng.one_in(self.loss) {
            return;
        }
        flight.due = if filter.is_some() {
            HELD
        } else {
            round + 1 + rng.below(self.delay.max(1))
        };
        self.flying.push(flight);
    }

    /// Drops the messages already in the sockets of a killed process. Messages still in flight
    /// reach the next process.
    pub(crate) fn forget_arrived(&mut self, round: u64, to: usize) {
        self.flying
            .retain(|flight| flight.to != to || flight.due > round);
    }

    /// Moves the messages that are due into `due`, in the order sent. Only delays reorder messages.
    pub(crate) fn take_due(
        &mut self,
        round: u64,
        due: &mut Vec<InFlight>,
        is_awake: impl Fn(usize) -> bool,
    ) {
        due.clear();
        let is_due = |flight: &mut InFlight| flight.due <= round && is_awake(flight.to);
        due.extend(self.flying.extract_if(.., is_due));
    }
}

impl Filter {
    fn takes(&self, flight: &InFlight) -> bool {
        self.name == name_of(&flight.packet)
            && self.from.is_none_or(|from| from == flight.from)
            && self.to.is_none_or(|to| to == flight.to)
    }
}

impl InFlight {
    pub(crate) const fn new(from: usize, to: usize, packet: Packet) -> Self {
        Self {
            due: 0,
            from,
            to,
            packet,
            sender: None,
        }
    }
}
