//! The `taranis keys` commands, which create and show the keys of drivers, and list a driver's
//! encrypted links.

use std::{io, path::PathBuf, process::ExitCode};

use clap::{Args, Subcommand};
use taranis_runtime::io::{OsSecrets, SecretSource as _};
use taranis_transport::{
    counters::type_id,
    driver::encryption::{KeyError, PrivateKey},
    tools::sample::{Reading, Sample},
};

use crate::{
    admin::output::{Cell, Table},
    cli::{
        client::refused,
        commands::{
            CLI, json,
            member_files::NewFile,
            stat::{DriverDirFlag, confirmed_sample, status_of},
        },
    },
    node::NodeError,
};

/// Create and show the keys with which drivers encrypt their traffic, and list encrypted links.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    New(New),
    Show(Show),
    Links(Links),
}

/// Create a driver's private key, and print its line for trust files.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis keys new --out driver.key --name member-0 --groups members"
)]
pub(crate) struct New {
    /// The key file to create. It must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The driver's name: up to 40 letters, digits, dots, underscores and hyphens.
    #[arg(long)]
    name: String,
    /// The groups that the driver belongs to, separated by commas.
    #[arg(long, value_name = "GROUPS")]
    groups: Option<String>,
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

impl Keys {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let key = match self {
            Self::New(new) => new.create()?,
            Self::Show(Show { file }) => {
                let read = OsSecrets::new().read_private(&file).map_err(KeyError::from);
                let key = read.and_then(|bytes| PrivateKey::parse(&bytes));
                key.map_err(|error| refused(format!("{}: {error}", file.display())))?
            }
            Self::Links(links) => return links.show(),
        };
        CLI.print(&format!("{}\n", key.trust_line()))?;
        Ok(ExitCode::SUCCESS)
    }
}

impl New {
    fn create(&self) -> Result<PrivateKey, NodeError> {
        let groups = self.groups.as_deref().unwrap_or_default();
        let key = generate(&self.name, groups)?;
        let what = self.out.display().to_string();
        let created = OsSecrets::new().create_private(&self.out, key.file_text().as_bytes());
        created.map_err(|cause| match cause.kind() {
            io::ErrorKind::AlreadyExists => refused(format!(
                "--out {what} exists, and a key is never overwritten; expected a new file"
            )),
            _ => NodeError::System { what, cause },
        })?;
        Ok(key)
    }
}

/// Returns a new random key.
pub(crate) fn generate(name: &str, groups: &str) -> Result<PrivateKey, NodeError> {
    PrivateKey::generate(name, groups, &OsSecrets::new()).map_err(|error| match error {
        KeyError::Io(cause) => NodeError::system("getrandom", cause),
        other => refused(other.to_string()),
    })
}

/// Returns the file of a new random key, and adds the key's line to the text of a trust file.
pub(crate) fn new_file(
    name: &str,
    groups: &str,
    trusted: &mut String,
) -> Result<NewFile, NodeError> {
    let key = generate(name, groups)?;
    *trusted += &(key.trust_line() + "\n");
    Ok(NewFile {
        name: format!("{name}.key"),
        text: key.file_text(),
        is_private: true,
    })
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
