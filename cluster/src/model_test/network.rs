//! The model of the network, which can delay, reorder and drop messages, and cut links.

use super::rng::Rng;
use crate::election::Packet;

#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(super) due: u64,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) packet: Packet,
}

#[derive(Clone, Debug)]
pub(crate) struct Network {
    members: usize,
    /// `cut[from * members + to]`.
    cut: Vec<bool>,
    pub(crate) flying: Vec<InFlight>,
    /// One in so many is lost; 0 for none.
    pub(crate) loss: u64,
    /// Rounds a message takes at most.
    pub(crate) delay: u64,
    /// What a script keeps from arriving.
    pub(crate) filters: Vec<Filter>,
}

/// Messages of one name; of one sender and to one receiver, if they are named.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) name: String,
    pub(crate) from: Option<usize>,
    pub(crate) to: Option<usize>,
    /// They are late, not lost.
    pub(crate) holds: bool,
}

/// When a held message is due.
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

    /// Nothing is kept from arriving any more, nor what has been held.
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

    /// What has come to the sockets of a member dies with its process; what is on its way reaches the next one.
    pub(crate) fn forget_arrived(&mut self, round: u64, to: usize) {
        self.flying
            .retain(|flight| flight.to != to || flight.due > round);
    }

    /// Takes out what is due, in the order sent; delays reorder.
    pub(crate) fn take_due(
        &mut self,
        round: u64,
        due: &mut Vec<InFlight>,
        is_awake: impl Fn(usize) -> bool,
    ) {
        due.clear();
        self.flying.retain(|flight| {
            let is_due = flight.due <= round && is_awake(flight.to);
            if is_due {
                due.push(*flight);
            }
            !is_due
        });
    }
}

impl Filter {
    fn takes(&self, flight: &InFlight) -> bool {
        self.name == flight.packet.name()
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
        }
    }
}
