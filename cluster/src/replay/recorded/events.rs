//! Reads the events of a recorded log in order, and verifies each before it is handed out.

use std::ops::Range;

use taranis_archive::client::{ReadError, RecordingReader};

use super::{
    RecordedLog,
    batch::Batch,
    error::ReplayError,
    event::{Event, EventKind},
};

/// The number of bytes that are compared with their checksums at once.
const CHUNK: i64 = 256 << 10;

/// A reader of the events of a [`RecordedLog`]. Its memory does not grow with the log.
#[derive(Debug)]
#[non_exhaustive]
pub struct Events {
    log: RecordedLog,
    /// `None` while the directories have no log.
    reader: Option<RecordingReader>,
    /// The position up to which the checksums have been compared, and the damage that they show.
    verified: i64,
    damage: Option<Range<i64>>,
    batch: Batch,
    /// The error that follows the batch.
    failure: Option<ReadError>,
    event: Event,
    /// Whether `event` has been read from the log, but not handed out.
    is_pending: bool,
}

impl Events {
    /// Creates a reader that starts at `position`, where a frame begins, and at the cluster time `time`.
    pub(super) fn new(log: &RecordedLog, position: i64, time: i64) -> Result<Self, ReplayError> {
        let mut events = Self {
            log: log.clone(),
            reader: None,
            verified: position,
            damage: None,
            batch: Batch::default(),
            failure: None,
            event: Event::at(position, time, EventKind::Snapshot),
            is_pending: false,
        };
        events.attach()?;
        Ok(events)
    }

    /// Returns the next event, or `None` at the end.
    ///
    /// # Errors
    /// [`ReplayError::Damaged`] if the event cannot be trusted. All events before it were returned.
    #[inline]
    pub fn read(&mut self) -> Result<Option<&Event>, ReplayError> {
        Ok(self.read_before(i64::MAX)?.map(|(event, _)| event))
    }

    /// Reads the directories again, so that [`Self::read`] continues with what a running node has
    /// added. Returns `false` if no more events can follow, because a limit has been reached.
    ///
    /// # Errors
    /// Fails like [`RecordedLog::open`], or if the node has purged the next events.
    pub fn refresh(&mut self) -> Result<bool, ReplayError> {
        self.log.files = self.log.files.reread(self.position())?;
        self.attach()?;
        let has_more = self.batch.has_next() || self.position() < self.log.until_position;
        Ok(!self.is_pending && has_more)
    }

    /// Returns the next event with its encoded entry, if it ends before `position`.
    #[inline]
    pub(crate) fn read_before(
        &mut self,
        position: i64,
    ) -> Result<Option<(&Event, &[u8])>, ReplayError> {
        if !self.is_pending && !self.advance()? {
            return Ok(None);
        }
        let (event, log) = (&self.event, &self.log);
        self.is_pending = event.position >= position
            || event.position > log.until_position
            || event.time > log.until_time;
        Ok((!self.is_pending).then_some((event, self.batch.current())))
    }

    fn position(&self) -> i64 {
        let reader = self.reader.as_ref();
        reader.map_or(self.event.position, RecordingReader::position)
    }

    /// Lets the reader go as far as the files do.
    fn attach(&mut self) -> Result<(), ReplayError> {
        let (position, files) = (self.position(), &self.log.files);
        let Some(recording) = files.log().filter(|_| position <= files.end) else {
            return Ok(());
        };
        self.log.ensure_kept(position)?;
        let failed = |cause| files.damaged(recording, position..files.end, cause);
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => none.insert(files.reader(recording, position)?),
        };
        reader.advance_limit(files.end).map_err(failed)
    }

    /// Decodes the next entry, and returns whether there is one.
    #[inline]
    fn advance(&mut self) -> Result<bool, ReplayError> {
        if !self.batch.has_next() && !self.fill()? {
            return Ok(false);
        }
        let (begin, (position, end)) = (self.event.entry_end, self.batch.next_positions());
        if end > self.verified {
            self.verify(end)?;
        }
        let decoded = self.event.decode(self.batch.advance(), position, end);
        let failed = |cause| self.log.files.damaged_log(begin, Some(end), cause);
        decoded.map(|()| true).map_err(failed)
    }

    /// Reads the next batch of entries, and returns whether there is any.
    #[inline(never)]
    fn fill(&mut self) -> Result<bool, ReplayError> {
        let limit = self.log.limit();
        loop {
            let begin = self.position();
            let (Some(reader), true) = (&mut self.reader, begin < limit) else {
                return Ok(false);
            };
            if let Some(cause) = self.failure.take() {
                // The sector checksums locate the damage, which may lie anywhere in the next frame.
                self.verify(begin + self.log.files.log().map_or(1, |it| it.mtu_length.into()))?;
                return Err(self.log.files.damaged_log(begin, None, cause));
            }
            self.failure = self.batch.fill(reader, limit).err();
            if self.batch.has_next() || self.failure.is_none() && reader.position() == begin {
                return Ok(self.batch.has_next());
            }
        }
    }

    /// Compares the log with its checksums, at least up to `end`.
    #[cold]
    fn verify(&mut self, end: i64) -> Result<(), ReplayError> {
        let files = &self.log.files;
        let Some(recording) = files.log() else {
            return Ok(());
        };
        if self.damage.is_none() {
            let range = self.verified..(end + CHUNK).min(files.end);
            self.damage = files.first_damage(recording, range.clone())?;
            self.verified = self.damage.as_ref().map_or(range.end, |it| it.start);
        }
        match self.damage.clone().filter(|damage| damage.start < end) {
            Some(damage) => Err(files.mismatch(recording, damage)),
            None => Ok(()),
        }
    }
}
