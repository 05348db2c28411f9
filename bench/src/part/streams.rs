//! Benchmarks of UDP streams between two invoked drivers. The drivers run on the measuring threads,
//! so messages pass between threads only over the network.

use std::{iter, slice};

use taranis_cluster::node::Invoked;
use taranis_transport::client::{Client, ImageHandlers};

use super::{
    command::Command,
    invoked::{self, cycle, until},
    ports::{free_endpoints, with_endpoint},
    site::Site,
    timed::{self, MessageCount},
};
use crate::{
    aeron_wire::AeronWire,
    error::BenchError,
    pair::Pair,
    wire::{Echoer, HEADER, Message, RUN_MAX, Wire},
};

const SIDES: [&str; 2] = ["near", "far"];
/// The number of streams that are opened together.
const OPENED_TOGETHER: usize = 50;
/// The maximum number of fragments that a subscriber reads between two duty cycles.
const FRAGMENTS: usize = 4_096;
/// The number of bytes that a publisher on the subscriber's thread offers at a time.
const BURST_BYTES: usize = 1 << 20;

/// A client with streams to and from the other side. Only `wire` carries messages.
struct Streams {
    wire: AeronWire,
    idle: Vec<AeronWire>,
    _client: Client,
}

/// A driver and its client.
struct Side {
    // Field order matters: the client must close while its driver still exists.
    streams: Streams,
    driver: Invoked,
}

/// What both sides need to find each other.
struct Setup<'a> {
    site: &'a Site,
    command: &'a Command,
    /// The endpoint on which each side receives.
    endpoints: Vec<String>,
}

impl<'a> Setup<'a> {
    fn new(site: &'a Site, command: &'a Command) -> Result<Self, BenchError> {
        Ok(Self {
            site,
            command,
            endpoints: free_endpoints(SIDES.len())?,
        })
    }

    fn driver(&self, side: usize) -> Result<Invoked, BenchError> {
        invoked::driver(&self.site.named(SIDES[side]), &[])
    }

    /// Adds the publications and subscriptions of one side, and runs `drivers` meanwhile.
    fn streams(&self, side: usize, drivers: &mut [Invoked]) -> Result<Streams, BenchError> {
        let client = invoked::client(&self.site.named(SIDES[side]))?;
        let (aeron, channel) = (client.aeron(), &self.command.channel);
        let idle = iter::repeat_n(format!("{channel}|term-length=64k"), self.command.idle);
        let channels = idle.chain([channel.clone()]);
        let streams: Vec<_> = channels.zip(self.command.stream..).collect();
        let mut wires = Vec::new();
        for streams in streams.chunks(OPENED_TOGETHER) {
            let mut pending = Vec::new();
            for (channel, id) in streams {
                let [own, other] =
                    [side, 1 - side].map(|side| with_endpoint(channel, &self.endpoints[side]));
                pending.push((
                    aeron.async_add_subscription(&own, *id, ImageHandlers::default())?,
                    aeron.async_add_exclusive_publication(&other, *id)?,
                ));
            }
            for (mut subscription, mut publication) in pending {
                wires.push(AeronWire {
                    subscription: until("a subscription", drivers, || Ok(subscription.poll()?))?,
                    publication: until("a publication", drivers, || Ok(publication.poll()?))?,
                });
            }
        }
        Ok(Streams {
            wire: wires.pop().expect("the last stream is always added"),
            idle: wires,
            _client: client,
        })
    }

    /// Creates one side on the calling thread, and waits until the other has connected.
    fn side(&self, side: usize) -> Result<Side, BenchError> {
        let mut driver = self.driver(side)?;
        let mut streams = self.streams(side, slice::from_mut(&mut driver))?;
        streams.connect(slice::from_mut(&mut driver))?;
        Ok(Side { streams, driver })
    }

    /// Creates both sides on the calling thread.
    fn both_sides(&self) -> Result<BothSides, BenchError> {
        let mut drivers = [self.driver(0)?, self.driver(1)?];
        let mut near = self.streams(0, &mut drivers)?;
        let mut far = self.streams(1, &mut drivers)?;
        near.connect(&mut drivers)?;
        far.connect(&mut drivers)?;
        let [near_driver, far_driver] = drivers;
        let side = |streams, driver| Side { streams, driver };
        Ok(BothSides {
            near: side(near, near_driver),
            far: side(far, far_driver),
        })
    }
}

impl Streams {
    fn connect(&mut self, drivers: &mut [Invoked]) -> Result<(), BenchError> {
        for wire in self.idle.iter_mut().chain([&mut self.wire]) {
            until("streams to be connected", drivers, || {
                let is_connected = wire.publication.is_connected();
                Ok((is_connected && wire.subscription.is_connected()).then_some(()))
            })?;
        }
        Ok(())
    }
}

/// Measures round trips with a driver on each core.
pub(super) fn round_trips(
    pair: &Pair<'_>,
    site: &Site,
    command: &Command,
) -> Result<String, BenchError> {
    let setup = Setup::new(site, command)?;
    timed::round_trips(pair, command.plan, || setup.side(0), || setup.side(1))
}

/// Measures round trips with both drivers on one thread, so that the time is the length of the
/// whole path.
pub(super) fn round_trips_on_one_thread(
    pair: &Pair<'_>,
    site: &Site,
    command: &Command,
) -> Result<String, BenchError> {
    let setup = Setup::new(site, command)?;
    timed::round_trips_on_one_thread(pair, command.plan, || setup.both_sides())
}

/// Measures the duty cycles in which a driver finds no work. The driver at the other end of its
/// streams runs between the timed cycles.
pub(super) fn empty_cycles(
    pair: &Pair<'_>,
    site: &Site,
    command: &Command,
) -> Result<String, BenchError> {
    let setup = Setup::new(site, command)?;
    timed::on_one_thread(pair, |waiter| {
        let BothSides { mut near, mut far } = setup.both_sides()?;
        let (timed, between) = (|| cycle(&mut near.driver), || cycle(&mut far.driver));
        timed::empty_cycles(command.plan, waiter, timed, between)
    })
}

/// Measures throughput with a driver on each core. The publisher offers as many messages between
/// two duty cycles as fit into one segmented send.
pub(super) fn throughput(
    pair: &Pair<'_>,
    site: &Site,
    command: &Command,
) -> Result<String, BenchError> {
    let (setup, plan) = (Setup::new(site, command)?, command.plan);
    let burst = (RUN_MAX / (HEADER + plan.longest())).max(1) as u64;
    let sender = || {
        let (mut side, mut message, mut next) = (setup.side(0)?, Message::of(plan.longest()), 0);
        Ok(move || {
            let (Side { streams, driver }, first) = (&mut side, next);
            while next < first + burst
                && streams
                    .wire
                    .send(&message.write(next, 0)[..plan.size(next)])?
            {
                next += 1;
            }
            cycle(driver)?;
            Ok((next - first) as usize)
        })
    };
    let receiver = || {
        let mut side = setup.side(1)?;
        Ok(move |taken: &mut MessageCount| {
            let (Side { streams, driver }, mut is_ordered) = (&mut side, true);
            cycle(driver)?;
            let work = streams.wire.subscription.poll(FRAGMENTS, |fragment| {
                is_ordered &= taken.take(fragment.payload);
            });
            taken.check(is_ordered).map(|()| work)
        })
    };
    timed::flow(pair, plan, sender, receiver)
}

/// Measures throughput with both drivers on one thread. The publisher offers many segmented sends'
/// worth of messages at a time, and the subscriber reads all of them before the next.
pub(super) fn throughput_on_one_thread(
    pair: &Pair<'_>,
    site: &Site,
    command: &Command,
) -> Result<String, BenchError> {
    let (setup, plan) = (Setup::new(site, command)?, command.plan);
    let burst = (BURST_BYTES / (HEADER + plan.longest())).max(1) as u64;
    timed::flow_on_one_thread(pair, plan, || {
        let BothSides { mut near, mut far } = setup.both_sides()?;
        let (mut message, mut next) = (Message::of(plan.longest()), 0);
        Ok(move |taken: &mut MessageCount| {
            // Naming whole sides makes the closure own their clients too.
            let (near, far, mut is_ordered) = (&mut near, &mut far, true);
            let end = if taken.next == next { next + burst } else { 0 };
            while next < end
                && near
                    .streams
                    .wire
                    .send(&message.write(next, 0)[..plan.size(next)])?
            {
                next += 1;
            }
            cycle(&mut near.driver)?;
            cycle(&mut far.driver)?;
            let work = far.streams.wire.subscription.poll(FRAGMENTS, |fragment| {
                is_ordered &= taken.take(fragment.payload);
            });
            taken.check(is_ordered).map(|()| work)
        })
    })
}

impl Wire for Side {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let is_taken = self.streams.wire.send(message)?;
        cycle(&mut self.driver)?;
        Ok(is_taken)
    }

    fn receive(&mut self, take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        cycle(&mut self.driver)?;
        self.streams.wire.receive(take)
    }
}

impl Echoer for Side {
    fn echo(&mut self) -> Result<usize, BenchError> {
        cycle(&mut self.driver)?;
        let echoed = self.streams.wire.echo()?;
        if echoed > 0 {
            cycle(&mut self.driver)?;
        }
        Ok(echoed)
    }
}

type BothSides = timed::BothEnds<Side>;
