//! Streams that begin in the last possible term, or at its end (02 §3.4, §4.5).

use taranis_runtime::sim::Settings;
use taranis_transport::client::{ImageHandlers, Refused};

use crate::{
    loss::STREAM,
    world::{SECOND, World},
};

const LAST: &str = "term-length=64k|init-term-id=0|term-id=2147483647";
const MAX_POSITION: i64 = 1 << 47;
/// A wait that is long enough for the driver to check for blocked publications.
const UNBLOCKED: u64 = 20 * SECOND;

#[test]
fn a_stream_is_read_up_to_its_last_byte_and_goes_no_further() {
    for transport in ["aeron:ipc?", "aeron:udp?endpoint=10.0.0.1:20000|"] {
        let mut world = World::new(Settings::seeded(1), 1, |_| {});
        let channel = format!("{transport}{LAST}|term-offset=0");
        let aeron = world.drivers[0].aeron.clone();
        let handlers = ImageHandlers::default();
        let subscription = aeron.async_add_subscription(&channel, STREAM, handlers);
        let mut subscription = world.answer(subscription.unwrap());
        let publication = aeron.async_add_publication(&channel, STREAM);
        let publication = world.answer(publication.unwrap());
        let mut read = 0;
        world.until("the stream is full", |_| {
            read += subscription.poll(usize::MAX, |_| {});
            loop {
                match publication.offer(&[7; 992]) {
                    Ok(_) => {}
                    Err(Refused::MaxPositionExceeded) => return Some(()),
                    Err(refused) => {
                        assert!(refused.is_temporary(), "{refused}");
                        return None;
                    }
                }
            }
        });
        world.until("all of it is read", |_| {
            read += subscription.poll(usize::MAX, |_| {});
            (subscription.images()[0].position() == MAX_POSITION).then_some(())
        });
        assert_eq!(read, 64);
        world.run_for(UNBLOCKED);
        assert_eq!(publication.position(), Some(MAX_POSITION));
        assert_eq!(publication.offer(&[7]), Err(Refused::MaxPositionExceeded));
    }
}

#[test]
fn a_stream_that_begins_at_its_end_is_full() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let channel = format!("aeron:ipc?{LAST}|term-offset=65536");
    let aeron = world.drivers[0].aeron.clone();
    let shared = aeron.async_add_publication(&channel, STREAM);
    let shared = world.answer(shared.unwrap());
    assert_eq!(shared.offer(&[7]), Err(Refused::MaxPositionExceeded));
    let own = aeron.async_add_exclusive_publication(&channel, STREAM);
    let mut own = world.answer(own.unwrap());
    assert_eq!(own.offer(&[7]), Err(Refused::MaxPositionExceeded));
}
