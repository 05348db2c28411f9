//! Sets up copies from other archives with a member's settings and roster.

use taranis_archive::conductor::expect_owner;
use taranis_transport::uri::ChannelUri;

use crate::{
    archive_ops::{link::ArchiveLink, login::ArchiveLogin, replication::Origin},
    consensus::members::Member,
    module::{channels, context::ModuleContext, error::ModuleError, member_list::NO_MEMBER},
};

/// The number of leader heartbeat timeouts after which a copy without progress fails.
const TIMEOUT: i64 = 2;

impl Origin {
    /// Returns another member's archive as the source for one attempt.
    pub(crate) fn of(
        member: &Member,
        context: &ModuleContext,
        login: &ArchiveLogin,
        archive: &mut ArchiveLink,
    ) -> Result<Self, ModuleError> {
        let mut origin = Self::at(member.id, &member.archive, context, login)?;
        let routes = archive.routes();
        origin.response_channel = routes.choose(member, &origin.replication_channel)?;
        if let Some(identity) = routes.identity {
            // Name the expected cluster, because another cluster's archive may be listening at that
            // address by the time the request arrives.
            let mut channel = ChannelUri::parse(&origin.control_channel)?;
            expect_owner(&mut channel, &identity.as_archive_owner())?;
            origin.control_channel = channel.to_string();
        }
        Ok(origin)
    }

    /// Returns the archive of a standby node, which is not a member.
    pub(crate) fn of_standby(
        endpoint: &str,
        context: &ModuleContext,
        login: &ArchiveLogin,
    ) -> Result<Self, ModuleError> {
        Self::at(NO_MEMBER, endpoint, context, login)
    }

    fn at(
        member_id: i32,
        endpoint: &str,
        context: &ModuleContext,
        login: &ArchiveLogin,
    ) -> Result<Self, ModuleError> {
        let template = &context.leader_archive_control_channel;
        Ok(Self {
            member_id,
            control_channel: channels::destination(template, endpoint)?,
            replication_channel: context.replication_channel.clone(),
            response_channel: None,
            login: login.clone(),
        })
    }
}

/// Returns how long a member's copy may make no progress.
pub(crate) const fn copy_timeout_ns(context: &ModuleContext) -> i64 {
    TIMEOUT * context.leader_heartbeat_timeout.0
}
