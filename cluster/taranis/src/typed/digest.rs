//! The digest of [`ClusteredService::digest`](crate::cluster::ClusteredService::digest), which has the first
//! hash. Members that run an earlier release, and the checkpoints that they have stored, have only this one.

use std::sync::mpsc::{self, Receiver, Sender};

use serde::Serialize;

use super::{
    hasher::{Hash, hash},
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

/// Returns the hash of a small value. The work is bounded, and equal values are either all small or not.
pub(super) fn of_small(value: &impl Serialize) -> Option<u64> {
    let hashed = on_large_stack(|| hash(value, Hash::First, SMALL, &|| true));
    Some(hashed.ok()?.ok()?.value)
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
