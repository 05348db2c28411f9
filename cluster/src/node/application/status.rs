//! The status of a member, as the application in its process reads it.

use taranis_runtime::mem::Word64;

use crate::{module::Embedding, service::Role};

/// The status of a member after the last duty cycles of its consensus module and its services.
///
/// It is this member's own view. A leader that is cut off from the others learns that only after the
/// leader heartbeat timeout, so the role is no lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member's own id.
    pub member_id: i32,
    /// The id of the leader, or `None` while the member starts or takes part in an election.
    pub leader_id: Option<i32>,
    /// The service version in force at the member's place in the log, or `None` while it starts. It may be an
    /// earlier one during a replay, and a service follows it a moment later.
    pub active_version: Option<u16>,
    /// The member's role. A new leader has its role shortly before it serves.
    pub role: Role,
    /// The latest leadership term that the member has joined, replayed or loaded a snapshot of, or -1
    /// before the first.
    pub leadership_term_id: i64,
    /// The log position up to which the member knows that the log is committed.
    pub commit_position: i64,
    /// The log position up to which all services in this process have applied the log, or `None` if they
    /// run in other processes. It is never beyond the commit position.
    pub applied_position: Option<i64>,
    /// Whether the member leads or follows a leader's live log, and its services have caught up. That is not
    /// so while it starts, replays, takes part in an election, is stalled or suspended, differs, or stops.
    pub is_serving: bool,
}

/// The words from which the status is read.
#[derive(Debug)]
pub(in crate::node) struct StatusReader {
    pub(super) member_id: i32,
    pub(super) module: Embedding,
    pub(super) applied_positions: Vec<Word64>,
}

impl StatusReader {
    #[inline]
    pub(in crate::node) fn read(&self) -> MemberStatus {
        let (role, leadership_term_id, is_serving) = self.module.state();
        let applied = self.applied_positions.iter();
        let applied_position = applied.map(Word64::load_acquire).min();
        // A service on another thread can apply what the module commits before that duty cycle has ended.
        let commit_position = (self.module.commit_position()).max(applied_position.unwrap_or(0));
        // The role decides, because it can change between the loads.
        let leader_id = match role {
            Role::Leader => Some(self.member_id),
            _ => self.module.leader_id().filter(|it| *it != self.member_id),
        };
        MemberStatus {
            member_id: self.member_id,
            leader_id,
            active_version: self.module.version(),
            role,
            leadership_term_id,
            commit_position,
            applied_position,
            is_serving,
        }
    }
}
