//! The damage, repairs and scrubs of an archive with checksums, and the output that a member lacks,
//! read from their driver's counters.

use taranis_archive::conductor::{REFUSES_RECORDINGS, inspector::IntegrityCounter};
use taranis_runtime::mem::counters::{AtomicCounter, Counter, CountersReader};
use taranis_transport::{
    counters::type_id,
    tools::sample::{Reading, Sample},
};

use super::progress::{ago, size};
use crate::consensus::output::{AWAITED_BYTES, Gap, MISSING_BYTES};

/// Why a node that lacks the counters cannot scrub.
pub(crate) const NO_CHECKSUMS: &str = "it has no running archive with checksums; \
    integrity.checksums is off, or it runs Java";

/// What an archive has found since it started. The lengths are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Integrity {
    pub(crate) damaged: i64,
    pub(crate) found: i64,
    pub(crate) repaired: i64,
    /// The data without checksums that the last scrub has met.
    pub(crate) unverified: i64,
    pub(crate) scrub_age_ms: Option<i64>,
    pub(crate) requests: i64,
    pub(crate) requests_done: i64,
}

impl Integrity {
    fn read(value: impl Fn(IntegrityCounter) -> Option<i64>, now_ms: i64) -> Option<Self> {
        // The archive writes the end of a scrub after its findings, so read that first.
        let requests_done = value(IntegrityCounter::ScrubRequestsDone)?;
        let ended_ms = value(IntegrityCounter::LastScrub)?;
        Some(Self {
            damaged: value(IntegrityCounter::DamagedBytes)?,
            found: value(IntegrityCounter::FoundBytes)?,
            repaired: value(IntegrityCounter::RepairedBytes)?,
            unverified: value(IntegrityCounter::UnverifiedBytes).unwrap_or(0),
            scrub_age_ms: (ended_ms > 0).then(|| now_ms.saturating_sub(ended_ms).max(0)),
            requests: value(IntegrityCounter::ScrubRequests)?,
            requests_done,
        })
    }

    /// Returns the figures of the archive that owns the counter `archive`.
    pub(super) fn in_sample(sample: &Sample, archive: &Reading) -> Option<Self> {
        Self::read(
            |it| sampled(sample, archive, it as i32),
            sample.at.epoch_ms(),
        )
    }

    /// Describes the last scrub and the findings, if there are any.
    pub(crate) fn summary(self) -> Option<String> {
        let age = self.scrub_age_ms.map(ago);
        if self.found == 0 {
            return age;
        }
        let (found, repaired) = (size(self.found), size(self.repaired));
        let age = age.as_deref().unwrap_or("none yet");
        Some(format!("{age} ({found} found, {repaired} repaired)"))
    }

    /// Describes the data that a scrub cannot verify, if there is any.
    pub(crate) fn unverified_text(self) -> Option<String> {
        let text = || {
            format!(
                "{} have no checksums, and are not verified",
                size(self.unverified)
            )
        };
        (self.unverified > 0).then(text)
    }

    /// Describes the damage that is not repaired, and what to do.
    pub(crate) fn problem(self) -> Option<String> {
        let advice = "keep its files, which its log names, and start any member that is down";
        (self.damaged > 0).then(|| format!("{} damaged; {advice}", size(self.damaged)))
    }
}

impl Gap {
    /// `total` returns the sum of the member's counters of a type.
    pub(super) fn read(total: impl Fn(i32) -> i64) -> Self {
        Self {
            missing: total(MISSING_BYTES),
            awaited: total(AWAITED_BYTES),
        }
    }

    /// Describes the gap, if there is one.
    pub(crate) fn problem(self) -> Option<String> {
        let advice = match self.awaited {
            1.. => "",
            _ => ", which no member supplies; start any member that is down",
        };
        (self.missing > 0).then(|| format!("lacks {} of output{advice}", size(self.missing)))
    }
}

/// Returns a value of the archive that owns the counter `archive`.
pub(crate) fn sampled(sample: &Sample, archive: &Reading, type_id: i32) -> Option<i64> {
    let mut all = sample.of_type(type_id);
    Some(all.find(|it| it.owner_id == archive.owner_id)?.value)
}

/// The counters of one run of an archive. They are identified by its client, because a killed
/// archive's counters stay for some time, and may have its successor's archive id.
pub(crate) struct ArchiveCounters<'a> {
    counters: &'a CountersReader,
    owner_id: i64,
}

impl<'a> ArchiveCounters<'a> {
    /// Finds the driver's only archive, or else the one with which this client has a session.
    pub(super) fn used_by(counters: &'a CountersReader, client_id: i64) -> Option<Self> {
        let of = |type_id| counters.iter().filter(move |it| it.type_id() == type_id);
        let archives = || of(type_id::ARCHIVE_CONTROL_SESSIONS).map(|it| it.owner_id());
        let owner_id = if archives().count() == 1 {
            archives().next()
        } else {
            // A session's label has the session id of the publication of its requests.
            let own = of(type_id::PUBLISHER_LIMIT).filter(|it| it.owner_id() == client_id);
            let ids = own.filter_map(|it| Some(i32::from_le_bytes(*it.key()[8..].first_chunk()?)));
            let words: Vec<_> = ids.map(|id| format!(" sessionId={id} ")).collect();
            let sessions = of(type_id::ARCHIVE_CONTROL_SESSION);
            let own = sessions.filter(|it| words.iter().any(|word| it.label().contains(word)));
            own.map(|it| it.owner_id()).max()
        }?;
        Some(Self { counters, owner_id })
    }

    /// Returns whether the archive refuses recordings, because it has as many as it may.
    pub(crate) fn refuses_recordings(&self) -> bool {
        let mut own = self
            .counters
            .iter()
            .filter(|it| it.owner_id() == self.owner_id);
        own.any(|it| it.type_id() == REFUSES_RECORDINGS && it.value() != 0)
    }

    fn find(&self, which: IntegrityCounter) -> Option<Counter<'a>> {
        let mut all = self.counters.iter();
        all.find(|it| it.type_id() == which as i32 && it.owner_id() == self.owner_id)
    }

    pub(crate) fn integrity(&self, now_ms: i64) -> Option<Integrity> {
        Integrity::read(|which| Some(self.find(which)?.value()), now_ms)
    }

    /// Starts a scrub, and returns whether the archive has checksums.
    pub(crate) fn request_scrub(&self) -> bool {
        let found = self.find(IntegrityCounter::ScrubRequests);
        let requests = found.and_then(|it| AtomicCounter::find(self.counters, it.id()));
        requests.map(|it| it.increment()).is_some()
    }
}
