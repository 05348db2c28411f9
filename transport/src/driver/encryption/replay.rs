//! The window of recent counters with which a link detects replays, after RFC 6479.

/// The number of counters that the window remembers.
const WINDOW: u32 = 8_192;
/// One word more than the window needs, so that advancing it clears only whole words.
const WORDS: u32 = WINDOW / 64 + 1;

/// A ring of bits, one for each recent counter.
pub(crate) struct ReplayWindow {
    seen: [u64; WORDS as usize],
    highest: u32,
}

impl ReplayWindow {
    /// Returns a window in which all counters before `first` count as seen.
    pub(super) fn starting_at(first: u32) -> Self {
        let mut seen = [u64::MAX; WORDS as usize];
        seen[(first / 64 % WORDS) as usize] = (1 << (first % 64)) - 1;
        Self {
            seen,
            highest: first,
        }
    }

    pub(super) fn highest(&self) -> u32 {
        self.highest
    }

    /// Returns whether `counter` is neither recorded nor too old to tell.
    pub(super) fn is_fresh(&self, counter: u32) -> bool {
        let is_seen = self.seen[(counter / 64 % WORDS) as usize] >> (counter % 64) & 1 == 1;
        counter > self.highest || (self.highest - counter < WINDOW && !is_seen)
    }

    /// Records a fresh counter, after its datagram has been authenticated.
    pub(super) fn record(&mut self, counter: u32) {
        if counter > self.highest {
            for word in (self.highest / 64 + 1..=counter / 64).take(WORDS as usize) {
                self.seen[(word % WORDS) as usize] = 0;
            }
            self.highest = counter;
        }
        self.seen[(counter / 64 % WORDS) as usize] |= 1 << (counter % 64);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(super::super::property_config())]

        #[test]
        fn the_window_agrees_with_a_set_of_all_counters(
            start in prop_oneof![Just(0), Just(9_000), Just(u32::MAX - 30_000)],
            steps in prop::collection::vec(
                prop_oneof![-3..70, -8_260..-8_120, 8_120..8_330, Just(20_000)],
                0..100,
            ),
        ) {
            let (mut window, mut all) = (ReplayWindow::starting_at(start), BTreeSet::new());
            for step in steps {
                let highest = all.last().copied();
                let counter = highest.unwrap_or(start).saturating_add_signed(step);
                let behind = highest.unwrap_or(start).saturating_sub(counter);
                let is_recent = behind < WINDOW && counter >= start;
                prop_assert_eq!(window.is_fresh(counter), is_recent && !all.contains(&counter));
                if window.is_fresh(counter) {
                    window.record(counter);
                    all.insert(counter);
                }
            }
        }
    }
}
