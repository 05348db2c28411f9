//! Tells a service that lacks output how to reach the other members' archives (09 §19.4 Z).

use taranis_runtime::sbe::Message as _;

use super::RepairNeeds;
use crate::{
    archive_ops::replication::{ArchiveRoutes, Origin},
    consensus::{
        members::Member,
        output::{OutputSource, OutputSourceQuery},
    },
    module::{error::ModuleError, events::Event},
};

/// Answers a query. A service repeats it if the answer is lost.
pub(super) fn answer(
    query: OutputSourceQuery,
    needs: &mut RepairNeeds<'_>,
) -> Result<(), ModuleError> {
    let OutputSourceQuery { service_id, index } = query;
    // A member with a response endpoint is tried through it, and then without it.
    let mut routes = needs.members.others().flat_map(|member| {
        let response = member.archive_response.as_ref().map(|_| (member, true));
        response.into_iter().chain([(member, false)])
    });
    let route = usize::try_from(index).ok().and_then(|it| routes.nth(it));
    let (mut control_channel, mut replay_channel) = (String::new(), String::new());
    if let Some((member, is_response)) = route {
        // The service does not report back, so the module's own choice of routes must not change.
        let plain = Member {
            archive_response: None,
            ..member.clone()
        };
        needs.archive.routes().identity = needs.peers.identity().identity();
        let origin = Origin::of(&plain, needs.context, needs.login, needs.archive)?;
        let response = ArchiveRoutes::default().choose(member, &origin.replication_channel)?;
        let response = response.filter(|_| is_response);
        replay_channel = response.unwrap_or(origin.replication_channel);
        control_channel = origin.control_channel;
    }
    let source = OutputSource {
        service_id,
        index,
        member_id: route.map(|(member, _)| member.id),
        control_stream_id: needs.login.context().control_stream_id,
        control_channel: &control_channel,
        replay_channel: &replay_channel,
    };
    needs.outbox.publish(Event::OutputSource(source.to_vec()));
    Ok(())
}
