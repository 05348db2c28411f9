//! Decides when a member asks for a snapshot in place of one that it has abandoned (09 §19.4 B).

use crate::module::monitoring::alarm::STALL_NS;

/// The interval at which the request is repeated, and the unit of the backoff.
const AGAIN_NS: i64 = 1_000_000_000;
const LONGEST_PAUSE_NS: i64 = 86_400 * AGAIN_NS;

/// The snapshot that a member lacks, and the backoff between the attempts to replace it.
#[derive(Debug, Default)]
pub(super) struct Retake {
    /// The position of the abandoned snapshot, until a later one begins.
    abandoned: Option<i64>,
    /// The last pause, unless a snapshot has been completed since.
    pause_ns: Option<i64>,
    due_ns: i64,
    /// The number of requests since the snapshot was abandoned.
    requests: i64,
}

impl Retake {
    pub(super) const fn abandoned(&self) -> Option<i64> {
        self.abandoned
    }

    /// The first snapshot in a row is replaced at once. Each further one doubles the pause, which is also
    /// at least twice the lost time, because the snapshot itself may be what causes the elections.
    pub(super) fn on_abandoned(&mut self, log_position: i64, took_ns: i64, now_ns: i64) {
        let doubled = |before_ns: i64| before_ns.max(took_ns).max(AGAIN_NS).saturating_mul(2);
        let pause_ns = self.pause_ns.map_or(0, doubled).min(LONGEST_PAUSE_NS);
        *self = Self {
            abandoned: Some(log_position),
            pause_ns: Some(pause_ns),
            due_ns: now_ns + pause_ns,
            requests: 0,
        };
    }

    /// Notes that a snapshot at this position has begun, or has been copied.
    pub(super) fn on_replacement(&mut self, log_position: i64) {
        self.abandoned.take_if(|it| *it <= log_position);
    }

    /// Returns whether a request must be sent now.
    pub(super) const fn take_request(&mut self, now_ns: i64) -> bool {
        let is_due = self.abandoned.is_some() && now_ns >= self.due_ns;
        if is_due {
            (self.due_ns, self.requests) = (now_ns + AGAIN_NS, self.requests + 1);
        }
        is_due
    }

    /// Returns whether the last request is the first that shows that the leader ignores them.
    pub(super) const fn has_become_overdue(&self) -> bool {
        self.requests == STALL_NS / AGAIN_NS + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_that_are_always_abandoned_take_a_shrinking_share_of_the_time() {
        for took_s in [0, 1, 15, 600] {
            let (mut retake, mut now_s, mut attempts) = (Retake::default(), 0, 0);
            while now_s < 100_000 {
                (now_s, attempts) = (now_s + took_s, attempts + 1);
                retake.on_abandoned(attempts, took_s * AGAIN_NS, now_s * AGAIN_NS);
                let began_s = now_s;
                while !retake.take_request(now_s * AGAIN_NS) {
                    now_s += 1;
                }
                assert_eq!(now_s == began_s, attempts == 1);
                assert!(attempts == 1 || now_s - began_s >= 2 * took_s);
                retake.on_replacement(attempts + 1);
                assert!(!retake.take_request(i64::MAX / 2));
            }
            assert!((8..=17).contains(&attempts), "{took_s}: {attempts}");
        }
    }
}
