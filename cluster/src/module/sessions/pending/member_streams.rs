//! The streams on which members listen, and to which no client may direct its responses (08 §3.3).

use std::net::IpAddr;

use taranis_archive::client::ArchiveContext;
use taranis_transport::uri::{ChannelUri, HostPort, UriError, keys};

use crate::{
    archive_ops::snapshot::{MODULE_STREAM, SERVICE_STREAM},
    consensus::members::{Members, address_in},
    module::context::ModuleContext,
};

/// The members' streams, each as a port and a stream id. Hosts are not compared, because a host has
/// many names.
#[derive(Debug, Default)]
pub(crate) struct MemberStreams {
    /// The stream ids of the ingress, the consensus messages, the log and the archive's requests.
    stream_ids: [i32; 4],
    /// The streams whose channels name an endpoint of their own.
    of_channels: Vec<(u16, i32)>,
    of_members: Vec<(u16, i32)>,
    /// The stream ids that only the components of this node use, usually over IPC.
    internal_ids: Vec<i32>,
    own_id: i32,
    /// The addresses in this member's endpoints.
    own_addresses: Vec<IpAddr>,
}

impl MemberStreams {
    pub(crate) fn new(
        context: &ModuleContext,
        archive: &ArchiveContext,
        members: &Members,
    ) -> Self {
        let stream_ids = [
            context.ingress_stream_id,
            context.consensus_stream_id,
            context.log_stream_id,
            archive.control_stream_id,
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
            internal_ids: vec![
                context.service_stream_id,
                context.consensus_module_stream_id,
                context.replay_stream_id,
                context.snapshot_stream_id.unwrap_or(SERVICE_STREAM),
                context.snapshot_stream_id.unwrap_or(MODULE_STREAM),
                archive.control_response_stream_id,
            ],
            own_id: context.member_id,
            ..Self::default()
        };
        streams.set_members(members);
        streams
    }

    pub(crate) fn set_members(&mut self, members: &Members) {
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
        let own = members.get(self.own_id).into_iter();
        self.own_addresses = (own.flat_map(|it| it.endpoints()).filter_map(address_in)).collect();
    }

    /// Returns whether a request from `source`, an image's source identity, may name an IPC response
    /// channel. Over UDP, it must come from this machine and name none of the node's streams.
    pub(crate) fn admits_ipc(&self, source: &str, stream_id: i32) -> bool {
        let is_local = |ip: IpAddr| ip.is_loopback() || self.own_addresses.contains(&ip);
        let mut reserved = self.stream_ids.iter().chain(&self.internal_ids);
        source == "aeron:ipc"
            || address_in(source).is_some_and(is_local) && reserved.all(|id| *id != stream_id)
    }

    /// Refuses a response channel that may lead to a member's stream.
    pub(crate) fn check(&self, channel: &str, stream_id: i32) -> Result<(), UriError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_udp_request_gets_ipc_only_from_this_machine_and_beside_the_nodes_streams() {
        let members = "0,10.0.0.1:1,10.0.0.1:2,10.0.0.1:3,10.0.0.1:4,10.0.0.1:5";
        let (context, archive) = (ModuleContext::default(), ArchiveContext::default());
        let streams = MemberStreams::new(&context, &archive, &members.parse().unwrap());
        for (source, stream_id, is_admitted) in [
            ("aeron:ipc", 102, true),
            ("127.0.0.1:9", 102, true),
            ("10.0.0.1:9", 102, true),
            ("10.0.0.2:9", 102, false),
            ("127.0.0.1:9", archive.control_stream_id, false),
            ("127.0.0.1:9", context.service_stream_id, false),
        ] {
            let found = streams.admits_ipc(source, stream_id);
            assert_eq!(found, is_admitted, "{source}, {stream_id}");
        }
    }
}
