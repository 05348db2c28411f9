//! The invariants that a run must keep.

pub(super) mod founding;
pub(super) mod leaks;
pub(super) mod linearizability;
pub(super) mod overload;
pub(super) mod rules;
pub(super) mod serving;
pub(super) mod stall_check;
