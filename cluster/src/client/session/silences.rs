//! Finds the requests that no service has answered, if several report to a window (09 §19.4 O 11).

use std::{collections::VecDeque, ops::RangeInclusive};

/// What the services have reported about a request. A later variant overrules an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Nothing,
    /// A service that repeats its outcomes has none for it.
    Silent,
    Answered,
}

/// What is known of the requests that not all services have passed.
#[derive(Debug, Default)]
pub(super) struct Silences {
    /// The number of the request before the first in `verdicts`.
    base: i64,
    verdicts: VecDeque<Verdict>,
}

impl Silences {
    /// Notes what a service has reported about these requests. All services have passed those up to `received`.
    pub(super) fn note(&mut self, numbers: RangeInclusive<i64>, verdict: Verdict, received: i64) {
        if self.verdicts.is_empty() {
            self.base = received;
        }
        for index in numbers.filter_map(|it| usize::try_from(it - self.base - 1).ok()) {
            self.verdicts
                .resize(self.verdicts.len().max(index + 1), Verdict::Nothing);
            self.verdicts[index] = self.verdicts[index].max(verdict);
        }
    }

    /// Returns the next requests up to `received` for which no service had more than silence.
    pub(super) fn take(&mut self, received: i64) -> Option<RangeInclusive<i64>> {
        let mut pass = |is_silent: bool| {
            while self.base < received
                && self
                    .verdicts
                    .front()
                    .is_some_and(|it| (*it == Verdict::Silent) == is_silent)
            {
                self.verdicts.pop_front();
                self.base += 1;
            }
            self.base
        };
        let (before, last) = (pass(false), pass(true));
        (before < last).then_some(before + 1..=last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_counts_once_all_services_have_passed_it_without_an_answer() {
        let mut silences = Silences::default();
        silences.note(12..=12, Verdict::Answered, 10);
        silences.note(11..=16, Verdict::Silent, 10);
        silences.note(15..=15, Verdict::Answered, 10);
        assert_eq!(silences.take(10), None);
        let taken = [13, 13, 13, 20, 20, 20].map(|received| silences.take(received));
        let expected = [
            Some(11..=11),
            Some(13..=13),
            None,
            Some(14..=14),
            Some(16..=16),
            None,
        ];
        assert_eq!(taken, expected);
    }
}
