//! Tests how a client adds, removes and polls the images that the driver announces (05 §1.6, §5).

use std::sync::mpsc::channel;

use taranis_transport::client::{Fragment, Handlers, ImageChange, ImageHandlers};

use crate::scripted_driver::ScriptedDriver;

const CHANNEL: &str = "aeron:ipc";

#[test]
fn more_images_than_a_poller_has_room_for_all_arrive() {
    let mut driver = ScriptedDriver::start();
    let (event_tx, events) = channel();
    let handlers = ImageHandlers {
        available: Some(Box::new({
            let event_tx = event_tx.clone();
            move |image| event_tx.send((true, image.correlation_id())).unwrap()
        })),
        unavailable: Some(Box::new(move |image| {
            event_tx.send((false, image.correlation_id())).unwrap()
        })),
    };
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_subscription(CHANNEL, 7, handlers).unwrap();
    let mut subscription = driver.complete(&mut conductor, pending).unwrap();
    let id = subscription.registration_id();
    for image in 0..100 {
        driver.announce_image(id, 1_000 + image);
        driver.turn(&mut conductor);
    }
    // This image is removed before the subscription has ever polled it.
    driver.remove_image(id, 1_099);
    driver.turn(&mut conductor);
    for _ in 0..3 {
        subscription.poll(1, |_| {});
        driver.turn(&mut conductor);
    }
    assert_eq!(subscription.images().len(), 99);
    assert!(subscription.image_by_session_id(1_098).is_some());
    let events: Vec<_> = events.try_iter().collect();
    assert_eq!(events.len(), 101);
    assert_eq!(events.last(), Some(&(false, 1_099)));
}

#[test]
fn a_closed_image_keeps_its_last_values_and_stores_no_position() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron
        .async_add_subscription(CHANNEL, 7, ImageHandlers::default())
        .unwrap();
    let mut subscription = driver.complete(&mut conductor, pending).unwrap();
    let id = subscription.registration_id();
    let position_id = driver.announce_image(id, 500);
    let position = driver.counters.atomic(position_id).unwrap();
    position.set(96);
    driver.turn(&mut conductor);
    let image = subscription.images()[0].info().clone();
    assert_eq!(
        (image.session_id(), image.source_identity()),
        (500, "127.0.0.1:4000")
    );
    assert!(!image.is_end_of_stream());
    driver
        .log(500)
        .status_writer()
        .set_end_of_stream_position(96);
    driver.remove_image(id, 500);
    driver.turn(&mut conductor);
    // Simulate the reuse of the log buffer and the position counter. The closed image must keep its
    // final values.
    driver
        .log(500)
        .status_writer()
        .set_end_of_stream_position(i64::MAX);
    position.set(4_096);
    assert!(image.is_closed() && image.is_end_of_stream());
    assert_eq!((image.position(), image.end_of_stream_position()), (96, 96));
    assert_eq!(image.active_transport_count(), 0);
    assert_eq!(subscription.images().len(), 0);
    assert_eq!(position.get(), 4_096);
}

#[test]
fn an_agent_can_poll_for_available_and_unavailable_images() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron
        .async_add_subscription(CHANNEL, 7, ImageHandlers::default())
        .unwrap();
    let mut subscription = driver.complete(&mut conductor, pending).unwrap();
    let id = subscription.registration_id();
    driver.announce_image(id, 500);
    driver.turn(&mut conductor);
    assert!(
        subscription.next_image_change().is_none(),
        "not tracked yet"
    );
    subscription.track_images();
    driver.announce_image(id, 501);
    driver.announce_image(id, 502);
    driver.turn(&mut conductor);
    let mut taken = subscription.take_image(500).unwrap();
    assert!(subscription.take_image(500).is_none());
    // The removal of an image must be reported even if it was taken out of the subscription (500)
    // or was never polled (502).
    for gone in [500, 502] {
        driver.remove_image(id, gone);
    }
    driver.turn(&mut conductor);
    subscription.poll(1, |_| {});
    let mut changes = Vec::new();
    while let Some(change) = subscription.next_image_change() {
        changes.push(match change {
            ImageChange::Available(image) => (true, image.correlation_id()),
            ImageChange::Unavailable(image) => (false, image.correlation_id()),
        });
    }
    let expected = [
        (true, 500),
        (true, 501),
        (true, 502),
        (false, 500),
        (false, 502),
    ];
    assert_eq!(changes, expected);
    assert!(taken.is_closed());
    assert_eq!(taken.poll(1, |_| panic!("closed")), 0);
    assert_eq!(subscription.images().len(), 1);
}

/// An untethered subscriber that rejoins gets a new image with the same correlation id, so the old
/// image's removal must be reported first (05 §4.3).
#[test]
fn an_unavailable_image_is_reported_before_its_replacement() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_subscription(CHANNEL, 7, ImageHandlers::default());
    let subscription = driver.complete(&mut conductor, pending.unwrap());
    let mut subscription = subscription.unwrap();
    subscription.track_images();
    let id = subscription.registration_id();
    driver.announce_image(id, 500);
    driver.turn(&mut conductor);
    assert_eq!(subscription.images().len(), 1);
    driver.remove_image(id, 500);
    driver.announce_image(id, 500);
    driver.turn(&mut conductor);
    let came: Vec<bool> = std::iter::from_fn(|| subscription.next_image_change())
        .map(|change| matches!(change, ImageChange::Available(_)))
        .collect();
    assert_eq!(came, [true, false, true]);
    assert!(!subscription.images()[0].is_closed());
}

#[test]
fn a_closed_subscription_delivers_no_pending_messages() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let publication = driver.complete(&mut conductor, pending).unwrap();
    let pending = aeron.async_add_subscription(CHANNEL, 7, ImageHandlers::default());
    let subscription = driver.complete(&mut conductor, pending.unwrap());
    let mut subscription = subscription.unwrap();
    driver.turn(&mut conductor);
    publication.offer(b"late").unwrap();
    subscription.close();
    assert_eq!(subscription.poll(1, |_| panic!("it is closed")), 0);
    assert!(subscription.images().is_empty());
}

#[test]
fn every_image_is_served_in_turn() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron
        .async_add_subscription(CHANNEL, 7, ImageHandlers::default())
        .unwrap();
    let mut subscription = driver.complete(&mut conductor, pending).unwrap();
    let publications: Vec<_> = (0..3)
        .map(|_| {
            let pending = aeron.async_add_exclusive_publication(CHANNEL, 7).unwrap();
            let mut publication = driver.complete(&mut conductor, pending).unwrap();
            for _ in 0..4 {
                publication
                    .offer(&publication.registration_id().to_le_bytes())
                    .unwrap();
            }
            publication
        })
        .collect();
    driver.settle(&mut conductor);
    let mut served = Vec::new();
    let mut note = |message: Fragment<'_>| {
        served.push(i64::from_le_bytes(message.payload.try_into().unwrap()));
    };
    for _ in 0..4 {
        assert_eq!(subscription.poll(1, &mut note), 1);
    }
    for publication in &publications {
        assert!(
            served.contains(&publication.registration_id()),
            "{served:?}"
        );
    }
    assert_eq!(subscription.poll(100, |_| {}), 8);
}
