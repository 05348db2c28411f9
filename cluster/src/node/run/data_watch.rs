//! Stops a node whose stored files have lost their names, as after `rm`, or `mv` to another file system.
//!
//! Writes to such files still succeed, so the node would go on acknowledging data that no later start finds.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use taranis_archive::{
    catalog::{self, Catalog},
    segment::SegmentName,
};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    io::{Disk as _, OsDisk},
    mem::dir_lock::LOCK_FILE_NAME,
    scheduler::Probe,
};

use super::directory_watch::{FileId, INTERVAL_NS, identity_of};
use crate::storage::{
    node_state,
    record::{self, Directories},
    recording_log,
};

/// The time after which a lost name is checked again. It may be in the middle of a rename, by the node or
/// by an operator who leaves a link.
const RECHECK_NS: i64 = 100_000_000;
/// The files that must stay once they exist. The node itself may replace them.
const PERMANENT: [&str; 4] = [
    catalog::layout::FILE_NAME,
    recording_log::layout::FILE_NAME,
    node_state::FILE_NAME,
    record::FILE_NAME,
];

/// A segment or a permanent file that this process has open.
struct OpenFile {
    descriptor: OsString,
    id: FileId,
    name: String,
    is_written: bool,
}

/// The files of an archive directory or a cluster directory.
struct StoredFiles {
    directory: PathBuf,
    /// The lock file is never replaced, so it tells the directory from a copy.
    lock: Option<FileId>,
    /// Each of [`PERMANENT`], once it has been seen.
    permanent: [Option<FileId>; PERMANENT.len()],
    open: Vec<OpenFile>,
}

impl StoredFiles {
    fn of(directory: &Path) -> Self {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let mut files = Self {
            lock: identity_of(&directory.join(LOCK_FILE_NAME)).ok(),
            directory,
            permanent: Default::default(),
            open: Vec::new(),
        };
        files.find_new();
        files
    }

    /// Returns a file whose name leads nowhere, or to a copy.
    fn lost(&mut self) -> Option<PathBuf> {
        self.find_new();
        let permanent = PERMANENT.into_iter().zip(self.permanent);
        let permanent = permanent.filter_map(|(name, id)| Some((name, id?)));
        let open = self.open.iter().map(|it| (&*it.name, it.id));
        let lock = self.lock.map(|id| (LOCK_FILE_NAME, id));
        open.chain(permanent).chain(lock).find_map(|(name, id)| {
            let path = self.directory.join(name);
            let is_lost = match identity_of(&path) {
                Ok(found) if name == LOCK_FILE_NAME => found != id,
                Ok(found) => found.0 != id.0 || self.writes_elsewhere(name, found),
                // Any other error may pass, and says nothing about the name.
                Err(error) => {
                    [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind())
                }
            };
            (is_lost && self.is_needed(name)).then_some(path)
        })
    }

    /// Returns whether this process writes to a file of this name, but not to the one that has the name now.
    fn writes_elsewhere(&self, name: &str, found: FileId) -> bool {
        let written = || (self.open.iter()).filter(|it| it.is_written && it.name == name);
        written().next().is_some() && written().all(|it| it.id != found)
    }

    /// Returns false for a segment that the catalog no longer covers. The archive has deleted that one itself.
    fn is_needed(&self, name: &str) -> bool {
        let Ok(Some(segment)) = SegmentName::parse(name) else {
            return true;
        };
        let file = OsDisk.read(&self.directory.join(catalog::layout::FILE_NAME));
        let Some(catalog) = file.ok().and_then(|it| Catalog::decode(&it, None).ok()) else {
            return true;
        };
        catalog.get(segment.recording_id).is_some_and(|it| {
            segment.base >= it.segment_base(it.start_position)
                && it.stop.is_none_or(|stop| segment.base < stop.position)
        })
    }

    fn find_new(&mut self) {
        for (name, id) in PERMANENT.into_iter().zip(&mut self.permanent) {
            *id = id.or_else(|| identity_of(&self.directory.join(name)).ok());
        }
        if let Ok(open) = self.open_files() {
            self.open = open;
        }
    }

    /// Asks the kernel for the open files, so that their writers have no part in the check.
    fn open_files(&self) -> io::Result<Vec<OpenFile>> {
        let directory = fs::canonicalize(&self.directory)?;
        let file_of = |entry: fs::DirEntry| {
            let (descriptor, target) = (entry.file_name(), fs::read_link(entry.path()).ok()?);
            let name = target.file_name()?.to_str()?.trim_end_matches(" (deleted)");
            let is_watched =
                PERMANENT.contains(&name) || matches!(SegmentName::parse(name), Ok(Some(_)));
            let before = self.open.iter().find(|it| it.descriptor == descriptor);
            let (name, id) = if is_watched && target.parent() == Some(&directory) {
                (name, fs::metadata(entry.path()).ok()?)
            } else if SegmentName::parse_deleted(name).is_some() {
                // The archive has renamed it for deletion, and may use its name again.
                return None;
            } else {
                let (before, id) = (before?, fs::metadata(entry.path()).ok()?);
                (before.id == (id.dev(), id.ino())).then_some((&*before.name, id))?
            };
            // The mode of the link is that of the descriptor.
            let is_written = !entry.metadata().ok()?.permissions().readonly();
            // The descriptor may have been closed and reused meanwhile.
            (fs::read_link(entry.path()).ok()? == target).then(|| OpenFile {
                descriptor,
                is_written,
                id: (id.dev(), id.ino()),
                name: name.to_owned(),
            })
        };
        let entries = fs::read_dir("/proc/self/fd")?;
        Ok(entries.flatten().filter_map(file_of).collect())
    }
}

/// The agent that looks at a node's stored files once a second. It belongs on a thread that may block.
#[derive(Default)]
pub(in crate::node) struct DataWatch {
    directories: Vec<StoredFiles>,
    has_found_loss: Arc<OnceLock<()>>,
    /// The file that the previous check has found lost.
    suspect: Option<PathBuf>,
    due_ns: Option<i64>,
}

/// Notes in a member's record that the watch has found a file lost.
#[derive(Debug)]
pub(in crate::node) struct LossNote {
    is_due: Arc<OnceLock<()>>,
    cluster: PathBuf,
    archive: Option<PathBuf>,
}

impl LossNote {
    /// Call this after the consensus module has closed. This function blocks.
    pub(super) fn write_if_due(&self) {
        let directories = Directories::new(&self.cluster, self.archive.as_deref());
        // A copy in the place of the files lacks the latest votes and entries, and must not be trusted. If
        // there is none, the next start finds the loss by itself.
        if self.is_due.get().is_some()
            && self.cluster.join(node_state::FILE_NAME).exists()
            && let Err(error) = record::edit(&mut OsDisk, directories, |it| {
                it.lack.get_or_insert_default().is_accepted = false;
            })
        {
            tracing::warn!("{error}");
        }
    }
}

impl DataWatch {
    /// Watches a directory that this process has locked, and whose files it has opened.
    pub(in crate::node) fn add(&mut self, directory: &Path) {
        // The start of a member or a backup may have turned the archive's lock into a directory.
        for files in &mut self.directories {
            files.lock = identity_of(&files.directory.join(LOCK_FILE_NAME)).ok();
        }
        self.directories.push(StoredFiles::of(directory));
    }

    /// Like [`Self::add`], for the cluster directory of a member.
    pub(in crate::node) fn add_member(&mut self, directory: &Path) -> LossNote {
        let archive = self.directories.last().map(|it| it.directory.clone());
        self.add(directory);
        let cluster = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        LossNote {
            is_due: self.has_found_loss.clone(),
            cluster,
            archive,
        }
    }

    pub(in crate::node) const fn is_empty(&self) -> bool {
        self.directories.is_empty()
    }

    /// Fails if two checks in a row find the same file lost.
    fn check(&mut self) -> Result<(), Fault> {
        let lost = self.directories.iter_mut().find_map(StoredFiles::lost);
        let before = std::mem::replace(&mut self.suspect, lost.clone());
        let Some(path) = lost.filter(|it| before.as_ref() == Some(it)) else {
            return Ok(());
        };
        self.has_found_loss.get_or_init(|| ());
        Err(Fault::stop(format!(
            "{} has been deleted, moved or replaced while it was in use, so what is written to it would \
             be lost. Check archive.dir and cluster.dir and their mounts, and start the node again. \
             Always stop a node before you move its files",
            path.display()
        )))
    }
}

impl Agent for DataWatch {
    fn name(&self) -> &str {
        "data-watch"
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }

    fn has_work(&mut self, _: Probe) -> bool {
        false
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now_ns = cycle.now.mono_ns;
        let due_ns = match self.due_ns.filter(|it| now_ns < *it) {
            Some(due_ns) => due_ns,
            None => {
                self.check()?;
                now_ns + self.suspect.as_ref().map_or(INTERVAL_NS, |_| RECHECK_NS)
            }
        };
        self.due_ns = Some(due_ns);
        cycle.wake.at(due_ns);
        Ok(WorkStatus::Worked(0))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use taranis_runtime::testing::FreshDir;

    use super::*;

    const SEGMENT: &str = "0-0.rec";
    const NAMES: [&str; 4] = [LOCK_FILE_NAME, PERMANENT[0], node_state::FILE_NAME, SEGMENT];

    fn fill(directory: &Path) {
        fs::create_dir(directory).unwrap();
        for name in NAMES {
            fs::write(directory.join(name), "").unwrap();
        }
    }

    /// Applies `change` to a member's directory with an open segment. It also gets a place on the same file
    /// system, and one on another. Returns the error of the watch, and whether the member lacks data.
    fn after(test: &str, change: impl FnOnce(&Path, &Path, &Path)) -> (Option<String>, bool) {
        let (disk, other) = (FreshDir::on_disk(test), FreshDir::in_shm(test));
        let (directory, mut watch) = (disk.join("data"), DataWatch::default());
        fill(&directory);
        let _open = fs::OpenOptions::new()
            .read(true)
            .open(directory.join(SEGMENT))
            .unwrap();
        let note = watch.add_member(&directory);
        change(&directory, &disk.join("near"), &other.join("far"));
        watch.check().unwrap();
        let error = watch.check().err().map(|it| it.to_string());
        note.write_if_due();
        let found = record::read_in(&OsDisk, &directory).unwrap();
        (error, found.lack.is_some())
    }

    #[track_caller]
    fn assert_names(error: Option<String>, name: &str) {
        let error = error.unwrap();
        assert!(error.contains(&format!("/data/{name} has been")), "{error}");
    }

    #[test]
    fn a_file_that_is_deleted_or_moved_away_is_named() {
        for name in NAMES {
            let deleted = after("watch-file", |dir, _, _| {
                fs::remove_file(dir.join(name)).unwrap()
            });
            assert_names(deleted.0, name);
            let moved = after("watch-file", |dir, near, _| {
                fs::rename(dir.join(name), near).unwrap()
            });
            assert_names(moved.0, name);
            let linked = after("watch-file", |dir, _, far| {
                fs::write(far, "").unwrap();
                fs::remove_file(dir.join(name)).unwrap();
                symlink(far, dir.join(name)).unwrap();
            });
            assert_names(linked.0, name);
        }
    }

    #[test]
    fn a_copy_in_the_place_of_a_directory_stops_the_member_and_is_not_trusted() {
        for (is_far, name) in [(true, SEGMENT), (false, LOCK_FILE_NAME)] {
            let (error, lacks_data) = after("watch-copy", |dir, near, far| {
                let copy = if is_far { far } else { near };
                fill(copy);
                fs::remove_dir_all(dir).unwrap();
                symlink(copy, dir).unwrap();
            });
            assert_names(error, name);
            assert!(lacks_data);
        }
    }

    #[test]
    fn a_copy_in_the_place_of_a_file_is_named_if_the_node_writes_only_to_the_original() {
        for name in [SEGMENT, PERMANENT[0], node_state::FILE_NAME] {
            for (writes, reopens) in [(true, false), (true, true), (false, false)] {
                let mut kept = Vec::new();
                let (error, _) = after("watch-replaced", |dir, near, _| {
                    let mut options = fs::OpenOptions::new();
                    let open = options.read(true).write(writes);
                    kept.push(open.open(dir.join(name)).unwrap());
                    fs::copy(dir.join(name), near).unwrap();
                    fs::rename(near, dir.join(name)).unwrap();
                    kept.extend(reopens.then(|| open.open(dir.join(name)).unwrap()));
                });
                match writes && !reopens {
                    true => assert_names(error, name),
                    false => assert_eq!(error, None),
                }
            }
        }
    }

    #[test]
    fn an_open_segment_may_go_once_the_catalog_no_longer_has_it() {
        let unharmed = after("watch-purged", |dir, _, _| {
            fs::remove_file(dir.join(SEGMENT)).unwrap();
            fs::write(dir.join(PERMANENT[0]), Catalog::new(4_096, None).image()).unwrap();
        });
        assert_eq!(unharmed, (None, false));
    }

    #[test]
    fn a_linked_rename_and_the_changes_of_the_node_itself_stop_nothing() {
        let unharmed = after("watch-own", |dir, near, _| {
            fs::rename(dir, near).unwrap();
            symlink(near, dir).unwrap();
            let (new, deleted) = (dir.join("new"), dir.join("0-0.rec.del"));
            fs::write(&new, "").unwrap();
            fs::rename(new, dir.join(node_state::FILE_NAME)).unwrap();
            fs::rename(dir.join(SEGMENT), &deleted).unwrap();
            fs::remove_file(deleted).unwrap();
        });
        assert_eq!(unharmed, (None, false));
    }
}
