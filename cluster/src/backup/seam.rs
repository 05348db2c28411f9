//! The check that a member's log continues the backup's copy, before that is extended (09 §18).
//!
//! A cluster that was restored from older data can have terms with the same ids and base positions
//! as the history that it has lost. But every event of the log has a timestamp, so the copy's last
//! event tells the histories apart. The backup reads it from its own archive, and then from the
//! member's.

use taranis_transport::{log::Shape, uri::ChannelUri};

use super::{error::BackupError, live::CopyContext, response::Source};
use crate::archive_ops::{
    link::{ArchiveLink, RecordingInfo},
    output::{Failure, Reader, Recording},
};

/// The words with which archives refuse a replay from the inside of a frame (07 §7.1).
const NO_FRAME: &str = "does not point to a valid frame";

/// The comparison of the copy's last event with the member's log.
pub(super) struct Seam {
    pub(super) own: RecordingInfo,
    /// The start position of the member's log.
    pub(super) log_start: i64,
    /// The channel on which the member's archive replays.
    channel: ChannelUri,
    reader: Reader,
    /// The last event that was read from the copy, and the positions before and after it.
    event: Vec<u8>,
    range: Option<[i64; 2]>,
    is_copy_read: bool,
}

/// The state of a comparison after a duty cycle.
pub(super) enum Verdict {
    /// The comparison goes on. Holds the work count.
    Pending(usize),
    Equal,
    Different,
    NotChecked(String),
}

impl Seam {
    /// Begins to read the copy's last term buffer, at whose start an event is known to begin.
    pub(super) fn new(
        own: RecordingInfo,
        log_start: i64,
        channel: ChannelUri,
        now_ns: i64,
    ) -> Self {
        let shape = Shape::new(own.shape.term_length, own.shape.initial_term_id);
        let from = shape.map_or(0, |it| it.term_begin(own.stop_position - 1));
        Self {
            own,
            log_start,
            channel,
            reader: Reader::at(from.max(own.start_position), now_ns),
            event: Vec::new(),
            range: None,
            is_copy_read: false,
        }
    }

    /// # Errors
    /// The member has not supplied the event, which says nothing about its history.
    pub(super) fn poll(
        &mut self,
        source: &Source,
        theirs: &mut ArchiveLink,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Verdict, BackupError> {
        let Some([_, end]) = self.range.filter(|_| self.is_copy_read) else {
            return Ok(self.read_copy(source, ctx));
        };
        let mut log = Recording::remote(theirs, ctx.aeron, source.log_recording_id, &self.channel);
        let mut is_same = None;
        let polled = (self.reader).poll(&mut log, end, ctx.now.mono_ns, |record, range| {
            is_same = Some(Some(range) == self.range && record.message == self.event);
            false
        });
        match (polled, is_same) {
            (_, Some(true)) => Ok(Verdict::Equal),
            (Ok(work), None) if !self.reader.has_reached(end) => Ok(Verdict::Pending(work)),
            (Ok(_), _) => Ok(Verdict::Different),
            (Err(failure), _) if failure.to_string().contains(NO_FRAME) => Ok(Verdict::Different),
            (Err(Failure::Archive(error)), _) => Err(error.into()),
            (Err(Failure::Client(error)), _) => Err(error.into()),
            (Err(_), _) => Err(BackupError::SourceGone {
                member_id: source.member.id,
            }),
        }
    }

    fn read_copy(&mut self, source: &Source, ctx: &mut CopyContext<'_>) -> Verdict {
        let (stop, now_ns) = (self.own.stop_position, ctx.now.mono_ns);
        let mut copy = Recording::own(ctx.archive, ctx.aeron, self.own.recording_id);
        let polled = self.reader.poll(&mut copy, stop, now_ns, |record, range| {
            record.message.clone_into(&mut self.event);
            self.range = Some(range);
            true
        });
        let why = match (polled, self.range) {
            (Err(failure), _) => format!("the end of the copy cannot be read: {failure}"),
            (Ok(work), _) if !self.reader.has_reached(stop) => return Verdict::Pending(work),
            (Ok(_), None) => "the copy's last term buffer has no whole event".to_owned(),
            (Ok(_), Some([from, _])) if from < self.log_start => {
                "the member's log begins after the copy's last event".to_owned()
            }
            (Ok(_), Some([from, _])) => {
                // What a member has not committed may differ without a restore.
                let reader = Reader::at(from, now_ns);
                self.reader = reader.bounded_by(source.commit_position_counter_id);
                self.is_copy_read = true;
                return Verdict::Pending(1);
            }
        };
        Verdict::NotChecked(why)
    }
}
