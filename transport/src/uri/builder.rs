//! A builder for channel URIs (05 §5.4).

use super::error::UriError;
use super::grammar::{ChannelUri, Media};
use super::keys;
use super::params::{ControlMode, Inferable, ResponseCorrelation, SessionId, TimestampOffset};
use super::publication::{PublicationDefaults, PublicationParams};
use super::quantity::{format_duration_ns, format_size};
use crate::frame::limits::TERM_MAX_LENGTH;

/// The smallest MTU a publication can have: a multiple of 32 above 32.
const LEAST_MTU_LENGTH: i32 = 64;

/// Builds a channel URI from typed values. Known parameters are written in a fixed order,
/// regardless of the order in which they were set.
///
/// [`build`](Self::build) validates all values with the driver's rules.
///
/// ```
/// # use taranis_transport::uri::{ChannelUriBuilder, Media};
/// let channel = ChannelUriBuilder::new(Media::Udp)
///     .set("endpoint", "localhost:40123")
///     .size("term-length", 64 * 1024)
///     .duration_ns("linger", 250_000_000)
///     .build()?;
/// assert_eq!(channel.to_string(), "aeron:udp?endpoint=localhost:40123|term-length=64k|linger=250ms");
/// # Ok::<(), taranis_transport::uri::UriError>(())
/// ```
#[derive(Debug, Clone)]
pub struct ChannelUriBuilder {
    /// The channel so far, whose keys and values are not checked yet.
    draft: ChannelUri,
}

impl ChannelUriBuilder {
    /// Creates a builder with no parameters.
    #[must_use]
    pub const fn new(media: Media) -> Self {
        Self {
            draft: ChannelUri::new(media),
        }
    }

    /// Creates a builder from an existing channel. Unknown keys are preserved.
    #[must_use]
    pub fn from_channel(channel: &ChannelUri) -> Self {
        Self {
            draft: channel.clone(),
        }
    }

    /// Makes the channel a spy, which reads a network publication of the same driver.
    #[must_use]
    pub const fn spy(mut self) -> Self {
        self.draft.set_spy(true);
        self
    }

    /// Sets a parameter. The key can be one of [`keys`] or any other string.
    #[must_use]
    pub fn set(mut self, key: &str, value: impl Into<String>) -> Self {
        self.draft.replace(key, value.into());
        self
    }

    /// Removes a parameter.
    #[must_use]
    pub fn unset(mut self, key: &str) -> Self {
        self.draft.remove(key);
        self
    }

    /// Sets a size in bytes, such as `mtu`, `term-length`, `so-rcvbuf`, `rcv-wnd` or `pub-wnd`. The
    /// value is written in the largest exact unit, for example `64k`.
    #[must_use]
    pub fn size(self, key: &str, bytes: u64) -> Self {
        self.set(key, format_size(bytes))
    }

    /// Sets a duration, written in the largest exact unit: `linger`, `nak-delay`, `untethered-*`.
    #[must_use]
    pub fn duration_ns(self, key: &str, duration_ns: i64) -> Self {
        self.set(key, format_duration_ns(duration_ns))
    }

    /// Sets a boolean parameter: `reliable`, `sparse`, `eos`, `tether`, `rejoin` or `ssc`.
    #[must_use]
    pub fn switch(self, key: &str, is_on: bool) -> Self {
        self.set(key, is_on.to_string())
    }

    /// Sets `control-mode`.
    #[must_use]
    pub fn control_mode(self, mode: ControlMode) -> Self {
        self.set(keys::CONTROL_MODE, mode.name())
    }

    /// Sets `tags` to a channel tag, which identifies the endpoint, and an optional entity tag,
    /// which identifies the publication.
    #[must_use]
    pub fn tags(self, channel: i64, entity: Option<i64>) -> Self {
        let tags = entity.map_or_else(
            || channel.to_string(),
            |entity| format!("{channel},{entity}"),
        );
        self.set(keys::TAGS, tags)
    }

    /// Sets `session-id`.
    #[must_use]
    pub fn session_id(self, session: SessionId) -> Self {
        let value = match session {
            SessionId::Id(id) => id.to_string(),
            SessionId::Tag(tag) => format!("tag:{tag}"),
        };
        self.set(keys::SESSION_ID, value)
    }

    /// Sets `group`.
    #[must_use]
    pub fn group(self, group: Inferable) -> Self {
        let value = match group {
            Inferable::ForceTrue => "true",
            Inferable::ForceFalse => "false",
            Inferable::Infer => "infer",
        };
        self.set(keys::GROUP, value)
    }

    /// Sets where in a frame a timestamp is written. `key` is `media-rcv-ts-offset`,
    /// `channel-rcv-ts-offset` or `channel-snd-ts-offset`.
    #[must_use]
    pub fn timestamp_offset(self, key: &str, offset: TimestampOffset) -> Self {
        match offset {
            TimestampOffset::Reserved => self.set(key, "reserved"),
            TimestampOffset::Payload(offset) => self.set(key, offset.to_string()),
        }
    }

    /// Sets or removes `response-correlation-id`.
    #[must_use]
    pub fn response_correlation(self, correlation: ResponseCorrelation) -> Self {
        match correlation {
            ResponseCorrelation::None => self.unset(keys::RESPONSE_CORRELATION_ID),
            ResponseCorrelation::Prototype => self.set(keys::RESPONSE_CORRELATION_ID, "prototype"),
            ResponseCorrelation::Id(id) => self.set(keys::RESPONSE_CORRELATION_ID, id.to_string()),
        }
    }

    /// Builds the channel. Known keys come first, in Aeron's order, followed by the others in the
    /// order in which they were set.
    ///
    /// # Errors
    /// Fails if the driver would reject a value, or if a value cannot be represented in a URI.
    pub fn build(&self) -> Result<ChannelUri, UriError> {
        let mut channel = ChannelUri::new(self.draft.media());
        channel.set_spy(self.draft.is_spy());
        let rank = |key: &str| {
            keys::ALL
                .iter()
                .position(|known| *known == key)
                .unwrap_or(usize::MAX)
        };
        let mut params: Vec<_> = self.draft.params().collect();
        params.sort_by_key(|(key, _)| rank(key));
        for (key, value) in params {
            channel.put(key, value)?;
        }
        check_values(&channel)?;
        Ok(channel)
    }
}

/// Validates all publication and subscription parameters as the driver would.
fn check_values(channel: &ChannelUri) -> Result<(), UriError> {
    // The driver's settings are unknown here, so validate against the most permissive ones.
    let lenient = PublicationDefaults {
        term_length: TERM_MAX_LENGTH,
        ipc_term_length: TERM_MAX_LENGTH,
        mtu_length: LEAST_MTU_LENGTH,
        ipc_mtu_length: LEAST_MTU_LENGTH,
        ..PublicationDefaults::default()
    };
    // So is the publication whose tag the session id may be.
    channel.session_id()?;
    let mut untagged = channel.clone();
    untagged.remove(keys::SESSION_ID);
    PublicationParams::evaluate(&untagged, &lenient, |_| None)?;
    channel.channel_tag()?;
    for key in [keys::RELIABLE, keys::TETHER, keys::REJOIN, keys::ATS] {
        channel.bool(key)?;
    }
    for key in [keys::SO_SNDBUF, keys::SO_RCVBUF, keys::RCV_WND] {
        channel.length(key)?;
    }
    channel.nak_delay_ns()?;
    channel.group_tag()?;
    channel.int32(keys::STREAM_ID)?;
    channel.traffic_class()?;
    channel.ttl()?;
    channel.congestion_control()?;
    channel.flow_control()?;
    channel.check_timestamps()
}
