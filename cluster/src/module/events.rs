//! The events through which a member and its components inform each other.

use std::{collections::VecDeque, ops::Range};

use taranis_runtime::sbe::Message;

use super::{
    commands::{
        activation::VersionsMessage, outcome::CommandOutcome, termination::TerminationMessage,
    },
    membership::{change_requests::Request, roster::RosterEvent},
    peers::backups::Proof,
    repair::{OutputMessage, Supplied, TailMessage},
    services::history::HistoryMessage,
    sessions::NodeRequest,
};
use crate::{
    archive_ops::offer::BackupInfo,
    consensus::{
        codecs::{
            digest::ServiceDigest, log::ClusterActionRequest, repair::LogQuery,
            roster::ChangeVerdict, transfer::GetReady,
        },
        evidence::Rank,
        lateness::{
            CopyFailure, Lateness, LeaderRefusal, MemberState, Probe, Resignation, SentPosition,
        },
        output::OutputSourceQuery,
        protocol::{Effect, ExecutorInput, To},
        read_index::ReadMessage,
    },
    storage::recording_log::At,
};

/// Something that components may react to. A client's message causes no event.
#[derive(Debug)]
pub(crate) enum Event {
    /// The election asks for something that a component carries out.
    Effect(Effect),
    /// A component has a message for other members, which it repeats if it matters.
    Send(To, Vec<u8>),
    /// This member's state is to be sent to all others. Unlike `Send`, this allocates nothing.
    SendState(MemberState),
    /// An election has ended.
    Elected {
        leader: i32,
        leadership_term_id: i64,
    },
    /// A new roster is in force, so members may have come, gone or moved.
    MembersChanged,
    /// This member has stepped down in a leadership transfer.
    HandedOver,

    /// A follower has named the endpoint for its catch-up replay.
    CatchupEndpoint { member: i32, endpoint: String },
    /// Another member has sent a termination message.
    Termination(TerminationMessage),
    /// A member, a backup or a standby node has sent a request.
    NodeRequest(NodeRequest),
    /// A backup or standby node has answered an authentication challenge.
    Proof(Proof),
    /// Another member has described its log and snapshots.
    BackupInfo(BackupInfo),
    /// Another member has sent the digest of one of its services.
    Digest(ServiceDigest),
    /// Another member asks for a checkpoint, or answers such a request.
    History(HistoryMessage),
    /// Another member asks which service versions this one supports, or says which it does.
    Versions(VersionsMessage),
    /// Another member has sent a message of the read index protocol.
    Read(ReadMessage),
    /// A leader has named this member as its successor.
    GetReady(GetReady),
    /// Another member says whether it is behind with its work.
    Lateness(Lateness),
    /// Another member has sent its phase and its clock.
    MemberState(MemberState),
    /// A leader has stepped down, because it made no progress.
    Resignation(Resignation),
    /// The leader's machine has refused a datagram of another follower.
    LeaderRefusal(LeaderRefusal),
    /// The leader cannot commit, and has sent the log this far.
    SentPosition(SentPosition),
    /// A stalled leader looks for a voter through another member, or that voter answers.
    Probe(Probe),
    /// Another member has failed to copy the leader's log or snapshot.
    CopyFailure(CopyFailure),
    /// Another node has sent its roster, or asks for this one's.
    Roster(RosterEvent),
    /// A follower has passed on an operator's request to change the members.
    ChangeRequest(Request),
    /// The leader has answered a request that this member has passed on.
    ChangeAnswer {
        correlation_id: i64,
        verdict: ChangeVerdict,
        text: Vec<u8>,
    },

    /// A cluster action has been read from the log.
    Action(ClusterActionRequest),
    /// All members take a snapshot here.
    TakeSnapshot(At),
    /// The snapshot at this position is complete or has failed.
    SnapshotEnded {
        log_position: i64,
        outcome: CommandOutcome,
    },
    /// The snapshot that an operator's command asked for is complete or has failed.
    RequestedSnapshotEnded(CommandOutcome),
    /// The recording log names a new snapshot.
    SnapshotStored,
    /// The archive lacks a snapshot that the recording log named.
    SnapshotLost,
    /// A member has asked for a snapshot to install. `newest` is this member's newest one.
    SnapshotRequested { member: i32, newest: Rank },
    /// A member needs a snapshot at or after this position, which no member offers.
    SnapshotWanted { log_position: i64 },
    /// A member that replays the log asks for this member's newest snapshot.
    NewestSnapshotQuery { member_id: i32 },
    /// Another member has a snapshot at this position.
    NewestSnapshot { log_position: i64 },
    /// This member cannot use its log, and another has a snapshot that covers all of it.
    InstallFrom { member: i32 },
    /// Another member asks for a range of the log, because its own copy is damaged.
    LogQuery(LogQuery),
    /// Another member has answered this one's query for a range of the log.
    LogBytes(Supplied),
    /// Another member compares the unverified tail of its log, or answers this one's comparison.
    Tail(TailMessage),
    /// Another member asks for a range of an output stream, or supplies one.
    OutputRepair(OutputMessage),
    /// A service asks how to reach a member that may have the output which it lacks.
    OutputSourceQuery(OutputSourceQuery),
    /// The encoded answer to that query.
    OutputSource(Vec<u8>),
    /// These ranges of the log are damaged, and no member supplies them.
    Unreadable(Vec<Range<i64>>),
    /// An operator has told this leader to stop the cluster.
    Terminate,
    /// A service of this leader has stalled, and another member can take over.
    ServiceStalled,
    /// This leader is to stop voting, and so must transfer its leadership.
    Demoted { successor: i32 },
    /// This member's services have been found to differ.
    Unfit,
    /// This leader was elected although another voter is fitter, and that voter now serves.
    StandsIn { successor: i32 },
    /// This member expects to become leader.
    SuccessionBegan,
    /// This member has not become leader in time.
    SuccessionExpired,
    /// The process is stopping, and the services still run.
    Departing,
    /// The module is being closed, and the services are gone.
    Closing,
}

/// What components have produced for each other and for the election. The member delivers it before
/// it polls the next component.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    events: VecDeque<Event>,
    inputs: VecDeque<ExecutorInput>,
}

impl Outbox {
    pub(super) fn publish(&mut self, event: Event) {
        self.events.push_back(event);
    }

    pub(super) fn send(&mut self, to: To, message: &impl Message) {
        self.publish(Event::Send(to, message.to_vec()));
    }

    /// Queues an input for the election.
    pub(super) fn submit(&mut self, input: ExecutorInput) {
        self.inputs.push_back(input);
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.inputs.is_empty()
    }

    pub(super) fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    pub(super) fn next_input(&mut self) -> Option<ExecutorInput> {
        self.inputs.pop_front()
    }
}
