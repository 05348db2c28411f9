//! The component that runs a member's [`Store`](crate::archive_ops::store::Store) of recordings.

use super::service_recordings::ServiceRecordings;
use crate::{
    archive_ops::snapshot::{MODULE_STREAM, SERVICE_STREAM},
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
    },
};

needs! {
    struct CollectorNeeds;
    mut: archive, services, store, faults;
    ref: recording_log, aeron, context, recording, now, control;
}

/// Has unused recordings found and deleted.
#[derive(Debug)]
pub(crate) struct Collector {
    polled_ns: i64,
    services: ServiceRecordings,
}

impl CollectorNeeds<'_> {
    /// Returns whether a snapshot is in progress that may still enter the recording log.
    const fn is_taking(&self) -> bool {
        self.control.has(Activity::Snapshot) && !self.control.has(Activity::FilesReplaced)
    }
}

impl Create for Collector {
    fn new(needs: &mut CollectorNeeds<'_>) -> Self {
        let context = needs.context;
        let defaults = vec![SERVICE_STREAM, MODULE_STREAM];
        let stream_ids = context.snapshot_stream_id.map_or(defaults, |id| vec![id]);
        (needs.store).search_for(context.snapshot_owner(), &stream_ids);
        Self {
            polled_ns: 0,
            services: ServiceRecordings::default(),
        }
    }
}

impl Component for Collector {
    type Needs<'a> = CollectorNeeds<'a>;

    const OUTLIVES_FILES: bool = true;

    /// Recordings that are in use, or whose deletion is backing off, wait for the slow ticks.
    #[inline]
    fn due(&self, needs: &CollectorNeeds<'_>) -> Due {
        let store = &*needs.store;
        let has_work =
            store.is_busy() || store.has_due(self.polled_ns) || needs.archive.has_strays();
        if has_work || needs.is_taking() || self.services.has_work(needs) {
            Due::Busy
        } else if store.is_empty() {
            Due::Idle
        } else {
            Due::Periodic
        }
    }

    /// A recording that the archive refuses to delete is left in place.
    fn poll(&mut self, needs: &mut CollectorNeeds<'_>) -> Result<usize, ModuleError> {
        let is_taking = needs.is_taking();
        let work = !is_taking && self.services.has_work(needs);
        self.polled_ns = needs.now.mono_ns;
        self.services.poll(needs, is_taking);
        let (store, log) = (&mut *needs.store, needs.recording_log);
        if is_taking {
            store.search_again();
        } else {
            let searched = store.search(needs.archive, log, needs.recording.id());
            needs.faults.check(searched);
        }
        let polled = store.poll(needs.archive, log, !is_taking, self.polled_ns);
        needs.faults.check(polled);
        Ok(work.into())
    }

    /// The search goes on, and finds what an abandoned snapshot has left.
    fn on_election(&mut self, _: i64, _: &mut CollectorNeeds<'_>) {}
}
