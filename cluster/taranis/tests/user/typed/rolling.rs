//! Rolls a cluster of the examples `venue` and `exchange` from the last release to this build, while a gateway of that release sends.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Child, Command, Output},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    thread,
};

use taranis_runtime::{
    signals,
    testing::{FreshDir, until},
};

use crate::kept::free_members;

/// The program `taranis` and the example of one build.
struct Build {
    taranis: PathBuf,
    example: PathBuf,
}

struct Example {
    name: &'static str,
    /// The command of a member.
    node: &'static str,
    /// Returns the command of a gateway that sends for about two seconds, from the endpoints and the number of its run.
    gateway: fn(&str, usize) -> String,
}

struct Site {
    example: Example,
    runs: AtomicUsize,
    disk: FreshDir,
    drivers: FreshDir,
    members: String,
    endpoints: String,
}

impl Site {
    fn command(&self, program: &Path, arguments: &str) -> Command {
        let mut command = Command::new(program);
        signals::end_with_this_thread(&mut command);
        command.args(arguments.split(' ')).env_clear();
        command.env("AERON_DIR", self.drivers.join("none"));
        command.current_dir(self.disk.path());
        command
    }

    fn driver(&self, id: usize) -> String {
        format!(
            "--aeron-dir {}",
            self.drivers.join(id.to_string()).display()
        )
    }

    fn start(&self, build: &Build, id: usize) -> Child {
        let arguments = format!(
            "{} --log-level info {} --set archive.dir={id}/archive --set cluster.dir={id}/cluster --set cluster.member_id={id} \
             --set cluster.members={} --set process.threading_mode=SHARED \
             --set cluster.log_channel=aeron:udp?term-length=4m --set driver.ipc_term_buffer_length=4m",
            self.example.node,
            self.driver(id),
            self.members
        );
        let path = self.disk.join(format!("{id}.log"));
        let log = fs::File::options().create(true).append(true).open(path);
        let mut command = self.command(&build.example, &arguments);
        command.stderr(log.unwrap()).spawn().unwrap()
    }

    fn tool(&self, build: &Build, arguments: &str) -> Output {
        self.command(&build.taranis, arguments).output().unwrap()
    }

    /// Sends for two seconds. The venue's gateway fails if any request since its first run is lost or repeated.
    fn send(&self, build: &Build) {
        let arguments = (self.example.gateway)(&self.endpoints, self.runs.load(SeqCst) + 1);
        let mut command = self.command(&build.example, &arguments);
        let output = command
            .env("AERON_CLUSTER_INGRESS_ENDPOINTS", &self.endpoints)
            .output()
            .unwrap();
        let has_failed_order = String::from_utf8_lossy(&output.stdout).contains("order ");
        assert!(output.status.success() && !has_failed_order, "{output:?}");
        self.runs.fetch_add(1, SeqCst);
    }

    /// Waits until all members are healthy, and none leaves out a check.
    fn await_status(&self, build: &Build, what: &str) {
        until(what, || {
            let output = self.tool(
                build,
                &format!("cluster status --endpoints {}", self.endpoints),
            );
            let text = String::from_utf8(output.stdout).unwrap();
            // The warnings after the table name the settings that differ.
            let mut members = text.lines().take(4);
            assert!(!members.any(|it| it.contains("differ")), "{text}");
            (output.status.success() && !text.contains("not checked")).then_some(())
        });
    }

    fn snapshot(&self, build: &Build) {
        let take = |id| self.tool(build, &format!("cluster snapshot {}", self.driver(id)));
        until("a snapshot", || {
            (0..3).find(|id| take(*id).status.success())
        });
    }
}

fn stop(member: &mut Child) {
    signals::terminate(member).unwrap();
    assert!(member.wait().unwrap().success());
}

/// Ends the load, also when the test fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY; `.ci/run full` builds that binary and runs this test"]
fn a_typed_cluster_rolls_from_the_release_under_the_load_of_its_gateway() {
    roll(
        Example {
            name: "venue",
            node: "first node",
            gateway: |endpoints, _| format!("gateway {endpoints} gateway.id 500 1000 2"),
        },
        false,
    );
}

#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY; `.ci/run full` builds that binary and runs this test"]
fn a_gateway_of_the_release_goes_on_through_a_roll_and_a_change_of_its_requests() {
    roll(
        Example {
            name: "exchange",
            node: "node",
            gateway: |_, run| format!("gateway gateway.id {}", run * 5_000),
        },
        true,
    );
}

fn roll(example: Example, activates: bool) {
    let taranis = fs::canonicalize(env::var_os("TARANIS_RELEASED_BINARY").unwrap()).unwrap();
    let released = Build {
        example: taranis.with_file_name(example.name),
        taranis,
    };
    let tests = env::current_exe().unwrap();
    let built = tests.ancestors().nth(2).unwrap();
    let current = Build {
        taranis: built.join("taranis"),
        example: built.join("examples").join(example.name),
    };
    let (members, endpoints) = free_members();
    let site = Site {
        example,
        runs: AtomicUsize::new(0),
        disk: FreshDir::on_disk("typed-rolling"),
        drivers: FreshDir::in_shm("typed-rolling"),
        members,
        endpoints,
    };

    let mut members = [0, 1, 2].map(|id| site.start(&released, id));
    site.await_status(&released, "the released members serve");
    let (runs, is_over) = (&site.runs, AtomicBool::new(false));
    thread::scope(|scope| {
        let _end = SetOnDrop(&is_over);
        let load = scope.spawn(|| {
            while !is_over.load(SeqCst) {
                site.send(&released);
            }
        });
        let await_a_whole_run = || {
            let wanted = runs.load(SeqCst) + 2;
            until("the gateway has run", || {
                assert!(!load.is_finished());
                (runs.load(SeqCst) >= wanted).then_some(())
            });
        };
        await_a_whole_run();
        site.snapshot(&released);
        for (id, member) in members.iter_mut().enumerate() {
            stop(member);
            *member = site.start(&current, id);
            await_a_whole_run();
            site.await_status(&current, "the member serves");
            if id < 2 {
                site.snapshot(&current);
            }
        }
        if activates {
            let activate =
                |id| site.tool(&current, &format!("cluster activate 2 {}", site.driver(id)));
            until("the activation", || {
                (0..3).find(|id| activate(*id).status.success())
            });
            await_a_whole_run();
        }
    });
    site.send(&released);

    members.iter_mut().for_each(stop);
    members = [0, 1, 2].map(|id| site.start(&current, id));
    site.await_status(&current, "all have restarted");
    site.send(&current);
    site.send(&released);
    members.iter_mut().for_each(stop);
    for id in 0..3 {
        let log = fs::read_to_string(site.disk.join(format!("{id}.log"))).unwrap();
        assert!(log.contains("starts from a snapshot"), "{log}");
        assert!(!log.contains("differ"), "{log}");
    }
}
