//! Wake-ups from a reader to a parked driver. The reader wakes the driver once per fixed number of
//! consumed bytes (a stride), so that limits are raised before the window is used up.

use std::sync::Arc;

use taranis_runtime::wakers::RemoteWaker;

/// Returns the number of bytes that a reader consumes between wake-ups of a parked driver.
///
/// This is at most an eighth of the default window. For IPC that window is at least half a term.
/// For a network stream it is the receiver window: 128 KiB, or half a term if that is less.
pub(super) fn stride(is_ipc: bool, term_length: i32) -> i32 {
    let stride = term_length / 16;
    if is_ipc {
        stride
    } else {
        stride.min(16 * 1024)
    }
}

/// Wakes the driver once per stride, so that it raises limits and sends status messages before a
/// window is exhausted.
#[derive(Clone, Debug)]
pub(crate) struct Strides {
    /// The log2 of the stride. Positions in the same stride are equal when shifted right by this.
    shift: u32,
    remote_waker: Option<Arc<RemoteWaker>>,
}

impl Strides {
    /// Creates an instance that never wakes a driver.
    pub(super) fn silent() -> Self {
        Self {
            shift: i64::BITS - 1,
            remote_waker: None,
        }
    }

    /// Creates an instance with a stride of `bytes`, rounded down to a power of two.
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

    /// A reader wakes the driver at least eight times per window, so that status messages and new
    /// limits are not late. This assumes Aeron's defaults for the receiver window and for the
    /// progress that triggers a status message.
    #[test]
    fn a_reader_wakes_the_driver_at_least_eight_times_per_window() {
        for term_length in (16..=30).map(|power| 1 << power) {
            let window = (128 * 1024).min(term_length / 2);
            assert!(stride(false, term_length) <= window / 8, "{term_length}");
            assert!(stride(true, term_length) <= term_length / 16);
        }
    }
}
