//! Opens a member's files in three phases: it reads all of them, decides once, and only then writes.

use std::{io, path::Path};

use taranis_runtime::io::{Disk, Durability};

use super::decision::{Condition, Findings, FoundLog, Start, Traces, Wanted, decide};
use crate::{
    consensus::roster::{Incarnation, Past},
    module::{error::ModuleError, files::ModuleFiles, membership::settings::Mode},
    storage::{
        evidence::{Evidence, IdentityRecord, RecordPlace},
        node_state::{self, CleanStop, Format, Levels, NodeState, PageCache},
        record::{Directories, Directory, Found},
        recording_log::{RecordingLog, copy, layout},
        stored_identity::StoredIdentity,
        whole_file,
    },
};

/// Where a member's files are, and what it wants to be.
#[derive(Debug)]
pub(crate) struct Opening<'a> {
    /// Without the archive's directory, the log counts as unsynced, and the record has one copy.
    pub(crate) directories: Directories<'a>,
    pub(crate) place: Option<RecordPlace>,
    /// What shows that the member has had data, beside its identity record.
    pub(crate) evidence: Option<Evidence>,
    pub(crate) wanted: Wanted<'a>,
}

impl Opening<'_> {
    /// Opens the files, and creates the cluster directory if necessary. `random` becomes the node's new
    /// incarnation and its record's lineage if it needs them. This function blocks.
    ///
    /// # Errors
    /// [`ModuleError::File`] if a directory or file cannot be used, [`ModuleError::ForeignArchive`] if the two
    /// directories belong to different clusters or members, and [`ModuleError::Contradiction`] if the
    /// files do not fit the settings.
    pub(crate) fn open(self, disk: &mut dyn Disk, random: u64) -> Result<ModuleFiles, ModuleError> {
        let directory = self.directories.cluster;
        (disk.create_directory(directory)).map_err(failed(directory, ""))?;

        let (levels, Directories { archive, .. }) = (self.levels(), self.directories);
        let all = Vec::from_iter([directory].into_iter().chain(archive));
        let cache = PageCache::of(disk, &all, levels.log);
        let found = Found::read(disk, self.directories)?;
        let identity_record = self.place.clone().map(|it| IdentityRecord::read(disk, it));
        let recorded = identity_record.as_ref().and_then(IdentityRecord::path);
        let evidence =
            (recorded.map(|it| Evidence::File(it.to_owned()))).or_else(|| self.evidence.clone());
        let findings = self.read(disk, &found, evidence.is_some(), cache)?;

        let decided = decide(findings.clone(), self.wanted, Incarnation::drawn(random));
        let start = decided.map_err(|it| ModuleError::Contradiction(it.to_text(directory)))?;
        self.report(&findings, &start, evidence.as_ref());

        // The record comes first. It ends a clean stop, and an incarnation that new votes must not vouch for.
        let record = found.write(disk, start.record, random)?;
        let of_state = || failed(directory, node_state::FILE_NAME);
        if node_state::repair(disk, directory).map_err(of_state())? {
            copy::retire(disk, directory).map_err(failed(directory, copy::FILE_NAME))?;
        }
        let (format, mode) = (self.format(), self.wanted.membership.mode);
        let opened = NodeState::open(disk, directory, format, levels, cache, start.amendment);
        let mut state = opened.map_err(failed(directory, node_state::FILE_NAME))?;
        state.raise_format(disk, directory).map_err(of_state())?;
        // Fsync at every sync level: after a power failure, a term's data must not exist without
        // its TERM entry, nor an entry without the entries before it.
        let log = RecordingLog::open(disk, directory, Durability::OnDisk)
            .map_err(failed(directory, layout::FILE_NAME))?;
        let past = match (findings.record.ownership.claim.confirmed(), evidence) {
            (Some(_), _) if findings.record.ownership.origin.is_some() => Past::Forced,
            (Some(_), _) => Past::Kept,
            (None, Some(Evidence::File(record))) => Past::Lost {
                record,
                successor: identity_record.as_ref().and_then(IdentityRecord::successor),
            },
            // A founder has been told to found.
            (None, Some(Evidence::Unavailable(_)) | None) => Past::Unknown,
        };
        let mut identity = StoredIdentity::new(record.record().ownership, identity_record);
        // With a roster, only `force` makes a cluster of a backup, and draws its identity.
        if mode == Mode::Static {
            identity.take_over_backup();
        }
        let mut files = ModuleFiles::new(disk, directory, record, identity, state, log);
        let stored = files.roster.as_ref().map(|it| it.part.get().clone());
        files.membership = stored.map(|it| (it, self.wanted.membership.clone(), past));
        Ok(files)
    }

    const fn format(&self) -> Format {
        match self.wanted.membership.mode {
            Mode::Static => Format::Static,
            Mode::Roster => Format::Roster,
        }
    }

    fn levels(&self) -> Levels {
        let votes = match self.wanted.syncs_votes {
            true => Durability::OnDisk,
            false => Durability::Taken,
        };
        // An archive in another process may have another level, and an unknown level counts as 0.
        let log = self
            .directories
            .archive
            .map_or(Durability::Taken, |_| votes);
        Levels { votes, log }
    }

    /// Reads the files beside the records, and changes none.
    fn read(
        &self,
        disk: &dyn Disk,
        found: &Found,
        has_evidence: bool,
        cache: PageCache,
    ) -> Result<Findings, ModuleError> {
        let directory = self.directories.cluster;
        let last_stop = CleanStop::judge(disk, self.directories, &found.record.clean_stop)
            .map_err(failed(directory, ""))?;
        let state = node_state::survey(disk, directory, cache, last_stop)
            .map_err(failed(directory, node_state::FILE_NAME))?;
        // The copy is stale if Aeron or an older release has run last.
        let file = match state.is_some_and(|it| it.has_other_writer) {
            true => whole_file::read_existing(disk, &directory.join(layout::FILE_NAME)),
            false => copy::read_verified(disk, directory).map(|(file, _)| file),
        };
        let file = match file {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(read.map_err(failed(directory, layout::FILE_NAME))?),
        };
        let bytes = file.as_deref().unwrap_or_default();
        let log = RecordingLog::decode(directory, bytes, Durability::Taken)
            .map_err(failed(directory, layout::FILE_NAME))?;
        Ok(Findings {
            record: found.record.clone(),
            outdated: found.outdated,
            state,
            log: match (log.term_history().last(), log.is_seeded()) {
                (Some(_), _) => FoundLog::Terms,
                (None, true) => FoundLog::Seed,
                (None, false) => FoundLog::Nothing,
            },
            traces: Traces {
                in_directories: found.exists() || file.is_some() || state.is_some(),
                elsewhere: has_evidence,
            },
        })
    }

    /// Logs what the operator should know of the decision.
    fn report(&self, found: &Findings, start: &Start, evidence: Option<&Evidence>) {
        let (directories, id) = (self.directories, self.wanted.member_id);
        let dir = directories.cluster.display();
        let has_identity = found.record.ownership.claim.confirmed().is_some();
        match (start.condition, evidence.filter(|_| !has_identity)) {
            (Condition::Founder, Some(Evidence::File(file))) => tracing::warn!(
                "{dir} is empty, but {} shows that member {id} has a cluster, so it joins that one",
                file.display()
            ),
            (Condition::Founder, _) => tracing::info!(
                target: crate::NOTICE,
                "{dir} is empty, so member {id} founds a new cluster unless it finds that it has one"
            ),
            (Condition::LacksData, Some(Evidence::File(file))) => tracing::warn!(
                "this node has no data, but {} shows that it has had a cluster",
                file.display()
            ),
            (Condition::LacksData, Some(Evidence::Unavailable(cause))) => tracing::warn!(
                "{dir} is empty, and member {id} cannot tell whether it has had data, because {cause}. \
                 To found a new cluster, start it once with cluster.bootstrap = true"
            ),
            _ => {}
        }
        let older = match (found.outdated, directories.archive) {
            (Some(Directory::Cluster), Some(archive)) => Some((directories.cluster, archive)),
            (Some(Directory::Archive), Some(archive)) => Some((archive, directories.cluster)),
            _ => None,
        };
        if let Some((older, newer)) = older {
            let (older, newer) = (older.display(), newer.display());
            tracing::warn!(
                "{older} is from an earlier start than {newer}, so member {id} votes only after it has \
                 heard from all members"
            );
        }
        if found
            .state
            .is_some_and(|it| it.votes.term < start.amendment.votes.term)
        {
            let path = directories.cluster.join(node_state::FILE_NAME);
            tracing::warn!(
                "{} lacked a vote, after a crash or a lost write: it has been brought up to date",
                path.display()
            );
        }
    }
}

fn failed<E>(directory: &Path, name: &str) -> impl FnOnce(E) -> ModuleError + use<E>
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let path = directory.join(name);
    move |cause| ModuleError::File {
        path,
        cause: cause.into(),
    }
}

#[cfg(test)]
impl ModuleFiles {
    /// Opens the files of member 0, which syncs its votes, and lists the members that its record has.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directories: Directories<'_>,
        mode: Mode,
    ) -> Result<Self, ModuleError> {
        let membership = crate::module::membership::settings::MembershipSettings {
            mode,
            ..Default::default()
        };
        let ids = crate::storage::record::read_in(disk, directories.cluster)?.member_ids;
        let entry = |id| format!("{id},a{id}:1,a{id}:2,a{id}:3,a{id}:0,a{id}:5");
        let entries = Vec::from_iter(ids.as_deref().unwrap_or("0").split(',').map(entry));
        let opening = Opening {
            directories,
            place: None,
            evidence: None,
            wanted: Wanted {
                membership: &membership,
                members: &entries.join("|").parse().unwrap(),
                member_id: 0,
                syncs_votes: true,
            },
        };
        opening.open(disk, 9)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::damage_tests::{directory, disk_with};

    #[test]
    fn the_copy_of_the_recording_log_is_not_used_after_an_older_release_has_run() {
        let mut disk = disk_with(node_state::FILE_NAME, &node_state::sample(3));
        // Term 0, which the older release has invalidated by changing one bit.
        let mut term = [0; layout::ALIGNMENT];
        term[40..44].fill(0xff);
        disk.create(&directory().join(copy::FILE_NAME), &copy::encode(&term), 0)
            .unwrap();
        term[47] = 0x80;
        disk.create(&directory().join(layout::FILE_NAME), &term, 0)
            .unwrap();
        let directories = Directories::new(directory(), None);
        let files = ModuleFiles::open(&mut disk, directories, Mode::Static).unwrap();
        assert_eq!(files.log.recording_id(), None);
    }
}
