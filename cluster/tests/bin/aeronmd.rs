//! Tests of the command as a replacement for `aeronmd`: its name, arguments, properties and
//! variables (spec 04 §4).

use std::{fs, os::unix::process::CommandExt, process::Command};

use taranis_cluster::node::NodeSettings;
use taranis_runtime::{
    idle::{Backoff, IdleStrategy},
    mem::RegionMapper,
    testing::FreshDir,
};
use taranis_transport::{client::request_driver_termination, counters::SystemCounter};

use crate::{
    harness::{DriverProcess, taranis, text, until},
    refusals::refused,
};

#[test]
fn properties_files_override_definitions_and_definitions_override_variables() {
    let fresh = FreshDir::in_shm("bin-properties");
    let file = fresh.join("my.properties");
    let lines = "# a comment \\\naeron.mtu.length = 8k \r\n! another\n\naeron.socket.so_rcvbuf:2m\nagrona.any=true\n\
                 aeron.sender.idle.strategy org.agrona.concurrent.\\\n   BusySpinIdleStrategy\n\
                 aeron.archive.control.channel=aeron\\:udp?endpoint\\=localhost\\:0";
    fs::write(&file, lines).unwrap();
    let url = format!("file://{}", file.display());
    let mut command = taranis(&[
        "-Daeron.mtu.length=4k",
        "-Daeron.term.buffer.length=2m",
        &url,
        "-Daeron.ipc.term.buffer.length=",
        "--print-config",
    ]);
    command
        .arg0("/opt/aeron/aeronmd")
        .env("AERON_RECEIVER_GROUP_TAG", "0x10")
        .env("AERON_THREADING_MODE", " SHARED ");
    let printed = command.output().unwrap();
    for expected in [
        r#"mtu_length = "8k""#,
        r#"socket_so_rcvbuf = "2m""#,
        r#"sender_idle_strategy = "spin""#,
        r#"control_channel = "aeron:udp?endpoint=localhost:0""#,
        r#"term_buffer_length = "2m""#,
        r##"# ipc_term_buffer_length = "64m""##,
        r#"threading_mode = "SHARED""#,
        "receiver_group_tag = 16",
    ] {
        assert!(
            text(&printed.stdout).lines().any(|line| line == expected),
            "{expected}: {printed:?}"
        );
    }
    let version = taranis(&["-v"]).arg0("aeronmd").output().unwrap();
    assert!(text(&version.stdout).contains(" major 1 minor 52 patch 2 "));
}

#[test]
fn a_properties_file_may_end_its_lines_with_cr_lf_or_both() {
    let fresh = FreshDir::in_shm("bin-line-ends");
    let file = fresh.join("my.properties");
    for end in ["\n", "\r", "\r\n"] {
        let lines = ["# a comment", "", "aeron.mtu.length=\\", "  1000", ""];
        fs::write(&file, lines.join(end)).unwrap();
        refused(
            &["driver", "--print-config", file.to_str().unwrap()],
            "my.properties:3: aeron.mtu.length: `1000` is invalid",
        );
    }
}

#[test]
fn a_properties_file_in_utf_16_needs_its_byte_order_mark() {
    let fresh = FreshDir::in_shm("bin-utf-16");
    let file = fresh.join("my.properties");
    for (mark, expected) in [
        ("\u{feff}", "`1000` is invalid"),
        ("", "without a byte-order mark"),
    ] {
        let text = format!("{mark}aeron.mtu.length=1000\r\n");
        let bytes: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&file, bytes).unwrap();
        refused(
            &["driver", "--print-config", file.to_str().unwrap()],
            expected,
        );
    }
}

#[test]
fn a_properties_file_that_is_given_to_config_gets_a_hint() {
    let fresh = FreshDir::in_shm("bin-properties-as-config");
    for (name, lines) in [
        ("my.properties", "! a comment\nagrona.any=yes\n"),
        ("driver.conf", "# a comment\raeron.mtu.length=8k\r"),
        ("valid.conf", "aeron.mtu.length=8192\n"),
    ] {
        let file = fresh.join(name);
        fs::write(&file, lines).unwrap();
        let path = file.to_str().unwrap();
        refused(
            &["driver", "--print-config", "--config", path],
            "give it as an argument without --config",
        );
    }
}

#[test]
fn invalid_or_contradictory_settings_are_refused_at_start_up() {
    let fresh = FreshDir::in_shm("bin-contradictions");
    let (dir, file) = (fresh.join("driver"), fresh.join("my.properties"));
    fs::write(&file, "\naeron.mtu.length=1000\n").unwrap();
    for (arguments, expected) in [
        (
            file.to_str().unwrap(),
            "my.properties:2: aeron.mtu.length: `1000` is invalid",
        ),
        ("no.properties", "no.properties: can't be read"),
        ("node.toml", "pass TOML files with --config"),
        ("-Daeron.dir", "expected name=value"),
        (
            "-Daeron.rcv.initial.window.length=2m",
            "socket_so_rcvbuf: 2m is more than 128k",
        ),
        (
            "-Daeron.socket.so_sndbuf=1k",
            "mtu_length must fit into socket_so_sndbuf",
        ),
        (
            "-Daeron.sender.wildcard.port.range=9\t8",
            "the lowest and the highest port",
        ),
        (
            "--set=driver.incoming_interceptors=lose",
            "`lose` is invalid",
        ),
        (
            "--set=driver.incoming_interceptors=loss --set=driver.loss_args=rate=2",
            "`rate=2` is invalid; expected 0 to 1",
        ),
    ] {
        let mut all = vec!["driver", "--dir", dir.to_str().unwrap()];
        all.extend(arguments.split(' '));
        refused(&all, expected);
    }
}

/// Started with the properties that Aeron's system tests pass, the driver has the counter labels
/// that they expect and prints no error (04 §4.5).
#[test]
fn with_the_properties_of_aerons_tests_the_driver_has_their_labels_and_prints_no_error() {
    let mut driver = DriverProcess::start(
        "bin-harness",
        &[
            "-Daeron.threading.mode=INVOKER",
            "-Daeron.driver.termination.validator=allow",
            "-Daeron.print.configuration=true",
            "-Daeron.event.log=admin",
            "-Daeron.conductor.buffer.length=2097920",
            "-Daeron.driver.conductor.cycle.threshold=7200000000000",
            "-Daeron.driver.sender.cycle.threshold=321000",
            "--set=process.io=plain",
        ],
    );
    let mut client = driver.client();
    client.add_subscription("aeron:ipc", 1).unwrap();
    for (counter, expected) in [
        (SystemCounter::ReceiverMaxCycleTime, ": INVOKER"),
        (
            SystemCounter::ConductorCycleTimeThresholdExceeded,
            ": threshold=7200s INVOKER",
        ),
        (
            SystemCounter::SenderCycleTimeThresholdExceeded,
            ": threshold=321us INVOKER",
        ),
        (
            SystemCounter::AeronVersion,
            ": version=1.52.2 commit=taranis-",
        ),
    ] {
        let label = client.aeron().counters().get(counter.id()).unwrap().label();
        assert!(label.contains(expected), "{label}");
    }
    assert!(request_driver_termination(&RegionMapper::of_files(), &driver.dir, b"").unwrap());
    let (status, out, err) = driver.ended();
    assert_eq!((status.code(), err.as_str()), (Some(0), ""));
    assert!(out.contains("\n    ipc_mtu_length=1408\n"), "{out}");
}

/// Returns what a driver writes to standard error with the variables of `.ci/system-tests`.
fn errors_in_system_tests(mode: &str, more: &[&str]) -> String {
    let test = format!("bin-system-tests-{mode}");
    let keys = FreshDir::on_disk(&test);
    let script = r#"source "$0" && export_encryption "$1" "$2" && env"#;
    let common = concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/common.sh");
    let mut shell = Command::new("bash");
    shell.args(["-c", script, common, env!("CARGO_BIN_EXE_taranis")]);
    let exported = shell.arg(keys.path()).env("TARANIS_ENCRYPTION", mode);
    let exported = exported.output().unwrap();
    assert!(exported.status.success(), "{exported:?}");
    let flags: Vec<_> = text(&exported.stdout)
        .lines()
        .filter_map(|line| line.strip_prefix("TARANIS_ENCRYPTION")?.split_once('='))
        .map(|(name, value)| {
            let key = name.strip_prefix('_').unwrap_or("mode").to_lowercase();
            format!("--set=encryption.{key}={value}")
        })
        .collect();
    let mut arguments = vec![
        "-Daeron.driver.termination.validator=allow",
        "--set=process.io=plain",
    ];
    arguments.extend(flags.iter().map(String::as_str));
    arguments.extend(more);
    let mut driver = DriverProcess::start(&test, &arguments);
    assert!(request_driver_termination(&RegionMapper::of_files(), &driver.dir, b"").unwrap());
    let (status, _, err) = driver.ended();
    assert!(status.success(), "{status}: {err}");
    err
}

/// Aeron's system tests fail if a driver writes anything to standard error (04 §4.5).
#[test]
fn the_driver_of_the_system_tests_prints_no_error_with_and_without_encryption() {
    assert_eq!(errors_in_system_tests("off", &[]), "");
    if cfg!(feature = "encryption") {
        assert_eq!(errors_in_system_tests("require", &[]), "");
    }
    let warning = errors_in_system_tests("off", &["--set=encryption.key=unused"]);
    assert!(warning.contains("have no effect"), "{warning}");
}

#[test]
fn the_event_log_rolls_over_at_the_maximum_file_length() {
    let fresh = FreshDir::in_shm("bin-event-files");
    let file = format!(
        "-Daeron.event.log.filename={}",
        fresh.join("events").display()
    );
    let arguments = [
        "-Daeron.event.log=CMD_IN_ADD_COUNTER",
        "-Daeron.event.log.file.max.length=1",
        &file,
    ];
    let driver = DriverProcess::start("bin-events", &arguments);
    let mut client = driver.client();
    for name in ["events.1", "events.2"] {
        client.add_counter(1001, b"", name).unwrap();
        let logged = until("a full file", || fs::read_to_string(fresh.join(name)).ok());
        assert!(logged.ends_with(&format!("label={name}\n")), "{logged}");
    }
}

#[test]
fn idle_strategies_take_their_arguments() {
    let lookup = |name: &str| match name {
        "AERON_SENDER_IDLE_STRATEGY" => Some("aeron_idle_strategy_sleeping".to_owned()),
        "AERON_SENDER_IDLE_STRATEGY_INIT_ARGS" => Some("5us".to_owned()),
        "AERON_RECEIVER_IDLE_STRATEGY_INIT_ARGS" => Some("1-2-3-4us".to_owned()),
        _ => None,
    };
    let layout = NodeSettings::read(&[], lookup, &[])
        .unwrap()
        .process
        .layout()
        .unwrap();
    let idle = |name| {
        layout
            .threads
            .iter()
            .find(|it| it.name == name)
            .unwrap()
            .idle
    };
    assert_eq!(idle("sender"), IdleStrategy::Sleeping { park_ns: 5_000 });
    assert_eq!(
        idle("receiver"),
        IdleStrategy::Backoff(Backoff::new(1, 2, 3, 4_000))
    );
}
