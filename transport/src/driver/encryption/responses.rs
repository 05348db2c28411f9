//! The handshakes that peers have started, and the limits on what they may cost
//! (spec 03 §11.2, §11.6).

use std::{collections::BTreeMap, net::IpAddr};

use taranis_runtime::io::Socket;

use super::{
    MS, Route, SECOND,
    primitives::Noise,
    wire::{self, GREETING, Index, KEY, Kind},
};

/// The maximum number of half-open handshakes with strangers, and also of renewals.
const HALF_OPEN_MAX: usize = 256;
/// The age from which a handshake makes room for a new one. If younger ones did too, a crowd of
/// honest peers would push each other out before any could finish.
const DISPLACE_NS: i64 = 250 * MS;
/// The time after which a handshake is forgotten.
const TIMEOUT_NS: i64 = 2 * SECOND;

/// What identifies a message 1: its route, the initiator's index and its ephemeral key.
pub(super) type Greeting = (Route, Index, [u8; KEY]);

enum Stage {
    /// The worker writes message 2, or reads message 3.
    Computing,
    AwaitsThird(Noise),
    /// The peer was refused. The entry stays, so that its repeated messages cost nothing.
    Refused,
}

struct Response {
    greeting: Greeting,
    stage: Stage,
    /// Message 2 as a datagram, once it is written.
    answer: Vec<u8>,
    begun_ns: i64,
    is_stranger: bool,
}

impl Response {
    /// Returns whether the handshake is old enough to go. One whose task is with the worker stays,
    /// which bounds the worker's queue.
    fn may_go(&self, now_ns: i64, age_ns: i64) -> bool {
        now_ns - self.begun_ns >= age_ns && !matches!(self.stage, Stage::Computing)
    }
}

/// The half-open handshakes of an agent.
#[derive(Default)]
pub(super) struct Responses {
    by_index: BTreeMap<Index, Response>,
    indices: BTreeMap<Greeting, Index>,
}

impl Responses {
    pub(super) fn contains(&self, index: Index) -> bool {
        self.by_index.contains_key(&index)
    }

    /// Returns the stored answer to a repeated message 1. It is empty until it has been written.
    pub(super) fn answer(&self, greeting: &Greeting) -> Option<&[u8]> {
        Some(&self.by_index.get(self.indices.get(greeting)?)?.answer)
    }

    /// Returns whether there is room for another handshake, possibly in place of the oldest.
    pub(super) fn make_room(&mut self, is_stranger: bool, now_ns: i64) -> bool {
        let alike = || {
            self.by_index
                .iter()
                .filter(|(_, it)| it.is_stranger == is_stranger)
        };
        if alike().count() < HALF_OPEN_MAX {
            return true;
        }
        let old = alike().filter(|(_, it)| it.may_go(now_ns, DISPLACE_NS));
        let oldest = old
            .min_by_key(|(_, it)| it.begun_ns)
            .map(|(index, _)| *index);
        oldest.inspect(|index| self.remove(*index)).is_some()
    }

    /// Adds a handshake whose message 2 the worker is about to write.
    pub(super) fn begin(
        &mut self,
        index: Index,
        greeting: Greeting,
        is_stranger: bool,
        now_ns: i64,
    ) {
        let response = Response {
            greeting,
            stage: Stage::Computing,
            answer: Vec::new(),
            begun_ns: now_ns,
            is_stranger,
        };
        self.by_index.insert(index, response);
        self.indices.insert(greeting, index);
    }

    /// Returns the route and the initiator's index of a handshake that waits for the worker.
    pub(super) fn computing(&self, index: Index) -> Option<(Route, Index)> {
        let one = self.by_index.get(&index)?;
        matches!(one.stage, Stage::Computing).then_some((one.greeting.0, one.greeting.1))
    }

    /// Stores message 2, and returns it with its route.
    pub(super) fn on_second(
        &mut self,
        index: Index,
        noise: Noise,
        second: &[u8; GREETING],
    ) -> Option<(Route, &[u8])> {
        let (route, initiator) = self.computing(index)?;
        let one = self.by_index.get_mut(&index)?;
        one.stage = Stage::AwaitsThird(noise);
        one.answer = wire::handshake(Kind::Second, initiator, second);
        Some((route, &one.answer))
    }

    /// Returns whether a handshake of the socket waits for message 3.
    pub(super) fn awaits_third(&self, socket: Socket, index: Index) -> bool {
        let one = self
            .by_index
            .get(&index)
            .filter(|it| it.greeting.0.0 == socket);
        one.is_some_and(|it| matches!(it.stage, Stage::AwaitsThird(_)))
    }

    /// Takes the state of a handshake that waits for message 3, for the worker.
    pub(super) fn take_noise(&mut self, index: Index) -> Option<Noise> {
        let one = self.by_index.get_mut(&index)?;
        match std::mem::replace(&mut one.stage, Stage::Computing) {
            Stage::AwaitsThird(noise) => Some(noise),
            other => {
                one.stage = other;
                None
            }
        }
    }

    pub(super) fn on_forged(&mut self, index: Index, noise: Noise) {
        if let Some(one) = self.by_index.get_mut(&index) {
            one.stage = Stage::AwaitsThird(noise);
        }
    }

    pub(super) fn on_refused(&mut self, index: Index) {
        if let Some(one) = self.by_index.get_mut(&index) {
            one.stage = Stage::Refused;
        }
    }

    pub(super) fn remove(&mut self, index: Index) {
        if let Some(gone) = self.by_index.remove(&index) {
            self.indices.remove(&gone.greeting);
        }
    }

    /// Keeps only the handshakes whose route `keeps` accepts.
    pub(super) fn retain(&mut self, keeps: impl Fn(Route) -> bool) {
        self.by_index.retain(|_, it| keeps(it.greeting.0));
        self.indices.retain(|greeting, _| keeps(greeting.0));
    }

    pub(super) fn expire(&mut self, now_ns: i64) {
        self.by_index.retain(|_, it| !it.may_go(now_ns, TIMEOUT_NS));
        self.indices
            .retain(|_, index| self.by_index.contains_key(index));
    }
}

/// The time in which a host earns one step of a handshake, and the number of steps that it may
/// save.
const STEP_NS: i64 = MS / 2;
const BURST: i64 = 512;

/// Token buckets that limit the curve arithmetic that each source address can cause. Addresses
/// share a fixed number of buckets, because they can be forged.
pub(super) struct SourceLimits {
    /// For each bucket, the time at which it is full again.
    full_ns: Box<[i64; 256]>,
    /// The random odd multiplier that assigns addresses to buckets.
    multiplier: u64,
}

impl SourceLimits {
    pub(super) fn new(random: u64) -> Self {
        Self {
            full_ns: Box::new([i64::MIN; 256]),
            multiplier: random | 1,
        }
    }

    /// Takes a token from the bucket of `source`, and returns whether there was one.
    pub(super) fn admit(&mut self, source: IpAddr, now_ns: i64) -> bool {
        let host = match source.to_canonical() {
            IpAddr::V4(ip) => ip.to_bits().into(),
            // One host can use all addresses of its /64 prefix.
            IpAddr::V6(ip) => (ip.to_bits() >> 64) as u64,
        };
        let full_ns = &mut self.full_ns[(self.multiplier.wrapping_mul(host) >> 56) as usize];
        let later_ns = now_ns.max(*full_ns) + STEP_NS;
        let has_token = later_ns - now_ns <= BURST * STEP_NS;
        if has_token {
            *full_ns = later_ns;
        }
        has_token
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use taranis_runtime::testing::held::HeldNet;

    use super::*;

    #[test]
    fn half_open_handshakes_are_bounded_and_strangers_take_no_room_from_renewals() {
        let (mut responses, socket) = (Responses::default(), HeldNet::new().socket());
        let index = |number: u16| Index([number as u8, (number >> 8) as u8, 1]);
        for number in 0..10_000 {
            if responses.make_room(true, number.into()) {
                let route = (
                    socket,
                    SocketAddr::from(([10, 0, 0, 9], number)),
                    Index::NONE,
                );
                responses.begin(
                    index(number),
                    (route, Index::NONE, [0; KEY]),
                    true,
                    number.into(),
                );
            }
        }
        assert_eq!(responses.by_index.len(), HALF_OPEN_MAX);
        assert!(responses.make_room(false, 10_000));
        assert!(
            !responses.make_room(true, SECOND),
            "all are with the worker"
        );
        responses.on_refused(index(7));
        responses.on_refused(index(3));
        assert!(
            !responses.make_room(true, DISPLACE_NS),
            "both are too young"
        );
        assert!(responses.make_room(true, SECOND));
        assert!(responses.contains(index(7)) && !responses.contains(index(3)));
        responses.expire(2 * TIMEOUT_NS);
        assert_eq!(
            [responses.by_index.len(), responses.indices.len()],
            [254; 2]
        );
    }

    #[test]
    fn a_host_that_has_used_its_tokens_does_not_hold_up_another() {
        let mut limits = SourceLimits::new(0x9e37_79b9_7f4a_7c15);
        let mut admitted = |host, now_ns| {
            let source = IpAddr::from([10, 0, 0, host]);
            (0..1_000).filter(|_| limits.admit(source, now_ns)).count()
        };
        assert_eq!([admitted(1, 0), admitted(2, 0)], [512, 512]);
        assert_eq!(admitted(1, 10 * MS), 20);
    }
}
