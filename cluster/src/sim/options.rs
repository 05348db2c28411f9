//! The options of a simulation run.

use crate::service::ClusteredService;

/// Options of one run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed for all randomness in the run.
    pub seed: u64,
    /// The number of bids (client messages) to send. Must be at least 10.
    pub bids: usize,
    /// The number of members, from 1 to 5. A learner and a backup may be added to them.
    pub members: usize,
    /// The zero-based index of a bid in which one payload bit is flipped, if any.
    pub flipped: Option<usize>,

    /// Creates a member's service.
    pub service: fn() -> Box<dyn ClusteredService>,
}
