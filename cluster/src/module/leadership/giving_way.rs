//! Makes a leader whose work waits give way to members that keep up (09 §19.4 L).
//!
//! Members say when they are late. A leader acts only on a lasting difference between itself and
//! the others, so leadership does not circle among members that are equally slow. It needs neither
//! its disk nor its services for that.

use super::{
    failed_copies::FailedCopies, other_voters::OtherVoters, probes::Probes,
    transfer::transfer_refusal,
};
use crate::{
    consensus::{
        election::{Code, ExecutorInput, Leading, To},
        lateness::{Lateness, Resignation},
    },
    module::{
        control::Activity,
        error::ModuleError,
        events::Event,
        monitoring::{
            commit_watch::CommitWatchNeeds,
            waits::{Waits, late_ns},
        },
    },
};

/// A leader that gives way again within this many of its waits doubles the next wait. Its trouble
/// may come with the leadership, and would then make it circle. That does not hold for its archive,
/// because every member records the same log.
const REPEAT_WAITS: i64 = 20;

/// How much longer a leader waits for a commit if another has just resigned. The cause is then likely
/// to be the network, and the members need this time to report it.
const AFTER_RESIGNATION_NS: i64 = 5_000_000_000;

/// How much older a service's work may get if a snapshot has delayed it. The members' disks take
/// different times for the same snapshot.
const SNAPSHOT_GRACE_NS: i64 = 900_000_000;

/// What a leader's work waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    Service,
    Archive,
    Commit,
    Start,
}

/// This member's part in keeping the leadership with a member that makes progress.
#[derive(Debug, Default)]
pub(crate) struct GivingWay {
    /// When this member last said that it is late, unless it has withdrawn that.
    announced_ns: Option<i64>,
    /// When this member won its ballot, until its term has begun.
    starting_ns: Option<i64>,
    /// The time since which others could have done what this leader does not.
    outdone_ns: Option<i64>,
    has_tried_transfer: bool,
    /// When this leader last took a snapshot that had found its services in time.
    snapshot_ns: Option<i64>,
    /// When another leader last resigned.
    resignation_ns: Option<i64>,
    /// The wait before the next time that this member gives way, and until when it applies.
    longer_wait: Option<(i64, i64)>,
    pub(crate) probes: Probes,
    pub(crate) failed_copies: FailedCopies,
}

impl GivingWay {
    pub(crate) fn poll(&mut self, waits: &Waits, needs: &mut CommitWatchNeeds<'_>) {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        if election.settings().rules.ours() {
            self.tell_others(waits, needs);
        }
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
        } else if election.settings().rules.ours() {
            self.probes.send(needs);
        }
        let Some(stall) = self.stall_that_others_avoid(leading, waits, needs) else {
            (self.outdone_ns, self.has_tried_transfer) = (None, false);
            return;
        };
        let may_circle = stall != Stall::Archive;
        let longer = self
            .longer_wait
            .filter(|(_, until_ns)| may_circle && now_ns < *until_ns);
        let half_ns = election.settings().leader_heartbeat_timeout_ns / 2;
        let wait_ns = longer.map_or(half_ns, |(wait_ns, _)| wait_ns);
        let since_ns = *self.outdone_ns.get_or_insert(now_ns);
        let recent_ns = since_ns - REPEAT_WAITS * AFTER_RESIGNATION_NS;
        let needed_ns = if stall == Stall::Commit && self.resignation_ns > Some(recent_ns) {
            wait_ns.saturating_add(AFTER_RESIGNATION_NS)
        } else if waits.is_snapshot_the_cause {
            // Snapshots differ in length, and an election would abandon this one.
            wait_ns.max(waits.applying.age_ns(now_ns) / 2)
        } else {
            wait_ns
        };
        // A service that works off a backlog stays, as long as no entry has waited for a whole timeout.
        let follows_snapshot = self.snapshot_ns >= Some(since_ns - half_ns);
        let oldest_ns = 2 * half_ns
            + if follows_snapshot {
                SNAPSHOT_GRACE_NS
            } else {
                0
            };
        let is_bearable = stall == Stall::Service && waits.applying.age_ns(now_ns) < oldest_ns;
        if now_ns - since_ns < needed_ns || is_bearable || needs.control.has(Activity::Transfer) {
            return;
        }
        let may_transfer = stall == Stall::Service
            && election.leads()
            && transfer_refusal(None, election, needs.control, now_ns).is_none();
        if may_transfer && !std::mem::replace(&mut self.has_tried_transfer, true) {
            needs.outbox.publish(Event::ServiceStalled);
        } else if election.settings().rules.ours() {
            let word = Resignation {
                leadership_term_id: leading.term,
                leader_member_id: needs.own.id,
            };
            needs.outbox.send(To::All, &word);
            needs.outbox.submit(ExecutorInput::Resigned(word));
        } else {
            return (self.outdone_ns, self.has_tried_transfer) = (None, false);
        }
        needs.faults.report(self.error_of(stall, waits, now_ns));
        let until_ns = now_ns.saturating_add(needed_ns.saturating_mul(REPEAT_WAITS));
        if may_circle {
            self.longer_wait = Some((wait_ns.saturating_mul(2), until_ns));
        }
    }

    pub(crate) const fn on_resignation(&mut self, now_ns: i64) {
        self.resignation_ns = Some(now_ns);
    }

    pub(crate) fn on_election(&mut self) {
        self.failed_copies = FailedCopies::default();
        (self.starting_ns, self.outdone_ns, self.has_tried_transfer) = (None, None, false);
    }

    /// Tells all members, and this one's election, whether this member is late. A member that keeps
    /// up sends nothing.
    fn tell_others(&mut self, waits: &Waits, needs: &mut CommitWatchNeeds<'_>) {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let is_late = waits.is_late(now_ns) || election.common().diverged_ns.is_some();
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

    /// Returns what this leader's work has waited for since half a heartbeat timeout ago, if enough
    /// other members keep up to go on without that.
    fn stall_that_others_avoid(
        &self,
        leading: &Leading,
        waits: &Waits,
        needs: &CommitWatchNeeds<'_>,
    ) -> Option<Stall> {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let (common, settings) = (election.common(), election.settings());
        let is_ending = [Activity::Termination, Activity::Leaving].map(|it| needs.control.has(it));
        if is_ending.contains(&true) || settings.appointed_leader.is_some() {
            return None;
        }
        let since_ns = now_ns - settings.leader_heartbeat_timeout_ns / 2;
        let others = OtherVoters {
            needs,
            term: leading.term,
            probes: &self.probes,
            failed_copies: &self.failed_copies,
        };
        // A leader with a stalled service still votes and records, so one successor is enough. It
        // must have the log, which a leader that is still starting passes on first.
        let unapplied = waits.applying.waiting_since(since_ns);
        let is_service_stalled = election.state().code() != Code::LeaderLogReplication
            && unapplied.is_some_and(|end| others.does_one_keep_up_to(end.max(leading.base)));
        if is_service_stalled || !settings.rules.ours() {
            let is_log_full = election.leads() && !needs.leader_log.has_room();
            let counts = is_service_stalled && (settings.rules.ours() || is_log_full);
            return counts.then_some(Stall::Service);
        }
        // Otherwise the others must be able to elect and commit without this member.
        if self.starting_ns.is_some_and(|ns| ns <= since_ns) {
            let floor = common.floor();
            let are_ready = others.does_one_keep_up_to(floor)
                && others.is_quorum(|it| it.keeps_up_to >= Some(floor) || it.is_found);
            let has_tail = election.append().position() > floor;
            let is_stalled = are_ready
                || has_tail && others.are_cut_off_at(floor)
                || others.are_starved_below(floor);
            is_stalled.then_some(Stall::Start)
        } else if waits.recording.has_waited_since(since_ns) {
            let due = waits.recording.waiting_since(now_ns - late_ns(settings))?;
            // While nothing is committed, a follower's window may end before this leader's log does.
            let stands = waits.committing.has_waited_since(since_ns);
            let due = if stands {
                due.min(election.append().position() + 1)
            } else {
                due
            };
            (others.does_one_keep_up_to(due) && others.is_quorum(|_| true))
                .then_some(Stall::Archive)
        } else {
            waits.committing.waiting_since(since_ns)?;
            let commit = common.commit();
            // A member that has yet to join the log would not commit under another leader either.
            let are_ready = others.does_one_keep_up_to(commit)
                && others.is_quorum(|it| it.keeps_up_to.is_some() || it.is_found);
            let is_stalled =
                are_ready || others.are_cut_off_at(commit) || others.are_starved_below(commit);
            is_stalled.then_some(Stall::Commit)
        }
    }

    fn error_of(&self, stall: Stall, waits: &Waits, now_ns: i64) -> ModuleError {
        let (what, waited_ns) = match stall {
            Stall::Service => {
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
            Stall::Archive => ("record the log", waits.recording.age_ns(now_ns)),
            Stall::Commit => ("commit", waits.committing.age_ns(now_ns)),
            Stall::Start => (
                "begin its term",
                now_ns - self.starting_ns.unwrap_or(now_ns),
            ),
        };
        let waited_ms = waited_ns / 1_000_000;
        ModuleError::LeaderStalled { what, waited_ms }
    }
}
