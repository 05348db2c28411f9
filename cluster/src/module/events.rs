//! The events through which a member and its components inform each other.

use std::{collections::VecDeque, ops::Range};

use taranis_runtime::sbe::Message;

use super::{
    commands::outcome::CommandOutcome, repair::tail_answer::Answer, sessions::NodeRequest,
};
use crate::{
    consensus::{
        codecs::{ConsensusMessage, log::ClusterActionRequest, repair::LogBytes},
        evidence::Rank,
        identity::Identity,
        lateness::MemberState,
        members::Member,
        output::OutputSourceQuery,
        protocol::{Effect, ExecutorInput, To},
        read_index::ReadMessage,
        roster::{Roster, Sender},
    },
    storage::recording_log::At,
};

/// Something that components may react to. A client's message causes no event.
#[derive(Debug)]
pub(crate) enum Event<'a> {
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

    /// Another node has sent a message that is not for the election, and has no event of its own.
    Message(ConsensusMessage<'a>),
    /// A follower has named the endpoint for its catch-up replay.
    CatchupEndpoint { member: i32, endpoint: String },
    /// A member, a backup or a standby node has sent a request.
    NodeRequest(NodeRequest),
    /// Another member has sent a message of the read index protocol.
    Read(ReadMessage),
    /// Another node has sent its roster, or asks for this one's.
    Roster(RosterEvent),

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
    /// This member cannot use its log, and another has a snapshot that covers all of it.
    InstallFrom { member: i32 },
    /// Another member has answered this one's query for a range of the log. Its id is known if the
    /// message names it.
    LogBytes(LogBytes<'a>, Option<i32>),
    /// Another member has answered this one's comparison of the unverified tail of its log.
    TailAnswer(Answer),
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

/// A message about the membership from another node.
#[derive(Clone, Debug)]
pub(crate) enum RosterEvent {
    /// With the sender's cluster, and the end of the committed data in its log.
    Hello(Member, Sender, Option<Identity>, Option<Rank>),
    Roster {
        roster: Roster,
        is_settled: bool,
    },
}

/// What components have produced for each other and for the election. The member delivers it before
/// it polls the next component.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    events: VecDeque<Event<'static>>,
    inputs: VecDeque<ExecutorInput>,
}

impl Outbox {
    pub(super) fn publish(&mut self, event: Event<'static>) {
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

    pub(super) fn next_event(&mut self) -> Option<Event<'static>> {
        self.events.pop_front()
    }

    pub(super) fn next_input(&mut self) -> Option<ExecutorInput> {
        self.inputs.pop_front()
    }
}
