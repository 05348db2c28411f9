//! The fuzz target for the parsers of sealed datagrams, handshake messages and group frames.

use crate::driver::encryption::{
    group_keys::GroupFrame,
    wire::{
        CERTIFICATE, GREETING, Index, KEY, Kind, Message, PROOF, Side, TAG, first_payload,
        handshake, header,
    },
};

/// Checks that the bytes are malformed, or the only encoding of what they are parsed as.
pub(super) fn check(bytes: &[u8]) {
    if let Some(encoded) = Message::parse(bytes).and_then(encode) {
        assert_eq!(encoded, bytes);
    }
    if let Some(frame) = GroupFrame::parse(bytes) {
        assert_eq!(encode_frame(frame), bytes);
    }
}

pub(super) fn samples() -> Vec<Vec<u8>> {
    let key = GroupFrame::Key {
        generation: 1,
        counter: 2,
        secret: &[3; 32],
    };
    let frames = [key, GroupFrame::Acknowledgement(4), GroupFrame::Renew].map(|frame| {
        let bytes = encode_frame(frame);
        assert_eq!(GroupFrame::parse(&bytes), Some(frame));
        bytes
    });
    messages().into_iter().chain(frames).collect()
}

/// Returns the shortest datagram of each kind that a unicast link has.
pub(in crate::driver::encryption) fn messages() -> [Vec<u8>; 9] {
    let index = Index([1, 2, 3]);
    let first = [&[7; KEY][..], &first_payload(index, Side::Receiver, index)].concat();
    [
        handshake(Kind::Data, index, &[7; TAG]),
        handshake(Kind::First, Index::NONE, &first),
        handshake(Kind::Second, index, &[7; GREETING]),
        handshake(Kind::Third, index, &[7; PROOF]),
        handshake(Kind::UnknownIndex, index, &[]),
        header(7, Kind::Cookie, index).to_vec(),
        handshake(
            Kind::SignedFirst,
            Index::NONE,
            &[&first[..], &[0; CERTIFICATE]].concat(),
        ),
        handshake(Kind::SignedSecond, index, &[7; GREETING + CERTIFICATE]),
        handshake(Kind::SignedThird, index, &[7; PROOF + CERTIFICATE]),
    ]
}

/// Returns the datagram that a message stands for.
pub(in crate::driver::encryption) fn encode(message: Message<'_>) -> Option<Vec<u8>> {
    Some(match message {
        Message::Plain => return None,
        Message::Data(it) => [&header(it.counter, it.kind, it.index)[..], it.body, it.tag].concat(),
        Message::First(it) => {
            let payload = first_payload(it.initiator, it.side, it.member);
            let header = header(it.cookie, it.body.form.kinds()[0], it.owner);
            let zeros = vec![0; it.body.form.extra()];
            [&header[..], &it.body.bytes[..KEY], &payload, &zeros].concat()
        }
        Message::Second(index, body) => handshake(body.form.kinds()[1], index, body.bytes),
        Message::Third(index, body) => handshake(body.form.kinds()[2], index, body.bytes),
        Message::UnknownIndex(index) => handshake(Kind::UnknownIndex, index, &[]),
        Message::Cookie(index, cookie) => header(cookie, Kind::Cookie, index).to_vec(),
    })
}

fn encode_frame(frame: GroupFrame<'_>) -> Vec<u8> {
    let mut bytes = [0; GroupFrame::LENGTH_MAX];
    let length = frame.encode(&mut bytes);
    bytes[..length].to_vec()
}
