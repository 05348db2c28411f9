//! The `taranis cluster` command, with which an operator controls and inspects a cluster.

mod admin_command;
mod change;
mod files;
mod help;
mod inspect;
mod install;
mod local_target;
mod log;
mod new_directories;
mod new_nodes;
mod remote;
mod restore;
mod roster;
mod scrub;
mod slow;
mod status;
mod transfer;

use std::{path::PathBuf, process::ExitCode, time::Duration};

use crate::{
    admin::local::{AdminCommand, Member, StoppedNode},
    cli::client::Endpoint,
    cli::commands::CLI,
    node::NodeError,
};
use clap::{Args, Subcommand};

/// Administer a cluster: send commands to its leader, change and inspect its members, and repair
/// their files.
#[derive(Debug, Args)]
#[command(help_template = help::template(), after_help = "Examples:\n  taranis cluster status --endpoints 10.0.0.1:9002\n  taranis cluster snapshot --endpoints 10.0.0.1:9002 --user ann\n  taranis cluster snapshot --aeron-dir /dev/shm/aeron-0"
)]
pub(crate) struct Cluster {
    #[command(subcommand)]
    sub: Sub,
}

// The order decides the group in which the help lists a subcommand.
#[derive(Debug, Subcommand)]
enum Sub {
    InitConfig(crate::cli::commands::init_config::InitConfig),
    Install(install::Install),
    /// Show the role, position and health of every member, from any machine.
    Status(status::Status),
    /// Show the slowest recent commits and duty cycles of every member, and their causes.
    Slow(slow::Slow),
    /// Take a snapshot on all nodes, from which they can restart.
    Snapshot(admin_command::LeaderTarget),
    /// Transfer the leadership to another member, for example before stopping or upgrading this
    /// node.
    Transfer(transfer::Transfer),
    /// Activate a version of the service's logic, once all members support it.
    Activate(admin_command::Activate),
    /// Check the log and the snapshots for damage now, and repair it. Fails if damage remains.
    Scrub(scrub::Scrub),
    /// Add learners, which run the services but do not vote, or voters.
    Add(change::Add),
    /// Make learners that have caught up voters.
    Promote(change::Ids),
    /// Make voters learners.
    Demote(change::Ids),
    /// Remove members, which then stop by themselves.
    Remove(change::Ids),
    /// Add a voter, and remove a member once the new one has caught up.
    Replace(change::Replace),
    /// Change the endpoints of members, which you then start at their new addresses.
    Move(change::Move),
    /// Print the events in the log of a running or stopped node.
    Log(log::Log),
    /// List the contents of a snapshot, or extract the service's part.
    ShowSnapshot(log::ShowSnapshot),
    /// Show the error logs of the consensus module, driver and services of a running or stopped
    /// node.
    Errors(files::Errors),
    /// Make a stopped member begin a new cluster from a backup, or from an earlier position or time. All later
    /// entries are lost.
    Restore(restore::Restore),
    /// Move the data of a stopped member or backup aside, so that it starts as on a new disk.
    SetAside(restore::SetAside),
    /// Let a stopped member use a damaged segment unverified, if no member has a good copy.
    AcceptDamage(restore::AcceptDamage),
    /// Let a stopped gateway go on after a restore, a rollback or an expiry.
    ResumeGateway(restore::ResumeGateway),
    /// Repair a stopped node's recording log: invalidate the snapshots that are missing from its
    /// archive, and drop a partly written last entry.
    Repair(files::WithArchive),
    /// Make a stopped node accept its next replay, although it differs from the recorded history.
    AcceptHistory(files::Files),
    /// Let a stopped member elect a leader without data that it lacks. Whatever no member has is lost.
    AcceptLoss(roster::Stopped),
    /// Let a stopped static member start with other IDs in cluster.members than its data has.
    AcceptMembers(roster::AcceptMembers),
    /// Make a stopped member distrust its directories, after you have put back a copy or an image.
    Rejoin(roster::Stopped),
    /// Make a stopped survivor the only member of a new cluster, after the loss of a majority.
    /// Whatever its log lacks is lost.
    Force(roster::Force),
    /// Remove the roster of a stopped member, so that cluster.members lists the members again.
    Static(roster::Stopped),
    /// Show a node's role, term, commit position and snapshot count, or a backup's progress.
    Describe(inspect::Describe),
    /// List all members, as one node sees them.
    Members(inspect::Members),
    /// Print the leader's member id. Fails if there is no leader.
    Leader(inspect::Leader),
    /// Stop accepting messages from clients.
    Suspend(admin_command::LeaderTarget),
    /// Resume a suspended cluster.
    Resume(admin_command::LeaderTarget),
    /// Take a snapshot on all nodes, and then stop them.
    Shutdown(admin_command::LeaderTarget),
    /// Stop all nodes without taking a snapshot.
    Abort(admin_command::LeaderTarget),
    /// Take a snapshot on standby nodes only.
    StandbySnapshot(admin_command::LeaderTarget),
    /// Make one node copy the latest snapshot that a standby node has announced to it.
    ReplicateStandbySnapshot(admin_command::CommandTarget),
    /// Make one node invalidate the snapshots that are missing from its archive.
    #[command(alias = "validate-recording-log")]
    Validate(admin_command::CommandTarget),
    /// List the terms and snapshots of a running or stopped node.
    RecordingLog(files::Files),
    /// Show the snapshot, the log and the roster that a node would start from.
    RecoveryPlan(files::RecoveryPlan),
    /// Mark the latest snapshot of a stopped node as invalid.
    #[command(alias = "invalidate-latest-snapshot")]
    Invalidate(files::Files),
    /// Make a stopped node begin a new log from its latest snapshot. All later entries are lost.
    #[command(alias = "seed-recording-log-from-snapshot")]
    Seed(files::Seed),
    /// Sort the entries of a stopped node's recording log into log order.
    #[command(alias = "sort-recording-log")]
    Sort(files::Files),
}

/// The flags that identify a running node by its driver.
#[derive(Debug, Args)]
struct NodeFlags {
    /// The node's driver directory. Default: AERON_DIR, or else /dev/shm/aeron-$USER, or else that of
    /// the installed member or backup.
    #[arg(long = "aeron-dir", visible_alias = "dir", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The cluster id, if the driver serves several clusters.
    #[arg(long, value_name = "ID")]
    cluster_id: Option<i32>,
    /// How long to wait for the result.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    timeout: u32,
}

impl NodeFlags {
    /// Returns the driver directory, unless it is unclear which cluster is meant.
    fn dir(&self) -> Result<PathBuf, NodeError> {
        let dir = crate::cli::commands::stat::driver_dir(self.dir.clone())?;
        let members = local_target::LocalMembers::of(&dir);
        if self.dir.is_none() {
            members.check_against(&Endpoint::supplied()?, &dir)?;
        }
        if self.cluster_id.is_none() {
            members.check_alone(&dir)?;
        }
        Ok(dir)
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }
}

impl Cluster {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        match self.sub {
            Sub::Status(status) => status.run(),
            Sub::Slow(slow) => slow.run(),
            Sub::InitConfig(init) => init.run(),
            Sub::Install(install) => install.run(),
            Sub::Add(add) => add.run(),
            Sub::Promote(ids) => ids.promote(),
            Sub::Demote(ids) => ids.demote(),
            Sub::Remove(ids) => ids.remove(),
            Sub::Replace(replace) => replace.run(),
            Sub::Move(members) => members.run(),
            Sub::Snapshot(leader) => leader.command(AdminCommand::Snapshot),
            Sub::Suspend(leader) => leader.command(AdminCommand::Suspend),
            Sub::Resume(leader) => leader.command(AdminCommand::Resume),
            Sub::Transfer(transfer) => transfer.run(),
            Sub::Shutdown(leader) => leader.command(AdminCommand::Shutdown),
            Sub::Abort(leader) => leader.command(AdminCommand::Abort),
            Sub::StandbySnapshot(leader) => leader.command(AdminCommand::StandbySnapshot),
            Sub::ReplicateStandbySnapshot(node) => node.give(Member::replicate_standby_snapshot),
            Sub::Validate(node) => node.give(Member::validate_recording_log),
            Sub::Scrub(scrub) => scrub.run(),
            Sub::Describe(describe) => describe.run(),
            Sub::Members(members) => members.run(),
            Sub::Leader(leader) => leader.run(),
            Sub::RecordingLog(files) => files.list(),
            Sub::Errors(errors) => errors.run(),
            Sub::RecoveryPlan(plan) => plan.run(),
            Sub::Invalidate(files) => files.change(StoppedNode::invalidate_latest_snapshot),
            Sub::Seed(seed) => seed.run(),
            Sub::Restore(restore) => restore.run(),
            Sub::AcceptDamage(segment) => segment.run(),
            Sub::SetAside(node) => node.run(),
            Sub::ResumeGateway(gateway) => gateway.run(),
            Sub::Sort(files) => files.change(StoppedNode::sort),
            Sub::Repair(files) => files.repair(),
            Sub::Activate(activate) => activate.run(),
            Sub::Log(log) => log.run(),
            Sub::ShowSnapshot(snapshot) => snapshot.run(),
            Sub::AcceptHistory(files) => files.change(StoppedNode::accept_history).inspect(|_| {
                CLI.note(
                    "the node's next replay becomes its history, if its state agrees with the \
                     leader's; the old checkpoints are in checkpoints.dat.bak",
                );
            }),
            Sub::AcceptLoss(node) => node.accept_loss(),
            Sub::AcceptMembers(accept) => accept.run(),
            Sub::Rejoin(node) => node.rejoin(),
            Sub::Force(force) => force.run(),
            Sub::Static(node) => node.make_static(),
        }
    }
}
