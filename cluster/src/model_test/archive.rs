//! The model of log replication and recording between archives. These operations can start late and
//! stop late, and they outlive the process that requested them.

use super::disk::Pull;
use super::member::{Member, Reading};
use super::world::World;
use crate::election::{Catchup, Input, Outcome, Ticket};

/// What an archive adds to the log recording beside what a member reads: a replication, or the recording of a log that its member has left.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Copy {
    /// Who hears of its end: a later process does not.
    pub(crate) asked_by: Option<(u32, Ticket)>,
    pub(crate) source: usize,
    /// The publication that is recorded; none for a replication, which reads the other archive.
    pub(crate) session: Option<i32>,
    pub(crate) to: i64,
    /// The round in which the archive comes to it.
    pub(crate) begins: u64,
    /// The round in which it has stopped, once that was asked.
    pub(crate) ends: Option<u64>,
}

/// A fault of the executor, planted to see it found. Whatever an archive does to the log has to be ended before an election reads where the log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A replication that the archive has not begun yet is forgotten.
    ForgetsReplication,
    /// The end of a recording is not waited for.
    ForgetsRecording,
    /// A snapshot is taken of what is recorded, committed or not.
    SnapshotsUncommitted,
    /// The log is purged up to what is applied, not to a snapshot.
    PurgesApplied,
    /// A member takes what its leader has recorded for a snapshot, committed or not.
    TakesUncommitted,
}

/// What a copy came to in a round.
enum Copied {
    Goes,
    Ended(Outcome),
}

impl World {
    /// Rounds until an archive comes to what it is asked: now and then longer than a process waits.
    pub(crate) fn archive_delay(&mut self) -> u64 {
        if self.rng.one_in(self.stalls) {
            self.rng.below(80)
        } else {
            0
        }
    }

    /// Asks the archive to copy.
    pub(crate) fn ask_replication(&mut self, index: usize, ticket: Ticket, source: usize, to: i64) {
        let delay = self.archive_delay();
        let begins = self.round + delay;
        let member = &mut self.members[index];
        member.copies.push(Copy {
            asked_by: Some((member.life, ticket)),
            source,
            session: None,
            to,
            begins,
            ends: None,
        });
    }

    /// The clean-up of an election: nobody reads the log any more, and the archive is to add nothing to it. Whether that is so.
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

    /// A process starts: it ends what the last one has left running, which went on for a while.
    pub(crate) fn end_copies_of_last_life(&mut self, index: usize) {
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

    /// The archive's round.
    pub(crate) fn work_on_copies(&mut self, index: usize) {
        let mut at = 0;
        while let Some(copy) = self.members[index].copies.get(at).copied() {
            let is_over = copy.ends.is_some_and(|ends| ends <= self.round);
            // A recording has one writer.
            let earlier = &self.members[index].copies[..at];
            let is_refused = self.members[index].is_recording()
                || earlier.iter().any(|copy| copy.begins <= self.round);
            let copied = if copy.begins > self.round {
                Copied::Goes
            } else if is_over || is_refused {
                Copied::Ended(Outcome::Failed)
            } else {
                self.copy(index, &copy)
            };
            let Copied::Ended(outcome) = copied else {
                at += 1;
                continue;
            };
            self.members[index].copies.remove(at);
            if copy.ends.is_none() {
                self.tell(index, &copy, outcome);
            }
        }
    }

    fn tell(&mut self, index: usize, copy: &Copy, outcome: Outcome) {
        if let Some((life, ticket)) = copy.asked_by
            && life == self.members[index].life
        {
            self.step(index, Input::Done(ticket, outcome));
        }
    }

    fn copy(&mut self, index: usize, copy: &Copy) -> Copied {
        let source = copy.source;
        let is_replication = copy.session.is_none();
        let is_up = self.network.is_up(source, index)
            && (!is_replication || self.network.is_up(index, source));
        if copy
            .session
            .is_some_and(|session| !self.members[source].publishes(session))
        {
            return Copied::Ended(Outcome::Done);
        }
        if !is_up || self.members[source].process.is_none() {
            return Copied::Goes;
        }
        if is_replication && self.members[source].refuses(&self.members[index]) {
            return Copied::Goes;
        }
        if !self.members[index].disk.has_recording {
            self.members[index].disk.has_recording = true;
            self.tell(index, copy, Outcome::Joined { recording_id: 0 });
            return Copied::Goes;
        }
        if is_replication && !self.has_next_of(source, index) {
            return Copied::Ended(Outcome::Failed);
        }
        for _ in 0..=self.rng.below(3) {
            if self.pull(index, source, copy.to) == Pull::Misaligned {
                return Copied::Ended(Outcome::Failed);
            }
        }
        if self.members[index].disk.log.end() >= copy.to {
            Copied::Ended(Outcome::Replicated)
        } else {
            Copied::Goes
        }
    }

    /// The live log or a catch-up replay: the next frames, if the leader still publishes the session.
    pub(crate) fn read_log(&mut self, index: usize) {
        let Some(mut reading) = self.members[index]
            .process
            .as_ref()
            .and_then(|process| process.reading)
        else {
            return;
        };
        let leader = reading.leader;
        if leader == index || !self.network.is_up(leader, index) {
            return;
        }
        let source = &self.members[leader];
        if !source.publishes(reading.log_session_id) {
            // The end of a stream is seen when the publisher closes it, or when its driver has been silent for long.
            reading.closed = true;
            reading.end_of_stream = source.process.is_some();
            self.set_reading(index, reading);
            return;
        }
        let replays = source
            .process
            .as_ref()
            .is_some_and(|process| process.common.members[index].catchup == Catchup::Replaying);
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
            self.step(index, Input::Done(ticket, outcome));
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

    /// Whether an archive still has what a member's log is to go on with. A live stream is not read from there.
    fn has_next_of(&self, source: usize, index: usize) -> bool {
        self.members[index].disk.log.end() >= self.members[source].disk.log.start
    }

    fn set_reading(&mut self, index: usize, reading: Reading) {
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

impl Member {
    /// Whether its archive ignores the connect request of a replication for that member.
    pub(crate) fn refuses(&self, destination: &Self) -> bool {
        let owners = self.archive_owner.zip(destination.archive_owner);
        owners.is_some_and(|(own, expected)| own != expected)
    }

    fn publishes(&self, log_session_id: i32) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.publishing == Some(log_session_id))
    }

    /// Its own publication, or the log it reads.
    fn is_recording(&self) -> bool {
        self.process.as_ref().is_some_and(|process| {
            process.records_own || process.reading.is_some_and(|reading| reading.joined)
        })
    }

    /// Whether the archive extends the recording at `position`: at its end, and if nothing else writes to it.
    pub(crate) fn may_record(&self, round: u64, position: i64) -> bool {
        let is_copying = self.copies.iter().any(|copy| copy.begins <= round);
        !is_copying && self.disk.log.end() == position
    }

    /// The log is read no more; the archive records it until it is told to stop.
    pub(crate) fn leave_log(&mut self, round: u64) {
        let Some(process) = &mut self.process else {
            return;
        };
        process.publishing = None;
        process.records_own = false;
        process.replay = None;
        if let Some(reading) = process.reading.take().filter(|reading| reading.joined) {
            self.copies.push(Copy {
                asked_by: None,
                source: reading.leader,
                session: Some(reading.log_session_id),
                to: i64::MAX,
                begins: round,
                ends: None,
            });
        }
    }
}
