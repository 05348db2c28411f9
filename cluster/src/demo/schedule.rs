//! The send schedule for bids. Due times are evenly spaced and do not depend on earlier responses,
//! which avoids coordinated omission.

/// The due times of bids. Round trips are timed from the due time rather than the send time, so
/// that a stalled client does not hide its delay (coordinated omission).
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    start_ns: i64,
    per_second: u32,
}

impl Schedule {
    /// Creates a schedule whose first bid is due at `start_ns`.
    pub fn new(start_ns: i64, per_second: u32) -> Self {
        Self {
            start_ns,
            per_second: per_second.max(1),
        }
    }

    /// Moves the schedule earlier, so that `bids` more bids are due at its original start.
    pub(crate) fn bring_forward(&mut self, bids: usize) {
        self.start_ns -= self.due_ns(bids) - self.start_ns;
    }

    /// Returns the due time, on the monotonic clock, of the bid with this zero-based index.
    pub(crate) fn due_ns(&self, index: usize) -> i64 {
        let offset = index as u128 * 1_000_000_000 / u128::from(self.per_second);
        self.start_ns
            .saturating_add(i64::try_from(offset).unwrap_or(i64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bids_are_due_evenly_and_without_drift() {
        let mut schedule = Schedule::new(1_000, 3);
        let due: Vec<_> = (0..4).map(|index| schedule.due_ns(index)).collect();
        assert_eq!(due, [1_000, 333_334_333, 666_667_666, 1_000_001_000]);
        assert_eq!(schedule.due_ns(3_000_000), 1_000_000_000_001_000);
        schedule.bring_forward(6);
        assert_eq!(
            [6, 9].map(|index| schedule.due_ns(index)),
            [1_000, 1_000_001_000]
        );
    }
}
