//! The model of log replication and recording between archives. These operations can start late and
//! stop late, and they outlive the process that requested them.

use super::{
    disk::Pull,
    member::{LogSubscription, ModelMember},
    world::World,
};
use taranis_cluster::consensus::protocol::{ExecutorInput, Outcome, Ticket};

/// An archive operation that extends a member's log in the background: a replication, or the
/// recording of a log stream that the member no longer reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Copy {
    /// The process incarnation and ticket to complete. A restarted process gets no completion.
    pub(crate) requested_by: Option<(u32, Ticket)>,
    pub(crate) source: usize,
    /// The session of the recorded publication, or `None` for a replication from another archive.
    pub(crate) session: Option<i32>,
    pub(crate) to: i64,
    /// The round in which the archive starts the operation.
    pub(crate) begins: u64,
    /// The round in which the operation stops, once a stop has been requested.
    pub(crate) ends: Option<u64>,
}

/// A bug injected into the model's execution of effects, to show that the safety checker finds it.
/// The first two break the rule that all archive writes must end before an election reads the log's
/// end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A replication that the archive has not started yet is not cancelled.
    ForgetsReplication,
    /// An election does not wait for the archive to stop recording the log.
    ForgetsRecording,
    /// A snapshot includes recorded data that may not be committed.
    SnapshotsUncommitted,
    /// The log is purged up to the applied position instead of up to a snapshot.
    PurgesApplied,
    /// A member installs the leader's recorded state as a snapshot, even if it is not committed.
    TakesUncommitted,
}

/// The result of one round of a copy operation.
enum CopyStatus {
    InProgress,
    Ended(Outcome),
}

impl World {
    /// Draws the number of rounds before an archive acts on a request. This is occasionally longer
    /// than the requester's timeout.
    pub(crate) fn archive_delay(&mut self) -> u64 {
        if self.rng.one_in(self.stalls) {
            self.rng.below(80)
        } else {
            0
        }
    }

    /// Requests a replication from member `source` to member `index`, up to position `to`.
    pub(crate) fn request_replication(
        &mut self,
        index: usize,
        ticket: Ticket,
        source: usize,
        to: i64,
    ) {
        let delay = self.archive_delay();
        let begins = self.round + delay;
        let member = &mut self.members[index];
        member.copies.push(Copy {
            requested_by: Some((member.life, ticket)),
            source,
            session: None,
            to,
            begins,
            ends: None,
        });
    }

    /// Performs the clean-up at the start of an election: stops reading the log, and stops the
    /// archive's operations on it. Returns whether they have all ended.
    pub(crate) fn end_copies(&mut self, index: usize) -> bool {
        let (round, planted) = (self.round, self.planted);
        let delay = self.archive_delay();
        let member = &mut self.members[index];
        member.leave_log(round);
        let mut has_ended = true;
        for copy in &mut member.copies {
            if planted == Some(Planted::ForgetsReplication) && copy.begins > round {
                continue;
            }
            let ending = copy.begins.max(round) + 1 + delay;
            copy.ends.get_or_insert(ending);
            has_ended &= planted == Some(Planted::ForgetsRecording) && copy.session.is_some();
        }
        has_ended
    }

    /// At process start, ends the archive operations that the previous process left running, after
    /// letting them make some progress.
    pub(crate) fn end_copies_of_previous_process(&mut self, index: usize) {
        let round = self.round;
        let copies = std::mem::take(&mut self.members[index].copies);
        for copy in copies {
            if self.planted == Some(Planted::ForgetsReplication) && copy.begins > round {
                self.members[index].copies.push(copy);
            } else if copy.begins <= round {
                self.copy(index, &copy);
            }
        }
    }

    /// Runs one round of the archive operations of member `index`.
    pub(crate) fn work_on_copies(&mut self, index: usize) {
        let mut at = 0;
        while let Some(copy) = self.members[index].copies.get(at).copied() {
            let is_over = copy.ends.is_some_and(|ends| ends <= self.round);
            // A recording can have only one writer.
            let earlier = &self.members[index].copies[..at];
            let is_refused = self.members[index].is_recording()
                || earlier.iter().any(|copy| copy.begins <= self.round);
            let copied = if copy.begins > self.round {
                CopyStatus::InProgress
            } else if is_over || is_refused {
                CopyStatus::Ended(Outcome::Failed)
            } else {
                self.copy(index, &copy)
            };
            let CopyStatus::Ended(outcome) = copied else {
                at += 1;
                continue;
            };
            self.members[index].copies.remove(at);
            if copy.ends.is_none() {
                self.complete_copy(index, &copy, outcome);
            }
        }
    }

    fn complete_copy(&mut self, index: usize, copy: &Copy, outcome: Outcome) {
        if let Some((life, ticket)) = copy.requested_by
            && life == self.members[index].life
        {
            self.step(index, ExecutorInput::Done(ticket, outcome));
        }
    }

    fn copy(&mut self, index: usize, copy: &Copy) -> CopyStatus {
        let source = copy.source;
        let is_replication = copy.session.is_none();
        let is_up = self.network.is_up(source, index)
            && (!is_replication || self.network.is_up(index, source));
        if copy
            .session
            .is_some_and(|session| !self.members[source].publishes(session))
        {
            return CopyStatus::Ended(Outcome::Done);
        }
        if !is_up || self.members[source].process.is_none() {
            return CopyStatus::InProgress;
        }
        if is_replication && self.members[source].refuses(&self.members[index]) {
            return CopyStatus::InProgress;
        }
        if !self.members[index].disk.has_recording {
            self.members[index].disk.has_recording = true;
            self.complete_copy(index, copy, Outcome::Joined { recording_id: 0 });
            return CopyStatus::InProgress;
        }
        if is_replication && !self.has_next_of(source, index) {
            return CopyStatus::Ended(Outcome::Failed);
        }
        for _ in 0..=self.rng.below(3) {
            if self.pull(index, source, copy.to) == Pull::Misaligned {
                return CopyStatus::Ended(Outcome::Failed);
            }
        }
        if self.members[index].disk.log.end() >= copy.to {
            CopyStatus::Ended(Outcome::Replicated)
        } else {
            CopyStatus::InProgress
        }
    }

    /// Receives the next frames of the live log or a catch-up replay, if the leader still publishes
    /// the session.
    pub(crate) fn read_log(&mut self, index: usize) {
        let Some(mut reading) = self.members[index].reading() else {
            return;
        };
        let leader = reading.leader;
        let is_stalled = self.members[index].log_stalls_until > self.round;
        if leader == index || is_stalled || !self.network.is_up(leader, index) {
            return;
        }
        let source = &self.members[leader];
        if !source.publishes(reading.log_session_id) {
            // The image closes when the publisher closes it, or when the publisher's driver times
            // out.
            reading.closed = true;
            reading.end_of_stream = source.process.is_some();
            self.set_reading(index, reading);
            return;
        }
        let id = self.members[index].settings.member_id;
        let known = source.process.iter().flat_map(|it| &it.common.members);
        let replays = known
            .into_iter()
            .any(|it| it.id == id && it.catchup.has_replay());
        if let Some((ticket, position)) = reading.joining
            && (!reading.catchup || replays)
        {
            reading.joining = None;
            let joins_there = reading.catchup || source.disk.log.end() == position;
            reading.joined = joins_there && self.members[index].may_record(self.round, position);
            self.set_reading(index, reading);
            let outcome = if reading.joined {
                Outcome::Joined { recording_id: 0 }
            } else {
                Outcome::Failed
            };
            self.members[index].disk.has_recording |= reading.joined;
            self.step(index, ExecutorInput::Done(ticket, outcome));
            return;
        }
        let replays = reading.catchup && replays;
        if replays && !reading.live && !self.has_next_of(leader, index) {
            reading.closed = true;
            self.set_reading(index, reading);
            return;
        }
        let flows = reading.live || replays;
        if reading.joined && flows {
            for _ in 0..=self.rng.below(3) {
                self.pull(index, leader, i64::MAX);
            }
        }
    }

    /// Returns whether the archive of `source` still has the data that member `index` needs next.
    /// The live stream does not depend on this.
    fn has_next_of(&self, source: usize, index: usize) -> bool {
        self.members[index].disk.log.end() >= self.members[source].disk.log.start
    }

    fn set_reading(&mut self, index: usize, reading: LogSubscription) {
        if let Some(process) = &mut self.members[index].process {
            process.reading = Some(reading);
        }
    }

    fn pull(&mut self, index: usize, source: usize, limit: i64) -> Pull {
        let mut log = std::mem::take(&mut self.members[index].disk.log);
        let pull = log.pull(&self.members[source].disk.log, limit);
        self.members[index].disk.log = log;
        pull
    }
}

impl ModelMember {
    /// Returns whether this member's archive ignores a replication request from `destination`,
    /// because that member belongs to another cluster.
    pub(crate) fn refuses(&self, destination: &Self) -> bool {
        let owners = self.archive_owner.zip(destination.archive_owner);
        owners.is_some_and(|(own, expected)| own != expected)
    }

    pub(crate) fn publishes(&self, log_session_id: i32) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.publishing == Some(log_session_id))
    }

    /// Returns whether the archive is recording this member's publication or the log that it reads.
    fn is_recording(&self) -> bool {
        self.process.as_ref().is_some_and(|process| {
            process.records_own || process.reading.is_some_and(|reading| reading.joined)
        })
    }

    /// Returns whether the recording can be extended at `position`: that must be its end, and
    /// nothing else may be writing to it.
    pub(crate) fn may_record(&self, round: u64, position: i64) -> bool {
        let is_copying = self.copies.iter().any(|copy| copy.begins <= round);
        !is_copying && self.disk.log.end() == position
    }

    /// Stops reading and publishing the log. The archive keeps recording until it is stopped.
    pub(crate) fn leave_log(&mut self, round: u64) {
        let Some(process) = &mut self.process else {
            return;
        };
        process.publishing = None;
        process.records_own = false;
        process.replay = None;
        if let Some(reading) = process.reading.take().filter(|reading| reading.joined) {
            self.copies.push(Copy {
                requested_by: None,
                source: reading.leader,
                session: Some(reading.log_session_id),
                to: i64::MAX,
                begins: round,
                ends: None,
            });
        }
    }
}
