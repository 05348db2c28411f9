//! Runs the routine procedures under a client's load, with the files of `init-config --production`, and
//! fails on any warning or error that this build logs. Real incidents must still be reported.

use std::{
    collections::BTreeMap,
    env, fs,
    io::Write as _,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::{self, Child, Command, ExitCode, ExitStatus, Stdio},
    thread,
};

use taranis_cluster::{
    demo::auction::Auction,
    program::Program,
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
};
use taranis_runtime::{
    signals::{end_with_this_thread, terminate},
    testing::FreshDir,
};

use crate::{
    harness::{free_ports, until},
    upgrade::released_binary,
};

const TARANIS: &str = env!("CARGO_BIN_EXE_taranis");
const INIT: &str = "cluster init-config --production";
/// Small buffers, and a timeout that suits a busy machine. The other settings are the generated ones.
const VARIABLES: [(&str, &str); 5] = [
    ("AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT", "10s"),
    ("AERON_TERM_BUFFER_LENGTH", "1m"),
    ("AERON_IPC_TERM_BUFFER_LENGTH", "1m"),
    ("AERON_CLUSTER_LOG_CHANNEL", "aeron:udp?term-length=1m"),
    ("AERON_ARCHIVE_SEGMENT_FILE_LENGTH", "4m"),
];
/// The variable with a child's version and arguments. A node warns of unknown ones that begin with `TARANIS_`.
const CHILD: &str = "ECHO_ARGUMENTS";
/// The request at which the service panics.
const POISON: &str = "poison";

#[test]
fn no_routine_procedure_logs_a_warning() {
    let mut site = Site::new(0, Build::Service(1));
    first_start(&mut site);
    backup(&mut site);
    snapshot(&mut site);
    rolling_restart(&mut site);
    upgrade(&mut site, Build::Service(2));
    activation(&mut site);
    snapshot(&mut site);
    change_of_members(&mut site);
    key_rotation(&mut site);
    full_stop(&mut site);
    shutdown(&mut site);
}

#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY; `.ci/run full` builds that binary and runs this test"]
fn an_upgrade_from_the_released_build_logs_no_warning() {
    let mut site = Site::new(1, Build::Released);
    first_start(&mut site);
    snapshot(&mut site);
    upgrade(&mut site, Build::Current);
    adoption(&mut site);
    shutdown(&mut site);
}

fn first_start(site: &mut Site) {
    // The last machine starts so late that the others report their wait.
    site.start_member(1);
    site.start_member(0);
    site.await_line("node-1", "member 0 founds it");
    site.await_line("node-0", "founds its cluster once");
    site.start_member(2);
    site.admin("status --wait --timeout 60");
    site.start_load();
    site.check("a first start");
    if site.build != Build::Released {
        site.assert_never_logged("is silent");
        site.assert_never_logged("`taranis cluster force`");
    }
}

fn backup(site: &mut Site) {
    site.start(
        "backup",
        site.command(TARANIS, "--log-level info backup --config backup"),
    );
    site.await_line("backup", "the backup follows the cluster's log");
    site.check("a backup");
}

fn snapshot(site: &mut Site) {
    site.admin("snapshot");
    site.check("a snapshot");
}

fn rolling_restart(site: &mut Site) {
    site.restart_each();
    site.check("a rolling restart");
}

fn upgrade(site: &mut Site, build: Build) {
    site.build = build;
    site.restart_each();
    site.check("an upgrade");
}

fn activation(site: &mut Site) {
    site.admin("activate 2");
    site.check("an activation");
}

fn change_of_members(site: &mut Site) {
    let (old, new) = (site.leader(), format!("3,{}", site.host(3)));
    site.admin(&format!("add {new}"));
    // The change is pending for some seconds before its member runs.
    site.execute(&format!(
        "admin/run {TARANIS} cluster replace {old} {new} --timeout 4"
    ));
    site.start_member(3);
    site.admin(&format!("replace {old} {new} --timeout 180"));
    assert!(site.await_exit(&member(old)).success());
    site.admin("status --wait --timeout 60");
    site.keys(&format!("revoke {}", member(old)));
    site.await_lines("and 1 revocations");
    site.check("a change of members");
    site.assert_never_logged("fewer failures");
}

/// The processes run in the deployment's own directories, so a change needs no distribution.
fn key_rotation(site: &mut Site) {
    site.keys("rotate");
    site.await_lines("this driver's key is now");
    site.check("a new key for everybody");
    let revoked = site.keys("revoke --replaced");
    assert_eq!(revoked.matches("revoked ").count(), 6, "{revoked}");
    site.await_lines("and 7 revocations");
    site.check("a key rotation");
}

/// Gives a cluster whose trust files list its keys an authority, and then signed keys.
fn adoption(site: &mut Site) {
    site.run(&format!("{TARANIS} keys adopt --deployment ."));
    site.await_lines("6 keys, 1 authorities");
    site.keys("rotate");
    site.await_lines("this driver's key is now");
    site.keys("revoke --replaced");
    site.await_lines("0 keys, 1 authorities and 6 revocations");
    site.check("an adoption");
}

/// Stops all machines at once, and starts them again.
fn full_stop(site: &mut Site) {
    let members = site.members();
    site.stop_all();
    members.into_iter().for_each(|id| site.start_member(id));
    site.admin("status --wait --timeout 60");
    site.start_load();
    site.check("a full stop");
}

fn shutdown(site: &mut Site) {
    site.admin("shutdown");
    for id in site.members() {
        assert!(site.await_exit(&member(id)).success());
    }
    site.stop_all();
    site.assert_clean_logs("a shutdown");
}

#[test]
fn an_untrusted_key_a_lost_majority_and_a_failed_service_are_reported_as_what_they_are() {
    let mut site = Site::new(2, Build::Service(1));
    (0..3).for_each(|id| site.start_member(id));
    site.admin("status --wait --timeout 60");

    site.run(&format!("{TARANIS} {INIT} --hosts a --into other"));
    let keys = "--key other/client/client.key --trusted client/trusted";
    let stranger = format!("client/run {TARANIS} request --timeout 1 {keys} hello");
    until("a member warns of the stranger", || {
        let (_, refusal) = site.execute(&stranger);
        let is_warned = site
            .lines()
            .iter()
            .any(|it| is_warning(it) && it.contains("is not trusted"));
        (is_warned && refusal.contains("must trust the key")).then_some(())
    });

    let leader = site.leader();
    let [second, last] = [1, 2].map(|step| (leader + step) % 3);
    site.kill(&member(leader));
    site.await_line(&member(last), "begins an election");
    site.assert_never_logged("heartbeat timeout");
    site.kill(&member(second));
    until("a client is told of the leader, and not of keys", || {
        let (_, refusal) = site.execute(&format!("client/run {TARANIS} request --timeout 1 hello"));
        (refusal.contains("waiting for a leader") && !refusal.contains("key")).then_some(())
    });

    [leader, second]
        .into_iter()
        .for_each(|id| site.start_member(id));
    site.admin("status --wait --timeout 60");
    let leader = member(site.leader());
    let request = site.command("client/run", &format!("{TARANIS} request {POISON}"));
    site.start("client", request);
    assert_eq!(site.await_exit(&leader).code(), Some(1));
    let log = site.log(&leader);
    let is_reported = |it: &str| it.contains(" ERROR ") && it.contains("cannot digest");
    assert!(log.lines().any(is_reported), "{log}");
}

/// What the members run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build {
    /// The released `taranis`, whose logs are not checked.
    Released,
    Current,
    /// [`Echo`], with the versions up to this one.
    Service(u16),
}

/// A service that returns each message. The auction stands in for its state.
struct Echo(u16, Auction);

impl ClusteredService for Echo {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.1.on_start(cluster)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        assert!(
            message != POISON.as_bytes(),
            "the service cannot digest that"
        );
        if let Some(client) = session {
            client.offer_within(cluster, std::time::Duration::from_secs(5), message)?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.1.on_take_snapshot(cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.1.on_load_snapshot(cluster, snapshot)
    }

    fn versions(&self) -> RangeInclusive<u16> {
        1..=self.0
    }
}

#[test]
#[ignore = "run by the tests above, in a process of its own"]
#[expect(clippy::exit, reason = "the status is that of the member")]
fn child_that_is_a_member() {
    let settings = env::var(CHILD).unwrap();
    let (version, arguments) = settings.split_once(' ').unwrap();
    let program = Program::new(|| Echo(version.parse().unwrap(), Auction::new()));
    let status = program.run(["echo"].into_iter().chain(arguments.split(' ')));
    process::exit((status != ExitCode::SUCCESS).into());
}

fn member(id: usize) -> String {
    format!("node-{id}")
}

fn is_warning(line: &str) -> bool {
    line.contains("WARN") || line.contains("ERROR")
}

/// Returns whether a line begins with a time and the level `INFO`.
fn is_stamped(line: &str) -> bool {
    let stamp = line.split_once("Z  INFO ");
    stamp.is_some_and(|(time, _)| !time.contains(' '))
}

/// A cluster's directories, and the processes that run on them. Each logs to `NAME.log`.
struct Site {
    number: u32,
    build: Build,
    processes: BTreeMap<String, Child>,
    shm: FreshDir,
    disk: FreshDir,
}

impl Site {
    /// Writes the directories of three members, whose addresses no other `number` uses.
    fn new(number: u32, build: Build) -> Self {
        let name = format!("routines-{number}");
        let site = Self {
            number,
            build,
            processes: BTreeMap::new(),
            shm: FreshDir::in_shm(&name),
            disk: FreshDir::on_disk(&name),
        };
        let hosts = [0, 1, 2].map(|id| site.host(id)).join(",");
        site.run(&format!(
            "{} {INIT} --hosts {hosts}",
            site.taranis().display()
        ));
        site
    }

    fn host(&self, id: u32) -> String {
        let pid = process::id();
        let last = 1 + pid / 256 % 12 * 20 + self.number * 5 + id;
        format!("127.241.{}.{last}", pid % 256)
    }

    fn taranis(&self) -> PathBuf {
        match self.build {
            Build::Released => released_binary(),
            Build::Current | Build::Service(_) => TARANIS.into(),
        }
    }

    fn command(&self, program: impl AsRef<Path>, arguments: &str) -> Command {
        let mut command = Command::new(self.disk.path().join(program));
        end_with_this_thread(&mut command);
        command
            .args(arguments.split(' '))
            .current_dir(self.disk.path());
        command.env_clear().envs(VARIABLES).stdin(Stdio::null());
        command
            .env("PATH", "/usr/bin:/bin")
            .env("HOME", self.disk.path());
        command.env("AERON_DIR", self.shm.join("none"));
        command.env("TMPDIR", self.shm.path());
        command
    }

    /// Returns whether a command has succeeded, and all of its output.
    fn execute(&self, line: &str) -> (bool, String) {
        let (program, arguments) = line.split_once(' ').unwrap();
        let done = self.command(program, arguments).output().unwrap();
        let output = String::from_utf8([done.stdout, done.stderr].concat());
        (done.status.success(), output.unwrap())
    }

    fn run(&self, line: &str) -> String {
        let (is_done, output) = self.execute(line);
        assert!(is_done, "{line}\n{output}");
        output
    }

    fn admin(&self, words: &str) -> String {
        self.run(&format!("admin/run {TARANIS} cluster {words}"))
    }

    fn keys(&self, words: &str) -> String {
        self.run(&format!("admin/run {TARANIS} keys {words}"))
    }

    fn leader(&self) -> usize {
        let status = self.admin("status --wait --timeout 60");
        let row = status.lines().find(|it| it.contains(" LEADER "));
        row.unwrap()
            .split_whitespace()
            .next()
            .unwrap()
            .parse()
            .unwrap()
    }

    /// Returns the ids of the running members.
    fn members(&self) -> Vec<usize> {
        let names = self.processes.keys();
        names
            .filter_map(|it| it.strip_prefix("node-")?.parse().ok())
            .collect()
    }

    fn open(&self, name: &str) -> fs::File {
        let mut options = fs::OpenOptions::new();
        options
            .append(true)
            .create(true)
            .open(self.disk.join(name))
            .unwrap()
    }

    fn start(&mut self, name: &str, mut command: Command) {
        let is_released =
            Path::new(command.get_program()) == self.taranis() && self.build == Build::Released;
        let log = self.open(&format!(
            "{name}.{}",
            if is_released { "released" } else { "log" }
        ));
        match name {
            "client" => command.stdout(self.open("answers")).stdin(Stdio::piped()),
            // The test harness prints there too.
            _ if Path::new(command.get_program()) == env::current_exe().unwrap() => {
                command.stdout(Stdio::null())
            }
            _ => command.stdout(log.try_clone().unwrap()),
        };
        let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
        if name != "client" {
            command.env("AERON_DIR", self.shm.join(name));
            command.env("TARANIS_METRICS_ENDPOINT", metrics);
        }
        let child = command.stderr(log).spawn().unwrap();
        self.processes.insert(name.to_owned(), child);
    }

    fn start_member(&mut self, id: usize) {
        let arguments = format!("--log-level info node --config {}", member(id));
        let command = match self.build {
            Build::Service(version) => {
                let child = "--exact routines::child_that_is_a_member --ignored --nocapture";
                let mut command = self.command(env::current_exe().unwrap(), child);
                command.env(CHILD, format!("{version} {arguments}"));
                command
            }
            Build::Released | Build::Current => {
                self.command(self.taranis(), &format!("{arguments} --echo"))
            }
        };
        self.start(&member(id), command);
    }

    /// Starts a client that sends one request after the other.
    fn start_load(&mut self) {
        let request = format!("{TARANIS} --log-level info request --timeout 60");
        self.start("client", self.command("client/run", &request));
        let mut requests = self
            .processes
            .get_mut("client")
            .unwrap()
            .stdin
            .take()
            .unwrap();
        thread::spawn(move || while requests.write_all(b"hello\n").is_ok() {});
    }

    /// Waits until every process has logged a line with `part`.
    fn await_lines(&self, part: &str) {
        let names = self.processes.keys();
        names.for_each(|name| self.await_line(name, part));
    }

    fn await_exit(&mut self, name: &str) -> ExitStatus {
        let child = self.processes.get_mut(name).unwrap();
        let status = until(&format!("{name} exits"), || child.try_wait().unwrap());
        self.processes.remove(name);
        status
    }

    fn kill(&mut self, name: &str) {
        self.processes.get_mut(name).unwrap().kill().unwrap();
        self.await_exit(name);
    }

    /// Stops nodes at the same moment.
    fn stop(&mut self, names: &[String]) {
        for name in names {
            terminate(self.processes.get_mut(name).unwrap()).unwrap();
        }
        for name in names {
            assert!(self.await_exit(name).success(), "{name}");
        }
    }

    /// Stops all nodes, and then the client.
    fn stop_all(&mut self) {
        let nodes = self.processes.keys().filter(|it| *it != "client");
        self.stop(&nodes.cloned().collect::<Vec<_>>());
        self.kill("client");
    }

    /// Restarts one member at a time, and the leader last.
    fn restart_each(&mut self) {
        let (mut members, leader) = (self.members(), self.leader());
        members.sort_by_key(|id| *id == leader);
        for id in members {
            self.stop(&[member(id)]);
            self.await_answers();
            self.start_member(id);
            self.admin("status --wait --timeout 60");
        }
    }

    fn await_answers(&self) {
        let length = || self.disk.join("answers").metadata().unwrap().len();
        let before = length();
        until("the client gets answers", || {
            (length() > before + 100).then_some(())
        });
    }

    fn log(&self, name: &str) -> String {
        let read = |kind| fs::read_to_string(self.disk.join(format!("{name}.{kind}")));
        read("log")
            .or_else(|_| read("released"))
            .unwrap_or_default()
    }

    fn await_line(&self, name: &str, part: &str) {
        until(&format!("{name} logs `{part}`"), || {
            self.log(name).contains(part).then_some(())
        });
    }

    /// Returns the lines that this build has logged, each after the name of its file.
    fn lines(&self) -> Vec<String> {
        let paths = fs::read_dir(self.disk.path())
            .unwrap()
            .map(|it| it.unwrap().path());
        let mut lines = Vec::new();
        for path in paths.filter(|it| it.extension().is_some_and(|it| it == "log")) {
            let (name, text) = (
                path.file_stem().unwrap().display(),
                fs::read_to_string(&path).unwrap(),
            );
            let complete = text
                .split_inclusive('\n')
                .filter_map(|it| it.strip_suffix('\n'));
            lines.extend(complete.map(|line| format!("{name}:{line}")));
        }
        lines
    }

    fn assert_never_logged(&self, part: &str) {
        let mut lines = self.lines();
        lines.retain(|it| it.contains(part));
        assert!(lines.is_empty(), "{}", lines.join("\n"));
    }

    fn assert_clean_logs(&self, procedure: &str) {
        let mut lines = self.lines();
        lines.retain(|it| is_warning(it) || !is_stamped(it));
        assert!(lines.is_empty(), "after {procedure}:\n{}", lines.join("\n"));
        let files = fs::read_dir(self.shm.path())
            .unwrap()
            .map(|it| it.unwrap().path());
        assert_eq!(
            files.filter(|it| it.is_file()).collect::<Vec<_>>(),
            Vec::<PathBuf>::new()
        );
    }

    /// Asserts that the cluster serves, and that nothing has warned.
    fn check(&self, procedure: &str) {
        self.await_answers();
        self.assert_clean_logs(procedure);
        let members = self.members().into_iter();
        for id in members.filter(|_| self.build != Build::Released) {
            let dir = self.shm.join(member(id));
            let entries = self.run(&format!("{TARANIS} errors --check --dir {}", dir.display()));
            assert!(!entries.contains("WARN"), "after {procedure}:\n{entries}");
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            // It may have exited already.
            let _ = (child.kill(), child.wait());
        }
        if thread::panicking() {
            println!("{}", self.lines().join("\n"));
        }
    }
}
