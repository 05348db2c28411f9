//! Liveness tracking for the receivers of a publication (spec 03 §2.3.4, §2.7). It does no I/O, and
//! the caller passes in the time.

/// The number of receivers for which memory is preallocated.
const RESERVED: usize = 64;
/// The maximum number of tracked receivers. Receiver ids come from the network, so further
/// receivers are not tracked individually.
const LIMIT: usize = 1024;

/// The receivers that have recently sent a status message.
#[derive(Debug)]
pub(super) struct Receivers {
    list: Vec<LiveReceiver>,
}

#[derive(Clone, Copy, Debug)]
struct LiveReceiver {
    id: i64,
    last_activity_ns: i64,
}

impl Receivers {
    pub(super) fn new() -> Self {
        Self {
            list: Vec::with_capacity(RESERVED),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Records a status message from receiver `id`.
    pub(super) fn record_activity(&mut self, id: i64, now_ns: i64) {
        if let Some(known) = self.list.iter_mut().find(|one| one.id == id) {
            known.last_activity_ns = now_ns;
        } else if self.list.len() < LIMIT {
            self.list.push(LiveReceiver {
                id,
                last_activity_ns: now_ns,
            });
        }
    }

    /// Removes a receiver, and returns whether it was tracked.
    pub(super) fn left(&mut self, id: i64) -> bool {
        let before = self.list.len();
        self.list.retain(|one| one.id != id);
        self.list.len() != before
    }

    /// Removes the receivers that have been silent for `timeout_ns`.
    pub(super) fn expire(&mut self, timeout_ns: i64, now_ns: i64) {
        self.list
            .retain(|one| one.last_activity_ns.saturating_add(timeout_ns) > now_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_lives_until_it_leaves_or_is_silent_for_the_timeout() {
        let mut receivers = Receivers::new();
        receivers.record_activity(1, 0);
        receivers.record_activity(2, 0);
        receivers.record_activity(1, 5);
        receivers.expire(10, 10);
        assert!(!receivers.left(2));
        assert!(!receivers.is_empty());
        assert!(receivers.left(1));
        assert!(receivers.is_empty());
    }

    #[test]
    fn the_number_of_tracked_receivers_is_bounded() {
        let mut receivers = Receivers::new();
        for id in 0..100_000 {
            receivers.record_activity(id, 0);
        }
        assert_eq!(receivers.list.len(), LIMIT);
    }
}
