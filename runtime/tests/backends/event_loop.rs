//! Tests of an invoker whose caller waits for its descriptor.
//!
//! After an event, a test waits for the descriptor alone, so that no timeout can hide a lost wake-up.
#![expect(clippy::disallowed_types, reason = "the tests are the agents' peers")]

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    os::{fd::AsRawFd as _, unix::net::UnixStream},
    sync::Arc,
    time::Duration,
};

use crossbeam_channel::{Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Rng},
    halt::halt_with_wakers,
    invoker::{CycleStatus, Invoker},
    io::{BlockingOp, BlockingOps, Interest, Outcome, Socket, SocketOptions, completions},
    mem::{RegionMapper, Word64},
    testing::{FreshDir, TIMEOUT, until},
    wakers::{Listener, RemoteWaker, WakerRegistry, Wakers},
};

use crate::conformance::Make;

/// An agent that counts its datagrams, the bytes of a watched stream, and what is added to a word.
struct Counting {
    sockets: usize,
    stream: Arc<UnixStream>,
    shared: Shared,
    bound: Sender<SocketAddr>,
}

#[derive(Clone)]
struct Shared {
    input: Word64,
    count: Word64,
    /// The time from each duty cycle to the agent's deadline.
    pause_ns: Word64,
}

impl Agent for Counting {
    fn name(&self) -> &str {
        "counting"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        WakerRegistry::of(cycle).expect_strangers(false);
        cycle.net.watch(self.stream.clone());
        for _ in 0..self.sockets {
            let (local, options) = ((Ipv4Addr::LOCALHOST, 0).into(), SocketOptions::UNICAST);
            let bind = BlockingOp::Bind { local, options };
            BlockingOps::of(cycle).ask(bind).unwrap();
        }
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut work =
            completions::datagrams(cycle.mail).count() + self.shared.input.fetch_set(0) as usize;
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                self.bound.send(token.local_address()).unwrap();
                Socket::adopt(cycle.net, token, Interest::Receive).unwrap();
            } else {
                work += (&*self.stream).read(&mut [0; 64]).unwrap_or(0);
            }
        }
        self.shared.count.fetch_add(work as i64);
        let pause_ns = self.shared.pause_ns.load_acquire();
        cycle.wake.at(cycle.now.mono_ns + pause_ns);
        Ok(WorkStatus::Worked(work))
    }
}

struct EventLoop {
    invoker: Invoker,
    shared: Shared,
    addresses: Vec<SocketAddr>,
    stream: UnixStream,
}

impl EventLoop {
    fn new(make: Make, wakers: &Wakers, sockets: usize) -> Self {
        let (stream, watched) = UnixStream::pair().unwrap();
        watched.set_nonblocking(true).unwrap();
        let [input, count, pause_ns] = [0, 0, 3_600_000_000_000].map(Word64::alone);
        let shared = Shared {
            input,
            count,
            pause_ns,
        };
        let (bound, addresses) = unbounded();
        let agent = Box::new(Counting {
            sockets,
            stream: Arc::new(watched),
            shared: shared.clone(),
            bound,
        });
        let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
        let (rng, halt) = (Rng::with_seed(1), halt_with_wakers(wakers));
        let mut invoker = Invoker::new(vec![agent], make(None), rng, halt, on_fault);
        // The descriptor is older than the sockets in one case, and younger in the others.
        if sockets == 1 {
            invoker.descriptor().unwrap();
        }
        until("the sockets are bound", || {
            invoker.cycle().unwrap();
            (addresses.len() == sockets).then_some(())
        });
        Self {
            invoker,
            shared,
            addresses: addresses.try_iter().collect(),
            stream,
        }
    }

    fn is_readable_within(&mut self, timeout: Duration) -> bool {
        let mut entry = libc::pollfd {
            fd: self.invoker.descriptor().unwrap().as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        loop {
            // SAFETY: the entry outlives the call.
            match unsafe { libc::poll(&raw mut entry, 1, timeout.as_millis() as i32) } {
                -1 => {}
                ready => return ready == 1,
            }
        }
    }

    /// Runs the loop until it would sleep, and returns its timeout.
    fn settle(&mut self) -> Duration {
        until("the loop may sleep", || {
            self.invoker.cycle().unwrap();
            let timeout = self.invoker.prepare_to_wait().unwrap();
            (!timeout.is_zero() && !self.is_readable_within(Duration::ZERO)).then_some(timeout)
        })
    }

    /// Runs the loop, without its timeouts, until the agent has counted so many events.
    fn await_count(&mut self, count: i64) {
        loop {
            self.invoker.cycle().unwrap();
            let timeout = self.invoker.prepare_to_wait().unwrap();
            if self.shared.count.load_acquire() >= count {
                return;
            }
            let is_woken = timeout.is_zero() || self.is_readable_within(TIMEOUT);
            assert!(is_woken, "the wake-up for event {count} was lost");
        }
    }
}

/// The plain backend treats one socket differently from several. The descriptor is readable as soon as the
/// call that causes an event returns, except if the kernel leaves a datagram to one of its threads.
pub(crate) fn each_kind_of_event_makes_the_descriptor_readable(make: Make) {
    for sockets in [1, 2] {
        let (wakers, directory) = (Wakers::new(), FreshDir::in_shm("event-loop"));
        wakers.open_gate(directory.path(), false).unwrap();
        let mut it = EventLoop::new(make, &wakers, sockets);
        let other = wakers.register(Listener::Worker).unwrap();
        let client = RemoteWaker::find(&RegionMapper::of_files(), directory.path(), 7).unwrap();
        let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut late = 0;
        for event in 0..40 {
            // A park in between leaves the wakers' polls on the ring.
            if event == 20 {
                it.invoker.park(1_000).unwrap();
            }
            it.settle();
            match event % 4 {
                0 => {
                    _ = peer
                        .send_to(b"x", it.addresses[event / 4 % sockets])
                        .unwrap()
                }
                1 => it.stream.write_all(b"x").unwrap(),
                kind => {
                    it.shared.input.fetch_add(1);
                    match kind {
                        2 => other.wake_others(),
                        _ => client.wake(),
                    }
                }
            }
            if !it.is_readable_within(Duration::ZERO) {
                assert!(event % 4 == 0 && it.is_readable_within(TIMEOUT), "{event}");
                late += 1;
            }
            it.await_count(event as i64 + 1);
        }
        assert!(late < 8, "{late} of 10 datagrams were reported late");
    }
}

/// Another thread causes each event as soon as the last is counted, so that it meets the loop at any
/// point of its preparation.
pub(crate) fn no_wake_up_is_lost_in_a_race(make: Make) {
    const EVENTS: i64 = 3_000;
    let wakers = Wakers::new();
    let mut it = EventLoop::new(make, &wakers, 2);
    let (shared, addresses) = (it.shared.clone(), it.addresses.clone());
    let mut stream = it.stream.try_clone().unwrap();
    let cause = move || {
        let (peer, mut rng) = (UdpSocket::bind("127.0.0.1:0").unwrap(), Rng::with_seed(1));
        for event in 0..EVENTS {
            while shared.count.load_acquire() < event {
                std::thread::yield_now();
            }
            (0..rng.u32(..400)).for_each(|_| std::hint::spin_loop());
            match rng.usize(..4) {
                at @ (0 | 1) => _ = peer.send_to(b"x", addresses[at]).unwrap(),
                2 => stream.write_all(b"x").unwrap(),
                _ => {
                    shared.input.fetch_add(1);
                    wakers.wake();
                }
            }
        }
    };
    let thread = std::thread::Builder::new().spawn(cause).unwrap();
    it.await_count(EVENTS);
    thread.join().unwrap();
}

pub(crate) fn the_timeout_follows_the_deadline_the_work_and_the_wakers(make: Make) {
    let mut it = EventLoop::new(make, &Wakers::new(), 1);
    let longest = Duration::from_millis(100);
    until("the timeout is long", || {
        (it.settle() == longest).then_some(())
    });
    it.shared.pause_ns.store_release(30_000_000);
    assert!(it.settle() <= Duration::from_millis(30));

    let mut polling = EventLoop::new(make, &Wakers::none(), 1);
    assert!(polling.settle() <= Duration::from_millis(1));

    for it in [&mut it, &mut polling] {
        it.shared.input.fetch_add(1);
        assert_eq!(it.invoker.prepare_to_wait().unwrap(), Duration::ZERO);
        let descriptor = it.invoker.descriptor().unwrap().as_raw_fd();
        it.invoker.halt().request("test", "enough");
        while it.invoker.cycle().unwrap() != CycleStatus::Ended {}
        assert_eq!(it.invoker.prepare_to_wait().unwrap(), Duration::ZERO);
        assert_eq!(it.invoker.descriptor().unwrap().as_raw_fd(), descriptor);
    }
}

pub(crate) fn another_thread_cannot_prepare_the_wait(make: Make) {
    let mut it = EventLoop::new(make, &Wakers::new(), 0);
    let prepare = || it.invoker.prepare_to_wait().unwrap_err().to_string();
    let error = std::thread::scope(|scope| scope.spawn(prepare).join().unwrap());
    assert!(error.contains("belongs to thread"), "{error}");
    it.settle();
}
