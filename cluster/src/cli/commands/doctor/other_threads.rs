//! The check for threads of other processes that are pinned to the cores of the settings.

use std::process;

use super::{Finding, Host, OwnNode, Status, cpu::Threads};

/// The number of threads that a finding names.
const NAMED_THREADS: usize = 4;
/// The length to which Linux cuts a thread's name.
const NAME_LENGTH: usize = 15;

/// A thread that may run on only one core.
struct Pinned {
    core: usize,
    pid: i64,
    name: String,
}

pub(super) fn check(host: &Host, threads: &Threads, own: OwnNode) -> Finding {
    let (all, mut found) = (pinned_threads(host), Vec::new());
    for core in threads.cores() {
        let here = || all.iter().filter(|it| it.core == core);
        // A node in a container or in several processes is known only by its threads' names.
        let is_expected = |it: &&Pinned| {
            let mut names = threads.names_on(core).into_iter();
            own != OwnNode::Stopped
                && names.any(|name| name.bytes().take(NAME_LENGTH).eq(it.name.bytes()))
        };
        let of_driver = here().find(|it| own == OwnNode::Running(it.pid));
        let own_pid = of_driver
            .or_else(|| here().find(is_expected))
            .map(|it| it.pid);
        for Pinned { pid, name, .. } in here().filter(|it| Some(it.pid) != own_pid) {
            let name = name.escape_debug();
            found.push(format!("{name} of process {pid} on core {core}"));
        }
    }
    if found.is_empty() {
        return Finding::ok("no other process has a thread pinned to these cores");
    }
    let more = found.split_off(found.len().min(NAMED_THREADS)).len();
    found.extend((more > 0).then(|| format!("and {more} more")));
    Status::Warn.because(
        format!(
            "other threads are pinned to these cores: {}",
            found.join(", ")
        ),
        "Give each process its own cores.",
    )
}

/// Returns the pinned threads of all processes but this one, ordered by process.
fn pinned_threads(host: &Host) -> Vec<Pinned> {
    let pids = host
        .entries("proc")
        .into_iter()
        .filter_map(|it| it.parse().ok());
    let mut all = Vec::new();
    for pid in pids.filter(|pid: &i64| *pid != i64::from(process::id())) {
        let read = |id: &String| {
            let status = host.read(&format!("proc/{pid}/task/{id}/status"))?;
            let field = |key| Some(status.lines().find_map(|it| it.strip_prefix(key))?.trim());
            // The kernel has threads for each core. They have no memory, and neither has a zombie.
            field("VmSize:")?;
            let core = field("Cpus_allowed_list:")?.parse().ok()?;
            let name = field("Name:")?.to_owned();
            Some(Pinned { core, pid, name })
        };
        all.extend(
            host.entries(&format!("proc/{pid}/task"))
                .iter()
                .filter_map(read),
        );
    }
    all.sort_by_key(|it| it.pid);
    all
}
