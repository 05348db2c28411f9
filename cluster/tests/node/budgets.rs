//! Tests that limit the datagrams and system calls that a cluster needs for one client message (a
//! "bid" to the example auction). Unlike timings, these counts hold on any machine.

use std::{path::Path, thread};

use taranis_cluster::{
    client::{ClusterClient, Connect},
    node::{Invoked, NodeBuilder, NodeSettings, io_work},
};
use taranis_runtime::{
    clock::Now,
    invoker::CycleStatus,
    io::{Disk as _, IoWork, OsDisk},
    testing::{CountingScheduler, FreshDir, skip::say},
};
use taranis_transport::client::{Aeron, Client, Context, Handlers};

use crate::{
    auction::Auction,
    bid::Bid,
    bidder::context,
    harness::{LONG_TIMEOUTS, Nodes},
};

const BIDS: i64 = 301;

fn invoked(nodes: &Nodes, id: usize, scheduler: CountingScheduler) -> Invoked {
    let files = [nodes.config(id).to_owned()];
    let settings = NodeSettings::load(&files, |_| None, &[]).unwrap();
    let mut builder = NodeBuilder::new()
        .unwrap()
        .with_member(&settings, Auction::new())
        .unwrap();
    builder.set_scheduler(move || scheduler.clone());
    builder.invoke_data_path(&settings.process).unwrap()
}

/// Starts a client whose driver runs on the members' thread, so that a bid waits for no other
/// thread.
fn client_beside(members: &mut Vec<Invoked>, dir: &Path) -> Client {
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(dir.to_owned());
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    members.push(builder.invoke_data_path(&settings.process).unwrap());
    thread::scope(|scope| {
        let launch = scope.spawn(|| Client::launch(Context::new(dir), Handlers::default()));
        turn_until(members, || launch.is_finished().then_some(()));
        launch.join().unwrap().unwrap()
    })
}

/// Runs the duty cycles of all members until they are idle and `there` returns a value.
fn turn_until<T>(members: &mut [Invoked], mut there: impl FnMut() -> Option<T>) -> T {
    loop {
        let cycles = members.iter_mut().map(|member| member.cycle().unwrap());
        let working = cycles.filter(|cycled| *cycled != CycleStatus::Worked(0));
        if working.count() == 0
            && let Some(it) = there()
        {
            return it;
        }
    }
}

fn place_bid(members: &mut [Invoked], aeron: &Aeron, cluster: &mut ClusterClient, id: i64) {
    let bid = Bid {
        id,
        customer_id: 1,
        price: id,
    };
    cluster.begin(&bid.encode(32), Now::read());
    turn_until(members, || {
        cluster
            .poll(aeron, Now::read(), |_| {})
            .unwrap()
            .map(|_| ())
    });
}

/// Returns the total datagrams, system calls, io_uring entries, duty cycles and empty duty cycles of all members so far.
fn spent(members: &[Invoked], scheduler: &CountingScheduler) -> [u64; 5] {
    let [duty_cycles, empty] = scheduler.counts();
    let sum = |of: fn(IoWork) -> u64| members.iter().map(|it| of(io_work(it).unwrap().1)).sum();
    [
        sum(|it| it.datagrams_sent),
        sum(|it| it.system_calls),
        sum(|it| it.ring_entries),
        duty_cycles,
        empty,
    ]
}

/// The members do not sync. Bids are sent one at a time, which is the most expensive case. The five datagrams are the log
/// entry to two followers, their two append positions, and the answer. The commit position is held back.
#[test]
fn a_bid_costs_three_members_five_datagrams() {
    let shared = [
        ("process", "threading_mode = \"SHARED\""),
        ("archive", "file_sync_level = 0"),
    ];
    let nodes = Nodes::configure(
        "node-budgets",
        None,
        3,
        &[&LONG_TIMEOUTS[..], &shared].concat(),
    );
    let dir = FreshDir::in_shm("node-budgets-client");
    let scheduler = CountingScheduler::default();
    let mut members: Vec<_> = (0..3)
        .map(|id| invoked(&nodes, id, scheduler.clone()))
        .collect();
    let client = client_beside(&mut members, &dir.join("driver"));
    let mut connect = Connect::new(context(&nodes.ingress_endpoints), Now::read()).unwrap();
    let session = turn_until(&mut members, || {
        connect.poll(client.aeron(), Now::read()).unwrap()
    });
    let mut cluster = ClusterClient::from(session);
    let mut costs = [const { Vec::new() }; 5];
    for id in 0..BIDS {
        let before = spent(&members[..3], &scheduler);
        place_bid(&mut members, client.aeron(), &mut cluster, id);
        for (at, after) in spent(&members[..3], &scheduler).into_iter().enumerate() {
            costs[at].push(after - before[at]);
        }
    }
    // Periodic heartbeats add to the cost of some bids, so take the 10th percentile.
    let [datagrams, calls, entries, duty_cycles, empty] = costs.map(|mut costs| {
        costs.sort_unstable();
        costs[costs.len() / 10]
    });
    say(&format!(
        "a bid: {datagrams} datagrams, {calls} system calls, {entries} ring entries, \
         {duty_cycles} duty cycles, {empty} of them empty"
    ));
    assert!((3..=5).contains(&datagrams), "{datagrams}");
    assert!(duty_cycles <= 34 && empty <= 16, "{duty_cycles}, {empty}");
    // Without io_uring every duty cycle makes a system call, and the number of cycles depends on
    // timing.
    if io_work(&members[0]).unwrap().0 == "io_uring" {
        assert!(calls <= 13 && entries <= 4, "{calls}, {entries}");
    }
}

#[test]
fn a_synced_bid_is_one_direct_write_on_the_ring_unless_a_setting_forbids_that() {
    let buffered = ("archive", "write_mode = \"buffered\"");
    for more in [&[][..], &[buffered]] {
        let settings = [&LONG_TIMEOUTS[..], more].concat();
        let nodes = Nodes::configure("node-synced-bids", None, 1, &settings);
        let dir = FreshDir::in_shm("node-synced-bids-client");
        let mut members = vec![invoked(&nodes, 0, CountingScheduler::default())];
        let client = client_beside(&mut members, &dir.join("driver"));
        let mut connect = Connect::new(context(&nodes.ingress_endpoints), Now::read()).unwrap();
        let mut cluster = ClusterClient::from(turn_until(&mut members, || {
            connect.poll(client.aeron(), Now::read()).unwrap()
        }));
        // The first request is preceded by the client's binding.
        place_bid(&mut members, client.aeron(), &mut cluster, BIDS);
        let before = io_work(&members[0]).unwrap().1.ring_direct_writes;
        for id in 0..BIDS {
            place_bid(&mut members, client.aeron(), &mut cluster, id);
        }
        let (backend, work) = io_work(&members[0]).unwrap();
        let writes = (work.ring_direct_writes - before).cast_signed();
        let is_direct = more.is_empty() && OsDisk.overwrites_in_place(&nodes.archive_dir(0));
        let has_note = nodes.archive_dir(0).join("mapped-recording.note").exists();
        assert_eq!(has_note, is_direct, "{more:?}");
        assert_eq!(writes > 0, is_direct && backend == "io_uring", "{more:?}");
        assert!(writes <= BIDS, "{writes}");
    }
}
