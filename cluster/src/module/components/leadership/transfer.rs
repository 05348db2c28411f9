//! The consensus module's part in a leadership transfer, which happens on an operator's command or
//! when the leader stops. The election's `transfer` module describes the protocol.
//!
//! The leader keeps serving for a moment, while its successor and the clients connect to each
//! other. It then stops appending to the log. Clients wait during that time, so the leader abandons
//! the transfer after an election timeout and continues to lead.
//!
//! A client without exactly-once requests cannot learn the fate of its unanswered ones. The leader therefore steps down
//! only when its services have read the whole log, and have thus answered everything in it.
//! If a service stalls for too long, the leader steps down anyway, and tells its clients which
//! requests are committed, so that none sends those again.

use taranis_runtime::clock::Now;

use crate::{
    NOTICE,
    consensus::{
        codecs::transfer::GetReady,
        lateness::Obstacle,
        protocol::{ExecutorInput, To},
        rules::PROTOCOL_JAVA,
    },
    module::{
        commands::toggles::Toggle,
        component::{Component, Due, needs},
        control::{Activity, Control},
        election_state::Election,
        error::ModuleError,
        events::Event,
        monitoring::counters::ModuleState,
    },
};

/// How long a leader keeps serving after it announces a transfer: enough to set up two streams in
/// sequence, each with its log buffer. For the same time afterwards, only the member that was sent
/// `GetReady` may succeed it.
pub(super) const NOTICE_NS: i64 = 20_000_000;

/// The value of the control toggle that requests a transfer to any member. `TO_ANY + 1 + id`
/// selects the member with that id. Aeron's own values end at 7.
const TO_ANY: i64 = 100;

/// Returns the toggle value that requests a transfer to member `to`, or to any member.
pub fn toggle_of(to: Option<i32>) -> i64 {
    TO_ANY + to.map_or(0, |id| 1 + i64::from(id))
}

/// Returns the transfer target in a toggle value, or `None` if the value does not request a
/// transfer.
fn wanted(toggle: i64) -> Option<Option<i32>> {
    match toggle.saturating_sub(TO_ANY) {
        ..0 => None,
        0 => Some(None),
        behind => Some(i32::try_from(behind - 1).ok()),
    }
}

needs! {
    struct TransfersNeeds;
    mut: peers, control, faults, outbox;
    ref: own, services, leader_log, log, now, counters, election, member_states, comparison;
    sessions: TransferAccess;
}

/// The component that transfers this member's leadership.
#[derive(Debug, Default)]
pub(crate) struct Transfers(Option<Transfer>);

/// A leader's attempt to transfer leadership.
#[derive(Debug)]
struct Transfer {
    to: Option<i32>,
    /// The preferred successor, which was sent `GetReady` so that it connects to the clients early.
    favourite: Option<i32>,
    /// The time from which nothing more is appended to the log, and from which the transfer's
    /// timeout counts. Progress of the services moves it forward.
    from_ns: i64,
    serves: bool,
    /// The leader waits for its services while this is set.
    draining: Option<Draining>,
    /// Whether the leader stopped waiting for its services before they had read the whole log.
    are_answers_pending: bool,
}

/// The progress of a leader's services towards the end of its log.
#[derive(Clone, Copy, Debug)]
struct Draining {
    /// The position of the slowest service.
    position: i64,
    /// After this time, progress no longer extends the transfer.
    until_ns: i64,
}

impl Transfer {
    /// Returns whether the leader should keep waiting for its services, of which the slowest is at
    /// `position`. Their progress restarts the transfer's timeout. The wait ends after half of that
    /// timeout without progress.
    fn awaits_services(&mut self, position: i64, now_ns: i64, timeout_ns: i64) -> bool {
        let Some(draining) = &mut self.draining else {
            return false;
        };
        if position > draining.position && now_ns < draining.until_ns {
            (draining.position, self.from_ns) = (position, now_ns);
        }
        now_ns - self.from_ns < timeout_ns / 2
    }
}

impl Component for Transfers {
    type Needs<'a> = TransfersNeeds<'a>;

    #[inline]
    fn due(&self, _: &TransfersNeeds<'_>) -> Due {
        Due::busy_if(self.0.is_some())
    }

    #[inline]
    fn has_input(&mut self, needs: &mut TransfersNeeds<'_>, _: Now) -> bool {
        needs.election.leads() && wanted(needs.counters.toggle()).is_some()
    }

    fn poll(&mut self, needs: &mut TransfersNeeds<'_>) -> Result<usize, ModuleError> {
        let was_under_way = self.0.is_some();
        let requested =
            wanted(needs.counters.toggle()).filter(|_| needs.election.leads() && !was_under_way);
        if let Some(to) = requested {
            let refusal = needs.transfer_refusal(to);
            let obstacle = needs.obstacle(to).filter(|_| refusal.is_none());
            needs.counters.set_transfer_obstacle(obstacle);
            match refusal.or_else(|| obstacle.map(|it| it.explain(to))) {
                None => self.begin_planned(to, needs),
                Some(why) => self.refuse(to, why.to_owned(), needs),
            }
        }
        self.advance(needs);
        self.show(needs.control);
        Ok(usize::from(
            requested.is_some() || was_under_way != self.0.is_some(),
        ))
    }

    fn on_election(&mut self, _: i64, needs: &mut TransfersNeeds<'_>) {
        self.0 = None;
        self.show(needs.control);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut TransfersNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let leads = needs.election.leads();
        match event {
            Event::ServiceStalled => self.begin(None, needs),
            &(Event::Demoted { successor } | Event::StandsIn { successor })
                if leads
                    && self.0.is_none()
                    && needs.transfer_refusal(Some(successor)).is_none() =>
            {
                self.begin_planned(Some(successor), needs);
            }
            Event::HandedOver => self.take_leave(needs),
            // A leader that can still commit begins a final transfer. If there is no successor, the
            // transfer only waits for the services to process the log, and clients resend
            // unanswered requests once this member has restarted.
            Event::Departing => {
                let now_ns = needs.now.mono_ns;
                let can_commit =
                    needs.election.common().is_only_voter() || hears_others(needs.election, now_ns);
                if leads && can_commit && needs.control.is_active() && self.0.is_none() {
                    self.begin_planned(None, needs);
                }
                needs.control.set(Activity::Leaving, true);
            }
            Event::Closing
                if leads
                    && !needs.control.has(Activity::Leaving)
                    && needs.transfer_refusal(None).is_none() =>
            {
                needs.control.set(Activity::Leaving, true);
                self.begin(None, needs);
            }
            _ => return Ok(()),
        }
        self.show(needs.control);
        Ok(())
    }
}

impl Transfers {
    fn show(&self, control: &mut Control) {
        control.set(Activity::Transfer, self.0.is_some());
        control.set(
            Activity::Draining,
            self.0.as_ref().is_some_and(|it| !it.serves),
        );
    }

    /// Begins a transfer that waits for the services to answer all requests in the log before the
    /// leader changes.
    fn begin_planned(&mut self, to: Option<i32>, needs: &mut TransfersNeeds<'_>) {
        self.begin(to, needs);
        let timeout_ns = needs.election.settings().leader_heartbeat_timeout_ns;
        if let Some(transfer) = &mut self.0 {
            transfer.draining = (!needs.sessions.is_empty()).then_some(Draining {
                position: -1,
                until_ns: needs.now.mono_ns + timeout_ns,
            });
        }
    }

    /// Begins a transfer that does not wait for the services.
    fn begin(&mut self, to: Option<i32>, needs: &mut TransfersNeeds<'_>) {
        let favourite = to.or_else(|| needs.favourite());
        if let (Some(id), Some(leading)) = (favourite, needs.election.leading()) {
            let word = GetReady {
                leadership_term_id: leading.term,
                leader_member_id: needs.own.id,
            };
            let sent = needs.peers.send_message(To::Member(id), &word);
            needs.faults.check(sent);
        }
        needs.sessions.announce_transfer();
        // Stop appending at once if there are no clients, or if the member is being closed and so
        // has no services left.
        let serves = !needs.sessions.is_empty() && !needs.control.has(Activity::Leaving);
        self.0 = Some(Transfer {
            to,
            favourite,
            from_ns: needs.now.mono_ns + if serves { NOTICE_NS } else { 0 },
            serves,
            draining: None,
            are_answers_pending: false,
        });
    }

    /// Abandons the transfer, reports why, and resumes serving clients.
    fn refuse(&mut self, to: Option<i32>, why: String, needs: &mut TransfersNeeds<'_>) {
        self.0 = None;
        needs.counters.set_toggle(Toggle::Neutral);
        if needs.control.has(Activity::Leaving) {
            // The others may be stopping too. If not, they elect a leader.
            tracing::info!(target: NOTICE, "member {} stops without a successor: {why}", needs.own.id);
        } else {
            needs.faults.report(ModuleError::NotHandedOver { to, why });
        }
    }

    fn advance(&mut self, needs: &mut TransfersNeeds<'_>) {
        let Some(transfer) = &mut self.0 else {
            return;
        };
        let settings = needs.election.settings();
        let (now_ns, timeout_ns) = (needs.now.mono_ns, settings.election_timeout_ns);
        let waited_ns = now_ns - transfer.from_ns;
        transfer.serves = waited_ns < 0;
        let Transfer { to, favourite, .. } = *transfer;

        let Some(log_position) = needs.leader_log.position().filter(|_| waited_ns >= 0) else {
            return;
        };
        let slowest = needs.services.slowest_position(needs.log);
        let behind = slowest.filter(|position| *position < log_position);
        if behind.is_some_and(|at| transfer.awaits_services(at, now_ns, timeout_ns)) {
            return;
        }
        transfer.are_answers_pending = behind.is_some() && transfer.draining.is_some();
        let is_alone =
            needs.control.has(Activity::Leaving) && needs.transfer_refusal(None).is_some();
        if is_alone && needs.log.applied() >= log_position {
            self.take_leave(needs);
            self.0 = None;
            return;
        }
        if waited_ns < timeout_ns {
            let to = to.or_else(|| favourite.filter(|_| waited_ns < NOTICE_NS));
            let to = to.or_else(|| needs.fit_successor());
            return needs
                .outbox
                .submit(ExecutorInput::HandOver { to, log_position });
        }
        let (ids, common) = (needs.election.other_voters(), needs.election.common());
        let reports = ids.filter_map(|id| Some((id, common.evidence_of(id)?.position)));
        let reports: Vec<String> = reports
            .map(|(id, position)| format!("member {id} has {position}"))
            .collect();
        let waited_ms = timeout_ns / 1_000_000;
        let why = format!(
            "the log ends at {log_position}, and after {waited_ms} ms {}",
            reports.join(", ")
        );
        self.refuse(to, why, needs);
    }

    /// Tells the clients that this member has stopped leading, and what it has committed.
    fn take_leave(&self, needs: &mut TransfersNeeds<'_>) {
        let are_answers_pending = self.0.as_ref().is_some_and(|it| it.are_answers_pending);
        needs
            .sessions
            .take_leave(needs.log.time(*needs.now), are_answers_pending);
    }
}

impl TransfersNeeds<'_> {
    fn transfer_refusal(&self, to: Option<i32>) -> Option<&'static str> {
        transfer_refusal(to, self.election, self.control, self.now.mono_ns)
    }

    fn eligible(&self) -> impl Iterator<Item = i32> {
        let members = self.election.other_voters();
        members.filter(|id| self.transfer_refusal(Some(*id)).is_none())
    }

    fn is_fit(&self, id: i32) -> bool {
        self.member_states.obstacle_of(id).is_none()
    }

    /// Returns why member `to` should not lead, or why none of the eligible members should.
    fn obstacle(&self, to: Option<i32>) -> Option<Obstacle> {
        let any = || self.eligible().max_by_key(|id| self.is_fit(*id));
        let id = to.or_else(any)?;
        // This leader can stay, so it counts among the checked members.
        let is_worse = self.member_states.is_unchecked(id) && !self.comparison.is_unchecked();
        (self.member_states.obstacle_of(id)).or_else(|| is_worse.then_some(Obstacle::Unchecked))
    }

    /// Returns the fit member with the highest log position, if the election could otherwise choose an unfit one.
    fn fit_successor(&self) -> Option<i32> {
        self.eligible().find(|id| !self.is_fit(*id))?;
        let position = |id: &i32| Some(self.election.common().evidence_of(*id)?.position);
        self.eligible()
            .filter(|id| self.is_fit(*id))
            .max_by_key(position)
    }

    /// Returns the fit Taranis member with the highest log position. One that is late comes last.
    fn favourite(&self) -> Option<i32> {
        let heard = self.eligible().filter(|id| self.is_fit(*id));
        let known = heard.filter_map(|id| Some((id, self.election.common().evidence_of(id)?)));
        let ours = known.filter(|(_, evidence)| evidence.protocol_version != PROTOCOL_JAVA);
        let (common, now_ns) = (self.election.common(), self.now.mono_ns);
        let keeps_up = |id| {
            common
                .index_of(id)
                .is_some_and(|at| !common.is_late(at, now_ns))
        };
        Some(
            ours.max_by_key(|(id, evidence)| (keeps_up(*id), evidence.position))?
                .0,
        )
    }
}

/// Returns the reason why a transfer to member `to`, or to any member, cannot be attempted.
pub(crate) fn transfer_refusal(
    to: Option<i32>,
    election: &Election,
    control: &Control,
    now_ns: i64,
) -> Option<&'static str> {
    let settings = election.settings();
    let (own, appointed) = (settings.member_id, settings.appointed_leader);
    match to {
        _ if control.state() != ModuleState::Active => Some("the cluster is not ACTIVE"),
        Some(id) if id == own => Some("it is already the leader"),
        Some(id) if election.common().index_of(id).is_none() => Some("there is no such member"),
        Some(id) if !election.common().is_voter(id) => Some("that member is a learner"),
        Some(id) if appointed.is_some_and(|appointed| appointed != id) => {
            Some("cluster.appointed_leader_id names another")
        }
        Some(id) if !election.is_heard(id, now_ns) => Some("that member is not responding"),
        None if appointed == Some(own) => Some("cluster.appointed_leader_id names this node"),
        None if !hears_others(election, now_ns) => Some("no other member is responding"),
        Some(_) | None => None,
    }
}

fn hears_others(election: &Election, now_ns: i64) -> bool {
    election
        .other_voters()
        .any(|id| election.is_heard(id, now_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_toggle_encodes_the_transfer_target_and_does_not_collide_with_aerons_values() {
        for to in [None, Some(0), Some(7), Some(i32::MAX)] {
            assert_eq!(wanted(toggle_of(to)), Some(to));
        }
        assert!((-1..=7).all(|toggle| wanted(toggle).is_none()));
    }
}
