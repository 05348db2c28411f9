//! Sends the messages that are due over a cluster session, and times their echoes.

use taranis_cluster::{
    __private::Connection,
    client::{ClusterSession, Egress},
    command_line::{CliOutput, grouped},
};
use taranis_runtime::{clock::Now, config::Nanos, idle::IdleStrategy};

use super::{intervals::Intervals, step::Step};
use crate::{
    error::BenchError,
    stopwatch::Stopwatch,
    wire::{self, Message},
};

/// The time without a message after which the session sends a keep-alive.
const KEEP_ALIVE_NS: i64 = 1_000_000_000;
/// The most messages that are sent between two polls for responses.
const OFFERS_PER_POLL: u64 = 32;
const NO_ECHO: &str =
    "The cluster's service must return each message, as that of `taranis node --echo` does";

/// A session that sends numbered messages of one size.
pub(super) struct Sender<'a> {
    session: &'a mut ClusterSession,
    connection: &'a mut Connection,
    message: Message,
    size: usize,
    /// The number of the next message.
    next: u64,
    is_answered: bool,
    last_send_ns: i64,
    idle: IdleStrategy,
    timeout: Nanos,
    cli: CliOutput,
}

impl<'a> Sender<'a> {
    /// `timeout` is the longest wait for a response.
    pub(super) fn new(
        session: &'a mut ClusterSession,
        connection: &'a mut Connection,
        size: usize,
        idle: IdleStrategy,
        timeout: Nanos,
        cli: CliOutput,
    ) -> Self {
        Self {
            session,
            connection,
            message: Message::of(size),
            size,
            next: 0,
            is_answered: false,
            last_send_ns: Now::read().mono_ns,
            idle,
            timeout,
            cli,
        }
    }

    /// Sends one message and waits for its echo, so that another service does not get the load.
    pub(super) fn probe(&mut self) -> Result<(), BenchError> {
        let max = self.session.max_message_length();
        if (1..self.size).contains(&max) {
            return Err(BenchError::Settings(format!(
                "--size {}: expected at most {max}, which is the limit of the ingress channel's term length",
                self.size
            )));
        }
        let (deadline_ns, mut is_echoed) = (Now::read().mono_ns + self.timeout.0, false);
        while !is_echoed {
            let now = Now::read();
            if now.mono_ns > deadline_ns {
                let timeout = self.timeout;
                return Err(BenchError::Failed(format!(
                    "the first message had no response within {timeout}. {NO_ECHO}"
                )));
            }
            if self.next == 0 {
                self.offer(now)?;
            }
            self.poll(now, |_| is_echoed = true)?;
            self.connection.wait()?;
        }
        Ok(())
    }

    /// Runs a step to its end. It adds the time of each new leader's first response to `leader_changes`.
    pub(super) fn run(
        &mut self,
        step: &mut Step,
        intervals: &mut Intervals,
        leader_changes: &mut Vec<u64>,
    ) -> Result<(), BenchError> {
        let (schedule, mut term) = (step.schedule(), self.session.leadership_term_id());
        self.cli.note(&format!(
            "sending {} messages per second to member {}",
            grouped(schedule.rate),
            self.session.leader_member_id()
        ));
        let (first, clock) = (self.next, Stopwatch::new());
        loop {
            let (now, before) = (Now::read(), self.next);
            let mut now_ns = clock.ns();
            if step.try_end(now_ns, self.timeout.0.unsigned_abs()) {
                step.record_unanswered(now_ns, |latency_ns| intervals.record(latency_ns));
                return Ok(());
            }
            while step.is_due(now_ns) && self.next < before + OFFERS_PER_POLL && self.offer(now)? {
                step.on_sent(now_ns);
            }
            intervals.advance(now_ns);
            let (mut responses, term_before) = (0, self.session.leadership_term_id());
            let mut take = |number: u64| {
                (now_ns, responses) = (clock.ns(), responses + 1);
                if let Some(index) = number.checked_sub(first) {
                    step.on_response(index, now_ns, |latency_ns| intervals.record(latency_ns));
                }
            };
            while self.poll(now, &mut take)? > 0 {}
            if responses > 0 && !std::mem::replace(&mut self.is_answered, true) {
                self.cli.note("the service responds");
            }
            if responses > 0 && std::mem::replace(&mut term, term_before) != term_before {
                leader_changes.extend(now_ns.checked_sub(schedule.warmup_ns));
                let leader = self.session.leader_member_id();
                self.cli
                    .note(&format!("member {leader} responds as the new leader"));
            }
            self.connection.check_signals()?;
            self.idle.pause(responses + (self.next - before) as usize);
        }
    }

    /// Offers the next message, and returns whether it was accepted.
    fn offer(&mut self, now: Now) -> Result<bool, BenchError> {
        match self.session.offer(self.message.write(self.next, 0), now) {
            Ok(_) => (self.next, self.last_send_ns) = (self.next + 1, now.mono_ns),
            Err(refused) if refused.is_temporary() => return Ok(false),
            Err(refused) => {
                // The poll knows why a session has ended.
                self.poll(now, |_| {})?;
                return Err(refused.into());
            }
        }
        Ok(true)
    }

    /// Passes the number of each echoed message to `take`, keeps the session alive, and returns the
    /// work count.
    fn poll(&mut self, now: Now, mut take: impl FnMut(u64)) -> Result<usize, BenchError> {
        if now.mono_ns - self.last_send_ns > KEEP_ALIVE_NS && self.session.keep_alive(now).is_ok() {
            self.last_send_ns = now.mono_ns;
        }
        let (mut other_length, sent, message) = (None, 0..self.next, &mut self.message);
        let work = self.session.poll(now, |egress| {
            if let Egress::Message { payload, .. } = egress {
                match wire::read(payload) {
                    Some((number, _))
                        if sent.contains(&number) && payload == message.write(number, 0) =>
                    {
                        take(number)
                    }
                    _ => other_length = Some(payload.len()),
                }
            }
        })?;
        other_length.map_or(Ok(work), |length| {
            Err(BenchError::Failed(format!(
                "a response of {length} bytes differs from every message. {NO_ECHO}"
            )))
        })
    }
}
