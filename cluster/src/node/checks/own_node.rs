//! Finds the process that runs a node, so that the checks look at its limits and not at their own.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::{
    cnc::CNC_FILE,
    tools::{
        sample::Life,
        stat::{Stat, StatError},
    },
};

use super::host::Host;

/// The node that runs with the settings, or is to run with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnNode {
    /// It is this process.
    Starting,
    /// It does not run, and may be started where this process runs.
    Stopped,
    /// It does not run, and systemd will start it in a cgroup of its own.
    StoppedUnit,
    /// The id of its driver's process.
    Running(i64),
    /// Its driver's directory cannot be read, or its process is hidden from this one.
    Unknown,
}

impl OwnNode {
    /// Looks for the node whose driver has this directory.
    pub fn of(aeron_dir: &Path) -> Self {
        let stat = Stat::open(&RegionMapper::of_files_to_read(), aeron_dir);
        match stat.map(|it| it.sample(Now::read())) {
            Ok(sample) if sample.life == Life::Alive => {
                let cnc = fs::metadata(aeron_dir.join(CNC_FILE)).ok();
                let found =
                    cnc.and_then(|it| find(&Host::new("/"), sample.pid, it.ino(), it.uid()));
                found.map_or(Self::Unknown, Self::Running)
            }
            Ok(_) | Err(StatError::NoDriver { .. }) => Self::Stopped,
            Err(_) => Self::Unknown,
        }
    }

    /// Returns whether the node is known to run in another network namespace.
    pub(super) fn has_another_network(self) -> bool {
        let Self::Running(pid) = self else {
            return false;
        };
        let of = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
        let both = of("self").zip(of(&pid.to_string()));
        both.is_some_and(|(ours, theirs)| ours != theirs)
    }
}

/// Returns the id that this process sees for a driver's process, which has the id `own_id` in its own PID
/// namespace. Other processes may have that id too, so it must also have mapped the `CnC` file.
fn find(host: &Host, own_id: i64, inode: u64, owner: u32) -> Option<i64> {
    let is_driver = |pid: &i64| {
        let status = host.read(&format!("proc/{pid}/status"))?;
        let last = |key| {
            let line = status.lines().find_map(|it| it.strip_prefix(key))?;
            line.split_whitespace().next_back()?.parse::<i64>().ok()
        };
        (last("NSpid:").unwrap_or(*pid) == own_id).then_some(())?;
        Some(match host.read(&format!("proc/{pid}/maps")) {
            Some(maps) => maps.lines().any(|line| {
                let mapped = line.split_whitespace().nth(4);
                line.contains(CNC_FILE) && mapped.and_then(|it| it.parse().ok()) == Some(inode)
            }),
            // Only its own user and root may read a process's mappings.
            None => *pid == own_id && owner != 0 && last("Uid:") == Some(owner.into()),
        })
    };
    let others = host.entries("proc").into_iter();
    let mut all = [own_id]
        .into_iter()
        .chain(others.filter_map(|it| it.parse().ok()));
    all.find(|pid| is_driver(pid) == Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_with_the_drivers_id_in_another_namespace_is_not_taken_for_it() {
        let maps = |inode| format!("7f00-7f10 rw-s 00000000 00:19 {inode}   /dev/shm/a/cnc.dat");
        let (host, _root) = Host::with(&[
            ("proc/1/status", "Uid:\t0\t0\t0\t0\nNSpid:\t1"),
            ("proc/70/status", "NSpid:\t70\t1"),
            ("proc/70/maps", &maps(5)),
            ("proc/80/status", "NSpid:\t80\t1"),
            ("proc/80/maps", &maps(6)),
            ("proc/90/status", "Uid:\t9\t9\t9\t9\nNSpid:\t90"),
        ]);
        for (own_id, (inode, owner), expected) in [
            (1, (5, 0), Some(70)),
            (1, (6, 0), Some(80)),
            (1, (7, 0), None),
            (90, (7, 9), Some(90)),
            (90, (7, 8), None),
        ] {
            assert_eq!(
                find(&host, own_id, inode, owner),
                expected,
                "{own_id} {inode} {owner}"
            );
        }
    }
}
