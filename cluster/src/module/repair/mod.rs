//! What the repairs share with the startup and with the streams to other members (09 §19.4 V).
//! `components::repair` carries them out.

pub(super) mod reads;
pub(super) mod tail_answer;

use std::ops::Range;

use taranis_archive::{
    conductor::inspector::{Damage, RepairLink, Report},
    sums::PAGE,
};
use taranis_transport::log::frame::HEADER_LENGTH;

use self::reads::{Purpose, Reads};
use crate::{
    archive_ops::link::{LogShape, RecordingInfo},
    storage::recording_log::{At, RecordingLog},
};

/// The length of a frame header, which is also the alignment of frames.
pub(crate) const UNIT: usize = HEADER_LENGTH as usize;
/// The most bytes of one query. Every segment consists of such blocks.
pub(crate) const BLOCK: i64 = 16 * PAGE;

/// What a member's startup passes on to its repairs.
#[derive(Debug, Default)]
pub(crate) struct RepairStart {
    link: Option<RepairLink>,
    reads: Reads,
    /// Whether no snapshot that the log continues could be loaded.
    lacks_state: bool,
    /// The snapshots that such a member has tried.
    unloadable: Vec<At>,
    /// The tail of the log that must be compared with other copies.
    unverified: Option<Damage>,
    /// The position from which the log may be torn.
    torn_from: Option<i64>,
    /// The shape of a log that has checksums.
    shape: Option<LogShape>,
}

impl RepairStart {
    /// `link` leads to an archive with checksums in this process.
    pub(crate) fn new(link: Option<RepairLink>) -> Self {
        Self {
            link,
            ..Self::default()
        }
    }

    /// Has the archive read a range of a recording, or else of the output stream with this format, unless
    /// it is busy. Returns the read's token.
    pub(crate) fn read(
        &mut self,
        recording_id: Option<i64>,
        format: i32,
        range: Range<i64>,
        purpose: Purpose,
    ) -> Option<i64> {
        self.reads
            .send(self.link.as_ref()?, recording_id, format, range, purpose)
    }

    /// Returns the purpose of a read that the archive has answered, and forgets the read.
    pub(crate) fn take_read(&mut self, token: i64) -> Option<Purpose> {
        self.reads.take(token)
    }

    #[inline]
    pub(crate) const fn link(&self) -> Option<&RepairLink> {
        self.link.as_ref()
    }

    pub(crate) fn unloadable(&self) -> &[At] {
        &self.unloadable
    }

    pub(crate) const fn unverified(&self) -> Option<&Damage> {
        self.unverified.as_ref()
    }

    pub(crate) const fn torn_from(&self) -> Option<i64> {
        self.torn_from
    }

    pub(crate) const fn shape(&self) -> Option<LogShape> {
        self.shape
    }

    pub(crate) const fn lacks_state(&self) -> bool {
        self.lacks_state
    }

    /// Notes that the member has no state to start from. Returns whether it can copy one.
    pub(crate) const fn begin_without_state(&mut self) -> bool {
        self.lacks_state = true;
        self.link.is_some()
    }

    /// Invalidates the snapshots that could not be loaded. A member without state keeps them until
    /// it has a copy of another, because an operator may have to restore their files.
    pub(crate) fn on_unloadable(&mut self, snapshots: &[At], log: &mut RecordingLog) {
        if self.lacks_state {
            self.unloadable = snapshots.to_vec();
        } else {
            for at in snapshots {
                log.invalidate_snapshot(*at);
            }
        }
    }

    /// Takes what the archive's recovery knows about the end of the log. Call this once. Returns the
    /// position from which the log may be torn, if its end may have been lost.
    pub(crate) fn on_log(&mut self, log: RecordingInfo, may_have_lost_data: bool) -> Option<i64> {
        let ends = match self.link.as_ref().and_then(RepairLink::receive) {
            Some(Report::Recovered(ends)) => ends,
            _ => Vec::new(),
        };
        let end = ends.iter().find(|it| it.recording_id == log.recording_id);
        self.unverified = end.and_then(|it| it.unverified.clone());
        self.shape = end.map(|_| log.shape);
        // The archive has its own evidence, and may be on another file system.
        self.torn_from = if may_have_lost_data || end.is_some_and(|it| it.may_be_torn) {
            Some(end.map_or(0, |it| it.certain_end).max(log.forced()))
        } else {
            end.filter(|it| it.is_uncertain).map(|_| log.stop_position)
        };
        self.torn_from
    }

    /// Returns whether the log has checksums, so that a doubtful end is compared instead of cut.
    pub(crate) const fn has_checksums(&self) -> bool {
        self.shape.is_some()
    }
}
