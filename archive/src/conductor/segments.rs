//! Handlers for requests that detach, purge, delete or reattach the segments at the start of a
//! recording (07 §5.4, §5.5).

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, Completion, File, FileAccess, FileOps, FileToken, Outcome, Ticket},
    mem::Region,
};
use taranis_transport::log::frame::FRAME_ALIGNMENT;

use super::{
    core::ConductorState,
    removal::{RemovalScope, RemovalWaiter},
    requests::{ClientRequest, Refusal},
};
use crate::{
    catalog::Recording,
    frame::{FrameHeader, HEADER},
    io_failure::failure_of,
    segment::{SegmentFiles, SegmentName},
};

/// The number of bytes read at once while searching a segment for its first frame.
const PIECE: usize = 64 << 10;

/// An attach-segments request in progress. It examines the segments before the recording's start
/// one by one, going backwards, and moves the start to include each.
#[derive(Debug)]
pub(super) struct Attachment {
    asked: ClientRequest,
    recording: Recording,
    files: SegmentFiles,
    buffer: Region,
    /// The stream position at which the segment being examined begins.
    base: i64,
    /// The file offset of the chunk being examined.
    offset: usize,
    attached: i64,
    state: State,
}

#[derive(Debug)]
enum State {
    List(Option<Ticket>),
    /// The preceding segment is to be examined next.
    Next,
    Open(Option<Ticket>),
    Read(File, Option<Ticket>),
    /// A chunk has been read into the buffer.
    Piece(File),
    Failed(String),
}

/// The result of searching one chunk of a segment for a frame.
enum FrameSearch {
    /// The chunk contains no frame.
    Nothing,
    /// The first frame is at this file offset, and belongs to the recording.
    Frame(usize),
}

impl Attachment {
    fn new(asked: ClientRequest, recording: Recording) -> Self {
        Self {
            asked,
            files: SegmentFiles::default(),
            buffer: Region::heap(PIECE),
            base: recording.start_position,
            offset: 0,
            attached: 0,
            state: State::List(None),
            recording,
        }
    }

    pub(super) fn recording_id(&self) -> i64 {
        self.recording.id
    }

    /// Handles the result of an I/O operation if this request submitted it, and otherwise returns
    /// it to the caller.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let ours = Some(completion.ticket);
        self.state = match (&self.state, completion.outcome) {
            (State::List(ticket), Outcome::Entries(entries)) if *ticket == ours => {
                match SegmentFiles::among(&entries) {
                    Ok(files) => {
                        self.files = files;
                        State::Next
                    }
                    Err(error) => State::Failed(error.to_string()),
                }
            }
            (State::Open(ticket), Outcome::File(token)) if *ticket == ours => adopt(token, files),
            (State::Read(file, ticket), Outcome::Moved(PIECE)) if *ticket == ours => {
                State::Piece(*file)
            }
            (State::Read(file, ticket), other) if *ticket == ours => {
                files.release(*file);
                State::Failed(format!("read failed: {}", failure_of(&other)))
            }
            (State::List(ticket) | State::Open(ticket), other) if *ticket == ours => {
                State::Failed(failure_of(&other).to_string())
            }
            (_, outcome) => {
                return Some(Completion {
                    outcome,
                    ..completion
                });
            }
        };
        None
    }

    /// Finds the first frame in the buffered chunk, and checks that it belongs to the recording.
    fn find_first_frame(&self) -> Result<FrameSearch, String> {
        for at in (0..PIECE).step_by(FRAME_ALIGNMENT as usize) {
            let mut bytes = [0; HEADER];
            let read = self.buffer.read(at, &mut bytes);
            read.map_err(|error| error.to_string())?;
            let Some(header) = FrameHeader::read(&bytes).filter(|header| header.length > 0) else {
                continue;
            };
            let place = self.recording.geometry.shape().place(self.base);
            let pairs = [
                ("term id", header.term_id, place.term_id),
                ("stream id", header.stream_id, self.recording.stream_id),
            ];
            for (what, actual, expected) in pairs {
                if actual != expected {
                    return Err(format!(
                        "{what} does not match: actual={actual} expected={expected}"
                    ));
                }
            }
            return Ok(FrameSearch::Frame(self.offset + at));
        }
        Ok(FrameSearch::Nothing)
    }

    /// Moves on to the preceding segment. Returns true if there is none.
    fn next_segment(&mut self) -> bool {
        let length = i64::from(self.recording.geometry.segment_length());
        let below = self.base - length;
        let mut found = self.files.of(self.recording.id);
        let Some((_, found)) = found.find(|(base, _)| *base == below) else {
            return true;
        };
        self.state = if found == length.unsigned_abs() {
            self.base = below;
            self.offset = 0;
            State::Open(None)
        } else {
            State::Failed(format!(
                "fileLength={found} not equal to segmentLength={length}"
            ))
        };
        false
    }
}

fn adopt(token: FileToken, files: &mut FileOps) -> State {
    match files.adopt(token) {
        Ok(file) => State::Read(file, None),
        Err(full) => State::Failed(full.to_string()),
    }
}

impl ConductorState {
    /// Checks that the recording's start may move to `new_start`. The checks run in the same order
    /// as in Aeron (07 §5.4).
    fn check_detach(&self, recording: &Recording, new_start: i64) -> Result<(), Refusal> {
        let generic = |words: String| Err(Refusal::generic(words));
        if new_start != recording.segment_base(new_start) {
            return generic(format!(
                "invalid segment start: newStartPosition={new_start}"
            ));
        }
        let first = recording.segment_base(recording.start_position);
        let lower = recording.geometry.next_base(first);
        if new_start < lower {
            return generic(format!(
                "invalid detach: newStartPosition={new_start} lowerBound={lower}"
            ));
        }
        let end = self
            .recorded_position(recording.id)
            .or_else(|| recording.stop.map(|stop| stop.position))
            .unwrap_or(recording.start_position);
        let upper = recording.segment_base(end);
        if new_start > upper {
            return generic(format!(
                "invalid detach: in use, newStartPosition={new_start} upperBound={upper}"
            ));
        }
        let replays = self.replays.iter();
        let lowest = replays
            .filter(|replay| replay.reads(recording.id))
            .min_by_key(|replay| replay.words.position());
        match lowest {
            Some(replay) if replay.words.position() < new_start => generic(format!(
                "invalid detach: replay in progress -  state={} newStartPosition={new_start} upperBound={} {}",
                replay.state_name(),
                recording.segment_base(replay.words.position()),
                replay.stream()
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn move_start(&mut self, id: i64, position: i64) -> Result<(), Refusal> {
        let changes = self.catalog.start_moved(id, position)?;
        self.stage(changes);
        Ok(())
    }

    pub(super) fn detach_segments(
        &mut self,
        asked: ClientRequest,
        id: i64,
        new_start: i64,
    ) -> Result<(), Refusal> {
        let recording = self.recording(id)?.clone();
        self.check_detach(&recording, new_start)?;
        self.check_no_file_operation(id)?;
        self.move_start(id, new_start)?;
        self.ok_once_written(asked, 0);
        Ok(())
    }

    pub(super) fn purge_segments(
        &mut self,
        asked: ClientRequest,
        id: i64,
        new_start: i64,
    ) -> Result<(), Refusal> {
        let recording = self.recording(id)?.clone();
        self.check_detach(&recording, new_start)?;
        self.check_no_file_operation(id)?;
        self.move_start(id, new_start)?;
        let first = recording.segment_base(recording.start_position);
        self.remove(
            id,
            RemovalScope::segments(first..new_start),
            RemovalWaiter::Purged(asked),
        );
        Ok(())
    }

    pub(super) fn delete_detached_segments(
        &mut self,
        asked: ClientRequest,
        id: i64,
    ) -> Result<(), Refusal> {
        let recording = self.recording(id)?;
        let start = recording.segment_base(recording.start_position);
        self.check_no_file_operation(id)?;
        self.remove(
            id,
            RemovalScope::segments(i64::MIN..start),
            RemovalWaiter::Purged(asked),
        );
        Ok(())
    }

    pub(super) fn attach_segments(&mut self, asked: ClientRequest, id: i64) -> Result<(), Refusal> {
        let recording = self.recording(id)?.clone();
        self.check_no_file_operation(id)?;
        if self.is_losing_files(id) {
            let words = format!("another delete operation in progress for recording id: {id}");
            return Err(Refusal::generic(words));
        }
        self.attachments.push(Attachment::new(asked, recording));
        Ok(())
    }

    pub(super) fn turn_attachments(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut left = std::mem::take(&mut self.attachments);
        let before = left.len();
        left.retain_mut(|attachment| !self.turn_attachment(attachment, cycle));
        let over = before - left.len();
        self.attachments = left;
        over
    }

    /// Advances one attach-segments request, and returns whether it has finished.
    fn turn_attachment(&mut self, attachment: &mut Attachment, cycle: &mut Cycle<'_>) -> bool {
        match &mut attachment.state {
            State::List(ticket @ None) => {
                let path = self.context.dir.clone();
                *ticket = cycle.chores.ask(BlockingOp::ReadDirectory { path }).ok();
            }
            State::Next => {
                if attachment.next_segment() {
                    self.ok_once_written(attachment.asked, attachment.attached);
                    return true;
                }
            }
            State::Open(ticket @ None) => {
                let name = SegmentName {
                    recording_id: attachment.recording.id,
                    base: attachment.base,
                };
                let blocking_op = name.open_in(&self.context.dir, FileAccess::Buffered);
                *ticket = cycle.chores.ask(blocking_op).ok();
            }
            State::Read(file, ticket @ None) => {
                let span = attachment.buffer.span(0, PIECE);
                let span = span.expect("the buffer has a piece's length");
                *ticket = cycle.files.read(*file, span, attachment.offset as u64).ok();
            }
            State::Piece(file) => {
                let file = *file;
                return self.examine_chunk(attachment, file, cycle.files);
            }
            State::Failed(words) => {
                let refusal = Refusal::generic(words);
                self.refuse(attachment.asked, &refusal);
                return true;
            }
            State::List(Some(_)) | State::Open(Some(_)) | State::Read(_, Some(_)) => {}
        }
        false
    }

    fn examine_chunk(
        &mut self,
        attachment: &mut Attachment,
        file: File,
        files: &mut FileOps,
    ) -> bool {
        let seen = attachment.find_first_frame();
        let term_length = attachment.recording.geometry.shape().term_length();
        if let Ok(FrameSearch::Nothing) = seen {
            attachment.offset += PIECE;
            if attachment.offset < term_length.unsigned_abs() as usize {
                attachment.state = State::Read(file, None);
                return false;
            }
        }
        files.release(file);
        let (id, base) = (attachment.recording.id, attachment.base);
        let offset = match seen {
            Ok(FrameSearch::Frame(offset)) => offset,
            Ok(FrameSearch::Nothing) => {
                attachment.state = State::Failed(format!(
                    "fragment not found in first term of segment {id}-{base}.rec"
                ));
                return false;
            }
            Err(words) => {
                attachment.state = State::Failed(words);
                return false;
            }
        };
        attachment.attached += 1;
        if let Err(refusal) = self.move_start(id, base + offset as i64) {
            self.refuse(attachment.asked, &refusal);
            return true;
        }
        if offset > 0 {
            self.ok_once_written(attachment.asked, attachment.attached);
            return true;
        }
        attachment.state = State::Next;
        false
    }
}
