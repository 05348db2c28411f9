//! The options of a simulation run.

use crate::{demo::Application, service::ClusteredService};

/// Options of one run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Where all that is random comes from.
    pub seed: u64,
    /// Bids to be sent; at least 10.
    pub bids: usize,
    /// Members: 1 or 3. A single one is not killed.
    pub members: usize,
    /// The bid, from 0, of which one bit of the payload is turned over.
    pub flipped: Option<usize>,
    /// The service's messages and counters.
    pub application: Application,
    /// Makes a member's service.
    pub service: fn() -> Box<dyn ClusteredService>,
}
