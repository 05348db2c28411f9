//! An asynchronous check that a frame of a recording begins at a given position. It runs before a
//! truncation or a replay at that position (07 §5.2, §7.3).

use std::{path::Path, task::Poll};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Completion, File, FileAccess, FileOps, Outcome, Ticket},
    mem::Region,
};
use taranis_transport::log::Place;

use crate::{
    catalog::Recording,
    frame::{FrameHeader, HEADER},
    io_failure::failure_of,
    sums::SectorReader,
};

/// An asynchronous read of one frame header from a segment file, which takes several duty cycles.
#[derive(Debug)]
pub(crate) struct FrameCheck {
    recording: Recording,
    position: i64,
    open: BlockingOp,
    buffer: Region,
    state: State,
    /// The reader that decides whether a wrong header is damage, if the recording has checksums.
    sector: Option<Box<SectorReader>>,
}

#[derive(Debug)]
enum State {
    Open(Option<Ticket>),
    Read(File, Option<Ticket>),
    /// The result: whether a frame starts at the position, or why the file could not be read.
    Over(Result<bool, String>),
}

impl FrameCheck {
    pub(crate) fn new(
        directory: &Path,
        recording: &Recording,
        position: i64,
        has_sums: bool,
    ) -> Self {
        let name = recording.segment_of(position);
        Self {
            open: name.open_in(directory, FileAccess::Buffered),
            recording: recording.clone(),
            position,
            buffer: Region::heap(HEADER),
            state: State::Open(None),
            sector: has_sums.then(|| {
                Box::new(SectorReader::before(
                    directory,
                    name,
                    position + HEADER as i64,
                ))
            }),
        }
    }

    /// Advances the check. Once it has finished, returns whether a frame starts at the position, or
    /// an error message if the file could not be read.
    pub(crate) fn turn(&mut self, cycle: &mut Cycle<'_>) -> Option<Result<bool, String>> {
        match &mut self.state {
            State::Open(ticket @ None) => {
                *ticket = BlockingOps::of(cycle).ask(self.open.clone()).ok()
            }
            State::Read(file, ticket @ None) => {
                let span = self.buffer.span(0, HEADER);
                let span = span.expect("the buffer has a header's length");
                let base = self.recording.segment_base(self.position);
                let at = (self.position - base).cast_unsigned();
                *ticket = FileOps::of(cycle).read(*file, span, at).ok();
            }
            State::Open(Some(_)) | State::Read(_, Some(_)) => {}
            State::Over(verdict) => {
                if *verdict != Ok(true)
                    && let Some(sector) = &mut self.sector
                {
                    let Poll::Ready(read) = sector.poll(cycle) else {
                        return None;
                    };
                    // A damaged header cannot refute the client's position.
                    if read.is_ok() && sector.first_damage().is_some() {
                        *verdict = Ok(true);
                    }
                    sector.close(FileOps::of(cycle));
                    self.sector = None;
                }
                return Some(verdict.clone());
            }
        }
        None
    }

    /// Handles the result of an I/O operation if this check submitted it, and otherwise returns it
    /// to the caller.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let ours = Some(completion.ticket);
        self.state = match &self.state {
            State::Open(ticket) if *ticket == ours => opened(completion.outcome, files),
            State::Read(file, ticket) if *ticket == ours => {
                files.release(*file);
                State::Over(match completion.outcome {
                    Outcome::Moved(HEADER) => Ok(self.is_ours()),
                    Outcome::Moved(_) => Err("reading a segment: the file is too short".to_owned()),
                    other => Err(format!("reading a segment: {}", failure_of(&other))),
                })
            }
            State::Open(_) | State::Read(..) | State::Over(_) => {
                return self
                    .sector
                    .iter_mut()
                    .try_fold(completion, |left, it| it.ended(left));
            }
        };
        None
    }

    /// Abandons the check and releases its file.
    pub(crate) fn close(&mut self, files: &mut FileOps) {
        self.sector.iter_mut().for_each(|it| it.close(files));
        if let State::Read(file, _) = self.state {
            files.release(file);
        }
    }

    /// Returns whether the header matches the recording's stream id and the expected term id and
    /// offset.
    fn is_ours(&self) -> bool {
        let mut header = [0; HEADER];
        let read = self.buffer.read(0, &mut header);
        read.expect("the buffer has a header's length");
        let place = Place::of(self.recording.geometry.shape(), self.position);
        FrameHeader::read(&header).is_some_and(|header| {
            header.length > 0
                && header.term_offset == place.offset
                && header.term_id == place.term_id
                && header.stream_id == self.recording.stream_id
        })
    }
}

fn opened(outcome: Outcome, files: &mut FileOps) -> State {
    let Outcome::File(token) = outcome else {
        return State::Over(Err(format!("opening a segment: {}", failure_of(&outcome))));
    };
    match files.adopt(token) {
        Ok(file) => State::Read(file, None),
        Err(full) => State::Over(Err(full.to_string())),
    }
}
