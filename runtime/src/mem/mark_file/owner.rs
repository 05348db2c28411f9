//! The owner's side of a mark file: creation, takeover, heartbeats and termination (spec 01 §7.1,
//! §7.2).

use super::{
    Kind, MarkFileReader, MarkRelay,
    layout::{
        ACTIVATING, ACTIVITY_TIMESTAMP, FAILED_START, Field32, Field64, HEADER_LEN, PID,
        START_TIMESTAMP, TERMINATED, VERSION,
    },
    relay::MarkHeartbeat,
};
use crate::{
    heartbeat::HeartbeatWriter,
    mem::{
        dir_lock::{Owner, Predecessors},
        region::{OutOfRegion, Region},
        word::{Word32, Word64},
    },
};

/// The owner's handle to a mark file. Dropping it does not notify other processes, so call
/// [`Self::signal_terminated`] on shutdown.
#[derive(Debug)]
pub struct MarkFile {
    words: MarkFileReader,
    version: Word32,
    activity: Word64,
    /// If set, heartbeats are stored here, and a [`MarkRelay`] copies them to the file.
    beats: Option<Word64>,
}

/// The parameters for deciding whether a mark file's previous owner is still alive.
#[derive(Clone, Copy, Debug)]
pub struct Activation {
    /// The new owner. Its start time is used as the current time.
    pub owner: Owner,
    /// Age from which an activity timestamp is stale, in ms; Aeron's is 10,000.
    pub timeout_ms: i64,
    /// The previous holders of the directory's lock. They no longer hold it, so a file left by one
    /// of them is taken over immediately, however recent its timestamp is.
    pub previous: Predecessors,
}

impl MarkFile {
    /// Initialises a new mark file in a zeroed region. It is not ready until
    /// [`Self::signal_ready`].
    ///
    /// # Errors
    /// [`MarkFileError::TooShort`] if the region cannot hold the header and the error log.
    pub fn create(
        region: Region,
        kind: Kind,
        owner: Owner,
        error_buffer_len: usize,
    ) -> Result<Self, MarkFileError> {
        let fits = |len: &i32| region.len() >= HEADER_LEN + *len as usize;
        let error_buffer_length = i32::try_from(error_buffer_len)
            .ok()
            .filter(fits)
            .ok_or_else(|| MarkFileError::TooShort {
                len: region.len(),
                min: HEADER_LEN.saturating_add(error_buffer_len),
            })?;
        region.write_words(0, &kind.sbe_header());
        let mark = Self::over(MarkFileReader::open(region, kind)?)?;
        mark.set32(kind.header_length(), HEADER_LEN as i32)?;
        mark.set32(kind.error_buffer_length(), error_buffer_length)?;
        mark.set_owner(owner)?;
        mark.write_now();
        Ok(mark)
    }

    /// Takes over an existing file, unless its previous owner is alive. The version is unchanged
    /// until [`Self::signal_ready`].
    ///
    /// # Errors
    /// [`MarkFileError`] if the file is too short, has another major version, is active, or is
    /// being activated by another process.
    pub fn activate(
        region: Region,
        kind: Kind,
        activation: Activation,
    ) -> Result<Self, MarkFileError> {
        let mark = Self::over(MarkFileReader::open(region, kind)?)?;
        let version = mark.version.load_volatile();
        if !kind.takes_over(version) {
            return Err(MarkFileError::Version { version, kind });
        }
        let timestamp_ms = mark.activity.load_volatile();
        // Subtract as Java does, with wrapping. During Aeron's takeover the timestamp is
        // `i64::MAX`, which never looks stale.
        let age_ms = activation.owner.start_ms.wrapping_sub(timestamp_ms);
        let pid = mark.get64(PID)?;
        let is_left = timestamp_ms == ACTIVATING || mark.was_left_by(activation.previous)?;
        if age_ms < activation.timeout_ms && !is_left {
            return Err(MarkFileError::Active { pid, age_ms });
        }
        if !mark.activity.compare_and_set(timestamp_ms, ACTIVATING) {
            return Err(MarkFileError::ConcurrentActivation);
        }
        mark.set_owner(activation.owner)?;
        // If the region is an in-memory copy of the file, a concurrent activation may still see the
        // old owner in the file. The directory lock prevents that race between Taranis processes.
        mark.write_now();
        Ok(mark)
    }

    /// Signals that the file is complete and its owner is running.
    pub fn signal_ready(&self, now_ms: i64) {
        self.activity.store_release(now_ms);
        // SYNC mark-ready: publishes the rest of the file. Pairs with `MarkFileReader::readiness`.
        self.version.store_release(self.words.kind.version());
        self.write_unless_relayed();
    }

    /// Updates the heartbeat timestamp. The owner calls this every second.
    pub fn set_activity_ms(&self, now_ms: i64) {
        let word = self.beats.as_ref().unwrap_or(&self.activity);
        word.store_release(now_ms);
        self.write_unless_relayed();
    }

    /// Redirects heartbeats to memory, so that the owner does not block on the disk. Give the
    /// returned relay to a [`MarkAgent`](super::MarkAgent), which copies them to the file.
    pub fn relay(&mut self) -> MarkRelay {
        let beats = self.beats.insert(Word64::alone(0));
        MarkRelay::new(beats.clone(), self.activity.clone(), self.words.clone())
    }

    /// Returns a writer with which another thread can send heartbeats while the owner's thread is
    /// stalled, or `None` if `relay` has not been called.
    pub fn heartbeat_writer(&self) -> Option<Box<dyn HeartbeatWriter>> {
        let beats = self.beats.clone()?;
        Some(Box::new(MarkHeartbeat(beats)))
    }

    /// Signals that the owner has terminated, so the file may be taken over immediately.
    pub fn signal_terminated(&self) {
        self.activity.store_release(TERMINATED);
        self.write_now();
    }

    /// Signals that a cluster component failed to start.
    pub fn signal_failed_start(&self) {
        self.activity.store_release(TERMINATED);
        self.version.store_release(FAILED_START);
        self.write_now();
    }

    /// Writes changes to the file if the region is an in-memory copy of it, unless a `MarkRelay`
    /// writes them from another thread.
    fn write_unless_relayed(&self) {
        if self.beats.is_none() {
            self.write_now();
        }
    }

    /// Writes changes to the file even if there is a `MarkRelay`, because the relay may already
    /// have stopped at shutdown.
    fn write_now(&self) {
        // Errors are ignored. The next heartbeat retries, and if there is none, the owner is
        // considered dead a few seconds later.
        let _ = self.words.write_out();
    }

    /// Stores a field of the header.
    ///
    /// # Errors
    /// [`OutOfRegion`] when the file is too short for it.
    pub fn set32(&self, field: Field32, value: i32) -> Result<(), OutOfRegion> {
        self.words.word32(field)?.store_release(value);
        Ok(())
    }

    /// Stores a 64-bit field of the header.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the file is too short for the field.
    pub fn set64(&self, field: Field64, value: i64) -> Result<(), OutOfRegion> {
        self.words.word64(field)?.store_release(value);
        Ok(())
    }

    /// Loads a 32-bit field of the header, such as one left by the previous owner.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the file is too short for the field.
    pub fn get32(&self, field: Field32) -> Result<i32, OutOfRegion> {
        Ok(self.words.word32(field)?.load_acquire())
    }

    /// Loads a 64-bit field of the header, such as one left by the previous owner.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the file is too short for the field.
    pub(crate) fn get64(&self, field: Field64) -> Result<i64, OutOfRegion> {
        Ok(self.words.word64(field)?.load_acquire())
    }

    /// The version the file has now.
    pub fn version(&self) -> i32 {
        self.version.load_acquire()
    }

    /// Returns the file's region. The variable data starts at
    /// [`super::layout::VARIABLE_DATA_OFFSET`], or 8 bytes earlier in the legacy layout.
    pub fn region(&self) -> &Region {
        self.words.region()
    }

    /// Returns whether the file has the legacy layout, without an SBE header.
    pub fn is_legacy(&self) -> bool {
        self.words.is_legacy()
    }

    /// The part of the file that the error log fills, if the header names one inside the file.
    pub fn error_log(&self) -> Option<Region> {
        self.words.error_log()
    }

    fn over(words: MarkFileReader) -> Result<Self, OutOfRegion> {
        Ok(Self {
            version: words.word32(VERSION)?,
            activity: words.word64(ACTIVITY_TIMESTAMP)?,
            beats: None,
            words,
        })
    }

    fn was_left_by(&self, previous: Predecessors) -> Result<bool, OutOfRegion> {
        let (pid, start_ms) = (self.get64(PID)?, self.get64(START_TIMESTAMP)?);
        // Compare the start time too, because in containers every process may have the same id.
        let is_theirs = |owner: Owner| i64::from(owner.pid) == pid && owner.start_ms == start_ms;
        Ok(previous.iter().any(is_theirs))
    }

    fn set_owner(&self, owner: Owner) -> Result<(), OutOfRegion> {
        self.set64(START_TIMESTAMP, owner.start_ms)?;
        self.set64(PID, i64::from(owner.pid))
    }
}

/// An error from creating or taking over a mark file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MarkFileError {
    /// Another process uses the directory.
    #[error("active mark file detected: pid {pid}, last active {age_ms} ms ago")]
    Active {
        /// The owner's process id, as recorded in the file.
        pid: i64,
        /// The age of the activity timestamp. It is very negative during an activation.
        age_ms: i64,
    },
    /// Another process is taking over the file.
    #[error("concurrent mark file activation")]
    ConcurrentActivation,
    /// The file was written by a release with an incompatible version.
    #[error("mark file version {version} (packed major.minor.patch) is not compatible with {}", .kind.version())]
    Version {
        /// The version found.
        version: i32,
        /// The kind of mark file.
        kind: Kind,
    },
    /// The file is too short for its header and error log.
    #[error("a mark file of {len} bytes is too short: the minimum is {min}")]
    TooShort {
        /// The file's length.
        len: usize,
        /// The minimum length.
        min: usize,
    },
    /// A word of the header is outside the file.
    #[error(transparent)]
    Region(#[from] OutOfRegion),
}
