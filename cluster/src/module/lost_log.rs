//! Recovery of a node that still has its cluster directory but has lost its log recording (09 §19.4
//! D).
//!
//! The node keeps the record of its votes, marks itself as having lost data, and discards its term
//! and snapshot entries.

use super::files::ModuleFiles;
use crate::{
    election::{NodeStateEntry, Outcome, Ticket},
    proposed::TermProposed,
    term_history::TermHistory,
};

/// Nobody else writes meanwhile.
const TICKET: Ticket = Ticket(0);
/// Entries of any are another's.
const NO_RECORDING: i64 = -1;

/// Makes of it a node without a log, which heals like any other: it keeps its promises, may rely on nothing else, and its terms are gone. They would give it a
/// rank for which it has no bytes, and name a recording that is another one as soon as the archive has a new log.
#[derive(Debug)]
pub(super) struct Forget {
    entry: NodeStateEntry,
    proposed: Option<TermProposed>,
    timestamp: i64,
}

impl Forget {
    /// The flag is written first: a crash in between leaves at least that.
    pub(super) fn begin(files: &mut ModuleFiles, timestamp: i64) -> Self {
        let before = files.node_state().map(|(_, entry)| entry);
        let entry = NodeStateEntry {
            impaired: true,
            // Nothing is left to be cut, and of what comes nothing is known to be committed: it may have to be.
            commit: 0,
            truncation: None,
            ..before.unwrap_or(NodeStateEntry::ABSENT)
        };
        // Their recordings went with the archive, which gives the same ids away again.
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

    /// What the node's state is, once all of it is written.
    pub(super) fn poll(
        &mut self,
        files: &mut ModuleFiles,
    ) -> Option<(TermProposed, NodeStateEntry)> {
        while let Some((_, outcome)) = files.next_done() {
            match outcome {
                Outcome::Proposed(proposed) => {
                    self.proposed = Some(proposed);
                    let none = TermHistory::default().planned();
                    files.replace_term_history(TICKET, none, NO_RECORDING, self.timestamp);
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

#[cfg(test)]
mod tests {
    use std::path::Path;

    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::{
        recording_log::{Part, SnapshotSet, layout::NO_SERVICE},
        snapshot::At,
    };

    /// What is purged later would be others' recordings.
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
        Forget::begin(&mut files, 0);
        assert_eq!(files.log.recordings_before(i64::MAX), []);
        assert_eq!(files.log.snapshots(1), []);
    }
}
