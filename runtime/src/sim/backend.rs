//! The I/O backend that connects a simulated thread to the simulation.

use std::{rc::Rc, sync::Weak};

use super::{
    HostId, ProcessId,
    one_thread::OneThread,
    schedule::{self, Schedule},
    thread_io::ThreadIo,
    world::World,
};
use crate::{
    clock::Now,
    io::{Backend, IoQueues, IoWork},
    mem::RegionMapper,
    wakers::Waker,
};

/// The I/O backend of one simulated thread. All of its I/O state is kept in the simulation's shared
/// `World`, keyed by the thread's number.
pub(super) struct SimBackend {
    world: World,
    schedule: Weak<OneThread<Schedule>>,
    names: RegionMapper,
    host: HostId,
    process: ProcessId,
    thread: u32,
}

impl SimBackend {
    pub(super) fn new(
        world: World,
        schedule: Weak<OneThread<Schedule>>,
        names: RegionMapper,
        process: ProcessId,
        thread: u32,
        number: u32,
    ) -> Self {
        let host = world.with(|world| {
            let host = world.process(process).host;
            if world.process(process).is_alive {
                let io = Box::new(ThreadIo::new(process, number));
                world.threads.insert(thread, io);
            }
            host
        });
        Self {
            world,
            schedule,
            names,
            host,
            process,
            thread,
        }
    }
}

impl Backend for SimBackend {
    fn kind(&self) -> &'static str {
        "simulated"
    }

    fn now(&mut self) -> Now {
        self.world.with(|world| {
            world.tick();
            world.now_of(self.host)
        })
    }

    fn names(&self) -> &RegionMapper {
        &self.names
    }

    fn submit(&mut self, queues: &mut IoQueues) {
        self.world.with(|world| world.submit(self.thread, queues));
    }

    fn collect(&mut self) {
        self.world.with(|world| world.collect(self.thread));
    }

    fn deliver(&mut self, queues: &mut IoQueues) {
        self.world.with(|world| {
            world.before_duty_cycle(self.host);
            if let Some(thread) = world.threads.get_mut(self.thread) {
                thread.deliver(queues);
            }
        });
    }

    fn retire(&mut self, queues: IoQueues) {
        self.world
            .with(|world| world.retire(self.thread, queues.agent));
    }

    /// Runs the rest of the simulation while this thread is parked.
    fn park(&mut self, max_ns: u64) {
        let until = self.world.with(|world| {
            if let Some(thread) = world.threads.get_mut(self.thread) {
                thread.work.parks += 1;
            }
            world.now_ns + max_ns.min(world.settings.longest_idle_ns)
        });
        match self.schedule.upgrade() {
            Some(schedule) => {
                schedule::step(&self.world, &schedule, until);
            }
            // The `Simulation` was dropped, so there are no other threads to run. Only advance
            // virtual time.
            None => self.world.with(|world| world.jump(until, None)),
        }
    }

    /// Waking needs no system call here, because the scheduler polls each thread's waker.
    fn hear(&mut self, _waker: &Rc<Waker>) -> bool {
        true
    }

    fn has_undelivered(&self) -> bool {
        self.world.with(|world| world.has_input_on(self.thread))
    }

    fn order_turns(&mut self, slots: &mut [u16]) {
        self.world
            .with(|world| world.random.schedule.shuffle(slots));
    }

    fn audits_skipped_agents(&self) -> bool {
        self.world.with(|world| world.audits)
    }

    fn run_others(&mut self) -> usize {
        let until = self
            .world
            .with(|world| world.now_ns + world.settings.longest_idle_ns / NESTED_JUMPS);
        match self.schedule.upgrade() {
            Some(schedule) => schedule::step(&self.world, &schedule, until),
            None => 0,
        }
    }

    fn is_lost(&self) -> bool {
        self.world.with(|world| !world.step(self.process))
    }

    fn work(&self) -> IoWork {
        self.world.with(|world| {
            let thread = world.threads.get(self.thread);
            thread.map(|thread| thread.work).unwrap_or_default()
        })
    }
}

impl Drop for SimBackend {
    fn drop(&mut self) {
        self.world.with(|world| world.thread_gone(self.thread));
    }
}

/// While a callback idles (waits in a loop inside its agent's duty cycle), virtual time jumps by at
/// most `longest_idle_ns` divided by this number. The scheduler does not know the wake-up times of
/// the other agents on that callback's thread, so short jumps bound how late they run.
const NESTED_JUMPS: u64 = 50;
