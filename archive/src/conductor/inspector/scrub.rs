//! The schedule of the scrub, which rereads all recordings at a bounded rate.

use std::{collections::VecDeque, ops::Range};

use taranis_runtime::clock::Now;

use super::{
    files::{Files, RETRY_NS},
    place::{Place, Progress},
};
use crate::sums::{CHUNK, SECTOR, SectorReader, Verdict};

/// The longest time from the archive's start to its first pass.
const FIRST_NS: i64 = 60_000_000_000;
const NS_PER_MS: i64 = 1_000_000;
/// Each read holds up the thread's other agents in proportion to its length. Reads are therefore
/// as short as this many per second allow, which any disk can serve.
const READS_PER_SECOND: u64 = 256;
/// A shorter read would take hardly less time.
const SHORTEST_READ: u64 = 32 << 10;

/// The pause after a file could not be opened.
const FAILURE_PAUSE_NS: i64 = 1_000_000_000;

/// How often and how fast an archive rereads its recordings.
#[derive(Clone, Copy, Debug)]
pub struct ScrubSettings {
    /// The time between the starts of two passes, or 0 for passes only on request.
    pub interval_ns: i64,
    /// The most bytes read per second.
    pub rate: u64,
}

impl ScrubSettings {
    /// Returns the length of a read, which is a power of two.
    fn read_length(self) -> i64 {
        let length = (self.rate / READS_PER_SECOND).clamp(SHORTEST_READ, CHUNK.cast_unsigned());
        length.next_power_of_two().cast_signed()
    }
}

#[derive(Debug)]
pub(super) struct Scrub {
    settings: ScrubSettings,
    next_pass_ns: i64,
    /// The epoch time at which the current or the next pass is due. Only the next process acts on it.
    due_ms: Option<i64>,
    next_read_ns: i64,
    /// What remains of the current pass, which covers the data that existed at its start.
    pass: Option<VecDeque<(i64, Range<i64>)>>,
    /// Where the latest pass is, or was when it was interrupted. The next one begins there.
    place: Place,
    /// The number of operators' requests at the start of the latest pass.
    requests: i64,
    /// The recording id and the range that the pass is reading.
    reading: Option<(i64, Range<i64>)>,
    /// The number of bytes without checksums that the latest pass has met.
    unverified: i64,
}

/// What the scrub does next.
pub(super) enum Next {
    Wait,
    Read(i64, Range<i64>),
    /// A pass has ended, which began after this number of requests.
    Finish(i64),
}

impl Scrub {
    /// A stored due time can only bring the first pass forward, so one from a wrong clock postpones nothing.
    pub(super) fn new(settings: ScrubSettings, stored: Progress, now: Now) -> Self {
        let left_ms = (stored.due_ms).map_or(i64::MAX, |ms| ms.saturating_sub(now.epoch_ms()));
        let left_ns = left_ms.saturating_mul(NS_PER_MS);
        let wait_ns = (settings.interval_ns > 0)
            .then(|| left_ns.clamp(0, settings.interval_ns.min(FIRST_NS)));
        Self {
            settings,
            next_pass_ns: wait_ns.map_or(i64::MAX, |ns| now.mono_ns + ns),
            due_ms: wait_ns.map(|ns| now.epoch_ms() + ns / NS_PER_MS),
            next_read_ns: 0,
            pass: None,
            place: stored.place,
            requests: 0,
            reading: None,
            unverified: 0,
        }
    }

    pub(super) const fn requests(&self) -> i64 {
        self.requests
    }

    pub(super) const fn progress(&self) -> Progress {
        Progress {
            place: self.place,
            due_ms: self.due_ms,
        }
    }

    pub(super) const fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    pub(super) const fn due_ns(&self) -> i64 {
        if self.pass.is_some() {
            self.next_read_ns
        } else {
            self.next_pass_ns
        }
    }

    pub(super) const fn unverified(&self) -> i64 {
        self.unverified
    }

    /// Takes the pass's read if `reader` has made it, and not a recheck.
    fn take_read(&mut self, reader: &SectorReader) -> Option<(i64, Range<i64>)> {
        let read = (reader.segment().recording_id, reader.range());
        self.reading.take_if(|it| *it == read)
    }

    /// Counts the bytes of a read that have no checksums.
    pub(super) fn on_read(&mut self, reader: &SectorReader) {
        if let Some((_, range)) = self.take_read(reader) {
            let unchecked = reader.verdicts().filter(|it| it.1 == Verdict::Unchecked);
            let lengths = unchecked.map(|(at, _)| range.end.min(at + SECTOR) - range.start.max(at));
            self.unverified += lengths.sum::<i64>();
        }
    }

    /// Moves the rest of a segment that could not be opened to the end of the pass, which does not end
    /// until it has been read.
    pub(super) fn postpone(&mut self, reader: &SectorReader, files: &Files<'_>, now_ns: i64) {
        let (Some((id, read)), Some(pass)) = (self.take_read(reader), &mut self.pass) else {
            return;
        };
        if let (Some((_, rest)), Some(recording)) = (pass.front_mut(), files.catalog.get(id)) {
            let end = rest
                .end
                .min(recording.geometry.next_base(reader.segment().base));
            rest.start = end;
            pass.push_back((id, read.start..end));
        }
        self.next_read_ns = now_ns + FAILURE_PAUSE_NS;
    }

    /// Takes the next step. A new request restarts the pass, which then ends at its current place.
    pub(super) fn next(&mut self, files: &Files<'_>, requests: i64, now: Now) -> Next {
        let now_ns = now.mono_ns;
        if requests != self.requests || self.pass.is_none() && now_ns >= self.next_pass_ns {
            let all = files.catalog.from(i64::MIN).filter_map(|it| {
                Some((it.id, it.start_position..files.recorders.max_position(it)?))
            });
            let (pass, others): (VecDeque<_>, _) = all.partition(|it| files.extent(it.0).is_some());
            self.unverified = others.iter().map(|(_, it)| it.end - it.start).sum();
            self.pass = Some(beginning_at(self.place, pass));
            (self.requests, self.next_read_ns) = (requests, now_ns);
            if self.settings.interval_ns > 0 {
                self.next_pass_ns = now_ns.saturating_add(self.settings.interval_ns);
            }
        }
        let Some(pass) = self.pass.as_mut().filter(|_| now_ns >= self.next_read_ns) else {
            return Next::Wait;
        };
        while let Some((id, rest)) = pass.front_mut() {
            if !files.is_readable(*id, rest.end) {
                self.next_read_ns = now_ns + RETRY_NS;
                return Next::Wait;
            }
            if let Some(mut range) = files
                .extent(*id)
                .and_then(|it| it.first_chunk(rest.clone()))
            {
                let most = self.settings.read_length();
                range.end = range.end.min((range.start & -most) + most);
                rest.start = range.end;
                let length = (range.end - range.start).cast_unsigned();
                self.next_read_ns = now_ns
                    .saturating_add_unsigned(length * 1_000_000_000 / self.settings.rate.max(1));
                self.reading = Some((*id, range.clone()));
                self.place = Place {
                    recording_id: *id,
                    position: range.start,
                };
                return Next::Read(*id, range);
            }
            pass.pop_front();
        }
        (self.pass, self.place) = (None, Place::default());
        let left_ms = self.next_pass_ns.saturating_sub(now_ns) / NS_PER_MS;
        self.due_ms = self.due_ms.map(|_| now.epoch_ms() + left_ms);
        Next::Finish(self.requests)
    }
}

/// Moves the parts of the recordings that lie before `place` to the end.
fn beginning_at(place: Place, pass: VecDeque<(i64, Range<i64>)>) -> VecDeque<(i64, Range<i64>)> {
    let (mut first, mut last) = (VecDeque::new(), Vec::new());
    for (id, range) in pass {
        let position = place.position & -SECTOR;
        if id == place.recording_id && range.start < position && position < range.end {
            first.push_back((id, position..range.end));
            last.push((id, range.start..position));
        } else if id < place.recording_id {
            last.push((id, range));
        } else {
            first.push_back((id, range));
        }
    }
    first.extend(last);
    first
}
