//! The data frame as it is stored in a term: its 32-byte header, its flags and its aligned length
//! (02 §4.1).

pub use crate::frame::limits::FRAME_ALIGNMENT;

/// The length of a data frame's header, in bytes.
pub const HEADER_LENGTH: i32 = crate::frame::limits::DATA_HEADER_LENGTH as i32;

/// The flag that marks the first fragment of a message.
pub const FLAG_BEGIN: u8 = 0x80;

/// The flag that marks the last fragment of a message.
pub const FLAG_END: u8 = 0x40;

/// The flags of a message that fits in one frame.
pub const FLAGS_UNFRAGMENTED: u8 = FLAG_BEGIN | FLAG_END;

/// The type of a padding frame, which only fills space.
pub const TYPE_PAD: u16 = 0;

/// The type of a data frame, which carries a message or a fragment of one.
pub const TYPE_DATA: u16 = 1;

/// Returns the term space that a frame of `length` bytes occupies.
#[inline]
pub const fn aligned(length: i32) -> i32 {
    // Callers clamp lengths to a term, so the sum stays in range. Wrapping prevents a panic on a
    // corrupt length.
    length.wrapping_add(FRAME_ALIGNMENT - 1) & !(FRAME_ALIGNMENT - 1)
}

/// Returns the term space that a message of `length` bytes occupies in fragments of at most
/// `max_payload` bytes (02 §4.1).
///
/// # Panics
/// Panics if `max_payload` is 0, which a publication's validated MTU rules out.
#[inline]
pub const fn framed_length(length: usize, max_payload: usize) -> usize {
    let header = HEADER_LENGTH as usize;
    let rest = length % max_payload;
    let last = if rest > 0 {
        (rest + header).next_multiple_of(FRAME_ALIGNMENT as usize)
    } else {
        0
    };
    (length / max_payload) * (max_payload + header) + last
}

/// A copy of a frame's header.
///
/// `position` is derived from where the frame was read. The other fields are as the writer set them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The frame length including the header, in bytes. For a reassembled message it is 32 plus the
    /// whole payload.
    pub frame_length: i32,
    /// The flags, such as `FLAG_BEGIN` and `FLAG_END`. A reassembled message has the union of
    /// the flags of its first and last fragments.
    pub flags: u8,
    /// The frame type, which is `TYPE_DATA` unless the writer set another on its claim. A handler
    /// never sees `TYPE_PAD`.
    pub frame_type: u16,
    /// The offset of the (first) frame in its term.
    pub term_offset: i32,
    /// The session id of the publication.
    pub session_id: i32,
    /// The stream id of the publication.
    pub stream_id: i32,
    /// The id of the frame's term.
    pub term_id: i32,
    /// The application-defined reserved value of the (first) frame, which is 0 by default.
    pub reserved_value: i64,
    /// The stream position *after* the (last) frame, which is the reader's position once the
    /// message is consumed.
    pub position: i64,
}

impl Header {
    /// Returns the stream position of the frame's first byte. The result is not valid for a
    /// reassembled message, whose fragments each have a header.
    pub fn frame_position(&self) -> i64 {
        self.position - i64::from(aligned(self.frame_length))
    }

    /// Returns whether this is the first fragment of a message.
    pub fn is_begin(&self) -> bool {
        self.flags & FLAG_BEGIN != 0
    }

    /// Returns whether this is the last fragment of a message.
    pub fn is_end(&self) -> bool {
        self.flags & FLAG_END != 0
    }
}

/// A data frame or a reassembled message, as passed to a handler.
///
/// The payload of a message is the image's own copy. The fragment and block methods lend the term buffer
/// itself. Either is valid until the handler returns or the reader's position advances.
#[derive(Clone, Copy, Debug)]
pub struct Fragment<'a> {
    /// The frame's header.
    pub header: Header,
    /// The payload, without the header and alignment padding.
    pub payload: &'a [u8],
}

/// A frame that is about to be committed, as passed to a reserved value supplier (02 §4.4).
#[derive(Clone, Copy, Debug)]
pub struct PendingFrame<'a> {
    /// The id of the frame's term.
    pub term_id: i32,
    /// The offset of the frame in the term.
    pub term_offset: i32,
    /// The frame's flags.
    pub flags: u8,
    /// The payload, already in the term buffer.
    pub payload: &'a [u8],
}

/// The header fields between the frame length and the reserved value, as three words. All readers
/// and writers in this process use these widths, so concurrent accesses to a word never differ in
/// size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeaderWords {
    /// Bytes 4 to 7: version, flags, type.
    pub(super) kind: u32,
    /// Bytes 8 to 15: term offset, session id.
    pub(super) offset_session: u64,
    /// Bytes 16 to 23: stream id, term id.
    pub(super) stream_term: u64,
}

impl HeaderWords {
    /// Builds the header words of an unfragmented frame of version 0.
    #[inline]
    pub(super) fn new(frame_type: u16, term_offset: i32, term_id: i32, source: Source) -> Self {
        Self {
            kind: kind(FLAGS_UNFRAGMENTED, frame_type),
            offset_session: join(term_offset, 0) | source.session,
            stream_term: source.stream | join(0, term_id),
        }
    }

    /// Returns whether this is the header of a frame at `term_offset` in the term `term_id`.
    #[inline]
    pub(super) fn is_at(self, term_id: i32, term_offset: i32) -> bool {
        halves(self.stream_term).1 == term_id && halves(self.offset_session).0 == term_offset
    }

    /// Reads the words from a header in a byte slice, without atomics. Returns `None` if `header`
    /// is shorter than 32 bytes.
    pub(super) fn read(header: &[u8]) -> Option<Self> {
        header.first_chunk().map(Self::of)
    }

    /// Reads the words from a header in a byte array, without atomics.
    #[inline]
    pub(super) fn of(header: &[u8; HEADER_LENGTH as usize]) -> Self {
        let [_, _, _, _, k0, k1, k2, k3, ..] = *header;
        let word = |at: usize| {
            let mut bytes = [0; 8];
            bytes.copy_from_slice(&header[at..at + 8]);
            u64::from_le_bytes(bytes)
        };
        Self {
            kind: u32::from_le_bytes([k0, k1, k2, k3]),
            offset_session: word(8),
            stream_term: word(16),
        }
    }
}

/// Reads the frame length from a header in a byte slice, without atomics. Returns 0 if `header` is
/// shorter than 4 bytes.
#[inline]
pub(super) fn frame_length(header: &[u8]) -> i32 {
    header
        .first_chunk()
        .map_or(0, |bytes| i32::from_le_bytes(*bytes))
}

/// Reads the reserved value from a header in a byte slice, without atomics. Returns 0 if `header`
/// is shorter than 32 bytes.
#[inline]
pub(super) fn reserved_value(header: &[u8]) -> i64 {
    header
        .get(24..32)
        .and_then(|bytes| bytes.first_chunk())
        .map_or(0, |bytes| i64::from_le_bytes(*bytes))
}

/// The session id and stream id, which are the same in every frame header of a log. Each is kept at
/// its place in a word of [`HeaderWords`], so that an append need not shift it there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    session: u64,
    stream: u64,
}

impl Source {
    pub(super) fn new(session_id: i32, stream_id: i32) -> Self {
        Self {
            session: join(0, session_id),
            stream: join(stream_id, 0),
        }
    }
}

/// Packs version 0, the flags and the type into bytes 4 to 7 of a header.
#[inline]
pub(super) const fn kind(flags: u8, frame_type: u16) -> u32 {
    ((flags as u32) << 8) | ((frame_type as u32) << 16)
}

/// Extracts the flags from bytes 4 to 7 of a header.
#[inline]
pub(super) const fn flags_of(kind: u32) -> u8 {
    (kind >> 8) as u8
}

/// Extracts the frame type from bytes 4 to 7 of a header.
#[inline]
pub(super) const fn type_of(kind: u32) -> u16 {
    (kind >> 16) as u16
}

/// Packs two adjacent 32-bit fields into one word.
#[inline]
const fn join(low: i32, high: i32) -> u64 {
    (low.cast_unsigned() as u64) | ((high.cast_unsigned() as u64) << 32)
}

/// Splits a word into its low and high 32-bit fields.
#[inline]
pub(super) const fn halves(word: u64) -> (i32, i32) {
    (word as i32, (word >> 32) as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message occupies the aligned lengths of its fragments, each with a header (02 §4.1).
    #[test]
    fn the_framed_length_is_the_sum_of_the_aligned_fragments() {
        assert_eq!(framed_length(0, 1376), 0);
        assert_eq!(framed_length(1, 1376), 64);
        assert_eq!(framed_length(1376, 1376), 1408);
        assert_eq!(framed_length(1377, 1376), 1408 + 64);
        assert_eq!(framed_length(3 * 1376, 1376), 3 * 1408);
        assert_eq!(aligned(32), 32);
        assert_eq!(aligned(33), 64);
    }

    /// The header words hold each field at the byte offset that the format specifies (02 §4.1,
    /// 03 §1.3).
    #[test]
    fn header_words_lie_where_the_format_says() {
        let source = Source::new(-2, 7);
        let words = HeaderWords::new(TYPE_DATA, 0x40, i32::MIN, source);
        assert_eq!(words.kind.to_le_bytes(), [0, 0xC0, 1, 0]);
        assert_eq!(
            words.offset_session.to_le_bytes(),
            [0x40, 0, 0, 0, 0xFE, 0xFF, 0xFF, 0xFF]
        );
        assert_eq!(words.stream_term.to_le_bytes(), [7, 0, 0, 0, 0, 0, 0, 0x80]);
        assert_eq!(halves(words.offset_session), (0x40, -2));
        assert_eq!(flags_of(words.kind), 0xC0);
        assert_eq!(type_of(words.kind), TYPE_DATA);
    }
}
