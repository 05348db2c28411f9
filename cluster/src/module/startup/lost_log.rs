//! Recovery of a node whose recording log and archive disagree on whether it has a log (09 §19.4 D).

use std::path::Path;

use crate::{
    archive_ops::link::RecordingInfo,
    consensus::{
        election::{NodeStateEntry, Outcome, Ticket},
        proposed::TermProposed,
        term_history::TermHistory,
    },
    module::{error::ModuleError, faults::Faults, files::ModuleFiles},
    storage::recording_log::{TermMetadata, layout},
};

/// The request id for all writes here. One is enough, because nothing else writes to the files
/// during this recovery.
const TICKET: Ticket = Ticket(0);
/// A recording id that matches no entry, so that no existing term entry is retained.
const NO_RECORDING: i64 = -1;

/// Resets a node to one without a log, which then recovers like any member that has lost data.
///
/// The node keeps its votes and discards its `TERM` entries. Those would let it claim, in an
/// election, a log that it does not have. The recording id that they name will also be reused once
/// the archive has a new log.
#[derive(Debug)]
pub(crate) struct LogReset {
    entry: NodeStateEntry,
    proposed: Option<TermProposed>,
    timestamp: i64,
}

impl LogReset {
    /// Starts the reset. The `impaired` flag in `node-state.dat`, which marks the node as having
    /// lost data, is written first, so that it survives a crash midway.
    pub(crate) fn begin(files: &mut ModuleFiles, timestamp: i64) -> Self {
        let before = files.node_state().map(|(_, entry)| entry);
        let entry = NodeStateEntry {
            impaired: true,
            // No log is left to truncate. The log to be copied is not known to be committed, and
            // may have to be truncated.
            commit: 0,
            truncation: None,
            ..before.unwrap_or(NodeStateEntry::ABSENT)
        };
        // The snapshots' recordings were lost with the archive, which will reuse their ids.
        files.log.forget_before(i64::MAX);
        let last_term = files.log.term_history().last_term();
        files.write_entry(TICKET, entry);
        files.propose(TICKET, last_term, (timestamp, 0));
        Self {
            entry,
            proposed: None,
            timestamp,
        }
    }

    /// Advances the reset. Returns the new node state once everything has been written.
    pub(crate) fn poll(
        &mut self,
        files: &mut ModuleFiles,
    ) -> Option<(TermProposed, NodeStateEntry)> {
        while let Some((_, outcome)) = files.next_done() {
            match outcome {
                Outcome::Proposed(proposed) => {
                    self.proposed = Some(proposed);
                    let none = TermHistory::default().planned();
                    let stamp = TermMetadata {
                        recording_id: NO_RECORDING,
                        timestamp: self.timestamp,
                    };
                    files.log.replace(TICKET, none, stamp);
                }
                Outcome::LadderChecked(_) => {
                    return self.proposed.map(|proposed| (proposed, self.entry));
                }
                _ => {}
            }
        }
        None
    }
}

/// Handles the result of a search for a log recording, when the recording log names none. Returns the
/// recording id from which the search goes on, if it does.
pub(super) fn on_unnamed(
    found: Option<RecordingInfo>,
    files: &mut ModuleFiles,
    (cluster_dir, archive_dir): (&Path, &Path),
    faults: &mut Faults,
) -> Option<i64> {
    match found.map(|log| log.recording_id) {
        Some(id) if files.snapshot_install.names(id) || files.store.take_unnamed_log(id) => {
            return id.checked_add(1);
        }
        // An operator has started a new log from a snapshot, so the old log is unlisted.
        Some(_) if files.log.is_seeded() => {}
        Some(recording_id) => faults.report(ModuleError::FilesLost {
            recording_log: cluster_dir.join(layout::FILE_NAME),
            archive: archive_dir.to_owned(),
            recording_id,
        }),
        None => files.store.on_no_unnamed_log(),
    }
    None
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::storage::recording_log::{At, Part, SnapshotSet, layout::NO_SERVICE};

    /// The snapshots' entries must be dropped with the lost log. Otherwise a later purge would
    /// delete unrelated recordings that reuse their ids.
    #[test]
    fn snapshots_of_an_archive_that_is_gone_are_forgotten_with_its_log() {
        let mut disk = MemoryDisk::default();
        let mut files = ModuleFiles::open(&mut disk, Path::new("/cluster"), 0).unwrap();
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
        assert_eq!(files.log.recordings_before(i64::MAX), []);
        assert_eq!(files.log.snapshots(1), []);
    }
}
