//! The formats of sealed datagrams and of handshake messages (spec 03 §11.1, §11.2).

/// The length of the header: counter, kind and index.
pub(super) const HEADER: usize = 8;
/// The length of the authentication tag.
pub(super) const TAG: usize = 16;
/// The number of bytes by which a sealed datagram is longer than its frames.
pub(super) const OVERHEAD: usize = HEADER + TAG;
/// The largest MTU whose sealed datagrams fit into a UDP datagram.
pub(crate) const MTU_MAX: i32 = 65_472;
/// The number of bytes of frames that fit into one send, if it has the most datagrams possible.
pub(crate) const RUN_BYTES_MAX: i64 = 65_507 - 64 * OVERHEAD as i64;

/// The length of a public or private X25519 key.
pub(super) const KEY: usize = 32;
/// The length of handshake messages 1 and 2 without the header. They are equally long, so that the
/// answer to a forged message 1 amplifies nothing.
pub(super) const GREETING: usize = 2 * KEY + TAG + 4 + TAG;
/// The length of handshake message 3 without the header.
pub(super) const PROOF: usize = KEY + 2 * TAG;
/// The length of an Ed25519 signature, and of a certificate, which begins with one.
pub(super) const SIGNATURE: usize = 64;
pub(super) const CERTIFICATE: usize = 256;

pub(crate) type Nonce = [u8; 12];
/// The secret from which the keys of one direction of a link, or of a group, are derived.
pub(crate) type Secret = zeroize::Zeroizing<[u8; 32]>;

/// The 24-bit number by which the receiver of a datagram finds its link or handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Index(pub(super) [u8; 3]);

impl Index {
    /// The index in the header of message 1, unless that is sent to a group.
    pub(super) const NONE: Self = Self([0; 3]);

    /// Returns the index of a multicast sender's secret. Its two lowest bits are the generation's.
    pub(super) fn of_generation(self, generation: u32) -> Self {
        let [low, middle, high] = self.0;
        Self([low & !3 | generation as u8 & 3, middle, high])
    }

    /// Returns the index that stands for all secrets of a multicast sender. It is never `NONE`.
    pub(super) fn owner(self) -> Self {
        self.of_generation(3)
    }

    /// Returns the index as the key of an `IdMap`.
    pub(super) fn id(self) -> i64 {
        let [low, middle, high] = self.0;
        u32::from_le_bytes([low, middle, high, 0]).into()
    }
}

/// The kind of a datagram. It stands where Aeron's frames have their version, which is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Data = 0x81,
    GroupData = 0x82,
    First = 0x83,
    Second = 0x84,
    Third = 0x85,
    UnknownIndex = 0x86,
    Cookie = 0x87,
    SignedFirst = 0x88,
    SignedSecond = 0x89,
    SignedThird = 0x8A,
}

/// The form of all three messages of a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Form {
    /// Each end must find the other's key in its trust file.
    Listed,
    /// Messages 2 and 3 carry a certificate, and message 1 as many zeros.
    Signed,
}

impl Form {
    /// Returns the kinds of messages 1 to 3.
    pub(super) const fn kinds(self) -> [Kind; 3] {
        match self {
            Self::Listed => [Kind::First, Kind::Second, Kind::Third],
            Self::Signed => [Kind::SignedFirst, Kind::SignedSecond, Kind::SignedThird],
        }
    }

    /// Returns the number of bytes by which each message is longer than one without a certificate.
    pub(super) const fn extra(self) -> usize {
        match self {
            Self::Listed => 0,
            Self::Signed => CERTIFICATE,
        }
    }
}

/// A handshake message without its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Body<'a> {
    pub(super) form: Form,
    pub(super) bytes: &'a [u8],
}

/// The agent that owns a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Sender = 1,
    Receiver = 2,
    /// The conductor, which owns the socket for name gossip.
    Resolver = 3,
}

impl Side {
    /// Returns the only side with which this one makes links.
    pub(super) fn opposite(self) -> Self {
        match self {
            Self::Sender => Self::Receiver,
            Self::Receiver => Self::Sender,
            Self::Resolver => Self::Resolver,
        }
    }
}

/// A received datagram whose length suits its kind. Nothing in it is authenticated yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Message<'a> {
    /// A datagram that has Aeron's version, and is therefore not sealed.
    Plain,
    Data(Sealed<'a>),
    First(Hello<'a>),
    Second(Index, Body<'a>),
    Third(Index, Body<'a>),
    UnknownIndex(Index),
    /// A request to repeat message 1 of the handshake with this index, with this cookie.
    Cookie(Index, u32),
}

/// The parts of message 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello<'a> {
    pub(super) initiator: Index,
    pub(super) side: Side,
    /// In a multicast group, the tags of the sender that is meant and of the receiver that asks.
    pub(super) owner: Index,
    pub(super) member: Index,
    /// The responder's cookie, or 0.
    pub(super) cookie: u32,
    pub(super) body: Body<'a>,
}

/// The parts of a sealed datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sealed<'a> {
    pub(super) kind: Kind,
    pub(super) index: Index,
    pub(super) counter: u32,
    pub(super) header: &'a [u8; HEADER],
    pub(super) body: &'a [u8],
    pub(super) tag: &'a [u8; TAG],
}

impl<'a> Message<'a> {
    /// Returns `None` if the datagram is malformed.
    pub(super) fn parse(datagram: &'a [u8]) -> Option<Self> {
        let (header, rest) = datagram.split_first_chunk::<HEADER>()?;
        let [c0, c1, c2, c3, kind, index @ ..] = *header;
        let (counter, index) = (u32::from_le_bytes([c0, c1, c2, c3]), Index(index));
        let is = |expected: Kind| kind == expected as u8;
        if kind == 0 {
            Some(Self::Plain)
        } else if let Some(kind) = [Kind::Data, Kind::GroupData].into_iter().find(|it| is(*it)) {
            let (body, tag) = rest.split_last_chunk()?;
            Some(Self::Data(Sealed {
                kind,
                index,
                counter,
                header,
                body,
                tag,
            }))
        } else if is(Kind::Cookie) {
            rest.is_empty().then_some(Self::Cookie(index, counter))
        } else if is(Kind::UnknownIndex) {
            (counter == 0 && rest.is_empty()).then_some(Self::UnknownIndex(index))
        } else {
            let mut forms = [Form::Listed, Form::Signed].into_iter();
            let (form, at) =
                forms.find_map(|it| Some((it, it.kinds().into_iter().position(is)?)))?;
            let body = Body { form, bytes: rest };
            match (at, counter, rest.len().checked_sub(form.extra())?) {
                (0, cookie, GREETING) => Self::first(index, cookie, body),
                (1, 0, GREETING) => Some(Self::Second(index, body)),
                (2, 0, PROOF) => Some(Self::Third(index, body)),
                _ => None,
            }
        }
    }

    fn first(owner: Index, cookie: u32, body: Body<'a>) -> Option<Self> {
        let (payload, zeros) = body.bytes[KEY..].split_at(GREETING - KEY);
        if zeros.iter().any(|it| *it != 0) {
            return None;
        }
        let [i0, i1, i2, _, member @ ..] = *payload.first_chunk::<7>()?;
        let (initiator, member) = (Index([i0, i1, i2]), Index(member));
        let mut sides = [Side::Sender, Side::Receiver, Side::Resolver].into_iter();
        let side = sides.find(|side| *payload == first_payload(initiator, *side, member))?;
        Some(Self::First(Hello {
            initiator,
            side,
            owner,
            member,
            cookie,
            body,
        }))
    }
}

pub(super) fn header(counter: u32, kind: Kind, Index([i0, i1, i2]): Index) -> [u8; HEADER] {
    let [c0, c1, c2, c3] = counter.to_le_bytes();
    [c0, c1, c2, c3, kind as u8, i0, i1, i2]
}

/// Returns a handshake message as a datagram.
pub(super) fn handshake(kind: Kind, index: Index, body: &[u8]) -> Vec<u8> {
    [&header(0, kind, index)[..], body].concat()
}

/// Writes a cookie into message 1. It stands in the counter's place, which Noise does not cover.
pub(super) fn set_cookie(first: &mut [u8], cookie: u32) {
    first[..4].copy_from_slice(&cookie.to_le_bytes());
}

/// Returns the Noise payload of message 1, without the zeros that [`Form::Signed`] adds.
pub(super) fn first_payload(initiator: Index, side: Side, member: Index) -> [u8; GREETING - KEY] {
    let mut payload = [0; GREETING - KEY];
    payload[..3].copy_from_slice(&initiator.0);
    payload[3] = side as u8;
    payload[4..7].copy_from_slice(&member.0);
    payload
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;
    use crate::driver::encryption::fuzz::datagram::{encode, messages};

    #[test]
    fn every_kind_has_its_length_and_is_malformed_if_truncated() {
        assert_eq!(
            messages().map(|it| it.len()),
            [24, 108, 108, 72, 8, 8, 364, 364, 328]
        );
        assert_eq!(
            header(258, Kind::Data, Index([4, 5, 6])),
            [2, 1, 0, 0, 0x81, 4, 5, 6]
        );
        for sample in messages() {
            assert_eq!(
                Message::parse(&sample).and_then(encode),
                Some(sample.clone())
            );
            for length in 0..sample.len() {
                assert_eq!(Message::parse(&sample[..length]), None);
            }
        }
    }
}
