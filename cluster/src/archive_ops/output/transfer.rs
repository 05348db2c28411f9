//! Copies a range of an output stream into the own archive. It stores a message only when the hash
//! after it is confirmed, so a later transfer can resume from whatever it has stored.

use super::{Base, Extent, Failure, Local, Opening, Reader, Recording, TIMEOUT_NS, Writer};
use crate::consensus::output::{Cursor, TERM_LENGTH};

/// The length of the records after which one duty cycle stops reading.
const BATCH_LENGTH: usize = 64 << 10;

/// Where a transfer ends, and the hash there, if it is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    pub(crate) position: i64,
    pub(crate) hash: Option<i64>,
}

impl From<Cursor> for Goal {
    fn from(Cursor { position, hash }: Cursor) -> Self {
        let hash = Some(hash);
        Self { position, hash }
    }
}

#[derive(Debug)]
pub(crate) struct Transfer {
    base: Option<Base>,
    reader: Reader,
    /// The position at which the first record is written.
    pub(crate) start: i64,
    /// The cursor after the last record that was read, or else that of the base.
    cursor: Option<Cursor>,
    /// The records that were read. Those before `offered` are stored, and those before `confirmed`
    /// may be.
    records: Vec<u8>,
    offered: usize,
    confirmed: usize,
    /// The position of the last goal that was reached.
    reached: Option<i64>,
    opening: Option<Opening>,
    writer: Option<Writer>,
    progress_ns: i64,
}

impl Transfer {
    /// Extends `base`, which the source must continue. Without one, it begins a recording with the
    /// source's first term that has not `expired`.
    pub(crate) fn new(base: Option<Base>, source: &Extent, expired: i64, now_ns: i64) -> Box<Self> {
        let first = source.start.max(expired & -TERM_LENGTH);
        let start = base.map_or(first, |it| it.cursor.position);
        Box::new(Self {
            base,
            reader: Reader::at(start.max(source.start), now_ns),
            start,
            cursor: base.map(|it| it.cursor),
            records: Vec::new(),
            offered: 0,
            confirmed: 0,
            reached: None,
            opening: None,
            writer: None,
            progress_ns: now_ns,
        })
    }

    /// Returns the position after the last message that was read.
    pub(crate) fn position(&self) -> i64 {
        self.cursor.map_or(self.start, |it| it.position)
    }

    /// Reads the next records, unless earlier ones wait. The goal may advance between calls.
    pub(crate) fn read(
        &mut self,
        source: &mut Recording<'_>,
        goal: Goal,
        now_ns: i64,
    ) -> Result<usize, Failure> {
        if self.offered < self.confirmed {
            return Ok(0);
        }
        self.records.drain(..self.offered);
        (self.offered, self.confirmed) = (0, 0);
        let (mut work, mut agrees) = (0, true);
        if !self.reader.has_reached(goal.position) {
            let reader = &mut self.reader;
            work = reader.poll(source, goal.position, now_ns, |record, [position, end]| {
                let hash = record.hash;
                let before = *self.cursor.get_or_insert(Cursor { position, hash });
                let after = before.after(record.message);
                agrees = before.hash == hash && after.position == end;
                if agrees {
                    (self.cursor, self.confirmed) = (Some(after), self.records.len());
                    record.append_to(&mut self.records);
                }
                agrees && self.confirmed < BATCH_LENGTH
            })?;
        }
        if agrees && self.reader.has_reached(goal.position) {
            let hashes = goal.hash.zip(self.cursor);
            agrees = hashes.is_none_or(|(hash, cursor)| hash == cursor.hash);
            (self.confirmed, self.reached) = (self.records.len(), Some(goal.position));
        }
        if work > 0 {
            self.progress_ns = now_ns;
        }
        match self.base {
            _ if agrees => Ok(work),
            Some(base) if self.position() == self.start => {
                Err(Failure::OtherHistory(base.extent.id))
            }
            _ => Err(Failure::OtherHash(self.position())),
        }
    }

    /// Returns whether everything before the goal has been handed to the archive.
    pub(crate) fn has_offered(&self, goal: Goal) -> bool {
        self.reached == Some(goal.position) && self.offered == self.records.len()
    }

    /// Stores the confirmed records. Returns the recording once it has everything before the goal.
    pub(crate) fn write(
        &mut self,
        local: &mut Local<'_>,
        goal: Goal,
    ) -> Result<Option<Writer>, Failure> {
        if local.now_ns - self.progress_ns > TIMEOUT_NS {
            return Err(Failure::Timeout("the archive to record the copy"));
        }
        if self.writer.is_none() && (self.confirmed > 0 || self.reached.is_some()) {
            let extended = self.base.as_ref().map(|it| &it.extent);
            let begin = || Opening::new(extended, self.start, local.now_ns);
            self.writer = self.opening.get_or_insert_with(begin).poll(local)?;
        }
        let Some(writer) = &mut self.writer else {
            return Ok(None);
        };
        // The opening shares the order, and would keep the recording active.
        self.opening = None;
        let records = self.records.get(self.offered..self.confirmed);
        self.offered += writer.offer(records.unwrap_or_default())?;
        let is_done = writer.recorded(local.link)? >= self.position() && self.has_offered(goal);
        Ok(self.writer.take_if(|_| is_done))
    }
}
