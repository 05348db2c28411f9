//! The client's heartbeat, a counter that the driver allocates on the client's first command
//! (spec 05 §1.5).

use taranis_runtime::mem::counters::{AtomicCounter, Counter, CountersReader, HeldCounter, Label};

use crate::{
    client::error::ClientError,
    counters::{VERSION_INFO, heartbeat_client_id, type_id},
};

/// Finds the client's heartbeat counter and keeps it updated.
#[derive(Debug)]
pub(super) struct Heartbeat {
    client_id: i64,
    client_name: String,
    counter: Option<AtomicCounter>,
    /// Keeps the driver from reusing the counter while this thread or its stand-in may write to it.
    hold: Option<HeldCounter>,
}

impl Heartbeat {
    pub(super) fn new(client_id: i64, client_name: String) -> Self {
        Self {
            client_id,
            client_name,
            counter: None,
            hold: None,
        }
    }

    /// Updates the heartbeat counter. Returns `false` if the driver has not allocated it yet.
    ///
    /// # Errors
    /// [`ClientError::HeartbeatCounterGone`] if the driver has freed the counter. It must not be
    /// written then, because its id may have been reused.
    pub(super) fn beat(
        &mut self,
        counters: &CountersReader,
        epoch_ms: i64,
    ) -> Result<bool, ClientError> {
        self.find_and_label(counters);
        let Some(counter) = &self.counter else {
            return Ok(false);
        };
        let counter_id = counter.id();
        let current = counters.get(counter_id);
        if !current.is_some_and(|it| is_heartbeat_of(&it, self.client_id)) {
            return Err(ClientError::HeartbeatCounterGone { counter_id });
        }
        if self.hold.is_none() {
            self.hold = HeldCounter::take(counters, counter_id, |id, _| id == self.client_id);
        }
        counter.set(epoch_ms);
        Ok(true)
    }

    /// Looks up the heartbeat counter unless it is already known, and appends the client's name and
    /// version to its label. A Taranis driver recognises Taranis clients by this label, and chooses
    /// IPC window lengths accordingly.
    pub(super) fn find_and_label(&mut self, counters: &CountersReader) {
        if self.counter.is_some() {
            return;
        }
        self.counter = find(counters, self.client_id);
        if let Some(label) = self
            .counter
            .as_ref()
            .and_then(|it| Label::find(counters, it.id()))
        {
            label.append(&format!(" name={} {VERSION_INFO}", self.client_name));
        }
    }
}

/// Returns the heartbeat counter of a client, if the driver has allocated it.
pub(super) fn find(counters: &CountersReader, client_id: i64) -> Option<AtomicCounter> {
    let found = counters.iter().find(|it| is_heartbeat_of(it, client_id))?;
    AtomicCounter::find(counters, found.id())
}

fn is_heartbeat_of(counter: &Counter<'_>, client_id: i64) -> bool {
    counter.type_id() == type_id::CLIENT_HEARTBEAT
        && heartbeat_client_id(&counter.key()) == client_id
}
