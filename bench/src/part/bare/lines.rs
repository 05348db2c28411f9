//! The floors of IPC throughput: cache lines that pass from one core to the other.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::{
    error::BenchError,
    floor::Ring,
    pair::Pair,
    part::{
        batch::{BATCH, BLOCK},
        command::TimedPlan,
        timed::{self, MessageCount},
    },
    wire::HEADER,
};

const WORD: usize = 8;

/// Measures throughput over a ring of cache lines, with at most `window` bytes in flight. Each
/// message includes space for an Aeron header.
pub(in crate::part) fn one_by_one(
    pair: &Pair<'_>,
    plan: TimedPlan,
    window: usize,
) -> Result<String, BenchError> {
    let (ring, framed, mut limit) = (Ring::of(window), plan.longest() + HEADER, 0);
    let put = |number| Ok(ring.put(number, framed, &mut limit));
    let take = |taken: &mut MessageCount| {
        let work = ring.take(&mut taken.next, framed);
        taken.bytes += (work * plan.longest()) as u64;
        Ok(work)
    };
    timed::throughput(pair, plan, put, take)
}

/// A count of batches, on a pair of cache lines of its own.
#[derive(Default)]
#[repr(align(128))]
struct Count(AtomicU64);

/// Measures throughput over three terms of twice the window each. The writer fills whole frames and
/// moves its tail once per batch, and the reader checks each message's number.
pub(in crate::part) fn in_batches(
    pair: &Pair<'_>,
    plan: TimedPlan,
    window: usize,
) -> Result<String, BenchError> {
    let frame = (HEADER + plan.longest()).next_multiple_of(HEADER) / WORD;
    let batch = BATCH * frame;
    let in_flight = (window / (batch * WORD)).max(1) as u64;
    let per_block = (BLOCK / (batch * WORD)).max(1) as u64;
    let batches = 6 * in_flight;
    let words: Vec<_> = (0..batches * batch as u64).map(AtomicU64::new).collect();
    let frames = |number: u64| {
        let start = (number % batches) as usize * batch;
        (words[start..start + batch].chunks_exact(frame)).zip(number * BATCH as u64..)
    };
    let (written, read) = (Count::default(), Count::default());
    let (mut next, mut limit) = (0, 0);
    let put = || {
        if next == limit {
            limit = read.0.load(Ordering::Acquire) + in_flight; // SYNC bench-batch-read
            return Ok(usize::from(next < limit));
        }
        for (frame, number) in frames(next) {
            for word in frame {
                word.store(number, Ordering::Relaxed);
            }
        }
        next += 1;
        written.0.store(next, Ordering::Release); // SYNC bench-batch-written
        Ok(BATCH)
    };
    let take = |taken: &mut MessageCount| {
        let first = taken.next / BATCH as u64;
        let end = written.0.load(Ordering::Acquire); // SYNC bench-batch-written
        let end = end.min(first + per_block);
        let is_ordered = (first..end).all(|batch| {
            frames(batch).all(|(it, number)| it[HEADER / WORD].load(Ordering::Relaxed) == number)
        });
        taken.check(is_ordered)?;
        if end > first {
            read.0.store(end, Ordering::Release); // SYNC bench-batch-read
        }
        taken.next = end * BATCH as u64;
        taken.bytes = taken.next * plan.longest() as u64;
        Ok((end - first) as usize)
    };
    timed::flow(pair, plan, || Ok(put), || Ok(take))
}
