//! Reattaches detached segments to the start of a recording (07 §5.5).

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Completion, File, FileAccess, FileOps, Outcome, Ticket},
    mem::Region,
};
use taranis_transport::log::{Place, frame::FRAME_ALIGNMENT};

use crate::{
    catalog::Recording,
    conductor::services::Services,
    control::ClientRequest,
    error::Refusal,
    frame::{FrameHeader, HEADER},
    io_failure::failure_of,
    segment::{SegmentFiles, SegmentName},
};

/// The number of bytes read at once while searching a segment for its first frame.
const PIECE: usize = 64 << 10;

/// The attach-segments requests in progress.
#[derive(Debug, Default)]
pub(crate) struct Attachments {
    attachments: Vec<Attachment>,
}

/// An attach-segments request in progress. It examines the segments before the recording's start
/// one by one, going backwards, and moves the start to include each.
#[derive(Debug)]
struct Attachment {
    client_request: ClientRequest,
    recording: Recording,
    files: SegmentFiles,
    buffer: Region,
    /// The stream position at which the segment being examined begins.
    base: i64,
    /// The file offset of the chunk being examined.
    offset: usize,
    attached: i64,
    state: State,
    /// The submitted operation of the current state.
    ticket: Option<Ticket>,
}

#[derive(Debug)]
enum State {
    List,
    /// The preceding segment is to be examined next.
    Next,
    Open,
    Read(File),
    /// A chunk has been read into the buffer.
    Piece(File),
    Failed(String),
}

impl Attachments {
    pub(crate) fn add(&mut self, client_request: ClientRequest, recording: Recording) {
        self.attachments.push(Attachment {
            client_request,
            files: SegmentFiles::default(),
            buffer: Region::heap(PIECE),
            base: recording.start_position,
            offset: 0,
            attached: 0,
            state: State::List,
            ticket: None,
            recording,
        });
    }

    pub(super) fn involve(&self, id: i64) -> bool {
        self.attachments.iter().any(|one| one.recording.id == id)
    }

    pub(super) fn are_busy(&self) -> bool {
        !self.attachments.is_empty()
    }

    /// Handles the result of an I/O operation if a request submitted it, and otherwise returns it
    /// to the caller.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let mut attachments = self.attachments.iter_mut();
        attachments.try_fold(completion, |left, one| one.ended(left, files))
    }

    pub(crate) fn turn(&mut self, services: &mut Services, cycle: &mut Cycle<'_>) -> usize {
        let count = self.attachments.len();
        self.attachments
            .retain_mut(|one| !one.turn(services, cycle));
        count - self.attachments.len()
    }
}

impl Attachment {
    /// Handles the result of an I/O operation if this request submitted it, and otherwise returns
    /// it to the caller.
    fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
        if self.ticket != Some(completion.ticket) {
            return Some(completion);
        }
        self.ticket = None;
        self.state = match (&self.state, completion.outcome) {
            (State::List, Outcome::Entries(entries)) => match SegmentFiles::among(&entries) {
                Ok(files) => {
                    self.files = files;
                    State::Next
                }
                Err(error) => State::Failed(error.to_string()),
            },
            (State::Open, Outcome::File(token)) => match files.adopt(token) {
                Ok(file) => State::Read(file),
                Err(full) => State::Failed(full.to_string()),
            },
            (State::Read(file), Outcome::Moved(PIECE)) => State::Piece(*file),
            (State::Read(file), other) => {
                files.release(*file);
                State::Failed(format!("read failed: {}", failure_of(&other)))
            }
            (_, other) => State::Failed(failure_of(&other).to_string()),
        };
        None
    }

    /// Returns the file offset of the first frame in the buffered chunk, if there is one, and
    /// checks that it belongs to the recording.
    fn find_first_frame(&self) -> Result<Option<usize>, String> {
        for at in (0..PIECE).step_by(FRAME_ALIGNMENT as usize) {
            let mut bytes = [0; HEADER];
            let read = self.buffer.read(at, &mut bytes);
            read.map_err(|error| error.to_string())?;
            let Some(header) = FrameHeader::read(&bytes).filter(|header| header.length > 0) else {
                continue;
            };
            let place = Place::of(self.recording.geometry.shape(), self.base);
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
            return Ok(Some(self.offset + at));
        }
        Ok(None)
    }

    /// Moves on to the preceding segment. Returns true if there is none.
    fn next_segment(&mut self) -> bool {
        let length = i64::from(self.recording.geometry.segment_length());
        let below = self.base - length;
        let Some(found) = self.files.file_length(self.recording.id, below) else {
            return true;
        };
        self.state = if found == length.unsigned_abs() {
            self.base = below;
            self.offset = 0;
            State::Open
        } else {
            State::Failed(format!(
                "fileLength={found} not equal to segmentLength={length}"
            ))
        };
        false
    }

    /// Advances the request, and returns whether it has finished.
    fn turn(&mut self, services: &mut Services, cycle: &mut Cycle<'_>) -> bool {
        match &self.state {
            _ if self.ticket.is_some() => {}
            State::List => {
                let path = services.context.dir.clone();
                self.ticket = BlockingOps::of(cycle)
                    .ask(BlockingOp::ReadDirectory { path })
                    .ok();
            }
            State::Next => {
                if self.next_segment() {
                    self.answer(services);
                    return true;
                }
            }
            State::Open => {
                let name = SegmentName {
                    recording_id: self.recording.id,
                    base: self.base,
                };
                let blocking_op = name.open_in(&services.context.dir, FileAccess::Buffered);
                self.ticket = BlockingOps::of(cycle).ask(blocking_op).ok();
            }
            State::Read(file) => {
                let span = self.buffer.span(0, PIECE);
                let span = span.expect("the buffer has a piece's length");
                self.ticket = FileOps::of(cycle)
                    .read(*file, span, self.offset as u64)
                    .ok();
            }
            &State::Piece(file) => return self.examine_chunk(services, file, FileOps::of(cycle)),
            State::Failed(words) => {
                let refusal = Refusal::generic(words);
                services.sessions.refuse(self.client_request, &refusal);
                return true;
            }
        }
        false
    }

    fn examine_chunk(&mut self, services: &mut Services, file: File, files: &mut FileOps) -> bool {
        let seen = self.find_first_frame();
        let term_length = self.recording.geometry.shape().term_length();
        if let Ok(None) = seen {
            self.offset += PIECE;
            if self.offset < term_length.unsigned_abs() as usize {
                self.state = State::Read(file);
                return false;
            }
        }
        files.release(file);
        let (id, base) = (self.recording.id, self.base);
        let offset = match seen {
            Ok(Some(offset)) => offset,
            Ok(None) => {
                self.state = State::Failed(format!(
                    "fragment not found in first term of segment {id}-{base}.rec"
                ));
                return false;
            }
            Err(words) => {
                self.state = State::Failed(words);
                return false;
            }
        };
        self.attached += 1;
        if let Err(refusal) = services.store.move_start(id, base + offset as i64) {
            services.sessions.refuse(self.client_request, &refusal);
            return true;
        }
        if offset > 0 {
            self.answer(services);
            return true;
        }
        self.state = State::Next;
        false
    }

    fn answer(&self, services: &mut Services) {
        let mark = services.store.mark();
        services
            .sessions
            .ok_once_written(mark, self.client_request, self.attached);
    }
}
