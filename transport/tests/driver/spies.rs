//! Tests of spies, which read a network publication on its own driver (04 §2.9, §2.12).

use taranis_runtime::sim::Settings;
use taranis_transport::log::Fragment;

use crate::{
    loss::STREAM,
    world::{SECOND, World},
};

/// With `ssc=true` no receiver is needed. Spies simulate the connection, and the slowest one limits
/// the stream.
#[test]
fn a_spy_reads_what_is_published_to_the_network() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let channel = "aeron:udp?endpoint=10.0.0.2:20000";
    let mut publication = world.publish(0, &format!("{channel}|ssc=true|linger=0"), STREAM);
    let mut spy = world.subscribe(0, &format!("aeron-spy:{channel}"), STREAM);
    let (mut offered, mut received) = (0_u32, 0_u32);
    let message = |number: u32| [number.to_le_bytes(); 250].concat();
    world.until("all messages arrived", |_| {
        while offered < 1_000 && publication.offer(&message(offered)).is_ok() {
            offered += 1;
        }
        spy.poll(10, |fragment| {
            assert!(fragment.payload == message(received), "message {received}");
            received += 1;
        });
        (received == 1_000).then_some(())
    });
    publication.close();
    world.until("the stream has ended", |_| {
        (!spy.is_connected()).then_some(())
    });
}

#[test]
fn a_spy_that_is_removed_from_a_subscription_leaves_the_others() {
    let mut world = World::new(Settings::seeded(2), 1, |_| {});
    let channels = [20_000, 20_001].map(|port| format!("aeron:udp?endpoint=10.0.0.2:{port}"));
    let mut publications = channels
        .each_ref()
        .map(|channel| world.publish(0, &format!("{channel}|ssc=true"), STREAM));
    let mut subscription = world.subscribe(0, "aeron:udp?control-mode=manual", STREAM);
    let spies = channels.map(|channel| format!("aeron-spy:{channel}"));
    for spy in &spies {
        let added = subscription.async_add_destination(spy).unwrap();
        world.answer(added);
    }
    world.until("both are read", |_| {
        (subscription.images().len() == 2).then_some(())
    });
    let removed = subscription.async_remove_destination(&spies[0]).unwrap();
    world.answer(removed);
    world.run_for(SECOND);
    let left: Vec<i32> = subscription
        .images()
        .iter()
        .map(|image| image.info().session_id())
        .collect();
    assert_eq!(left, [publications[1].session_id()]);
    publications[1].offer(&[7]).unwrap();
    world.until("it is still read", |_| {
        (subscription.poll(1, |fragment| assert_eq!(fragment.payload, [7])) == 1).then_some(())
    });
}

#[test]
fn a_spy_does_not_get_what_its_predecessor_has_read() {
    for options in ["ssc=true", "ssc=true|term-length=64k"] {
        let mut world = World::new(Settings::seeded(3), 1, |_| {});
        let channel = format!("aeron:udp?endpoint=10.0.0.2:20000|{options}");
        let mut publication = world.publish(0, &channel, STREAM);
        for number in 0..20 {
            let mut spy = world.subscribe(0, &format!("aeron-spy:{channel}"), STREAM);
            world.until("the offer", |_| publication.offer(&[number]).ok());
            let read = |it: Fragment<'_>| assert_eq!(it.payload, [number]);
            world.until("the message", |_| (spy.poll(1, read) > 0).then_some(()));
        }
    }
}
