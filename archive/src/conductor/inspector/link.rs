//! The queues between an archive and a component of the same process that repairs its recordings
//! from other copies.

use std::ops::Range;

use crossbeam_channel::{Receiver, Sender, bounded};

use crate::{
    catalog::damage::{Damage, RecoveredEnd},
    worker::Presence,
};

const QUEUE_LENGTH: usize = 32;

/// A request to the archive. Except for a `Write` or a `Save`, its range lies within one aligned block of 64 KiB.
#[derive(Debug)]
pub enum Request {
    /// Reads a range for another copy. The archive answers with [`Report::Read`].
    Read {
        /// A value that the answer repeats.
        token: i64,
        /// The recording id, or `None` for the output stream with that format.
        recording_id: Option<i64>,
        /// The positions.
        range: Range<i64>,
        /// The [format](Damage::format) of the other copy.
        format: i32,
    },
    /// Replaces a damaged range with these bytes.
    Write(Damage, Vec<u8>),
    /// Replaces a part of an [unverified](RecoveredEnd::unverified) tail with these bytes.
    Replace(Damage, Vec<u8>),
    /// Copies any range of the recording with this id into a file that is never deleted. The archive
    /// answers with [`Report::Saved`], unless it fails or is saving another.
    Save(i64, Range<i64>),
}

/// A message from the archive.
#[derive(Debug)]
pub enum Report {
    /// The first report, which covers the recordings that have checksums.
    Recovered(Vec<RecoveredEnd>),
    /// All damage that is known now, in order of recording id and position.
    Damage(Vec<Damage>),
    /// The range from this position on has been saved.
    Saved(i64),
    /// The first part of a requested range that matches its checksums. It may be empty.
    Read {
        /// The value from the request.
        token: i64,
        /// The position of the first byte.
        position: i64,
        /// The bytes.
        bytes: Vec<u8>,
        /// Whether the part is empty only because the range cannot be verified yet.
        is_early: bool,
        /// Whether the range is damaged before that part. Otherwise it is purged or has no checksums there.
        is_damaged: bool,
    },
}

/// One end of the queues, which sends `S` and receives `R`.
#[derive(Debug)]
pub struct End<S, R>(Sender<S>, Receiver<R>, Presence);

/// The repairing component's end.
pub type RepairLink = End<Request, Report>;

impl<S, R> End<S, R> {
    pub(crate) fn pair() -> (Self, End<R, S>) {
        let (there, back) = (bounded(QUEUE_LENGTH), bounded(QUEUE_LENGTH));
        let presence = Presence::pair();
        (
            Self(there.0, back.1, presence.0),
            End(back.0, there.1, presence.1),
        )
    }

    /// Sends a message unless the queue is full or closed, and returns whether it did.
    pub fn send(&self, message: S) -> bool {
        self.0.try_send(message).is_ok()
    }

    /// Returns whether the other end exists and takes messages.
    pub(crate) fn is_open(&self) -> bool {
        !self.2.is_alone() && !self.0.is_full()
    }

    /// Returns the number of sent messages that the other end has not taken.
    pub fn backlog(&self) -> usize {
        self.0.len()
    }

    /// Returns whether a message has arrived.
    #[inline]
    pub fn has_input(&self) -> bool {
        !self.1.is_empty()
    }

    /// Takes the oldest message.
    pub fn receive(&self) -> Option<R> {
        self.1.try_recv().ok()
    }
}
