//! Reads a snapshot's messages back from the archive through a replay, or from its files.

use taranis_archive::{
    client::{Connect, Incoming, RecordingReader, Session, unless_busy},
    codecs::ControlResponseCode,
};
use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff, running_clock::RunningClock};
use taranis_transport::{
    client::Aeron,
    log::{Action, ImageAssembler},
};

use super::{
    error::SnapshotError,
    record::wait,
    replaying::{Replayed, Replaying},
};
use crate::archive_ops::{link::END_BACKOFF, login::ArchiveLogin};

/// A reader of a snapshot's messages ("pieces"), in order. Call `poll` until it returns `true`, and
/// then `next` for each piece.
#[derive(Debug)]
pub(crate) struct SnapshotReplay {
    recording_id: i64,
    /// The recording's stop position when the snapshot was taken, if it is known.
    end: Option<i64>,
    step: Step,
    backoff: RetryBackoff,
    last_progress_ns: i64,
    /// The clock of the timeouts, which leaves out the time in a service's callbacks.
    clock: RunningClock,
    piece: Vec<u8>,
}

#[derive(Debug)]
enum Step {
    Connect(Box<Connect>),
    Describe(Box<Session>, Option<i64>),
    Replaying(Extent, Box<Replaying>),
    Open(Box<Open>),
    InPlace(Box<RecordingReader>),
    /// A placeholder during a state transition.
    Vacant,
}

/// The start and stop positions of a recording.
#[derive(Clone, Copy, Debug)]
struct Extent {
    start: i64,
    end: i64,
}

#[derive(Debug)]
struct Open {
    replayed: Replayed,
    assembler: ImageAssembler,
    end: i64,
}

/// The result of an attempt to read the next piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// A piece was read, and [`SnapshotReplay::piece`] returns it.
    Piece,
    /// No piece is available yet.
    Nothing,
    /// All pieces have been read.
    End,
}

impl SnapshotReplay {
    /// Starts to connect to the archive in order to replay a recording.
    pub(crate) fn begin(
        aeron: &Aeron,
        archive: &ArchiveLogin,
        recording_id: i64,
        end: Option<i64>,
        now: Now,
    ) -> Result<Self, SnapshotError> {
        Ok(Self {
            recording_id,
            end,
            step: Step::Connect(Box::new(archive.connect(aeron, now)?)),
            backoff: END_BACKOFF,
            last_progress_ns: now.mono_ns,
            clock: RunningClock::new(now.mono_ns, super::LONGEST_STEP_NS),
            piece: Vec::new(),
        })
    }

    /// Creates a reader of a stopped recording's files, whose pieces are available at once.
    pub(crate) fn in_place(recording_id: i64, reader: RecordingReader) -> Self {
        Self {
            recording_id,
            end: None,
            step: Step::InPlace(Box::new(reader)),
            backoff: END_BACKOFF,
            last_progress_ns: 0,
            clock: RunningClock::new(0, super::LONGEST_STEP_NS),
            piece: Vec::new(),
        }
    }

    pub(crate) const fn recording_id(&self) -> i64 {
        self.recording_id
    }

    /// Returns whether the recording exists and has the expected length.
    pub(crate) const fn has_checked_length(&self) -> bool {
        matches!(self.step, Step::Replaying(..) | Step::Open(_))
    }

    /// Advances the set-up, and returns whether pieces can be read.
    pub(crate) fn poll(&mut self, aeron: &Aeron, now: Now) -> Result<bool, SnapshotError> {
        let (now, _) = self.clock.read(now);
        let step = std::mem::replace(&mut self.step, Step::Vacant);
        self.step = self.advance(step, aeron, now)?;
        if matches!(self.step, Step::Open(_)) {
            self.last_progress_ns = now.mono_ns;
            return Ok(true);
        }
        wait(self.last_progress_ns, now, "the snapshot replay to start")?;
        Ok(false)
    }

    fn advance(&mut self, step: Step, aeron: &Aeron, now: Now) -> Result<Step, SnapshotError> {
        Ok(match step {
            Step::Connect(mut connect) => match connect.poll(aeron, now)? {
                Some(session) => Step::Describe(Box::new(session), None),
                None => Step::Connect(connect),
            },
            Step::Describe(session, None) if !self.backoff.is_due(now.mono_ns) => {
                Step::Describe(session, None)
            }
            Step::Describe(mut session, None) => {
                let sent = unless_busy(session.list_recording(self.recording_id))?;
                Step::Describe(session, sent)
            }
            Step::Describe(mut session, Some(correlation_id)) => {
                match self.described(&mut session, correlation_id)? {
                    None => Step::Describe(session, Some(correlation_id)),
                    // The recording has not stopped yet, so ask for its stop position again after
                    // the backoff.
                    Some(extent) if extent.end < 0 => {
                        self.backoff.failed(now.mono_ns);
                        Step::Describe(session, None)
                    }
                    Some(Extent { end, .. }) if self.end.is_some_and(|whole| whole != end) => {
                        return Err(SnapshotError::Torn {
                            recording_id: self.recording_id,
                            end,
                            expected: self.end.unwrap_or_default(),
                        });
                    }
                    Some(extent) => Step::Replaying(
                        extent,
                        Box::new(Replaying::new(
                            session,
                            self.recording_id,
                            extent.start..extent.end,
                        )),
                    ),
                }
            }
            Step::Replaying(extent, mut replaying) => match replaying.poll(aeron)? {
                Some(replayed) => Step::Open(Box::new(Open {
                    replayed,
                    assembler: ImageAssembler::default(),
                    end: extent.end,
                })),
                None => Step::Replaying(extent, replaying),
            },
            step @ (Step::Open(_) | Step::InPlace(_) | Step::Vacant) => step,
        })
    }

    fn described(
        &self,
        session: &mut Session,
        correlation_id: i64,
    ) -> Result<Option<Extent>, SnapshotError> {
        let recording_id = self.recording_id;
        let mut answer = None;
        session.poll(|incoming| match incoming {
            Incoming::Descriptor(descriptor) if descriptor.correlation_id == correlation_id => {
                answer = Some(Ok(Extent {
                    start: descriptor.start_position,
                    end: descriptor.stop_position,
                }));
            }
            Incoming::Response(response) if response.correlation_id == correlation_id => {
                answer = Some(Err(response));
            }
            _ => {}
        })?;
        match answer {
            None => Ok(None),
            Some(Ok(extent)) => Ok(Some(extent)),
            Some(Err(response)) if response.code == ControlResponseCode::RecordingUnknown => {
                Err(SnapshotError::Unknown { recording_id })
            }
            Some(Err(response)) => {
                response.into_result()?;
                Ok(None)
            }
        }
    }

    /// Reads the next piece, if one is available.
    pub(crate) fn next(&mut self, now: Now) -> Result<Next, SnapshotError> {
        let (now, _) = self.clock.read(now);
        let open = match &mut self.step {
            Step::Open(open) => open,
            Step::InPlace(reader) => return next_in_place(reader, &mut self.piece),
            _ => return Ok(Next::Nothing),
        };
        let (image, assembler) = (&mut open.replayed.image, &mut open.assembler);
        let piece = &mut self.piece;
        loop {
            let mut is_there = false;
            let polled = image.bounded_controlled_poll_copies(i64::MAX, 1, |fragment| {
                assembler.on_controlled_fragment(fragment, |whole| {
                    piece.clear();
                    piece.extend_from_slice(whole.payload);
                    is_there = true;
                    Action::Break
                })
            });
            if polled > 0 {
                self.last_progress_ns = now.mono_ns;
            }
            if is_there {
                return Ok(Next::Piece);
            }
            if polled > 0 {
                continue;
            }
            if image.position() >= open.end {
                return Ok(Next::End);
            }
            if image.is_closed() {
                let recording_id = self.recording_id;
                return Err(SnapshotError::Ended { recording_id });
            }
            wait(
                self.last_progress_ns,
                now,
                "the rest of the snapshot replay",
            )?;
            return Ok(Next::Nothing);
        }
    }

    /// Returns the last piece that was read.
    pub(crate) fn piece(&self) -> &[u8] {
        &self.piece
    }
}

fn next_in_place(reader: &mut RecordingReader, piece: &mut Vec<u8>) -> Result<Next, SnapshotError> {
    let mut next = Next::End;
    while next == Next::End && !reader.is_at_limit() {
        reader.poll(1, |whole| {
            piece.clear();
            piece.extend_from_slice(whole.payload);
            next = Next::Piece;
        })?;
    }
    Ok(next)
}
