//! The throughput benchmark. One thread (`near`) sends as fast as it can, and another (`far`)
//! receives.

use std::ops::Range;

use taranis_transport::client::{ExclusivePublication, Subscription};

use crate::{
    aeron_wire::{FRAGMENTS, taken},
    error::BenchError,
    measured::{Allocated, Flow},
    pair::{Pair, Waiter},
    round_trip::{Plan, count},
    wire::{Message, SequenceChecker},
};

/// Measures the throughput and allocations of a stream through a driver.
pub(crate) fn through(
    pair: &Pair<'_>,
    plan: Plan,
    mut publication: ExclusivePublication,
    mut subscription: Subscription,
) -> Result<(Flow, Allocated), BenchError> {
    let (mut message, mut order) = (Message::of(plan.size), SequenceChecker::new(plan.size));
    let put = move |number| taken(publication.offer(message.write(number, 0)));
    let take = move |next: &mut u64| {
        let work = subscription.poll(FRAGMENTS, |fragment| {
            order.take(fragment.payload);
        });
        order.check()?;
        *next = order.next;
        Ok(work)
    };
    measure(pair, plan, put, take)
}

/// Runs the send and receive loops that the driver benchmark and its baselines share.
///
/// `put` offers the message with the given number and returns whether it was accepted. `take`
/// receives messages, updates the next expected number and returns the work count.
pub(crate) fn measure(
    pair: &Pair<'_>,
    plan: Plan,
    mut put: impl FnMut(u64) -> Result<bool, BenchError> + Send,
    mut take: impl FnMut(&mut u64) -> Result<usize, BenchError> + Send,
) -> Result<(Flow, Allocated), BenchError> {
    let (warmup, total) = (plan.warmup, plan.warmup + plan.messages);
    let (near, (elapsed_ns, already, far)) = pair.run(
        |waiter| {
            put_all(&mut put, 0..warmup, waiter)?;
            count(|| put_all(&mut put, warmup..total, waiter))
        },
        |waiter| {
            let mut next = 0;
            take_until(&mut take, &mut next, warmup, waiter)?;
            // Messages that arrived together with the end of the warm-up are not counted.
            let already = next;
            let start_ns = waiter.clock.ns();
            let counted = count(|| take_until(&mut take, &mut next, total, waiter))?;
            Ok((waiter.clock.ns() - start_ns, already, counted))
        },
    )?;
    let messages = total - already;
    let flow = Flow {
        messages,
        bytes: messages * plan.size as u64,
        elapsed_ns,
    };
    let allocated = Allocated {
        near: near.0,
        far: far.0,
        others: near.1.max(far.1).saturating_sub(near.0 + far.0),
    };
    Ok((flow, allocated))
}

fn put_all(
    put: &mut impl FnMut(u64) -> Result<bool, BenchError>,
    numbers: Range<u64>,
    waiter: &mut Waiter,
) -> Result<(), BenchError> {
    for number in numbers {
        while !put(number)? {
            waiter.idle(0)?;
        }
        waiter.record_progress();
    }
    Ok(())
}

fn take_until(
    take: &mut impl FnMut(&mut u64) -> Result<usize, BenchError>,
    next: &mut u64,
    until: u64,
    waiter: &mut Waiter,
) -> Result<(), BenchError> {
    while *next < until {
        let work = take(next)?;
        waiter.idle(work)?;
    }
    Ok(())
}
