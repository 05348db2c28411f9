//! The parameters of a replication, and the channels derived from them (07 §8.1, §8.2).

use taranis_transport::uri::{ChannelUri, UriError, keys};

/// The parameters of a replication request.
#[derive(Clone, Debug)]
pub(crate) struct ReplicationOrder {
    pub(crate) src_recording_id: i64,
    /// The recording to extend, or `None` to create one.
    pub(crate) dst_recording_id: Option<i64>,
    /// The position at which to stop, or `None` for the end of the source recording.
    pub(crate) stop_position: Option<i64>,
    /// The channel on which the source's replay is received.
    pub(crate) channel: ChannelUri,
    /// The maximum length of one file read in the source archive.
    pub(crate) file_io_max_length: Option<i32>,
    /// The session id of the replay, or `None` for that of the recording.
    pub(crate) session_id: Option<i32>,
    /// The live destination to merge with once the replay has caught up.
    pub(crate) live_destination: Option<String>,
    /// The channel tag and the subscription tag. If present, the recording subscription has
    /// `control-mode=manual`, and its destinations are added separately.
    pub(crate) tags: Option<(i64, i64)>,
    /// The timeout for each step.
    pub(crate) timeout_ns: i64,
}

impl ReplicationOrder {
    /// Returns the session id for the replay. A live merge always uses the recording's own.
    pub(crate) fn session_id_of(&self, recorded: i32) -> i32 {
        self.session_id
            .filter(|_| self.live_destination.is_none())
            .unwrap_or(recorded)
    }

    /// Returns the channel to record from. It accepts only the replay's session, and does not
    /// rejoin.
    pub(crate) fn recording_channel(&self, session_id: i32) -> Result<String, UriError> {
        let mut channel = self.channel.clone();
        channel.put(keys::REJOIN, "false")?;
        self.name_session(&mut channel, session_id)?;
        if let Some((channel_tag, subscription_tag)) = self.tags {
            channel.remove(keys::ENDPOINT);
            channel.put(keys::TAGS, &format!("{channel_tag},{subscription_tag}"))?;
            channel.put(keys::CONTROL_MODE, "manual")?;
        }
        Ok(channel.to_string())
    }

    /// Returns the replay destination, if the subscription uses manual destinations.
    pub(crate) fn replay_destination(&self) -> Result<Option<String>, UriError> {
        if self.tags.is_none() {
            return Ok(None);
        }
        let endpoint = self.channel.get(keys::ENDPOINT).unwrap_or_default();
        let destination = self.channel.destination(endpoint)?;
        Ok(Some(destination.to_string()))
    }

    /// Returns the channel that the source must replay to. `resolved` is the local socket address.
    pub(crate) fn replay_channel(
        &self,
        resolved: &str,
        session_id: i32,
    ) -> Result<String, UriError> {
        let mut channel = self.channel.clone();
        if channel.contains(keys::ENDPOINT) {
            channel.replace_endpoint_wildcard_port(resolved)?;
        }
        if self.live_destination.is_some() {
            channel.put(keys::LINGER, "0")?;
            channel.put(keys::EOS, "false")?;
        }
        self.name_session(&mut channel, session_id)?;
        Ok(channel.to_string())
    }

    /// Sets the session id, except on a response channel, which needs none to find its stream.
    fn name_session(&self, channel: &mut ChannelUri, session_id: i32) -> Result<(), UriError> {
        if self.channel.has_control_mode_response() {
            return Ok(());
        }
        channel.set_session_id(session_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order() -> ReplicationOrder {
        ReplicationOrder {
            src_recording_id: 1,
            dst_recording_id: None,
            stop_position: None,
            channel: ChannelUri::parse("aeron:udp?endpoint=a:0|interface=i").unwrap(),
            file_io_max_length: None,
            session_id: Some(7),
            live_destination: None,
            tags: None,
            timeout_ns: 1,
        }
    }

    /// The recording channel filters by session id, and the replay goes to the bound port
    /// (07 §8.2).
    #[test]
    fn the_recording_channel_filters_by_session_id_and_the_replay_goes_to_the_bound_port() {
        let order = order();
        let recorded = order.recording_channel(7).unwrap();
        let recorded = ChannelUri::parse(&recorded).unwrap();
        assert_eq!(recorded.get(keys::REJOIN), Some("false"));
        assert_eq!(recorded.get(keys::SESSION_ID), Some("7"));
        assert_eq!(recorded.get(keys::ENDPOINT), Some("a:0"));
        let replay = order.replay_channel("1.2.3.4:99", 7).unwrap();
        let replay = ChannelUri::parse(&replay).unwrap();
        assert_eq!(replay.get(keys::ENDPOINT), Some("a:99"));
        assert_eq!(replay.get(keys::SESSION_ID), Some("7"));
        assert_eq!(replay.get(keys::REJOIN), None);
        assert_eq!(replay.get(keys::EOS), None);
        assert_eq!(order.replay_destination().unwrap(), None);
    }

    /// A live merge uses manual destinations and the recording's session id (07 §8.2).
    #[test]
    fn a_live_merge_uses_manual_destinations_and_the_session_id_of_the_recording() {
        let live = ReplicationOrder {
            live_destination: Some("aeron:udp?endpoint=b:1".to_owned()),
            tags: Some((3, 4)),
            ..order()
        };
        assert_eq!((live.session_id_of(9), order().session_id_of(9)), (9, 7));
        let recorded = live.recording_channel(9).unwrap();
        let recorded = ChannelUri::parse(&recorded).unwrap();
        assert_eq!(recorded.get(keys::ENDPOINT), None);
        assert_eq!(recorded.get(keys::TAGS), Some("3,4"));
        assert_eq!(recorded.get(keys::CONTROL_MODE), Some("manual"));
        let destination = live.replay_destination().unwrap();
        assert_eq!(
            destination.as_deref(),
            Some("aeron:udp?endpoint=a:0|interface=i")
        );
        let replay = live.replay_channel("1.2.3.4:99", 9).unwrap();
        let replay = ChannelUri::parse(&replay).unwrap();
        assert_eq!(replay.get(keys::LINGER), Some("0"));
        assert_eq!(replay.get(keys::EOS), Some("false"));
    }
}
