//! The messages that record the types of a typed service (09 §19.4 Y 7). Aeron's members and services
//! ignore them (08 §1.1).

use super::codecs::pack::PackHeader;
use taranis_runtime::sbe;
use taranis_runtime::sbe::{Decode as _, Message as _};

use super::codecs::CLUSTER;

/// The parameter of a response channel by which a client declares the version of its types.
pub(crate) const VERSION_PARAMETER: &str = taranis_transport::uri::keys::SERVICE_VERSION;

sbe::messages! {
    schema CLUSTER;

    /// One part of a record of types, on the control stream, in the log and in a snapshot. The parts
    /// together are any number of [`TypeChange`]s, then [`TypeShapes`], perhaps an [`ExactCoding`], and any
    /// number of [`TypeConversions`].
    TypesPart<'a> = 1080, block 10 {
        service_id: i32,
        /// The service version that was in force.
        version: u16,
        index: u16,
        count: u16,
        ;
        bytes: &'a [u8],
    }

    /// An activation after which earlier clients would misread one kind of message.
    TypeChange<'a> = 1081, block 19 {
        /// The end of the output stream at the activation.
        position: i64,
        hash: i64,
        /// The version of the new types.
        version: u16,
        /// 0 for requests and responses, 1 for queries and answers, and 2 for events.
        kind: u8,
        ;
        /// The place at which the types differ.
        conflict: &'a [u8],
    }

    /// The shapes of one version's types, which only the crate `taranis` can read.
    TypeShapes<'a> = 1082, block 1 {
        /// 1 if the log has had a record of this service's types, so that all members know one.
        is_in_log: u8,
        ;
        shapes: &'a [u8],
    }

    /// The end of a record from which the service's messages have the coding of 0.2.0 (09 §19.4 Y 14).
    ExactCoding = 1083, block 0 {}

    /// For each kind of message, the oldest version whose clients are converted, or 0 (09 §19.4 Y 16).
    TypeConversions = 1084, block 8 {
        /// 0 for those in force. Any other takes effect when a version with these types is activated.
        types_version: u16,
        requests: u16,
        queries: u16,
        events: u16,
    }

    /// A typed service's message to a client, which is no response (09 §19.4 Y 17).
    Notification<'a> = 1088, block 28 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        log_position: i64,
        service_id: u16,
        /// The version of the types of `bytes`, or 0 if the client could not have read them.
        types_version: u16,
        ;
        bytes: &'a [u8],
    }
}

impl TypeConversions {
    /// Returns the messages of this kind with which `bytes` begin.
    pub(crate) fn all(mut bytes: &[u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let message = Self::decode(bytes).ok()?;
            bytes = bytes.get(message.encoded_len()..).unwrap_or_default();
            Some(message)
        })
    }
}

impl<'a> Notification<'a> {
    /// Returns what precedes the bytes.
    #[inline]
    pub(crate) fn head(&self) -> [u8; 40] {
        let mut head = [0; 40];
        (Self {
            bytes: &[],
            ..*self
        }
        .encode(&mut head))
        .expect("its head has this length");
        head[36..].copy_from_slice(&(self.bytes.len() as u32).to_le_bytes());
        head
    }

    /// Returns what precedes the bytes in a pack of responses.
    #[inline]
    pub(crate) fn packed_head(&self) -> [u8; 10] {
        let mut head = [0; 10];
        head[..8].copy_from_slice(&self.log_position.to_le_bytes());
        head[8..].copy_from_slice(&self.types_version.to_le_bytes());
        head
    }

    /// Reads an item of a service's pack. Returns `None` for a stamp, which is shorter.
    #[inline]
    pub(crate) fn unpack(pack: &PackHeader, service_id: i32, item: &'a [u8]) -> Option<Self> {
        let (position, rest) = item.split_first_chunk()?;
        let (version, bytes) = rest.split_first_chunk()?;
        Some(Self {
            leadership_term_id: pack.leadership_term_id,
            cluster_session_id: pack.cluster_session_id,
            log_position: i64::from_le_bytes(*position),
            service_id: service_id as u16,
            types_version: u16::from_le_bytes(*version),
            bytes,
        })
    }
}

/// What is added to the difference between a request's log position and its number, to make a *stamp*. That is
/// negative, and so no timestamp (09 §19.4 O 12).
const STAMP_BASE: i64 = i64::MIN / 2;

/// Returns the version that a response channel declares.
pub(crate) fn declared_version(channel: &str) -> Option<u16> {
    version_text(channel)?.parse().ok()
}

/// Returns whether a response channel asks for stamps. It does so by a sign that older releases pass over.
pub(crate) fn wants_stamps(channel: &str) -> bool {
    version_text(channel).is_some_and(|it| it.starts_with('+'))
}

fn version_text(channel: &str) -> Option<&str> {
    let mut parameters = channel.split(['?', '|']).skip(1);
    parameters.find_map(|it| it.strip_prefix(VERSION_PARAMETER)?.strip_prefix('='))
}

/// Returns the stamp of a request's outcomes, which is the same for all requests of one pack.
#[inline]
pub(crate) const fn stamp_of(number: i64, log_position: i64) -> i64 {
    STAMP_BASE.wrapping_add(log_position.wrapping_sub(number))
}

/// Returns whether a timestamp or a correlation id is a stamp.
#[inline]
pub(crate) const fn is_stamp(value: i64) -> bool {
    value < STAMP_BASE / 2
}

/// Undoes [`stamp_of`].
#[inline]
pub(crate) fn position_in(stamp: i64, number: i64) -> Option<i64> {
    is_stamp(stamp).then(|| stamp.wrapping_sub(STAMP_BASE).wrapping_add(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_parameter_declares_a_version() {
        for (channel, version) in [
            ("aeron:ipc?service-version=2", Some(2)),
            ("aeron:udp?endpoint=a:1|service-version=7|mtu=8k", Some(7)),
            ("aeron:ipc?service-version=+2", Some(2)),
            ("aeron:ipc?alias=service-version=2", None),
            ("aeron:ipc?service-version=70000", None),
            ("aeron:ipc", None),
        ] {
            assert_eq!(declared_version(channel), version, "{channel}");
        }
    }
}
