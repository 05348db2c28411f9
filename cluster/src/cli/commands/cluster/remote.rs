//! The flags with which `taranis cluster` reaches a cluster from any machine.

use std::net::{IpAddr, SocketAddr};

use clap::Args;
use taranis_runtime::{config::system_environment, signals::Signals};
use taranis_transport::{driver::encryption::EncryptionMode, security::Secret};

use super::{NodeFlags, local_target::LocalMembers};
use crate::{
    admin::CREDENTIALS_VARIABLE,
    cli::{
        client::{ClusterFlags, Endpoint, refused},
        commands::{installed, keys::read_trust},
        remote::{Remote, RemoteContext},
    },
    client::ENDPOINTS_VARIABLE,
    node::NodeError,
};

/// The flags that identify a cluster by its endpoints, and the user.
#[derive(Debug, Args)]
pub(super) struct RemoteFlags {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// The local address to send from, and the port to which members answer. Default: the address
    /// of the route to each member, and any free port.
    #[arg(long, value_name = "IP[:PORT]", value_parser = local_address)]
    reply_endpoint: Option<SocketAddr>,
    /// The members' admin.stream_id, if they do not use the default.
    #[arg(long, value_name = "ID")]
    admin_stream_id: Option<i32>,
}

impl RemoteFlags {
    /// Returns whether the command goes over the network instead of through the node's driver. With the
    /// variable, it goes through a driver only to a member that the variable names.
    pub(super) fn is_used(&self, node: &NodeFlags) -> Result<bool, NodeError> {
        let needs_network = self.cluster.has_user()
            || self.cluster.has_key()
            || self.reply_endpoint.is_some()
            || self.admin_stream_id.is_some();
        if needs_network && node.dir.is_some() {
            return Err(refused("--user, --key, --reply-endpoint and --admin-stream-id do not apply to a driver's directory; expected --endpoints".to_owned()));
        }
        if needs_network || self.cluster.endpoints().is_some() {
            return Ok(true);
        }
        if node.dir.is_some() {
            return Ok(false);
        }
        let (supplied, dir) = (Endpoint::supplied()?, installed::default_driver_dir()?);
        let members = LocalMembers::of(&dir);
        if installed::is_driver_dir_set()? {
            members.check_against(&supplied, &dir)?;
        }
        Ok(!supplied.is_empty() && !members.is_among(&supplied))
    }

    pub(super) fn has_endpoints(&self) -> bool {
        self.cluster.endpoints().is_some()
    }

    /// Returns the number of keys that this command's trust file revokes.
    pub(super) fn revocations(&self) -> Result<i64, NodeError> {
        let section = self.cluster.encryption()?.encryption;
        let file = section
            .trusted
            .as_deref()
            .filter(|_| section.mode() != EncryptionMode::Off);
        Ok(file
            .map(read_trust)
            .transpose()?
            .map_or(0, |it| it.revocations() as i64))
    }

    fn addresses(&self) -> Result<Vec<String>, NodeError> {
        let endpoints = match self.cluster.endpoints() {
            Some(text) => Endpoint::parse_all("--endpoints", &text)?,
            None => Endpoint::supplied()?,
        };
        if endpoints.is_empty() {
            return Err(refused(format!(
                "--endpoints is required, unless {ENDPOINTS_VARIABLE} is set; expected HOST:PORT of a member"
            )));
        }
        Ok(endpoints.into_iter().map(|it| it.address).collect())
    }

    /// Returns whether this command encrypts its traffic.
    pub(super) fn is_encrypted(&self) -> Result<bool, NodeError> {
        let mut context = RemoteContext::default();
        context.encrypt_like(&self.cluster.encryption()?)?;
        Ok(context.encryption.is_some())
    }

    pub(super) fn connect(&self, cluster_id: Option<i32>) -> Result<Remote, NodeError> {
        let mut context = RemoteContext::default();
        context.endpoints = self.addresses()?;
        context.reply_endpoint = self.reply_endpoint;
        context.stream_id = self.admin_stream_id.unwrap_or(context.stream_id);
        context.cluster_id = cluster_id;
        context.encrypt_like(&self.cluster.encryption()?)?;
        let given = self.cluster.credentials(CREDENTIALS_VARIABLE)?;
        context.credentials = given.map_or_else(credentials_of_variable, Ok)?;
        // A signal must not end the process before the driver's directory is deleted.
        let signals =
            Signals::take_over().map_err(|cause| NodeError::system("signal handlers", cause))?;
        Remote::connect(context, signals)
    }
}

fn credentials_of_variable() -> Result<Secret, NodeError> {
    let credentials = system_environment(CREDENTIALS_VARIABLE).unwrap_or_default();
    if credentials.is_empty() || credentials.contains(':') {
        return Ok(Secret(credentials));
    }
    Err(refused(format!(
        "{CREDENTIALS_VARIABLE} has no `:`; expected NAME:PASSWORD"
    )))
}

fn local_address(text: &str) -> Result<SocketAddr, &'static str> {
    let without_port = |_| text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, 0));
    let address = text.parse::<SocketAddr>().or_else(without_port);
    address.map_err(|_| "expected an IP address of this machine, with or without :PORT")
}
