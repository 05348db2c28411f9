//! Measurement of an agent's duty cycle time, from the start of one cycle to the start of the next.

/// The measure of one agent.
#[derive(Debug)]
pub(crate) struct CycleTime {
    threshold_ns: i64,
    max_ns: i64,
    began_ns: Option<i64>,
}

/// What is to be told of a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CycleStatus {
    /// The longest so far, if it was this one.
    pub(crate) longest_ns: Option<i64>,
    /// It took longer than it should.
    pub(crate) exceeds: bool,
}

impl CycleTime {
    /// Cycles longer than the threshold are told of.
    pub(crate) const fn new(threshold_ns: i64) -> Self {
        Self {
            threshold_ns,
            max_ns: 0,
            began_ns: None,
        }
    }

    /// A turn begins, and ends the cycle before it.
    pub(crate) fn turn(&mut self, now_ns: i64) -> CycleStatus {
        let began_ns = self.began_ns.replace(now_ns);
        let cycle_ns = began_ns.map_or(0, |began_ns| now_ns.saturating_sub(began_ns));
        let is_longest = cycle_ns > self.max_ns;
        self.max_ns = self.max_ns.max(cycle_ns);
        CycleStatus {
            longest_ns: is_longest.then_some(cycle_ns),
            exceeds: cycle_ns > self.threshold_ns,
        }
    }
}
