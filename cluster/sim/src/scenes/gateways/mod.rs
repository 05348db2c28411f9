//! Tests of a client's window, of the queues to clients, and of the output stream (09 §19.4 O 8, Z).

mod absent_members;
mod backfill;
mod crowd;
mod outcomes;
mod packing;
mod panics;
mod queues;
mod stream;
mod trader;
mod window;

use super::*;
use crate::{
    scenario::files::{Stream, segments},
    workloads::{
        gateway::{Command, Refusal, Report},
        orders::Orders,
    },
};
use taranis_cluster::node::simulated::internals::sections;
use taranis_cluster::{client::Cursor, module::membership::settings::Mode};

/// Founds a cluster with a roster, and waits until all members vote.
fn with_roster(stage: &mut Stage) {
    stage.set = |it| sections(it).membership.mode = Mode::Roster;
    let (host, members) = (stage.host(0), stage.members.clone());
    found(&mut stage.simulation, host, &members, 1);
    stage.start_all();
    stage.until("all members vote", |stage| {
        let stored = ALL.map(|at| stage.stored_on(at));
        let voters = stored.map(|it| Some(it?.roster()?.voters().count()));
        voters == [Some(ALL.len()); 3]
    });
    stage.settle();
}

fn with_static_members(stage: &mut Stage) {
    stage.start_all();
}

/// Members that run [`Orders`], with a gateway and a consumer.
struct Exchange {
    stage: Stage,
    gateway: GatewayControl,
    last_id: u64,
}

extends!(Exchange, stage: Stage);

impl Exchange {
    /// `prepare` customizes the stage before anything starts.
    fn start(prepare: impl FnOnce(&mut Stage)) -> Self {
        Self::start_with(prepare, with_static_members)
    }

    fn start_with(prepare: impl FnOnce(&mut Stage), start_members: fn(&mut Stage)) -> Self {
        let mut stage = Stage::with_service(|_| Box::new(Orders::default()));
        prepare(&mut stage);
        let mut context = stage.context();
        context.keep_alive_interval = Nanos(100_000_000);
        start_members(&mut stage);
        let gateway = stage.start_gateway(context);
        Self {
            stage,
            gateway,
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

    /// Takes a snapshot and trades. A backup copies that snapshot and the whole log, and is killed.
    fn back_up(&mut self) {
        self.stage.snapshot(&ALL);
        self.trade(20, 0);
        self.stage.back_up();
        self.stage.until("it has the whole log", |stage| {
            let committed = stage.shown(0).map(|it| it.commit_position);
            stage.backed_up() >= committed
        });
        self.stage.kill(BACKUP);
    }

    /// Overwrites bytes in a member's segment with this index among those of the stream.
    fn damage(&mut self, member: usize, index: usize, at: u64, length: usize) {
        let segment = segments(&self.stage, member, Stream::Output, None)[index];
        let (path, bytes) = (segment.path_in(&data("archive")), vec![7; length]);
        self.stage
            .damage(member, &path, at, FileDamage::Bytes(&bytes));
    }

    /// Starts with the default settings, and trades.
    #[track_caller]
    fn traded(count: u64, length: usize) -> Self {
        Self::traded_with(synced, count, length)
    }

    fn traded_with(set: fn(&mut NodeSettings), count: u64, length: usize) -> Self {
        let mut exchange = Self::with_settings(set);
        exchange.trade(count, length);
        exchange
    }

    fn with_settings(set: fn(&mut NodeSettings)) -> Self {
        Self::start(|stage| stage.set = set)
    }

    /// Lets the gateway send more orders, and returns while many are in flight.
    fn begin_burst(&mut self) {
        let before = self.last_id;
        self.allow(3_000, 0);
        self.until("the burst has begun", |it| it.committed > before);
        assert!(self.gateway.report().committed + 100 < self.last_id);
    }
}
