//! A leader sends many consumers their messages in turns. A follower sends them at once.

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    config::Nanos,
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use super::MS;
use crate::{
    client::{ClusterClient, ClusterContext, Consumer, Cursor},
    testkit::sim::{
        configs,
        scenes::fixtures::{actors::Shared, stage::Stage},
        workloads::orders::Orders,
    },
};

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

/// A client that sends orders at a fixed rate, and the consumers of their fills.
struct Crowd {
    aeron: Aeron,
    client: ClusterClient,
    unsent: Shared,
    fill_length: usize,
    next_ns: i64,
    consumers: Vec<(Consumer, Counts)>,
}

impl Agent for Crowd {
    fn name(&self) -> &str {
        "crowd"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, mut work) = (cycle.now, 0);
        self.client.poll(&self.aeron, now, |_| {}).unwrap();
        let order = Orders::order(0, self.fill_length);
        if now.mono_ns >= self.next_ns {
            self.next_ns = now.mono_ns + INTERVAL_NS as i64;
            if self.unsent.get() > 0 && self.client.offer(&order, now).is_ok() {
                self.unsent.add(-1);
                work += 1;
            }
        }
        cycle.wake.at(self.next_ns);
        for (consumer, Counts { messages, batches }) in &mut self.consumers {
            let before = messages.get();
            let polled = consumer.poll(&self.aeron, now, |_, _| messages.add(1));
            work += polled.unwrap();
            batches.add(i64::from(messages.get() > before));
        }
        Ok(WorkStatus::Worked(work))
    }
}

/// Returns in how many batches each consumer gets the fills of `ORDERS` orders.
fn batches(is_at_leader: bool, fill_length: usize) -> Vec<i64> {
    let mut stage = Stage::new(1);
    stage.service = |_| Box::new(Orders::default());
    stage.set = |settings| {
        settings.cluster.context.max_sessions = 20;
        settings.cluster.context.commit_position_interval = Nanos(0);
    };
    let member = (stage.start_all() + usize::from(!is_at_leader)) % 3;
    let context = configs::client(&stage.members);
    let client = |number: usize| {
        let context = ClusterContext {
            egress_stream_id: 200 + number as i32,
            ..context.clone()
        };
        ClusterClient::new(context).unwrap()
    };
    let (unsent, counts) = (
        Shared::default(),
        [(); CONSUMERS].map(|()| Counts::default()),
    );
    let consumers = counts.iter().enumerate().map(|(number, counts)| {
        let consumer = Consumer::new(client(number), Cursor::START);
        (consumer.with_member(member as i32), counts.clone())
    });
    stage.start_client(context.clone(), |aeron, _| Crowd {
        aeron,
        client: client(CONSUMERS),
        unsent: unsent.clone(),
        fill_length,
        next_ns: 0,
        consumers: consumers.collect(),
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
