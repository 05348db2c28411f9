//! The wake-up (`AppendWaker`) that follows an append, for a driver whose idle threads are parked.
//!
//! For a network publication it wakes the driver to send the data. For an IPC publication the
//! driver has nothing to send, so it wakes only those driver threads that also run subscribers.

use taranis_runtime::wakers::RemoteWaker;

/// Wakes a parked driver to send appended data. For IPC, where the driver has nothing to send, it
/// wakes only those driver threads that also run subscribers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendWaker<'a> {
    pub(crate) remote_waker: &'a RemoteWaker,
    pub(crate) is_ipc: bool,
}

impl AppendWaker<'_> {
    #[inline]
    pub(crate) fn wake_consumers(self) {
        if self.is_ipc {
            self.remote_waker.wake_readers();
        } else {
            self.remote_waker.wake();
        }
    }
}
