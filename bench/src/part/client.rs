//! A Taranis client that runs benchmark commands against a driver.

use std::{io, path::Path};

use taranis_runtime::idle::IdleStrategy;

use super::{
    bare, bare_file,
    command::{Command, Program},
    invoked, print_line,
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

/// Runs benchmark commands against the driver in `dir` until standard input closes.
pub(super) fn client(dir: &Path) -> Result<(), BenchError> {
    print_line("READY")?;
    for line in io::stdin().lines() {
        let line = line.map_err(BenchError::system("standard input"))?;
        let result = measure(dir, &Command::parse(&line)?)?;
        print_line(&format!("DONE {result}"))?;
    }
    Ok(())
}

fn measure(dir: &Path, command: &Command) -> Result<String, BenchError> {
    let pair = Pair {
        cores: command.cores,
        idle: IdleStrategy::Yielding,
        clock: Stopwatch::new(),
        watch: &|| Ok(()),
    };
    let attach = || Rig::attach(dir, (command.channel.clone(), command.stream), pair.clock);
    match command.program {
        Program::Throughput => throughput(&pair, command, &mut attach()?),
        Program::RoundTrip => {
            let mut rig = attach()?;
            let (near, far) = rig.wires()?;
            timed::round_trips(&pair, command.plan, || Ok(near), || Ok(far))
        }
        Program::Hops => bare::hops(command.plan),
        Program::Flushes => bare_file::flushes(dir, command.plan),
        Program::Outage | Program::Replay => {
            let refused = "outage and replay: this client has no cluster or archive";
            Err(BenchError::Settings(refused.to_owned()))
        }
        Program::Invoked => invoked::round_trips(&pair, dir, command),
        Program::BareThroughput => bare::throughput(&pair, command.plan),
        Program::BareLines => bare::lines(&pair, command.plan, command.window),
        Program::BareWrites => bare_file::writes(dir, command.plan),
        Program::BareReads => bare_file::reads(dir, command.plan),
        Program::BareRoundTrip => {
            let (near, far) = UdpWire::pair()?;
            timed::round_trips(&pair, command.plan, || Ok(near), || Ok(far))
        }
    }
}

fn throughput(pair: &Pair<'_>, command: &Command, rig: &mut Rig) -> Result<String, BenchError> {
    let plan = command.plan;
    let (mut publication, mut subscription) = rig.one_way()?;
    let mut message = Message::of(plan.longest());
    let put =
        move |number| taken(publication.offer(&message.write(number, 0)[..plan.size(number)]));
    let take = move |taken: &mut MessageCount| {
        let mut is_ordered = true;
        let work = subscription.poll(FRAGMENTS, |fragment| {
            is_ordered &= taken.take(fragment.payload);
        });
        if is_ordered {
            Ok(work)
        } else {
            Err(BenchError::Disordered(taken.next))
        }
    };
    timed::throughput(pair, plan, put, take)
}
