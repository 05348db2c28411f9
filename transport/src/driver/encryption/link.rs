//! The keys and counters of one link, which seal and open its datagrams (spec 03 §11.3).

use crossbeam_channel::Sender;

use super::{
    SECOND,
    primitives::{EpochKey, Secret},
    replay::ReplayWindow,
    settings::Cipher,
    wire::{self, HEADER, Index, Kind, Nonce, Sealed, TAG},
};

/// The cipher and the limits of all links of a driver.
#[derive(Clone, Debug)]
pub(super) struct Suite {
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
pub(super) enum Rejection {
    Replayed,
    Forged,
}

/// Both directions of a link.
pub(super) struct Link {
    suite: Suite,
    /// The index by which the peer knows the link.
    remote: Index,
    send_secret: Secret,
    send_key: EpochKey,
    /// The counter of the next datagram.
    counter: u32,
    receive_secret: Secret,
    /// The keys of the newest authenticated epoch and of its two neighbours, by epoch modulo 3.
    receive_keys: [EpochKey; 3],
    window: ReplayWindow,
}

impl Link {
    pub(super) fn new(suite: &Suite, remote: Index, (send, receive): (Secret, Secret)) -> Self {
        Self {
            suite: suite.clone(),
            remote,
            send_key: EpochKey::derive(suite.cipher, &send, 0),
            send_secret: send,
            counter: 0,
            receive_keys: [0, 1, 2].map(|epoch| EpochKey::derive(suite.cipher, &receive, epoch)),
            receive_secret: receive,
            window: ReplayWindow::new(),
        }
    }

    pub(super) fn remote(&self) -> Index {
        self.remote
    }

    /// Returns whether either direction has used 256 keys, which is half of its counters.
    pub(super) fn is_worn(&self) -> bool {
        self.counter.max(self.window.highest()) >> self.suite.key_bits >= 256
    }

    /// Returns whether the link has counters left for this many datagrams.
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
        header.copy_from_slice(&wire::header(counter, Kind::Data, self.remote));
        let nonce = self.send_key.nonce(counter);
        tag.copy_from_slice(&self.send_key.seal(&nonce, header, body));
        if let Some(audit) = &self.suite.audit {
            // The send fails only if nobody reads the audit any more.
            let _ = audit.send(nonce);
        }
        let epoch = self.counter >> self.suite.key_bits;
        if epoch != counter >> self.suite.key_bits {
            self.send_key = EpochKey::derive(self.suite.cipher, &self.send_secret, epoch);
        }
    }

    /// Opens a datagram into `frames`, which is as long as its body. A datagram that is rejected
    /// leaves the link unchanged.
    pub(super) fn open(&mut self, sealed: &Sealed<'_>, frames: &mut [u8]) -> Result<(), Rejection> {
        let epoch = sealed.counter >> self.suite.key_bits;
        let newest = self.window.highest() >> self.suite.key_bits;
        if !self.window.is_fresh(sealed.counter) || epoch + 1 < newest {
            return Err(Rejection::Replayed);
        }
        if epoch > newest + 1 {
            return Err(Rejection::Forged);
        }
        let key = &self.receive_keys[epoch as usize % 3];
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
            let next = EpochKey::derive(self.suite.cipher, &self.receive_secret, epoch + 1);
            self.receive_keys[(epoch as usize + 1) % 3] = next;
        }
        Ok(())
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;
    use crate::driver::encryption::{
        primitives::tests::secret,
        wire::{Message, OVERHEAD},
    };

    fn pair(key_bits: u32) -> (Link, Link) {
        let suite = Suite {
            key_bits,
            ..Suite::new(Cipher::Graviola)
        };
        let link =
            |send, receive| Link::new(&suite, Index([1; 3]), (secret(send), secret(receive)));
        (link(1, 2), link(2, 1))
    }

    fn seal(link: &mut Link) -> [u8; OVERHEAD + 4] {
        let mut datagram = [7; OVERHEAD + 4];
        link.seal(&mut datagram);
        datagram
    }

    fn open(link: &mut Link, datagram: &[u8]) -> Result<[u8; 4], Rejection> {
        let Some(Message::Data(sealed)) = Message::parse(datagram) else {
            return Err(Rejection::Forged);
        };
        let mut frames = [0; 4];
        link.open(&sealed, &mut frames).map(|()| frames)
    }

    #[test]
    fn a_datagram_opens_once_unaltered_and_only_at_the_other_end() {
        let (mut near, mut far) = pair(23);
        let datagram = seal(&mut near);
        for bit in 0..8 * datagram.len() {
            let mut altered = datagram;
            altered[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&mut far, &altered), Err(Rejection::Forged));
        }
        assert_eq!(open(&mut near, &datagram), Err(Rejection::Forged));
        assert_eq!(open(&mut far, &datagram), Ok([7; 4]));
        assert_eq!(open(&mut far, &datagram), Err(Rejection::Replayed));
    }

    #[test]
    fn a_receiver_follows_the_keys_one_epoch_at_a_time() {
        let (mut near, mut far) = pair(4);
        let all: Vec<_> = (0..80).map(|_| seal(&mut near)).collect();
        assert_eq!(open(&mut far, &all[32]), Err(Rejection::Forged));
        for counter in [31, 0, 32, 16, 48, 64, 63] {
            assert_eq!(open(&mut far, &all[counter]), Ok([7; 4]), "{counter}");
        }
        assert_eq!(open(&mut far, &all[47]), Err(Rejection::Replayed));
    }

    #[test]
    fn a_link_is_worn_at_half_of_its_counters_and_ends_before_they_wrap() {
        let (mut near, _) = pair(23);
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
