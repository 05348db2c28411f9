//! Administration of a member on this machine. Admin commands are given by setting the leader's control
//! toggle counter, as Aeron's `ClusterTool` does (08 §7.2).
//!
//! [`Member::find`] inspects a node through its driver's counters, so it needs neither an Aeron
//! client nor the node's files. [`Member::command`] gives the leader an admin command and waits for
//! the result. [`recording_log`], [`recovery_plan`] and [`ErrorLogs`] read a node's files, and
//! [`StoppedNode`] modifies the files of a stopped node. [`MemberChanges`] changes the members of a
//! running cluster, and [`StoppedMember`](crate::node::StoppedMember) writes the roster of a stopped one.
//! The `taranis cluster` command is built on this module.

mod activation;
mod backup;
mod changes;
mod condition;
mod counters;
pub(crate) mod error;
mod error_logs;
pub(crate) mod files;
pub(crate) mod integrity;
mod local_change;
mod members;
mod node_commands;
mod outcome;
mod pending;
pub mod plan;
mod progress;
pub(crate) mod stopped;
mod transfer;

use std::{path::Path, thread, time::Duration};

use taranis_runtime::{clock::Now, mem::counters::CountersReader};
use taranis_transport::counters::type_id;

use crate::{
    admin::output::{Cell, Progress, Table},
    consensus::protocol::Code,
};
pub(crate) use activation::{ACTIVATE, PendingActivation};
pub use backup::Backup;
pub use changes::MemberChanges;
pub use changes::PendingChange;
pub use condition::Condition;
pub(crate) use condition::{full_tables, phase_of};
pub use counters::{
    ELECTED, LEADER, LEARNER, View, cluster_of, driver_counters, own_role, role_name,
};
pub use error::OperatorError;
pub use error_logs::ErrorLogs;
pub use files::recording_log;
pub use members::Control;
pub(crate) use members::Members;
pub(crate) use pending::{PendingCommand, PendingTransfer};
pub use plan::recovery_plan;
pub(crate) use progress::{Streams, ago, progress_of, size};
pub use stopped::StoppedNode;

/// The interval between polls while waiting for a result.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Values of the control toggle, and state codes of a consensus module (08 §6.1).
pub const NEUTRAL: i64 = 1;
const ACTIVE: i64 = 1;
const SUSPENDED: i64 = 2;
const CLOSED: i64 = 6;
const SUSPEND_TOGGLE: i64 = AdminCommand::Suspend.toggle();

/// An admin command for the whole cluster, with its value of the control toggle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminCommand {
    /// Take a snapshot.
    Snapshot = 4,
    /// Stop accepting messages from clients.
    Suspend = 2,
    /// Resume a suspended cluster.
    Resume = 3,
    /// Take a snapshot, and then stop all nodes.
    Shutdown = 5,
    /// Stop all nodes without taking a snapshot.
    Abort = 6,
    /// Take a snapshot on standby nodes only.
    StandbySnapshot = 7,
}

impl AdminCommand {
    pub(crate) const ALL: [Self; 6] = [
        Self::Snapshot,
        Self::Suspend,
        Self::Resume,
        Self::Shutdown,
        Self::Abort,
        Self::StandbySnapshot,
    ];

    /// Returns the value of the control toggle that requests it.
    pub const fn toggle(self) -> i64 {
        self as i64
    }

    /// Returns Aeron's name for the command.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Suspend => "SUSPEND",
            Self::Resume => "RESUME",
            Self::Snapshot => "SNAPSHOT",
            Self::Shutdown => "SHUTDOWN",
            Self::Abort => "ABORT",
            Self::StandbySnapshot => "STANDBY_SNAPSHOT",
        }
    }

    const fn needs(self) -> i64 {
        match self {
            Self::Resume => SUSPENDED,
            Self::Snapshot
            | Self::Suspend
            | Self::Shutdown
            | Self::Abort
            | Self::StandbySnapshot => ACTIVE,
        }
    }
}

/// A handle for inspecting and controlling a cluster member through its driver's counters.
#[derive(Debug)]
pub struct Member {
    pub(super) view: View,
}

impl Member {
    /// Finds the consensus module on the driver in `aeron_dir`. If there are several, `cluster_id`
    /// selects one.
    ///
    /// # Errors
    /// [`OperatorError::NoDriver`] if no driver runs there, and [`OperatorError::NoMember`] if the
    /// driver has no such consensus module.
    pub fn find(aeron_dir: &Path, cluster_id: Option<i32>) -> Result<Self, OperatorError> {
        let view = View::open(type_id::CONSENSUS_MODULE_STATE, aeron_dir, cluster_id)?;
        Ok(Self { view })
    }

    /// Finds the consensus module among the counters that an Aeron client has mapped.
    pub(crate) fn among(counters: &CountersReader, cluster_id: i32) -> Option<Self> {
        let view = View::of_member_among(counters, cluster_id)?;
        Some(Self { view })
    }

    /// Returns whether the member is the leader and its election has completed.
    pub fn leads(&self) -> bool {
        self.view.leads()
    }

    /// Returns the current state of the member and of its services, including services in other
    /// processes.
    pub fn describe(&self) -> Table {
        let view = &self.view;
        let election = election_of(view.election());
        Table::of_row([
            ("role", view.role_name().into()),
            ("state", state_name(view.state()).into()),
            ("election", election.map_or("unknown", Code::name).into()),
            ("leadership_term_id", view.term().into()),
            ("commit_position", view.commit_position().into()),
            ("snapshots", view.snapshots().into()),
            ("errors", view.errors().into()),
            ("services", Cell::Rows(view.services())),
        ])
    }

    /// Sends an admin command to this member, which must be the leader, and waits up to `timeout`
    /// for it to complete. Returns a description of the result.
    ///
    /// # Errors
    /// [`OperatorError`] if the command is rejected, fails or times out.
    pub fn command(
        &self,
        command: AdminCommand,
        timeout: Duration,
    ) -> Result<String, OperatorError> {
        self.command_showing(command, timeout, None)
    }

    /// Activates a version of the services' logic through this member, which must be the leader.
    /// Returns a description of the result once the activation is committed. It is safe to repeat.
    ///
    /// # Errors
    /// [`OperatorError::NotActivated`] if a voter or a learner does not support the version or does
    /// not answer, or if a later version is active. It also fails if this member is not an `ACTIVE`
    /// leader, if another command is in progress, or after `timeout`.
    pub fn activate(&self, version: u16, timeout: Duration) -> Result<String, OperatorError> {
        self.check_leads()?;
        let (began_ns, pending) = (
            Now::read().mono_ns,
            PendingActivation::begin(self, version)?,
        );
        loop {
            if let Some(done) = pending.poll(self)? {
                return Ok(done);
            }
            wait(ACTIVATE, began_ns, timeout)?;
        }
    }

    /// Like [`Self::command`], and shows on `progress` how far the command has come.
    pub(crate) fn command_showing(
        &self,
        command: AdminCommand,
        timeout: Duration,
        mut progress: Option<Progress>,
    ) -> Result<String, OperatorError> {
        self.check_leads()?;
        let (began_ns, mut written) = (Now::read().mono_ns, None);
        let pending = PendingCommand::begin(self, command, began_ns)?;
        loop {
            if let Some(done) = pending.poll(self, Now::read().mono_ns) {
                return done;
            }
            if let Some(progress) = &mut progress {
                progress.update(|| {
                    written = written.max(self.view.snapshot_bytes(Streams::default()));
                    progress_of(command.name(), written)
                });
            }
            wait(command.name(), began_ns, timeout)?;
        }
    }

    fn check_leads(&self) -> Result<(), OperatorError> {
        if self.leads() {
            return Ok(());
        }
        let aeron_dir = self.view.aeron_dir.clone();
        Err(OperatorError::NotLeader { aeron_dir })
    }

    fn check_state(&self, command: &'static str, needed: i64) -> Result<(), OperatorError> {
        match self.view.state() {
            state if state == needed => Ok(()),
            state => Err(OperatorError::State {
                command,
                state: state_name(state),
                needed: state_name(needed),
            }),
        }
    }
}

/// Sleeps for one polling interval, or returns an error if the timeout has passed.
fn wait(command: &'static str, began_ns: i64, timeout: Duration) -> Result<(), OperatorError> {
    let waited_ns = Now::read().mono_ns - began_ns;
    if u128::try_from(waited_ns).unwrap_or(0) > timeout.as_nanos() {
        return Err(OperatorError::Timeout {
            command,
            waited_ms: waited_ns / 1_000_000,
        });
    }
    thread::park_timeout(POLL_INTERVAL);
    Ok(())
}

pub(crate) fn state_name(state: i64) -> &'static str {
    const NAMES: [&str; 7] = [
        "INIT",
        "ACTIVE",
        "SUSPENDED",
        "SNAPSHOT",
        "QUITTING",
        "TERMINATING",
        "CLOSED",
    ];
    name_among(&NAMES, state)
}

fn name_among(names: &[&'static str], code: i64) -> &'static str {
    let name = usize::try_from(code).ok().and_then(|at| names.get(at));
    name.copied().unwrap_or("unknown")
}

/// Returns the state that a value of the election state counter stands for.
pub(crate) fn election_of(code: i64) -> Option<Code> {
    Code::ALL.into_iter().find(|it| *it as i64 == code)
}
