//! Interoperability runs (`InteropRun`) between Taranis and Aeron, in which the receiving end
//! verifies every byte. CI counts the `peer-row` lines that they print.

#![expect(
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a run prints its result, uses real time, and holds a lock against other runs"
)]

use std::{
    cell::Cell,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use taranis_transport::client::{Refused, Subscription};

use crate::content::Content;

/// The seed from which both ends generate the messages.
pub(crate) const SEED: u64 = 20_111;
/// The time without progress after which a run fails.
const DEADLINE: Duration = Duration::from_secs(60);

/// One interoperability run. A run keeps two cores busy, so only one runs at a time.
pub(crate) struct InteropRun {
    pub(crate) count: u32,
    begun: Instant,
    /// The time at which a message was last sent or received.
    moved: Cell<Instant>,
    _turn: MutexGuard<'static, ()>,
}

impl InteropRun {
    /// Starts a run of `TARANIS_PEER_MESSAGES` messages, but no more than `most`. The default is
    /// 100,000, or 10,000 in a debug build.
    pub(crate) fn begin(most: u32) -> Self {
        static ROWS: Mutex<()> = Mutex::new(());
        let turn = ROWS.lock().unwrap_or_else(PoisonError::into_inner);
        let default = if cfg!(debug_assertions) {
            10_000
        } else {
            100_000
        };
        let count = std::env::var("TARANIS_PEER_MESSAGES")
            .map_or(default, |count| count.parse().unwrap())
            .min(most);
        Self {
            count,
            begun: Instant::now(),
            moved: Cell::new(Instant::now()),
            _turn: turn,
        }
    }

    /// Offers all messages, and returns their total length in bytes.
    pub(crate) fn send(&self, mut offer: impl FnMut(&[u8]) -> Result<i64, Refused>) -> u64 {
        let mut content = Content::new(SEED);
        let mut bytes = 0;
        for number in 0..self.count {
            let message = content.message(number);
            bytes += message.len() as u64;
            while let Err(refused) = offer(message) {
                assert!(refused.is_temporary(), "message {number}: {refused}");
                self.pause(number);
            }
            self.moved.set(Instant::now());
        }
        bytes
    }

    /// Reads and verifies all messages, and returns their total length in bytes.
    pub(crate) fn read(&self, subscription: &mut Subscription) -> u64 {
        let mut content = Content::new(SEED);
        let (mut number, mut bytes) = (0, 0);
        while number < self.count {
            let fragments = subscription.poll(64, |message| {
                assert_eq!(message.payload, content.message(number), "message {number}");
                bytes += message.payload.len() as u64;
                number += 1;
            });
            if fragments == 0 {
                self.pause(number);
            } else {
                self.moved.set(Instant::now());
            }
        }
        bytes
    }

    fn pause(&self, number: u32) {
        let waited = self.moved.get().elapsed();
        assert!(waited < DEADLINE, "no progress at message {number}");
        thread::sleep(Duration::from_micros(50));
    }

    /// Prints the line that reports a successful run.
    pub(crate) fn end(self, peer: &str, direction: &str, transport: &str, bytes: u64) {
        println!(
            "peer-row: peer={peer} direction={direction} transport={transport} messages={} bytes={bytes} seconds={:.1}",
            self.count,
            self.begun.elapsed().as_secs_f64()
        );
    }
}
