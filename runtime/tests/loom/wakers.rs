//! Bells: nobody waits while there is work for it.

use loom::{
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};
use taranis_runtime::wakers::Waiting;

use crate::explore;

/// The bit of the one that waits.
const WAITER: u64 = 1 << 5;

/// An eventfd that nobody reads, as epoll tells of it: once for each time that it was written.
#[derive(Default)]
struct Edge {
    is_new: Mutex<bool>,
    written: Condvar,
}

impl Edge {
    fn write(&self) {
        *self.is_new.lock().unwrap() = true;
        self.written.notify_one();
    }

    /// Looks without waiting.
    fn look(&self) {
        *self.is_new.lock().unwrap() = false;
    }

    fn wait(&self) {
        let mut is_new = self.is_new.lock().unwrap();
        while !*is_new {
            is_new = self.written.wait(is_new).unwrap();
        }
        *is_new = false;
    }
}

/// Two threads do something for a third, which looks, finds nothing or one of it, and waits. Whoever waits for ever is a deadlock, which
/// loom finds.
#[test]
fn work_that_is_done_while_a_thread_goes_to_sleep_wakes_it() {
    explore(3, || {
        let waiting = Arc::new(Waiting::new());
        let edge = Arc::new(Edge::default());
        let work = Arc::new(AtomicUsize::new(0));
        let workers = [1, 2].map(|part| {
            let (waiting, edge, work) = (waiting.clone(), edge.clone(), work.clone());
            thread::spawn(move || {
                work.fetch_add(part, Ordering::Relaxed);
                if waiting.take(u64::MAX) == WAITER {
                    edge.write();
                }
            })
        });
        let mut seen = 0;
        while seen != 3 {
            waiting.announce(WAITER);
            edge.look();
            let found = work.load(Ordering::Relaxed);
            if found == seen && waiting.is_announced(WAITER) {
                edge.wait();
            }
            waiting.withdraw(WAITER);
            seen = found;
        }
        for worker in workers {
            worker.join().unwrap();
        }
    });
}
