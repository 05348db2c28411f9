//! The secrets of multicast senders, and the frames that hand them to receivers (spec 03 §11.7).

use super::{
    SECOND,
    keys::ratchet::Ratchet,
    link::{Opener, Sealer, Suite},
    wire::{Index, Kind, Secret},
};

/// The time after which a new secret is used even if a receiver has not acknowledged it.
const HAND_OUT_NS: i64 = SECOND;
/// The number of secrets that a receiver keeps of one sender. An index tells four apart.
const HELD_MAX: usize = 3;

const KEY_TYPE: u16 = 0x7f01;
const ACKNOWLEDGEMENT_TYPE: u16 = 0x7f02;
const RENEW_TYPE: u16 = 0x7f03;

/// A frame that only the link between a multicast sender and a receiver carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupFrame<'a> {
    /// A secret, and the counter of the next datagram that it seals.
    Key {
        generation: u32,
        counter: u32,
        secret: &'a [u8; 32],
    },
    /// The newest generation that the receiver has got.
    Acknowledgement(u32),
    /// The sender asks for a new handshake, which only the receiver can start.
    Renew,
}

impl<'a> GroupFrame<'a> {
    /// The length of the longest frame.
    pub(super) const LENGTH_MAX: usize = 48;

    /// Returns `None` for any other frame, which Aeron's protocol then deals with.
    pub(super) fn parse(frame: &'a [u8]) -> Option<Self> {
        let (header, body) = frame.split_first_chunk()?;
        let is = |frame_type| *header == frame_header(frame.len(), frame_type);
        if is(KEY_TYPE) {
            let (generation, rest) = body.split_first_chunk()?;
            let (counter, secret) = rest.split_first_chunk()?;
            Some(Self::Key {
                generation: u32::from_le_bytes(*generation),
                counter: u32::from_le_bytes(*counter),
                secret: secret.try_into().ok()?,
            })
        } else if is(ACKNOWLEDGEMENT_TYPE) {
            Some(Self::Acknowledgement(u32::from_le_bytes(
                body.try_into().ok()?,
            )))
        } else {
            (is(RENEW_TYPE) && body.is_empty()).then_some(Self::Renew)
        }
    }

    /// Writes the frame to the start of `into`, and returns its length.
    pub(super) fn encode(self, into: &mut [u8]) -> usize {
        let (frame_type, length) = match self {
            Self::Key {
                generation,
                counter,
                secret,
            } => {
                into[8..12].copy_from_slice(&generation.to_le_bytes());
                into[12..16].copy_from_slice(&counter.to_le_bytes());
                into[16..48].copy_from_slice(secret);
                (KEY_TYPE, Self::LENGTH_MAX)
            }
            Self::Acknowledgement(generation) => {
                into[8..12].copy_from_slice(&generation.to_le_bytes());
                (ACKNOWLEDGEMENT_TYPE, 12)
            }
            Self::Renew => (RENEW_TYPE, 8),
        };
        into[..8].copy_from_slice(&frame_header(length, frame_type));
        length
    }
}

/// Returns Aeron's header of a frame, with version 0 and no flags.
fn frame_header(length: usize, frame_type: u16) -> [u8; 8] {
    (u64::from(frame_type) << 48 | length as u64).to_le_bytes()
}

/// One secret of a sender.
struct GroupKey {
    generation: u32,
    secret: Secret,
    sealer: Sealer,
    made_ns: i64,
}

impl GroupKey {
    fn new(owner: Index, generation: u32, suite: &Suite, rng: &mut Ratchet, now_ns: i64) -> Self {
        let secret = rng.secret();
        let index = owner.of_generation(generation);
        Self {
            generation,
            sealer: Sealer::new(suite, Kind::GroupData, index, secret.clone()),
            secret,
            made_ns: now_ns,
        }
    }
}

/// The secrets of a multicast send socket.
pub(crate) struct GroupKeys {
    /// The part of the index that stays the same for the life of the socket.
    owner: Index,
    suite: Suite,
    rng: Ratchet,
    current: GroupKey,
    /// The secret that is being handed out.
    next: Option<GroupKey>,
}

impl GroupKeys {
    pub(super) fn new(owner: Index, suite: Suite, mut rng: Ratchet, now_ns: i64) -> Self {
        Self {
            owner,
            current: GroupKey::new(owner, 0, &suite, &mut rng, now_ns),
            suite,
            rng,
            next: None,
        }
    }

    pub(super) fn sealer(&mut self) -> &mut Sealer {
        &mut self.current.sealer
    }

    fn successor(&mut self, now_ns: i64) -> GroupKey {
        let generation = self.next.as_ref().unwrap_or(&self.current).generation + 1;
        GroupKey::new(self.owner, generation, &self.suite, &mut self.rng, now_ns)
    }

    /// Changes to a secret that nobody has yet, because a receiver may have lost its trust.
    pub(super) fn replace_at_once(&mut self, now_ns: i64) {
        (self.current, self.next) = (self.successor(now_ns), None);
    }

    /// Starts to hand out a new secret when the current one is old, and changes to it later.
    /// `all_have` returns whether every receiver has acknowledged a generation.
    pub(super) fn check(&mut self, now_ns: i64, all_have: impl FnOnce(u32) -> bool) {
        let is_ready =
            |it: &mut GroupKey| now_ns - it.made_ns >= HAND_OUT_NS || all_have(it.generation);
        if let Some(next) = self.next.take_if(is_ready) {
            self.current = next;
        }
        let is_old = now_ns - self.current.made_ns >= self.suite.renewal_ns;
        if self.next.is_none() && (is_old || self.current.sealer.is_worn()) {
            self.next = Some(self.successor(now_ns));
        }
    }

    /// Returns the frame with the oldest secret that a receiver has not acknowledged, if any.
    pub(super) fn offer(&self, acknowledged: Option<u32>) -> Option<GroupFrame<'_>> {
        let mut all = [&self.current].into_iter().chain(&self.next);
        let key = all.find(|it| Some(it.generation) > acknowledged)?;
        Some(GroupFrame::Key {
            generation: key.generation,
            counter: key.sealer.counter(),
            secret: &key.secret,
        })
    }
}

/// What one end of a multicast link knows about the sender's secrets.
#[derive(Default)]
pub(crate) struct Membership {
    /// At the sender, the newest generation that the receiver has acknowledged.
    pub(super) acknowledged: Option<u32>,
    /// At the receiver, the secrets with their generations, oldest first.
    held: Vec<(u32, Opener)>,
}

impl Membership {
    /// Takes a secret, and returns the newest generation. A secret that is not newer than all
    /// others is ignored, because taking it again would reset its replay window.
    pub(super) fn on_key(&mut self, generation: u32, opener: impl FnOnce() -> Opener) -> u32 {
        if let Some((newest, _)) = self.held.last().filter(|(newest, _)| *newest >= generation) {
            return *newest;
        }
        self.held
            .retain(|(older, _)| ((generation - older) as usize) < HELD_MAX);
        self.held.push((generation, opener()));
        generation
    }

    pub(super) fn opener(&mut self, index: Index) -> Option<&mut Opener> {
        let mut all = self.held.iter_mut();
        Some(&mut all.find(|(it, _)| index.of_generation(*it) == index)?.1)
    }

    /// Drops the secrets before the one of `index`, which the sender has begun to use. A receiver
    /// that has been revoked could otherwise still forge data with them.
    pub(super) fn on_used(&mut self, index: Index) {
        let mut all = self.held.iter();
        let older = all.position(|(it, _)| index.of_generation(*it) == index);
        self.held.drain(..older.unwrap_or(0));
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_ignores_a_repeated_secret_and_drops_old_ones_once_a_newer_is_used() {
        let suite = Suite::new(super::super::Cipher::Graviola);
        let (mut membership, index) = (Membership::default(), |it| Index([8; 3]).of_generation(it));
        let opener = || Opener::new(&suite, [1; 32].into(), 0);
        assert_eq!([5, 6].map(|it| membership.on_key(it, opener)), [5, 6]);
        assert_eq!(
            [5, 6].map(|it| membership.on_key(it, || panic!("{it} is taken again"))),
            [6, 6]
        );
        membership.on_used(index(5));
        assert!(membership.opener(index(5)).is_some() && membership.opener(index(7)).is_none());
        membership.on_used(index(6));
        assert!(membership.opener(index(5)).is_none() && membership.opener(index(6)).is_some());
    }
}
