//! The files that a running consensus module writes: `recording.log`, `node-state.dat`, `checkpoints.dat`,
//! `known-backups.txt`, the member record and the identity record. `startup::opening` opens them.

use std::path::Path;

use taranis_runtime::{
    cycle::{Cycle, Queues},
    io::{Disk, completions},
};

use super::{
    error::ModuleError, install_note::InstallNote, membership::settings::MembershipSettings,
    sessions::Entropy,
};
use crate::{
    archive_ops::store::Store,
    consensus::{
        proposed::TermProposed,
        protocol::{NodeStateEntry, Outcome, Ticket},
        roster::{Past, Stored},
    },
    storage::{
        checkpoints::CheckpointFile,
        file_writer::AsyncFile,
        known_backups::KnownBackupsFile,
        missing_data::MissingData,
        node_state::NodeState,
        record::{Part, RecordWriter, Votes},
        recording_log::RecordingLog,
        stored_identity::StoredIdentity,
        stored_roster::StoredRoster,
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
    pub(super) checkpoints: CheckpointFile,
    pub(super) backups: KnownBackupsFile,
    pub(super) entropy: Entropy,
    /// The member record, whose parts follow.
    record: RecordWriter,
    votes: Part<Option<Votes>>,
    pub(super) snapshot_install: InstallNote,
    pub(super) store: Store,
    pub(super) missing: MissingData,
    pub(super) passed_over: Part<Vec<i64>>,
    pub(crate) identity: StoredIdentity,
    /// `None` if the members are static.
    pub(super) roster: Option<StoredRoster>,
    /// What the membership starts with, until the member takes it.
    pub(super) membership: Option<(Stored, MembershipSettings, Past)>,
}

impl ModuleFiles {
    /// Joins the files that a start has opened in a cluster directory with the rest. This function blocks.
    pub(super) fn new(
        disk: &mut dyn Disk,
        directory: &Path,
        record: RecordWriter,
        identity: StoredIdentity,
        state: NodeState,
        mut log: RecordingLog,
    ) -> Self {
        let found = record.record().clone();
        // The files that kept the last start from loading them may be back.
        log.revalidate(&found.passed_over);
        let mut store = Store::new(found.garbage, &log);
        // A truncated recording log looks like a new member's, so the node state must agree.
        if !(state.recovered()).is_some_and(|(_, it)| it.impaired && it.commit == 0) {
            store.ignore_announcement();
        }
        Self {
            snapshot_install: InstallNote::new(found.install, &log, &mut store, state.cache_id()),
            log,
            state,
            checkpoints: CheckpointFile::open(disk, directory),
            entropy: Entropy::read(disk),
            record,
            votes: Part::stored(found.votes),
            store,
            missing: MissingData::new(found.lack),
            passed_over: Part::stored(found.passed_over),
            backups: KnownBackupsFile::open(disk, directory),
            identity,
            roster: found.roster.map(StoredRoster::new),
            membership: None,
        }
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
        action(&mut self.checkpoints);
        action(&mut self.backups);
        action(&mut self.record);
        action(&mut self.identity);
    }

    /// Carries the changed parts into the record's next write, and notes those that are on disk.
    #[inline]
    fn carry_parts(&mut self) {
        let record = &mut self.record;
        // A vote is also in `node-state.dat`, so one copy of the record is enough for it.
        record.carry_into_first(&mut self.votes, |record, it| record.votes = it);
        record.carry(&mut self.identity.part, |record, it| record.ownership = it);
        record.carry(&mut self.missing.part, |record, it| record.lack = it);
        record.carry_into_first(&mut self.snapshot_install.part, |record, it| {
            record.install = it
        });
        record.carry(&mut self.passed_over, |record, it| record.passed_over = it);
        self.store.carry(record);
        if let Some(roster) = &mut self.roster {
            record.carry(&mut roster.part, |record, it| {
                (record.roster, record.former_roster) = (Some(it), None);
            });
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
        self.carry_parts();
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
        let mut is_idle = self.votes.is_stored()
            && self.missing.part.is_stored()
            && self.snapshot_install.part.is_stored()
            && self.passed_over.is_stored()
            && self.store.is_idle()
            && self.roster.as_ref().is_none_or(|it| it.part.is_stored());
        self.for_each(|file| is_idle = is_idle && file.is_idle());
        is_idle
    }

    /// Returns the next completed write of `node-state.dat` or `recording.log`: the ticket that
    /// identifies the election's request, and its outcome.
    pub(super) fn next_done(&mut self) -> Option<(Ticket, Outcome)> {
        let is_copied = self.votes.is_stored();
        (is_copied.then(|| self.state.next_done()).flatten()).or_else(|| self.log.next_done())
    }

    pub(super) fn propose(
        &mut self,
        ticket: Ticket,
        candidate_term: i64,
        timestamp: i64,
        log_position: i64,
    ) {
        self.state
            .propose(ticket, candidate_term, timestamp, log_position);
        self.votes.set(self.state.synced_votes());
    }

    pub(super) fn write_entry(&mut self, ticket: Ticket, entry: NodeStateEntry) {
        self.state.write(ticket, entry);
        self.votes.set(self.state.synced_votes());
    }

    pub(super) fn store_entry(&mut self, entry: NodeStateEntry) {
        self.state.store(entry);
    }
}
