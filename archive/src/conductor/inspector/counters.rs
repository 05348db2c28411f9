//! The counters that show damage, repairs and scrubs. Their key is the archive id.

use taranis_transport::client::Aeron;

use crate::gauge::Gauge;

/// A counter of an archive with checksums. The value is its type id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntegrityCounter {
    /// The length of the sectors that are known to be damaged now.
    DamagedBytes = 2_150,
    /// The length of all damaged sectors that were found since the archive started.
    FoundBytes,
    /// The length of those that have since been rewritten, or deleted because they were not needed.
    RepairedBytes,
    /// When the last scrub ended, in epoch milliseconds, or 0 if none has since the archive started.
    LastScrub,
    /// A tool increments this to start a scrub.
    ScrubRequests,
    /// The value of `ScrubRequests` at the start of the last scrub that has ended.
    ScrubRequestsDone,
    /// The length of the data that the last scrub could not verify, because it has no checksums.
    UnverifiedBytes,
}

const LABELS: [&str; 7] = [
    "Archive damaged bytes",
    "Archive damaged bytes found",
    "Archive damaged bytes repaired",
    "Archive last scrub in epoch ms",
    "Archive scrub requests",
    "Archive scrub requests done",
    "Archive unverified bytes",
];

/// The counters with their values, in the order of their type ids.
#[derive(Debug)]
pub(super) struct Counters([(Gauge, i64); LABELS.len()]);

impl Counters {
    pub(super) fn add(aeron: &Aeron, archive_id: i64) -> Self {
        let (key, suffix) = (
            archive_id.to_le_bytes(),
            super::super::counters::suffix(archive_id),
        );
        Self(std::array::from_fn(|at| {
            let type_id = IntegrityCounter::DamagedBytes as i32 + at as i32;
            (Gauge::add(aeron, type_id, &key, LABELS[at], &suffix), 0)
        }))
    }

    const fn index(counter: IntegrityCounter) -> usize {
        counter as usize - IntegrityCounter::DamagedBytes as usize
    }

    pub(super) const fn value(&mut self, counter: IntegrityCounter) -> &mut i64 {
        &mut self.0[Self::index(counter)].1
    }

    #[inline]
    pub(super) fn scrub_requests(&self) -> i64 {
        self.0[Self::index(IntegrityCounter::ScrubRequests)].0.get()
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.iter().any(|(gauge, _)| gauge.is_pending())
    }

    /// Publishes the values that have changed, the end of a scrub after its findings.
    pub(super) fn show(&mut self) {
        let (gauge, value) = &mut self.0[Self::index(IntegrityCounter::UnverifiedBytes)];
        gauge.show(*value);
        for (gauge, value) in &mut self.0 {
            gauge.show(*value);
        }
    }
}
