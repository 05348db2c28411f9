//! The wake-up (`AppendWaker`) that follows an append, for a driver that has stopped polling the log
//! or whose idle threads are parked.

use std::sync::{
    Arc,
    atomic::{Ordering, compiler_fence},
};

use taranis_runtime::{mem::Word64, wakers::RemoteWaker};

use super::notice::AppendNotice;
use crate::{cnc::notifications::Notifier, log::Refused};

/// Wakes the driver to send appended data. For IPC, where the driver has nothing to send, it wakes
/// only those driver threads that also run subscribers.
#[derive(Debug)]
pub(crate) struct AppendWaker {
    notice: AppendNotice,
    sender: Notifier,
    remote_waker: Option<Arc<RemoteWaker>>,
    /// Zero while none of the threads that `remote_waker` would wake is parked.
    sleepers: Word64,
    is_ipc: bool,
    /// The position limit that has last refused an offer.
    refused_at: Word64,
}

impl AppendWaker {
    pub(crate) fn new(
        notice: AppendNotice,
        sender: Notifier,
        remote_waker: Option<Arc<RemoteWaker>>,
        is_ipc: bool,
    ) -> Self {
        let sleepers = remote_waker.as_ref().map(|waker| waker.sleepers(is_ipc));
        Self {
            notice,
            sender,
            remote_waker,
            sleepers: sleepers.unwrap_or_else(|| Word64::alone(0)),
            is_ipc,
            refused_at: Word64::alone(-1),
        }
    }

    /// Makes sure that the driver notices a refusal that is news: the padding at the end of a term, or that the
    /// publisher has reached a limit. Subscribers wake the driver as they make room.
    #[cold]
    pub(crate) fn on_refusal(&self, refused: Refused, limit: i64) {
        // Relaxed: a race costs one more wake-up.
        let is_new_limit = self.refused_at.load_relaxed() != limit;
        if refused == Refused::AdminAction {
            self.wake_consumers();
        } else if is_new_limit {
            self.refused_at.store_release(limit);
            self.wake_consumers();
        }
    }

    /// Makes sure that the driver notices an append.
    #[inline]
    pub(crate) fn wake_consumers(&self) {
        // A CPU fence would cost more than the append. Without it, this can miss a thread that is
        // just announcing its park, which therefore checks for work again a few microseconds later.
        compiler_fence(Ordering::SeqCst);
        if self.notice.is_requested() || self.sleepers.load_relaxed() != 0 {
            self.wake();
        }
    }

    /// This function is kept out of line, so that offers stay short while the driver polls.
    #[cold]
    fn wake(&self) {
        if self.notice.is_requested() && self.notice.take_request() {
            self.sender.notify();
        }
        match &self.remote_waker {
            Some(waker) if self.is_ipc => waker.wake_readers(),
            Some(waker) => waker.wake(),
            None => {}
        }
    }
}
