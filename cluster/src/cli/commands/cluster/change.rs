//! The `taranis cluster` subcommands that change the members of a running cluster.

use std::{ops::RangeInclusive, process::ExitCode};

use clap::{ArgGroup, Args};
use taranis_runtime::clock::Now;
use taranis_transport::counters::type_id;

use super::{inspect::Members, new_nodes::NewNodes, remote::RemoteFlags};
use crate::{
    admin::{
        local::{self, MemberChanges},
        output::{Cell, Progress},
    },
    cli::commands::{
        CLI,
        deployment::Deployment,
        member_files::{self, quoted},
        show_line,
        stat::DriverDirFlag,
    },
    node::{Member, NodeError},
    program::number,
};

const IDS: RangeInclusive<u64> = 0..=i32::MAX as u64;
const MEMBER: &str = "ID,HOST[:PORT]|ID,ENDPOINTS";
const FORMS: &str = "A member is given as in cluster.members, ID,INGRESS,CONSENSUS,LOG,CATCHUP,ARCHIVE, \
    or as ID,HOST[:PORT] for the four ports from PORT (default 9002) that init-config would choose.";

/// The flags that say through which member a request is sent.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["dir", "endpoints"])))]
struct Via {
    #[command(flatten)]
    local: Members,
    #[command(flatten)]
    remote: RemoteFlags,
}

/// The flags of `taranis cluster add`.
#[derive(Debug, Args)]
#[command(after_help = format!("{FORMS}\n\nExample: taranis cluster add 3,10.0.0.4 4,10.0.0.5 --voter --endpoints 10.0.0.1:9002 --user ann"))]
pub(super) struct Add {
    /// The new members.
    #[arg(value_name = MEMBER, required = true, value_parser = member_files::parse_member)]
    members: Vec<Member>,
    /// Promote them once they have caught up, and wait for that.
    #[arg(long)]
    voter: bool,
    #[command(flatten)]
    files: NewNodes,
    #[command(flatten)]
    via: Via,
}

/// The flags of the subcommands that take only member ids.
#[derive(Debug, Args)]
pub(super) struct Ids {
    /// The members' ids.
    #[arg(value_name = "ID", required = true, value_delimiter = ',', value_parser = number::<i32>(IDS))]
    ids: Vec<i32>,
    #[command(flatten)]
    via: Via,
}

/// The flags of `taranis cluster replace`.
#[derive(Debug, Args)]
#[command(after_help = format!("{FORMS}\n\nExample: taranis cluster replace 1 3,10.0.0.4 --endpoints 10.0.0.1:9002 --user ann"))]
pub(super) struct Replace {
    /// The id of the member to remove, or several ids separated by commas.
    #[arg(value_name = "OLD", required = true, num_args = 1, action = clap::ArgAction::Set)]
    #[arg(value_delimiter = ',', value_parser = number::<i32>(IDS))]
    old: Vec<i32>,
    /// The new voters: members with new ids, or learners.
    #[arg(value_name = MEMBER, required = true, value_parser = member_files::parse_member)]
    new: Vec<Member>,
    #[command(flatten)]
    files: NewNodes,
    #[command(flatten)]
    via: Via,
}

/// The flags of `taranis cluster move`.
#[derive(Debug, Args)]
#[command(after_help = format!("{FORMS}\n\nExample: taranis cluster move 2,10.0.1.3 --endpoints 10.0.0.1:9002 --user ann"))]
pub(super) struct Move {
    /// The members, with their new endpoints.
    #[arg(value_name = MEMBER, required = true, value_parser = member_files::parse_member)]
    members: Vec<Member>,
    #[command(flatten)]
    via: Via,
}

fn all<T>(items: Vec<T>, change: fn(MemberChanges, T) -> MemberChanges) -> MemberChanges {
    items.into_iter().fold(MemberChanges::new(), change)
}

impl Add {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let add = if self.voter {
            MemberChanges::add_voter
        } else {
            MemberChanges::add_learner
        };
        self.files
            .prepare(&self.members, self.via.deployment()?.as_ref())?;
        self.via.send(&all(self.members, add))
    }
}

impl Ids {
    pub(super) fn promote(self) -> Result<ExitCode, NodeError> {
        self.via.send(&all(self.ids, MemberChanges::promote))
    }

    pub(super) fn demote(self) -> Result<ExitCode, NodeError> {
        self.via.send(&all(self.ids, MemberChanges::demote))
    }

    pub(super) fn remove(self) -> Result<ExitCode, NodeError> {
        self.via.remove(MemberChanges::new(), &self.ids)
    }
}

impl Replace {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        self.files
            .prepare(&self.new, self.via.deployment()?.as_ref())?;
        self.via
            .remove(all(self.new, MemberChanges::add_voter), &self.old)
    }
}

impl Move {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        self.via.send(&all(self.members, MemberChanges::move_to))
    }
}

impl Via {
    /// Returns the deployment whose script runs the command, unless a flag may name another cluster.
    fn deployment(&self) -> Result<Option<Deployment>, NodeError> {
        match self.local.node.dir.is_some() || self.remote.has_endpoints() {
            true => Ok(None),
            false => Deployment::of_script(),
        }
    }

    /// Sends a request that also removes the members `ids`, and says which keys to revoke.
    fn remove(&self, others: MemberChanges, ids: &[i32]) -> Result<ExitCode, NodeError> {
        // The local driver stops if its own member is removed.
        let is_encrypted = self.is_encrypted()?;
        let status = self.send(&ids.iter().copied().fold(others, MemberChanges::remove))?;
        for id in ids.iter().filter(|_| is_encrypted) {
            CLI.note(&format!(
                "Once member {id} has stopped, revoke its key. If init-config or this command wrote the key, \
                 run `taranis keys revoke node-{id}`."
            ));
        }
        Ok(status)
    }

    fn is_encrypted(&self) -> Result<bool, NodeError> {
        if self.remote.is_used(&self.local.node)? {
            return self.remote.is_encrypted();
        }
        let dir = Some(self.local.node.dir()?);
        // If there is no driver, the request fails with a better message.
        Ok(DriverDirFlag { dir }.open().is_ok_and(|stat| {
            let sample = stat.sample(Now::read());
            sample.of_type(type_id::ENCRYPTED_SOCKETS).count() > 0
        }))
    }

    /// Sends a request, waits until it has taken effect, updates the deployment, and prints the result.
    fn send(&self, changes: &MemberChanges) -> Result<ExitCode, NodeError> {
        let (node, deployment) = (&self.local.node, self.deployment()?);
        let mut recorded = changes.clone();
        let done = if self.remote.is_used(node)? {
            let mut remote = self.remote.connect(node.cluster_id)?;
            let done = remote.change_members(changes, node.timeout())?;
            // `force` and other operators remove members too. Their endpoints would outnumber those that are left.
            let voters = deployment.as_ref().map(Deployment::voter_ids).transpose()?;
            let is_gone =
                |id: &i32| remote.is_unlisted(*id) && changes.iter().all(|it| it.id() != *id);
            let gone = voters.into_iter().flatten().filter(is_gone);
            recorded = gone.fold(recorded, MemberChanges::remove);
            done
        } else {
            let member = local::Member::find(&node.dir()?, node.cluster_id)?;
            let mut progress = Progress::start();
            let show = |awaited: &str| progress.update(|| awaited.to_owned());
            changes.apply(&member, &self.local.control()?, node.timeout(), show)?
        };
        if let Some(deployment) = deployment
            && deployment.update(&recorded)?
        {
            let root = quoted(deployment.root());
            CLI.note(&format!(
                "The scripts and the settings in {root} have the new members."
            ));
        }
        let fields = vec![("done", Cell::Text(done.clone()))];
        show_line(&done, fields, self.local.json)
    }
}
