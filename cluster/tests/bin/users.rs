//! Tests in which the service, its clients and the operator are different users.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use taranis_cluster::replay::RecordedLog;
use taranis_runtime::{
    signals::end_with_this_thread,
    testing::{FreshDir, free_ports, skip::left_out},
};
use taranis_transport::tools::date;

use crate::{
    harness::{taranis, text, until},
    node::MEMBERS,
};

/// A user id and a group id, which need no entry in the user database.
#[derive(Clone, Copy)]
struct User(u32, u32);

const ROOT: User = User(0, 0);
const SERVICE: User = User(54_321, 54_321);
const IN_GROUP: User = User(54_322, SERVICE.1);
const OUTSIDER: User = User(54_323, 54_323);
const SEGMENT_LENGTH: u64 = 8 << 20;

/// A directory with a member's settings, and with a subdirectory `state` that belongs to the service.
struct Host(FreshDir);

/// A process that is killed on drop.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Host {
    fn new(test: &str) -> Option<Self> {
        let host = Self(FreshDir::in_shm(test));
        fs::create_dir(host.0.join("state")).unwrap();
        let settings = format!(
            "[process]\nthreading_mode = \"SHARED\"\n[driver]\ndir = \"{root}/state/driver\"\n\
             [archive]\ndir = \"{root}/state/archive\"\nsegment_file_length = \"{SEGMENT_LENGTH}\"\n\
             [cluster]\ndir = \"{root}/state/cluster\"\nmembers = \"{MEMBERS}\"\n\
             log_channel = \"aeron:udp?term-length=1m\"\n[membership]\nidentity_dir = \"{root}/state\"\n",
            root = host.0.path().display()
        );
        fs::write(host.0.join("node.toml"), settings).unwrap();
        let given = chown(host.0.join("state"), Some(SERVICE.0), Some(SERVICE.1));
        if given.is_err() || !host.run(SERVICE, "--version").0 {
            left_out("this process cannot run a command as another user");
            return None;
        }
        Some(host)
    }

    /// Returns a command whose umask closes nothing. Root opens the program, because the
    /// build directory may be closed to others.
    fn command_with(&self, User(uid, gid): User, groups: &str, line: &str) -> Command {
        let script = format!(
            "umask 0; exec 9<\"$0\"; exec setpriv --reuid={uid} --regid={gid} {groups} \
             --pdeathsig=keep /proc/self/fd/9 \"$@\""
        );
        let (usual, mut command) = (taranis(&[]), Command::new("/bin/sh"));
        end_with_this_thread(&mut command);
        command
            .env_clear()
            .envs((usual.get_envs()).filter_map(|(name, value)| Some((name, value?))))
            .args(["-c", &script])
            .arg(usual.get_program())
            .args(line.split_whitespace())
            .current_dir(self.0.path())
            .stdin(Stdio::null());
        command
    }

    fn command(&self, user: User, line: &str) -> Command {
        self.command_with(user, "--clear-groups", line)
    }

    /// Returns whether a command has succeeded, and all of its output.
    fn run(&self, user: User, line: &str) -> (bool, String) {
        let output = self.command(user, line).output().unwrap();
        let printed = text(&output.stdout) + &text(&output.stderr);
        (output.status.success(), printed)
    }

    fn succeeds(&self, user: User, line: &str) -> String {
        let (has_succeeded, printed) = self.run(user, line);
        assert!(has_succeeded, "{line}: {printed}");
        printed
    }

    fn is_denied(&self, user: User, line: &str, remedy: &str) {
        let (has_succeeded, printed) = self.run(user, line);
        let is_explained = printed.contains("Permission denied") && printed.contains(remedy);
        assert!(!has_succeeded && is_explained, "{line}: {printed}");
        assert!(!printed.contains("damaged"), "{line}: {printed}");
    }

    fn start(&self, user: User) -> Process {
        self.start_with(user, "")
    }

    /// Starts the member with further flags, and waits until it leads.
    fn start_with(&self, user: User, flags: &str) -> Process {
        let mut command = self.command(user, &format!("node --config node.toml {flags}"));
        let mut node = Process(command.stdout(Stdio::null()).spawn().unwrap());
        until("the member leads", || {
            assert!(node.0.try_wait().unwrap().is_none(), "it has ended");
            let health = "health --aeron-dir state/driver --expect leader";
            self.run(ROOT, health).0.then_some(())
        });
        node
    }

    fn shut_down(&self, user: User, mut node: Process) {
        self.succeeds(user, "cluster shutdown --aeron-dir state/driver");
        assert!(until("the member ends", || node.0.try_wait().unwrap()).success());
    }
}

/// Returns a path and all paths below it.
fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten();
    let below = entries.flat_map(|it| tree(&it.unwrap().path()));
    below.chain([path.to_owned()]).collect()
}

fn assert_belongs_to_service(directory: &Path) {
    for path in tree(directory) {
        let found = fs::symlink_metadata(&path).unwrap();
        assert_eq!(
            (found.uid(), found.gid()),
            (SERVICE.0, SERVICE.1),
            "{path:?}"
        );
    }
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

fn mode_of(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().mode() & 0o7777
}

/// Returns the paths below `directory` that other users may use.
fn open_below(directory: &Path) -> Vec<PathBuf> {
    // A running driver may remove a file meanwhile.
    let is_open =
        |path: &PathBuf| fs::symlink_metadata(path).is_ok_and(|it| it.mode() & 0o007 != 0);
    let below = tree(directory).into_iter().filter(|it| it != directory);
    below.filter(is_open).collect()
}

#[test]
fn nothing_that_a_node_or_a_command_creates_is_open_to_other_users() {
    let Some(host) = Host::new("bin-users-closed") else {
        return;
    };
    let state = host.0.join("state");
    let flags = "--set process.named_waker=true --set driver.event_log=admin \
                 --set process.event_log_filename=state/events";
    let node = host.start_with(SERVICE, flags);
    for line in [
        "cluster snapshot --aeron-dir state/driver",
        "debug-bundle --config node.toml --output state/bundle.tar",
        "cluster init-config --hosts 127.0.0.1 --into state/new/site",
    ] {
        host.succeeds(SERVICE, line);
    }
    assert_eq!(open_below(&state), Vec::<PathBuf>::new());
    assert_eq!(mode_of(&state.join("archive/0-0.rec")), 0o660);
    host.shut_down(SERVICE, node);

    // Copies and replacements do not inherit the access of other users.
    for path in tree(&state).iter().filter(|it| it.is_file()) {
        set_mode(path, 0o666);
    }
    let log = RecordedLog::open(state.join("cluster"), state.join("archive")).unwrap();
    let position = log.snapshots()[0];
    fs::create_dir(state.join("out")).unwrap();
    chown(state.join("out"), Some(SERVICE.0), Some(SERVICE.1)).unwrap();
    for line in [
        format!(
            "cluster restore --config node.toml --to {position} --into state/out/a/b --accept-loss"
        ),
        "cluster show-snapshot --config node.toml --extract state/out/snapshot".to_owned(),
        "cluster seed --config node.toml".to_owned(),
    ] {
        host.succeeds(SERVICE, &line);
    }
    assert_eq!(open_below(&state.join("out")), Vec::<PathBuf>::new());
    assert_eq!(mode_of(&state.join("cluster/recording.log")), 0o660);
}

#[test]
fn a_node_closes_its_own_directories_and_runs_in_those_that_are_not() {
    let Some(host) = Host::new("bin-users-closing") else {
        return;
    };
    let state = host.0.join("state");
    let directories = ["driver", "archive", "cluster"].map(|it| state.join(it));
    let run_with = |modes: [u32; 3]| {
        for (directory, mode) in directories.iter().zip(modes) {
            set_mode(directory, mode);
        }
        host.shut_down(SERVICE, host.start(SERVICE));
        directories.each_ref().map(|it| mode_of(it))
    };
    set_mode(&state, 0o755);
    host.shut_down(SERVICE, host.start(SERVICE));
    assert_eq!(run_with([0o755, 0o775, 0o2757]), [0o750, 0o770, 0o2750]);
    assert_eq!(mode_of(&state), 0o755);

    // The first is like /dev/shm, the second like /var/lib, and the third belongs to another user.
    fs::create_dir(directories[1].join("of-another-program")).unwrap();
    set_mode(&directories[1].join("of-another-program"), 0o755);
    chown(&directories[2], Some(IN_GROUP.0), None).unwrap();
    assert_eq!(run_with([0o1777, 0o755, 0o775]), [0o1777, 0o755, 0o775]);
}

#[test]
fn what_a_member_of_the_group_adds_to_a_directory_of_the_service_has_that_group() {
    let Some(host) = Host::new("bin-users-group") else {
        return;
    };
    set_mode(&host.0.join("state"), 0o770);
    let groups = format!("--groups={}", SERVICE.1);
    let line = "cluster init-config --hosts 127.0.0.1 --into state/site";
    let done = host.command_with(OUTSIDER, &groups, line).output().unwrap();
    assert!(done.status.success(), "{}", text(&done.stderr));
    host.succeeds(
        SERVICE,
        "node --config state/site/node-0.toml --print-config",
    );
}

#[test]
fn a_driver_refuses_a_directory_that_a_stranger_has_made_in_a_public_place() {
    let Some(host) = Host::new("bin-users-stranger") else {
        return;
    };
    set_mode(host.0.path(), 0o1777);
    let made = host.0.join("made");
    fs::create_dir(&made).unwrap();
    chown(&made, Some(OUTSIDER.0), Some(OUTSIDER.1)).unwrap();
    set_mode(&made, 0o2777);
    std::os::unix::fs::symlink(host.0.join("state"), host.0.join("link")).unwrap();
    std::os::unix::fs::lchown(host.0.join("link"), Some(OUTSIDER.0), None).unwrap();
    for user in [SERVICE, ROOT] {
        for dir in ["made", "made/below", "link"] {
            let line = format!("node --config node.toml --aeron-dir {dir}");
            let mut node = Process(
                host.command(user, &line)
                    .stderr(Stdio::piped())
                    .spawn()
                    .unwrap(),
            );
            let has_started = || host.0.join(dir).join("cnc.dat").exists();
            until("it ends", || {
                assert!(!has_started(), "{dir}");
                node.0.try_wait().unwrap()
            });
            let printed = std::io::read_to_string(node.0.stderr.take().unwrap()).unwrap();
            assert!(printed.contains("belongs to the user 54323"), "{printed}");
        }
    }
}

#[test]
fn the_private_driver_of_a_client_is_closed_to_other_users() {
    let Some(host) = Host::new("bin-users-client") else {
        return;
    };
    // No other test has this user, and nothing answers at the endpoint.
    let user = User(54_324, 54_324);
    let line = format!("request --endpoints 127.0.0.1:{} hello", free_ports(1)[0]);
    let client = Process(host.command(user, &line).spawn().unwrap());
    let private = until("the client has a driver", || {
        let entries = ["/dev/shm", "/tmp"].map(fs::read_dir);
        let mut entries = entries.into_iter().flatten().flatten().flatten();
        let is_own = |it: &fs::DirEntry| it.metadata().is_ok_and(|it| it.uid() == user.0);
        let found = entries.find(|it| is_own(it) && it.path().join("driver/cnc.dat").exists());
        found.map(|it| it.path())
    });
    let (mode, open) = (mode_of(&private), open_below(&private));
    drop(client);
    fs::remove_dir_all(&private).unwrap();
    assert_eq!((mode, open), (0o770, Vec::new()));
}

#[test]
fn the_group_may_use_a_node_and_others_are_told_to_join_it() {
    let Some(host) = Host::new("bin-users") else {
        return;
    };
    let node = host.start(SERVICE);
    let on_driver = [
        "stat",
        "health",
        "streams",
        "errors",
        "loss",
        "cluster describe",
        "cluster members",
        "cluster snapshot",
    ];
    let on_driver = on_driver.map(|it| format!("{it} --aeron-dir state/driver"));
    let on_files = [
        "errors --marks state/cluster",
        "cluster errors --cluster-dir state/cluster",
        "cluster recording-log --cluster-dir state/cluster",
        "cluster log --config node.toml",
        "archive list state/archive",
        "archive verify --dry-run state/archive",
    ];
    let join = "add user 54323 to the group 54321";
    for line in on_driver.iter().map(String::as_str).chain(on_files) {
        host.is_denied(OUTSIDER, line, join);
        host.succeeds(IN_GROUP, line);
    }
    for line in [
        "pub aeron:ipc hello --aeron-dir state/driver",
        "sub aeron:ipc --aeron-dir state/driver",
        "cluster scrub --aeron-dir state/driver",
        "cluster restore --config node.toml --to 96 --into restored",
        "archive compact --yes state/archive",
        "driver --aeron-dir state/driver",
    ] {
        host.is_denied(OUTSIDER, line, join);
    }
    host.shut_down(IN_GROUP, node);

    // An earlier release has left root's files like this.
    for name in [
        "archive/0-0.rec",
        "cluster/recording.log",
        "cluster/taranis.lock/owners",
    ] {
        let path = host.0.join("state").join(name);
        chown(&path, Some(0), Some(0)).unwrap();
        let line = match name {
            "archive/0-0.rec" => "cluster log --config node.toml",
            _ => "node --config node.toml",
        };
        host.is_denied(SERVICE, line, "give it to user 54321 with chown");
        chown(&path, Some(SERVICE.0), Some(SERVICE.1)).unwrap();
    }
    let record = fs::read(host.0.join("state/cluster/member-record.dat")).unwrap();
    assert!(String::from_utf8_lossy(&record).contains("\nclean-stop "));
}

#[test]
fn a_running_driver_that_may_only_be_read_is_not_taken_over() {
    let Some(host) = Host::new("bin-users-takeover") else {
        return;
    };
    let _node = host.start(SERVICE);
    // Aeron's drivers hold no lock, so only the heartbeat protects them. The second attempt finds the
    // first in the lock file.
    let driver = host.0.join("state/driver");
    fs::remove_file(driver.join("taranis.lock")).unwrap();
    for (mode, complaint) in [(0o640, "active media driver"), (0o600, "Permission denied")] {
        let mode = fs::Permissions::from_mode(mode);
        fs::set_permissions(driver.join("cnc.dat"), mode).unwrap();
        let mut command = host.command(IN_GROUP, "driver --aeron-dir state/driver");
        let mut second = Process(command.stderr(Stdio::piped()).spawn().unwrap());
        until("the second driver ends", || second.0.try_wait().unwrap());
        let printed = std::io::read_to_string(second.0.stderr.take().unwrap()).unwrap();
        assert!(printed.contains(complaint), "{printed}");
    }
    host.succeeds(SERVICE, "health --aeron-dir state/driver --expect leader");
}

#[test]
fn the_service_starts_on_what_root_has_run_and_restored_in_little_space() {
    let Some(host) = Host::new("bin-users-root") else {
        return;
    };
    let (state, restored) = (host.0.join("state"), host.0.join("restored"));
    let node = host.start(ROOT);
    host.succeeds(ROOT, "cluster snapshot --aeron-dir state/driver");
    host.shut_down(ROOT, node);
    host.succeeds(ROOT, "archive compact --yes state/archive");
    assert_belongs_to_service(&state);

    let log = RecordedLog::open(state.join("cluster"), state.join("archive")).unwrap();
    let mut events = log.events().unwrap();
    let entries = std::iter::from_fn(|| events.read().unwrap().map(|it| (it.position, it.time)));
    let entries: Vec<_> = entries.collect();
    let restore = |to| format!("cluster restore --config node.toml --to {to} --into restored");
    // The first entry is read from the log. The snapshot's entry is known only from `recording.log`.
    let snapshot = entries
        .iter()
        .find(|it| it.0 == log.snapshots()[0])
        .unwrap();
    for (position, time) in [&entries[0], snapshot] {
        let preview = host.run(ROOT, &restore(*position)).1;
        let shown = format!("cluster time {time}, which is {}.", date::text(*time));
        assert!(preview.contains(&shown), "{shown}: {preview}");
    }
    host.succeeds(ROOT, &(restore(snapshot.0) + " --accept-loss"));
    let blocks = tree(&restored)
        .into_iter()
        .map(|it| it.metadata().unwrap().blocks());
    assert!(blocks.sum::<u64>() * 512 < SEGMENT_LENGTH);
    assert_belongs_to_service(&restored);
    for name in ["archive", "cluster"] {
        fs::remove_dir_all(state.join(name)).unwrap();
        fs::rename(restored.join(name), state.join(name)).unwrap();
    }
    let node = host.start(SERVICE);
    host.shut_down(SERVICE, node);
}

/// Root runs the node, is killed, and runs every command that changes a stopped node's files.
#[test]
fn what_root_writes_belongs_to_the_service_wherever_its_directories_are() {
    // In the second case, the service has access as in a Kubernetes volume: only through its group.
    for (mode_of_parent, owner) in [(0o1777, SERVICE.0), (0o755, ROOT.0)] {
        let Some(host) = Host::new("bin-users-anywhere") else {
            return;
        };
        set_mode(host.0.path(), mode_of_parent);
        let node = host.start(SERVICE);
        host.succeeds(SERVICE, "cluster snapshot --aeron-dir state/driver");
        host.shut_down(SERVICE, node);
        let directories = ["archive", "cluster"].map(|it| host.0.join("state").join(it));
        let settings = fs::read_to_string(host.0.join("node.toml")).unwrap();
        let events =
            "event_log_filename = \"state/cluster/events\"\n[driver]\nevent_log = \"admin\"";
        fs::write(
            host.0.join("node.toml"),
            settings.replace("[driver]", events),
        )
        .unwrap();
        for directory in &directories {
            chown(directory, Some(owner), None).unwrap();
        }
        let check = |what: &str| {
            for path in directories.iter().flat_map(|it| tree(it)) {
                let found = fs::symlink_metadata(&path).unwrap().uid();
                let is_kept = found == SERVICE.0 || directories.contains(&path);
                assert!(is_kept, "{what} has given {path:?} to {found}");
            }
        };
        let node = host.start(ROOT);
        host.succeeds(ROOT, "cluster snapshot --aeron-dir state/driver");
        drop(node);
        check("the node");
        for command in [
            "archive verify",
            "archive mark-invalid 1",
            "archive compact --yes",
            "archive delete-orphaned-segments --yes",
            "cluster repair",
            "cluster sort",
            "cluster accept-history",
            "cluster seed --accept-loss",
        ] {
            host.succeeds(ROOT, &format!("{command} --config node.toml"));
            check(command);
        }
        // In a public place, the service cannot even read the CnC file that root has left.
        drop(host.start(SERVICE));
    }
}

#[test]
#[cfg(feature = "encryption")]
fn a_key_of_root_belongs_to_the_service_and_a_wrong_owner_is_told_to_chown() {
    let Some(host) = Host::new("bin-users-keys") else {
        return;
    };
    let line = host.succeeds(ROOT, "keys new --name a --out state/key");
    assert_belongs_to_service(&host.0.join("state"));
    let trusted = host.0.join("trusted");
    fs::write(&trusted, line).unwrap();
    let node = "node --config node.toml --set encryption.mode=require --set encryption.key=state/key \
                --set encryption.trusted=trusted";
    for (User(uid, gid), mode) in [(ROOT, 0o600), (OUTSIDER, 0o600), (OUTSIDER, 0o640)] {
        chown(&trusted, Some(uid), Some(gid)).unwrap();
        fs::set_permissions(&trusted, fs::Permissions::from_mode(mode)).unwrap();
        host.is_denied(SERVICE, node, &format!("chown 54321 {}", trusted.display()));
        assert!(!host.run(SERVICE, node).1.contains("chmod"));
    }
    // The mode alone would lock the service out.
    let key = host.0.join("state/key");
    chown(&key, Some(0), Some(0)).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let printed = host.run(SERVICE, node).1;
    assert!(printed.contains("chown 54321"), "{printed}");
}

#[test]
fn a_node_without_keys_serves_only_users_who_may_write_its_directory() {
    let Some(host) = Host::new("bin-loopback-users") else {
        return;
    };
    let endpoint = format!("127.0.0.1:{}", free_ports(1)[0]);
    let members = MEMBERS.replacen("127.0.0.1:0", &endpoint, 1);
    let requests = [
        format!("auction bid --timeout 2 --endpoints 0={endpoint}"),
        format!("cluster status --timeout 2 --endpoints {endpoint}"),
    ];
    let node = host.start_with(SERVICE, &format!("--set cluster.members={members}"));
    for line in &requests {
        for user in [SERVICE, ROOT] {
            until(line, || host.run(user, line).0.then_some(()));
        }
        let (has_succeeded, printed) = host.run(OUTSIDER, line);
        assert!(!has_succeeded, "{printed}");
    }
    let errors = host.run(ROOT, "errors --aeron-dir state/driver").1;
    assert!(
        errors.contains("datagrams of user 54323 are refused"),
        "{errors}"
    );
    host.shut_down(SERVICE, node);

    let open = format!("--set cluster.members={members} --set encryption.mode=off");
    let _node = host.start_with(SERVICE, &open);
    until("anybody is served", || {
        host.run(OUTSIDER, &requests[0]).0.then_some(())
    });
}
