//! The files that the consensus module stores: `recording.log`, `node-state.dat`, `healing.dat` (an
//! unfinished snapshot install), `garbage.dat` (recordings to delete), `roster.dat`,
//! `checkpoints.dat`, `missing-data.dat`, `known-backups.txt` and the cluster identity.

use std::path::Path;

use taranis_runtime::{
    cycle::{Cycle, Queues},
    io::{Disk, Durability, completions},
};

use super::{
    error::ModuleError,
    membership::settings::{MembershipSettings, Mode},
    sessions::Entropy,
    snapshot::install::NoteFile,
};
use crate::{
    archive_ops::store::Store,
    consensus::{
        members::Members,
        proposed::TermProposed,
        protocol::{NodeStateEntry, Outcome, Ticket},
        roster::{Incarnation, Standing, Stored},
    },
    storage::{
        checkpoints::CheckpointFile,
        damage,
        file_writer::AsyncFile,
        former_roster::{self, Votes},
        identity_files::IdentityFiles,
        known_backups::KnownBackupsFile,
        member_ids,
        missing_data::MissingData,
        node_state::{self, CleanStop, Format, Levels, NodeState, PageCache, copy::StateCopy},
        recording_log::{RecordingLog, copy, layout},
        roster_file::{self, RosterFile},
    },
};

/// The open files of a consensus module.
///
/// # Threading
/// Only the consensus module's agent uses them.
#[derive(Debug)]
pub struct ModuleFiles {
    pub(crate) log: RecordingLog,
    state: NodeState,
    state_copy: StateCopy,
    pub(super) snapshot_install: NoteFile,
    pub(super) store: Store,
    pub(super) checkpoints: CheckpointFile,
    pub(super) missing: MissingData,
    pub(super) backups: KnownBackupsFile,
    pub(super) entropy: Entropy,
    pub(crate) identity: IdentityFiles,
    /// `None` if the members are static.
    pub(super) roster: Option<RosterFile>,
    /// What the membership starts with, until the member takes it.
    pub(super) membership: Option<(Stored, MembershipSettings)>,
}

impl ModuleFiles {
    /// Opens the files of a static member whose archive is unknown.
    #[cfg(test)]
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        file_sync_level: u32,
    ) -> Result<Self, ModuleError> {
        Self::open_as(disk, (directory, None), file_sync_level, Format::Static)
    }

    /// Opens and reads the files in a cluster directory, creating the directory if necessary. It blocks,
    /// so call it only during startup. `random` is called if the node may need a new incarnation.
    ///
    /// At `file_sync_level` 0, a vote counts as written once the operating system has accepted it.
    /// At levels 1 and 2 it must be fsynced.
    ///
    /// The second directory is the archive's. With it, the member notices when the archive's file system
    /// may have lost data, and stores the cluster's identity in both directories. Without it, the log
    /// counts as unsynced.
    ///
    /// # Errors
    /// [`ModuleError::File`] if a directory or file cannot be used, and
    /// [`ModuleError::ForeignArchive`] if the two directories belong to different clusters or
    /// members.
    pub(crate) fn open_for(
        disk: &mut dyn Disk,
        directories: (&Path, Option<&Path>),
        file_sync_level: u32,
        (settings, random): (&MembershipSettings, impl FnOnce(&dyn Disk) -> u64),
    ) -> Result<Self, ModuleError> {
        if settings.mode == Mode::Static {
            return Self::open_as(disk, directories, file_sync_level, Format::Static);
        }
        let directory = directories.0;
        let copied = StateCopy::term_in(disk, directory);
        let mut files = Self::open_as(disk, directories, file_sync_level, Format::Roster)?;
        let found = Stored::read(disk, directory)?;
        let format = files.state.format_found(found.is_some());
        let state = (files.node_state()).filter(|_| format == Some(Format::Roster));
        let stored = state.map(|(proposed, _)| proposed.candidate_term());
        let found = former_roster::recall(disk, directory, found, Votes { stored, copied })?;
        let drawn = Incarnation::drawn(random(disk));
        let stored = Stored::at_start(found, format, files.has_log(), drawn);
        files.check_identity(&stored, settings, directory)?;
        // The old incarnation must be gone before a new `node-state.dat` can vouch for it.
        files.roster = Some(RosterFile::open(disk, directory, &stored)?);
        (files.state.raise_format(disk, directory)).map_err(|error| ModuleError::File {
            path: directory.join(node_state::FILE_NAME),
            cause: error.into(),
        })?;
        files.membership = Some((stored, settings.clone()));
        Ok(files)
    }

    /// Stores the ids of static members with the data. Fails if the data was written with other ids,
    /// whose majorities need not overlap with those of `members`. This function blocks.
    pub(crate) fn check_members(
        &self,
        disk: &mut dyn Disk,
        directory: &Path,
        members: &Members,
    ) -> Result<(), ModuleError> {
        let is_static =
            (self.membership.as_ref()).is_none_or(|it| it.0.standing == Standing::Static);
        let has_data = self.log.recording_id().is_some() || self.has_log();
        let listed = member_ids::text_of(members);
        if is_static
            && has_data
            && let Some(stored) = member_ids::read(disk, directory)?.filter(|it| *it != listed)
        {
            return Err(ModuleError::Contradiction(format!(
                "cluster.members has the ids {listed}; expected {stored}, with which the data in {} was \
                 written. To change the members, stop all of them, and run `taranis cluster \
                 accept-members` on each with its new settings",
                directory.display()
            )));
        }
        Ok(member_ids::write(
            disk,
            directory,
            is_static.then_some(members),
        )?)
    }

    /// Returns whether the member has a term history. One that is kept for a missing archive counts,
    /// because this start may find the archive again.
    fn has_log(&self) -> bool {
        self.log.term_history().last().is_some() || self.missing.kept_log().is_some()
    }

    /// Checks that the roster, the log and the settings belong to one cluster.
    fn check_identity(
        &self,
        stored: &Stored,
        settings: &MembershipSettings,
        directory: &Path,
    ) -> Result<(), ModuleError> {
        let named = [
            (
                roster_file::FILE_NAME,
                stored.roster().map(|it| it.identity),
            ),
            ("cluster-identity.txt", self.identity.claim().confirmed()),
            ("membership.identity", settings.identity),
        ];
        let mut known = named.into_iter().filter_map(|(name, it)| Some((name, it?)));
        let has_data = self.has_log() || self.log.is_seeded();
        let fault = match known.next() {
            Some((name, ours)) => known.find(|(_, it)| *it != ours).map(|(other, theirs)| {
                format!("{name} names cluster {ours}, but {other} names cluster {theirs}")
            }),
            None => (stored.standing == Standing::Blank && has_data).then(|| {
                "the log belongs to no known cluster. Check cluster.dir and archive.dir, or set \
                 membership.identity to the identity of the cluster that wrote it. If the log is not \
                 needed, move the directories aside"
                    .to_owned()
            }),
        };
        let refused =
            |fault| ModuleError::Contradiction(format!("{}: {fault}", directory.display()));
        fault.map(refused).map_or(Ok(()), Err)
    }

    fn open_as(
        disk: &mut dyn Disk,
        (directory, archive_directory): (&Path, Option<&Path>),
        file_sync_level: u32,
        format: Format,
    ) -> Result<Self, ModuleError> {
        let durability = if file_sync_level > 0 {
            Durability::OnDisk
        } else {
            Durability::Taken
        };
        // An archive in another process may have another level, and an unknown level counts as 0.
        let levels = Levels {
            votes: durability,
            log: archive_directory.map_or(Durability::Taken, |_| durability),
        };
        let failed = |name: &str| {
            let path = directory.join(name);
            move |cause| ModuleError::File { path, cause }
        };
        disk.create_directory(directory)
            .map_err(|error| failed("")(error.into()))?;
        let roster = damage::read(disk, &directory.join(roster_file::FILE_NAME));
        if format == Format::Static && matches!(roster, Ok(Some(_))) {
            return Err(failed(roster_file::FILE_NAME)(
                node_state::NEEDS_ROSTER.into(),
            ));
        }
        let mut identity = IdentityFiles::open(disk, directory, archive_directory)?;
        // With a roster, only `force` makes a cluster of a backup, and draws its identity.
        if format == Format::Static {
            identity.take_over_backup();
        }
        let directories: Vec<&Path> = [directory].into_iter().chain(archive_directory).collect();
        let cache = PageCache::of(disk, &directories, levels.log);
        let has_other_writer = node_state::repair(disk, directory)
            .map_err(|error| failed(node_state::FILE_NAME)(error.into()))?;
        if has_other_writer {
            copy::retire(disk, directory).map_err(|error| failed(copy::FILE_NAME)(error.into()))?;
        }
        roster_file::repair(disk, directory)
            .map_err(|error| failed(roster_file::FILE_NAME)(error.into()))?;
        StateCopy::restore(disk, directory)
            .map_err(|error| failed(node_state::FILE_NAME)(error.into()))?;
        let last_stop = CleanStop::take(disk, directory, archive_directory)
            .map_err(|error| failed("")(error.into()))?;
        let state = NodeState::open_as(format, disk, directory, levels, (cache, last_stop))
            .map_err(|error| failed(node_state::FILE_NAME)(error.into()))?;
        let state_copy = StateCopy::open(disk, directory, &state)
            .map_err(|error| failed(node_state::copy::FILE_NAME)(error.into()))?;
        // Fsync at every sync level: after a power failure, a term's data must not exist without
        // its TERM entry, nor an entry without the entries before it.
        let log = RecordingLog::open(disk, directory, Durability::OnDisk)
            .map_err(|error| failed(layout::FILE_NAME)(error.into()))?;
        let mut store = Store::open(disk, directory, &log);
        // A truncated recording log looks like a new member's, so the node state must agree.
        if !(state.recovered()).is_some_and(|(_, it)| it.impaired && it.commit == 0) {
            store.ignore_announcement();
        }
        let snapshot_install = NoteFile::open(disk, directory, &log, &mut store, cache.known_id());
        Ok(Self {
            log,
            state,
            state_copy,
            snapshot_install,
            store,
            checkpoints: CheckpointFile::open(disk, directory),
            missing: MissingData::open(disk, directory)?,
            backups: KnownBackupsFile::open(disk, directory),
            entropy: Entropy::read(disk),
            identity,
            roster: None,
            membership: None,
        })
    }

    /// Returns whether data that was not fsynced may have been lost or damaged.
    pub(super) fn may_have_lost_data(&self) -> bool {
        self.state.may_have_lost_data()
    }

    pub(super) fn node_state(&self) -> Option<(TermProposed, NodeStateEntry)> {
        self.state.recovered()
    }

    /// Returns the recovered node state for the first election. If an operator has started a new
    /// log from a snapshot, the votes are kept, but the old log's commit position and pending
    /// truncation are cleared.
    pub(super) fn node_state_at_start(&mut self) -> Option<(TermProposed, NodeStateEntry)> {
        let (proposed, mut entry) = self.node_state()?;
        if self.log.is_seeded() && self.log.recording_id().is_none() {
            (entry.commit, entry.truncation) = (0, None);
            self.store_entry(entry);
        }
        Some((proposed, entry))
    }

    /// The one list of the files that are written while the member runs.
    #[inline(always)]
    fn for_each(&mut self, mut action: impl FnMut(&mut dyn AsyncFile)) {
        action(&mut self.log);
        action(&mut self.state.writer);
        action(&mut self.state_copy.writer);
        action(&mut self.identity);
        action(&mut self.snapshot_install.writer);
        action(&mut self.store);
        action(&mut self.checkpoints);
        action(&mut self.missing.writer);
        action(&mut self.backups);
        if let Some(roster) = &mut self.roster {
            action(roster);
        }
    }

    /// Handles this agent's I/O completions, and advances the pending writes.
    pub(crate) fn work(&mut self, cycle: &mut Cycle<'_>) -> Result<(), ModuleError> {
        let Queues {
            mail,
            files,
            blocking_ops,
            ..
        } = Queues::of(cycle);
        for completion in completions::drain(mail) {
            let mut left = Some(completion);
            self.for_each(|file| {
                left = left
                    .take()
                    .and_then(|it| file.take(it, files, blocking_ops))
            });
        }
        let mut result = Ok(0);
        self.for_each(|file| {
            if result.is_ok() {
                result = file.work(files, blocking_ops);
            }
        });
        Ok(result.map(drop)?)
    }

    /// Returns whether no writes are pending.
    pub(crate) fn is_idle(&mut self) -> bool {
        let mut is_idle = true;
        self.for_each(|file| is_idle = is_idle && file.is_idle());
        is_idle
    }

    /// Returns the next completed write of `node-state.dat` or `recording.log`: the ticket that
    /// identifies the election's request, and its outcome.
    pub(super) fn next_done(&mut self) -> Option<(Ticket, Outcome)> {
        let is_copied = self.state_copy.writer.is_idle();
        (is_copied.then(|| self.state.next_done()).flatten()).or_else(|| self.log.next_done())
    }

    pub(super) fn propose(&mut self, ticket: Ticket, candidate_term: i64, at: (i64, i64)) {
        self.state.propose(ticket, candidate_term, at);
        self.state_copy.follow(&self.state);
    }

    pub(super) fn write_entry(&mut self, ticket: Ticket, entry: NodeStateEntry) {
        self.state.write(ticket, entry);
        self.state_copy.follow(&self.state);
    }

    pub(super) fn store_entry(&mut self, entry: NodeStateEntry) {
        self.state.store(entry);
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
        let files = ModuleFiles::open(&mut disk, directory(), 1).unwrap();
        assert_eq!(files.log.recording_id(), None);
    }
}
