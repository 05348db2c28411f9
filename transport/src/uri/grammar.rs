//! The parsing and formatting of channel URIs (04 §1.1, 05 §5.1).

use super::{error::UriError, keys, params::ControlMode};
use std::{fmt, str::FromStr};

/// The maximum length of a channel URI in bytes, excluding any spy prefix.
pub const MAX_URI_LENGTH: usize = 4095;

/// The prefix of a spy channel, which reads a network publication of the same driver.
pub const SPY_PREFIX: &str = "aeron-spy:";

const SCHEME: &str = "aeron:";

/// The keys for which the last duplicate wins. For all other keys the first wins, as in Aeron's C
/// driver.
const LAST_WINS: [&str; 6] = [
    keys::ENDPOINT,
    keys::INTERFACE,
    keys::TTL,
    keys::CONTROL,
    keys::CONTROL_MODE,
    keys::TAGS,
];

/// The transport of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Media {
    /// UDP datagrams.
    Udp,
    /// Shared memory on the local machine.
    Ipc,
}

impl Media {
    /// Returns the name used in URIs, `udp` or `ipc`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Udp => "udp",
            Self::Ipc => "ipc",
        }
    }
}

/// A parsed channel URI, with its media and its parameters in their original order.
///
/// Keys are unique, and no key or value is empty. If the text repeats a key, only the effective
/// value is kept.
///
/// ```
/// # use taranis_transport::uri::ChannelUri;
/// let channel: ChannelUri = "aeron:udp?endpoint=localhost:40123|mtu=8k".parse()?;
/// assert_eq!(channel.get("endpoint"), Some("localhost:40123"));
/// assert_eq!(channel.size("mtu")?, Some(8192));
/// assert!("aeron:udp?endpoint=localhost:40123|mtu=".parse::<ChannelUri>().is_err());
/// # Ok::<(), taranis_transport::uri::UriError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelUri {
    is_spy: bool,
    media: Media,
    params: Vec<(String, String)>,
}

/// A warning about a part of a channel URI that is accepted but ignored, and may be a mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remark<'a> {
    /// A parameter key that Aeron does not define.
    UnknownKey(&'a str),
    /// A `control-mode` value that Aeron does not define.
    UnknownControlMode(&'a str),
}

impl fmt::Display for Remark<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownKey(key) => write!(out, "unknown parameter {key} is ignored"),
            Self::UnknownControlMode(mode) => {
                write!(
                    out,
                    "unknown control-mode={mode} is ignored: manual, dynamic or response"
                )
            }
        }
    }
}

impl ChannelUri {
    /// Creates a channel with no parameters.
    #[must_use]
    pub const fn new(media: Media) -> Self {
        Self {
            is_spy: false,
            media,
            params: Vec::new(),
        }
    }

    /// Parses a channel URI. A bare `aeron:udp` is accepted so that applications can complete it,
    /// although a driver cannot open it.
    ///
    /// # Errors
    /// Returns [`UriError::TooLong`] for more than 4095 bytes, and [`UriError::Grammar`] for a
    /// syntax error.
    pub fn parse(text: &str) -> Result<Self, UriError> {
        let (is_spy, uri, start) = match text.strip_prefix(SPY_PREFIX) {
            Some(uri) => (true, uri, SPY_PREFIX.len()),
            None => (false, text, 0),
        };
        if uri.len() > MAX_URI_LENGTH {
            let head = text.as_bytes().get(..MAX_URI_LENGTH).unwrap_or_default();
            return Err(UriError::TooLong {
                length: uri.len(),
                head: String::from_utf8_lossy(head).into_owned(),
            });
        }
        if let Some(index) = text.find('\0') {
            return Err(refuse(text, "NUL not allowed", index));
        }
        let Some(after_scheme) = uri.strip_prefix(SCHEME) else {
            return Err(refuse(
                text,
                "invalid URI scheme or transport: channels start with 'aeron:'",
                start,
            ));
        };
        let media_at = start.saturating_add(SCHEME.len());
        let (media, params) = match after_scheme.split_once('?') {
            Some((media, params)) => (media, Some(params)),
            None => (after_scheme, None),
        };
        let params_at = media_at.saturating_add(media.len()).saturating_add(1);
        let media = match media {
            "udp" => Media::Udp,
            "ipc" => Media::Ipc,
            _ => {
                return Err(refuse(
                    text,
                    "invalid URI scheme or transport: the media is udp or ipc",
                    media_at,
                ));
            }
        };
        let mut channel = Self {
            is_spy,
            media,
            params: Vec::new(),
        };
        if let Some(params) = params.filter(|params| !params.is_empty()) {
            channel.read_params(text, params, params_at)?;
        }
        Ok(channel)
    }

    /// Parses a channel URI from the bytes of a command.
    ///
    /// # Errors
    /// Fails like [`parse`](Self::parse), and with [`UriError::Grammar`] if the bytes are not
    /// UTF-8.
    pub fn parse_bytes(bytes: &[u8]) -> Result<Self, UriError> {
        match std::str::from_utf8(bytes) {
            Ok(text) => Self::parse(text),
            Err(fault) => {
                let head = String::from_utf8_lossy(bytes.get(..MAX_URI_LENGTH).unwrap_or(bytes));
                Err(refuse(
                    &head,
                    "channel is not valid UTF-8",
                    fault.valid_up_to(),
                ))
            }
        }
    }

    fn read_params(&mut self, text: &str, params: &str, start: usize) -> Result<(), UriError> {
        let mut at = start;
        for param in params.split('|') {
            let end = at.saturating_add(param.len());
            let is_last = end == text.len();
            let Some((key, value)) = param.split_once('=') else {
                let rule = match (param.is_empty(), is_last) {
                    (true, true) => "no more input found, expected a parameter after '|'",
                    (false, true) => "no more input found, expected '=' after the key",
                    (_, false) => "invalid end of key",
                };
                return Err(refuse(text, rule, end));
            };
            if key.is_empty() {
                return Err(refuse(text, "empty key not allowed", at));
            }
            if value.is_empty() {
                return Err(refuse(text, "empty value not allowed", end));
            }
            self.add(key, value);
            at = end.saturating_add(1);
        }
        Ok(())
    }

    /// Adds a parsed parameter. A duplicate replaces the earlier value only for `LAST_WINS` keys.
    fn add(&mut self, key: &str, value: &str) {
        if LAST_WINS.contains(&key) || !self.contains(key) {
            self.replace(key, value.to_owned());
        }
    }

    /// Sets a parameter and returns its previous value. A new parameter is appended.
    ///
    /// # Errors
    /// Returns [`UriError::Unwritable`] if the key or value cannot be represented in a URI.
    pub fn put(&mut self, key: &str, value: &str) -> Result<Option<String>, UriError> {
        let unwritable = |text: &str| text.is_empty() || text.contains(['|', '\0']);
        if unwritable(key) || key.contains('=') || unwritable(value) {
            return Err(UriError::Unwritable {
                key: key.to_owned(),
                value: value.to_owned(),
            });
        }
        Ok(self.replace(key, value.to_owned()))
    }

    /// Like [`Self::put`], without the check of the key and the value.
    pub(super) fn replace(&mut self, key: &str, value: String) -> Option<String> {
        match self.params.iter_mut().find(|(known, _)| known == key) {
            Some((_, kept)) => Some(std::mem::replace(kept, value)),
            None => {
                self.params.push((key.to_owned(), value));
                None
            }
        }
    }

    /// Removes a parameter and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<String> {
        let index = self.params.iter().position(|(known, _)| known == key)?;
        Some(self.params.remove(index).1)
    }

    /// Sets whether the channel has the `aeron-spy:` prefix.
    pub const fn set_spy(&mut self, is_spy: bool) {
        self.is_spy = is_spy;
    }

    /// Returns the value of the parameter whose key is exactly `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.params
            .iter()
            .find(|(known, _)| known == key)
            .map(|(_, value)| value.as_str())
    }

    /// Returns whether the parameter is present.
    #[must_use]
    pub fn contains(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns all parameters in order, as key-value pairs.
    pub fn params(&self) -> impl Iterator<Item = (&str, &str)> {
        self.params
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Returns the channel's transport.
    #[must_use]
    pub const fn media(&self) -> Media {
        self.media
    }

    /// Returns whether the channel has the `aeron-spy:` prefix.
    #[must_use]
    pub const fn is_spy(&self) -> bool {
        self.is_spy
    }

    /// Returns whether the media is `udp`.
    #[must_use]
    pub fn is_udp(&self) -> bool {
        self.media == Media::Udp
    }

    /// Returns whether the media is `ipc`.
    #[must_use]
    pub fn is_ipc(&self) -> bool {
        self.media == Media::Ipc
    }

    /// Returns the ignored parts of the channel, which may be mistakes. Callers should log them
    /// once, when the channel is first used.
    pub fn remarks(&self) -> impl Iterator<Item = Remark<'_>> {
        self.params().filter_map(|(key, value)| {
            if !keys::ALL.contains(&key) {
                Some(Remark::UnknownKey(key))
            } else if key == keys::CONTROL_MODE && ControlMode::from_name(value).is_none() {
                Some(Remark::UnknownControlMode(value))
            } else {
                None
            }
        })
    }
}

impl FromStr for ChannelUri {
    type Err = UriError;

    fn from_str(text: &str) -> Result<Self, UriError> {
        Self::parse(text)
    }
}

impl fmt::Display for ChannelUri {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_spy {
            out.write_str(SPY_PREFIX)?;
        }
        write!(out, "{SCHEME}{}", self.media.name())?;
        for (index, (key, value)) in self.params().enumerate() {
            write!(out, "{}{key}={value}", if index == 0 { '?' } else { '|' })?;
        }
        Ok(())
    }
}

fn refuse(uri: &str, rule: &'static str, index: usize) -> UriError {
    UriError::Grammar {
        rule,
        index,
        uri: uri.to_owned(),
    }
}
