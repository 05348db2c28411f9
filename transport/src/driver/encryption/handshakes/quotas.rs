//! The limits on the handshakes that unauthenticated datagrams can cause (spec 03 §11.6). Each
//! socket has its own, so that a flood at one socket takes nothing from another.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
};

use taranis_runtime::io::Socket;

use crate::driver::encryption::{MS, SECOND, wire::Index};

/// The number of handshakes of one class that a socket may have.
const SOCKET_MAX: usize = 256;
/// The number of handshakes of all sockets beyond which each has only its guaranteed share.
const TOTAL_MAX: usize = 4_096;
const GUARANTEED: usize = 16;
/// A host may add a handshake while more than this many slots are free for each one that it has.
const FREE_PER_HELD: usize = 4;

/// What is known about the source of a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    /// Nothing. Its address may be forged.
    Unknown,
    /// Its address has a link already.
    Renewal,
    /// It has returned a cookie, so it receives at its address.
    Proven,
    /// It is a member of a multicast group, where a cookie would prove nothing.
    Group,
}

impl Class {
    /// Returns the age from which a handshake makes room for a new one. If younger ones did too, a
    /// crowd of honest peers would push each other out before any could finish.
    fn displace_ns(self) -> i64 {
        match self {
            Self::Proven => SECOND,
            Self::Unknown | Self::Renewal | Self::Group => 250 * MS,
        }
    }

    /// Returns whether each host has only a share. Where a cookie is the way in, that would only
    /// let a forged address lock its owner out.
    fn limits_hosts(self) -> bool {
        matches!(self, Self::Proven | Self::Group)
    }
}

/// A request for a handshake, as the quotas count it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) socket: Socket,
    pub(super) class: Class,
    pub(crate) source: IpAddr,
}

/// The room that a quota has for a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    Free,
    /// There is room once this handshake is removed.
    InPlaceOf(Index),
    Full,
}

struct Slot {
    index: Index,
    host: u64,
    begun_ns: i64,
}

/// The slots that handshakes occupy.
#[derive(Default)]
pub(crate) struct Quotas {
    /// The slots of each quota, oldest first.
    slots: BTreeMap<(Socket, Class), VecDeque<Slot>>,
    quota_of: BTreeMap<Index, (Socket, Class)>,
}

impl Quotas {
    /// Looks for room. Only a handshake that `may_go` accepts is displaced.
    pub(super) fn room(&self, claim: Claim, now_ns: i64, may_go: impl Fn(Index) -> bool) -> Room {
        let Some(slots) = self.slots.get(&(claim.socket, claim.class)) else {
            return Room::Free;
        };
        let limit = match self.quota_of.len() {
            TOTAL_MAX.. => GUARANTEED,
            _ => SOCKET_MAX,
        };
        let host = host_of(claim.source);
        let held = match claim.class.limits_hosts() {
            true => slots.iter().filter(|it| it.host == host).count(),
            false => 0,
        };
        if held * FREE_PER_HELD < limit.saturating_sub(slots.len()) {
            return Room::Free;
        }
        let is_old = |slot: &&Slot| now_ns - slot.begun_ns >= claim.class.displace_ns();
        let mut old = slots.iter().take_while(is_old);
        let oldest = old.find(|it| (held == 0 || it.host == host) && may_go(it.index));
        oldest.map_or(Room::Full, |it| Room::InPlaceOf(it.index))
    }

    pub(super) fn occupy(&mut self, claim: Claim, index: Index, now_ns: i64) {
        let quota = (claim.socket, claim.class);
        self.slots.entry(quota).or_default().push_back(Slot {
            index,
            host: host_of(claim.source),
            begun_ns: now_ns,
        });
        self.quota_of.insert(index, quota);
    }

    /// Frees the slot of a handshake, if it has one.
    pub(super) fn release(&mut self, index: Index) {
        if let Some(quota) = self.quota_of.remove(&index)
            && let Some(slots) = self.slots.get_mut(&quota)
        {
            slots.retain(|it| it.index != index);
            if slots.is_empty() {
                self.slots.remove(&quota);
            }
        }
    }
}

/// Returns the number that stands for a host. One host can use all addresses of its /64 prefix.
fn host_of(source: IpAddr) -> u64 {
    match source.to_canonical() {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => (ip.to_bits() >> 64) as u64,
    }
}

/// The time in which a host earns one step of a handshake, and the number of steps that it may
/// save.
const STEP_NS: i64 = MS / 2;
const BURST: i64 = 512;

/// Token buckets that limit the curve arithmetic that each host can cause at each socket. Hosts
/// share a fixed number of buckets, because their addresses can be forged.
pub(crate) struct SourceLimits {
    /// For each bucket, the time at which it is full again. Proven sources have buckets of their
    /// own, which forged ones cannot drain.
    full_ns: BTreeMap<(Socket, bool), Box<[i64; 256]>>,
    /// The random odd multiplier that assigns hosts to buckets.
    multiplier: u64,
}

impl SourceLimits {
    pub(crate) fn new(random: u64) -> Self {
        Self {
            full_ns: BTreeMap::new(),
            multiplier: random | 1,
        }
    }

    /// Takes a token for a claim, and returns whether there was one.
    pub(crate) fn admit(&mut self, claim: Claim, now_ns: i64) -> bool {
        let buckets = self
            .full_ns
            .entry((claim.socket, claim.class == Class::Proven));
        let buckets = buckets.or_insert_with(|| Box::new([i64::MIN; 256]));
        let bucket = self.multiplier.wrapping_mul(host_of(claim.source)) >> 56;
        let full_ns = &mut buckets[bucket as usize];
        let later_ns = now_ns.max(*full_ns) + STEP_NS;
        let has_token = later_ns - now_ns <= BURST * STEP_NS;
        if has_token {
            *full_ns = later_ns;
        }
        has_token
    }

    pub(crate) fn remove_socket(&mut self, socket: Socket) {
        for is_proven in [false, true] {
            self.full_ns.remove(&(socket, is_proven));
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::held::HeldNet;

    use super::*;

    fn claim(socket: Socket, class: Class, host: u8) -> Claim {
        let source = IpAddr::from([10, 0, 0, host]);
        Claim {
            socket,
            class,
            source,
        }
    }

    /// Occupies all slots that are free for a claim, and returns their number.
    fn fill(quotas: &mut Quotas, claim: Claim) -> usize {
        let before = quotas.quota_of.len();
        while quotas.room(claim, 0, |_| true) == Room::Free {
            let [index @ .., _] = (quotas.quota_of.len() as u32).to_le_bytes();
            quotas.occupy(claim, Index(index), 0);
        }
        quotas.quota_of.len() - before
    }

    #[test]
    fn no_class_host_or_socket_takes_the_room_of_another() {
        let (mut quotas, mut net) = (Quotas::default(), HeldNet::new());
        let socket = net.socket();
        let claims = [
            (Class::Unknown, 1),
            (Class::Renewal, 1),
            (Class::Proven, 1),
            (Class::Proven, 2),
        ];
        let filled = claims.map(|(class, host)| fill(&mut quotas, claim(socket, class, host)));
        assert_eq!(filled, [256, 256, 52, 41]);
        let others = [(); 16].map(|()| fill(&mut quotas, claim(net.socket(), Class::Unknown, 1)));
        assert_eq!([others[0], others[15]], [SOCKET_MAX, GUARANTEED]);
    }

    #[test]
    fn only_an_old_handshake_that_is_evictable_is_displaced() {
        let mut quotas = Quotas::default();
        let claim = claim(HeldNet::new().socket(), Class::Unknown, 1);
        fill(&mut quotas, claim);
        let may_go = |index: Index| [3, 7].contains(&index.id());
        assert_eq!(quotas.room(claim, 249 * MS, may_go), Room::Full);
        assert_eq!(quotas.room(claim, SECOND, |_| false), Room::Full);
        let oldest = Index([3, 0, 0]);
        assert_eq!(quotas.room(claim, SECOND, may_go), Room::InPlaceOf(oldest));
        quotas.release(oldest);
        assert_eq!(quotas.room(claim, 0, may_go), Room::Free);
    }

    #[test]
    fn a_host_that_has_used_its_tokens_does_not_delay_another() {
        let mut limits = SourceLimits::new(0x9e37_79b9_7f4a_7c15);
        let socket = HeldNet::new().socket();
        let mut admitted = |class, host, now_ns| {
            let claim = claim(socket, class, host);
            (0..1_000).filter(|_| limits.admit(claim, now_ns)).count()
        };
        assert_eq!([1, 2].map(|it| admitted(Class::Unknown, it, 0)), [512, 512]);
        assert_eq!(admitted(Class::Proven, 1, 0), 512);
        assert_eq!(admitted(Class::Unknown, 1, 10 * MS), 20);
    }
}
