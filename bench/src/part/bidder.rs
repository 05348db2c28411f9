//! A cluster client that runs benchmark commands against a Taranis or Java cluster.

use std::{
    io,
    path::Path,
    sync::mpsc::{self, Receiver, TryRecvError},
    thread,
    time::Duration,
};

use taranis_cluster::{
    client::{ClusterContext, ClusterError, ClusterSession, Connect, Egress, State},
    node::{NodeBuilder, Running, ThreadingMode},
};
use taranis_runtime::{
    clock::Now,
    config::{Bytes, Nanos},
};
use taranis_transport::client::{Client, Context, Handlers};

use super::{
    command::{Command, Program, TimedPlan},
    print_line,
    timed::{MessageCount, format_latencies},
};
use crate::{
    error::BenchError,
    measured::Trips,
    wire::{Message, read},
};

const TERM: Bytes = Bytes(4 << 20);
/// The timeout for the cluster to become available or to respond.
const TIMEOUT: Nanos = Nanos(60_000_000_000);
/// The idle time after which the session sends a keep-alive.
const KEEP_ALIVE_NS: i64 = 1_000_000_000;
/// The maximum number of messages sent between two polls for responses.
const BURST: u64 = 32;
/// The sleep time after a duty cycle without work.
const PAUSE: Duration = Duration::from_micros(50);

struct ClusterBenchmark {
    session: ClusterSession,
    now: Now,
    last_send_ns: i64,
    // Field order matters: the client must close while its driver is still running.
    _client: Client,
    _driver: Running,
}

/// Starts a driver, connects to the cluster at the ingress `endpoints`, and runs benchmark commands
/// until standard input closes.
pub(super) fn bidder(aeron_dir: &Path, endpoints: &str) -> Result<(), BenchError> {
    let mut bidder = ClusterBenchmark::connect(aeron_dir, endpoints)?;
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
            // Keep polling between commands so that the session does not time out.
            Err(TryRecvError::Empty) => {
                bidder.poll(|_| {})?;
                thread::park_timeout(Duration::from_millis(5));
            }
        }
    }
    bidder.session.close(Now::read());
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

impl ClusterBenchmark {
    fn connect(aeron_dir: &Path, endpoints: &str) -> Result<Self, BenchError> {
        let mut settings = super::settings()?;
        settings.process.threading_mode = ThreadingMode::Shared;
        settings.driver.dir = Some(aeron_dir.to_owned());
        settings.driver.term_buffer_length = TERM;
        let mut parts = NodeBuilder::without_signals();
        parts.add_driver(&settings)?;
        let driver = parts.run(&settings.process)?;
        let client = Client::launch(Context::new(settings.aeron_dir()), Handlers::default())?;
        let context = ClusterContext {
            ingress_channel: "aeron:udp?term-length=1m".to_owned(),
            ingress_endpoints: endpoints.to_owned(),
            egress_channel: "aeron:udp?endpoint=127.0.0.1:0|term-length=1m".to_owned(),
            message_timeout: TIMEOUT,
            new_leader_timeout: Some(TIMEOUT),
            client_name: "bench".to_owned(),
            ..ClusterContext::default()
        };
        let mut connect = Connect::new(context, Now::read())?;
        let session = loop {
            if let Some(session) = connect.poll(client.aeron(), Now::read())? {
                break session;
            }
            thread::park_timeout(Duration::from_millis(1));
        };
        Ok(Self {
            session,
            now: Now::read(),
            last_send_ns: 0,
            _client: client,
            _driver: driver,
        })
    }

    /// Polls for responses, and sends a keep-alive if the session has been idle.
    fn poll(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, ClusterError> {
        self.now = Now::read();
        let now = self.now;
        let work = self.session.poll(now, |egress| {
            if let Egress::Message { payload, .. } = egress {
                take(payload);
            }
        })?;
        if self.session.state() == State::Connected
            && now.mono_ns - self.last_send_ns > KEEP_ALIVE_NS
            && self.session.keep_alive(now).is_ok()
        {
            self.last_send_ns = now.mono_ns;
        }
        Ok(work)
    }

    fn offer(&mut self, message: &[u8]) -> bool {
        let is_taken = self.session.offer(message, self.now).is_ok();
        if is_taken {
            self.last_send_ns = self.now.mono_ns;
        }
        is_taken
    }

    fn measure(&mut self, command: &Command) -> Result<String, BenchError> {
        match command.program {
            Program::Throughput => self.flood(command.plan),
            Program::Outage => self.outage(command.plan),
            _ => self.round_trips(command.plan),
        }
    }

    fn print_steady(&self) -> Result<(), BenchError> {
        print_line(&format!("STEADY {}", self.session.leader_member_id()))
    }

    /// Measures latency at a fixed rate, from each message's scheduled send time to the response
    /// that follows its commit.
    fn round_trips(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let (start_ns, mut trips) = (Now::read().mono_ns, Trips::new());
        let warm_ns = plan.warmup_ns;
        let end_ns = warm_ns + plan.steady_ns;
        let since = |now: Now| (now.mono_ns - start_ns) as u64;
        let mut message = Message::of(plan.longest());
        let (mut sent, mut taken, mut is_steady) = (0, MessageCount::default(), false);
        loop {
            let now_ns = since(Now::read());
            if !is_steady && now_ns >= warm_ns {
                self.print_steady()?;
                is_steady = true;
            }
            if now_ns >= end_ns && sent == taken.next {
                break;
            }
            check_timeout(now_ns, end_ns)?;
            let mut work = 0;
            for _ in 0..BURST {
                let due_ns = plan.due_ns(sent);
                if due_ns > now_ns || due_ns >= end_ns {
                    break;
                }
                if !self.offer(&message.write(sent, due_ns)[..plan.size(sent)]) {
                    break;
                }
                sent += 1;
                work += 1;
            }
            work += self.poll(|answer| {
                taken.take(answer);
                if let Some((_, due_ns)) = read(answer)
                    && due_ns >= warm_ns
                {
                    trips.record(since(Now::read()) - due_ns);
                }
            })?;
            if work == 0 {
                thread::park_timeout(PAUSE);
            }
        }
        let elapsed_ns = since(Now::read()) - warm_ns;
        Ok(format_latencies(&trips, sent, elapsed_ns))
    }

    /// Measures the maximum throughput, counting the messages that get a response.
    fn flood(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let start_ns = Now::read().mono_ns;
        let end_ns = plan.warmup_ns + plan.steady_ns;
        let mut message = Message::of(plan.longest());
        let (mut sent, mut taken, mut steady) = (0, MessageCount::default(), None);
        let mut result = None;
        // Drain the remaining responses so that the next command starts with none in flight.
        while result.is_none() || taken.next < sent {
            let now_ns = (Now::read().mono_ns - start_ns) as u64;
            check_timeout(now_ns, end_ns)?;
            match steady {
                None if now_ns >= plan.warmup_ns => {
                    self.print_steady()?;
                    steady = Some((taken, now_ns));
                }
                Some((before, since_ns)) if now_ns >= end_ns && result.is_none() => {
                    let before: MessageCount = before;
                    result = Some(format!(
                        "messages={} bytes={} elapsed_ns={}",
                        taken.next - before.next,
                        taken.bytes - before.bytes,
                        now_ns - since_ns
                    ));
                }
                _ => {}
            }
            let before = sent;
            while result.is_none()
                && sent < before + BURST
                && self.offer(&message.write(sent, 0)[..plan.size(sent)])
            {
                sent += 1;
            }
            let work = self.poll(|answer| {
                taken.take(answer);
            })?;
            if work == 0 && sent == before {
                thread::park_timeout(PAUSE);
            }
        }
        Ok(format!("{} total={sent}", result.unwrap_or_default()))
    }

    /// Measures the longest gap between responses while the parent process kills the leader.
    /// Messages that were offered to the dead leader are not resent.
    fn outage(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let start_ns = Now::read().mono_ns;
        let end_ns = plan.warmup_ns + plan.steady_ns;
        let mut message = Message::of(plan.longest());
        let (mut sent, mut is_steady) = (0, false);
        let (mut last_ns, mut longest_ns, mut answers) = (0, 0, 0_u64);
        loop {
            let now_ns = (Now::read().mono_ns - start_ns) as u64;
            if !is_steady && now_ns >= plan.warmup_ns {
                self.print_steady()?;
                is_steady = true;
            }
            // If the outage outlasts the measurement, continue until the first response.
            if now_ns >= end_ns && last_ns >= end_ns {
                break;
            }
            check_timeout(now_ns, end_ns)?;
            if plan.due_ns(sent) <= now_ns && self.offer(message.write(sent, 0)) {
                sent += 1;
            }
            let mut is_answered = false;
            let work = self.poll(|_| is_answered = true)?;
            if is_answered {
                let gap_ns = now_ns - last_ns;
                if is_steady && answers > 0 {
                    longest_ns = longest_ns.max(gap_ns);
                }
                last_ns = now_ns;
                answers += 1;
            }
            if work == 0 {
                thread::park_timeout(PAUSE);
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
    if now_ns < end_ns + TIMEOUT.0.unsigned_abs() {
        return Ok(());
    }
    Err(BenchError::Stalled {
        side: "the cluster's answers",
        seconds: TIMEOUT.0.unsigned_abs() / 1_000_000_000,
    })
}
