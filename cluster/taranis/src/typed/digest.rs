//! The digests of a state, and the clone from which a long one is hashed or saved.
//!
//! [`ClusteredService::digest`](crate::cluster::ClusteredService::digest) has the first hash. Members that run
//! 0.1.4, and the checkpoints that they have stored, have only that one.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::mpsc::{self, Receiver, Sender},
};

use serde::Serialize;
use taranis_cluster::__private::{Hashing, StateHash, Verdict, Work};

use super::{
    hasher::{Hash, Stop, survey},
    places::Places,
    stack::on_large_stack,
};

/// The longest state that has this digest at every position, in about the bytes of its snapshot.
const SMALL: usize = 32 << 10;

/// The digest of a large state, which is the hash of its last snapshot.
///
/// Members finish a snapshot at different times, and one that catches up leaves some out. Each therefore
/// offers a hash only once it has it, and only while that is of the last snapshot that the log has asked for.
#[derive(Debug, Default)]
pub(super) struct SnapshotDigest {
    position: i64,
    awaited: Option<Receiver<u64>>,
    digest: Option<u64>,
}

impl SnapshotDigest {
    pub(super) fn on_snapshot(&mut self, position: i64) -> Sender<u64> {
        let (sender, receiver) = mpsc::channel();
        (self.position, self.awaited, self.digest) = (position, Some(receiver), None);
        sender
    }

    #[inline]
    pub(super) fn on_event(&mut self, last_snapshot_position: i64) {
        if self.position != last_snapshot_position {
            (self.position, self.awaited, self.digest) = (last_snapshot_position, None, None);
        } else if let Some(Ok(digest)) = self.awaited.as_ref().map(Receiver::try_recv) {
            (self.awaited, self.digest) = (None, Some(digest));
        }
    }

    pub(super) const fn get(&self) -> Option<u64> {
        self.digest
    }
}

/// Returns the first hash of a small value. The work is bounded, and equal values are either all small or not.
pub(super) fn of_small(value: &impl Serialize) -> Option<u64> {
    let hashed = on_large_stack(|| survey(value, Hash::First, SMALL, &|| true, None));
    let (hashed, negative_zeros) = hashed.ok()?.ok()?;
    (negative_zeros == 0).then_some(hashed.value)
}

/// Hashes a whole state, unless it is longer than `length_max` or no longer wanted.
pub(super) fn of_whole(
    state: &impl Serialize,
    length_max: usize,
    is_wanted: &dyn Fn() -> bool,
) -> Option<Hashing> {
    let hash = || match survey(state, Hash::WholeState, length_max, is_wanted, None) {
        Ok((hashed, negative_zeros)) => Ok(Some(StateHash {
            value: hashed.value,
            length: hashed.length,
            is_as_released: negative_zeros == 0,
        })),
        Err(Stop::Unwanted) => Ok(None),
        Err(stop) => Err(locate(state, Hash::WholeState, &stop)),
    };
    let hashed = guarded("Serialize", hash);
    hashed.map_err(Verdict::not_checked).transpose()
}

/// Clones a state, and returns the work that hashes the clone.
pub(super) fn of_clone<S: Serialize + Clone + Send + 'static>(
    state: &S,
    is_shallow: bool,
) -> Work<Hashing> {
    let clone = guarded("Serialize or Clone", || {
        clone_unless_deep(state, is_shallow)
    });
    Box::new(move |is_wanted| {
        let clone = clone.map_err(Verdict::not_checked)?;
        let hashed = of_whole(&clone, usize::MAX, is_wanted);
        on_large_stack(|| drop(clone)).map_err(Verdict::not_checked)?;
        hashed.unwrap_or_else(|| Err(Verdict::not_checked(Stop::Unwanted)))
    })
}

/// Clones a state, on the large stack. A derived `Clone` cannot stop before the end of that stack, so the depth
/// is measured first, unless the state's type bounds it.
pub(super) fn clone_unless_deep<S: Serialize + Clone>(
    state: &S,
    is_shallow: bool,
) -> Result<S, String> {
    if !is_shallow {
        let measured = survey(state, Hash::Depth, usize::MAX, &|| true, None);
        measured.map_err(|stop| locate(state, Hash::Depth, &stop))?;
    }
    Ok(state.clone())
}

/// Repeats a walk that has failed, to name the place.
#[cold]
fn locate(state: &impl Serialize, hash: Hash, stop: &Stop) -> String {
    let mut places = Places::default();
    _ = survey(state, hash, usize::MAX, &|| true, Some(&mut places));
    places.explain(stop)
}

/// Runs the state's own code on the large stack. Its panic must not stop a member that only compares.
fn guarded<T>(code: &str, run: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    on_large_stack(|| catch_unwind(AssertUnwindSafe(run)))
        .map_err(|error| format!("there is no memory for a large stack: {error}"))?
        .map_err(|_| format!("the state's {code} has panicked"))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_value_is_hashed_at_once() {
        assert!(of_small(&vec![1_u8; SMALL - 3]).is_some());
        assert_eq!(of_small(&vec![1_u8; SMALL - 2]), None);
        assert_eq!(of_small(&vec![(); SMALL + 1]), None);
    }

    #[test]
    fn the_hash_of_a_snapshot_counts_from_the_next_event_until_the_next_snapshot() {
        let mut digest = SnapshotDigest::default();
        digest.on_snapshot(64).send(7).unwrap();
        assert_eq!(
            digest.get(),
            None,
            "one that leaves the snapshot out has its last hash here"
        );
        digest.on_event(64);
        assert_eq!(digest.get(), Some(7));
        digest.on_event(128);
        assert_eq!(digest.get(), None, "this member has left a snapshot out");
    }
}
