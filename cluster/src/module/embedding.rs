//! What a consensus module shares with the application that runs it.

use taranis_runtime::mem::Word64;

use super::{
    component::Resources,
    control::Activity,
    monitoring::{counters::ModuleState, phase::Phase},
};
use crate::service::Role;

/// The parts of the state word. They share one word, so that no reader sees a role with another's term.
const ROLE_MASK: i64 = 0b11;
const SERVING: i64 = 0b100;
const TERM_SHIFT: u32 = 3;

/// The words that a consensus module shares with the other threads of its process. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Embedding {
    /// The module writes these four after each of its duty cycles.
    state: Word64,
    commit_position: Word64,
    /// It is negative during an election.
    leader_id: Word64,
    /// It is 0 while the module starts.
    version: Word64,
    /// The IPC stream for the application's clients, or 0 until it has one.
    local_stream_id: Word64,
}

impl Default for Embedding {
    fn default() -> Self {
        Self {
            state: Word64::alone(-1 << TERM_SHIFT),
            commit_position: Word64::alone(0),
            leader_id: Word64::alone(-1),
            version: Word64::alone(0),
            local_stream_id: Word64::alone(0),
        }
    }
}

impl Embedding {
    /// Makes the module listen on this IPC stream too, whatever its role.
    pub(crate) fn listen_on(&self, stream_id: i32) {
        self.local_stream_id.store_release(stream_id.into());
    }

    pub(super) fn local_stream_id(&self) -> Option<i32> {
        let stream_id = self.local_stream_id.load_acquire();
        i32::try_from(stream_id).ok().filter(|it| *it != 0)
    }

    /// Publishes all that a brief duty cycle can change.
    #[inline]
    pub(super) fn publish_commit(&self, all: &Resources) {
        self.commit_position.store_release(all.counters.commit());
    }

    pub(super) fn publish(&self, all: &Resources) {
        let is_serving = all.election.is_closed()
            && matches!(
                all.control.state(),
                ModuleState::Active | ModuleState::Snapshot
            )
            && !all.control.has(Activity::Leaving)
            && all.counters.phase() == Phase::Serving;
        let (role, term) = all.counters.role_and_term();
        // The counter shows 0 before the first term too.
        let has_term = term > 0 || all.election.is_closed() || all.counters.commit() > 0;
        let term = if has_term { term } else { -1 };
        self.publish_commit(all);
        self.leader_id.store_release(all.election.leader().into());
        self.version.store_release(all.log.version().into());
        let serving = if is_serving { SERVING } else { 0 };
        self.state
            .store_release(term << TERM_SHIFT | serving | role & ROLE_MASK);
    }

    /// Publishes that the member has ended, and so neither leads nor serves.
    pub(super) fn publish_end(&self) {
        let state = self.state.load_relaxed();
        self.leader_id.store_release(-1);
        self.state.store_release(state & !(SERVING | ROLE_MASK));
    }

    /// Returns the role, the leadership term id, and whether the member serves.
    #[inline]
    pub(crate) fn state(&self) -> (Role, i64, bool) {
        let state = self.state.load_acquire();
        let role = Role::from_code((state & ROLE_MASK) as i32).unwrap_or(Role::Follower);
        (role, state >> TERM_SHIFT, state & SERVING != 0)
    }

    #[inline]
    pub(crate) fn leader_id(&self) -> Option<i32> {
        let leader_id = i32::try_from(self.leader_id.load_acquire()).ok();
        leader_id.filter(|it| *it >= 0)
    }

    /// Returns the service version in force.
    #[inline]
    pub(crate) fn version(&self) -> Option<u16> {
        let version = u16::try_from(self.version.load_acquire()).ok();
        version.filter(|it| *it > 0)
    }

    #[inline]
    pub(crate) fn commit_position(&self) -> i64 {
        self.commit_position.load_acquire()
    }
}
