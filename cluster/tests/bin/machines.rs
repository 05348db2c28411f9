//! Tests on a machine of their own: in private namespaces, with no network, and with its own `/etc`,
//! `/var/lib` and `/dev/shm`.

use std::process::{Command, Stdio};

use taranis_runtime::{
    signals::end_with_this_thread,
    testing::{FreshDir, skip::left_out},
};

use crate::{harness::text, node::MEMBERS};

/// Sets the machine up. Its `systemctl` runs the member as the unit does, and fails at the verb in `$FAIL`.
const SET_UP: &str = r#"
ip link set lo up; mount -t tmpfs test /dev/shm; cd /dev/shm; mkdir bin etc
touch bin/taranis; mount --bind "$0" bin/taranis
echo root:x:0:0::/:/bin/sh > etc/passwd; echo taranis:x:54321:54321::/:/bin/sh >> etc/passwd
echo 127.0.0.1 localhost > etc/hosts; echo 127.0.1.1 own >> etc/hosts; echo hosts: files > etc/nsswitch.conf
mount --bind etc /etc; mount -t tmpfs test /run; mount -t tmpfs test /var/lib; mkdir /var/lib/taranis
mkdir ramfs node-0 backup; mount -t ramfs test ramfs; touch node-0/service.env
cat > bin/systemctl <<'END'
#!/bin/sh
[ "$1" != "$FAIL" ] || exit 1
case $1 in
show) if [ -e /run/pid ]; then echo ActiveState=active; fi;;
stop) [ -e /run/pid ] || exit 0
  pid=$(cat /run/pid); rm /run/pid; kill -9 $pid
  while [ -e /proc/$pid ]; do sleep 0.02; done;;
start) cd /var/lib/taranis
  AERON_DIR=/dev/shm/aeron-taranis taranis node --config /etc/taranis/node.toml > /run/log 2>&1 &
  echo $! > /run/pid;;
esac
END
chmod +x bin/systemctl
settings() {
  printf 'process.threading_mode = "SHARED"\narchive.dir = "archive"\narchive.segment_file_length = "1m"\n'
  printf 'cluster.dir = "cluster"\ncluster.log_channel = "aeron:udp?term-length=1m"\n'
  printf 'cluster.service = "auction"\ncluster.members = "%s"\n' "$1"
}
settings "$MEMBERS" > node-0/node.toml
await() { until "$@" > /dev/null 2>&1; do sleep 0.02; done; }
show() { echo "=== $1"; shift; "$@" 2>&1 && echo "status 0" || echo "status $?"; }
echo ready
"#;

/// The output of the commands that a script has run with `show NAME COMMAND…`.
pub(crate) struct Shown(String);

impl Shown {
    pub(crate) fn by(script: &str) -> Option<Self> {
        let mut command = Command::new("timeout");
        end_with_this_thread(&mut command);
        command
            .args(["-s", "KILL", "120", "unshare", "-mnpf", "--mount-proc"])
            .args(["--kill-child", "sh", "-ec", &format!("{SET_UP}{script}")])
            .arg(env!("CARGO_BIN_EXE_taranis"))
            .env_clear()
            .envs([
                ("PATH", "/dev/shm/bin:/usr/bin:/bin:/usr/sbin:/sbin"),
                ("MEMBERS", MEMBERS),
                ("AERON_TERM_BUFFER_LENGTH", "1m"),
                ("AERON_IPC_TERM_BUFFER_LENGTH", "1m"),
                ("AERON_COUNTERS_BUFFER_LENGTH", "1m"),
            ]);
        let output = command.stdin(Stdio::null()).output().unwrap();
        let (printed, errors) = (text(&output.stdout), text(&output.stderr));
        if !printed.starts_with("ready") {
            left_out(&format!("there are no private namespaces: {errors}"));
            return None;
        }
        assert!(output.status.success(), "{printed}{errors}");
        Some(Self(printed))
    }

    pub(crate) fn of(&self, name: &str) -> &str {
        let mut sections = self.0.split("=== ");
        let found = sections.find_map(|it| it.strip_prefix(name)?.strip_prefix('\n'));
        found.unwrap()
    }

    #[track_caller]
    pub(crate) fn assert(&self, name: &str, parts: &[&str]) {
        let output = self.of(name);
        let has_all = parts.iter().all(|it| output.contains(it));
        assert!(has_all, "{name} lacks one of {parts:?}:\n{}", self.0);
    }
}

#[test]
fn direct_writes_that_the_file_system_lacks_are_refused_everywhere() {
    let script = r#"
        direct='archive.write_mode = "direct"
        archive.dir = "/dev/shm/ramfs/archive"'
        { settings "$MEMBERS" | grep -v archive.dir; echo "$direct"; } > node-0/node.toml
        { echo 'backup.consensus_endpoints = "127.0.0.1:9"'; echo "$direct"; } > backup/backup.toml
        { echo 'archive.control_channel = "aeron:udp?endpoint=127.0.0.1:0"'; echo "$direct"; } > lone.toml
        show node timeout 10 taranis node --config node-0
        show backup timeout 10 taranis backup --config backup
        show archive timeout 10 taranis archive --config lone.toml
        for it in node-0 backup lone.toml; do show "doctor $it" taranis doctor --config $it; done
        for it in node-0 backup; do show "install $it" taranis cluster install --no-start $it; done
        show left ls -A ramfs/archive"#;
    let Some(shown) = Shown::by(script) else {
        return;
    };
    let setting = "archive.write_mode=`direct` is invalid";
    for name in "node,backup,archive,install node-0,install backup".split(',') {
        shown.assert(name, &[setting, "status 2"]);
    }
    for name in ["doctor node-0", "doctor backup", "doctor lone.toml"] {
        shown.assert(name, &["fail     direct-writes", setting, "status 1"]);
    }
    assert_eq!(shown.of("left"), "taranis.lock\nstatus 0\n");
}

#[test]
fn a_recording_is_buffered_if_direct_writes_are_refused_after_the_start() {
    let disk = FreshDir::on_disk("bin-direct");
    let script = format!(
        "taranis node --config node-0 --set archive.write_mode=direct --set 'archive.dir={0}' > log 2>&1 &
        # A new member still writes its identity after it has become the leader.
        await grep -q 'belongs to cluster' log
        await taranis cluster snapshot
        # Only new files get onto the ramfs. A node exits if its open files vanish.
        for file in $(ls '{0}'); do
            if [ -d '{0}'/$file ]; then mkdir ramfs/$file; else touch ramfs/$file; fi
            mount --bind '{0}'/$file ramfs/$file
        done
        mount --rbind ramfs '{0}'
        show snapshot taranis cluster snapshot --timeout 20
        kill $!; wait; show log cat log",
        disk.path().display()
    );
    let Some(shown) = Shown::by(&script) else {
        return;
    };
    shown.assert("snapshot", &["status 0"]);
    shown.assert("log", &["archive.write_mode", "page cache"]);
}

#[test]
fn an_own_name_that_the_others_cannot_reach_is_refused_everywhere() {
    let script = r#"
        entry() { echo "$1,$2:0,$2:0,$2:0,$2:0,$2:0"; }
        settings "$(entry 0 own)|$(entry 1 192.0.2.1)|$(entry 2 192.0.2.2)" > node-0/node.toml
        printf 'backup.consensus_endpoints = "192.0.2.1:9"\nbackup.endpoint = "own:0"\n' > backup/backup.toml
        printf 'archive.dir = "archive"\ncluster.dir = "cluster"' >> backup/backup.toml
        show node timeout 10 taranis node --config node-0
        show backup timeout 10 taranis backup --config backup
        for it in node-0 backup; do
            show "doctor $it" taranis doctor --config $it
            show "install $it" taranis cluster install --no-start $it
        done"#;
    let Some(shown) = Shown::by(script) else {
        return;
    };
    for (names, setting) in [
        (
            ["node", "doctor node-0", "install node-0"],
            "cluster.members",
        ),
        (
            ["backup", "doctor backup", "install backup"],
            "backup.endpoint",
        ),
    ] {
        for name in names {
            shown.assert(name, &[setting, "127.0.1.1", "/etc/hosts"]);
            let status = if name.starts_with("install") {
                "status 2"
            } else {
                "status 1"
            };
            shown.assert(name, &[status]);
        }
    }
}

#[test]
fn the_start_and_the_doctor_name_a_memory_limit_that_is_too_low() {
    let script = r#"
        grep ' cgroup2\? ' /proc/mounts | while read _ at _; do
            mount -t tmpfs test $at
            for path in / $(cut -d: -f3 /proc/self/cgroup); do mkdir -p $at$path; touch $at$path/cgroup.procs; done
            echo 33554432 | tee $at/memory.max > $at/memory.limit_in_bytes
        done
        show stopped taranis doctor --config node-0
        taranis node --config node-0 > log 2>&1 & echo $! > pid
        await taranis health --expect leader
        show running taranis doctor --config node-0
        show log cat log; show pid cat pid"#;
    let Some(shown) = Shown::by(script) else {
        return;
    };
    let limit = "a memory limit of 33.6 MB";
    shown.assert("stopped", &["fail     memory-limit", limit, "status 1"]);
    let process = format!("process {}", shown.of("pid").lines().next().unwrap());
    shown.assert("running", &["fail     memory-limit", limit, &process]);
    shown.assert("log", &[limit, "MemoryMax="]);
}

#[test]
fn commands_find_an_installed_member_without_flags() {
    let commands = [
        "top --interval 1ms",
        "health --expect member",
        "errors",
        "stat",
        "streams",
        "backlog",
        "loss",
        "keys links",
        "cluster describe",
        "cluster leader",
        "cluster snapshot",
        "cluster errors",
        "cluster recording-log",
        "cluster log --from 0 --to 96",
        "cluster recovery-plan",
    ];
    let lines = commands.map(|it| format!("show '{it}' taranis {it}\n"));
    let script = format!(
        "taranis cluster install node-0 2>&1
        await taranis health --aeron-dir /dev/shm/aeron-taranis --expect leader
        {}
        show doctor taranis doctor
        show variable env AERON_DIR=/dev/shm/aeron-other taranis health
        systemctl stop
        show stopped taranis health
        show history taranis cluster accept-history
        show static taranis cluster static
        mv aeron-taranis aeron-taranis-backup; show backup taranis errors",
        lines.concat()
    );
    let Some(shown) = Shown::by(&script) else {
        return;
    };
    for command in commands {
        shown.assert(command, &["the installed", "status 0"]);
    }
    shown.assert(
        "doctor",
        &["/var/lib/taranis/archive", "node may hold its ports"],
    );
    shown.assert("variable", &["aeron-other", "status 1"]);
    shown.assert("stopped", &["the installed", "status 1"]);
    shown.assert("history", &["the installed", "status 0"]);
    shown.assert("static", &["the installed", "static already", "status 0"]);
    shown.assert("backup", &["aeron-taranis-backup", "status 0"]);
}

#[test]
fn a_repetition_completes_an_interrupted_replacement() {
    let script = r#"
        taranis cluster install node-0 2>&1
        for FAIL in enable stop; do
            echo >> node-0/node.toml
            show "$FAIL fails" env FAIL=$FAIL taranis cluster install node-0 --replace
            show "$FAIL unasked" taranis cluster install node-0
            show "$FAIL repeated" taranis cluster install node-0 --replace
            show "$FAIL again" taranis cluster install node-0 --replace
        done
        FAIL=; echo >> node-0/node.toml
        taranis cluster install node-0 --replace --no-start 2>&1
        show files taranis cluster install node-0 --no-start
        systemctl stop; systemctl start
        await sh -c "taranis health --aeron-dir /dev/shm/aeron-taranis | grep 'yes.*pid $(cat /run/pid)'"
        show restarted taranis cluster install node-0"#;
    let Some(shown) = Shown::by(script) else {
        return;
    };
    for verb in ["enable", "stop"] {
        shown.assert(&format!("{verb} fails"), &["status 1"]);
        shown.assert(&format!("{verb} unasked"), &["--replace", "status 2"]);
        shown.assert(&format!("{verb} repeated"), &["restarted", "status 0"]);
        shown.assert(&format!("{verb} again"), &["Nothing has changed"]);
    }
    shown.assert("files", &["systemctl restart", "status 0"]);
    shown.assert("restarted", &["Nothing has changed"]);
}
