//! Wake-ups from a reader to a parked driver. The reader wakes the driver once per fixed number of
//! consumed bytes (a stride), so that limits are raised before the window is used up.

use std::sync::Arc;

use taranis_runtime::wakers::RemoteWaker;

/// How far a reader gets before a driver that waits is to hear of it: an eighth of the way that its publisher may be ahead. Over IPC that
/// is half a term at least; over a network it is the receiver's window, 128 KiB unless told, and no more than half a term.
pub(super) fn stride(is_ipc: bool, term_length: i32) -> i32 {
    let stride = term_length / 16;
    if is_ipc {
        stride
    } else {
        stride.min(16 * 1024)
    }
}

/// Knocks at the driver's gate once a stride: then the driver raises limits and sends status messages before a window is used up.
#[derive(Clone, Debug)]
pub(super) struct Strides {
    /// Positions of one stride are equal without that many bits.
    shift: u32,
    remote_waker: Option<Arc<RemoteWaker>>,
}

impl Strides {
    /// Nobody is to hear of them.
    pub(super) fn silent() -> Self {
        Self {
            shift: i64::BITS - 1,
            remote_waker: None,
        }
    }

    /// Strides of about so many bytes.
    pub(super) fn new(bytes: i32, remote_waker: Arc<RemoteWaker>) -> Self {
        Self {
            shift: bytes.cast_unsigned().max(1).ilog2(),
            remote_waker: Some(remote_waker),
        }
    }

    #[inline]
    pub(super) fn moved(&self, from: i64, to: i64) {
        if (from ^ to) >> self.shift != 0 {
            self.wake();
        }
    }

    #[cold]
    fn wake(&self) {
        if let Some(remote_waker) = &self.remote_waker {
            remote_waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A receiver's window, and what its driver promises anew at a time, are Aeron's defaults.
    #[test]
    fn a_driver_that_waits_hears_of_all_it_may_promise() {
        for term_length in (16..=30).map(|power| 1 << power) {
            let window = (128 * 1024).min(term_length / 2);
            assert!(stride(false, term_length) <= window / 8, "{term_length}");
            assert!(stride(true, term_length) <= term_length / 16);
        }
    }
}
