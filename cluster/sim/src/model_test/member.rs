//! A member in the model: the consensus core, its disk, and the executor that carries out the
//! core's effects.

use std::collections::VecDeque;

use super::{
    archive::Copy,
    disk::Disk,
    purge::SnapshotInstall,
    rosters::RosterProcess,
    snapshot::{ServiceState, Snapshot, SnapshotWrite},
    transfer::LeadershipTransfer,
};
use taranis_cluster::consensus::{
    identity::Identity,
    protocol::{
        Closed, Common, Effect, Effects, ExecutorInput, Image, Outcome, Settings, Source, State,
        StepInputs, Ticket, step,
    },
};

/// A pending blocking operation, such as a disk write, and the round in which it completes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockingOp {
    pub(crate) due: u64,
    pub(crate) effect: Effect,
}

/// A subscription to a leader's log.
#[derive(Clone, Copy, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts about a subscription, not states of one machine"
)]
pub(crate) struct LogSubscription {
    pub(crate) leader: usize,
    pub(crate) log_session_id: i32,
    pub(crate) live: bool,
    pub(crate) catchup: bool,
    pub(crate) joined: bool,
    pub(crate) joining: Option<(Ticket, i64)>,
    pub(crate) closed: bool,
    pub(crate) end_of_stream: bool,
}

/// A running replay of the member's own log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogReplay {
    pub(crate) ticket: Ticket,
    pub(crate) to: i64,
}

/// A running process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) common: Common,
    pub(crate) state: State,
    pub(crate) blocking_ops: VecDeque<BlockingOp>,
    pub(crate) applied: i64,
    /// The position up to which the log may be consumed.
    pub(crate) bound: i64,
    /// The services' applied state, which has been checked against the safety checker's record of
    /// acknowledged data.
    pub(crate) services: ServiceState,
    /// A snapshot that the log has requested and that is not being written yet.
    pub(crate) requested_snapshot: Option<Snapshot>,
    pub(crate) writing: Vec<SnapshotWrite>,
    /// The session id of the member's own log publication.
    pub(crate) publishing: Option<i32>,
    /// Whether the archive is recording the member's own publication.
    pub(crate) records_own: bool,
    pub(crate) reading: Option<LogSubscription>,
    pub(crate) replay: Option<LogReplay>,
    /// The running install of the leader's snapshot.
    pub(crate) restoring: Option<SnapshotInstall>,
    pub(crate) handing_over: Option<LeadershipTransfer>,
    /// `None` if the members are static.
    pub(crate) roster: Option<RosterProcess>,
}

#[derive(Debug)]
pub(crate) struct ModelMember {
    pub(crate) index: usize,
    pub(crate) settings: Settings,
    /// The cluster that the member's archive belongs to. It copies only from the same cluster.
    pub(crate) archive_owner: Option<Identity>,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// The archive's background operations on the log.
    pub(crate) copies: Vec<Copy>,
    pub(crate) life: u32,
    /// The round until which the process is suspended, as if by a debugger.
    pub(crate) asleep_until: u64,
    /// The round until which the member receives nothing of the log.
    pub(crate) log_stalls_until: u64,
    /// The round until which every `Roster` and `Hello` to the member is lost.
    pub(crate) hears_no_roster_until: u64,
}

impl ModelMember {
    /// Creates a member that has an empty disk and has never run.
    pub(crate) fn new(index: usize, settings: Settings) -> Self {
        Self {
            index,
            settings,
            disk: Disk::default(),
            process: None,
            copies: Vec::new(),
            life: 0,
            asleep_until: 0,
            log_stalls_until: 0,
            hears_no_roster_until: 0,
            archive_owner: None,
        }
    }

    pub(crate) fn start(&mut self, now_ns: i64) {
        let recovered = self.disk.recover();
        let (common, state) = Common::start(&self.settings, recovered, now_ns);
        self.life += 1;
        self.process = Some(Process {
            common,
            state,
            blocking_ops: VecDeque::new(),
            applied: 0,
            bound: 0,
            services: ServiceState::NOTHING,
            requested_snapshot: None,
            writing: Vec::new(),
            publishing: None,
            records_own: false,
            reading: None,
            replay: None,
            restoring: None,
            handing_over: None,
            roster: None,
        });
    }

    /// Runs one step of the consensus core, and leaves its effects in `out`.
    pub(crate) fn step(
        &mut self,
        now_ns: i64,
        random: u64,
        input: ExecutorInput,
        out: &mut Effects,
    ) {
        let Some(process) = &mut self.process else {
            return;
        };
        let image = process
            .reading
            .filter(|reading| reading.joined)
            .map(|reading| Image {
                position: self.disk.log.end(),
                closed: reading.closed,
                end_of_stream: reading.end_of_stream,
            });
        let facts = StepInputs {
            settings: &self.settings,
            now_ns,
            timestamp: 0,
            random,
            recorded: self.disk.recorded(),
            applied: process.applied,
            image,
        };
        let state = std::mem::replace(&mut process.state, State::FollowerBallot);
        process.state = step(state, &mut process.common, &facts, input, out);
    }

    /// Performs a blocking operation. Returns the ticket that identifies the request and the
    /// outcome, if the consensus core expects a completion.
    pub(crate) fn perform(&mut self, effect: &Effect, session: i32) -> Option<(Ticket, Outcome)> {
        let disk = &mut self.disk;
        let process = self.process.as_mut();
        match *effect {
            Effect::PersistThenSend {
                ticket,
                candidate_term,
                ..
            } => Some((ticket, Outcome::Proposed(disk.propose(candidate_term)))),
            Effect::WriteNodeState { ticket, entry } => {
                disk.entry = Some(entry);
                Some((ticket, Outcome::Written(entry)))
            }
            Effect::StoreNodeState(entry) => {
                disk.entry = Some(entry);
                None
            }
            Effect::WriteTermHistory { ticket, change } => Some((
                ticket,
                Outcome::TermHistoryWritten(disk.write_term_history(change)),
            )),
            Effect::CheckTermHistory { ticket } => Some((
                ticket,
                Outcome::TermHistoryChecked(disk.check_term_history()),
            )),
            Effect::TruncateLog { ticket, to } => {
                disk.log.truncate(to);
                let process = process?;
                process.applied = process.applied.min(to);
                process.services.frames = process.services.frames.min(disk.log.blocks.len());
                Some((ticket, Outcome::Done))
            }
            Effect::Prepare { ticket, .. } => Some((ticket, Outcome::Done)),
            Effect::OpenLog { ticket, .. } => {
                process?.publishing = Some(session);
                Some((
                    ticket,
                    Outcome::Published {
                        log_session_id: session,
                    },
                ))
            }
            Effect::JoinAsLeader { ticket, .. } => {
                disk.has_recording = true;
                process?.records_own = true;
                Some((ticket, Outcome::Joined { recording_id: 0 }))
            }
            Effect::SubscribeLog { ticket, .. } => Some((ticket, Outcome::Done)),
            Effect::Enter { .. }
            | Effect::SetRole(_)
            | Effect::Send { .. }
            | Effect::AppendTermEvent { .. }
            | Effect::Replay { .. }
            | Effect::Replicate { .. }
            | Effect::StopReplication
            | Effect::TakeSnapshot { .. }
            | Effect::JoinLog { .. }
            | Effect::AddLiveDestination
            | Effect::RemoveCatchupDestination
            | Effect::StartCatchup { .. }
            | Effect::StopCatchup { .. }
            | Effect::Commit(_)
            | Effect::Complete { .. }
            | Effect::Report(_)
            | Effect::Stop(_) => None,
        }
    }

    /// Returns the member's term and whether it leads, if its election has completed.
    pub(crate) fn is_settled(&self) -> Option<(i64, bool)> {
        let State::Closed(closed) = &self.process.as_ref()?.state else {
            return None;
        };
        match closed {
            Closed::Leader(leading) => Some((leading.term, true)),
            Closed::Follower(following) => Some((following.term, false)),
            Closed::Stopped(_) => None,
        }
    }

    /// Returns whether the member leads, and its election has completed.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.is_settled(), Some((_, true)))
    }

    /// Returns the member's term if it is in any of the leader states.
    pub(crate) fn leading_term(&self) -> Option<i64> {
        Some(self.process.as_ref()?.state.leading()?.term)
    }

    /// Returns whether the member runs, and is not recovering from lost votes or log data.
    pub(crate) fn is_whole(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| !process.common.is_impaired())
    }

    /// Returns the position up to which the member has applied the log, or 0 if it is down.
    pub(crate) fn applied(&self) -> i64 {
        self.process.as_ref().map_or(0, |process| process.applied)
    }

    /// Returns the member's subscription to a leader's log.
    pub(crate) fn reading(&self) -> Option<LogSubscription> {
        self.process.as_ref()?.reading
    }

    pub(crate) fn reading_mut(&mut self) -> Option<&mut LogSubscription> {
        self.process.as_mut()?.reading.as_mut()
    }

    /// Returns whether `effect` is a blocking operation, which is queued and completes later.
    pub(crate) const fn is_blocking_op(effect: &Effect) -> bool {
        match effect {
            Effect::PersistThenSend { .. }
            | Effect::WriteNodeState { .. }
            | Effect::StoreNodeState(_)
            | Effect::WriteTermHistory { .. }
            | Effect::CheckTermHistory { .. }
            | Effect::Prepare { .. }
            | Effect::TruncateLog { .. }
            | Effect::OpenLog { .. }
            | Effect::JoinAsLeader { .. }
            | Effect::AppendTermEvent { .. }
            | Effect::Replay { .. }
            | Effect::SubscribeLog { .. } => true,
            Effect::Enter { .. }
            | Effect::SetRole(_)
            | Effect::Send { .. }
            | Effect::Replicate { .. }
            | Effect::StopReplication
            | Effect::TakeSnapshot { .. }
            | Effect::JoinLog { .. }
            | Effect::AddLiveDestination
            | Effect::RemoveCatchupDestination
            | Effect::StartCatchup { .. }
            | Effect::StopCatchup { .. }
            | Effect::Commit(_)
            | Effect::Complete { .. }
            | Effect::Report(_)
            | Effect::Stop(_) => false,
        }
    }
}

impl Process {
    pub(crate) fn subscribe(&mut self, source: Source, log_session_id: i32, leader: usize) {
        let catchup = source == Source::Catchup;
        self.reading = Some(LogSubscription {
            leader,
            log_session_id,
            live: !catchup,
            catchup,
            joined: false,
            joining: None,
            closed: false,
            end_of_stream: false,
        });
    }
}
