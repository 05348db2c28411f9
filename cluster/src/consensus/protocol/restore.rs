//! The election's part in a snapshot install, for a follower that needs log data which its leader
//! has purged, or that is empty (spec 09 §19.4 S).
//!
//! The member stays in `FOLLOWER_LOG_REPLICATION` until the consensus module has copied the
//! leader's newest snapshot and the adjoining part of the log. The node then restarts from those
//! files. Until then, the member keeps its old log and goes on reporting that log's position.

use super::edges::Code;
use super::effect::Effect;
use super::message::NewLeadershipTerm;
use super::reason::Reason;
use super::state::{CopyStage, FollowerLogReplication, Following, State};
use super::turn::StepContext;
use crate::consensus::versions::FIRST_EVENT_END;

/// Where a member without a log gets its state from, if its leader still has the whole log
/// (09 §19.4 S 6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstSource {
    /// The log.
    #[default]
    Log,
    /// The snapshot if the member's services lack the log's first version.
    SnapshotIfNeeded,
    /// The snapshot if the leader has one.
    Snapshot,
}

/// Whether a member could also do without a snapshot install.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Install {
    Required,
    /// The leader has the whole log, so the executor may decline the install.
    Optional,
}

/// Returns whether the executor is asked to install a snapshot before this member copies any log.
pub(super) fn is_tried_first(turn: &StepContext<'_>, message: &NewLeadershipTerm) -> bool {
    let common = &*turn.common;
    common.first_source != FirstSource::Log
        && common.recording_id.is_none()
        && !common.java_seen
        && message.log_position > FIRST_EVENT_END
}

/// Goes back to the canvass, after which the member copies the log.
pub(super) fn declined(turn: &mut StepContext<'_>) -> State {
    turn.common.first_source = FirstSource::Log;
    turn.enter_canvass(Code::FollowerLogReplication, Reason::BehindTerm)
}

pub(crate) fn begin(
    code: Code,
    turn: &mut StepContext<'_>,
    following: Following,
    install: Install,
) -> State {
    turn.common.install = install;
    let deadline_ns = turn.now() + turn.facts.settings.leader_heartbeat_timeout_ns;
    let mut state = FollowerLogReplication {
        following,
        term: turn.common.term_history.last_term(),
        base: None,
        stop: turn.append().position(),
        deadline_ns,
        opening: None,
        copy: CopyStage::No,
        progress: turn.progress(),
    };
    // Installing the snapshot writes a `TERM` entry to the recording log. A node that has lost its
    // state must first write its promised term, the lowest that it will still take part in, to disk
    // (09 §19.4 D 1).
    if turn.must_persist_promise() {
        state.copy = CopyStage::Promising(turn.persist(None));
    } else {
        state.copy = restoring(&state, turn);
    }
    let state = State::FollowerLogReplication(state);
    turn.enter(code, state, Reason::NeedsSnapshot)
}

/// Starts the snapshot install, now that the promised term is on disk.
pub(crate) fn ask(mut state: FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    state.copy = restoring(&state, turn);
    State::FollowerLogReplication(state)
}

/// Abandons the install if the leader falls silent, because the others may need this member's vote.
pub(crate) fn tick(state: FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    if turn.now() >= state.deadline_ns {
        return turn.enter_init(Code::FollowerLogReplication, Reason::LeaderSilent);
    }
    State::FollowerLogReplication(state)
}

fn restoring(state: &FollowerLogReplication, turn: &mut StepContext<'_>) -> CopyStage {
    let leader = turn.common.members[state.following.leader].id;
    // Committed data that this member has already lost cannot be lost by the install. A leader that
    // needs this member for its quorum could never take a later snapshot.
    let committed = turn.common.protected().min(turn.append().position());
    CopyStage::Restoring(turn.issue(|ticket| Effect::TakeSnapshot {
        ticket,
        leader,
        committed,
    }))
}
