//! What `tuning.low_latency` changes in a node, and the part of it that every driver gets.

use taranis_runtime::{
    config::Bytes,
    invoker::BackendMaker,
    io::granted_buffers,
    mem::resident::{lock_memory, reserve_heap},
};
use taranis_transport::driver::DriverSettings;

use super::settings::NodeSettings;

/// The length of socket buffers and receiver windows.
const BUFFER_LENGTH: u64 = 2 << 20;

/// Returns the length that the profile asks for each socket buffer, if the settings select it.
pub fn low_latency_buffer_length(settings: &NodeSettings) -> Option<u64> {
    settings.tuning.low_latency.then_some(BUFFER_LENGTH)
}

/// Enlarges the driver's receive buffers and its window, and for the profile its send buffers, as far as
/// the kernel allows. What the user has chosen stays.
///
/// A stream carries one window per round trip. With Aeron's 128 KiB, a busy leader would wait for the status
/// messages of its followers, and a backup 40 ms away would get 3 MB/s.
pub(super) fn widen(driver: &mut DriverSettings, settings: &NodeSettings) {
    let (receive, send) = granted_buffers(BUFFER_LENGTH).unwrap_or_default();
    let at_least = |default: Bytes, wanted: u64| Bytes(default.0.max(wanted));
    let receive = at_least(driver.receive_buffer(), receive);
    let receive = driver.socket_so_rcvbuf.get_or_insert(receive).0;
    if settings.tuning.low_latency {
        let send = at_least(driver.send_buffer(), send);
        driver.socket_so_sndbuf.get_or_insert(send);
    }
    let window = at_least(driver.initial_window(), receive.min(BUFFER_LENGTH));
    driver.rcv_initial_window_length.get_or_insert(window);
}

/// Locks the process's memory, or warns that it cannot.
pub(super) fn lock() {
    if let Err(error) = lock_memory() {
        tracing::warn!(
            "tuning.low_latency cannot lock memory, so a thread may wait for a page: {error}"
        );
    }
}

/// Makes the thread that creates this backend grow its heap first.
pub(super) fn with_reserved_heap(backend: BackendMaker) -> BackendMaker {
    Box::new(|| {
        let backend = backend();
        reserve_heap();
        backend
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Flag;

    /// Returns the receive buffer and the window.
    fn widened(flags: &[&str]) -> (u64, u64) {
        let flags: Vec<_> = flags.iter().map(|it| Flag::parse(it).unwrap()).collect();
        let settings = NodeSettings::read(&[], |_| None, &flags).unwrap();
        let mut driver = settings.driver.clone();
        widen(&mut driver, &settings);
        assert!(driver.contradictions().is_empty());
        (driver.receive_buffer().0, driver.initial_window().0)
    }

    #[test]
    fn the_window_grows_with_the_buffer_and_chosen_values_stay() {
        const ON: &str = "tuning.low_latency=true";
        let (buffer, window) = widened(&[]);
        assert!(buffer > 128 << 10 && window == buffer, "{buffer} {window}");
        assert_eq!(widened(&[ON]), (buffer, window));
        assert_eq!(
            widened(&["driver.socket_so_rcvbuf=128k"]),
            (128 << 10, 128 << 10)
        );
        let member = [
            "cluster.members=0,a:1,a:2,a:3,a:4,a:5",
            "cluster.member_id=0",
        ];
        assert_eq!(widened(&member), (buffer, window));
        assert_eq!(
            widened(&[ON, "driver.socket_so_rcvbuf=256k"]),
            (256 << 10, 256 << 10)
        );
        assert_eq!(
            widened(&[ON, "driver.rcv_initial_window_length=128k"]),
            (buffer, 128 << 10)
        );
    }
}
