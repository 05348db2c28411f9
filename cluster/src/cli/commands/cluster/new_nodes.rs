//! The settings and keys of the nodes that `taranis cluster add` and `replace` bring in.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use clap::Args;
use taranis_runtime::io::whole_file::read_text;
use taranis_transport::{driver::encryption::PrivateKey, security::Secret};

use super::new_directories::Model;
use crate::{
    admin::local::MemberChanges,
    cli::{
        client::refused,
        commands::{
            CLI,
            deployment::Deployment,
            keys,
            member_files::{self, Host, NewFile, ROSTER_MAX, quoted},
        },
    },
    node::{
        Flag, Member, Members, NodeError, NodeSettings,
        checks::listeners::{host_of, own_member},
        settings::config_dir::{CONFIG_DIR, settings_file},
    },
};

/// The flags that ask for the files of new nodes.
#[derive(Debug, Args)]
pub(super) struct NewNodes {
    /// Write node-ID.toml for each new member, with the settings in this file of an existing member.
    /// If those use encryption, also write a key, node-ID.key. For a directory of
    /// `init-config --production`, write the directory node-ID. Default: under admin/run, a voter's directory.
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// The directory for those files. Default: the working directory, or without --like that of the deployment.
    #[arg(long, value_name = "DIR", requires = "like")]
    into: Option<PathBuf>,
}

/// The deployment of the model, if its authority can sign the new keys.
pub(super) struct Signer(Option<Deployment>);

impl Signer {
    pub(super) fn of(settings: &Path, has_own_directory: bool) -> Self {
        let file = std::path::absolute(settings).unwrap_or_default();
        let root = file.ancestors().nth(1 + usize::from(has_own_directory));
        Self(
            root.and_then(Deployment::at)
                .filter(Deployment::has_authority),
        )
    }

    /// Returns whether every trust file needs the line of a new key.
    pub(super) const fn needs_listing(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn key(&self, id: i32) -> Result<PrivateKey, NodeError> {
        let name = format!("node-{id}");
        match &self.0 {
            Some(deployment) => deployment.issue(&name, "members"),
            None => keys::generate(&name, "members"),
        }
    }
}

/// A setting that differs from its default.
struct Line {
    section: String,
    key: String,
    /// The value as TOML.
    value: String,
}

impl NewNodes {
    /// Writes or prints the settings of the `new` members, and says what else they need. This comes
    /// before the request, which may wait for those nodes.
    pub(super) fn prepare(
        &self,
        new: &[Member],
        deployment: Option<&Deployment>,
    ) -> Result<(), NodeError> {
        let (like, dir) = match (&self.like, deployment) {
            (Some(like), _) => (Some(settings_file(like)), self.into.as_deref()),
            (None, Some(deployment)) => (deployment.model()?, Some(deployment.root())),
            (None, None) => (None, None),
        };
        let (Some(like), dir) = (&like, dir.unwrap_or_else(|| Path::new("."))) else {
            new.iter().for_each(|member| CLI.note(&outline(member)));
            return Ok(());
        };
        if let Some(deployment) = deployment {
            // A mistyped address may have left a directory.
            let voters = deployment.voter_ids()?;
            let is_left =
                |it: &&Member| !voters.contains(&it.id) && deployment.member_dir(it.id).exists();
            let left = new.iter().filter(is_left).cloned();
            deployment.update(&left.fold(MemberChanges::new(), MemberChanges::move_to))?;
        }
        let model = Model::of(like);
        let signer = Signer::of(like, model.is_some());
        if let Some(model) = model {
            return model.copy_for(new, dir, &signer);
        }
        let (mut files, mut notes) = (Vec::new(), Vec::new());
        let config_dir = config_dir_in(like);
        for member in new {
            let node = NewNode::like(like, member, new, config_dir.as_deref())?;
            let path = dir.join(member_files::name(member.id));
            // A repeated command keeps the files, which may have been edited or copied.
            if !describes(&path, member) {
                files.extend(node.files(&signer)?);
            }
            notes.push(node.instructions(dir, &signer));
        }
        member_files::write_all(&files, dir)?;
        notes.iter().for_each(|note| CLI.note(note));
        Ok(())
    }
}

/// Returns the directory of a settings file, if a path in the file begins with `CONFIG_DIR`.
fn config_dir_in(file: &Path) -> Option<PathBuf> {
    let dir = std::path::absolute(file).ok()?.parent()?.to_owned();
    let text = read_text(file).ok()?;
    text.contains(&format!("{CONFIG_DIR}/")).then_some(dir)
}

fn read(path: &Path, flags: &[Flag]) -> Result<NodeSettings, NodeError> {
    // The environment describes this command, not the member.
    NodeSettings::read(&[path.to_owned()], |_| None, flags)
}

/// Returns whether a file holds the settings of `member`.
pub(super) fn describes(path: &Path, member: &Member) -> bool {
    read(path, &[]).is_ok_and(|settings| own_member(&settings) == Some(member))
}

/// Returns the settings in which a new node must differ from the other members.
fn outline(member: &Member) -> String {
    let (id, entry) = (member.id, Members::new(vec![member.clone()]));
    let entry = entry.map(|it| it.to_string()).unwrap_or_default();
    format!(
        "If member {id} is not set up yet, it needs another member's settings, including [admin] and \
         [encryption], with these changes:\n  \
         [cluster]\n  member_id = {id}\n  members = \"{entry}\"\n  \
         [membership]\n  mode = \"roster\"\n\
         With encryption, it needs its own key, which all members and clients must trust. \
         --like FILE writes the settings and the key."
    )
}

/// The settings of a new node.
pub(super) struct NewNode<'a> {
    member: &'a Member,
    /// The member whose settings are copied.
    model: Member,
    lines: Vec<Line>,
    /// Whether only its owner may read the model's file, which may contain a password.
    is_private: bool,
}

impl<'a> NewNode<'a> {
    /// Copies the settings in `path`. Paths in `config_dir` will begin in the new node's directory.
    pub(super) fn like(
        path: &Path,
        member: &'a Member,
        new: &[Member],
        config_dir: Option<&Path>,
    ) -> Result<Self, NodeError> {
        let (original, id, shown) = (read(path, &[])?, member.id, path.display());
        let model = own_member(&original).cloned().ok_or_else(|| {
            refused(format!(
                "--like {shown}: cluster.members has no entry for cluster.member_id; expected the \
                 settings of a member"
            ))
        })?;
        // The model's list may name former members, whose ids or addresses are now taken again.
        let is_replaced = |old: &Member| {
            new.iter()
                .any(|it| it.id == old.id || it.consensus == old.consensus)
        };
        let listed = original
            .cluster
            .context
            .members
            .iter()
            .flat_map(Members::iter);
        let others = listed.filter(|it| !is_replaced(it)).take(ROSTER_MAX - 1);
        let members = Members::new(others.chain([member]).cloned().collect());
        let members = members.map(|it| it.to_string()).unwrap_or_default();
        let flags = [
            (("cluster", "member_id"), &*id.to_string()),
            (("cluster", "members"), members.as_str()),
            (("cluster", "bootstrap"), "false"),
            (("membership", "mode"), "roster"),
            (("membership", "founder"), ""),
            (("membership", "reach"), ""),
        ]
        .map(|((section, key), value)| Flag::named("--like", section, key, value));
        let mut lines = changed_lines(&read(path, &flags)?);
        for line in &mut lines {
            if let Some(dir) = config_dir {
                line.make_relative(dir);
            }
            line.rename(model.id, id);
        }
        let metadata = fs::metadata(path).map_err(member_files::system(path))?;
        Ok(Self {
            member,
            model,
            lines,
            is_private: metadata.permissions().mode() & 0o004 == 0,
        })
    }

    pub(super) fn value(&self, section: &str, key: &str) -> Option<&str> {
        let line = self
            .lines
            .iter()
            .find(|it| it.section == section && it.key == key)?;
        Some(line.value.trim_matches('"'))
    }

    /// Returns the path under which the node reads its key, if it uses encryption.
    pub(super) fn key_path(&self) -> Option<&str> {
        let is_off = self.value("encryption", "mode") == Some("off");
        self.value("encryption", "key").filter(|_| !is_off)
    }

    /// Returns the settings as TOML.
    pub(super) fn sections(&self) -> String {
        let (mut text, mut section) = (String::new(), "");
        for line in &self.lines {
            if line.section != section {
                section = &line.section;
                text += &format!("\n[{section}]\n");
            }
            text += &format!("{} = {}\n", line.key, line.value);
        }
        text
    }

    fn files(&self, signer: &Signer) -> Result<Vec<NewFile>, NodeError> {
        let id = self.member.id;
        let mut files = vec![NewFile {
            name: member_files::name(id),
            text: Secret(member_files::heading(id) + &self.sections()),
            is_private: self.is_private,
        }];
        if self.key_path().is_some() {
            files.push(keys::file_of(&signer.key(id)?));
        }
        Ok(files)
    }

    fn instructions(&self, dir: &Path, signer: &Signer) -> String {
        let (id, host) = (self.member.id, host_of(self.member));
        let settings = member_files::name(id);
        let path = quoted(&dir.join(&settings));
        let mut text = format!("The settings of member {id} are in {path}.\n");
        let mut needed = vec![&*settings];
        if self.key_path().is_some() && signer.needs_listing() {
            text += &format!(
                "Add its key to the trust file of every member and every client. This prints the \
                 line:\n  taranis keys show {}\n",
                quoted(&dir.join(key_name(id)))
            );
        }
        if let Some(key) = self.key_path() {
            needed.extend([key].into_iter().chain(self.value("encryption", "trusted")));
        }
        for users in ["admin", "cluster", "archive"].map(|it| self.value(it, "users")) {
            needed.extend(users.filter(|it| !needed.contains(it)));
        }
        let beside = format!("{CONFIG_DIR}/");
        text + &self.doubts()
            + &format!(
                "The node needs these files on {host}: {}. Start it on empty directories:\n  \
             taranis node --config {settings}    # on {host}",
                needed.join(", ").replace(&beside, "")
            )
    }

    /// Returns a line for each setting that may suit only the model.
    pub(super) fn doubts(&self) -> String {
        let mut text = String::new();
        let old_host = format!("{}:", host_of(&self.model));
        let [old, new] = [&self.model, self.member].map(|it| Host::parse(host_of(it)).ok());
        let shares_cores = old
            .zip(new)
            .is_some_and(|(old, new)| old.is_same_machine(&new));
        let is_specific = |line: &&Line| {
            line.key == "resolver_name"
                || line.key != "members" && line.value.contains(&old_host)
                || shares_cores && line.key.ends_with("_core")
        };
        for Line { section, key, .. } in self.lines.iter().filter(is_specific) {
            let model = self.model.id;
            text += &format!("Check {section}.{key}, which may suit only member {model}.\n");
        }
        text
    }
}

pub(super) fn key_name(id: i32) -> String {
    format!("node-{id}.key")
}

/// Returns the settings that differ from their defaults, section by section.
fn changed_lines(settings: &NodeSettings) -> Vec<Line> {
    let (text, defaults) = (settings.to_toml(), NodeSettings::default().to_toml());
    let (mut lines, mut section) = (Vec::new(), "");
    // Both texts have the same lines, apart from the values.
    for (line, default) in text.lines().zip(defaults.lines()) {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
        } else if let Some((key, value)) = line.split_once(" = ").filter(|_| line != default) {
            let [section, key, value] = [section, key, value].map(str::to_owned);
            lines.push(Line {
                section,
                key,
                value,
            });
        }
    }
    lines
}

impl Line {
    /// Lets a path in `dir` begin with `CONFIG_DIR` again.
    fn make_relative(&mut self, dir: &Path) {
        let escaped = dir
            .display()
            .to_string()
            .replace('\\', r"\\")
            .replace('"', "\\\"");
        if let Some(rest) = self.value.strip_prefix(&format!("\"{escaped}/")) {
            self.value = format!("\"{CONFIG_DIR}/{rest}");
        }
    }

    /// Gives member `new` its own key file, and its own directories where those are named after
    /// member `old` as `init-config` names them.
    fn rename(&mut self, old: i32, new: i32) {
        let Some(path) = (self.value.strip_prefix('"')).and_then(|it| it.strip_suffix('"')) else {
            return;
        };
        let mut parts: Vec<_> = path.split('/').map(str::to_owned).collect();
        if self.section == "encryption" && self.key == "key" {
            parts.pop();
            parts.push(key_name(new));
        } else if self.key.ends_with("dir") {
            for part in &mut parts {
                if let Some(stem @ ("node" | "aeron")) = part.strip_suffix(&format!("-{old}")) {
                    *part = format!("{stem}-{new}");
                }
            }
        }
        self.value = format!("\"{}\"", parts.join("/"));
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::cli::commands::member_files::parse_member;

    const MODEL: &str = r#"
        [process]
        metrics_endpoint = "a:9404"
        [driver]
        dir = "/dev/shm/aeron-1"
        [archive]
        dir = "/data/node-1/node-10"
        credentials = "node:secret"
        [cluster]
        member_id = 1
        members = "1,a:1,a:2,a:3,a:0,a:4|2,b:1,b:2,b:3,b:0,b:4|3,c:1,c:2,c:3,c:0,c:4"
        [admin]
        users = "admins"
        [membership]
        mode = "roster"
        reach = "2,x:1,x:2,x:3,x:0,x:4"
        [encryption]
        mode = "require"
        key = "/etc/taranis/driver.key"
        trusted = "trusted"
    "#;

    fn flags(dir: &FreshDir, model: &str) -> NewNodes {
        let like = dir.join("model.toml");
        fs::write(&like, model).unwrap();
        fs::set_permissions(&like, fs::Permissions::from_mode(0o640)).unwrap();
        NewNodes {
            like: Some(like),
            into: Some(dir.path().to_owned()),
        }
    }

    #[test]
    #[cfg(feature = "encryption")]
    fn a_new_node_gets_the_settings_of_its_model_with_its_own_entry_directories_and_key() {
        let dir = FreshDir::on_disk("new-node");
        let (flags, new) = (flags(&dir, MODEL), [parse_member("4,c:1").unwrap()]);
        flags.prepare(&new, None).unwrap();
        let expected = MODEL
            .replace("aeron-1", "aeron-4")
            .replace("node-1/", "node-4/")
            .replace("member_id = 1", "member_id = 4")
            .replace("|3,", "|4,")
            .replace("reach =", "# reach =")
            .replace("driver.key", "node-4.key");
        fs::write(dir.join("expected.toml"), expected).unwrap();
        let [written, expected] =
            ["node-4.toml", "expected.toml"].map(|it| read(&dir.join(it), &[]).unwrap().to_toml());
        assert_eq!(written, expected);
        let mode = fs::metadata(dir.join("node-4.toml")).unwrap().permissions();
        assert_eq!(mode.mode() & 0o077, 0);
        let node = NewNode::like(&dir.join("model.toml"), &new[0], &new, None).unwrap();
        let text = node.instructions(Path::new("."), &Signer(None));
        for part in [
            "every member and every client",
            "Check process.metrics_endpoint",
            "on c: node-4.toml, /etc/taranis/node-4.key, trusted, admins.",
        ] {
            assert!(text.contains(part), "{text}");
        }

        let key = fs::read(dir.join("node-4.key")).unwrap();
        flags.prepare(&new, None).unwrap();
        let elsewhere = flags.prepare(&[parse_member("4,d").unwrap()], None);
        assert!(elsewhere.unwrap_err().to_string().contains("exists"));
        assert_eq!(fs::read(dir.join("node-4.key")).unwrap(), key);
    }

    #[test]
    #[cfg(feature = "encryption")]
    fn paths_beside_the_settings_of_a_model_stay_beside_those_of_the_new_node() {
        let (dir, into) = (
            FreshDir::on_disk("new-beside"),
            FreshDir::on_disk("new-into"),
        );
        let model = MODEL.replace("/data/", "$CONFIG_DIR/");
        let model = model.replace("/etc/taranis/", "$CONFIG_DIR/");
        fs::write(dir.join("node-1.toml"), model).unwrap();
        let flags = NewNodes {
            like: Some(dir.join("node-1.toml")),
            into: Some(into.path().to_owned()),
        };
        flags
            .prepare(&[parse_member("4,d").unwrap()], None)
            .unwrap();
        let text = fs::read_to_string(into.join("node-4.toml")).unwrap();
        for path in [
            "\"$CONFIG_DIR/node-4/node-10\"",
            "\"$CONFIG_DIR/node-4.key\"",
        ] {
            assert!(text.contains(path), "{text}");
        }
        assert!(into.join("node-4.key").exists());
    }

    #[test]
    fn the_cores_of_a_model_are_in_doubt_only_on_its_own_machine() {
        let dir = FreshDir::on_disk("new-cores");
        let plain = MODEL.split_once("[encryption]").unwrap().0;
        let like = flags(
            &dir,
            &plain.replace("[driver]", "data_path_core = 1\n[driver]"),
        )
        .like
        .unwrap();
        for (member, expected) in [("4,a:9102", true), ("4,d", false)] {
            let new = [parse_member(member).unwrap()];
            let doubts = NewNode::like(&like, &new[0], &new, None).unwrap().doubts();
            assert_eq!(doubts.contains("data_path_core"), expected, "{doubts}");
        }
    }

    #[test]
    fn a_plain_model_gives_no_key_and_a_file_without_a_member_is_refused() {
        let (dir, new) = (
            FreshDir::on_disk("new-plain"),
            [parse_member("4,d").unwrap()],
        );
        let error = flags(&dir, "").prepare(&new, None).unwrap_err().to_string();
        assert!(
            error.contains("expected the settings of a member"),
            "{error}"
        );
        let plain = MODEL.split_once("[encryption]").unwrap().0;
        flags(&dir, plain).prepare(&new, None).unwrap();
        assert!(describes(&dir.join("node-4.toml"), &new[0]));
        assert!(!dir.join("node-4.key").exists());
    }
}
