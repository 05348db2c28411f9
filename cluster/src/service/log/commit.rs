//! The reader of the consensus module's commit position counter. It is the only source of
//! [`Committed`] values in a service.

use taranis_runtime::mem::counters::{CountersReader, ReadableCounter};
use taranis_transport::counters::type_id;

use crate::{consensus::quorum::Committed, service::recovery::i32_at};

/// The consensus module's commit position counter (type id 203).
#[derive(Debug)]
pub(crate) struct CommitPosition(ReadableCounter);

impl CommitPosition {
    /// Finds the counter. Returns `None` until the driver has stored the counter's registration id,
    /// which it does last. A handle created earlier would treat the counter as freed as soon as the
    /// id changed.
    pub(crate) fn find(counters: &CountersReader, cluster_id: i32) -> Option<Self> {
        let id = counters
            .iter()
            .find(|counter| {
                counter.type_id() == type_id::COMMIT_POSITION
                    && i32_at(&counter.key(), 0) == Some(cluster_id)
            })?
            .id();
        let counter = counters.readable(id)?;
        (counter.registration_id() != 0).then_some(Self(counter))
    }

    /// Returns the commit position, or `None` if the counter has been freed because the consensus
    /// module has ended.
    pub(crate) fn read(&self) -> Option<Committed> {
        self.0.get_if_alive().map(Committed::read_by_service)
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::mem::{
        Region,
        counters::{CountersManager, open_counters},
    };

    use super::*;

    #[test]
    fn a_counter_without_a_registration_id_is_not_found_yet() {
        let (values, metadata) = (Region::heap(128 * 4), Region::heap(512 * 4));
        let mut manager = CountersManager::new(values.clone(), metadata.clone(), 0).unwrap();
        let counters = open_counters(values, metadata).unwrap();
        let key = 0_i32.to_le_bytes();
        let id = manager.allocate(0, type_id::COMMIT_POSITION, &key, "Cluster commit-pos:");
        let found = CommitPosition::find(&counters, 0);
        manager.set_registration_id(id.unwrap(), 7).unwrap();
        let alive = |found: Option<CommitPosition>| found.map(|commit| commit.read().is_some());
        assert_eq!(alive(found), None);
        assert_eq!(alive(CommitPosition::find(&counters, 0)), Some(true));
    }
}
