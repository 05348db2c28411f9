//! The component that deletes the recordings on a member's list of garbage.

use crate::module::{
    component::{Component, Due, needs},
    control::Activity,
    error::ModuleError,
};

needs! {
    struct CollectorNeeds;
    mut: archive, garbage, faults;
    ref: recording_log, now, control;
}

/// The time of the last poll.
#[derive(Debug, Default)]
pub(crate) struct Collector(i64);

impl CollectorNeeds<'_> {
    /// A snapshot in progress may come to name a discarded recording of a service.
    const fn may_delete(&self) -> bool {
        !self.control.has(Activity::Snapshot) || self.control.has(Activity::FilesReplaced)
    }
}

impl Component for Collector {
    type Needs<'a> = CollectorNeeds<'a>;

    const OUTLIVES_FILES: bool = true;

    /// Recordings that are in use, or whose deletion is backing off, wait for the slow ticks.
    #[inline]
    fn due(&self, needs: &CollectorNeeds<'_>) -> Due {
        let garbage = &*needs.garbage;
        if garbage.is_busy() || needs.may_delete() && garbage.has_due(self.0) {
            Due::Busy
        } else if garbage.is_empty() {
            Due::Idle
        } else {
            Due::Periodic
        }
    }

    /// A recording that the archive refuses to delete is left in place.
    fn poll(&mut self, needs: &mut CollectorNeeds<'_>) -> Result<usize, ModuleError> {
        let may_delete = needs.may_delete();
        self.0 = needs.now.mono_ns;
        let polled = needs
            .garbage
            .poll(needs.archive, (needs.recording_log, may_delete), self.0);
        needs.faults.check(polled);
        Ok(0)
    }

    /// Garbage does not depend on who leads.
    fn on_election(&mut self, _: i64, _: &mut CollectorNeeds<'_>) {}
}
