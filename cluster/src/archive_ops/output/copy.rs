//! Appends a range of another recording of an output stream to an own one. It stores a message only
//! when the hash after it is confirmed, because a source's checksums may be younger than its damage.

use super::{
    Base, Change, Changes, Extent, Failure, Local, Opening, Reader, Recording, TIMEOUT_NS, Writer,
};
use crate::consensus::output::{Cursor, TERM_LENGTH};

/// The length of the records after which one duty cycle stops reading.
const BATCH_LENGTH: usize = 64 << 10;

/// Where a copy ends, and the hash that the stream has there, if that is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    pub(crate) position: i64,
    pub(crate) hash: Option<i64>,
}

impl From<Cursor> for Goal {
    fn from(cursor: Cursor) -> Self {
        Self {
            position: cursor.position,
            hash: Some(cursor.hash),
        }
    }
}

/// One attempt to extend an own recording. A later one continues after whatever this one has stored.
#[derive(Debug)]
pub(crate) struct VerifiedCopy {
    /// The id of the source's recording, and the position from which it is copied.
    pub(crate) source_id: i64,
    pub(crate) start: i64,
    /// The recording that is extended. Without one, the copy begins a new one.
    extended: Option<Extent>,
    reader: Reader,
    /// The cursor after the last record that was read, or else that of the extended recording.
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
    /// The complete recording, which stays active until it is synced.
    syncing: Option<(Writer, Changes)>,
    recorded: i64,
    progress_ns: i64,
}

impl VerifiedCopy {
    /// Extends `base`. Without one, it begins a recording with the source's first term that has not
    /// `expired`.
    pub(crate) fn new(base: Option<Base>, source: &Extent, expired: i64, now_ns: i64) -> Box<Self> {
        let cursor = base.map(|it| it.cursor);
        let start = cursor.map_or_else(
            || source.start.max(expired & -TERM_LENGTH),
            |it| it.position,
        );
        Box::new(Self {
            source_id: source.id,
            start,
            extended: base.map(|it| it.extent),
            // Only padding can lie between a base's last message and the source's start.
            reader: Reader::at(start.max(source.start), now_ns),
            cursor,
            records: Vec::new(),
            offered: 0,
            confirmed: 0,
            reached: None,
            opening: None,
            writer: None,
            syncing: None,
            recorded: start,
            progress_ns: now_ns,
        })
    }

    /// Returns the length that this attempt has stored.
    pub(crate) const fn stored(&self) -> i64 {
        self.recorded - self.start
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
                let before = self.cursor.unwrap_or(Cursor { position, hash });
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
            agrees = (goal.hash.zip(self.cursor)).is_none_or(|(hash, it)| hash == it.hash);
            (self.confirmed, self.reached) = (self.records.len(), Some(goal.position));
        }
        if work > 0 {
            self.progress_ns = now_ns;
        }
        match self.extended {
            _ if agrees => Ok(work),
            Some(it) if self.end() == self.start => Err(Failure::OtherHistory(it.id)),
            _ => Err(Failure::OtherHash(self.end())),
        }
    }

    /// Returns the position after the last record that was read.
    fn end(&self) -> i64 {
        self.cursor.map_or(self.start, |it| it.position)
    }

    /// Returns whether everything before the goal's position has been handed to the archive.
    pub(crate) fn has_offered(&self, position: i64) -> bool {
        self.reached == Some(position) && self.offered == self.records.len()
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
            let begin = || Opening::new(self.extended.as_ref(), self.start, local.now_ns);
            self.writer = self.opening.get_or_insert_with(begin).poll(local)?;
        }
        let Some(writer) = &mut self.writer else {
            return Ok(None);
        };
        // The opening shares the order, and would keep the recording active.
        self.opening = None;
        let records = self.records.get(self.offered..self.confirmed);
        self.offered += writer.offer(records.unwrap_or_default())?;
        self.recorded = writer.recorded(local.link)?;
        let is_done = self.recorded >= self.end() && self.has_offered(goal.position);
        Ok(self.writer.take_if(|_| is_done))
    }

    /// Reads and writes a range that ends with the copy. Returns the work count, or `None` once the own
    /// recording has every whole message of the range on disk. No replay of the own log makes those again.
    pub(crate) fn fetch(
        &mut self,
        source: &mut Recording<'_>,
        local: &mut Local<'_>,
        goal: Goal,
    ) -> Result<Option<usize>, Failure> {
        if let Some((_, sync)) = &mut self.syncing {
            return Ok((!sync.poll(local)?).then_some(0));
        }
        let work = self.read(source, goal, local.now_ns)?;
        if self.reached.is_some() && self.end() == self.start {
            return Ok(None);
        }
        if let Some(writer) = self.write(local, goal)? {
            let sync = Changes::of([Change::Sync(writer.id)]);
            self.syncing = Some((writer, sync));
            return Ok(Some(work + 1));
        }
        Ok(Some(work))
    }
}
