//! Measurement of an agent's duty cycle time, from the start of one cycle to the start of the next.

/// The duty cycle timer of one agent.
#[derive(Debug)]
pub(crate) struct CycleTime {
    threshold_ns: i64,
    max_ns: i64,
    began_ns: Option<i64>,
}

/// The result of measuring one duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CycleStatus {
    /// The cycle's duration, if it is a new maximum.
    pub(crate) longest_ns: Option<i64>,
    /// Whether the cycle took longer than the threshold.
    pub(crate) exceeds: bool,
}

impl CycleTime {
    /// Creates a timer that flags cycles longer than `threshold_ns`.
    pub(crate) const fn new(threshold_ns: i64) -> Self {
        Self {
            threshold_ns,
            max_ns: 0,
            began_ns: None,
        }
    }

    /// Records the start of a duty cycle and returns the measurement of the previous one.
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
