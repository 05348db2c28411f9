//! Limits the harm of a panic in a service's callback.
//!
//! A callback that takes `&self` fails alone. A panic in a snapshot stops its node, because that
//! callback may have changed the service. While the stack unwinds, a guard notes the snapshot in the
//! service's mark file. The next process reads that note and leaves the snapshot out. A panic while the
//! log is applied stops the node too, and names its entry.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    thread,
};

use taranis_runtime::{clock::Now, mem::Region};

use super::state::ServiceState;
use crate::storage::checked_word::CheckedWord;

/// The offset in the panic note of the cluster time of the last snapshot that panicked. A time of
/// zero means none.
const SNAPSHOT_AT: usize = 8;
/// The offset of that word's complement.
const CHECK_AT: usize = 0;

/// Runs a callback that only reads the service, and returns `None` if it has panicked. The panic
/// hook has then printed the message.
#[inline]
pub(super) fn read_only<T>(callback: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(callback)).ok()
}

/// An iterator of the service whose destructor may panic without harm to the thread that drops it.
pub(super) struct CaughtDrop<T>(pub(super) Option<T>);

impl<T: Iterator> Iterator for CaughtDrop<T> {
    type Item = T::Item;

    fn next(&mut self) -> Option<T::Item> {
        self.0.as_mut()?.next()
    }
}

impl<T> Drop for CaughtDrop<T> {
    fn drop(&mut self) {
        read_only(|| drop(self.0.take()));
    }
}

/// Records which entry of the log the service has panicked on, and continues the panic with that text.
#[cold]
pub(super) fn name_entry(state: &mut ServiceState, now: Now, panic: &(dyn Any + Send)) -> ! {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    let text = format!(
        "{}, while {}",
        text.unwrap_or("no message"),
        note_entry(state)
    );
    if let Some(mark) = state.mark() {
        mark.record(now, &format!("panicked: {text}"));
    }
    resume_unwind(Box::new(text))
}

/// Stores the position of the entry that has stopped the service, and describes that entry.
#[cold]
pub(super) fn note_entry(state: &mut ServiceState) -> String {
    let at = state.standing().log_position;
    if let Some(mark) = state.mark() {
        mark.set_failed_entry(Some(at));
    }
    describe_entry(at)
}

/// Repeats where an earlier process has failed, because a start empties the error log.
pub(super) fn recall_entry(state: &mut ServiceState, is_new_log: bool, now: Now) {
    let Some(mark) = state.mark() else {
        return;
    };
    if is_new_log {
        mark.set_failed_entry(None);
    } else if let Some(at) = mark.failed_entry() {
        let text = format!(
            "WARNING: an earlier run has failed while {}",
            describe_entry(at)
        );
        mark.record(now, &text);
    }
}

fn describe_entry(at: i64) -> String {
    format!(
        "the service applied the committed entry at log position {at}. To see that entry and its \
         session, run `taranis cluster log --from {at} --to {at}`, with this node's --config unless it \
         is installed. If all members fail there, use a fixed build. As a last resort, \
         `taranis cluster restore --before {at} --into restored` drops it and all later entries"
    )
}

/// The panics of earlier processes, and the place to note the next one.
#[derive(Debug)]
pub(crate) struct Panics {
    note: CheckedWord,
    snapshot_timestamp: i64,
}

/// A guard that writes the panic note if it is dropped during a panic.
pub(crate) struct Guard {
    note: CheckedWord,
    timestamp: i64,
}

impl Panics {
    /// Reads the panic note.
    pub(super) fn noted_in(note: Option<Region>) -> Self {
        let note = CheckedWord::new(note, [SNAPSHOT_AT, CHECK_AT]);
        let snapshot_timestamp = note.read().or_else(|| note.read_unchecked()).unwrap_or(0);
        note.write(Some(snapshot_timestamp));
        Self {
            note,
            snapshot_timestamp,
        }
    }

    /// Whether the snapshot of this cluster time, or a later one, has panicked. Times are compared
    /// because positions start again at zero when an operator starts a new log from a snapshot.
    pub(super) const fn should_skip_snapshot(&self, timestamp: i64) -> bool {
        self.snapshot_timestamp != 0 && timestamp <= self.snapshot_timestamp
    }

    /// Treats the snapshot of this cluster time like one that has panicked, in later processes too.
    pub(super) fn leave_out_snapshot(&mut self, timestamp: i64) {
        self.snapshot_timestamp = self.snapshot_timestamp.max(timestamp);
        self.note.write(Some(self.snapshot_timestamp));
    }

    /// Returns a guard that notes a panic during the snapshot of this cluster time.
    pub(super) fn guard_snapshot(&self, timestamp: i64) -> Guard {
        let note = self.note.clone();
        Guard { note, timestamp }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if thread::panicking() {
            self.note.write(Some(self.timestamp));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_time_suppresses_no_snapshot() {
        let note = Region::heap(24);
        let start_after = |time: i64| {
            note.write(SNAPSHOT_AT, &time.to_le_bytes()).unwrap();
            Panics::noted_in(Some(note.clone()))
        };
        // An older release's note is believed, and gets its check word.
        assert!(start_after(5).should_skip_snapshot(5));
        assert!(!start_after(5 + (1 << 60)).should_skip_snapshot(6));
    }
}
