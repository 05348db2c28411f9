//! The floors of round trips over UDP and shared memory, and of an empty duty cycle.

use std::{hint::black_box, path::Path};

use taranis_runtime::mem::{Region, Word64};

use super::file::{Log, ZeroedLog};
use crate::{
    error::BenchError,
    floor::UdpWire,
    pair::Pair,
    part::{
        command::TimedPlan,
        stalls,
        timed::{self, BothEnds},
    },
    wire::{Echoer, Message, Wire, read},
};

/// The distance between words that different threads write. Processors prefetch lines in pairs.
const APART: usize = 128;
/// The number of agents of a node that look for work in an empty duty cycle.
const AGENTS: usize = 6;

/// One end of a link through shared memory, which holds one message in each direction. A message
/// consists of its sequence number plus one, and its scheduled time.
struct Slots {
    outbound: [Word64; 2],
    inbound: [Word64; 2],
    sent: u64,
    received: u64,
}

impl Slots {
    fn pair() -> (Self, Self) {
        let region = Region::heap(2 * APART);
        let word = |at| region.word64(at).expect("each word is aligned and inside");
        let end = |outbound, inbound| Self {
            outbound: [word(outbound), word(outbound + 8)],
            inbound: [word(inbound), word(inbound + 8)],
            sent: 0,
            received: 0,
        };
        (end(0, APART), end(APART, 0))
    }

    #[inline]
    fn put(&mut self, number: u64, due_ns: u64) {
        self.sent = number + 1;
        self.outbound[1].store_relaxed(due_ns as i64);
        self.outbound[0].store_release(self.sent as i64); // SYNC bench-slot
    }

    #[inline]
    fn take(&mut self) -> Option<(u64, u64)> {
        let count = self.inbound[0].load_acquire() as u64; // SYNC bench-slot
        (count > self.received).then(|| {
            self.received = count;
            (count - 1, self.inbound[1].load_relaxed() as u64)
        })
    }
}

impl Wire for Slots {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let message = read(message).filter(|_| self.sent == self.received);
        Ok(message
            .map(|(number, due_ns)| self.put(number, due_ns))
            .is_some())
    }

    fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        let Some((number, due_ns)) = self.take() else {
            return Ok(0);
        };
        take([number.to_le_bytes(), due_ns.to_le_bytes()].as_flattened());
        Ok(1)
    }
}

/// The far end of `Slots`. It calls its function to store each message before it responds.
struct Responder<F>(Slots, F);

impl<F: FnMut() -> Result<(), BenchError>> Echoer for Responder<F> {
    fn echo(&mut self) -> Result<usize, BenchError> {
        let Some((number, due_ns)) = self.0.take() else {
            return Ok(0);
        };
        (self.1)()?;
        self.0.put(number, due_ns);
        Ok(1)
    }
}

/// Measures a round trip through shared memory with one write to a file.
pub(in crate::part) fn one_member(
    pair: &Pair<'_>,
    disk: &Path,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let (near, far) = Slots::pair();
    let mut log = Log::create(disk, false)?;
    let far = Responder(far, move || log.append(&[7; Log::ENTRY]));
    timed::round_trips(pair, plan, || Ok(near), || Ok(far))
}

/// Like [`one_member`], with a direct and synced write.
pub(in crate::part) fn one_synced_member(
    pair: &Pair<'_>,
    disk: &Path,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let failed = |cause| BenchError::system("the floor's log")(cause);
    let (near, far) = Slots::pair();
    let folder = disk.parent().unwrap_or(disk);
    let mut log = ZeroedLog::create(folder, Log::ENTRY).map_err(failed)?;
    let far = Responder(far, move || log.append(Log::ENTRY).map_err(failed));
    timed::round_trips(pair, plan, || Ok(near), || Ok(far))
}

/// Measures the duty cycles of an unsynced member beside a neighbour that syncs.
pub(in crate::part) fn stalls(
    pair: &Pair<'_>,
    disk: &Path,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let (near, far) = Slots::pair();
    let mut log = Log::create(disk, false)?;
    let far = Responder(far, move || log.append(&[7; Log::ENTRY]));
    stalls::measure(
        pair,
        plan,
        disk,
        || Ok(near),
        || Ok(far),
        |_| Ok(String::new()),
    )
}

/// Measures UDP round trips in which a third thread does all sends and receives, as a shared driver
/// does.
pub(in crate::part) fn through_one_thread(
    pair: &Pair<'_>,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let ((near, near_link), (far, far_link)) = (Slots::pair(), Slots::pair());
    let (near_socket, far_socket) = UdpWire::pair()?;
    let mut sides = [(near_link, near_socket), (far_link, far_socket)];
    let mut message = Message::of(plan.longest());
    let driver = || {
        let mut work = 0;
        for (link, socket) in &mut sides {
            if let Some((number, due_ns)) = link.take() {
                work += usize::from(socket.send(message.write(number, due_ns))?);
            }
        }
        for (link, socket) in &mut sides {
            work += socket.receive(|datagram| {
                if let Some((number, due_ns)) = read(datagram) {
                    link.put(number, due_ns);
                }
            })?;
        }
        Ok(work)
    };
    timed::with_third_thread(driver, || {
        timed::round_trips(pair, plan, || Ok(near), || Ok(Responder(far, || Ok(()))))
    })
}

/// Measures UDP round trips with both sockets on one thread.
pub(in crate::part) fn on_one_thread(
    pair: &Pair<'_>,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let (near, far) = UdpWire::pair()?;
    timed::round_trips_on_one_thread(pair, plan, || Ok(BothEnds { near, far }))
}

/// Measures a duty cycle that reads the clock, and one word of shared memory for each agent.
pub(in crate::part) fn empty_cycles(
    pair: &Pair<'_>,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let words: [_; AGENTS] = std::array::from_fn(|_| Word64::alone(0));
    timed::on_one_thread(pair, |waiter| {
        let clock = waiter.clock;
        let cycle = || {
            black_box(clock.ns());
            Ok(words.iter().map(|it| it.load_acquire() as usize).sum())
        };
        timed::empty_cycles(plan, waiter, cycle, || Ok(0))
    })
}
