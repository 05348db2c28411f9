//! Measurements that run for a fixed duration instead of a fixed message count, so that a slow
//! system is not measured for longer than a fast one.

use std::fmt::Write as _;

use taranis_runtime::mem::Region;

use super::{command::TimedPlan, print_line};
use crate::{
    error::BenchError,
    measured::Trips,
    pair::{Pair, Waiter},
    wire::{Message, Wire, read},
};

/// The number of messages sent between two clock reads.
const BURST: u64 = 64;

/// The number of messages and bytes transferred so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MessageCount {
    /// The sequence number of the next message.
    pub(super) next: u64,
    pub(super) bytes: u64,
}

impl MessageCount {
    /// Counts a received message and returns whether it had the expected sequence number.
    #[inline]
    pub(super) fn take(&mut self, message: &[u8]) -> bool {
        let is_next = read(message).is_some_and(|(number, _)| number == self.next);
        self.next += u64::from(is_next);
        self.bytes += message.len() as u64;
        is_next
    }
}

/// Measures the maximum one-way throughput. `put` offers the message with the given number and
/// returns whether it was accepted. `take` receives messages and returns the work count.
pub(super) fn throughput(
    pair: &Pair<'_>,
    plan: TimedPlan,
    mut put: impl FnMut(u64) -> Result<bool, BenchError> + Send,
    mut take: impl FnMut(&mut MessageCount) -> Result<usize, BenchError> + Send,
) -> Result<String, BenchError> {
    let clock = pair.clock;
    let warm_ns = clock.ns() + plan.warmup_ns;
    let end_ns = warm_ns + plan.steady_ns;
    let ((), result) = pair.run(
        |waiter| {
            let mut number = 0;
            while clock.ns() < end_ns {
                let before = number;
                while number < before + BURST && put(number)? {
                    number += 1;
                }
                // Idle after back pressure, so that the receiving thread can run.
                waiter.idle(usize::from(number == before + BURST))?;
            }
            Ok(())
        },
        |waiter| {
            let (mut taken, mut steady) = (MessageCount::default(), None);
            loop {
                let work = take(&mut taken)?;
                let now_ns = clock.ns();
                match steady {
                    None if now_ns >= warm_ns => {
                        print_line("STEADY")?;
                        steady = Some((taken, clock.ns()));
                    }
                    Some((before, since_ns)) if now_ns >= end_ns => {
                        return Ok(format!(
                            "messages={} bytes={} elapsed_ns={} total={}",
                            taken.next - before.next,
                            taken.bytes - before.bytes,
                            now_ns - since_ns,
                            taken.next
                        ));
                    }
                    _ => {}
                }
                waiter.idle(work)?;
            }
        },
    )?;
    Ok(result)
}

/// Measures round-trip latency. The sending thread creates its end of the transport by calling
/// `near`, and the echoing thread by calling `far`. Messages are timed from their scheduled send
/// time, even if they are sent later.
pub(super) fn round_trips<N: Wire, F: Wire>(
    pair: &Pair<'_>,
    plan: TimedPlan,
    near: impl FnOnce() -> Result<N, BenchError> + Send,
    far: impl FnOnce() -> Result<F, BenchError> + Send,
) -> Result<String, BenchError> {
    let over = Region::heap(8)
        .word64(0)
        .expect("a word at 0 lies in 8 bytes");
    let (result, ()) = pair.run(
        |waiter| {
            let result = near().and_then(|mut near| ping(plan, &mut near, waiter));
            over.store_release(1); // SYNC bench-over
            result
        },
        |waiter| {
            let mut far = far()?;
            // SYNC bench-over
            while over.load_acquire() == 0 {
                let work = far.echo()?;
                waiter.idle(work)?;
            }
            Ok(())
        },
    )?;
    Ok(result)
}

/// Sends messages and times their echoes. This is the sending thread's loop in a round-trip
/// measurement.
fn ping(plan: TimedPlan, near: &mut impl Wire, waiter: &mut Waiter) -> Result<String, BenchError> {
    let clock = waiter.clock;
    let start_ns = clock.ns();
    let warm_ns = start_ns + plan.warmup_ns;
    let end_ns = warm_ns + plan.steady_ns;
    let (mut message, mut trips) = (Message::of(plan.longest()), Trips::new());
    let (mut sent, mut taken, mut is_steady) = (0, MessageCount::default(), false);
    loop {
        let now_ns = clock.ns();
        if !is_steady && now_ns >= warm_ns {
            print_line("STEADY")?;
            is_steady = true;
        }
        if now_ns >= end_ns && sent == taken.next {
            break;
        }
        let due_ns = match plan.rate {
            None => (sent == taken.next).then_some(now_ns),
            Some(_) => Some(start_ns + plan.due_ns(sent)).filter(|due_ns| now_ns >= *due_ns),
        };
        let mut work = 0;
        if let Some(due_ns) = due_ns.filter(|due_ns| *due_ns < end_ns)
            && near.send(&message.write(sent, due_ns)[..plan.size(sent)])?
        {
            sent += 1;
            work += 1;
        }
        let mut is_ordered = true;
        work += near.receive(|message| {
            is_ordered &= taken.take(message);
            if let Some((_, due_ns)) = read(message)
                && due_ns >= warm_ns
            {
                trips.record(clock.ns().saturating_sub(due_ns));
            }
        })?;
        if !is_ordered {
            return Err(BenchError::Disordered(taken.next));
        }
        waiter.idle(work)?;
    }
    Ok(format_latencies(&trips, sent, clock.ns() - warm_ns))
}

/// Formats a latency result as the fields of the `DONE` line that is printed for the parent
/// process.
pub(super) fn format_latencies(trips: &Trips, total: u64, elapsed_ns: u64) -> String {
    let count = trips.histogram().len();
    let mut result = format!("messages={count} elapsed_ns={elapsed_ns} total={total} trips=");
    for (at, step) in trips.histogram().iter_recorded().enumerate() {
        let comma = if at == 0 { "" } else { "," };
        let (ns, count) = (step.value_iterated_to(), step.count_at_value());
        // Writing to a `String` cannot fail.
        let _ = write!(result, "{comma}{ns}:{count}");
    }
    result
}
