//! The baseline for shared-memory transports: two threads pass cache lines between their cores. The
//! near thread sends, and the far thread echoes or receives.
//!
//! | word | only writer | ordering | reader |
//! |---|---|---|---|
//! | `there`, `lines` | near thread | release | far thread, acquire |
//! | `back`, `taken` | far thread | release | near thread, acquire |

#![expect(
    clippy::disallowed_types,
    reason = "the baseline uses raw atomics, because a handle would occupy extra cache lines"
)]

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
};

use taranis_runtime::mem::{Region, Word64};

use crate::{
    aeron_wire::FRAGMENTS,
    error::BenchError,
    measured::{Flow, Trips},
    pair::{Pair, Waiter},
    rig::TERM_LENGTH,
    round_trip::Plan,
    throughput,
};

/// The distance in bytes between the two words that the threads exchange in a round trip. It is two
/// cache lines, because processors prefetch lines in pairs.
const APART: usize = 128;
/// The number of round trips per clock read. A clock read takes about as long as a round trip.
const TRIPS_PER_READ: u64 = 100;
/// The length of a cache line in bytes.
const LINE: usize = 64;

/// Allocates `count` words that are `apart` bytes apart.
fn words(count: usize, apart: usize) -> Vec<Word64> {
    let region = Region::heap(count * apart);
    (0..count)
        .map(|at| {
            region
                .word64(at * apart)
                .expect("each word is aligned and inside")
        })
        .collect()
}

/// Measures round trips of one word between two cores. Each recorded value is the mean of 100
/// trips.
pub(crate) fn ping_pong(pair: &Pair<'_>, trips: u64) -> Result<Trips, BenchError> {
    let words = words(2, APART);
    let (there, back) = (&words[0], &words[1]);
    let reads = trips.div_ceil(TRIPS_PER_READ);
    let warmup = reads / 10 + 1;
    let last = ((warmup + reads) * TRIPS_PER_READ) as i64;
    let (recorded, ()) = pair.run(
        |waiter| {
            let mut recorded = Trips::new();
            let (mut number, clock) = (0, waiter.clock);
            for read in 0..warmup + reads {
                let start_ns = clock.ns();
                for _ in 0..TRIPS_PER_READ {
                    number += 1;
                    there.store_release(number); // SYNC floor-there
                    wait(waiter, || back.load_acquire() == number)?; // SYNC floor-back
                }
                if read >= warmup {
                    recorded.record((clock.ns() - start_ns) / TRIPS_PER_READ);
                }
            }
            Ok(recorded)
        },
        |waiter| {
            for number in 1..=last {
                wait(waiter, || there.load_acquire() == number)?; // SYNC floor-there
                back.store_release(number); // SYNC floor-back
            }
            Ok(())
        },
    )?;
    Ok(recorded)
}

/// Measures one-way throughput over a ring of cache lines. The ring is half a term long, like a
/// publication's window.
pub(crate) fn ring_throughput(pair: &Pair<'_>, plan: Plan) -> Result<Flow, BenchError> {
    let ring = Ring::of(TERM_LENGTH / 2);
    let mut limit = 0;
    let put = |number| Ok(ring.put(number, plan.size, &mut limit));
    let take = |next: &mut u64| Ok(ring.take(next, plan.size));
    throughput::measure(pair, plan, put, take).map(|(flow, _)| flow)
}

/// A single-producer, single-consumer ring of cache lines. Only one word of each line is written
/// and read, which transfers the whole line between cores.
pub(crate) struct Ring {
    lines: Box<[Line]>,
    taken: Line,
}

#[repr(align(64))]
struct Line(AtomicU64);

impl Ring {
    /// Creates a ring with a capacity of `bytes`.
    pub(crate) fn of(bytes: usize) -> Self {
        let line = || Line(AtomicU64::new(0));
        Self {
            lines: (0..bytes / LINE).map(|_| line()).collect(),
            taken: line(),
        }
    }

    /// Writes message `number`, or returns `false` if the ring is full. `limit` is the producer's
    /// cached write limit.
    #[inline]
    pub(crate) fn put(&self, number: u64, size: usize, limit: &mut u64) -> bool {
        let its = lines_of(number, size);
        if its.end > *limit {
            // SYNC floor-taken
            *limit = self.taken.0.load(Ordering::Acquire) + self.lines.len() as u64;
            if its.end > *limit {
                return false;
            }
        }
        for number in its {
            self.line(number).store(number + 1, Ordering::Release); // SYNC floor-line
        }
        true
    }

    /// Consumes up to one poll's worth of messages, starting at `next`. Advances `next` and returns
    /// the number of messages consumed.
    #[inline]
    pub(crate) fn take(&self, next: &mut u64, size: usize) -> usize {
        // SYNC floor-line
        let is_full = |number: u64| self.line(number).load(Ordering::Acquire) == number + 1;
        // Check the message's last cache line first. Reading a line that has not been written yet
        // would take it away from the producer's cache.
        let is_there = |its: Range<u64>| is_full(its.end - 1) && its.into_iter().all(is_full);
        let first = *next;
        while *next < first + FRAGMENTS as u64 && is_there(lines_of(*next, size)) {
            *next += 1;
        }
        if *next > first {
            let taken = lines_of(*next, size).start;
            self.taken.0.store(taken, Ordering::Release); // SYNC floor-taken
        }
        (*next - first) as usize
    }

    #[inline]
    fn line(&self, number: u64) -> &AtomicU64 {
        &self.lines[(number % self.lines.len() as u64) as usize].0
    }
}

fn lines_of(number: u64, size: usize) -> Range<u64> {
    let count = size.div_ceil(LINE) as u64;
    number * count..(number + 1) * count
}

#[inline]
fn wait(waiter: &mut Waiter, mut condition: impl FnMut() -> bool) -> Result<(), BenchError> {
    while !condition() {
        waiter.idle(0)?;
    }
    waiter.record_progress();
    Ok(())
}
