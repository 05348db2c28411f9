//! Tests of `taranis cluster init-config --production`, and of the clusters that it sets up.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{self, Command, Stdio},
};

use taranis_cluster::node::{NodeSettings, settings::config_dir::PACKAGED_SETTINGS};
use taranis_runtime::{
    signals::{end_with_this_thread, terminate},
    testing::{FreshDir, free_ports},
};

use crate::{
    harness::{text, until},
    messages::Killed,
};

const INIT: &str = "taranis cluster init-config --production";

/// A working directory, and shared memory for the drivers of the nodes that run there.
struct Site {
    disk: FreshDir,
    shm: FreshDir,
}

impl Site {
    fn new(name: &str) -> Self {
        Self {
            disk: FreshDir::on_disk(name),
            shm: FreshDir::in_shm(name),
        }
    }

    fn shell(&self, line: &str, driver: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_taranis")).parent().unwrap();
        let mut shell = Command::new("/bin/sh");
        end_with_this_thread(&mut shell);
        shell.args(["-ec", line]).env_clear().stdin(Stdio::null());
        shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
        shell.env("AERON_DIR", self.shm.join(driver));
        shell.current_dir(self.disk.path());
        shell
    }

    /// Returns a line's exit status and all of its output.
    fn execute(&self, line: &str) -> (Option<i32>, String) {
        let done = self.shell(line, "none").output().unwrap();
        (done.status.code(), text(&done.stdout) + &text(&done.stderr))
    }

    fn run(&self, line: &str) -> String {
        let (status, output) = self.execute(line);
        assert_eq!(status, Some(0), "{line}\n{output}");
        output
    }

    /// Repeats a line until it succeeds and prints `part`.
    #[expect(clippy::print_stdout, reason = "a failed test shows the attempts")]
    fn await_output(&self, line: &str, part: &str) -> String {
        until(part, || {
            let (status, output) = self.execute(line);
            println!("{line}\n{output}");
            (status == Some(0) && output.contains(part)).then_some(output)
        })
    }

    /// Starts a node with small buffers, whose driver and log are named `name`.
    fn start(&self, name: &str, line: &str) -> Killed {
        let mut node = self.shell(&format!("exec >{name}.log 2>&1; exec {line}"), name);
        let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
        node.envs([
            ("AERON_TERM_BUFFER_LENGTH", "1m"),
            ("AERON_IPC_TERM_BUFFER_LENGTH", "1m"),
            ("AERON_CLUSTER_LOG_CHANNEL", "aeron:udp?term-length=1m"),
            ("AERON_ARCHIVE_SEGMENT_FILE_LENGTH", "4m"),
            ("TARANIS_METRICS_ENDPOINT", &metrics),
        ]);
        Killed(node.spawn().unwrap())
    }

    fn settings(&self, paths: &[&str]) -> NodeSettings {
        let paths: Vec<_> = paths.iter().map(|it| self.disk.join(it)).collect();
        NodeSettings::read(&paths, |_| None, &[]).unwrap()
    }

    /// Returns the path, the mode and the text of every file below a directory.
    fn files(&self, dir: &str) -> Vec<(PathBuf, u32, String)> {
        let listed = self.run(&format!("find {dir} -type f | sort"));
        let file = |line: &str| {
            let path = self.disk.join(line);
            let mode = path.metadata().unwrap().permissions().mode() & 0o777;
            (line.into(), mode, fs::read_to_string(path).unwrap())
        };
        listed.lines().map(file).collect()
    }
}

/// Returns a loopback address that no other process and no other `number` uses.
fn address(number: u32) -> String {
    let pid = process::id();
    format!("127.{}.{}.{number}", 242 + pid / 256 % 12, pid % 256)
}

/// Returns the hosts of one test's members.
fn hosts(test: u32) -> [String; 3] {
    [1, 2, 3].map(|id| address(test * 10 + id))
}

fn commands(printed: &str) -> Vec<&str> {
    printed
        .lines()
        .filter_map(|it| it.strip_prefix("  "))
        .collect()
}

fn stop(nodes: impl IntoIterator<Item = Killed>) {
    let mut nodes: Vec<_> = nodes.into_iter().collect();
    nodes
        .iter_mut()
        .for_each(|it| terminate(&mut it.0).unwrap());
    for node in &mut nodes {
        assert!(until("a node ends", || node.0.try_wait().unwrap()).success());
    }
}

#[test]
fn each_directory_has_only_its_own_secrets_whatever_the_umask() {
    let site = Site::new("production-files");
    site.run(&format!("umask 0; {INIT} --hosts a,b,c --into prod"));
    let files = site.files("prod");
    let content = |name: &str| &files.iter().find(|it| it.0.ends_with(name)).unwrap().2;
    let password = content("credentials")
        .trim()
        .strip_prefix("admin:")
        .unwrap();
    let mut keys = BTreeSet::new();
    for (path, mode, text) in &files {
        let dir = path.parent().unwrap();
        assert_eq!(*mode, if path.ends_with("run") { 0o700 } else { 0o600 });
        let dir_mode = site.disk.path().join(dir).metadata().unwrap().permissions();
        assert_eq!(dir_mode.mode() & 0o777, 0o700);
        assert_eq!(text.contains(password), path.ends_with("admin/credentials"));
        let is_authority = path.ends_with("admin/authority.key");
        assert_eq!(text.contains("taranis-authority-key"), is_authority);
        if path.extension().is_some_and(|it| it == "key") && !is_authority {
            assert_eq!(path.file_stem(), dir.file_name());
            let line = site.run(&format!("taranis keys show {}", path.display()));
            let is_client = dir.ends_with("client") || dir.ends_with("admin");
            assert_eq!(line.contains("members"), !is_client, "{line}");
            assert!(text.contains("\ntaranis-signature ") && keys.insert(text));
        }
    }
    assert_eq!((keys.len(), content("trusted").lines().count()), (6, 1));
}

#[test]
fn a_refused_or_repeated_command_changes_nothing() {
    let site = Site::new("production-refused");
    site.run("mkdir -p prod/admin; echo mine > prod/admin/notes; echo ann:plain > bad");
    let many = format!("--hosts {}", ["a"; 17].join(","));
    for (flags, complaint) in [
        ("--hosts a,b,c", "prod/admin exists, so nothing was written"),
        ("--hosts a --program kv", "expected an absolute path"),
        ("--hosts a --program '/bin/k v'", "only letters"),
        ("--hosts a --data-dir data", "expected an absolute path"),
        (
            "--hosts a --port 65200",
            "the metrics would need port 65602",
        ),
        ("--hosts a --admins missing", "create it first"),
        ("--hosts a --admins bad", "not a bcrypt hash"),
        (&many, "at most 16 with --production"),
    ] {
        let (status, output) = site.execute(&format!("{INIT} --into prod {flags}"));
        assert!(status == Some(2) && output.contains(complaint), "{output}");
        assert_eq!(
            site.run("find prod"),
            "prod\nprod/admin\nprod/admin/notes\n"
        );
    }
    let (_, output) = site.execute("taranis cluster init-config --hosts a --program /bin/kv");
    assert!(output.contains("--production"), "{output}");

    let line = format!("{INIT} --hosts 127.0.0.1,127.0.0.1 --into again");
    site.run(&line);
    let before = site.files("again");
    for (line, complaint) in [
        (&*line, "exists"),
        ("taranis node --config again/backup", "cluster.members"),
        ("taranis node --config again", "again/node.toml"),
        ("taranis backup --config again/node-0", "node-0/backup.toml"),
        (
            "taranis node --config again/node-0",
            "no service of its own",
        ),
        ("again/client/run", "usage: "),
    ] {
        let (status, output) = site.execute(line);
        assert!(status != Some(0) && output.contains(complaint), "{output}");
    }
    assert_eq!(site.files("again"), before);
}

#[test]
fn the_settings_and_the_printed_commands_are_those_of_the_manual() {
    let site = Site::new("production-manual");
    let page = include_str!("../../../docs/deployment.md");
    let section = page
        .split_once("## Your service")
        .unwrap()
        .1
        .split("\n##")
        .next();
    let blocks = section.unwrap().split("```sh\n").skip(1);
    let lines = blocks.flat_map(|it| it.split("```").next().unwrap().lines());
    let lines: Vec<_> = lines.collect();
    assert!(lines.len() <= 10, "{lines:?}");
    let printed = site.run(lines.iter().find(|it| it.starts_with(INIT)).unwrap());
    let printed: Vec<_> = commands(&printed)
        .iter()
        .map(|it| it.split("    #").next().unwrap())
        .collect();
    let is_printed = |it: &&&str| it.contains(" taranis ");
    assert_eq!(lines.iter().filter(is_printed).count(), 3);
    for line in lines.iter().filter(is_printed) {
        assert!(printed.contains(line), "{line}: {printed:?}");
    }
    assert!(
        site.run("cat prod/node-2/service.env")
            .ends_with("\nPROGRAM=/usr/local/bin/kv\n")
    );

    let page = include_str!("../../../docs/configuration.md");
    let section = page.split_once("## A production configuration").unwrap().1;
    let block = section.split("```").nth(1).unwrap().strip_prefix("toml");
    fs::write(site.disk.join("manual.toml"), block.unwrap()).unwrap();
    let member = site.settings(&["prod/node-1"]);
    assert_eq!(member, site.settings(&["prod/node-1", "manual.toml"]));
    assert_eq!(
        member.cluster.context.dir,
        Path::new("/var/lib/taranis/node-1/cluster")
    );
    assert_eq!(
        site.settings(&["prod/backup"])
            .archive
            .storage
            .file_sync_level,
        1
    );
}

#[test]
fn the_doctor_checks_the_backup_beside_the_packaged_settings() {
    let site = Site::new("production-doctor");
    site.run(&format!("{INIT} --hosts 127.0.0.1 --data-dir \"$PWD\""));
    fs::write(site.disk.join("backup/node.toml"), PACKAGED_SETTINGS).unwrap();
    let (_, output) = site.execute("taranis doctor --config backup");
    assert!(output.contains("the log of 6 snapshots"), "{output}");
}

#[test]
fn the_data_path_core_and_the_low_latency_profile_are_written_for_members_in_both_forms() {
    let site = Site::new("production-core");
    site.run(&format!("{INIT} --hosts a --data-path-core 3"));
    let (_, output) = site.execute("taranis cluster init-config --hosts a --data-path-core 3");
    assert!(output.contains("limit for locked memory"), "{output}");
    site.run("taranis cluster init-config --hosts a --into plain");
    for (path, expected) in [
        ("node-0", true),
        ("node-0.toml", true),
        ("backup", false),
        ("plain/node-0.toml", false),
    ] {
        let text = site.settings(&[path]).to_toml();
        assert_eq!(text.contains("\ndata_path_core = 3\n"), expected, "{path}");
        assert_eq!(text.contains("\nlow_latency = true\n"), expected, "{path}");
    }
}

#[test]
fn moved_directories_serve_and_a_dropped_sync_level_is_reported() {
    let (site, hosts) = (Site::new("production-serves"), hosts(0).join(","));
    let printed = site.run(&format!("{INIT} --example --hosts {hosts} --into first"));
    site.run("mv first \"it's moved\"");
    let printed = printed.replace("first/", "\"it's moved\"/");
    let [members @ .., _, status, request] = &commands(&printed)[..] else {
        panic!("{printed}");
    };
    let start = |id: usize, flags: &str| {
        let line = members[id].replace("    #", &format!(" {flags} #"));
        site.start(&id.to_string(), &line)
    };
    let [first, second, third] = [0, 1, 2].map(|id| start(id, ""));
    let output = site.await_output(status, "\ncommits are synced to disk\n");
    assert!(!output.contains("warning"), "{output}");
    site.await_output(request, "0100000000000000\n");
    site.await_output("\"it's moved\"/admin/run taranis cluster snapshot", "");
    let (refused, _) = site.execute("\"it's moved\"/client/run taranis cluster snapshot");
    assert_eq!(refused, Some(1));

    let unsynced = "--set archive.file_sync_level=0";
    stop([third]);
    let third = start(2, unsynced);
    site.await_output(
        status,
        "archive.file_sync_level differs: 0 on member 2 and 1 on members 0, 1",
    );
    stop([first, second, third]);
    let _all = [0, 1, 2].map(|id| start(id, unsynced));
    site.await_output(status, "commits are not synced to disk (");
    let json = site.run(&format!("{status} --json")).replace(' ', "");
    assert_eq!(json.matches("\"synced\":false").count(), 3, "{json}");
    site.await_output(request, "0200000000000000\n");
}

#[test]
#[ignore = "long"]
fn a_cluster_survives_the_loss_of_its_founders_disk_and_is_restored_from_its_backup() {
    let (site, hosts) = (Site::new("production-restore"), hosts(1));
    site.run(&format!(
        "{INIT} --example --hosts {} --data-dir \"$PWD/data\"",
        hosts.join(",")
    ));
    let start =
        |id: usize| site.start(&id.to_string(), &format!("taranis node --config node-{id}"));
    let bid = |number: u32| {
        site.await_output(
            "admin/run taranis cluster status --wait",
            "commits are synced to disk\n",
        );
        let output = site.run("client/run taranis auction bid");
        assert!(output.starts_with(&format!("bid {number}: ")), "{output}");
    };
    let [founder, second, third] = [0, 1, 2].map(start);
    bid(1);
    drop(founder);
    site.run("rm -r data/node-0");
    let founder = start(0);
    bid(2);
    // The backup's first copy has everything that was committed before.
    let backup = site.start("backup", "taranis backup --config backup");
    site.await_output("cat backup.log", "the backup follows the cluster's log");
    stop([backup]);
    drop([founder, second, third]);

    site.run("rm -r data/node-[01]");
    let restored =
        site.run("taranis cluster restore --config node-1 --from data/backup --accept-loss");
    assert!(restored.contains("which these join: 0 ("), "{restored}");
    site.run("taranis cluster set-aside --config node-2");
    let members = [0, 1, 2].map(start);
    bid(3);
    stop(members);
    let _members = [0, 1, 2].map(start);
    bid(4);
}

#[test]
fn a_member_goes_back_in_place_and_keeps_what_it_had_for_another_restore() {
    let (site, host) = (Site::new("production-in-place"), address(32));
    site.run(&format!(
        "{INIT} --example --hosts {host} --data-dir \"$PWD/data\""
    ));
    let bids = |name: &str, numbers: &[u32]| {
        let node = site.start(name, "taranis node --config node-0");
        site.await_output("admin/run taranis cluster status --wait", "");
        for number in numbers {
            let output = site.run("client/run taranis auction bid");
            assert!(output.starts_with(&format!("bid {number}: ")), "{output}");
        }
        for command in ["restore --accept-loss", "set-aside"] {
            let (status, _) = site.execute(&format!("taranis cluster {command} --config node-0"));
            assert_eq!(status, Some(1));
        }
        stop([node]);
    };
    let restore = |flags: &str| format!("taranis cluster restore --config node-0 {flags}");
    bids("first", &[1, 2, 3]);
    let second = site
        .run("taranis cluster log --config node-0 | awk '/ message / && ++n == 2 { print $1 }'");
    for mistake in [
        "",
        "--from nowhere --accept-loss",
        "--former 7 --accept-loss",
    ] {
        assert_ne!(site.execute(&restore(mistake)).0, Some(0));
        assert_eq!(site.run("ls data/node-0"), "archive\ncluster\n");
    }
    let output = site.run(&restore(&format!(
        "--before {} --accept-loss",
        second.trim()
    )));
    assert!(output.contains(" bytes later.\n"), "{output}");
    bids("earlier", &[2]);

    // A backup keeps a former copy's recording log under this name.
    let former = "data/node-0/set-aside-1";
    site.run(&format!(
        "cd {former}/cluster; mv recording.log recording.log.former-0"
    ));
    site.run(&restore(&format!(
        "--from {former} --former 0 --accept-loss"
    )));
    site.run("taranis cluster accept-damage data/node-0/archive/0-0.rec; ls data/node-0/archive/0-0.sum.ignored");
    bids("later", &[4]);
}

#[test]
fn a_member_that_has_lost_its_disk_founds_no_second_cluster_until_it_forgets_the_first() {
    let (site, host) = (Site::new("production-record"), address(31));
    site.run(&format!(
        "{INIT} --example --hosts {host} --data-dir \"$PWD/data\""
    ));
    let start = |name: &str| site.start(name, "taranis node --config node-0");
    let first = start("first");
    site.await_output("cat node-0/*.identity", "state=confirmed");
    drop(first);
    let record = site.run("ls \"$PWD\"/node-0/*.identity");
    let advice = format!("as {} shows", record.trim());
    site.run("rm -r data");
    let second = start("second");
    site.await_output("cat second.log", &advice);
    drop(second);
    site.run("taranis cluster set-aside --forget-cluster --config node-0");
    let _third = start("third");
    site.await_output("client/run taranis auction bid", "bid 1: ");
}

#[test]
fn a_member_that_cannot_write_its_record_says_so_and_serves() {
    let (site, host) = (Site::new("production-no-record"), address(41));
    site.run(&format!(
        "{INIT} --example --hosts {host} --data-dir \"$PWD/data\""
    ));
    let line = "taranis node --config node-0 --set membership.identity_dir=node-0/trusted/below";
    let _node = site.start("0", line);
    site.await_output(
        "cat 0.log",
        "identity is not recorded in node-0/trusted/below",
    );
    site.await_output("client/run taranis auction bid", "bid 1: ");
}

#[test]
fn a_new_member_gets_a_directory_like_the_others_with_its_own_key() {
    let (site, [first, second, _]) = (Site::new("production-add"), hosts(2));
    site.run(&format!(
        "{INIT} --example --hosts {first} --data-dir \"$PWD/data\" --into prod"
    ));
    let _first = site.start("0", "taranis node --config prod/node-0");
    let others = || ["node-0", "backup", "client"].map(|it| site.files(&format!("prod/{it}")));
    site.await_output("cat prod/node-0/*.identity", "state=confirmed");
    let (add, before) = (
        format!("prod/admin/run taranis cluster add 1,{second}"),
        others(),
    );
    site.await_output(&add, "");
    assert_eq!(others(), before);
    let files = site.files("prod/node-1");
    site.run(&add);
    assert_eq!(site.files("prod/node-1"), files);
    assert_eq!(
        site.run("ls prod/node-1"),
        "admins\nnode-1.key\nnode.toml\nservice.env\ntrusted\n"
    );
    site.run("cp -a prod/node-1 elsewhere");
    let _second = site.start("1", "taranis node --config elsewhere");
    // The script has only the first member's endpoint, so the learner answers last.
    let learner = "prod/admin/run taranis cluster status --wait | grep LEARNER";
    site.await_output(learner, " ok\n");
    site.await_output("prod/admin/run taranis cluster promote 1", "");
    let output = site.await_output("prod/admin/run taranis cluster status --wait", "FOLLOWER");
    assert!(
        output.contains("commits are synced to disk\n") && !output.contains("warning"),
        "{output}"
    );
    assert!(site.disk.join("data/node-1/cluster").exists());
    assert!(
        site.run("cat prod/client/run")
            .contains(&format!(",1={second}:9002'"))
    );

    // Only the first member runs in its directory of the deployment.
    site.run("prod/admin/run taranis keys revoke client");
    let status = "prod/admin/run taranis cluster status";
    until("only member 1 lacks the revocation", || {
        let output = site.execute(status).1;
        (output.contains("member 1 has 0 of 1 revocations") && !output.contains("member 0 has"))
            .then_some(())
    });
}

#[test]
fn an_insecure_cluster_has_no_keys_and_its_scripts_and_new_members_work_without_them() {
    let (site, [first, second, _]) = (Site::new("production-insecure"), hosts(7));
    site.run(&format!(
        "{INIT} --example --insecure --hosts {first} --data-dir \"$PWD/data\" --into prod"
    ));
    let _first = site.start("0", "taranis node --config prod/node-0");
    site.await_output("prod/client/run taranis auction bid", "bid 1: ");
    let add =
        format!("prod/admin/run taranis cluster add 1,{second} --like prod/node-0 --into prod");
    site.await_output(
        &add,
        "The directory of member 1 is prod/node-1.\nUnless it runs already, copy",
    );
    assert_eq!(site.run("find prod -name '*.key' -o -name trusted"), "");
    for file in ["node-0/node.toml", "backup/backup.toml", "node-1/node.toml"] {
        let settings = site.run(&format!("cat prod/{file}"));
        assert!(settings.contains("\nmode = \"off\"\n"), "{settings}");
    }
}

/// Starts two clusters of one member, `live` and `staging`, that have the same admin. Returns their endpoints too.
fn live_and_staging(site: &Site, test: u32) -> ([Killed; 2], [String; 2]) {
    let [live, staging, _] = hosts(test);
    let init = format!("{INIT} --example --insecure --data-dir \"$PWD\"/data");
    site.run(&format!("{init}/live --hosts {live} --into live"));
    site.run(&format!(
        "{init}/staging --hosts {staging} --admins live/node-0/admins --into staging"
    ));
    let nodes = ["live", "staging"].map(|name| {
        let node = site.start(name, &format!("taranis node --config {name}/node-0"));
        site.await_output(&format!("{name}/client/run taranis auction bid"), "bid 1: ");
        node
    });
    (nodes, [live, staging].map(|host| format!("{host}:9002")))
}

#[test]
fn a_command_reaches_no_other_cluster_than_the_one_that_was_named() {
    let site = Site::new("production-two-clusters");
    let (nodes, [live, staging]) = live_and_staging(&site, 8);
    let refuses = |line: &str, reason: &str| {
        let (status, output) = site.execute(line);
        assert!(
            status > Some(0) && output.contains(reason),
            "{line}\n{output}"
        );
    };
    let on_live = format!("AERON_DIR={}", site.shm.join("live").display());
    let variable = |endpoint: &str| format!("AERON_CLUSTER_INGRESS_ENDPOINTS=0={endpoint}");
    for command in ["snapshot", "scrub", "validate", "members"] {
        let line = format!("{on_live} {} taranis cluster {command}", variable(&staging));
        refuses(&line, "belongs to another cluster");
    }
    let both =
        format!("live/admin/run taranis cluster snapshot --timeout 5 --endpoints {live},{staging}");
    refuses(&both, "belong to different clusters");
    let silent = both
        .replace(&staging, "127.0.0.1:9")
        .replace("timeout 5", "timeout 1");
    refuses(&silent, "only 1 of the 2 endpoints");

    site.run(&format!(
        "{on_live} TARANIS_ADMIN_CREDENTIALS=$(cat live/admin/credentials) staging/admin/run taranis cluster snapshot"
    ));
    site.run(&format!(
        "{on_live} {} taranis cluster validate",
        variable(&live)
    ));
    for (name, count) in [("live", "snapshots 0"), ("staging", "snapshots 1")] {
        let health = format!(
            "taranis health --aeron-dir {}",
            site.shm.join(name).display()
        );
        site.await_output(&health, count);
    }
    stop(nodes);
}

#[test]
#[ignore = "long"]
fn the_script_grows_a_forced_survivor_one_new_machine_at_a_time() {
    let (site, old, [new, ..]) = (Site::new("production-force"), hosts(5).join(","), hosts(6));
    site.run(&format!(
        "{INIT} --example --hosts {old} --data-dir \"$PWD/data\""
    ));
    let start = |id: u8| site.start(&id.to_string(), &format!("taranis node --config node-{id}"));
    let [first, survivor, third] = [0, 1, 2].map(start);
    site.await_output("admin/run taranis cluster status --wait", "FOLLOWER");
    site.run("client/run taranis auction bid");
    drop([first, third]);
    stop([survivor]);
    site.run("taranis cluster force --config node-1 --accept-loss");
    let _survivor = start(1);
    site.run(&format!(
        "admin/run taranis cluster add 3,{new} --timeout 60"
    ));
    let _new = start(3);
    site.await_output("admin/run taranis cluster promote 3", "");
    site.run("admin/run taranis cluster status --wait --timeout 60");
    let endpoints = format!("='1={}:9002,3={new}:9002'", hosts(5)[1]);
    assert!(site.run("cat client/run").contains(&endpoints));
    site.await_output("client/run taranis auction bid", "bid ");
}
