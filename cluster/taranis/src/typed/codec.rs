//! Encodes and decodes values, and explains why that fails.

use std::{
    any::type_name,
    error::Error,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde::{Serialize, de::DeserializeOwned};

use super::{
    bounds::{Budget, DEPTH_MAX},
    encoder,
    hasher::{self, Hash},
    stack::StackLimit,
};
use crate::cluster::{ClusterError, Rejection};

/// The reason why postcard cannot read a type.
pub(super) const UNSUPPORTED: &str =
    "postcard supports none of serde's flatten, skip_serializing_if, untagged and tag";
/// How many characters of two values an error shows, and how many of them precede their first difference.
const EXCERPT: usize = 120;
const LEAD_IN: usize = 60;

/// The reason why a value cannot be encoded, or why bytes are no value of a type.
#[derive(Debug)]
#[non_exhaustive]
pub struct CodecError(pub(super) String);

/// Returns the bytes of a message, for the clients and tools that take bytes. Unlike the typed clients, it cannot
/// check that the service reads them as the same value.
///
/// # Errors
/// Fails if postcard cannot write the type, or if `skip_serializing_if` leaves out a named field.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    encode_into(value, &mut bytes)?;
    Ok(bytes)
}

/// Returns the message that has exactly these bytes. The memory and the time that this takes are bounded by
/// their number.
///
/// # Errors
/// Fails if the bytes are too few, too many, invalid for the type, or nested more than 128 levels deep, if
/// they hold 65,536 more elements than bytes, or if the type's `Deserialize` panics.
#[inline]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    decode_message(bytes, format_args!("a `{}`", type_name::<T>()))
}

/// Like [`decode`], and calls the message `what` in an error.
#[inline]
pub(super) fn decode_message<T: DeserializeOwned>(
    bytes: &[u8],
    what: impl fmt::Display,
) -> Result<T, CodecError> {
    decode_within(bytes, &Budget::of_message(bytes.len()), what)
}

/// Decodes a value of any depth that fits into the stack.
pub(super) fn decode_state<T: DeserializeOwned>(
    bytes: &[u8],
    stack: StackLimit,
) -> Result<T, CodecError> {
    let budget = Budget::of_state(bytes.len(), stack);
    decode_within(bytes, &budget, "a state of this service")
}

#[inline]
fn decode_within<T: DeserializeOwned>(
    bytes: &[u8],
    budget: &Budget,
    what: impl fmt::Display,
) -> Result<T, CodecError> {
    // Decoding changes nothing that a panic could leave incomplete.
    let why = match catch_unwind(AssertUnwindSafe(|| budget.decode(bytes))) {
        Ok(Ok((value, []))) => return Ok(value),
        Ok(Ok((_, rest))) => format!("{} are left over", rest.len()),
        Ok(Err(error)) => budget.excess().unwrap_or_else(|| explain(&error)),
        Err(_) => "their decoding has panicked".to_owned(),
    };
    let length = bytes.len();
    Err(CodecError(format!("{length} bytes are not {what}: {why}")))
}

/// Replaces the contents of `buffer`, whose capacity is kept.
#[inline]
pub(super) fn encode_into<'b, T: Serialize>(
    value: &T,
    buffer: &'b mut Vec<u8>,
) -> Result<&'b [u8], CodecError> {
    buffer.clear();
    encoder::append(value, buffer).map_err(CodecError::writing::<T>)?;
    Ok(buffer)
}

/// Returns the bytes that release 0.1.5 has for a value that [`encode_into`] refuses. Members of both releases
/// compare what they send, so a skipped field must not change that.
#[cold]
pub(super) fn encode_skipping<'b, T: Serialize>(
    value: &T,
    buffer: &'b mut Vec<u8>,
) -> Result<&'b [u8], CodecError> {
    buffer.clear();
    encoder::append_skipping(value, buffer).map_err(CodecError::writing::<T>)?;
    Ok(buffer)
}

/// Fails unless a message decodes to what was encoded.
pub(super) fn ensure_round_trip<T: Serialize + DeserializeOwned>(
    value: &T,
) -> Result<(), CodecError> {
    let hash = |value| hasher::hash(value, Hash::WholeState, usize::MAX, &|| true);
    let before = hash(value).map_err(|stop| CodecError(stop.to_string()))?;
    let text_of = |value: &T| describe(value).unwrap_or_default();
    let copy: T = decode_message(&encode(value)?, "its type").map_err(|error| {
        let text = excerpt(&text_of(value), 0);
        CodecError(format!("`{text}` cannot be read back, as its {error}"))
    })?;
    if hash(&copy).is_ok_and(|after| after == before) {
        return Ok(());
    }
    let [text, other] = [value, &copy].map(text_of);
    let common = text.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    let from = common.count().saturating_sub(LEAD_IN);
    let [text, other] = [text, other].map(|it| excerpt(&it, from));
    Err(CodecError(format!("`{text}` would be read as `{other}`")))
}

fn excerpt(text: &str, from: usize) -> String {
    text.chars().skip(from).take(EXCERPT).collect()
}

/// Returns a value as Rust would write it, on one line and without control characters.
pub(super) fn describe(value: &impl Serialize) -> Option<String> {
    let config = ron::ser::PrettyConfig::new().depth_limit(0);
    ron::ser::to_string_pretty(value, config).ok()
}

/// These texts are in the rejections of old entries, which a new build must repeat.
fn explain(error: &postcard::Error) -> String {
    match error {
        postcard::Error::WontImplement | postcard::Error::SerializeSeqLengthUnknown => {
            UNSUPPORTED.into()
        }
        postcard::Error::DeserializeUnexpectedEnd => "they end too early".into(),
        postcard::Error::SerdeDeCustom => format!(
            "they hold an unknown variant or an invalid value, or a message has over {DEPTH_MAX} levels"
        ),
        other => other.to_string(),
    }
}

impl CodecError {
    #[cold]
    pub(super) fn writing<T>(error: postcard::Error) -> Self {
        let why = match error {
            encoder::SKIPPED => {
                let name = encoder::skipped_field();
                format!("the field `{name}` is left out, and {UNSUPPORTED}")
            }
            error => explain(&error),
        };
        Self(format!("cannot encode a `{}`: {why}", type_name::<T>()))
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
