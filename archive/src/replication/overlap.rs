//! The overlap with which a replication resumes: it replays the end of its copy again, and extends
//! the copy only if the source still has the same frames there (see `trail`).
//!
//! A request that names the replay's session id has no overlap. Clusters make such requests to join
//! the recordings of different members, which they compare by their own rules.

use std::{path::Path, task::Poll};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Completion, FileAccess, FileOps, FileToken, Outcome, Ticket},
    mem::Region,
};
use taranis_transport::{
    client::Image,
    log::{Action, Place, frame::aligned},
};

use super::ReplicationOrder;
use crate::{
    catalog::Recording,
    frame::{FrameHeader, HEADER},
    io_failure::failure_of,
    trail::Trail,
};

/// The length of the copy's end that is read, in bytes. The longest data frame fits.
const LENGTH_MAX: i64 = 64 * 1024;

/// The frames at the end of a copy, which the source's replay must repeat.
#[derive(Debug)]
pub(crate) struct Overlap {
    trail: Trail,
    /// The stop position of the copy.
    end: i64,
    /// Whether the source stops there too, so that nothing is recorded after the overlap.
    is_all: bool,
}

/// The reading of an [`Overlap`] from the copy's last segment file.
#[derive(Debug)]
pub(crate) struct OverlapRead {
    copy: Recording,
    /// The position of the buffer's first byte, which may be inside a frame.
    begin: i64,
    buffer: Region,
    overlap: Overlap,
    state: State,
}

#[derive(Debug)]
enum State {
    ToOpen(BlockingOp),
    Opened(FileToken),
    Waiting(Ticket),
    Over(Result<(), String>),
}

impl Overlap {
    /// Returns the position from which to replay, or `None` if the copy ends with padding alone.
    pub(crate) fn begin(&self) -> Option<i64> {
        self.trail.awaited()
    }

    /// Returns the position at which both recordings stop, if they do.
    pub(crate) fn common_stop(&self) -> Option<i64> {
        self.is_all.then_some(self.end)
    }

    /// Consumes the overlap from the replay's image. Fails with the position of a difference, or of
    /// the image's end.
    pub(crate) fn compare(&mut self, image: &mut Image) -> Poll<Result<(), i64>> {
        let mut differs = false;
        image.bounded_controlled_poll_fragments(self.end, usize::MAX, |fragment| {
            self.trail.pass(fragment.header.frame_position());
            differs = !self.trail.confirm(&fragment);
            if differs {
                Action::Abort
            } else {
                Action::Continue
            }
        });
        self.trail.pass(image.position());
        let (position, awaited) = (image.position(), self.trail.awaited());
        if position >= self.end && awaited.is_none() {
            Poll::Ready(Ok(()))
        } else if differs || position >= self.end || image.is_closed() {
            Poll::Ready(Err(awaited.unwrap_or(position)))
        } else {
            Poll::Pending
        }
    }
}

impl OverlapRead {
    /// Begins to read the end of a copy that has stopped at `end`. Returns `None` if no overlap
    /// applies.
    pub(crate) fn new(
        order: &ReplicationOrder,
        source: &Recording,
        copy: &Recording,
        end: i64,
        directory: &Path,
    ) -> Option<Self> {
        // A source that stops before the copy refuses the replay anyway. One that stops with it is in sync
        // without a replay, if the copy has its descriptor.
        let identity =
            |it: &Recording| (it.session_id, it.start_timestamp_ms, *it.geometry.shape());
        let is_replayed = source.stop.is_none_or(|stop| {
            stop.position > end || stop.position == end && identity(source) != identity(copy)
        });
        let begin = (end - LENGTH_MAX)
            .max(copy.geometry.shape().term_begin(end - 1))
            .max(copy.start_position.max(source.start_position));
        let goes_on = order.stop_position.is_none_or(|stop| stop > end);
        if order.session_id.is_some() || !is_replayed || !goes_on || begin >= end {
            return None;
        }
        let mut trail = Trail::new();
        trail.passes(&source.original_channel);
        trail.passes(&copy.original_channel);
        trail.passes(&order.channel.to_string());
        order
            .live_destination
            .iter()
            .for_each(|it| trail.passes(it));
        let open = copy
            .segment_of(begin)
            .open_in(directory, FileAccess::Buffered);
        Some(Self {
            copy: copy.clone(),
            begin,
            buffer: Region::heap((end - begin) as usize),
            overlap: Overlap {
                trail,
                end,
                is_all: source.stop.is_some_and(|stop| stop.position == end),
            },
            state: State::ToOpen(open),
        })
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.state, State::Over(_))
    }

    /// Submits the next operation, if there is one and its queue has room.
    pub(crate) fn turn(&mut self, cycle: &mut Cycle<'_>) {
        self.state = match std::mem::replace(&mut self.state, State::Over(Ok(()))) {
            State::ToOpen(open) => {
                let ticket = BlockingOps::of(cycle).ask(open.clone());
                ticket.map_or(State::ToOpen(open), State::Waiting)
            }
            State::Opened(token) if FileOps::of(cycle).room() >= 2 => {
                let span = self.buffer.span(0, self.buffer.len());
                let span = span.expect("a buffer has its own length");
                let at = self.begin - self.copy.segment_base(self.begin);
                let read = FileOps::of(cycle).adopt(token).and_then(|file| {
                    let read = FileOps::of(cycle).read(file, span, at.cast_unsigned());
                    FileOps::of(cycle).release(file);
                    read
                });
                read.map_or_else(|full| State::Over(Err(full.to_string())), State::Waiting)
            }
            other => other,
        };
    }

    /// Takes the completion of its own operation, and returns any other.
    pub(crate) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        if !matches!(self.state, State::Waiting(ticket) if ticket == completion.ticket) {
            return Some(completion);
        }
        self.state = match completion.outcome {
            Outcome::File(token) => State::Opened(token),
            Outcome::Moved(length) if length == self.buffer.len() => State::Over(Ok(())),
            Outcome::Moved(_) => State::Over(Err("the file is too short".to_owned())),
            other => State::Over(Err(failure_of(&other).to_string())),
        };
        None
    }

    /// Returns the overlap once the read [is over](Self::is_over), or why it has failed.
    pub(crate) fn finish(mut self) -> Result<Overlap, String> {
        if let State::Over(Err(why)) = &self.state {
            let file = self.copy.segment_of(self.begin);
            return Err(format!(
                "failed to read the end of the copy in {file}: {why}"
            ));
        }
        let mut bytes = vec![0; self.buffer.len()];
        self.buffer
            .read(0, &mut bytes)
            .expect("a buffer has its own length");
        // Going backwards, a frame is one that ends where the next begins. A payload that merely
        // contains a header does not.
        let (mut frames, mut next) = (Vec::new(), bytes.len());
        for at in (0..bytes.len()).step_by(HEADER).rev() {
            let place = Place::of(self.copy.geometry.shape(), self.begin + at as i64);
            if let Some(header) = FrameHeader::read(&bytes[at..])
                && (header.term_id, header.term_offset) == (place.term_id, place.offset)
                && header.length >= HEADER as i32
                && aligned(header.length) as usize == next - at
            {
                frames.extend((!header.is_padding).then_some((at, header)));
                next = at;
            }
        }
        let trail = &mut self.overlap.trail;
        for (at, header) in frames.into_iter().rev() {
            let payload = &bytes[at + HEADER..at + header.length as usize];
            trail.push(
                self.begin + at as i64,
                header.term_id,
                header.flags,
                payload,
            );
        }
        trail.rewind(self.begin);
        Ok(self.overlap)
    }
}
