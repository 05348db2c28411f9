//! The flags with which a command names a cluster on any machine, and proves who runs it.

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
};

use clap::Args;
use taranis_runtime::config::system_environment;
use taranis_runtime::io::whole_file::read_text;
use taranis_transport::security::Secret;
use termion::input::TermRead as _;

use super::{CLI, refused};
use crate::{
    cli::remote::parse_endpoint,
    client::{ENDPOINTS_VARIABLE, endpoints_from_env},
    node::{NodeError, NodeSettings, checks::listeners::is_same_endpoint},
};

/// The flags for a cluster's endpoints, the user and the keys.
#[derive(Debug, Args)]
pub(crate) struct ClusterFlags {
    /// The ingress endpoint of any member, or of several. Default: AERON_CLUSTER_INGRESS_ENDPOINTS.
    #[arg(long, value_name = "[ID=]HOST:PORT,…", value_delimiter = ',', value_parser = Endpoint::parse)]
    endpoints: Vec<Endpoint>,
    /// The user to log in as. The password is asked for on the terminal. Default: NAME:PASSWORD in
    /// TARANIS_ADMIN_CREDENTIALS for `taranis cluster`, and in TARANIS_CLUSTER_CREDENTIALS for
    /// the other commands.
    #[arg(long, value_name = "NAME", value_parser = user)]
    user: Option<String>,
    /// Read the user's password from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// Require encryption, with the private key in this file. Default: the TARANIS_ENCRYPTION
    /// variables, as for a driver.
    #[arg(long, value_name = "FILE", requires = "trusted")]
    key: Option<PathBuf>,
    /// The trust file with the members' keys.
    #[arg(long, value_name = "FILE", requires = "key")]
    trusted: Option<PathBuf>,
}

/// A member's ingress endpoint, and its id if the user has given it.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The member's id.
    pub(crate) id: Option<i32>,
    /// The endpoint, as `HOST:PORT`.
    pub(crate) address: String,
}

impl Endpoint {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let id = text
            .split_once('=')
            .and_then(|(id, _)| id.trim().parse().ok());
        parse_endpoint(text).map(|address| Self { id, address })
    }

    /// Returns whether `other` is this endpoint, by its text or by its address.
    pub(crate) fn is(&self, other: &str) -> bool {
        is_same_endpoint(&self.address, other)
    }

    /// Returns the endpoints in the variable, which stands in for `--endpoints`.
    pub(crate) fn supplied() -> Result<Vec<Self>, NodeError> {
        Self::parse_all(ENDPOINTS_VARIABLE, &endpoints_from_env(""))
    }

    /// Parses a list, which comes from `source`.
    pub(crate) fn parse_all(source: &str, text: &str) -> Result<Vec<Self>, NodeError> {
        let entries = text.split(',').filter(|it| !it.trim().is_empty());
        let parse = |entry: &str| {
            Self::parse(entry).map_err(|allowed| {
                refused(format!(
                    "{source}: `{}` is invalid; {allowed}",
                    entry.escape_debug()
                ))
            })
        };
        entries.map(parse).collect()
    }
}

impl ClusterFlags {
    /// Returns the endpoints that a flag gives, in the form of the variable.
    pub(crate) fn endpoints(&self) -> Option<String> {
        let show =
            |it: &Endpoint| it.id.map(|id| format!("{id}=")).unwrap_or_default() + &it.address;
        let entries: Vec<_> = self.endpoints.iter().map(show).collect();
        (!entries.is_empty()).then(|| entries.join(","))
    }

    /// Returns whether `--user` is given.
    pub(crate) const fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// Returns whether `--key` is given.
    pub(crate) const fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Applies `--key` and `--trusted` to the settings of the command's own driver. That driver
    /// then talks only to the members, unless the variable names other peers.
    pub(crate) fn encrypt(&self, settings: &mut NodeSettings) -> Result<(), NodeError> {
        let (Some(key), Some(trusted)) = (&self.key, &self.trusted) else {
            return Ok(());
        };
        let peers = system_environment("TARANIS_ENCRYPTION_PEERS").filter(|it| !it.is_empty());
        settings.set("encryption.mode", "require")?;
        settings.set("encryption.key", &key.display().to_string())?;
        settings.set("encryption.trusted", &trusted.display().to_string())?;
        settings.set("encryption.peers", peers.as_deref().unwrap_or("members"))
    }

    /// Returns settings with only the `[encryption]` section. The other variables may describe a
    /// node on the same machine.
    pub(crate) fn encryption(&self) -> Result<NodeSettings, NodeError> {
        let lookup = |name: &str| {
            system_environment(name).filter(|_| name.starts_with("TARANIS_ENCRYPTION"))
        };
        let mut settings = NodeSettings::load(&[], lookup, &[])?;
        self.encrypt(&mut settings)?;
        Ok(settings)
    }

    /// Returns `NAME:PASSWORD` for `--user`, if that is given. `variable` is the alternative.
    pub(crate) fn credentials(&self, variable: &str) -> Result<Option<Secret>, NodeError> {
        let Some(user) = &self.user else {
            return Ok(None);
        };
        let password = match &self.password_file {
            Some(path) => read_password(path),
            None => ask_for_password(user, variable),
        };
        let password = password.map_err(refused)?;
        Ok(Some(Secret(format!("{user}:{password}"))))
    }
}

fn read_password(path: &Path) -> Result<String, String> {
    let refusal = |why: &str| format!("--password-file `{}`: {why}", path.display());
    let text = read_text(path).map_err(|error| {
        let error = taranis_runtime::io::permissions::explain(path, error);
        refusal(&format!("{error}; expected a readable text file"))
    })?;
    match text.lines().next() {
        None => Err(refusal(
            "the file is empty; expected the password in its first line",
        )),
        Some("") => Err(refusal(
            "the first line is empty; expected the password there",
        )),
        Some(line) => Ok(line.to_owned()),
    }
}

fn ask_for_password(user: &str, variable: &str) -> Result<String, String> {
    let (mut input, mut output) = (io::stdin(), io::stderr());
    if !input.is_terminal() || !output.is_terminal() {
        return Err(format!(
            "there is no terminal to ask for a password; use --password-file, or set \
             {variable} instead of --user"
        ));
    }
    let typed =
        write!(output, "Password for {user}: ").and_then(|()| input.read_passwd(&mut output));
    CLI.note("");
    let typed = typed.map_err(|error| format!("the password cannot be read: {error}"))?;
    typed.ok_or_else(|| "no password was entered".to_owned())
}

fn user(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains(':') {
        return Err("expected a name without `:`");
    }
    Ok(text.to_owned())
}
