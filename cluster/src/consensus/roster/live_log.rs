//! Keeps a stalled learner from holding up the log of an only voter (09 §19.4 K 11).
//!
//! A learner that awaits its promotion follows the live log. With an only voter, it may be the only
//! receiver, and flow control then stops the log when the learner stops. The leader prevents that
//! by leaving the log without destinations.

use super::{Entry, plan::Facts};

/// Decides which learners a leader sends no live log to.
#[derive(Debug, Default)]
pub(crate) struct LiveLog {
    lagging: Vec<Lagging>,
    excluded: Vec<i32>,
}

/// A learner that is too far behind to be promoted.
#[derive(Debug)]
struct Lagging {
    id: i32,
    position: i64,
    /// The time since which it has lagged at this position.
    since_ns: i64,
}

impl LiveLog {
    /// Returns the ids of the learners that must not be destinations of the log.
    pub(super) fn excluded(&self) -> &[i32] {
        &self.excluded
    }

    /// Follows the learners' reports, and returns whether [`Self::excluded`] has changed.
    pub(super) fn poll(&mut self, facts: Facts<'_>) -> bool {
        let (roster, view, options) = (facts.roster, facts.view, facts.options);
        let is_alone = roster.voters().count() == 1;
        let pending = roster.promotions().filter(|_| is_alone).map(Entry::id);
        let position_of = |id| Some(view.reports.iter().find(|it| it.id == id)?.position);
        let is_near = |position: i64| view.commit.saturating_sub(position) <= options.lag_max;
        let lagging = pending
            .clone()
            .filter_map(|id| Some((id, position_of(id).filter(|it| !is_near(*it))?)));
        self.lagging
            .retain(|old| lagging.clone().any(|it| it == (old.id, old.position)));
        for (id, position) in lagging {
            if self.lagging.iter().all(|it| it.id != id) {
                self.lagging.push(Lagging {
                    id,
                    position,
                    since_ns: view.now_ns,
                });
            }
        }
        let stalled_ns = view.now_ns - options.heartbeat_interval_ns;
        let has_stalled = self.lagging.iter().any(|it| it.since_ns <= stalled_ns);
        // A learner that is still copying the log is no receiver, so it could not keep it moving.
        let excluded = pending.filter(|id| has_stalled && !position_of(*id).is_some_and(is_near));
        let has_changed = !excluded.clone().eq(self.excluded.iter().copied());
        if has_changed {
            self.excluded = excluded.collect();
        }
        has_changed
    }
}
