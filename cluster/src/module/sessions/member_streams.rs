//! The streams on which members listen, and to which no client may direct its responses (08 §3.3).

use taranis_transport::uri::{ChannelUri, HostPort, UriError, keys};

use crate::{members::Members, module::ModuleContext};

/// The members' streams, each as a port and a stream id. Hosts are not compared, because a host has
/// many names.
#[derive(Debug, Default)]
pub(super) struct MemberStreams {
    /// The stream ids of the ingress, the consensus messages, the log and the archive's requests.
    stream_ids: [i32; 4],
    /// The streams whose channels name an endpoint of their own.
    of_channels: Vec<(u16, i32)>,
    of_members: Vec<(u16, i32)>,
}

impl MemberStreams {
    pub(super) fn new(context: &ModuleContext, archive_stream_id: i32, members: &Members) -> Self {
        let stream_ids = [
            context.ingress_stream_id,
            context.consensus_stream_id,
            context.log_stream_id,
            archive_stream_id,
        ];
        let channels = [
            &context.ingress_channel,
            &context.consensus_channel,
            &context.log_channel,
        ];
        let both = channels.into_iter().zip(stream_ids);
        let of_channels = both.filter_map(|(channel, id)| Some((port_of_channel(channel)?, id)));
        let mut streams = Self {
            stream_ids,
            of_channels: of_channels.collect(),
            of_members: Vec::new(),
        };
        streams.set_members(members);
        streams
    }

    pub(super) fn set_members(&mut self, members: &Members) {
        let [ingress, consensus, log, archive] = self.stream_ids;
        let all = members.iter().flat_map(|it| {
            [
                (&it.ingress, ingress),
                (&it.consensus, consensus),
                (&it.log, log),
                (&it.catchup, log),
                (&it.archive, archive),
            ]
        });
        let streams = all.filter_map(|(endpoint, id)| Some((port_of(endpoint)?, id)));
        self.of_members = streams.collect();
    }

    /// Refuses a response channel that may lead to a member's stream.
    pub(super) fn check(&self, channel: &str, stream_id: i32) -> Result<(), UriError> {
        let named = port_of_channel(channel).map(|port| (port, stream_id));
        let mut all = self.of_channels.iter().chain(&self.of_members);
        if all.any(|stream| Some(*stream) == named) {
            return Err(UriError::InvalidChannel {
                rule: "the members use this port and stream id; a client must change one of them",
                uri: channel.to_owned(),
            });
        }
        Ok(())
    }
}

fn port_of(endpoint: &str) -> Option<u16> {
    Some(HostPort::parse(keys::ENDPOINT, endpoint).ok()?.port)
}

fn port_of_channel(channel: &str) -> Option<u16> {
    port_of(ChannelUri::parse(channel).ok()?.get(keys::ENDPOINT)?)
}
