//! Finds a service that changes its state before it rejects an event.
//!
//! That needs the state before the event, which may be expensive. The first instance to reject an event
//! therefore only notes its position, and the others compare their states before and after it.

use std::{collections::BTreeSet, sync::Arc};

/// The positions of the rejected events of one run.
#[derive(Clone, Debug, Default)]
#[expect(
    clippy::disallowed_types,
    reason = "all instances run on the test's thread, but a service must be Send"
)]
pub(super) struct Rejections(Arc<std::sync::Mutex<BTreeSet<i64>>>);

impl Rejections {
    pub(super) fn has(&self, position: i64) -> bool {
        self.0.lock().is_ok_and(|it| it.contains(&position))
    }

    pub(super) fn add(&self, position: i64) {
        if let Ok(mut positions) = self.0.lock() {
            positions.insert(position);
        }
    }

    pub(super) fn explain(event: &str, position: i64, reason: &str) -> String {
        format!(
            "the service has changed its state, and then rejected the event\n  \
             in {event}, at log position {position}\n  \
             {}\n\
             A rejection undoes nothing, so do all checks before the first change, and look for a `?` \
             after one. If the change is intended, call allow_changes_before_rejections.",
            reason.escape_debug()
        )
    }
}
