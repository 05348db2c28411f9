//! The checks of what delays a write: memory that is not locked, and the archive's disk.

use std::{fs, io, os::unix::fs::FileExt as _, path::Path, process};

use taranis_runtime::{
    clock::Now, io::permissions::create_new, mem::resident::locked_memory_limit,
};

use super::{Finding, Host, OwnNode, Status};
use crate::{
    admin::output::{bytes, time},
    node::{
        NodeSettings,
        checks::file_systems::{IN_MEMORY, existing},
        low_latency::low_latency_buffer_length,
    },
};

/// The types of the file systems that write each change of a file's time to their journal.
const JOURNALED: [&str; 3] = ["ext3", "ext4", "xfs"];
const MS: u64 = 1_000_000;
/// The measurement ends after this many syncs, or after this time.
const SYNCS: usize = 21;
const SYNCS_MAX_NS: i64 = 2_000_000_000;

/// Returns how much memory a running node may lock, or else this process. `None` stands for any amount.
pub(super) fn lockable(host: &Host, node: OwnNode) -> Option<u64> {
    let OwnNode::Running(pid) = node else {
        return locked_memory_limit();
    };
    let number = |file: &str, key: &str| {
        let text = host.read(&format!("proc/{pid}/{file}"))?;
        let rest = text.lines().find_map(|it| it.strip_prefix(key))?;
        rest.split_whitespace().next()?.parse::<u64>().ok()
    };
    // A node that has locked its memory may exceed its limit.
    number("limits", "Max locked memory").filter(|_| number("status", "VmLck:") == Some(0))
}

/// Checks that the low-latency profile can lock the node's memory.
pub(super) fn locked_memory(limit: Option<u64>, settings: &NodeSettings) -> Finding {
    match (limit, low_latency_buffer_length(settings)) {
        (None, _) => Finding::ok("a process may lock all of its memory".to_owned()),
        (Some(limit), None) => Finding::ok(format!(
            "the limit is {}, and the settings lock no memory",
            bytes(limit)
        )),
        (Some(limit), Some(_)) => Status::Warn.because(
            format!(
                "the limit is {}, so tuning.low_latency cannot lock memory",
                bytes(limit)
            ),
            "Remove the limit: ulimit -l unlimited, or LimitMEMLOCK=infinity in the systemd unit.",
        ),
    }
}

/// Checks that a write to a segment file does not wait for the journal, to update the file's time.
pub(super) fn mount_options(host: &Host, archive_dir: &Path) -> Finding {
    let directory = existing(archive_dir);
    let place = directory.display();
    let Some((kind, options)) = host.mount(&directory) else {
        let advice = "Make /proc/self/mounts readable.";
        return Status::Unknown.because(format!("the mount of {place} is unknown"), advice);
    };
    if !JOURNALED.contains(&kind.as_str()) {
        Finding::ok(format!("{place} is on {kind}"))
    } else if options.split(',').any(|it| it == "lazytime") {
        Finding::ok(format!("{place} is on {kind} with lazytime"))
    } else {
        Status::Warn.because(
            format!("{place} is on {kind} without lazytime"),
            "Mount it with lazytime (mount -o remount,lazytime, and /etc/fstab). Otherwise a write \
             can wait for milliseconds while the journal commits.",
        )
    }
}

pub(super) fn fsync(host: &Host, settings: &NodeSettings) -> Finding {
    let storage = &settings.archive.storage;
    let directory = existing(&storage.dir);
    let place = directory.display();
    let kind = host.file_system(&directory);
    if let Some(kind) = kind.filter(|kind| IN_MEMORY.contains(&kind.as_str())) {
        return Status::Warn.because(
            format!("{place} is on {kind}, so recordings do not survive a reboot"),
            "Set archive.dir and cluster.dir to directories on a disk.",
        );
    }
    match measure(&directory) {
        Ok(times_ns) => judge_syncs(&directory, times_ns, storage.file_sync_level),
        Err(error) => Status::Unknown.because(
            format!("{place}: {error}"),
            "Run this command as the node's user, with its archive.dir.",
        ),
    }
}

/// Returns the times of appending a page to a file and syncing it. There is at least one.
fn measure(directory: &Path) -> io::Result<Vec<u64>> {
    let path = directory.join(format!(".taranis-doctor-{}", process::id()));
    let file = create_new(fs::OpenOptions::new().write(true), &path)?;
    // Unlink the file at once, so that an interrupted run leaves nothing behind.
    fs::remove_file(&path)?;
    let (page, start_ns, mut times_ns) = ([0x5a; 4_096], Now::read().mono_ns, Vec::new());
    loop {
        let before_ns = Now::read().mono_ns;
        file.write_all_at(&page, (times_ns.len() * page.len()) as u64)?;
        file.sync_data()?;
        let after_ns = Now::read().mono_ns;
        times_ns.push(after_ns.abs_diff(before_ns));
        if times_ns.len() == SYNCS || after_ns - start_ns >= SYNCS_MAX_NS {
            return Ok(times_ns);
        }
    }
}

fn judge_syncs(directory: &Path, mut times_ns: Vec<u64>, sync_level: u32) -> Finding {
    times_ns.sort_unstable();
    let (median, longest) = (times_ns[times_ns.len() / 2], times_ns[times_ns.len() - 1]);
    let found = format!(
        "median {}, longest {} in {}",
        time(median),
        time(longest),
        directory.display()
    );
    let (limit_ns, waiter) = match sync_level {
        0 => (10 * MS, "Every election waits"),
        _ => (MS, "At this archive.file_sync_level, every commit waits"),
    };
    if median <= limit_ns {
        return Finding::ok(found);
    }
    let advice = format!(
        "{waiter} for a sync. Use a disk that needs at most {}, such as a local SSD with \
         power-loss protection.",
        time(limit_ns)
    );
    Status::Warn.because(found, advice)
}

#[cfg(test)]
mod tests {
    use crate::node::Flag;

    use super::*;

    #[test]
    fn only_the_low_latency_profile_needs_to_lock_memory() {
        let flags = [Flag::parse("tuning.low_latency=true").unwrap()];
        let profile = NodeSettings::read(&[], |_| None, &flags).unwrap();
        assert_eq!(locked_memory(Some(8 << 20), &profile).status, Status::Warn);
        assert_eq!(locked_memory(None, &profile).status, Status::Ok);
        assert_eq!(
            locked_memory(Some(0), &NodeSettings::default()).status,
            Status::Ok
        );
    }

    #[test]
    fn a_running_node_has_its_own_limit_for_locked_memory() {
        for (limit, locked, expected) in [
            ("8192", 0, Some(8_192)),
            ("8192", 9, None),
            ("unlimited", 0, None),
        ] {
            let (host, _root) = Host::with(&[
                (
                    "proc/7/limits",
                    &format!("Max locked memory   {limit}   {limit}   bytes"),
                ),
                ("proc/7/status", &format!("VmLck:\t  {locked} kB")),
            ]);
            assert_eq!(lockable(&host, OwnNode::Running(7)), expected);
        }
    }

    #[test]
    fn a_journaled_file_system_needs_lazytime() {
        for (mounts, status) in [
            ("a / ext4 rw,relatime 0 0", Status::Warn),
            ("a / xfs rw,nolazytime 0 0", Status::Warn),
            ("a / ext4 rw,lazytime,relatime 0 0", Status::Ok),
            ("a / zfs rw 0 0", Status::Ok),
            ("", Status::Unknown),
        ] {
            let (host, _root) = Host::with(&[("proc/self/mounts", mounts)]);
            let finding = mount_options(&host, Path::new("/"));
            assert_eq!(finding.status, status, "{finding:?}");
        }
    }

    #[test]
    fn the_limit_of_the_median_depends_on_the_sync_level() {
        for (median, level, status) in [
            (MS, 1, Status::Ok),
            (2 * MS, 1, Status::Warn),
            (2 * MS, 0, Status::Ok),
            (11 * MS, 0, Status::Warn),
        ] {
            let finding = judge_syncs(Path::new("/a"), vec![900 * MS, 1, median], level);
            assert_eq!(finding.status, status, "{finding:?}");
        }
    }
}
