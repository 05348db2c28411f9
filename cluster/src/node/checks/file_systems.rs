//! The checks of a node's directories, and of the file systems that they are on.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{self, Path, PathBuf},
};

use taranis_archive::{context::WriteMode, recorder::zeros::obstacle_to_zeros};
use taranis_runtime::{
    io::{Disk as _, OsDisk},
    mem::space,
};

use super::{
    Part, Subject,
    finding::{Finding, Status},
    host::Host,
    own_node::OwnNode,
    space::SpaceNeeds,
};
use crate::{
    admin::output::bytes,
    node::{
        NodeError, NodeSettings,
        directories::{Role, unusable},
    },
};

/// The types of the file systems that keep their files only in memory.
pub const IN_MEMORY: [&str; 3] = ["tmpfs", "hugetlbfs", "ramfs"];

/// The directory that a new volume has at its root.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";

/// Returns whether a directory has more than a new volume has.
pub(crate) fn has_files(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten();
    entries.any(|it| !it.is_ok_and(|it| it.file_name() == LOST_AND_FOUND))
}

/// Returns the canonical path of a directory, or of its nearest ancestor if it does not exist yet.
pub fn existing(directory: &Path) -> PathBuf {
    let absolute = path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let found = absolute.ancestors().find_map(|it| it.canonicalize().ok());
    found.unwrap_or(absolute)
}

pub(super) fn is_in_memory(host: &Host, directory: &Path) -> Option<bool> {
    let kind = host.file_system(&existing(directory))?;
    Some(IN_MEMORY.contains(&kind.as_str()))
}

/// Returns the worst that is found in the directories of the node's components.
pub(super) fn directories(subject: &Subject<'_>) -> Finding {
    let settings = subject.settings;
    let all = subject.parts.iter().map(|part| match part {
        Part::Archive => ("archive.dir", Role::Archive, &settings.archive.storage.dir),
        Part::Member | Part::Backup => {
            ("cluster.dir", Role::Cluster, &settings.cluster.context.dir)
        }
    });
    let mut found = Vec::new();
    for (key, role, directory) in all {
        found.extend(role.check(&OsDisk, directory).err().map(Finding::refusing));
        found.extend(unwritable(subject, key, directory));
        found.extend(left_by_root(key, directory));
        let is_synced = settings.archive.storage.file_sync_level > 0;
        if is_synced && is_in_memory(&subject.host, directory) == Some(true) {
            found.push(in_memory(key, directory));
        }
    }
    found.extend(unwritable(subject, "driver.dir", &settings.aeron_dir()));
    let worst = found.into_iter().rev().max_by_key(|it| it.status);
    worst.unwrap_or_else(|| Finding::ok("they can be used"))
}

/// Judges a directory in memory, whose data is to be synced. Nobody has chosen a default one.
fn in_memory(key: &str, directory: &Path) -> Finding {
    let defaults = NodeSettings::default();
    let found = format!(
        "{key}=`{}` is in memory, so a reboot loses it despite archive.file_sync_level",
        directory.display()
    );
    if [defaults.archive.storage.dir, defaults.cluster.context.dir].contains(&directory.into()) {
        return Finding::refusing(NodeError::contradiction(format!(
            "{found}; expected a directory on a disk, or archive.file_sync_level=0"
        )));
    }
    Status::Warn.because(found, "Choose a directory on a disk.")
}

/// Checks that a file can be created. A starting node has created its lock file already.
fn unwritable(subject: &Subject<'_>, key: &str, directory: &Path) -> Option<Finding> {
    if subject.node == OwnNode::Starting {
        return None;
    }
    let cause = tempfile::tempfile_in(existing(directory)).err()?;
    let is_hopeless = matches!(
        cause.kind(),
        ErrorKind::NotADirectory | ErrorKind::ReadOnlyFilesystem
    );
    let error = unusable(key, directory, &cause);
    Some(match is_hopeless {
        true => Finding::refusing(error),
        false => Status::Unknown.because(error.to_string(), "Run this command as the node's user."),
    })
}

/// Looks for a file that only root may change, in another user's directory.
fn left_by_root(key: &str, directory: &Path) -> Option<Finding> {
    let owner = Some(fs::metadata(directory).ok()?.uid()).filter(|it| *it != 0)?;
    let is_roots = |it: fs::Metadata| it.is_file() && it.uid() == 0 && it.mode() & 0o022 == 0;
    let mut entries = fs::read_dir(directory).ok()?.flatten();
    let file = entries.find(|it| it.metadata().is_ok_and(is_roots))?.path();
    Some(Status::Warn.because(
        format!(
            "{} belongs to root, but {key} to user {owner}",
            file.display()
        ),
        format!(
            "If the node runs as that user, run: chown -R {owner} {}",
            directory.display()
        ),
    ))
}

pub(super) fn direct_writes(subject: &Subject<'_>) -> Finding {
    let storage = &subject.settings.archive.storage;
    if storage.file_sync_level > 0 && storage.write_mode == WriteMode::Auto {
        return synced_log(subject.settings);
    }
    if storage.write_mode != WriteMode::Direct {
        return Finding::ok("not needed, because the archive writes through the page cache");
    }
    let place = storage.dir.display();
    match OsDisk.try_direct_write(&existing(&storage.dir)) {
        Ok(()) => Finding::ok(format!("{place} takes them")),
        Err(cause) if cause.kind() == ErrorKind::Unsupported => {
            Finding::refusing(NodeError::contradiction(format!(
                "archive.write_mode=`direct` is invalid for {place}, where {cause}; expected \
                 buffered, or an archive.dir on another file system"
            )))
        }
        Err(cause) => Status::Unknown.because(
            format!("{place}: {cause}"),
            "Run this command as the node's user, while the disk has room.",
        ),
    }
}

/// Says how an archive that syncs, and may choose its mode, writes the log.
fn synced_log(settings: &NodeSettings) -> Finding {
    let storage = &settings.archive.storage;
    let directory = existing(&storage.dir);
    let has_sums = settings.integrity.checksums;
    if let Some(reason) = obstacle_to_zeros(storage, has_sums, &OsDisk, &directory) {
        return Finding::ok(format!(
            "the log goes through the page cache, because {reason}"
        ));
    }
    // The archive must also create its note for recovery. A check must not leave that note behind.
    match tempfile::tempfile_in(directory) {
        Ok(_) => Finding::ok("the log is written directly, into zeroed blocks"),
        Err(cause) => Status::Unknown.because(
            format!(
                "the log goes through the page cache unless the node can create a file in {}: {cause}",
                storage.dir.display()
            ),
            "Run this command as the node's user, while the disk has room.",
        ),
    }
}

pub(super) fn shared_memory(subject: &Subject<'_>) -> Finding {
    let (host, settings) = (&subject.host, subject.settings);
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
    // What the driver already has is part of its needs.
    let own = ["", "publications", "images"].map(|it| used(&settings.aeron_dir().join(it)));
    let free = own.into_iter().fold(free, u64::saturating_add);
    judge_memory(&directory, host.file_system(&directory), free, needs)
}

/// Judges a driver's file system by what the node's log buffers need.
fn judge_memory(directory: &Path, kind: Option<String>, free: u64, needs: SpaceNeeds) -> Finding {
    let place = directory.display();
    let room = match free {
        u64::MAX => "no size limit".to_owned(),
        _ => format!("room for {}", bytes(free)),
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
             shorten driver.ipc_term_buffer_length and the terms of cluster.log_channel.",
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

/// Returns the bytes that the files of a directory take.
fn used(directory: &Path) -> u64 {
    let files = fs::read_dir(directory).into_iter().flatten();
    files
        .filter_map(|it| Some(it.ok()?.metadata().ok()?.blocks() * 512))
        .sum()
}

pub(super) fn disk_space(subject: &Subject<'_>) -> Finding {
    let settings = subject.settings;
    let directory = existing(&settings.archive.storage.dir);
    // What the archive already has is part of its needs.
    let used = used(&settings.archive.storage.dir);
    match space::free_bytes(&directory) {
        Ok(free)
            if settings.cluster.context.members.is_none() && settings.backup.snapshots_kept > 0 =>
        {
            Finding::ok(format!(
                "{} has room for {}; a backup keeps the log of {} snapshots, whose size the members' settings decide",
                directory.display(),
                bytes(free.saturating_add(used)),
                settings.backup.snapshots_kept
            ))
        }
        Ok(free) => judge_disk(
            &directory,
            free.saturating_add(used),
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

#[cfg(test)]
mod tests {
    use taranis_runtime::config::Setting as _;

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
    fn zeroed_blocks_are_promised_only_with_sector_checksums_and_room_for_the_note() {
        let fresh = taranis_runtime::testing::FreshDir::on_disk("zeroed-blocks");
        fs::write(fresh.join("file"), "").unwrap();
        let found = |name: &str, checksums: &str| {
            let mut settings = NodeSettings::default().with_archive_dir(fresh.join(name));
            settings.set("integrity.checksums", checksums).unwrap();
            let subject = Subject::new(&settings, &[Part::Archive], OwnNode::Stopped, false);
            direct_writes(&subject).found
        };
        assert!(found("new", "false").ends_with("integrity.checksums is off"));
        assert!(found("file/new", "true").contains("page cache"));
        let has_zeros = OsDisk.overwrites_in_place(fresh.path())
            && OsDisk.try_direct_write(fresh.path()).is_ok();
        assert_eq!(found("new", "true").contains("zeroed blocks"), has_zeros);
        assert_eq!(fs::read_dir(fresh.path()).unwrap().count(), 1);
    }

    #[test]
    fn writing_the_default_write_mode_changes_nothing() {
        let fresh = taranis_runtime::testing::FreshDir::on_disk("default-write-mode");
        let found = |settings: &NodeSettings| {
            let subject = Subject::new(settings, &[Part::Archive], OwnNode::Stopped, false);
            direct_writes(&subject).found
        };
        let mut settings = NodeSettings::default().with_archive_dir(fresh.path());
        let unset = found(&settings);
        let default = settings.archive.storage.write_mode.show();
        settings.set("archive.write_mode", &default).unwrap();
        assert_eq!(found(&settings), unset);
    }

    #[test]
    fn a_default_directory_in_memory_is_refused() {
        let default = NodeSettings::default().cluster.context.dir;
        let refusal = in_memory("cluster.dir", &default).refusal.unwrap();
        assert!(refusal.to_string().contains("archive.file_sync_level=0"));
    }

    #[test]
    fn a_directory_that_cannot_work_is_refused_and_a_doubtful_one_is_not() {
        let fresh = taranis_runtime::testing::FreshDir::in_shm("directories");
        fs::write(fresh.join("recording.log"), "").unwrap();
        for (name, level, status, part) in [
            ("new/below", "0", Status::Ok, ""),
            ("new/below", "1", Status::Warn, "is in memory"),
            ("recording.log/below", "1", Status::Fail, "archive.dir=`"),
            ("", "1", Status::Fail, "swapped"),
        ] {
            let mut settings = NodeSettings::default().with_archive_dir(fresh.join(name));
            settings.set("archive.file_sync_level", level).unwrap();
            let finding = directories(&Subject::new(
                &settings,
                &[Part::Archive],
                OwnNode::Stopped,
                false,
            ));
            assert_eq!(finding.status, status, "{finding:?}");
            assert_eq!(finding.refusal.is_some(), status == Status::Fail);
            assert!(finding.found.contains(part), "{finding:?}");
        }
        assert_eq!(fs::read_dir(fresh.path()).unwrap().count(), 1);
    }
}
