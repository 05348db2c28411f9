//! Appends the live recording of an output stream to the one before it, which then takes its place.
//! It stores a message only when the hash after it is confirmed.

use super::{Base, Failure, Local, Opening, Reader, Recording, TIMEOUT_NS, Writer};
use crate::consensus::output::Cursor;

/// The length of the records after which one duty cycle stops reading.
const BATCH_LENGTH: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Join {
    base: Base,
    reader: Reader,
    /// The cursor after the last record that was read, or else that of the base.
    cursor: Cursor,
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

impl Join {
    /// Extends `base`, which must lead to the first hash of the live recording.
    pub(crate) fn new(base: Base, live_start: i64, now_ns: i64) -> Box<Self> {
        Box::new(Self {
            base,
            reader: Reader::at(base.cursor.position.max(live_start), now_ns),
            cursor: base.cursor,
            records: Vec::new(),
            offered: 0,
            confirmed: 0,
            reached: None,
            opening: None,
            writer: None,
            progress_ns: now_ns,
        })
    }

    /// Reads the next records, unless earlier ones wait. The goal may advance between calls.
    pub(crate) fn read(
        &mut self,
        live: &mut Recording<'_>,
        goal: Cursor,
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
            work = reader.poll(live, goal.position, now_ns, |record, [_, end]| {
                let after = self.cursor.after(record.message);
                agrees = self.cursor.hash == record.hash && after.position == end;
                if agrees {
                    (self.cursor, self.confirmed) = (after, self.records.len());
                    record.append_to(&mut self.records);
                }
                agrees && self.confirmed < BATCH_LENGTH
            })?;
        }
        if agrees && self.reader.has_reached(goal.position) {
            agrees = goal.hash == self.cursor.hash;
            (self.confirmed, self.reached) = (self.records.len(), Some(goal.position));
        }
        if work > 0 {
            self.progress_ns = now_ns;
        }
        match agrees {
            true => Ok(work),
            false if self.cursor == self.base.cursor => {
                Err(Failure::OtherHistory(self.base.extent.id))
            }
            false => Err(Failure::OtherHash(self.cursor.position)),
        }
    }

    /// Returns whether everything before the goal has been handed to the archive.
    pub(crate) fn has_offered(&self, goal: Cursor) -> bool {
        self.reached == Some(goal.position) && self.offered == self.records.len()
    }

    /// Stores the confirmed records. Returns the recording once it has everything before the goal.
    pub(crate) fn write(
        &mut self,
        local: &mut Local<'_>,
        goal: Cursor,
    ) -> Result<Option<Writer>, Failure> {
        if local.now_ns - self.progress_ns > TIMEOUT_NS {
            return Err(Failure::Timeout("the archive to record the copy"));
        }
        if self.writer.is_none() && (self.confirmed > 0 || self.reached.is_some()) {
            let Base { extent, cursor } = self.base;
            let begin = || Opening::new(Some(&extent), cursor.position, local.now_ns);
            self.writer = self.opening.get_or_insert_with(begin).poll(local)?;
        }
        let Some(writer) = &mut self.writer else {
            return Ok(None);
        };
        // The opening shares the order, and would keep the recording active.
        self.opening = None;
        let records = self.records.get(self.offered..self.confirmed);
        self.offered += writer.offer(records.unwrap_or_default())?;
        let is_recorded = writer.recorded(local.link)? >= self.cursor.position;
        let is_done = is_recorded && self.has_offered(goal);
        Ok(self.writer.take_if(|_| is_done))
    }
}
