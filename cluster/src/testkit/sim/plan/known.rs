//! The faults of Taranis that are known and not fixed yet.
//!
//! A drawn plan avoids them unless `--known-faults` is given. The plans in
//! `cluster/tests/sim/known` must still fail, so a fix also removes its fault from this list.

use super::listed;

listed! {
    /// A fault of Taranis. Each comment ends with what a run does to avoid it.
    enum Known {
        /// A leader whose disk, service or links are sick keeps its place, or wins the election again.
        /// The cluster need not serve while a voter is sick.
        SickLeaderStays,
    }
}
