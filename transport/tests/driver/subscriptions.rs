//! Subscriptions that are closed and reopened, or whose clients write invalid data, while other
//! subscriptions continue (04 §2.9, 03 §4.7).
#![expect(clippy::disallowed_types, reason = "a plain socket occupies a port")]

use std::{fs, net::UdpSocket, path::Path, sync::mpsc};

use taranis_runtime::{
    config::Nanos,
    mem::RegionMapper,
    sim::{Delay, Settings},
    testing::{FreshDir, free_ports},
};
use taranis_transport::{
    client::{Client, Context, ExclusivePublication, Handlers, ImageHandlers, Subscription},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    command::CommandBody,
    counters::SystemCounter,
};

use crate::{
    harness::{OurDriver, until},
    killed_drivers::start_driver,
    loss::{CHANNEL, STREAM, StreamFixture},
    world::{MS, SECOND, World},
};

fn subscribe(world: &mut World, node: usize, channel: &str, stream_id: i32) -> Subscription {
    let aeron = &world.drivers[node].aeron;
    let pending = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default());
    world.answer(pending.unwrap())
}

/// A stream's image is removed with its last subscriber. A later subscriber gets only a new image.
#[test]
fn a_subscription_that_is_closed_and_opened_again_has_one_living_image() {
    let mut line = StreamFixture::new(Settings::seeded(1), CHANNEL, CHANNEL);
    let _other = subscribe(&mut line.world, 1, CHANNEL, STREAM + 1);
    line.exchange(10);
    let mapped = line.got(SystemCounter::BytesCurrentlyMapped);
    for _ in 0..200 {
        line.subscription.close();
        line.subscription = subscribe(&mut line.world, 1, CHANNEL, STREAM);
    }
    line.connected();
    for _ in 0..12 {
        line.world.run_for(SECOND);
        line.exchange(10);
        assert_eq!(line.subscription.images().len(), 1);
    }
    assert_eq!(line.got(SystemCounter::Errors), 0);
    assert_eq!(line.world.log_buffers(1), 1);
    assert_eq!(line.got(SystemCounter::BytesCurrentlyMapped), mapped);
}

/// Closing and reopening on real sockets: while another stream keeps the port open, the driver's
/// process leaks no file descriptors and the other stream is not disturbed.
#[test]
fn a_thousand_subscriptions_on_one_port_leave_no_descriptor_and_the_other_stream_alone() {
    let fresh = FreshDir::in_shm("reopened");
    let dir = fresh.path();
    let _driver = start_driver(dir);
    let context = Context {
        idle_sleep: Nanos(100_000),
        ..Context::new(dir)
    };
    let mut client = Client::launch(context, Handlers::default()).unwrap();
    // Use an explicit port, because each subscription to port 0 would get its own.
    let channel = format!("aeron:udp?endpoint=127.0.0.1:{}", free_ports(1)[0]);
    let mut other = client.add_subscription(&channel, STREAM + 1).unwrap();
    let publish = |client: &mut Client, stream| client.add_exclusive_publication(&channel, stream);
    let mut beside = publish(&mut client, STREAM + 1).unwrap();
    let mut publication = publish(&mut client, STREAM).unwrap();
    let descriptors = format!("/proc/{}/fd", pid_of_driver(dir));
    let descriptors = || fs::read_dir(&descriptors).unwrap().count();
    let before = descriptors();
    for _ in 0..1_000 {
        drop(client.add_subscription(&channel, STREAM).unwrap());
        a_message_goes(&mut beside, &mut other);
    }
    let mut subscription = client.add_subscription(&channel, STREAM).unwrap();
    until("it joins", || subscription.is_connected().then_some(()));
    a_message_goes(&mut publication, &mut subscription);
    assert_eq!(subscription.images().len(), 1);
    until("nothing more is open than before", || {
        (descriptors() == before).then_some(())
    });
}

/// The driver closes a socket on another agent, and rejects its channel until that is done.
#[test]
fn a_blocking_call_adds_a_stream_on_a_channel_that_it_has_just_closed() {
    let fresh = FreshDir::in_shm("closing");
    let dir = fresh.path();
    let _driver = start_driver(dir);
    let mut client = Client::launch(Context::new(dir), Handlers::default()).unwrap();
    let port = free_ports(1)[0];
    let channel = format!("aeron:udp?endpoint=127.0.0.1:{port}|term-length=64k|linger=0");
    let (available, images) = mpsc::channel();
    let mut subscription = None;
    for round in 0..200 {
        let available = available.clone();
        let handlers = ImageHandlers {
            available: Some(Box::new(move |_| available.send(round).unwrap())),
            unavailable: None,
        };
        drop(subscription);
        let added = client.add_subscription_with(&channel, STREAM, handlers);
        subscription = Some(added.unwrap());
    }
    let mut publication = client.add_exclusive_publication(&channel, STREAM).unwrap();
    a_message_goes(&mut publication, &mut subscription.unwrap());
    assert_eq!(images.recv(), Ok(199), "the handlers survive a repetition");
}

fn a_message_goes(publication: &mut ExclusivePublication, subscription: &mut Subscription) {
    until("a message is taken", || publication.offer(b"round").ok());
    until("the message arrives", || {
        let mut arrived = None;
        subscription.poll(1, |message| {
            assert_eq!(message.payload, b"round");
            arrived = Some(());
        });
        arrived
    });
}

fn pid_of_driver(dir: &Path) -> i64 {
    match probe_cnc(&RegionMapper::of_files(), &dir.join(CNC_FILE)) {
        Ok(CncProbe::Found(cnc)) => cnc.pid(),
        other => panic!("{other:?}"),
    }
}

/// A subscription is closed and reopened while its image is still being created. The receiver then
/// asks the conductor for the image again, but the new subscription must get only the image that is
/// already being created.
#[test]
fn a_subscription_reopened_while_its_image_is_being_created_gets_only_that_image() {
    let mut settings = Settings::seeded(2);
    settings.blocking_op = Delay::between(300 * MS, 300 * MS);
    let mut line = StreamFixture::new(settings, CHANNEL, CHANNEL);
    let _other = subscribe(&mut line.world, 1, CHANNEL, STREAM + 1);
    for _ in 0..2 {
        line.subscription.close();
        line.subscription = subscribe(&mut line.world, 1, CHANNEL, STREAM);
        // Wait for the sender's next heartbeat, sent every 100 ms, which makes the receiver notice
        // the stream again.
        line.world.run_for(150 * MS);
    }
    line.world.run_for(2 * SECOND);
    assert_eq!(line.subscription.images().len(), 1);
    line.exchange(10);
}

/// Adding a subscription fails if its port is in use, and succeeds once the port is free.
#[test]
fn a_port_that_somebody_else_holds_is_refused_with_the_whole_channel() {
    let driver = OurDriver::start("foreign-port");
    let mut client = driver.client();
    let holder = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = holder.local_addr().unwrap();
    let channel = format!("aeron:udp?endpoint={address}|alias=somebody-holds-it");
    let refusal = client.add_subscription(&channel, STREAM).unwrap_err();
    let text = refusal.to_string();
    assert!(text.contains("Address already in use"), "{text}");
    assert!(text.contains(&channel), "{text}");
    drop(holder);
    drop(client.add_subscription(&channel, STREAM).unwrap());
    until("the port is free", || UdpSocket::bind(address).ok());
}

/// Overwrites a subscriber's position counter, as any process that maps the counters could.
fn scribble(world: &World, driver: usize, subscription: &mut Subscription, position: i64) {
    let counter = subscription.images()[0].info().subscriber_position_id();
    let word = world.cnc(driver).counter_value(counter).unwrap();
    word.store_release(position);
}

pub(crate) const NO_POSITIONS: [i64; 5] = [i64::MAX, i64::MAX - 31, 1 << 50, -1, i64::MIN];

#[test]
fn an_invalid_subscriber_position_harms_no_other_subscriber() {
    let spied = format!("{CHANNEL}|ssc=true");
    for (seed, position) in (2..).zip(NO_POSITIONS) {
        let mut settings = Settings::seeded(seed);
        settings.link.loss_ppm = 50_000;
        let mut line = StreamFixture::new(settings, &spied, CHANNEL);
        line.exchange(10);
        let strays = [(0, format!("aeron-spy:{CHANNEL}")), (1, CHANNEL.to_owned())];
        let strays = strays.map(|(driver, channel)| {
            let node = line.world.add_client(driver, Handlers::default());
            let mut stray = subscribe(&mut line.world, node, &channel, STREAM);
            let world = &mut line.world;
            world.until("it joins", |_| stray.is_connected().then_some(()));
            scribble(world, driver, &mut stray, position);
            stray
        });
        line.world.run_for(SECOND);
        if position < 0 {
            // Subscribers with negative positions stall the stream, like subscribers that do not
            // poll.
            drop(strays);
            line.exchange(1_000);
        } else {
            line.exchange(1_000);
            drop(strays);
        }
    }
}

#[test]
fn an_invalid_subscriber_position_harms_no_later_subscriber() {
    for (channel, reader) in [(CHANNEL, 1), ("aeron:ipc", 0)] {
        for (seed, position) in (10..).zip(NO_POSITIONS) {
            let world = World::new(Settings::seeded(seed), 2, |_| {});
            let mut line = StreamFixture::open(world, channel, channel);
            line.subscription = subscribe(&mut line.world, reader, channel, STREAM);
            line.connected();
            line.exchange(10);
            // Let the driver observe the subscriber's position first.
            line.world.run_for(MS);
            scribble(&line.world, reader, &mut line.subscription, position);
            line.world.run_for(SECOND);
            line.subscription.close();
            line.subscription = subscribe(&mut line.world, reader, channel, STREAM);
            line.connected();
            line.exchange(1_000);
        }
    }
}

/// A later subscriber never rereads what an earlier one consumed, however soon after its last poll
/// the earlier one left (04 §2.7).
#[test]
fn a_reader_joins_an_ipc_stream_where_the_last_one_left_it() {
    let ipc = "aeron:ipc";
    let mut line = StreamFixture::open(World::new(Settings::seeded(4), 2, |_| {}), ipc, ipc);
    line.subscription = subscribe(&mut line.world, 0, ipc, STREAM);
    line.connected();
    line.exchange(10);
    // Remove the subscription immediately, before the driver has observed its position.
    let client_id = line.world.drivers[0].aeron.client_id();
    let registration_id = line.subscription.registration_id();
    let body = CommandBody::RemoveSubscription { registration_id };
    line.world.command(0, client_id, body);
    let mut next = subscribe(&mut line.world, 0, ipc, STREAM);
    let joined = line.world.until("it joins", |_| {
        let image = next.images().first();
        image.map(|image| image.info().join_position())
    });
    assert_eq!(joined, line.publication.position());

    next.close();
    line.world.run_for(10 * MS);
    assert!(!line.publication.is_connected());
}

#[test]
fn idle_publishers_do_not_change_the_shares_of_busy_ones() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let channel = "aeron:ipc?term-length=64k";
    let mut subscription = world.subscribe(0, channel, 1);
    let mut publications: Vec<_> = (0..10).map(|_| world.publish(0, channel, 1)).collect();
    world.until("all images", |_| {
        (subscription.images().len() == 10).then_some(())
    });
    for (busy, publication) in (0..2).zip(&mut publications) {
        for _ in 0..200 {
            world.until("the offer", |_| publication.offer(&[busy]).ok());
        }
    }
    let mut counts = [0; 2];
    for _ in 0..20 {
        subscription.poll(10, |it| counts[usize::from(it.payload[0])] += 1);
    }
    assert_eq!(counts, [100; 2]);
}
