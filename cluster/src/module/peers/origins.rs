//! Sets up copies from other archives with a member's settings and roster.

use taranis_archive::conductor::expect_owner;
use taranis_transport::uri::ChannelUri;

use crate::{
    archive_ops::{copying::Copy, replication::Origin},
    module::{commands::member_queries::NOBODY, error::ModuleError, node::Node},
};

/// The number of leader heartbeat timeouts after which a copy without progress fails.
const TIMEOUT: i64 = 2;

impl Origin {
    /// Returns another member's archive as the source for one attempt, or `None` if there is no
    /// such member.
    pub(crate) fn of(member_id: i32, node: &mut Node) -> Result<Option<Self>, ModuleError> {
        let Some(member) = node.members.get(member_id) else {
            return Ok(None);
        };
        let mut origin = Self::at(member_id, &member.archive, node)?;
        let ways = &mut node.archive.ways;
        origin.response_channel = ways.choose(member, &origin.replication_channel)?;
        if let Some(identity) = ways.identity {
            // Name the expected cluster, because another cluster's archive may be listening at that
            // address by the time the request arrives.
            let mut channel = ChannelUri::parse(&origin.control_channel)?;
            expect_owner(&mut channel, &identity.as_archive_owner())?;
            origin.control_channel = channel.to_string();
        }
        Ok(Some(origin))
    }

    /// Returns the archive of a standby node, which is not a member.
    pub(crate) fn of_standby(endpoint: &str, node: &Node) -> Result<Self, ModuleError> {
        Self::at(NOBODY, endpoint, node)
    }

    fn at(member_id: i32, endpoint: &str, node: &Node) -> Result<Self, ModuleError> {
        let template = ChannelUri::parse(&node.context.leader_archive_control_channel)?;
        Ok(Self {
            member_id,
            control_channel: template.destination(endpoint)?.to_string(),
            replication_channel: node.context.replication_channel.clone(),
            response_channel: None,
            login: node.login.clone(),
        })
    }
}

impl Copy {
    /// Creates a copy into a member's archive, with the timeout derived from its settings. `wanted`
    /// is the source's recording id and the position at which to stop, if any.
    pub(crate) fn for_member(node: &Node, origin: Origin, wanted: (i64, Option<i64>)) -> Self {
        let timeout_ns = TIMEOUT * node.context.leader_heartbeat_timeout.0;
        Self::new(node.archive.archive_id(), origin, wanted, timeout_ns)
    }
}
