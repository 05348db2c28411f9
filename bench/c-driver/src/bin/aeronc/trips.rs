//! A histogram of round-trip times, with three significant digits.

use std::fmt;

/// Values below this limit are recorded exactly. Each doubling above it has `STEPS / 2` buckets.
const STEPS: u64 = 2_048;

/// A histogram of round-trip times in nanoseconds, with one count per bucket.
pub(crate) struct Trips(Vec<u64>);

impl Trips {
    pub(crate) fn new() -> Self {
        Self(vec![0; (STEPS + 40 * STEPS / 2) as usize])
    }

    #[inline]
    pub(crate) fn record(&mut self, ns: u64) {
        let last = self.0.len() - 1;
        self.0[slot(ns).min(last)] += 1;
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().sum()
    }
}

fn slot(ns: u64) -> usize {
    if ns < STEPS {
        return ns as usize;
    }
    let shift = u64::from(ns.ilog2()) - 10;
    (STEPS / 2 * shift + (ns >> shift)) as usize
}

/// Returns the lowest time in a bucket.
fn time(slot: u64) -> u64 {
    if slot < STEPS {
        return slot;
    }
    let shift = slot / (STEPS / 2) - 1;
    (slot - STEPS / 2 * shift) << shift
}

impl fmt::Display for Trips {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = self.0.iter().enumerate().filter(|(_, count)| **count > 0);
        for (number, (slot, count)) in counted.enumerate() {
            let comma = if number == 0 { "" } else { "," };
            write!(f, "{comma}{}:{count}", time(slot as u64))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{slot, time};

    #[test]
    fn a_histogram_slot_keeps_three_significant_digits_of_a_time() {
        for ns in [
            0,
            1,
            2_047,
            2_048,
            2_049,
            4_095,
            4_096,
            999_999,
            1_234_567_890,
        ] {
            let back = time(slot(ns) as u64);
            assert!(back <= ns && ns - back <= ns / 1_000, "{ns} gave {back}");
        }
    }
}
