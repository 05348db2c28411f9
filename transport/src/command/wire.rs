//! The encoding of control message fields. Fields are little-endian and packed, and a string is an
//! `i32` length followed by its bytes.
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

/// The error for a message that is too short for its fixed fields or for an embedded length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} does not fit: a message of {len} bytes, read up to {at}")]
pub struct Malformed {
    /// The field that could not be read.
    pub(crate) field: &'static str,
    /// The offset of that field in the message.
    pub(crate) at: usize,
    /// The length of the message in bytes.
    pub(crate) len: usize,
}

/// The error for a buffer that is too short for the message being encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message of {need} bytes does not fit into a buffer of {len}")]
pub struct BufferTooShort {
    /// The length of the message in bytes.
    pub(crate) need: usize,
    /// The length of the buffer in bytes.
    pub(crate) len: usize,
}

/// A reader for the fields of one message, in order. As in Aeron, trailing bytes are ignored.
pub(super) struct Fields<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Fields<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    pub(super) fn i64(&mut self, field: &'static str) -> Result<i64, Malformed> {
        Ok(i64::from_le_bytes(self.array(field)?))
    }

    pub(super) fn i32(&mut self, field: &'static str) -> Result<i32, Malformed> {
        Ok(i32::from_le_bytes(self.array(field)?))
    }

    pub(super) fn i16(&mut self, field: &'static str) -> Result<i16, Malformed> {
        Ok(i16::from_le_bytes(self.array(field)?))
    }

    pub(super) fn u16(&mut self, field: &'static str) -> Result<u16, Malformed> {
        Ok(u16::from_le_bytes(self.array(field)?))
    }

    pub(super) fn array<const N: usize>(
        &mut self,
        field: &'static str,
    ) -> Result<[u8; N], Malformed> {
        let (array, _) = self
            .rest()
            .split_first_chunk::<N>()
            .ok_or_else(|| self.malformed(field))?;
        self.at = self.at.saturating_add(N);
        Ok(*array)
    }

    /// Reads an `i32` length followed by that many bytes.
    pub(super) fn bytes(&mut self, field: &'static str) -> Result<&'a [u8], Malformed> {
        let malformed = self.malformed(field);
        let len = usize::try_from(self.i32(field)?).map_err(|_| malformed)?;
        let (bytes, _) = self.rest().split_at_checked(len).ok_or(malformed)?;
        self.at = self.at.saturating_add(len);
        Ok(bytes)
    }

    /// Like [`Self::bytes`], but also checks that the bytes are UTF-8 (Aeron writes ASCII).
    pub(super) fn text(&mut self, field: &'static str) -> Result<&'a str, Malformed> {
        let malformed = self.malformed(field);
        std::str::from_utf8(self.bytes(field)?).map_err(|_| malformed)
    }

    /// Like [`Self::bytes`], but then advances to the next multiple of 4. Truncated padding is
    /// detected when the next field is read.
    pub(super) fn padded_bytes(&mut self, field: &'static str) -> Result<&'a [u8], Malformed> {
        let bytes = self.bytes(field)?;
        self.at = aligned4(self.at);
        Ok(bytes)
    }

    /// Whether every byte was read.
    pub(super) fn is_at_end(&self) -> bool {
        self.at >= self.bytes.len()
    }

    fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    fn malformed(&self, field: &'static str) -> Malformed {
        Malformed {
            field,
            at: self.at,
            len: self.bytes.len(),
        }
    }
}

/// A writer for the fields of one message, in order. [`Writer::new`] checks the buffer length.
pub(super) struct Writer<'a> {
    bytes: &'a mut [u8],
    at: usize,
}

impl<'a> Writer<'a> {
    /// Starts a message of `need` bytes in `bytes`. Alignment and padding bytes are zeroed.
    pub(super) fn new(bytes: &'a mut [u8], need: usize) -> Result<Self, BufferTooShort> {
        let len = bytes.len();
        let bytes = bytes.get_mut(..need).ok_or(BufferTooShort { need, len })?;
        bytes.fill(0);
        Ok(Self { bytes, at: 0 })
    }

    pub(super) fn i64(self, value: i64) -> Self {
        self.raw(&value.to_le_bytes())
    }

    pub(super) fn i32(self, value: i32) -> Self {
        self.raw(&value.to_le_bytes())
    }

    pub(super) fn i16(self, value: i16) -> Self {
        self.raw(&value.to_le_bytes())
    }

    pub(super) fn u16(self, value: u16) -> Self {
        self.raw(&value.to_le_bytes())
    }

    pub(super) fn raw(mut self, value: &[u8]) -> Self {
        let end = self.at.saturating_add(value.len());
        debug_assert!(end <= self.bytes.len(), "encoded_len counts every field");
        if let Some(to) = self.bytes.get_mut(self.at..end) {
            to.copy_from_slice(value);
        }
        self.at = end;
        self
    }

    /// Writes an `i32` length followed by the bytes. The length saturates at `i32::MAX`, which is
    /// harmless because no ring buffer accepts a message that long.
    pub(super) fn bytes(self, value: &[u8]) -> Self {
        let len = i32::try_from(value.len()).unwrap_or(i32::MAX);
        self.i32(len).raw(value)
    }

    pub(super) fn align4(mut self) -> Self {
        self.at = self.at.next_multiple_of(4);
        self
    }
}

/// Rounds `len` up to a multiple of 4.
pub(super) const fn aligned4(len: usize) -> usize {
    len.next_multiple_of(4)
}

/// Adds two field lengths. The sum cannot overflow in practice, and would saturate if it did.
pub(super) const fn sum(fixed: usize, variable: usize) -> usize {
    fixed.saturating_add(variable)
}
