//! Tests of a client whose thread returns to a driver that has freed its counters. The client's conductor is
//! on that thread, so it has not heard of it yet.

use std::hint::black_box;

use taranis_runtime::mem::counters::AtomicCounter;
use taranis_transport::{
    client::{
        Aeron, ClientConductor, ExclusivePublication, Handlers, Image, ImageHandlers, Refused,
        Subscription,
    },
    counters::type_id,
    log::{Action, Fragment},
};

use crate::scripted_driver::ScriptedDriver;

const CHANNEL: &str = "aeron:ipc";
const FRAME: i64 = 64;

pub(crate) struct Stream {
    pub(crate) driver: ScriptedDriver,
    aeron: Aeron,
    conductor: ClientConductor,
    pub(crate) publication: ExclusivePublication,
    pub(crate) subscription: Subscription,
}

impl Stream {
    pub(crate) fn start() -> Self {
        let mut driver = ScriptedDriver::start();
        let (aeron, mut conductor) = driver.connect(Handlers::default());
        let adding = aeron.async_add_subscription(CHANNEL, 7, ImageHandlers::default());
        let subscription = driver.complete(&mut conductor, adding.unwrap()).unwrap();
        let adding = aeron.async_add_exclusive_publication(CHANNEL, 7);
        let publication = driver.complete(&mut conductor, adding.unwrap()).unwrap();
        Self {
            driver,
            aeron,
            conductor,
            publication,
            subscription,
        }
    }

    /// Returns a stream of four messages, and its image, which has read two of them.
    fn half_read() -> (Self, Image) {
        let mut stream = Self::start();
        for number in 0..4 {
            stream.publication.offer(&[number]).unwrap();
        }
        let image_id = stream.publication.registration_id();
        let mut image = stream.subscription.take_image(image_id).unwrap();
        assert_eq!(image.poll(2, |_| {}), 2);
        (stream, image)
    }

    /// Frees a counter, and gives its id to a counter with these ids as Aeron's driver would, whether or
    /// not a client holds it.
    fn reuse(&mut self, id: i32, registration_id: i64, reference_id: i64) -> AtomicCounter {
        let counters = &mut self.driver.counters;
        counters.free(0, id).unwrap();
        let kind = type_id::SUBSCRIBER_POSITION;
        while counters.allocate(0, kind, &[], "next").unwrap() != id {}
        counters.set_registration_id(id, registration_id).unwrap();
        counters.set_reference_id(id, reference_id).unwrap();
        counters.atomic(id).unwrap()
    }
}

/// Each function reads what it can, and returns the number of messages or bytes.
const READS: [fn(&mut Image) -> usize; 5] = [
    |image| image.poll(10, |_| {}),
    |image| image.controlled_poll(10, |_| Action::Commit),
    |image| image.block_poll(1_024, |_| {}),
    |image| image.frames().count(),
    |image| {
        let length = image.block(2 * FRAME, 1_024).map_or(0, |it| it.len());
        image.commit(4 * FRAME);
        length
    },
];

#[test]
fn an_image_whose_counter_is_reused_closes_at_its_own_position() {
    for (read, is_same_subscription) in READS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        for value in [0, 2 * FRAME, 3 * FRAME] {
            let (mut stream, mut image) = Stream::half_read();
            let (id, own) = (image.info().subscriber_position_id(), image.info().clone());
            let next = if is_same_subscription {
                stream.reuse(id, own.subscription_registration_id(), 9_000)
            } else {
                stream.reuse(id, 9_000, own.correlation_id())
            };
            next.set(value);

            assert_eq!(image.position(), 2 * FRAME);
            assert_eq!(read(&mut image), 0);
            assert!(image.is_closed() && !own.is_end_of_stream());
            assert_eq!((own.position(), next.get()), (2 * FRAME, value));
        }
    }
}

#[test]
fn a_handler_that_returns_late_stores_nothing_and_its_messages_count_as_read() {
    let (mut stream, mut image) = Stream::half_read();
    let (id, mut next) = (image.info().subscriber_position_id(), None);
    image.poll(1, |_| next = Some(stream.reuse(id, 9_000, 9_001)));
    assert!(image.is_closed());
    assert_eq!((image.position(), next.unwrap().get()), (3 * FRAME, 0));
}

type Handler<'a> = &'a mut dyn FnMut(Fragment<'_>);

fn continuing(handler: Handler<'_>) -> impl FnMut(Fragment<'_>) -> Action {
    |message| {
        handler(message);
        Action::Continue
    }
}

/// Every poll that delivers messages.
const POLLS: [fn(&mut Subscription, Handler<'_>) -> usize; 5] = [
    |it, handler| it.poll(10, handler),
    |it, handler| it.controlled_poll(10, continuing(handler)),
    |it, handler| it.images()[0].poll(10, handler),
    |it, handler| it.images()[0].controlled_poll(10, continuing(handler)),
    |it, handler| it.images()[0].bounded_controlled_poll(i64::MAX, 10, continuing(handler)),
];

#[test]
fn a_message_does_not_change_while_its_handler_is_stopped_and_its_term_is_reused() {
    for (way, poll) in POLLS.into_iter().enumerate() {
        for length in [1, 32, 33, 64, 65, 1_376, 1_377, 5_000] {
            let mut stream = Stream::start();
            let sent: Vec<_> = (0..length).map(|it| it as u8 | 1).collect();
            stream.publication.offer(&sent).unwrap();
            let log = stream.driver.log(stream.publication.registration_id());
            let mut count = 0;
            poll(&mut stream.subscription, &mut |message| {
                log.region().write(0, &[0; 8_192]).unwrap();
                assert!(black_box(message.payload) == sent, "{way}: {length} bytes");
                count += 1;
            });
            assert_eq!(count, 1);
        }
    }
}

/// The driver zeroes a frame's length last, so a frame can look intact while its payload is cleaned.
#[test]
fn a_poll_delivers_nothing_more_once_the_driver_has_stopped_waiting_for_it() {
    for (way, poll) in POLLS.into_iter().enumerate() {
        let mut stream = Stream::start();
        for message in [b"one", b"two"] {
            stream.publication.offer(message).unwrap();
        }
        let log = stream.driver.log(stream.publication.registration_id());
        let image = stream.subscription.images()[0].info().clone();
        let mut seen = Vec::new();
        let count = poll(&mut stream.subscription, &mut |message| {
            if seen.is_empty() {
                let id = image.subscriber_position_id();
                stream.driver.counters.free(0, id).unwrap();
                log.region().write(FRAME as usize + 32, &[0; 32]).unwrap();
            }
            seen.push(message.payload.to_vec());
        });
        assert_eq!(seen, [b"one"], "{way}");
        assert_eq!(
            (count, image.position(), image.is_closed()),
            (1, FRAME, true)
        );
    }
}

#[test]
fn an_untethered_image_does_not_undo_the_position_at_which_it_is_to_rejoin() {
    let (stream, mut image) = Stream::half_read();
    let id = image.info().subscriber_position_id();
    let counter = stream.driver.counters.atomic(id).unwrap();
    image.poll(1, |_| counter.set(100 * FRAME));
    assert!(image.is_closed());
    assert_eq!((image.position(), counter.get()), (3 * FRAME, 100 * FRAME));
}

#[test]
fn an_image_that_has_ended_before_the_conductor_hears_of_it_is_left_out() {
    let (mut stream, _) = Stream::half_read();
    let subscription_id = stream.subscription.registration_id();
    let id = stream.driver.announce_image(subscription_id, 500);
    stream.driver.remove_image(subscription_id, 500);
    stream.reuse(id, subscription_id, 501).set(FRAME);
    stream.subscription.track_images();
    stream.driver.turn(&mut stream.conductor);
    let change = stream.subscription.next_image_change();
    assert!(change.is_none(), "{change:?}");
}

#[test]
fn a_taranis_driver_keeps_a_freed_counter_until_its_image_is_dropped() {
    let (mut stream, image) = Stream::half_read();
    let (id, counters) = (
        image.info().subscriber_position_id(),
        &mut stream.driver.counters,
    );
    counters.free(0, id).unwrap();
    assert_ne!(counters.allocate(0, 1_000, &[], "first").unwrap(), id);
    drop(image);
    assert_eq!(counters.allocate(0, 1_000, &[], "second").unwrap(), id);
}

#[test]
fn a_publication_whose_limit_is_reused_is_closed() {
    let (mut stream, _) = Stream::half_read();
    let id = stream.publication.position_limit_id();
    stream.reuse(id, 9_000, 0).set(i64::MAX);
    assert_eq!(stream.publication.offer(b"late"), Err(Refused::Closed));
    assert!(stream.publication.is_closed());
    assert_eq!(stream.publication.position_limit(), None);
}

#[test]
fn a_counter_whose_id_is_reused_is_closed() {
    let (mut stream, _) = Stream::half_read();
    let adding = stream.aeron.async_add_counter(1_000, &[], "own").unwrap();
    let own = (stream.driver.complete(&mut stream.conductor, adding)).unwrap();
    own.set(1);
    let next = stream.reuse(own.id(), 9_000, 0);
    next.set(7);

    own.set(2);
    assert_eq!((own.increment(), own.get()), (0, 0));
    assert!(!own.compare_and_set(7, 3) && own.is_closed());
    assert_eq!(next.get(), 7);
}
