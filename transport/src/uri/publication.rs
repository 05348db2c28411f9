//! The parameters of an `ADD_PUBLICATION` command (04 §1.4). They come from the channel URI, with
//! the driver's settings as defaults.

use super::error::UriError;
use super::grammar::ChannelUri;
use super::keys;
use super::params::{ResponseCorrelation, SessionId};
use super::rules::check_equal;
use crate::frame::limits::{
    DEFAULT_IPC_MTU_LENGTH, DEFAULT_MTU_LENGTH, FRAME_ALIGNMENT, MAX_RESEND_MAX,
    MAX_UDP_PAYLOAD_LENGTH, TERM_MAX_LENGTH, TERM_MIN_LENGTH, max_message_length,
};

/// The driver's default publication parameters. `Default` gives Aeron's values (04 §4.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PublicationDefaults {
    /// The term length for UDP (`AERON_TERM_BUFFER_LENGTH`).
    pub term_length: i32,
    /// The term length for IPC (`AERON_IPC_TERM_BUFFER_LENGTH`).
    pub ipc_term_length: i32,
    /// The MTU for UDP (`AERON_MTU_LENGTH`).
    pub mtu_length: i32,
    /// The MTU for IPC (`AERON_IPC_MTU_LENGTH`).
    pub ipc_mtu_length: i32,
    /// The window for UDP (`AERON_PUBLICATION_TERM_WINDOW_LENGTH`), or 0 for half the term.
    pub window_length: i32,
    /// The window for IPC (`AERON_IPC_PUBLICATION_TERM_WINDOW_LENGTH`), or 0 for half the term.
    /// With 0, the driver later widens it to a whole term of up to 1 MiB if only Taranis clients
    /// publish.
    pub ipc_window_length: i32,
    /// How long a closed publication lingers (`AERON_PUBLICATION_LINGER_TIMEOUT`).
    pub linger_timeout_ns: i64,
    /// Whether log buffer files are sparse (`AERON_TERM_BUFFER_SPARSE_FILE`).
    pub is_sparse: bool,
    /// Whether spies count as receivers (`AERON_SPIES_SIMULATE_CONNECTION`).
    pub spies_simulate_connection: bool,
    /// The timeouts for untethered subscriptions (`AERON_UNTETHERED_*`).
    pub untethered: UntetheredTimeouts,
}

impl Default for PublicationDefaults {
    fn default() -> Self {
        Self {
            term_length: 16 * 1024 * 1024,
            ipc_term_length: 64 * 1024 * 1024,
            mtu_length: DEFAULT_MTU_LENGTH,
            ipc_mtu_length: DEFAULT_IPC_MTU_LENGTH,
            window_length: 0,
            ipc_window_length: 0,
            linger_timeout_ns: 5_000_000_000,
            is_sparse: true,
            spies_simulate_connection: false,
            untethered: UntetheredTimeouts::default(),
        }
    }
}

/// How long an untethered subscription may lag, linger and rest, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UntetheredTimeouts {
    /// How long a subscription may stay behind the window limit.
    pub window_limit_ns: i64,
    /// How long the subscription lingers after it has lost its image. In the driver's settings,
    /// `None` means the same as `window_limit_ns`.
    pub linger_ns: Option<i64>,
    /// How long the subscription then rests before it rejoins the stream.
    pub resting_ns: i64,
}

impl Default for UntetheredTimeouts {
    fn default() -> Self {
        Self {
            window_limit_ns: 5_000_000_000,
            linger_ns: None,
            resting_ns: 10_000_000_000,
        }
    }
}

impl UntetheredTimeouts {
    /// Returns `linger_ns`, or else the window limit timeout.
    pub(crate) fn linger_or_limit_ns(self) -> i64 {
        self.linger_ns.unwrap_or(self.window_limit_ns)
    }

    /// Returns these timeouts with the channel's overrides applied. `linger_ns` is always `Some`.
    pub(super) fn with_overrides(self, uri: &ChannelUri) -> Result<Self, UriError> {
        let window_limit_ns = uri
            .duration_ns(keys::UNTETHERED_WINDOW_LIMIT_TIMEOUT)?
            .unwrap_or(self.window_limit_ns);
        let requested_ns = uri
            .duration_ns(keys::UNTETHERED_LINGER_TIMEOUT)?
            .filter(|&linger_ns| linger_ns > 0);
        let resting_ns = uri
            .duration_ns(keys::UNTETHERED_RESTING_TIMEOUT)?
            .unwrap_or(self.resting_ns);
        Ok(Self {
            window_limit_ns,
            linger_ns: requested_ns.or(self.linger_ns).or(Some(window_limit_ns)),
            resting_ns,
        })
    }
}

/// The values that `session-id=tag:N` inherits from the network publication with entity tag N.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaggedPublication {
    /// The tagged publication's session id.
    pub session_id: i32,
    /// The tagged publication's MTU.
    pub mtu_length: i32,
    /// The tagged publication's term length.
    pub term_length: i32,
}

/// A parameter value that is either explicit or a default. Only explicit values must match those of
/// an existing publication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setting<T> {
    /// The effective value.
    pub value: T,
    /// Whether the channel URI specifies the value.
    pub is_explicit: bool,
}

impl<T> Setting<T> {
    fn of(given: Option<T>, default: T) -> Self {
        Self {
            is_explicit: given.is_some(),
            value: given.unwrap_or(default),
        }
    }
}

/// The explicit position at which a publication starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitialPosition {
    /// The id of the stream's first term.
    pub initial_term_id: i32,
    /// The id of the starting term, which is at most 2^31 − 1 terms after the first.
    pub term_id: i32,
    /// The offset in the starting term. It is a multiple of 32 and at most the term length.
    pub term_offset: i32,
}

/// The validated parameters with which a publication is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "four independent Aeron options"
)]
pub struct PublicationParams {
    /// The requested session id, if any.
    pub session_id: Option<i32>,
    /// The entity tag that identifies the publication.
    pub entity_tag: Option<i64>,
    /// How long the driver keeps the publication after it is closed.
    pub linger_timeout_ns: i64,
    /// The term length in bytes.
    pub term_length: Setting<i32>,
    /// The maximum datagram length.
    pub mtu_length: Setting<i32>,
    /// How many bytes the publisher may be ahead of its slowest consumer, from the MTU to half the
    /// term.
    pub window_length: Setting<i32>,
    /// The maximum number of concurrent retransmissions, if the channel specifies it.
    pub max_resend: Option<u32>,
    /// The initial position, if the channel specifies one.
    pub position: Option<InitialPosition>,
    /// Whether the log buffer file is sparse.
    pub is_sparse: bool,
    /// Whether the end of the stream is signalled to receivers.
    pub signals_eos: bool,
    /// Whether spies count as connected receivers.
    pub spies_simulate_connection: bool,
    /// Whether this is the publication of a response channel.
    pub is_response: bool,
    /// The value of the `response-correlation-id` parameter.
    pub response_correlation: ResponseCorrelation,
    /// The timeouts for untethered subscriptions and spies.
    pub untethered: UntetheredTimeouts,
}

impl PublicationParams {
    /// Reads and validates a channel's publication parameters. They are checked in Aeron's order,
    /// because only the first error is reported.
    ///
    /// `tagged` looks up a network publication by its entity tag.
    ///
    /// # Errors
    /// Returns the error of the first invalid parameter.
    pub fn evaluate(
        uri: &ChannelUri,
        defaults: &PublicationDefaults,
        tagged: impl FnOnce(i64) -> Option<TaggedPublication>,
    ) -> Result<Self, UriError> {
        let mut term_default = uri.by_media(defaults.term_length, defaults.ipc_term_length);
        let mut mtu_default = default_mtu_length(uri, defaults);
        let session_id = match uri.session_id()? {
            None => None,
            Some(SessionId::Id(id)) => Some(id),
            Some(SessionId::Tag(tag)) => {
                let publication = tagged(tag).ok_or_else(|| UriError::UnknownSessionTag {
                    value: format!("tag:{tag}"),
                })?;
                term_default = publication.term_length;
                mtu_default = publication.mtu_length;
                Some(publication.session_id)
            }
        };
        let entity_tag = uri.entity_tag()?;
        let linger_timeout_ns = uri
            .duration_ns(keys::LINGER)?
            .unwrap_or(defaults.linger_timeout_ns);

        let term_length = Setting::of(term_length(uri)?, term_default);
        let max_resend = max_resend(uri)?;
        let mtu_length = Setting::of(mtu_length(uri)?, mtu_default);
        if matches!(uri.session_id()?, Some(SessionId::Tag(_))) {
            let tag = "session-id tag value";
            check_equal(keys::TERM_LENGTH, term_length.value, tag, term_default)?;
            check_equal(keys::MTU, mtu_length.value, tag, mtu_default)?;
        }
        check_mtu_against_message(mtu_length.value, term_length.value)?;
        let window_default = uri.by_media(defaults.window_length, defaults.ipc_window_length);
        let window_length =
            window_length(uri, window_default, mtu_length.value, term_length.value)?;

        Ok(Self {
            session_id,
            entity_tag,
            linger_timeout_ns,
            term_length,
            mtu_length,
            window_length,
            max_resend,
            position: position(uri, term_length.value)?,
            is_sparse: uri.bool(keys::SPARSE)?.unwrap_or(defaults.is_sparse),
            signals_eos: uri.bool(keys::EOS)?.unwrap_or(true),
            spies_simulate_connection: uri
                .bool(keys::SSC)?
                .unwrap_or(defaults.spies_simulate_connection),
            is_response: uri.is_udp() && uri.has_control_mode_response(),
            response_correlation: uri.response_correlation()?,
            untethered: defaults.untethered.with_overrides(uri)?,
        })
    }
}

fn term_length(uri: &ChannelUri) -> Result<Option<i32>, UriError> {
    let Some(length) = uri.size(keys::TERM_LENGTH)? else {
        return Ok(None);
    };
    let rule = match i32::try_from(length) {
        Ok(fits) if fits < TERM_MIN_LENGTH => "term length less than min length of 65536",
        Ok(fits) if fits <= TERM_MAX_LENGTH => {
            if length.is_power_of_two() {
                return Ok(Some(fits));
            }
            "term length not a power of 2"
        }
        _ => "term length greater than max length of 1073741824",
    };
    Err(UriError::TermLength { rule, length })
}

fn max_resend(uri: &ChannelUri) -> Result<Option<u32>, UriError> {
    let Some(value) = uri.size(keys::MAX_RESEND)? else {
        return Ok(None);
    };
    u32::try_from(value)
        .ok()
        .filter(|count| (1..=MAX_RESEND_MAX).contains(count))
        .map(Some)
        .ok_or(UriError::MaxResend { value })
}

fn mtu_length(uri: &ChannelUri) -> Result<Option<i32>, UriError> {
    let Some(length) = uri.size(keys::MTU)? else {
        return Ok(None);
    };
    let rule = match i32::try_from(length) {
        Ok(mtu) if mtu > FRAME_ALIGNMENT && mtu <= MAX_UDP_PAYLOAD_LENGTH => {
            if mtu % FRAME_ALIGNMENT == 0 {
                return Ok(Some(mtu));
            }
            "mtuLength must be a multiple of FRAME_ALIGNMENT"
        }
        _ => "mtuLength must be a > HEADER_LENGTH and <= MAX_UDP_PAYLOAD_LENGTH",
    };
    Err(UriError::Mtu { rule, length })
}

/// Returns the MTU of a channel without `mtu`. A cluster's snapshot is recorded over IPC, but is
/// replayed to other members in the same frames. It therefore follows a lowered UDP MTU, unless the
/// IPC MTU was chosen too.
fn default_mtu_length(uri: &ChannelUri, defaults: &PublicationDefaults) -> i32 {
    let mtu = uri.by_media(defaults.mtu_length, defaults.ipc_mtu_length);
    if mtu == DEFAULT_IPC_MTU_LENGTH && uri.get(keys::ALIAS) == Some("snapshot") {
        mtu.min(defaults.mtu_length)
    } else {
        mtu
    }
}

/// Rejects an MTU above the maximum message length, as Aeron's Java driver does. The log buffer's
/// arithmetic assumes that no frame is longer than that.
const fn check_mtu_against_message(mtu: i32, term_length: i32) -> Result<(), UriError> {
    let limit = max_message_length(term_length);
    if mtu > limit {
        return Err(UriError::MtuAboveMessage {
            mtu,
            limit,
            term_length,
        });
    }
    Ok(())
}

fn window_length(
    uri: &ChannelUri,
    default: i32,
    mtu: i32,
    term_length: i32,
) -> Result<Setting<i32>, UriError> {
    let half = term_length / 2;
    let default = if default == 0 {
        half
    } else {
        default.min(half)
    };
    let Some(window) = uri.size(keys::PUB_WND)? else {
        return Ok(Setting::of(None, default));
    };
    match i32::try_from(window) {
        Ok(fits) if fits < mtu => Err(UriError::WindowBelowMtu { window, mtu }),
        Ok(fits) if fits <= half => Ok(Setting::of(Some(fits), default)),
        _ => Err(UriError::WindowAboveHalfTerm {
            window,
            term_length,
        }),
    }
}

pub(super) fn position(
    uri: &ChannelUri,
    term_length: i32,
) -> Result<Option<InitialPosition>, UriError> {
    let initial_term_id = uri.int32(keys::INIT_TERM_ID)?;
    let term_id = uri.int32(keys::TERM_ID)?;
    let has_offset = uri.contains(keys::TERM_OFFSET);
    let (initial_term_id, term_id) = match (initial_term_id, term_id, has_offset) {
        (None, None, false) => return Ok(None),
        (Some(initial_term_id), Some(term_id), true) => (initial_term_id, term_id),
        _ => return Err(UriError::PositionIncomplete),
    };
    let offset = uri.int64(keys::TERM_OFFSET)?.unwrap_or(0);
    let Ok(term_offset) = u64::try_from(offset) else {
        return Err(UriError::Quantity {
            key: keys::TERM_OFFSET,
            value: offset.to_string(),
            allowed: "a number from 0 to the term length",
        });
    };
    if term_id.wrapping_sub(initial_term_id) < 0 {
        return Err(UriError::TermBeforeInitial {
            initial_term_id,
            term_id,
        });
    }
    let Some(fits) = i32::try_from(offset)
        .ok()
        .filter(|&fits| fits <= term_length)
    else {
        return Err(UriError::OffsetBeyondTerm {
            term_offset,
            term_length,
        });
    };
    if fits % FRAME_ALIGNMENT != 0 {
        return Err(UriError::OffsetUnaligned { term_offset });
    }
    Ok(Some(InitialPosition {
        initial_term_id,
        term_id,
        term_offset: fits,
    }))
}
