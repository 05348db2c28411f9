//! `cluster-identity.txt`, of which the cluster directory and the archive directory each have one.
//!
//! ```text
//! identity=5f1c09a27be3d846
//! state=confirmed
//! owner=1
//! generation=2               omitted if it is 0; older releases ignore it
//! origin=77d0e1b5c3a9f208    only after a restore; 0 if it does not matter
//! crc32=1c291ca3             of all preceding bytes; older releases omit and ignore it
//! ```
//!
//! The state is `none`, `proposed` or `confirmed`. The owner is a member id, `backup`, or `any`
//! while the directories pass to another owner. A file is always replaced whole and synced.
//!
//! The generation rises whenever a member goes on with another archive directory, which reuses the
//! recording ids of the former one. It tells the two apart if the former one returns (09 §19.4 A).

use std::{collections::VecDeque, path::Path};

use taranis_runtime::io::{BlockingOps, Completion, Disk, FileOps};

use super::{
    damage,
    error::StorageError,
    file_writer::{AsyncFile, FileWriter, Step, WriteFailed},
    identity_record::{IdentityRecord, RecordPlace},
    whole_file,
};
use crate::consensus::{
    identity::{Claim, Identity, Origin},
    roster::Past,
};

pub(crate) const FILE_NAME: &str = "cluster-identity.txt";
/// The owner id of a backup node.
pub(crate) const BACKUP: i32 = -1;
/// The indices of the cluster directory's and the archive directory's file in `copies`.
const CLUSTER: usize = 0;
const ARCHIVE: usize = 1;

/// The content of one file. The default stands for a missing file, which matches any other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Content {
    claim: Claim,
    owner: Option<i32>,
    generation: i64,
    origin: Option<Origin>,
}

/// The identity file in one directory.
#[derive(Debug)]
struct Stored {
    content: Content,
    condition: Condition,
    writer: FileWriter<Content>,
}

/// The condition of a file. Any but an intact one is written again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Intact,
    /// The file is missing, or an older release has written it.
    NoChecksum,
    /// One bit had flipped.
    Corrected,
    /// The content is unknown, and counts as that of a missing file.
    Lost,
}

/// The identity files of a member or a backup node.
#[derive(Debug)]
pub(crate) struct IdentityFiles {
    /// The cluster directory's file, then the archive's if its directory is known.
    copies: Vec<Stored>,
    claim: Claim,
    /// The generation of the archive that the recording log describes.
    generation: i64,
    origin: Option<Origin>,
    /// Writes that have not begun. Each begins when the one before it is on disk.
    queue: VecDeque<(usize, Content)>,
    /// The copy outside the data directories. It is written once they have a confirmed identity, and
    /// is `None` from then on.
    record: Option<IdentityRecord>,
}

impl IdentityFiles {
    /// Reads the files. Fails if the two directories belong to different clusters or owners.
    pub(crate) fn open(
        disk: &dyn Disk,
        directory: &Path,
        archive_directory: Option<&Path>,
    ) -> Result<Self, StorageError> {
        let directories = [directory].into_iter().chain(archive_directory);
        let copies = directories
            .clone()
            .map(|directory| Stored::read(disk, directory));
        let copies = copies.collect::<Result<Vec<_>, _>>()?;
        let is_known = copies.iter().any(|it| it.content != Content::default());
        for (copy, directory) in copies.iter().zip(directories) {
            let path = directory.join(FILE_NAME);
            match copy.condition {
                Condition::Intact | Condition::NoChecksum => {}
                Condition::Corrected => damage::report(&path, "one bit is corrected"),
                Condition::Lost if is_known => damage::report(&path, "its other copy is used"),
                Condition::Lost => {
                    let cause = "the file is damaged, and has no intact copy. If the directories \
                                 belong to this cluster, move the file aside, and the node learns \
                                 the identity again";
                    return Err(StorageError::File {
                        path,
                        cause: cause.into(),
                    });
                }
            }
        }
        let [cluster, archive] = [CLUSTER, ARCHIVE].map(|at| content_of(&copies, at));
        if let Some((ours, theirs)) = cluster.mismatch(archive) {
            let archive_directory = archive_directory.unwrap_or(directory);
            return Err(StorageError::ForeignArchive {
                cluster_dir: format!("{} belongs to {ours}", directory.display()),
                archive_dir: format!("{} belongs to {theirs}", archive_directory.display()),
            });
        }
        // The files can differ, if one directory was emptied or the process was killed between the
        // two writes. Prefer a confirmed identity, and otherwise any proposal.
        let claim = match (cluster.claim, archive.claim) {
            (claim, Claim::Confirmed(it)) if cluster.origin == Some(Origin(Some(it))) => claim,
            (Claim::None, claim) | (_, claim @ Claim::Confirmed(_)) | (claim, _) => claim,
        };
        let generation = (cluster.found_generation()).or_else(|| archive.found_generation());
        Ok(Self {
            copies,
            claim,
            generation: generation.unwrap_or(0),
            origin: cluster.origin,
            queue: VecDeque::new(),
            record: None,
        })
    }

    /// Makes the identity in a backup's directories the origin of a static member (09 §19.4 I 9).
    pub(crate) fn take_over_backup(&mut self) {
        if let Claim::Confirmed(identity) = self.claim
            && content_of(&self.copies, CLUSTER).owner == Some(BACKUP)
        {
            (self.claim, self.origin) = (Claim::None, Some(Origin(Some(identity))));
        }
    }

    pub(crate) const fn origin(&self) -> Option<Origin> {
        self.origin
    }

    /// Makes [`Self::store`] write no origin.
    pub(crate) const fn forget_origin(&mut self) {
        self.origin = None;
    }

    /// Also keeps a confirmed identity in the record at `place`. This function blocks.
    pub(crate) fn record_in(&mut self, disk: &mut dyn Disk, place: RecordPlace) {
        self.record = Some(IdentityRecord::open(disk, place));
    }

    pub(crate) fn past(&self) -> Past {
        let record = self.record.as_ref().and_then(IdentityRecord::found);
        match (self.claim.confirmed(), record) {
            (Some(_), _) => Past::Kept,
            (None, Some((path, bytes))) => Past::Lost {
                record: path.to_owned(),
                successor: Content::decode(bytes).and_then(|it| it.claim.proposed()),
            },
            (None, None) => Past::Unknown,
        }
    }

    /// Returns the claim that is on disk: no identity, a proposed one or a confirmed one.
    pub(crate) const fn claim(&self) -> Claim {
        self.claim
    }

    /// Returns the generation of the archive that the recording log describes.
    pub(crate) const fn generation(&self) -> i64 {
        self.generation
    }

    /// Returns the generation in the archive's directory, if that is known and has the file.
    pub(crate) fn archive_generation(&self) -> Option<i64> {
        content_of(&self.copies, ARCHIVE).found_generation()
    }

    /// Sets the generation that [`Self::store`] writes.
    pub(crate) const fn set_generation(&mut self, generation: i64) {
        self.generation = generation;
    }

    /// Queues the writes that store this claim and owner in both files. No earlier write may be
    /// pending.
    pub(crate) fn store(&mut self, claim: Claim, owner: i32) {
        let content = Content {
            claim,
            owner: Some(owner),
            generation: self.generation,
            origin: self.origin,
        };
        // The owner changes if the directories of a backup or of another member were copied here.
        // Clear the archive's owner first, so that a crash between the two files' writes cannot
        // leave them with different owners.
        let archive = content_of(&self.copies, ARCHIVE);
        if archive.owner.is_some_and(|before| before != owner) {
            let owner = None;
            self.queue
                .push_back((ARCHIVE, Content { owner, ..archive }));
        }
        let stale = self.copies.iter().enumerate();
        let stale = stale
            .filter(|(_, copy)| copy.content != content || copy.condition != Condition::Intact);
        self.queue.extend(stale.map(|(at, _)| (at, content)));
    }
}

impl AsyncFile for IdentityFiles {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        let mut copies = self.copies.iter_mut();
        let completion = copies.try_fold(completion, |it, copy| {
            copy.writer.take(it, files, blocking_ops)
        })?;
        match &mut self.record {
            Some(record) => record.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        let mut work = 0;
        for (at, copy) in self.copies.iter_mut().enumerate() {
            work += copy.writer.work(files, blocking_ops)?;
            if let Some(content) = copy.writer.next_done() {
                (copy.content, copy.condition) = (content, Condition::Intact);
                if at == CLUSTER {
                    self.claim = content.claim;
                }
            }
        }
        if self.copies.iter().all(|copy| copy.writer.is_idle())
            && let Some((at, content)) = self.queue.pop_front()
        {
            let image = content.encode().into_bytes();
            let writer = &mut self.copies[at].writer;
            writer.stage([Step::Replace { image }], Some(content));
            work += writer.work(files, blocking_ops)?;
        }
        if let (Claim::Confirmed(_), Some(record)) = (self.claim, &mut self.record) {
            let lines = || Content::new(self.claim, None).lines();
            work += record.work(lines, files, blocking_ops);
            self.record.take_if(|it| it.is_done());
        }
        Ok(work)
    }

    #[inline]
    fn is_idle(&self) -> bool {
        let is_recorded = self.record.is_none() || self.claim.confirmed().is_none();
        is_recorded && self.queue.is_empty() && self.copies.iter().all(|it| it.writer.is_idle())
    }
}

/// Returns the confirmed identity of a directory. A damaged file counts as none here, because the
/// member or backup node reports it when it opens its files.
pub(crate) fn stored_in(disk: &dyn Disk, directory: &Path) -> Option<Identity> {
    Stored::read(disk, directory)
        .ok()?
        .content
        .claim
        .confirmed()
}

/// Like [`stored_in`], but only if a member owns the directory. A backup's may be about to get another
/// identity.
pub(crate) fn of_member_in(disk: &dyn Disk, directory: &Path) -> Option<Identity> {
    let Content { claim, owner, .. } = Stored::read(disk, directory).ok()?.content;
    claim.confirmed().filter(|_| owner > Some(BACKUP))
}

/// Returns the content of a record that lets its node found the cluster `successor`, and no other.
pub(crate) fn record_proposing(place: &RecordPlace, successor: Identity) -> String {
    place.content(&Content::new(Claim::Proposed(successor), None).lines())
}

/// Replaces the file of a stopped node's directory. This function blocks.
pub(crate) fn write_in(
    disk: &mut dyn Disk,
    directory: &Path,
    claim: Claim,
    owner: Option<i32>,
) -> Result<(), StorageError> {
    let text = Content::new(claim, owner).encode();
    whole_file::replace(disk, directory, FILE_NAME, text.as_bytes())
}

/// Notes in a stopped member's cluster directory that its sessions are another cluster's. This function blocks.
pub(crate) fn note_origin(disk: &mut dyn Disk, directory: &Path) -> Result<(), StorageError> {
    let content = Content {
        origin: Some(Origin(None)),
        ..Stored::read(disk, directory)?.content
    };
    whole_file::replace(disk, directory, FILE_NAME, content.encode().as_bytes())
}

fn content_of(copies: &[Stored], at: usize) -> Content {
    copies.get(at).map(|copy| copy.content).unwrap_or_default()
}

impl Stored {
    fn read(disk: &dyn Disk, directory: &Path) -> Result<Self, StorageError> {
        let path = directory.join(FILE_NAME);
        let file = damage::read(disk, &path).map_err(StorageError::at(&path))?;
        let (content, condition) = match file {
            None => (Some(Content::default()), Condition::NoChecksum),
            Some(file) if damage::before_line(&file).is_some() => {
                (Content::decode(&file), Condition::Intact)
            }
            Some(file) => match damage::corrected(&file) {
                Some(file) => (Content::decode(&file), Condition::Corrected),
                None => (Content::decode(&file), Condition::NoChecksum),
            },
        };
        Ok(Self {
            content: content.unwrap_or_default(),
            condition: content.map_or(Condition::Lost, |_| condition),
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
        })
    }
}

impl Content {
    const fn new(claim: Claim, owner: Option<i32>) -> Self {
        Self {
            claim,
            owner,
            generation: 0,
            origin: None,
        }
    }

    /// Returns the generation, unless the file is missing.
    fn found_generation(self) -> Option<i64> {
        (self != Self::default()).then_some(self.generation)
    }

    /// If two identity files disagree on the cluster or the owner, returns a description of each
    /// one's value.
    fn mismatch(self, other: Self) -> Option<(String, String)> {
        let identities = self.claim.confirmed().zip(other.claim.confirmed());
        if let Some((ours, theirs)) = identities.filter(|(ours, theirs)| ours != theirs) {
            return Some((format!("cluster {ours}"), format!("cluster {theirs}")));
        }
        let name = |owner| match owner {
            BACKUP => "a backup node".to_owned(),
            member_id => format!("member {member_id}"),
        };
        let (ours, theirs) = self.owner.zip(other.owner)?;
        (ours != theirs).then(|| (name(ours), name(theirs)))
    }

    fn encode(self) -> String {
        damage::with_line(&self.lines())
    }

    fn lines(self) -> String {
        let (identity, state) = match self.claim {
            Claim::None => (0, "none"),
            Claim::Proposed(identity) => (identity.get(), "proposed"),
            Claim::Confirmed(identity) => (identity.get(), "confirmed"),
        };
        let owner = match self.owner {
            None => "any".to_owned(),
            Some(BACKUP) => "backup".to_owned(),
            Some(member_id) => member_id.to_string(),
        };
        let generation = match self.generation {
            0 => String::new(),
            generation => format!("generation={generation}\n"),
        };
        let origin = (self.origin)
            .map(|it| format!("origin={:016x}\n", it.0.map_or(0, Identity::get)))
            .unwrap_or_default();
        format!("identity={identity:016x}\nstate={state}\nowner={owner}\n{generation}{origin}")
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let verified = damage::before_line(bytes);
        let mut lines = str::from_utf8(verified.unwrap_or(bytes)).ok()?.lines();
        if verified.is_none() && (lines.clone().count() != 3 || !bytes.ends_with(b"\n")) {
            return None;
        }
        let mut value = |key: &str| lines.next()?.strip_prefix(key);
        let digits = value("identity=").filter(|digits| digits.len() == 16)?;
        let identity = Identity::new(u64::from_str_radix(digits, 16).ok()?);
        let claim = match (value("state=")?, identity) {
            ("none", None) => Claim::None,
            ("proposed", Some(identity)) => Claim::Proposed(identity),
            ("confirmed", Some(identity)) => Claim::Confirmed(identity),
            _ => return None,
        };
        let owner = match value("owner=")? {
            "any" => None,
            "backup" => Some(BACKUP),
            member_id => Some(member_id.parse().ok().filter(|id| *id >= 0)?),
        };
        let optional = |key: &str| lines.clone().find_map(|it| it.strip_prefix(key));
        let generation = optional("generation=").map_or(Some(0), |it| it.parse().ok())?;
        let origin = optional("origin=").map(|it| u64::from_str_radix(it, 16));
        Some(Self {
            claim,
            owner,
            generation,
            origin: origin.transpose().ok()?.map(|it| Origin(Identity::new(it))),
        })
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::MemoryDisk;

    use super::*;

    const DIRECTORIES: [&str; 2] = ["/cluster", "/archive"];

    fn content(claim: Claim, owner: i32) -> Content {
        Content::new(claim, Some(owner))
    }

    fn open(contents: [Content; 2]) -> Result<IdentityFiles, StorageError> {
        let mut disk = MemoryDisk::default();
        for (directory, content) in DIRECTORIES.iter().zip(contents) {
            if content != Content::default() {
                let path = Path::new(directory).join(FILE_NAME);
                disk.create(&path, content.encode().as_bytes(), 0).unwrap();
            }
        }
        let [cluster, archive] = DIRECTORIES.map(Path::new);
        IdentityFiles::open(&disk, cluster, Some(archive))
    }

    #[test]
    fn directories_of_different_clusters_or_owners_are_refused_with_both_names() {
        let [ours, theirs] = [1, 2].map(|value| Claim::Confirmed(Identity::drawn(value)));
        for (archive, expected) in [
            (
                content(theirs, 0),
                "/archive belongs to cluster 0000000000000002",
            ),
            (content(ours, 1), "/archive belongs to member 1"),
            (content(Claim::None, BACKUP), "/archive belongs to a backup"),
        ] {
            let error = open([content(ours, 0), archive]).unwrap_err();
            let error = crate::module::ModuleError::from(error).to_string();
            assert!(error.contains(expected), "{error}");
            assert!(error.contains("/cluster belongs to"), "{error}");
        }
    }

    #[test]
    fn an_emptied_directory_gets_the_identity_from_the_other_one() {
        let kept = content(Claim::Confirmed(Identity::drawn(1)), 0);
        for contents in [[kept, Content::default()], [Content::default(), kept]] {
            assert_eq!(open(contents).unwrap().claim(), kept.claim);
        }
    }

    #[test]
    fn a_backups_identity_stays_an_origin_whichever_write_a_crash_follows() {
        let identity = Identity::drawn(1);
        let mut on_disk = [content(Claim::Confirmed(identity), BACKUP); 2];
        let started = |on_disk| {
            let mut files = open(on_disk).unwrap();
            files.take_over_backup();
            let expected = (Claim::None, Some(Origin(Some(identity))));
            assert_eq!((files.claim(), files.origin()), expected, "{on_disk:?}");
            files
        };
        let mut files = started(on_disk);
        files.store(Claim::None, 0);
        for (at, written) in files.queue {
            on_disk[at] = written;
            started(on_disk);
        }
    }

    #[test]
    fn a_crash_between_any_two_writes_leaves_directories_that_open() {
        let [x, y] = [1, 2].map(Identity::drawn);
        let confirmed = Claim::Confirmed(x);
        for before in [
            content(confirmed, BACKUP),
            content(confirmed, 2),
            content(Claim::Proposed(y), 0),
            Content::default(),
        ] {
            let mut on_disk = [before; 2];
            let mut files = open(on_disk).unwrap();
            files.store(confirmed, 0);
            for (at, written) in files.queue {
                on_disk[at] = written;
                let claim = open(on_disk).unwrap().claim();
                assert_eq!(claim, confirmed, "{on_disk:?}");
            }
            assert_eq!(on_disk, [content(confirmed, 0); 2]);
            let mut files = open(on_disk).unwrap();
            files.store(confirmed, 0);
            assert!(files.is_idle(), "a restart writes nothing");
        }
    }

    #[test]
    fn a_truncated_file_is_not_taken_for_another_identity() {
        let whole = content(Claim::Confirmed(Identity::drawn(0xabc)), 1);
        let text = whole.encode();
        assert_eq!(Content::decode(text.as_bytes()), Some(whole));
        let released = text.find("crc32=").unwrap();
        for length in 0..text.len() {
            let expected = (length == released).then_some(whole);
            assert_eq!(Content::decode(&text.as_bytes()[..length]), expected);
        }
    }
}
