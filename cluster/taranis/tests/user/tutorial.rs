//! Tests that `docs/tutorial.md` shows the code in `examples/tutorial`, and that its steps print
//! what the page says.

#[path = "../../examples/tutorial/main.rs"]
#[expect(dead_code, reason = "the test harness owns the arguments of `main`")]
mod kv;

use std::{fs, path::Path, process::Command};

use taranis::{
    cluster::ClusteredService as _,
    replay::{RecordedLog, Replay},
    typed::{Step, Typed},
};
use taranis_runtime::testing::wait_for;

use crate::dev_cluster::{Project, run_child};

const PAGE: &str = include_str!("../../../../docs/tutorial.md");

/// Returns the contents of the page's code blocks in the given language.
fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    let fenced = PAGE.split("```").skip(1).step_by(2);
    fenced.filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

#[test]
fn the_page_shows_the_files_of_the_example() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/tutorial");
    let names = ["main.rs", "tests.rs"];
    assert_eq!(fs::read_dir(&folder).unwrap().count(), names.len());
    assert_eq!(blocks("rust").count(), names.len());
    for (name, block) in names.iter().zip(blocks("rust")) {
        let file = fs::read_to_string(folder.join(name)).unwrap();
        assert_eq!(block, file, "docs/tutorial.md differs from {name}");
    }
    assert!(blocks("rust").next().unwrap().lines().count() <= 70);
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    run_child(kv::run);
}

/// A build that panics in every request.
mod buggy {
    use taranis::{
        Program,
        cluster::{ClientSession, Cluster, ClusteredService, ServiceError},
    };

    struct Buggy;

    impl ClusteredService for Buggy {
        fn on_session_message(
            &mut self,
            _: &mut Cluster<'_>,
            _: Option<ClientSession>,
            _: i64,
            _: &[u8],
        ) -> Result<(), ServiceError> {
            panic!("a bug");
        }
    }

    #[test]
    #[ignore = "run by the test below, in a process of its own"]
    fn child() {
        super::run_child(|arguments| Ok(Program::new(|| Buggy).run(arguments)));
    }
}

/// Removes the ids of sessions, which are random.
fn without_sessions(text: &str) -> String {
    let is_id = |c: char| c.is_ascii_digit() || "= ".contains(c);
    let parts = text.split("session").map(|it| it.trim_start_matches(is_id));
    Vec::from_iter(parts).join("session ")
}

/// A command of the page, and the output that the page shows for it.
struct Example<'a> {
    arguments: &'a str,
    expected: &'a str,
}

/// Runs a command of the page, and expects the lines that the page shows, apart from log positions and sessions.
fn run(
    project: &Project,
    Example {
        arguments,
        expected,
    }: Example<'_>,
) {
    let output = project.command(arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{arguments}: {text}");
    for line in expected.lines().filter(|line| *line != "...") {
        let line = line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit());
        assert!(
            without_sessions(&text).contains(&without_sessions(line)),
            "{arguments}: no `{line}` in {text}"
        );
    }
}

#[test]
fn the_steps_print_what_the_page_shows() {
    // The `console` blocks of the page have commands, each followed by its output.
    let commands = blocks("console").flat_map(|block| block.split("$ target/debug/kv ").skip(1));
    let mut steps = commands.map(|command| command.split_once('\n').unwrap());
    let mut step = || {
        let (arguments, expected) = steps.next().unwrap();
        Example {
            arguments,
            expected,
        }
    };
    let mut project = Project::new("tutorial");

    let dev = step().arguments.replace("10s", "1s");
    project.start_dev(&dev);
    (0..3).for_each(|_| run(&project, step()));
    wait_for("a snapshot is taken", || {
        let data = project.disk.join("data/node-0");
        let log = RecordedLog::open(data.join("cluster"), data.join("archive"));
        log.is_ok_and(|log| !log.snapshots().is_empty())
    });

    let text = project.read("dev.txt");
    let (before, _) = text.rsplit_once(" leads.").unwrap();
    let name = format!("node {}: ", &before[before.len() - 1..]);
    let line = text.lines().find(|line| line.contains(&name)).unwrap();
    let kill = format!("kill -9 {}", line.rsplit(' ').next().unwrap());
    assert!(
        Command::new("sh")
            .args(["-c", &kill])
            .status()
            .unwrap()
            .success()
    );
    run(&project, step());
    project.await_dev(&format!("Restarted {name}"));

    assert!(project.stop_dev());
    project.start_dev(&dev);
    run(&project, step());
    assert!(project.stop_dev());
    run(&project, step());
    let data = project.disk.join("data/node-0");
    let log = RecordedLog::open(data.join("cluster"), data.join("archive")).unwrap();
    let mut replay = Replay::new(&log, Typed::<kv::Store>::default()).unwrap();
    let (mut responses, mut positions) = (Vec::new(), Vec::new());
    let on_step = |step: taranis::replay::Step<'_>| {
        let position = step.event.position;
        let step = Step::<kv::Store>::decode(step).unwrap();
        positions.extend(step.request.as_ref().map(|_| position));
        responses.extend(step.request.and(step.response));
    };
    replay.run(on_step).unwrap();
    assert_eq!(responses, [None, Some("red".to_owned())]);
    let snapshot = *log.snapshots().last().unwrap();
    let mut restarted =
        Replay::new(&log.with_snapshot(snapshot), Typed::<kv::Store>::default()).unwrap();
    restarted.run(|_| {}).unwrap();
    assert_eq!(
        restarted.service().digest().unwrap(),
        replay.service().digest().unwrap()
    );

    let arguments = format!("replay {}", data.display());
    let output = Project::new("tutorial::buggy")
        .command(&arguments)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    let expected = format!("panicked in the entry at log position {}.", positions[0]);
    assert!(text.contains(&expected), "{text}");
    assert!(
        steps.next().is_none(),
        "the page has a step that is not run"
    );
}
