//! Measurements that run for a fixed duration instead of a fixed message count, so that a slow
//! system is not measured for longer than a fast one.
//!
//! A steady phase goes on until it has a message, because one pause of the machine or of a disk can
//! outlast a short phase.

use std::{fmt::Write as _, panic, thread};

use taranis_runtime::{mem::Word64, testing::allocations};

use super::{command::TimedPlan, print_line};
use crate::{
    error::BenchError,
    measured::Trips,
    pair::{Pair, Waiter},
    stopwatch::Stopwatch,
    wire::{Echoer, Message, Wire, read},
};

/// The number of messages sent between two clock reads.
const BURST: u64 = 64;
/// The number of duty cycles between two clock reads.
const CYCLES: u64 = 20;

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

    /// Turns the results of [`Self::take`] into an error that names the missing message.
    #[inline]
    pub(super) fn check(&self, is_ordered: bool) -> Result<(), BenchError> {
        if is_ordered {
            Ok(())
        } else {
            Err(BenchError::Disordered(self.next))
        }
    }
}

/// Both ends of a transport on one thread.
pub(super) struct BothEnds<W> {
    pub(super) near: W,
    pub(super) far: W,
}

impl<W: Wire + Echoer> Wire for BothEnds<W> {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        self.near.send(message)
    }

    fn receive(&mut self, take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        self.far.echo()?;
        self.near.receive(take)
    }
}

/// Measures the maximum one-way throughput. `put` offers the message with the given number and
/// returns whether it was accepted. `take` receives messages and returns the work count.
pub(super) fn throughput(
    pair: &Pair<'_>,
    plan: TimedPlan,
    mut put: impl FnMut(u64) -> Result<bool, BenchError> + Send,
    take: impl FnMut(&mut MessageCount) -> Result<usize, BenchError> + Send,
) -> Result<String, BenchError> {
    let mut next = 0;
    let burst = move || {
        let (mut number, end) = (next, next + BURST);
        while number < end && put(number)? {
            number += 1;
        }
        next = number;
        // Idle after back pressure, so that the receiving thread can run.
        Ok(usize::from(number == end))
    };
    flow(pair, plan, || Ok(burst), || Ok(take))
}

/// Measures the maximum one-way throughput. Each thread creates its own step, with `sender` or
/// `receiver`, and then calls it in a loop. A step returns its work count.
pub(super) fn flow<P, T>(
    pair: &Pair<'_>,
    plan: TimedPlan,
    sender: impl FnOnce() -> Result<P, BenchError> + Send,
    receiver: impl FnOnce() -> Result<T, BenchError> + Send,
) -> Result<String, BenchError>
where
    P: FnMut() -> Result<usize, BenchError>,
    T: FnMut(&mut MessageCount) -> Result<usize, BenchError>,
{
    let (clock, over) = (pair.clock, Word64::alone(0));
    let ((), result) = pair.run(
        |waiter| repeat_until(&over, waiter, sender()?),
        |waiter| {
            let mut take = receiver()?;
            let warm_ns = clock.ns() + plan.warmup_ns;
            let (mut taken, mut steady) = (MessageCount::default(), None);
            loop {
                let work = take(&mut taken)?;
                let now_ns = clock.ns();
                match steady {
                    None if now_ns >= warm_ns => {
                        print_line("STEADY")?;
                        steady = Some((taken, clock.ns()));
                    }
                    Some((before, since_ns))
                        if now_ns >= since_ns + plan.steady_ns && taken.next > before.next =>
                    {
                        over.store_release(1); // SYNC bench-over
                        return Ok(format_flow(before, taken, now_ns - since_ns));
                    }
                    _ => {}
                }
                waiter.idle(work)?;
            }
        },
    )?;
    Ok(result)
}

/// Like [`flow`], for a step that both sends and receives. It also counts the allocations of its
/// thread after the warm-up.
pub(super) fn flow_on_one_thread<S>(
    pair: &Pair<'_>,
    plan: TimedPlan,
    create: impl FnOnce() -> Result<S, BenchError> + Send,
) -> Result<String, BenchError>
where
    S: FnMut(&mut MessageCount) -> Result<usize, BenchError>,
{
    on_one_thread(pair, |waiter| {
        let (mut step, mut taken) = (create()?, MessageCount::default());
        let mut run_for = |ns: u64| {
            let (clock, first) = (Stopwatch::new(), taken.next);
            while clock.ns() < ns || taken.next == first {
                let work = step(&mut taken)?;
                waiter.idle(work)?;
            }
            Ok::<_, BenchError>((taken, clock.ns()))
        };
        let (before, _) = run_for(plan.warmup_ns)?;
        print_line("STEADY")?;
        let mut steady = Ok((before, 0));
        let allocated = allocations(|| steady = run_for(plan.steady_ns)).here;
        let (after, elapsed_ns) = steady?;
        let flow = format_flow(before, after, elapsed_ns);
        Ok(format!("{flow} allocations={allocated}"))
    })
}

/// Formats a throughput result as the fields of the `DONE` line.
fn format_flow(before: MessageCount, after: MessageCount, elapsed_ns: u64) -> String {
    format!(
        "messages={} bytes={} elapsed_ns={elapsed_ns} total={}",
        after.next - before.next,
        after.bytes - before.bytes,
        after.next
    )
}

fn repeat_until(
    over: &Word64,
    waiter: &mut Waiter,
    mut step: impl FnMut() -> Result<usize, BenchError>,
) -> Result<(), BenchError> {
    // SYNC bench-over
    while over.load_acquire() == 0 {
        let work = step()?;
        waiter.idle(work)?;
    }
    Ok(())
}

/// Runs `measure`, while a thread that is not pinned calls `step` in a loop and yields whenever it
/// has no work.
pub(super) fn with_third_thread<T>(
    mut step: impl FnMut() -> Result<usize, BenchError> + Send,
    measure: impl FnOnce() -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    let over = Word64::alone(0);
    let repeat = || {
        // SYNC bench-over
        while over.load_acquire() == 0 {
            if step()? == 0 {
                thread::yield_now();
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let third = thread::Builder::new().spawn_scoped(scope, repeat);
        let third = third.map_err(BenchError::system("thread"))?;
        let measured = measure();
        over.store_release(1); // SYNC bench-over
        let repeated = third.join().unwrap_or_else(|it| panic::resume_unwind(it));
        repeated.and(measured)
    })
}

/// Runs `measure` on the first of the two measuring threads.
pub(super) fn on_one_thread(
    pair: &Pair<'_>,
    measure: impl FnOnce(&mut Waiter) -> Result<String, BenchError> + Send,
) -> Result<String, BenchError> {
    pair.run(measure, |_| Ok(())).map(|(result, ())| result)
}

/// Measures the time of a duty cycle without work, as the mean of each run of such cycles.
/// `between` runs between the timed runs.
pub(super) fn empty_cycles(
    plan: TimedPlan,
    waiter: &mut Waiter,
    mut cycle: impl FnMut() -> Result<usize, BenchError>,
    mut between: impl FnMut() -> Result<usize, BenchError>,
) -> Result<String, BenchError> {
    let (clock, mut times) = (Stopwatch::new(), Trips::new());
    let (mut is_steady, mut total) = (false, 0);
    while clock.ns() < plan.warmup_ns + plan.steady_ns || times.histogram().is_empty() {
        if !is_steady && clock.ns() >= plan.warmup_ns {
            print_line("STEADY")?;
            is_steady = true;
        }
        between()?;
        let start_ns = clock.ns();
        let work = (0..CYCLES).map(|_| cycle()).sum::<Result<usize, _>>()?;
        let elapsed_ns = clock.ns() - start_ns;
        if is_steady && work == 0 {
            times.record_many(elapsed_ns / CYCLES, CYCLES);
        }
        total += CYCLES;
        // Here only runs without work are progress.
        waiter.idle(usize::from(work == 0))?;
    }
    Ok(format_latencies(&times, total, plan.steady_ns))
}

/// Measures round-trip latency. The sending thread creates its end of the transport by calling
/// `near`, and the echoing thread by calling `far`. Messages are timed from their scheduled send
/// time, even if they are sent later.
pub(super) fn round_trips<N: Wire, F: Echoer>(
    pair: &Pair<'_>,
    plan: TimedPlan,
    near: impl FnOnce() -> Result<N, BenchError> + Send,
    far: impl FnOnce() -> Result<F, BenchError> + Send,
) -> Result<String, BenchError> {
    let over = Word64::alone(0);
    let (result, ()) = pair.run(
        |waiter| {
            let result = near().and_then(|mut near| ping(plan, &mut near, waiter));
            over.store_release(1); // SYNC bench-over
            result
        },
        |waiter| {
            let mut far = far()?;
            repeat_until(&over, waiter, || far.echo())
        },
    )?;
    Ok(result)
}

/// Like [`round_trips`], for a transport whose whole path runs inside the sending end's calls.
pub(super) fn round_trips_on_one_thread<N: Wire>(
    pair: &Pair<'_>,
    plan: TimedPlan,
    near: impl FnOnce() -> Result<N, BenchError> + Send,
) -> Result<String, BenchError> {
    on_one_thread(pair, |waiter| ping(plan, &mut near()?, waiter))
}

/// Sends messages and times their echoes. This is the sending thread's loop in a round-trip
/// measurement.
fn ping(plan: TimedPlan, near: &mut impl Wire, waiter: &mut Waiter) -> Result<String, BenchError> {
    let (mut message, mut trips) = (Message::of(plan.longest()), Trips::new());
    let clock = waiter.clock;
    let start_ns = clock.ns();
    let warm_ns = start_ns + plan.warmup_ns;
    let end_ns = warm_ns + plan.steady_ns;
    let (mut sent, mut taken, mut is_steady) = (0, MessageCount::default(), false);
    let mut pause_end_ns = 0;
    loop {
        let now_ns = clock.ns();
        if !is_steady && now_ns >= warm_ns {
            print_line("STEADY")?;
            is_steady = true;
        }
        // A thread that was preempted for the whole steady phase goes on until it has a result.
        let has_result = !trips.histogram().is_empty();
        if now_ns >= end_ns && sent == taken.next && has_result {
            break;
        }
        let due_ns = match plan.rate {
            None => (sent == taken.next && now_ns >= pause_end_ns).then_some(now_ns),
            Some(_) => Some(start_ns + plan.due_ns(sent)).filter(|due_ns| now_ns >= *due_ns),
        };
        let mut work = 0;
        if let Some(due_ns) = due_ns.filter(|due_ns| *due_ns < end_ns || !has_result)
            && near.send(&message.write(sent, due_ns)[..plan.size(sent)])?
        {
            sent += 1;
            work += 1;
        }
        let mut is_ordered = true;
        work += near.receive(|message| {
            let now_ns = clock.ns();
            pause_end_ns = now_ns + plan.pause_ns;
            is_ordered &= taken.take(message);
            if let Some((_, due_ns)) = read(message)
                && due_ns >= warm_ns
            {
                trips.record(now_ns.saturating_sub(due_ns));
            }
        })?;
        taken.check(is_ordered)?;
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
