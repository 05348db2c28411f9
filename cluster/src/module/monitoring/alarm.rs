//! Publishes a member's problem in one area, in its counter and in the log.

use super::{
    counters::ModuleCounters,
    problem::{Area, Problem},
};
use crate::{
    NOTICE,
    consensus::{ROUTINE_WAIT_NS, protocol::Settings},
};

/// How long something must make no progress before it is a problem.
pub(crate) const STALL_NS: i64 = 3_000_000_000;
/// The interval at which a lasting problem is logged again.
const AGAIN_NS: i64 = 30_000_000_000;
const LATE_MAX_NS: i64 = 1_000_000_000;

/// Returns the age of waiting work from which a member is late.
pub(crate) fn late_ns(settings: &Settings) -> i64 {
    LATE_MAX_NS.min(settings.leader_heartbeat_timeout_ns / 4)
}

/// The published problem of one area.
#[derive(Debug)]
pub(crate) struct Alarm {
    area: Area,
    member: i32,
    shown: Option<Problem>,
    /// The problem that the log has reported and not withdrawn.
    logged: Option<Problem>,
    logged_ns: i64,
    /// The time since which the log has reported the cause of `logged`.
    since_ns: i64,
    has_warned: bool,
}

impl Alarm {
    pub(crate) const fn new(area: Area, member: i32) -> Self {
        Self {
            area,
            member,
            shown: None,
            logged: None,
            logged_ns: i64::MIN,
            since_ns: 0,
            has_warned: false,
        }
    }

    pub(crate) const fn is_raised(&self) -> bool {
        self.shown.is_some()
    }

    /// Publishes the present problem without logging it. Returns whether it has changed.
    pub(crate) fn publish(&mut self, problem: Option<Problem>, counters: &ModuleCounters) -> bool {
        let has_changed = std::mem::replace(&mut self.shown, problem) != problem;
        if has_changed {
            counters.set_problem(self.area, problem);
        }
        has_changed
    }

    /// Publishes the present problem, or that there is none. Returns whether it has logged one. A
    /// problem that comes and goes is logged once per `STALL_NS` at most. A routine one is a notice at first.
    pub(crate) fn show(
        &mut self,
        problem: Option<Problem>,
        counters: &ModuleCounters,
        now_ns: i64,
    ) -> bool {
        self.publish(problem, counters);
        let member = self.member;
        let Some(problem) = problem else {
            self.logged = None;
            if std::mem::take(&mut self.has_warned) {
                let area = self.area.name();
                tracing::info!(target: NOTICE, "member {member} withdraws its warning about {area}");
            }
            return false;
        };
        let is_known = self.logged.is_some_and(|it| it.cause() == problem.cause());
        let interval_ns = if is_known { AGAIN_NS } else { STALL_NS };
        let is_due = now_ns >= self.logged_ns.saturating_add(interval_ns);
        if is_due {
            (self.logged, self.logged_ns) = (Some(problem), now_ns);
            if !is_known {
                self.since_ns = now_ns;
            }
            if problem.is_routine() && now_ns - self.since_ns < ROUTINE_WAIT_NS {
                tracing::info!(target: NOTICE, member, "{problem}");
            } else {
                self.has_warned = true;
                tracing::warn!(member, "{problem}");
            }
        }
        is_due
    }
}
