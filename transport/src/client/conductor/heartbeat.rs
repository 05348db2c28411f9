//! The client's heartbeat, a counter that the driver allocates on the client's first command
//! (spec 05 §1.5).

use taranis_runtime::mem::counters::{AtomicCounter, CountersReader};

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
}

impl Heartbeat {
    pub(super) fn new(client_id: i64, client_name: String) -> Self {
        Self {
            client_id,
            client_name,
            counter: None,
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
        if !self.is_ours(counters, counter_id) {
            return Err(ClientError::HeartbeatCounterGone { counter_id });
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
        if let Some(label) = self.counter.as_ref().and_then(|it| counters.label(it.id())) {
            label.append(&format!(" name={} {VERSION_INFO}", self.client_name));
        }
    }

    fn is_ours(&self, counters: &CountersReader, counter_id: i32) -> bool {
        counters.get(counter_id).is_some_and(|counter| {
            counter.type_id() == type_id::CLIENT_HEARTBEAT
                && heartbeat_client_id(&counter.key()) == self.client_id
        })
    }
}

/// Returns the heartbeat counter of a client, if the driver has allocated it.
pub(super) fn find(counters: &CountersReader, client_id: i64) -> Option<AtomicCounter> {
    let mut of_type = counters
        .iter()
        .filter(|counter| counter.type_id() == type_id::CLIENT_HEARTBEAT);
    let found = of_type.find(|counter| heartbeat_client_id(&counter.key()) == client_id)?;
    counters.atomic(found.id())
}
