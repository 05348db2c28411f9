//! The file through which the processes of one gateway pass on its caller id and its numbering (09 §19.4 O 9).
//!
//! Each process replaces the file before it sends. At its end, it appends to the file that it has created, so
//! a process that another has superseded writes only to a file without a name. It locks that file, for the sake of
//! a successor that cannot replace it.

#![expect(
    clippy::disallowed_types,
    reason = "a gateway writes its file once at its start and once at its end"
)]

use std::{
    fmt::Display,
    fs::File,
    io::{self, ErrorKind, Write as _},
    path::{Path, PathBuf},
};

use taranis_cluster::client::id_record::{Record, describe, end_line, error_of, replace};
use taranis_runtime::io::follow_links;

use crate::cluster::{CallerId, ClusterError};

/// What a cluster has said when it accepted a gateway.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acceptance {
    pub(super) id: CallerId,
    /// The number of requests that the cluster has under this id.
    pub(super) committed: u64,
    pub(super) cluster: Option<u64>,
    /// Whether the application lets the gateway move to another cluster.
    pub(super) accepts_other_cluster: bool,
}

/// An error that ends a gateway for good.
#[derive(Clone, Copy, Debug)]
pub(super) enum Refusal {
    Superseded,
    RolledBack { count: i64, confirmed: i64 },
    OtherCluster { expected: u64, found: u64 },
}

impl Refusal {
    pub(super) const fn of(error: &ClusterError) -> Option<Self> {
        match *error {
            ClusterError::Superseded => Some(Self::Superseded),
            ClusterError::RolledBack { count, confirmed } => {
                Some(Self::RolledBack { count, confirmed })
            }
            ClusterError::OtherCluster { expected, found } => {
                Some(Self::OtherCluster { expected, found })
            }
            _ => None,
        }
    }
}

impl From<Refusal> for ClusterError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Superseded => Self::Superseded,
            Refusal::RolledBack { count, confirmed } => Self::RolledBack { count, confirmed },
            Refusal::OtherCluster { expected, found } => Self::OtherCluster { expected, found },
        }
    }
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

    /// Durably stores the id that the cluster has accepted, and removes the count of the last end. No request may be
    /// sent before this has succeeded.
    pub(super) fn begin(&mut self, acceptance: Acceptance) -> Result<(), ClusterError> {
        let Acceptance { id, committed, .. } = acceptance;
        let path = follow_links(&self.path);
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
        if let Some(confirmed) = ended_after.filter(|it| *it > count) {
            let (count, confirmed) = (count.cast_signed(), confirmed.cast_signed());
            return Err(ClusterError::RolledBack { count, confirmed });
        }
        let former = current.and_then(|it| it.cluster);
        if let Some((expected, found)) = former.zip(acceptance.cluster)
            && expected != found
            && !acceptance.accepts_other_cluster
        {
            return Err(ClusterError::OtherCluster { expected, found });
        }
        let record = Record {
            id,
            cluster: acceptance.cluster.or(former),
            began_after,
            ended_after: None,
        };
        match replace(&path, &record.to_text()) {
            Ok(file) => self.own = Some(directory.sync_all().map(|()| file).map_err(fail)?),
            Err(error) if stays_without_count(&path, id, &error) => {
                self.warn(format_args!(
                    "it cannot be replaced, so a clean end will not be stored: {error}"
                ));
            }
            Err(error) if error.kind() == ErrorKind::ResourceBusy => {
                let cause =
                    "it is a mount point, so it cannot be replaced. Mount its directory instead";
                return Err(error_of(&self.path, cause));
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

    /// Stores an end after `count` requests, and reads the file as the next process would.
    pub(super) fn reopen(self, count: u64) -> Result<Self, ClusterError> {
        let path = self.path.clone();
        self.end(count);
        Self::read(path)
    }

    /// Gives up the file if `error` ends the gateway for good, and tells the operator what to do. The errors
    /// themselves have no room for that.
    #[cold]
    pub(super) fn after(self, error: &ClusterError) -> Option<Self> {
        let remedy = match error {
            ClusterError::Expired => {
                "the cluster does not know this id, and the file has no count of a clean end. Check the endpoints \
                 and the credentials. If the gateway was away for longer than cluster.caller_timeout, find out how \
                 many of its requests were applied, and run `taranis cluster resume-gateway FILE --applied NUMBER`. \
                 Without the file, numbering begins again at 1"
            }
            ClusterError::Superseded => {
                "another process has taken over this gateway. Run only one, or give each its own file"
            }
            ClusterError::RolledBack { .. } => {
                "the cluster has lost requests that it had confirmed. To continue after the last one that it has, \
                 run `taranis cluster resume-gateway FILE`, and start the gateway again"
            }
            ClusterError::OtherCluster { .. } => {
                "another cluster has answered. Check the endpoints. If the cluster has been restored, find out which \
                 requests it has lost, run `taranis cluster resume-gateway FILE`, and start the gateway again"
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

/// Returns whether a file that `error` keeps this process from replacing has `id`, and can never get a count. A
/// predecessor could append one. It has locked the file, unless it takes no locks and the disk has filled since.
fn stays_without_count(path: &Path, id: CallerId, error: &io::Error) -> bool {
    let is_full = matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    );
    let is_unlocked = || File::open(path).is_ok_and(|file| file.try_lock_shared().is_ok());
    let lacks_count = |record: Record| record.id == id && record.ended_after.is_none();
    !is_full && is_unlocked() && Record::read(path).is_ok_and(|it| it.is_some_and(lacks_count))
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    };

    use taranis_runtime::testing::FreshDir;

    use super::*;

    fn id(digit: &str) -> CallerId {
        digit.repeat(32).parse().unwrap()
    }

    fn accepted(id: CallerId, committed: u64) -> Acceptance {
        Acceptance {
            id,
            committed,
            cluster: None,
            accepts_other_cluster: false,
        }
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
    fn a_file_is_read_as_an_editor_saves_it() {
        let dir = FreshDir::on_disk("id-file-saved");
        let clean = format!("{}\nbegan after 7 requests\n{}", id("1"), end_line(9));
        fs::write(
            dir.join("id"),
            format!("\u{feff}{clean}").replace('\n', "\r"),
        )
        .unwrap();
        let read = Record::read(&dir.join("id")).unwrap();
        assert_eq!(read, Some(Record::parse(&clean).unwrap()));
    }

    #[test]
    fn of_two_processes_that_get_new_ids_only_the_first_may_send() {
        let dir = FreshDir::on_disk("id-file-two");
        let path = dir.join("id");
        for (ids, began_after) in [([id("1"), id("2")], 0), ([id("3"), id("4")], 5)] {
            let [mut first, mut second] = [(); 2].map(|()| IdFile::read(path.clone()).unwrap());
            first.begin(accepted(ids[0], 0)).unwrap();
            assert_eq!(first.began_after(ids[0]), began_after);
            first.end(5);
            let refused = second.begin(accepted(ids[1], 0));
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
        file.begin(accepted(id("1"), 3)).unwrap();
        file.end(5);
        assert_eq!(Record::read(&path).unwrap().unwrap().ended_after, Some(5));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o400);
    }

    #[test]
    fn the_first_file_is_created_behind_a_link_unless_its_volume_is_missing() {
        let dir = FreshDir::on_disk("id-file-volume");
        let link = dir.join("link");
        symlink("volume/id", &link).unwrap();
        let begin = || IdFile::read(link.clone())?.begin(accepted(id("1"), 0));
        assert!(begin().is_err());
        fs::create_dir(dir.join("volume")).unwrap();
        begin().unwrap();
        assert!(link.is_symlink() && dir.join("volume/id").is_file());
    }

    #[test]
    fn a_new_or_replaced_file_is_closed_to_other_users() {
        let dir = FreshDir::on_disk("id-file-closed");
        let path = dir.join("id");
        let mode_after_start = || {
            IdFile::read(path.clone())
                .unwrap()
                .begin(accepted(id("1"), 0))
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
            let begun = IdFile::read(dir.join("id"))
                .unwrap()
                .begin(accepted(id("1"), 3));
            assert_eq!(begun.is_ok(), is_usable, "{begun:?}");
        }
    }

    #[test]
    fn a_successor_that_cannot_replace_the_file_waits_until_no_count_can_be_added() {
        let dir = FreshDir::on_disk("id-file-predecessor");
        let path = dir.join("id");
        let mut first = IdFile::read(path.clone()).unwrap();
        first.begin(accepted(id("1"), 0)).unwrap();
        fs::create_dir(dir.join("id.new")).unwrap();
        let mut second = IdFile::read(path.clone()).unwrap();
        second.begin(accepted(id("1"), 3)).unwrap_err();
        drop(first);
        second.begin(accepted(id("1"), 3)).unwrap();
        let full = io::Error::from(ErrorKind::StorageFull);
        assert!(!stays_without_count(&path, id("1"), &full));
    }

    #[test]
    fn a_file_that_is_ahead_of_its_cluster_or_of_another_one_is_refused_and_kept() {
        let dir = FreshDir::on_disk("id-file-ahead");
        let path = dir.join("id");
        let begin = |committed, cluster, accepts_other_cluster| {
            let mut file = IdFile::read(path.clone()).unwrap();
            let acceptance = Acceptance {
                cluster,
                accepts_other_cluster,
                ..accepted(id("1"), committed)
            };
            file.begin(acceptance).map(|()| file)
        };
        begin(0, Some(7), false).unwrap().end(200);
        let text = fs::read_to_string(&path).unwrap();
        for accepts_other_cluster in [false, true] {
            let refused = begin(100, Some(7), accepts_other_cluster).unwrap_err();
            assert!(matches!(
                refused,
                ClusterError::RolledBack {
                    count: 100,
                    confirmed: 200
                }
            ));
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        // This process is killed, and its leader has named no cluster.
        begin(200, None, false).unwrap();
        let refused = begin(100, Some(8), false).unwrap_err();
        assert!(matches!(
            refused,
            ClusterError::OtherCluster {
                expected: 7,
                found: 8
            }
        ));
        begin(100, Some(8), true).unwrap();
        begin(100, Some(8), false).unwrap();
    }

    #[test]
    fn a_resumed_file_goes_on_with_a_cluster_that_has_less_or_does_not_know_it() {
        let dir = FreshDir::on_disk("id-file-resumed");
        let path = dir.join("id");
        let begin = |id, committed, cluster| {
            let mut file = IdFile::read(path.clone())?;
            let cluster = Some(cluster);
            file.begin(Acceptance {
                cluster,
                ..accepted(id, committed)
            })
            .map(|()| file)
        };
        let resume = |applied| crate::typed::resume_gateway(&path, applied);
        resume(None).unwrap_err();
        let running = begin(id("1"), 0, 7).unwrap();
        assert!(
            resume(None)
                .unwrap_err()
                .to_string()
                .contains("a running gateway")
        );
        running.end(200);
        begin(id("1"), 100, 8).unwrap_err();
        resume(Some(u64::MAX)).unwrap_err();
        resume(None).unwrap();
        drop(begin(id("1"), 100, 8).unwrap());
        assert!(!IdFile::read(path.clone()).unwrap().has_count());
        resume(Some(120)).unwrap();
        assert_eq!(begin(id("2"), 0, 9).unwrap().began_after(id("2")), 120);
    }
}
