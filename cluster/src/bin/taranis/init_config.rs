//! The `taranis cluster init-config` command, which writes the settings of a new cluster's members.

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use taranis_cluster::{command_line::number, node::NodeError};

use crate::{
    CLI,
    member_files::{self, Host, quoted, refused},
};

/// The settings that `--roster` adds.
const ROSTER: &str = "
[membership]
# Once the cluster has changed, cluster.members only needs this node's own entry to be current.
mode = \"roster\"
";
/// The maximum number of members in a roster.
const ROSTER_MAX: usize = 16;

/// Write a settings file for each member of a new cluster.
///
/// The files are node-0.toml, node-1.toml and so on. No file is ever overwritten.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis cluster init-config --hosts 10.0.0.1,10.0.0.2,10.0.0.3")]
pub(crate) struct InitConfig {
    /// The hostname or IP address of each member, at which the others and the clients reach it.
    #[arg(long, value_name = "HOST,…", required = true, value_delimiter = ',')]
    #[arg(value_parser = Host::parse)]
    hosts: Vec<Host>,
    /// The first of a member's four UDP ports. Each further member on the same host begins 100
    /// higher.
    #[arg(long, default_value_t = member_files::FIRST_PORT, value_parser = number::<u16>(1..=65_532))]
    port: u16,
    /// The directory for the files.
    #[arg(long, value_name = "DIR", default_value = ".")]
    into: PathBuf,
    /// Give the cluster a roster, so that its members can change while it runs.
    #[arg(long)]
    roster: bool,
}

impl InitConfig {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        if let Some(loopback) = self.hosts.iter().find(|host| host.is_loopback())
            && !self.hosts.iter().all(Host::is_loopback)
        {
            return Err(refused(format!(
                "--hosts: the other hosts cannot reach `{}`; expected that machine's address",
                loopback.as_str()
            )));
        }
        if self.roster && self.hosts.len() > ROSTER_MAX {
            let count = self.hosts.len();
            return Err(refused(format!(
                "--hosts has {count} hosts; expected at most {ROSTER_MAX} with --roster"
            )));
        }
        let ports = member_files::ports_from(self.port, &self.hosts)?;
        let members = member_files::members(&self.hosts, &ports)?;
        let more = if self.roster { ROSTER } else { "" };
        let files = member_files::write_all(&members, more, &self.into)?;
        let mut text = match files.iter().zip(&self.hosts).next().filter(|_| self.roster) {
            Some((file, host)) => format!(
                "Copy each file to its host, and found the cluster on the first:\n  \
                 taranis cluster init --config {}    # on {}\nStart all members:\n",
                quoted(file),
                host.as_str()
            ),
            None => "Copy each file to its host, and start all members:\n".to_owned(),
        };
        for (file, host) in files.iter().zip(&self.hosts) {
            let (file, host) = (quoted(file), host.as_str());
            text += &format!("  taranis node --config {file}    # on {host}\n");
        }
        text += &format!(
            "Then send the example auction a bid, from any machine:\n  \
             taranis request --ingress-endpoints '{}' --hex {}\n",
            members.ingress_endpoints(),
            crate::messages::EXAMPLE_BID
        );
        CLI.print(&text)?;
        if members.len().is_multiple_of(2) {
            let count = members.len();
            CLI.note(&format!(
                "note: {count} members survive no more failures than {}",
                count - 1
            ));
        }
        Ok(ExitCode::SUCCESS)
    }
}
