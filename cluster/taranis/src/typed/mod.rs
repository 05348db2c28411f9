//! Services, clients and tests with your own types in place of bytes.
//!
//! You write the state, the types of the messages, and the functions that apply and answer them, as a
//! [`Service`]. [`Typed`] makes a [`ClusteredService`](crate::cluster::ClusteredService) of it, which
//! decodes requests, takes snapshots in the background, and gives the members a digest to compare.
//!
//! Messages and snapshots are in the format of [postcard](https://docs.rs/postcard), which has no field
//! names. You may add a variant at the end of an enum, in a new [version](Typed::then). Postcard cannot read
//! `#[serde(flatten)]`, `skip_serializing_if`, or enums that are `untagged` or have a `tag`.
//!
//! | File | Contents |
//! |---|---|
//! | `service` | The trait that an application implements |
//! | `adapter` | [`Typed`], and its chain of versions |
//! | `depth` | The bound on the nesting of a message |
//! | `snapshot`, `digest`, `steps` | Saving and hashing the state, a little at a time |
//! | `client`, `testing` | Clients and consumers, and the test kit and the replay with the same types |
//!
#![doc = concat!("```no_run\n", include_str!("../../examples/tutorial/main.rs"), "```")]

mod adapter;
mod client;
mod depth;
mod digest;
mod service;
mod snapshot;
mod steps;
mod testing;

use std::{any::type_name, error::Error, fmt, mem};

use serde::{Serialize, de::DeserializeOwned};

use self::depth::{DEPTH_MAX, Shallow};
pub use self::{
    adapter::Typed,
    client::{Client, Consumer},
    service::{Context, Service},
    testing::{Step, TestClient, service_test},
};
use crate::cluster::{ClusterError, Rejection};

/// The reason why a value cannot be encoded, or why bytes are no value of a type.
#[derive(Debug)]
#[non_exhaustive]
pub struct CodecError(String);

/// Returns the bytes of a message, for the clients and tools that take bytes.
///
/// # Errors
/// Fails if postcard cannot write the type.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    encode_into(value, &mut bytes)?;
    Ok(bytes)
}

/// Returns the message that has exactly these bytes.
///
/// # Errors
/// Fails if the bytes are too few, too many, invalid for the type, or nested more than 128 levels deep.
#[inline]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    decode_message(bytes, format_args!("a `{}`", type_name::<T>()))
}

/// Like [`decode`], and calls the message `what` in an error.
#[inline]
fn decode_message<T: DeserializeOwned>(
    bytes: &[u8],
    what: impl fmt::Display,
) -> Result<T, CodecError> {
    decode_any(bytes, what).map(|Shallow(message)| message)
}

/// Decodes a value of any depth.
#[inline]
fn decode_any<T: DeserializeOwned>(bytes: &[u8], what: impl fmt::Display) -> Result<T, CodecError> {
    let why = match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => return Ok(value),
        Ok((_, rest)) => format!("{} are left over", rest.len()),
        Err(error) => explain(&error),
    };
    Err(CodecError(format!(
        "{} bytes are not {what}: {why}",
        bytes.len()
    )))
}

/// Replaces the contents of `buffer`, whose capacity is kept.
#[inline]
fn encode_into<'b, T: Serialize>(
    value: &T,
    buffer: &'b mut Vec<u8>,
) -> Result<&'b [u8], CodecError> {
    buffer.clear();
    *buffer = postcard::to_extend(value, mem::take(buffer)).map_err(CodecError::writing::<T>)?;
    Ok(buffer)
}

fn explain(error: &postcard::Error) -> String {
    match error {
        postcard::Error::WontImplement | postcard::Error::SerializeSeqLengthUnknown => {
            "postcard supports none of serde's flatten, skip_serializing_if, untagged and tag"
                .into()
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
    fn writing<T>(error: postcard::Error) -> Self {
        Self(format!(
            "cannot encode a `{}`: {}",
            type_name::<T>(),
            explain(&error)
        ))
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
