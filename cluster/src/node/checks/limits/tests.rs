//! Tests of the limits, on copies of `/proc` and `/sys` for each way in which cgroups are mounted.

use taranis_runtime::testing::FreshDir;

use super::*;
use crate::node::{Flag, NodeSettings};

const NODE: OwnNode = OwnNode::Running(7);
const MIB: u64 = 1 << 20;

/// A host on which process 7 is in the cgroup `/a/b/c`, and this process in `/a`.
struct Machine {
    root: FreshDir,
    is_first_version: bool,
    /// The names of the mounted cgroups, from the innermost, with their paths below the mount point.
    visible: Vec<(&'static str, &'static str)>,
}

impl Machine {
    /// Returns hosts with version 1, with version 2 and with both, each also as a container sees it.
    fn all() -> impl Iterator<Item = Self> {
        let versions = [(true, false), (false, true), (true, true)].into_iter();
        versions.flat_map(|(first, second)| ["/", "/a"].map(|root| Self::new(first, second, root)))
    }

    fn new(has_first: bool, has_second: bool, mount_root: &'static str) -> Self {
        let names = ["/a/b/c", "/a/b", "/a", "/"].into_iter();
        let visible = names.filter_map(|it| Some((it, it.strip_prefix(mount_root)?)));
        let machine = Self {
            root: FreshDir::in_shm("cgroups"),
            is_first_version: has_first,
            visible: visible.collect(),
        };
        let (mut mounts, mut lines) = (String::new(), String::new());
        let first = ["cpu,cpuacct", "cpuset", "memory", "pids"].map(|it| (it, "cgroup", has_first));
        for (list, kind, _) in first
            .into_iter()
            .chain([("", "cgroup2", has_second)])
            .filter(|it| it.2)
        {
            let name = list.split(',').next().unwrap();
            mounts += &format!(
                "1 2 0:3 {mount_root} /c\\040g/v{name} rw shared:9 - {kind} x rw,{list}\n"
            );
            lines += &format!("1:{list}:PATH\n");
            for (_, below) in &machine.visible {
                machine.write(&format!("c g/v{name}/{below}/cgroup.procs"), "");
            }
        }
        machine.write("proc/self/mountinfo", &mounts);
        machine.write("proc/self/cgroup", &lines.replace("PATH", "/a"));
        machine.write("proc/7/cgroup", &lines.replace("PATH", "/a/b/c"));
        machine.write("proc/8/cgroup", &lines.replace("PATH", "/../a"));
        machine.write("sys/devices/system/cpu/online", "0-15");
        machine
    }

    fn write(&self, file: &str, text: &str) {
        Host::new(self.root.path()).write(file, text);
    }

    /// Writes a file of version 1 in the cgroup at `level`, if that version has the host's controllers.
    fn set_first(&self, level: usize, file: &str, text: &str) {
        if self.is_first_version {
            let (controller, below) = (file.split('.').next().unwrap(), self.visible[level].1);
            self.write(&format!("c g/v{controller}/{below}/{file}"), text);
        }
    }

    /// Like `set_first`, for version 2.
    fn set_second(&self, level: usize, file: &str, text: &str) {
        if !self.is_first_version {
            let below = self.visible[level].1;
            self.write(&format!("c g/v/{below}/{file}"), text);
        }
    }

    fn limit_memory(&self, level: usize, limit: Option<u64>) {
        let first = limit.unwrap_or(9_223_372_036_854_771_712).to_string();
        let second = limit.map_or_else(|| "max".to_owned(), |it| it.to_string());
        self.set_first(level, "memory.limit_in_bytes", &first);
        self.set_second(level, "memory.max", &second);
    }

    fn run(&self, check: fn(&Subject<'_>) -> Finding, node: OwnNode) -> Finding {
        let settings = member();
        check(&Subject {
            host: Host::new(self.root.path()),
            ..Subject::new(&settings, &[], node, false)
        })
    }
}

fn member() -> NodeSettings {
    let flag = Flag::parse("cluster.members=0,a:1,a:2,a:3,a:0,a:5").unwrap();
    NodeSettings::load(&[], |_| None, &[flag]).unwrap()
}

#[track_caller]
fn assert_found(finding: &Finding, status: Status, part: &str) {
    let is_expected = finding.status == status && finding.found.contains(part);
    assert!(
        is_expected && finding.refusal.is_none(),
        "{part}: {finding:?}"
    );
}

#[test]
fn the_lowest_memory_limit_of_the_nodes_cgroup_and_its_ancestors_counts() {
    let needs = SpaceNeeds::of(&member());
    let (least, peak) = (needs.least + HEAP, needs.peak + HEAP);
    for machine in Machine::all() {
        let levels = 0..machine.visible.len();
        assert_found(&machine.run(memory, NODE), Status::Ok, "no memory limit");
        for level in levels.clone() {
            for (limit, status) in [
                (least - 1, Status::Fail),
                (least, Status::Warn),
                (peak - 1, Status::Warn),
                (peak, Status::Ok),
            ] {
                for other in levels.clone() {
                    machine.limit_memory(other, Some(2 * peak).filter(|_| other % 2 == 0));
                }
                machine.limit_memory(level, Some(limit));
                let group = format!("cgroup {} of process 7", machine.visible[level].0);
                assert_found(&machine.run(memory, NODE), status, &group);
            }
        }
    }
}

#[test]
fn kills_and_the_limits_of_only_one_version_count() {
    for machine in Machine::all() {
        machine.limit_memory(1, Some(1 << 40));
        let kills = "under_oom 0\noom_kill 3";
        machine.set_first(0, "memory.oom_control", kills);
        machine.set_second(0, "memory.events", kills);
        assert_found(&machine.run(memory, NODE), Status::Warn, "killed 3");
        let inherited = format!("cache 0\nhierarchical_memory_limit {MIB}");
        machine.set_first(0, "memory.stat", &inherited);
        machine.set_second(0, "memory.high", &MIB.to_string());
        assert_found(&machine.run(memory, NODE), Status::Fail, "1.05 MB");
    }
}

#[test]
fn the_lowest_quota_counts_against_the_nodes_own_cpuset() {
    for machine in Machine::all() {
        let set = |level, quota: Option<&str>| {
            machine.set_first(level, "cpu.cfs_period_us", "50000");
            machine.set_second(level, "cpu.weight", "100");
            let second = format!("{} 50000", quota.unwrap_or("max"));
            machine.set_first(level, "cpu.cfs_quota_us", quota.unwrap_or("-1"));
            machine.set_second(level, "cpu.max", &second);
        };
        set(0, None);
        assert_found(&machine.run(cpu_quota, NODE), Status::Ok, "no CPU quota");
        set(0, Some("800000"));
        assert_found(&machine.run(cpu_quota, NODE), Status::Ok, "16 cores");
        set(1, Some("100000"));
        assert_found(
            &machine.run(cpu_quota, NODE),
            Status::Warn,
            "/a/b of process 7 has a quota of 200%",
        );
        assert_found(
            &machine.run(cpu_quota, OwnNode::Starting),
            Status::Ok,
            "no CPU quota",
        );
        machine.set_first(1, "cpuset.effective_cpus", "4,6");
        machine.set_second(1, "cpuset.cpus.effective", "4,6");
        assert_found(&machine.run(cpu_quota, NODE), Status::Ok, "2 cores");
        let cores = cores_of_node(&Host::new(machine.root.path()), NODE);
        assert_eq!(cores, Some(vec![Core(4), Core(6)]));
    }
}

#[test]
fn a_node_needs_room_for_its_threads() {
    for machine in Machine::all() {
        for (limit, status) in [("max", Status::Ok), ("64", Status::Ok), ("5", Status::Warn)] {
            machine.set_first(2, "pids.max", limit);
            machine.set_second(2, "pids.max", limit);
            assert_found(&machine.run(tasks, NODE), status, "threads");
        }
    }
}

#[test]
fn a_cgroup_that_may_not_be_the_nodes_never_passes() {
    for machine in Machine::all() {
        let gone = OwnNode::Running(9);
        let outside = OwnNode::Running(8);
        for node in [
            OwnNode::Stopped,
            OwnNode::StoppedUnit,
            OwnNode::Unknown,
            gone,
            outside,
        ] {
            for check in [memory, cpu_quota, tasks] {
                assert_found(&machine.run(check, node), Status::Unknown, "");
            }
        }
        machine.limit_memory(2, Some(MIB));
        assert_found(
            &machine.run(memory, OwnNode::Stopped),
            Status::Fail,
            "this process",
        );
        assert_found(
            &machine.run(memory, OwnNode::StoppedUnit),
            Status::Unknown,
            "",
        );
    }
}
