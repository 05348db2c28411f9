//! A stand-in heartbeat for the client. While the client conductor's thread is stalled, another
//! thread updates the heartbeat counter so that the driver does not time the client out.

use std::sync::{Arc, Weak};

use taranis_runtime::{clock::Now, heartbeat::HeartbeatWriter, mem::Word64};

use super::heartbeat::find;
use crate::client::link::Link;

/// When the heartbeat was given in the conductor's place last, in monotonic nanoseconds: what the conductor is told when it has turns again.
#[derive(Clone, Debug)]
pub(super) struct Kept(Word64);

/// Gives the heartbeat. It needs no handle on the client, which may end at any time.
#[derive(Debug)]
struct Keeper {
    link: Weak<Link>,
    kept: Kept,
}

impl Kept {
    pub(super) fn never() -> Self {
        Self(Word64::alone(i64::MIN))
    }

    pub(super) fn last_ns(&self) -> i64 {
        self.0.load_acquire()
    }

    /// Who gives it from now on.
    pub(super) fn keeper(&self, link: &Arc<Link>) -> Box<dyn HeartbeatWriter> {
        Box::new(Keeper {
            link: Arc::downgrade(link),
            kept: self.clone(),
        })
    }
}

impl HeartbeatWriter for Keeper {
    fn beat(&mut self, now: Now) -> bool {
        let link = self.link.upgrade();
        let Some(link) = link.filter(|link| !link.signals.is_closed()) else {
            return false;
        };
        // A client that has not asked for anything yet has no counter, and is missed by nobody.
        if let Some(counter) = find(&link.counters, link.client_id) {
            counter.set(now.epoch_ms());
        }
        self.kept.0.store_release(now.mono_ns);
        true
    }
}
