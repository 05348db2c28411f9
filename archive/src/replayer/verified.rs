//! The reads of a replay whose recording has sector checksums. No byte enters the log buffer before
//! it has been verified.

use std::{ops::Range, path::PathBuf, task::Poll};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
};

use super::{ReplayAtomics, ReplayEnd, ReplaySettings};
use crate::{
    segment::SegmentName,
    sums::{self, SectorReader},
};

/// The interval at which damaged data is read again.
const RETRY_NS: i64 = 10_000_000;

/// Reads and verifies the ranges of one replay.
#[derive(Debug)]
pub(super) struct VerifiedReads {
    directory: PathBuf,
    /// The maximum length of a read.
    capacity: i64,
    /// How long the replay waits for the repair of a sector.
    repair_timeout_ns: i64,
    /// The position before which every segment has had a checksum file.
    summed_to: i64,
    reader: Option<SectorReader>,
    is_reading: bool,
    /// The position of the damage that the replay waits at, and since when.
    blocked: Option<(i64, i64)>,
    retry_ns: i64,
}

impl VerifiedReads {
    pub(super) fn new(settings: &ReplaySettings, capacity: i64, repair_timeout_ns: i64) -> Self {
        Self {
            directory: settings.directory.clone(),
            summed_to: settings.summed_to,
            capacity,
            repair_timeout_ns,
            reader: None,
            is_reading: false,
            blocked: None,
            retry_ns: i64::MIN,
        }
    }

    pub(super) const fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Starts a read, unless the last one has just met damage. Returns whether it did.
    pub(super) fn begin(
        &mut self,
        segment: SegmentName,
        range: Range<i64>,
        cycle: &mut Cycle<'_>,
    ) -> bool {
        if cycle.now.mono_ns < self.retry_ns {
            return false;
        }
        // A repair may create the files, so they are opened again.
        if self.blocked.is_some()
            || self
                .reader
                .as_ref()
                .is_some_and(|it| it.segment() != segment)
        {
            self.close(FileOps::of(cycle));
        }
        let reader = self
            .reader
            .get_or_insert_with(|| SectorReader::new(&self.directory, segment, self.capacity));
        reader.need_sums(segment.base < self.summed_to);
        reader.begin(range);
        self.is_reading = true;
        true
    }

    /// Takes the completion of the current read, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        match &mut self.reader {
            Some(reader) => reader.ended(completion),
            None => Some(completion),
        }
    }

    /// Advances the read. Returns the bytes before any damage, if they reach the position `needed`.
    pub(super) fn poll(
        &mut self,
        needed: i64,
        words: &ReplayAtomics,
        cycle: &mut Cycle<'_>,
    ) -> Result<Option<&[u8]>, ReplayEnd> {
        let Some(reader) = &mut self.reader else {
            return Ok(None);
        };
        let Poll::Ready(read) = reader.poll(cycle) else {
            return Ok(None);
        };
        read.map_err(|failure| ReplayEnd::Failed(format!("opening a segment: {failure}")))?;
        self.is_reading = false;
        let (range, damage, now_ns) = (reader.range(), reader.first_damage(), cycle.now.mono_ns);
        words.set_damage(damage.as_ref().map(|it| it.start));
        let Some(damage) = damage.clone().filter(|it| it.start < needed) else {
            self.blocked = None;
            return Ok(Some(
                reader.bytes(range.start..damage.map_or(range.end, |it| it.start)),
            ));
        };
        // Even without a timeout, it reads twice: the recorder may have been writing the entry.
        self.blocked.take_if(|(at, _)| *at != damage.start);
        let (_, since_ns) = *self.blocked.get_or_insert((damage.start, now_ns));
        if now_ns - since_ns > self.repair_timeout_ns {
            return Err(ReplayEnd::Failed(sums::describe(
                &self.directory,
                reader.segment(),
                &damage,
            )));
        }
        self.retry_ns = now_ns + RETRY_NS;
        Ok(None)
    }

    pub(super) fn close(&mut self, files: &mut FileOps) {
        if let Some(mut reader) = self.reader.take() {
            reader.close(files);
        }
    }
}
