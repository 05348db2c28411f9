//! The directories that `init-config --production` writes, and the commands that start them.

use std::{
    fs,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::Path,
};

use taranis_runtime::io::permissions::create_directories;
use taranis_runtime::io::whole_file::read_text;
use taranis_transport::security::Users;

use super::{InitConfig, with_example};
use crate::{
    admin::CREDENTIALS_VARIABLE,
    cli::{
        client::refused,
        commands::{
            CLI,
            deployment::{ADMIN, AUTHORITY_FILE, SCRIPT, TRUSTED, variable_line},
            keys,
            member_files::{self, NewFile, quoted, system},
        },
    },
    node::{
        Members, NodeError,
        settings::{
            config_dir::{BACKUP_FILE, CONFIG_DIR, NODE_FILE, id_line},
            production::ProductionNode,
        },
    },
};

/// The only directory in which the package's units may write.
const STATE_DIR: &str = "/var/lib/taranis";
/// The file from which the package's unit takes the member's program.
pub(crate) const PROGRAM_FILE: &str = "service.env";
/// A program may use other drivers too, and a Taranis client limits its own channels to the members.
const CLIENT_PEERS: &str = r#"# Aeron's clients need a driver that talks only to the members.
[ "${2-}" != driver ] || export TARANIS_ENCRYPTION_PEERS="${TARANIS_ENCRYPTION_PEERS-members}""#;
/// The distance from `--port` to the first member's metrics port. The backup has the one before.
const METRICS_OFFSET: usize = 402;

/// The directory of one machine or user, which has at most one private key.
pub(crate) struct Directory {
    pub(crate) name: String,
    pub(crate) files: Vec<NewFile>,
}

impl Directory {
    fn add(&mut self, name: &str, text: String) {
        self.files.push(NewFile::private(name, text));
    }
}

/// Writes new directories that only their owner may read. If any of them exists or cannot be
/// written, it leaves none behind, so that the keys of two runs are never mixed.
pub(crate) fn write_directories(directories: &[Directory], into: &Path) -> Result<(), NodeError> {
    create_directories(into).map_err(system(into))?;
    let mut created = Vec::new();
    let written = directories.iter().try_for_each(|directory| {
        let path = into.join(&directory.name);
        if path.symlink_metadata().is_ok() {
            return Err(refused(format!(
                "{} exists, so nothing was written; choose another directory, or remove it if no node uses it",
                path.display()
            )));
        }
        let made = fs::DirBuilder::new().mode(0o700).create(&path);
        made.map_err(system(&path))?;
        created.push(path.clone());
        write_files(directory, &path)
    });
    written.inspect_err(|_| {
        for path in created {
            // The first error is the one to report.
            let _ = fs::remove_dir_all(path);
        }
    })
}

fn write_files(directory: &Directory, path: &Path) -> Result<(), NodeError> {
    let written = member_files::write_all(&directory.files, path)?;
    for script in written.iter().filter(|it| it.ends_with(SCRIPT)) {
        fs::set_permissions(script, fs::Permissions::from_mode(0o700)).map_err(system(script))?;
    }
    Ok(())
}

/// A cluster for production.
pub(super) struct Production<'a> {
    pub(super) flags: &'a InitConfig,
    pub(super) members: &'a Members,
}

impl Production<'_> {
    pub(super) fn write(&self) -> Result<(), NodeError> {
        write_directories(&self.directories()?, &self.flags.into)?;
        CLI.print(&self.instructions())?;
        if self.flags.program.is_none() && !self.flags.example {
            CLI.note(
                "note: neither --program nor --example names a service, so only your own program \
                 can run these members, and the package's unit cannot",
            );
        }
        Ok(())
    }

    /// Returns whether several members run on this machine, which only a trial does.
    fn is_trial(&self) -> bool {
        self.flags.hosts.len() > 1 && self.flags.is_local()
    }

    fn directories(&self) -> Result<Vec<Directory>, NodeError> {
        let (admins, credentials) = self.admins()?;
        let mut all = Vec::new();
        let mut authority = self
            .flags
            .has_keys()
            .then(keys::new_authority)
            .transpose()?;
        let mut directory = |name: &str, group| {
            let mut files = Vec::new();
            if let Some(authority) = &mut authority {
                files.push(keys::signed_file(name, group, authority)?);
                files.push(NewFile::private(TRUSTED, authority.trust_line() + "\n"));
            }
            let name = name.to_owned();
            Ok::<_, NodeError>(Directory { name, files })
        };
        for id in 0..self.members.len() {
            let mut member = directory(&format!("node-{id}"), "members")?;
            member.add(NODE_FILE, self.member_settings(id)?);
            member.add("admins", admins.clone());
            member.add(PROGRAM_FILE, self.program_file());
            all.push(member);
        }
        let mut backup = directory("backup", "members")?;
        backup.add(BACKUP_FILE, self.backup_settings()?);
        let mut client = directory("client", "clients")?;
        client.add(SCRIPT, self.script("client", false));
        let mut admin = directory(ADMIN, "clients")?;
        admin.add(SCRIPT, self.script(ADMIN, credentials.is_some()));
        if let Some(credentials) = credentials {
            admin.add("credentials", credentials);
        }
        if let Some(authority) = authority {
            admin.add(AUTHORITY_FILE, authority.file_text().0);
        }
        all.extend([backup, client, admin]);
        Ok(all)
    }

    /// Returns the file of admins. Unless the user has given one, also returns the credentials of
    /// its only admin.
    fn admins(&self) -> Result<(String, Option<String>), NodeError> {
        if let Some(path) = &self.flags.admins {
            let invalid = |why: String| {
                refused(format!(
                    "--admins {path}: {why}. With --production, the file is copied, so create it \
                     first with `htpasswd -B -c FILE NAME`, or leave the flag out"
                ))
            };
            let text = read_text(path).map_err(|error| invalid(error.to_string()))?;
            Users::parse(text.as_bytes()).map_err(|error| invalid(error.to_string()))?;
            return Ok((text, None));
        }
        let (password, line) = member_files::draw_password("admin")?;
        Ok((line, Some(format!("admin:{password}\n"))))
    }

    /// Returns the directory below which a node keeps its data.
    fn data_dir(&self, name: &str) -> String {
        match &self.flags.data_dir {
            Some(dir) => format!("{}/{name}", dir.trim_end_matches('/')),
            None if self.is_trial() => CONFIG_DIR.to_owned(),
            None => format!("{STATE_DIR}/{name}"),
        }
    }

    /// Returns the ids of the members on the same machine as member `id`, including that one.
    fn neighbours(&self, id: usize) -> Vec<usize> {
        let hosts = &self.flags.hosts;
        let is_near = |other: &usize| hosts[*other].is_same_machine(&hosts[id]);
        (0..hosts.len()).filter(is_near).collect()
    }

    fn metrics_port(&self, offset: usize) -> Result<u16, NodeError> {
        let first = self.flags.port;
        let port = usize::from(first) + offset;
        u16::try_from(port).map_err(|_| {
            refused(format!(
                "--port {first}: the metrics would need port {port}; expected a lower port"
            ))
        })
    }

    fn member_settings(&self, id: usize) -> Result<String, NodeError> {
        let (name, neighbours) = (format!("node-{id}"), self.neighbours(id));
        let earlier = neighbours.iter().filter(|it| **it < id).count();
        let metrics_port = self.metrics_port(METRICS_OFFSET + earlier)?;
        let driver = match neighbours.len() {
            1 => "taranis".to_owned(),
            _ => id.to_string(),
        };
        let data_dir = &self.data_dir(&name);
        let node = ProductionNode {
            members: self.members,
            data_dir,
            metrics_port,
        };
        let settings = node.member_settings(id, &driver, &self.flags.data_path_line());
        let settings = settings.replacen('\n', &format!("\n{}", id_line()), 1);
        let settings = if self.flags.example {
            with_example(&settings)
        } else {
            settings
        };
        Ok(settings + self.flags.tuning_section() + &self.flags.encryption_section(&name))
    }

    fn backup_settings(&self) -> Result<String, NodeError> {
        let metrics_port = self.metrics_port(METRICS_OFFSET - 1)?;
        let data_dir = &self.data_dir("backup");
        let node = ProductionNode {
            members: self.members,
            data_dir,
            metrics_port,
        };
        Ok(node.backup_settings() + &self.flags.encryption_section("backup"))
    }

    fn program_file(&self) -> String {
        let line = match &self.flags.program {
            Some(program) => format!("PROGRAM={program}"),
            None => "#PROGRAM=/usr/local/bin/my-service".to_owned(),
        };
        format!("# The program that taranis.service runs, in place of `taranis` itself.\n{line}\n")
    }

    /// Returns a script that finds its files wherever its directory is copied to. It sets the
    /// variables for one command only, because they would override the key of a member.
    fn script(&self, name: &str, has_credentials: bool) -> String {
        let endpoints = self.members.ingress_endpoints();
        let credentials = match has_credentials {
            true => format!(
                "read -r {CREDENTIALS_VARIABLE} < \"$dir/credentials\"\n\
                 export {CREDENTIALS_VARIABLE}\n"
            ),
            false => String::new(),
        };
        let peers = match name {
            ADMIN => "export TARANIS_ENCRYPTION_PEERS=members",
            _ => CLIENT_PEERS,
        };
        let encryption = match self.flags.has_keys() {
            true => format!(
                "export TARANIS_ENCRYPTION=require\n{peers}\n\
                 export TARANIS_ENCRYPTION_KEY=\"$dir/{name}.key\" \
                 TARANIS_ENCRYPTION_TRUSTED=\"$dir/trusted\""
            ),
            false => "export TARANIS_ENCRYPTION=off".to_owned(),
        };
        // The driver that it names may be that of another cluster's member.
        let driver = match name {
            ADMIN => format!("unset AERON_DIR\n{}", variable_line()),
            _ => String::new(),
        };
        format!(
            r#"#!/bin/sh
# Runs a command with the cluster's endpoints and the files in this directory.
[ $# -gt 0 ] || {{ echo "usage: $0 COMMAND [ARGUMENT...]" >&2; exit 2; }}
dir=$(readlink -f -- "$0") || exit
dir=${{dir%/*}}
export AERON_CLUSTER_INGRESS_ENDPOINTS='{endpoints}'
{encryption}
{driver}{credentials}exec "$@"
"#
        )
    }

    fn path(&self, name: &str) -> String {
        quoted(&self.flags.into.join(name))
    }

    /// Returns the next steps. Only the commands are indented.
    fn instructions(&self) -> String {
        let count = self.members.len();
        let in_state_dir = Path::new(&self.data_dir("")).starts_with(STATE_DIR);
        let suits_unit = in_state_dir && (0..count).all(|id| self.neighbours(id).len() == 1);
        let keys = match self.flags.has_keys() {
            true => {
                " Each has its own private key,\nand `admin` has the authority that signs them. Keep a copy of them in a safe place, because a \
                     backup node stores no keys."
            }
            false => "",
        };
        let mut text = format!(
            "Wrote a directory for each member, and `backup`, `client` and `admin`.{keys}\n\n{}",
            match suits_unit {
                true => self.start_with_units(),
                false => self.start_by_hand(),
            }
        );
        let (admin, client) = (self.path("admin/run"), self.path("client/run"));
        text +=
            &format!("Check the cluster:\n  {admin} taranis cluster status --wait --timeout 60\n");
        if suits_unit {
            text += "Check the backup:\n  sudo taranis health --aeron-dir /dev/shm/aeron-taranis-backup \
                     --expect backup    # on BACKUP_HOST\n";
        }
        text + &match self.flags.example {
            false => format!("Start a client of your service as `{client} COMMAND`.\n"),
            true => format!(
                "Send the example auction a bid:\n  {client} taranis request --hex {}\n",
                crate::cli::commands::messages::EXAMPLE_BID
            ),
        }
    }

    fn program(&self) -> &str {
        let unnamed = if self.flags.example {
            "taranis"
        } else {
            "YOUR_PROGRAM"
        };
        self.flags.program.as_deref().unwrap_or(unnamed)
    }

    fn start_with_units(&self) -> String {
        let file = self
            .flags
            .program
            .as_ref()
            .and_then(|it| it.rsplit('/').next());
        let flag = file
            .map(|it| format!(" --program {it}"))
            .unwrap_or_default();
        let (mut copies, mut installs) = (String::new(), String::new());
        for (id, host) in self.flags.hosts.iter().enumerate() {
            let (name, host) = (format!("node-{id}"), host.as_str());
            copies += &format!("  scp -r {} {}:\n", self.path(&name), quoted(host.as_ref()));
            installs += &format!("  sudo taranis cluster install {name}{flag}    # on {host}\n");
        }
        let also = file.map(|it| format!(", and copy your program {it} to the members"));
        format!(
            "Copy each directory only to its own machine. The backup may run on any machine.\n\
             {copies}  scp -r {backup} BACKUP_HOST:\n\
             Install the Taranis package on each machine{also}. Then start the nodes:\n\
             {installs}  sudo taranis cluster install backup    # on BACKUP_HOST\n\
             Without systemd, run `{program} node --config node-N` and `taranis backup --config \
             backup`.\nThe data is kept in {data}\n",
            backup = self.path("backup"),
            also = also.unwrap_or_default(),
            program = self.program(),
            data = self.data_dir(""),
        )
    }

    fn start_by_hand(&self) -> String {
        let is_local = self.flags.is_local();
        let place = |name: &str| {
            if is_local {
                self.path(name)
            } else {
                name.to_owned()
            }
        };
        let mut text = match is_local {
            true => "Start all members and the backup:\n".to_owned(),
            false => "Copy each directory only to its own machine. Start all members, and the \
                      backup on any machine:\n"
                .to_owned(),
        };
        for (id, host) in self.flags.hosts.iter().enumerate() {
            let (program, dir) = (self.program(), place(&format!("node-{id}")));
            text += &format!(
                "  {program} node --config {dir}    # on {}\n",
                host.as_str()
            );
        }
        text + &format!("  taranis backup --config {}\n", place("backup"))
    }
}
