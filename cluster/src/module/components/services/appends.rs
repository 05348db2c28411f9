//! Carries out what services have asked for: timers, and messages to the cluster (09 §8, §9). Only
//! a leader appends them to the log.

use taranis_runtime::clock::Now;

use crate::module::{
    component::{Component, Due, needs},
    error::ModuleError,
};

needs! {
    struct ServiceAppendsNeeds;
    mut: requests, leader_log, faults;
    ref: context, log, now, control, election;
}

/// The component that appends the services' requests.
#[derive(Debug, Default)]
pub(crate) struct ServiceAppends;

impl ServiceAppendsNeeds<'_> {
    #[inline]
    fn may_append(&self) -> bool {
        self.election.leads() && self.control.is_active()
    }
}

impl Component for ServiceAppends {
    type Needs<'a> = ServiceAppendsNeeds<'a>;

    /// While the cluster clock runs at half speed, the wait ends early and is computed again.
    #[inline]
    fn due(&self, needs: &ServiceAppendsNeeds<'_>) -> Due {
        if needs.may_append() && needs.requests.has_messages_to_append() {
            return Due::Busy;
        }
        let deadline = needs
            .requests
            .timers()
            .next_deadline()
            .filter(|_| needs.may_append());
        deadline.map_or(Due::Idle, |deadline| {
            let deadline_ns = deadline.saturating_mul(needs.context.time_unit.nanos());
            let left_ns = deadline_ns.saturating_sub(needs.now.epoch_ns);
            Due::At(needs.now.mono_ns.saturating_add(left_ns))
        })
    }

    /// A step of the system clock can make a timer due before its deadline on the monotonic clock.
    #[inline]
    fn has_input(&mut self, needs: &mut ServiceAppendsNeeds<'_>, now: Now) -> bool {
        let is_due = |deadline: i64| {
            deadline <= needs.log.latest_time()
                || deadline.saturating_mul(needs.context.time_unit.nanos()) <= now.epoch_ns
        };
        needs.requests.timers().next_deadline().is_some_and(is_due) && needs.may_append()
    }

    #[inline]
    fn is_urgent(&mut self, needs: &mut ServiceAppendsNeeds<'_>, now: Now) -> bool {
        self.has_input(needs, now)
    }

    fn poll(&mut self, needs: &mut ServiceAppendsNeeds<'_>) -> Result<usize, ModuleError> {
        let (may_append, time) = (needs.may_append(), needs.log.time(*needs.now));
        let Some(log) = needs.leader_log.publisher_mut().filter(|_| may_append) else {
            return Ok(0);
        };
        let appended = needs.requests.append(log, time.timestamp, needs.faults);
        appended.map_err(|_| ModuleError::LogEnded)
    }

    fn on_election(&mut self, log_position: i64, needs: &mut ServiceAppendsNeeds<'_>) {
        needs.requests.take_back(log_position);
    }
}
