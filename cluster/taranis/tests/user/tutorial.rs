//! Tests that `docs/tutorial.md` shows the code in `examples/tutorial`, and that its steps print
//! what the page says.

#[path = "../../examples/tutorial/main.rs"]
#[expect(dead_code, reason = "the test harness owns the arguments of `main`")]
mod kv;

use std::{
    env, fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use taranis::{
    cluster::operator::Member,
    config::system_environment,
    runtime::{
        signals,
        testing::{FreshDir, free_ports, until, wait_for},
    },
};

const PAGE: &str = include_str!("../../../../docs/tutorial.md");
/// The variable that passes the program's arguments to a child process.
const ARGUMENTS: &str = "KV_ARGUMENTS";

/// Returns the contents of the page's code blocks in the given language.
fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    let fenced = PAGE.split("```").skip(1).step_by(2);
    fenced.filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

#[test]
fn the_page_shows_the_files_of_the_example() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/tutorial");
    let names = ["store.rs", "member.rs", "client.rs", "main.rs", "tests.rs"];
    assert_eq!(fs::read_dir(&folder).unwrap().count(), names.len());
    assert_eq!(blocks("rust").count(), names.len());
    for (name, block) in names.iter().zip(blocks("rust")) {
        let file = fs::read_to_string(folder.join(name)).unwrap();
        assert_eq!(block, file, "docs/tutorial.md differs from {name}");
    }
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    let arguments = system_environment(ARGUMENTS).unwrap();
    kv::run(&arguments.split(' ').collect::<Vec<_>>()).unwrap();
}

/// The tutorial's project, with free ports and fresh directories.
struct Project {
    shm: FreshDir,
    disk: FreshDir,
    members: String,
    ingress: String,
}

impl Project {
    fn new() -> Self {
        let ports = free_ports(15).into_iter();
        let endpoints: Vec<_> = ports.map(|port| format!("127.0.0.1:{port}")).collect();
        let entries = endpoints.chunks(5).enumerate();
        let (members, ingress): (Vec<_>, Vec<_>) = entries
            .map(|(id, own)| {
                (
                    format!("{id},{}", own.join(",")),
                    format!("{id}={}", own[0]),
                )
            })
            .unzip();
        Self {
            shm: FreshDir::in_shm("tutorial"),
            disk: FreshDir::on_disk("tutorial"),
            members: members.join("|"),
            ingress: ingress.join(","),
        }
    }

    fn command(&self, driver: &str, arguments: &str) -> Command {
        let mut command = Command::new(env::current_exe().unwrap());
        signals::end_with_this_thread(&mut command);
        command
            .args(["tutorial::child", "--exact", "--ignored", "--nocapture"])
            .current_dir(self.disk.path())
            .env_clear()
            .env(ARGUMENTS, arguments)
            .env("AERON_DIR", self.shm.join(driver))
            .env("AERON_CLUSTER_MEMBERS", &self.members)
            .env("AERON_CLUSTER_INGRESS_ENDPOINTS", &self.ingress)
            .stderr(Stdio::inherit());
        command
    }

    #[expect(
        clippy::disallowed_types,
        reason = "a child process writes its output to the file"
    )]
    fn start(&self, id: usize) -> Child {
        let output = fs::File::create(self.disk.join(format!("{id}.txt"))).unwrap();
        let mut command = self.command(&id.to_string(), &format!("member {id}"));
        command.stdout(output).spawn().unwrap()
    }

    fn await_output(&self, id: usize, text: &str) {
        wait_for(&format!("member {id} prints `{text}`"), || {
            let output = fs::read_to_string(self.disk.join(format!("{id}.txt")));
            output.unwrap().contains(text)
        });
    }

    /// Waits until one of the given members leads, and returns its ID.
    fn leader(&self, among: &[usize]) -> usize {
        let leads = |id: &usize| {
            let member = Member::find(&self.shm.join(id.to_string()), None);
            member.is_ok_and(|member| member.leads())
        };
        until("a member leads", || among.iter().copied().find(leads))
    }

    /// Returns the output of a command that succeeds. On a loaded machine, an unplanned election
    /// can make a command fail, so callers repeat it.
    fn output(&self, driver: &str, arguments: &str) -> Option<String> {
        let output = self.command(driver, arguments).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        output.status.success().then_some(text)
    }

    /// Runs a `send` command of the page, and expects the output that the page shows.
    fn send(&self, (arguments, expected): (&str, &str)) {
        assert!(arguments.starts_with("send "), "{arguments}");
        let output = until(arguments, || self.output("client", arguments));
        assert!(output.contains(expected), "{arguments}: {output}");
    }
}

#[test]
fn the_steps_print_what_the_page_shows() {
    // Each `console` block of the page has one command, followed by its output.
    let mut steps = blocks("console").map(|block| {
        let command = block.strip_prefix("$ target/debug/kv ").unwrap();
        command.split_once('\n').unwrap()
    });
    let mut step = || steps.next().unwrap();
    let project = Project::new();
    let all = [0, 1, 2];

    assert_eq!(step().0, "member 0");
    let mut members = all.map(|id| project.start(id));
    for id in all {
        project.await_output(id, &format!("member {id} is starting as process "));
        project.await_output(id, " is the leader\n");
    }
    project.send(step());

    let (command, expected) = step();
    assert_eq!(command, "snapshot 1");
    let (leader, output) = until("a snapshot is taken", || {
        let id = project.leader(&all);
        let output = project.output(&id.to_string(), &format!("snapshot {id}"))?;
        Some((id, output))
    });
    assert!(output.contains(expected), "{output}");
    project.send(step());

    members[leader].kill().unwrap();
    members[leader].wait().unwrap();
    let successor = project.leader(&[(leader + 1) % 3, (leader + 2) % 3]);
    project.send(step());

    let (command, expected) = step();
    assert_eq!(command, "member 1");
    members[leader] = project.start(leader);
    let loaded = expected.lines().nth(1).unwrap();
    assert!(loaded.starts_with("loaded a snapshot"), "{loaded}");
    project.await_output(leader, loaded);
    wait_for("the restarted member learns of a new leader", || {
        let output = fs::read_to_string(project.disk.join(format!("{leader}.txt"))).unwrap();
        let announces = |id: &usize| output.contains(&format!("member {id} is the leader\n"));
        all.iter().filter(|id| **id != leader).any(announces)
    });
    assert!(
        steps.next().is_none(),
        "the page has a step that is not run"
    );

    for id in [leader, 3 - leader - successor, successor] {
        signals::terminate(&mut members[id]).unwrap();
        let status = until("the member stops", || members[id].try_wait().unwrap());
        assert!(status.success(), "{status}");
    }
}
