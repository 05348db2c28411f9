//! Tests of an application's own agents and background work, on a node in this process.

use std::{
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::Duration,
};

use taranis::{
    IdleStrategy, Now,
    cluster::{ClientSession, Cluster, ClusteredService, ServiceError},
    node::{AgentThread, NodeBuilder, NodeSettings, ThreadingMode},
    runtime::{
        agent::{Agent, Fault, WorkStatus},
        cycle::Cycle,
    },
};
use taranis_cluster::node::metrics::agents::AgentTable;
use taranis_runtime::{
    pin,
    testing::{TIMEOUT, until},
};

use crate::programs::Fixture;

/// The place where something has run.
type Place = (thread::ThreadId, Vec<pin::Core>);

fn place() -> Place {
    (thread::current().id(), pin::present_cores())
}

/// Reports its thread, as an agent in its first duty cycle, and as a service in three background calls.
struct Reporter(Option<Sender<Place>>, u8);

impl Agent for Reporter {
    fn name(&self) -> &str {
        "reporter"
    }

    fn do_work(&mut self, _: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if let Some(sender) = self.0.take() {
            sender.send(place()).map_err(Fault::stop)?;
        }
        Ok(WorkStatus::Worked(0))
    }
}

impl ClusteredService for Reporter {
    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn do_background_work(&mut self, _: Now) -> Option<Duration> {
        self.1 += 1;
        if self.1 == 3 {
            self.0.take()?.send(place()).ok()?;
        }
        self.0.as_ref().map(|_| Duration::from_millis(1))
    }
}

fn settings(fixture: &Fixture, mode: ThreadingMode) -> NodeSettings {
    NodeSettings::default()
        .with_members(fixture.members.parse().unwrap())
        .with_data_dir(fixture.disk.path())
        .with_aeron_dir(fixture.shm.join("driver"))
        .with_term_length("64k".parse().unwrap())
        .with_threading_mode(mode)
}

#[test]
fn an_agent_runs_beside_the_service_or_on_its_own_thread_in_every_mode() {
    use ThreadingMode::{Dedicated, OneCore, Shared};
    let core = pin::present_cores()[0];
    for (mode, is_invoked) in [
        (Dedicated, false),
        (Shared, false),
        (OneCore, false),
        (Dedicated, true),
    ] {
        let fixture = Fixture::new("user-agents");
        let settings = settings(&fixture, mode);
        let (sender, service) = mpsc::channel();
        let mut builder = NodeBuilder::new()
            .unwrap()
            .with_member(&settings, Reporter(Some(sender), 0))
            .unwrap();
        let [beside, own, pinned] = [
            ("beside", AgentThread::Beside("service")),
            ("own", AgentThread::Own(IdleStrategy::BACKOFF)),
            ("pinned", AgentThread::Pinned(core, IdleStrategy::BACKOFF)),
        ]
        .map(|(role, thread)| {
            let (sender, receiver) = mpsc::channel();
            builder
                .add_agent(&settings, role, thread, |_| Reporter(Some(sender), 0))
                .unwrap();
            receiver
        });
        let [service, beside, own, pinned] = if is_invoked {
            let mut node = builder.invoke(&settings.process, &["service*"]).unwrap();
            let mut cycle = |receiver: &Receiver<_>| node.cycle().map(|_| receiver.try_recv().ok());
            let places =
                [service, beside, own, pinned].map(|it| until("it runs", || cycle(&it).unwrap()));
            assert_eq!(places[0].0, thread::current().id());
            places
        } else {
            let node = builder.run(&settings.process).unwrap();
            let places = [service, beside, own, pinned].map(|it| it.recv_timeout(TIMEOUT).unwrap());
            node.stop().unwrap();
            places
        };
        assert_eq!(beside.0, service.0, "{mode:?}");
        assert!(
            own.0 != service.0 && pinned.0 != service.0 && own.0 != pinned.0,
            "{mode:?}"
        );
        assert_eq!(pinned.1, [core]);
        assert_eq!(
            own.1.contains(&core),
            pin::present_cores().len() == 1,
            "{mode:?}"
        );
    }
}

/// Returns a member whose data path has the last core, and that core, if there is another one.
fn with_data_path_core(fixture: &Fixture) -> Option<(NodeSettings, pin::Core)> {
    let [_, .., core] = pin::present_cores()[..] else {
        taranis_runtime::testing::skip::left_out("there is only one core");
        return None;
    };
    let mut settings = settings(fixture, ThreadingMode::Dedicated);
    let number = core.0.to_string();
    settings.set("process.data_path_core", &number).unwrap();
    Some((settings, core))
}

#[test]
fn an_agent_beside_the_service_runs_on_the_core_of_the_data_path() {
    for is_invoked in [false, true] {
        let fixture = Fixture::new("user-data-path-core");
        let Some((settings, core)) = with_data_path_core(&fixture) else {
            return;
        };
        let (sender, service) = mpsc::channel();
        let mut builder = NodeBuilder::new()
            .unwrap()
            .with_member(&settings, Reporter(Some(sender), 0))
            .unwrap();
        let [beside, own] = [
            ("beside", AgentThread::Beside("receiver")),
            ("own", AgentThread::Own(IdleStrategy::BACKOFF)),
        ]
        .map(|(role, thread)| {
            let (sender, receiver) = mpsc::channel();
            builder
                .add_agent(&settings, role, thread, |_| Reporter(Some(sender), 0))
                .unwrap();
            receiver
        });
        let [service, beside, own] = if is_invoked {
            let mut node = builder.invoke_data_path(&settings.process).unwrap();
            let before = pin::present_cores();
            let run = move || {
                let mut cycle = |it: &Receiver<_>| node.cycle().map(|_| it.try_recv().ok());
                [service, beside, own].map(|it| until("it runs", || cycle(&it).unwrap()))
            };
            let places = thread::scope(|scope| scope.spawn(run).join()).unwrap();
            assert_eq!(pin::present_cores(), before, "only the loop is pinned");
            places
        } else {
            let node = builder.run(&settings.process).unwrap();
            let places = [service, beside, own].map(|it| it.recv_timeout(TIMEOUT).unwrap());
            node.stop().unwrap();
            places
        };
        assert_eq!(service.1, [core], "{is_invoked}");
        assert_eq!(beside, service, "{is_invoked}");
        assert!(!own.1.contains(&core), "{is_invoked}");
    }
}

#[test]
fn the_data_path_is_neither_split_nor_shares_its_core() {
    for is_split in [false, true] {
        let fixture = Fixture::new("user-data-path-rival");
        let Some((settings, core)) = with_data_path_core(&fixture) else {
            return;
        };
        let mut builder = NodeBuilder::new()
            .unwrap()
            .with_member(&settings, Reporter(None, 0))
            .unwrap();
        let (refusal, expected) = if is_split {
            let node = builder.invoke(&settings.process, &["consensus*"]);
            (node.err(), "is not invoked; call `invoke_data_path`")
        } else {
            let pinned = AgentThread::Pinned(core, IdleStrategy::BACKOFF);
            let added = builder.add_agent(&settings, "rival", pinned, |_| Reporter(None, 0));
            added.unwrap();
            let node = builder.run(&settings.process);
            (node.err(), "`rival` is pinned to core")
        };
        let refusal = refusal.unwrap().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

/// Fails in its first three duty cycles.
struct Troubled(u8);

impl Agent for Troubled {
    fn name(&self) -> &str {
        "troubled"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        cycle.wake.tick(cycle.now);
        self.0 = self.0.saturating_add(1);
        match self.0 {
            ..=3 => Err(Fault::count("the feed has a gap")),
            _ => Ok(WorkStatus::Worked(0)),
        }
    }
}

#[test]
fn the_errors_of_each_agent_are_counted_under_its_role() {
    let fixture = Fixture::new("user-agent-errors");
    let settings = settings(&fixture, ThreadingMode::Shared);
    let mut builder = NodeBuilder::new()
        .unwrap()
        .with_member(&settings, Reporter(None, 0))
        .unwrap();
    for (role, thread, cycles) in [
        ("beside", AgentThread::Beside("service"), 0),
        ("namesake", AgentThread::Beside("service"), 2),
        ("own", AgentThread::Own(IdleStrategy::BACKOFF), 1),
    ] {
        let added = builder.add_agent(&settings, role, thread, |_| Troubled(cycles));
        added.unwrap();
    }
    let node = builder.run(&settings.process).unwrap();
    let table = AgentTable::open(&fixture.shm.join("driver")).unwrap();
    until("all errors are counted", || {
        let failed = table.read().into_iter().filter(|it| it.faults > 0);
        let counts: Vec<_> = failed
            .map(|it| format!("{} {}", it.role, it.faults))
            .collect();
        (counts == ["beside 3", "namesake 1", "own 2"]).then_some(())
    });
    node.stop().unwrap();
}

#[test]
fn a_role_or_a_place_that_cannot_be_is_refused_with_what_is_allowed() {
    let fixture = Fixture::new("user-roles");
    let settings = settings(&fixture, ThreadingMode::Shared);
    let mut builder = NodeBuilder::new()
        .unwrap()
        .with_member(&settings, Reporter(None, 0))
        .unwrap();
    let mut add = |role, thread| builder.add_agent(&settings, role, thread, |_| Reporter(None, 0));
    let beside = AgentThread::Beside("service");
    add("gateway", beside).unwrap();
    for (role, thread, expected) in [
        ("gateway", beside, "no other agent has"),
        ("", beside, "letters, digits and hyphens"),
        ("gate way\x1b", beside, "`gate way\\u{1b}`"),
        ("service-2", beside, "nor begin with"),
        ("feed", AgentThread::Beside("servcie"), "\"gateway\""),
        (
            "feed",
            AgentThread::Pinned(pin::Core(1_000), IdleStrategy::BACKOFF),
            "1000",
        ),
    ] {
        let text = add(role, thread).unwrap_err().to_string();
        assert!(text.contains(expected), "{text}");
    }
    add("feed", AgentThread::Beside("gateway")).unwrap();
}
