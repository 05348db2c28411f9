//! Performs the effects that the election returns, in order. It makes no protocol decisions. An
//! effect that takes more than one duty cycle becomes a task.

use super::{
    channels,
    error::ModuleError,
    member::Member,
    sessions::{NotAppended, TermBeginning},
    tasks::{
        self, JoinAsLeader, JoinLog, OpenLog, Prepare, Replay, Replicate, SubscribeLog, Task,
        TruncateLog,
    },
    term_history_check::Check,
    toggles::Toggle,
};
use crate::{
    election::{Code, Effect, Input, Outcome, Reason, Report, Role, Ticket, To, UnsentMessage},
    proposed::TermProposed,
    quorum::Committed,
    term_history::{Change, TermEntry, TermEvent},
};

impl Member {
    pub(super) fn perform(&mut self, effect: Effect) -> Result<(), ModuleError> {
        match effect {
            Effect::Enter { from, to, reason } => {
                self.notices.on_enter(self.node.now.mono_ns, to, reason);
                self.enter(from, to, reason.text());
                if reason == Reason::HandedOver {
                    self.take_leave();
                }
            }
            Effect::SetRole(role) => self.set_role(role),
            Effect::Send { to, message } => {
                let endpoint = &self.node.catchup_endpoint;
                self.peers.send(to, &message, endpoint)?;
            }
            Effect::PersistThenSend {
                ticket,
                candidate_term,
                then,
            } => self.persist(ticket, candidate_term, then),
            Effect::WriteNodeState { ticket, entry } => self.files.write_entry(ticket, entry),
            Effect::StoreNodeState(entry) => self.files.store_entry(entry),
            Effect::WriteLadder { ticket, change } => self.write_term_history(ticket, change),
            Effect::CheckLadder { ticket } => self.begin_check(ticket),
            Effect::Prepare {
                ticket,
                log_position,
            } => self.prepare(ticket, log_position),
            Effect::TruncateLog { ticket, to } => {
                let member = self.settings.member_id;
                tracing::info!(
                    member,
                    to,
                    "truncating the log; the rest will be copied from the leader"
                );
                self.begin(ticket, Task::Truncate(TruncateLog::new(to)));
            }
            Effect::OpenLog { ticket, position } => {
                self.begin(ticket, Task::Open(OpenLog::new(position)));
            }
            Effect::JoinAsLeader {
                ticket,
                leadership_term_id: term,
                position,
            } => {
                self.counters.set_term(term);
                let join = JoinAsLeader::new(term, position);
                self.begin(ticket, Task::JoinAsLeader(join));
            }
            Effect::AppendTermEvent { ticket, base, .. } => self.begin_term(ticket, base),
            Effect::Replay { ticket, from, to } => self.replay(ticket, from, to),
            Effect::Replicate {
                ticket,
                leader,
                recording_id,
                to,
            } => {
                self.node.archive.ways.identity = self.peers.introductions.identity();
                let replicate = Replicate::new(leader, recording_id, to);
                self.begin(ticket, Task::Replicate(replicate));
            }
            Effect::StopReplication => self.stop_replication(),
            Effect::TakeSnapshot {
                ticket,
                leader,
                committed,
            } => {
                self.node.archive.ways.identity = self.peers.introductions.identity();
                self.begin_snapshot_install(ticket, leader, committed);
            }
            Effect::SubscribeLog {
                ticket,
                source,
                log_session_id,
            } => {
                let subscribe = SubscribeLog::new(source, log_session_id);
                self.begin(ticket, Task::Subscribe(subscribe));
            }
            Effect::JoinLog {
                ticket,
                position,
                is_startup,
            } => self.begin(ticket, Task::JoinLog(JoinLog::new(position, is_startup))),
            Effect::AddLiveDestination => self.add_live_destination()?,
            Effect::RemoveCatchupDestination => {
                let catchup = tasks::catchup_destination(&self.node)?;
                self.node.log.remove_destination(&catchup)?;
            }
            Effect::StartCatchup { member, position } => self.start_catchup(member, position)?,
            Effect::StopCatchup { member } => self.catchups.stop(member),
            Effect::Commit(committed) => self.commit(committed),
            Effect::Complete {
                leader,
                leadership_term_id,
                ..
            } => self.complete(leader, leadership_term_id),
            Effect::Report(report) => self.report(report),
            Effect::Stop(fatal) => self.fatal = Some(fatal.into()),
        }
        Ok(())
    }

    fn persist(&mut self, ticket: Ticket, candidate_term: i64, then: Option<(To, UnsentMessage)>) {
        if let Some((to, draft)) = then {
            self.drafts.push((ticket, to, draft));
        }
        let timestamp = self.node.context.time_unit.to_millis(self.node.timestamp());
        let position = self.node.recording.recorded().position();
        self.files
            .propose(ticket, candidate_term, (timestamp, position));
    }

    /// Starts a replay of the local recording. The range counts as committed: either the leader has
    /// reported it as such, or this member is about to lead from it.
    fn replay(&mut self, ticket: Ticket, from: i64, to: i64) {
        let committed = Committed::told(to, self.node.recording.recorded());
        self.bound = self.bound.max(committed);
        self.begin(ticket, Task::Replay(Replay::new(from, to)));
    }

    fn add_live_destination(&mut self) -> Result<(), ModuleError> {
        let node = &mut self.node;
        let live = channels::live_destination(&node.context.log_channel, &node.own)?;
        Ok(node.log.add_destination(live)?)
    }

    fn start_catchup(&mut self, member: i32, position: i64) -> Result<(), ModuleError> {
        match self.catchup_endpoints.get(&member) {
            Some(endpoint) => self
                .catchups
                .start(&self.node, (member, endpoint), position),
            None => Ok(()),
        }
    }

    fn report(&self, report: Report) {
        match report {
            Report::Java { member } => tracing::warn!(
                member,
                "this member runs Java: set cluster.rules = \"mixed\" on all members that run Taranis while there is one. Until then elections take longer, and it may stay behind"
            ),
            Report::AllOurs => tracing::warn!(
                "no member runs Java: set cluster.rules = \"strict\" on one member after the other. Until then answered messages are as safe, and elections take longer"
            ),
            Report::Hole { term } if Some(term) < self.common.seed_term => tracing::warn!(
                "a member is kept out: it lacks the snapshot that this log was seeded from, and follows Aeron's rules, by which it copies none. Start it on a copy of a stopped member's directories"
            ),
            Report::Hole { term } => tracing::warn!(
                term,
                "this node's recording log lacks the term after this one"
            ),
            Report::OutOfReach { term, known } => tracing::warn!(
                term,
                known,
                "a member's message is dropped: its term is implausibly far ahead of the highest term that this node knows. The message is damaged or forged"
            ),
            Report::Blank { missing } => tracing::warn!(
                missing,
                "this node is new or may have lost data, so it elects nobody until it has heard this \
                 member, which may know more. Start that member, on empty directories if its own \
                 are lost. If nothing that only that member knows is needed, start this node once \
                 with cluster.bootstrap = true"
            ),
        }
    }

    /// Writes a change to the `TERM` entries of the recording log. Fails if the log's recording id
    /// is unknown, because a recording log with such an entry would be rejected at the next start.
    fn write_term_history(&mut self, ticket: Ticket, change: Change) {
        let timestamp = self.node.timestamp();
        match self.node.recording.id() {
            Some(recording_id) => {
                self.files
                    .write_term_history(ticket, change, recording_id, timestamp)
            }
            None => self.done_at_once.push((ticket, Outcome::Failed)),
        }
    }

    fn begin(&mut self, ticket: Ticket, task: Task) {
        self.tasks.push((ticket, task));
    }

    fn enter(&mut self, from: Code, to: Code, reason: &'static str) {
        let member = self.settings.member_id;
        tracing::info!(member, "election {} -> {} {reason}", from.name(), to.name());
        self.counters.set_election(to);
        if from == Code::Closed {
            self.counters.on_election();
            // Run the periodic housekeeping (the slow tick) now: after a quiet term it may not be
            // due for a while.
            self.slow_tick_ns = self.node.now.mono_ns;
        }
    }

    fn set_role(&mut self, role: Role) {
        self.counters.set_role(role);
    }

    /// Ends the previous election attempt or term for clients, services and tasks. The `Prepare`
    /// task does the steps that take longer.
    fn prepare(&mut self, ticket: Ticket, log_position: i64) {
        self.set_role(Role::Follower);
        self.close_ingress();
        self.sessions.prepare_for_election(log_position);
        self.node.services.asked.take_back(log_position);
        self.roll_back_control(log_position);
        self.control.transfer = None;
        self.counters.set_toggle(Toggle::Inactive);
        self.catchups.stop_all();
        self.give_up_snapshot_install();
        self.defer_node_order();
        self.tasks.clear();
        self.check = None;
        let prepare = Prepare::new(&mut self.node);
        self.begin(ticket, Task::Prepare(prepare));
    }

    /// Starts checking that each `TERM` entry of the recording log has its term event in the log.
    /// Term events already found are not looked up again, because a member that copies many terms
    /// checks after each one.
    fn begin_check(&mut self, ticket: Ticket) {
        let append = self.node.recording.recorded().position();
        let entries = self.common.term_history().entries().iter();
        let (seen, unseen): (Vec<&TermEntry>, Vec<_>) = entries
            .filter(|entry| entry.base >= self.common.log_start && entry.base < append)
            .partition(|entry| entry.event_in_log);
        let mut bases: Vec<i64> = unseen.iter().map(|entry| entry.base).collect();
        bases.dedup();
        bases.reverse();
        let found = seen.iter().map(|entry| TermEvent {
            term: entry.term,
            base: entry.base,
        });
        self.check = Some(Check {
            ticket,
            bases,
            found: found.collect(),
            scan: None,
            from: None,
        });
    }

    fn begin_term(&mut self, ticket: Ticket, base: i64) {
        let beginning = TermBeginning {
            timestamp: self.node.timestamp(),
            term_base_log_position: base,
            leader_member_id: self.settings.member_id,
            time_unit: self.node.context.time_unit,
            app_version: self.settings.app_version,
        };
        let publisher = self.node.log.publisher.as_mut();
        let outcome = match publisher.map(|publisher| publisher.begin_term(&beginning)) {
            Some(Ok(end)) => {
                self.common.term_event_end = Some(end);
                Outcome::Done
            }
            Some(Err(NotAppended::HasBegun { .. })) => Outcome::Done,
            None => Outcome::Failed,
            Some(Err(error)) => {
                if !error.is_temporary() {
                    self.fatal = Some(ModuleError::LogEnded);
                }
                Outcome::Failed
            }
        };
        self.done_at_once.push((ticket, outcome));
    }

    /// Drops the replication task. The archive link notices the dropped handle and stops the
    /// replication.
    fn stop_replication(&mut self) {
        self.tasks
            .retain(|(_, task)| !matches!(task, Task::Replicate(_)));
    }

    /// Advances the commit position, up to which a leader responds and a follower may read.
    fn commit(&mut self, committed: Committed) {
        self.bound = self.bound.max(committed);
        if self.leads() {
            self.node.applied = self.node.applied.max(committed.position());
            self.counters.propose_commit(committed);
            self.sessions.sweep(committed);
            self.node.services.asked.sweep(committed.position());
            self.control.sweep(committed.position());
        }
    }

    fn complete(&mut self, leader: i32, leadership_term_id: i64) {
        self.counters.set_term(leadership_term_id);
        self.notices.on_elected(leader, leadership_term_id);
        if !self.has_settled {
            self.activate_node_toggle();
        }
        self.has_settled = true;
        self.show_state();
        self.begin_retention();
        let time = self.time();
        if leader == self.settings.member_id {
            self.sessions.lead(leadership_term_id, time);
            self.counters.set_toggle(Toggle::Neutral);
            // Run the slow tick now, because clients are waiting to learn the new leader.
            self.slow_tick_ns = time.mono_ns;
        } else {
            self.sessions.follow(leadership_term_id, leader);
            self.sessions.stand_down();
        }
        self.control.expects_until_ns = None;
        self.open_ingress();
    }

    /// Sends the votes and vote requests that were waiting for their term to reach the disk, or
    /// drops them if the write failed.
    pub(super) fn send_drafts(&mut self, ticket: Ticket, proof: Option<TermProposed>) {
        let mut failed = None;
        let Self {
            drafts,
            peers,
            node,
            ..
        } = self;
        drafts.retain(|(own, to, draft)| {
            if *own != ticket {
                return true;
            }
            if let Some(message) = proof.and_then(|proof| draft.seal(proof))
                && let Err(error) = peers.send(*to, &message, &node.catchup_endpoint)
            {
                failed = Some(error);
            }
            false
        });
        if let Some(error) = failed {
            self.node.report(error);
        }
    }

    /// Passes the outcomes of effects that completed synchronously to the election.
    pub(super) fn take_done_at_once(&mut self, cycle: &mut taranis_runtime::cycle::Cycle<'_>) {
        while let Some((ticket, outcome)) = self.done_at_once.pop() {
            self.step(cycle, Input::Done(ticket, outcome));
        }
    }
}
