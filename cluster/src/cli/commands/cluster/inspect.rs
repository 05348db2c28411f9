//! The `taranis cluster` subcommands that report a running node's state, the members and the
//! leader.

use std::process::ExitCode;

use clap::Args;
use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::{counters::type_id, tools::stat::Stat};

use super::NodeFlags;
use crate::{
    admin::{
        local::{Backup, Control, Member, Members as Answer},
        output::Cell,
    },
    cli::{
        client::refused,
        commands::{CLI, show, show_line},
    },
    node::NodeError,
};

/// The flags of `taranis cluster describe`.
#[derive(Debug, Args)]
pub(super) struct Describe {
    #[command(flatten)]
    node: NodeFlags,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

/// The flags of subcommands that query a node over its control stream.
#[derive(Debug, Args)]
pub(super) struct Members {
    #[command(flatten)]
    pub(super) node: NodeFlags,
    /// The node's cluster.control_channel.
    #[arg(long, value_name = "URI", default_value = "aeron:ipc?term-length=128k")]
    control_channel: String,
    /// Print the output as JSON.
    #[arg(long)]
    pub(super) json: bool,
}

/// The flags of `taranis cluster leader`.
#[derive(Debug, Args)]
pub(super) struct Leader {
    #[command(flatten)]
    members: Members,
    /// Exit with status 1 unless this node is the leader.
    #[arg(long)]
    check: bool,
}

impl Describe {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let (dir, cluster_id) = (self.node.dir()?, self.node.cluster_id);
        let table = match Member::find(&dir, cluster_id) {
            Ok(member) => member.describe(),
            // No member uses this driver, so look for a backup node. If there is none either,
            // report that the member is missing.
            Err(missing) => match Backup::find(&dir, cluster_id) {
                Ok(backup) => backup.describe(),
                Err(_) => return Err(missing.into()),
            },
        };
        show(&table, self.json)
    }
}

impl Members {
    /// Returns the channel and streams on which the node is queried. Each cluster on a driver has
    /// its own streams, which the counters of its consensus module's client show.
    pub(super) fn control(&self) -> Result<Control, NodeError> {
        let stat = Stat::open(&RegionMapper::of_files_to_read(), &self.node.dir()?)?;
        let (sample, channel) = (stat.sample(Now::read()), self.control_channel.clone());
        let modules = || sample.of_type(type_id::CONSENSUS_MODULE_STATE);
        let wanted = self.node.cluster_id.map(i32::to_le_bytes);
        let module = modules().find(|it| wanted.is_none_or(|id| it.key.starts_with(&id)));
        let stream_of = |counter_type| {
            let owner_id = module?.owner_id;
            let own = (sample.of_type(counter_type)).filter(|it| it.owner_id == owner_id);
            let streams = own.filter_map(|it| it.stream());
            let streams = streams.filter(|it| it.channel == channel.as_bytes());
            // The admin agent shares the client, and later adds the other end of each stream.
            Some(streams.min_by_key(|it| it.registration_id)?.stream_id)
        };
        let reads = stream_of(type_id::SUBSCRIBER_POSITION);
        match (reads, stream_of(type_id::PUBLISHER_LIMIT)) {
            (Some(module_stream_id), Some(service_stream_id)) => Ok(Control {
                channel,
                module_stream_id,
                service_stream_id,
            }),
            _ if modules().count() > 1 => Err(refused(format!(
                "the driver serves several clusters, and this one has no streams on \
                 `{channel}`; expected its cluster.control_channel as --control-channel"
            ))),
            _ => Ok(Control {
                channel,
                ..Control::default()
            }),
        }
    }

    fn ask(&self) -> Result<Answer, NodeError> {
        let dir = self.node.dir()?;
        // Fail early if the driver has no consensus module, instead of waiting for the timeout.
        Member::find(&dir, self.node.cluster_id)?;
        Ok(Answer::ask(&dir, &self.control()?, self.node.timeout())?)
    }

    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        show(&self.ask()?.table, self.json)
    }
}

impl Leader {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let answer = self.members.ask()?;
        let Some(leader) = answer.leader else {
            CLI.print_error("this node knows of no leader");
            return Ok(ExitCode::FAILURE);
        };
        let fields = vec![
            ("leader", Cell::Number(leader.into())),
            ("member", Cell::Number(answer.member_id.into())),
        ];
        show_line(&leader.to_string(), fields, self.members.json)?;
        let is_another = leader != answer.member_id;
        Ok(ExitCode::from(u8::from(self.check && is_another)))
    }
}
