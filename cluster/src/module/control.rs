//! The consensus module's state (08 §6.1, 09 §4), and what its components have in progress.

use super::monitoring::counters::{ModuleCounters, ModuleState};

/// Something in progress that other components must take into account. Each is set by the one
/// component that its description names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    /// `RunningTasks`: an effect of the election is being carried out.
    Task,
    /// `RunningTasks`: the log is being replayed.
    Replay,
    /// `Snapshots`: a snapshot is being taken, which may go on during an election.
    Snapshot,
    /// `Terminator`: the cluster is shutting down.
    Termination,
    /// `Terminator`: this member has completed its part of the shutdown.
    Terminated,
    /// `Transfers`: this leader is transferring its leadership.
    Transfer,
    /// `Transfers`: the transfer has stopped the appends to the log.
    Draining,
    /// `Transfers`: this member's process is stopping.
    Leaving,
    /// `Succession`: this member expects to become leader.
    Succession,
    /// `SnapshotInstaller`: an install has written files that the election does not know. The
    /// member takes no part in the cluster until it restarts.
    FilesReplaced,
    /// `SnapshotInstaller`: the install has finished, and the node must restart.
    Installed,
    /// `Repair`: this member cannot replay its log, and so stays out of elections.
    Abstaining,
    /// `Repair`: this member has a snapshot from beyond its damage, and the node must restart.
    Restored,
    /// `RosterKeeper`: the cluster has removed this member, so the node stops.
    Removed,
    /// `RosterKeeper`: the cluster has never had a majority of the voters that it was founded with.
    AwaitingVoters,
    /// `FitnessWatch`: this member is unfit, so as a leader it only passes its log on.
    Withholding,
}

/// The module's state, as shown in the counter of type 200, and the activities in progress.
#[derive(Debug)]
pub(crate) struct Control {
    state: ModuleState,
    /// One bit for each [`Activity`].
    activities: u32,
    /// Whether the member's first election has finished.
    has_settled: bool,
}

impl Control {
    pub(crate) const fn new() -> Self {
        Self {
            state: ModuleState::Active,
            activities: 0,
            has_settled: false,
        }
    }

    #[inline]
    pub(crate) const fn state(&self) -> ModuleState {
        self.state
    }

    #[inline]
    pub(super) const fn has(&self, activity: Activity) -> bool {
        self.activities & (1 << activity as u32) != 0
    }

    pub(crate) const fn set(&mut self, activity: Activity, is_in_progress: bool) {
        let bit = 1 << activity as u32;
        self.activities = self.activities & !bit | if is_in_progress { bit } else { 0 };
    }

    /// Returns whether a leader may append the requests of clients and services to the log.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        let stops = if self.has(Activity::Transfer) {
            Activity::Draining
        } else {
            Activity::Leaving
        };
        self.state == ModuleState::Active && !self.has(stops) && !self.has(Activity::Withholding)
    }

    /// Returns whether a leader may open sessions, and take their requests.
    #[inline]
    pub(crate) fn admits_clients(&self) -> bool {
        self.is_active() && !self.has(Activity::AwaitingVoters)
    }

    /// Returns whether a follower may continue to read the log.
    #[inline]
    pub(super) const fn reads_log(&self) -> bool {
        matches!(self.state, ModuleState::Active | ModuleState::Suspended)
    }

    /// Changes the state. Its counter shows `Init` until the first election ends.
    pub(super) fn enter(&mut self, state: ModuleState, counters: &ModuleCounters) {
        if self.state == state {
            return;
        }
        self.state = state;
        if self.has_settled {
            counters.set_state(state);
        }
    }

    /// Publishes the state, because an election has ended.
    pub(super) fn on_elected(&mut self, counters: &ModuleCounters) {
        self.has_settled = true;
        counters.set_state(self.state);
    }
}
