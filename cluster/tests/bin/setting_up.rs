//! Tests of `taranis cluster init-config` and `taranis dev`. They run what those commands print.

use std::{
    fs,
    path::Path,
    process::{self, Command, Stdio},
};

use taranis_runtime::{signals::end_with_this_thread, testing::FreshDir};

use crate::{
    harness::{output, taranis, text, until},
    messages::Killed,
};

/// Returns the first of 300 ports above those that the kernel and the other tests choose from.
fn port_block(test: u32) -> String {
    (61_000 + process::id() % 7 * 600 + test * 300 + process::id() / 7 % 24 * 4).to_string()
}

/// Returns a shell that runs `line`, with `taranis` on its path and `driver` as the default driver.
fn shell(line: &str, driver: &Path) -> Command {
    let programs = Path::new(env!("CARGO_BIN_EXE_taranis")).parent().unwrap();
    let mut shell = Command::new("/bin/sh");
    end_with_this_thread(&mut shell);
    shell.args(["-c", line]).env_clear().stdin(Stdio::null());
    shell.env("PATH", programs).env("AERON_DIR", driver);
    shell
}

fn pasted(line: &str, driver: &Path) -> String {
    let done = shell(line, driver).output().unwrap();
    assert!(done.status.success(), "{line}\n{}", text(&done.stderr));
    text(&done.stdout)
}

#[test]
fn the_written_members_start_and_serve_as_printed() {
    let (disk, shm) = (FreshDir::on_disk("bin-init"), FreshDir::in_shm("bin-init"));
    let hosts = "127.0.0.2, 127.0.0.3,127.0.0.2";
    let mut init = taranis(&[
        "cluster",
        "init-config",
        "--hosts",
        hosts,
        "--into",
        "it's new",
    ]);
    let done = init
        .args(["--port", &port_block(0)])
        .current_dir(disk.path())
        .output()
        .unwrap();
    assert!(done.status.success(), "{}", text(&done.stderr));
    let printed = text(&done.stdout);
    let lines: Vec<_> = printed
        .lines()
        .filter(|line| line.starts_with("  "))
        .collect();
    let [nodes @ .., request] = &lines[..] else {
        panic!("{printed}");
    };
    let start = |(id, line): (usize, &&str)| {
        let mut node = shell(
            &format!("export AERON_IPC_TERM_BUFFER_LENGTH=1m; exec {line}"),
            &shm.join(id.to_string()),
        );
        Killed(
            node.current_dir(disk.path())
                .stdout(Stdio::null())
                .spawn()
                .unwrap(),
        )
    };
    let nodes: Vec<_> = nodes.iter().enumerate().map(start).collect();
    assert_eq!(nodes.len(), 3);
    let answer = pasted(request, &shm.join("none"));
    assert!(
        answer.starts_with("0100000000000000070000000000000064"),
        "{answer}"
    );
}

#[cfg(feature = "encryption")]
#[test]
fn an_encrypted_cluster_with_a_roster_starts_and_serves_as_printed() {
    let disk = FreshDir::on_disk("bin-init-encrypted");
    let shm = FreshDir::in_shm("bin-init-encrypted");
    // The other tests use no port of this block on these addresses.
    let init =
        "taranis cluster init-config --encrypt --roster --hosts 127.0.0.5,127.0.0.6,127.0.0.7";
    let within = |line: &str| format!("cd '{}'; {line}", disk.path().display());
    let none = shm.join("none");
    let printed = pasted(&within(&format!("{init} --port {}", port_block(0))), &none);
    let lines: Vec<_> = printed.lines().filter(|it| it.starts_with("  ")).collect();
    let [nodes @ .., request] = &lines[..] else {
        panic!("{printed}");
    };
    let start = |(id, line): (usize, &&str)| {
        let line = within(&format!(
            "export AERON_IPC_TERM_BUFFER_LENGTH=1m; exec {line}"
        ));
        let mut node = shell(&line, &shm.join(id.to_string()));
        Killed(node.stdout(Stdio::null()).spawn().unwrap())
    };
    let nodes: Vec<_> = nodes.iter().enumerate().map(start).collect();
    let answer = pasted(&within(request), &none);
    assert!(answer.starts_with("01000000000000000700"), "{answer}");
    assert_eq!(nodes.len(), 3);
    until("member 0 has links to the others", || {
        let links = pasted("taranis keys links", &shm.join("0"));
        (links.contains("node-1") && links.contains("node-2")).then_some(())
    });
}

#[cfg(feature = "encryption")]
#[test]
fn members_beyond_loopback_get_keys_unless_they_are_to_be_insecure() {
    let disk = FreshDir::on_disk("bin-init-keys");
    let cases = [
        ("--hosts 10.0.0.1,10.0.0.2", Some("require")),
        ("--hosts a", Some("require")),
        ("--hosts 2001:db8::1 --roster", Some("require")),
        ("--hosts localhost --encrypt", Some("require")),
        ("--hosts 10.0.0.1 --insecure", Some("off")),
        ("--hosts 127.0.0.1,::1,localhost", None),
    ];
    for (number, (flags, mode)) in cases.into_iter().enumerate() {
        let into = disk.join(number.to_string());
        let line = format!(
            "taranis cluster init-config {flags} --into '{}'",
            into.display()
        );
        let printed = pasted(&line, disk.path());
        let settings = fs::read_to_string(into.join("node-0.toml")).unwrap();
        let section = settings.split_once("[encryption]").map(|it| it.1);
        assert_eq!(section.and_then(|it| it.split('"').nth(1)), mode, "{flags}");
        for name in ["node-0.key", "client.key", "trusted"] {
            assert_eq!(into.join(name).exists(), mode == Some("require"), "{flags}");
        }
        let (_, additions) = printed.split_once("--production would add ").unwrap();
        assert_eq!(additions.contains("encryption"), mode.is_none(), "{flags}");
        assert_eq!(additions.contains("roster"), !flags.contains("roster"));
    }
}

#[cfg(feature = "encryption")]
#[test]
fn a_member_finds_its_data_and_its_files_from_any_working_directory() {
    let disk = FreshDir::on_disk("bin-init-anywhere");
    let (shm, port) = (FreshDir::in_shm("bin-init-anywhere"), port_block(0));
    let within = |dir: &str, line: &str| format!("cd '{}'; {line}", disk.join(dir).display());
    let init =
        "taranis cluster init-config --encrypt --admins admins --hosts 127.0.0.8 --into site";
    let printed = pasted(&within(".", &format!("{init} --port {port}")), shm.path());
    let request = printed.lines().find(|it| it.contains(" request ")).unwrap();
    let admin = taranis_transport::security::users_line("ann", "secret").unwrap();
    fs::write(disk.join("site/admins"), admin).unwrap();
    for (dir, number) in [
        ("first", "0100000000000000\n"),
        ("second", "0200000000000000\n"),
    ] {
        fs::create_dir(disk.join(dir)).unwrap();
        let line = "export AERON_IPC_TERM_BUFFER_LENGTH=1m; exec taranis node --config ../site/node-0.toml";
        let mut node = shell(&within(dir, line), &shm.join(dir));
        let _node = Killed(node.stdout(Stdio::null()).spawn().unwrap());
        let answer = pasted(&within("site", request), &shm.join("none"));
        assert!(answer.ends_with(number), "{answer}");
        assert_eq!(fs::read_dir(disk.join(dir)).unwrap().count(), 0);
    }
}

#[test]
fn init_config_overwrites_nothing_and_refuses_hosts_that_cannot_work() {
    let disk = FreshDir::on_disk("bin-init-refused");
    fs::write(disk.join("node-2.toml"), "mine").unwrap();
    let init = [
        "cluster",
        "init-config",
        "--into",
        disk.path().to_str().unwrap(),
    ];
    for (flags, complaint) in [
        (
            "--hosts a,b,c --insecure",
            "node-2.toml exists, so nothing was written",
        ),
        (
            "--hosts a,b:9002",
            "'b:9002' for '--hosts <HOST,…>': expected a hostname",
        ),
        ("--hosts a --insecure --encrypt", "cannot be used with"),
        ("--hosts a,,b", "expected a hostname"),
        ("--hosts a\"", "expected a hostname"),
        ("--hosts 10.0.0.256", "expected a hostname"),
        ("--hosts 0.0.0.0", "expected the address of one machine"),
        ("--hosts a,localhost", "cannot reach `localhost`"),
        (
            "--hosts a,b,a --data-path-core 1",
            "members 0 and 2 share a machine",
        ),
        (
            "--hosts localhost,127.0.0.2 --production --data-path-core 1",
            "would spin on the same core",
        ),
        ("--hosts a,a --port 65500", "member 1 would need port 65600"),
    ] {
        let refused = output(&[&init[..], &flags.split(' ').collect::<Vec<_>>()].concat());
        let stderr = text(&refused.stderr);
        assert!(
            refused.status.code() == Some(2) && stderr.contains(complaint),
            "{stderr}"
        );
        assert_eq!(fs::read_dir(disk.path()).unwrap().count(), 1);
    }
    assert_eq!(
        fs::read_to_string(disk.join("node-2.toml")).unwrap(),
        "mine"
    );
    assert!(
        output(&[&init[..], &["--hosts", "2001:db8::1", "--insecure"]].concat())
            .status
            .success()
    );
    let written = fs::read_to_string(disk.join("node-0.toml")).unwrap();
    assert!(written.contains("0,[2001:db8::1]:9002,"), "{written}");
}

/// A `taranis dev` that is ready.
struct Dev {
    process: Killed,
    printed: std::path::PathBuf,
}

impl Dev {
    fn start(disk: &FreshDir, flags: &[&str]) -> Self {
        let printed = disk.join("printed");
        let file = fs::OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(true)
            .open(&printed);
        fs::create_dir_all(disk.join("tmp")).unwrap();
        let mut command = taranis(&["dev"]);
        command
            .args(flags)
            .env("TMPDIR", disk.join("tmp"))
            .current_dir(disk.path());
        let process = Killed(command.stdout(file.unwrap()).spawn().unwrap());
        let mut dev = Self { process, printed };
        dev.await_text(" leads.\n");
        dev
    }

    fn await_text(&mut self, part: &str) -> String {
        until(part, || {
            assert_eq!(self.process.0.try_wait().unwrap(), None);
            Some(fs::read_to_string(&self.printed).unwrap()).filter(|all| all.contains(part))
        })
    }

    /// Runs the printed command that contains `part`.
    fn paste(&mut self, part: &str) -> String {
        let all = self.await_text(part);
        let line = all.lines().find(|line| line.contains(part)).unwrap();
        pasted(line, &self.printed.with_file_name("no-driver"))
    }

    /// Returns the driver directory and the process id of every node that has been started.
    fn nodes(&self) -> Vec<(String, String)> {
        let all = fs::read_to_string(&self.printed).unwrap();
        let node = |line: &str| {
            let (driver, pid) = line.split_once(": driver ")?.1.split_once(", process ")?;
            Some((driver.to_owned(), pid.to_owned()))
        };
        all.lines().filter_map(node).collect()
    }

    fn interrupt(mut self) {
        signal("INT", &self.process.0.id().to_string());
        assert!(until("it ends", || self.process.0.try_wait().unwrap()).success());
        for (driver, pid) in self.nodes() {
            assert!(!Path::new(&driver).exists() && !Path::new("/proc").join(pid).exists());
        }
        assert_eq!(
            fs::read_dir(self.printed.with_file_name("tmp"))
                .unwrap()
                .count(),
            0
        );
    }
}

fn signal(name: &str, pid: &str) {
    assert!(
        Command::new("kill")
            .args(["-s", name, pid])
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn a_local_cluster_works_as_printed_survives_a_kill_and_ends_with_ctrl_c() {
    let disk = FreshDir::on_disk("bin-dev");
    let mut dev = Dev::start(&disk, &["--dir", "my cluster", "--port", &port_block(1)]);
    assert!(dev.paste(" auction bid ").contains("bid 3: "));
    assert!(dev.paste(" request --").ends_with("0400000000000000\n"));
    assert!(dev.paste(" cluster describe ").contains("role"));
    let all = dev.await_text("export ");
    let export = all.lines().find(|line| line.contains("export ")).unwrap();
    let stdout = pasted(&format!("{export}; taranis auction bid"), disk.path());
    assert!(stdout.starts_with("bid 5: "), "{stdout}");

    let password = fs::read_to_string(disk.join("my cluster/password")).unwrap();
    assert_eq!(password.trim().len(), 32);
    assert!(dev.paste(" cluster transfer ").ends_with(" leads\n"));
    dev.paste(" cluster demote ");
    assert!(dev.paste(" cluster status ").contains("LEARNER"));
    dev.paste(" cluster promote ");
    // Both kinds of command take both forms of endpoints, by either flag or from the variable.
    let port: u16 = port_block(1).parse().unwrap();
    let run = |line: &str| {
        pasted(
            &format!("{export}; unset AERON_DIR; taranis {line}"),
            disk.path(),
        )
    };
    for port in [port, port + 100] {
        let line = format!("request --endpoints 127.0.0.1:{port} --query bids");
        assert_eq!(run(&line), "5\n");
    }
    assert!(!run(&format!("cluster status --endpoints 0=127.0.0.1:{port}")).contains("LEARNER"));
    assert!(run("cluster status").contains("LEADER"));
    let line = format!(
        "cd '{}'; taranis cluster recording-log --config node-0.toml",
        disk.join("my cluster").display()
    );
    assert!(pasted(&line, disk.path()).contains("TERM"));

    let refused = taranis(&["dev", "--port", &port_block(1)])
        .output()
        .unwrap();
    let stderr = text(&refused.stderr);
    assert!(
        refused.status.code() == Some(1) && stderr.contains("taranis dev --port 0"),
        "{stderr}"
    );

    signal("KILL", &dev.nodes()[1].1);
    dev.await_text("Restarted node 1: ");
    dev.interrupt();

    let mut again = Dev::start(&disk, &["--dir", "my cluster"]);
    assert!(again.paste(" auction bid ").starts_with("bid 6: "));
    again.interrupt();
}
