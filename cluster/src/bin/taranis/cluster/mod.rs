//! The `taranis cluster` command, with which an operator controls and inspects a cluster.

mod files;
mod look;
mod order;
mod transfer;

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, Subcommand};
use taranis_cluster::{
    node::{Flag, NodeError, NodeSettings},
    operator::{Member, Order, Stopped},
};
use taranis_runtime::config::system_environment;

/// Have a cluster take a snapshot, pause or end, through the node that leads it; look at its members, and mend their files.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis cluster snapshot --dir /dev/shm/aeron-0")]
pub(crate) struct Cluster {
    #[command(subcommand)]
    sub: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    /// Have all nodes take a snapshot, from which they start again.
    Snapshot(order::To),
    /// Take nothing more from clients.
    Suspend(order::To),
    /// Go on after suspend.
    Resume(order::To),
    /// Have another member lead, before this node is stopped or upgraded.
    Transfer(transfer::Transfer),
    /// Have all nodes take a snapshot, and end.
    Shutdown(order::To),
    /// Have all nodes end, without a snapshot.
    Abort(order::To),
    /// Have standby nodes take a snapshot, and no member.
    StandbySnapshot(order::To),
    /// Have one node copy the newest snapshot that a standby node has told it of.
    ReplicateStandbySnapshot(order::To),
    /// Have one node mark snapshots as invalid that its archive has lost.
    #[command(alias = "validate-recording-log")]
    Validate(order::To),
    /// Show what a node does: role, term, commit position, snapshots; or how far a backup is.
    Describe(look::Describe),
    /// Show all members, as a node knows them.
    Members(look::Members),
    /// Show who leads; fails if nobody does.
    Leader(look::Leader),
    /// Show the terms and snapshots of a node, which need not run.
    RecordingLog(files::Files),
    /// Show what went wrong in the consensus module, driver and services of a node, which need not run.
    Errors(files::Errors),
    /// Show the snapshot and the log that a node would start from.
    RecoveryPlan(files::RecoveryPlan),
    /// Mark the newest snapshot of a node that is down as invalid.
    #[command(alias = "invalidate-latest-snapshot")]
    Invalidate(files::Files),
    /// Have a node that is down begin a new log from its newest snapshot; what came later is lost.
    #[command(alias = "seed-recording-log-from-snapshot")]
    Seed(files::Files),
    /// Put the recording log of a node that is down in the order of its log.
    #[command(alias = "sort-recording-log")]
    Sort(files::Files),
    /// Mark snapshots of a node that is down as invalid that its archive has lost; drop a torn last entry.
    Repair(files::WithArchive),
}

/// A node, by its driver.
#[derive(Debug, Args)]
struct Node {
    /// The node's driver directory; that of AERON_DIR, or /dev/shm/aeron-$USER, unless given.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The cluster, where the driver serves several.
    #[arg(long, value_name = "ID")]
    cluster_id: Option<i32>,
    /// How long to wait.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    timeout: u32,
}

impl Node {
    fn dir(&self) -> Result<PathBuf, NodeError> {
        match &self.dir {
            Some(dir) => Ok(dir.clone()),
            None => Ok(NodeSettings::load(&[], system_environment, &[] as &[Flag])?.aeron_dir()),
        }
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }
}

impl Cluster {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        match self.sub {
            Sub::Snapshot(leader) => leader.order(Order::Snapshot),
            Sub::Suspend(leader) => leader.order(Order::Suspend),
            Sub::Resume(leader) => leader.order(Order::Resume),
            Sub::Transfer(transfer) => transfer.run(),
            Sub::Shutdown(leader) => leader.order(Order::Shutdown),
            Sub::Abort(leader) => leader.order(Order::Abort),
            Sub::StandbySnapshot(leader) => leader.order(Order::StandbySnapshot),
            Sub::ReplicateStandbySnapshot(node) => node.give(Member::replicate_standby_snapshot),
            Sub::Validate(node) => node.give(Member::validate_recording_log),
            Sub::Describe(describe) => describe.run(),
            Sub::Members(members) => members.run(),
            Sub::Leader(leader) => leader.run(),
            Sub::RecordingLog(files) => files.list(),
            Sub::Errors(errors) => errors.run(),
            Sub::RecoveryPlan(plan) => plan.run(),
            Sub::Invalidate(files) => files.change(Stopped::invalidate_latest_snapshot),
            Sub::Seed(files) => files.change(Stopped::seed_from_snapshot),
            Sub::Sort(files) => files.change(Stopped::sort),
            Sub::Repair(files) => files.repair(),
        }
    }
}
