//! Idle streams add almost nothing to a driver's duty cycle. The driver runs with real sockets and
//! files, but on a virtual clock, so that the counts do not depend on the machine's load.

use taranis_runtime::{
    clock::Now,
    config::Nanos,
    invoker::BackendMaker,
    io::{Backend, BackendChoice, Backends, IoQueues, IoWork},
    mem::{RegionMapper, Word64},
    testing::{
        free_ports, instructions,
        skip::{left_out, say},
    },
};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, ImageHandlers, Subscription},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    driver::MediaDriver,
};

use super::turns::{SteppedDriver, TERM_LENGTH};

/// The virtual time that passes between two readings of the clock on a busy-spinning thread.
const SPINNING_STEP_NS: i64 = 50;
const FAST_STEP_NS: i64 = 5_000;
/// The id of Aeron's system counter "Heartbeats sent".
const HEARTBEATS_SENT: i32 = 9;

/// A clock that advances by a fixed step at each reading.
#[derive(Clone)]
struct Clock {
    start: Now,
    elapsed_ns: Word64,
    step_ns: Word64,
}

impl Clock {
    fn read(&self) -> Now {
        let elapsed_ns = self.elapsed_ns.fetch_add(self.step_ns.load_relaxed());
        Now {
            mono_ns: self.start.mono_ns + elapsed_ns,
            epoch_ns: self.start.epoch_ns + elapsed_ns,
        }
    }
}

/// A real I/O backend that reads the time from the virtual `Clock`.
struct Clocked(Box<dyn Backend>, Clock);

impl Backend for Clocked {
    fn kind(&self) -> &'static str {
        self.0.kind()
    }

    fn now(&mut self) -> Now {
        self.1.read()
    }

    fn names(&self) -> &RegionMapper {
        self.0.names()
    }

    fn submit(&mut self, queues: &mut IoQueues) {
        self.0.submit(queues);
    }

    fn collect(&mut self) {
        self.0.collect();
    }

    fn deliver(&mut self, queues: &mut IoQueues) {
        self.0.deliver(queues);
    }

    fn retire(&mut self, queues: IoQueues) {
        self.0.retire(queues);
    }

    fn park(&mut self, max_ns: u64) {
        self.0.park(max_ns);
    }

    fn work(&self) -> IoWork {
        self.0.work()
    }
}

/// A busy-spinning driver with UDP streams from itself to itself, which have all been idle for a
/// while.
struct IdleDriver {
    streams: Vec<(ExclusivePublication, Subscription)>,
    turns: SteppedDriver,
    clock: Clock,
}

impl IdleDriver {
    fn with_streams(count: usize) -> Self {
        Self::with(count, |driver| driver)
    }

    fn with(count: usize, change: fn(MediaDriver) -> MediaDriver) -> Self {
        let clock = Clock {
            start: Now::read(),
            elapsed_ns: Word64::alone(0),
            step_ns: Word64::alone(FAST_STEP_NS),
        };
        let backends = Backends::choose(BackendChoice::Plain).unwrap();
        let backend = || -> BackendMaker {
            let make = backends.maker(RegionMapper::of_files(), None).unwrap();
            let clock = clock.clone();
            Box::new(move || Box::new(Clocked(make(), clock)))
        };
        let (settings, read) = (SteppedDriver::settings(TERM_LENGTH), clock.clone());
        let now = Box::new(move || read.read());
        let mut turns = SteppedDriver::build("idle", settings, backend, now, change);
        let port = free_ports(1)[0];
        let channel = format!("aeron:udp?endpoint=127.0.0.1:{port}");
        let streams = (0..count).map(|_| turns.stream(&channel)).collect();
        let idle_ns = clock.elapsed_ns.load_relaxed() + 300_000_000;
        while clock.elapsed_ns.load_relaxed() < idle_ns {
            turns.turn();
        }
        clock.step_ns.store_relaxed(SPINNING_STEP_NS);
        Self {
            streams,
            turns,
            clock,
        }
    }

    /// Returns the number of instructions per idle duty cycle. It takes the median of three samples
    /// of ten cycles, because a sample may include a heartbeat.
    fn instructions_of_empty_cycles(&mut self) -> Option<u64> {
        let mut counts = Vec::new();
        for _ in 0..3 {
            (0..2_000).for_each(|_| self.turns.cycle_driver());
            let ten_cycles = || (0..10).for_each(|_| self.turns.cycle_driver());
            counts.push(instructions(ten_cycles)?);
        }
        counts.sort_unstable();
        Some(counts[1] / 10)
    }

    /// Returns the duty cycles, empty duty cycles, system calls and datagrams of one message. It
    /// takes the medians of several messages, because some coincide with a heartbeat.
    fn cost_of_message(&mut self) -> [u64; 4] {
        let spent = |turns: &SteppedDriver| {
            let ([all, empty], io) = (turns.scheduler.counts(), turns.work());
            [all, empty, io.system_calls, io.datagrams_sent]
        };
        let mut costs = [const { Vec::new() }; 4];
        for _ in 0..21 {
            let before = spent(&self.turns);
            self.latency_ns(0);
            self.turns.cycle_driver();
            for (at, after) in spent(&self.turns).into_iter().enumerate() {
                costs[at].push(after - before[at]);
            }
        }
        costs.map(|mut costs| *costs.select_nth_unstable(10).1)
    }

    /// Lets the conductor's timer expire, and returns the work count of each following duty cycle.
    fn work_of_timer(&mut self) -> Vec<usize> {
        self.clock.elapsed_ns.fetch_add(1_000_000_000);
        (0..1_000).map(|_| self.turns.turn()).collect()
    }

    /// Lets `seconds` pass, and returns the number of heartbeats that were sent meanwhile.
    fn heartbeats_in(&mut self, seconds: i64) -> i64 {
        let counter = self.counter(HEARTBEATS_SENT);
        let before = counter.load_acquire();
        for _ in 0..seconds * 1_000 {
            self.clock.elapsed_ns.fetch_add(1_000_000);
            self.turns.turn();
        }
        counter.load_acquire() - before
    }

    fn counter(&self, id: i32) -> Word64 {
        let path = self.turns.directory().join(CNC_FILE);
        let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &path) else {
            panic!("the driver is running");
        };
        cnc.counter_value(id).unwrap()
    }

    /// Overwrites a publication's limit counter and returns it. A visit to the stream restores it.
    fn spoil_limit(&self, stream: usize) -> Word64 {
        let limit = self.counter(self.streams[stream].0.position_limit_id());
        limit.store_release(0);
        limit
    }

    /// Returns the virtual time that a message takes through a stream.
    fn latency_ns(&mut self, stream: usize) -> i64 {
        let (publication, subscription) = &mut self.streams[stream];
        let start_ns = self.clock.elapsed_ns.load_relaxed();
        publication.offer(&[7; 32]).unwrap();
        while subscription.poll(1, |_| {}) == 0 {
            self.turns.cycle_driver();
        }
        self.clock.elapsed_ns.load_relaxed() - start_ns
    }
}

#[test]
fn a_thousand_idle_streams_cost_few_instructions_and_little_latency() {
    let (mut one, mut many) = (IdleDriver::with_streams(1), IdleDriver::with_streams(1_000));
    let counts = one
        .instructions_of_empty_cycles()
        .zip(many.instructions_of_empty_cycles());
    match counts {
        Some((of_one, of_many)) => {
            say(&format!(
                "instructions per empty cycle: {of_one} with one stream, {of_many} with 1,000"
            ));
            assert!(of_many <= of_one * 3 / 2, "{of_many} and {of_one}");
        }
        None => left_out("no process may be stepped through"),
    }
    for cost in [one.cost_of_message(), many.cost_of_message()] {
        say(&format!(
            "duty cycles, empty ones, system calls and datagrams per message: {cost:?}"
        ));
        let budget = [5, 3, 5, 1];
        assert!(
            cost.iter()
                .zip(budget)
                .all(|(cost, most)| (1..=most).contains(cost)),
            "{cost:?}"
        );
    }
    let alone_ns = one.latency_ns(0);
    for stream in [999, 20, 500] {
        let (first_ns, second_ns) = (many.latency_ns(stream), many.latency_ns(stream));
        assert!(first_ns <= 2 * alone_ns, "{first_ns} and {alone_ns}");
        assert!(second_ns <= 2 * alone_ns, "{second_ns} and {alone_ns}");
    }
    let work = many.work_of_timer();
    assert!(
        work.iter().sum::<usize>() >= 2_000 && work.iter().all(|slice| *slice <= 40),
        "{work:?}"
    );

    // Commands about other streams cause no visit, and the timer still reaches every stream.
    let limit = many.spoil_limit(300);
    let _other = many.turns.stream("aeron:ipc");
    for _ in 0..1_000 {
        many.turns.turn();
    }
    assert_eq!(limit.load_acquire(), 0);
    many.work_of_timer();
    assert!(limit.load_acquire() > 0);
}

/// The conductor has not visited the stream since the message, because it was short.
#[test]
fn a_new_subscriber_does_not_get_a_message_that_the_others_have_just_read() {
    let udp = format!("aeron:udp?endpoint=127.0.0.1:{}", free_ports(1)[0]);
    for channel in ["aeron:ipc", &udp] {
        let mut driver = IdleDriver::with_streams(0);
        driver.streams.push(driver.turns.stream(channel));
        for _ in 0..3 {
            driver.latency_ns(0);
            let (publication, first) = &driver.streams[0];
            let (id, handlers) = (first.stream_id(), ImageHandlers::default());
            let mut late = driver
                .turns
                .answer(|aeron| aeron.async_add_subscription(channel, id, handlers).unwrap());
            while !late.is_connected() {
                driver.turns.turn();
            }
            assert_eq!(late.poll(1, |_| {}), 0, "{}", publication.channel());
        }
    }
}

#[test]
fn heartbeats_are_rare_only_while_a_stream_is_idle_and_only_on_request() {
    let mut usual = IdleDriver::with_streams(1);
    usual.heartbeats_in(2);
    assert!((48..=50).contains(&usual.heartbeats_in(5)));

    let rare = |it: MediaDriver| it.with_idle_heartbeat_interval(Nanos(1_000_000_000));
    let mut driver = IdleDriver::with(1, rare);
    driver.heartbeats_in(2);
    let idle = driver.heartbeats_in(20);
    assert!((19..=21).contains(&idle), "{idle}");
    assert!(driver.latency_ns(0) < 1_000_000);
    let after_data = driver.heartbeats_in(1);
    assert!((9..=11).contains(&after_data), "{after_data}");
}

/// A further publisher may be Aeron's client, which sends no notifications.
#[test]
fn the_sender_relies_on_notifications_only_while_every_publisher_has_offered_them() {
    let mut turns = SteppedDriver::new("idle-shared");
    let channel = format!("aeron:udp?endpoint=127.0.0.1:{}", free_ports(1)[0]);
    let add = |aeron: &Aeron| aeron.async_add_publication(&channel, 1).unwrap();
    let notice = |turns: &SteppedDriver| {
        let log = turns.log_in("publications");
        log[log.len() - 4_096 + 2_052..][..4].to_vec()
    };
    let mut publications = Vec::new();
    for _ in 0..2 {
        publications.push(turns.answer(add));
        assert_eq!(notice(&turns), b"ntf.");
    }
    // Until the client has read the driver's response, it is like one that makes no offer.
    let mut unread = Vec::new();
    for (count, expected) in [(1, b"\0\0\0\0"), (2, b"ntf-")] {
        unread.extend((0..count).map(|_| add(turns.aeron())));
        turns.turn();
        (0..100).for_each(|_| turns.cycle_driver());
        assert_eq!(notice(&turns), expected);
    }
    publications.push(turns.answer(add));
    assert_eq!(notice(&turns), b"ntf-");
}
