//! The replayer's side of one replay. It reads ranges of segment files into the publication's log
//! buffer, and gives the frames the replay's session id and stream id.

use std::{io::ErrorKind, path::PathBuf};

use taranis_runtime::{
    cycle::{Cycle, Queues},
    io::{BlockingOps, Completion, File, FileAccess, FileOps, Outcome, Ticket},
    mem::{Region, Span},
};
use taranis_transport::{
    client::{ExclusivePublication, Loader, Refused},
    log::{
        Place,
        frame::FRAME_ALIGNMENT,
        load::{FirstHeader, Next, NoFrame},
    },
};

use super::{
    Bound, ReplayAtomics,
    checksums::{Checksums, Mismatch},
    verified::VerifiedReads,
};
use crate::{
    catalog::Recording,
    checksum::Checksum,
    error::Refusal,
    frame::HEADER,
    io_failure::failure_of,
    recorder::RecordingAtomics,
    worker::{Session, Transfers},
};

const ALIGNMENT: usize = FRAME_ALIGNMENT as usize;

/// The parameters of a replay.
#[derive(Debug)]
pub(crate) struct ReplaySettings {
    pub(crate) directory: PathBuf,
    /// The channel on which the replay is published.
    pub(crate) channel: String,
    /// Whether that channel signals the end of the stream.
    pub(crate) signals_eos: bool,
    pub(crate) stream_id: i32,
    /// The start position.
    pub(crate) position: i64,
    /// The end position, or `i64::MAX` to follow an active recording.
    pub(crate) end: i64,
    /// The maximum length of one file read.
    pub(crate) read_length: usize,
    /// The deadline for a subscriber to connect.
    pub(crate) connect_deadline_ns: i64,
    /// The limit counter of a bounded replay.
    pub(crate) bound: Option<Bound>,
    /// The recorder's shared position, if the recording is active. It lets the replay follow the
    /// recording without involving the conductor.
    pub(crate) live: Option<RecordingAtomics>,
    pub(crate) checksum: Option<Checksum>,
    /// How long the replay waits for damage to be repaired, if the recording has sector checksums.
    pub(crate) repair_timeout_ns: Option<i64>,
    /// The position before which every segment has had a checksum file.
    pub(crate) summed_to: i64,
}

/// The replayer's state for one replay.
#[derive(Debug)]
pub(crate) struct ReplaySession {
    pub(crate) id: i64,
    words: ReplayAtomics,
    recording: Recording,
    settings: ReplaySettings,
    position: i64,
    /// The end of the next frame, or of its header if its length is unknown. No read starts until
    /// the recording is readable up to here.
    next_end: i64,
    /// The position that published frames must not pass.
    readable_to: i64,
    /// The first frame header of the current read. It is kept out of the log buffer until the rest
    /// has been read.
    header: Region,
    segment: Segment,
    publication: Loader,
    checksums: Option<Checksums>,
    /// The reads of a recording with sector checksums. `segment` then stays closed.
    verified: Option<VerifiedReads>,
    /// The time at which the last read started. Once the read completes, `uncounted` holds its
    /// length until that is added to the read counters.
    read_since_ns: i64,
    uncounted: Option<usize>,
    end: Option<ReplayEnd>,
}

#[derive(Debug)]
enum Segment {
    Closed,
    Opening { base: i64, ticket: Ticket },
    Open { base: i64, file: File },
    Reading { base: i64, file: File, reads: Reads },
}

/// A read in progress, which consists of two operations: one reads the first frame header into a
/// private buffer, and one reads the remaining bytes into the log buffer.
#[derive(Clone, Copy, Debug)]
struct Reads {
    header: Option<Ticket>,
    rest: Option<Ticket>,
    /// The number of bytes read so far.
    filled: usize,
}

impl Reads {
    fn include(self, ticket: Ticket) -> bool {
        [self.header, self.rest].contains(&Some(ticket))
    }

    fn ended(&mut self, ticket: Ticket) {
        for read in [&mut self.header, &mut self.rest] {
            read.take_if(|read| *read == ticket);
        }
    }

    fn have_ended(&self) -> bool {
        self.header.is_none() && self.rest.is_none()
    }
}

/// The reason why a replay ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReplayEnd {
    /// All requested data was published.
    Complete,
    /// The replay was stopped, or its subscribers have gone.
    Abandoned,
    /// The archive failed, for example on a read error or corrupt data.
    Failed(String),
    /// The client asked for a wrong position or channel, or did not subscribe in time.
    Refused(Refusal),
}

impl Session for ReplaySession {
    const ROLE: &'static str = "archive-replayer";

    fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
        if let Some(verified) = &mut self.verified {
            return verified.ended(completion);
        }
        self.end = match self.segment {
            Segment::Opening { base, ticket } if ticket == completion.ticket => {
                self.opened(base, completion.outcome, files).err()
            }
            Segment::Reading { base, file, reads } if reads.include(completion.ticket) => {
                self.was_read(base, file, reads, &completion).err()
            }
            _ => return Some(completion),
        };
        None
    }

    fn turn(&mut self, cycle: &mut Cycle<'_>, reads: &mut Transfers) -> usize {
        if let Some(bytes) = self.uncounted.take() {
            reads.add(bytes as i64, cycle.now.mono_ns - self.read_since_ns);
        }
        self.advance(cycle).unwrap_or_else(|end| {
            self.end = Some(end);
            0
        })
    }

    fn stop(&mut self) {
        self.end = Some(ReplayEnd::Abandoned);
    }

    fn is_over(&self) -> bool {
        self.end.is_some()
    }

    fn release(&mut self, files: &mut FileOps) {
        let segment = std::mem::replace(&mut self.segment, Segment::Closed);
        if let Segment::Open { file, .. } | Segment::Reading { file, .. } = segment {
            files.release(file);
        }
        if let Some(verified) = &mut self.verified {
            verified.close(files);
        }
    }
}

impl ReplaySession {
    pub(crate) fn new(
        id: i64,
        recording: Recording,
        settings: ReplaySettings,
        publication: ExclusivePublication,
        words: ReplayAtomics,
    ) -> Self {
        let wanted = (settings.end - settings.position).saturating_add(recording.mtu_length.into());
        let longest_read = wanted
            .min(settings.read_length as i64)
            .min(recording.geometry.shape().term_length().into());
        Self {
            id,
            words,
            position: settings.position,
            next_end: settings.position + HEADER as i64,
            readable_to: settings.position,
            header: Region::heap(HEADER),
            segment: Segment::Closed,
            publication: Loader::new(publication),
            checksums: settings.checksum.map(Checksums::new),
            verified: settings
                .repair_timeout_ns
                .map(|it| VerifiedReads::new(&settings, longest_read, it)),
            read_since_ns: 0,
            uncounted: None,
            end: None,
            recording,
            settings,
        }
    }

    /// Closes the publication. An incomplete replay revokes it, so that subscribers see a normal
    /// end of stream only if everything was published. A replay that signals no end is merged with a
    /// live stream, so its subscribers may still read what it has published before it was stopped.
    pub(crate) fn close(self) -> ReplayEnd {
        let end = self.end.unwrap_or(ReplayEnd::Abandoned);
        let is_merged = end == ReplayEnd::Abandoned && !self.settings.signals_eos;
        if end != ReplayEnd::Complete && !is_merged {
            self.publication.revoke();
        }
        end
    }

    fn advance(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ReplayEnd> {
        // Read the limit before checking whether the replay was aborted. A truncation aborts
        // replays before it moves the stop position, so a replay that sees the new position also
        // sees the abort.
        let (readable_to, is_final) = self.readable();
        if self.words.is_aborted() {
            return Err(ReplayEnd::Abandoned);
        }
        self.end.take().map_or(Ok(()), Err)?;
        if !self.publication.is_connected() {
            return self.await_subscriber(cycle.now.mono_ns);
        }
        self.words.set_connected();
        self.readable_to = readable_to;
        match self.segment {
            Segment::Opening { .. } | Segment::Reading { .. } => Ok(0),
            _ if self.verified.iter().any(VerifiedReads::is_reading) => self.poll_verified(cycle),
            _ if self.position >= self.settings.end => Err(ReplayEnd::Complete),
            _ if self.next_end <= readable_to => {
                self.read_since_ns = cycle.now.mono_ns;
                if self.verified.is_some() {
                    return self.read_verified(cycle);
                }
                let queues = Queues::of(cycle);
                self.read(queues.files, queues.blocking_ops)
            }
            _ if is_final => Err(self.at_end()),
            _ => Ok(0),
        }
    }

    /// Returns how the replay ends when no further whole frame will become readable. The limit of a
    /// bounded replay may fall inside a frame, but a recording that ends inside a frame is an
    /// error.
    fn at_end(&self) -> ReplayEnd {
        if self.position < self.readable_to && self.settings.bound.is_none() {
            return self.unexpected_end(0);
        }
        ReplayEnd::Complete
    }

    fn unexpected_end(&self, offset: usize) -> ReplayEnd {
        let position = place_of(&self.recording, self.position, offset);
        ReplayEnd::Failed(format!(
            "unexpected end of recording at position={position}"
        ))
    }

    /// Returns the position up to which the recording and any limit counter allow reading, and
    /// whether that position can no longer advance.
    fn readable(&mut self) -> (i64, bool) {
        let (mut recorded, is_final) = self.words.readable();
        if let Some(live) = &self.settings.live {
            recorded = recorded.max(live.position());
        }
        match &mut self.settings.bound {
            None => (recorded, is_final),
            Some(bound) => {
                let (limit, is_gone) = bound.read_limit();
                let is_reached = is_final || limit <= recorded;
                (limit.min(recorded), is_gone && is_reached)
            }
        }
    }

    fn await_subscriber(&self, now_ns: i64) -> Result<usize, ReplayEnd> {
        if self.words.has_connected() {
            return Err(ReplayEnd::Abandoned);
        }
        if now_ns > self.settings.connect_deadline_ns {
            return Err(ReplayEnd::Refused(Refusal::generic(format!(
                "no connection established for replayChannel={}, replayStreamId={}",
                self.settings.channel, self.settings.stream_id
            ))));
        }
        Ok(0)
    }

    /// Opens the right segment file, or reads from it once it is open, if the publication has space
    /// for the data.
    fn read(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, ReplayEnd> {
        let length = self.length_of_read();
        if length == 0 {
            return Ok(0);
        }
        let base = self.recording.segment_base(self.position);
        match self.segment {
            Segment::Closed => {
                let name = self.recording.segment_of(self.position);
                let blocking_op = name.open_in(&self.settings.directory, FileAccess::Buffered);
                if let Ok(ticket) = blocking_ops.ask(blocking_op) {
                    self.segment = Segment::Opening { base, ticket };
                }
            }
            Segment::Open { base: open, file } if open != base => {
                files.release(file);
                self.segment = Segment::Closed;
            }
            Segment::Open { file, .. } => return self.read_on(length, base, file, files),
            Segment::Opening { .. } | Segment::Reading { .. } => return Ok(0),
        }
        Ok(1)
    }

    fn read_verified(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ReplayEnd> {
        let mut end = self.position + self.length_of_read() as i64;
        let verifiable = self.words.verifiable();
        if end == self.position || verifiable < self.next_end {
            return Ok(0);
        }
        end = end.min(verifiable);
        let segment = self.recording.segment_of(self.position);
        if !self
            .verified
            .as_mut()
            .is_some_and(|it| it.begin(segment, self.position..end, cycle))
        {
            return Ok(0);
        }
        Ok(1 + self.poll_verified(cycle)?)
    }

    /// Publishes the frames of a read once it has completed and has been verified.
    fn poll_verified(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ReplayEnd> {
        let Some(verified) = &mut self.verified else {
            return Ok(0);
        };
        let Some(bytes) = verified.poll(self.next_end, &self.words, cycle)? else {
            return Ok(0);
        };
        let length = bytes.len();
        let rest = match self.publication.room(length) {
            Ok(rest) => rest,
            Err(refused) => return ignore_temporary(refused).map(|()| 0),
        };
        let left = self.settings.end.saturating_sub(self.position);
        if let Some(wrong) = self
            .checksums
            .as_ref()
            .and_then(|it| it.mismatch_in(bytes, left))
        {
            return Err(self.mismatch(&wrong));
        }
        self.header
            .write(0, &bytes[..HEADER])
            .expect("the buffer holds a header");
        rest.write(&bytes[HEADER..]);
        self.uncounted = Some(length);
        self.publish(length).map(|()| 1)
    }

    fn read_on(
        &mut self,
        length: usize,
        base: i64,
        file: File,
        files: &mut FileOps,
    ) -> Result<usize, ReplayEnd> {
        let at = (self.position - base).cast_unsigned();
        if files.room() < 2 {
            return Ok(0);
        }
        let rest = match self.publication.room(length) {
            Ok(rest) => rest,
            Err(refused) => return ignore_temporary(refused).map(|()| 0),
        };
        if let Some(checksums) = &mut self.checksums {
            checksums.expect_in(&rest);
        }
        let header = self
            .header
            .span(0, HEADER)
            .expect("the buffer holds a header");
        let mut read = |span: Span, at| files.read(file, span, at).ok();
        let reads = Reads {
            header: read(header, at),
            rest: (length > HEADER)
                .then(|| read(rest, at + HEADER as u64))
                .flatten(),
            filled: 0,
        };
        self.segment = Segment::Reading { base, file, reads };
        Ok(1)
    }

    /// Returns how many bytes of the current term may be read now. This allows for a last frame
    /// that extends beyond the end of the replay.
    fn length_of_read(&self) -> usize {
        if self.publication.available_window().unwrap_or(0) <= 0 {
            return 0;
        }
        let mtu = i64::from(self.recording.mtu_length);
        let wanted = self.settings.end.saturating_sub(self.position);
        let readable = (self.readable_to - self.position)
            .min(wanted.saturating_add(mtu))
            .min(self.left_in_term());
        let readable = usize::try_from(readable).unwrap_or(0);
        readable.min(self.settings.read_length) & !(ALIGNMENT - 1)
    }

    fn left_in_term(&self) -> i64 {
        let shape = self.recording.geometry.shape();
        shape.left_in_term(self.position).into()
    }

    fn opened(
        &mut self,
        base: i64,
        outcome: Outcome,
        files: &mut FileOps,
    ) -> Result<(), ReplayEnd> {
        let Outcome::File(token) = outcome else {
            let failure = failure_of(&outcome);
            return Err(ReplayEnd::Failed(match failure.kind() {
                ErrorKind::NotFound => "recording segment not found".to_owned(),
                _ => format!("opening a segment: {failure}"),
            }));
        };
        let file = files
            .adopt(token)
            .map_err(|full| ReplayEnd::Failed(full.to_string()))?;
        self.segment = Segment::Open { base, file };
        Ok(())
    }

    fn was_read(
        &mut self,
        base: i64,
        file: File,
        mut reads: Reads,
        completion: &Completion,
    ) -> Result<(), ReplayEnd> {
        // The first frame header and the remaining bytes are read by two operations. If the other
        // operation has already failed, keep its error.
        self.end.take().map_or(Ok(()), Err)?;
        let Outcome::Moved(length) = completion.outcome else {
            let failure = failure_of(&completion.outcome);
            return Err(ReplayEnd::Failed(format!(
                "reading segment base={base}: {failure}"
            )));
        };
        reads.ended(completion.ticket);
        reads.filled += length;
        if !reads.have_ended() {
            self.segment = Segment::Reading { base, file, reads };
            return Ok(());
        }
        self.segment = Segment::Open { base, file };
        self.uncounted = Some(reads.filled);
        self.publish(reads.filled)
    }

    /// Publishes the whole frames that were read. Any remainder is read again later.
    fn publish(&mut self, length: usize) -> Result<(), ReplayEnd> {
        if self.words.is_aborted() {
            return Err(ReplayEnd::Abandoned);
        }
        let longest = self.left_in_term().min(self.recording.mtu_length.into());
        let mut first = FirstHeader::default();
        self.header
            .read(0, &mut first)
            .expect("the buffer holds a header");
        let left = self.settings.end.saturating_sub(self.position);
        if let Some(wrong) = self
            .checksums
            .as_mut()
            .and_then(|it| it.mismatch(&first, length, left))
        {
            return Err(self.mismatch(&wrong));
        }
        let loaded = self.publication.publish(&first, length, left);
        let loaded = loaded.map_err(|NoFrame(offset)| self.unexpected_end(offset))?;
        if loaded.length > 0 {
            self.moved(loaded.length);
        }
        match loaded.next {
            // Not even a frame header could be read, so the segment file is shorter than it should
            // be.
            Next::Unread if loaded.length == 0 => Err(self.unexpected_end(0)),
            Next::Unread => Ok(()),
            Next::Cut(length) => {
                let end = self.position + length as i64;
                // The read ended inside a frame. That is an error if the frame is longer than any
                // valid one, or if an earlier read had found its length, so that this one should
                // have covered it.
                let is_cut_again = end == self.next_end;
                if loaded.length == 0 && (length as i64 > longest || is_cut_again) {
                    return Err(self.unexpected_end(0));
                }
                self.next_end = end;
                Ok(())
            }
            Next::Padding(length) => self.pad(length),
        }
    }

    fn mismatch(&self, wrong: &Mismatch) -> ReplayEnd {
        ReplayEnd::Failed(format!(
            "CRC checksum mismatch at position={}: recorded checksum={}, computed checksum={}",
            place_of(&self.recording, self.position, wrong.offset),
            wrong.recorded,
            wrong.computed
        ))
    }

    fn pad(&mut self, length: usize) -> Result<(), ReplayEnd> {
        self.next_end = self.position + length as i64;
        if self.next_end > self.readable_to {
            return Ok(());
        }
        if let Err(refused) = self.publication.append_padding(length - HEADER) {
            return ignore_temporary(refused);
        }
        self.moved(length);
        Ok(())
    }

    fn moved(&mut self, length: usize) {
        self.position += length as i64;
        self.next_end = self.position + HEADER as i64;
        self.words.set_position(self.position);
    }
}

/// Ignores a temporary failure of the publication, and ends the replay on any other.
fn ignore_temporary(refused: Refused) -> Result<(), ReplayEnd> {
    match refused {
        Refused::Closed | Refused::NotConnected => Err(ReplayEnd::Abandoned),
        _ if refused.is_temporary() => Ok(()),
        other => Err(ReplayEnd::Failed(other.to_string())),
    }
}

/// Formats the position `frame_offset` bytes after `position`, with its segment and term offsets,
/// as in Aeron's error messages.
pub(crate) fn place_of(recording: &Recording, position: i64, frame_offset: usize) -> String {
    let base = recording.segment_base(position);
    let term_offset = Place::of(recording.geometry.shape(), position).offset;
    format!(
        "{} (segmentFilePosition={base}, segmentOffset={}, termOffset={term_offset}, frameOffset={frame_offset})",
        position + frame_offset as i64,
        position - base - i64::from(term_offset)
    )
}
