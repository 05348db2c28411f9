//! Builds the agent that serves a member's remote administration.

use std::path::Path;

use taranis_transport::{client::Aeron, security::Authenticator};

use super::{agents::Agents, error::NodeError, settings::NodeSettings};
use crate::{
    admin::{Access, AdminAgent, AdminSettings},
    storage::space::DiskSpace,
    timings::Timings,
};

/// Returns the watch on a member's or a backup's disks, whose result the status shows.
pub(super) fn disk_space(settings: &NodeSettings) -> DiskSpace {
    let archive = &settings.archive;
    DiskSpace::new(
        settings.cluster.context.dir.clone(),
        archive.storage.dir.clone(),
        archive.server.low_storage_space_threshold.0,
    )
}

/// Returns the admin agent of a consensus module, or nothing if it is disabled. `aeron` is the
/// module's client, and `has_authenticator` says whether the application gave the module one.
/// `safety` is the text of [`super::checks::safety::of`]. `users` returns an authenticator for the users file of a section.
pub(super) fn agent(
    settings: &NodeSettings,
    aeron: &Aeron,
    has_authenticator: bool,
    safety: String,
    timings: Timings,
    mut users: impl FnMut(&str, Option<&Path>) -> Result<Option<Box<dyn Authenticator>>, NodeError>,
) -> Result<Agents, NodeError> {
    let (admin, cluster) = (&settings.admin, &settings.cluster);
    if !admin.enabled {
        return Ok(Vec::new());
    }
    if admin.stream_id == cluster.context.ingress_stream_id {
        if admin.stream_id == AdminSettings::default().stream_id {
            tracing::warn!(
                "remote administration is off, because cluster.ingress_stream_id is {}; set \
                 admin.stream_id to another stream",
                admin.stream_id
            );
            return Ok(Vec::new());
        }
        return Err(NodeError::contradiction(format!(
            "admin.stream_id=`{}` is invalid; expected other than cluster.ingress_stream_id",
            admin.stream_id
        )));
    }
    let readers = cluster
        .components
        .users
        .as_deref()
        .filter(|_| !has_authenticator);
    let access = Access {
        admins: users("admin", admin.users.as_deref())?,
        readers: users("cluster", readers)?,
        is_status_private: has_authenticator || readers.is_some(),
    };
    let agent = AdminAgent::new(
        aeron.clone(),
        &cluster.context,
        admin.stream_id,
        access,
        safety,
        disk_space(settings),
    )
    .with_timings(timings);
    Ok(vec![(AdminAgent::ROLE, Box::new(agent))])
}
