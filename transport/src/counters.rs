//! The type ids, keys and labels of Aeron's counters (spec 02 §7.2–§7.4).
//!
//! Programs find a counter by its type id and key, and people identify it by its label. This module
//! defines both formats, for the driver that allocates counters and for the clients and tools that
//! look them up. A label is truncated to 380 bytes, and a key holds at most 112 bytes.

use std::fmt::Write as _;

pub(crate) use crate::counter_types::COUNTER_DESCRIPTIONS;
pub use crate::counter_types::{COUNTER_TYPES, type_id};

/// The length of a counter key in bytes.
pub(crate) const KEY_LENGTH: usize = 112;
/// The maximum length of a counter label in bytes.
pub const LABEL_MAX: usize = 380;
/// The maximum length in bytes of the channel in a [`StreamKey`].
pub(crate) const STREAM_CHANNEL_MAX: usize = 92;
/// The maximum length in bytes of the channel in a [`ChannelKey`].
pub(crate) const STATUS_CHANNEL_MAX: usize = 108;
/// The maximum length in bytes of the address in a [`LocalSocketAddressKey`].
pub(crate) const ADDRESS_MAX: usize = 104 - 1;

/// The status of a channel whose socket is being created.
pub(crate) const CHANNEL_INITIALIZING: i64 = 0;
/// The status of a channel or local address whose socket is bound.
pub(crate) const CHANNEL_ACTIVE: i64 = 1;
/// The status of a channel or local address that is closing.
pub const CHANNEL_CLOSING: i64 = 2;
/// The status of a channel whose socket has failed.
pub(crate) const CHANNEL_ERRORED: i64 = -1;

macro_rules! system_counters {
    ($($variant:ident = $id:literal, $label:literal;)*) => {
        /// The driver's system counters (spec 02 §7.3). The discriminant serves as the counter id,
        /// the registration id and the key.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i32)]
        pub enum SystemCounter {
            $(#[doc = concat!("`", $label, "`")] $variant = $id,)*
        }

        impl SystemCounter {
            /// All system counters, ordered by id. A driver allocates them first, in this order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the counter id.
            pub const fn id(self) -> i32 {
                self as i32
            }

            /// Returns the label, without the suffix that a driver appends at startup.
            pub const fn label(self) -> &'static str {
                match self {
                    $(Self::$variant => $label,)*
                }
            }

            /// Returns the counter key.
            pub fn key(self) -> [u8; KEY_LENGTH] {
                Key::new().i32(self.id()).finish()
            }
        }
    };
}

system_counters! {
    BytesSent = 0, "Bytes sent";
    BytesReceived = 1, "Bytes received";
    ReceiverProxyFails = 2, "Failed offers to ReceiverProxy";
    SenderProxyFails = 3, "Failed offers to SenderProxy";
    ConductorProxyFails = 4, "Failed offers to DriverConductorProxy";
    NakMessagesSent = 5, "NAKs sent";
    NakMessagesReceived = 6, "NAKs received";
    StatusMessagesSent = 7, "Status Messages sent";
    StatusMessagesReceived = 8, "Status Messages received";
    HeartbeatsSent = 9, "Heartbeats sent";
    HeartbeatsReceived = 10, "Heartbeats received";
    RetransmitsSent = 11, "Retransmits sent";
    FlowControlUnderRuns = 12, "Flow control under runs";
    FlowControlOverRuns = 13, "Flow control over runs";
    InvalidPackets = 14, "Invalid packets";
    Errors = 15, "Errors";
    ShortSends = 16, "Short sends";
    FreeFails = 17, "Failed attempts to free log buffers";
    SenderFlowControlLimits = 18, "Sender flow control limits, i.e. back-pressure events";
    UnblockedPublications = 19, "Unblocked Publications";
    UnblockedCommands = 20, "Unblocked Control Commands";
    PossibleTtlAsymmetry = 21, "Possible TTL Asymmetry";
    ControllableIdleStrategy = 22, "ControllableIdleStrategy status";
    LossGapFills = 23, "Loss gap fills";
    ClientTimeouts = 24, "Client liveness timeouts";
    ResolutionChanges = 25, "Resolution changes";
    ConductorMaxCycleTime = 26, "Conductor max cycle time doing its work in ns";
    ConductorCycleTimeThresholdExceeded = 27, "Conductor work cycle exceeded threshold count";
    SenderMaxCycleTime = 28, "Sender max cycle time doing its work in ns";
    SenderCycleTimeThresholdExceeded = 29, "Sender work cycle exceeded threshold count";
    ReceiverMaxCycleTime = 30, "Receiver max cycle time doing its work in ns";
    ReceiverCycleTimeThresholdExceeded = 31, "Receiver work cycle exceeded threshold count";
    NameResolverMaxTime = 32, "NameResolver max time in ns";
    NameResolverTimeThresholdExceeded = 33, "NameResolver exceeded threshold count";
    AeronVersion = 34, "Aeron software";
    BytesCurrentlyMapped = 35, "Bytes currently mapped";
    RetransmittedBytes = 36, "Retransmitted bytes";
    RetransmitOverflow = 37, "Retransmit Pool Overflow count";
    ErrorFramesReceived = 38, "Error Frames received";
    ErrorFramesSent = 39, "Error Frames sent";
    PublicationsRevoked = 40, "Publications Revoked";
    PublicationImagesRevoked = 41, "Publication Images Revoked";
    ImagesRejected = 42, "Images rejected";
    ControlProtocolVersion = 43, "Control protocol version";
    StatusMessagesRejected = 44, "Status Messages rejected";
    NativeResourceAgentProxyFails = 45, "Failed offers to NativeResourceAgentProxy";
}

/// The key of a per-stream counter (type ids 1–5, 9, 10, 12, 13, 17, 19 and 20).
///
/// ```text
///   0                 8            12          16               20
///   | registration id | session id | stream id | channel length | channel, up to 92 bytes |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamKey<'a> {
    /// The registration id of the publication, subscription or image (spec 02 §7.4).
    pub registration_id: i64,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The channel URI, which is truncated when the key is encoded.
    pub channel: &'a [u8],
}

impl<'a> StreamKey<'a> {
    /// Encodes the key, padded with zeros.
    pub fn encode(&self) -> [u8; KEY_LENGTH] {
        Key::new()
            .i64(self.registration_id)
            .i32(self.session_id)
            .i32(self.stream_id)
            .text(self.channel, STREAM_CHANNEL_MAX)
            .finish()
    }

    /// Decodes a key. Returns `None` if its channel length is invalid.
    pub fn decode(key: &'a [u8; KEY_LENGTH]) -> Option<Self> {
        Some(Self {
            registration_id: long_at(key, 0),
            session_id: int_at(key, 8),
            stream_id: int_at(key, 12),
            channel: text_at(key, 16)?,
        })
    }

    /// Returns the label `<name>: <registrationId> <sessionId> <streamId> <channel>`. For a
    /// subscriber position, ` @<joinPosition>` is appended.
    pub fn label(&self, name: &str, join_position: Option<i64>) -> String {
        let mut label = format!(
            "{name}: {} {} {} {}",
            self.registration_id,
            self.session_id,
            self.stream_id,
            String::from_utf8_lossy(self.channel)
        );
        if let Some(position) = join_position {
            // Writing to a string can't fail.
            let _ = write!(label, " @{position}");
        }
        clipped(label, LABEL_MAX)
    }
}

/// The key of a per-channel counter (type ids 6, 7 and 18).
///
/// ```text
///   0                4
///   | channel length | channel, up to 108 bytes |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelKey<'a> {
    /// The original channel URI, which is truncated when the key is encoded.
    pub channel: &'a [u8],
}

impl<'a> ChannelKey<'a> {
    /// Encodes the key, padded with zeros.
    pub fn encode(&self) -> [u8; KEY_LENGTH] {
        Key::new().text(self.channel, STATUS_CHANNEL_MAX).finish()
    }

    /// Returns the label `<name>: <uri> <bound address>`. The last space remains even if the
    /// address is empty.
    pub(crate) fn status_label(&self, name: &str, bound: &str) -> String {
        let channel = String::from_utf8_lossy(self.channel);
        clipped(format!("{name}: {channel} {bound}"), LABEL_MAX)
    }
}

/// The key of a local socket address counter (type id 14).
///
/// ```text
///   0                           4                8
///   | channel status counter id | address length | address, up to 103 bytes |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalSocketAddressKey<'a> {
    /// The id of the channel status counter.
    pub(crate) channel_status_id: i32,
    /// The bound address, as `ip:port` or `[ip6]:port`.
    pub(crate) address: &'a [u8],
}

impl<'a> LocalSocketAddressKey<'a> {
    /// Encodes the key, padded with zeros.
    pub(crate) fn encode(&self) -> [u8; KEY_LENGTH] {
        Key::new()
            .i32(self.channel_status_id)
            .text(self.address, ADDRESS_MAX)
            .finish()
    }

    /// Decodes a key. Returns `None` if its address length is invalid.
    pub(crate) fn decode(key: &'a [u8; KEY_LENGTH]) -> Option<Self> {
        Some(Self {
            channel_status_id: int_at(key, 0),
            address: text_at(key, 4)?,
        })
    }

    /// Returns the label `<name>: <channel status counter id> <address>`.
    pub(crate) fn label(&self, name: &str) -> String {
        let address = String::from_utf8_lossy(self.address);
        let label = format!("{name}: {} {address}", self.channel_status_id);
        clipped(label, LABEL_MAX)
    }
}

/// Returns the counter key for the name resolver's bootstrap neighbour at `index` in its list.
pub(crate) fn bootstrap_key(index: i32) -> [u8; KEY_LENGTH] {
    Key::new().i32(index).finish()
}

/// Returns the key of a client's heartbeat counter, which holds the client id.
pub fn heartbeat_key(client_id: i64) -> [u8; KEY_LENGTH] {
    Key::new().i64(client_id).finish()
}

/// Returns the client id in the key of a heartbeat counter.
pub fn heartbeat_client_id(key: &[u8; KEY_LENGTH]) -> i64 {
    long_at(key, 0)
}

/// The version text that Taranis clients and drivers put into counter labels.
pub(crate) const VERSION_INFO: &str =
    concat!("version=1.52.2 commit=taranis-", env!("CARGO_PKG_VERSION"));
/// The part of `VERSION_INFO` that identifies Taranis and is the same in every version.
pub(crate) const OUR_COMMIT: &str = " commit=taranis-";

/// Returns the label that the driver gives to a client's heartbeat counter. The client appends its
/// name and version.
pub fn heartbeat_label(client_id: i64) -> String {
    format!("client-heartbeat: id={client_id}")
}

/// Truncates `text` to at most `max` bytes, at a character boundary.
pub(crate) fn clipped(mut text: String, max: usize) -> String {
    let mut end = text.len().min(max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
    text
}

/// A builder for a counter key. Text fields are truncated to fit.
struct Key {
    bytes: [u8; KEY_LENGTH],
    at: usize,
}

impl Key {
    fn new() -> Self {
        Self {
            bytes: [0; KEY_LENGTH],
            at: 0,
        }
    }

    fn i64(self, value: i64) -> Self {
        self.raw(&value.to_le_bytes())
    }

    fn i32(self, value: i32) -> Self {
        self.raw(&value.to_le_bytes())
    }

    fn text(self, text: &[u8], max: usize) -> Self {
        let text = &text[..text.len().min(max)];
        self.i32(i32::try_from(text.len()).unwrap_or_default())
            .raw(text)
    }

    fn raw(mut self, value: &[u8]) -> Self {
        let end = self.at + value.len();
        self.bytes[self.at..end].copy_from_slice(value);
        self.at = end;
        self
    }

    fn finish(self) -> [u8; KEY_LENGTH] {
        self.bytes
    }
}

fn int_at(key: &[u8; KEY_LENGTH], at: usize) -> i32 {
    key.get(at..)
        .and_then(<[u8]>::first_chunk)
        .map_or(0, |bytes| i32::from_le_bytes(*bytes))
}

fn long_at(key: &[u8; KEY_LENGTH], at: usize) -> i64 {
    key.get(at..)
        .and_then(<[u8]>::first_chunk)
        .map_or(0, |bytes| i64::from_le_bytes(*bytes))
}

fn text_at(key: &[u8; KEY_LENGTH], at: usize) -> Option<&[u8]> {
    let len = usize::try_from(int_at(key, at)).ok()?;
    key.get(at + 4..)?.get(..len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_keys_are_laid_out_as_02_7_4_says() {
        let key = StreamKey {
            registration_id: 7,
            session_id: -8,
            stream_id: 9,
            channel: b"aeron:ipc",
        };
        let bytes = key.encode();
        assert_eq!(bytes[0..8], 7_i64.to_le_bytes());
        assert_eq!(bytes[8..12], (-8_i32).to_le_bytes());
        assert_eq!(bytes[16..20], 9_i32.to_le_bytes());
        assert_eq!(&bytes[20..29], b"aeron:ipc");
        assert_eq!(StreamKey::decode(&bytes), Some(key));
        assert_eq!(
            key.label("sub-pos", Some(64)),
            "sub-pos: 7 -8 9 aeron:ipc @64"
        );
        assert_eq!(key.label("pub-lmt", None), "pub-lmt: 7 -8 9 aeron:ipc");
    }

    #[test]
    fn long_channels_are_clipped_in_key_and_label() {
        let channel = vec![b'x'; 500];
        let key = StreamKey {
            registration_id: 1,
            session_id: 2,
            stream_id: 3,
            channel: &channel,
        };
        assert_eq!(StreamKey::decode(&key.encode()).unwrap().channel.len(), 92);
        assert_eq!(key.label("pub-pos", None).len(), 380);
        let key = ChannelKey { channel: &channel };
        assert_eq!(text_at(&key.encode(), 0).unwrap().len(), 108);
        let key = LocalSocketAddressKey {
            channel_status_id: 1,
            address: &channel,
        };
        assert_eq!(
            LocalSocketAddressKey::decode(&key.encode())
                .unwrap()
                .address
                .len(),
            103
        );
        assert_eq!(clipped("é".repeat(200), LABEL_MAX).len(), 380);
        assert_eq!(
            clipped("x".to_owned() + &"é".repeat(200), LABEL_MAX).len(),
            379
        );
    }

    #[test]
    fn a_key_of_another_process_never_reads_past_its_end() {
        for flipped in 0..KEY_LENGTH * 8 {
            let mut bytes = StreamKey {
                registration_id: 1,
                session_id: 2,
                stream_id: 3,
                channel: &[1; 92],
            }
            .encode();
            bytes[flipped / 8] ^= 1 << (flipped % 8);
            let _ = StreamKey::decode(&bytes);
            let _ = LocalSocketAddressKey::decode(&bytes);
        }
        let mut bytes = [0; KEY_LENGTH];
        bytes[16..20].copy_from_slice(&93_i32.to_le_bytes());
        assert_eq!(StreamKey::decode(&bytes), None);
        bytes[16..20].copy_from_slice(&(-1_i32).to_le_bytes());
        assert_eq!(StreamKey::decode(&bytes), None);
    }

    #[test]
    fn system_counters_have_their_fixed_ids() {
        for (at, counter) in SystemCounter::ALL.iter().enumerate() {
            assert_eq!(usize::try_from(counter.id()).unwrap(), at);
            assert_eq!(counter.key()[0..4], counter.id().to_le_bytes());
        }
        assert_eq!(SystemCounter::ALL.len(), 46);
        assert_eq!(SystemCounter::ControlProtocolVersion.id(), 43);
        assert_eq!(heartbeat_client_id(&heartbeat_key(-3)), -3);
        assert_eq!(heartbeat_label(12), "client-heartbeat: id=12");
    }
}
