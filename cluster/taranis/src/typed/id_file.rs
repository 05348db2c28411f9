//! The file through which the processes of one gateway pass on its caller id and its numbering (09 §19.4 O 9).
//!
//! ```text
//! 64a0bc3a59bbf23b014e2d5e60f392fb
//! began after 200 requests     if earlier ids, which the cluster has forgotten, had any
//! ended after 350 requests     if the last process has ended cleanly
//! ```
//!
//! Each process replaces the file before it sends. At its end, it appends to the file that it has created, so
//! a process that another has superseded writes only to a file without a name.

#![expect(
    clippy::disallowed_types,
    reason = "a gateway writes its file once at its start and once at its end"
)]

use std::{
    fmt::Display,
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};

use taranis_runtime::io::permissions::{create_new, without_others};

use crate::cluster::{CallerId, ClusterError};

/// What an id file says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Record {
    id: CallerId,
    /// The number of requests before the first one with this id.
    began_after: u64,
    ended_after: Option<u64>,
}

impl Record {
    fn parse(text: &str) -> Result<Self, String> {
        let lines = text.trim_start_matches('\u{feff}').lines();
        // A crash during the last write can leave zeros or a part of the line.
        let lines = lines.map(|it| it.trim_matches(|it: char| it.is_whitespace() || it == '\0'));
        let mut lines = lines.filter(|it| !it.is_empty());
        let id = lines.next().unwrap_or_default().parse::<CallerId>();
        let mut record = Self {
            id: id.map_err(|error| error.to_string())?,
            began_after: 0,
            ended_after: None,
        };
        for line in lines {
            let words: Vec<_> = line.split_whitespace().collect();
            let count = words.get(2).and_then(|it| it.parse().ok());
            match (&words[..], count.filter(|it| *it < u64::MAX / 2)) {
                (["began", "after", _, "requests"], Some(count)) => record.began_after = count,
                (["ended", "after", _, "requests"], Some(_)) => record.ended_after = count,
                (_, count) if end_line(count.unwrap_or(0)).starts_with(line) => {}
                _ => {
                    return Err(format!(
                        "`{line}` is invalid; expected `ended after NUMBER requests`"
                    ));
                }
            }
        }
        Ok(record)
    }

    fn read(path: &Path) -> Result<Option<Self>, ClusterError> {
        match fs::read_to_string(path) {
            Ok(text) => Self::parse(&text)
                .map(Some)
                .map_err(|it| error_of(path, it)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error_of(path, error)),
        }
    }
}

fn end_line(count: u64) -> String {
    format!("ended after {count} requests\n")
}

/// A gateway's id file.
#[derive(Debug)]
pub(super) struct IdFile {
    path: PathBuf,
    /// What the file said when this process started, if it existed.
    found: Option<Record>,
    /// The file that this process has written.
    own: Option<File>,
}

impl IdFile {
    pub(super) fn read(path: PathBuf) -> Result<Self, ClusterError> {
        Ok(Self {
            found: Record::read(&path)?,
            path,
            own: None,
        })
    }

    pub(super) fn id(&self) -> Option<CallerId> {
        self.found.map(|it| it.id)
    }

    /// Returns whether the last process has ended cleanly, so that a new id may continue its numbering.
    pub(super) fn has_count(&self) -> bool {
        self.found.is_some_and(|it| it.ended_after.is_some())
    }

    /// Returns the number of requests before the first one with this id.
    pub(super) fn began_after(&self, id: CallerId) -> u64 {
        match self.found {
            Some(found) if found.id == id => found.began_after,
            found => found.and_then(|it| it.ended_after).unwrap_or(0),
        }
    }

    /// Durably stores the id that the cluster has accepted with `committed` requests, and removes the count of
    /// the last end. No request may be sent before this has succeeded.
    pub(super) fn begin(&mut self, id: CallerId, committed: u64) -> Result<(), ClusterError> {
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let fail = |error| error_of(&self.path, error);
        let directory = File::open(path.with_file_name(".")).map_err(fail)?;
        // The lock orders two processes that start together. Some network file systems have none for directories.
        let _ = directory.lock();
        let (current, began_after) = (Record::read(&self.path)?, self.began_after(id));
        // The cluster lets only one process use an id, but it gives each process that asks a new one.
        if current.is_some_and(|it| it.id != id) && current != self.found {
            return Err(ClusterError::Superseded);
        }
        let (count, ended_after) = (
            began_after + committed,
            current.and_then(|it| it.ended_after),
        );
        if let Some(ended_after) = ended_after.filter(|it| *it > count) {
            self.warn(format_args!(
                "it ended after {ended_after} requests, but the cluster has only {count} and goes on from there"
            ));
        }
        let text = match began_after {
            0 => format!("{id}\n"),
            _ => format!("{id}\nbegan after {began_after} requests\n"),
        };
        match replace(&path, &text) {
            Ok(file) => self.own = Some(directory.sync_all().map(|()| file).map_err(fail)?),
            Err(error) if current.is_some_and(|it| it.id == id) && ended_after.is_none() => {
                self.warn(format_args!(
                    "it cannot be replaced, so a clean end will not be stored: {error}"
                ));
            }
            Err(error) => return Err(fail(error)),
        }
        Ok(())
    }

    /// Stores that this process has ended with all outcomes, after `count` requests in all.
    pub(super) fn end(mut self, count: u64) {
        let Some(mut file) = self.own.take() else {
            return;
        };
        let written = file.write_all(end_line(count).as_bytes());
        if let Err(error) = written.and_then(|()| file.sync_all()) {
            self.warn(format_args!(
                "the end after {count} requests is not stored: {error}"
            ));
        }
    }

    /// Gives up the file if `error` ends the gateway for good, and tells the operator what to do. The errors
    /// themselves have no room for that.
    #[cold]
    pub(super) fn after(self, error: &ClusterError) -> Option<Self> {
        let remedy = match error {
            ClusterError::Expired => {
                "the cluster does not know this id, and the file has no count of a clean end. Check the endpoints \
                 and the credentials. If the gateway was away for longer than cluster.caller_timeout, find out how \
                 many of its requests were applied, and add the line `ended after NUMBER requests` to the file. \
                 Without the file, numbering begins again at 1"
            }
            ClusterError::Superseded => {
                "another process has taken over this gateway. Run only one, or give each its own file"
            }
            ClusterError::RolledBack { .. } => {
                "the cluster has lost requests that it had confirmed. Start the gateway again with this file to \
                 continue after the last one that the cluster has"
            }
            _ => return Some(self),
        };
        self.warn(remedy);
        None
    }

    fn warn(&self, what: impl Display) {
        super::agreement::warn(describe(&self.path, what));
    }
}

fn describe(path: &Path, what: impl Display) -> String {
    format!("the gateway's id file {}: {what}", path.display())
}

fn error_of(path: &Path, what: impl Display) -> ClusterError {
    ClusterError::Setup(describe(path, what).into())
}

/// Replaces a file in such a way that a crash leaves either the old or the new one. Its owner and its group
/// keep their access. Returns the new file. The caller syncs the directory.
fn replace(path: &Path, text: &str) -> io::Result<File> {
    let mut staging = path.as_os_str().to_owned();
    staging.push(".new");
    // A crash may have left one.
    let _ = fs::remove_file(&staging);
    let mut file = create_new(OpenOptions::new().append(true), staging.as_ref())?;
    if let Ok(old) = fs::metadata(path) {
        // Only root may give a file away.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        file.set_permissions(without_others(&old))?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(staging, path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use taranis_runtime::testing::FreshDir;

    use super::*;

    fn id(digit: &str) -> CallerId {
        digit.repeat(32).parse().unwrap()
    }

    #[test]
    fn a_torn_end_is_no_clean_end_and_other_text_is_refused() {
        let (begun, end) = (
            format!("{}\nbegan after 7 requests\n", id("1")),
            end_line(350),
        );
        for length in 0..=end.len() {
            for zeros in ["", "\0\0\0"] {
                let record = Record::parse(&format!("{begun}{}{zeros}", &end[..length])).unwrap();
                let ended_after = (length >= end.len() - 1).then_some(350);
                assert_eq!((record.began_after, record.ended_after), (7, ended_after));
            }
        }
        for line in [
            "350",
            "ended after -1 requests",
            "began after 7",
            "ended after x requests",
        ] {
            let error = Record::parse(&format!("{begun}{line}")).unwrap_err();
            assert!(error.contains(line), "{error}");
        }
    }

    #[test]
    fn of_two_processes_that_get_new_ids_only_the_first_may_send() {
        let dir = FreshDir::on_disk("id-file-two");
        let path = dir.join("id");
        for (ids, began_after) in [([id("1"), id("2")], 0), ([id("3"), id("4")], 5)] {
            let [mut first, mut second] = [(); 2].map(|()| IdFile::read(path.clone()).unwrap());
            first.begin(ids[0], 0).unwrap();
            assert_eq!(first.began_after(ids[0]), began_after);
            first.end(5);
            let refused = second.begin(ids[1], 0);
            assert!(matches!(refused, Err(ClusterError::Superseded)));
        }
    }

    #[test]
    fn a_link_and_the_permissions_are_kept() {
        let dir = FreshDir::on_disk("id-file-link");
        let (path, link) = (dir.join("id"), dir.join("link"));
        fs::write(&path, id("1").to_string()).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o400)).unwrap();
        symlink(&path, &link).unwrap();
        let mut file = IdFile::read(link).unwrap();
        file.begin(id("1"), 3).unwrap();
        file.end(5);
        assert_eq!(Record::read(&path).unwrap().unwrap().ended_after, Some(5));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o400);
    }

    #[test]
    fn a_new_or_replaced_file_is_closed_to_other_users() {
        let dir = FreshDir::on_disk("id-file-closed");
        let path = dir.join("id");
        let mode_after_start = || {
            IdFile::read(path.clone())
                .unwrap()
                .begin(id("1"), 0)
                .unwrap();
            fs::metadata(&path).unwrap().mode() & 0o777
        };
        assert_eq!(mode_after_start() & 0o007, 0);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o664)).unwrap();
        assert_eq!(mode_after_start(), 0o660);
    }

    #[test]
    fn a_file_that_cannot_be_replaced_is_usable_unless_it_has_a_count() {
        let dir = FreshDir::on_disk("id-file-fixed");
        fs::create_dir(dir.join("id.new")).unwrap();
        for (end, is_usable) in [(String::new(), true), (end_line(3), false)] {
            fs::write(dir.join("id"), format!("{}\n{end}", id("1"))).unwrap();
            let begun = IdFile::read(dir.join("id")).unwrap().begin(id("1"), 3);
            assert_eq!(begun.is_ok(), is_usable, "{begun:?}");
        }
    }
}
