//! The events that the driver sends to its clients through the to-clients broadcast buffer
//! (spec 02 §6.3).
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

use std::{
    ffi::OsStr,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::ffi::OsStrExt,
    path::Path,
};

use super::{
    codes::{ErrorCode, EventCode},
    wire::{Fields, Malformed, Writer},
};

/// The minimum length of an `ON_PUBLICATION_ERROR` event that C clients accept.
const PUBLICATION_ERROR_MIN: usize = 72;

/// An event from the driver. Every client receives all events and selects its own by their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "the fields mirror the protocol and are described in the spec's tables"
)]
pub enum Event<'a> {
    /// A command was rejected. With [`ErrorCode::ChannelEndpointError`], `correlation_id` holds the
    /// id of a channel status counter instead.
    Error {
        correlation_id: i64,
        code: ErrorCode,
        text: &'a [u8],
    },
    /// An image became available to a subscription.
    AvailableImage(AvailableImage<'a>),
    /// A publication was added.
    PublicationReady(PublicationReady<'a>),
    /// An exclusive publication was added.
    ExclusivePublicationReady(PublicationReady<'a>),
    /// A command that creates no resource succeeded.
    OperationSuccess { correlation_id: i64 },
    /// An image is no longer available to a subscription.
    UnavailableImage {
        image_correlation_id: i64,
        subscription_id: i64,
        stream_id: i32,
        channel: &'a [u8],
    },
    /// A subscription was added. Events for its available images follow.
    SubscriptionReady {
        correlation_id: i64,
        channel_status_id: i32,
    },
    /// A counter was added. The correlation id is its registration id, which for a client's
    /// heartbeat counter is the client id.
    CounterReady {
        correlation_id: i64,
        counter_id: i32,
    },
    /// A counter is about to be freed.
    UnavailableCounter {
        registration_id: i64,
        counter_id: i32,
    },
    /// A client's heartbeat timed out.
    ClientTimeout { client_id: i64 },
    /// A static counter is ready.
    StaticCounter {
        correlation_id: i64,
        counter_id: i32,
    },
    /// A receiver sent an error about a publication.
    PublicationError(PublicationError<'a>),
    /// The response to a request for a session id that is not in use on a stream.
    NextAvailableSessionId {
        correlation_id: i64,
        session_id: i32,
    },
}

/// A new image of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AvailableImage<'a> {
    /// The image's id. For IPC and spies, this is the publication's registration id.
    pub correlation_id: i64,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The registration id of the subscription.
    pub subscription_id: i64,
    /// The id of the subscriber position counter.
    pub subscriber_position_id: i32,
    /// The path of the log buffer file.
    pub log_file: &'a [u8],
    /// The sender's `ip:port`, or `aeron:ipc`.
    pub source_identity: &'a [u8],
}

/// The driver's response to a command that adds a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicationReady<'a> {
    /// The command's correlation id, which is the registration id for this client.
    pub correlation_id: i64,
    /// The registration id of the command that first added this publication.
    pub registration_id: i64,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The id of the publisher limit counter.
    pub limit_counter_id: i32,
    /// The id of the channel status counter, or −1 for IPC.
    pub channel_status_id: i32,
    /// The path of the log buffer file.
    pub log_file: &'a [u8],
}

/// An error that a receiver sent about a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicationError<'a> {
    /// The original registration id of the publication.
    pub(crate) registration_id: i64,
    /// The destination's registration id, if the destination was added manually.
    pub(crate) destination_id: Option<i64>,
    /// The session id.
    pub(crate) session_id: i32,
    /// The stream id.
    pub(crate) stream_id: i32,
    /// The receiver id, or −1 for IPC.
    pub(crate) receiver_id: i64,
    /// The receiver's group tag. The Java driver copies the frame's field even if it has no tag.
    pub(crate) group_tag: Option<i64>,
    /// The address that the error came from, if known.
    pub(crate) source: Option<SocketAddr>,
    /// The error code.
    pub(crate) code: ErrorCode,
    /// The receiver's error message.
    pub(crate) text: &'a [u8],
}

impl<'a> Event<'a> {
    /// Decodes a record of the broadcast buffer. Returns `None` for an unknown event type, which
    /// the caller should ignore. Bytes after the last field are ignored.
    ///
    /// # Errors
    /// Returns [`Malformed`] if the message is too short for its fixed fields or an embedded
    /// length.
    pub fn decode(type_id: i32, message: &'a [u8]) -> Result<Option<Self>, Malformed> {
        let Some(code) = EventCode::from_wire(type_id) else {
            return Ok(None);
        };
        let fields = &mut Fields::new(message);
        Ok(Some(match code {
            EventCode::Error => Self::Error {
                correlation_id: fields.i64("offending correlation id")?,
                code: ErrorCode::from_wire(fields.i32("error code")?),
                text: fields.bytes("error text")?,
            },
            EventCode::AvailableImage => Self::AvailableImage(AvailableImage::decode(fields)?),
            EventCode::PublicationReady => {
                Self::PublicationReady(PublicationReady::decode(fields)?)
            }
            EventCode::ExclusivePublicationReady => {
                Self::ExclusivePublicationReady(PublicationReady::decode(fields)?)
            }
            EventCode::OperationSuccess => Self::OperationSuccess {
                correlation_id: fields.i64("correlation id")?,
            },
            EventCode::UnavailableImage => Self::UnavailableImage {
                image_correlation_id: fields.i64("image correlation id")?,
                subscription_id: fields.i64("subscription registration id")?,
                stream_id: fields.i32("stream id")?,
                channel: fields.bytes("channel")?,
            },
            EventCode::SubscriptionReady => Self::SubscriptionReady {
                correlation_id: fields.i64("correlation id")?,
                channel_status_id: fields.i32("channel status counter id")?,
            },
            EventCode::CounterReady => Self::CounterReady {
                correlation_id: fields.i64("correlation id")?,
                counter_id: fields.i32("counter id")?,
            },
            EventCode::UnavailableCounter => Self::UnavailableCounter {
                registration_id: fields.i64("registration id")?,
                counter_id: fields.i32("counter id")?,
            },
            EventCode::ClientTimeout => Self::ClientTimeout {
                client_id: fields.i64("client id")?,
            },
            EventCode::StaticCounter => Self::StaticCounter {
                correlation_id: fields.i64("correlation id")?,
                counter_id: fields.i32("counter id")?,
            },
            EventCode::PublicationError => {
                Self::PublicationError(PublicationError::decode(fields)?)
            }
            EventCode::NextAvailableSessionId => Self::NextAvailableSessionId {
                correlation_id: fields.i64("correlation id")?,
                session_id: fields.i32("session id")?,
            },
        }))
    }

    /// Returns the event's type id.
    pub const fn code(&self) -> EventCode {
        match self {
            Self::Error { .. } => EventCode::Error,
            Self::AvailableImage(_) => EventCode::AvailableImage,
            Self::PublicationReady(_) => EventCode::PublicationReady,
            Self::ExclusivePublicationReady(_) => EventCode::ExclusivePublicationReady,
            Self::OperationSuccess { .. } => EventCode::OperationSuccess,
            Self::UnavailableImage { .. } => EventCode::UnavailableImage,
            Self::SubscriptionReady { .. } => EventCode::SubscriptionReady,
            Self::CounterReady { .. } => EventCode::CounterReady,
            Self::UnavailableCounter { .. } => EventCode::UnavailableCounter,
            Self::ClientTimeout { .. } => EventCode::ClientTimeout,
            Self::StaticCounter { .. } => EventCode::StaticCounter,
            Self::PublicationError(_) => EventCode::PublicationError,
            Self::NextAvailableSessionId { .. } => EventCode::NextAvailableSessionId,
        }
    }

    /// Replaces the contents of `into` with the message.
    pub fn encode(&self, into: &mut Vec<u8>) {
        let writer = Writer::new(into);
        let _written = match *self {
            Self::Error {
                correlation_id,
                code,
                text,
            } => writer.i64(correlation_id).i32(code.to_wire()).bytes(text),
            Self::AvailableImage(image) => image.encode(writer),
            Self::PublicationReady(ready) | Self::ExclusivePublicationReady(ready) => {
                ready.encode(writer)
            }
            Self::OperationSuccess { correlation_id } => writer.i64(correlation_id),
            Self::UnavailableImage {
                image_correlation_id,
                subscription_id,
                stream_id,
                channel,
            } => writer
                .i64(image_correlation_id)
                .i64(subscription_id)
                .i32(stream_id)
                .bytes(channel),
            Self::SubscriptionReady {
                correlation_id: id,
                channel_status_id: other,
            }
            | Self::CounterReady {
                correlation_id: id,
                counter_id: other,
            }
            | Self::UnavailableCounter {
                registration_id: id,
                counter_id: other,
            }
            | Self::StaticCounter {
                correlation_id: id,
                counter_id: other,
            }
            | Self::NextAvailableSessionId {
                correlation_id: id,
                session_id: other,
            } => writer.i64(id).i32(other),
            Self::ClientTimeout { client_id } => writer.i64(client_id),
            Self::PublicationError(error) => error.encode(writer),
        };
    }
}

impl<'a> AvailableImage<'a> {
    /// Returns the path of the log buffer file.
    pub(crate) fn log_path(&self) -> &'a Path {
        Path::new(OsStr::from_bytes(self.log_file))
    }

    fn decode(fields: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(Self {
            correlation_id: fields.i64("image correlation id")?,
            session_id: fields.i32("session id")?,
            stream_id: fields.i32("stream id")?,
            subscription_id: fields.i64("subscription registration id")?,
            subscriber_position_id: fields.i32("subscriber position counter id")?,
            log_file: fields.padded_bytes("log file name")?,
            source_identity: fields.bytes("source identity")?,
        })
    }

    fn encode<'w>(&self, writer: Writer<'w>) -> Writer<'w> {
        writer
            .i64(self.correlation_id)
            .i32(self.session_id)
            .i32(self.stream_id)
            .i64(self.subscription_id)
            .i32(self.subscriber_position_id)
            .bytes(self.log_file)
            .align4()
            .bytes(self.source_identity)
    }
}

impl<'a> PublicationReady<'a> {
    /// Returns the path of the log buffer file.
    pub(crate) fn log_path(&self) -> &'a Path {
        Path::new(OsStr::from_bytes(self.log_file))
    }

    fn decode(fields: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(Self {
            correlation_id: fields.i64("correlation id")?,
            registration_id: fields.i64("registration id")?,
            session_id: fields.i32("session id")?,
            stream_id: fields.i32("stream id")?,
            limit_counter_id: fields.i32("publication limit counter id")?,
            channel_status_id: fields.i32("channel status counter id")?,
            log_file: fields.bytes("log file name")?,
        })
    }

    fn encode<'w>(&self, writer: Writer<'w>) -> Writer<'w> {
        writer
            .i64(self.correlation_id)
            .i64(self.registration_id)
            .i32(self.session_id)
            .i32(self.stream_id)
            .i32(self.limit_counter_id)
            .i32(self.channel_status_id)
            .bytes(self.log_file)
    }
}

impl<'a> PublicationError<'a> {
    fn decode(fields: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(Self {
            registration_id: fields.i64("publication registration id")?,
            destination_id: some_id(fields.i64("destination registration id")?),
            session_id: fields.i32("session id")?,
            stream_id: fields.i32("stream id")?,
            receiver_id: fields.i64("receiver id")?,
            group_tag: some_id(fields.i64("group tag")?),
            source: address(
                fields.i16("address type")?,
                fields.u16("port")?,
                fields.array("address")?,
            ),
            code: ErrorCode::from_wire(fields.i32("error code")?),
            text: fields.bytes("error text")?,
        })
    }

    fn encode<'w>(&self, writer: Writer<'w>) -> Writer<'w> {
        let (address_type, port, address) = match self.source {
            None => (0, 0, [0; 16]),
            Some(SocketAddr::V4(source)) => {
                let [a, b, c, d] = source.ip().octets();
                let octets = [a, b, c, d, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
                (1, source.port(), octets)
            }
            Some(SocketAddr::V6(source)) => (2, source.port(), source.ip().octets()),
        };
        writer
            .i64(self.registration_id)
            .i64(self.destination_id.unwrap_or(-1))
            .i32(self.session_id)
            .i32(self.stream_id)
            .i64(self.receiver_id)
            .i64(self.group_tag.unwrap_or(-1))
            .i16(address_type)
            .u16(port)
            .raw(&address)
            .i32(self.code.to_wire())
            .bytes(self.text)
            .pad_to(PUBLICATION_ERROR_MIN)
    }
}

/// Converts an id or tag to an `Option`. On the wire, −1 means "none".
const fn some_id(id: i64) -> Option<i64> {
    if id == -1 { None } else { Some(id) }
}

fn address(address_type: i16, port: u16, octets: [u8; 16]) -> Option<SocketAddr> {
    let [a, b, c, d, ..] = octets;
    let address = match address_type {
        1 => IpAddr::V4(Ipv4Addr::new(a, b, c, d)),
        2 => IpAddr::V6(Ipv6Addr::from(octets)),
        _ => return None,
    };
    Some(SocketAddr::new(address, port))
}
