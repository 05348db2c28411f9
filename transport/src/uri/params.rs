//! Typed accessors for individual channel parameters (04 §1.2, §1.3, §1.5; 05 §5.2).

use super::address::HostPort;
use super::error::UriError;
use super::flow_control::FlowControl;
use super::grammar::{ChannelUri, Media};
use super::keys;
use super::quantity::{NumberFault, parse_duration_ns, parse_integer, parse_size};

const SIZE: &str = "expected an integer with an optional suffix k, m or g";
const DURATION: &str = "expected an integer with an optional unit s, ms, us or ns";

/// The `control-mode` parameter, which determines how a channel's destinations are managed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ControlMode {
    /// The application adds and removes destinations.
    Manual,
    /// Receivers add themselves by sending status messages to the control address.
    Dynamic,
    /// The channel is a response channel.
    Response,
}

impl ControlMode {
    /// Returns the mode with the given name, if there is one.
    #[must_use]
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "manual" => Some(Self::Manual),
            "dynamic" => Some(Self::Dynamic),
            "response" => Some(Self::Response),
            _ => None,
        }
    }

    /// Returns the mode's name in a URI.
    #[must_use]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Manual => "manual",
            Self::Dynamic => "dynamic",
            Self::Response => "response",
        }
    }
}

/// The value of the `session-id` parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionId {
    /// An explicit session id.
    Id(i32),
    /// The session id of the publication with this entity tag.
    Tag(i64),
}

/// The value of the `group` parameter, which forces or infers group semantics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inferable {
    /// Use group semantics, as for multicast.
    ForceTrue,
    /// Use unicast semantics.
    ForceFalse,
    /// Infer the semantics from the channel.
    Infer,
}

/// The value of the `response-correlation-id` parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResponseCorrelation {
    /// No correlation id (−1).
    None,
    /// A prototype publication, which only keeps the response socket open between clients
    /// (`prototype` in a URI, −2 inside the driver).
    Prototype,
    /// The id of an image or a subscription.
    Id(i64),
}

/// The location in a frame at which a timestamp is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampOffset {
    /// The header's reserved value field (`reserved` or −8 in a URI).
    Reserved,
    /// A byte offset into the payload.
    Payload(u32),
}

impl TimestampOffset {
    fn from_number(offset: i64) -> Option<Self> {
        match offset {
            -8 => Some(Self::Reserved),
            _ => u32::try_from(offset).ok().map(Self::Payload),
        }
    }

    fn number(self) -> i64 {
        match self {
            Self::Reserved => -8,
            Self::Payload(offset) => i64::from(offset),
        }
    }
}

/// The congestion control strategy, which sizes the receiver window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CongestionControl {
    /// A fixed window.
    Static,
    /// A window that follows the CUBIC algorithm.
    Cubic,
}

/// Typed accessors that work with any key. They return `None` if the parameter is absent.
impl ChannelUri {
    /// Returns a parameter as a boolean.
    ///
    /// # Errors
    /// Returns [`UriError::Bool`] if the value is neither `true` nor `false`.
    pub fn bool(&self, key: &'static str) -> Result<Option<bool>, UriError> {
        match self.get(key) {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(value) => Err(UriError::Bool {
                key,
                value: value.to_owned(),
            }),
        }
    }

    /// Returns a parameter as a size in bytes.
    ///
    /// # Errors
    /// Returns [`UriError::Quantity`] if the value is not a size.
    pub fn size(&self, key: &'static str) -> Result<Option<u64>, UriError> {
        self.quantity(key, SIZE, parse_size)
    }

    /// Returns a parameter as an `i32` size in bytes, as used for buffers and windows.
    ///
    /// # Errors
    /// Returns [`UriError::Quantity`], or [`UriError::TooLarge`] for a size above 2147483647.
    pub fn length(&self, key: &'static str) -> Result<Option<i32>, UriError> {
        let Some(size) = self.size(key)? else {
            return Ok(None);
        };
        i32::try_from(size)
            .map(Some)
            .map_err(|_| UriError::TooLarge {
                key,
                value: size.to_string(),
                max: u64::from(i32::MAX.unsigned_abs()),
            })
    }

    /// Returns a parameter as a duration in nanoseconds.
    ///
    /// # Errors
    /// Returns [`UriError::Quantity`] if the value is not a duration.
    pub fn duration_ns(&self, key: &'static str) -> Result<Option<i64>, UriError> {
        self.quantity(key, DURATION, parse_duration_ns)
    }

    /// Returns a parameter as an `i32`. It may be decimal, hexadecimal (`0x`) or octal (leading
    /// `0`).
    ///
    /// # Errors
    /// Returns [`UriError::Integer`] if the value is malformed or out of range.
    pub(crate) fn int32(&self, key: &'static str) -> Result<Option<i32>, UriError> {
        self.integer(key, "int32_t")
    }

    /// Returns a parameter as an `i64`.
    ///
    /// # Errors
    /// Returns [`UriError::Integer`] if the value is malformed or out of range.
    pub(crate) fn int64(&self, key: &'static str) -> Result<Option<i64>, UriError> {
        self.integer(key, "int64_t")
    }

    fn integer<T: TryFrom<i64>>(
        &self,
        key: &'static str,
        kind: &'static str,
    ) -> Result<Option<T>, UriError> {
        let Some(value) = self.get(key) else {
            return Ok(None);
        };
        parse_integer(value)
            .and_then(|number| T::try_from(number).map_err(|_| NumberFault::OutOfRange))
            .map(Some)
            .map_err(|fault| UriError::Integer {
                key,
                value: value.to_owned(),
                kind,
                fault,
            })
    }

    fn quantity<T>(
        &self,
        key: &'static str,
        allowed: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, UriError> {
        parse_optional(self.get(key), parse, |value| UriError::Quantity {
            key,
            value,
            allowed,
        })
    }
}

/// Accessors for specific parameters.
impl ChannelUri {
    /// Returns the `control-mode`. As in Aeron, an unknown mode is treated as absent, but
    /// [`remarks`](Self::remarks) lists it as a possible mistake.
    #[must_use]
    pub fn control_mode(&self) -> Option<ControlMode> {
        self.get(keys::CONTROL_MODE)
            .and_then(ControlMode::from_name)
    }

    /// Returns the unparsed channel tag, which is the part of `tags` before the comma.
    #[must_use]
    pub(crate) fn channel_tag_text(&self) -> Option<&str> {
        let tags = self.get(keys::TAGS)?;
        let tag = tags.split_once(',').map_or(tags, |(channel, _)| channel);
        Some(tag).filter(|tag| !tag.is_empty())
    }

    /// Returns the unparsed entity tag, which is the part of `tags` after the comma.
    #[must_use]
    pub(crate) fn entity_tag_text(&self) -> Option<&str> {
        self.get(keys::TAGS)?
            .split_once(',')
            .map(|(_, entity)| entity)
            .filter(|tag| !tag.is_empty())
    }

    /// Returns the channel tag, which identifies the endpoint.
    ///
    /// # Errors
    /// Returns [`UriError::ChannelTag`] if the tag is invalid.
    pub fn channel_tag(&self) -> Result<Option<i64>, UriError> {
        parse_optional(self.channel_tag_text(), parse_tag, |value| {
            UriError::ChannelTag { value }
        })
    }

    /// Returns the entity tag, which identifies the publication.
    ///
    /// # Errors
    /// Returns [`UriError::EntityTag`] if the tag is invalid.
    pub fn entity_tag(&self) -> Result<Option<i64>, UriError> {
        parse_optional(self.entity_tag_text(), parse_tag, |value| {
            UriError::EntityTag { value }
        })
    }

    /// Returns `session-id`, which is a number or `tag:` followed by a publication's entity tag.
    ///
    /// # Errors
    /// Returns [`UriError::Integer`] if the number is not an `i32`, and [`UriError::SessionTag`] if
    /// the tag is not an `i64`.
    pub fn session_id(&self) -> Result<Option<SessionId>, UriError> {
        let Some(value) = self.get(keys::SESSION_ID) else {
            return Ok(None);
        };
        match value.strip_prefix("tag:") {
            Some(tag) => parse_integer(tag)
                .map(|tag| Some(SessionId::Tag(tag)))
                .map_err(|fault| UriError::SessionTag {
                    value: value.to_owned(),
                    fault,
                }),
            None => Ok(self.int32(keys::SESSION_ID)?.map(SessionId::Id)),
        }
    }

    /// Returns `ttl`, or 0 if it is absent. As in Aeron, values above 255 are clamped to 255.
    ///
    /// # Errors
    /// Returns [`UriError::Quantity`] if the value is not a non-negative number.
    pub fn ttl(&self) -> Result<u8, UriError> {
        let parse = |text: &str| match parse_integer(text) {
            Ok(number) => u64::try_from(number).ok(),
            Err(NumberFault::OutOfRange) if !text.starts_with('-') => Some(u64::MAX),
            Err(_) => None,
        };
        let ttl = self.quantity(keys::TTL, "a number from 0 to 255", parse)?;
        Ok(ttl.map_or(0, |ttl| u8::try_from(ttl).unwrap_or(u8::MAX)))
    }

    /// Returns `so-tos`, the traffic class of the channel's sockets.
    ///
    /// # Errors
    /// Returns [`UriError::TrafficClass`] if the value is outside 0 to 255, and
    /// [`UriError::Integer`] if it is not an `i32`.
    pub fn traffic_class(&self) -> Result<Option<u8>, UriError> {
        let Some(value) = self.int32(keys::SO_TOS)? else {
            return Ok(None);
        };
        u8::try_from(value)
            .map(Some)
            .map_err(|_| UriError::TrafficClass {
                value: value.to_string(),
            })
    }

    /// Returns `group`. Any value other than `true` or `infer` means false.
    #[must_use]
    pub fn group(&self) -> Option<Inferable> {
        self.get(keys::GROUP).map(|value| match value {
            "true" => Inferable::ForceTrue,
            "infer" => Inferable::Infer,
            _ => Inferable::ForceFalse,
        })
    }

    /// Returns `nak-delay` in nanoseconds.
    ///
    /// # Errors
    /// Returns [`UriError::NakDelay`] if the value is not a duration.
    pub fn nak_delay_ns(&self) -> Result<Option<i64>, UriError> {
        parse_optional(self.get(keys::NAK_DELAY), parse_duration_ns, |value| {
            UriError::NakDelay { value }
        })
    }

    /// Returns `response-correlation-id`.
    ///
    /// # Errors
    /// Returns [`UriError::ResponseCorrelationId`] unless the value is `prototype` or at least −1.
    pub fn response_correlation(&self) -> Result<ResponseCorrelation, UriError> {
        match self.get(keys::RESPONSE_CORRELATION_ID) {
            None => Ok(ResponseCorrelation::None),
            Some("prototype") => Ok(ResponseCorrelation::Prototype),
            Some(value) => match parse_integer(value) {
                Ok(-1) => Ok(ResponseCorrelation::None),
                Ok(id) if id >= 0 => Ok(ResponseCorrelation::Id(id)),
                _ => Err(UriError::ResponseCorrelationId {
                    value: value.to_owned(),
                }),
            },
        }
    }

    /// Returns the congestion control strategy (`cc`).
    ///
    /// # Errors
    /// Returns [`UriError::CongestionControl`] for an unknown strategy. Aeron accepts such a
    /// channel but never creates an image for it.
    pub fn congestion_control(&self) -> Result<Option<CongestionControl>, UriError> {
        match self.get(keys::CC) {
            None => Ok(None),
            Some("static") => Ok(Some(CongestionControl::Static)),
            Some("cubic") => Ok(Some(CongestionControl::Cubic)),
            Some(value) => Err(UriError::CongestionControl {
                value: value.to_owned(),
            }),
        }
    }

    /// Returns the flow control strategy (`fc`), which applies only to multicast and
    /// multi-destination channels.
    ///
    /// # Errors
    /// Fails if the strategy name is missing or unknown, or if one of its options is invalid.
    pub fn flow_control(&self) -> Result<Option<FlowControl>, UriError> {
        self.get(keys::FC)
            .map(|options| FlowControl::parse(options, self))
            .transpose()
    }

    /// Returns the receiver's group tag (`gtag`).
    ///
    /// # Errors
    /// Returns [`UriError::Integer`] if the value is not an integer.
    pub fn group_tag(&self) -> Result<Option<i64>, UriError> {
        self.int64(keys::GTAG)
    }

    /// Returns the timestamp offset under `key`. A negative offset other than −8 disables the
    /// timestamp.
    ///
    /// # Errors
    /// Returns [`UriError::TimestampOffset`] if the value is neither an `i32` nor `reserved`.
    pub fn timestamp_offset(&self, key: &'static str) -> Result<Option<TimestampOffset>, UriError> {
        match self.get(key).filter(|_| self.is_udp()) {
            None => Ok(None),
            Some("reserved") => Ok(Some(TimestampOffset::Reserved)),
            Some(value) => parse_integer(value)
                .ok()
                .filter(|&offset| i32::try_from(offset).is_ok())
                .map(TimestampOffset::from_number)
                .ok_or_else(|| UriError::TimestampOffset {
                    key,
                    value: value.to_owned(),
                }),
        }
    }

    /// Checks that the media receive, channel receive and channel send timestamps do not overlap.
    ///
    /// # Errors
    /// Returns [`UriError::TimestampOverlap`] if two offsets are less than 8 bytes apart, and
    /// [`UriError::TimestampOffset`] if one is malformed.
    pub fn check_timestamps(&self) -> Result<(), UriError> {
        let pairs = [
            (keys::MEDIA_RCV_TS_OFFSET, keys::CHANNEL_RCV_TS_OFFSET),
            (keys::MEDIA_RCV_TS_OFFSET, keys::CHANNEL_SND_TS_OFFSET),
            (keys::CHANNEL_RCV_TS_OFFSET, keys::CHANNEL_SND_TS_OFFSET),
        ];
        for (first, second) in pairs {
            if let (Some(one), Some(other)) = (
                self.timestamp_offset(first)?,
                self.timestamp_offset(second)?,
            ) {
                let distance = one.number().abs_diff(other.number());
                if distance < 8 {
                    return Err(UriError::TimestampOverlap {
                        first,
                        second,
                        distance,
                    });
                }
            }
        }
        Ok(())
    }
}

/// Properties of the channel as a whole.
impl ChannelUri {
    /// Returns whether `control-mode` is `response`. On IPC, the mode affects only subscriptions.
    #[must_use]
    pub fn has_control_mode_response(&self) -> bool {
        self.control_mode() == Some(ControlMode::Response)
    }

    /// Returns whether `endpoint` is a literal multicast address.
    pub(crate) fn has_multicast_endpoint(&self) -> bool {
        let endpoint = self.get(keys::ENDPOINT);
        let address = endpoint.and_then(|it| HostPort::parse(keys::ENDPOINT, it).ok()?.literal());
        address.is_some_and(|it| it.ip().is_multicast())
    }

    /// Returns the argument `udp` for a UDP channel, and the argument `ipc` for an IPC channel.
    pub(super) fn by_media<T>(&self, udp: T, ipc: T) -> T {
        match self.media() {
            Media::Udp => udp,
            Media::Ipc => ipc,
        }
    }
}

/// Parses `text` if there is any. `refuse` makes the error from text that does not parse.
fn parse_optional<T>(
    text: Option<&str>,
    parse: impl FnOnce(&str) -> Option<T>,
    refuse: impl FnOnce(String) -> UriError,
) -> Result<Option<T>, UriError> {
    text.map(|text| parse(text).ok_or_else(|| refuse(text.to_owned())))
        .transpose()
}

/// Parses a decimal tag. The value −1 is rejected because it means "no tag".
fn parse_tag(text: &str) -> Option<i64> {
    text.parse().ok().filter(|&tag| tag != -1)
}
