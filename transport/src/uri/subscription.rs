//! The parameters of an `ADD_SUBSCRIPTION` command (04 §1.4). They come from the channel URI, with
//! the driver's settings as defaults.

use super::{
    error::UriError,
    grammar::ChannelUri,
    keys,
    params::Inferable,
    publication::{UntetheredTimeouts, position},
};
use crate::frame::limits::TERM_MAX_LENGTH;

/// The driver's default subscription parameters. `Default` gives Aeron's values (04 §4.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "four independent Aeron settings"
)]
pub struct SubscriptionDefaults {
    /// Whether lost data is retransmitted (`AERON_RELIABLE_STREAM`).
    pub(crate) is_reliable: bool,
    /// Whether log buffer files are sparse (`AERON_TERM_BUFFER_SPARSE_FILE`).
    pub(crate) is_sparse: bool,
    /// Whether subscriptions are tethered (`AERON_TETHER_SUBSCRIPTIONS`).
    pub(crate) is_tether: bool,
    /// Whether subscriptions rejoin a stream (`AERON_REJOIN_STREAM`).
    pub(crate) is_rejoin: bool,
    /// Whether receivers use group semantics (`AERON_RECEIVER_GROUP_CONSIDERATION`).
    pub(crate) group: Inferable,
    /// The initial receiver window in bytes (`AERON_RCV_INITIAL_WINDOW_LENGTH`).
    pub(crate) initial_window_length: i32,
    /// The timeouts for untethered subscriptions (`AERON_UNTETHERED_*`).
    pub(crate) untethered: UntetheredTimeouts,
}

impl Default for SubscriptionDefaults {
    fn default() -> Self {
        Self {
            is_reliable: true,
            is_sparse: true,
            is_tether: true,
            is_rejoin: true,
            group: Inferable::Infer,
            initial_window_length: 128 * 1024,
            untethered: UntetheredTimeouts::default(),
        }
    }
}

/// The validated parameters with which a subscription is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "five independent Aeron options"
)]
pub struct SubscriptionParams {
    /// Whether gaps are recovered by retransmission. Otherwise, they are filled with padding.
    pub is_reliable: bool,
    /// Whether the log buffer files of images are sparse.
    pub is_sparse: bool,
    /// Whether the subscription is tethered, so that it can back-pressure the stream.
    pub is_tether: bool,
    /// Whether the subscription rejoins a stream after its image became unavailable.
    pub is_rejoin: bool,
    /// Whether this is the subscription of a response channel.
    pub is_response: bool,
    /// Whether the receiver uses group (multicast) semantics.
    pub group: Inferable,
    /// The only session id to receive, or `None` for all sessions.
    pub session_id: Option<i32>,
    /// The initial receiver window in bytes.
    pub initial_window_length: i32,
    /// The timeouts that apply if the subscription is untethered.
    pub(crate) untethered: UntetheredTimeouts,
}

impl SubscriptionParams {
    /// Reads and validates a channel's subscription parameters. They are checked in Aeron's order,
    /// because only the first error is reported.
    ///
    /// `session-id=tag:N` is valid only for publications, and is rejected here as an invalid
    /// integer.
    ///
    /// # Errors
    /// Returns the error of the first invalid parameter.
    pub fn evaluate(uri: &ChannelUri, defaults: &SubscriptionDefaults) -> Result<Self, UriError> {
        // The position has no effect, but the channel may be meant for the publisher too.
        position(uri, TERM_MAX_LENGTH)?;
        Ok(Self {
            is_reliable: uri.bool(keys::RELIABLE)?.unwrap_or(defaults.is_reliable),
            is_sparse: uri.bool(keys::SPARSE)?.unwrap_or(defaults.is_sparse),
            is_tether: uri.bool(keys::TETHER)?.unwrap_or(defaults.is_tether),
            is_rejoin: uri.bool(keys::REJOIN)?.unwrap_or(defaults.is_rejoin),
            group: uri.group().unwrap_or(defaults.group),
            session_id: uri.int32(keys::SESSION_ID)?,
            initial_window_length: uri
                .length(keys::RCV_WND)?
                .unwrap_or(defaults.initial_window_length),
            is_response: uri.has_control_mode_response(),
            untethered: defaults.untethered.with_overrides(uri)?,
        })
    }
}
