//! The model as a whole (`World`): the members, the network and virtual time, which advances in
//! rounds.

use super::packet::packet_of;
use std::collections::BTreeSet;

use super::{
    archive::Planted,
    audit::Audit,
    disk::{Block, Disk, TERM_EVENT_LENGTH},
    history::History,
    member::{BlockingOp, LogReplay, ModelMember},
    network::{InFlight, Network},
    purge::{Purges, SnapshotInstall},
    reads::Reads,
    rng::Rng,
    rosters::Rosters,
    transfer::LeadershipTransfer,
};
use taranis_cluster::consensus::{
    protocol::{
        Closed, Code, Effect, Effects, ExecutorInput, Outcome, Packet, Reason, Settings, State,
        Ticket, To,
    },
    rules::Rules,
    term_history::TermEvent,
};

/// The virtual time that passes in one round.
pub(crate) const ROUND_NS: i64 = 20_000_000;

/// An election state transition, from the first state to the second.
pub(crate) type Edge = (Code, Code);

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) members: Vec<ModelMember>,
    pub(crate) network: Network,
    pub(crate) history: History,
    pub(crate) rng: Rng,
    pub(crate) round: u64,
    /// A leader appends a frame once in this many rounds. 0 means never.
    pub(crate) append_one_in: u64,
    /// The maximum number of rounds that a blocking operation takes.
    pub(crate) blocking_op_delay: u64,
    /// One in this many archive operations stalls. 0 means none.
    pub(crate) stalls: u64,
    /// The number of frames that a replay applies per round.
    pub(crate) replay_speed: u64,
    /// Whether appending a term event needs a subscriber, as in Aeron. Scripts leave this off.
    pub(crate) needs_readers: bool,
    /// One in this many frames requests a snapshot. 0 means none.
    pub(crate) snapshot_one_in: u64,
    /// The number of snapshots written. `restored` counts the processes that started from one.
    pub(crate) snapshots: u64,
    pub(crate) restored: u64,
    pub(crate) purges: Purges,
    /// The number of times that a member has installed its leader's snapshot.
    pub(crate) replaced: u64,
    /// The number of candidacies that resulted from a leadership transfer.
    pub(crate) transfers: u64,
    /// The bug, if any, that a test has deliberately planted in the model's execution of effects.
    pub(crate) planted: Option<Planted>,
    /// `None` if the members are static.
    pub(crate) rosters: Option<Rosters>,
    pub(crate) edges: BTreeSet<Edge>,
    /// The event trace, if tracing is enabled.
    pub(crate) trace: Option<Vec<String>>,
    /// Records the position reports on which each commit was based, so that data loss can be traced
    /// to its cause. Set only while a random run is replayed.
    pub(crate) audit: Option<Audit>,
    /// The members whose election state changed in this round, with their new states.
    pub(crate) changed: Vec<(usize, Code)>,
    /// The reads of a run that has any.
    pub(super) reads: Option<Box<Reads>>,
    next_id: u64,
    next_session: i32,
    effects: Effects,
    due: Vec<InFlight>,
}

impl World {
    pub(crate) fn new(members: usize, rules: Rules, seed: u64) -> Self {
        let ids: Vec<i32> = (1..).take(members).collect();
        let settings = |id: i32| Settings {
            rules,
            leader_heartbeat_timeout_ns: 12 * ROUND_NS,
            leader_heartbeat_interval_ns: 3 * ROUND_NS,
            startup_canvass_timeout_ns: 24 * ROUND_NS,
            election_timeout_ns: 10 * ROUND_NS,
            election_status_interval_ns: 2 * ROUND_NS,
            live_join_window: 1 << 20,
            ..Settings::new(id, ids.clone())
        };
        let member = |(index, &id): (usize, &i32)| ModelMember::new(index, settings(id));
        Self {
            members: ids.iter().enumerate().map(member).collect(),
            network: Network::new(members),
            history: History::default(),
            rng: Rng::new(seed),
            round: 0,
            append_one_in: 4,
            blocking_op_delay: 2,
            stalls: 0,
            replay_speed: 64,
            needs_readers: false,
            snapshot_one_in: 0,
            snapshots: 0,
            restored: 0,
            purges: Purges::default(),
            replaced: 0,
            transfers: 0,
            planted: None,
            rosters: None,
            edges: BTreeSet::new(),
            trace: None,
            audit: None,
            changed: Vec::new(),
            reads: None,
            next_id: 0,
            next_session: 0,
            effects: Effects::with_room_for(members),
            due: Vec::with_capacity(64),
        }
    }

    pub(crate) fn now_ns(&self) -> i64 {
        i64::try_from(self.round).unwrap_or(i64::MAX / ROUND_NS) * ROUND_NS
    }

    pub(crate) fn index_of(&self, id: i32) -> Option<usize> {
        let has_id = |member: &ModelMember| member.settings.member_id == id;
        self.members.iter().position(has_id)
    }

    pub(crate) fn start(&mut self, index: usize) {
        let now_ns = self.now_ns();
        if self.members[index].process.is_none() {
            self.end_copies_of_previous_process(index);
            Purges::wipe_if_unstartable(self, index);
            self.members[index].start(now_ns);
            self.restore(index);
            Rosters::start(self, index);
        }
    }

    /// Kills a member's process and drops the messages in its sockets. With `prefix_survives`, a
    /// random prefix of its pending writes reaches the disk, and its archive may keep running as a
    /// separate process.
    pub(crate) fn kill(&mut self, index: usize, prefix_survives: bool) {
        self.network.forget_arrived(self.round, index);
        if prefix_survives && self.rng.one_in(2) {
            self.members[index].leave_log(self.round);
        } else {
            self.members[index].copies.clear();
        }
        let Some(process) = self.members[index].process.take() else {
            return;
        };
        for blocking_op in process.blocking_ops {
            if !prefix_survives || self.rng.one_in(2) {
                break;
            }
            let is_write = matches!(
                blocking_op.effect,
                Effect::PersistThenSend { .. }
                    | Effect::WriteNodeState { .. }
                    | Effect::StoreNodeState(_)
                    | Effect::WriteTermHistory { .. }
                    | Effect::CheckTermHistory { .. }
                    | Effect::TruncateLog { .. }
            );
            if is_write {
                self.members[index].perform(&blocking_op.effect, 0);
            }
        }
    }

    /// Kills a member's process and replaces its disk with an empty one.
    pub(crate) fn wipe(&mut self, index: usize) {
        self.network.forget_arrived(self.round, index);
        self.members[index].process = None;
        self.members[index].copies.clear();
        self.members[index].disk = Disk::default();
    }

    pub(crate) fn run_round(&mut self) {
        self.round += 1;
        self.changed.clear();
        Reads::work(self);
        self.deliver();
        for index in 0..self.members.len() {
            if self.members[index].asleep_until > self.round {
                continue;
            }
            self.do_blocking_ops(index);
            self.read_log(index);
            self.work_on_copies(index);
            self.replay(index);
            self.consume(index);
            self.take_snapshots(index);
            self.write_snapshots(index);
            self.purges.work(self, index);
            SnapshotInstall::work(self, index);
            self.step(index, ExecutorInput::Tick);
            Rosters::work(self, index);
            LeadershipTransfer::work(self, index);
            self.append_as_leader(index);
        }
    }

    fn deliver(&mut self) {
        let mut due = std::mem::take(&mut self.due);
        let (round, members) = (self.round, &self.members);
        // A process that resumes reads its messages before it checks its clock.
        self.network
            .take_due(round, &mut due, |to| members[to].asleep_until <= round);
        for flight in &due {
            Rosters::deliver(self, flight);
        }
        self.due = due;
    }

    pub(crate) fn step(&mut self, index: usize, input: ExecutorInput) {
        let now_ns = self.now_ns();
        let random = self.rng.next();
        let mut effects = std::mem::take(&mut self.effects);
        self.members[index].step(now_ns, random, input, &mut effects);
        for effect in effects.drain() {
            self.take(index, effect);
        }
        self.effects = effects;
    }

    /// Performs an effect immediately, or queues it if it is a blocking operation.
    fn take(&mut self, index: usize, effect: Effect) {
        if let Some(audit) = &mut self.audit {
            audit.on_effect(&self.members, index, &effect);
        }
        if ModelMember::is_blocking_op(&effect) {
            let due = self.round + 1 + self.rng.below(self.blocking_op_delay.max(1));
            if let Some(process) = &mut self.members[index].process {
                process.blocking_ops.push_back(BlockingOp { due, effect });
            }
            return;
        }
        match effect {
            Effect::Enter { from, to, reason } => {
                self.entered(index, from, to, reason.text());
                if to == Code::Nominate {
                    self.transfers += u64::from(reason == Reason::Called);
                }
            }
            Effect::Send { to, message } => self.send(index, to, packet_of(&message)),
            Effect::Commit(committed) => self.commit(index, committed.position()),
            Effect::Complete {
                leader,
                leadership_term_id,
                ..
            } => {
                let own = self.members[index].settings.member_id;
                if leader == own {
                    self.history
                        .leads(own, leadership_term_id, &self.members[index].disk.log);
                }
            }
            Effect::Stop(fatal) => {
                self.history.stopped(self.members[index].settings.member_id);
                self.note(index, &fatal.to_string());
            }
            Effect::Replicate {
                ticket, leader, to, ..
            } => {
                if let Some(source) = self.index_of(leader) {
                    self.request_replication(index, ticket, source, to);
                }
            }
            Effect::TakeSnapshot {
                ticket,
                leader,
                committed,
            } => SnapshotInstall::request(self, index, ticket, leader, committed),
            Effect::JoinLog {
                ticket, position, ..
            } => {
                if let Some(reading) = self.members[index].reading_mut() {
                    reading.joining = Some((ticket, position));
                }
            }
            Effect::AddLiveDestination | Effect::RemoveCatchupDestination => {
                if let Some(reading) = self.members[index].reading_mut() {
                    reading.live |= effect == Effect::AddLiveDestination;
                    reading.catchup &= effect != Effect::RemoveCatchupDestination;
                }
            }
            Effect::SetRole(_)
            | Effect::StopReplication
            | Effect::StartCatchup { .. }
            | Effect::StopCatchup { .. }
            | Effect::Report(_)
            | Effect::PersistThenSend { .. }
            | Effect::WriteNodeState { .. }
            | Effect::StoreNodeState(_)
            | Effect::WriteTermHistory { .. }
            | Effect::CheckTermHistory { .. }
            | Effect::Prepare { .. }
            | Effect::TruncateLog { .. }
            | Effect::OpenLog { .. }
            | Effect::JoinAsLeader { .. }
            | Effect::AppendTermEvent { .. }
            | Effect::Replay { .. }
            | Effect::SubscribeLog { .. } => {}
        }
    }

    fn entered(&mut self, index: usize, from: Code, to: Code, reason: &str) {
        self.edges.insert((from, to));
        self.changed.push((index, to));
        if self.trace.is_some() {
            self.note(
                index,
                &format!("{} -> {}  ({reason})", from.name(), to.name()),
            );
        }
        if from == Code::FollowerLogReplication
            && let Some(process) = &mut self.members[index].process
        {
            process.restoring = None;
        }
        if to == Code::LeaderLogReplication
            && let Some(process) = &self.members[index].process
        {
            let term = process.common.leadership_term_id;
            self.history
                .elected(self.members[index].settings.member_id, term);
        }
    }

    pub(crate) fn note(&mut self, index: usize, text: &str) {
        let id = self.members[index].settings.member_id;
        let round = self.round;
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{round:>4} {id} {text}"));
        }
    }

    fn send(&mut self, index: usize, to: To, packet: Packet) {
        for receiver in 0..self.members.len() {
            let is_meant = match to {
                To::All => receiver != index,
                To::Member(id) => self.members[receiver].settings.member_id == id,
            };
            if is_meant {
                let mut flight = InFlight::new(index, receiver, packet);
                flight.sender = Rosters::sender(self, index);
                self.network.send(self.round, &mut self.rng, flight);
            }
        }
    }

    /// Commits up to `position`: a leader acknowledges that data to clients, and a follower may
    /// apply it.
    fn commit(&mut self, index: usize, position: i64) {
        let member = &mut self.members[index];
        let id = member.settings.member_id;
        let Some(process) = &mut member.process else {
            return;
        };
        process.bound = process.bound.max(position);
        if let State::Closed(Closed::Leader(leading)) = &process.state {
            let (log, services) = (&member.disk.log, &mut process.services);
            let requested = self
                .history
                .committed(id, log, position, leading.term, services);
            process.requested_snapshot = requested.or(process.requested_snapshot);
            process.applied = process.applied.max(position);
        }
    }

    fn do_blocking_ops(&mut self, index: usize) {
        loop {
            let Some(process) = &mut self.members[index].process else {
                return;
            };
            let Some(blocking_op) = process
                .blocking_ops
                .front()
                .copied()
                .filter(|blocking_op| blocking_op.due <= self.round)
            else {
                return;
            };
            if matches!(blocking_op.effect, Effect::Prepare { .. }) && !self.end_copies(index) {
                return;
            }
            if let Some(process) = &mut self.members[index].process {
                process.blocking_ops.pop_front();
            }
            self.next_session += 1;
            if let Effect::AppendTermEvent {
                ticket,
                leadership_term_id,
                base,
            } = blocking_op.effect
            {
                self.append_event(index, ticket, leadership_term_id, base);
            } else if let Effect::Replay { ticket, to, .. } = blocking_op.effect {
                if let Some(process) = &mut self.members[index].process {
                    process.replay = Some(LogReplay { ticket, to });
                }
            } else if let Some(ticket) = self.refused(index, &blocking_op.effect) {
                self.step(index, ExecutorInput::Done(ticket, Outcome::Failed));
            } else {
                self.subscribe(index, &blocking_op.effect);
                self.complete(index, &blocking_op.effect);
            }
        }
    }

    fn subscribe(&mut self, index: usize, effect: &Effect) {
        let Effect::SubscribeLog {
            source,
            log_session_id,
            ..
        } = *effect
        else {
            return;
        };
        let publishes = |member: &ModelMember| member.publishes(log_session_id);
        let leader = self.members.iter().position(publishes).unwrap_or(index);
        if let Some(process) = &mut self.members[index].process {
            process.subscribe(source, log_session_id, leader);
        }
    }

    fn complete(&mut self, index: usize, effect: &Effect) {
        let session = self.next_session;
        let Some((ticket, outcome)) = self.members[index].perform(effect, session) else {
            return;
        };
        if let (
            Effect::PersistThenSend {
                then: Some((to, draft)),
                ..
            },
            Outcome::Proposed(proof),
        ) = (effect, &outcome)
            && let Some(message) = draft.seal(*proof)
        {
            self.send(index, *to, packet_of(&message));
        }
        self.step(index, ExecutorInput::Done(ticket, outcome));
    }

    fn append_event(&mut self, index: usize, ticket: Ticket, term: i64, base: i64) {
        if self.is_connected(index) && self.members[index].disk.log.end() == base {
            self.push_block(index, TERM_EVENT_LENGTH, Some(TermEvent { term, base }));
            let end = base + TERM_EVENT_LENGTH;
            self.step(index, ExecutorInput::TermEventAppended { ticket, end });
        } else {
            self.step(index, ExecutorInput::Done(ticket, Outcome::Failed));
        }
    }

    /// Returns whether the member's log publication accepts an append.
    fn is_connected(&self, index: usize) -> bool {
        let process = self.members[index].process.as_ref();
        let Some(session) = process.and_then(|process| process.publishing) else {
            return false;
        };
        let reads = |member: &ModelMember| {
            let reading = member.reading();
            reading.is_some_and(|reading| reading.joined && reading.log_session_id == session)
        };
        let is_alone = process.is_some_and(|process| process.common.is_only_voter());
        !self.needs_readers || is_alone || self.members.iter().any(reads)
    }

    pub(crate) fn push_block(&mut self, index: usize, length: i64, event: Option<TermEvent>) {
        self.next_id += 1;
        let end = self.members[index].disk.log.end() + length;
        self.members[index].disk.log.blocks.push(Block {
            end,
            id: self.next_id,
            event,
        });
    }

    fn append_as_leader(&mut self, index: usize) {
        let process = self.members[index].process.as_ref();
        let stays = process.is_some_and(|process| process.handing_over.is_none());
        let leads = self.members[index].leads();
        if leads && stays && self.rng.one_in(self.append_one_in) {
            let length = 32 * (1 + i64::try_from(self.rng.below(4)).unwrap_or(0));
            self.push_block(index, length, None);
            if self.rng.one_in(self.snapshot_one_in)
                && let Some(last) = self.members[index].disk.log.blocks.last_mut()
            {
                last.id = Block::action(last.id);
            }
        }
    }

    /// Returns the ticket of `effect` if the archive must refuse it, because another operation is
    /// writing to the log or the recording does not end at the join position.
    fn refused(&self, index: usize, effect: &Effect) -> Option<Ticket> {
        let member = &self.members[index];
        let end = member.disk.log.end();
        let (ticket, position) = if let Effect::JoinAsLeader {
            ticket, position, ..
        } = *effect
        {
            (ticket, position)
        } else if let Effect::TruncateLog { ticket, .. } = *effect {
            (ticket, end)
        } else {
            return None;
        };
        (!member.may_record(self.round, position)).then_some(ticket)
    }

    fn replay(&mut self, index: usize) {
        let Some(LogReplay { ticket, to }) = self.members[index]
            .process
            .as_ref()
            .and_then(|process| process.replay)
        else {
            return;
        };
        if self.apply(index, to, self.replay_speed) {
            return;
        }
        let Some(process) = &mut self.members[index].process else {
            return;
        };
        process.replay = None;
        // A replay whose end is inside a frame stops before that frame, and fails.
        let outcome = if process.applied < to {
            Outcome::Failed
        } else {
            Outcome::Done
        };
        self.step(index, ExecutorInput::Done(ticket, outcome));
    }

    /// Lets a follower that has joined the log apply what is committed.
    fn consume(&mut self, index: usize) {
        let Some(process) = &self.members[index].process else {
            return;
        };
        if process.reading.is_some_and(|reading| reading.joined) && process.bound > process.applied
        {
            self.apply(index, process.bound, u64::MAX);
        }
    }

    /// Applies at most `frames` whole frames up to position `limit`. Returns whether there may be
    /// more.
    fn apply(&mut self, index: usize, limit: i64, frames: u64) -> bool {
        for _ in 0..frames {
            let member = &mut self.members[index];
            let Some(process) = &mut member.process else {
                return false;
            };
            let log = &member.disk.log;
            let next = log.block_at(process.applied);
            let Some(block) = next.filter(|block| block.end <= limit) else {
                return false;
            };
            let (id, term) = (member.settings.member_id, process.common.leadership_term_id);
            process.applied = block.end;
            let services = &mut process.services;
            let requested = self.history.committed(id, log, block.end, term, services);
            process.requested_snapshot = requested.or(process.requested_snapshot);
            if let Some(event) = block.event {
                self.step(index, ExecutorInput::TermEvent(event));
            }
        }
        true
    }
}
