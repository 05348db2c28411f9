//! Tests a node with two in-process services. The program runs the duty cycles of one service, and
//! stops doing so for a while (08 §5.5). Client messages are bids to the example auction service.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use taranis_cluster::{
    admin::local::Member,
    client::ClientEvent,
    node::{AgentThread, Flag, Invoked, NodeBuilder, NodeSettings},
};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    invoker::CycleStatus,
    testing::{FreshDir, free_ports, until},
};
use taranis_transport::client::{Aeron, Client, Context, Handlers};

use crate::{
    auction::Auction,
    bid::{Bid, SESSIONS_OWN},
    bidder::{connect, context},
    tally::{Tally, TallyCounts},
};

const BIDS: i64 = 1_000;

fn settings(shm: &FreshDir, disk: &FreshDir, ports: &[u16]) -> NodeSettings {
    let endpoints = ports.iter().map(|port| format!("127.0.0.1:{port}"));
    let endpoints: Vec<_> = endpoints.collect();
    let flags = [
        format!("driver.dir={}", shm.join("driver").display()),
        "driver.ipc_term_buffer_length=1m".to_owned(),
        format!("archive.dir={}", disk.join("archive").display()),
        "archive.segment_file_length=4m".to_owned(),
        format!("cluster.dir={}", disk.join("cluster").display()),
        "cluster.log_channel=aeron:udp?term-length=1m".to_owned(),
        format!("cluster.members=0,{}", endpoints.join(",")),
        "cluster.service_count=2".to_owned(),
    ];
    let flags = flags.map(|text| Flag::parse(&text).unwrap());
    NodeSettings::load(&[], |_| None, &flags).unwrap()
}

fn run_duty_cycle(node: &mut Invoked) {
    let CycleStatus::Worked(work) = node.cycle().unwrap() else {
        panic!("the node has ended: {:?}", node.reason());
    };
    if work == 0 {
        thread::yield_now();
    }
}

/// Sends bids and counts the answers in `answered`. One extra increment first signals that the
/// client has connected.
fn bid(driver: &FreshDir, ports: &[u16], answered: &AtomicUsize) {
    let client = Client::launch(Context::new(driver.join("driver")), Handlers::default());
    let context = context(&format!("0=127.0.0.1:{}", ports[0]));
    let mut cluster = connect(client.unwrap(), context);
    let count = |event: ClientEvent<'_>| {
        if matches!(event, ClientEvent::Message { .. }) {
            answered.fetch_add(1, Ordering::Relaxed);
        }
    };
    answered.fetch_add(1, Ordering::Relaxed);
    for number in 1..=BIDS {
        let bid = Bid {
            id: SESSIONS_OWN + number,
            customer_id: 1,
            price: number,
        };
        cluster.offer(&bid.encode(64), count).unwrap();
    }
    until("all bids are answered", || {
        cluster.poll(count).unwrap();
        (answered.load(Ordering::Relaxed) > BIDS as usize).then_some(())
    });
    cluster.close();
}

#[test]
fn a_service_goes_on_for_a_window_while_another_is_stalled_and_both_catch_up_later() {
    let test = "node-still-service";
    let (shm, disk, ports) = (
        FreshDir::in_shm(test),
        FreshDir::on_disk(test),
        free_ports(5),
    );
    let settings = settings(&shm, &disk, &ports);
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.add_archive(&settings).unwrap();
    let auction = Tally::new(Some(Box::new(Auction::new())), Default::default());
    builder
        .add_member(&settings, Some(Box::new(auction)))
        .unwrap();
    for (id, allowed) in [
        (0, "that no other service"),
        (2, "less than service_count=`2`"),
    ] {
        let refused = Box::new(Tally::new(None, Default::default()));
        let refused = builder.add_service_as(&settings, id, refused).unwrap_err();
        let text = refused.to_string();
        assert!(
            text.starts_with(&format!("cluster.service_id=`{id}`")),
            "{text}"
        );
        assert!(text.contains(allowed), "{text}");
    }
    let second = Tally::new(None, Default::default());
    builder
        .add_service_as(&settings, 1, Box::new(second))
        .unwrap();
    let mut node = builder.invoke(&settings.process, &["service-1"]).unwrap();

    let observer = Context::new(shm.join("driver"));
    let observer = Client::launch(observer, Handlers::default()).unwrap();
    let shown = |id| TallyCounts::of(observer.aeron().counters(), id).unwrap();
    let answered = AtomicUsize::new(0);
    thread::scope(|scope| {
        let client = scope.spawn(|| bid(&shm, &ports, &answered));
        // Run the second service until the client has connected, because no leader is established
        // until all services have joined the log. After that, the service stands still.
        while answered.load(Ordering::Relaxed) == 0 && !client.is_finished() {
            run_duty_cycle(&mut node);
        }
        until("a bid is answered that only one service has", || {
            (answered.load(Ordering::Relaxed) > shown(1).count as usize + 1).then_some(())
        });
        // The other bids are held back until the service goes on.
        assert!(shown(0).count < BIDS, "{:?}", shown(0));
        while !client.is_finished() {
            run_duty_cycle(&mut node);
        }
        client.join().unwrap();
    });
    let described = Member::find(&shm.join("driver"), None).unwrap().describe();
    assert!(described.to_text().contains("\n\nservice_id  log_position"));
    until("the second service has caught up", || {
        run_duty_cycle(&mut node);
        (shown(0) == shown(1) && shown(1).count == BIDS && shown(1).left == 0).then_some(())
    });
    node.stop("the test is done");
    assert_eq!(node.wait().unwrap().by, "program");
}

/// An agent that closes only once the Aeron clients of both services have closed.
struct LateToClose(Aeron);

impl Agent for LateToClose {
    fn name(&self) -> &'static str {
        "late"
    }

    fn do_work(&mut self, _: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(WorkStatus::Worked(0))
    }

    fn close_work(&mut self, _: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let is_open = |id| TallyCounts::of(self.0.counters(), id).is_some();
        Ok(if is_open(0) || is_open(1) {
            WorkStatus::Worked(0)
        } else {
            WorkStatus::Finished
        })
    }
}

#[test]
fn invoked_agents_stop_in_order_although_their_clients_close_first() {
    let test = "node-late-close";
    let (shm, disk) = (FreshDir::in_shm(test), FreshDir::on_disk(test));
    let settings = settings(&shm, &disk, &free_ports(5));
    let tally = || Box::new(Tally::new(None, Default::default()));
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.add_archive(&settings).unwrap();
    builder.add_member(&settings, Some(tally())).unwrap();
    builder.add_service_as(&settings, 1, tally()).unwrap();
    builder
        .add_agent(
            &settings,
            "late",
            AgentThread::Beside("service-1"),
            LateToClose,
        )
        .unwrap();
    let roles = ["consensus", "service", "service-1"];
    let mut node = builder.invoke(&settings.process, &roles).unwrap();

    let observer = Context::new(shm.join("driver"));
    let observer = Client::launch(observer, Handlers::default()).unwrap();
    until("the member serves", || {
        run_duty_cycle(&mut node);
        let has_started = |id| TallyCounts::of(observer.aeron().counters(), id).is_some();
        let serves = node.status().is_some_and(|it| it.is_serving);
        (serves && has_started(0) && has_started(1)).then_some(())
    });
    node.stop("the test is done");
    assert_eq!(node.wait().unwrap().by, "program");
}
