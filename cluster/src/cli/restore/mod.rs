//! Writes new directories that hold a cluster's history up to a chosen entry.
//!
//! ```text
//!   the source's files ──► a copy of the archive ──► an archive on that copy cuts the log, and
//!   deletes the later snapshots ──► recording.log and a new identity ──► read again ──► renamed
//! ```
//!
//! The result has the form of a backup's directories, on which any member can start.

#[cfg(feature = "cli")]
pub(crate) mod in_place;

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, lchown},
    path::{Path, PathBuf},
};

use taranis_archive::{
    client::{Archive, ArchiveError},
    conductor::inspector::SCRUB_FILE,
};
use taranis_runtime::{
    io::{
        Disk as _, OsDisk,
        permissions::{copy_sparse, explain, without_others, write_file},
    },
    mem::dir_lock::LOCK_FILE_NAME,
};
use taranis_transport::tools::{date, stat::grouped};

use super::sync;
use super::tool_client::ToolClient;
use crate::{
    admin::{
        local::{
            error::{OperatorError, of_file},
            files::{entries_in, mark_at},
        },
        output::Table,
    },
    archive_ops::deletion::{Deletion, Reason},
    backup::known_members,
    consensus::{
        codecs::ClusterTimeUnit,
        identity::{Claim, Identity},
    },
    node::{
        Member, NodeError, NodeSettings, archive_client,
        checks::file_systems::{existing, has_files},
        stopped_member::{draw, former_voters},
    },
    replay::recorded::{Event, EventKind, RecordedLog, ReplayError, snapshot::time_unit_of},
    service::mark_name,
    storage::{
        mark::without_history,
        record::{self, BACKUP, Directories, Found, Record},
        recording_log::{
            copy,
            layout::{Entry, FILE_NAME, Kind, image},
            offline_edits,
        },
    },
};

/// The archive's files that are copied before its segments, because they may not be newer than those.
const COPIED_FIRST: [&str; 2] = ["archive.catalog", "archive-recorded.dat"];

/// Where a restored log ends.
#[derive(Clone, Copy, Debug)]
pub enum RestorePoint {
    /// With the last entry whose position is at most this one.
    Position(i64),
    /// With the last entry whose cluster time is at most this one.
    Time(i64),
    /// With the last entry, even if that is not known to be committed.
    End,
}

impl RestorePoint {
    const fn keeps(self, position: i64, time: i64) -> bool {
        match self {
            Self::Position(last) => position <= last,
            Self::Time(last) => time <= last,
            Self::End => true,
        }
    }
}

/// A restore whose end has been found. Nothing has been written yet.
#[derive(Debug)]
pub struct Restore<'a> {
    settings: &'a NodeSettings,
    cut: Cut,
    /// The voters of the source's cluster, if it knows them.
    voters: Vec<Member>,
    /// The unit of the cluster time, unless the record that names it is damaged.
    unit: Option<ClusterTimeUnit>,
    /// The entries of `recording.log` that remain, and the recordings that only the others name.
    entries: Vec<Entry>,
    dropped_recordings: Vec<i64>,
}

/// The end of the restored log, and what follows it in the source.
#[derive(Debug, Default)]
struct Cut {
    end: i64,
    /// The cluster time of the last entry that is kept.
    end_time: i64,
    first_dropped: Option<Event>,
    entries: i64,
    messages: i64,
    /// The requests up to the chosen point that are dropped, because a later one is in the same pack.
    packed: i64,
    snapshots: i64,
    /// Whether damage has ended the count.
    is_damaged: bool,
}

fn is_missing(path: &Path) -> bool {
    !path.as_os_str().is_empty() && !path.exists()
}

fn refused(why: String) -> NodeError {
    OperatorError::Refused { why }.into()
}

impl<'a> Restore<'a> {
    /// Finds the last entry to keep in the directories that `settings` names.
    ///
    /// # Errors
    /// Fails if that entry is not known to be committed, if what leads to it is purged or damaged.
    pub fn plan(settings: &'a NodeSettings, point: RestorePoint) -> Result<Self, NodeError> {
        let (cluster_dir, archive_dir) =
            (&settings.cluster.context.dir, &settings.archive.storage.dir);
        // This refuses directories of different clusters or members.
        let found = Found::read(&OsDisk, Directories::both(cluster_dir, archive_dir))
            .map_err(OperatorError::from)?;
        let log = RecordedLog::open(cluster_dir, archive_dir)?;
        let mut entries = entries_in(cluster_dir)?;
        let usable = entries.iter().filter(|it| {
            it.is_valid_snapshot()
                && point.keeps(it.log_position, it.timestamp)
                && log.snapshots().contains(&it.log_position)
                && log.ensure_kept(it.log_position).is_ok()
        });
        let snapshot = usable.map(|it| (it.log_position, it.timestamp)).max();
        let log = match snapshot {
            Some((position, _)) => log.with_snapshot(position),
            None => log.ensure_kept(0).map(|()| log)?,
        };
        let (position, time) = snapshot.unwrap_or_default();
        let cut = Cut::find(&log, position, time, point)?;
        let dropped_recordings = offline_edits::end_at(&mut entries, cut.end);
        Ok(Self {
            settings,
            cut,
            voters: former_voters(&found.record, cluster_dir),
            unit: time_unit_of(&log).ok(),
            entries,
            dropped_recordings,
        })
    }

    /// Describes what the restore drops, in several lines.
    pub fn to_text(&self) -> String {
        let Cut {
            end,
            entries,
            messages,
            snapshots,
            ..
        } = self.cut;
        let [end, entries, messages] = [end, entries, messages].map(grouped);
        let rest = if self.cut.is_damaged {
            ", and then a damaged part"
        } else {
            ""
        };
        let first = self
            .cut
            .first_dropped
            .as_ref()
            .map_or_else(String::new, |it| {
                format!(
                    "  the first of them  {:.160}\n",
                    format!("{} {it}", it.position)
                )
            });
        let packed = match self.cut.packed {
            0 => String::new(),
            count => format!(
                "A pack is dropped whole, and {count} of its requests precede the chosen point.\n"
            ),
        };
        let time = self.cut.end_time;
        let date = (self.unit).map_or_else(String::new, |it| {
            format!(", which is {}", date::text(it.to_millis(time)))
        });
        format!(
            "The restored log ends at position {end}.\n\
             Its last entry has the cluster time {time}{date}.\n\
             The restore drops:\n\
             \x20 log entries        {entries}, of which {messages} are messages{rest}\n\
             {first}\
             \x20 snapshots          {snapshots}\n\
             \x20 the output that those entries have published, and all checkpoints\n\
             {packed}\
             Clients may have had answers to the dropped entries, and to any that this log lacks.\n"
        )
    }

    /// Returns the same as a table of plain values, for programs.
    pub fn to_table(&self) -> Table {
        Table::of_row([
            ("end_position", self.cut.end.into()),
            ("dropped_entries", self.cut.entries.into()),
            ("dropped_messages", self.cut.messages.into()),
            ("dropped_snapshots", self.cut.snapshots.into()),
            ("end_time", self.cut.end_time.into()),
            ("dropped_with_pack", self.cut.packed.into()),
        ])
    }

    /// Writes the directories `cluster` and `archive`, and returns a description.
    ///
    /// # Errors
    /// Fails if a file cannot be copied, or if the copy does not end at the chosen entry. The
    /// directories get those names only after that check.
    pub fn write(&self, into: &Path) -> Result<String, NodeError> {
        let draft = into.join("incomplete");
        let new_directories: Vec<_> = into.ancestors().take_while(|it| is_missing(it)).collect();
        let (archive, cluster) = (draft.join("archive"), draft.join("cluster"));
        let written = self.write_draft(&cluster, &archive).and_then(|()| {
            give_to_owner_of(&self.settings.archive.storage.dir, &with_files(archive)?)?;
            give_to_owner_of(&self.settings.cluster.context.dir, &with_files(cluster)?)?;
            // A node refuses an archive without its cluster directory, so that comes last.
            for name in ["archive", "cluster"] {
                fs::rename(draft.join(name), into.join(name)).map_err(of_file(into))?;
            }
            // The service could not enter them otherwise.
            give_to_owner_of(&self.settings.cluster.context.dir, &new_directories)?;
            Ok(sync(into).map_err(of_file(into))?)
        });
        // The error of the restore is the one to report.
        let _ = fs::remove_dir_all(&draft);
        written.map(|()| format!("{} has the directories of a new cluster", into.display()))
    }

    /// Checks that `into` is a new directory outside the source.
    ///
    /// # Errors
    /// Fails if it is not.
    pub fn check_target(&self, into: &Path) -> Result<(), NodeError> {
        let sources = [
            &self.settings.cluster.context.dir,
            &self.settings.archive.storage.dir,
        ];
        let is_inside = |source: &&PathBuf| existing(into).starts_with(existing(source));
        let fault = if sources.iter().any(is_inside) {
            "lies inside the source"
        } else if has_files(into) {
            "is not empty"
        } else {
            return Ok(());
        };
        let into = into.display();
        Err(refused(format!("{into} {fault}; expected a new directory")))
    }

    fn write_draft(&self, cluster_dir: &Path, archive_dir: &Path) -> Result<(), NodeError> {
        for dir in [cluster_dir, archive_dir] {
            OsDisk.create_directory(dir).map_err(of_file(dir))?;
        }
        copy_archive(&self.settings.archive.storage.dir, archive_dir)?;
        self.remove_later(archive_dir)?;
        let file = image(&self.entries);
        let mut files = vec![
            (copy::FILE_NAME.to_owned(), copy::encode(&file)),
            (FILE_NAME.to_owned(), file),
        ];
        if !self.voters.is_empty() {
            files.push(known_members::file_of(&self.voters));
        }
        // This mark file keeps the example service off the restored log too.
        let mark = mark_at(&self.settings.cluster.context.dir, &mark_name(0))?;
        files.extend(mark.and_then(|it| Some((mark_name(0) + ".dat", without_history(&it)?))));
        for (name, bytes) in files {
            let path = cluster_dir.join(name);
            let written = write_file(&path, bytes).and_then(|()| sync(&path));
            written.map_err(of_file(&path))?;
        }
        let (mut record, random) = (Record::default(), draw()?.get());
        record.ownership.claim = Claim::Confirmed(Identity::drawn(random));
        (record.ownership.owner, record.ownership.archive_generation) = (Some(BACKUP), Some(0));
        // The copy of the archive may have the identity file of an earlier format, which this replaces.
        Found::read(&OsDisk, Directories::both(cluster_dir, archive_dir))
            .and_then(|found| found.write(&mut OsDisk, record, random))
            .map_err(OperatorError::from)?;
        let restored = RecordedLog::open(cluster_dir, archive_dir)?;
        match restored.verify()? {
            end if end == self.cut.end => Ok(()),
            end => Err(refused(format!(
                "the copy of the log ends at position {end}; expected {}. Stop the source's node, \
                 and try again",
                self.cut.end
            ))),
        }
    }

    /// Has an archive remove the later history from the copy, which keeps its catalog and its
    /// checksums in step.
    fn remove_later(&self, archive_dir: &Path) -> Result<(), NodeError> {
        let mut settings = NodeSettings::default();
        settings.archive.storage = self.settings.archive.storage.clone();
        settings.archive.storage.dir = archive_dir.to_owned();
        settings.archive.server.control_channel_enabled = false;
        settings.archive.server.replication_channel = "aeron:udp?endpoint=localhost:0".to_owned();
        let context = archive_client(&settings);
        let mut driver = ToolClient::with_archive(settings)?;
        let log = self.entries.iter().find(|it| it.kind == Kind::Term);
        let reason = Reason::AfterRestorePoint;
        let mut edit = || -> Result<(), ArchiveError> {
            let mut archive = Archive::connect(driver.client(), context.clone())?;
            for &id in &self.dropped_recordings {
                let listed = archive.list_recordings(id, 1)?;
                if listed.first().is_some_and(|it| it.recording_id == id) {
                    let request = Deletion::whole(id, reason).send(archive.session())?;
                    archive.wait("purge recording", request)?;
                }
            }
            if let Some(log) = log {
                let cut = Deletion::truncation(log.recording_id, self.cut.end, reason);
                let request = cut.send(archive.session())?;
                archive.wait("truncate recording", request)?;
            }
            archive.close();
            Ok(())
        };
        edit().map_err(of_file(archive_dir))?;
        driver.stop()?;
        for entry in fs::read_dir(archive_dir).map_err(of_file(archive_dir))? {
            let path = entry.map_err(of_file(archive_dir))?.path();
            if !is_history(&path) {
                fs::remove_file(&path).map_err(of_file(&path))?;
            }
        }
        Ok(())
    }
}

impl Cut {
    /// Reads the log from the position and time of its chosen snapshot, or from zeros without one.
    fn find(
        log: &RecordedLog,
        end: i64,
        end_time: i64,
        point: RestorePoint,
    ) -> Result<Self, NodeError> {
        let whole = log.clone().with_uncommitted();
        let mut events = whole.events()?;
        let mut cut = Self {
            end,
            end_time,
            ..Self::default()
        };
        cut.is_damaged = loop {
            match events.read() {
                Ok(Some(it)) if cut.entries == 0 && point.keeps(it.entry_end, it.time) => {
                    (cut.end, cut.end_time) = (it.entry_end, it.time);
                }
                Ok(Some(it)) => {
                    cut.first_dropped.get_or_insert_with(|| it.clone());
                    cut.packed +=
                        i64::from(cut.packed == cut.entries && point.keeps(it.position, it.time));
                    cut.entries += 1;
                    cut.messages += i64::from(it.kind == EventKind::Message);
                }
                Ok(None) => break false,
                Err(ReplayError::Files(error)) => return Err(error.into()),
                Err(_) if cut.entries > 0 || !point.keeps(cut.end + 1, i64::MIN) => break true,
                Err(error) => return Err(error.into()),
            }
        };
        cut.snapshots = log.snapshots().iter().filter(|it| **it > cut.end).count() as i64;
        let (end, committed) = (cut.end, log.committed());
        let fault = match &cut.first_dropped {
            None if matches!(point, RestorePoint::End) => return Ok(cut),
            None if point.keeps(end + 1, i64::MIN) => format!(
                "this log ends at position {end}, before the chosen point; expected an earlier point. \
                 Another member may have more. To keep the whole log, name no point"
            ),
            Some(first) if end == 0 && log.snapshot().is_none() => format!(
                "the log has no entry before that point; its first has the position {} and the \
                 cluster time {}",
                first.position, first.time
            ),
            _ if end > committed => format!(
                "the entry at position {end} is not known to be committed; expected an end up to \
                 position {committed}. Another member may know more"
            ),
            _ => return Ok(cut),
        };
        Err(refused(fault))
    }
}

/// Returns whether a file of an archive directory belongs to its recordings, and not to the process
/// or the cluster that has used them.
fn is_history(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let others = [
        "archive-mark",
        "cut-",
        SCRUB_FILE,
        LOCK_FILE_NAME,
        record::FILE_NAME,
    ];
    !others.iter().any(|it| name.starts_with(it))
}

fn copy_archive(from: &Path, to: &Path) -> Result<(), OperatorError> {
    let copy = |path: &Path| {
        let target = to.join(path.file_name().unwrap_or_default());
        // Segments and their checksums are mostly unused. Other files rely on their allocated space.
        let copied = if path
            .extension()
            .is_some_and(|it| it == "rec" || it == "sum")
        {
            copy_sparse(path, &target)
        } else {
            fs::copy(path, &target)
                .and_then(|_| fs::set_permissions(&target, without_others(&target.metadata()?)))
                .map_err(|error| explain(path, error))
        };
        match copied.and_then(|()| sync(&target)) {
            // A running node may have purged the file. The result is verified later.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            copied => copied.map_err(|error| {
                of_file(path)(format!("it cannot be copied to {}: {error}", to.display()))
            }),
        }
    };
    COPIED_FIRST
        .iter()
        .try_for_each(|it| copy(&from.join(it)))?;
    for entry in fs::read_dir(from).map_err(of_file(from))? {
        let path = entry.map_err(of_file(from))?.path();
        let is_copied = COPIED_FIRST.iter().any(|it| path.ends_with(it));
        if path.is_file() && is_history(&path) && !is_copied {
            copy(&path)?;
        }
    }
    Ok(())
}

/// Returns the files of a directory, and then the directory itself.
fn with_files(directory: PathBuf) -> Result<Vec<PathBuf>, OperatorError> {
    let listed: io::Result<Vec<_>> =
        fs::read_dir(&directory).and_then(|files| files.map(|it| Ok(it?.path())).collect());
    let mut paths = listed.map_err(of_file(&directory))?;
    paths.push(directory);
    Ok(paths)
}

/// Gives what root has written to the owner of its source, so that the same service can start on it.
fn give_to_owner_of(source: &Path, paths: &[impl AsRef<Path>]) -> Result<(), OperatorError> {
    let owner = fs::metadata(source).map_err(of_file(source))?;
    let is_root = fs::metadata("/proc/self").is_ok_and(|it| it.uid() == 0);
    if !is_root || owner.uid() == 0 {
        return Ok(());
    }
    for path in paths.iter().map(AsRef::as_ref) {
        // Root's files may have been given to the owner of the target directory.
        match lchown(path, Some(owner.uid()), Some(owner.gid())) {
            // Root may lack this capability in a container.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let source = source.display();
                tracing::warn!("the copy of {source} cannot be given to its owner: {error}");
                break;
            }
            given => given.map_err(of_file(path))?,
        }
    }
    Ok(())
}
