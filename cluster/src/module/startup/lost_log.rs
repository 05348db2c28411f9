//! The start of a node that lacks a part of its data (09 §19.4 A and D).

use std::path::Path;

use crate::{
    archive_ops::link::RecordingInfo,
    consensus::{
        proposed::TermProposed,
        protocol::{NodeStateEntry, Outcome, Ticket},
    },
    module::{error::ModuleError, faults::Faults, files::ModuleFiles},
    storage::{record::KeptLog, recording_log::layout},
};

/// The request id for all writes here. One is enough, because nothing else writes to the files
/// during this recovery.
const TICKET: Ticket = Ticket(0);

/// Resets a node to one without a log, which then recovers like any member that has lost data.
///
/// The node keeps its votes, and moves the entries of its recording log to its member record. They would
/// let it claim, in an election, a log that it does not have. The recording ids that they name will also be
/// reused once the archive has a new log.
#[derive(Debug)]
pub(crate) struct LogReset {
    /// The new node state, once its write has begun.
    entry: Option<NodeStateEntry>,
    proposed: Option<TermProposed>,
    timestamp: i64,
}

impl LogReset {
    /// Starts the reset, with the write that keeps the entries.
    pub(crate) fn begin(files: &mut ModuleFiles, timestamp: i64) -> Self {
        let generation = files.identity.generation();
        // The archive's directory is there, and a power failure has undone its unsynced writes.
        let is_explained =
            files.may_have_lost_data() && files.identity.archive_generation() == Some(generation);
        if !is_explained {
            let entries = files.log.entries().to_vec();
            files.missing.keep(KeptLog {
                generation,
                entries,
            });
            files.missing.note(known_commit(files));
        }
        Self {
            entry: None,
            proposed: None,
            timestamp,
        }
    }

    /// Writes the `impaired` flag in `node-state.dat`, which marks the node as having lost data. It comes
    /// before the term history, so that it survives a crash midway.
    fn impair(&mut self, files: &mut ModuleFiles) {
        let before = files.node_state().map(|(_, entry)| entry);
        let entry = NodeStateEntry {
            impaired: true,
            // No log is left to truncate. The log to be copied is not known to be committed, and
            // may have to be truncated.
            commit: 0,
            service_version: 0,
            truncation: None,
            ..before.unwrap_or(NodeStateEntry::ABSENT)
        };
        let last_term = files.log.term_history().last_term();
        files.write_entry(TICKET, entry);
        files.propose(TICKET, last_term, self.timestamp, 0);
        self.entry = Some(entry);
    }

    /// Advances the reset. Returns the new node state once everything has been written.
    pub(crate) fn poll(
        &mut self,
        files: &mut ModuleFiles,
    ) -> Option<(TermProposed, NodeStateEntry)> {
        if self.entry.is_none() && files.missing.part.is_stored() {
            self.impair(files);
        }
        while let Some((_, outcome)) = files.next_done() {
            if let Outcome::Proposed(proposed) = outcome {
                self.proposed = Some(proposed);
                Self::forget(files);
            }
        }
        self.proposed.zip(self.entry).filter(|_| files.is_idle())
    }

    /// Empties the recording log in one write. A part of its entries would be taken for all of them if the
    /// archive returned after a crash.
    fn forget(files: &mut ModuleFiles) {
        files.log.set_entries(Vec::new());
    }
}

/// Returns whether the member has gone on with another archive since it last had this one. The recording
/// ids in its recording log then mean nothing here.
pub(super) fn is_former_archive(files: &ModuleFiles) -> bool {
    (files.identity.archive_generation()).is_some_and(|it| it != files.identity.generation())
}

/// The next step of the search for a log recording that the recording log does not name.
pub(super) enum Search {
    /// The search goes on from this recording id.
    From(i64),
    /// The archive that was missing is back, and the recording log is getting its entries again.
    Reinstated,
    Ended,
}

/// Handles one result of that search.
pub(super) fn on_unnamed(
    found: Option<RecordingInfo>,
    files: &mut ModuleFiles,
    cluster_dir: &Path,
    archive_dir: &Path,
    faults: &mut Faults,
) -> Search {
    let Some(log) = found else {
        files.store.on_no_unnamed_log();
        return Search::Ended;
    };
    let recording_id = log.recording_id;
    let next = (recording_id.checked_add(1)).map_or(Search::Ended, Search::From);
    // This node records nothing yet, so an active recording is that of another cluster in the same archive.
    if log.stop_position < 0 && files.node_state().is_none() {
        return next;
    }
    let generation = files.identity.archive_generation();
    let kept = (files.missing.kept_log())
        .filter(|kept| generation.is_none_or(|it| it == kept.generation) && !files.log.is_seeded());
    let terms = kept.iter().flat_map(|it| &it.entries);
    let mut named = (terms.filter(|it| it.is_valid_term())).map(|it| it.recording_id);
    let is_later_named = named.clone().any(|id| id > recording_id);
    let is_named = named.any(|id| id == recording_id);
    let kept = kept.filter(|_| is_named).cloned();
    // An unfinished copy of the log in another archive may have the same id.
    if (kept.is_none() || generation.is_none())
        && (files.snapshot_install.names(recording_id)
            || files.store.take_unnamed_log(recording_id))
    {
        return next;
    }
    if let Some(kept) = kept {
        let archive = archive_dir.display();
        tracing::info!(target: crate::NOTICE, "the archive in {archive} has this node's log again");
        files.identity.set_generation(kept.generation);
        files.log.set_entries(kept.entries);
        return Search::Reinstated;
    }
    // The node has given up this log before it began the one that it looks for.
    if is_later_named {
        return next;
    }
    // After an operator has started a new log from a snapshot, the old log is unlisted.
    if !files.log.is_seeded() {
        files.missing.note(known_commit(files));
        faults.report(ModuleError::FilesLost {
            recording_log: cluster_dir.join(layout::FILE_NAME),
            archive: archive_dir.to_owned(),
            recording_id,
        });
    }
    Search::Ended
}

/// Notes what else shows that data is missing, once it is known which `log` the node starts with.
pub(super) fn assess(files: &mut ModuleFiles, log: Option<RecordingInfo>) {
    match log {
        // The positions of the old log mean nothing in the new one.
        None if files.log.is_seeded() => files.missing.clear(),
        None => {
            if let Some(kept) = files.missing.kept_log() {
                let generation = kept.generation.saturating_add(1);
                (files.identity).set_generation(generation.max(files.identity.generation()));
            }
        }
        Some(log) => {
            let is_cutting = files
                .node_state()
                .is_some_and(|it| it.1.truncation.is_some());
            let commit = known_commit(files);
            if commit > log.stop_position && !is_cutting && !files.may_have_lost_data() {
                files.missing.note(commit);
            }
        }
    }
}

/// Returns the commit position that `node-state.dat` had at the start.
fn known_commit(files: &ModuleFiles) -> i64 {
    files.node_state().map_or(0, |(_, entry)| entry.commit)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::storage::recording_log::{At, Part, SnapshotSet, layout::NO_SERVICE};
    use crate::{module::membership::settings::Mode, storage::record::Directories};

    /// The snapshots' entries must be dropped with the lost log. Otherwise a later purge would
    /// delete unrelated recordings that reuse their ids.
    #[test]
    fn snapshots_of_an_archive_that_is_gone_are_forgotten_with_its_log() {
        let mut disk = MemoryDisk::default();
        let directories = Directories::new(Path::new("/cluster"), None);
        let mut files = ModuleFiles::open(&mut disk, directories, Mode::Static).unwrap();
        let part = |(recording_id, service_id)| Part {
            service_id,
            recording_id,
            end: None,
        };
        files.log.write_snapshot(&SnapshotSet {
            at: At {
                leadership_term_id: 0,
                log_position: 960,
                timestamp: 0,
            },
            parts: (1..).zip([0, NO_SERVICE]).map(part).collect(),
        });
        assert_eq!(files.log.recordings_before(i64::MAX), [1, 2]);
        LogReset::begin(&mut files, 0);
        LogReset::forget(&mut files);
        assert_eq!(files.missing.kept_log().unwrap().entries.len(), 2);
        assert_eq!(files.log.recordings_before(i64::MAX), [0; 0]);
        assert_eq!(files.log.snapshots(1), []);
    }
}
