//! Tests of `process.data_path_core` and `process.cpuset_offsets` in real processes.

use std::{
    fs,
    process::{Command, Stdio},
};

use taranis_runtime::{
    pin::{self, Core, keep_off_cores_during},
    signals,
    testing::{FreshDir, free_ports, skip, wait_for},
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

#[test]
fn other_threads_avoid_the_data_path_without_a_warning_if_no_core_is_free() {
    let Some(core) = spare_core() else { return };
    let all = pin::present_cores();
    let (on_core, helper) = (
        |key| format!("--set=process.{key}_core={}", core.0),
        format!("--set=process.helper_core={}", all[0].0),
    );
    let (both, only_first) = (&all[1..all.len() - 1], &all[1..]);
    for (left_out, key, thread) in [
        (both, "data_path", "data-path"),
        (only_first, "data_path", "data-path"),
        (both, "sender", "sender"),
    ] {
        let disk = FreshDir::on_disk("bin-all-pinned");
        let log = "--set=cluster.log_channel=aeron:udp?term-length=64k";
        let mode = "--set=process.threading_mode=DEDICATED";
        let arguments = [
            "--config",
            &config(&disk),
            log,
            mode,
            &helper,
            &on_core(key),
        ];
        let start = || DriverProcess::start_command("bin-all-pinned", "node", &arguments);
        let mut node = keep_off_cores_during(left_out, start);
        wait_for("the member leads", || look(node.dir(), "health").0 == 0);
        wait_for("one thread has the core", || {
            threads_on(&node, core) == [thread]
        });
        node.signal("TERM");
        let (status, _, err) = node.ended();
        assert!(
            status.success() && !err.contains("all run on core"),
            "{err}"
        );
    }
}

#[test]
fn a_backup_shows_its_progress_from_another_core() {
    let Some(core) = spare_core() else { return };
    let disk = FreshDir::on_disk("bin-backup-core");
    let ports = free_ports(2);
    let flags = [
        format!("--set=process.data_path_core={}", core.0),
        format!("--set=archive.dir={}", disk.join("archive").display()),
        format!("--set=cluster.dir={}", disk.join("cluster").display()),
        format!("--set=backup.consensus_endpoints=127.0.0.1:{}", ports[0]),
        format!("--set=backup.endpoint=127.0.0.1:{}", ports[1]),
    ];
    let flags = flags.each_ref().map(String::as_str);
    let backup = DriverProcess::start_command("bin-backup-core", "backup", &flags);
    wait_for("only the data path has the core", || {
        threads_on(&backup, core) == ["data-path"]
    });
}

/// The system calls that only pinning, priorities, locked memory or a named waker need.
const OPTIONAL_CALLS: &str =
    "sched_setaffinity,sched_setscheduler,sched_setattr,setpriority,mlockall,mknodat";

/// Returns an `strace` that refuses the optional calls. With a `mask`, the first eight cores of each affinity
/// mask appear to be these hexadecimal bits.
fn strace(mask: Option<&str>) -> Command {
    let mut strace = Command::new("strace");
    strace.arg(format!("--trace=sched_getaffinity,{OPTIONAL_CALLS}"));
    strace.arg(format!("--inject={OPTIONAL_CALLS}:error=EPERM"));
    strace.args(mask.map(|it| format!("--inject=sched_getaffinity:poke_exit=@arg3={it}")));
    strace
}

/// Returns the optional calls that a node with these flags makes in its life. It must lead although all fail.
fn optional_calls(mask: Option<&str>, flags: &[&str]) -> String {
    let (disk, shm) = (
        FreshDir::on_disk("bin-unpinned"),
        FreshDir::in_shm("bin-unpinned"),
    );
    let (log, dir) = (disk.join("calls"), shm.join("driver"));
    let dir = dir.to_str().unwrap();
    let node = taranis(&["node", "--dir", dir, "--config", &config(&disk)]);
    // With `-D`, the node remains this process's child.
    let mut traced = strace(mask);
    traced.args(["-D", "-f", "-qq", "-e", "signal=none", "-o"]);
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
    let log = fs::read_to_string(log).unwrap();
    let is_optional = |line: &&str| OPTIONAL_CALLS.split(',').any(|it| line.contains(it));
    log.lines().filter(is_optional).collect()
}

#[test]
fn a_node_makes_no_call_that_only_an_unused_feature_needs_and_survives_its_refusal() {
    let Some(core) = spare_core() else { return };
    let tried = strace(Some("01")).arg("true").output();
    if !tried.is_ok_and(|it| it.status.success()) {
        return skip::left_out("strace does not work");
    }
    for mask in ["01", "ff"] {
        let calls = optional_calls(Some(mask), &["--set=process.threading_mode=AUTO"]);
        assert_eq!(calls, "", "{mask}");
    }
    assert_eq!(optional_calls(None, &[]), "");
    let pinned = format!("--set=process.sender_core={}", core.0);
    let calls = optional_calls(None, &[&pinned, "--set=process.named_waker=true"]);
    let has_both = calls.contains("sched_setaffinity") && calls.contains("mknodat");
    assert!(has_both, "{calls}");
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
