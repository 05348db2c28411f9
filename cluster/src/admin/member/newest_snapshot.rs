//! Finds the member's newest snapshot in `recording.log`, without blocking. No counter has it.

use std::{mem, path::PathBuf};

use taranis_runtime::{
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, File, FileAccess, FileOps, FileToken, Opening, Outcome, Ticket,
        completions,
    },
    mem::{Region, Span},
};

use crate::{admin::MS, storage::recording_log::layout};

/// The length of the longest file that is read. It holds about 65,000 terms and snapshots.
const LENGTH_MAX: u64 = 4 << 20;
/// How long the result is used while the snapshot count stays the same.
const VALID_NS: i64 = 10_000 * MS;

pub(super) struct NewestSnapshot {
    path: PathBuf,
    step: Step,
    /// The snapshot count and the time at the start of the last read.
    read_at: Option<(i64, i64)>,
    /// The snapshot's log position, and its timestamp in the cluster's time unit.
    found: Option<(i64, i64)>,
}

enum Step {
    Idle,
    Opening(Ticket),
    Reading(Ticket, File, Span),
    Closing(Ticket),
}

impl NewestSnapshot {
    pub(super) fn new(cluster_dir: &std::path::Path) -> Self {
        Self {
            path: cluster_dir.join(layout::FILE_NAME),
            step: Step::Idle,
            read_at: None,
            found: None,
        }
    }

    pub(super) const fn found(&self) -> Option<(i64, i64)> {
        self.found
    }

    pub(super) const fn is_reading(&self) -> bool {
        matches!(self.step, Step::Opening(_) | Step::Reading(..))
    }

    /// Starts to read the file, unless the last result is still valid. `count` is the value of the
    /// member's snapshot counter.
    pub(super) fn refresh(&mut self, cycle: &mut Cycle<'_>, count: i64) {
        let now_ns = cycle.now.mono_ns;
        let is_valid = |(then, at_ns)| then == count && now_ns - at_ns < VALID_NS;
        if !matches!(self.step, Step::Idle) || self.read_at.is_some_and(is_valid) {
            return;
        }
        let open = BlockingOp::OpenFile {
            path: self.path.clone(),
            access: FileAccess::Buffered,
            opening: Opening::Existing,
        };
        if let Ok(ticket) = BlockingOps::of(cycle).ask(open) {
            (self.step, self.read_at) = (Step::Opening(ticket), Some((count, now_ns)));
        }
    }

    /// Advances a read. If the file cannot be read, the last result stays.
    pub(super) fn poll(&mut self, cycle: &mut Cycle<'_>) {
        let (Step::Opening(ticket) | Step::Reading(ticket, ..) | Step::Closing(ticket)) = self.step
        else {
            return;
        };
        let Some(outcome) = completions::take_outcome(cycle.mail, ticket) else {
            return;
        };
        self.step = match (mem::replace(&mut self.step, Step::Idle), outcome) {
            (Step::Opening(_), Outcome::File(token)) => read(cycle, token).unwrap_or(Step::Idle),
            (Step::Reading(_, file, span), outcome) => {
                if let Outcome::Moved(length) = outcome {
                    let mut bytes = vec![0; span.len()];
                    span.read(&mut bytes);
                    bytes.truncate(length);
                    self.found = newest_in(&bytes);
                }
                Step::Closing(FileOps::of(cycle).release(file))
            }
            _ => Step::Idle,
        };
    }
}

fn read(cycle: &mut Cycle<'_>, token: FileToken) -> Option<Step> {
    let length = Some(token.len()).filter(|length| (1..=LENGTH_MAX).contains(length))?;
    let length = usize::try_from(length).ok()?.next_multiple_of(4_096);
    let span = Region::heap(length).span(0, length).ok()?;
    let file = FileOps::of(cycle).adopt(token).ok()?;
    Some(match FileOps::of(cycle).read(file, span.clone(), 0) {
        Ok(ticket) => Step::Reading(ticket, file, span),
        Err(_) => Step::Closing(FileOps::of(cycle).release(file)),
    })
}

/// Returns the position and the timestamp of the newest snapshot. The consensus module's entry,
/// whose service id is -1, completes a snapshot.
fn newest_in(file: &[u8]) -> Option<(i64, i64)> {
    let entries = layout::entries(file).ok()?.into_iter();
    let complete = entries.filter(|entry| entry.is_valid_snapshot() && entry.service_id == -1);
    let newest = complete.max_by_key(|entry| (entry.leadership_term_id, entry.log_position))?;
    Some((newest.log_position, newest.timestamp))
}
