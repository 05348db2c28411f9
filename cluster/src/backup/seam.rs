//! The check that a member's log continues the backup's copy, before that is extended (09 §18).
//!
//! A cluster that was restored from older data can have terms with the same ids and base positions
//! as the history that it has lost. But every event of the log has a timestamp, so the last event that
//! both have tells the histories apart. The backup reads it from its own archive, and then from the
//! member's.
//!
//! The archive records a term before the recording log lists it. If that event is of an unlisted term,
//! the backup therefore reads its copy again, to find the terms that it lacks.

use taranis_transport::{log::Shape, uri::ChannelUri};

use super::{
    error::BackupError,
    live::{CopyContext, LocalState},
    response::Source,
};
use crate::{
    archive_ops::{
        link::{ArchiveLink, RecordingInfo},
        output::{Failure, Reader, Recording},
    },
    consensus::{codecs::LogEvent, term_history::TermEvent},
};

/// The words with which archives refuse a replay from the inside of a frame (07 §7.1).
const NO_FRAME: &str = "does not point to a valid frame";

/// The comparison of an event of the copy with the member's log.
pub(super) struct Seam {
    pub(super) own: RecordingInfo,
    /// The start position of the member's log.
    pub(super) log_start: i64,
    /// The channel on which the member's archive replays.
    channel: ChannelUri,
    /// The end of the copy, or the member's commit position if that is lower.
    limit: i64,
    step: Step,
    reader: Reader,
    /// The last event that was read from the copy, and the positions before and after it.
    event: Vec<u8>,
    range: Option<[i64; 2]>,
}

enum Step {
    /// Reading the copy's last term buffer before the limit. Holds the term of its events so far.
    LastEvent(Option<i64>),
    /// Reading the copy from where its terms may be unlisted.
    Terms,
    /// Reading the member's log up to this position.
    Member(i64),
}

/// The state of a comparison after a duty cycle.
pub(super) enum Verdict {
    /// The comparison goes on. Holds the work count.
    Pending(usize),
    Equal,
    /// The member has committed only up to this position, and no difference was found.
    Behind(i64),
    /// The logs differ before this position.
    Different(i64),
    NotChecked(String),
    /// The end of the copy cannot be read, for this reason.
    Unreadable(String),
}

impl Seam {
    /// Begins to read at the start of a term buffer, because an event is known to begin there.
    pub(super) fn new(
        own: RecordingInfo,
        source: &Source,
        log_start: i64,
        channel: ChannelUri,
        now_ns: i64,
    ) -> Self {
        let limit = own.stop_position.min(source.committed.unwrap_or(i64::MAX));
        let shape = Shape::new(own.shape.term_length, own.shape.initial_term_id);
        let from = shape.map_or(0, |it| it.term_begin(limit.max(1) - 1));
        Self {
            own,
            log_start,
            channel,
            limit,
            step: Step::LastEvent(None),
            reader: Reader::at(from.max(own.start_position), now_ns),
            event: Vec::new(),
            range: None,
        }
    }

    /// Adds the terms of the copy that it finds to `local`.
    ///
    /// # Errors
    /// The member has not supplied the event, which says nothing about its history.
    pub(super) fn poll(
        &mut self,
        source: &Source,
        local: &mut LocalState,
        theirs: &mut ArchiveLink,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Verdict, BackupError> {
        let verdict = match self.step {
            Step::LastEvent(term) => self.read_last_event(term, source, local, ctx),
            Step::Terms => self.read_terms(source, local, ctx),
            Step::Member(end) => self.read_member(end, source, theirs, ctx)?,
        };
        Ok(match verdict {
            Verdict::Equal | Verdict::NotChecked(_) if self.limit < self.own.stop_position => {
                Verdict::Behind(self.limit)
            }
            verdict => verdict,
        })
    }

    fn read_last_event(
        &mut self,
        mut term: Option<i64>,
        source: &Source,
        local: &LocalState,
        ctx: &mut CopyContext<'_>,
    ) -> Verdict {
        let (limit, now_ns) = (self.limit, ctx.now.mono_ns);
        if limit <= self.own.start_position {
            return Verdict::NotChecked("the copy has no event".to_owned());
        }
        let mut copy = Recording::own(ctx.archive, ctx.aeron, self.own.recording_id);
        let polled = self.reader.poll(&mut copy, limit, now_ns, |record, range| {
            record.message.clone_into(&mut self.event);
            self.range = Some(range);
            term = LogEvent::term_of(record.message).or(term);
            true
        });
        self.step = Step::LastEvent(term);
        let from = local.listed_position.max(self.own.start_position);
        let is_listed = (term.zip(local.last_term)).is_some_and(|(term, last)| term <= last.term);
        match polled {
            Err(failure) => Verdict::Unreadable(failure.to_string()),
            Ok(work) if !self.reader.has_reached(limit) => Verdict::Pending(work),
            Ok(_) if is_listed || from >= limit => self.turn_to_member(source, now_ns),
            Ok(_) => {
                (self.step, self.reader) = (Step::Terms, Reader::at(from, now_ns));
                Verdict::Pending(1)
            }
        }
    }

    fn read_terms(
        &mut self,
        source: &Source,
        local: &mut LocalState,
        ctx: &mut CopyContext<'_>,
    ) -> Verdict {
        let (limit, now_ns) = (self.limit, ctx.now.mono_ns);
        let mut copy = Recording::own(ctx.archive, ctx.aeron, self.own.recording_id);
        let polled = self.reader.poll(&mut copy, limit, now_ns, |record, _| {
            if let Ok(LogEvent::NewLeadershipTermEvent(it)) = LogEvent::decode(record.message) {
                local.on_term(TermEvent {
                    term: it.leadership_term_id,
                    base: it.term_base_log_position,
                });
            }
            true
        });
        match polled {
            Ok(work) if !self.reader.has_reached(limit) => return Verdict::Pending(work),
            Ok(_) => {}
            // A member that starts from the copy looks for them again.
            Err(failure) => tracing::warn!("the terms of the copy cannot be read: {failure}"),
        }
        self.turn_to_member(source, now_ns)
    }

    fn turn_to_member(&mut self, source: &Source, now_ns: i64) -> Verdict {
        let why = match self.range {
            None => "the copy's last term buffer has no whole event",
            Some([from, _]) if from < self.log_start => {
                "the member's log begins after the copy's last event"
            }
            Some([from, end]) => {
                // What a member has not committed may differ without a restore.
                self.reader =
                    Reader::at(from, now_ns).bounded_by(source.commit_position_counter_id);
                self.step = Step::Member(end);
                return Verdict::Pending(1);
            }
        };
        Verdict::NotChecked(why.to_owned())
    }

    fn read_member(
        &mut self,
        end: i64,
        source: &Source,
        theirs: &mut ArchiveLink,
        ctx: &CopyContext<'_>,
    ) -> Result<Verdict, BackupError> {
        let mut log = Recording::remote(theirs, ctx.aeron, source.log_recording_id, &self.channel);
        let mut is_same = None;
        let polled = (self.reader).poll(&mut log, end, ctx.now.mono_ns, |record, range| {
            is_same = Some(Some(range) == self.range && record.message == self.event);
            false
        });
        let different = Verdict::Different(end);
        match (polled, is_same) {
            (_, Some(true)) => Ok(Verdict::Equal),
            (Ok(work), None) if !self.reader.has_reached(end) => Ok(Verdict::Pending(work)),
            (Ok(_), _) => Ok(different),
            (Err(failure), _) if failure.to_string().contains(NO_FRAME) => Ok(different),
            (Err(Failure::Archive(error)), _) => Err(error.into()),
            (Err(Failure::Client(error)), _) => Err(error.into()),
            (Err(_), _) => Err(BackupError::SourceGone {
                member_id: source.member.id,
            }),
        }
    }
}
