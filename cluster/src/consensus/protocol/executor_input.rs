//! The inputs of a step, which come from the executor (the consensus module, which performs the
//! effects).

use super::{effect::Ticket, packet::Packet, step::Outcome, voters::RosterInput};
use crate::consensus::{
    lateness::{Lateness, Resignation},
    roster::RosterVersion,
    term_history::TermEvent,
};

/// An input to an election step.
#[derive(Clone, Debug)]
pub enum ExecutorInput {
    /// A duty cycle.
    Tick,
    /// Another member's message, whose application version has been checked.
    Message(Packet),
    /// The completion of an effect.
    Done(Ticket, Outcome),
    /// The module has consumed a `NewLeadershipTermEvent`, from a replay, a catch-up or the live log.
    TermEvent(TermEvent),
    /// The local archive has stopped recording the log, although the log stream continues.
    RecordingStopped,
    /// The local archive has purged the log before this position.
    Purged(i64),
    /// The applied position at which a snapshot still holds the log, if any.
    Held(Option<i64>),
    /// Whether the driver has yet to add or remove a log destination of a follower that catches up.
    Connecting(bool),
    /// A request for this leader to transfer leadership to a member, or to any that has the whole log.
    /// The executor appends nothing after `log_position`, and repeats the input until the leader has
    /// stepped down or the transfer is cancelled.
    HandOver {
        /// The successor, if one is named.
        to: Option<i32>,
        /// The end of the log.
        log_position: i64,
    },
    /// The member has resumed after a pause of this length, which its clock excludes.
    Resumed {
        /// The length of the pause.
        paused_ns: i64,
    },
    /// The completion of `Effect::AppendTermEvent`. The event ends at the log position `end`.
    TermEventAppended {
        /// The ticket of the effect.
        ticket: Ticket,
        /// The position after the event.
        end: i64,
    },
    /// The leader has just appended to its log, so its followers are about to be woken.
    LogAppended,
    /// The leader has appended a snapshot request that ends at this position.
    SnapshotAppended(i64),
    /// The machine of this member's leader has refused a datagram.
    Refused,
    /// The member cannot replay its log, and leaves the election that it is in (09 §19.4 V).
    Abstain,
    /// The frames of an abstaining member's log are wrong or lost from this position on (09 §19.4 V 7, V 8).
    Misframed {
        /// The position of the bad frame.
        position: i64,
    },
    /// No member could confirm the tail of an abstaining member's log, and none needs it (09 §19.4 D 5).
    TailUnconfirmed,
    /// The archive has refused a truncation, because no frame begins at its position.
    TruncationRefused,
    /// What the comparisons of the member's services now allow (09 §19.4 Y 3, Y 13).
    Fitness(crate::consensus::diverged::Fitness),
    /// The member has applied the log up to where this service version is in force (09 §19.4 Y 6).
    ServiceVersion(u16),
    /// Whether the members have yet to store an identity for their cluster (09 §19.4 I 11).
    AwaitsIdentity(bool),
    /// A member, which may be this one, says whether it is behind with its work (09 §19.4 L 2).
    Lateness(Lateness),
    /// A leader, which may be this member, steps down without a successor (09 §19.4 L 4).
    Resigned(Resignation),
    /// A message whose trailer has this stamp. A node with a roster gets all messages this way.
    Stamped(Option<RosterVersion>, Packet),
    /// An input that concerns the roster.
    Roster(Box<RosterInput>),
}
