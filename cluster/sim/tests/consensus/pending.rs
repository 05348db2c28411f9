//! Tests that timers and pending service messages do not allocate in steady state (09 §8, §9).

use taranis_cluster::module::{
    service_messages::{PENDING_MAX, ServiceMessages},
    timers::Timers,
};
use taranis_runtime::{cycle::Rng, testing::allocations};

const TIMERS: i64 = 1_000_000;

#[test]
fn a_million_timers_are_scheduled_moved_cancelled_and_fire_without_an_allocation() {
    let (mut timers, mut rng) = (Timers::default(), Rng::with_seed(3));
    for id in 0..TIMERS {
        timers.schedule(id, rng.i64(0..TIMERS), Some(0));
    }
    let mut position = 0;
    let mut turn = |timers: &mut Timers, now: i64| {
        for _ in 0..20 {
            let Some(id) = timers.next_due(now) else {
                break;
            };
            position += 64;
            timers.on_event(id, now, position);
            timers.schedule(id, now + rng.i64(1..TIMERS), Some(position));
        }
        let id = rng.i64(0..TIMERS);
        if timers.cancel(id) {
            timers.schedule(id, now + rng.i64(1..TIMERS), Some(position));
        }
        timers.forget(position - 64 * 100);
    };
    (0..1_000).for_each(|now| turn(&mut timers, now));
    let counted = allocations(|| (1_000..50_000).for_each(|now| turn(&mut timers, now)));
    assert_eq!(counted.here, 0);
    assert_eq!(timers.len(), TIMERS as usize);
}

#[test]
fn messages_pass_through_without_an_allocation() {
    let mut messages = ServiceMessages::new(0, PENDING_MAX);
    let mut position = 0;
    let mut turn = |messages: &mut ServiceMessages| {
        for length in [10, 300, 1_000] {
            messages.on_message(0, &[7; 1_000][..length]).unwrap();
            position += 64;
            messages.on_appended(position);
        }
        messages.sweep(position - 64 * 100);
    };
    (0..1_000).for_each(|_| turn(&mut messages));
    let counted = allocations(|| (0..10_000).for_each(|_| turn(&mut messages)));
    assert_eq!(counted.here, 0);
    assert_eq!(messages.len(), 100);
}
