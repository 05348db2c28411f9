//! Drives the binding of sessions to exactly-once callers (09 §19.4 O 2, O 6).

use taranis_runtime::clock::Now;

use crate::module::{
    component::{Component, Due, needs},
    error::ModuleError,
    events::Event,
    sessions::Binder,
};

needs! {
    struct CallerBindingNeeds;
    mut: leader_log;
    ref: context, own, services, log, now, control, election;
    sessions: CallerAccess;
}

/// The component that binds sessions to callers, and forgets callers.
#[derive(Debug, Default)]
pub(crate) struct CallerBinding(Binder);

impl Component for CallerBinding {
    type Needs<'a> = CallerBindingNeeds<'a>;

    #[inline]
    fn due(&self, needs: &CallerBindingNeeds<'_>) -> Due {
        self.0.due(&needs.sessions)
    }

    #[inline]
    fn has_input(&mut self, needs: &mut CallerBindingNeeds<'_>, _: Now) -> bool {
        self.0.has_committed_reply(&needs.sessions) || self.can_append(needs)
    }

    #[inline]
    fn is_urgent(&mut self, needs: &mut CallerBindingNeeds<'_>, now: Now) -> bool {
        self.has_input(needs, now)
    }

    fn poll(&mut self, needs: &mut CallerBindingNeeds<'_>) -> Result<usize, ModuleError> {
        let time = needs.log.time(*needs.now);
        let (leads, timeout_ns) = (needs.election.leads(), needs.context.caller_timeout.0);
        self.0
            .watch_departures(&mut needs.sessions, leads, time.mono_ns, timeout_ns);
        let mut work = 0;
        if self.can_append(needs)
            && let Some(log) = needs.leader_log.publisher_mut()
        {
            let supports_packs = needs.services.reports().supported().packs;
            work += self
                .0
                .append(&mut needs.sessions, log, time, supports_packs);
        }
        let services_position = || needs.services.slowest_position(needs.log);
        Ok(work + self.0.send_replies(&needs.sessions, services_position))
    }

    fn on_election(&mut self, log_position: i64, needs: &mut CallerBindingNeeds<'_>) {
        self.0.on_election(&mut needs.sessions, log_position);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut CallerBindingNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if matches!(event, Event::Elected { leader, .. } if *leader == needs.own.id) {
            Binder::lead(&mut needs.sessions);
        }
        Ok(())
    }
}

impl CallerBinding {
    /// Returns whether something waits to be appended, and the log has room.
    #[inline]
    fn can_append(&self, needs: &CallerBindingNeeds<'_>) -> bool {
        self.0.has_entries(&needs.sessions)
            && needs.election.leads()
            && needs.control.is_active()
            && needs.leader_log.has_room()
    }
}
