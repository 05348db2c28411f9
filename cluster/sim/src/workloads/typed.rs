//! What makes the workload a typed service for its container: a record of types in the log and in snapshots,
//! and digests of its whole state.
//!
//! The encoding of types belongs to the crate `taranis`, which the simulator cannot use.

use super::timer_workload::TimerWorkload;
use taranis_cluster::service::typed::{
    Exchange, Hashing, MessageKind, TypedService, Verdict, Work,
};

/// Stands for the encoded shapes, which are the same in all versions. It needs several parts in the log.
const SHAPES: &[u8] = &[0x5A; 3_000];

impl TypedService for TimerWorkload {
    fn types_version(&self) -> u16 {
        1
    }

    fn shapes(&self) -> &[u8] {
        SHAPES
    }

    fn shapes_in_force(&self, _version: u16, _recorded: &[u8]) -> Vec<u8> {
        SHAPES.to_vec()
    }

    fn follow_record(&self, recorded: &[u8]) -> Verdict {
        if recorded == SHAPES {
            return Verdict::Equal;
        }
        Verdict::Different {
            path: "State".to_owned(),
            detail: format!("has {} other bytes in the record", recorded.len()),
        }
    }

    fn compare_with_client(&self, shapes: &[u8], _exchange: Exchange) -> [Verdict; 2] {
        std::array::from_fn(|_| self.follow_record(shapes))
    }

    fn hash(&self, length_max: usize) -> Option<Hashing> {
        let hash = self.whole_state();
        (hash.length <= length_max).then_some(Ok(hash))
    }

    fn hash_of_clone(&self) -> Work<Hashing> {
        let hash = self.whole_state();
        Box::new(move |_| Ok(hash))
    }

    fn describe(&self, _kind: MessageKind, _bytes: &[u8]) -> Option<String> {
        None
    }
}
