//! Reads a recording in place, from mappings of its segment files.

mod error;
mod frames;

pub use error::ReadError;

use std::{iter, path::PathBuf};

use taranis_runtime::{bus_error::ReadMapping, io::OsDisk, mem::counters::CountersReader};
use taranis_transport::log::{Action, Fragment, ImageAssembler};

use self::frames::{Frame, Segment, UNREADABLE, Verifier};
use super::Descriptor;
use crate::{
    catalog::Recording,
    checksum::Checksum,
    recorder::RecPos,
    recorder::ahead,
    sums::{CHUNK, scan},
};

/// A reader of a recording's segment files, for a program on the archive's machine.
///
/// It replaces a replay. The archive, the driver and the kernel copy nothing, because it reads the page
/// cache. It needs only read access to the directory of a Taranis or
/// Aeron archive, which need not be running. Its polls work like those of an `Image`.
///
/// ```no_run
/// # use taranis_archive::client::{Archive, RecordingReader};
/// # fn read(archive: &mut Archive<'_>) -> Result<(), Box<dyn std::error::Error>> {
/// let recording = &archive.list_recordings(0, 1)?[0];
/// let mut reader = RecordingReader::open("aeron-archive", recording, recording.start_position)?;
/// while !reader.is_at_limit() {
///     reader.poll(256, |message| println!("{} bytes", message.payload.len()))?;
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Changes to the recording
/// The archive does not know of the reader, so it may truncate or purge the recording meanwhile. A
/// poll then fails. A message is a copy, which cannot change. The fragment methods lend the page cache
/// itself, so a fragment that is delivered during the change may contain zeros.
///
/// An access to a truncated mapping raises SIGBUS. The first reader of a process installs a handler
/// that turns this into an error, and passes any other SIGBUS to the previous handler.
///
/// # Threading
/// A poll blocks while it opens a segment file or waits for the disk, so an agent should not use a
/// reader on a thread whose latency matters.
#[derive(Debug)]
pub struct RecordingReader {
    cursor: Cursor,
    /// The payload of the fragment that is being delivered.
    copy: Vec<u8>,
    assembler: ImageAssembler,
}

/// The part of a reader that delivers fragments.
#[derive(Debug)]
struct Cursor {
    directory: PathBuf,
    recording: Recording,
    position: i64,
    /// The position up to which the recording is known to be written.
    limit: i64,
    /// Whether the recording is active, and nothing has said how far it is written.
    lacks_limit: bool,
    /// The position up to which the sectors have been compared with their checksums.
    verified: i64,
    /// The position counter of the active recording that the reader follows.
    live: Option<RecPos>,
    segment: Option<Segment>,
    verifier: Verifier,
}

impl RecordingReader {
    /// Creates a reader that starts at `position`, which must be the start of a frame.
    ///
    /// The reader's limit is the descriptor's stop position. For an active recording, its polls fail
    /// with [`ReadError::Active`] until [`Self::follow`] or [`Self::advance_limit`] has given it one.
    ///
    /// # Errors
    /// [`ReadError::Descriptor`] or [`ReadError::Position`]. Files are opened only by a poll.
    pub fn open<'a>(
        archive_dir: impl Into<PathBuf>,
        descriptor: impl Into<Descriptor<'a>>,
        position: i64,
    ) -> Result<Self, ReadError> {
        let recording = Recording::of(&descriptor.into()).map_err(ReadError::Descriptor)?;
        let stop = recording.stop.map(|stop| stop.position);
        check_position(&recording, position, stop.unwrap_or(i64::MAX))?;
        Ok(Self {
            cursor: Cursor {
                directory: archive_dir.into(),
                position,
                limit: stop.unwrap_or(position),
                lacks_limit: stop.is_none(),
                verified: position,
                live: None,
                segment: None,
                verifier: Verifier::detecting(recording.session_id),
                recording,
            },
            copy: Vec::new(),
            assembler: ImageAssembler::default(),
        })
    }

    /// Requires every frame to have this checksum, or with `None`, verifies only those of the sectors.
    ///
    /// By default the reader finds out from the frames whether they have checksums, and verifies
    /// them if so. That needs an intact frame beside a damaged one.
    ///
    /// Without sector checksums, detection can mistake an intact frame for a damaged one. That happens
    /// if the reader starts at the last frame of a part without checksums, and an extension with
    /// checksums and another session id follows. Start at an earlier frame then, or pass `None`.
    #[must_use]
    pub fn with_checksum(mut self, checksum: Option<Checksum>) -> Self {
        self.cursor.verifier = Verifier::fixed(checksum);
        self
    }

    /// Makes the limit follow the position of the active recording, and returns whether there is
    /// one. `counters` must be those of the archive's media driver.
    ///
    /// When the recording stops, [`Self::is_following`] becomes false, and the last data may still
    /// lie beyond the limit. Pass the archive's stop position to [`Self::advance_limit`] then.
    pub fn follow(&mut self, counters: &CountersReader, archive_id: i64) -> bool {
        self.cursor.live = RecPos::find(counters, archive_id, self.cursor.recording.id);
        self.cursor.read_live_position();
        self.is_following()
    }

    /// Returns whether the limit follows a recording that was active at the last poll.
    pub fn is_following(&self) -> bool {
        self.cursor.live.is_some()
    }

    /// Lets the reader go on to `position`, which the archive has reported as the recording
    /// position or the stop position. A position before the limit changes nothing.
    ///
    /// # Errors
    /// [`ReadError::Position`] if the position is before the recording or is not aligned.
    pub fn advance_limit(&mut self, position: i64) -> Result<(), ReadError> {
        check_position(&self.cursor.recording, position, i64::MAX)?;
        self.cursor.advance_limit(position);
        Ok(())
    }

    /// Returns the position up to which the recording is consumed. It may lie inside a message.
    pub fn position(&self) -> i64 {
        self.cursor.position
    }

    /// Returns whether everything up to the current limit is consumed.
    pub fn is_at_limit(&self) -> bool {
        self.cursor.position >= self.cursor.limit && !self.cursor.lacks_limit
    }

    /// Reads at most `fragment_limit` fragments and passes complete messages to the handler.
    /// Returns the number of fragments read. A poll also ends at the end of a segment file.
    ///
    /// # Errors
    /// [`ReadError::Active`], [`ReadError::Open`] or [`ReadError::Damaged`]. The fragments before the failed one have been
    /// delivered, and another poll tries that one again.
    #[inline]
    pub fn poll(
        &mut self,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>),
    ) -> Result<usize, ReadError> {
        self.controlled_poll(fragment_limit, |message| {
            handler(message);
            Action::Continue
        })
    }

    /// Like [`Self::poll`], but the handler returns an `Action` that controls the poll. An aborted
    /// message is delivered again in full.
    ///
    /// # Errors
    /// As [`Self::poll`].
    #[inline]
    pub fn controlled_poll(
        &mut self,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, ReadError> {
        self.bounded_controlled_poll(i64::MAX, fragment_limit, handler)
    }

    /// Like [`Self::controlled_poll`], but reads only fragments that start before `limit_position`.
    ///
    /// # Errors
    /// As [`Self::poll`].
    #[inline]
    pub fn bounded_controlled_poll(
        &mut self,
        limit_position: i64,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, ReadError> {
        let (copy, assembler) = (Some(&mut self.copy), &mut self.assembler);
        (self.cursor).poll(limit_position, fragment_limit, copy, |fragment| {
            assembler.on_controlled_fragment(fragment, &mut handler)
        })
    }

    /// Passes fragments to the handler in place, without reassembly. A message longer than one frame
    /// arrives in several fragments, marked by their begin and end flags.
    ///
    /// # Errors
    /// As [`Self::poll`].
    #[inline]
    pub fn poll_fragments(
        &mut self,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>),
    ) -> Result<usize, ReadError> {
        self.controlled_poll_fragments(fragment_limit, |fragment| {
            handler(fragment);
            Action::Continue
        })
    }

    /// Like [`Self::poll_fragments`], but the handler returns an `Action` that controls the poll.
    ///
    /// # Errors
    /// As [`Self::poll`].
    #[inline]
    pub fn controlled_poll_fragments(
        &mut self,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, ReadError> {
        self.cursor.poll(i64::MAX, fragment_limit, None, handler)
    }
}

impl Cursor {
    fn advance_limit(&mut self, position: i64) {
        (self.limit, self.lacks_limit) = (self.limit.max(position), false);
    }

    fn read_live_position(&mut self) {
        match self.live.as_ref().and_then(RecPos::recorded) {
            Some(recorded) => self.advance_limit(recorded.position()),
            None => self.live = None,
        }
    }

    /// Delivers fragments in place, unless there is a buffer to `copy` them to.
    #[inline]
    fn poll(
        &mut self,
        limit_position: i64,
        fragment_limit: usize,
        copy: Option<&mut Vec<u8>>,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, ReadError> {
        self.read_live_position();
        let end = self.limit.min(limit_position);
        if self.lacks_limit {
            return Err(ReadError::Active(self.recording.id));
        } else if self.position >= end {
            return Ok(0);
        }
        // The segment is put back only on success, so that a retry maps the file again.
        let segment = match self.segment.take() {
            Some(segment) if self.position < segment.end => segment,
            _ => self.open_segment()?,
        };
        if self.position >= self.verified {
            self.verified = self.verify_sectors(&segment)?;
        }
        let read = self.read(
            &segment,
            end.min(self.verified),
            fragment_limit,
            copy,
            handler,
        );
        let count = read.map_err(|problem| self.damaged(problem))?;
        self.segment = Some(segment);
        Ok(count)
    }

    /// Compares the next sectors with their checksums, which cover the frames' headers too. Returns the end of
    /// the sound ones.
    #[cold]
    fn verify_sectors(&self, segment: &Segment) -> Result<i64, ReadError> {
        let end = self.limit.min(segment.end).min(self.position + CHUNK);
        // What has just been recorded has not come from the disk.
        if self.live.is_some() && self.limit - self.position < CHUNK {
            return Ok(end);
        }
        let (name, bytes) = (
            self.recording.segment_of(self.position),
            segment.mapping.bytes(),
        );
        match scan::first_mismatch(&OsDisk, &self.directory, name, bytes, self.position..end) {
            Some(at) if at <= self.position => {
                Err(self.damaged("the sector does not match its checksum".to_owned()))
            }
            found => Ok(found.unwrap_or(end)),
        }
    }

    /// Delivers the fragments that start before `end`, and returns their number.
    #[inline]
    fn read(
        &mut self,
        segment: &Segment,
        end: i64,
        fragment_limit: usize,
        mut copy: Option<&mut Vec<u8>>,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, String> {
        let mut count = 0;
        while count < fragment_limit && self.position < end {
            let begin = self.position;
            let mut frame = segment.frame(&self.recording, begin, self.limit)?;
            if frame.is_padding {
                self.position = frame.fragment.header.position;
                continue;
            }
            if !self.verifier.is_as_expected(&frame) {
                frame = self.explain(segment)?;
            }
            let fragment = match &mut copy {
                Some(buffer) => segment.copy(frame.fragment, buffer)?,
                None => frame.fragment,
            };
            // As with an image, the fragment counts as consumed if the handler panics.
            self.position = fragment.header.position;
            let action = handler(fragment);
            if segment.mapping.has_faulted() {
                self.position = begin;
                return Err(UNREADABLE.to_owned());
            }
            match action {
                Action::Continue | Action::Commit => count += 1,
                Action::Break => return Ok(count + 1),
                Action::Abort => {
                    self.position = begin;
                    break;
                }
            }
        }
        Ok(count)
    }

    /// Returns the frame at the position, if the verifier can explain why it is not as expected. It
    /// reads the frame again, so that the caller's can stay in registers.
    #[cold]
    fn explain<'a>(&mut self, segment: &'a Segment) -> Result<Frame<'a>, String> {
        let frame = segment.frame(&self.recording, self.position, self.limit)?;
        let next = self.data_frame_after(segment, &frame);
        let session_id = self.recording.session_id;
        let range = self.position..frame.fragment.header.position;
        let is_confirmed = || scan::confirms(&OsDisk, &self.directory, &self.recording, range);
        (self.verifier).explain(&frame, next.as_ref(), session_id, is_confirmed)?;
        Ok(frame)
    }

    /// Returns the next data frame of the segment, if it is recorded and intact.
    #[cold]
    fn data_frame_after<'a>(&self, segment: &'a Segment, frame: &Frame<'_>) -> Option<Frame<'a>> {
        let after = |frame: &Frame<'_>| {
            let position = frame.fragment.header.position;
            let position = Some(position).filter(|at| *at < self.limit.min(segment.end))?;
            segment.frame(&self.recording, position, self.limit).ok()
        };
        iter::successors(after(frame), |frame| after(frame)).find(|frame| !frame.is_padding)
    }

    #[cold]
    fn open_segment(&self) -> Result<Segment, ReadError> {
        let path = self.path();
        // A new segment has another name until its rename, which may come between two attempts.
        let unnamed = ahead::path_of(&self.directory, self.recording.segment_of(self.position));
        let mapping = ReadMapping::open(&path)
            .or_else(|_| ReadMapping::open(&unnamed))
            .or_else(|_| ReadMapping::open(&path))
            .map_err(|cause| ReadError::Open { path, cause })?;
        let base = self.recording.segment_base(self.position);
        let end = self.recording.geometry.next_base(base);
        Ok(Segment { base, end, mapping })
    }

    /// Returns the path of the segment file that contains the position.
    fn path(&self) -> PathBuf {
        let name = self.recording.segment_of(self.position);
        name.path_in(&self.directory)
    }

    #[cold]
    fn damaged(&self, problem: String) -> ReadError {
        ReadError::Damaged {
            path: self.path(),
            position: self.position,
            problem,
        }
    }
}

fn check_position(recording: &Recording, position: i64, max: i64) -> Result<(), ReadError> {
    let min = recording.start_position;
    if (min..=max).contains(&position) && recording.geometry.shape().is_frame_position(position) {
        return Ok(());
    }
    Err(ReadError::Position { position, min, max })
}
