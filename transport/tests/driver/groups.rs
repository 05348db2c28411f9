//! One stream sent to several receivers, or over several paths to one receiver (03 §2.11, §3.5,
//! §4.12).

use taranis_runtime::sim::{Act, Fate, OnWire, Settings};
use taranis_transport::{
    client::{ExclusivePublication, ImageHandlers, Subscription},
    counters::{SystemCounter, type_id},
    driver::{DriverSettings, GroupFlowControl},
    frame::Frame,
};

use crate::{
    loss::{STREAM, StreamFixture},
    world::{Node, SECOND, World},
};

const CONTROL: &str = "control=10.0.0.1:21000|control-mode=dynamic";

/// A publication on the first driver, and a subscription on each of the other drivers.
pub(crate) struct Group {
    pub(crate) world: World,
    pub(crate) publication: ExclusivePublication,
    pub(crate) subscriptions: Vec<Subscription>,
    pub(crate) offered: u64,
    received: Vec<u64>,
}

impl Group {
    fn new(seed: u64, receivers: u8, options: &str) -> Self {
        Self::with(seed, receivers, options, |_| {})
    }

    fn with(seed: u64, receivers: u8, options: &str, change: impl Fn(&mut DriverSettings)) -> Self {
        let world = World::new(Settings::seeded(seed), 1 + receivers, change);
        let channel = format!("aeron:udp?{CONTROL}|{options}");
        Self::over(world, &channel, own_endpoint)
    }

    /// Creates a group in which every driver but the first subscribes.
    pub(crate) fn over(
        mut world: World,
        publish: &str,
        subscribe: impl Fn(usize) -> String,
    ) -> Self {
        let receivers = 1..world.drivers.len();
        let received = vec![0; receivers.len()];
        let subscriptions = receivers.map(|at| join(&mut world, at, &subscribe(at)));
        let subscriptions = subscriptions.collect();
        let aeron = &world.drivers[0].aeron;
        let pending = aeron.async_add_exclusive_publication(publish, STREAM);
        let publication = world.answer(pending.unwrap());
        Self {
            world,
            publication,
            subscriptions,
            offered: 0,
            received,
        }
    }

    /// Sends `count` more messages, and waits until the given receivers have read them.
    pub(crate) fn exchange(&mut self, count: u64, receivers: &[usize]) {
        let goal = self.offered + count;
        let Self {
            world,
            publication,
            subscriptions,
            offered,
            received,
        } = self;
        world.until("all messages arrived", |_| {
            while *offered < goal && publication.offer(&[*offered as u8; 500]).is_ok() {
                *offered += 1;
            }
            for at in receivers {
                let number = &mut received[*at];
                subscriptions[*at].poll(64, |fragment| {
                    assert_eq!(fragment.payload, [*number as u8; 500]);
                    *number += 1;
                });
            }
            receivers
                .iter()
                .all(|at| received[*at] == goal)
                .then_some(())
        });
    }

    fn until_receivers(&mut self, count: i64) {
        self.world.until("the group has its size", |nodes| {
            (waited_for(nodes) == Some(count)).then_some(())
        });
    }
}

/// Returns the channel of a receiver that announces itself to the sender's control address.
fn own_endpoint(receiver: usize) -> String {
    let host = receiver + 1;
    format!("aeron:udp?endpoint=10.0.0.{host}:20000|{CONTROL}")
}

/// Adds a subscription on the driver with index `receiver`.
fn join(world: &mut World, receiver: usize, channel: &str) -> Subscription {
    let aeron = &world.drivers[receiver].aeron;
    let pending = aeron.async_add_subscription(channel, STREAM, ImageHandlers::default());
    world.answer(pending.unwrap())
}

/// Returns the number of receivers that the sender's flow control waits for, from its
/// `fc-receivers` counter.
fn waited_for(nodes: &[Node]) -> Option<i64> {
    let mut counters = nodes[0].aeron.counters().iter();
    counters
        .find(|counter| counter.type_id() == type_id::FLOW_CONTROL_RECEIVERS)
        .map(|counter| counter.value())
}

#[test]
fn a_group_waits_for_its_slowest_receiver_and_drops_a_silent_one() {
    let mut group = Group::new(19, 3, "fc=min,t:5s");
    group.until_receivers(3);
    group.exchange(300, &[0, 1, 2]);
    // The third receiver does not read, so the stream stops at the end of its window.
    let begun = group.offered;
    group.world.until("the window is full", |nodes| {
        while group.publication.offer(&[group.offered as u8; 500]).is_ok() {
            group.offered += 1;
        }
        for at in [0, 1] {
            let number = &mut group.received[at];
            group.subscriptions[at].poll(64, |_| *number += 1);
        }
        // Keep offering until two seconds have passed, far longer than any status message takes.
        (nodes[0].now_ns() > 2 * SECOND).then_some(())
    });
    assert!(group.offered - begun < 200, "{}", group.offered - begun);
    group.exchange(100, &[0, 1, 2]);

    let (first, third) = (group.world.drivers[0].host, group.world.drivers[3].host);
    for (from, to) in [(first, third), (third, first)] {
        group.world.simulation.act(Act::Cut(from, to));
    }
    group.exchange(1_000, &[0, 1]);
    assert_eq!(waited_for(&group.world.drivers), Some(2));
    group.world.run_for(30 * SECOND);
    assert_eq!(waited_for(&group.world.drivers), Some(2), "idle ones stay");
    group.exchange(300, &[0, 1]);
}

/// The driver's settings apply where the channel specifies no flow control (03 §3.1).
#[test]
fn the_flow_control_of_the_driver_applies_if_the_channel_sets_none() {
    for (strategy, tag, count) in [
        (GroupFlowControl::Min, 0, 2),
        (GroupFlowControl::Tagged, 7, 2),
        (GroupFlowControl::Tagged, 8, 0),
    ] {
        let mut group = Group::with(22, 2, "linger=0", |settings| {
            settings.multicast_flow_control = strategy;
            settings.flow_control_group_tag = tag;
            settings.receiver_group_tag = Some(7);
        });
        group.until_receivers(count);
        group.exchange(100, &[0, 1]);
        assert_eq!(waited_for(&group.world.drivers), Some(count));
    }
}

#[test]
fn a_group_is_not_connected_before_it_has_its_size() {
    let mut group = Group::new(20, 2, "fc=min,g:/3");
    group.until_receivers(2);
    group.world.run_for(SECOND);
    assert!(!group.publication.is_connected());
    assert!(group.publication.offer(&[1]).is_err());
}

/// The remaining receivers get all offered data, however long the group stays below its minimum
/// size (03 §2.10).
#[test]
fn the_last_messages_wait_for_a_group_that_is_too_small() {
    let mut group = Group::new(21, 2, "fc=min,g:/2|linger=0");
    group.exchange(1, &[0, 1]);
    for _ in 0..3 {
        while group.publication.offer(&[group.offered as u8; 500]).is_ok() {
            group.offered += 1;
        }
        group.world.run_for(SECOND);
    }
    group.publication.close();
    group.subscriptions.pop();
    group.world.run_for(10 * SECOND);

    let mut again = join(&mut group.world, 2, &own_endpoint(2));
    let (subscription, number) = (&mut group.subscriptions[0], &mut group.received[0]);
    group.world.until("the end of the stream", |_| {
        again.poll(64, |_| {});
        subscription.poll(64, |fragment| {
            assert_eq!(fragment.payload, [*number as u8; 500]);
            *number += 1;
        });
        subscription.images().is_empty().then_some(())
    });
    assert_eq!(group.received[0], group.offered);
}

/// Data lost on one path arrives over the other. There is one image, with each message once
/// (03 §4.12).
#[test]
fn a_stream_over_two_lossy_ways_is_one_stream() {
    let destinations = [
        "aeron:udp?endpoint=10.0.0.2:20000",
        "aeron:udp?endpoint=10.0.0.2:20001",
    ];
    let world = World::new(Settings::seeded(412), 2, |_| {});
    let manual = "aeron:udp?control-mode=manual";
    let mut line = StreamFixture::open(world, &format!("{manual}|linger=0"), manual);
    for destination in destinations {
        let added = line
            .subscription
            .async_add_destination(destination)
            .unwrap();
        line.world.answer(added);
        let added = line.publication.async_add_destination(destination).unwrap();
        line.world.answer(added);
    }
    line.connected();
    let mut rng = fastrand::Rng::with_seed(412);
    let wire = move |on_wire: &mut OnWire<'_>| match Frame::decode(on_wire.bytes) {
        Ok(Frame::Data(_)) if rng.u32(..5) == 0 => Fate::Lose,
        _ => Fate::Pass,
    };
    line.world.simulation.set_wire(Some(Box::new(wire)));
    line.exchange(2_000);
    assert_eq!(line.subscription.images().len(), 1);
    let naks = line.got(SystemCounter::NakMessagesSent);
    let lost_on_both = line.sent(SystemCounter::RetransmitsSent);
    assert!(naks > 0 && lost_on_both > 0);

    line.publication.close();
    let subscription = &mut line.subscription;
    line.world.until("the stream has ended", |_| {
        subscription.images().is_empty().then_some(())
    });
}

/// The stream does not end while an added destination has not signalled the end, even if it has
/// delivered nothing (03 §4.12).
#[test]
fn an_added_destination_keeps_a_stream_from_ending_until_it_is_removed() {
    let destinations = [
        "aeron:udp?endpoint=10.0.0.2:20000",
        "aeron:udp?endpoint=10.0.0.2:20001",
    ];
    let world = World::new(Settings::seeded(413), 2, |_| {});
    let mut line = StreamFixture::open(world, destinations[0], "aeron:udp?control-mode=manual");
    let first = line
        .subscription
        .async_add_destination(destinations[0])
        .unwrap();
    line.world.answer(first);
    line.connected();
    let second = line
        .subscription
        .async_add_destination(destinations[1])
        .unwrap();
    line.world.answer(second);
    line.exchange(10);
    line.publication.close();
    line.world.run_for(4 * SECOND);
    assert_eq!(line.subscription.images().len(), 1);
    let removed = line
        .subscription
        .async_remove_destination(destinations[1])
        .unwrap();
    line.world.answer(removed);
    line.world.run_for(4 * SECOND);
    assert!(line.subscription.images().is_empty());
}

/// A destination's socket buffer sizes come from the subscription's channel (03 §4.12).
#[test]
fn a_window_beyond_the_default_buffer_serves_all_destinations() {
    let destination = "aeron:udp?endpoint=10.0.0.2:20000";
    let wide = "aeron:udp?control-mode=manual|so-rcvbuf=1m|rcv-wnd=1m";
    let mut line = StreamFixture::open(
        World::new(Settings::seeded(414), 2, |_| {}),
        destination,
        wide,
    );
    let added = line
        .subscription
        .async_add_destination(destination)
        .unwrap();
    line.world.answer(added);
    line.connected();
}

/// IPC and spy destinations use the options of their own channels (04 §2.12).
#[test]
fn a_destination_within_the_driver_has_options_of_its_own() {
    let mut world = World::new(Settings::seeded(415), 1, |_| {});
    let aeron = world.drivers[0].aeron.clone();
    let manual = "aeron:udp?control-mode=manual";
    let subscription = aeron.async_add_subscription(manual, STREAM, ImageHandlers::default());
    let mut subscription = world.answer(subscription.unwrap());
    let udp = "aeron:udp?endpoint=10.0.0.1:20000|ssc=true";
    let _publications = [7, 8].map(|session_id| {
        ["aeron:ipc?", &format!("{udp}|")].map(|channel| {
            let channel = format!("{channel}session-id={session_id}");
            let publication = aeron.async_add_exclusive_publication(&channel, STREAM);
            world.answer(publication.unwrap())
        })
    });
    for destination in [
        "aeron:ipc?session-id=7",
        &format!("aeron-spy:{udp}|session-id=8"),
    ] {
        let added = subscription.async_add_destination(destination).unwrap();
        world.answer(added);
    }
    world.run_for(SECOND);
    let sessions = subscription
        .images()
        .iter()
        .map(|image| image.info().session_id());
    assert_eq!(sessions.collect::<Vec<_>>(), [7, 8]);
}
