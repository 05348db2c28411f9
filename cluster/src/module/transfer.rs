//! The consensus module's part in a leadership transfer, which happens on an operator's command or
//! when the leader stops. The election's `transfer` module describes the protocol.
//!
//! The leader keeps serving for a moment, while its successor and the clients connect to each
//! other. It then stops appending to the log. Clients wait during that time, so the leader abandons
//! the transfer after an election timeout and continues to lead.
//!
//! A client sends its unanswered requests again to the next leader. The leader therefore steps down
//! only when its services have read the whole log, and have thus answered everything in it.
//! If a service stalls for too long, the leader steps down anyway, and tells its clients which
//! requests are committed, so that they do not send those again.

use taranis_runtime::cycle::Cycle;

use super::{
    counters::ModuleState,
    error::ModuleError,
    member::{IngressStream, Member},
    toggles::Toggle,
};
use crate::{
    codecs::transfer::GetReady,
    election::{Closed, Input, State, To},
    rules::PROTOCOL_JAVA,
};

/// How long a leader keeps serving after it announces a transfer: enough to set up two streams in
/// sequence, each with its log buffer. For the same time afterwards, only the member that was sent
/// `GetReady` may succeed it.
const NOTICE_NS: i64 = 20_000_000;

/// The value of the control toggle that requests a transfer to any member. `TO_ANY + 1 + id`
/// selects the member with that id. Aeron's own values end at 7.
const TO_ANY: i64 = 100;

/// Returns the toggle value that requests a transfer to member `to`, or to any member.
pub(crate) fn toggle_of(to: Option<i32>) -> i64 {
    TO_ANY + to.map_or(0, |id| 1 + i64::from(id))
}

/// Returns the transfer target in a toggle value, or `None` if the value does not request a
/// transfer.
fn wanted(toggle: i64) -> Option<Option<i32>> {
    match toggle - TO_ANY {
        ..0 => None,
        0 => Some(None),
        behind => Some(i32::try_from(behind - 1).ok()),
    }
}

/// A leader's attempt to transfer leadership.
#[derive(Debug)]
pub(super) struct Transfer {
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

    /// Whether the leader still appends to the log.
    pub(super) const fn serves(&self) -> bool {
        self.serves
    }
}

impl Member {
    /// Starts a transfer if the toggle requests one and it is possible. Returns whether a transfer
    /// is requested or in progress.
    pub(super) fn handle_transfer(&mut self) -> bool {
        let Some(to) = wanted(self.counters.toggle()) else {
            return self.control.transfer.is_some();
        };
        if self.control.transfer.is_some() {
            return true;
        }
        match self.objection(to) {
            None => self.begin_planned_transfer(to),
            Some(why) => self.refuse_transfer(to, why.to_owned()),
        }
        true
    }

    /// Whether no transfer is in progress and a successor is available.
    pub(super) fn may_transfer(&self) -> bool {
        self.control.transfer.is_none() && self.objection(None).is_none()
    }

    /// Begins a transfer that waits for the services to answer all requests in the log before the
    /// leader changes.
    fn begin_planned_transfer(&mut self, to: Option<i32>) {
        self.begin_transfer(to);
        let until_ns = self.node.now.mono_ns + self.settings.leader_heartbeat_timeout_ns;
        if let Some(transfer) = &mut self.control.transfer {
            transfer.draining = (!self.sessions.is_empty()).then_some(Draining {
                position: -1,
                until_ns,
            });
        }
    }

    /// Begins a transfer that does not wait for the services.
    pub(super) fn begin_transfer(&mut self, to: Option<i32>) {
        let favourite = to.or_else(|| self.favourite());
        if let (Some(id), State::Closed(Closed::Leader(leading))) = (favourite, &self.state) {
            let word = GetReady {
                leadership_term_id: leading.term,
                leader_member_id: self.settings.member_id,
            };
            if let Err(error) = self.peers.send_message(To::Member(id), &word) {
                self.node.report(error);
            }
        }
        self.sessions.announce_transfer();
        // Stop appending at once if there are no clients, or if the member is being closed and so
        // has no services left.
        let serves = !self.sessions.is_empty() && !self.control.is_leaving;
        self.control.transfer = Some(Transfer {
            to,
            favourite,
            from_ns: self.node.now.mono_ns + if serves { NOTICE_NS } else { 0 },
            serves,
            draining: None,
            are_answers_pending: false,
        });
    }

    /// Returns the eligible Taranis member with the highest log position.
    fn favourite(&self) -> Option<i32> {
        let members = self.settings.members.iter().copied();
        let heard = members.filter(|id| self.objection(Some(*id)).is_none());
        let known = heard.filter_map(|id| Some((id, self.common.evidence_of(id)?)));
        let ours = known.filter(|(_, evidence)| evidence.protocol_version != PROTOCOL_JAVA);
        Some(ours.max_by_key(|(_, evidence)| evidence.position)?.0)
    }

    /// Prepares a follower to take over after its leader's `GetReady`, and returns the work count.
    pub(super) fn get_ready(&mut self) -> usize {
        let now_ns = self.node.now.mono_ns;
        if let Some(word) = self.peers.take_get_ready()
            && let State::Closed(Closed::Follower(following)) = &self.state
            && following.term == word.leadership_term_id
            && self.settings.members.get(following.leader) == Some(&word.leader_member_id)
        {
            let patience_ns = NOTICE_NS + self.settings.election_timeout_ns;
            self.control.expects_until_ns = Some(now_ns + patience_ns);
            self.sessions.get_ready(match &self.ingress {
                IngressStream::There(ingress) => Some(ingress.subscription().registration_id()),
                IngressStream::None | IngressStream::Adding(_) | IngressStream::Refused => None,
            });
        }
        match self.control.expects_until_ns {
            Some(until_ns) if now_ns < until_ns => self.sessions.invite(),
            Some(_) => {
                self.control.expects_until_ns = None;
                if matches!(self.state, State::Closed(_)) {
                    self.sessions.stand_down();
                } else {
                    self.close_ingress();
                }
                1
            }
            None => 0,
        }
    }

    /// Abandons the transfer, reports why, and resumes serving clients.
    fn refuse_transfer(&mut self, to: Option<i32>, why: String) {
        self.control.transfer = None;
        self.sessions.refresh(self.node.now.mono_ns);
        self.counters.set_toggle(Toggle::Neutral);
        self.node.report(ModuleError::NotHandedOver { to, why });
    }

    /// Returns the reason why a transfer cannot be attempted, if any.
    fn objection(&self, to: Option<i32>) -> Option<&'static str> {
        let own = self.settings.member_id;
        let appointed = self.settings.appointed_leader;
        match to {
            _ if self.control.state() != ModuleState::Active => Some("the cluster is not ACTIVE"),
            Some(id) if id == own => Some("it is already the leader"),
            Some(id) if !self.settings.members.contains(&id) => Some("there is no such member"),
            Some(id) if appointed.is_some_and(|appointed| appointed != id) => {
                Some("cluster.appointed_leader_id names another")
            }
            Some(id) if !self.is_heard(id) => Some("that member is not responding"),
            None if appointed == Some(own) => Some("cluster.appointed_leader_id names this node"),
            None if !self.hears_others() => Some("no other member is responding"),
            Some(_) | None => None,
        }
    }

    fn is_heard(&self, id: i32) -> bool {
        let since_ns = self.node.now.mono_ns - self.settings.leader_heartbeat_timeout_ns;
        self.common.is_heard_since(id, since_ns)
    }

    fn hears_others(&self) -> bool {
        let own = self.settings.member_id;
        let mut others = self.settings.members.iter().filter(|id| **id != own);
        others.any(|id| self.is_heard(*id))
    }

    /// Does one duty cycle's work on the transfer.
    pub(super) fn work_on_transfer(&mut self, cycle: &mut Cycle<'_>) {
        let Some(transfer) = &mut self.control.transfer else {
            return;
        };
        let (now_ns, timeout_ns) = (self.node.now.mono_ns, self.settings.election_timeout_ns);
        let waited_ns = now_ns - transfer.from_ns;
        transfer.serves = waited_ns < 0;
        let Transfer { to, favourite, .. } = *transfer;
        let log = self.node.log.publisher.as_ref();
        let Some(log_position) = log.map(|log| log.position()).filter(|_| waited_ns >= 0) else {
            return;
        };
        let slowest = self.node.slowest_service().map(|(_, position)| position);
        let behind = slowest.filter(|position| *position < log_position);
        if let Some(transfer) = &mut self.control.transfer {
            if behind.is_some_and(|at| transfer.awaits_services(at, now_ns, timeout_ns)) {
                return;
            }
            transfer.are_answers_pending = behind.is_some() && transfer.draining.is_some();
        }
        if self.control.is_leaving && !self.has_successor() && self.node.applied >= log_position {
            self.take_leave();
            self.control.transfer = None;
            return;
        }
        if waited_ns < timeout_ns {
            let to = to.or_else(|| favourite.filter(|_| waited_ns < NOTICE_NS));
            return self.step(cycle, Input::HandOver { to, log_position });
        }
        let ids = self.settings.members.iter();
        let reports = ids.filter_map(|id| Some((id, self.common.evidence_of(*id)?.position)));
        let reports: Vec<String> = reports
            .map(|(id, position)| format!("member {id} has {position}"))
            .collect();
        let waited_ms = self.settings.election_timeout_ns / 1_000_000;
        let why = format!(
            "the log ends at {log_position}, and after {waited_ms} ms {}",
            reports.join(", ")
        );
        self.refuse_transfer(to, why);
    }

    /// Tells the clients that this member has stopped leading, and what it has committed.
    pub(super) fn take_leave(&mut self) {
        let transfer = self.control.transfer.as_ref();
        let are_answers_pending = transfer.is_some_and(|it| it.are_answers_pending);
        self.sessions.take_leave(self.time(), are_answers_pending);
    }

    fn has_successor(&self) -> bool {
        self.objection(None).is_none()
    }

    /// Marks this member as leaving while its services still run. A leader that can still commit
    /// begins a final transfer. If there is no successor, the transfer only waits for the services
    /// to process the log, and clients resend unanswered requests once this member has restarted.
    pub(super) fn begin_to_leave(&mut self) {
        let can_commit = self.settings.members.len() == 1 || self.hears_others();
        if self.leads() && can_commit && self.control.is_active() && self.control.transfer.is_none()
        {
            self.begin_planned_transfer(None);
        }
        self.control.is_leaving = true;
    }

    /// Whether the final transfer is over, including the vote for the successor, which waits for a
    /// disk write.
    pub(super) fn has_handed_over(&self) -> bool {
        self.control.transfer.is_none() && self.drafts.is_empty()
    }

    /// Runs one more duty cycle of a member that is being closed, and returns whether it needs
    /// another. A leader for which `begin_to_leave` was not called, for example because its service
    /// has failed, begins its final transfer here.
    pub(super) fn is_leaving(&mut self, cycle: &mut Cycle<'_>) -> bool {
        self.read_clock(cycle.now);
        if !self.control.is_leaving {
            if !self.leads() || !self.has_successor() {
                return false;
            }
            self.control.is_leaving = true;
            self.begin_transfer(None);
        }
        !self.has_handed_over() && self.work(cycle).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_toggle_says_to_whom_and_aerons_values_say_nothing_of_it() {
        for to in [None, Some(0), Some(7), Some(i32::MAX)] {
            assert_eq!(wanted(toggle_of(to)), Some(to));
        }
        assert!((-1..=7).all(|toggle| wanted(toggle).is_none()));
    }
}
