//! Frees the wake-up slots of clients that have died. A slot is a client's entry in the driver's
//! cross-process wake-up mechanism.
//!
//! A client takes its slot when it connects, but the driver learns of the client only with its
//! first command. A slot whose client is unknown therefore belongs to a client that has timed out,
//! that was killed before its first command, or that has not sent one yet. A live client that loses
//! its slot in this way takes another with its first heartbeat.

use taranis_runtime::wakers::WakerRegistry;

#[derive(Debug, Default)]
pub(crate) struct WakeSlots {
    /// The clients that had a slot and were unknown at the last check.
    suspects: Vec<i64>,
}

impl WakeSlots {
    /// Frees each slot whose client was unknown at this check and at the one before. The delay
    /// gives a client that has just connected time for its first command.
    pub(super) fn check(&mut self, waker_registry: &WakerRegistry, is_known: impl Fn(i64) -> bool) {
        let before = std::mem::take(&mut self.suspects);
        waker_registry.retain_remote_wakers(|client_id| {
            if is_known(client_id) {
                return true;
            }
            let is_new = !before.contains(&client_id);
            if is_new {
                self.suspects.push(client_id);
            }
            is_new
        });
    }
}
