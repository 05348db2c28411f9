//! Tests that `taranis demo` works, and that it cleans up however it ends. The demo runs three
//! nodes with an example auction service, sends them messages ("bids") and kills the leader.

use std::{
    io::{BufRead as _, BufReader, Read as _},
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, Stdio},
};

use taranis_runtime::testing::FreshDir;

use crate::harness::{output, taranis, text, until};

/// A demo process that has started its three members and its spare node. It is killed on drop.
struct Demo {
    child: Child,
    output: BufReader<ChildStdout>,
    nodes: Vec<u32>,
    /// The directory for the nodes' shared memory, if the demo keeps it apart from its other files.
    aeron: Option<PathBuf>,
    temporary: FreshDir,
}

impl Demo {
    fn start(test: &str) -> Self {
        let temporary = FreshDir::on_disk(test);
        let mut child = taranis(&["demo", "--quick"])
            .env("TMPDIR", temporary.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        let (mut nodes, mut aeron) = (Vec::new(), None);
        while nodes.len() < 4 {
            let mut line = String::new();
            assert_ne!(output.read_line(&mut line).unwrap(), 0, "it ended");
            if let Some((_, shared)) = line.split_once("for shared memory, ") {
                aeron = shared.split(';').next().map(PathBuf::from);
            }
            if let Some((_, pid)) = line.trim().split_once(", process ") {
                nodes.push(pid.parse().unwrap());
            }
        }
        Self {
            aeron,
            child,
            output,
            nodes,
            temporary,
        }
    }

    fn send(&self, signal: &str, pid: u32) {
        let sent = Command::new("kill")
            .args(["-s", signal, &pid.to_string()])
            .status();
        assert!(sent.unwrap().success());
    }

    /// Waits for the demo to exit, and returns its exit code and standard error.
    fn ended(&mut self) -> (Option<i32>, String) {
        let status = until("the demo ends", || self.child.try_wait().unwrap());
        let mut complaint = String::new();
        let stream = self.child.stderr.as_mut().unwrap();
        stream.read_to_string(&mut complaint).unwrap();
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        (status.code(), complaint)
    }

    fn nothing_is_left(&self) {
        for pid in &self.nodes {
            assert!(
                !Path::new(&format!("/proc/{pid}")).exists(),
                "process {pid} lives"
            );
        }
        assert!(!self.aeron.as_ref().is_some_and(|dir| dir.exists()));
        let mut left = std::fs::read_dir(self.temporary.path()).unwrap();
        assert!(left.next().is_none());
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(aeron) = &self.aeron {
            let _ = std::fs::remove_dir_all(aeron);
        }
    }
}

#[test]
fn a_signal_stops_all_nodes_and_leaves_nothing_behind() {
    for signal in ["INT", "TERM", "HUP"] {
        let mut demo = Demo::start("bin-demo-signal");
        demo.send(signal, demo.child.id());
        let (status, complaint) = demo.ended();
        assert_eq!(status, Some(1), "{complaint}");
        assert_eq!(complaint, interrupted_by(signal));
        demo.nothing_is_left();
    }
}

fn interrupted_by(signal: &str) -> String {
    format!(
        "taranis: interrupted by SIG{signal}; all nodes were stopped and temporary files were removed\n"
    )
}

/// Pressing Ctrl-C again does not interrupt the clean-up.
#[test]
fn more_signals_leave_no_more_behind_than_one() {
    let mut demo = Demo::start("bin-demo-signals");
    while demo.child.try_wait().unwrap().is_none() {
        demo.send("INT", demo.child.id());
    }
    let (status, complaint) = demo.ended();
    assert_eq!(status, Some(1), "{complaint}");
    assert_eq!(complaint, interrupted_by("INT"));
    demo.nothing_is_left();
}

/// After SIGKILL the demo's directories remain, but its nodes exit.
#[test]
fn a_killed_demo_leaves_no_process_behind() {
    let mut demo = Demo::start("bin-demo-killed");
    demo.send("KILL", demo.child.id());
    demo.ended();
    until("its nodes are gone", || {
        let is_there = |pid: &u32| Path::new(&format!("/proc/{pid}")).exists();
        (!demo.nodes.iter().any(is_there)).then_some(())
    });
}

#[test]
#[ignore = "long"]
fn a_run_of_ten_bids_has_one_left_for_the_new_leader() {
    let done = output(&["demo", "--messages", "10"]);
    let (stdout, complaint) = (text(&done.stdout), text(&done.stderr));
    assert_eq!(done.status.code(), Some(0), "{stdout}\n{complaint}");
}

#[test]
fn a_node_that_dies_ends_the_demo_and_leaves_nothing_behind() {
    let mut demo = Demo::start("bin-demo-node");
    demo.send("KILL", demo.nodes[1]);
    let (status, complaint) = demo.ended();
    assert_eq!(status, Some(1), "{complaint}");
    assert!(
        complaint.starts_with("taranis: node 1 exited unexpectedly (signal: 9 (SIGKILL))"),
        "{complaint}"
    );
    demo.nothing_is_left();
}

/// Runs the complete demo with only Taranis components. The demo must kill a leader and verify that
/// no message was lost.
#[test]
fn the_demo_kills_a_leader_and_verifies_that_nothing_was_lost() {
    let temporary = FreshDir::on_disk("bin-demo-whole");
    // `--json` must accept a result file inside the directory that `--dir` names.
    let dir = temporary.join("kept");
    let json = dir.join("result.json");
    let [kept, file] = [&dir, &json].map(|path| path.to_str().unwrap());
    let flags = ["--messages", "4000", "--rate", "4000"];
    let places = ["--dir", kept, "--json", file];
    let done = output(&[&["demo"], &flags[..], &places[..]].concat());
    let (stdout, complaint) = (text(&done.stdout), text(&done.stderr));
    assert_eq!(done.status.code(), Some(0), "{stdout}\n{complaint}");
    let result = std::fs::read_to_string(&json).unwrap();
    let begin = "{\"nodes\":3,\"messages\":4000,\"acknowledged\":4000,\"lost\":0,\"duplicated\":0,\"digest_equal\":true,\"election_ms\":";
    assert!(result.starts_with(begin), "{result}");
    for line in [
        "was elected leader after",
        "node 3 replaced node ",
        "learned of its removal and exited",
        "was killed",
        "caught up in",
        "its files were deleted",
        "from the leader's snapshot and the log after it",
        "shut down cleanly",
        "verified",
    ] {
        assert!(stdout.contains(line), "{line}\n{stdout}");
    }
    for node in 0..4 {
        assert!(
            dir.join(format!("node-{node}/archive/archive.catalog"))
                .exists()
        );
    }
}

#[test]
fn a_refused_run_leaves_an_earlier_result_file_unchanged() {
    let temporary = FreshDir::on_disk("bin-demo-earlier");
    let json = temporary.join("result.json");
    std::fs::write(&json, "earlier").unwrap();
    let [kept, file] = [temporary.path(), &json].map(|path| path.to_str().unwrap());
    let refused = output(&["demo", "--dir", kept, "--json", file]);
    assert_eq!(refused.status.code(), Some(2));
    assert_eq!(std::fs::read_to_string(&json).unwrap(), "earlier");
    assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 1);
}

#[test]
fn a_signal_in_the_middle_of_the_demo_leaves_nothing_behind() {
    let mut demo = Demo::start("bin-demo-middle");
    let mut line = String::new();
    while !line.contains("was elected leader after") {
        line.clear();
        let length = demo.output.read_line(&mut line).unwrap();
        assert_ne!(length, 0, "it ended: {:?}", demo.ended());
    }
    demo.send("INT", demo.child.id());
    let (status, complaint) = demo.ended();
    assert_eq!(status, Some(1), "{complaint}");
    assert_eq!(complaint, interrupted_by("INT"));
    demo.nothing_is_left();
}

#[test]
fn flags_out_of_range_are_refused_with_what_is_allowed() {
    for (arguments, expected) in [
        (
            &["--size", "1..2"][..],
            "expected MIN..MAX with 24 <= MIN <= MAX <= 32768",
        ),
        (&["--rate", "0"], "expected 1 to 1,000,000"),
        (&["--messages", "9"], "expected 10 to 1,000,000"),
        (&["--minutes", "0"], "expected 1 to 1,440"),
        (&["--dir", "/usr"], "--dir /usr: it is not empty"),
    ] {
        let refused = output(&[&["demo"], arguments].concat());
        let complaint = text(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{complaint}");
        assert!(complaint.contains(expected), "{complaint}");
    }
}
