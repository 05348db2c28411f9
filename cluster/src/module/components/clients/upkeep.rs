//! Drives the session table's housekeeping, and carries it through elections (09 §6.3, §12).

use taranis_runtime::clock::Now;

use crate::{
    consensus::protocol::Effect,
    module::{
        component::{Component, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
    },
};

needs! {
    struct ClientsNeeds;
    mut: leader_log;
    ref: own, members, log, now, control, counters, election, peers;
    sessions: UpkeepAccess;
}

/// The component that opens sessions, times them out, and sends their clients' events.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The time since which this leader has not polled the ingress, for example for a snapshot.
    paused_ns: Option<i64>,
}

impl ClientsNeeds<'_> {
    fn may_append(&self) -> bool {
        self.election.leads() && self.control.admits_clients()
    }

    fn is_paused(&self) -> bool {
        self.election.leads() && !self.control.admits_clients()
    }
}

impl Component for Clients {
    type Needs<'a> = ClientsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ClientsNeeds<'_>) -> Due {
        let (sessions, may_append) = (&*needs.sessions, needs.may_append());
        let has_changed = needs.is_paused() != self.paused_ns.is_some()
            || needs.peers.identity().identity() != sessions.identity();
        if has_changed || may_append && sessions.is_check_behind() {
            Due::Busy
        } else if sessions.has_unsent_answers() || may_append && sessions.awaits_check() {
            Due::Pending
        } else if may_append && !sessions.is_empty() {
            Due::Periodic
        } else {
            Due::Idle
        }
    }

    /// An open or close event that the log has refused is retried as soon as there is room. The
    /// ingress would take that room before the next slow tick.
    #[inline]
    fn has_input(&mut self, needs: &mut ClientsNeeds<'_>, _: Now) -> bool {
        needs.sessions.awaits_log() && needs.may_append() && needs.leader_log.has_room()
    }

    #[inline]
    fn is_urgent(&mut self, needs: &mut ClientsNeeds<'_>, now: Now) -> bool {
        self.has_input(needs, now)
    }

    fn poll(&mut self, needs: &mut ClientsNeeds<'_>) -> Result<usize, ModuleError> {
        let (may_append, time) = (needs.may_append(), needs.log.time(*needs.now));
        // A pause extends the timeouts. If it restarted them, frequent pauses would keep dead
        // sessions open.
        if needs.is_paused() {
            self.paused_ns.get_or_insert(time.mono_ns);
        } else if let Some(since_ns) = self.paused_ns.take() {
            needs.sessions.extend_timeouts(since_ns, time.mono_ns);
        }
        let sessions = &mut needs.sessions;
        sessions.set_identity(needs.peers.identity().identity());
        let mut work = sessions.retry_handover_notices(time) + sessions.send_answers(time);
        if may_append && let Some(log) = needs.leader_log.publisher_mut() {
            work += sessions.check(log, time) + usize::from(sessions.is_check_behind());
            needs.counters.set_timed_out(sessions.timed_out_clients());
        }
        Ok(work)
    }

    /// A succession that is no longer expected ends first, or the rollback would keep the egress.
    fn on_election(&mut self, log_position: i64, needs: &mut ClientsNeeds<'_>) {
        self.paused_ns = None;
        if !needs.control.has(Activity::Succession) {
            needs.sessions.stand_down();
        }
        needs.sessions.prepare_for_election(log_position);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ClientsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::MembersChanged => needs.sessions.set_members(needs.members.all()),
            // Sessions outlast a restart of the whole cluster, but not a restore.
            Event::Effect(Effect::JoinAsLeader { .. }) => {
                let is_restored = needs.peers.identity().has_former_sessions();
                needs.leader_log.set_startup(is_restored);
                if is_restored {
                    needs.sessions.close_all();
                }
            }
            Event::Elected {
                leader,
                leadership_term_id,
            } => {
                (needs.sessions).set_identity(needs.peers.identity().identity());
                if leader == needs.own.id {
                    let time = needs.log.time(*needs.now);
                    needs.sessions.lead(leadership_term_id, time);
                } else {
                    needs.sessions.follow(leadership_term_id, leader);
                    needs.sessions.stand_down();
                }
            }
            _ => {}
        }
        Ok(())
    }
}
