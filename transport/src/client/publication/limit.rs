//! The counter that tells a publisher how far it may write.

use taranis_runtime::mem::Word64;

use crate::cnc::Cnc;

/// A publication's `pub-lmt` counter. Every offer reads it, so this checks only the registration id, which is
/// in the same cache line. A freed counter keeps a valid limit until its id is reused.
#[derive(Debug)]
pub(crate) struct PositionLimit {
    value: Word64,
    registration_id: Word64,
    registered_as: i64,
}

impl PositionLimit {
    /// Returns `None` if the id is out of range.
    pub(crate) fn open(cnc: &Cnc, counter_id: i32) -> Option<Self> {
        let registration_id = cnc.counter_registration_id(counter_id)?;
        Some(Self {
            value: cnc.counter_value(counter_id)?,
            registered_as: registration_id.load_acquire(),
            registration_id,
        })
    }

    /// Returns the limit, or `None` if the driver has reused the counter.
    #[inline]
    pub(super) fn get(&self) -> Option<i64> {
        // SYNC counter-reuse: if the value belongs to the next counter, its id is visible too.
        let limit = self.value.load_acquire();
        (self.registration_id.load_relaxed() == self.registered_as).then_some(limit)
    }
}
