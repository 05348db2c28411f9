//! Makes a leader whose work waits give way to members that keep up (09 §19.4 L).
//!
//! Members say when they are late. A leader acts only on a lasting difference between itself and
//! the others, so leadership does not move among members that are equally slow. It needs neither
//! its disk nor its services for that. This module observes and acts, and [`decision`] decides.

mod decision;
#[cfg(test)]
mod tests;

use self::decision::{Action, Facts, Memory, Stall, Voter, decide};
use super::{CommitWatchNeeds, failed_copies::FailedCopies, probes::Probes, waits::Waits};
use crate::{
    consensus::{
        evidence::{FollowerProgress, Kind},
        lateness::{Lateness, Resignation},
        protocol::{Code, ExecutorInput, Leading, To},
    },
    module::{
        components::leadership::transfer::transfer_refusal, control::Activity, error::ModuleError,
        events::Event, monitoring::alarm::late_ns,
    },
};

/// This member's part in keeping the leadership with a member that makes progress.
#[derive(Debug, Default)]
pub(crate) struct GivingWay {
    /// When this member last said that it is late, unless it has withdrawn that.
    announced_ns: Option<i64>,
    /// When this member won its ballot, until its term has begun.
    starting_ns: Option<i64>,
    /// When this leader last took a snapshot that had found its services in time.
    snapshot_ns: Option<i64>,
    /// When another leader last resigned.
    resignation_ns: Option<i64>,
    memory: Memory,
    pub(crate) probes: Probes,
    pub(crate) failed_copies: FailedCopies,
}

impl GivingWay {
    pub(crate) fn poll(&mut self, waits: &Waits, needs: &mut CommitWatchNeeds<'_>) {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        self.tell_others(waits, needs);
        let Some(leading) = election.state().leading() else {
            return;
        };
        self.starting_ns = (!election.leads()).then(|| self.starting_ns.unwrap_or(now_ns));
        self.snapshot_ns = waits
            .is_snapshot_the_cause
            .then_some(now_ns)
            .or(self.snapshot_ns);
        let starting_ns = self.starting_ns.map_or(0, |since_ns| now_ns - since_ns);
        let waited_ns = starting_ns
            .max(waits.recording.age_ns(now_ns))
            .max(waits.committing.age_ns(now_ns));
        if waited_ns < late_ns(election.settings()) {
            self.failed_copies.on_progress();
        } else {
            self.probes.send(needs);
        }
        let decided;
        (decided, self.memory) = decide(&self.observe(leading, waits, needs), self.memory);
        let Some((action, stall)) = decided else {
            return;
        };
        match action {
            Action::Transfer => needs.outbox.publish(Event::ServiceStalled),
            Action::Resign => {
                let word = Resignation {
                    leadership_term_id: leading.term,
                    leader_member_id: needs.own.id,
                };
                needs.outbox.send(To::All, &word);
                needs.outbox.submit(ExecutorInput::Resigned(word));
            }
        }
        needs.faults.report(self.error_of(stall, waits, now_ns));
    }

    pub(crate) const fn on_resignation(&mut self, now_ns: i64) {
        self.resignation_ns = Some(now_ns);
    }

    pub(crate) fn on_election(&mut self) {
        self.failed_copies = FailedCopies::default();
        (self.starting_ns, self.memory) = (None, self.memory.after_stall());
    }

    /// Tells all members, and this one's election, whether this member is late. A member that keeps
    /// up sends nothing.
    fn tell_others(&mut self, waits: &Waits, needs: &mut CommitWatchNeeds<'_>) {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let is_late = waits.is_late(now_ns) || election.common().is_unfit();
        let interval_ns = election.settings().leader_heartbeat_interval_ns;
        let is_due = match self.announced_ns {
            Some(said_ns) => !is_late || now_ns - said_ns >= interval_ns,
            None => is_late,
        };
        if is_due {
            self.announced_ns = is_late.then_some(now_ns);
            let member_id = needs.own.id;
            let word = Lateness { member_id, is_late };
            needs.outbox.send(To::All, &word);
            needs.outbox.submit(ExecutorInput::Lateness(word));
        }
    }

    /// Gathers the facts, which are empty unless some work has waited for half a heartbeat timeout.
    fn observe(&self, leading: &Leading, waits: &Waits, needs: &CommitWatchNeeds<'_>) -> Facts {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let (common, settings) = (election.common(), election.settings());
        let since_ns = now_ns - settings.leader_heartbeat_timeout_ns / 2;
        // A successor must have the log, which a leader that is still starting passes on first.
        let service = waits
            .applying
            .waiting_since(since_ns)
            .filter(|_| election.state().code() != Code::LeaderLogReplication);
        let stalls = [
            service.map(|end| Stall::Service(end.max(leading.base))),
            self.stall_of_log(since_ns, waits, needs),
        ];
        let is_ending = [Activity::Termination, Activity::Leaving].map(|it| needs.control.has(it));
        if stalls == [None; 2] || is_ending.contains(&true) || settings.appointed_leader.is_some() {
            return Facts::default();
        }
        let others = common.other_voters().zip(election.other_voters());
        Facts {
            now_ns,
            heartbeat_timeout_ns: settings.leader_heartbeat_timeout_ns,
            stalls,
            voters: (others.filter_map(|(index, id)| self.voter(index, id, leading.term, needs)))
                .collect(),
            quorum: common.quorum_size(),
            append: election.append().position(),
            applying_ns: waits.applying.age_ns(now_ns),
            is_taking_snapshot: waits.is_snapshot_the_cause,
            snapshot_ns: self.snapshot_ns,
            resignation_ns: self.resignation_ns,
            is_transferring: needs.control.has(Activity::Transfer),
            may_transfer: election.leads()
                && transfer_refusal(None, election, needs.control, now_ns).is_none(),
        }
    }

    /// Returns the first stage of the log that has waited since `since_ns`.
    fn stall_of_log(
        &self,
        since_ns: i64,
        waits: &Waits,
        needs: &CommitWatchNeeds<'_>,
    ) -> Option<Stall> {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let stands = waits.committing.has_waited_since(since_ns);
        if self.starting_ns.is_some_and(|ns| ns <= since_ns) {
            Some(Stall::Start(election.common().floor()))
        } else if waits.recording.has_waited_since(since_ns) {
            let due = (waits.recording).waiting_since(now_ns - late_ns(election.settings()))?;
            // While nothing is committed, a follower's window may end before this leader's log does.
            let limit = stands.then(|| election.append().position() + 1);
            Some(Stall::Archive(due.min(limit.unwrap_or(due))))
        } else {
            stands.then(|| Stall::Commit(election.common().commit()))
        }
    }

    /// Describes the voter with this index and id, if it is heard or has been found.
    fn voter(
        &self,
        index: usize,
        id: i32,
        term: i64,
        needs: &CommitWatchNeeds<'_>,
    ) -> Option<Voter> {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let (common, settings) = (election.common(), election.settings());
        let recent_ns = (settings.leader_heartbeat_timeout_ns / 2)
            .max(2 * settings.leader_heartbeat_interval_ns);
        let is_late = common.is_late(index, now_ns);
        let keeps_up = |it: &FollowerProgress| {
            (it.kind == Kind::Append || !election.leads())
                && it.at_ns >= now_ns - recent_ns
                && !is_late
        };
        let last = common.evidence.get(index).copied().flatten();
        let report = last.filter(|it| it.term == term || !election.leads());
        let voter = Voter {
            is_late,
            is_found: self.probes.has_found(id, needs),
            failures: last.map_or(0, |it| self.failed_copies.count_at(id, it.position)),
            reported: report.map(|it| it.position),
            keeps_up_to: report.filter(keeps_up).map(|it| it.position),
        };
        (voter.is_found || election.is_heard(id, now_ns)).then_some(voter)
    }

    fn error_of(&self, stall: Stall, waits: &Waits, now_ns: i64) -> ModuleError {
        let (what, waited_ns) = match stall {
            Stall::Service(_) => {
                let (service_id, log_position) = waits.slowest;
                let waited_ms = waits.applying.age_ns(now_ns) / 1_000_000;
                if log_position < 0 {
                    return ModuleError::LeadsWithoutServices;
                }
                return ModuleError::LogHeld {
                    service_id,
                    log_position,
                    waited_ms,
                };
            }
            Stall::Archive(_) => ("record the log", waits.recording.age_ns(now_ns)),
            Stall::Commit(_) => ("commit", waits.committing.age_ns(now_ns)),
            Stall::Start(_) => (
                "begin its term",
                now_ns - self.starting_ns.unwrap_or(now_ns),
            ),
        };
        let waited_ms = waited_ns / 1_000_000;
        ModuleError::LeaderStalled { what, waited_ms }
    }
}
