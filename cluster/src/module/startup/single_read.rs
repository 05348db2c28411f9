//! Lets a node start with a single read of its services' snapshots.
//!
//! A service cannot forget half a snapshot, so the module otherwise reads it first, to skip it if it is damaged.
//! A supervisor can replace the service instead. If a load fails, the node then starts again with both reads.
//! A note in the mark file has the same effect on the next process, in case the failure ends this one.

use taranis_runtime::mem::{Region, Word64};

/// The halt reason of a node whose load has failed.
pub(crate) const NEEDS_CHECK: &str =
    "has failed while a snapshot was loaded; the next start checks that snapshot first";

/// The state that a consensus module shares with its node.
#[derive(Clone, Debug)]
pub(crate) struct SingleRead {
    /// Whether a supervisor starts the node again after a snapshot install.
    pub(crate) is_supervised: bool,
    /// Whether a supervisor starts the node again after a failed load.
    pub(crate) may_restart: bool,
    /// The first byte of this part of the module's mark file is 1 from the start of a load until one succeeds.
    pub(crate) note: Option<Region>,
    /// The number of services in this process. The builder counts them before any thread starts.
    services: Word64,
    /// The module sets this to 1 while services load a snapshot that it has not read.
    is_loading: Word64,
}

impl Default for SingleRead {
    fn default() -> Self {
        Self {
            is_supervised: false,
            may_restart: false,
            note: None,
            services: Word64::alone(0),
            is_loading: Word64::alone(0),
        }
    }
}

impl SingleRead {
    pub(crate) fn add_service(&self) {
        self.services.add_release(1);
    }

    /// Returns whether the node can start all its services again without an operator.
    pub(super) fn restarts_services(&self, service_count: usize) -> bool {
        self.is_supervised && usize::try_from(self.services.load_acquire()) == Ok(service_count)
    }

    pub(super) fn is_allowed(&self, service_count: usize) -> bool {
        let mut byte = [1];
        self.may_restart
            && self.restarts_services(service_count)
            && self
                .note
                .as_ref()
                .is_some_and(|it| it.read(0, &mut byte).is_ok())
            && byte == [0]
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.is_loading.load_acquire() != 0
    }

    pub(super) fn set_loading(&self, is_loading: bool) {
        self.is_loading.store_release(is_loading.into());
        if let Some(note) = &self.note {
            // The write cannot fail, because no note is empty.
            let _ = note.write(0, &[is_loading.into()]);
        }
    }
}
