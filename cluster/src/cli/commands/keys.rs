//! The `taranis keys` commands, which create, replace and revoke the keys of drivers, and list a driver's
//! encrypted links.

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Subcommand};
use taranis_runtime::io::{OsSecrets, SecretSource as _};
use taranis_transport::{
    counters::type_id,
    driver::encryption::{Authority, KeyError, PrivateKey, Trust},
    tools::sample::{Reading, Sample},
};

use zeroize::Zeroizing;

use crate::{
    admin::output::{Cell, Table},
    cli::{
        client::refused,
        commands::{
            CLI,
            deployment::{Deployment, DeploymentFlag, Revocation},
            json,
            member_files::{NewFile, quoted},
            stat::{DriverDirFlag, confirmed_sample, status_of},
        },
    },
    node::NodeError,
};

/// Create, replace and revoke the keys with which drivers encrypt their traffic, and list encrypted links.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    New(New),
    Rotate(Rotate),
    Revoke(Revoke),
    Adopt(Adopt),
    Show(Show),
    Links(Links),
}

/// Create a key. In a deployment, its authority signs the key, so that no other machine's files change.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  prod/admin/run taranis keys new --name gateway\n  \
    taranis keys new --out driver.key --name member-0 --groups members"
)]
pub(crate) struct New {
    /// The driver's name: up to 40 letters, digits, dots, underscores and hyphens.
    #[arg(long)]
    name: String,
    /// The groups that the driver belongs to, separated by commas. Default: those of --like, or none with --out.
    #[arg(long, value_name = "GROUPS")]
    groups: Option<String>,
    /// Write only this key file, which must not exist, and print its line for trust files. Default: write a
    /// directory with the driver's name into the deployment.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The directory of a client or a backup, whose other files the new one gets. Default: `client`.
    #[arg(long, value_name = "DIR", conflicts_with = "out")]
    like: Option<PathBuf>,
    #[command(flatten)]
    deployment: DeploymentFlag,
}

/// Replace keys of a deployment with new ones. The former keys work until you revoke them.
#[derive(Debug, Args)]
#[command(after_help = "Example: prod/admin/run taranis keys rotate node-1")]
pub(crate) struct Rotate {
    /// The names of the keys. Default: all that are not revoked.
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    deployment: DeploymentFlag,
}

/// Revoke keys in all trust files of a deployment, which you then copy to their machines.
#[derive(Debug, Args)]
#[command(after_help = "Example: prod/admin/run taranis keys revoke --replaced")]
pub(crate) struct Revoke {
    /// The names whose keys are all revoked.
    #[arg(value_name = "NAME", required_unless_present = "replaced")]
    names: Vec<String>,
    /// Revoke the keys that `rotate` has replaced, or `new --out` with the same name.
    #[arg(long, conflicts_with = "names")]
    replaced: bool,
    #[command(flatten)]
    deployment: DeploymentFlag,
}

/// Create an authority for a deployment that has none, and name it in all trust files. Their keys keep working.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis keys adopt --deployment prod")]
pub(crate) struct Adopt {
    /// Create a successor of the present authority. `revoke --replaced` revokes that once all keys are rotated.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    deployment: DeploymentFlag,
}

/// Print a key's line for trust files. It contains only the public key.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis keys show driver.key")]
pub(crate) struct Show {
    /// The key file.
    file: PathBuf,
}

/// List a running driver's encrypted links, with their peers, ages, datagrams and failures.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis keys links --dir /dev/shm/aeron-mine")]
pub(crate) struct Links {
    #[command(flatten)]
    place: DriverDirFlag,
    /// Print the links as a JSON array.
    #[arg(long)]
    json: bool,
}

/// How changed files reach their machines.
const DISTRIBUTE: &str = "Copy each directory to its machine again. For a member or a backup, run `sudo taranis \
    cluster install DIR --replace` there.";

impl Keys {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        CLI.print(&match self {
            Self::New(new) => new.create()?,
            Self::Rotate(rotate) => rotate.run()?,
            Self::Revoke(revoke) => revoke.run()?,
            Self::Adopt(adopt) => adopt.run()?,
            Self::Show(Show { file }) => read_with(&file, PrivateKey::parse)?.trust_line() + "\n",
            Self::Links(links) => return links.show(),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl New {
    fn create(&self) -> Result<String, NodeError> {
        let (name, groups) = (&self.name, self.groups.as_deref());
        let (out, deployment) = match (&self.out, self.deployment.find()?) {
            (Some(out), deployment) => (out, deployment),
            (None, Some(deployment)) => {
                let path = deployment.add(name, groups, self.like.as_deref())?;
                return Ok(format!(
                    "Wrote {}. No other machine needs a change.\n",
                    quoted(&path)
                ));
            }
            (None, None) => {
                return Err(refused(
                    "--out is required, unless admin/run or --deployment names a deployment"
                        .to_owned(),
                ));
            }
        };
        let mut key = generate(name, groups.unwrap_or_default())?;
        let what = out.display().to_string();
        let exists = || {
            refused(format!(
                "--out {what} exists, and a key is never overwritten; expected a new file"
            ))
        };
        if out.symlink_metadata().is_ok() {
            return Err(exists());
        }
        if let Some(deployment) = deployment.filter(Deployment::has_authority) {
            key = deployment.sign(key)?;
        }
        let created = OsSecrets::new().create_private(out, key.file_text().as_bytes());
        created.map_err(|cause| match cause.kind() {
            io::ErrorKind::AlreadyExists => exists(),
            _ => NodeError::system(&*what, cause),
        })?;
        Ok(key.trust_line() + "\n")
    }
}

impl Rotate {
    fn run(&self) -> Result<String, NodeError> {
        let files = self.deployment.open()?.rotate(&self.names)?;
        let lines = files.iter().map(|it| format!("replaced {}\n", quoted(it)));
        Ok(format!(
            "{}{DISTRIBUTE}\nThe former keys work until you then run `taranis keys revoke --replaced`.\n",
            String::from_iter(lines)
        ))
    }
}

impl Revoke {
    fn run(&self) -> Result<String, NodeError> {
        let which = match self.replaced {
            true => Revocation::Replaced,
            false => Revocation::Named(&self.names),
        };
        let keys = self.deployment.open()?.revoke(which)?;
        if keys.is_empty() {
            return Ok("No such key is left to revoke.\n".to_owned());
        }
        let lines = keys.iter().map(|it| format!("revoked {it}\n"));
        Ok(format!(
            "{}A machine admits these keys until it has its new trust file, and so does a client.\n{DISTRIBUTE}\n",
            String::from_iter(lines)
        ))
    }
}

impl Adopt {
    fn run(&self) -> Result<String, NodeError> {
        let deployment = self.deployment.open()?;
        if !deployment.adopt(self.replace)? {
            return Ok("All trust files name the authority already.\n".to_owned());
        }
        Ok(format!(
            "The authority is {}. Keep it secret, and on this machine.\nEvery member, backup and client needs \
             release 0.3.0 or later, and then its new trust file, before any gets a signed key.\n{DISTRIBUTE}\n",
            quoted(&deployment.authority_path())
        ))
    }
}

/// Reads and parses a private file.
pub(crate) fn read_with<T>(
    file: &Path,
    parse: fn(&[u8]) -> Result<T, KeyError>,
) -> Result<T, NodeError> {
    let read = OsSecrets::new().read_private(file).map(Zeroizing::new);
    in_file(file, read.map_err(KeyError::from).and_then(|it| parse(&it)))
}

pub(crate) fn read_trust(file: &Path) -> Result<Trust, NodeError> {
    let read = OsSecrets::new().read(file).map_err(KeyError::from);
    in_file(file, read.and_then(|it| Trust::parse(&it)))
}

fn in_file<T>(file: &Path, result: Result<T, KeyError>) -> Result<T, NodeError> {
    result.map_err(|error| refused(format!("{}: {error}", file.display())))
}

/// Converts the error of creating or signing a key.
pub(crate) fn key_error(error: KeyError) -> NodeError {
    match error {
        KeyError::Io(cause) => NodeError::system("getrandom", cause),
        other => refused(other.to_string()),
    }
}

/// Returns a new random key.
pub(crate) fn generate(name: &str, groups: &str) -> Result<PrivateKey, NodeError> {
    PrivateKey::generate(name, groups, &OsSecrets::new()).map_err(key_error)
}

pub(crate) fn new_authority() -> Result<Authority, NodeError> {
    Authority::generate(Vec::new(), &OsSecrets::new()).map_err(key_error)
}

/// Returns the file of a new key that `authority` has signed.
pub(crate) fn signed_file(
    name: &str,
    groups: &str,
    authority: &mut Authority,
) -> Result<NewFile, NodeError> {
    let mut key = generate(name, groups)?;
    authority.sign(&mut key).map_err(key_error)?;
    Ok(file_of(&key))
}

pub(crate) fn file_of(key: &PrivateKey) -> NewFile {
    NewFile::private(format!("{}.key", key.named().name()), key.file_text().0)
}

impl Links {
    fn show(&self) -> Result<ExitCode, NodeError> {
        let sample = confirmed_sample(&self.place.open()?);
        let mut table = Table::new(&["peer", "local", "remote", "age_s", "datagrams", "failures"]);
        let links = sample.of_type(type_id::LINK_DATAGRAMS);
        for row in links.filter_map(|link| row(&sample, link)) {
            table.add(row);
        }
        CLI.print(&match self.json {
            true => json::table(&table),
            false if sample.of_type(type_id::ENCRYPTED_SOCKETS).next().is_none() => {
                "this driver's encryption is off\n".to_owned()
            }
            false => table.to_text(),
        })?;
        Ok(status_of(sample.life))
    }
}

/// Returns a link's row, or `None` if a client has added the counter with another label.
fn row(sample: &Sample, link: &Reading) -> Option<Vec<Cell>> {
    let words: Vec<_> = link.label.split(' ').collect();
    let [_, peer, local, remote] = words[..] else {
        return None;
    };
    let since_ms = i64::from_le_bytes(*link.key.first_chunk()?);
    let age_s = sample.at.epoch_ms().saturating_sub(since_ms).max(0) / 1_000;
    let mut failures = sample.of_type(type_id::LINK_FAILURES);
    let failures = failures.find(|it| it.reference_id == i64::from(link.id));
    let texts = [peer, local, remote].map(|text| Cell::Text(text.to_owned()));
    let numbers = [age_s, link.value, failures.map_or(0, |it| it.value)].map(Cell::Number);
    Some(texts.into_iter().chain(numbers).collect())
}
