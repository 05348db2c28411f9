//! The rule for when an established leader sends its commit position to the followers.
//!
//! Only the leader responds to clients, so no response waits for that message. Sent by itself, it
//! would wake each follower a second time for every log entry. The leader therefore holds a new
//! position back, and sends it together with a later log entry if one comes in time.

use super::state::Leading;

/// The amount of committed log that is never held back. A follower reads only up to the commit
/// position, and its flow control window advances only as it reads. This is a quarter of the window
/// of the shortest term buffer.
const HELD_BYTES_MAX: i64 = 8 << 10;
/// The upper limit of [`CommitPacing::urgent_bytes`], which is a quarter of Aeron's default window.
const URGENT_BYTES_MAX: i64 = 32 << 10;

/// The limits on the time between `CommitPosition` messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPacing {
    /// The minimum interval between two messages.
    gap_ns: i64,
    /// The longest time for which a position is held back.
    hold_ns: i64,
    /// The amount of committed log that is announced however recent the last message is. Otherwise a
    /// cluster could commit only one window per interval.
    urgent_bytes: i64,
    /// The position of the last snapshot request. Its commit is sent at once, so that the members pause
    /// together. A leader whose service pauses its thread could not send it until afterwards.
    pub(super) snapshot_position: i64,
}

impl Default for CommitPacing {
    fn default() -> Self {
        Self {
            gap_ns: 1_000_000,
            hold_ns: 0,
            urgent_bytes: URGENT_BYTES_MAX,
            snapshot_position: 0,
        }
    }
}

impl CommitPacing {
    /// Sends each new position at once, as Aeron does.
    pub(crate) const AT_ONCE: Self = Self::within(0);

    /// Sends each new position within `interval_ns`.
    pub(crate) const fn within(interval_ns: i64) -> Self {
        Self {
            gap_ns: interval_ns / 10,
            hold_ns: interval_ns,
            urgent_bytes: URGENT_BYTES_MAX,
            snapshot_position: 0,
        }
    }

    /// Holds back at most a quarter of a follower's window, which has at most this many bytes.
    pub(crate) fn for_window(mut self, window: i64) -> Self {
        self.urgent_bytes = self.urgent_bytes.min(window / 4);
        self
    }

    /// Returns when the held position must be sent by itself, or `None` if nothing is held back.
    pub(super) fn deadline_ns(self, leading: &Leading) -> Option<i64> {
        let held = leading.held?;
        let ahead = held.position - leading.announced_commit;
        let is_urgent = ahead >= self.urgent_bytes
            || (leading.announced_commit + 1..=held.position).contains(&self.snapshot_position);
        let Some(sent_ns) = leading.committed_ns.filter(|_| !is_urgent) else {
            return Some(held.since_ns);
        };
        let hold_ns = if ahead < HELD_BYTES_MAX {
            self.hold_ns
        } else {
            0
        };
        Some((sent_ns + self.gap_ns).max(held.since_ns + hold_ns))
    }

    /// Returns whether a held position leaves together with a log entry that is appended now. That
    /// begins a quarter of the interval early, so that steady traffic comes before the deadline.
    pub(crate) fn goes_with_log(self, leading: &Leading, now_ns: i64) -> bool {
        let wait_ns = self.gap_ns.max(self.hold_ns - self.hold_ns / 4);
        leading.held.is_some() && leading.committed_ns.is_none_or(|ns| ns <= now_ns - wait_ns)
    }
}

/// A commit position that the followers have not been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeldCommit {
    pub(super) position: i64,
    /// The time at which the leader first held back a position after its last message.
    pub(super) since_ns: i64,
}
