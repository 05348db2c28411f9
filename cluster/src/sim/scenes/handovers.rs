//! What a client notices of a leader that hands over (09 §19.4 H).

use super::stage::Stage;
use crate::node::ThreadingMode;

/// Of ten that are allowed; the rest is for a disk that falters.
#[test]
fn no_answer_takes_four_milliseconds() {
    for (seed, mode) in [(1, ThreadingMode::OneCore), (2, ThreadingMode::Dedicated)] {
        let mut stage = Stage::new(seed);
        stage.mode = mode;
        stage.log_channel = "aeron:udp?term-length=1m";
        stage.start_all();
        stage.call(1);
        let waits_ns = [1, 2, 1, 1].map(|step| {
            let next = (stage.settle() + step) % 3;
            stage.calls.longest_ns.set(0);
            stage.calls.left.set(i64::MAX);
            stage.until("it calls", |stage| stage.calls.longest_ns.get() > 0);
            stage.observer.order_transfer(Some(next as i32)).unwrap();
            stage.until("it leads", |stage| stage.observer.leader() == Some(next));
            stage.call(3);
            stage.calls.longest_ns.get()
        });
        assert!(
            waits_ns.iter().all(|ns| *ns < 4_000_000),
            "{mode:?}: {waits_ns:?}"
        );
    }
}
