//! Tests of `process.data_path_core` and `process.cpuset_offsets` in real processes.

use std::{
    fs,
    process::{Command, Stdio},
};

use taranis_runtime::{
    pin::{self, Core},
    signals,
    testing::{FreshDir, skip, wait_for},
};

use crate::{
    harness::{DriverProcess, output, taranis, text},
    node::config,
    watching::look,
};

/// Returns the last core of this thread, if it has another.
fn spare_core() -> Option<Core> {
    let [_, .., core] = pin::present_cores()[..] else {
        skip::left_out("there is only one core");
        return None;
    };
    Some(core)
}

/// Returns the names of a process's threads that may run on a core. A `*` marks one that may use others
/// too.
fn threads_on(process: &DriverProcess, core: Core) -> Vec<String> {
    let on_core = |status: String| {
        let field = |key| status.lines().find_map(|line| line.strip_prefix(key));
        let cores = field("Cpus_allowed_list:\t")?;
        let has_core = cores.split(',').any(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            (first.parse().unwrap()..=last.parse().unwrap()).contains(&core.0)
        });
        let mark = if cores == core.0.to_string() { "" } else { "*" };
        has_core.then_some(format!("{}{mark}", field("Name:\t")?))
    };
    let threads = fs::read_dir(format!("/proc/{}/task", process.pid())).unwrap();
    let all = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("status")).ok());
    all.filter_map(on_core).collect()
}

#[test]
fn a_member_serves_from_one_thread_that_has_its_core_to_itself() {
    let Some(core) = spare_core() else { return };
    let disk = FreshDir::on_disk("bin-data-path");
    let offset = pin::allowed_cores().iter().position(|it| *it == core);
    let arguments = [
        "--config",
        &config(&disk),
        "--set=cluster.log_channel=aeron:udp?term-length=64k",
        "--set=archive.threading_mode=DEDICATED",
        "-Daeron.driver.cpuset.affinity=true",
        &format!("--set=process.data_path_core={}", offset.unwrap()),
    ];
    let mut node = DriverProcess::start_command("bin-data-path", "node", &arguments);
    wait_for("the member leads", || {
        let (status, report) = look(node.dir(), "health");
        status == 0 && report.contains("LEADER ACTIVE")
    });
    assert_eq!(look(node.dir(), "cluster snapshot").0, 0);
    assert_eq!(threads_on(&node, core), ["data-path"]);
    let threads = node.threads();
    let has = |name: &str| threads.iter().any(|it| it == name);
    assert!(has("flushes") && has("archive-replaye"), "{threads:?}");
    assert!(!has("sender") && !has("archive-recorde"), "{threads:?}");

    node.signal("TERM");
    let (status, out, err) = node.ended();
    assert!(status.success() && !err.contains("no effect"), "{err}");
    let placement = format!(": data path on core {}, ", core.0);
    assert!(out.contains(&placement), "{out}");
}

/// Returns the calls that change a thread's cores or priority, which a node with these flags makes in its life.
fn scheduling_calls(flags: &[&str]) -> String {
    let (disk, shm) = (
        FreshDir::on_disk("bin-unpinned"),
        FreshDir::in_shm("bin-unpinned"),
    );
    let (log, dir) = (disk.join("calls"), shm.join("driver"));
    let dir = dir.to_str().unwrap();
    let node = taranis(&["node", "--dir", dir, "--config", &config(&disk)]);
    let calls = "trace=sched_setaffinity,sched_setscheduler,sched_setattr,setpriority,mlockall";
    // With `-D`, the node remains this process's child.
    let mut traced = Command::new("strace");
    traced.args(["-D", "-f", "-qq", "-e", "signal=none", "-e", calls, "-o"]);
    traced.arg(&log).arg(node.get_program());
    traced.args(node.get_args()).args(flags);
    traced.arg("--set=cluster.log_channel=aeron:udp?term-length=64k");
    traced.envs(node.get_envs().filter_map(|(name, it)| Some((name, it?))));
    signals::end_with_this_thread(&mut traced);
    traced.stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = traced.spawn().unwrap();
    wait_for("the member leads", || look(dir, "health").0 == 0);
    signals::terminate(&mut child).unwrap();
    assert!(child.wait().unwrap().success());
    fs::read_to_string(log).unwrap()
}

#[test]
fn a_node_that_pins_nothing_changes_no_affinity_and_no_priority() {
    let Some(core) = spare_core() else { return };
    let tried = Command::new("strace").arg("true").output();
    if !tried.is_ok_and(|it| it.status.success()) {
        return skip::left_out("strace does not work");
    }
    assert_eq!(scheduling_calls(&[]), "");
    let pinned = scheduling_calls(&[&format!("--set=process.sender_core={}", core.0)]);
    assert!(pinned.contains("sched_setaffinity"), "{pinned}");
}

#[test]
fn a_driver_keeps_blocking_operations_off_the_core_also_with_one_core() {
    let Some(core) = spare_core() else { return };
    let arguments = [
        "--set=process.threading_mode=ONE_CORE",
        &format!("--set=process.data_path_core={}", core.0),
    ];
    let driver = DriverProcess::start("bin-data-path-driver", &arguments);
    wait_for("only the data path has the core", || {
        threads_on(&driver, core) == ["data-path"]
    });
    assert!(driver.threads().contains(&"aeron-md-nra".to_owned()));
}

#[test]
fn a_core_that_cannot_serve_is_refused_before_a_directory_is_created() {
    let fresh = FreshDir::in_shm("bin-data-path-refused");
    let dir = fresh.join("dir");
    for (command, flag, expected) in [
        (
            "driver",
            "--set=process.data_path_core=8191",
            "--set process.data_path_core: process.data_path_core=`8191` is invalid; expected one of",
        ),
        (
            "driver",
            "--set=process.data_path_core=-2",
            "expected -1 to 8191",
        ),
        (
            "dev",
            "--set=process.data_path_core=0",
            "would make 3 nodes spin on one core",
        ),
    ] {
        let refused = output(&[command, "--dir", dir.to_str().unwrap(), flag]);
        let complaint = text(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{complaint}");
        assert!(complaint.contains(expected), "{complaint}");
        assert!(!dir.exists());
    }
}
