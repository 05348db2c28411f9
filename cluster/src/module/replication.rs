//! Has an archive copy a recording of a member's.

use taranis_archive::client::{Replication, ReplicationOptions};
use taranis_transport::uri::ChannelUri;

use super::{
    archive_link::ArchiveLink, error::ModuleError, node::Node, orders::Order, tools::NOBODY,
};
use crate::login::ArchiveLogin;

/// The archive of a member, as this node's reaches it.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) member_id: i32,
    pub(crate) control_channel: String,
    /// On which it sends.
    pub(crate) replication_channel: String,
    /// As whom this node's archive comes, and on which stream.
    pub(crate) login: ArchiveLogin,
}

impl Origin {
    /// That of another member; `None` if there is no such member.
    pub(super) fn of(member_id: i32, node: &Node) -> Result<Option<Self>, ModuleError> {
        let member = node.members.get(member_id);
        member
            .map(|member| Self::at(member_id, &member.archive, node))
            .transpose()
    }

    /// That of a standby node, which is no member.
    pub(super) fn of_standby(endpoint: &str, node: &Node) -> Result<Self, ModuleError> {
        Self::at(NOBODY, endpoint, node)
    }

    fn at(member_id: i32, endpoint: &str, node: &Node) -> Result<Self, ModuleError> {
        let template = ChannelUri::parse(&node.context.leader_archive_control_channel)?;
        Ok(Self {
            member_id,
            control_channel: template.destination(endpoint)?.to_string(),
            replication_channel: node.context.replication_channel.clone(),
            login: node.login.clone(),
        })
    }

    /// Asks for a recording up to a position (-1: to where it has ended there), behind the own recording of that id, or as a new one. `None` while that can't be sent.
    pub(crate) fn ask(
        &self,
        order: &mut Order,
        (recording_id, to): (i64, i64),
        own: Option<i64>,
        archive: &mut ArchiveLink,
    ) -> Result<Option<i64>, ModuleError> {
        let replication = Replication {
            src_recording_id: recording_id,
            dst_recording_id: own.unwrap_or(-1),
            stop_position: to,
            src_control_channel: &self.control_channel,
            src_control_stream_id: self.login.context.control_stream_id,
            live_destination: "",
            replication_channel: &self.replication_channel,
        };
        archive.start(order, |session| {
            let options = ReplicationOptions {
                encoded_credentials: &self.login.encoded_credentials(),
                ..ReplicationOptions::default()
            };
            session.replicate_with(&replication, &options)
        })
    }
}
