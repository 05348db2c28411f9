//! The resources that a member's tasks operate on, such as the archive session, the services and
//! the log.

use taranis_archive::client::Signal;
use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use super::{
    archive_link::ArchiveLink,
    context::ModuleContext,
    error::ModuleError,
    log::{Log, Read},
    recording::LogRecording,
    replays::{Replays, positions},
    services::Services,
    sessions::Sessions,
};
use crate::{
    login::ArchiveLogin,
    members::{Member, Members},
};

/// The parts of a node as its consensus module holds them.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) aeron: Aeron,
    pub(super) context: ModuleContext,
    pub(super) members: Members,
    pub(super) own: Member,
    pub(super) archive: ArchiveLink,
    /// That archive's; those of other members have its stream, and are shown the same.
    pub(super) login: ArchiveLogin,
    pub(super) services: Services,
    pub(super) recording: LogRecording,
    pub(super) log: Log,
    /// What services were told of, until they have joined another log.
    pub(super) replays: Replays,
    /// Nothing more of the log is read: what the services have here is being kept.
    pub(super) holds_log: bool,
    /// Up to where this member has consumed the log.
    pub(super) applied: i64,
    /// Where this member listens for what it missed.
    pub(super) catchup_endpoint: String,
    /// What happened to recordings since the last turn.
    pub(super) signals: Vec<Signal>,
    /// To be recorded when the turn ends.
    pub(super) faults: Vec<ModuleError>,
    /// The monotonic time is that of the member's running clock, and falls behind the system's
    /// with each pause. It must not be compared with the time of another agent.
    pub(super) now: Now,
}

impl Node {
    /// Cluster time, in its unit: that of the clock, but never before what the log says already.
    pub(super) fn timestamp(&self) -> i64 {
        let unit = self.context.time_unit;
        unit.of_nanos(self.now.epoch_ns).max(self.log.time)
    }

    /// What the election takes for consumed: a place whose state is being kept is not behind this member yet.
    pub(super) fn consumed(&self) -> i64 {
        self.applied - i64::from(self.holds_log)
    }

    /// Follows the log up to a position, and has sessions follow.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(super) fn read_log(
        &mut self,
        limit: i64,
        sessions: &mut Sessions,
    ) -> Result<Read, ModuleError> {
        let read = (self.log).read(
            limit,
            self.context.log_fragment_limit,
            self.context.convention(),
            (sessions, &mut self.services.asked),
        )?;
        // It also moves where there was nothing but padding.
        if let Some(position) = self.log.position() {
            self.applied = self.applied.max(position);
        }
        Ok(read)
    }

    /// The id and position of the service that is furthest behind in the live log.
    pub(super) fn slowest_service(&self) -> Option<(i32, i64)> {
        let stream = (self.log.session_id, self.context.log_stream_id);
        self.services.slowest(|client_id| {
            let its = |(of, reader, _): &_| (*of, *reader) == (stream, client_id);
            let reading = positions(self.aeron.counters()).find(its);
            reading.map(|(.., at)| at)
        })
    }

    pub(super) fn report(&mut self, error: impl Into<ModuleError>) {
        self.faults.push(error.into());
    }
}
