//! One replay: reads stretches of segment files into its publication's log, where they become frames of their new session and stream.

use std::path::PathBuf;

use taranis_runtime::{
    io::{Chores, Completion, File, FileAccess, FileOps, Outcome, Ticket},
    mem::{Region, Span},
};
use taranis_transport::{
    client::{Loader, Refused},
    log::{
        frame::FRAME_ALIGNMENT,
        load::{FirstHeader, Next, NoFrame},
    },
};

use super::Bound;
use crate::{
    catalog::Recording, control::Asked, error::ErrorCode, frame::HEADER, frame_check::FrameCheck,
    io_failure::failure_of, publication::PendingPublication, segment::SegmentName,
};

const ALIGNMENT: usize = FRAME_ALIGNMENT as usize;

/// What a replay is to do.
#[derive(Debug)]
pub(crate) struct ReplaySettings {
    pub(crate) directory: PathBuf,
    /// Where it is published.
    pub(crate) channel: String,
    pub(crate) stream_id: i32,
    /// Where it begins.
    pub(crate) position: i64,
    /// Behind the last byte it may publish; `i64::MAX` to follow.
    pub(crate) end: i64,
    /// Bytes of one read.
    pub(crate) read_length: usize,
    /// How long a subscriber is waited for.
    pub(crate) connect_timeout_ns: i64,
    /// Never past that counter.
    pub(crate) bound: Option<Bound>,
    /// Whether a frame begins where it begins, where that is not certain.
    pub(crate) check: Option<FrameCheck>,
}

/// A replay.
#[derive(Debug)]
pub(crate) struct ReplaySession {
    pub(crate) id: i64,
    pub(crate) recording_id: i64,
    pub(crate) asked: Asked,
    recording: Recording,
    settings: ReplaySettings,
    position: i64,
    /// Where the frame at the position ends, as far as is known: before that is readable, nothing is read.
    next_end: i64,
    /// How far a frame may reach that is published.
    readable_to: i64,
    /// The first header of what is being read: kept out of the log until the rest is there.
    header: Region,
    segment: Segment,
    state: State,
    deadline_ns: i64,
    /// When the last read was begun, and its bytes from its end until they are counted.
    read_since_ns: i64,
    uncounted: Option<usize>,
    is_announced: bool,
    is_aborted: bool,
    /// How it ended while a completion was taken: for the next turn to say.
    outcome: Option<Replaying>,
}

#[derive(Debug)]
enum Segment {
    Closed,
    Opening { base: i64, ticket: Ticket },
    Open { base: i64, file: File },
    Reading { base: i64, file: File, reads: Reads },
}

/// A stretch that is being read, in two pieces.
#[derive(Clone, Copy, Debug)]
struct Reads {
    header: Option<Ticket>,
    rest: Option<Ticket>,
    /// Bytes that were read.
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

#[derive(Debug)]
enum State {
    Adding(PendingPublication),
    Running(Box<Loader>),
    Done,
}

/// What a turn of a replay came to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Replaying {
    /// It goes on; that much was done.
    Worked(usize),
    /// Its publication is there: the request is to be answered with this id.
    Started,
    /// All was published.
    Ended,
    /// It was stopped, or nobody listens any more.
    Abandoned,
    /// It failed.
    Failed { code: ErrorCode, why: String },
}

impl ReplaySession {
    pub(crate) fn new(
        asked: Asked,
        recording: Recording,
        settings: ReplaySettings,
        publication: PendingPublication,
        now_ns: i64,
    ) -> Self {
        Self {
            id: -1,
            recording_id: recording.id,
            asked,
            position: settings.position,
            next_end: settings.position + HEADER as i64,
            readable_to: settings.position,
            header: Region::heap(HEADER),
            segment: Segment::Closed,
            state: State::Adding(publication),
            deadline_ns: now_ns + settings.connect_timeout_ns,
            read_since_ns: now_ns,
            uncounted: None,
            is_announced: false,
            is_aborted: false,
            outcome: None,
            recording,
            settings,
        }
    }

    /// It ends in its next turn.
    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
    }

    /// How far it has published.
    pub(crate) fn position(&self) -> i64 {
        self.position
    }

    /// The file that it has come to.
    pub(crate) fn segment_name(&self) -> SegmentName {
        SegmentName {
            recording_id: self.recording_id,
            base: self.recording.segment_base(self.position),
        }
    }

    /// Aeron's name of its state.
    pub(crate) fn state_name(&self) -> &'static str {
        match (self.is_aborted, self.is_announced) {
            (true, _) => "INACTIVE",
            (false, true) => "REPLAY",
            (false, false) => "INIT",
        }
    }

    /// Where it is published, in Aeron's words.
    pub(crate) fn stream(&self) -> String {
        let ReplaySettings {
            channel, stream_id, ..
        } = &self.settings;
        format!(
            "sessionId={} streamId={stream_id} channel={channel}",
            self.id as i32
        )
    }

    /// Of a read that has ended since the last turn: its bytes, and when it was begun.
    pub(crate) fn take_read(&mut self) -> Option<(usize, i64)> {
        Some((self.uncounted.take()?, self.read_since_ns))
    }

    /// A position with its place in file and term, in Aeron's words.
    fn place_of(&self, frame_offset: usize) -> String {
        let base = self.recording.segment_base(self.position);
        let term_offset = self.recording.geometry.shape().place(self.position).offset;
        format!(
            "{} (segmentFilePosition={base}, segmentOffset={}, termOffset={term_offset}, frameOffset={frame_offset})",
            self.position + frame_offset as i64,
            self.position - base - i64::from(term_offset)
        )
    }

    /// One turn. `recorded` is how far the recording may be read now; `is_final` when it never gets further.
    pub(crate) fn turn(
        &mut self,
        ordinal: i64,
        recorded: (i64, bool),
        (files, chores): (&mut FileOps, &mut Chores),
        now_ns: i64,
    ) -> Replaying {
        if self.is_aborted {
            return Replaying::Abandoned;
        }
        if let Some(outcome) = self.outcome.take() {
            return outcome;
        }
        if let Some(check) = &mut self.settings.check {
            return match check.turn(files, chores) {
                None => Replaying::Worked(0),
                Some(verdict) => self.checked(verdict),
            };
        }
        let is_connected = match &mut self.state {
            State::Adding(pending) => match pending.poll() {
                Ok(Some(publication)) => {
                    let low = i64::from(publication.session_id()) & 0xFFFF_FFFF;
                    self.id = ordinal << 32 | low;
                    self.state = State::Running(Box::new(Loader::new(publication)));
                    return Replaying::Started;
                }
                Ok(None) => return Replaying::Worked(0),
                Err(error) => {
                    return failed(format!("failed to create replay publication: {error}"));
                }
            },
            State::Running(publication) => publication.is_connected(),
            State::Done => return Replaying::Abandoned,
        };
        if !is_connected {
            return self.await_subscriber(now_ns);
        }
        self.is_announced = true;
        let (readable_to, is_final) = self.bounded(recorded);
        self.readable_to = readable_to;
        match self.segment {
            Segment::Opening { .. } | Segment::Reading { .. } => Replaying::Worked(0),
            Segment::Closed | Segment::Open { .. } if self.position >= self.settings.end => {
                Replaying::Ended
            }
            Segment::Closed | Segment::Open { .. } if self.next_end <= readable_to => {
                self.read_since_ns = now_ns;
                self.read(files, chores)
            }
            Segment::Closed | Segment::Open { .. } if is_final => self.at_end(),
            Segment::Closed | Segment::Open { .. } => Replaying::Worked(0),
        }
    }

    /// No further frame will ever be whole. That may be so before a bound, but not before the end of a recording.
    fn at_end(&self) -> Replaying {
        if self.position < self.readable_to && self.settings.bound.is_none() {
            return self.unexpected_end(0);
        }
        Replaying::Ended
    }

    fn unexpected_end(&self, offset: usize) -> Replaying {
        let position = self.place_of(offset);
        failed(format!(
            "unexpected end of recording at position={position}"
        ))
    }

    /// The replay goes on only from the begin of a frame (07 §7.3).
    fn checked(&mut self, verdict: Result<bool, String>) -> Replaying {
        self.settings.check = None;
        let position = self.place_of(0);
        match verdict {
            Ok(true) => Replaying::Worked(1),
            Ok(false) => Replaying::Failed {
                code: ErrorCode::InvalidPosition,
                why: format!("replayPosition={position} does not point to a valid frame"),
            },
            Err(why) => failed(why),
        }
    }

    /// How far the bound lets the recording be read, and whether for good.
    fn bounded(&mut self, (recorded, is_final): (i64, bool)) -> (i64, bool) {
        match &mut self.settings.bound {
            None => (recorded, is_final),
            Some(bound) => {
                let (limit, is_gone) = bound.look();
                let is_reached = is_final || limit <= recorded;
                (limit.min(recorded), is_gone && is_reached)
            }
        }
    }

    fn await_subscriber(&mut self, now_ns: i64) -> Replaying {
        if self.is_announced {
            return Replaying::Abandoned;
        }
        if now_ns > self.deadline_ns {
            return failed(format!(
                "no connection established for replayChannel={}, replayStreamId={}",
                self.settings.channel, self.settings.stream_id
            ));
        }
        Replaying::Worked(0)
    }

    /// Stages the next read, if there is room for what it brings.
    fn read(&mut self, files: &mut FileOps, chores: &mut Chores) -> Replaying {
        let length = self.length_of_read();
        if length == 0 {
            return Replaying::Worked(0);
        }
        let base = self.recording.segment_base(self.position);
        match self.segment {
            Segment::Closed => {
                let name = self.segment_name();
                let chore = name.open_in(&self.settings.directory, FileAccess::Buffered);
                if let Ok(ticket) = chores.ask(chore) {
                    self.segment = Segment::Opening { base, ticket };
                }
            }
            Segment::Open { base: open, file } if open != base => {
                files.release(file);
                self.segment = Segment::Closed;
            }
            Segment::Open { file, .. } => return self.read_on(length, (base, file), files),
            Segment::Opening { .. } | Segment::Reading { .. } => return Replaying::Worked(0),
        }
        Replaying::Worked(1)
    }

    fn read_on(
        &mut self,
        length: usize,
        (base, file): (i64, File),
        files: &mut FileOps,
    ) -> Replaying {
        let at = self.offset(base);
        let State::Running(publication) = &mut self.state else {
            return Replaying::Worked(0);
        };
        if files.room() < 2 {
            return Replaying::Worked(0);
        }
        let rest = match publication.room(length) {
            Ok(rest) => rest,
            Err(refused) => return self.refused(refused).unwrap_or(Replaying::Worked(0)),
        };
        let header = self.header.span(0, HEADER).expect("it is as long as one");
        let mut read = |span: Span, at| files.read(file, span, at).ok();
        let reads = Reads {
            header: read(header, at),
            rest: (length > HEADER)
                .then(|| read(rest, at + HEADER as u64))
                .flatten(),
            filled: 0,
        };
        self.segment = Segment::Reading { base, file, reads };
        Replaying::Worked(1)
    }

    /// What of one term may be read now: whole frames, also where the last reaches beyond the end of the replay.
    fn length_of_read(&self) -> usize {
        let State::Running(publication) = &self.state else {
            return 0;
        };
        if publication.available_window().unwrap_or(0) <= 0 {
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

    fn offset(&self, base: i64) -> u64 {
        (self.position - base).cast_unsigned()
    }

    /// Takes a completion of this replay's; gives it back otherwise.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        if let Some(check) = &mut self.settings.check {
            return check.ended(completion, files);
        }
        self.outcome = match self.segment {
            Segment::Opening { base, ticket } if ticket == completion.ticket => {
                match completion.outcome {
                    Outcome::File(token) => match files.adopt(token) {
                        Ok(file) => {
                            self.segment = Segment::Open { base, file };
                            None
                        }
                        Err(full) => Some(failed(full.to_string())),
                    },
                    _ => Some(failed("recording segment not found".to_owned())),
                }
            }
            Segment::Reading {
                base,
                file,
                mut reads,
            } if reads.include(completion.ticket) => {
                reads.ended(completion.ticket);
                let failed = match completion.outcome {
                    Outcome::Moved(length) => {
                        reads.filled += length;
                        None
                    }
                    other => {
                        let failure = failure_of(&other);
                        Some(failed(format!("reading segment base={base}: {failure}")))
                    }
                };
                let have_ended = reads.have_ended();
                self.uncounted = have_ended.then_some(reads.filled);
                self.segment = if have_ended {
                    Segment::Open { base, file }
                } else {
                    Segment::Reading { base, file, reads }
                };
                match self.outcome.take().or(failed) {
                    None if have_ended => self.publish(reads.filled),
                    outcome => outcome,
                }
            }
            Segment::Closed
            | Segment::Open { .. }
            | Segment::Opening { .. }
            | Segment::Reading { .. } => return Some(completion),
        };
        None
    }

    /// Publishes the whole frames of what was read; what is not taken is read again.
    fn publish(&mut self, length: usize) -> Option<Replaying> {
        if self.is_aborted {
            return None;
        }
        let longest = self.left_in_term().min(self.recording.mtu_length.into());
        let State::Running(publication) = &mut self.state else {
            return None;
        };
        let mut first = FirstHeader::default();
        self.header
            .read(0, &mut first)
            .expect("it is as long as one");
        let left = self.settings.end.saturating_sub(self.position);
        let loaded = match publication.publish(&first, length, left) {
            Ok(loaded) => loaded,
            Err(NoFrame(offset)) => return Some(self.unexpected_end(offset)),
        };
        if loaded.length > 0 {
            self.moved(loaded.length);
        }
        match loaded.next {
            // The file is shorter than it is to be.
            Next::Unread if loaded.length == 0 => Some(self.unexpected_end(0)),
            Next::Unread => None,
            Next::Cut(length) => {
                let end = self.position + length as i64;
                // All of a frame was asked for if its length was known.
                let is_cut_again = end == self.next_end;
                if loaded.length == 0 && (length as i64 > longest || is_cut_again) {
                    return Some(self.unexpected_end(0));
                }
                self.next_end = end;
                None
            }
            Next::Padding(length) => self.pad(length),
        }
    }

    fn pad(&mut self, length: usize) -> Option<Replaying> {
        self.next_end = self.position + length as i64;
        let State::Running(publication) = &mut self.state else {
            return None;
        };
        if self.next_end > self.readable_to {
            return None;
        }
        if let Err(refused) = publication.append_padding(length - HEADER) {
            return self.refused(refused);
        }
        self.moved(length);
        None
    }

    fn moved(&mut self, length: usize) {
        self.position += length as i64;
        self.next_end = self.position + HEADER as i64;
    }

    fn refused(&mut self, refused: Refused) -> Option<Replaying> {
        match refused {
            Refused::Closed | Refused::NotConnected => Some(Replaying::Abandoned),
            _ if refused.is_temporary() => None,
            other => Some(failed(other.to_string())),
        }
    }

    /// Closes its file and its publication. Subscribers see an end of stream only where all of it was published.
    pub(crate) fn close(&mut self, is_complete: bool, files: &mut FileOps) {
        if let Segment::Open { file, .. } | Segment::Reading { file, .. } = self.segment {
            files.release(file);
        }
        self.segment = Segment::Closed;
        if let Some(check) = &mut self.settings.check {
            check.close(files);
        }
        if let State::Running(publication) = std::mem::replace(&mut self.state, State::Done)
            && !is_complete
        {
            publication.revoke();
        }
    }
}

fn failed(why: String) -> Replaying {
    Replaying::Failed {
        code: ErrorCode::Generic,
        why,
    }
}
