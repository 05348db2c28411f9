//! The log buffer type (`LogBuffer`), which creates or attaches to a log and provides the handles
//! that read and write it.

use std::collections::BTreeSet;

use taranis_runtime::mem::{Region, Word64};

use super::{
    append::{
        concurrent::ConcurrentAppender, exclusive::Appender, notice::AppendNotice, tail::Tails,
    },
    clean::Cleaner,
    latch::Latch,
    layout::{CLEANING_MODE, CONSTANTS, METADATA_LENGTH, log_length},
    metadata::{Constants, Kind, LogError},
    network::{gap::GapScanner, insert::Inserter, scan::Scanner},
    read::Reader,
    shape::{Partition, RawTail, Shape},
    status::{Status, StatusWriter},
    term::Terms,
    unblock::Unblocker,
};
use crate::log::Place;

/// A log buffer, which holds the terms of one stream and provides handles to them.
///
/// Each handle permits one kind of access. The exclusive writers ([`Appender`], [`Inserter`] and
/// [`Cleaner`]) can be taken only once. Readers, scanners and concurrent appenders can be created
/// any number of times. Handles share the memory and may outlive the `LogBuffer`. Each handle is
/// used by one thread at a time.
///
/// A log must be attached to only once per process and role. Two attachments to the same memory are
/// independent, so each would provide its own exclusive handles (see the section on soundness in
/// the `log` module). For that reason only this crate's client and driver can create or attach to a
/// log, and safe code elsewhere cannot obtain its writers:
///
/// ```compile_fail,E0624
/// use taranis_transport::log::LogBuffer;
///
/// let log = LogBuffer::attach(taranis_runtime::mem::Region::heap(1 << 20));
/// ```
#[derive(Debug)]
pub struct LogBuffer {
    region: Region,
    metadata: Region,
    constants: Constants,
    terms: Terms,
    status: Status,
    handed_out: BTreeSet<&'static str>,
}

impl LogBuffer {
    pub(crate) fn append_notice(&self) -> &AppendNotice {
        &self.status.append_notice
    }

    /// Initialises a new log in zeroed memory of exactly [`log_length`] bytes (02 §3.3), which must
    /// not be shared yet. A publication starts at `position`. For an image, `position` only has to
    /// be valid for the stream.
    ///
    /// # Errors
    /// [`LogError`] if a constant, the length of the memory or the position is invalid.
    pub(crate) fn create(
        region: Region,
        constants: Constants,
        position: i64,
    ) -> Result<Self, LogError> {
        let shape = constants.shape()?;
        let length = log_length(constants.term_length, constants.page_size);
        if region.len() != length {
            return Err(LogError::Length {
                length: region.len(),
                min: length,
            });
        }
        check_position(&shape, position)?;
        let metadata = region.part(length - METADATA_LENGTH, METADATA_LENGTH)?;
        metadata.write(CONSTANTS, &constants.encode())?;
        if constants.kind != Kind::Image {
            initialise_tails(&Tails::new(&metadata, shape)?, &shape, position);
        }
        let log = Self::new(region, metadata, constants, shape)?;
        // The end of the stream is not known yet. The other status fields start at zero.
        log.status_writer().set_end_of_stream_position(i64::MAX);
        Ok(log)
    }

    /// Attaches to a log that another agent or process created, after validating every field that
    /// bounds or position arithmetic depend on.
    ///
    /// # Errors
    /// [`LogError`] if the region is too short or a metadata field is invalid. The error gives the
    /// value and its limit.
    pub(crate) fn attach(region: Region) -> Result<Self, LogError> {
        let (constants, shape) = Constants::attach(&region)?;
        let metadata = region.part(region.len() - METADATA_LENGTH, METADATA_LENGTH)?;
        Self::new(region, metadata, constants, shape)
    }

    fn new(
        region: Region,
        metadata: Region,
        constants: Constants,
        shape: Shape,
    ) -> Result<Self, LogError> {
        let terms = Terms::new(&region, shape)?;
        let status = Status::new(&metadata)?;
        Ok(Self {
            region,
            metadata,
            constants,
            terms,
            status,
            handed_out: BTreeSet::new(),
        })
    }

    /// Returns the constant metadata, as read or written when the log was attached to or created.
    pub fn constants(&self) -> &Constants {
        &self.constants
    }

    /// Returns the log's term length and initial term id, with the position arithmetic based on
    /// them.
    pub fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Returns the memory of the whole file.
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// Returns the stream status that the driver publishes, such as the connected flag and the
    /// end-of-stream position.
    pub fn status(&self) -> &Status {
        &self.status
    }

    /// Returns the driver's handle for updating the stream status.
    pub fn status_writer(&self) -> StatusWriter {
        StatusWriter::new(self.status.clone())
    }

    /// Returns a publication's tail counters, which track the claimed rather than the committed
    /// position.
    ///
    /// # Errors
    /// [`LogError::WrongKind`] for an image.
    pub fn tails(&self) -> Result<Tails, LogError> {
        if self.constants.kind == Kind::Image {
            return Err(LogError::WrongKind {
                handle: "tails",
                kind: Kind::Image,
            });
        }
        Ok(Tails::new(&self.metadata, *self.shape())?)
    }

    /// Takes the appender of an exclusive publication, which continues from the current tail.
    ///
    /// # Errors
    /// [`LogError`] if the log is of another kind, its tail is inconsistent, or the appender was
    /// already taken.
    pub fn take_appender(&mut self) -> Result<Appender, LogError> {
        self.expect_kind(Kind::Exclusive, "exclusive appender")?;
        self.take("exclusive appender")?;
        Appender::new(
            self.terms.clone(),
            self.tails()?,
            &self.constants,
            self.status.clone(),
            &self.metadata.word32(CLEANING_MODE)?,
        )
    }

    /// Like [`Self::take_appender`], for a log that the driver has announced as that of an
    /// exclusive publication. Drivers before Aeron 1.50 do not store the kind, so all their logs
    /// read as concurrent.
    pub(crate) fn take_announced_appender(&mut self) -> Result<Appender, LogError> {
        if self.constants.kind == Kind::Concurrent {
            self.constants.kind = Kind::Exclusive;
        }
        self.take_appender()
    }

    /// Returns an appender for a concurrent publication.
    ///
    /// # Errors
    /// [`LogError::WrongKind`] for another kind of log.
    pub fn concurrent_appender(&self) -> Result<ConcurrentAppender, LogError> {
        self.expect_kind(Kind::Concurrent, "concurrent appender")?;
        Ok(ConcurrentAppender::new(
            self.terms.clone(),
            self.tails()?,
            &self.constants,
            self.status.clone(),
        ))
    }

    /// Returns a reader that consumes from the current value of its `position` counter until the
    /// `closed` latch is set.
    pub fn reader(&self, position: Word64, closed: Latch) -> Reader {
        Reader::new(self.terms.clone(), position, closed)
    }

    /// Returns a scanner that finds the frames that are ready to send.
    pub fn scanner(&self) -> Scanner {
        Scanner::new(self.terms.clone())
    }

    /// Returns a scanner that finds missing data in an image.
    pub fn gap_scanner(&self) -> GapScanner {
        GapScanner::new(self.terms.clone())
    }

    /// Takes the receiver's handle for inserting frames.
    ///
    /// # Errors
    /// [`LogError`] if the log belongs to a publication rather than an image, or the inserter was
    /// already taken.
    pub fn take_inserter(&mut self) -> Result<Inserter, LogError> {
        self.expect_kind(Kind::Image, "inserter")?;
        self.take("inserter")?;
        Ok(Inserter::new(self.terms.clone(), self.constants.source()))
    }

    /// Takes the driver's handle for zeroing consumed space, starting at the consumers' `position`.
    ///
    /// # Errors
    /// [`LogError`] if the position is invalid, or the cleaner was already taken.
    pub fn take_cleaner(&mut self, position: i64) -> Result<Cleaner, LogError> {
        check_position(self.shape(), position)?;
        self.take("cleaner")?;
        let cleaning_mode = self.metadata.word32(CLEANING_MODE)?;
        Ok(Cleaner::new(self.terms.clone(), position, cleaning_mode))
    }

    /// Returns the driver's handle for unblocking a claim that a dead publisher left unfinished.
    ///
    /// # Errors
    /// [`LogError::WrongKind`] for an image.
    pub fn unblocker(&self) -> Result<Unblocker, LogError> {
        Ok(Unblocker::new(
            self.terms.clone(),
            self.tails()?,
            self.constants.source(),
        ))
    }

    fn take(&mut self, handle: &'static str) -> Result<(), LogError> {
        if !self.handed_out.insert(handle) {
            return Err(LogError::HandedOut(handle));
        }
        Ok(())
    }

    fn expect_kind(&self, kind: Kind, handle: &'static str) -> Result<(), LogError> {
        if self.constants.kind == kind {
            return Ok(());
        }
        Err(LogError::WrongKind {
            handle,
            kind: self.constants.kind,
        })
    }
}

fn check_position(shape: &Shape, position: i64) -> Result<(), LogError> {
    if shape.is_position(position) {
        return Ok(());
    }
    Err(LogError::Position {
        position,
        max: shape.max_position(),
    })
}

/// Initialises the tails of a publication that starts at `position`. The two inactive partitions
/// get the term ids that rotation expects to find.
fn initialise_tails(tails: &Tails, shape: &Shape, position: i64) {
    // At the maximum position there is no next term, so mark the last term as full.
    let is_at_end = position == shape.max_position();
    let place = Place::of(shape, position - i64::from(is_at_end));
    let offset = if is_at_end {
        shape.term_length()
    } else {
        place.offset
    };
    let mut partition = place.partition;
    tails.initialise(partition, RawTail::pack(place.term_id, offset));
    for later in 1..Partition::COUNT {
        partition = partition.next();
        let term_id = place
            .term_id
            .wrapping_add(later)
            .wrapping_sub(Partition::COUNT);
        tails.initialise(partition, RawTail::pack(term_id, 0));
    }
    tails.initialise_active_term_count(place.term_count);
}
