//! The model of a member's persistent state, which survives a kill: `node-state.dat`, the `TERM`
//! entries and the log recording.

use super::snapshot::Snapshot;
use taranis_cluster::consensus::{
    proposed::TermProposed,
    protocol::{NodeStateEntry, Recovered},
    recorded::Recorded,
    roster::Stored,
    term_history::{Change, TermEvent, TermHistory, TermHistoryWritten},
};
use taranis_cluster::node::simulated::internals;

/// A log frame, which the model writes, copies and compares as a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// The frame's end position.
    pub(crate) end: i64,
    /// An id that is unique to each append. Frames with equal ids have equal contents.
    pub(crate) id: u64,
    /// The term event, if this is the first frame of a term.
    pub(crate) event: Option<TermEvent>,
}

/// The length of a `NewLeadershipTermEvent` frame in bytes.
pub(crate) const TERM_EVENT_LENGTH: i64 = 96;
/// The bit that is set in the id of a frame that existed before the test run began.
const EARLIER: u64 = 1 << 62;
/// The bit that is set in the id of a frame that makes all members take a snapshot at its end.
const ACTION: u64 = 1 << 61;
/// The id of a frame that has been cut short. It matches no complete frame.
const TORN: u64 = u64::MAX;

impl Block {
    /// Returns `id` marked as a snapshot request.
    pub(crate) const fn action(id: u64) -> u64 {
        id | ACTION
    }

    pub(crate) const fn asks_for_snapshot(&self) -> bool {
        self.id != TORN && self.id & ACTION != 0
    }
}

/// The log recording.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    /// All frames. Those before `start` are purged, and are kept only for the checker.
    pub(crate) blocks: Vec<Block>,
    /// The position before which the log has been purged.
    pub(crate) start: i64,
}

impl Log {
    pub(crate) fn end(&self) -> i64 {
        self.blocks.last().map_or(0, |block| block.end)
    }

    /// Returns the index of the block that starts at `position`, the number of blocks if that is
    /// the end of the log, or `None` if it is not a block boundary.
    pub(crate) fn index_at(&self, position: i64) -> Option<usize> {
        if position == 0 {
            return Some(0);
        }
        let index = self
            .blocks
            .binary_search_by_key(&position, |block| block.end)
            .ok()?;
        Some(index + 1)
    }

    /// Returns the block that starts at `position`.
    pub(crate) fn block_at(&self, position: i64) -> Option<Block> {
        self.blocks.get(self.index_at(position)?).copied()
    }

    pub(crate) fn truncate(&mut self, to: i64) {
        while let Some(&last) = self.blocks.last() {
            if last.end <= to {
                return;
            }
            self.blocks.pop();
            if self.end() < to {
                self.blocks.push(Block {
                    end: to,
                    id: TORN,
                    event: None,
                });
            }
        }
    }

    /// Appends the next block of `source`, up to `limit`. Copies nothing if there is no such block,
    /// or if this log does not end at a frame boundary of `source`.
    pub(crate) fn pull(&mut self, source: &Self, limit: i64) -> Pull {
        let Some(index) = source.index_at(self.end()) else {
            return Pull::Misaligned;
        };
        let Some(&next) = source.blocks.get(index).filter(|_| self.end() < limit) else {
            return Pull::Nothing;
        };
        let block = if next.end > limit {
            Block {
                end: limit,
                id: TORN,
                event: None,
            }
        } else {
            next
        };
        self.blocks.push(block);
        Pull::Copied
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pull {
    Copied,
    Nothing,
    Misaligned,
}

/// All files of a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) candidate: Option<TermProposed>,
    pub(crate) entry: Option<NodeStateEntry>,
    pub(crate) term_history: TermHistory,
    pub(crate) log: Log,
    pub(crate) has_recording: bool,
    /// The snapshots in ascending order, at most one per position.
    pub(crate) snapshots: Vec<Snapshot>,
    /// The roster in the member record.
    pub(crate) roster: Option<Stored>,
}

impl Disk {
    /// Returns the newest snapshot whose position is within the log. A snapshot beyond the log's
    /// end covers lost data, and cannot be used.
    pub(crate) fn snapshot(&self) -> Option<Snapshot> {
        let there = self.log.start..=self.log.end();
        let mut newest_first = self.snapshots.iter().rev();
        newest_first
            .find(|snapshot| there.contains(&snapshot.position))
            .copied()
    }

    /// Returns whether the log has lost data that a snapshot covers.
    pub(crate) fn is_torn(&self) -> bool {
        let newest = self.snapshots.last();
        newest.is_some_and(|snapshot| snapshot.position > self.log.end())
    }

    /// Stores a snapshot. It replaces any snapshot at the same position, because replaying the log
    /// takes the same snapshot again.
    pub(crate) fn keep(&mut self, snapshot: Snapshot) {
        self.snapshots
            .retain(|other| other.position != snapshot.position);
        self.snapshots.push(snapshot);
        self.snapshots.sort_by_key(|snapshot| snapshot.position);
    }

    pub(crate) fn propose(&mut self, candidate_term: i64) -> TermProposed {
        let before = self.candidate.map_or(-1, TermProposed::candidate_term);
        let proposed = internals::term_proposed(before.max(candidate_term));
        self.candidate = Some(proposed);
        proposed
    }

    pub(crate) fn write_term_history(&mut self, change: Change) -> TermHistoryWritten {
        let written = TermHistoryWritten::completed(change);
        self.term_history.complete(written);
        written
    }

    /// Checks the term history against the log, and rebuilds it from a scan if they differ
    /// (09 §19.4 R, "At start").
    pub(crate) fn check_term_history(&mut self) -> TermHistory {
        let append = self.log.end();
        let log = &self.log;
        if let Err(from) = self
            .term_history
            .check(log.start, append, |position| log.block_at(position)?.event)
        {
            let scanned: Vec<TermEvent> = log
                .blocks
                .iter()
                .filter_map(|block| block.event)
                .filter(|event| event.base >= from)
                .collect();
            self.term_history = self
                .term_history
                .rebuilt(from, append, &scanned)
                .completed();
        }
        self.term_history.clone()
    }

    pub(crate) fn recorded(&self) -> Recorded {
        internals::recorded(self.log.end())
    }

    /// Recovers the state for a starting process. Discards a recording that no `TERM` entry names.
    pub(crate) fn recover(&mut self) -> Recovered {
        if self.term_history.last().is_none() {
            self.log = Log::default();
            self.has_recording = false;
            self.snapshots.clear();
        }
        if self.candidate.is_none() && self.entry.is_some() {
            self.candidate = Some(internals::term_proposed(-1));
        }
        let node_state = self
            .candidate
            .map(|proposed| (proposed, self.entry.unwrap_or(NodeStateEntry::ABSENT)));
        let newest = self.snapshots.last();
        Recovered {
            node_state,
            term_history: self.term_history.clone(),
            recording_id: self.has_recording.then_some(0),
            log_start: self.log.start,
            append: self.recorded(),
            snapshot: newest.map_or(0, |snapshot| snapshot.position),
            snapshot_term: newest.map_or(-1, |snapshot| snapshot.state.term),
            doubtful_from: None,
            seed_term: None,
        }
    }

    /// Creates the files of an intact node with the given terms and `append` bytes of log.
    pub(crate) fn with_log(terms: &[(i64, i64)], append: i64) -> Self {
        let mut disk = Self::default();
        for &(term, base) in terms {
            let previous = disk.term_history.last_term();
            disk.extend(previous, base);
            disk.write_term_history(Change::Term { term, base });
        }
        let last = disk.term_history.last_term();
        disk.extend(last, append);
        // If `append` is below a term's base, this models a power loss that has removed data which
        // a `TERM` entry refers to.
        disk.log.truncate(append);
        disk.has_recording = !terms.is_empty();
        disk.propose(last);
        disk.entry = Some(NodeStateEntry {
            strict_from: 0,
            ..NodeStateEntry::ABSENT
        });
        disk
    }

    /// Records frames of `term` up to `to`: a term event at the term's base, and then a frame every
    /// 100 bytes. Frames with the same term and position are identical on all members.
    pub(crate) fn extend(&mut self, term: i64, to: i64) {
        while self.log.end() < to {
            let start = self.log.end();
            let is_event = self
                .term_history
                .entry(term)
                .is_some_and(|entry| entry.base == start);
            let grid = (start / 100 + 1) * 100;
            let end = if is_event {
                start + TERM_EVENT_LENGTH
            } else {
                grid
            }
            .min(to);
            let id = EARLIER
                | u64::try_from(term + 1).unwrap_or(0) << 40
                | u64::try_from(start).unwrap_or(0);
            self.log.blocks.push(Block {
                end,
                id,
                event: is_event.then_some(TermEvent { term, base: start }),
            });
        }
    }
}
