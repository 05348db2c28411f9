//! The keys and counters with which the datagrams of a link or a group are sealed and opened
//! (spec 03 §11.3).

use crossbeam_channel::Sender;
use taranis_runtime::io::Run;

use super::{
    SECOND,
    primitives::EpochKey,
    replay::ReplayWindow,
    settings::Cipher,
    wire::{self, HEADER, Index, Kind, Message, Nonce, Sealed, Secret, TAG},
};

/// The cipher and the limits of all links of a driver.
#[derive(Clone, Debug)]
pub(crate) struct Suite {
    pub(super) cipher: Cipher,
    /// The base 2 logarithm of the number of datagrams that one key seals.
    pub(super) key_bits: u32,
    /// The age at which the initiator of a link renews it.
    pub(super) renewal_ns: i64,
    pub(super) audit: Option<Sender<Nonce>>,
}

impl Suite {
    pub(super) fn new(cipher: Cipher) -> Self {
        Self {
            cipher,
            // The limit of RFC 9001 for AES-GCM, whatever the size of the datagrams.
            key_bits: 23,
            renewal_ns: 600 * SECOND,
            audit: None,
        }
    }
}

/// The reason for which a sealed datagram is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    Replayed,
    Forged,
}

/// The number of keys after which a secret is due for renewal. They take half of the counters.
const KEYS_MAX: u32 = 256;

/// The sending end of one direction of a link, or of a group.
pub(crate) struct Sealer {
    suite: Suite,
    kind: Kind,
    /// The index by which the recipients find the secret.
    index: Index,
    secret: Secret,
    key: EpochKey,
    counter: u32,
}

impl Sealer {
    pub(super) fn new(suite: &Suite, kind: Kind, index: Index, secret: Secret) -> Self {
        Self {
            suite: suite.clone(),
            kind,
            index,
            key: EpochKey::derive(suite.cipher, &secret, 0),
            secret,
            counter: 0,
        }
    }

    pub(super) fn index(&self) -> Index {
        self.index
    }

    /// Returns the counter of the next datagram.
    pub(super) fn counter(&self) -> u32 {
        self.counter
    }

    pub(super) fn is_worn(&self) -> bool {
        self.counter >> self.suite.key_bits >= KEYS_MAX
    }

    /// Returns whether counters are left for this many datagrams.
    pub(super) fn can_seal(&self, datagrams: usize) -> bool {
        datagrams <= (u32::MAX - self.counter) as usize
    }

    /// Seals the frames that lie in `datagram` between the room for its header and for its tag.
    ///
    /// # Panics
    /// Panics rather than repeat a nonce, if the caller has not asked [`Self::can_seal`].
    pub(super) fn seal(&mut self, datagram: &mut [u8]) {
        let counter = self.counter;
        self.counter = counter.checked_add(1).expect("a counter is left");
        let (header, rest) = datagram.split_at_mut(HEADER);
        let (body, tag) = rest.split_at_mut(rest.len() - TAG);
        header.copy_from_slice(&wire::header(counter, self.kind, self.index));
        let nonce = self.key.nonce(counter);
        tag.copy_from_slice(&self.key.seal(&nonce, header, body));
        if let Some(audit) = &self.suite.audit {
            // The send fails only if nobody reads the audit any more.
            let _ = audit.send(nonce);
        }
        let epoch = self.counter >> self.suite.key_bits;
        if epoch != counter >> self.suite.key_bits {
            self.key = EpochKey::derive(self.suite.cipher, &self.secret, epoch);
        }
    }
}

/// The result of opening the first datagrams of a run.
#[derive(Default)]
pub(crate) struct Opening {
    /// The number of bytes of the run that were used up.
    pub(super) taken: usize,
    /// The number of datagrams that were opened, and the total length of their frames.
    pub(super) datagrams: usize,
    pub(super) length: usize,
    /// The reason for which the datagram after them was dropped, if it was.
    pub(super) rejection: Option<Rejection>,
}

/// The receiving end of one direction of a link, or of a group.
pub(crate) struct Opener {
    suite: Suite,
    secret: Secret,
    /// The keys of the newest authenticated epoch and of its two neighbours, by epoch modulo 3.
    keys: [EpochKey; 3],
    window: ReplayWindow,
}

impl Opener {
    /// Returns an opener that refuses the counters before `first`.
    pub(super) fn new(suite: &Suite, secret: Secret, first: u32) -> Self {
        let epoch = first >> suite.key_bits;
        let key =
            |slot: u32| EpochKey::derive(suite.cipher, &secret, epoch + (slot + 3 - epoch % 3) % 3);
        Self {
            suite: suite.clone(),
            keys: [0, 1, 2].map(key),
            secret,
            window: ReplayWindow::starting_at(first),
        }
    }

    pub(super) fn is_worn(&self) -> bool {
        self.window.highest() >> self.suite.key_bits >= KEYS_MAX
    }

    /// Opens the first datagrams of a run side by side into `frames`. It stops after one that is
    /// rejected, and before one of another kind or index.
    pub(super) fn open_run(
        &mut self,
        kind: Kind,
        index: Index,
        run: Run<'_>,
        frames: &mut [u8],
    ) -> Opening {
        let mut opening = Opening::default();
        for datagram in run.bytes.chunks(run.segment.max(1)) {
            let sealed = match Message::parse(datagram) {
                Some(Message::Data(it)) if (it.kind, it.index) == (kind, index) => it,
                _ => break,
            };
            opening.taken += datagram.len();
            let into = &mut frames[opening.length..][..sealed.body.len()];
            opening.rejection = self.open(&sealed, into).err();
            if opening.rejection.is_some() {
                break;
            }
            opening.datagrams += 1;
            opening.length += into.len();
        }
        opening
    }

    /// Opens a datagram into `frames`, which is as long as its body. A datagram that is rejected
    /// changes nothing.
    fn open(&mut self, sealed: &Sealed<'_>, frames: &mut [u8]) -> Result<(), Rejection> {
        let epoch = sealed.counter >> self.suite.key_bits;
        let newest = self.window.highest() >> self.suite.key_bits;
        if !self.window.is_fresh(sealed.counter) || epoch + 1 < newest {
            return Err(Rejection::Replayed);
        }
        if epoch > newest + 1 {
            return Err(Rejection::Forged);
        }
        let key = &self.keys[epoch as usize % 3];
        frames.copy_from_slice(sealed.body);
        if !key.open(
            &key.nonce(sealed.counter),
            sealed.header,
            frames,
            sealed.tag,
        ) {
            return Err(Rejection::Forged);
        }
        self.window.record(sealed.counter);
        if epoch > newest {
            let next = EpochKey::derive(self.suite.cipher, &self.secret, epoch + 1);
            self.keys[(epoch as usize + 1) % 3] = next;
        }
        Ok(())
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;
    use crate::driver::encryption::wire::OVERHEAD;

    /// Returns a sealer, and an opener that starts at the counter `first`.
    fn pair(key_bits: u32, first: u32) -> (Sealer, Opener) {
        let suite = Suite {
            key_bits,
            ..Suite::new(Cipher::Graviola)
        };
        let sealer = Sealer::new(&suite, Kind::Data, Index([1; 3]), [1; 32].into());
        (sealer, Opener::new(&suite, [1; 32].into(), first))
    }

    fn seal(link: &mut Sealer) -> [u8; OVERHEAD + 4] {
        let mut datagram = [7; OVERHEAD + 4];
        link.seal(&mut datagram);
        datagram
    }

    fn open(link: &mut Opener, datagram: &[u8]) -> Result<[u8; 4], Rejection> {
        let Some(Message::Data(sealed)) = Message::parse(datagram) else {
            return Err(Rejection::Forged);
        };
        let mut frames = [0; 4];
        link.open(&sealed, &mut frames).map(|()| frames)
    }

    #[test]
    fn a_datagram_opens_once_and_only_unaltered() {
        let (mut near, mut far) = pair(23, 0);
        let datagram = seal(&mut near);
        for bit in 0..8 * datagram.len() {
            let mut altered = datagram;
            altered[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&mut far, &altered), Err(Rejection::Forged));
        }
        assert_eq!(open(&mut far, &datagram), Ok([7; 4]));
        assert_eq!(open(&mut far, &datagram), Err(Rejection::Replayed));
    }

    #[test]
    fn a_receiver_follows_the_keys_one_epoch_at_a_time() {
        let (mut near, mut far) = pair(4, 0);
        let all: Vec<_> = (0..80).map(|_| seal(&mut near)).collect();
        assert_eq!(open(&mut far, &all[32]), Err(Rejection::Forged));
        for counter in [31, 0, 32, 16, 48, 64, 63] {
            assert_eq!(open(&mut far, &all[counter]), Ok([7; 4]), "{counter}");
        }
        assert_eq!(open(&mut far, &all[47]), Err(Rejection::Replayed));
        let (_, mut late) = pair(4, 40);
        assert_eq!(open(&mut late, &all[39]), Err(Rejection::Replayed));
        for counter in [50, 40, 70] {
            assert_eq!(open(&mut late, &all[counter]), Ok([7; 4]), "{counter}");
        }
    }

    #[test]
    fn a_link_needs_renewal_at_half_of_its_counter_range_and_stops_before_it_wraps() {
        let (mut near, _) = pair(23, 0);
        near.counter = (1 << 31) - 1;
        assert!(!near.is_worn());
        seal(&mut near);
        assert!(near.is_worn());
        near.counter = u32::MAX - 1;
        assert!(near.can_seal(1) && !near.can_seal(2));
        seal(&mut near);
        assert!(!near.can_seal(1));
    }
}
