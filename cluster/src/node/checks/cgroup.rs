//! Finds the cgroups that limit a process, in both versions of the kernel's interface.

use std::{
    collections::BTreeSet,
    path::{Component, Path},
};

use super::host::Host;

/// A cgroup of one controller.
pub(super) struct Group<'a> {
    host: &'a Host,
    /// Its path in its hierarchy.
    pub(super) name: String,
    directory: String,
}

impl Group<'_> {
    pub(super) fn read(&self, file: &str) -> Option<String> {
        self.host.read(&format!("{}/{file}", self.directory))
    }

    /// Returns the number in a file. Without a limit, a file has `max`, -1 or a huge number.
    pub(super) fn limit(&self, file: &str) -> Option<u64> {
        limit_in(&self.read(file)?)
    }

    /// Returns the number after `key` in a file with one key on each line.
    pub(super) fn entry(&self, file: &str, key: &str) -> Option<u64> {
        let text = self.read(file)?;
        let mut lines = text.lines().filter_map(|it| it.split_once(' '));
        limit_in(lines.find(|it| it.0 == key)?.1)
    }
}

fn limit_in(text: &str) -> Option<u64> {
    text.parse().ok().filter(|it| *it < 1 << 62)
}

/// Returns a process's cgroup for a controller, followed by those of its ancestors that are mounted.
/// Returns `None` if the cgroup cannot be seen. `process` is the name of a directory in `/proc`.
pub(super) fn groups<'a>(
    host: &'a Host,
    process: &str,
    controller: &str,
) -> Option<Vec<Group<'a>>> {
    let has_it = |list: &str| list.split(',').any(|it| it == controller);
    let memberships = host.read(&format!("proc/{process}/cgroup"))?;
    let lines = || {
        let lines = memberships.lines();
        lines.filter_map(|it| it.split_once(':')?.1.split_once(':'))
    };
    // A controller that has a hierarchy of version 1 is absent from that of version 2.
    let of_first = lines().find(|(controllers, _)| has_it(controllers));
    let (_, path) = of_first.or_else(|| lines().find(|it| it.0.is_empty()))?;
    let mounts = host.read("proc/self/mountinfo")?;
    let found = mounts.lines().filter_map(|line| {
        let (mount, source) = line.split_once(" - ")?;
        let is_its = match source.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup", _, options] => of_first.is_some() && has_it(options),
            ["cgroup2", ..] => of_first.is_none(),
            _ => false,
        };
        let mut fields = mount.split(' ').skip(3).map(unescaped);
        let (root, point) = (fields.next().filter(|_| is_its)?, fields.next()?);
        let below = Path::new(path).strip_prefix(&root).ok()?;
        // The path of a cgroup outside this process's cgroup namespace has `..`.
        let is_inside = below.components().all(|it| it != Component::ParentDir);
        let group = |below: &Path| Group {
            host,
            name: Path::new(&root)
                .join(below)
                .components()
                .as_path()
                .display()
                .to_string(),
            directory: format!(".{point}/{}", below.display()),
        };
        let groups: Vec<_> = below.ancestors().map(group).collect();
        // Another mount may hide this one.
        let is_visible = is_inside && groups.first()?.read("cgroup.procs").is_some();
        is_visible.then_some(groups)
    });
    found.max_by_key(Vec::len)
}

/// Decodes a path in `mountinfo`. The names of systemd's units may contain backslashes.
fn unescaped(path: &str) -> String {
    path.replace(r"\040", " ").replace(r"\134", r"\")
}

/// Returns the cores that a process may use, as far as they can be seen.
pub(super) fn cpuset(host: &Host, process: &str) -> BTreeSet<usize> {
    let groups = groups(host, process, "cpuset").unwrap_or_default();
    let files = groups.iter().flat_map(|group| {
        ["cpuset.cpus.effective", "cpuset.effective_cpus"]
            .map(|it| format!("{}/{it}", group.directory))
    });
    let files = files.chain(["sys/devices/system/cpu/online".to_owned()]);
    let mut lists = files.map(|it| host.cores(&it));
    lists.find(|it| !it.is_empty()).unwrap_or_default()
}
