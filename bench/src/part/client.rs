//! A client process that runs benchmark commands against a driver, on components that it embeds, or
//! on the bare machine.

use taranis_runtime::idle::IdleStrategy;

use super::{
    bare, batch,
    command::{Command, Program, Treatment},
    gaps, members, serve,
    site::Site,
    streams,
    timed::{self, MessageCount},
};
use crate::{
    aeron_wire::{FRAGMENTS, taken},
    error::BenchError,
    floor::UdpWire,
    pair::Pair,
    rig::Rig,
    stopwatch::Stopwatch,
    wire::Message,
};

/// Runs benchmark commands until standard input closes.
pub(super) fn client(site: &Site) -> Result<(), BenchError> {
    serve(|command| measure(site, command))
}

fn measure(site: &Site, command: &Command) -> Result<String, BenchError> {
    let pair = &Pair {
        cores: command.cores,
        // Two threads that spin on one core would each wait for a whole time slice.
        idle: match command.cores {
            Some(_) if command.spins => IdleStrategy::NoOp,
            _ => IdleStrategy::Yielding,
        },
        clock: Stopwatch::new(),
        watch: &|| Ok(()),
    };
    let (plan, disk) = (command.plan, &site.disk);
    let attach = || {
        Rig::attach(
            &site.aeron_dir,
            command.channel.clone(),
            command.stream,
            pair.clock,
        )
    };
    match command.program {
        Program::Throughput => throughput(pair, command, &mut attach()?),
        Program::BatchThroughput => batch::throughput(pair, plan, &mut attach()?),
        Program::Rtt => {
            let mut rig = attach()?;
            let (near, far) = rig.wires()?;
            timed::round_trips(pair, plan, || Ok(near), || Ok(far))
        }
        Program::Gaps => gaps::through_driver(site, command),
        Program::InvokedRtt => streams::round_trips(pair, site, command),
        Program::InvokedThroughput => streams::throughput(pair, site, command),
        Program::OneThreadRtt => streams::round_trips_on_one_thread(pair, site, command),
        Program::OneThreadThroughput => streams::throughput_on_one_thread(pair, site, command),
        Program::DriverCycles => streams::empty_cycles(pair, site, command),
        Program::OneMember if command.case == "timing" => members::timing::cost(pair, site, plan),
        Program::OneMember => members::one_member(pair, site, plan),
        Program::ThreeMembers => members::on_one_thread(pair, site, plan),
        Program::Counts => members::counts::count(site, command),
        Program::LeaderApart => members::leader_apart(pair, site, plan),
        Program::Sessions => members::beside_sessions(pair, site, command),
        Program::Stalls => members::stalls(pair, site, plan),
        Program::BareStalls => bare::trips::stalls(pair, disk, plan),
        Program::BareThroughput => bare::flow::through_one_thread(pair, command),
        Program::BareInvokedThroughput => bare::flow::core_to_core(pair, command),
        Program::BareOneThreadThroughput => bare::flow::on_one_thread(pair, command),
        Program::BareLines => bare::lines::one_by_one(pair, plan, command.window),
        Program::BareBatches => bare::lines::in_batches(pair, plan, command.window),
        Program::BareWrites => bare::file::writes(disk, plan),
        Program::BareAppends => bare::file::appends(pair, disk, plan),
        Program::BareReads => bare::file::reads(disk, plan),
        Program::BareMappedReads => bare::file::mapped_reads(disk, plan),
        Program::BareRtt => bare::trips::through_one_thread(pair, plan),
        Program::BareInvokedRtt => {
            let (near, far) = UdpWire::pair()?;
            timed::round_trips(pair, plan, || Ok(near), || Ok(far))
        }
        Program::BareOneThreadRtt => bare::trips::on_one_thread(pair, plan),
        Program::BareCycles => bare::trips::empty_cycles(pair, plan),
        Program::BareGaps => gaps::on_bare_sockets(plan),
        Program::BareOneMember if command.case == "synced" => {
            bare::trips::one_synced_member(pair, disk, plan)
        }
        Program::BareOneMember => bare::trips::one_member(pair, disk, plan),
        Program::BareThreeMembers => bare::cluster::on_one_thread(pair, disk, plan),
        Program::BareLeaderApart => bare::cluster::leader_apart(pair, disk, plan),
        Program::Learner
        | Program::Change
        | Program::Scale
        | Program::Outage
        | Program::Connects
        | Program::Names
        | Program::NodeCycles
        | Program::Replay
        | Program::ReplayInPlace => {
            let refused = "this client has no cluster or archive";
            Err(BenchError::Settings(refused.to_owned()))
        }
    }
}

fn throughput(pair: &Pair<'_>, command: &Command, rig: &mut Rig) -> Result<String, BenchError> {
    let plan = command.plan;
    let (mut publication, mut subscription) = rig.one_way()?;
    publication.set_datagram_padding(command.treatment == Treatment::Padded);
    let mut message = Message::of(plan.longest());
    let put =
        move |number| taken(publication.offer(&message.write(number, 0)[..plan.size(number)]));
    let is_in_place = command.case == "in-place";
    let take = move |taken: &mut MessageCount| {
        let mut is_ordered = true;
        let mut take = |payload: &[u8]| is_ordered &= taken.take(payload);
        let work = match is_in_place {
            true => subscription.poll_fragments(FRAGMENTS, |fragment| take(fragment.payload)),
            false => subscription.poll(FRAGMENTS, |message| take(message.payload)),
        };
        taken.check(is_ordered).map(|()| work)
    };
    timed::throughput(pair, plan, put, take)
}
