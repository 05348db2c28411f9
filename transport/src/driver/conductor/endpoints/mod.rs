//! The lookup of the channel endpoint that a channel would share, and the limits that send and
//! receive endpoints have in common (spec 03 §6.5, 04 §2.8).

pub(crate) mod confinement;
pub(super) mod interfaces;
pub(crate) mod ports;
pub(crate) mod protection;
pub(super) mod receive;
pub(super) mod send;
pub(super) mod sockets;
pub(super) mod traffic_class;

use std::collections::BTreeSet;

use super::commands::reply::Refusal;
use crate::{command::ErrorCode, driver::delegates::DESTINATIONS_MAX, uri::UdpChannel};

/// The ids of endpoints, by the tag and by the canonical form of their channels.
#[derive(Debug, Default)]
pub(crate) struct ChannelIndex {
    by_tag: BTreeSet<(i64, i64)>,
    by_form: BTreeSet<(String, i64)>,
}

impl ChannelIndex {
    pub(super) fn insert(&mut self, id: i64, channel: &UdpChannel) {
        self.by_tag.extend(channel.tag.map(|tag| (tag, id)));
        self.by_form.insert((channel.canonical_form.clone(), id));
    }

    pub(super) fn remove(&mut self, id: i64, channel: &UdpChannel) {
        if let Some(tag) = channel.tag {
            self.by_tag.remove(&(tag, id));
        }
        self.by_form.remove(&(channel.canonical_form.clone(), id));
    }

    /// Finds the endpoint that `channel` refers to, first by tag and then by canonical form. Fails
    /// if that endpoint is closing. `endpoint` returns an endpoint's channel, and whether it is
    /// closing.
    pub(super) fn find_open<'a>(
        &self,
        channel: &UdpChannel,
        what: &str,
        endpoint: impl Fn(i64) -> Option<(&'a UdpChannel, bool)>,
    ) -> Result<Option<i64>, Refusal> {
        let tagged = channel
            .tag
            .into_iter()
            .flat_map(|tag| self.by_tag.range((tag, 0)..=(tag, i64::MAX)));
        let with = |id| (channel.canonical_form.clone(), id);
        let alike = self.by_form.range(with(0)..=with(i64::MAX));
        for id in tagged.map(|key| key.1).chain(alike.map(|key| key.1)) {
            if let Some((existing, is_closing)) = endpoint(id)
                && (channel.matches_tag(existing)? || channel.shares_endpoint_with(existing))
            {
                return if is_closing {
                    Err(closing(what))
                } else {
                    Ok(Some(id))
                };
            }
        }
        Ok(None)
    }
}

/// Rejects a new destination if the channel already has the maximum number.
pub(super) fn check_destinations(count: usize, channel: &UdpChannel) -> Result<(), Refusal> {
    if count < DESTINATIONS_MAX {
        return Ok(());
    }
    let uri = &channel.uri;
    let text = format!(
        "the channel has {count} destinations, and the maximum is {DESTINATIONS_MAX}: channel={uri}"
    );
    Err(Refusal::generic(text))
}

pub(super) fn closing(what: &str) -> Refusal {
    let text = format!("{what} found in CLOSING state, please retry");
    Refusal::new(ErrorCode::ResourceTemporarilyUnavailable, text)
}
