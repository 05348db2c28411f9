//! The checks of the limits that a node's cgroup and its ancestors set. None of them refuses a start,
//! because a node with little load may stay within any of them.

use std::collections::BTreeSet;

use taranis_runtime::pin::Core;

use super::{
    Subject,
    cgroup::{self, Group},
    file_systems::is_in_memory,
    finding::{Finding, Status},
    host::Host,
    own_node::OwnNode,
    space::SpaceNeeds,
};
use crate::{admin::output::bytes, node::settings::cores::thread_layout};

/// The heap of an idle node, with some reserve.
const HEAP: u64 = 64 << 20;
/// The threads that are in no layout: the main one, and those for heartbeats, the log and the metrics.
const OTHER_THREADS: usize = 4;

/// The cgroups that a check looks at.
struct Groups<'a> {
    /// The name of the process's directory in `/proc`.
    process: String,
    /// The words by which a finding names the process.
    whose: String,
    /// The process's own cgroup, and then its ancestors.
    all: Vec<Group<'a>>,
}

impl Groups<'_> {
    /// Returns the lowest limit, and the words that name its cgroup.
    fn lowest(&self, limit: impl Fn(&Group<'_>) -> Option<u64>) -> Option<(u64, String)> {
        let all = self.all.iter().filter_map(|it| Some((limit(it)?, it)));
        // Of equal limits, the outermost may be the cause of the others.
        let (limit, group) = all.rev().min_by_key(|it| it.0)?;
        Some((
            limit,
            format!("the cgroup {} of {}", group.name, self.whose),
        ))
    }
}

/// Returns what `judge` finds in the node's cgroups for a controller.
fn check(
    subject: &Subject<'_>,
    controller: &str,
    judge: impl Fn(&Groups<'_>) -> Finding,
) -> Finding {
    let again = "The node checks its own cgroup when it starts, and so does `taranis doctor` while it runs.";
    let (process, whose) = match subject.node {
        OwnNode::Starting | OwnNode::Stopped => ("self".to_owned(), "this process".to_owned()),
        OwnNode::Running(pid) => (pid.to_string(), format!("process {pid}")),
        OwnNode::StoppedUnit => return Status::Unknown.because("the unit does not run", again),
        OwnNode::Unknown => {
            let advice = "Run this command as root, or in the node's container.";
            return Status::Unknown.because("the node's process is not visible", advice);
        }
    };
    let Some(all) = cgroup::groups(&subject.host, &process, controller) else {
        let found = format!("the {controller} cgroup of {whose} is not visible");
        return Status::Unknown.because(found, "Run this command where /sys/fs/cgroup shows it.");
    };
    let finding = judge(&Groups {
        process,
        whose,
        all,
    });
    if subject.node == OwnNode::Stopped && finding.status == Status::Ok {
        return Status::Unknown.because(format!("no node runs; {}", finding.found), again);
    }
    finding
}

pub(super) fn memory(subject: &Subject<'_>) -> Finding {
    // The kernel can write log buffers on a disk back, but not those in shared memory.
    let needs = SpaceNeeds::of(subject.settings);
    let counts = is_in_memory(&subject.host, &subject.settings.aeron_dir()) != Some(false);
    let [least, peak] =
        [needs.least, needs.peak].map(|it| HEAP.saturating_add(it * u64::from(counts)));
    check(subject, "memory", |groups| {
        let lowest = groups.lowest(|group| {
            // Beyond `memory.high`, the kernel stalls the node instead of killing it.
            let own =
                ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|it| group.limit(it));
            // This includes the ancestors that a container cannot see.
            let inherited = group.entry("memory.stat", "hierarchical_memory_limit");
            own.into_iter().chain([inherited]).flatten().min()
        });
        let Some((limit, group)) = lowest else {
            return Finding::ok(format!("{} has no memory limit", groups.whose));
        };
        let mut found = format!(
            "{group} has a memory limit of {}, and the node needs up to {} besides its service's \
             state, because its log buffers count",
            bytes(limit),
            bytes(peak)
        );
        let kills =
            ["memory.events", "memory.oom_control"].map(|it| groups.all[0].entry(it, "oom_kill"));
        let kills = kills.into_iter().flatten().find(|it| *it > 0);
        if let Some(kills) = kills {
            found +=
                &format!("; the kernel has killed {kills} of its processes for lack of memory");
        }
        let status = match limit {
            _ if limit < least => Status::Fail,
            _ if limit < peak || kills.is_some() => Status::Warn,
            _ => return Finding::ok(found),
        };
        status.because(
            found,
            "The kernel kills or stalls a node at that limit. Raise MemoryMax=, MemoryHigh= or the \
             container's memory limit, or lower cluster.max_sessions, driver.term_buffer_length, \
             driver.ipc_term_buffer_length or the term length of cluster.log_channel.",
        )
    })
}

/// A quota matters also if no thread is pinned.
pub(super) fn cpu_quota(subject: &Subject<'_>) -> Finding {
    check(subject, "cpu", |groups| {
        let Some((percent, group)) = groups.lowest(percent_of_a_core) else {
            return Finding::ok(format!("{} has no CPU quota", groups.whose));
        };
        let found = format!("{group} has a quota of {percent}% of a core");
        let count = cgroup::cpuset(&subject.host, &groups.process).len();
        if count > 0 && percent >= 100 * count as u64 {
            return Finding::ok(format!("{found}, which its {count} cores cannot exceed"));
        }
        Status::Warn.because(
            format!("{found}, and the kernel stops all its threads whenever that is used up"),
            "Remove CPUQuota= or the container's CPU limit, or confine it to a cpuset of no more cores than that.",
        )
    })
}

fn percent_of_a_core(group: &Group<'_>) -> Option<u64> {
    let (quota, period) = match group.read("cpu.max") {
        Some(text) => {
            let (quota, period) = text.split_once(' ')?;
            (quota.parse().ok()?, period.parse().ok()?)
        }
        None => (
            group.limit("cpu.cfs_quota_us")?,
            group.limit("cpu.cfs_period_us")?,
        ),
    };
    u64::saturating_mul(quota, 100).checked_div(period)
}

pub(super) fn tasks(subject: &Subject<'_>) -> Finding {
    check(subject, "pids", |groups| {
        let Some((limit, group)) = groups.lowest(|it| it.limit("pids.max")) else {
            return Finding::ok(format!("{} has no limit on its threads", groups.whose));
        };
        let cores = cores_of(cgroup::cpuset(&subject.host, &groups.process));
        let layout = thread_layout(subject.settings, &cores);
        let threads = layout.map_or(0, |it| it.threads.len()) + OTHER_THREADS;
        let found =
            format!("{group} may have {limit} threads, and the node starts up to {threads}");
        if limit >= threads as u64 {
            return Finding::ok(found);
        }
        Status::Warn.because(
            found,
            "Raise TasksMax= or the container's limit on processes, or choose a \
             process.threading_mode with fewer threads.",
        )
    })
}

/// Returns the cores in the cpuset of a running node, if that can be seen.
pub fn cores_of_node(host: &Host, node: OwnNode) -> Option<Vec<Core>> {
    let OwnNode::Running(pid) = node else {
        return None;
    };
    cgroup::groups(host, &pid.to_string(), "cpuset")?;
    Some(cores_of(cgroup::cpuset(host, &pid.to_string()))).filter(|it| !it.is_empty())
}

fn cores_of(numbers: BTreeSet<usize>) -> Vec<Core> {
    numbers.into_iter().map(Core).collect()
}

#[cfg(test)]
mod tests;
