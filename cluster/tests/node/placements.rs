//! Runs the same cluster scenario with different threading modes and write modes (01 §13.4;
//! 04 §3.1; 07 §3).

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use taranis_cluster::node::{Flag, Invoked, NodeBuilder, NodeSettings};
use taranis_runtime::invoker::CycleStatus;

use crate::{
    bidder::Bidder,
    harness::{DEDICATED, Nodes},
    kills::kill_one,
};

fn a_killed_leader_loses_nothing(test: &str, more: &[(&str, &str)]) {
    let mut nodes = Nodes::start(test, 3, more);
    nodes.await_first_leader();
    let bidder = Bidder::start(test, &nodes, 32..=2_000);
    let leader = nodes.await_leader();
    kill_one(&mut nodes, &bidder, leader);
}

#[test]
fn nodes_with_a_thread_for_each_agent_survive_a_killed_leader() {
    a_killed_leader_loses_nothing("node-dedicated", &[DEDICATED]);
}

#[test]
fn nodes_on_one_core_survive_a_killed_leader() {
    let mode = "threading_mode = \"ONE_CORE\"";
    a_killed_leader_loses_nothing("node-one-core", &[("process", mode)]);
}

#[test]
fn nodes_that_write_their_log_directly_survive_a_killed_leader() {
    let mode = "write_mode = \"direct\"";
    a_killed_leader_loses_nothing("node-direct", &[("archive", mode)]);
}

/// Creates a node's consensus module, whose duty cycles the caller runs. The module gets a separate
/// directory, because the service uses the node's cluster directory.
fn module_of(nodes: &Nodes, id: usize) -> Invoked {
    nodes.until("the node's driver is there", || nodes.counter(id, 0));
    let directory = nodes.cluster_dir(id).with_extension("module");
    let flags = [
        "cluster.module=own".to_owned(),
        format!("cluster.dir={}", directory.display()),
    ];
    let flags = flags.map(|text| Flag::parse(&text).unwrap());
    let files = [nodes.config(id).to_owned()];
    let settings = NodeSettings::load(&files, |_| None, &flags).unwrap();
    let mut builder = NodeBuilder::new().unwrap();
    builder.add_member(&settings, None).unwrap();
    builder.invoke(&settings.process, &["consensus*"]).unwrap()
}

fn turn(module: &mut Invoked) -> usize {
    match module.cycle().unwrap() {
        CycleStatus::Worked(work) => work,
        CycleStatus::Ended => 0,
    }
}

/// Runs the duty cycles of all modules on this thread until `watch` returns on another thread.
fn invoke_while<T: Send>(modules: &mut [Option<Invoked>], watch: impl FnOnce() -> T + Send) -> T {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let watching = scope.spawn(|| {
            let over = SetOnDrop(&is_over);
            let seen = watch();
            drop(over);
            seen
        });
        while !is_over.load(Ordering::Acquire) {
            let work: usize = modules.iter_mut().flatten().map(turn).sum();
            if work == 0 {
                thread::yield_now();
            }
        }
        watching.join().unwrap()
    })
}

/// A guard that sets the flag when it is dropped, even if `watch` panics.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Each node's driver, archive and service run in a child process. This thread runs all three
/// consensus modules.
#[test]
fn consensus_modules_that_a_test_invokes_on_its_own_thread_survive_a_killed_leader() {
    let subscriber = tracing_subscriber::fmt().with_test_writer().finish();
    let _subscriber_guard = tracing::subscriber::set_default(subscriber);
    let alone = [("cluster", "module = \"none\"")];
    let mut nodes = Nodes::start("node-invoked", 3, &alone);
    let mut modules: Vec<_> = (0..3).map(|id| Some(module_of(&nodes, id))).collect();
    let leader = invoke_while(&mut modules, || nodes.await_first_leader());
    let bidder = Bidder::start("node-invoked", &nodes, 32..=288);
    invoke_while(&mut modules, || bidder.await_more(&nodes, 400));
    modules[leader] = None;
    nodes.kill(leader);
    invoke_while(&mut modules, || bidder.await_more(&nodes, 400));
    nodes.start_node(leader);
    modules[leader] = Some(module_of(&nodes, leader));
    invoke_while(&mut modules, || {
        bidder.await_more(&nodes, 400);
        bidder.hold_and_compare(&nodes);
    });
    for module in modules.into_iter().flatten() {
        module.stop("the test is done");
        assert_eq!(module.wait().unwrap().by, "program");
    }
}

#[test]
fn an_unknown_role_is_refused_with_the_list_of_known_roles() {
    let builder = NodeBuilder::new().unwrap();
    let settings = NodeSettings::default();
    let refused = builder.invoke(&settings.process, &["consensus*", "chores"]);
    let text = refused.err().unwrap().to_string();
    let expected =
        "lists role `consensus*`, which is not one of [\"chores\", \"resolver\", \"signals\"]";
    assert!(text.ends_with(expected), "{text}");
}
