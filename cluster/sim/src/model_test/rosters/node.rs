//! Executes the actions of a member's membership: its writes of the roster, and its messages.

use super::Flaw;
use crate::model_test::{
    history::Violation, network::InFlight, transfer::LeadershipTransfer, world::World,
};
use taranis_cluster::{
    consensus::{
        evidence::Rank,
        identity::Identity,
        members::{Member, Members},
        protocol::{ExecutorInput, Packet, RosterInput},
        roster::{
            Action, Answer, Change, Incarnation, Membership, Options, Roster, Sender, Standing,
            Stored, View,
        },
    },
    storage::node_state::Format,
};

/// The part of the model that exists only if the members use a roster.
#[derive(Debug, Default)]
pub(crate) struct Rosters {
    pub(super) flaw: Option<Flaw>,
    /// One in this many writes of a roster stalls. 0 means none.
    pub(super) stalls: u64,
    /// The leaders that have changed their voters in this round, with their new rosters.
    pub(super) changed: Vec<(usize, Roster)>,
    /// The number of times that a removed member has stopped by itself.
    pub(super) departures: u64,
    /// Whether every leadership transfer fails before the leader steps down.
    pub(super) fails_transfers: bool,
    flying: Vec<Flight>,
}

#[derive(Debug)]
struct Flight {
    due: u64,
    from: usize,
    to: usize,
    message: RosterMessage,
}

#[derive(Debug)]
enum RosterMessage {
    Hello(Sender, Option<Rank>),
    Roster(Roster, bool),
}

/// The membership of a running process.
#[derive(Debug)]
pub(crate) struct RosterProcess {
    membership: Membership,
    /// The heartbeat timeout with which the membership started. The model of reads changes the
    /// setting later.
    timeout_ns: i64,
    view: View,
    writes: Vec<Write>,
    /// The latest `Hello` of each other process, with its member id and the time of its arrival.
    hellos: Vec<(i32, Sender, i64)>,
}

/// A pending write of the roster. The process may learn of it later than it reaches the disk.
#[derive(Debug)]
struct Write {
    stored: Stored,
    on_disk_at: Option<u64>,
    completed_at: Option<u64>,
}

/// Returns a member's endpoints, which the model does not use.
pub(super) fn member(id: i32) -> Member {
    let endpoint = |port: u16| format!("host-{id}:{port}");
    Member {
        id,
        ingress: endpoint(1),
        consensus: endpoint(2),
        log: endpoint(3),
        catchup: endpoint(0),
        archive: endpoint(5),
        archive_response: None,
        egress_response: None,
    }
}

fn process(world: &mut World, index: usize) -> Option<&mut RosterProcess> {
    world.members[index].process.as_mut()?.roster.as_mut()
}

fn has_flaw(world: &World, flaw: Flaw) -> bool {
    world
        .rosters
        .as_ref()
        .is_some_and(|it| it.flaw == Some(flaw))
}

impl Rosters {
    /// Gives a process that has just started its membership.
    pub(crate) fn start(world: &mut World, index: usize) {
        if world.rosters.is_none() {
            return;
        }
        let random = world.rng.next();
        let is_kept = has_flaw(world, Flaw::IncarnationKept);
        let drawn = Incarnation::drawn(if is_kept { index as u64 + 1 } else { random });
        let (now_ns, node) = (world.now_ns(), &mut world.members[index]);
        let (disk, settings) = (&mut node.disk, &node.settings);
        let format = disk.candidate.map(|_| match disk.roster {
            Some(_) => Format::Roster,
            None => Format::Static,
        });
        let has_log = disk.term_history.last().is_some();
        let stored = Stored::at_start(disk.roster.take(), format, has_log, drawn);
        disk.roster = Some(stored.clone());
        let configured = Members::new(settings.members.iter().map(|id| member(*id)).collect());
        let (Some(process), Some(configured)) = (&mut node.process, configured) else {
            return;
        };
        let identity = (stored.standing == Standing::Static).then(|| Identity::drawn(1));
        let options = Options::new(member(settings.member_id), configured, settings);
        let mut membership = Membership::new(options, stored, now_ns);
        membership.set_identity(identity);
        process.roster = Some(RosterProcess {
            membership,
            timeout_ns: settings.leader_heartbeat_timeout_ns,
            view: View::default(),
            writes: Vec::new(),
            hellos: Vec::new(),
        });
        perform_all(world, index);
    }

    /// Returns the trailer of a member's messages.
    pub(crate) fn sender(world: &World, index: usize) -> Option<Sender> {
        let process = world.members[index].process.as_ref()?;
        let membership = &process.roster.as_ref()?.membership;
        Some(membership.sender(&process.common, &process.state))
    }

    /// Returns whether member `to` accepts a message with this trailer (K 2).
    pub(crate) fn admits(
        world: &mut World,
        from: usize,
        sender: Option<Sender>,
        to: usize,
    ) -> bool {
        let (now_ns, id) = (world.now_ns(), world.members[from].settings.member_id);
        process(world, to).is_none_or(|it| it.membership.admit(Some((id, sender)), now_ns))
    }

    /// Passes a message to the receiver's election, unless its membership refuses the sender.
    pub(crate) fn deliver(world: &mut World, flight: &InFlight) {
        if process(world, flight.to).is_none() {
            return world.step(flight.to, ExecutorInput::Message(flight.packet));
        }
        if !Self::admits(world, flight.from, flight.sender, flight.to) {
            return;
        }
        let is_report = matches!(flight.packet, Packet::AppendPosition(_));
        let flaw = if is_report {
            Flaw::ReportsAcrossStamps
        } else {
            Flaw::VotesAcrossStamps
        };
        let sender = if has_flaw(world, flaw) {
            Self::sender(world, flight.to)
        } else {
            flight.sender
        };
        let input = ExecutorInput::Stamped(sender.and_then(|it| it.stamp), flight.packet);
        world.step(flight.to, input);
        if has_flaw(world, Flaw::LearnersCount) {
            count_as_voter(world, flight);
        }
    }

    /// Runs one round of a member's membership.
    pub(crate) fn work(world: &mut World, index: usize) {
        let (round, Some(rosters)) = (world.round, &mut world.rosters) else {
            return;
        };
        let is_due = |flight: &mut Flight| flight.to == index && flight.due <= round;
        let due: Vec<_> = rosters.flying.extract_if(.., is_due).collect();
        if world.members[index].hears_no_roster_until <= round {
            due.into_iter().for_each(|flight| receive(world, flight));
        }
        write(world, index);
        let keeps_hellos = has_flaw(world, Flaw::HelloKept);
        if let Some(process) = observed(world, index) {
            for (id, sender, _) in process
                .hellos
                .iter()
                .filter(|it| keeps_hellos && it.1.stamp.is_none())
            {
                process
                    .membership
                    .on_hello(&member(*id), *sender, None, &process.view);
            }
            process.membership.poll(&process.view);
            perform_all(world, index);
        }
    }

    /// Gives a member an operator's request, and returns its answer.
    pub(super) fn request(world: &mut World, index: usize, changes: &[Change]) -> Option<Answer> {
        let process = observed(world, index)?;
        let answer = process.membership.on_request(changes, false, &process.view);
        perform_all(world, index);
        Some(answer)
    }
}

/// Delivers a learner's report once more, in the name of a voter.
fn count_as_voter(world: &mut World, flight: &InFlight) {
    let (Packet::AppendPosition(mut report), Some(roster)) =
        (flight.packet, in_force(world, flight.to))
    else {
        return;
    };
    let leader = world.members[flight.to].settings.member_id;
    let is_learner = roster.voters().all(|id| id != report.follower_member_id);
    let voter = roster.voters().find(|id| is_learner && *id != leader);
    if let Some(voter) = voter {
        report.follower_member_id = voter;
        let stamp = flight.sender.and_then(|it| it.stamp);
        world.step(
            flight.to,
            ExecutorInput::Stamped(stamp, Packet::AppendPosition(report)),
        );
    }
}

/// Returns a member's membership, with an updated view of its election.
fn observed(world: &mut World, index: usize) -> Option<&mut RosterProcess> {
    let (now_ns, is_unchecked) = (world.now_ns(), has_flaw(world, Flaw::NewVotersUnchecked));
    let member = &mut world.members[index];
    let process = member.process.as_mut()?;
    let roster = process.roster.as_mut()?;
    let (common, state, recorded) = (&process.common, &process.state, member.disk.recorded());
    roster
        .view
        .update(common, state, &member.settings, recorded, now_ns);
    roster.view.is_leaving = process.handing_over.is_some();
    if is_unchecked {
        roster.view.commit = 0;
    }
    Some(roster)
}

fn receive(world: &mut World, flight: Flight) {
    let (now_ns, id) = (
        world.now_ns(),
        world.members[flight.from].settings.member_id,
    );
    let ignores_term = has_flaw(world, Flaw::VersionBeatsTerm);
    let leads = world.members[flight.to].leads();
    let ignores_old_disks = has_flaw(world, Flaw::OldDiskIgnored) && !leads;
    let Some(process) = observed(world, flight.to) else {
        return;
    };
    let membership = &mut process.membership;
    match flight.message {
        RosterMessage::Hello(sender, _) if ignores_old_disks && sender.stamp.is_some() => {}
        RosterMessage::Hello(sender, committed) => {
            process
                .hellos
                .retain(|it| (it.0, it.1.incarnation) != (id, sender.incarnation));
            process.hellos.push((id, sender, now_ns));
            membership.on_hello(&member(id), sender, committed, &process.view);
        }
        RosterMessage::Roster(mut roster, is_settled) => {
            let own = membership.stored().roster().map(|it| it.stamp);
            if let Some(own) = own.filter(|own| ignores_term && own.version < roster.stamp.version)
            {
                roster.stamp.term = roster.stamp.term.max(own.term);
            }
            membership.on_roster(roster, is_settled, now_ns);
        }
    }
    perform_all(world, flight.to);
}

fn write(world: &mut World, index: usize) {
    let (round, now_ns, member) = (world.round, world.now_ns(), &mut world.members[index]);
    let Some(process) = member.process.as_mut().and_then(|it| it.roster.as_mut()) else {
        return;
    };
    let mut is_in_order = true;
    for write in &mut process.writes {
        if write
            .on_disk_at
            .take_if(|at| is_in_order && *at <= round)
            .is_some()
        {
            member.disk.roster = Some(write.stored.clone());
        }
        is_in_order &= write.on_disk_at.is_none();
        if write.completed_at.take_if(|at| *at <= round).is_some() {
            process.membership.on_stored(write.stored.clone(), now_ns);
        }
    }
    process
        .writes
        .retain(|write| write.on_disk_at.or(write.completed_at).is_some());
    perform_all(world, index);
}

fn perform_all(world: &mut World, index: usize) {
    while let Some(action) = process(world, index).and_then(|it| it.membership.next_action()) {
        match action {
            Action::Store(stored) => store(world, index, stored),
            Action::Input(input) => step(world, index, input),
            Action::SendHello { to, committed } => {
                let hello =
                    Rosters::sender(world, index).map(|it| RosterMessage::Hello(it, committed));
                send(world, index, to, hello);
            }
            Action::SendRoster { to, is_settled } => {
                let leads = world.members[index].leading_term().is_some();
                let may_send = leads || !has_flaw(world, Flaw::OnlyLeadersSpread);
                let roster = in_force(world, index).filter(|_| may_send).cloned();
                send(
                    world,
                    index,
                    to,
                    roster.map(|it| RosterMessage::Roster(it, is_settled)),
                );
            }
            Action::HandOver { .. } if world.rosters.iter().any(|it| it.fails_transfers) => {}
            Action::HandOver { to } => LeadershipTransfer::begin_on(world, index, Some(to)),
            Action::Leave => {
                world.note(index, "is removed, and stops");
                world.kill(index, false);
                world.rosters.iter_mut().for_each(|it| it.departures += 1);
            }
            Action::Connect
            | Action::UpdateLogDestinations
            | Action::Notice(_)
            | Action::Warning(_) => {}
        }
    }
}

fn in_force(world: &World, index: usize) -> Option<&Roster> {
    let process = world.members[index].process.as_ref()?;
    process.roster.as_ref()?.membership.stored().roster()
}

/// Returns a member to which a leader's `next` roster gives an incarnation that this leader has not
/// heard within its heartbeat timeout.
fn silent_newcomer(world: &World, index: usize, next: &Roster) -> Option<i32> {
    let (leader, old) = (&world.members[index], in_force(world, index)?);
    (leader.is_settled() == Some((next.stamp.term, true))).then_some(())?;
    let process = leader.process.as_ref()?.roster.as_ref()?;
    let (hellos, since_ns) = (&process.hellos, world.now_ns() - process.timeout_ns);
    let is_heard = |new| {
        hellos
            .iter()
            .any(|it| it.1.incarnation == new && it.2 >= since_ns)
    };
    let mut named = next
        .entries
        .iter()
        .filter_map(|it| Some((it.id(), it.incarnation?)));
    let silent = named.find(|(id, new)| !old.names(*id, *new) && !is_heard(*new));
    silent.map(|(id, _)| id)
}

fn store(world: &mut World, index: usize, mut stored: Stored) {
    if let Some(member) = stored
        .roster()
        .and_then(|next| silent_newcomer(world, index, next))
    {
        let leader = world.members[index].settings.member_id;
        world
            .history
            .broken(Violation::SilentAdmitted { leader, member });
    }
    let own_id = world.members[index].settings.member_id;
    let term = world.members[index].leading_term();
    if let (Standing::Known(next), Some(old)) = (&mut stored.standing, in_force(world, index))
        && Some(next.stamp.term) == term
        && !old.voters().eq(next.voters())
    {
        let grows = next.voters().count() > old.voters().count();
        let mut others = next.entries.iter_mut().filter(|it| it.id() != own_id);
        let second = others.find(|it| it.incarnation.is_some() && it.is_voter != grows);
        if let Some(second) = second.filter(|_| has_flaw(world, Flaw::TwoVotersAtOnce)) {
            second.is_voter = grows;
        }
        world
            .rosters
            .iter_mut()
            .for_each(|it| it.changed.push((index, next.clone())));
    }
    let stalls = world.rosters.as_ref().map_or(0, |it| it.stalls);
    let longest = if world.rng.one_in(stalls) {
        40
    } else {
        world.blocking_op_delay
    };
    let on_disk_at = world.round + 1 + world.rng.below(longest);
    let completed_at = on_disk_at + world.rng.below(longest);
    let (on_disk_at, completed_at) = match has_flaw(world, Flaw::UsedBeforeStored) {
        true => (completed_at + 60, world.round),
        false => (on_disk_at, completed_at),
    };
    if let Some(process) = process(world, index) {
        process.writes.push(Write {
            stored,
            on_disk_at: Some(on_disk_at),
            completed_at: Some(completed_at),
        });
    }
}

fn step(world: &mut World, index: usize, input: RosterInput) {
    if let RosterInput::InForce(stored) = &input
        && let Some(roster) = stored.roster().filter(|_| world.trace.is_some())
    {
        let text = format!(
            "has the roster of term {}, {}",
            roster.stamp.term,
            roster.summary()
        );
        world.note(index, &text);
    }
    if !(matches!(input, RosterInput::NextVoters(_)) && has_flaw(world, Flaw::NewVotersUnchecked)) {
        world.step(index, ExecutorInput::Roster(Box::new(input)));
    }
}

fn send(world: &mut World, from: usize, to: i32, message: Option<RosterMessage>) {
    let to = world.index_of(to);
    let (Some(to), Some(message), Some(rosters)) = (to, message, &mut world.rosters) else {
        return;
    };
    if world.network.is_up(from, to) && !world.rng.one_in(world.network.loss) {
        let due = world.round + 1 + world.rng.below(world.network.delay.max(1));
        rosters.flying.push(Flight {
            due,
            from,
            to,
            message,
        });
    }
}
