//! The writes of a running node to its record.
//!
//! Each component holds a [`Part`], and the node's owner of the files carries the changed parts into the next
//! write. One write is in progress at a time.

use taranis_runtime::io::{BlockingOps, Completion, FileOps};

use super::{
    FILE_NAME, Record,
    copy::{Head, Image, Slots},
};
use crate::storage::file_writer::{AsyncFile, FileWriter, WriteFailed};

/// A value in the record, as the component that owns it has set it.
#[derive(Debug, Default)]
pub struct Part<T> {
    value: T,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Stored,
    Changed,
    /// The write with this sequence number has it.
    Carried(u64),
}

impl<T: PartialEq> Part<T> {
    /// Returns a part whose value the record has already.
    pub(crate) const fn stored(value: T) -> Self {
        Self {
            value,
            progress: Progress::Stored,
        }
    }

    /// Returns the value as it will be once it [is stored](Self::is_stored).
    pub(crate) const fn get(&self) -> &T {
        &self.value
    }

    pub(crate) fn set(&mut self, value: T) {
        if value != self.value {
            (self.value, self.progress) = (value, Progress::Changed);
        }
    }

    #[inline]
    pub(crate) const fn is_stored(&self) -> bool {
        matches!(self.progress, Progress::Stored)
    }
}

/// The writer of both copies.
///
/// # Threading
/// It is owned by a single agent.
#[derive(Debug)]
pub struct RecordWriter {
    /// The record with all parts that have been carried.
    record: Record,
    has_changed: bool,
    /// The head of the last write that has begun, with that write's checksum as `previous`.
    head: Head,
    /// The archive's copy comes first.
    copies: Vec<(Slots, FileWriter<()>)>,
    /// The write in progress, and the number of copies that have it.
    writing: Option<(Image, usize)>,
}

impl RecordWriter {
    pub(super) fn new(record: Record, head: Head, slots: impl Iterator<Item = Slots>) -> Self {
        let with_writer = |it: Slots| {
            let writer = FileWriter::at(it.path.clone(), FILE_NAME);
            (it, writer)
        };
        Self {
            record,
            has_changed: false,
            head,
            copies: slots.map(with_writer).collect(),
            writing: None,
        }
    }

    pub(crate) const fn record(&self) -> &Record {
        &self.record
    }

    /// Has `put` enter a changed part into the next write. The part is stored once both copies have it.
    #[inline]
    pub(crate) fn carry<T: Clone>(&mut self, part: &mut Part<T>, put: impl FnOnce(&mut Record, T)) {
        self.carry_into(self.copies.len(), part, put);
    }

    /// Like [`Self::carry`], for a value of which one copy is enough: another file has it too, or it only
    /// concerns the archive that has the first copy.
    #[inline]
    pub(crate) fn carry_into_first<T: Clone>(
        &mut self,
        part: &mut Part<T>,
        put: impl FnOnce(&mut Record, T),
    ) {
        self.carry_into(1, part, put);
    }

    #[inline]
    fn carry_into<T: Clone>(
        &mut self,
        copies: usize,
        part: &mut Part<T>,
        put: impl FnOnce(&mut Record, T),
    ) {
        match part.progress {
            Progress::Stored => {}
            Progress::Changed => {
                put(&mut self.record, part.value.clone());
                (self.has_changed, part.progress) =
                    (true, Progress::Carried(self.head.sequence + 1));
            }
            Progress::Carried(sequence) => {
                let lacks_last = self.writing.as_ref().is_some_and(|it| it.1 < copies);
                if sequence + u64::from(lacks_last) <= self.head.sequence {
                    part.progress = Progress::Stored;
                }
            }
        }
    }

    /// Queues the write in progress for the first copy that lacks it, or ends it.
    fn stage(&mut self) {
        let Some((image, at)) = &self.writing else {
            return;
        };
        match self.copies.get_mut(*at) {
            Some((slots, writer)) => writer.stage([slots.step(image)], Some(())),
            None => self.writing = None,
        }
    }
}

impl AsyncFile for RecordWriter {
    /// Call this before the parts are carried.
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        let Some((_, at)) = &mut self.writing else {
            return Some(completion);
        };
        let writer = &mut self.copies[*at].1;
        let left = writer.take(completion, files, blocking_ops);
        if writer.next_done().is_some() {
            *at += 1;
            self.stage();
        }
        left
    }

    /// Call this after the parts are carried.
    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        if self.writing.is_none() && std::mem::take(&mut self.has_changed) {
            self.record.follow_succession();
            self.head.sequence += 1;
            let image = Image::of(self.head, &self.record);
            debug_assert_eq!(image.read_back().as_ref(), Some(&self.record));
            self.head.previous = image.checksum;
            self.writing = Some((image, 0));
            self.stage();
        }
        match &self.writing {
            Some((_, at)) => self.copies[*at].1.work(files, blocking_ops),
            None => Ok(0),
        }
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.writing.is_none() && !self.has_changed
    }
}
