//! The checks of the file systems: the driver's shared memory, and the archive's disk.

use std::{
    fs, io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{self, Path, PathBuf},
    process,
};

use taranis_cluster::{
    __private::{SpaceNeeds, low_latency_buffer_length},
    command_line::{bytes, time},
    node::NodeSettings,
};
use taranis_runtime::{clock::Now, mem::space};

use super::{Finding, Status, host::Host};

/// The types of the file systems that keep their files only in memory.
const IN_MEMORY: [&str; 3] = ["tmpfs", "hugetlbfs", "ramfs"];
/// The types of the file systems that write each change of a file's time to their journal.
const JOURNALED: [&str; 3] = ["ext3", "ext4", "xfs"];
const MS: u64 = 1_000_000;
/// The measurement ends after this many syncs, or after this time.
const SYNCS: usize = 21;
const SYNCS_MAX_NS: i64 = 2_000_000_000;

/// Returns the canonical path of a directory, or of its nearest ancestor if it does not exist yet.
fn existing(directory: &Path) -> PathBuf {
    let absolute = path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let found = absolute.ancestors().find_map(|it| it.canonicalize().ok());
    found.unwrap_or(absolute)
}

pub(super) fn shared_memory(host: &Host, settings: &NodeSettings) -> Finding {
    let directory = existing(&settings.aeron_dir());
    let place = directory.display();
    let free = match space::free_bytes(&directory) {
        Ok(free) => free,
        Err(error) => {
            let advice = "Run this command as the node's user.";
            return Status::Unknown.because(format!("{place}: {error}"), advice);
        }
    };
    let needs = SpaceNeeds::of(settings);
    judge_memory(&directory, host.file_system(&directory), free, needs)
}

/// Judges a driver's file system by what the node's log buffers need.
fn judge_memory(directory: &Path, kind: Option<String>, free: u64, needs: SpaceNeeds) -> Finding {
    let place = directory.display();
    let room = match free {
        u64::MAX => "no size limit".to_owned(),
        _ => format!("{} free", bytes(free)),
    };
    let found = format!(
        "{place} has {room}, and the log buffers take up to {}",
        bytes(needs.peak)
    );
    if free < needs.peak {
        let status = if free < needs.least {
            Status::Fail
        } else {
            Status::Warn
        };
        let advice = format!(
            "Provide at least {} (mount -o remount,size=SIZE, or a container's --shm-size), or \
             shorten the terms.",
            bytes(needs.peak)
        );
        return status.because(found, advice);
    }
    match kind {
        Some(kind) if !IN_MEMORY.contains(&kind.as_str()) => Status::Warn.because(
            format!("{place} is on {kind}, where write-back stalls the log buffers"),
            "Set driver.dir to a directory in /dev/shm.",
        ),
        _ => Finding::ok(found),
    }
}

pub(super) fn disk_space(settings: &NodeSettings) -> Finding {
    let directory = existing(&settings.archive.storage.dir);
    // What the archive already has is part of its needs.
    let files = fs::read_dir(&settings.archive.storage.dir)
        .into_iter()
        .flatten();
    let used = files.filter_map(|it| Some(it.ok()?.metadata().ok()?.blocks() * 512));
    match space::free_bytes(&directory) {
        Ok(free)
            if settings.cluster.context.members.is_none() && settings.backup.snapshots_kept > 0 =>
        {
            Finding::ok(format!(
                "{} has room for {}; a backup keeps the log of {} snapshots, whose size the members' settings decide",
                directory.display(),
                bytes(free.saturating_add(used.sum())),
                settings.backup.snapshots_kept
            ))
        }
        Ok(free) => judge_disk(
            &directory,
            free.saturating_add(used.sum()),
            SpaceNeeds::of(settings),
        ),
        Err(error) => Status::Unknown.because(
            format!("{}: {error}", directory.display()),
            "Run this command as the node's user.",
        ),
    }
}

/// Judges the room for an archive. The settings do not tell how large snapshots are.
fn judge_disk(directory: &Path, size: u64, needs: SpaceNeeds) -> Finding {
    let volume = format!("{} has room for {}", directory.display(), bytes(size));
    let Some(log) = needs.log else {
        return Finding::ok(format!(
            "{volume}, and no setting bounds the size of the log"
        ));
    };
    let output = needs.output.map_or_else(|| "any amount".to_owned(), bytes);
    let found = format!(
        "{volume}; besides snapshots, the log may take {}, and output streams {output}",
        bytes(log)
    );
    if size >= log.saturating_add(needs.output.unwrap_or(0)) {
        return Finding::ok(found);
    }
    Status::Warn.because(
        found,
        "Enlarge the volume, or lower cluster.snapshot_log_length, cluster.snapshots_kept or output.retention_size.",
    )
}

/// Checks that the low-latency profile can lock the node's memory. `limit` is that of this process.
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
    let file = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .open(&path)?;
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
    use taranis_cluster::node::Flag;

    use super::*;

    const NEEDS: SpaceNeeds = SpaceNeeds {
        least: 192,
        peak: 384,
        log: Some(24),
        output: Some(16),
    };

    #[test]
    fn the_volume_should_hold_the_log_and_the_output() {
        let status =
            |size, log| judge_disk(Path::new("/a"), size, SpaceNeeds { log, ..NEEDS }).status;
        assert_eq!(status(39, NEEDS.log), Status::Warn);
        assert_eq!(status(40, NEEDS.log), Status::Ok);
        assert_eq!(status(1, None), Status::Ok);
    }

    #[test]
    fn shared_memory_must_hold_the_least_need_and_should_hold_the_peak() {
        for (kind, free, status) in [
            ("tmpfs", 191, Status::Fail),
            ("tmpfs", 383, Status::Warn),
            ("tmpfs", 384, Status::Ok),
            ("hugetlbfs", u64::MAX, Status::Ok),
            ("ext4", 384, Status::Warn),
        ] {
            let finding = judge_memory(Path::new("/a"), Some(kind.to_owned()), free, NEEDS);
            assert_eq!(finding.status, status, "{finding:?}");
        }
    }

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
