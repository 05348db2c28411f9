//! Measures how long a member's oldest work has been waiting at each stage of the log (09 §19.4 L 1).
//!
//! ```text
//!   leader:    appended ──► recorded ──► committed ──► applied by the services
//!   follower:  arrived ───► recorded ──► committed ──► read ──► applied by the services
//! ```

use std::collections::VecDeque;

use super::CommitWatchNeeds;
use crate::{
    consensus::protocol::{Code, Settings},
    module::{control::Activity, monitoring::alarm::late_ns},
};

/// The most samples that a backlog keeps. A longer backlog gets them further apart.
const SAMPLES_MAX: usize = 64;

/// The work that waits for one stage, as samples of its end position and when that was seen.
#[derive(Debug)]
pub(crate) struct Backlog {
    samples: VecDeque<(i64, i64)>,
    spacing_ns: i64,
}

impl Backlog {
    fn new(spacing_ns: i64) -> Self {
        Self {
            samples: VecDeque::with_capacity(SAMPLES_MAX),
            spacing_ns,
        }
    }

    /// Notes that the stage has come to `done`, and has work up to `end`.
    fn update(&mut self, done: i64, end: i64, now_ns: i64) {
        self.samples.retain(|(at, _)| done < *at && *at <= end);
        let is_new = |(at, ns): &(i64, i64)| end > *at && now_ns - ns >= self.spacing_ns;
        if end > done && self.samples.len() < SAMPLES_MAX && self.samples.back().is_none_or(is_new)
        {
            self.samples.push_back((end, now_ns));
        }
    }

    /// Notes only whether anything waits beyond `done`, so that any progress resets the age.
    fn update_standstill(&mut self, done: i64, is_waiting: bool, now_ns: i64) {
        self.update(done, done.saturating_add(is_waiting.into()), now_ns);
    }

    /// Returns the end of the work that has been waiting since `since_ns`, if any has.
    pub(crate) fn waiting_since(&self, since_ns: i64) -> Option<i64> {
        let old = self.samples.iter().take_while(|(_, ns)| *ns <= since_ns);
        old.last().map(|(at, _)| *at)
    }

    pub(crate) fn has_waited_since(&self, since_ns: i64) -> bool {
        self.waiting_since(since_ns).is_some()
    }

    pub(crate) fn age_ns(&self, now_ns: i64) -> i64 {
        self.samples.front().map_or(0, |(_, ns)| now_ns - ns)
    }
}

/// A member's backlogs.
#[derive(Debug)]
pub(crate) struct Waits {
    /// The log that this member has, and that its archive has not recorded.
    pub(crate) recording: Backlog,
    /// A standstill of the commit position, although entries wait or the leader's log is full.
    pub(crate) committing: Backlog,
    /// The committed and recorded log that a follower's consensus module has not read.
    reading: Backlog,
    /// The committed log that the services have not applied, or the log that they have not joined.
    pub(crate) applying: Backlog,
    /// The id and the position of the service that is furthest behind.
    pub(crate) slowest: (i32, i64),
    /// Whether a snapshot is being taken that has found the services in time. It may take long.
    pub(crate) is_snapshot_the_cause: bool,
    was_snapshotting: bool,
    late_ns: i64,
}

impl Waits {
    pub(crate) fn new(settings: &Settings) -> Self {
        let late_ns = late_ns(settings);
        let backlog = || Backlog::new(late_ns / 4);
        Self {
            recording: backlog(),
            committing: backlog(),
            reading: backlog(),
            applying: backlog(),
            slowest: (0, 0),
            is_snapshot_the_cause: false,
            was_snapshotting: false,
            late_ns,
        }
    }

    /// Returns whether this member's own disk, module or services are behind with their work.
    pub(crate) fn is_late(&self, now_ns: i64) -> bool {
        [&self.recording, &self.reading, &self.applying]
            .iter()
            .any(|it| it.age_ns(now_ns) >= self.late_ns)
    }

    /// Samples all stages. `heard_of` is the highest log position that a follower's driver knows.
    pub(super) fn measure(&mut self, heard_of: i64, needs: &mut CommitWatchNeeds<'_>) {
        let (common, now_ns) = (needs.election.common(), needs.now.mono_ns);
        let recorded = needs.recording.recorded().position();
        let log = needs.leader_log.publication();
        if let Some(log) = log.filter(|_| needs.election.leads()) {
            let is_full = needs.control.is_active() && !needs.leader_log.has_room();
            let is_waiting = is_full || log.position() > common.commit();
            self.recording.update(recorded, log.position(), now_ns);
            self.committing
                .update_standstill(common.commit(), is_waiting, now_ns);
        } else {
            let live = needs.log.reading().filter(|it| it.is_live);
            let has_arrived = live.is_some_and(|it| {
                let mtu = usize::try_from(it.image.info().mtu_length()).unwrap_or(0);
                it.image.block(recorded, mtu).is_some()
            });
            let is_waiting = needs.election.is_closed() && recorded.max(heard_of) > common.notified;
            self.recording
                .update_standstill(recorded, has_arrived, now_ns);
            self.committing
                .update_standstill(common.notified, is_waiting, now_ns);
        }
        // A member that copies an earlier term may not replay its log yet.
        let is_held = needs.election.state().code() == Code::FollowerLogReplication;
        let readable = if is_held {
            0
        } else {
            recorded.min(common.notified)
        };
        self.reading.update(needs.log.applied(), readable, now_ns);
        self.measure_services(needs);
    }

    /// Forgets the work that an election may drop.
    pub(super) fn on_election(&mut self) {
        self.recording.samples.clear();
        self.committing.samples.clear();
    }

    fn measure_services(&mut self, needs: &mut CommitWatchNeeds<'_>) {
        let (commit, now_ns) = (needs.counters.commit(), needs.now.mono_ns);
        let is_late = self.applying.age_ns(now_ns) >= self.late_ns;
        let is_snapshotting = needs.control.has(Activity::Snapshot);
        let goes_on = std::mem::replace(&mut self.was_snapshotting, is_snapshotting);
        if is_snapshotting && !goes_on {
            self.is_snapshot_the_cause = !is_late;
        } else if !is_snapshotting {
            self.is_snapshot_the_cause = false;
        }
        match needs.services.furthest_behind(needs.election.is_closed()) {
            Some(slowest) => {
                self.slowest = slowest;
                self.applying.update(slowest.1, commit, now_ns);
            }
            // A log can close under a service that has not read it, which then stays late.
            None if is_late => {}
            None => self.applying.update(commit, commit, now_ns),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_stage_ages_although_it_makes_progress_and_a_busy_one_does_not() {
        let (mut slow, mut busy) = (Backlog::new(10), Backlog::new(10));
        for now in 0..=400 {
            slow.update(now * 50, now * 100, now);
            busy.update(now * 100 - 300, now * 100, now);
        }
        assert!((190..=200).contains(&slow.age_ns(400)));
        assert!(busy.age_ns(400) <= 3);
    }

    #[test]
    fn a_backlog_keeps_its_age_without_growing_until_its_work_is_done_or_dropped() {
        let mut backlog = Backlog::new(1);
        (1..=1_000).for_each(|now| backlog.update(0, now, now));
        assert_eq!(backlog.age_ns(1_001), 1_000);
        assert_eq!(backlog.samples.len(), SAMPLES_MAX);
        assert_eq!(backlog.waiting_since(7), Some(7));
        backlog.update(0, 0, 1_001);
        assert_eq!(backlog.age_ns(1_002), 0);
    }
}
