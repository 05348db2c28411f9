//! Encodes and decodes values, and explains why decoding fails.

use std::{
    any::type_name,
    error::Error,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use super::{
    data::{Data, Encoder, Form, Reader},
    stack::StackLimit,
};
use crate::cluster::{ClusterError, Rejection};

/// The reason why bytes are no value of a type, or why a client's types are not those of its service.
#[derive(Debug)]
#[non_exhaustive]
pub struct CodecError(pub(super) String);

/// Returns the bytes of a message, for the clients and tools that take bytes. Unlike the typed clients, it cannot
/// check that the service has the same type.
///
/// # Errors
/// Fails unless the bytes [decode], as those of a value with over 128 levels do not.
pub fn encode<T: Data>(value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    encode_into(value, &mut bytes);
    decode::<T>(&bytes).map(|_| bytes)
}

/// Encodes a message that members do not compare. It replaces the contents of `buffer`.
#[inline]
pub(super) fn encode_into<'b>(value: &impl Data, buffer: &'b mut Vec<u8>) -> &'b [u8] {
    Encoder::encode(value, Form::Message, buffer)
}

/// Returns the message that has exactly these bytes. The memory and the time that this takes are bounded by
/// their number times the size of the largest type.
///
/// # Errors
/// Fails if the bytes are too few, too many, invalid for the type, or nested more than 128 levels deep, if
/// they hold 65,536 more elements than bytes, or a decimal or a timestamp of over 128 bytes, or if one of the type's
/// conversions panics.
#[inline]
pub fn decode<T: Data>(bytes: &[u8]) -> Result<T, CodecError> {
    let name = type_name::<T>();
    decode_all(Reader::of_message(bytes), format_args!("a `{name}`"))
}

/// Decodes a value of any depth that fits into the stack.
pub(super) fn decode_state<T: Data>(bytes: &[u8], stack: StackLimit) -> Result<T, CodecError> {
    decode_all(Reader::of_state(bytes, stack), "a state of this service")
}

/// Decodes all that a reader has, and calls it `what` in an error.
#[inline(always)]
pub(super) fn decode_all<T: Data>(
    mut reader: Reader<'_>,
    what: impl fmt::Display,
) -> Result<T, CodecError> {
    let length = reader.rest().len();
    // Decoding changes nothing that a panic could leave incomplete.
    match catch_unwind(AssertUnwindSafe(|| reader.value())) {
        Ok(Ok(value)) if reader.rest().is_empty() => Ok(value),
        Ok(Ok(_)) => Err(CodecError::of(
            length,
            what,
            format_args!("{} are left over", reader.rest().len()),
        )),
        Ok(Err(invalid)) => Err(CodecError::of(length, what, invalid)),
        Err(_) => Err(CodecError::of(length, what, "their decoding has panicked")),
    }
}

impl CodecError {
    #[cold]
    pub(super) fn of(length: usize, what: impl fmt::Display, why: impl fmt::Display) -> Self {
        Self(format!("{length} bytes are not {what}: {why}"))
    }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for CodecError {}

impl From<CodecError> for Rejection {
    fn from(error: CodecError) -> Self {
        Self::new(error)
    }
}

impl From<CodecError> for ClusterError {
    fn from(error: CodecError) -> Self {
        Self::Codec(error.into())
    }
}
