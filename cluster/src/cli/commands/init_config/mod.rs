//! The `taranis cluster init-config` command, which writes the settings of a new cluster's members.

pub(crate) mod production;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Args;
use taranis_transport::security::Secret;

use self::production::Production;
use crate::{
    cli::{
        client::refused,
        commands::{
            CLI,
            deployment::{AUTHORITY_FILE, TRUSTED},
            keys,
            member_files::{self, Host, NewFile, ROSTER_MAX, quoted},
        },
    },
    node::{Members, NodeError, settings::config_dir::CONFIG_DIR},
    program::number,
};

/// The settings that `--roster` adds.
const ROSTER: &str = "
[membership]
# Once the cluster has changed, cluster.members only needs this node's own entry to be current.
mode = \"roster\"
# The member that founds the cluster, once all members run on empty directories.
founder = 0
";
/// The settings that `--insecure` adds.
const INSECURE: &str = "
[encryption]
# Anyone who reaches this node's ports can read, change and delete its data.
mode = \"off\"
";
/// The settings that `--data-path-core` adds beside the core.
const LOW_LATENCY: &str = "
[tuning]
# Locks the memory, which needs `ulimit -l unlimited`, or LimitMEMLOCK=infinity in systemd.
low_latency = true
";
/// What `--data-path-core` needs of each host, which no setting can provide.
const HOST_ADVICE: &str = "note: on each member's host, isolate the data path's core, remove the \
    limit for locked memory, raise net.core.rmem_max and net.core.wmem_max to 2 MiB, and mount the \
    archive's file system with lazytime. `taranis doctor --config FILE` with the member's settings \
    checks these, and prints each remedy";
/// The variables with which a command uses the client's key.
const CLIENT_VARIABLES: &str = "TARANIS_ENCRYPTION=require TARANIS_ENCRYPTION_KEY=client.key \
    TARANIS_ENCRYPTION_TRUSTED=trusted TARANIS_ENCRYPTION_PEERS=members ";

/// Write the settings of each member of a new cluster.
///
/// The files are node-0.toml, node-1.toml and so on, and each member keeps its data beside its file.
/// Unless all hosts are loopback addresses, it also writes an authority, and a key for each member and for one client.
/// With --production, each member gets a directory instead. No file is ever overwritten.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis cluster init-config --production --hosts 10.0.0.1,10.0.0.2,10.0.0.3"
)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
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
    /// Write keys and require encryption even if all hosts are loopback addresses.
    #[arg(long)]
    encrypt: bool,
    /// Write no keys, and turn encryption off, as Aeron's own drivers need. Anyone who reaches the
    /// members can then read, change and delete their data.
    #[arg(long, conflicts_with = "encrypt")]
    insecure: bool,
    /// Accept commands from other machines, from the users in this file on each member. You create
    /// the file with htpasswd. A relative path begins in the directory of the member's settings. With
    /// --production, the file is copied, in place of a generated admin.
    #[arg(long, value_name = "FILE", value_parser = parse_path)]
    admins: Option<String>,
    /// Write a complete directory for each member, for a backup, for a client and for an admin.
    /// The cluster has encryption, a roster, snapshots, log retention, metrics and remote
    /// administration.
    #[arg(long)]
    production: bool,
    /// The absolute path of your service's program on the members' machines.
    #[arg(long, value_name = "PATH", requires = "production", value_parser = parse_program)]
    program: Option<String>,
    /// Let the members run the example auction, in place of a program of yours.
    #[arg(long, requires = "production", conflicts_with = "program")]
    example: bool,
    /// The absolute path below which the members and the backup keep their data. Default:
    /// /var/lib/taranis, or their own directories if several members run on this machine.
    #[arg(long, value_name = "DIR", requires = "production", value_parser = parse_absolute)]
    data_dir: Option<String>,
    /// Run each member's data path on one spinning thread that is pinned to this core. This sets
    /// process.data_path_core and tuning.low_latency. Each member needs a machine of its own.
    #[arg(long, value_name = "CORE", value_parser = number::<u16>(0..=8_191))]
    data_path_core: Option<u16>,
}

/// Returns a member's settings with the line that asks `taranis node` for the example auction.
fn with_example(settings: &str) -> String {
    let line = "[cluster]\n# `taranis node` runs the example. Your own program runs its own service.\nservice = \"auction\"\n";
    settings.replacen("[cluster]\n", line, 1)
}

/// Parses a path that needs no escapes in a settings file.
fn parse_path(text: &str) -> Result<String, &'static str> {
    let needs_escape = |c: char| c.is_control() || c == '"' || c == '\\';
    if text.is_empty() || text.contains(needs_escape) {
        return Err("expected a path without quotation marks, backslashes or control characters");
    }
    Ok(text.to_owned())
}

fn parse_absolute(text: &str) -> Result<String, &'static str> {
    if !text.starts_with('/') {
        return Err("expected an absolute path, because it is used on other machines");
    }
    parse_path(text)
}

/// Parses a path that means the same to a shell, to systemd and to `env`.
pub(crate) fn parse_program(text: &str) -> Result<String, &'static str> {
    if quoted(text.as_ref()) != text || text.ends_with('/') {
        return Err("expected the path of a file, with only letters, digits and / . _ - +");
    }
    parse_absolute(text)
}

impl InitConfig {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        if let Some(loopback) = self.hosts.iter().find(|host| host.is_loopback())
            && !self.is_local()
        {
            return Err(refused(format!(
                "--hosts: the other hosts cannot reach `{}`; expected that machine's address",
                loopback.as_str()
            )));
        }
        if (self.roster || self.production) && self.hosts.len() > ROSTER_MAX {
            let (count, flag) = (
                self.hosts.len(),
                if self.roster { "roster" } else { "production" },
            );
            return Err(refused(format!(
                "--hosts has {count} hosts; expected at most {ROSTER_MAX} with --{flag}"
            )));
        }
        self.check_data_path_core()?;
        let ports = member_files::ports_from(self.port, &self.hosts)?;
        let members = member_files::members(&self.hosts, &ports)?;
        if self.production {
            let (flags, members) = (&self, &members);
            Production { flags, members }.write()?;
        } else {
            self.write_files(&members)?;
        }
        if self.insecure && !self.is_local() {
            CLI.note(
                "note: without encryption, anyone who reaches the members can read, change and \
                 delete their data",
            );
        }
        if self.data_path_core.is_some() {
            CLI.note(HOST_ADVICE);
        }
        if members.len().is_multiple_of(2) {
            let count = members.len();
            CLI.note(&format!(
                "note: {count} members survive no more failures than {}",
                count - 1
            ));
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Returns whether no other machine can reach the members.
    fn is_local(&self) -> bool {
        self.hosts.iter().all(Host::is_loopback)
    }

    fn has_keys(&self) -> bool {
        !self.insecure && (self.encrypt || self.production || !self.is_local())
    }

    /// Returns the section `[encryption]` of the node `name`, unless it needs none.
    fn encryption_section(&self, name: &str) -> String {
        if self.has_keys() {
            return format!(
                "\n[encryption]\nmode = \"require\"\nkey = \"{CONFIG_DIR}/{name}.key\"\n\
                 trusted = \"{CONFIG_DIR}/trusted\"\n"
            );
        }
        if self.insecure { INSECURE } else { "" }.to_owned()
    }

    /// Refuses to make two members spin on one core. Only the user knows which other cores are free.
    fn check_data_path_core(&self) -> Result<(), NodeError> {
        let pair = self.hosts.iter().enumerate().find_map(|(id, host)| {
            let mut earlier = self.hosts[..id].iter();
            Some((earlier.position(|it| it.is_same_machine(host))?, id))
        });
        let Some((core, (first, second))) = self.data_path_core.zip(pair) else {
            return Ok(());
        };
        Err(refused(format!(
            "--data-path-core {core}: members {first} and {second} share a machine, and would spin on \
             the same core; expected a machine for each member. Leave the flag out, and give each \
             member its own process.data_path_core"
        )))
    }

    fn write_files(&self, members: &Members) -> Result<(), NodeError> {
        let mut files = member_files::settings_files(members, |id| self.sections(id));
        let process = format!("[process]\n{}", self.data_path_line());
        for Secret(text) in files.iter_mut().map(|file| &mut file.text) {
            *text = with_example(&text.replacen("[process]\n", &process, 1));
        }
        if self.has_keys() {
            files.extend(key_files(members)?);
        }
        let mut paths = member_files::write_all(&files, &self.into)?;
        if self.has_keys() {
            // The commands are meant for the directory that has the copies.
            paths = files.iter().map(|file| PathBuf::from(&file.name)).collect();
        }
        Ok(CLI.print(&self.instructions(members, &paths))?)
    }

    /// Returns the line that `--data-path-core` adds to the section `[process]`, if any.
    fn data_path_line(&self) -> String {
        let line = self
            .data_path_core
            .map(|core| format!("data_path_core = {core}\n"));
        line.unwrap_or_default()
    }

    /// Returns the section that `--data-path-core` adds, if any.
    fn tuning_section(&self) -> &'static str {
        self.data_path_core.map_or("", |_| LOW_LATENCY)
    }

    /// Returns the sections that the flags add to a member's settings.
    fn sections(&self, id: i32) -> String {
        let mut text = if self.roster { ROSTER } else { "" }.to_owned();
        if let Some(admins) = &self.admins {
            let users = Path::new(CONFIG_DIR).join(admins);
            text += &format!("\n[admin]\nusers = \"{}\"\n", users.display());
        }
        text + self.tuning_section() + &self.encryption_section(&format!("node-{id}"))
    }

    /// Returns the next steps. `files` begins with the members' settings files.
    fn instructions(&self, members: &Members, files: &[PathBuf]) -> String {
        let (mut text, variables, client) = match self.has_keys() {
            true => (
                "Copy node-N.toml, node-N.key and trusted into a directory on host N. Keep the \
                 keys secret,\nand authority.key on this machine. In that directory, "
                    .to_owned(),
                CLIENT_VARIABLES,
                "a directory with client.key and trusted",
            ),
            false => (
                "Copy each file to its host, and ".to_owned(),
                "",
                "any machine",
            ),
        };
        if let Some(admins) = &self.admins {
            let place = if admins.starts_with('/') {
                ""
            } else {
                " beside its settings"
            };
            text = format!(
                "Each member needs the file {admins}{place}. Create it with `htpasswd -B -c FILE NAME`.\n\
                 {text}"
            );
        }
        let places = files.iter().zip(&self.hosts);
        text += "start all members:\n";
        for (file, host) in places {
            let (file, host) = (quoted(file), host.as_str());
            text += &format!("  taranis node --config {file}    # on {host}\n");
        }
        text + &format!(
            "Then send the example auction a bid, from {client}:\n  \
             {variables}taranis request --endpoints '{}' --hex {}\n\
             Each member keeps its data in node-N beside its settings. Its log grows without a limit.\n\
             --production would add {}.\n",
            members.ingress_endpoints(),
            crate::cli::commands::messages::EXAMPLE_BID,
            self.additions_of_production()
        )
    }

    fn additions_of_production(&self) -> String {
        let additions = [
            ("regular snapshots", true),
            ("log retention", true),
            ("encryption", !self.has_keys() && !self.insecure),
            ("a roster", !self.roster),
            ("remote administration", self.admins.is_none()),
            ("metrics", true),
        ];
        let missing: Vec<_> = additions.iter().filter(|it| it.1).map(|it| it.0).collect();
        format!("{} and a backup", missing.join(", "))
    }
}

/// Returns a new authority, a key for each member and for one client, and the trust file.
fn key_files(members: &Members) -> Result<Vec<NewFile>, NodeError> {
    let nodes = members
        .ids()
        .into_iter()
        .map(|id| (format!("node-{id}"), "members"));
    let (mut files, mut authority) = (Vec::new(), keys::new_authority()?);
    for (name, group) in nodes.chain([("client".to_owned(), "clients")]) {
        files.push(keys::signed_file(&name, group, &mut authority)?);
    }
    files.push(NewFile::private(AUTHORITY_FILE, authority.file_text().0));
    files.push(NewFile {
        name: TRUSTED.to_owned(),
        text: Secret(authority.trust_line() + "\n"),
        is_private: false,
    });
    Ok(files)
}
