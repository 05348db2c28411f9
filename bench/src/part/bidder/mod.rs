//! A cluster client that runs benchmark commands against a Taranis or Java cluster.
//!
//! It invokes its own driver, and sleeps in that driver until a message is due or a datagram
//! arrives. A response begins with the number of its message, both from the echo service and from
//! the auction of `taranis node`.

mod idle_sessions;

use std::{
    io, mem,
    path::PathBuf,
    slice,
    sync::mpsc::{self, Receiver, TryRecvError},
    thread,
    time::Duration,
};

use taranis_cluster::{
    client::{ClusterClient, ClusterContext, ClusterSession, Connect, Egress, State},
    node::Invoked,
};
use taranis_runtime::{clock::Now, config::Nanos, runner::end_waits_on_time};
use taranis_transport::client::Client;

use self::idle_sessions::IdleSessions;
use super::{
    command::{Access, Command, Program, TimedPlan},
    gateways::{self, Gateways},
    invoked, node_cycles, print_line,
    reads::Reads,
    site::Site,
    timed::format_latencies,
};
use crate::{
    error::{BenchError, check_stall},
    measured::Trips,
    stopwatch::Stopwatch,
    wire::{Message, read},
};

/// The timeout for the cluster to become available or to respond.
const TIMEOUT: Nanos = Nanos(60_000_000_000);
/// The idle time after which the session sends a keep-alive.
const KEEP_ALIVE_NS: i64 = 1_000_000_000;
/// The maximum number of messages sent between two polls for responses.
const BURST: u64 = 32;
/// The same for a flood, where the messages of one duty cycle should fill a segmented send.
const FLOOD_BURST: u64 = 640;
/// The longest sleep between commands, and while a message is overdue.
const PAUSE_NS: u64 = 1_000_000;
/// The step by which a measurement goes on until its condition holds.
const EXTENSION_NS: u64 = 50_000_000;

/// The time that the parent process gets to kill the leader.
const KILL_NS: u64 = 20_000_000;

/// Counts the responses, which must arrive in the order of their messages.
struct Responses {
    /// The number of the next message whose response is due.
    next: u64,
    /// The number in the first response that was not due.
    unexpected: Option<u64>,
}

impl Responses {
    fn take(&mut self, response: &[u8]) {
        let number = read(response).map_or(u64::MAX, |(number, _)| number);
        if number == self.next {
            self.next += 1;
        } else {
            self.unexpected.get_or_insert(number);
        }
    }
}

pub(super) struct ClusterBenchmark {
    /// Only its session is used, which it makes an exactly-once one if `is_exactly_once` is set.
    cluster: ClusterClient,
    is_exactly_once: bool,
    endpoints: String,
    now: Now,
    last_send_ns: i64,
    /// The number of the next message. The auction would take a repeated number for a duplicate.
    next: u64,
    cycles_file: PathBuf,
    /// The state of a measurement whose messages are queries.
    reads: Option<Reads>,
    /// The clients that send in place of the session, if the measurement has its own.
    gateways: Option<Gateways>,
    idle: IdleSessions,
    /// Whether the end of a warm-up goes unreported.
    is_silent: bool,
    // Field order matters: the client must close while its driver still exists.
    client: Client,
    driver: Invoked,
}

/// Starts a driver, connects to the cluster at the ingress `endpoints`, and runs benchmark commands
/// until standard input closes.
pub(super) fn bidder(site: &Site, endpoints: &str) -> Result<(), BenchError> {
    end_waits_on_time();
    let mut bidder = ClusterBenchmark::connect(site, endpoints)?;
    let commands = lines()?;
    print_line("READY")?;
    loop {
        match commands.try_recv() {
            Ok(line) => {
                let command = Command::parse(&line)?;
                let result = bidder.measure(&command)?;
                print_line(&format!("DONE {result}"))?;
            }
            Err(TryRecvError::Disconnected) => break,
            Err(TryRecvError::Empty) => bidder.keep_session()?,
        }
    }
    bidder.cluster.close(Now::read());
    Ok(())
}

/// Spawns a thread that reads standard input, and returns a receiver for its lines.
fn lines() -> Result<Receiver<String>, BenchError> {
    let (sender, lines) = mpsc::channel();
    let read = move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    };
    let started = thread::Builder::new()
        .name("commands".to_owned())
        .spawn(read);
    started.map_err(BenchError::system("thread"))?;
    Ok(lines)
}

fn context(endpoints: &str) -> ClusterContext {
    ClusterContext {
        ingress_channel: "aeron:udp?term-length=1m".to_owned(),
        ingress_endpoints: endpoints.to_owned(),
        egress_channel: "aeron:udp?endpoint=127.0.0.1:0|term-length=1m".to_owned(),
        message_timeout: TIMEOUT,
        new_leader_timeout: Some(TIMEOUT),
        client_name: "bench".to_owned(),
        ..ClusterContext::default()
    }
}

fn session(cluster: &mut ClusterClient) -> &mut ClusterSession {
    let session = cluster.session();
    session.expect("a client without reconnection keeps its session")
}

fn open_session(
    client: &Client,
    driver: &mut Invoked,
    endpoints: &str,
) -> Result<ClusterClient, BenchError> {
    let mut connect = Connect::new(context(endpoints), Now::read())?;
    loop {
        let polled = invoked::until("opening a session", slice::from_mut(driver), || {
            Ok(connect.poll(client.aeron(), Now::read())?)
        });
        // A Java cluster can be slow to start. The attempt itself ends after `TIMEOUT`.
        if !matches!(polled, Err(BenchError::Stalled { .. })) {
            return polled.map(|it| ClusterClient::from(it).without_reconnection());
        }
    }
}

impl ClusterBenchmark {
    pub(super) fn connect(site: &Site, endpoints: &str) -> Result<Self, BenchError> {
        let mut driver = invoked::driver(site, &["driver.term_buffer_length=4m"])?;
        let client = invoked::client(site)?;
        Ok(Self {
            cluster: open_session(&client, &mut driver, endpoints)?,
            is_exactly_once: false,
            endpoints: endpoints.to_owned(),
            now: Now::read(),
            last_send_ns: 0,
            next: 0,
            cycles_file: node_cycles::cycles_file(&site.aeron_dir),
            reads: None,
            gateways: None,
            idle: IdleSessions::default(),
            is_silent: false,
            client,
            driver,
        })
    }

    pub(super) fn silent(self) -> Self {
        Self {
            is_silent: true,
            ..self
        }
    }

    pub(super) fn term(&mut self) -> i64 {
        session(&mut self.cluster).leadership_term_id()
    }

    pub(super) fn open_idle_sessions(&mut self, count: usize) -> Result<(), BenchError> {
        let context = context(&self.endpoints);
        while !self
            .idle
            .grow_to(count, &context, self.client.aeron(), self.now)?
        {
            self.keep_session()?;
        }
        Ok(())
    }

    /// Sends `count` messages as fast as it can, and waits for their responses.
    pub(super) fn send(&mut self, plan: TimedPlan, count: u64) -> Result<(), BenchError> {
        let (clock, mut message, term) =
            (Stopwatch::new(), Message::of(plan.longest()), self.term());
        let (end, mut taken, mut sent_ns) = (self.next + count, self.responses(), 0);
        while taken.next < end {
            self.check_progress(term, &taken, clock.ns(), sent_ns)?;
            if self.burst(&mut message, plan, end, &mut taken)? {
                sent_ns = clock.ns();
            }
        }
        Ok(())
    }

    /// Offers a flood's next messages before number `end`, and takes the responses. Returns whether any
    /// message was accepted.
    fn burst(
        &mut self,
        message: &mut Message,
        plan: TimedPlan,
        end: u64,
        taken: &mut Responses,
    ) -> Result<bool, BenchError> {
        let before = self.next;
        while self.next < end.min(before + FLOOD_BURST) && self.offer(message, plan) {}
        let sleep_ns = if self.next > before { 0 } else { PAUSE_NS };
        self.poll(sleep_ns, |answer| taken.take(answer))?;
        // One poll reads only a few of the responses that a duty cycle has received.
        while self.receive(|answer| taken.take(answer))? > 0 {}
        Ok(self.next > before)
    }

    /// Runs the driver, polls for responses, and sends a keep-alive if the session has been idle.
    /// If there is no work, it sleeps for at most `sleep_ns`.
    fn poll(&mut self, sleep_ns: u64, mut take: impl FnMut(&[u8])) -> Result<(), BenchError> {
        let mut work = invoked::cycle(&mut self.driver)?;
        self.now = Now::read();
        let now = self.now;
        work += self.receive(&mut take)?;
        if session(&mut self.cluster).state() == State::Connected
            && now.mono_ns - self.last_send_ns > KEEP_ALIVE_NS
            && session(&mut self.cluster).keep_alive(now).is_ok()
        {
            self.last_send_ns = now.mono_ns;
        }
        if work == 0 && sleep_ns > 0 && self.driver.park(sleep_ns).is_err() {
            return Err(invoked::ended(&self.driver));
        }
        Ok(())
    }

    /// Polls the session, and passes the responses and answers to `take`.
    fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        let polled = session(&mut self.cluster).poll(self.now, |egress| {
            if let Egress::Message { payload, .. } = egress {
                take(payload);
            }
        })?;
        if let Some(gateways) = &mut self.gateways {
            return Ok(polled + gateways.receive(self.client.aeron(), self.now, take)?);
        }
        if let Some(reads) = &mut self.reads {
            reads.take_answers(session(&mut self.cluster), take)?;
        }
        Ok(polled)
    }

    pub(super) fn keep_session(&mut self) -> Result<(), BenchError> {
        self.idle.keep_alive(self.now)?;
        self.poll(PAUSE_NS, |_| {})
    }

    /// Offers the next message, and returns whether it was accepted.
    fn offer(&mut self, message: &mut Message, plan: TimedPlan) -> bool {
        let message = &message.write(self.next, 0)[..plan.size(self.next)];
        if let Some(gateways) = &mut self.gateways {
            let is_taken = gateways.offer(message, self.now);
            self.next += u64::from(is_taken);
            return is_taken;
        }
        let is_taken = match &mut self.reads {
            Some(reads) => reads.offer(session(&mut self.cluster), message, self.now),
            None => session(&mut self.cluster).offer(message, self.now).is_ok(),
        };
        if is_taken {
            self.last_send_ns = self.now.mono_ns;
            self.next += 1;
        }
        is_taken
    }

    /// Replaces the session with one of another kind.
    fn set_exactly_once(&mut self, is_exactly_once: bool) -> Result<(), BenchError> {
        if mem::replace(&mut self.is_exactly_once, is_exactly_once) != is_exactly_once {
            let mut new = open_session(&self.client, &mut self.driver, &self.endpoints)?;
            if is_exactly_once {
                new = new.exactly_once();
            }
            mem::replace(&mut self.cluster, new).close(Now::read());
        }
        Ok(())
    }

    fn measure(&mut self, command: &Command) -> Result<String, BenchError> {
        self.reads = (command.access == Access::Read).then(Reads::default);
        self.set_exactly_once(command.access == Access::ExactlyOnce)?;
        match command.program {
            _ if command.access == Access::Gateway => self.measure_gateways(command),
            Program::Throughput => self.flood(command.plan),
            Program::Connects => self.connects(command.amount),
            Program::Outage if command.case == "idle" => self.idle_outage(command.plan),
            Program::Outage => self.outage(command.plan, || true),
            Program::NodeCycles => {
                let file = self.cycles_file.clone();
                node_cycles::measure(&file, command.plan, || self.keep_session())
            }
            _ => self.round_trips(command.plan),
        }
    }

    /// Measures the time until the cluster has accepted each of `count` gateways, which have the default channels.
    fn connects(&mut self, count: usize) -> Result<String, BenchError> {
        self.print_steady()?;
        let (clock, mut trips) = (Stopwatch::new(), Trips::new());
        let gateway = |_| Ok((gateways::with_defaults(&self.endpoints)?, false));
        let mut all = (0..count)
            .map(gateway)
            .collect::<Result<Vec<_>, BenchError>>()?;
        while trips.histogram().len() < count as u64 {
            check_timeout(clock.ns(), 0)?;
            self.keep_session()?;
            for (gateway, was_accepted) in &mut all {
                gateway.poll(self.client.aeron(), self.now, |_| {})?;
                if gateway.committed().is_some() && !mem::replace(was_accepted, true) {
                    trips.record(clock.ns());
                }
            }
        }
        let result = format_latencies(&trips, count as u64, clock.ns());
        all.into_iter().for_each(|it| it.0.close(self.now));
        Ok(result)
    }

    fn measure_gateways(&mut self, command: &Command) -> Result<String, BenchError> {
        let clock = Stopwatch::new();
        self.gateways = Some(Gateways::new(&command.case, context(&self.endpoints))?);
        while !self.gateways.as_mut().is_some_and(Gateways::is_ready) {
            check_timeout(clock.ns(), 0)?;
            self.keep_session()?;
        }
        let taken = self.responses();
        let mut result = match command.program {
            Program::Throughput => self.flood(command.plan)?,
            _ => self.round_trips(command.plan)?,
        };
        if command.case == "catch-up" {
            result = self.catch_up(taken, command.plan)?;
        }
        self.gateways
            .take()
            .into_iter()
            .for_each(|it| it.close(self.now));
        Ok(result)
    }

    /// Measures the rate at which a new consumer reads what a flood has published, from its first
    /// message on.
    fn catch_up(&mut self, mut taken: Responses, plan: TimedPlan) -> Result<String, BenchError> {
        let (clock, first, mut began_ns) = (Stopwatch::new(), taken.next, 0);
        let term = self.term();
        self.gateways.iter_mut().for_each(Gateways::begin_catch_up);
        while taken.next < self.next {
            self.check_progress(term, &taken, clock.ns(), 0)?;
            if taken.next == first {
                began_ns = clock.ns();
            }
            self.poll(PAUSE_NS, |message| taken.take(message))?;
            while self.receive(|message| taken.take(message))? > 0 {}
        }
        let (messages, elapsed_ns) = (self.next - first, clock.ns() - began_ns);
        let bytes = messages * plan.longest() as u64;
        Ok(format!(
            "messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={messages}"
        ))
    }

    fn print_steady(&mut self) -> Result<(), BenchError> {
        if self.is_silent {
            return Ok(());
        }
        print_line(&format!(
            "STEADY {}",
            session(&mut self.cluster).leader_member_id()
        ))
    }

    /// Fails if an awaited response cannot arrive any more, or is overdue.
    fn check_progress(
        &mut self,
        term: i64,
        taken: &Responses,
        now_ns: u64,
        end_ns: u64,
    ) -> Result<(), BenchError> {
        let current = self.term();
        let problem = if current != term {
            // The messages that an election has lost are not sent again.
            format!(
                "the cluster held an election during the measurement (term {term}, then \
                 {current}); a busy machine may need a longer cluster.leader_heartbeat_timeout"
            )
        } else if let Some(number) = taken.unexpected {
            format!("the response to message {number} came out of order")
        } else if let Err(stalled) = check_timeout(now_ns, end_ns) {
            stalled.to_string()
        } else {
            return Ok(());
        };
        Err(BenchError::Failed(format!(
            "{problem}; {} messages were sent, {} were answered, and the session is {:?}",
            self.next,
            taken.next,
            session(&mut self.cluster).state()
        )))
    }

    /// Returns a count that expects the response to the next message.
    fn responses(&self) -> Responses {
        Responses {
            next: self.next,
            unexpected: None,
        }
    }

    /// Measures latency at a fixed rate, from each message's scheduled send time to the response
    /// that follows its commit.
    pub(super) fn round_trips(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        self.round_trips_until(plan, || Ok(true))
    }

    /// Like [`Self::round_trips`], but goes on after the plan's time until `may_end`.
    pub(super) fn round_trips_until(
        &mut self,
        plan: TimedPlan,
        mut may_end: impl FnMut() -> Result<bool, BenchError>,
    ) -> Result<String, BenchError> {
        let (mut message, mut trips) = (Message::of(plan.longest()), Trips::new());
        let (warm_ns, mut end_ns) = (plan.warmup_ns, plan.warmup_ns + plan.steady_ns);
        let mut is_ending = false;
        let (first, mut taken, mut is_steady) = (self.next, self.responses(), false);
        let due_ns = |number: u64| plan.due_ns(number.saturating_sub(first));
        let (clock, term) = (Stopwatch::new(), self.term());
        loop {
            let now_ns = clock.ns();
            if !is_steady && now_ns >= warm_ns {
                self.print_steady()?;
                is_steady = true;
            }
            if now_ns >= end_ns && !is_ending {
                is_ending = may_end()?;
                if !is_ending {
                    end_ns = now_ns + EXTENSION_NS;
                }
            }
            if now_ns >= end_ns && due_ns(self.next) >= end_ns && self.next == taken.next {
                break;
            }
            self.check_progress(term, &taken, now_ns, end_ns)?;
            let before = self.next;
            while self.next < before + BURST
                && due_ns(self.next) <= now_ns.min(end_ns.saturating_sub(1))
                && self.offer(&mut message, plan)
            {}
            let wake_ns = due_ns(self.next).min(if is_steady { end_ns } else { warm_ns });
            let sleep_ns = match wake_ns.saturating_sub(now_ns) {
                _ if self.next > before => 0,
                0 => PAUSE_NS,
                ns => ns,
            };
            self.poll(sleep_ns, |answer| {
                taken.take(answer);
                if let Some((number, _)) = read(answer)
                    && due_ns(number) >= warm_ns
                {
                    trips.record(clock.ns().saturating_sub(due_ns(number)));
                }
            })?;
        }
        let (sent, elapsed_ns) = (self.next - first, clock.ns() - warm_ns);
        Ok(format_latencies(&trips, sent, elapsed_ns))
    }

    /// Measures the maximum throughput, counting the messages that get a response. It goes on until it has one.
    fn flood(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let (clock, end_ns) = (Stopwatch::new(), plan.warmup_ns + plan.steady_ns);
        let mut message = Message::of(plan.longest());
        let (first, mut taken, mut steady) = (self.next, self.responses(), None);
        let (mut result, term) = (None, self.term());
        // Drain the remaining responses so that the next command starts with none in flight.
        while result.is_none() || taken.next < self.next {
            let now_ns = clock.ns();
            self.check_progress(term, &taken, now_ns, end_ns)?;
            match steady {
                None if now_ns >= plan.warmup_ns => {
                    self.print_steady()?;
                    steady = Some((taken.next, now_ns));
                }
                Some((before, since_ns))
                    if now_ns >= end_ns && taken.next > before && result.is_none() =>
                {
                    let messages: u64 = taken.next - before;
                    result = Some(format!(
                        "messages={messages} bytes={} elapsed_ns={}",
                        messages * plan.longest() as u64,
                        now_ns - since_ns
                    ));
                }
                _ => {}
            }
            // A batch ends at the first multiple of its length that lies after the last response.
            let end_of = |batch| first + ((taken.next - first) / batch + 1) * batch;
            let end = plan.batch.map_or(u64::MAX, end_of);
            let end = if result.is_none() { end } else { 0 };
            self.burst(&mut message, plan, end, &mut taken)?;
        }
        let total = self.next - first;
        Ok(format!("{} total={total}", result.unwrap_or_default()))
    }

    /// Measures the time to the first response after the parent process has killed the leader of an
    /// idle cluster. The client begins to send only once that has surely happened.
    fn idle_outage(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let (clock, mut message) = (Stopwatch::new(), Message::of(plan.longest()));
        while clock.ns() < plan.warmup_ns {
            self.keep_session()?;
        }
        self.print_steady()?;
        let (clock, mut sent, mut is_answered) = (Stopwatch::new(), 0, false);
        while !is_answered {
            check_timeout(clock.ns(), plan.steady_ns)?;
            if KILL_NS + plan.due_ns(sent) <= clock.ns() && self.offer(&mut message, plan) {
                sent += 1;
            }
            self.poll(PAUSE_NS, |_| is_answered = true)?;
        }
        let elapsed_ns = clock.ns();
        Ok(format!(
            "messages=1 elapsed_ns={elapsed_ns} total={sent} trips={elapsed_ns}:1"
        ))
    }

    /// Measures the longest gap between responses while the parent process kills the leader.
    /// Messages that were offered to the dead leader are not resent. It goes on until `may_end`.
    pub(super) fn outage(
        &mut self,
        plan: TimedPlan,
        may_end: impl Fn() -> bool,
    ) -> Result<String, BenchError> {
        let (clock, end_ns) = (Stopwatch::new(), plan.warmup_ns + plan.steady_ns);
        let mut message = Message::of(plan.longest());
        let (mut sent, mut is_steady) = (0, false);
        let (mut last_ns, mut longest_ns, mut answers) = (0, 0, 0_u64);
        loop {
            let now_ns = clock.ns();
            if !is_steady && now_ns >= plan.warmup_ns {
                self.print_steady()?;
                is_steady = true;
            }
            // If the outage outlasts the measurement, continue until the first response.
            if now_ns >= end_ns && last_ns >= end_ns && may_end() {
                break;
            }
            check_timeout(now_ns, end_ns)?;
            let before = self.next;
            if plan.due_ns(sent) <= now_ns && self.offer(&mut message, plan) {
                sent += 1;
            }
            let mut is_answered = false;
            let sleep_ns = match plan.due_ns(sent).saturating_sub(now_ns) {
                0 if self.next > before => 0,
                0 => PAUSE_NS,
                ns => ns,
            };
            self.poll(sleep_ns, |_| is_answered = true)?;
            if is_answered {
                let gap_ns = now_ns - last_ns;
                if is_steady && answers > 0 {
                    longest_ns = longest_ns.max(gap_ns);
                }
                last_ns = now_ns;
                answers += 1;
            }
        }
        Ok(format!(
            "messages=1 elapsed_ns={} total={sent} trips={longest_ns}:1",
            plan.steady_ns
        ))
    }
}

/// Fails if more than `TIMEOUT` has passed since the planned end of the measurement.
fn check_timeout(now_ns: u64, end_ns: u64) -> Result<(), BenchError> {
    let timeout = Duration::from_nanos(TIMEOUT.0.unsigned_abs());
    check_stall(
        "the cluster's answers",
        now_ns.saturating_sub(end_ns),
        timeout,
    )
}
