//! Tests of `taranis archive`, with its own driver or an external one, and of its subcommands.

use std::{fs, process::Command};

use taranis_archive::{
    catalog::{Catalog, Recording, Stop},
    client::{Archive, ArchiveContext, Incoming, Replay},
    codecs::SourceLocation,
    segment::Geometry,
};
use taranis_runtime::{
    pin,
    testing::{FreshDir, skip::left_out},
};
use taranis_transport::log::Shape;

use crate::{
    harness::{DriverProcess, output, taranis, text, until},
    messages::Killed,
};

const CHANNEL: &str = "aeron:ipc?term-length=64k";
const LOCAL: [&str; 2] = [
    "--set",
    "archive.control_channel=aeron:udp?endpoint=127.0.0.1:0",
];

fn arguments(dir: &FreshDir) -> Vec<String> {
    let mut arguments = LOCAL.map(str::to_owned).to_vec();
    let storage = dir.path().display();
    for set in [
        format!("archive.dir={storage}"),
        "archive.segment_file_length=64k".to_owned(),
    ] {
        arguments.extend(["--set".to_owned(), set]);
    }
    arguments
}

fn context() -> ArchiveContext {
    ArchiveContext {
        control_channel: CHANNEL.to_owned(),
        control_response_channel: CHANNEL.to_owned(),
        ..ArchiveContext::default()
    }
}

fn start(test: &str, dir: &FreshDir) -> DriverProcess {
    let arguments = arguments(dir);
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    DriverProcess::start_command(test, "archive", &arguments)
}

/// Records one message, and returns the recording's position.
fn record(process: &DriverProcess) -> i64 {
    let (mut client, mut application) = (process.client(), process.client());
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    archive
        .start_recording(CHANNEL, 7, SourceLocation::Local)
        .unwrap();
    let mut publication = application.add_exclusive_publication(CHANNEL, 7).unwrap();
    let end = until("the message is taken", || publication.offer(b"kept").ok());
    until("it is recorded", || {
        let recordings = archive.list_recordings(0, 10).unwrap();
        let id = recordings.last()?.recording_id;
        archive
            .recording_position(id)
            .unwrap()
            .filter(|at| *at == end)
    })
}

/// A new archive takes over a killed archive's directory and recordings immediately.
#[test]
fn an_archive_locks_its_directory_and_a_new_one_takes_over_after_a_kill() {
    let disk = FreshDir::on_disk("bin-archive");
    let mut first = start("bin-archive", &disk);
    let end = record(&first);

    let mut second = vec!["archive", "--dir", "/dev/shm/taranis-never-made"];
    let arguments = arguments(&disk);
    second.extend(arguments.iter().map(String::as_str));
    second.push("--no-driver");
    let refused = output(&second);
    assert_eq!(refused.status.code(), Some(1));
    let expected = format!("{}: in use by pid {};", disk.path().display(), first.pid());
    assert!(
        text(&refused.stderr).contains(&expected),
        "{}",
        text(&refused.stderr)
    );

    first.kill();
    let mut second = start("bin-archive-again", &disk);
    let mut client = second.client();
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    let recordings = archive.list_recordings(0, 10).unwrap();
    assert_eq!(recordings.len(), 1);
    assert_eq!(recordings[0].stop_position, end);
    archive.close();
    drop(client);
    second.signal("TERM");
    let (status, out, err) = second.ended();
    assert_eq!(status.code(), Some(0), "{err}");
    assert!(out.ends_with("archive ended: signals SIGTERM\n"), "{out}");
}

#[test]
fn an_archive_without_settings_does_not_replay_a_flipped_bit() {
    let disk = FreshDir::on_disk("bin-archive-flipped");
    let mut first = start("bin-archive-flipped", &disk);
    record(&first);
    first.signal("TERM");
    first.ended();
    let mut segment = fs::read(disk.join("0-0.rec")).unwrap();
    segment[32] ^= 1;
    fs::write(disk.join("0-0.rec"), segment).unwrap();

    let second = start("bin-archive-flipped-again", &disk);
    let (mut client, mut application) = (second.client(), second.client());
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    let mut replayed = application.add_subscription(CHANNEL, 8).unwrap();
    let replay = Replay::new(0, CHANNEL, 8);
    let request = archive.session().replay(&replay).unwrap();
    let error = until("the replay fails", || {
        replayed.poll(1, |it| panic!("{:?} was never sent", it.payload));
        let mut error = None;
        let polled = archive.session().poll(|incoming| match incoming {
            Incoming::Response(it) if it.correlation_id == request => {
                error = it.into_result().err()
            }
            _ => {}
        });
        polled.unwrap();
        error
    });
    assert!(error.to_string().contains("0-0.rec"), "{error}");
}

/// systemd restarts a unit only after a failure.
#[test]
fn a_hang_up_is_an_orderly_stop_but_no_success() {
    let disk = FreshDir::on_disk("bin-archive-hup");
    for (signal, expected) in [("HUP", 1), ("TERM", 0), ("INT", 0)] {
        let mut archive = start("bin-archive-hup", &disk);
        archive.signal(signal);
        let (status, out, error) = archive.ended();
        assert_eq!(status.code(), Some(expected));
        assert!((out + &error).contains(&format!("SIG{signal}")));
    }
}

/// A direct write on a ring holds its open file, and so that file's lock, until it ends. The test's own
/// lock stands for such a write of a killed archive.
#[test]
fn recovery_waits_for_the_direct_writes_of_a_killed_archive() {
    let disk = FreshDir::on_disk("bin-archive-in-flight");
    let mut arguments = arguments(&disk);
    arguments.push("--set=archive.write_mode=direct".to_owned());
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let mut first = DriverProcess::start_command("bin-archive-in-flight", "archive", &arguments);
    let (mut client, mut application) = (first.client(), first.client());
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    (archive.start_recording(CHANNEL, 7, SourceLocation::Local)).unwrap();
    let mut publication = application.add_exclusive_publication(CHANNEL, 7).unwrap();
    let end = until("it is sent", || publication.offer(b"payment").ok());
    until("it is recorded", || {
        (archive.recording_position(0).ok()? == Some(end)).then_some(())
    });
    let segment = fs::OpenOptions::new()
        .read(true)
        .open(disk.join("0-0.rec"))
        .unwrap();
    assert!(segment.try_lock().is_err());
    segment.lock_shared().unwrap();
    first.signal("KILL");
    first.ended();

    let (shm, log) = (FreshDir::in_shm("bin-archive-in-flight"), disk.join("log"));
    let mut command = taranis(&[&["archive"], &arguments[..]].concat());
    let file = fs::OpenOptions::new()
        .append(true)
        .create(true)
        .open(&log)
        .unwrap();
    command.arg("--aeron-dir").arg(shm.join("driver"));
    command.stdout(file.try_clone().unwrap()).stderr(file);
    let _second = Killed(command.spawn().unwrap());
    let has_logged = |text| fs::read_to_string(&log).unwrap().contains(text);
    until("it waits", || has_logged("0-0.rec: waiting").then_some(()));
    assert!(!has_logged("archive in "));
    drop(segment);
    until("it starts", || has_logged("archive in ").then_some(()));
}

#[test]
fn an_archive_needs_a_control_channel() {
    let refused = output(&["archive"]);
    assert_eq!(refused.status.code(), Some(2));
    assert_eq!(
        text(&refused.stderr),
        "taranis: archive.control_channel is not set; expected a UDP channel with an endpoint\n"
    );
}

/// Subcommands that only read work while the archive runs. Those that change its files are refused
/// until it has stopped (07 §10).
#[test]
fn read_only_commands_work_at_any_time_and_changes_need_a_stopped_archive() {
    let disk = FreshDir::on_disk("bin-archive-tool");
    let tool = |words: &str, status: i32| {
        let mut arguments: Vec<&str> = ["archive"].into_iter().chain(words.split(' ')).collect();
        arguments.insert(2, disk.path().to_str().unwrap());
        let done = output(&arguments);
        let printed = text(&done.stdout) + &text(&done.stderr);
        assert_eq!(done.status.code(), Some(status), "{words}: {printed}");
        printed
    };
    let json = |words: &str, status| -> serde_json::Value {
        tool(&format!("{words} --json"), status).parse().unwrap()
    };
    assert!(tool("list", 1).contains("archive.catalog"));
    let mut process = start("bin-archive-tool", &disk);
    let end = record(&process);
    assert_eq!(json("pid", 0), process.pid());
    assert_eq!(json("describe 0", 0)["recordings"][0]["stream_id"], 7);
    assert!(tool("describe 5", 1).contains("unknown recording id: 5"));
    assert!(tool("list", 0).contains(CHANNEL));
    assert_eq!(json("dump --limit 1", 0)["payload"], "6b657074");
    assert!(tool("dump 0", 0).contains("frame at 0: 4 bytes, flags 0xc0\n  0000  6b 65 70 74 "));
    tool("dump --limit 0", 2);
    assert_eq!(json("migrate --yes", 0)["changed"], false);
    tool("errors --check", 0);
    tool("verify --dry-run", 0);
    assert!(tool("mark-invalid 0", 1).contains(&process.pid().to_string()));

    process.kill();
    assert!(tool("verify -a", 0).starts_with("(recordingId=0) OK"));
    assert_eq!(json("list", 0)[0]["stop_position"], end);
    assert_eq!(
        json("verify --checksum CRC-32 --dry-run", 1)[0]["finding"],
        "damaged"
    );
    assert_eq!(json("mark-valid 0", 0)["changed"], false);
    assert_eq!(
        tool("mark-invalid 0", 0),
        "(recordingId=0) changed state to INVALID\n"
    );
    assert_eq!(json("count-entries", 0), 0);
    tool("compact", 2);
    assert_eq!(json("compact --dry-run", 0)["files"][0], "0-0.rec");
    assert!(disk.join("0-0.rec").exists());
    let config = disk.join("node.toml");
    fs::write(
        &config,
        format!("[archive]\ndir = '{}'\n", disk.path().display()),
    )
    .unwrap();
    for (words, status, expected) in [
        ("describe 0", 0, CHANNEL),
        ("describe 5", 1, "unknown recording id: 5"),
        ("mark-valid", 1, "id is missing"),
        ("list elsewhere", 2, "`elsewhere` and --config"),
    ] {
        let line = format!("archive {words} --config {}", config.display());
        let done = output(&line.split(' ').collect::<Vec<_>>());
        let printed = text(&done.stdout) + &text(&done.stderr);
        assert!(
            done.status.code() == Some(status) && printed.contains(expected),
            "{words}: {printed}"
        );
    }
    tool("compact --yes", 0);
    assert!(!disk.join("0-0.rec").exists());
    assert_eq!(tool("list --all --json", 0), "[]\n");
}

#[test]
fn verify_shows_its_progress_on_a_terminal_and_erases_it_before_the_result() {
    let disk = FreshDir::on_disk("bin-archive-progress");
    let mut process = start("bin-archive-progress", &disk);
    record(&process);
    process.kill();
    let list = text(&output(&["archive", "list", disk.path().to_str().unwrap()]).stdout);
    assert!(
        list.starts_with("id  state  start  stop  stream  session"),
        "{list}"
    );
    let mut script = Command::new("script");
    script.args(["-qec", r#""$TARANIS" archive verify "$DIR""#, "/dev/null"]);
    script
        .env_clear()
        .env("TARANIS", env!("CARGO_BIN_EXE_taranis"));
    let Ok(shown) = script.env("DIR", disk.path()).output() else {
        return left_out("there is no `script` to give it a terminal");
    };
    let shown = text(&shown.stdout);
    assert!(shown.contains(" s] verifying 0-0."), "{shown:?}");
    assert!(shown.contains("\r\x1b[K(recordingId=0) OK"), "{shown:?}");
}

#[test]
fn a_dedicated_archive_has_two_more_threads_and_shuts_down_cleanly() {
    let disk = FreshDir::on_disk("bin-archive-dedicated");
    let common = arguments(&disk);
    let modes = "--set process.threading_mode=ONE_CORE --set archive.threading_mode=DEDICATED";
    let all = Vec::from_iter(modes.split(' ').chain(common.iter().map(String::as_str)));
    let mut process = DriverProcess::start_command("bin-archive-dedicated", "archive", &all);
    record(&process);
    // The kernel truncates thread names to 15 bytes.
    for name in ["archive-recorde", "archive-replaye"] {
        until(name, || process.threads().into_iter().find(|it| it == name));
    }
    process.signal("TERM");
    let (status, _, err) = process.ended();
    assert_eq!((status.code(), err.as_str()), (Some(0), ""));
}

#[test]
fn an_old_format_is_refused_with_the_command_that_converts_it() {
    let disk = FreshDir::on_disk("bin-archive-old");
    let common = arguments(&disk);
    let driver = disk.join("no-driver");
    let mut run = vec!["archive", "--no-driver", "--dir", driver.to_str().unwrap()];
    run.extend(common.iter().map(String::as_str));
    for (major, way, status) in [
        (1, "ArchiveTool DIR migrate", 1),
        (2, "taranis archive migrate", 0),
    ] {
        let mut file = [0; 8192];
        file[2] = major;
        for name in ["archive.catalog", "archive-mark.dat"] {
            fs::write(disk.join(name), file).unwrap();
        }
        let refusal = text(&output(&run).stderr);
        assert!(refusal.contains(way), "{refusal}");
        let done = output(&["archive", "migrate", disk.path().to_str().unwrap(), "--yes"]);
        assert_eq!(done.status.code(), Some(status));
    }
    record(&start("bin-archive-old", &disk));
}

#[test]
fn its_commands_print_no_control_characters_from_a_clients_channel() {
    let disk = FreshDir::on_disk("bin-archive-escapes");
    let channel = "aeron:ipc?alias=\x1b[2J\x7f\nforged";
    let shape = Shape::new(65_536, 0).unwrap();
    let mut catalog = Catalog::new(4096, None);
    let added = catalog.added(Recording {
        id: 0,
        control_session_id: 0,
        correlation_id: 0,
        start_timestamp_ms: 0,
        start_position: 0,
        stop: None,
        geometry: Geometry::new(shape, 65_536).unwrap(),
        mtu_length: 1408,
        session_id: 1,
        stream_id: 7,
        stripped_channel: channel.to_owned(),
        original_channel: channel.to_owned(),
        source_identity: channel.to_owned(),
    });
    assert!(added.is_ok());
    fs::write(disk.join("archive.catalog"), catalog.image()).unwrap();
    let printed = |words: &[&str]| {
        let directory = [disk.path().to_str().unwrap()];
        text(&output(&[&["archive"], words, &directory].concat()).stdout)
    };
    for words in [&["list"][..], &["describe"], &["dump"], &["list", "--json"]] {
        let printed = printed(words);
        assert!(printed.contains("forged"), "{printed:?}");
        let is_harmless = |line: &str| !line.contains(char::is_control) && line != "forged";
        assert!(printed.lines().all(is_harmless), "{printed:?}");
    }
    let json: serde_json::Value = printed(&["list", "--json"]).parse().unwrap();
    assert_eq!(json[0]["original_channel"], channel);
}

#[test]
fn the_log_thread_runs_on_the_core_for_blocking_ops() {
    let disk = FreshDir::on_disk("bin-archive-log-core");
    let core = pin::allowed_cores()[0].0;
    let mut arguments = arguments(&disk);
    arguments.extend(["--set".to_owned(), format!("process.helper_core={core}")]);
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let process = DriverProcess::start_command("bin-archive-log-core", "archive", &arguments);
    let pinned = format!("Cpus_allowed_list:\t{core}\n");
    until("the log thread is pinned", || {
        let threads = fs::read_dir(format!("/proc/{}/task", process.pid())).unwrap();
        threads
            .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("status")).ok())
            .find(|status| status.starts_with("Name:\tlog\n") && status.contains(&pinned))
    });
}

/// Writes a catalog with `count` stopped recordings of one short frame each.
fn write_short_recordings(disk: &FreshDir, count: i64) {
    let (shape, mut catalog) = (Shape::new(65_536, 0).unwrap(), Catalog::new(32 << 20, None));
    for id in 0..count {
        let added = catalog.added(Recording {
            id: 0,
            control_session_id: 0,
            correlation_id: 0,
            start_timestamp_ms: 0,
            start_position: 0,
            stop: None,
            geometry: Geometry::new(shape, 1 << 20).unwrap(),
            mtu_length: 1408,
            session_id: 0,
            stream_id: 0,
            stripped_channel: CHANNEL.to_owned(),
            original_channel: CHANNEL.to_owned(),
            source_identity: CHANNEL.to_owned(),
        });
        let stop = Stop {
            position: 64,
            timestamp_ms: 0,
        };
        assert!(added.is_ok() && catalog.stopped(id, stop).is_ok());
    }
    fs::write(disk.join("archive.catalog"), catalog.image()).unwrap();
}

/// Runs a script in which `"$@"` is a subcommand on a directory, and returns its output.
fn in_shell(script: &str, words: &[&str], disk: &FreshDir) -> String {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script, "-"])
        .arg(taranis(&[]).get_program());
    let done = shell
        .arg("archive")
        .args(words)
        .arg(disk.path())
        .output()
        .unwrap();
    assert!(done.status.success(), "{words:?}: {}", text(&done.stderr));
    text(&done.stdout)
}

#[test]
fn verifying_reads_only_the_recorded_part_of_a_segment() {
    let disk = FreshDir::on_disk("bin-archive-short");
    write_short_recordings(&disk, 100);
    let mut segment = vec![0; 1 << 20];
    (segment[0], segment[6]) = (64, 1);
    for id in 0..100 {
        fs::write(disk.join(format!("{id}-0.rec")), &segment).unwrap();
    }
    // The shell's count includes that of its children.
    let printed = in_shell(
        "\"$@\" && grep rchar /proc/$$/io",
        &["verify", "--dry-run"],
        &disk,
    );
    assert_eq!(printed.matches(") OK").count(), 100, "{printed}");
    let read: u64 = printed.rsplit(' ').next().unwrap().trim().parse().unwrap();
    let catalog = fs::metadata(disk.join("archive.catalog")).unwrap().len();
    assert!(read < catalog + 100 * 4_096, "{read}");
}

#[test]
fn a_large_catalog_is_printed_within_a_bounded_heap() {
    let disk = FreshDir::on_disk("bin-archive-many");
    write_short_recordings(&disk, 40_000);
    let printed = |words| in_shell("ulimit -d 160000 && exec \"$@\"", words, &disk);
    assert_eq!(
        printed(&["describe"]).matches("\nrecording ").count(),
        40_000
    );
    let list = printed(&["list"]);
    assert!(
        list.starts_with("id     state  start  stop  stream  session  channel\n0      VALID  0  ")
    );
    assert_eq!(list.lines().count(), 40_001);
    let json: serde_json::Value = printed(&["describe", "--json"]).parse().unwrap();
    assert_eq!(json["recordings"][39_999]["recording_id"], 39_999);
    assert_eq!(json["catalog"]["next_recording_id"], 40_000);
}
