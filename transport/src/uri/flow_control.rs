//! The `fc` channel parameter, which selects the flow control strategy (04 §1.4.2, 03 §3.4).
//!
//! ```text
//! fc = max    [ ,rrwm:<n> ]
//! fc = min    { ,g:/<min size> | ,t:<duration> | ,rrwm:<n> }
//! fc = tagged { ,g:<tag> | ,g:<tag>/<min size> | ,g:/<min size> | ,t:<duration> | ,rrwm:<n> }
//! ```

use super::{error::UriError, grammar::ChannelUri, quantity::parse_duration_ns};

const MAX_NUMBER_LENGTH: usize = 63;

/// The flow control strategy of a multicast or multi-destination sender. Options that are `None`
/// default to the driver's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FlowControl {
    /// The sender is limited by the fastest receiver.
    Max {
        /// The maximum length of a retransmission, as a multiple of the receiver window.
        retransmit_window_multiple: Option<u32>,
    },
    /// The sender is limited by the slowest receiver.
    Min(GroupOptions),
    /// The sender is limited by the slowest receiver that has the group tag.
    Tagged {
        /// The group tag.
        group_tag: Option<i64>,
        /// The options that are shared with the `min` strategy.
        options: GroupOptions,
    },
}

/// The options of both the `min` and `tagged` strategies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupOptions {
    /// The number of receivers required for the publication to be connected.
    pub group_min_size: Option<i32>,
    /// The inactivity timeout after which a receiver no longer limits the sender.
    pub receiver_timeout_ns: Option<i64>,
    /// The maximum length of a retransmission, as a multiple of the receiver window.
    pub retransmit_window_multiple: Option<u32>,
}

impl FlowControl {
    /// Parses the value of the `fc` parameter.
    ///
    /// As in Aeron, the `g:` option of `min` may include a tag, which is ignored.
    ///
    /// # Errors
    /// Returns [`UriError::FlowControlName`] or [`UriError::FlowControlNameMissing`] for an unknown
    /// or missing strategy, [`UriError::FlowControlOption`] for an invalid option, and
    /// [`UriError::FlowControlNumber`] for a number of more than 63 characters.
    pub(crate) fn parse(text: &str, channel: &ChannelUri) -> Result<Self, UriError> {
        let mut fields = text.split(',');
        let name = fields.next().unwrap_or_default();
        if !matches!(name, "max" | "min" | "tagged") {
            let uri = channel.to_string();
            return Err(if name.is_empty() {
                UriError::FlowControlNameMissing { uri }
            } else {
                UriError::FlowControlName {
                    name: name.to_owned(),
                    uri,
                }
            });
        }
        let mut options = GroupOptions::default();
        let mut group_tag = None;
        for field in fields {
            let field = Field {
                field,
                options: text,
            };
            match field.field.split_once(':') {
                Some(("rrwm", value)) => {
                    options.retransmit_window_multiple = Some(field.multiple(value)?)
                }
                Some(("t", value)) if name != "max" && !value.is_empty() => {
                    options.receiver_timeout_ns = Some(field.timeout(value)?);
                }
                Some(("g", value)) if name != "max" && !value.is_empty() => {
                    let (tag, size) = field.group(value)?;
                    group_tag = tag.or(group_tag);
                    options.group_min_size = size.or(options.group_min_size);
                }
                _ => return Err(field.refuse("Flow control options - unrecognised option")),
            }
        }
        Ok(match name {
            "max" => Self::Max {
                retransmit_window_multiple: options.retransmit_window_multiple,
            },
            "min" => Self::Min(options),
            _ => Self::Tagged { group_tag, options },
        })
    }

    /// Returns the `rrwm` option: the maximum length of a retransmission, in receiver windows.
    #[must_use]
    pub(crate) const fn retransmit_window_multiple(self) -> Option<u32> {
        match self {
            Self::Max {
                retransmit_window_multiple,
            } => retransmit_window_multiple,
            Self::Min(options) | Self::Tagged { options, .. } => options.retransmit_window_multiple,
        }
    }
}

/// One option of the `fc` parameter, with the full parameter value for error messages.
#[derive(Clone, Copy)]
struct Field<'a> {
    field: &'a str,
    options: &'a str,
}

impl Field<'_> {
    fn refuse(self, rule: &'static str) -> UriError {
        UriError::FlowControlOption {
            rule,
            field: self.field.to_owned(),
            options: self.options.to_owned(),
        }
    }

    fn check_length(self, value: &str) -> Result<(), UriError> {
        if value.len() <= MAX_NUMBER_LENGTH {
            return Ok(());
        }
        Err(UriError::FlowControlNumber {
            found: value.len(),
            field: value.to_owned(),
            options: self.options.to_owned(),
        })
    }

    fn multiple(self, value: &str) -> Result<u32, UriError> {
        value.parse().ok().filter(|&multiple| multiple > 0).ok_or_else(|| {
            self.refuse("Flow control options - invalid flow control retransmit receiver window multiple")
        })
    }

    fn timeout(self, value: &str) -> Result<i64, UriError> {
        self.check_length(value)?;
        parse_duration_ns(value)
            .ok_or_else(|| self.refuse("Flow control options - invalid timeout"))
    }

    /// Parses the non-empty value of the `g:` option: `tag`, `/size` or `tag/size`.
    fn group(self, value: &str) -> Result<(Option<i64>, Option<i32>), UriError> {
        self.check_length(value)?;
        let (tag, size) = match value.split_once('/') {
            Some((tag, size)) => (tag, Some(size)),
            None => (value, None),
        };
        let tag = match tag {
            "" => None,
            _ => Some(
                tag.parse()
                    .map_err(|_| self.refuse("Flow control options - invalid group"))?,
            ),
        };
        let count = |size: &str| size.parse::<i32>().ok().filter(|&size| size >= 0);
        let size = size.map(|size| count(size).ok_or_else(|| self.refuse("Group count invalid")));
        Ok((tag, size.transpose()?))
    }
}
