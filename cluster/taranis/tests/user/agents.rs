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
    pin,
    runtime::{
        agent::{Agent, Fault, WorkStatus},
        cycle::Cycle,
        testing::{TIMEOUT, until},
    },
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
        let mut builder = NodeBuilder::for_member(&settings, Reporter(Some(sender), 0)).unwrap();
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

#[test]
fn a_role_or_a_place_that_cannot_be_is_refused_with_what_is_allowed() {
    let fixture = Fixture::new("user-roles");
    let settings = settings(&fixture, ThreadingMode::Shared);
    let mut builder = NodeBuilder::for_member(&settings, Reporter(None, 0)).unwrap();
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
