//! Checks that a node's directory suits this machine, and lists what must be installed for it.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use taranis_runtime::io::whole_file::{SMALL_FILE_MAX, read_at_most};

use super::file::{Change, InstalledFile};
use crate::{
    cli::{
        client::refused,
        commands::{
            init_config::{parse_program, production::PROGRAM_FILE},
            installed::Installed,
            member_files::{quoted, system},
        },
    },
    module::membership::settings::Mode,
    node::{
        Member, NodeError, NodeSettings, ProcessRole, ServiceChoice,
        checks::{check_machine, finding::Status, listeners::own_member, own_node::OwnNode},
        settings::config_dir::{BACKUP_FILE, NODE_FILE, settings_file},
    },
};

/// The directory of a member or a backup.
pub(super) struct NodeDirectory {
    dir: PathBuf,
    node: Node,
    settings: NodeSettings,
}

enum Node {
    /// A member without a program runs `taranis node`.
    Member {
        id: i32,
        program: Option<PathBuf>,
    },
    Backup,
}

impl NodeDirectory {
    pub(super) fn read(dir: &Path) -> Result<Self, NodeError> {
        fs::read_dir(dir).map_err(system(dir))?;
        let file = settings_file(dir);
        if !file.exists() {
            return Err(refused(format!(
                "{} has neither {NODE_FILE} nor {BACKUP_FILE}; expected a directory such as node-0 \
                 or backup from `taranis cluster init-config --production --hosts HOSTS`",
                quoted(dir)
            )));
        }
        let is_backup = file.ends_with(BACKUP_FILE);
        let settings = NodeSettings::read(&[file], |_| None, &[])?;
        let node = if is_backup {
            Node::Backup
        } else {
            Node::Member {
                id: settings.cluster.context.member_id,
                program: read_program(&dir.join(PROGRAM_FILE))?,
            }
        };
        let dir = dir.to_owned();
        Ok(Self {
            dir,
            node,
            settings,
        })
    }

    pub(super) const fn installed(&self) -> Installed {
        match self.node {
            Node::Member { .. } => Installed::Member,
            Node::Backup => Installed::Backup,
        }
    }

    /// Runs the checks of a starting node, and returns the lines to show. `will_start` is false if a name or a
    /// port may still change before the node starts.
    pub(super) fn check(&self, node: OwnNode, will_start: bool) -> Result<Vec<String>, NodeError> {
        let role = match self.node {
            Node::Member { .. } => ProcessRole::Node,
            Node::Backup => ProcessRole::Backup,
        };
        let settings = self.installed().place(self.settings.clone());
        let (mut lines, mut unchecked) = (Vec::new(), Vec::new());
        for (check, finding) in check_machine(&settings, role, node) {
            let is_refused = match check {
                // The unit's variables may complete the settings.
                "settings" | "channels" => false,
                "names" | "ports" => will_start && finding.refusal.is_some(),
                // Unlike its start, this also refuses a member that only some others can reach.
                "addresses" if role == ProcessRole::Node => finding.status == Status::Fail,
                _ => finding.refusal.is_some(),
            };
            match finding.status {
                _ if is_refused => {
                    return Err(refused(format!(
                        "nothing was installed, because {} cannot run on this machine: {}",
                        quoted(&self.dir),
                        finding.found
                    )));
                }
                Status::Ok => {}
                Status::Unknown => unchecked.push(check),
                Status::Warn | Status::Fail => lines.push(format!("Warning: {finding}")),
            }
        }
        if !unchecked.is_empty() {
            let checks = unchecked.join(", ");
            lines.push(format!("Not checked before the node starts: {checks}."));
        }
        Ok(lines)
    }

    /// Returns whether any of the files changes in a way that a running node does not follow.
    pub(super) fn needs_restart(&self, files: &[InstalledFile]) -> Result<bool, NodeError> {
        let has_roster = self.settings.membership.mode == Mode::Roster;
        let own = own_member(&self.settings)
            .filter(|_| has_roster)
            .map(Member::show);
        let mut changed = Vec::new();
        for file in files {
            changed.extend((file.change()? != Change::None).then_some(file));
        }
        Ok(changed.iter().any(|it| it.needs_restart(own.as_deref())))
    }

    pub(super) fn describe(&self) -> String {
        match &self.node {
            Node::Member {
                id,
                program: Some(path),
            } => format!("member {id} with {}", quoted(path)),
            Node::Member { id, .. } if self.service() == ServiceChoice::Auction => {
                format!("member {id} with the example auction")
            }
            Node::Member { id, .. } => format!("member {id}"),
            Node::Backup => "the backup".to_owned(),
        }
    }

    /// Returns the files to install. The settings come last, so that an interrupted installation cannot
    /// run the example auction in the directories of the user's service.
    pub(super) fn files(
        &self,
        into: &Path,
        program: Option<&Path>,
    ) -> Result<Vec<InstalledFile>, NodeError> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(system(&self.dir))? {
            names.push(entry.map_err(system(&self.dir))?.file_name());
        }
        names.sort_by_key(|name| (name == NODE_FILE || name == BACKUP_FILE, name.clone()));
        let mut files = Vec::from_iter(self.program_file(program)?);
        for name in names {
            files.push(InstalledFile::private(
                &self.dir.join(&name),
                into.join(&name),
            )?);
        }
        Ok(files)
    }

    const fn service(&self) -> ServiceChoice {
        self.settings.cluster.components.service
    }

    fn program_file(&self, source: Option<&Path>) -> Result<Option<InstalledFile>, NodeError> {
        let Node::Member { program, .. } = &self.node else {
            return Ok(None);
        };
        let named_in = quoted(&self.dir.join(PROGRAM_FILE));
        match (program, source) {
            (Some(path), Some(source)) => InstalledFile::program(source, path.clone()).map(Some),
            (Some(path), None) if !is_executable(path) => Err(refused(format!(
                "{named_in} names {}, which is not an executable file on this machine; pass your \
                 program as --program FILE",
                quoted(path)
            ))),
            (None, Some(source)) => Err(refused(format!(
                "--program {}: {named_in} names no program; expected a directory from `init-config --program PATH`",
                quoted(source)
            ))),
            (None, None) if self.service() == ServiceChoice::Own => Err(refused(format!(
                "{named_in} names no program, so the member would have no service; expected a directory from \
                 `init-config` with --program PATH or --example"
            ))),
            (_, None) => Ok(None),
        }
    }
}

fn is_executable(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}

/// Returns the program that systemd takes from an environment file, in which the last assignment counts.
fn read_program(file: &Path) -> Result<Option<PathBuf>, NodeError> {
    // systemd decodes nothing, so this must see the same bytes.
    let bytes = read_at_most(file, SMALL_FILE_MAX).map_err(system(file))?;
    let text = String::from_utf8(bytes).map_err(|_| {
        refused(format!(
            "{} is not UTF-8, which systemd needs",
            quoted(file)
        ))
    })?;
    let lines = text.split(['\n', '\r']).map(str::trim);
    let mut program = None;
    for line in lines.filter(|it| !it.trim_start_matches('\u{feff}').starts_with(['#', ';'])) {
        let (name, value) = line.split_once('=').unwrap_or((line, ""));
        let (name, value) = (name.trim_end(), value.trim_start());
        // systemd ignores a line with `export` or a byte order mark, and would run the example.
        if name.rsplit([' ', '\t', '\u{feff}']).next() != Some("PROGRAM") {
            continue;
        }
        let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
        let path = ['"', '\''].into_iter().find_map(unquoted).unwrap_or(value);
        if name != "PROGRAM" || parse_program(path).is_err() {
            return Err(refused(format!(
                "{}: {line:?} is invalid; expected PROGRAM= and an absolute path with only letters, \
                 digits and / . _ - +",
                quoted(file)
            )));
        }
        program = Some(path.into());
    }
    Ok(program)
}
