//! Sends the requests that are due over a cluster session, and times their replies.

use std::{mem, time::Duration};

use taranis_cluster::{
    cli::client::{Connection, Reply, poll_replies},
    client::ClusterSession,
    program::CliOutput,
};
use taranis_runtime::{clock::Now, config::Nanos, idle::IdleStrategy};

use super::{Recorder, workload::Workload};
use crate::error::BenchError;

/// The time without a message after which the session sends a keep-alive.
const KEEP_ALIVE_NS: i64 = 1_000_000_000;
/// The most messages that are sent between two polls for responses.
const OFFERS_PER_POLL: u64 = 32;
/// The number of requests that `probe` sends before the first one that a recorder counts.
const PROBES: u64 = 1;

/// A session that sends numbered requests.
pub(super) struct Sender<'a> {
    session: &'a mut ClusterSession,
    connection: &'a mut Connection,
    workload: Workload,
    /// The number of the next request.
    next: u64,
    /// The latest leadership terms that a recorder has been told of, and in which a reply has arrived.
    recorded_term: i64,
    answered_term: i64,
    is_answered: bool,
    has_rejections: bool,
    last_send_ns: i64,
    idle: IdleStrategy,
    timeout: Nanos,
    cli: CliOutput,
}

impl<'a> Sender<'a> {
    /// `timeout` is the longest wait for a reply.
    pub(super) fn new(
        session: &'a mut ClusterSession,
        connection: &'a mut Connection,
        workload: Workload,
        idle: IdleStrategy,
        timeout: Nanos,
        cli: CliOutput,
    ) -> Self {
        let term = session.leadership_term_id();
        Self {
            session,
            connection,
            workload,
            next: 0,
            recorded_term: term,
            answered_term: term,
            is_answered: false,
            has_rejections: false,
            last_send_ns: Now::read().mono_ns,
            idle,
            timeout,
            cli,
        }
    }

    pub(super) fn leader_member_id(&self) -> i32 {
        self.session.leader_member_id()
    }

    /// Sends one request and waits for its reply, so that an unsuitable service does not get the load.
    pub(super) fn probe(&mut self) -> Result<(), BenchError> {
        self.workload
            .check_length(self.session.max_message_length())?;
        let (deadline_ns, mut has_reply) = (Now::read().mono_ns + self.timeout.0, false);
        while !has_reply {
            let now = Now::read();
            if now.mono_ns > deadline_ns {
                let symptom = format!("the first message had no response within {}", self.timeout);
                return Err(self.workload.unsuitable(&symptom));
            }
            if self.next < PROBES {
                self.offer(now)?;
            }
            self.poll(now, |_, _| has_reply = true)?;
            self.connection.wait()?;
        }
        Ok(())
    }

    /// Runs a rate to its end.
    pub(super) fn run(&mut self, recorder: &mut Recorder) -> Result<(), BenchError> {
        let timeout = Duration::from_nanos(self.timeout.0.unsigned_abs());
        // The leader may have changed between two rates.
        self.record_new_leader(recorder);
        while !recorder.try_end(timeout) {
            let (now, before) = (Now::read(), self.next);
            while self.next < before + OFFERS_PER_POLL
                && recorder.due().is_some()
                && self.offer(now)?
            {
                recorder.on_sent();
            }
            let term = self.recorded_term;
            let replies = self.record_replies(now, recorder)?;
            if replies > 0 && mem::replace(&mut self.answered_term, term) != term {
                let leader = self.session.leader_member_id();
                self.cli
                    .note(&format!("member {leader} responds as the new leader"));
            }
            self.connection.check_signals()?;
            self.idle.pause(replies + (self.next - before) as usize);
        }
        self.workload
            .check_complete(self.session.leadership_term_id())
    }

    /// Records all replies and leader changes that have arrived, and returns the number of replies.
    fn record_replies(&mut self, now: Now, recorder: &mut Recorder) -> Result<usize, BenchError> {
        let (mut replies, mut has_response, mut has_work) = (0, false, true);
        while has_work {
            let take = |number: u64, reply: Reply<'_>| {
                replies += 1;
                if let Some(number) = number.checked_sub(PROBES) {
                    recorder.on_lost_before(number);
                    if let Reply::Response(_) = reply {
                        has_response = true;
                        recorder.on_response(number);
                    } else {
                        recorder.on_rejection(number);
                    }
                }
            };
            has_work = self.poll(now, take)? > 0;
            self.record_new_leader(recorder);
        }
        if has_response && !mem::replace(&mut self.is_answered, true) {
            self.cli.note("the service responds");
        }
        Ok(replies)
    }

    /// Records a change of leader as soon as the session knows of it. The new one may get no request.
    fn record_new_leader(&mut self, recorder: &mut Recorder) {
        let term = self.session.leadership_term_id();
        if mem::replace(&mut self.recorded_term, term) != term {
            recorder.on_new_leader();
            if self.session.may_have_lost() {
                recorder.on_failover();
            }
        }
    }

    /// Keeps the session alive until `is_done`.
    pub(super) fn wait_until(&mut self, is_done: impl Fn() -> bool) -> Result<(), BenchError> {
        while !is_done() {
            self.poll(Now::read(), |_, _| {})?;
            self.connection.wait()?;
        }
        Ok(())
    }

    /// Offers the next request, and returns whether it was accepted.
    fn offer(&mut self, now: Now) -> Result<bool, BenchError> {
        match self.session.offer(self.workload.request(self.next), now) {
            Ok(_) => {}
            Err(refused) if refused.is_temporary() => return Ok(false),
            Err(refused) => {
                // The poll knows why a session has ended.
                self.poll(now, |_, _| {})?;
                return Err(refused.into());
            }
        }
        let term_id = self.session.leadership_term_id();
        self.workload.on_sent(self.next, term_id);
        (self.next, self.last_send_ns) = (self.next + 1, now.mono_ns);
        Ok(true)
    }

    /// Passes each reply to `take` with the number of its request, keeps the session alive, and
    /// returns the work count.
    fn poll(
        &mut self,
        now: Now,
        mut take: impl FnMut(u64, Reply<'_>),
    ) -> Result<usize, BenchError> {
        if now.mono_ns - self.last_send_ns > KEEP_ALIVE_NS && self.session.keep_alive(now).is_ok() {
            self.last_send_ns = now.mono_ns;
        }
        let mut fault = None;
        let work = poll_replies(self.session, now, |term_id, reply| {
            match self.workload.pair(reply, term_id, self.next) {
                Ok(Some(number)) => take(number, reply),
                Ok(None) => return,
                Err(error) => {
                    fault.get_or_insert(error);
                    return;
                }
            }
            if let Reply::Rejection(why) = reply
                && !mem::replace(&mut self.has_rejections, true)
            {
                self.cli.note(&format!("the first rejection: {why}"));
            }
        })?;
        fault.map_or(Ok(work), Err)
    }
}
