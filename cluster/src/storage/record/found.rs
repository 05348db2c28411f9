//! What the two copies of a stopped node's record say together, and the blocking writes to them.

use std::path::{Path, PathBuf};

use taranis_archive::secret_rng::system_key;
use taranis_runtime::io::Disk;

use super::{
    Directories, FormerRoster, Record, RecordWriter,
    copy::{Content, Head, Image, Slots, Version},
    import,
};
use crate::{
    consensus::roster::Stored,
    storage::{damage, error::StorageError},
};

/// One of a node's two directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// The cluster directory.
    Cluster,
    /// The archive's directory.
    Archive,
}

/// The record in one directory.
#[derive(Debug)]
struct Held {
    directory: PathBuf,
    slots: Slots,
    /// What the files of an earlier format hold has the sequence number 0.
    version: Option<Version>,
    /// The file that exists, but from which nothing can be read.
    damaged: Option<PathBuf>,
}

/// The record of a stopped node.
#[derive(Debug)]
pub struct Found {
    pub(crate) record: Record,
    /// The directory whose copy is from an earlier time than the other.
    pub(crate) outdated: Option<Directory>,
    /// `None` if the record is new, or comes from the files of an earlier format.
    lineage: Option<u64>,
    cluster: Held,
    archive: Option<Held>,
}

impl Held {
    fn read(disk: &dyn Disk, directory: &Path) -> Result<Self, StorageError> {
        let (slots, content) = Slots::read(disk, directory)?;
        let (version, damaged) = match content {
            Content::Intact(version) => (Some(*version), None),
            Content::Damaged => (None, Some(slots.path.clone())),
            Content::Missing => {
                let (record, damaged) = import::read(disk, directory)?;
                let version = record.map(|record| Version {
                    checksum: Image::of(Head::default(), &record).checksum,
                    head: Head::default(),
                    record,
                });
                (version, damaged)
            }
        };
        Ok(Self {
            directory: directory.to_owned(),
            slots,
            version,
            damaged,
        })
    }

    const fn exists(&self) -> bool {
        self.version.is_some() || self.damaged.is_some()
    }

    /// Returns whether it says to whom the directory belongs.
    fn is_known(&self) -> bool {
        self.version.is_some() && self.damaged.is_none()
    }
}

impl Version {
    const fn is_imported(&self) -> bool {
        self.head.sequence == 0
    }

    /// Returns whether this version of the archive's is the cluster directory's, or the next one.
    fn follows(&self, cluster: &Self) -> bool {
        !self.is_imported() && [self.checksum, self.head.previous].contains(&cluster.checksum)
    }

    /// Returns whether this version of the archive's is known to be later than the cluster directory's.
    fn is_after(&self, cluster: &Self) -> bool {
        if self.head.lineage == cluster.head.lineage && !cluster.is_imported() {
            return self.head.sequence > cluster.head.sequence;
        }
        let stamp = |it: &Stored| it.roster().map(|roster| roster.stamp);
        let has_cluster = |it: &Self| it.record.ownership.claim.confirmed().is_some();
        match (&self.record.roster, &cluster.record.roster) {
            (Some(own), Some(other)) if own.incarnation == other.incarnation => {
                stamp(own).zip(stamp(other)).is_some_and(|it| it.0 > it.1)
            }
            // A start without both volumes has left a record of no cluster.
            _ => has_cluster(self) && !has_cluster(cluster),
        }
    }
}

/// Combines two copies of one node.
///
/// | The archive's copy is | The record is | Outdated |
/// |---|---|---|
/// | the same, or one write ahead | the archive's | neither |
/// | of an earlier format, like the other | the two combined | neither |
/// | further ahead | the archive's | the cluster directory |
/// | behind, or not comparable | the cluster directory's | the archive directory |
fn merge(cluster: &Version, archive: &Version) -> (Version, Option<Directory>) {
    if archive.follows(cluster) {
        return (archive.clone(), None);
    }
    let (mut merged, outdated) = if cluster.is_imported() && archive.is_imported() {
        let mut merged = cluster.clone();
        import::combine(&mut merged.record, &archive.record);
        return (merged, None);
    } else if archive.is_after(cluster) {
        (archive.clone(), Directory::Cluster)
    } else {
        (cluster.clone(), Directory::Archive)
    };
    // Each generation describes the files in one of the directories.
    merged.record.ownership.generation = cluster.record.ownership.generation;
    let votes = [cluster, archive]
        .into_iter()
        .filter_map(|it| it.record.votes);
    merged.record.votes = votes.reduce(super::Votes::joined);
    (merged, Some(outdated))
}

impl Found {
    /// Reads both copies, and changes nothing. This function blocks.
    ///
    /// # Errors
    /// The directories belong to different clusters or nodes, or no copy that exists is intact.
    pub(crate) fn read(
        disk: &dyn Disk,
        directories: Directories<'_>,
    ) -> Result<Self, StorageError> {
        let cluster = Held::read(disk, directories.cluster)?;
        let archive = (directories.archive).filter(|it| *it != directories.cluster);
        let archive = archive.map(|it| Held::read(disk, it)).transpose()?;
        let both = || [Some(&cluster), archive.as_ref()].into_iter().flatten();
        for path in both().filter_map(|it| it.damaged.clone()) {
            if !both().any(Held::is_known) {
                let cause = "the file is damaged, and has no intact copy. Check cluster.dir and \
                             archive.dir, or give the node an empty disk";
                let cause = cause.into();
                return Err(StorageError::File { path, cause });
            }
            damage::report(&path, "its other copy is used");
        }
        let of_archive = archive.as_ref().and_then(|it| it.version.as_ref());
        let (merged, outdated) = match (&cluster.version, of_archive) {
            (Some(ours), Some(theirs)) => {
                let mismatch = ours.record.ownership.mismatch(theirs.record.ownership);
                if let Some((ours, theirs)) = mismatch.filter(|_| !theirs.follows(ours)) {
                    let archive = directories.archive.unwrap_or(directories.cluster);
                    return Err(StorageError::ForeignArchive {
                        cluster_dir: format!("{} belongs to {ours}", directories.cluster.display()),
                        archive_dir: format!("{} belongs to {theirs}", archive.display()),
                    });
                }
                merge(ours, theirs)
            }
            (ours, theirs) => (ours.as_ref().or(theirs).cloned().unwrap_or_default(), None),
        };
        let lineage = (!merged.is_imported()).then_some(merged.head.lineage);
        let mut record = merged.record;
        // A directory that is both describes its own archive.
        if directories.archive != Some(directories.cluster) {
            let generation = of_archive.and_then(|it| it.record.ownership.archive_generation);
            record.ownership.archive_generation = generation;
        }
        // The old file may have been missing at the start that has made the record.
        if lineage.is_some()
            && record.former_roster.is_none()
            && record.roster.as_ref().and_then(Stored::roster).is_none()
        {
            let returned = import::roster(disk, directories.cluster)?;
            record.former_roster = returned.map(|it| FormerRoster::of(it, record.votes));
        }
        Ok(Self {
            record,
            outdated,
            lineage,
            cluster,
            archive,
        })
    }

    /// Returns whether either directory has a record, in any format.
    pub(crate) fn exists(&self) -> bool {
        self.cluster.exists() || self.archive.as_ref().is_some_and(Held::exists)
    }

    /// Stores `record` in both directories in place of all that was found, and returns the writer of its
    /// later versions. A new record takes `random` as its lineage. This function blocks.
    ///
    /// It is written twice, so that a copy from before this call cannot pass for an interrupted write.
    pub(crate) fn write(
        self,
        disk: &mut dyn Disk,
        record: Record,
        random: u64,
    ) -> Result<RecordWriter, StorageError> {
        let previous = self.cluster.version.as_ref().map_or(0, |it| it.checksum);
        let mut copies = Vec::from_iter(self.archive.into_iter().chain([self.cluster]));
        let versions = copies.iter().filter_map(|it| it.version.as_ref());
        let mut head = Head {
            lineage: self.lineage.unwrap_or(random),
            sequence: versions.map(|it| it.head.sequence).max().unwrap_or(0),
            previous,
        };
        for Held { directory, .. } in &copies {
            (disk.create_directory(directory))
                .and_then(|()| disk.exclude_older_releases(directory))
                .map_err(StorageError::at(directory))?;
        }
        for _ in 0..2 {
            head.sequence += 1;
            let image = Image::of(head, &record);
            for copy in &mut copies {
                copy.slots.write(disk, &image)?;
            }
            head.previous = image.checksum;
        }
        for copy in &copies {
            import::remove(disk, &copy.directory)?;
        }
        let slots = copies.into_iter().map(|it| it.slots);
        Ok(RecordWriter::new(record, head, slots))
    }
}

impl FormerRoster {
    /// Keeps the roster of a node whose record has these `votes`.
    pub(crate) fn of(stored: Stored, votes: Option<super::Votes>) -> Self {
        let led_in = stored.roster().map_or(0, |it| it.stamp.term);
        // A new `node-state.dat` has a negative term, and must not pass for the missing one.
        let term = votes.map_or(0, |it| it.term).max(led_in).max(0);
        Self { term, stored }
    }
}

/// Changes the record of a stopped node, whose directories are locked. An archive directory without a copy
/// gets none, because its archive may run in another process. This function blocks.
pub fn edit(
    disk: &mut dyn Disk,
    directories: Directories<'_>,
    change: impl FnOnce(&mut Record),
) -> Result<(), StorageError> {
    let mut found = Found::read(disk, directories)?;
    found.archive.take_if(|it| !it.exists());
    let mut record = found.record.clone();
    // The write ends the evidence.
    if found.outdated.is_some() {
        record.note_lack(0);
    }
    change(&mut record);
    let random = system_key(disk).and_then(|key| key.first_chunk().copied());
    let random = u64::from_le_bytes(random.unwrap_or_default());
    found.write(disk, record, random).map(drop)
}

/// Returns the record in one directory, which is the default if there is none. This function blocks.
pub fn read_in(disk: &dyn Disk, directory: &Path) -> Result<Record, StorageError> {
    Ok(Found::read(disk, Directories::new(directory, None))?.record)
}
