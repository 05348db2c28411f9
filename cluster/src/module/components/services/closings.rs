//! Closes the sessions that services have asked to close (09 §6.4). Every member marks them as
//! closing, and a leader appends the close events.

use crate::module::{
    component::{Component, Due, needs},
    error::ModuleError,
};

needs! {
    struct ServiceClosingsNeeds;
    mut: services, leader_log;
    ref: log, now, control, election;
    sessions: ServiceAccess;
}

/// The component that passes the services' close requests to the session table.
#[derive(Debug, Default)]
pub(crate) struct ServiceClosings;

impl Component for ServiceClosings {
    type Needs<'a> = ServiceClosingsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ServiceClosingsNeeds<'_>) -> Due {
        Due::busy_if(needs.services.has_closings())
    }

    fn poll(&mut self, needs: &mut ServiceClosingsNeeds<'_>) -> Result<usize, ModuleError> {
        let may_append = needs.election.leads() && needs.control.is_active();
        let time = needs.log.time(*needs.now);
        let mut work = 0;
        while let Some(id) = needs.services.next_closing() {
            needs
                .sessions
                .on_service_close(id, needs.leader_log.session_role(may_append), time);
            work += 1;
        }
        Ok(work)
    }

    /// A service's request holds in every term.
    fn on_election(&mut self, _: i64, _: &mut ServiceClosingsNeeds<'_>) {}
}
