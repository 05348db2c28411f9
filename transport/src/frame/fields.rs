//! Accessors for little-endian fields at fixed offsets in fixed-size frames.
//!
//! The offset is a constant and the frame's length is part of its type, so bounds are checked at
//! compile time. Reads and writes can neither fail nor panic.

/// Reads the `L` bytes at `AT`.
#[inline]
pub(super) fn bytes_at<const AT: usize, const L: usize, const N: usize>(
    frame: &[u8; N],
) -> [u8; L] {
    const { assert!(AT.saturating_add(L) <= N, "the field ends beyond its frame") };
    // The assertion above guarantees that the bytes exist, so the zeros are never used.
    let bytes = frame.get(AT..).and_then(<[u8]>::first_chunk);
    bytes.copied().unwrap_or([0; L])
}

/// Writes the `L` bytes at `AT`.
#[inline]
pub(super) fn put_bytes<const AT: usize, const L: usize, const N: usize>(
    frame: &mut [u8; N],
    value: [u8; L],
) {
    const { assert!(AT.saturating_add(L) <= N, "the field ends beyond its frame") };
    if let Some(bytes) = frame.get_mut(AT..).and_then(<[u8]>::first_chunk_mut) {
        *bytes = value;
    }
}

macro_rules! field {
    ($read:ident, $write:ident, $type:ty) => {
        /// Reads the little-endian field at `AT`.
        #[inline]
        pub(super) fn $read<const AT: usize, const N: usize>(frame: &[u8; N]) -> $type {
            <$type>::from_le_bytes(bytes_at::<AT, _, N>(frame))
        }

        /// Writes the little-endian field at `AT`.
        #[inline]
        pub(super) fn $write<const AT: usize, const N: usize>(frame: &mut [u8; N], value: $type) {
            put_bytes::<AT, _, N>(frame, value.to_le_bytes());
        }
    };
}

field!(i8_at, put_i8, i8);
field!(u8_at, put_u8, u8);
field!(i16_at, put_i16, i16);
field!(u16_at, put_u16, u16);
field!(i32_at, put_i32, i32);
field!(i64_at, put_i64, i64);
