//! The consensus module's state, and the cluster actions, such as a snapshot, that all members
//! perform at the same log position (08 §6.1, 09 §4).

use std::collections::VecDeque;

use super::{
    context::ModuleContext,
    counters::ModuleState,
    digests::Digests,
    member::Member,
    node_control::NodeOrder,
    order_outcome::{OrderOutcome, PendingCommand},
    snapshot::{PendingSnapshot, SnapshotProgress},
    tasks::Task,
    termination::Termination,
    transfer::Transfer,
};
use crate::{
    codecs::{ClusterAction, log::ClusterActionRequest},
    login::ArchiveLogin,
    snapshot::At,
};

/// The flag that marks an action as meant only for standby nodes.
pub(super) const ON_STANDBY: i32 = 1;

/// The module's state, as shown in the counter of type 200, and the operations in progress.
#[derive(Debug)]
pub(super) struct Control {
    state: ModuleState,
    /// For each uncommitted action that this leader has appended: the log position after the
    /// action, and the module's state before it.
    before: VecDeque<(i64, ModuleState)>,
    taking: Option<Box<PendingSnapshot>>,
    /// The log position and monotonic time of the last snapshot, or of the member's start.
    last: (i64, i64),
    /// A snapshot that is waiting for the current one to finish.
    next: Option<At>,
    pub(super) termination: Option<Termination>,
    /// The leadership transfer that this leader has in progress.
    pub(super) transfer: Option<Transfer>,
    /// Whether this member is giving up its leadership because its process is shutting down.
    pub(super) is_leaving: bool,
    /// The time until which this member expects to become leader, after being named as the
    /// successor in a leadership transfer.
    pub(super) expects_until_ns: Option<i64>,
    archive: ArchiveLogin,
    /// The digests that members report for their services, used to detect divergence.
    pub(super) digests: Digests,
    /// The position at which a stalled service blocks this leader's log, and the time when that
    /// began.
    pub(super) held: Option<(i64, i64)>,
    /// The admin command in progress for this node alone.
    pub(super) node_order: Option<NodeOrder>,
    /// The cluster-wide admin command that this leader has in progress.
    pub(super) ordered: Option<PendingCommand>,
}

impl Control {
    /// Creates the control state of a member that has recovered up to `log_position`.
    pub(super) fn new(archive: ArchiveLogin, log_position: i64, now_ns: i64) -> Self {
        Self {
            state: ModuleState::Active,
            before: VecDeque::new(),
            taking: None,
            last: (log_position, now_ns),
            next: None,
            termination: None,
            transfer: None,
            is_leaving: false,
            expects_until_ns: None,
            archive,
            digests: Digests::default(),
            held: None,
            node_order: None,
            ordered: None,
        }
    }

    pub(super) const fn state(&self) -> ModuleState {
        self.state
    }

    /// Returns whether a snapshot is in progress.
    pub(super) const fn is_taking(&self) -> bool {
        self.taking.is_some()
    }

    /// Returns whether `snapshot_interval` or `snapshot_log_length` calls for a snapshot now.
    pub(super) fn is_snapshot_due(
        &self,
        log_position: i64,
        now_ns: i64,
        context: &ModuleContext,
    ) -> bool {
        let grown = u64::try_from(log_position.saturating_sub(self.last.0)).unwrap_or(0);
        let waited_ns = now_ns.saturating_sub(self.last.1);
        let is_due = |limit: u64, value: u64| limit > 0 && value >= limit;
        let interval_ns = context.snapshot_interval.0.cast_unsigned();
        let is_time = grown > 0 && is_due(interval_ns, waited_ns.cast_unsigned());
        self.taking.is_none() && (is_time || is_due(context.snapshot_log_length.0, grown))
    }

    /// Notes that this leader has appended an action that ends at `log_position`.
    pub(super) fn on_appended(&mut self, log_position: i64) {
        self.before.push_back((log_position, self.state));
    }

    /// Returns whether a leader may append the requests of clients and services to the log.
    pub(super) fn is_active(&self) -> bool {
        let transfer = self.transfer.as_ref();
        self.state == ModuleState::Active && transfer.map_or(!self.is_leaving, Transfer::serves)
    }

    /// Returns whether a follower may continue to read the log.
    pub(super) fn reads_log(&self) -> bool {
        matches!(self.state, ModuleState::Active | ModuleState::Suspended)
    }

    /// Forgets the states saved for rollback (`before`) of the actions that are now committed.
    pub(super) fn sweep(&mut self, committed: i64) {
        while self.before.front().is_some_and(|(at, _)| *at <= committed) {
            self.before.pop_front();
        }
    }
}

impl Member {
    /// Handles a cluster action read from the log.
    pub(super) fn on_action(&mut self, action: &ClusterActionRequest) {
        match action.action {
            ClusterAction::Suspend => self.enter_state(ModuleState::Suspended),
            ClusterAction::Resume => self.enter_state(ModuleState::Active),
            ClusterAction::Snapshot if action.flags & ON_STANDBY != 0 => {}
            ClusterAction::Snapshot => self.begin_snapshot(At {
                leadership_term_id: action.leadership_term_id,
                log_position: action.log_position,
                timestamp: action.timestamp,
            }),
        }
    }

    pub(super) fn enter_state(&mut self, state: ModuleState) {
        if self.control.state == state {
            return;
        }
        if state == ModuleState::Active {
            // Ingress was not polled in the meantime, so restart the session timeouts.
            self.sessions.refresh(self.node.now.mono_ns);
        }
        self.control.state = state;
        self.show_state();
    }

    /// Publishes the state in its counter. The counter shows `Init` until the first election ends.
    pub(super) fn show_state(&self) {
        if self.has_settled {
            self.counters.set_state(self.control.state);
        }
    }

    pub(super) fn begin_snapshot(&mut self, at: At) {
        self.enter_state(ModuleState::Snapshot);
        self.node.holds_log = true;
        self.control.last = (at.log_position, self.node.now.mono_ns);
        if let Some(taking) = self.control.taking.take_if(|taking| taking.is_late()) {
            // The previous snapshot is still waiting for a late service. Abandon it rather than
            // wait for services at two positions.
            let given_up = taking.given_up(&self.node);
            self.node.services.give_up_snapshot(taking.log_position());
            self.node.report(given_up);
        }
        if self.control.taking.is_some() {
            self.control.next = Some(at);
            return;
        }
        let taking = PendingSnapshot::new(at, self.node.now.mono_ns);
        self.control.taking = Some(Box::new(taking));
    }

    /// Advances the snapshot in progress.
    ///
    /// The log resumes as soon as the snapshot no longer needs the consensus module's state to stay
    /// unchanged. During a log replay it stays paused, because the election step after the replay
    /// would abandon an unfinished snapshot.
    pub(super) fn work_on_snapshot(&mut self) {
        let Some(taking) = &mut self.control.taking else {
            return;
        };
        let log_position = taking.log_position();
        let is_replay = |(_, task): &(_, Task)| matches!(task, Task::Replay(_));
        let is_replay = self.tasks.iter().any(is_replay);
        let took = taking.poll(
            &mut self.node,
            &self.sessions,
            &mut self.files,
            (&self.control.archive, is_replay),
        );
        let outcome = match took {
            Ok(SnapshotProgress::InProgress { holds }) => {
                let is_last = self.control.termination.is_some();
                let may_go_on = !holds && !is_last && self.control.next.is_none();
                if may_go_on && !is_replay {
                    self.resume_log();
                }
                return;
            }
            Ok(SnapshotProgress::Done { took_ns }) => {
                let member = self.settings.member_id;
                let took_ms = took_ns / 1_000_000;
                tracing::info!(member, log_position, took_ms, "took a snapshot");
                self.counters.on_snapshot(took_ns);
                self.begin_retention();
                OrderOutcome::Done
            }
            Err(error) => {
                self.give_up_acks();
                self.node.report(error);
                OrderOutcome::Failed
            }
        };
        self.control.taking = None;
        self.conclude_snapshot_order(log_position, outcome);
        match self.control.next.take() {
            Some(at) => self.begin_snapshot(at),
            None => self.resume_log(),
        }
    }

    fn resume_log(&mut self) {
        self.node.holds_log = false;
        if self.control.state != ModuleState::Snapshot {
            return;
        }
        // Nothing may be appended after a leader's final snapshot.
        let is_last = self.leads() && self.control.termination.is_some();
        self.enter_state(if is_last {
            ModuleState::Terminating
        } else {
            ModuleState::Active
        });
    }

    /// Marks the current snapshot's acks as abandoned, since services may still send them.
    fn give_up_acks(&mut self) {
        let taking = self.control.taking.as_ref();
        if let Some(taking) = taking.filter(|taking| taking.awaits_acks()) {
            self.node.services.give_up_snapshot(taking.log_position());
        }
    }

    /// Rolls back the actions appended above `log_position` when an election begins, since they may
    /// be lost. A snapshot in progress is abandoned, and is retaken if the member reads the
    /// snapshot action from the log again.
    pub(super) fn roll_back_control(&mut self, log_position: i64) {
        self.give_up_acks();
        self.control.taking = None;
        self.control.ordered = None;
        if let Some(next) = self.control.next.take() {
            self.node.services.give_up_snapshot(next.log_position);
        }
        self.control.sweep(log_position);
        let given_up = self.control.termination.take_if(|it| !it.is_near());
        if let Some(log_position) = given_up.and_then(|it| it.awaited_ack()) {
            self.node.services.give_up_snapshot(log_position);
        }
        self.resume_log();
        if self.control.state == ModuleState::Terminating && self.control.termination.is_none() {
            self.enter_state(ModuleState::Active);
        }
        let before = std::mem::take(&mut self.control.before);
        if let Some((_, state)) = before.into_iter().next() {
            self.enter_state(state);
        }
    }
}
