//! A *departure*, which is the graceful shutdown of a leader's process.
//!
//! The leader transfers its leadership before any agent is closed. Its services therefore answer
//! every committed message, and no client has to send one again.
//!
//! ```text
//!   SIGTERM ──► transfer, as on an operator's command ──► linger ──► the process closes its agents
//! ```

use taranis_runtime::{cycle::Cycle, mem::Word64};

use crate::module::{error::ModuleError, member::RunningMember, monitoring::counters::ModuleState};

/// Each duty cycle of a leader postpones the shutdown until this much later. If the leader's thread
/// is blocked, the shutdown is therefore delayed by at most this time.
const LEASE_NS: i64 = 1_000_000_000;
/// How long the driver keeps running after the transfer. A client notices that the last datagram of
/// a stream is lost at the next heartbeat, after 100 ms, and then asks for it again.
const LINGER_NS: i64 = 250_000_000;

/// The state that a consensus module shares with the thread that stops its process.
#[derive(Clone, Debug)]
pub struct Departure {
    /// The stopping thread sets this to 1.
    is_requested: Word64,
    /// The consensus module sets this to the monotonic time until which it needs the other agents.
    needed_until_ns: Word64,
}

impl Default for Departure {
    fn default() -> Self {
        Self {
            is_requested: Word64::alone(0),
            needed_until_ns: Word64::alone(i64::MIN),
        }
    }
}

impl Departure {
    /// Asks the member to leave, and returns whether the agents may be closed now. The caller
    /// repeats this until they may.
    pub fn request(&self, now_ns: i64) -> bool {
        self.is_requested.store_release(1);
        now_ns >= self.needed_until_ns.load_acquire()
    }
}

/// Runs a member's duty cycles, and takes it out of its cluster once its departure is requested.
#[derive(Debug)]
pub(crate) struct DepartureRunner {
    departure: Departure,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Staying,
    /// A snapshot has paused the log, and a transfer cannot begin until the log resumes.
    Waiting {
        until_ns: i64,
    },
    HandingOver,
    /// The transfer is over. The member takes no part in the election that it has caused.
    Left,
}

impl DepartureRunner {
    pub(crate) const fn new(departure: Departure) -> Self {
        Self {
            departure,
            step: Step::Staying,
        }
    }

    /// Returns whether the departure is requested or under way.
    #[inline]
    pub(crate) fn has_work(&self, member: &RunningMember) -> bool {
        self.step != Step::Staying || self.must_leave(member)
    }

    /// Returns whether the process has been asked to stop.
    #[inline]
    pub(crate) fn is_requested(&self) -> bool {
        self.departure.is_requested.load_acquire() != 0
    }

    #[inline]
    fn must_leave(&self, member: &RunningMember) -> bool {
        self.is_requested() && member.all.election.leads()
    }

    /// Runs one duty cycle of the member.
    pub(crate) fn work(
        &mut self,
        member: &mut RunningMember,
        cycle: &mut Cycle<'_>,
    ) -> Result<usize, ModuleError> {
        let now_ns = cycle.now.mono_ns;
        if matches!(self.step, Step::Left) {
            return member.linger(cycle);
        }
        let mut work = member.work(cycle)?;
        let next = self.next_step(member, now_ns);
        work += usize::from(std::mem::replace(&mut self.step, next) != next);
        let needed_ns = match self.step {
            _ if member.has_ended() => None,
            Step::Staying | Step::Waiting { .. } => member.all.election.leads().then_some(LEASE_NS),
            Step::HandingOver => Some(LEASE_NS),
            Step::Left => (!member.all.sessions.is_empty()).then_some(LINGER_NS),
        };
        let until_ns = needed_ns.map_or(i64::MIN, |ns| now_ns.saturating_add(ns));
        self.departure.needed_until_ns.store_release(until_ns);
        Ok(work)
    }

    fn next_step(&self, member: &mut RunningMember, now_ns: i64) -> Step {
        let is_snapshotting = member.all.control.state() == ModuleState::Snapshot;
        match self.step {
            Step::Staying if self.must_leave(member) => {
                let until_ns =
                    now_ns.saturating_add(member.all.election.settings().election_timeout_ns);
                Step::Waiting { until_ns }
            }
            Step::Waiting { until_ns } if !is_snapshotting || now_ns >= until_ns => {
                member.begin_to_leave();
                Step::HandingOver
            }
            Step::HandingOver if member.has_handed_over() => Step::Left,
            step => step,
        }
    }
}
