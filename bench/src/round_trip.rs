//! The round-trip latency benchmark. The near thread sends and times each message, and the far
//! thread echoes it.

use taranis_runtime::testing::allocations;

use crate::{
    error::BenchError,
    measured::{Allocated, Trips},
    pair::{Pair, Waiter},
    wire::{Echoer, Message, SequenceChecker, Wire},
};

/// The number, size and rate of the messages in a measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) warmup: u64,
    pub(crate) messages: u64,
    pub(crate) size: usize,
    /// The interval between scheduled send times. If `None`, each message follows the previous
    /// reply.
    pub(crate) interval_ns: Option<u64>,
}

impl Plan {
    pub(crate) fn new(warmup: u64, messages: u64, size: usize, rate: Option<u64>) -> Self {
        Self {
            warmup,
            messages,
            size,
            interval_ns: rate.map(|rate| 1_000_000_000 / rate.max(1)),
        }
    }
}

/// Measures round-trip latency. To avoid coordinated omission, each message is timed from its
/// scheduled send time, so a delay also counts against the messages queued behind it.
pub(crate) fn measure(
    pair: &Pair<'_>,
    plan: Plan,
    mut near: impl Wire + Send,
    mut far: impl Echoer + Send,
) -> Result<(Trips, Allocated), BenchError> {
    let mut trips = Trips::new();
    let (near_count, far_count) = pair.run(
        |waiter| {
            let mut pinger = Pinger::new(plan);
            pinger.run(&mut near, plan.warmup, waiter, |_| {})?;
            count(|| pinger.run(&mut near, plan.messages, waiter, |ns| trips.record(ns)))
        },
        |waiter| {
            echo(&mut far, plan.warmup, waiter)?;
            count(|| echo(&mut far, plan.messages, waiter))
        },
    )?;
    let allocated = Allocated {
        near: near_count.0,
        far: far_count.0,
        others: near_count.1.saturating_sub(near_count.0 + far_count.0),
    };
    Ok((trips, allocated))
}

/// Runs `work` and returns two counts: the heap allocations made meanwhile by this thread, and
/// those made by all threads.
pub(crate) fn count(
    work: impl FnOnce() -> Result<(), BenchError>,
) -> Result<(u64, u64), BenchError> {
    let mut done = Ok(());
    let counted = allocations(|| done = work());
    done.map(|()| (counted.here, counted.everywhere))
}

fn echo(far: &mut impl Echoer, count: u64, waiter: &mut Waiter) -> Result<(), BenchError> {
    let mut echoed = 0;
    while echoed < count {
        let work = far.echo()?;
        echoed += work as u64;
        waiter.idle(work)?;
    }
    Ok(())
}

struct Pinger {
    plan: Plan,
    message: Message,
    order: SequenceChecker,
    sent: u64,
}

impl Pinger {
    fn new(plan: Plan) -> Self {
        Self {
            plan,
            message: Message::of(plan.size),
            order: SequenceChecker::new(plan.size),
            sent: 0,
        }
    }

    /// Performs `count` more round trips and passes each latency to `record`.
    fn run(
        &mut self,
        near: &mut impl Wire,
        count: u64,
        waiter: &mut Waiter,
        mut record: impl FnMut(u64),
    ) -> Result<(), BenchError> {
        let clock = waiter.clock;
        let (first, last) = (self.sent, self.sent + count);
        let start_ns = clock.ns();
        let mut due = None;
        while self.order.next < last {
            let mut work = 0;
            if due.is_none() && self.sent < last {
                due = self.due(start_ns, self.sent - first, || clock.ns());
            }
            if let Some(due_ns) = due
                && near.send(self.message.write(self.sent, due_ns))?
            {
                self.sent += 1;
                due = None;
                work += 1;
            }
            let order = &mut self.order;
            work += near.receive(|message| {
                if let Some(due_ns) = order.take(message) {
                    record(clock.ns().saturating_sub(due_ns));
                }
            })?;
            order.check()?;
            waiter.idle(work)?;
        }
        Ok(())
    }

    /// Returns the scheduled send time of the next message, or `None` if it is not due yet.
    fn due(&self, start_ns: u64, number: u64, now_ns: impl FnOnce() -> u64) -> Option<u64> {
        match self.plan.interval_ns {
            None => (self.sent == self.order.next).then(now_ns),
            Some(interval_ns) => {
                let due_ns = start_ns + number * interval_ns;
                (now_ns() >= due_ns).then_some(due_ns)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stopwatch::Stopwatch;
    use taranis_runtime::idle::IdleStrategy;

    /// A transport that echoes immediately, but rejects sends for 50 ms after the first messages.
    struct StallingWire {
        clock: Stopwatch,
        /// The time at which sends are accepted again, once the stall has begun.
        opens_ns: Option<u64>,
        held: Vec<Vec<u8>>,
        shut_after: usize,
        sent: usize,
    }

    impl Wire for StallingWire {
        fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
            let now_ns = self.clock.ns();
            if self.sent == self.shut_after
                && now_ns < *self.opens_ns.get_or_insert(now_ns + 50_000_000)
            {
                return Ok(false);
            }
            self.sent += 1;
            self.held.push(message.to_vec());
            Ok(true)
        }

        fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
            let held = std::mem::take(&mut self.held);
            held.iter().for_each(|message| take(message));
            Ok(held.len())
        }
    }

    /// Checks for coordinated omission: a 50 ms stall at 10,000 messages per second must delay
    /// hundreds of messages.
    #[test]
    fn a_slow_message_adds_to_the_latency_of_those_behind_it() {
        let clock = Stopwatch::new();
        let wire = StallingWire {
            clock,
            opens_ns: None,
            held: Vec::new(),
            shut_after: 1,
            sent: 0,
        };
        let plan = Plan::new(0, 400, 32, Some(10_000));
        let mut trips = Trips::new();
        let pair = Pair {
            cores: None,
            idle: IdleStrategy::Yielding,
            clock,
            watch: &|| Ok(()),
        };
        let mut wire = wire;
        pair.run(
            |waiter| {
                let mut pinger = Pinger::new(plan);
                pinger.run(&mut wire, plan.messages, waiter, |ns| trips.record(ns))
            },
            |_| Ok(()),
        )
        .unwrap();
        let late = trips.histogram().count_between(5_000_000, u64::MAX);
        assert_eq!(trips.histogram().len(), 400);
        assert!(late > 200, "{late} of 400");
    }
}
