//! The consensus protocol as a pure state machine: elections, and normal operation in the leadership
//! terms that follow them (spec 09 §5, §11, §19.4).
//!
//! ```text
//!  messages, ticks ──► step(state, common, facts, input) ──► next state, effects ──► executor
//!                                                   ▲                                   │ I/O
//!                                                   └────── Done(ticket, outcome) ──────┘
//! ```
//!
//! Read `state.rs` first, then `step.rs`. This module does no I/O and reads no clock. The executor,
//! which is the consensus module, performs the effects in order and feeds their outcomes back as
//! inputs. `CLOSED` is a state like any other: the same function drives an established term until
//! an input starts a new election.
//!
//! A member's *promise* is the highest term in which it has voted, been a candidate or followed a leader.
//! It takes no part in lower terms. A leader's *gate* opens once a quorum has written its term to disk,
//! and until then it commits nothing new.
//!
//! | File | Contents |
//! |---|---|
//! | `state.rs` `edges.rs` `turn.rs` | The 18 states, the legal transitions, and the function that performs a transition |
//! | `init.rs` | The disk writes that precede a canvass, and the steps of a log truncation |
//! | `canvass.rs` `precedence.rs` `ballot.rs` | Candidacy and voting |
//! | `lead.rs` `announce.rs` | The leader's states up to its first append, and its announcements |
//! | `follow.rs` `copy.rs` `restore.rs` `rejoin.rs` `established.rs` | The follower's response to a leader, its states up to the live log, and normal operation |
//! | `commit_pacing.rs` `deadlines.rs` | When an established leader sends its commit position, and when `CLOSED` needs a tick |
//! | `executor_input.rs` | The inputs of a step |
//! | `transfer.rs` | Leadership transfer |
//! | `waiver.rs` | The return of a member that has promised a term without a leader |
//! | `voters.rs` | Voters and learners, and the arrival of a new roster (§19.4 K) |
//! | `pause.rs` | A leader that resumes after a pause |
//! | `refusals.rs` | A follower whose leader's machine refuses its datagrams |
//! | `impaired.rs` | A member that may have lost votes or log data (§19.4 D) |
//! | `invariants.rs` | What debug builds assert after every step |
//! | `java.rs` | Peers that run Aeron's Java implementation |
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

mod announce;
mod ballot;
mod canvass;
mod commit_pacing;
mod common;
mod copy;
mod deadlines;
mod edges;
mod effect;
mod established;
mod executor_input;
mod facts;
mod follow;
mod impaired;
mod init;
mod invariants;
mod java;
mod lead;
mod message;
mod packet;
mod pause;
mod precedence;
mod reason;
mod refusals;
mod rejoin;
mod restore;
mod state;
mod step;
mod transfer;
mod turn;
mod voters;
mod waiver;

pub use commit_pacing::CommitPacing;
pub use common::{Catchup, Common, MemberRecord, Recovered};
pub(crate) use deadlines::Deadlines;
pub use edges::Code;
pub use effect::{
    Effect, Effects, Fatal, NodeStateEntry, Report, Role, Source, Ticket, To, Truncation,
};
pub use executor_input::ExecutorInput;
pub use facts::{Image, Settings, StepInputs};
pub use message::{
    APPEND_POSITION_FLAG_CATCHUP, AppendPosition, CanvassPosition, CatchupPosition, CommitPosition,
    Message, NewLeadershipTerm, Proven, RequestVote, StopCatchup, UnsentMessage, Vote,
};
pub use packet::Packet;
pub use reason::Reason;
pub use restore::FirstSource;
pub(crate) use restore::Install;
pub(crate) use state::Stage;
pub use state::{
    CandidateBallot, Canvass, Closed, FollowerCatchup, FollowerLogInit, FollowerLogReplication,
    FollowerReplay, Following, Init, Joining, LeaderInit, LeaderLogReplication, LeaderReady,
    LeaderReplay, Leading, Nominate, State, Subscribing,
};
pub use step::{Outcome, step};
pub use voters::RosterInput;
