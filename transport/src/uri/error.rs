//! The error type for invalid channel URIs and parameters (`UriError`).

use super::{grammar::ChannelUri, quantity::NumberFault};

/// The error for an invalid channel URI or parameter.
///
/// Each message starts with the same text as Aeron's, because programs match on it, and continues
/// with the value, the limit and the location.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UriError {
    /// The URI is longer than 4095 bytes.
    #[error("URI length ({length}) exceeds max supported length (4095): {head}")]
    TooLong {
        /// The length of the URI in bytes.
        length: usize,
        /// The first 4095 bytes of the URI.
        head: String,
    },
    /// The URI does not have the form `aeron:<media>?key=value|key=value`.
    #[error("{rule} at index {index}: {uri}")]
    Grammar {
        /// A description of the problem.
        rule: &'static str,
        /// The byte offset of the error in the URI.
        index: usize,
        /// The channel URI.
        uri: String,
    },
    /// A key or value cannot be represented in a channel URI.
    #[error(
        "{key}={value} is not valid in a channel: keys and values must be non-empty and must not contain '|' or NUL, and keys must not contain '='"
    )]
    Unwritable {
        /// The parameter key.
        key: String,
        /// The rejected value.
        value: String,
    },
    /// The channel as a whole is invalid. The error code is `INVALID_CHANNEL`.
    #[error("{rule}: channel={uri}")]
    InvalidChannel {
        /// The rule that was violated.
        rule: &'static str,
        /// The channel URI.
        uri: String,
    },
    /// The channel is not valid for its intended use. The error code is `GENERIC_ERROR`.
    #[error("{rule}: channel={uri}")]
    Refused {
        /// The rule that was violated.
        rule: &'static str,
        /// The channel URI.
        uri: String,
    },
    /// A destination has a parameter that is only allowed on its parent channel.
    #[error("destinations must not contain the key: {key} channel={uri}")]
    DestinationKey {
        /// The parameter key.
        key: &'static str,
        /// The destination's URI.
        uri: String,
    },
    /// The channel tag is not a decimal number, or is −1.
    #[error("could not parse channel tag string: {value}: expected a decimal number other than -1")]
    ChannelTag {
        /// The rejected tag.
        value: String,
    },
    /// A parameter contradicts the request, or the publication that `session-id=tag:N` refers to.
    #[error("{key}={value} does not match {source_name}: expected {expected}")]
    Mismatch {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: i32,
        /// What the parameter must agree with.
        source_name: &'static str,
        /// The only value that is allowed.
        expected: i32,
    },
    /// The entity tag is not a decimal number, or is −1.
    #[error("Entity tag invalid: {value}: expected a decimal number other than -1")]
    EntityTag {
        /// The rejected tag.
        value: String,
    },
    /// A boolean parameter is neither `true` nor `false`.
    #[error("could not parse {key}={value} as bool from URI: true or false")]
    Bool {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: String,
    },
    /// The value is not an integer of the required width.
    #[error("could not parse {key}={value} as {kind} in URI: {fault}")]
    Integer {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: String,
        /// The required type, `int32_t` or `int64_t`.
        kind: &'static str,
        /// A description of the problem.
        fault: NumberFault,
    },
    /// The tag in `session-id=tag:N` is not an integer.
    #[error("could not parse session-id={value} as int64_t in URI due to: {fault}")]
    SessionTag {
        /// The rejected value.
        value: String,
        /// A description of the problem.
        fault: NumberFault,
    },
    /// The tag in `session-id=tag:N` does not refer to a network publication.
    #[error("session-id={value} must reference a network publication")]
    UnknownSessionTag {
        /// The rejected value.
        value: String,
    },
    /// The value is not a valid size, duration or number for its key.
    #[error("could not parse {key}={value} in URI: {allowed}")]
    Quantity {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: String,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// `nak-delay` is not a valid duration.
    #[error(
        "nak-delay is not parseable: {value}: expected an integer with an optional unit s, ms, us or ns"
    )]
    NakDelay {
        /// The rejected value.
        value: String,
    },
    /// A timestamp offset that is neither a number nor `reserved`.
    #[error("Invalid {key}: {value}: an integer or reserved")]
    TimestampOffset {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: String,
    },
    /// Two timestamp offsets overlap.
    #[error("{first} and {second} overlap: they are {distance} bytes apart, at least 8 are needed")]
    TimestampOverlap {
        /// The key of the first offset.
        first: &'static str,
        /// The key of the second offset.
        second: &'static str,
        /// The distance between the offsets in bytes.
        distance: u64,
    },
    /// The term length is invalid.
    #[error("{rule}: length={length}")]
    TermLength {
        /// The rule that was violated.
        rule: &'static str,
        /// The rejected term length.
        length: u64,
    },
    /// `max-resend` is out of range.
    #[error("invalid max-resend={value}, must be > 0 and <= 256")]
    MaxResend {
        /// The rejected value.
        value: u64,
    },
    /// The MTU is out of range or unaligned.
    #[error("{rule}: mtuLength={length}")]
    Mtu {
        /// The rule that was violated.
        rule: &'static str,
        /// The MTU.
        length: u64,
    },
    /// The MTU exceeds the maximum message length for the term length.
    #[error(
        "MTU greater than max message length for term length: mtu={mtu} maxMessageLength={limit} termLength={term_length}"
    )]
    MtuAboveMessage {
        /// The MTU.
        mtu: i32,
        /// The maximum message length.
        limit: i32,
        /// The term length.
        term_length: i32,
    },
    /// A publication window below the MTU.
    #[error("pub-wnd={window} cannot be less than the mtu={mtu}")]
    WindowBelowMtu {
        /// The rejected value in bytes.
        window: u64,
        /// The MTU.
        mtu: i32,
    },
    /// A publication window above half the term.
    #[error("pub-wnd={window} must not exceed half the term-length={term_length}")]
    WindowAboveHalfTerm {
        /// The rejected value in bytes.
        window: u64,
        /// The term length.
        term_length: i32,
    },
    /// Only some of `init-term-id`, `term-id` and `term-offset` are set.
    #[error("params: init-term-id term-id term-offset must be used as a complete set")]
    PositionIncomplete,
    /// `term-id` precedes `init-term-id`.
    #[error(
        "Param difference greater than 2^31 - 1: init-term-id={initial_term_id} term-id={term_id}"
    )]
    TermBeforeInitial {
        /// The initial term id.
        initial_term_id: i32,
        /// The term id.
        term_id: i32,
    },
    /// `term-offset` exceeds the term length.
    #[error("Param term-offset={term_offset} > term-length={term_length}")]
    OffsetBeyondTerm {
        /// The rejected value in bytes.
        term_offset: u64,
        /// The term length.
        term_length: i32,
    },
    /// `term-offset` is not a multiple of 32.
    #[error("Param term-offset={term_offset} must be multiple of FRAME_ALIGNMENT: 32")]
    OffsetUnaligned {
        /// The rejected value in bytes.
        term_offset: u64,
    },
    /// The position is negative or not a multiple of 32.
    #[error("position not multiple of FRAME_ALIGNMENT: {position}: at least 0, a multiple of 32")]
    Position {
        /// The position.
        position: i64,
    },
    /// A response correlation id out of range.
    #[error(
        "invalid response-correlation-id, must be a number greater than or equal to -1, or 'prototype': found {value}"
    )]
    ResponseCorrelationId {
        /// The rejected value.
        value: String,
    },
    /// A traffic class out of range.
    #[error("so-tos must be between 0 and 255 inclusive: {value}")]
    TrafficClass {
        /// The rejected value.
        value: String,
    },
    /// The value exceeds the maximum for its key.
    #[error("{key}={value} is more than {max}")]
    TooLarge {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: String,
        /// The maximum allowed value.
        max: u64,
    },
    /// The `fc` parameter has no strategy name.
    #[error("No flow control strategy name specified, URI: {uri}")]
    FlowControlNameMissing {
        /// The channel URI.
        uri: String,
    },
    /// `fc` names an unknown strategy.
    #[error("Invalid flow control strategy name: {name} from URI: {uri}: max, min or tagged")]
    FlowControlName {
        /// The unknown strategy name.
        name: String,
        /// The channel URI.
        uri: String,
    },
    /// An option of the `fc` parameter is invalid.
    #[error("{rule}, field: {field}, options: {options}")]
    FlowControlOption {
        /// The rule that was violated.
        rule: &'static str,
        /// The invalid option.
        field: String,
        /// The full value of the `fc` parameter.
        options: String,
    },
    /// A numeric option of the `fc` parameter is longer than 63 characters.
    #[error(
        "Flow control options - number field too long (found {found}, max 63), field: {field}, options: {options}"
    )]
    FlowControlNumber {
        /// The number of characters found.
        found: usize,
        /// The rejected value.
        field: String,
        /// The full value of the `fc` parameter.
        options: String,
    },
    /// `cc` names an unknown strategy.
    #[error("cc={value}: congestion control must be static or cubic")]
    CongestionControl {
        /// The rejected value.
        value: String,
    },
    /// The value is not a valid `host:port` address.
    #[error("host address invalid: {value}: {key} is host:port, with an IPv6 address in brackets")]
    Host {
        /// The parameter key.
        key: &'static str,
        /// The rejected value.
        value: String,
    },
    /// The port is missing or is not a number.
    #[error("port invalid: {value}: a number from 0 to 65535")]
    Port {
        /// The port, or the whole address if the port is missing.
        value: String,
    },
    /// A port above 65535.
    #[error("port out of range: '{value}': at most 65535")]
    PortRange {
        /// The port.
        value: String,
    },
    /// The `interface` parameter is malformed.
    #[error("could not parse interface='{value}': {rule}")]
    Interface {
        /// The rejected value.
        value: String,
        /// A description of the problem.
        rule: &'static str,
    },
    /// No network interface has the given name.
    #[error("unknown interface {name}")]
    UnknownInterface {
        /// The interface name.
        name: String,
    },
    /// The interface has no address of the required family.
    #[error("no {family} addresses found on interface {name}")]
    NoAddressOnInterface {
        /// The address family, `INET` or `INET6`.
        family: &'static str,
        /// The interface name.
        name: String,
    },
    /// No network interface is in the given subnet.
    #[error("could not find matching interface='{value}'")]
    NoMatchingInterface {
        /// The rejected value.
        value: String,
    },
    /// The last byte of a multicast data address is even. Even addresses are used for control.
    #[error("Multicast data address must be odd: {address}")]
    MulticastEven {
        /// The address.
        address: std::net::IpAddr,
    },
    /// The tag refers to an existing channel with a different control mode or address.
    #[error("matching tag {tag} has mismatched {what}: {requested} <> {existing}")]
    TagMismatch {
        /// The channel tag.
        tag: i64,
        /// The part that differs: `control-mode`, or `endpoint or control`.
        what: &'static str,
        /// The requested channel.
        requested: String,
        /// The existing channel with that tag.
        existing: String,
    },
    /// A hostname in the channel has not been resolved.
    #[error("Unresolved - {key}={value}")]
    Unresolved {
        /// The parameter key.
        key: &'static str,
        /// The unresolved address.
        value: String,
    },
}

impl UriError {
    /// Returns the error code that is sent to the client: `INVALID_CHANNEL` (1), `UNKNOWN_HOST` (9)
    /// or `GENERIC_ERROR` (11).
    #[must_use]
    pub const fn code(&self) -> i32 {
        match self {
            Self::TooLong { .. }
            | Self::Grammar { .. }
            | Self::Unwritable { .. }
            | Self::InvalidChannel { .. }
            | Self::DestinationKey { .. }
            | Self::Mismatch { .. }
            | Self::ChannelTag { .. } => 1,
            Self::Unresolved { .. } => 9,
            _ => 11,
        }
    }

    pub(super) fn invalid_channel(rule: &'static str, uri: &ChannelUri) -> Self {
        let uri = uri.to_string();
        Self::InvalidChannel { rule, uri }
    }

    pub(super) fn host(key: &'static str, value: &str) -> Self {
        let value = value.to_owned();
        Self::Host { key, value }
    }
}
