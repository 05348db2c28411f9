//! A stand-in heartbeat for the client. While the client conductor's thread is stalled, another
//! thread updates the heartbeat counter so that the driver does not time the client out.

use std::sync::{Arc, Weak};

use taranis_runtime::{clock::Now, heartbeat::HeartbeatWriter, mem::Word64};

use super::heartbeat::find;
use crate::client::link::Link;

/// The time of the last stand-in heartbeat, in monotonic nanoseconds. The conductor reads it when
/// it resumes after a stall.
#[derive(Clone, Debug)]
pub(super) struct StandInTimestamp(Word64);

/// Writes the stand-in heartbeat. It holds only a weak reference, because the client may close at
/// any time.
#[derive(Debug)]
struct StandInWriter {
    link: Weak<Link>,
    stand_in: StandInTimestamp,
}

impl StandInTimestamp {
    pub(super) fn never() -> Self {
        Self(Word64::alone(i64::MIN))
    }

    pub(super) fn last_ns(&self) -> i64 {
        self.0.load_acquire()
    }

    /// Returns the writer that another thread uses to update this client's heartbeat.
    pub(super) fn writer(&self, link: &Arc<Link>) -> Box<dyn HeartbeatWriter> {
        Box::new(StandInWriter {
            link: Arc::downgrade(link),
            stand_in: self.clone(),
        })
    }
}

impl HeartbeatWriter for StandInWriter {
    fn beat(&mut self, now: Now) -> bool {
        let link = self.link.upgrade();
        let Some(link) = link.filter(|link| !link.signals.is_closed()) else {
            return false;
        };
        // A client that has sent no command yet has no counter, and cannot be timed out.
        if let Some(counter) = find(&link.counters, link.client_id) {
            counter.set(now.epoch_ms());
        }
        self.stand_in.0.store_release(now.mono_ns);
        true
    }
}
