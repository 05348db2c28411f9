//! Tests of a client's window, of the queues to clients, and of the output stream (09 §19.4 O 8, Z).

mod absent_members;
mod backfill;
mod crowd;
mod panics;
mod queues;
mod stream;
mod window;

use taranis_runtime::config::Nanos;

use super::fixtures::stage::Stage;
use crate::{
    client::ClusterContext,
    testkit::sim::{
        configs,
        workloads::{
            gateway::{Command, Gateway, GatewayControl, Report},
            orders::Orders,
        },
    },
};

const MS: u64 = 1_000_000;

/// Members that run [`Orders`], with a gateway and a consumer.
struct Exchange {
    stage: Stage,
    gateway: GatewayControl,
    last_id: u64,
}

impl Exchange {
    /// `prepare` customizes the stage before anything starts.
    fn start(prepare: impl FnOnce(&mut Stage)) -> Self {
        let mut stage = Stage::new(1);
        stage.service = |_| Box::new(Orders::default());
        prepare(&mut stage);
        let context = ClusterContext {
            keep_alive_interval: Nanos(100_000_000),
            ..configs::client(&stage.members)
        };
        stage.start_all();
        let mut control = None;
        stage.start_client(context.clone(), |aeron, _| {
            let (gateway, its_control) = Gateway::new(aeron, context, false);
            control = Some(its_control);
            gateway
        });
        Self {
            stage,
            gateway: control.unwrap(),
            last_id: 0,
        }
    }

    /// Lets the gateway send more orders. Every sixteenth fill has `length` bytes.
    fn allow(&mut self, count: u64, length: usize) {
        self.last_id += count;
        self.gateway.command(Command::Send(self.last_id, length));
    }

    #[track_caller]
    fn until(&mut self, what: &str, mut holds: impl FnMut(&Report) -> bool) -> Report {
        self.stage.until(what, |_| {
            let report = self.gateway.report();
            assert_eq!(report.violation, None);
            holds(report)
        });
        self.gateway.report().clone()
    }

    /// Waits until the gateway has accounted for all orders.
    #[track_caller]
    fn await_responses(&mut self) -> Report {
        let last_id = self.last_id;
        self.until("all orders are answered", |it| {
            (it.committed, it.answered) == (last_id, last_id)
        })
    }

    /// Waits until the consumer has the fills of all orders too.
    #[track_caller]
    fn await_fills(&mut self) -> Report {
        self.await_responses();
        let last_id = self.last_id;
        self.until("all fills have arrived", |it| {
            assert_eq!(it.refusal, None);
            it.fills.is_some_and(|(_, last)| last == last_id)
        })
    }

    #[track_caller]
    fn trade(&mut self, count: u64, length: usize) -> Report {
        self.allow(count, length);
        self.await_fills()
    }

    /// Lets the gateway send more orders, and returns while many are in flight.
    fn begin_burst(&mut self) {
        let before = self.last_id;
        self.allow(3_000, 0);
        self.until("the burst has begun", |it| it.committed > before);
        assert!(self.gateway.report().committed + 100 < self.last_id);
    }
}
