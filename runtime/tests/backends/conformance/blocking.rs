//! Conformance tests for blocking operations, such as opening a file, which every I/O backend must
//! pass. The operations run either inline or in a worker agent on another thread.

use std::{net::Ipv4Addr, path::PathBuf, thread};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Rng},
    halt::Halt,
    invoker::{CycleStatus, Invoker},
    io::{
        BlockingOp, BlockingOps, BlockingWorker, FileAccess, Opening, Outcome, plain::PlainBackend,
    },
    mem::RegionMapper,
};

use super::{Make, directory, run_here};
use crate::seat::ScriptedAgents;

pub(crate) fn does_blocking_ops_inline(make: Make) {
    let mut seats = ScriptedAgents::new(1, make(None));
    lists_what_was_made(&mut seats);
    lists_the_loopback_interface(&mut seats);
}

pub(crate) fn a_desk_on_another_thread_does_blocking_ops(make: Make) {
    let (worker, counter) = BlockingWorker::new();
    let halt = Halt::new();
    let theirs = halt.clone();
    thread::scope(|scope| {
        scope.spawn(move || serve(worker, theirs));
        let mut seats = ScriptedAgents::new(1, make(Some(counter)));
        lists_what_was_made(&mut seats);
        halt.request("test", "done");
    });
}

/// A lookup at an unresponsive DNS server takes many seconds, and must not delay file operations.
pub(crate) fn a_slow_look_up_holds_up_no_other_blocking_op(make: Make) {
    let (worker, counter) = BlockingWorker::new();
    // The DNS worker is not run yet, which simulates a slow lookup.
    let (resolver, counter) = counter.with_resolver();
    let halt = Halt::new();
    let [theirs, its] = [halt.clone(), halt.clone()];
    thread::scope(|scope| {
        scope.spawn(move || serve(worker, theirs));
        let mut seats = ScriptedAgents::new(1, make(Some(counter)));
        let host = "localhost".to_owned();
        let lookup = seats.turn(0, |cycle| {
            BlockingOps::of(cycle)
                .ask(BlockingOp::Resolve { host })
                .unwrap()
        });
        lists_what_was_made(&mut seats);
        scope.spawn(move || serve(resolver, its));
        let found = seats.outcome(0, lookup);
        assert!(matches!(found, Outcome::Addresses(_)), "{found:?}");
        halt.request("test", "done");
    });
}

/// Operations that are pending when the worker stops, or requested later, are still performed. This
/// matters because all threads close at once after an error.
pub(crate) fn no_blocking_op_is_lost_when_the_desk_ends(make: Make) {
    let (worker, counter) = BlockingWorker::new();
    let mut seats = ScriptedAgents::new(1, make(Some(counter)));
    let directory = directory("closed-desk");
    let (path, file) = (directory.path.clone(), directory.path.join("file"));
    let tickets = seats.turn(0, move |cycle| {
        let opening = Opening::New { len: 1 };
        let blocking_ops = [
            BlockingOp::CreateDirectory { path },
            BlockingOp::OpenFile {
                path: file.clone(),
                access: FileAccess::Buffered,
                opening,
            },
            BlockingOp::Unlink { path: file },
        ];
        blocking_ops.map(|blocking_op| BlockingOps::of(cycle).ask(blocking_op).unwrap())
    });
    seats.cycle();
    let halt = Halt::new();
    // The first agent keeps running, so the thread and the closed worker stay alive.
    let mut theirs = invoker(vec![Box::new(IdleAgent), Box::new(worker)], halt.clone());
    halt.request("test", "the worker closes");
    assert!(matches!(theirs.cycle().unwrap(), CycleStatus::Worked(_)));
    let [made, opened, unlinked] = tickets.map(|ticket| seats.outcome(0, ticket));
    assert!(matches!(made, Outcome::Done), "{made:?}");
    assert!(matches!(opened, Outcome::File(_)), "{opened:?}");
    assert!(matches!(unlinked, Outcome::Done), "{unlinked:?}");
    let path = directory.path.clone();
    let left = seats.ask(0, BlockingOp::ReadDirectory { path });
    assert!(
        matches!(&left, Outcome::Entries(left) if left.is_empty()),
        "done in the order they were asked: {left:?}"
    );
}

/// Operations that an agent requests in its last duty cycles are performed although no completion
/// is delivered, even if its thread ends before the worker closes.
pub(crate) fn completes_requests_at_shutdown(make: Make) {
    for has_worker in [false, true] {
        let directory = directory("last-wish");
        let paths = ["last-turn", "closing"].map(|name| directory.path.join(name));
        let agent = ClosingAgent {
            paths: paths.clone(),
        };
        let (worker, counter) = BlockingWorker::new();
        let halt = Halt::new();
        let mut theirs = invoker(vec![Box::new(worker)], halt.clone());
        theirs.cycle().unwrap();
        run_here(vec![Box::new(agent)], make(has_worker.then_some(counter)));
        halt.request("test", "the worker closes");
        while theirs.cycle().unwrap() != CycleStatus::Ended {}
        assert!(paths.iter().all(|path| path.is_dir()), "{has_worker}");
    }
}

/// An agent that requests one directory in its only duty cycle, and another when it closes.
struct ClosingAgent {
    paths: [PathBuf; 2],
}

impl ClosingAgent {
    fn ask(&self, which: usize, cycle: &mut Cycle<'_>) {
        let path = self.paths[which].clone();
        BlockingOps::of(cycle)
            .ask(BlockingOp::CreateDirectory { path })
            .unwrap();
    }
}

impl Agent for ClosingAgent {
    fn name(&self) -> &str {
        "testator"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.ask(0, cycle);
        Ok(WorkStatus::Finished)
    }

    fn on_close(&mut self, cycle: &mut Cycle<'_>) {
        self.ask(1, cycle);
    }
}

/// An agent that stays idle until it is closed.
struct IdleAgent;

impl Agent for IdleAgent {
    fn name(&self) -> &str {
        "lingers"
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(WorkStatus::Worked(0))
    }
}

fn lists_what_was_made(seats: &mut ScriptedAgents) {
    let directory = directory("chores");
    for name in ["b", "a"] {
        let path = directory.path.join(name);
        let made = seats.ask(0, BlockingOp::CreateDirectory { path });
        assert!(matches!(made, Outcome::Done), "{made:?}");
    }
    let path = directory.path.clone();
    let Outcome::Entries(entries) = seats.ask(0, BlockingOp::ReadDirectory { path }) else {
        panic!("a directory that is there is listed");
    };
    let names: Vec<_> = entries.iter().map(|entry| &entry.name[..]).collect();
    assert_eq!(names, ["a", "b"]);
}

fn lists_the_loopback_interface(seats: &mut ScriptedAgents) {
    let Outcome::Interfaces(all) = seats.ask(0, BlockingOp::ListInterfaces) else {
        panic!("every machine has interfaces");
    };
    let loopback = all.iter().find(|one| one.address == Ipv4Addr::LOCALHOST);
    let loopback = loopback.unwrap_or_else(|| panic!("{all:?}"));
    assert!(loopback.is_loopback && loopback.index > 0);
    assert_eq!((&loopback.name[..], loopback.prefix_length), ("lo", 8));
}

fn serve(worker: BlockingWorker, halt: Halt) {
    let mut invoker = invoker(vec![Box::new(worker)], halt);
    while invoker.cycle().unwrap() != CycleStatus::Ended {
        invoker.park(100_000).unwrap();
    }
}

pub(crate) fn invoker(agents: Vec<Box<dyn Agent>>, halt: Halt) -> Invoker {
    let backend = Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None)) as _);
    let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
    Invoker::new(agents, backend, Rng::with_seed(2), halt, on_fault)
}
