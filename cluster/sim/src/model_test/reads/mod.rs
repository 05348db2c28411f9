//! Reads among the faults of the randomised runs (09 §19.4 Q).
//!
//! Every member takes reads and runs the same protocol as a real node. A read is stale if it is
//! answered from less of the log than any member had applied when the read arrived. Reads have
//! their own random numbers, so a run without them is not affected.

mod deposal;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use self::deposal::Deposal;
use super::{
    history::Violation,
    member::ModelMember,
    network::InFlight,
    random::{self, Plan, Report},
    rng::Rng,
    rosters::Rosters,
    world::{ROUND_NS, World},
};
use taranis_cluster::consensus::{
    protocol::{Code, CommitPosition, Packet},
    read_index::{Output, ReadMessage, ReadProtocol, Standing, View},
    roster::Sender,
};

/// Mixed into the seed so that the reads' random numbers differ from the world's.
const READS: u64 = 0x5EED_4EAD;
const RETRY_NS: i64 = 3 * ROUND_NS;
/// The longest delay of a message that is late, in rounds. It outlasts an election.
const LATE_ROUNDS: u64 = 120;

/// A rule that the model breaks on purpose, to show that the runs then find a stale read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadFault {
    /// A leader gives out its commit position before its gate is open (Q 2).
    NoGate,
    /// A leader grants a read without any echo (Q 3).
    NoRound,
    /// An echo of any round counts for the current one (Q 3).
    AnyEcho,
    /// A member that has lost its files echoes whichever leader asks, like one that has promised
    /// nothing (Q 3).
    ImpairedEchoes,
    /// A grant counts for the member's latest question, as if nonces were used again (Q 1).
    AnyNonce,
    /// Each learner that the leader can reach counts as an echo (Q 3).
    LearnersEcho,
}

/// The configuration of a series of runs with reads.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ReadPlan {
    /// The members and their faults.
    pub plan: Plan,
    /// Whether leaders notice late that they have lost their quorum, as with a slow clock. Reads
    /// must not depend on that, but a member that has lost its files does (09 §19.4 D 1).
    pub has_slow_leaders: bool,
    /// The rule to break, if any.
    pub fault: Option<ReadFault>,
}

impl ReadPlan {
    /// Adds reads to a plan. Its leaders are slow unless disks are wiped.
    #[must_use]
    pub const fn new(plan: Plan) -> Self {
        Self {
            plan,
            has_slow_leaders: !plan.wipes,
            fault: None,
        }
    }
}

/// The combined results of a series of runs with reads.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReadReport {
    /// The results that all runs have. A stale read is among the violations.
    pub walks: Report,
    /// The number of reads that leaders answered.
    pub on_leaders: u64,
    /// The number of reads that other members answered.
    pub on_followers: u64,
    /// The number of the latter that were answered in `FOLLOWER_CATCHUP`.
    pub in_catch_up: u64,
}

/// Runs the model with reads once for each seed in `first..first + walks`.
#[must_use]
pub fn run(plan: &ReadPlan, first: u64, walks: u64) -> ReadReport {
    let mut report = ReadReport::default();
    for seed in first..first + walks {
        walk(plan, seed, &mut report, None);
    }
    report
}

/// Repeats the run of one seed, and returns its event trace.
#[must_use]
pub fn replay(plan: &ReadPlan, seed: u64) -> Vec<String> {
    let mut report = ReadReport::default();
    walk(plan, seed, &mut report, Some(Vec::new())).unwrap_or_default()
}

fn walk(
    plan: &ReadPlan,
    seed: u64,
    report: &mut ReadReport,
    trace: Option<Vec<String>>,
) -> Option<Vec<String>> {
    let mut reads = Some(Box::new(Reads::new(seed, plan)));
    let trace = random::walk(&plan.plan, seed, &mut report.walks, trace, &mut reads);
    let [on_leaders, on_followers, in_catch_up] = reads.map_or([0; 3], |it| it.answered);
    report.on_leaders += on_leaders;
    report.on_followers += on_followers;
    report.in_catch_up += in_catch_up;
    trace
}

/// The reads of one run, and their messages in flight.
#[derive(Debug)]
pub(crate) struct Reads {
    rng: Rng,
    plan: ReadPlan,
    deposal: Option<Deposal>,
    /// A read arrives at a member once in this many rounds.
    read_one_in: u64,
    /// One in this many messages is late. 0 means none.
    late_one_in: u64,
    /// A leader's heartbeat timeout is this many times `timeout_ns`, that of the other members.
    slowness: i64,
    timeout_ns: Option<i64>,
    /// The readers of the running processes, by the members' places in the world.
    readers: Vec<Option<Reader>>,
    flying: Vec<Flight>,
    outputs: Vec<Output>,
    /// The reads answered on leaders, on other members, and in `FOLLOWER_CATCHUP`.
    answered: [u64; 3],
}

#[derive(Clone, Copy, Debug)]
struct Flight {
    due: u64,
    from: usize,
    to: usize,
    sender: Option<Sender>,
    message: ReadMessage,
}

/// The reads of one process.
#[derive(Debug)]
struct Reader {
    life: u32,
    protocol: ReadProtocol,
    pending: VecDeque<Read>,
    /// The last nonce and the last round that the process has sent.
    nonce: i64,
    round: i64,
}

#[derive(Clone, Copy, Debug)]
struct Read {
    number: u64,
    /// The end of the log that had been answered or applied when the read arrived.
    required: i64,
    index: Option<i64>,
}

impl Reads {
    pub(super) fn new(seed: u64, plan: &ReadPlan) -> Self {
        let mut rng = Rng::new(seed ^ READS);
        Self {
            read_one_in: [1, 1, 3, 10][rng.index(4)],
            late_one_in: [0, 20, 4, 2][rng.index(4)],
            slowness: if plan.has_slow_leaders {
                [1, 2, 5, 10][rng.index(4)]
            } else {
                1
            },
            timeout_ns: None,
            rng,
            plan: *plan,
            deposal: None,
            readers: Vec::new(),
            flying: Vec::new(),
            outputs: Vec::new(),
            answered: [0; 3],
        }
    }

    /// Runs one round of the world's reads, if it has any. A process that resumes after a pause
    /// thereby serves reads before it learns what it has missed.
    pub(super) fn work(world: &mut World) {
        let Some(mut reads) = world.reads.take() else {
            return;
        };
        let Plan { rounds, wipes, .. } = reads.plan.plan;
        if world.round <= rounds {
            reads.deposal = Deposal::play(reads.deposal, wipes, &mut reads.rng, world);
        }
        reads.readers.resize_with(world.members.len(), || None);
        for index in 0..world.members.len() {
            reads.set_timeout(&mut world.members[index]);
            let member = &world.members[index];
            let reader = reads.readers[index].take();
            if member.process.is_none() {
                reads
                    .flying
                    .retain(|flight| flight.to != index || flight.due > world.round);
                continue;
            }
            let reader = reader.filter(|reader| reader.life == member.life);
            let mut reader = reader.unwrap_or_else(|| Reader::new(member.life, reads.rng.next()));
            if member.asleep_until <= world.round {
                reads.serve(&mut reader, world, index);
            }
            reads.readers[index] = Some(reader);
        }
        world.reads = Some(reads);
    }

    /// Gives the leaders their usual timeout again, and returns the number of answered reads.
    pub(super) fn end(mut self, world: &mut World) -> u64 {
        self.slowness = 1;
        world.members.iter_mut().for_each(|it| self.set_timeout(it));
        self.answered[0] + self.answered[1]
    }

    fn set_timeout(&mut self, member: &mut ModelMember) {
        let leads = member.leads();
        let timeout_ns = &mut member.settings.leader_heartbeat_timeout_ns;
        let usual_ns = *self.timeout_ns.get_or_insert(*timeout_ns);
        *timeout_ns = usual_ns * if leads { self.slowness } else { 1 };
    }

    fn serve(&mut self, reader: &mut Reader, world: &mut World, index: usize) {
        if self.rng.one_in(self.read_one_in) {
            reader.pending.push_back(Read {
                number: reader.protocol.on_query(),
                required: world.history.position(),
                index: None,
            });
        }
        self.step(reader, world, index, None);
        let round = world.round;
        let is_due = move |flight: &Flight| flight.to == index && flight.due <= round;
        while let Some(at) = self.flying.iter().position(is_due) {
            let Flight {
                from,
                sender,
                message,
                ..
            } = self.flying.remove(at);
            if !Rosters::admits(world, from, sender, index) {
                continue;
            }
            if let ReadMessage::Grant(grant) = message {
                let commit = CommitPosition {
                    leadership_term_id: grant.leadership_term_id,
                    log_position: grant.log_position,
                    leader_member_id: grant.leader_member_id,
                };
                let mut flight = InFlight::new(from, index, Packet::CommitPosition(commit));
                flight.sender = sender;
                Rosters::deliver(world, &flight);
            }
            self.step(reader, world, index, Some(message));
        }
        self.answer(reader, world, index);
    }

    /// Gives the protocol a message, if there is one, and carries out what it asks for.
    fn step(
        &mut self,
        reader: &mut Reader,
        world: &World,
        index: usize,
        mut message: Option<ReadMessage>,
    ) {
        let member = &world.members[index];
        let Some(mut view) = view_of(member, world.now_ns()) else {
            return;
        };
        if let Some(fault) = self.plan.fault {
            fault.plant(&mut view, message.as_mut(), reader, world, member);
        }
        let mut outputs = std::mem::take(&mut self.outputs);
        if let Some(message) = &message {
            reader.protocol.on_message(message, &view, &mut outputs);
        }
        reader.protocol.advance(&view, &mut outputs);
        for output in outputs.drain(..) {
            reader.on_output(output);
            if let Output::Send(id, message) = output {
                self.send(world, index, id, message);
            }
        }
        self.outputs = outputs;
    }

    fn send(&mut self, world: &World, from: usize, id: i32, message: ReadMessage) {
        let Some(to) = world.index_of(id) else {
            return;
        };
        if !world.network.is_up(from, to) || self.rng.one_in(world.network.loss) {
            return;
        }
        let delay = if self.rng.one_in(self.late_one_in) {
            LATE_ROUNDS
        } else {
            world.network.delay.max(1)
        };
        let due = world.round + 1 + self.rng.below(delay);
        self.flying.push(Flight {
            due,
            from,
            to,
            sender: Rosters::sender(world, from),
            message,
        });
    }

    /// Answers the reads whose index the member has applied, and checks each.
    fn answer(&mut self, reader: &mut Reader, world: &mut World, index: usize) {
        let member = &world.members[index];
        let Some(process) = &member.process else {
            return;
        };
        let position = process.applied;
        let is_due = |read: &&Read| read.index.is_some_and(|index| index <= position);
        while let Some(&Read { required, .. }) = reader.pending.front().filter(is_due) {
            reader.pending.pop_front();
            self.answered[usize::from(process.state.leading().is_none())] += 1;
            self.answered[2] += u64::from(process.state.code() == Code::FollowerCatchup);
            if position < required {
                world.history.broken(Violation::StaleRead {
                    member: member.settings.member_id,
                    position,
                    required,
                });
            }
        }
    }
}

impl Reader {
    const fn new(life: u32, random: u64) -> Self {
        Self {
            life,
            protocol: ReadProtocol::new(random.cast_signed(), RETRY_NS),
            pending: VecDeque::new(),
            nonce: 0,
            round: 0,
        }
    }

    fn on_output(&mut self, output: Output) {
        match output {
            Output::Send(_, ReadMessage::ReadIndex(question)) => self.nonce = question.nonce,
            Output::Send(_, ReadMessage::Confirm(confirm)) => self.round = confirm.round,
            Output::Send(_, ReadMessage::Echo(_) | ReadMessage::Grant(_)) => {}
            Output::Release { through, index } => {
                for read in self
                    .pending
                    .iter_mut()
                    .take_while(|read| read.number <= through)
                {
                    read.index.get_or_insert(index);
                }
            }
        }
    }
}

impl ReadFault {
    /// Falsifies what the protocol is told in one step.
    fn plant(
        self,
        view: &mut View<'_>,
        message: Option<&mut ReadMessage>,
        reader: &Reader,
        world: &World,
        member: &ModelMember,
    ) {
        match (self, message) {
            (Self::NoGate, _) => {
                if let Standing::Leader { index, .. } = &mut view.standing {
                    *index = index.or(member.process.as_ref().map(|it| it.common.commit()));
                }
            }
            (Self::NoRound, _) => view.quorum_size = 1,
            (Self::LearnersEcho, _) => {
                let own = member.process.as_ref().map(|it| &it.common);
                let echoes = |other: &&ModelMember| {
                    let id = other.settings.member_id;
                    own.is_some_and(|it| it.index_of(id).is_some() && !it.is_voter(id))
                        && world.network.is_up(other.index, member.index)
                        && other.is_settled().map(|it| it.0) == member.is_settled().map(|it| it.0)
                };
                let learners = world.members.iter().filter(echoes).count();
                view.quorum_size = view.quorum_size.saturating_sub(learners);
            }
            (Self::AnyEcho, Some(ReadMessage::Echo(echo))) => echo.round = reader.round,
            (Self::AnyNonce, Some(ReadMessage::Grant(grant))) => grant.nonce = reader.nonce,
            (Self::ImpairedEchoes, Some(ReadMessage::Confirm(confirm))) if !view.is_whole => {
                let (term, leader) = (confirm.leadership_term_id, confirm.leader_member_id);
                if (member.process.as_ref()).is_none_or(|it| !it.common.has_promised_above(term)) {
                    (view.is_whole, view.standing) = (true, Standing::Follower { term, leader });
                }
            }
            (Self::AnyEcho | Self::AnyNonce | Self::ImpairedEchoes, _) => {}
        }
    }
}

fn view_of(member: &ModelMember, now_ns: i64) -> Option<View<'_>> {
    let (process, settings) = (member.process.as_ref()?, &member.settings);
    Some(View::of(
        settings.member_id,
        settings.rules,
        &process.common,
        &process.state,
        now_ns,
    ))
}
