//! The flags with which `taranis cluster` reaches a cluster from any machine.

use std::{
    fs,
    io::{self, IsTerminal as _, Write as _},
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use clap::Args;
use taranis_cluster::{
    admin::{CREDENTIALS_VARIABLE, Remote, RemoteContext, parse_endpoint},
    node::{NodeError, NodeSettings},
};
use taranis_runtime::{
    config::{ConfigError, system_environment},
    signals::Signals,
};
use taranis_transport::security::Secret;
use termion::input::TermRead as _;

/// The flags that identify a cluster by its endpoints, and the user.
#[derive(Debug, Args)]
pub(super) struct RemoteFlags {
    /// The ingress endpoint of any member, or of several. No local driver is needed.
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = parse_endpoint)]
    endpoints: Vec<String>,
    /// The user to log in as. The password is asked for on the terminal. Default: NAME:PASSWORD in
    /// TARANIS_ADMIN_CREDENTIALS, or else no user.
    #[arg(long, value_name = "NAME", requires = "endpoints", value_parser = user)]
    user: Option<String>,
    /// Read the user's password from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// The local address to send from, and the port to which members answer. Default: the address
    /// of the route to each member, and any free port.
    #[arg(long, value_name = "IP[:PORT]", requires = "endpoints", value_parser = local_address)]
    reply_endpoint: Option<SocketAddr>,
    /// The members' admin.stream_id, if they do not use the default.
    #[arg(long, value_name = "ID", requires = "endpoints")]
    admin_stream_id: Option<i32>,
    /// Require encryption, with the private key in this file. Default: the TARANIS_ENCRYPTION
    /// variables, as for a driver.
    #[arg(long, value_name = "FILE", requires_all = ["endpoints", "trusted"])]
    key: Option<PathBuf>,
    /// The trust file with the members' keys.
    #[arg(long, value_name = "FILE", requires = "key")]
    trusted: Option<PathBuf>,
}

impl RemoteFlags {
    pub(super) const fn has_endpoints(&self) -> bool {
        !self.endpoints.is_empty()
    }

    /// Returns whether this command encrypts its traffic.
    pub(super) fn is_encrypted(&self) -> Result<bool, NodeError> {
        let mut context = RemoteContext::default();
        context.encrypt_like(&self.encryption()?)?;
        Ok(context.encryption.is_some())
    }

    pub(super) fn connect(&self, cluster_id: Option<i32>) -> Result<Remote, NodeError> {
        let mut context = RemoteContext::default();
        context.endpoints.clone_from(&self.endpoints);
        context.reply_endpoint = self.reply_endpoint;
        context.stream_id = self.admin_stream_id.unwrap_or(context.stream_id);
        context.cluster_id = cluster_id;
        context.encrypt_like(&self.encryption()?)?;
        let credentials = self.credentials();
        let refused = |fault| NodeError::Settings(vec![ConfigError::Contradiction(fault)]);
        context.credentials = Secret(credentials.map_err(refused)?);
        // A signal must not end the process before the driver's directory is deleted.
        let signals = Signals::take_over().map_err(|cause| NodeError::System {
            what: "signal handlers".to_owned(),
            cause,
        })?;
        Remote::connect(context, signals)
    }

    /// Returns settings with only the `[encryption]` section. The other variables may describe a
    /// node on the same machine.
    fn encryption(&self) -> Result<NodeSettings, NodeError> {
        let lookup = |name: &str| {
            let given = |path: &Option<PathBuf>| Some(path.as_ref()?.display().to_string());
            let flag = match name.strip_prefix("TARANIS_ENCRYPTION")? {
                "" => self.key.as_ref().map(|_| "require".to_owned()),
                "_KEY" => given(&self.key),
                "_TRUSTED" => given(&self.trusted),
                _ => None,
            };
            flag.or_else(|| system_environment(name))
        };
        NodeSettings::read(&[], lookup, &[])
    }

    /// Returns `NAME:PASSWORD`, or an empty string if no user is given.
    fn credentials(&self) -> Result<String, String> {
        let Some(user) = &self.user else {
            let credentials = system_environment(CREDENTIALS_VARIABLE).unwrap_or_default();
            return if credentials.is_empty() || credentials.contains(':') {
                Ok(credentials)
            } else {
                Err(format!(
                    "{CREDENTIALS_VARIABLE} has no `:`; expected NAME:PASSWORD"
                ))
            };
        };
        let password = match &self.password_file {
            Some(path) => fs::read_to_string(path).map_err(|error| {
                let path = path.display();
                format!("--password-file `{path}`: {error}; expected a readable text file")
            })?,
            None => ask_for_password(user)?,
        };
        Ok(format!("{user}:{}", password.lines().next().unwrap_or("")))
    }
}

fn ask_for_password(user: &str) -> Result<String, String> {
    let (mut input, mut output) = (io::stdin(), io::stderr());
    if !input.is_terminal() || !output.is_terminal() {
        return Err(format!(
            "there is no terminal to ask for a password; use --password-file, or set \
             {CREDENTIALS_VARIABLE} instead of --user"
        ));
    }
    let typed =
        write!(output, "Password for {user}: ").and_then(|()| input.read_passwd(&mut output));
    crate::CLI.note("");
    let typed = typed.map_err(|error| format!("the password cannot be read: {error}"))?;
    typed.ok_or_else(|| "no password was entered".to_owned())
}

fn user(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains(':') {
        return Err("expected a name without `:`");
    }
    Ok(text.to_owned())
}

fn local_address(text: &str) -> Result<SocketAddr, &'static str> {
    let without_port = |_| text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, 0));
    let address = text.parse::<SocketAddr>().or_else(without_port);
    address.map_err(|_| "expected an IP address of this machine, with or without :PORT")
}
