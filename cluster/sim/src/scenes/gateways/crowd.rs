//! A leader sends many consumers their messages in turns. A follower sends them at once.

use super::*;
use taranis_cluster::client::Consumer;

const CONSUMERS: usize = 16;
/// The orders of a measurement, and the interval between them.
const ORDERS: i64 = 200;
const INTERVAL_NS: u64 = MS / 2;

/// What a consumer has got.
#[derive(Clone, Default)]
struct Counts {
    messages: Shared,
    /// The number of polls that have delivered any.
    batches: Shared,
}

/// Returns in how many batches each consumer gets the fills of `ORDERS` orders.
fn batches(is_at_leader: bool, fill_length: usize) -> Vec<i64> {
    let mut stage = Stage::with_service(|_| Box::new(Orders::default()));
    stage.set = |settings| {
        settings.cluster.context.max_sessions = 20;
        settings.cluster.context.commit_position_interval = Nanos(0);
    };
    let member = (stage.start_all() + usize::from(!is_at_leader)) % 3;
    let context = stage.context();
    let client = |number: usize| {
        let mut context = context.clone();
        context.egress_stream_id = 200 + number as i32;
        ClusterClient::new(context).unwrap()
    };
    let unsent = Shared::default();
    let counts = [(); CONSUMERS].map(|()| Counts::default());
    let consumers = counts.iter().enumerate().map(|(number, counts)| {
        let consumer = Consumer::new(client(number), Cursor::START);
        (consumer.with_member(member as i32), counts.clone())
    });
    // One agent sends orders at a fixed rate, and polls the consumers of their fills.
    let (mut client, mut consumers) = (client(CONSUMERS), consumers.collect::<Vec<_>>());
    let (left, mut next_ns) = (unsent.clone(), 0);
    stage.start_script(context, "crowd", move |link, cycle| {
        let (now, mut work) = (cycle.now, 0);
        client.poll(&link.aeron, now, |_| {}).unwrap();
        let order = Orders::order(0, fill_length);
        if now.mono_ns >= next_ns {
            next_ns = now.mono_ns + INTERVAL_NS as i64;
            if left.get() > 0 && client.offer(&order, now).is_ok() {
                left.add(-1);
                work += 1;
            }
        }
        cycle.wake.at(next_ns);
        for (consumer, Counts { messages, batches }) in &mut consumers {
            let before = messages.get();
            let polled = consumer.poll(&link.aeron, now, |_, _| messages.add(1));
            work += polled.unwrap();
            batches.add(i64::from(messages.get() > before));
        }
        work
    });
    let mut sent = 0;
    for orders in [1, ORDERS] {
        counts.iter().for_each(|it| it.batches.set(0));
        unsent.set(orders);
        sent += orders;
        stage.until("all have every fill", |_| {
            counts.iter().all(|it| it.messages.get() == sent)
        });
    }
    counts.iter().map(|it| it.batches.get()).collect()
}

#[test]
fn the_consumers_of_a_leader_share_four_short_chunks_per_millisecond() {
    let share = ORDERS * INTERVAL_NS as i64 / MS as i64 * 4 / CONSUMERS as i64;
    let batches = batches(true, 0);
    let fair = share * 2 / 3..=share + 3;
    assert!(batches.iter().all(|it| fair.contains(it)), "{batches:?}");
}

#[test]
fn no_consumer_waits_for_its_turn_at_a_follower_or_with_a_long_message() {
    for batches in [batches(false, 0), batches(true, 4 << 10)] {
        assert!(batches.iter().all(|it| *it > ORDERS / 2), "{batches:?}");
    }
}
