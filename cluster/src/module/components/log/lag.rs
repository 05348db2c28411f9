//! Detects a follower that falls behind the live log.
//!
//! By default the fastest follower sets the pace, and the leader retransmits only about the last
//! half of a term buffer. A follower that misses older data is overrun: its image stays open, but
//! nothing more arrives on it. Only a catch-up replay can bring such a follower back.

use crate::{
    consensus::codecs::ConsensusMessage,
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
    },
};

/// How long the follower waits for a retransmission to fill a gap. A receiver has sent at least ten
/// NAKs by then. The leader's sender can be ahead of its commit position, so even a gap that looks
/// small may be too old to retransmit.
const REPAIR_NS: i64 = 1_000_000_000;

/// Returns how far the sender may be ahead of a follower that is sure to hear of it. A driver drops what
/// is over half a term beyond its last status message, and that can be an eighth of a term old.
pub(crate) fn sender_reach(term_length: i64) -> i64 {
    term_length / 2 - term_length / 8
}

/// A sample of a follower's log positions.
#[derive(Clone, Copy, Debug)]
struct Positions {
    /// The position that the follower's archive has recorded.
    recorded: i64,
    /// The leader's commit position.
    committed: i64,
    /// How far the leader has said that it has sent the log.
    sent: i64,
    /// The term buffer length of the log.
    term_length: i64,
    /// Whether the follower waits for its own disk or services. A catch-up would not help then.
    waits_for_itself: bool,
}

/// Watches how far a follower is behind its leader's commit position.
#[derive(Debug, Default)]
struct Lag {
    /// A commit position that was not recorded yet, and when it was seen.
    goal: Option<(i64, i64)>,
    /// Whether the follower has needed more than a heartbeat interval to record its latest `goal`.
    is_late: bool,
    gap: Option<Gap>,
    /// The committed bytes that the follower lacks, or 0 if it keeps up. It keeps up if it records
    /// each commit position within a heartbeat interval, and is at most half a term buffer behind.
    bytes: i64,
    /// Whether the live log will not deliver what the follower needs next.
    is_overrun: bool,
}

/// A gap in the follower's log: committed data that has not arrived.
#[derive(Clone, Copy, Debug)]
struct Gap {
    position: i64,
    /// The time at which the follower stops waiting for the missing data.
    deadline_ns: i64,
}

impl Lag {
    /// Updates the lag from a new sample of the positions.
    fn update(&mut self, mut at: Positions, now_ns: i64, heartbeat_interval_ns: i64) {
        // The commit position cannot show how far the sender is while it waits for this follower.
        let is_beyond_window = at.sent.saturating_sub(at.recorded) > sender_reach(at.term_length);
        if is_beyond_window {
            at.committed = at.committed.max(at.sent);
        }
        let missing = at.committed.saturating_sub(at.recorded);
        if missing <= 0 {
            *self = Self::default();
            return;
        }
        let (goal, since_ns) = *self.goal.get_or_insert((at.committed, now_ns));
        let is_overdue = now_ns - since_ns >= heartbeat_interval_ns;
        if at.recorded >= goal {
            self.goal = Some((at.committed, now_ns));
            self.is_late = is_overdue;
        } else {
            self.is_late |= is_overdue;
        }
        let is_out_of_reach = is_beyond_window || missing > at.term_length / 2;
        self.bytes = if self.is_late || is_out_of_reach {
            missing
        } else {
            0
        };

        // Wait briefly even if the data is too old to be retransmitted, because it may still be in
        // the socket buffer.
        let wait_ns = if is_out_of_reach {
            REPAIR_NS.min(heartbeat_interval_ns / 2)
        } else {
            REPAIR_NS
        };
        let known = self.gap.filter(|gap| gap.position == at.recorded);
        let deadline_ns = known.map_or(i64::MAX, |gap| gap.deadline_ns);
        self.gap = (!at.waits_for_itself).then_some(Gap {
            position: at.recorded,
            deadline_ns: deadline_ns.min(now_ns + wait_ns),
        });
        self.is_overrun = self.gap.is_some_and(|gap| now_ns >= gap.deadline_ns);
    }
}

needs! {
    struct LagWatchNeeds;
    mut: recording, log;
    ref: own, services, now, counters, election;
}

/// The component that updates the lag and its counter. Only a follower that reads just the live log
/// is measured.
#[derive(Debug, Default)]
pub(crate) struct LagWatch {
    lag: Lag,
    /// How far the leader has said that it has sent the log.
    sent: i64,
}

impl Component for LagWatch {
    type Needs<'a> = LagWatchNeeds<'a>;

    #[inline]
    fn due(&self, needs: &LagWatchNeeds<'_>) -> Due {
        let common = needs.election.common();
        let is_behind = needs.election.following().is_some() && common.notified > common.commit();
        if is_behind || self.lag.goal.is_some() {
            Due::Pending
        } else {
            Due::Periodic
        }
    }

    fn poll(&mut self, needs: &mut LagWatchNeeds<'_>) -> Result<usize, ModuleError> {
        let (lag, election) = (&mut self.lag, needs.election);
        if election.state().follows_live_log() {
            // Finding the slowest service scans all counters, so do it only if this follower lags.
            let slowest = (lag.bytes > 0)
                .then(|| needs.services.slowest_position(needs.log))
                .flatten();
            if let Some(at) = positions(needs, election.common().notified, self.sent, slowest) {
                let interval_ns = election.settings().leader_heartbeat_interval_ns;
                lag.update(at, needs.now.mono_ns, interval_ns);
            }
            // A standby reads a replay, which never skips data.
            let is_overrun = lag.is_overrun && !election.common().is_standby();
            if needs.log.set_overrun(is_overrun) {
                let (member, missing) = (needs.own.id, lag.bytes);
                tracing::info!(member, missing, "the live log has overrun this follower");
            }
        }
        needs.counters.set_lag(lag.bytes);
        Ok(0)
    }

    fn on_election(&mut self, _: i64, _: &mut LagWatchNeeds<'_>) {
        *self = Self::default();
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut LagWatchNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Message(ConsensusMessage::SentPosition(word)) = event
            && needs.election.following().map(|it| it.term) == Some(word.leadership_term_id)
        {
            self.sent = word.log_position;
        }
        Ok(())
    }
}

/// Samples what a follower has of the live log, if it has an image.
fn positions(
    needs: &mut LagWatchNeeds<'_>,
    committed: i64,
    sent: i64,
    slowest_service: Option<i64>,
) -> Option<Positions> {
    let recorded = needs.recording.recorded().position();
    let image = &needs.log.reading()?.image;
    let longest_frame = usize::try_from(image.info().mtu_length()).unwrap_or(usize::MAX);
    let term_length = i64::from(image.info().shape().term_length());
    let consumed = image.position().min(slowest_service.unwrap_or(i64::MAX));
    // The driver accepts nothing that is more than half a term beyond the slowest subscriber.
    let is_held = recorded.saturating_sub(consumed) > term_length / 4;
    Some(Positions {
        recorded,
        committed,
        sent,
        term_length,
        waits_for_itself: is_held || image.block(recorded, longest_frame).is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;
    const TERM: i64 = 64 << 10;

    #[test]
    fn a_follower_that_the_commit_waits_for_is_overrun_if_the_sender_is_out_of_reach() {
        for (sent, is_overrun) in [(TERM / 8 * 3, false), (TERM / 8 * 3 + 32, true)] {
            let at = Positions {
                recorded: 0,
                committed: 0,
                sent,
                term_length: TERM,
                waits_for_itself: false,
            };
            let mut lag = Lag::default();
            for now_ns in [0, 100 * MS] {
                lag.update(at, now_ns, 200 * MS);
            }
            assert_eq!(lag.is_overrun, is_overrun);
        }
    }

    fn look(lag: &mut Lag, ms: i64, recorded: i64, committed: i64, waits_for_itself: bool) {
        let at = Positions {
            recorded,
            committed,
            sent: 0,
            term_length: TERM,
            waits_for_itself,
        };
        lag.update(at, ms * MS, 200 * MS);
    }

    #[test]
    fn a_follower_that_is_always_a_little_behind_keeps_up() {
        let mut lag = Lag::default();
        for ms in (0..5_000).step_by(10) {
            look(&mut lag, ms, ms * 32, (ms + 100) * 32, false);
            assert_eq!((lag.bytes, lag.is_overrun), (0, false), "{ms}");
        }
    }

    #[test]
    fn a_follower_that_is_always_late_lags_without_interruption() {
        let mut lag = Lag::default();
        for ms in (0..5_000).step_by(10) {
            look(&mut lag, ms, ms * 32, (ms + 500) * 32, false);
            assert_eq!((lag.bytes > 0, lag.is_overrun), (ms >= 200, false));
        }
    }

    #[test]
    fn a_follower_that_waits_for_its_disk_lags_and_is_not_overrun() {
        let mut lag = Lag::default();
        for ms in [0, 100, 60_000] {
            look(&mut lag, ms, 0, 3 * TERM, true);
            assert_eq!((lag.bytes, lag.is_overrun), (3 * TERM, false));
        }
    }

    #[test]
    fn the_overrun_timeout_starts_when_a_gap_cannot_be_repaired_and_restarts_on_progress() {
        let mut lag = Lag::default();
        for (ms, recorded, committed, is_overrun) in [
            (0, 0, TERM / 2, false),
            (500, 0, TERM, false),
            (599, 0, TERM, false),
            (600, 32, TERM, false),
            (699, 32, TERM, false),
            (700, 32, TERM, true),
        ] {
            look(&mut lag, ms, recorded, committed, false);
            assert_eq!(lag.is_overrun, is_overrun, "{ms}");
        }
    }
}
