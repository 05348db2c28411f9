//! The codec for a pack, which holds several requests or responses of one session (09 §19.4 O 10).
//!
//! In the log, a pack has a schema id of its own. A reader that does not know it therefore fails, where it would
//! skip an unknown template. On the ingress and the egress, which others may read too, they do skip it.

use taranis_runtime::sbe::{self, Decode as _, Malformed, Message as _, MessageHeader};

use super::CLUSTER;

const LOG_SCHEMA_ID: u16 = 1111;
/// The length of the word that precedes an item, and holds its length.
const PREFIX: usize = size_of::<u16>();
/// The length of the longest message that every publication accepts.
const LENGTH_MAX: usize = 8 << 10;

sbe::messages! {
    schema CLUSTER;

    /// The header of a pack, which its items follow.
    PackHeader = 1094, block 32 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        /// The cluster time. It is ignored on the ingress.
        timestamp: i64,
        /// The number of the first request.
        first: i64,
    }
}

impl PackHeader {
    pub(crate) const LENGTH: usize = 40;

    #[inline]
    pub(crate) fn encoded(&self) -> [u8; Self::LENGTH] {
        let mut bytes = [0; Self::LENGTH];
        let encoded = self.encode(&mut bytes);
        debug_assert_eq!(encoded.ok(), Some(Self::LENGTH));
        bytes
    }

    #[inline]
    pub(crate) fn encoded_for_log(&self) -> [u8; Self::LENGTH] {
        let mut bytes = self.encoded();
        [bytes[4], bytes[5]] = LOG_SCHEMA_ID.to_le_bytes();
        bytes
    }
}

/// A pack with at least one item, all of which are whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pack<'a> {
    pub(crate) header: PackHeader,
    pub(crate) items: Items<'a>,
}

/// The items of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Items<'a> {
    bytes: &'a [u8],
    count: usize,
}

/// The items of a pack that is being filled. Once its buffer has grown, it does not allocate.
#[derive(Debug, Default)]
pub(crate) struct PackBuffer {
    bytes: Vec<u8>,
    count: usize,
}

impl<'a> Pack<'a> {
    /// Returns whether a message claims to be a pack.
    #[inline]
    pub fn is_pack(message: &[u8]) -> bool {
        MessageHeader::decode(message).is_ok_and(|(it, _)| {
            it.template_id == PackHeader::TEMPLATE_ID
                && [CLUSTER.id, LOG_SCHEMA_ID].contains(&it.schema_id)
        })
    }

    /// Decodes a message that [claims to be a pack](Self::is_pack).
    pub(crate) fn decode(message: &'a [u8]) -> Result<Self, Malformed> {
        let (sbe_header, body) = MessageHeader::decode(message)?;
        let header = PackHeader::decode_body(sbe_header.acting(), body)?;
        let mut input = sbe::Reader::new(body);
        input.take(sbe_header.block_length.into(), "header")?;
        let (bytes, mut count) = (input.rest(), 0_usize);
        while count == 0 || !input.rest().is_empty() {
            let length = u16::from_le_bytes(input.array("length")?);
            input.take(length.into(), "item")?;
            count = count.saturating_add(1);
        }
        let items = Items { bytes, count };
        Ok(Self { header, items })
    }

    /// Returns the requests of the log entry that ends at `end`, each with its log position. The last has the
    /// entry's position, and the others count down from it.
    #[inline]
    pub(crate) fn requests(self, end: i64) -> impl Iterator<Item = (&'a [u8], i64)> {
        let count = i64::try_from(self.items.count).unwrap_or(0);
        self.items
            .zip(end.saturating_sub(count).saturating_add(1)..)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let (prefix, rest) = self.bytes.split_first_chunk()?;
        let item;
        (item, self.bytes) = rest.split_at_checked(u16::from_le_bytes(*prefix).into())?;
        self.count = self.count.saturating_sub(1);
        Some(item)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Items<'_> {}

impl PackBuffer {
    /// Returns whether an item of this length keeps the pack within a frame that has room for `payload_max` bytes.
    #[inline]
    pub(crate) fn has_room(&self, length: usize, payload_max: usize) -> bool {
        let used = self.bytes.len().saturating_add(PackHeader::LENGTH + PREFIX);
        used.saturating_add(length) <= payload_max.min(LENGTH_MAX)
    }

    /// Adds the item that consists of these two parts. There must be [room](Self::has_room) for it.
    #[inline]
    pub(crate) fn push(&mut self, head: &[u8], rest: &[u8]) {
        let length = head.len().saturating_add(rest.len()) as u16;
        self.bytes.extend(length.to_le_bytes());
        match head {
            [] => {}
            [byte] => self.bytes.push(*byte),
            _ => self.bytes.extend_from_slice(head),
        }
        self.bytes.extend_from_slice(rest);
        self.count = self.count.saturating_add(1);
    }

    #[inline]
    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the sum of the items' own lengths.
    #[inline]
    pub(crate) const fn items_length(&self) -> usize {
        (self.bytes.len()).saturating_sub(self.count.saturating_mul(PREFIX))
    }

    /// Returns the encoded items.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the item, if there is exactly one.
    #[inline]
    pub(crate) fn only(&self) -> Option<&[u8]> {
        self.bytes.get(PREFIX..).filter(|_| self.count == 1)
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{EgressMessage, LogEvent},
        *,
    };

    const HEADER: PackHeader = PackHeader {
        leadership_term_id: 3,
        cluster_session_id: 5,
        timestamp: 7,
        first: 11,
    };

    fn encoded(items: &[&[u8]]) -> Vec<u8> {
        let mut buffer = PackBuffer::default();
        items.iter().for_each(|item| buffer.push(&[], item));
        [&HEADER.encoded_for_log(), buffer.bytes()].concat()
    }

    #[test]
    fn requests_keep_their_order_and_the_last_has_the_position_of_the_entry() {
        let bytes = encoded(&[b"one", b"", b"three"]);
        assert!(Pack::is_pack(&bytes));
        let pack = Pack::decode(&bytes).unwrap();
        assert_eq!((pack.header, pack.items.len()), (HEADER, 3));
        let expected: [(&[u8], i64); 3] = [(b"one", 94), (b"", 95), (b"three", 96)];
        assert!(pack.requests(96).eq(expected));
    }

    #[test]
    fn a_pack_without_items_or_with_a_part_of_one_is_malformed() {
        let bytes = encoded(&[b"one", b"two"]);
        let whole = [encoded(&[b"one"]).len(), bytes.len()];
        for length in 0..=bytes.len() {
            let decoded = Pack::decode(bytes.split_at(length).0);
            assert_eq!(decoded.is_ok(), whole.contains(&length), "{length}");
        }
    }

    #[test]
    fn a_reader_of_aerons_messages_fails_at_a_pack_only_in_the_log() {
        assert!(LogEvent::decode(&encoded(&[b"one"])).is_err());
        let sent = [&HEADER.encoded()[..], &[0, 0]].concat();
        assert!(Pack::is_pack(&sent) && Pack::decode(&sent).is_ok());
        assert!(matches!(
            EgressMessage::decode(&sent),
            Ok(EgressMessage::Unknown(_))
        ));
    }

    #[test]
    fn a_pack_fills_one_frame_and_fits_into_every_publication() {
        let mut buffer = PackBuffer::default();
        buffer.push(&[], &[0; 100]);
        assert!(buffer.has_room(1_232, 1_376) && !buffer.has_room(1_233, 1_376));
        assert!(!buffer.has_room(8_100, 65_000));
    }
}
