//! The commands that clients send to the driver through the to-driver ring buffer (spec 02 §6.2).
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

use super::{
    codes::CommandCode,
    wire::{Fields, Malformed, Writer},
};

/// The correlation id of commands that get no response.
pub(crate) const NULL_ID: i64 = -1;

/// The `REMOVE_PUBLICATION` flag that discards unsent data.
const REVOKE: i64 = 1;

/// The minimum length of a `REJECT_IMAGE` command that C drivers accept.
const REJECT_IMAGE_MIN: usize = 40;

/// A command from a client to the driver.
///
/// If the command creates a resource, its correlation id becomes the resource's registration id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command<'a> {
    /// The id of the sending client. C clients leave it 0 in `REJECT_IMAGE`.
    pub client_id: i64,
    /// The id that matches the response to this command, or `NULL_ID` if there is no response.
    pub correlation_id: i64,
    /// The requested operation.
    pub body: CommandBody<'a>,
}

/// The operation that a command requests, with its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "the fields mirror the protocol and are described in the spec's tables"
)]
pub enum CommandBody<'a> {
    /// Adds a publication that can be shared. The response is `PublicationReady`.
    AddPublication { stream_id: i32, channel: &'a str },
    /// Adds a single-writer publication. The response is `ExclusivePublicationReady`.
    AddExclusivePublication { stream_id: i32, channel: &'a str },
    /// Removes a publication. If `revoke` is set, its unsent data is discarded.
    RemovePublication { registration_id: i64, revoke: bool },
    /// Adds a subscription. The response is `SubscriptionReady`, followed by its available images.
    AddSubscription { stream_id: i32, channel: &'a str },
    /// Removes a subscription.
    RemoveSubscription { registration_id: i64 },
    /// Signals that the client is alive. Current clients update their heartbeat counter instead.
    ClientKeepalive,
    /// Closes the client. There is no response.
    ClientClose,
    /// Adds a destination to the publication whose original registration id is `registration_id`.
    AddDestination {
        registration_id: i64,
        channel: &'a str,
    },
    /// Removes a destination from a publication.
    RemoveDestination {
        registration_id: i64,
        channel: &'a str,
    },
    /// Removes a destination from a publication, by the correlation id of the command that added
    /// it.
    RemoveDestinationById {
        registration_id: i64,
        destination_id: i64,
    },
    /// Adds a destination to a subscription.
    AddRcvDestination {
        registration_id: i64,
        channel: &'a str,
    },
    /// Removes a destination from a subscription.
    RemoveRcvDestination {
        registration_id: i64,
        channel: &'a str,
    },
    /// Adds a counter that is freed when its client closes.
    AddCounter {
        type_id: i32,
        key: &'a [u8],
        label: &'a [u8],
    },
    /// Adds a counter that outlives its client and is identified by type id and registration id.
    AddStaticCounter {
        registration_id: i64,
        type_id: i32,
        key: &'a [u8],
        label: &'a [u8],
    },
    /// Removes a counter.
    RemoveCounter { registration_id: i64 },
    /// Terminates the driver if its termination validator accepts the token. There is no response.
    TerminateDriver { token: &'a [u8] },
    /// Rejects an image, so that no more of its data is accepted.
    RejectImage {
        image_correlation_id: i64,
        position: i64,
        reason: &'a [u8],
    },
    /// Requests a session id that is not in use on the given stream.
    GetNextAvailableSessionId { stream_id: i32 },
}

/// The reason why a record of the to-driver ring buffer is not a valid command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommandRefused {
    /// The record's type id is not that of any command.
    #[error("command={type_id} unknown")]
    UnknownTypeId {
        /// The type id in the record header.
        type_id: i32,
        /// The correlation id for the error response, if the message is long enough to have one.
        correlation_id: Option<i64>,
    },
    /// The message is too short for its fixed fields or for an embedded length.
    #[error("command={} too short: length={}: {malformed}", code.to_wire(), malformed.len)]
    Malformed {
        /// The type of the command.
        code: CommandCode,
        /// The correlation id for the error response, if the message is long enough to have one.
        correlation_id: Option<i64>,
        /// The field that could not be read.
        malformed: Malformed,
    },
}

impl<'a> Command<'a> {
    /// Decodes a record of the to-driver ring buffer. Bytes after the last field are ignored.
    ///
    /// # Errors
    /// Returns [`CommandRefused`], which includes the correlation id if it could be read.
    pub fn decode(type_id: i32, message: &'a [u8]) -> Result<Self, CommandRefused> {
        let Some(code) = CommandCode::from_wire(type_id) else {
            return Err(CommandRefused::UnknownTypeId {
                type_id,
                correlation_id: correlation_id(message),
            });
        };
        Self::decode_as(code, message).map_err(|malformed| CommandRefused::Malformed {
            code,
            correlation_id: correlation_id(message),
            malformed,
        })
    }

    fn decode_as(code: CommandCode, message: &'a [u8]) -> Result<Self, Malformed> {
        let mut fields = Fields::new(message);
        Ok(Self {
            client_id: fields.i64("client id")?,
            correlation_id: fields.i64("correlation id")?,
            body: CommandBody::decode(code, &mut fields)?,
        })
    }

    /// Replaces the contents of `into` with the message.
    pub fn encode(&self, into: &mut Vec<u8>) {
        let writer = Writer::new(into)
            .i64(self.client_id)
            .i64(self.correlation_id);
        self.body.encode(writer);
    }
}

impl<'a> CommandBody<'a> {
    /// Returns the command's type id.
    pub const fn code(&self) -> CommandCode {
        match self {
            Self::AddPublication { .. } => CommandCode::AddPublication,
            Self::AddExclusivePublication { .. } => CommandCode::AddExclusivePublication,
            Self::RemovePublication { .. } => CommandCode::RemovePublication,
            Self::AddSubscription { .. } => CommandCode::AddSubscription,
            Self::RemoveSubscription { .. } => CommandCode::RemoveSubscription,
            Self::ClientKeepalive => CommandCode::ClientKeepalive,
            Self::ClientClose => CommandCode::ClientClose,
            Self::AddDestination { .. } => CommandCode::AddDestination,
            Self::RemoveDestination { .. } => CommandCode::RemoveDestination,
            Self::RemoveDestinationById { .. } => CommandCode::RemoveDestinationById,
            Self::AddRcvDestination { .. } => CommandCode::AddRcvDestination,
            Self::RemoveRcvDestination { .. } => CommandCode::RemoveRcvDestination,
            Self::AddCounter { .. } => CommandCode::AddCounter,
            Self::AddStaticCounter { .. } => CommandCode::AddStaticCounter,
            Self::RemoveCounter { .. } => CommandCode::RemoveCounter,
            Self::TerminateDriver { .. } => CommandCode::TerminateDriver,
            Self::RejectImage { .. } => CommandCode::RejectImage,
            Self::GetNextAvailableSessionId { .. } => CommandCode::GetNextAvailableSessionId,
        }
    }

    fn decode(code: CommandCode, fields: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(match code {
            CommandCode::AddPublication => {
                let (stream_id, channel) = stream(fields)?;
                Self::AddPublication { stream_id, channel }
            }
            CommandCode::AddExclusivePublication => {
                let (stream_id, channel) = stream(fields)?;
                Self::AddExclusivePublication { stream_id, channel }
            }
            CommandCode::RemovePublication => remove_publication(fields)?,
            CommandCode::AddSubscription => {
                fields.i64("registration correlation id")?;
                let (stream_id, channel) = stream(fields)?;
                Self::AddSubscription { stream_id, channel }
            }
            CommandCode::RemoveSubscription => Self::RemoveSubscription {
                registration_id: registration_id(fields)?,
            },
            CommandCode::ClientKeepalive => Self::ClientKeepalive,
            CommandCode::ClientClose => Self::ClientClose,
            CommandCode::AddDestination => Self::AddDestination {
                registration_id: registration_id(fields)?,
                channel: fields.text("channel")?,
            },
            CommandCode::RemoveDestination => Self::RemoveDestination {
                registration_id: registration_id(fields)?,
                channel: fields.text("channel")?,
            },
            CommandCode::RemoveDestinationById => Self::RemoveDestinationById {
                registration_id: registration_id(fields)?,
                destination_id: fields.i64("destination registration id")?,
            },
            CommandCode::AddRcvDestination => Self::AddRcvDestination {
                registration_id: registration_id(fields)?,
                channel: fields.text("channel")?,
            },
            CommandCode::RemoveRcvDestination => Self::RemoveRcvDestination {
                registration_id: registration_id(fields)?,
                channel: fields.text("channel")?,
            },
            CommandCode::AddCounter => Self::AddCounter {
                type_id: fields.i32("type id")?,
                key: fields.padded_bytes("key")?,
                label: fields.bytes("label")?,
            },
            CommandCode::AddStaticCounter => Self::AddStaticCounter {
                registration_id: registration_id(fields)?,
                type_id: fields.i32("type id")?,
                key: fields.padded_bytes("key")?,
                label: fields.bytes("label")?,
            },
            CommandCode::RemoveCounter => Self::RemoveCounter {
                registration_id: registration_id(fields)?,
            },
            CommandCode::TerminateDriver => Self::TerminateDriver {
                token: fields.bytes("token")?,
            },
            CommandCode::RejectImage => Self::RejectImage {
                image_correlation_id: fields.i64("image correlation id")?,
                position: fields.i64("position")?,
                reason: fields.bytes("reason")?,
            },
            CommandCode::GetNextAvailableSessionId => Self::GetNextAvailableSessionId {
                stream_id: fields.i32("stream id")?,
            },
        })
    }

    fn encode(&self, writer: Writer<'_>) {
        let _written = match *self {
            Self::AddPublication { stream_id, channel }
            | Self::AddExclusivePublication { stream_id, channel } => {
                writer.i32(stream_id).bytes(channel.as_bytes())
            }
            Self::RemovePublication {
                registration_id,
                revoke,
            } => writer
                .i64(registration_id)
                .i64(if revoke { REVOKE } else { 0 }),
            Self::AddSubscription { stream_id, channel } => {
                writer.i64(NULL_ID).i32(stream_id).bytes(channel.as_bytes())
            }
            Self::RemoveSubscription { registration_id }
            | Self::RemoveCounter { registration_id } => writer.i64(registration_id),
            Self::ClientKeepalive | Self::ClientClose => writer,
            Self::AddDestination {
                registration_id,
                channel,
            }
            | Self::RemoveDestination {
                registration_id,
                channel,
            }
            | Self::AddRcvDestination {
                registration_id,
                channel,
            }
            | Self::RemoveRcvDestination {
                registration_id,
                channel,
            } => writer.i64(registration_id).bytes(channel.as_bytes()),
            Self::RemoveDestinationById {
                registration_id,
                destination_id,
            } => writer.i64(registration_id).i64(destination_id),
            Self::AddCounter {
                type_id,
                key,
                label,
            } => writer.i32(type_id).bytes(key).align4().bytes(label),
            Self::AddStaticCounter {
                registration_id,
                type_id,
                key,
                label,
            } => writer
                .i64(registration_id)
                .i32(type_id)
                .bytes(key)
                .align4()
                .bytes(label),
            Self::TerminateDriver { token } => writer.bytes(token),
            Self::RejectImage {
                image_correlation_id,
                position,
                reason,
            } => writer
                .i64(image_correlation_id)
                .i64(position)
                .bytes(reason)
                .pad_to(REJECT_IMAGE_MIN),
            Self::GetNextAvailableSessionId { stream_id } => writer.i32(stream_id),
        };
    }
}

fn correlation_id(message: &[u8]) -> Option<i64> {
    let mut fields = Fields::new(message);
    fields.i64("client id").ok()?;
    fields.i64("correlation id").ok()
}

fn registration_id(fields: &mut Fields<'_>) -> Result<i64, Malformed> {
    fields.i64("registration id")
}

fn stream<'a>(fields: &mut Fields<'a>) -> Result<(i32, &'a str), Malformed> {
    Ok((fields.i32("stream id")?, fields.text("channel")?))
}

/// Decodes `REMOVE_PUBLICATION`. The older 24-byte form has no flags field.
fn remove_publication<'a>(fields: &mut Fields<'a>) -> Result<CommandBody<'a>, Malformed> {
    let registration_id = registration_id(fields)?;
    let flags = if fields.is_at_end() {
        0
    } else {
        fields.i64("flags")?
    };
    Ok(CommandBody::RemovePublication {
        registration_id,
        revoke: flags & REVOKE != 0,
    })
}
