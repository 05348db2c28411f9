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
        self.at = self.at.next_multiple_of(4);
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

/// A writer for the fields of one message, in order.
pub(super) struct Writer<'a>(&'a mut Vec<u8>);

impl<'a> Writer<'a> {
    /// Starts a message that replaces the contents of `bytes`.
    pub(super) fn new(bytes: &'a mut Vec<u8>) -> Self {
        bytes.clear();
        Self(bytes)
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

    pub(super) fn raw(self, value: &[u8]) -> Self {
        self.0.extend_from_slice(value);
        self
    }

    /// Writes an `i32` length followed by the bytes. The length saturates at `i32::MAX`, which is
    /// harmless because no ring buffer accepts a message that long.
    pub(super) fn bytes(self, value: &[u8]) -> Self {
        let len = i32::try_from(value.len()).unwrap_or(i32::MAX);
        self.i32(len).raw(value)
    }

    pub(super) fn align4(self) -> Self {
        let len = self.0.len().next_multiple_of(4);
        self.pad_to(len)
    }

    /// Appends zeros until the message has at least `len` bytes.
    pub(super) fn pad_to(self, len: usize) -> Self {
        self.0.resize(len.max(self.0.len()), 0);
        self
    }
}
