//! Tests in which position and limit counters are overwritten, as by a client that resumes after
//! its counters were reused, or by any process that maps them (03 §2.9, §4.7).

use taranis_runtime::sim::Settings;
use taranis_transport::{client::ImageHandlers, counters::type_id};

use crate::{
    loss::{CHANNEL, STREAM, StreamFixture},
    subscriptions::NO_POSITIONS,
    world::{MS, SECOND, World},
};

/// Writes `value` to all counters of the given types, in both drivers.
fn scribble(world: &World, types: &[i32], value: i64) {
    let mut written = 0;
    for driver in 0..2 {
        let cnc = world.cnc(driver);
        let counters = world.drivers[driver].aeron.counters();
        for counter in counters.iter().filter(|one| types.contains(&one.type_id())) {
            cnc.counter_value(counter.id())
                .unwrap()
                .store_release(value);
            written += 1;
        }
    }
    assert_eq!(written, types.len());
}

#[test]
fn corrupted_position_counters_do_not_affect_the_driver() {
    let shown = [
        type_id::PUBLISHER_POSITION,
        type_id::PUBLISHER_LIMIT,
        type_id::SENDER_POSITION,
        type_id::SENDER_LIMIT,
        type_id::RECEIVER_HWM,
        type_id::RECEIVER_POSITION,
    ];
    for (seed, position) in (30..).zip(NO_POSITIONS) {
        let mut settings = Settings::seeded(seed);
        settings.link.loss_ppm = 50_000;
        let mut line = StreamFixture::new(settings, CHANNEL, CHANNEL);
        line.exchange(10);
        scribble(&line.world, &shown, position);
        line.world.run_for(SECOND);
        line.exchange(1_000);
    }
}

/// Publishers obey the limit counter, so the driver must correct a wrong value.
#[test]
fn a_corrupted_publisher_limit_is_corrected_within_a_duty_cycle() {
    for channel in [CHANNEL, "aeron:ipc?term-length=64k"] {
        let mut world = World::new(Settings::seeded(40), 2, |_| {});
        let reader = usize::from(channel == CHANNEL);
        let aeron = &world.drivers[reader].aeron;
        let pending = aeron.async_add_subscription(channel, STREAM, ImageHandlers::default());
        let mut subscription = world.answer(pending.unwrap());
        let aeron = &world.drivers[0].aeron;
        let publication = aeron.async_add_exclusive_publication(channel, STREAM);
        let mut publication = world.answer(publication.unwrap());
        world.until("both ends are connected", |_| {
            (publication.is_connected() && subscription.is_connected()).then_some(())
        });
        scribble(&world, &[type_id::PUBLISHER_LIMIT], i64::MAX);
        world.run_for(MS);
        // No subscriber polls, so once the limit is corrected the publication must accept only its
        // window plus what has been sent to the receiver.
        let mut taken = 0;
        for _ in 0..500 {
            taken += i32::from(publication.offer(&[1; 1_000]).is_ok());
            world.run_for(MS);
        }
        assert!(taken < 100, "{taken} KB of messages on {channel}");
    }
}
