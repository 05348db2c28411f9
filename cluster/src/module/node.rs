//! The resources that a member's tasks operate on, such as the archive session, the services and
//! the log. A task is an effect of the election that takes more than one duty cycle.

use taranis_archive::client::Signal;
use taranis_runtime::clock::Now;
use taranis_transport::{client::Aeron, uri::ChannelUri};

use super::{
    channels,
    context::ModuleContext,
    error::ModuleError,
    log::{Log, Read},
    services::{
        Services,
        replays::{Replays, positions},
    },
    sessions::{Sessions, Time},
};
use crate::{
    archive_ops::{link::ArchiveLink, login::ArchiveLogin, recording::LogRecording},
    consensus::{
        identity::Identity,
        members::{Member, Members},
        roster::{Entry, Roster},
    },
};

/// The parts of a node that its consensus module works with.
#[derive(Debug)]
pub(crate) struct Node {
    pub(super) aeron: Aeron,
    pub(crate) context: ModuleContext,
    /// The voters and learners, and this node even if it is neither.
    pub(crate) members: Members,
    /// The roster in force. Without one, all of `members` vote.
    pub(super) roster: Option<Roster>,
    /// The identity of the only cluster that this node's settings let it join.
    pub(super) joins_only: Option<Identity>,
    pub(crate) own: Member,
    pub(crate) archive: ArchiveLink,
    /// The login for the local archive. Other members' archives use the same control stream id and
    /// credentials.
    pub(crate) login: ArchiveLogin,
    /// The login for further sessions with the local archive, such as those that record snapshots.
    pub(super) local_login: ArchiveLogin,
    pub(crate) services: Services,
    pub(crate) recording: LogRecording,
    pub(crate) log: Log,
    /// The replays that services were told to join, kept until they have joined another log.
    pub(super) replays: Replays,
    /// Whether reading the log is paused while the state at this position is captured for a
    /// snapshot.
    pub(super) holds_log: bool,
    /// The position up to which this member has consumed the log.
    pub(super) applied: i64,
    /// The endpoint on which this member receives a catch-up replay.
    pub(super) catchup_endpoint: String,
    /// The recording signals received since the last duty cycle.
    pub(crate) signals: Vec<Signal>,
    /// The errors to record at the end of this duty cycle.
    pub(super) faults: Vec<ModuleError>,
    /// The current time. Its monotonic part excludes the member's own pauses, so it falls behind
    /// the system's clock and must not be compared with another agent's time. Its epoch part is
    /// the [cluster clock](super::timers::cluster_clock), which may differ from the system's too.
    pub(super) now: Now,
}

impl Node {
    /// Returns the cluster time in its configured unit: the clock's time, but never earlier than
    /// the log's latest timestamp.
    pub(crate) fn timestamp(&self) -> i64 {
        let unit = self.context.time_unit;
        unit.of_nanos(self.now.epoch_ns).max(self.log.time)
    }

    pub(super) fn time(&self) -> Time {
        Time {
            mono_ns: self.now.mono_ns,
            timestamp: self.timestamp(),
        }
    }

    /// Returns whether the log was being recorded at the last reading of its position. A recording
    /// that ends with the leader's stream still counts.
    #[inline]
    pub(super) fn is_recording(&self) -> bool {
        self.recording.is_active() || self.log.is_ending()
    }

    /// Returns the consumed position to report to the election. A position whose state is still
    /// being captured for a snapshot does not count as consumed.
    pub(super) fn consumed(&self) -> i64 {
        self.applied - i64::from(self.holds_log)
    }

    /// Reads the log up to `limit` and applies its events to the sessions, timers and service
    /// messages.
    ///
    /// # Errors
    /// An event cannot be applied. The member must stop, because skipping it would diverge
    /// silently.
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
        // The position also advances if only padding was read.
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

    pub(super) fn is_voter(&self, id: i32) -> bool {
        match &self.roster {
            Some(roster) => roster.entry(id).is_some_and(|entry| entry.is_voter),
            None => self.members.get(id).is_some(),
        }
    }

    /// Returns the ids of the voters.
    pub(super) fn voters(&self) -> impl Iterator<Item = i32> {
        let ids = self.members.iter().map(|member| member.id);
        ids.filter(|id| self.is_voter(*id))
    }

    /// Returns the id and the destination of each member to which a leader sends the live log.
    pub(super) fn log_destinations(&self) -> Result<Vec<(i32, String)>, ModuleError> {
        let log_channel = &self.context.log_channel;
        if !channels::is_log_mdc(&ChannelUri::parse(log_channel)?) {
            return Ok(Vec::new());
        }
        let entry = |id| self.roster.as_ref().and_then(|roster| roster.entry(id));
        (self.members.others(self.own.id))
            .filter(|member| !entry(member.id).is_some_and(Entry::is_standby))
            .map(|it| Ok((it.id, channels::log_destination(log_channel, &it.log)?)))
            .collect()
    }

    pub(crate) fn report(&mut self, error: impl Into<ModuleError>) {
        self.faults.push(error.into());
    }
}
