//! Reports two running nodes that have the same member id.

use super::connections::ConnectionsNeeds;
use crate::{
    consensus::members::address_in,
    module::monitoring::{
        alarm::Alarm,
        problem::{Area, Cause, Problem},
    },
};

/// Reports two nodes with the same member id.
#[derive(Debug)]
pub(crate) struct DuplicateWatch(Alarm);

impl DuplicateWatch {
    pub(super) fn new(own_id: i32) -> Self {
        Self(Alarm::new(Area::Members, own_id))
    }

    /// Shows `other`, a problem of the same area, unless there are two such nodes.
    pub(super) fn poll(&mut self, other: Option<Problem>, needs: &mut ConnectionsNeeds<'_>) {
        let pairs = needs.peers.duplicate_senders(needs.now.mono_ns);
        let found = pairs.into_iter().find_map(|both| {
            let [one, other] = both.map(|it| needs.peers.source_of(it.session_id));
            let (one, other) = (one?, other?);
            let has_names = needs
                .members
                .all()
                .iter()
                .any(|it| address_in(&it.consensus).is_none());
            let is_one_node = has_names && address_in(&one) == address_in(&other);
            (!is_one_node).then_some((both[0].member_id, one, other))
        });
        let problem = found
            .as_ref()
            .map(|(id, ..)| Cause::DuplicateMember.with(*id));
        if self
            .0
            .show(problem.or(other), needs.counters, needs.now.mono_ns)
            && let Some((id, one, other)) = found
        {
            let member = needs.own.id;
            tracing::warn!(member, "member {id} sends from both {one} and {other}");
        }
    }
}
