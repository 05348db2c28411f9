//! A loom model of the waker protocol, which must not let a thread sleep while it has work.

use loom::{
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};
use taranis_runtime::wakers::Waiting;

use crate::explore;

/// The bit that identifies the sleeping thread.
const WAITER: u64 = 1 << 5;

/// A model of an edge-triggered eventfd that is never read: epoll reports it once after each write.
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

    /// Polls without blocking, which consumes any pending edge.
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

/// Two threads publish work while a third polls and goes to sleep. A missed wake-up is a deadlock,
/// which loom detects.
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
