//! The format of a service's output stream, and the messages with which it is consumed (09 §19.4 Z).
//!
//! Every member records the stream with the same term length and MTU, whatever its settings are. A
//! message therefore has the same position in all recordings, which is known before it is recorded.

use taranis_runtime::sbe;

use super::codecs::CLUSTER;

/// The stream id of the output stream.
pub const STREAM_ID: i32 = 109;
pub(crate) const TERM_LENGTH: i64 = 1 << 20;
/// A backup's copy has datagrams of this length. They fit IPv6's least MTU of 1,280, also with encryption.
pub(crate) const MTU: i64 = 1_184;
/// The length of the longest message, which is an eighth of a term as in any Aeron stream.
pub(crate) const MESSAGE_MAX: usize = 128 << 10;
/// What is added to a service's id in a `Query`, in order to ask for its output.
pub(crate) const SERVICE_ID_OFFSET: i32 = 1_000;
/// The type id of a container's counter for the output that its member lacks, in bytes.
pub const MISSING_BYTES: i32 = 2_170;
/// The type id of the counter for those missing bytes that the member still expects.
pub const AWAITED_BYTES: i32 = 2_171;
/// The length of a frame's header, which is also the alignment of frames.
const FRAME_HEADER: i64 = 32;
/// The length of a [`Record`] without its message.
const RECORD_HEADER: usize = 12;
/// The hash multiplier: an odd number whose bits are well mixed.
const FACTOR: u128 = 0x9E37_79B9_7F4A_7C15;

/// A place between two messages of a service's output stream. It is the same on all members.
///
/// It holds a hash of all messages before it, so it cannot be mistaken for a place in another history.
/// Store its text, and parse that to resume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    pub(crate) position: i64,
    pub(crate) hash: i64,
}

impl Cursor {
    /// The place before the first message.
    pub const START: Self = Self {
        position: 0,
        hash: 0,
    };

    /// Returns the position in the stream's Aeron recording. It grows with each message.
    pub const fn position(self) -> i64 {
        self.position
    }

    /// Returns the place after `message`, which follows this one.
    #[inline]
    pub(crate) fn after(self, message: &[u8]) -> Self {
        Self {
            position: position_after(self.position, message.len()),
            hash: hash(mix(self.hash.cast_unsigned(), 1), message).cast_signed(),
        }
    }
}

/// The output that a member lacks although it has not expired, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Gap {
    pub(crate) missing: i64,
    /// How much of it the member still expects to get.
    pub(crate) awaited: i64,
}

/// Returns the channel parameter that identifies a stream's recording. A Taranis archive recognises it.
pub(crate) fn alias(cluster_id: i32, service_id: i32) -> String {
    format!("alias=cluster-{cluster_id}-service-{service_id}-output")
}

/// Returns the end of a message that is offered at `position`.
#[inline]
pub(crate) fn position_after(position: i64, length: usize) -> i64 {
    let (length, payload) = (length as i64, MTU - FRAME_HEADER);
    let frames = (length + payload - 1) / payload;
    let needed = (length + frames.max(1) * FRAME_HEADER + FRAME_HEADER - 1) & -FRAME_HEADER;
    let room = TERM_LENGTH - (position & (TERM_LENGTH - 1));
    position.wrapping_add(if needed > room { room + needed } else { needed })
}

/// Returns whether the message that follows `previous` and ends at `end` is the first after
/// `position`. That may also be the start of a term, if padding precedes it.
pub(crate) const fn follows(position: i64, previous: i64, end: i64) -> bool {
    position == previous || position % TERM_LENGTH == 0 && previous < position && position < end
}

/// Continues the hash `begun` with `bytes`. Checkpoints and cursors store it, so it must never change.
#[inline]
pub fn hash(begun: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let digest = words
        .iter()
        .fold(begun, |digest, word| mix(digest, u64::from_le_bytes(*word)));
    let mut last = [0; 8];
    for (to, from) in last.iter_mut().zip(rest) {
        *to = *from;
    }
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    mix(mix(digest, u64::from_le_bytes(last)), length)
}

/// Continues the hash `digest` with one word.
#[inline]
pub const fn mix(digest: u64, word: u64) -> u64 {
    let product = ((digest.rotate_left(23) ^ word) as u128 | 1 << 64).wrapping_mul(FACTOR);
    (product as u64) ^ (product >> 64) as u64
}

/// A message as a container holds it and sends it to consumers: a 32-bit length, the hash of the
/// cursor before it, and its bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) hash: i64,
    pub(crate) message: &'a [u8],
}

impl<'a> Record<'a> {
    /// Returns the record with which `bytes` begin, unless it is cut short.
    #[inline]
    pub(crate) fn first_of(bytes: &'a [u8]) -> Option<Self> {
        let (length, rest) = bytes.split_first_chunk()?;
        let (hash, rest) = rest.split_first_chunk()?;
        Some(Self {
            hash: i64::from_le_bytes(*hash),
            message: rest.get(..u32::from_le_bytes(*length) as usize)?,
        })
    }

    #[inline]
    pub(crate) const fn encoded_len(self) -> usize {
        RECORD_HEADER + self.message.len()
    }

    #[inline]
    pub(crate) fn append_to(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&(self.message.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&self.hash.to_le_bytes());
        bytes.extend_from_slice(self.message);
    }
}

sbe::enums! {
    /// What an [`OutputChunk`] says.
    pub enum ChunkCode {
        /// Records follow. If there are none, the member is fetching them from its archive.
        Records = 0,
        /// The consumer has been sent all that the member has.
        AtEnd = 1,
        /// The member no longer has the requested output. The chunk holds its oldest cursor.
        Purged = 2,
        /// The requested cursor is not in the member's stream.
        UnknownCursor = 3,
    }
}

sbe::messages! {
    schema CLUSTER;

    /// The end of the output stream, in the container's snapshot.
    OutputState<'a> = 1070, block 16 {
        position: i64,
        hash: i64,
        ;
        /// Pairs of a position and the time in milliseconds at which the stream had reached it.
        marks: &'a [u8],
    }

    /// A consumer's query, which starts or renews its subscription.
    OutputRequest = 1071, block 20 {
        position: i64,
        hash: i64,
        /// Whether an existing subscription must go back to this cursor.
        restarts: bool,
    }

    /// The beginning of each answer to an [`OutputRequest`]. The bytes of records follow it.
    OutputChunk = 1072, block 24 {
        /// The position before the first record.
        position: i64,
        /// The hash of the oldest cursor, with the code `Purged`.
        hash: i64,
        /// The number of the first record's bytes that earlier chunks have held.
        offset: i32,
        code: ChunkCode,
    }

    /// A container asks its consensus module for one of the ways to another member's archive.
    OutputSourceQuery = 1073, block 8 {
        service_id: i32,
        index: i32,
    }

    /// The answer to an [`OutputSourceQuery`].
    OutputSource<'a> = 1074, block 16 {
        service_id: i32,
        index: i32,
        /// There is none if the index is beyond the last way.
        member_id: Option<i32>,
        control_stream_id: i32,
        ;
        control_channel: &'a str,
        /// The channel on which that archive responds and replays.
        replay_channel: &'a str,
    }

    /// A container tells its consensus module the cursor after its newest message, at most once per second.
    OutputEnd = 1075, block 20 {
        position: i64,
        hash: i64,
        service_id: i32,
    }
}

/// The encoded lengths of an [`OutputRequest`] and an [`OutputChunk`].
pub(crate) const REQUEST_LENGTH: usize = 28;
pub(crate) const CHUNK_HEAD: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    /// Users store cursors, so these values are part of the format.
    #[test]
    fn the_cursors_of_a_stream_never_change() {
        let messages: [&[u8]; 3] = [b"", b"a fill", &[7; 3_000]];
        let end = messages
            .iter()
            .fold(Cursor::START, |it, message| it.after(message));
        assert_eq!(end.to_string(), "3200-ad873f00816ce2ac");
    }

    #[test]
    fn messages_that_are_empty_or_zero_change_the_hash_too() {
        let mut seen = std::collections::BTreeSet::from([0]);
        for message in [&[][..], &[0], &[0; 8]] {
            let mut cursor = Cursor::START;
            for _ in 0..100 {
                cursor = cursor.after(message);
                assert!(seen.insert(cursor.hash), "{message:?} {cursor}");
            }
        }
    }
}
