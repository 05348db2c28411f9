//! Tests that a digest or a snapshot does not stop a sound member, and that the member says what it has left out.

use std::{
    error::Error,
    mem,
    process::{self, Child, ExitCode},
    thread,
    time::Duration,
};

use taranis::{
    Program,
    client::{self, Handlers, SharedClient},
    cluster::Rejection,
    typed::{Context, Data, Service, TestClient, Typed, encode, service_test},
};
use taranis_cluster::admin::local::{AdminCommand, Member};
use taranis_cluster::cli::remote::{Remote, RemoteContext};
use taranis_runtime::{
    signals::Signals,
    testing::{TIMEOUT, until, wait_for},
};

use super::{matrix::captured, service};
use crate::{
    clients::{connect, start_with},
    dev_cluster::{Project, run_child},
    programs::Fixture,
};

/// Declares a chain whose `Clone` is derived, and which is dropped without recursion.
macro_rules! chain {
    ($($test:ident: $(#[$attribute:meta])* $name:ident($link:ty), $wrap:expr, $unwrap:expr;)*) => {$(
        #[derive(Clone, Default, Data)]
        $(#[$attribute])*
        struct $name {
            next: $link,
        }

        impl Drop for $name {
            fn drop(&mut self) {
                while let Some(mut link) = $unwrap(mem::take(&mut self.next)) {
                    mem::swap(&mut self.next, &mut link.next);
                }
            }
        }

        service!($name, u32 => (), |this, _, links| {
            *this = (0..links).fold(Self::default(), |it, _| Self { next: $wrap(it) });
            Ok(())
        });

        #[test]
        fn $test() {
            assert_survives::<$name>(concat!("::", stringify!($name), "`"));
        }
    )*};
}

chain! {
    a_long_chain_of_options_is_not_cloned:
        Boxed(Option<Box<Boxed>>), |it| Some(Box::new(it)), |it: Option<Box<Boxed>>| it;
    a_long_chain_of_lists_is_not_cloned:
        Listed(Vec<Listed>), |it| vec![it], |mut it: Vec<Listed>| it.pop();
    a_long_chain_without_a_name_is_not_cloned: #[data(transparent)]
        Nameless(Option<Box<Nameless>>), |it| Some(Box::new(it)), |it: Option<Box<Nameless>>| it;
}

fn assert_survives<S: Service<Request = u32>>(name: &str) {
    let (failure, log) = captured(|| {
        service_test(Typed::<S>::default).run(|cluster| {
            TestClient::<S>::connect(cluster)?.request(cluster, &1_500_000)?;
            cluster.run_for(Duration::from_secs(3))?;
            cluster.snapshot()
        })
    });
    let is_explained = |text: &str| text.contains(name) && text.contains("nested too deeply");
    let failure = failure.unwrap_err().to_string();
    assert!(is_explained(&failure), "{failure}");
    let mut omissions = log
        .iter()
        .filter(|it| it.1.starts_with("the state of service 0: not checked"));
    assert!(omissions.any(|it| is_explained(&it.1)), "{log:?}");
}

/// It makes a state too long to be hashed without a clone.
const PADDING: usize = 40_000;

/// What the state's own code does, as a lack of memory or a large state would.
#[derive(Clone, Copy, Default, PartialEq, Eq, Data)]
enum Cost {
    #[default]
    None,
    FatalCheck,
    FatalClone,
    SlowClone,
}

#[derive(Default, Data)]
#[data(rebuild = Self::check)]
struct Costly(Cost, String);

impl Costly {
    fn check(&mut self) {
        if self.0 == Cost::FatalCheck {
            process::abort();
        }
    }
}

impl Clone for Costly {
    #[expect(clippy::disallowed_methods, reason = "the clone is to be slow")]
    fn clone(&self) -> Self {
        match self.0 {
            Cost::FatalClone => process::abort(),
            Cost::SlowClone => thread::sleep(Duration::from_millis(1_010)),
            Cost::None | Cost::FatalCheck => {}
        }
        Self(self.0, self.1.clone())
    }
}

service!(Costly, Cost => (), |this, _, cost| {
    *this = Self(cost, "x".repeat(PADDING));
    Ok(())
});

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child() {
    run_child(|arguments| -> Result<ExitCode, Box<dyn Error>> {
        Ok(Program::new(Typed::<Costly>::default).run(arguments))
    });
}

/// A member in a process of its own, which is killed when this is dropped.
pub struct Process(pub Child);

impl Process {
    pub fn spawn(project: &Project, place: &Fixture, id: usize, log: &str) -> Self {
        let arguments = format!(
            "node --aeron-dir {} --set cluster.members={} --set cluster.member_id={id} \
             --set cluster.dir=cluster --set archive.dir=archive \
             --set cluster.log_channel=aeron:udp?term-length=64k --set driver.term_buffer_length=64k \
             --set driver.ipc_term_buffer_length=64k --set process.threading_mode=AUTO",
            place.shm.join("driver").display(),
            place.members
        );
        Self(project.start(&arguments, log))
    }

    fn start(project: &Project, place: &Fixture, log: &str) -> Self {
        let process = Self::spawn(project, place, 0, log);
        wait_for("the member leads", || {
            project.read(log).contains(" leads in term ")
        });
        process
    }

    pub fn await_death(mut self, cause: impl Fn()) {
        let status = until("the member dies", || {
            cause();
            self.0.try_wait().unwrap()
        });
        assert!(!status.success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

pub fn snapshot(place: &Fixture) -> bool {
    let member = Member::find(&place.shm.join("driver"), None).unwrap();
    member.command(AdminCommand::Snapshot, TIMEOUT).is_ok()
}

fn remote(place: &Fixture) -> Remote {
    let mut context = RemoteContext::default();
    context
        .endpoints
        .push(place.ingress["0=".len()..].to_owned());
    Remote::connect(context, Signals::default()).unwrap()
}

/// Waits until the status of the cluster has this text, or no longer has it.
fn await_status(place: &Fixture, text: &str, is_there: bool) {
    let mut remote = remote(place);
    remote.await_health(TIMEOUT).unwrap();
    wait_for(text, || {
        let status = remote.status_after(Duration::from_millis(50)).unwrap();
        status.is_healthy() && status.to_text().contains(text) == is_there
    });
}

fn set_cost(place: &Fixture, cost: Cost) {
    let context = client::Context::new(place.shm.join("driver"));
    let client = SharedClient::launch(context, Handlers::default()).unwrap();
    let mut cluster = connect(&client, place, TIMEOUT);
    cluster.request(&encode(&cost).unwrap()).unwrap();
}

#[test]
fn a_snapshot_that_has_ended_the_process_is_left_out_by_every_later_one() {
    let (project, place) = (
        Project::new("typed::harmless"),
        Fixture::new("typed-fatal-check"),
    );
    let first = Process::start(&project, &place, "first.log");
    set_cost(&place, Cost::FatalCheck);
    let member = Member::find(&place.shm.join("driver"), None).unwrap();
    // The command has no answer, and is withdrawn if the member is slow to take it.
    first.await_death(|| _ = member.command(AdminCommand::Snapshot, Duration::from_secs(1)));
    for log in ["second.log", "third.log"] {
        let _process = Process::start(&project, &place, log);
        wait_for("the snapshot is left out", || {
            project
                .read(log)
                .contains("its process died in this snapshot")
        });
        set_cost(&place, Cost::None);
        assert!(log == "second.log" || snapshot(&place));
    }
}

#[test]
fn digests_are_left_out_after_two_have_ended_the_process_and_the_status_says_so() {
    let (project, place) = (
        Project::new("typed::harmless"),
        Fixture::new("typed-fatal-clone"),
    );
    let first = Process::start(&project, &place, "first.log");
    set_cost(&place, Cost::FatalClone);
    first.await_death(|| {});
    // One death may have been a kill, so the next process tries again.
    Process::spawn(&project, &place, 0, "second.log").await_death(|| {});
    for log in ["third.log", "fourth.log"] {
        let _process = Process::start(&project, &place, log);
        set_cost(&place, Cost::FatalClone);
        let text = "the state of service 0: not checked, because earlier processes have died";
        await_status(&place, &format!("member 0, {text}"), true);
        assert_eq!(project.read(log).matches(text).count(), 1);
    }
}

#[test]
fn digests_are_left_out_while_a_clone_is_too_slow() {
    let place = Fixture::new("typed-slow-clone");
    let (_node, client) = start_with(&place, Typed::<Costly>::default());
    let mut cluster = connect(&client, &place, TIMEOUT);
    let mut request = |cost| _ = cluster.request(&encode(&cost).unwrap()).unwrap();
    request(Cost::SlowClone);
    assert!(snapshot(&place));
    request(Cost::None);
    await_status(&place, "a clone of the state pauses the service", true);
    assert!(snapshot(&place));
    request(Cost::None);
    await_status(&place, "not checked", false);
}
