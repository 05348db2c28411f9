//! The demo's load generator, which sends bids while it waits for anything else.

use taranis_runtime::clock::Now;

use super::{
    bids::Bids,
    client::Session,
    error::DemoError,
    nodes::supervisor::{Supervisor, TIMEOUT_NS, WAIT_NS},
    options::Options,
    report::Report,
    schedule::Schedule,
    verify::{ServiceState, Verdict, verify},
    workload::Workload,
};
use crate::admin::output::grouped;

/// How long the members may take to agree after all bids are answered.
const SETTLE_NS: i64 = 30_000_000_000;
/// The time after which an unanswered bid is resent even though the session is still connected.
const STUCK_NS: i64 = 5_000_000_000;
const PROGRESS_NS: i64 = 1_000_000_000;
/// The maximum number of bids sent in one duty cycle.
const BURST: usize = 32;
/// The delay before a bid is offered again after a failed offer.
const RETRY_NS: i64 = 100_000;

/// The load generator, which keeps sending bids while the demo injects failures.
pub(crate) struct Load<'a> {
    pub(super) supervisor: Supervisor<'a>,
    session: Session,
    workload: Workload,
    pub(super) bids: Bids,
    /// The index and bytes of a bid whose offer failed, kept for the retry.
    staged: Option<(usize, Vec<u8>)>,
    /// The highest sequence number in any response.
    pub(super) newest: i64,
    /// Whether the leader was lost and the bids that fell due since then have not all been sent.
    pub(super) is_disturbed: bool,
    /// Whether the leader was killed and no bid has been committed since. The session cannot show
    /// this, because it stays connected until it notices that the leader is dead.
    pub(super) is_leaderless: bool,
    /// The index of the first unanswered bid, and the time at which it became the first.
    settled: (usize, i64),
    /// The time of the next progress message. `progress_ns` is the interval between messages.
    next_progress_ns: i64,
    pub(super) progress_ns: i64,
}

impl<'a> Load<'a> {
    pub(super) fn new(supervisor: Supervisor<'a>, session: Session) -> Self {
        let now_ns = Now::read().mono_ns;
        let Options {
            messages,
            rate,
            sizes,
            ..
        } = *supervisor.options;
        Self {
            workload: Workload::new(sizes),
            bids: Bids::new(messages as usize, Schedule::new(now_ns, rate)),
            supervisor,
            session,
            staged: None,
            newest: 0,
            is_disturbed: false,
            is_leaderless: false,
            settled: (0, now_ns),
            next_progress_ns: now_ns + PROGRESS_NS,
            progress_ns: PROGRESS_NS,
        }
    }

    /// Returns the member id of the session's current leader.
    pub(super) fn leader(&self) -> usize {
        self.session.leader()
    }

    /// Closes the session, adds the bid statistics to `report` and stops the nodes.
    pub(super) fn end(self, report: &mut Report) -> Result<Supervisor<'a>, DemoError> {
        let Load {
            session,
            mut supervisor,
            bids,
            workload,
            ..
        } = self;
        session.close();
        report.take_bids(&bids);
        report.bytes = workload.bytes(bids.count());
        let Supervisor { nodes, client, .. } = &mut supervisor;
        let stopped = nodes.stop(|| {
            client.do_work();
            client.check()
        });
        match stopped {
            Ok(()) => supervisor.print_event("all nodes shut down cleanly")?,
            Err(error @ DemoError::Interrupted(_)) => return Err(error),
            // Add the failure to the verdict instead of returning it, so that the earlier results
            // are still reported.
            Err(error) => report
                .verdict
                .differences
                .push(format!("not all nodes shut down cleanly: {error}")),
        }
        Ok(supervisor)
    }

    pub(super) fn finish_bids(&mut self) -> Result<(), DemoError> {
        self.work_until("all bids to be answered", |load| {
            load.bids.is_done().then_some(())
        })?;
        self.supervisor.print_event("all bids are answered")
    }

    /// Compares the members' services with the responses. Also returns the first member's state.
    pub(super) fn verify(&mut self) -> Result<(Verdict, Option<ServiceState>), DemoError> {
        let members = self.settle()?;
        let first = members.first().and_then(|(_, state)| *state);
        Ok((verify(&self.bids, &self.workload, &members), first))
    }

    /// Waits until the services agree or the timeout expires, and returns each member's id and state.
    fn settle(&mut self) -> Result<Vec<(usize, Option<ServiceState>)>, DemoError> {
        let deadline_ns = Now::read().mono_ns + SETTLE_NS;
        let acknowledged = i64::try_from(self.bids.acknowledged()).unwrap_or(i64::MAX);
        self.work_until("the members' counters", |load| {
            let ids = load.supervisor.members.clone().into_iter();
            let members: Vec<_> = ids
                .map(|id| (id, load.supervisor.read_counters(id).service))
                .collect();
            let first = members.first().and_then(|(_, state)| *state);
            let agree = first.is_some_and(|state| state.count >= acknowledged)
                && members.iter().all(|(_, state)| *state == first);
            (agree || Now::read().mono_ns > deadline_ns).then_some(members)
        })
    }

    /// Sends bids and handles responses until the closure `there`, which is called every few
    /// milliseconds, returns a value. `waiting_for` names the awaited event in a timeout error.
    pub(super) fn work_until<T>(
        &mut self,
        waiting_for: &'static str,
        mut there: impl FnMut(&mut Self) -> Option<T>,
    ) -> Result<T, DemoError> {
        let mut progress = (self.bids.acknowledged(), Now::read().mono_ns);
        loop {
            let driven = self.supervisor.client.do_work();
            let now = Now::read();
            let work = driven + self.do_work(now)?;
            if self.supervisor.watch(now.mono_ns)? {
                self.track_progress(now.mono_ns)?;
                if let Some(there) = there(self) {
                    return Ok(there);
                }
            }
            if self.bids.acknowledged() > progress.0 {
                progress = (self.bids.acknowledged(), now.mono_ns);
            }
            if now.mono_ns - progress.1 > TIMEOUT_NS {
                return Err(self.supervisor.timeout(waiting_for));
            }
            if work == 0 {
                self.supervisor.client.wait(self.pause_ns(now));
            }
        }
    }

    /// Returns how long to wait before the next attempt to send.
    fn pause_ns(&self, now: Now) -> i64 {
        match self.bids.next_due_ns() {
            Some(due_ns) if due_ns > now.mono_ns => WAIT_NS.min(due_ns - now.mono_ns),
            Some(_) => RETRY_NS,
            None => WAIT_NS,
        }
    }

    fn do_work(&mut self, now: Now) -> Result<usize, DemoError> {
        let (bids, newest) = (&mut self.bids, &mut self.newest);
        let polled = self.session.poll(now, |id, number| {
            bids.on_answer(id, number, now.mono_ns);
            *newest = number.max(*newest);
        });
        let polled = polled.map_err(|cause| DemoError::Session {
            cause,
            seen: self.supervisor.seen(),
        })?;
        if polled.has_new_leader {
            self.bids.send_again();
        }
        Ok(polled.fragments + self.send(now))
    }

    fn send(&mut self, now: Now) -> usize {
        for sent in 0..BURST {
            let Some(index) = self.bids.next_due(now.mono_ns) else {
                return sent;
            };
            let staged = self.staged.take().filter(|(staged, _)| *staged == index);
            let (_, bytes) = staged.unwrap_or_else(|| (index, self.workload.bid(index)));
            if !self.session.offer(&bytes, now) {
                self.staged = Some((index, bytes));
                return sent;
            }
            self.bids.on_sent();
        }
        BURST
    }

    /// Tracks the loss of the leader, resends bids that remain unanswered, and prints progress.
    fn track_progress(&mut self, now_ns: i64) -> Result<(), DemoError> {
        let is_connected = self.session.is_connected();
        if !is_connected && !self.is_disturbed {
            self.bids.on_leader_lost();
            self.is_disturbed = true;
        }
        if self.is_disturbed
            && is_connected
            && !self.is_leaderless
            && self.bids.is_steady_again(now_ns)
        {
            self.is_disturbed = false;
        }
        if self.settled.0 != self.bids.settled() || !self.bids.has_unanswered() || !is_connected {
            self.settled = (self.bids.settled(), now_ns);
        } else if now_ns - self.settled.1 > STUCK_NS {
            self.bids.send_again();
            self.settled.1 = now_ns;
        }
        if now_ns >= self.next_progress_ns {
            self.next_progress_ns = now_ns + self.progress_ns;
            let (answered, all) = (self.bids.acknowledged() as u64, self.bids.count() as u64);
            if answered < all {
                let others = if self.is_leaderless {
                    "; the rest are waiting for a new leader"
                } else {
                    ""
                };
                let (answered, all) = (grouped(answered), grouped(all));
                self.supervisor
                    .print_event(&format!("{answered} of {all} bids answered{others}"))?;
            }
        }
        Ok(())
    }
}
