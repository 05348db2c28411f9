//! The origin of an image on an encrypted channel, which the driver writes into the log's metadata
//! (02 §3.2). A server uses it to answer only the driver that has asked.

use taranis_runtime::mem::Region;

use crate::{
    log::layout::{METADATA_LENGTH, ORIGIN},
    uri::{ChannelUri, keys},
};

/// The maximum length of the text of an origin.
const TEXT_MAX: usize = 1_024;

/// The driver that has sent an image, and the drivers that its channel admits. Both are empty for
/// a channel without encryption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The sender's name, or nothing if its SETUP frame was plain.
    name: String,
    /// The channel's `peers`, or nothing if it admits all trusted drivers.
    peers: String,
    /// Whether the channel requires encryption, although the driver only prefers it.
    has_ats: bool,
}

impl Origin {
    pub(crate) fn new(name: String, peers: String) -> Self {
        Self {
            name,
            peers,
            has_ats: false,
        }
    }

    pub(crate) fn with_ats(self, has_ats: bool) -> Self {
        Self { has_ats, ..self }
    }

    /// Writes the origin into a log that has not been announced yet. A list of peers that does not
    /// fit is left out.
    pub(crate) fn write(&self, log: &Region) {
        let fits = self.name.len() + 1 + self.peers.len() <= TEXT_MAX;
        let text = format!("{} {}", self.name, if fits { &self.peers } else { "" });
        let length = (text.len() as u32).to_le_bytes();
        let field = [&length[..], text.as_bytes(), &[self.has_ats.into()]].concat();
        let written = log.write(log.len() - METADATA_LENGTH + ORIGIN, &field);
        written.expect("the field lies inside the metadata");
    }

    /// Reads the origin of a log. Any client can write to a log, so the field may hold anything.
    pub(crate) fn read(log: &Region) -> Self {
        let read = || {
            let (at, mut length) = (log.len() - METADATA_LENGTH + ORIGIN, [0; 4]);
            log.read(at, &mut length).ok()?;
            let mut text = vec![0; (u32::from_le_bytes(length) as usize).min(TEXT_MAX) + 1];
            log.read(at + length.len(), &mut text).ok()?;
            let has_ats = text.pop() == Some(1);
            let (name, peers) = str::from_utf8(&text).ok()?.split_once(' ')?;
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-,".contains(it);
            let is_valid = name.chars().chain(peers.chars()).all(is_allowed);
            is_valid.then(|| Self::new(name.to_owned(), peers.to_owned()).with_ats(has_ats))
        };
        read().unwrap_or_default()
    }

    pub(crate) fn name(&self) -> Option<&str> {
        Some(self.name.as_str()).filter(|name| !name.is_empty())
    }

    /// Sets the `peers` of a channel for answers to the sender's name. If that is unknown, or if
    /// the channel's socket may serve other clients too, it gets the peers of the image's channel.
    /// A channel with a socket of its own also inherits `ats=true`.
    pub fn pin(&self, channel: String) -> String {
        let pinned = || {
            let mut uri = ChannelUri::parse(&channel).ok()?;
            let is_shared = uri.contains(keys::CONTROL) || uri.has_multicast_endpoint();
            let peers = self.name().filter(|_| !is_shared).unwrap_or(&self.peers);
            if peers.is_empty() || !uri.is_udp() || uri.bool(keys::ATS).ok()? == Some(false) {
                return None;
            }
            uri.put(keys::PEERS, peers).ok()?;
            if self.has_ats && !is_shared {
                uri.put(keys::ATS, "true").ok()?;
            }
            Some(uri.to_string())
        };
        pinned().unwrap_or(channel)
    }

    /// Returns `false` if [`Self::pin`] has pinned `channel` to the name of another driver.
    pub fn may_act_for(&self, channel: &str) -> bool {
        self.name().is_none_or(|name| {
            let uri = ChannelUri::parse(channel).ok();
            let pin = uri.as_ref().and_then(|uri| uri.get(keys::PEERS));
            pin.is_none_or(|pin| pin == name || pin == self.peers || pin.contains(','))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UDP: &str = "aeron:udp?endpoint=a:1";

    fn origin(name: &str) -> Origin {
        Origin::new(name.to_owned(), "clients".to_owned())
    }

    #[test]
    fn an_origin_is_read_back_and_anything_else_counts_as_none() {
        let log = Region::heap(2 * METADATA_LENGTH);
        assert_eq!(Origin::read(&log), Origin::default());
        origin("ann").write(&log);
        assert_eq!(Origin::read(&log), origin("ann"));
        Origin::new("ann".to_owned(), "x".repeat(TEXT_MAX)).write(&log);
        assert_eq!(
            Origin::read(&log),
            Origin::new("ann".to_owned(), String::new())
        );
        origin("a|ats=false").write(&log);
        assert_eq!(Origin::read(&log), Origin::default());
        log.write(METADATA_LENGTH + ORIGIN, &[0xff; 8]).unwrap();
        assert_eq!(Origin::read(&log), Origin::default());
    }

    #[test]
    fn a_response_channel_is_pinned_to_the_peer_name_only_if_it_has_its_own_socket() {
        for (name, channel, added) in [
            ("ann", UDP, "|peers=ann"),
            ("", UDP, "|peers=clients"),
            (
                "ann",
                "aeron:udp?control-mode=response|control=a:1",
                "|peers=clients",
            ),
            ("ann", "aeron:udp?endpoint=224.0.1.1:1", "|peers=clients"),
            ("ann", "aeron:udp?endpoint=a:1|ats=false", ""),
            ("ann", "aeron:ipc", ""),
        ] {
            let pinned = origin(name).pin(channel.to_owned());
            assert_eq!(pinned, format!("{channel}{added}"));
            assert!(origin("ann").may_act_for(&pinned) && origin("").may_act_for(&pinned));
            assert_eq!(origin("bob").may_act_for(&pinned), added != "|peers=ann");
        }
        assert_eq!(Origin::default().pin(UDP.to_owned()), UDP);
    }
}
