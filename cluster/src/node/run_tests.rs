//! Tests of a node's threads and of its shutdown.

use std::{thread, time::Duration};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    halt::{Cause, Halt, with_cause},
    mem::RegionMapper,
    scheduler::Scheduler,
    testing::{FreshDir, wait_for},
};
use taranis_transport::{
    client::{DriverState, driver_state, request_driver_termination},
    driver::TerminationRule,
};

use super::{NodeBuilder, NodeSettings, Process};

/// A stand-in for the conductor that fails in its first duty cycle.
struct Failing(fn() -> Result<WorkStatus, Fault>);

impl Agent for Failing {
    fn name(&self) -> &str {
        "conductor"
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        (self.0)()
    }
}

/// An application that embeds a node does not call `wait` at once, but must learn of failures.
#[test]
fn a_fault_and_a_panic_are_reported_before_wait_is_called() {
    let fault: fn() -> Result<WorkStatus, Fault> = || Err(Fault::stop("out of counters"));
    let panic: fn() -> Result<WorkStatus, Fault> = || panic!("a bug");
    for (failure, why) in [(fault, "out of counters"), (panic, "panicked: a bug")] {
        let mut builder = NodeBuilder::without_signals();
        builder
            .agents
            .push(("conductor", Box::new(Failing(failure))));
        let running = builder.run(&Process::default()).unwrap();
        let mut looks = 0;
        let reason = loop {
            if let Some(reason) = running.reason() {
                break reason;
            }
            looks += 1;
            assert!(looks < 10_000, "the failure was not reported");
            thread::park_timeout(Duration::from_millis(1));
        };
        assert_eq!(
            (reason.by.as_str(), reason.why.as_str()),
            ("conductor", why)
        );
        let ended = running.wait().unwrap_err().to_string();
        assert!(ended.contains(why), "{ended}");
    }
}

/// An agent that requests a shutdown, and then fails with this cause while closing.
struct FailingAtTheEnd(Halt, Cause);

impl Agent for FailingAtTheEnd {
    fn name(&self) -> &str {
        "archive"
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        // The name of whoever asks must not change how the node stops.
        self.0.request("client", "enough");
        Ok(WorkStatus::Worked(0))
    }

    fn close_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Err(with_cause(Fault::stop("the disk is gone"), self.1))
    }
}

#[test]
fn a_requested_shutdown_that_fails_is_reported_as_a_fault() {
    let mut builder = NodeBuilder::without_signals();
    let agent = Box::new(FailingAtTheEnd(builder.halt(), Cause::Other));
    builder.agents.push(("archive-conductor", agent));
    let running = builder.run(&Process::default()).unwrap();
    let ended = running.wait().unwrap_err().to_string();
    assert!(ended.contains("the disk is gone"), "{ended}");
}

#[test]
fn a_stop_for_a_client_is_no_fault_although_the_shutdown_has_begun() {
    let mut builder = NodeBuilder::without_signals();
    let agent = Box::new(FailingAtTheEnd(builder.halt(), Cause::ClientRequest));
    builder.agents.push(("conductor", agent));
    let running = builder.run(&Process::default()).unwrap();
    assert_eq!(running.wait().unwrap().why, "enough");
}

#[test]
fn a_client_terminates_an_embedded_driver_without_a_fault_whoever_asks_first() {
    for first in ["client", "signal"] {
        let fresh = FreshDir::in_shm(&format!("run-terminated-{first}"));
        let (dir, files) = (fresh.join("driver"), RegionMapper::of_files());
        let mut settings = NodeSettings::default();
        settings.driver.dir = Some(dir.clone());
        settings.driver.termination_validator = TerminationRule::Allow;
        let mut builder = NodeBuilder::without_signals();
        builder.add_driver(&settings).unwrap();
        let halt = builder.halt();
        let running = builder.run(&settings.process).unwrap();
        if first == "signal" {
            halt.request("signal", "SIGTERM");
        }
        assert!(request_driver_termination(&files, &dir, b"").unwrap());
        wait_for("the driver stops", || {
            driver_state(&files, &dir, 60_000_000_000, Now::read()).unwrap()
                == DriverState::Inactive
        });
        halt.request("signal", "SIGTERM");
        assert_eq!(running.wait().unwrap().by, first);
    }
}

#[test]
fn the_threads_of_a_node_use_its_scheduler() {
    use taranis_runtime::{
        mem::Word64,
        scheduler::{self, RoundRobin},
    };

    struct Counting(Word64);

    impl Scheduler for Counting {
        fn run_cycle(&mut self, agents: &mut scheduler::Agents<'_>) {
            self.0.fetch_add(1);
            RoundRobin::default().run_cycle(agents);
        }
    }

    let cycles = Word64::alone(0);
    let (mut builder, shared) = (NodeBuilder::without_signals(), cycles.clone());
    builder.set_scheduler(move || Counting(shared.clone()));
    let running = builder.run(&Process::default()).unwrap();
    wait_for("the scheduler runs", || cycles.load_acquire() > 0);
    running.stop().unwrap();
}
