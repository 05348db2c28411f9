//! Measurement of an agent's duty cycle time, from the start of one cycle to the start of the next.

/// The duty cycle timer of one agent.
#[derive(Debug)]
pub struct CycleTime {
    threshold_ns: i64,
    max_ns: i64,
    began_ns: Option<i64>,
}

/// The result of measuring one duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CycleStatus {
    /// The cycle's duration.
    pub cycle_ns: i64,
    /// The same, if it is a new maximum.
    pub longest_ns: Option<i64>,
    /// Whether the cycle took longer than the threshold.
    pub exceeds: bool,
}

impl CycleTime {
    /// Creates a timer that flags cycles longer than `threshold_ns`.
    pub const fn new(threshold_ns: i64) -> Self {
        Self {
            threshold_ns,
            max_ns: 0,
            began_ns: None,
        }
    }

    /// Returns the time above which a cycle is flagged.
    pub const fn threshold_ns(&self) -> i64 {
        self.threshold_ns
    }

    /// Records the start of a duty cycle without measuring the time before it.
    pub const fn start(&mut self, now_ns: i64) {
        self.began_ns = Some(now_ns);
    }

    /// Records the start of a duty cycle and returns the measurement of the previous one.
    #[inline]
    pub fn turn(&mut self, now_ns: i64) -> CycleStatus {
        let began_ns = self.began_ns.replace(now_ns);
        let cycle_ns = began_ns.map_or(0, |began_ns| now_ns.saturating_sub(began_ns));
        let is_longest = cycle_ns > self.max_ns;
        self.max_ns = self.max_ns.max(cycle_ns);
        CycleStatus {
            cycle_ns,
            longest_ns: is_longest.then_some(cycle_ns),
            exceeds: cycle_ns > self.threshold_ns,
        }
    }
}
