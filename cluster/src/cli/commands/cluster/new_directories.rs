//! The directories of new members, for a cluster that `init-config --production` has set up.

use std::{
    collections::BTreeSet,
    fs,
    path::{self, Path, PathBuf},
};

use taranis_runtime::io::whole_file::read_text;
use taranis_transport::security::Secret;

use super::new_nodes::{NewNode, Signer, describes, key_name};
use crate::{
    cli::commands::{
        CLI,
        init_config::production::{Directory, PROGRAM_FILE, write_directories},
        keys,
        member_files::{NewFile, quoted, system},
    },
    node::{
        Member, NodeError,
        checks::listeners::host_of,
        settings::config_dir::{CONFIG_DIR, NODE_FILE, has_key_in_config_dir},
    },
};

/// The directory of a member whose settings name files in it.
pub(super) struct Model {
    settings: PathBuf,
    dir: PathBuf,
}

impl Model {
    /// Returns the directory of a settings file, if the member has that directory to itself.
    pub(super) fn of(settings: &Path) -> Option<Self> {
        let dir = path::absolute(settings).ok()?.parent()?.to_owned();
        let name = settings.file_name()?.to_string_lossy();
        // Files such as node-0.toml share their directory, and a member without encryption has no key.
        let is_own = (has_key_in_config_dir(settings) && !name.starts_with("node-"))
            || (name == NODE_FILE && dir.join(PROGRAM_FILE).exists());
        is_own.then(|| Self {
            settings: settings.to_owned(),
            dir,
        })
    }

    /// Writes a directory for each of the `new` members that has none, and says what to do with it.
    pub(super) fn copy_for(
        &self,
        new: &[Member],
        into: &Path,
        signer: &Signer,
    ) -> Result<(), NodeError> {
        let (mut directories, mut notes, mut trust_lines) = (Vec::new(), Vec::new(), String::new());
        let mut trust_file = None;
        for member in new {
            let (id, name) = (member.id, format!("node-{}", member.id));
            let node = NewNode::like(&self.settings, member, new, Some(&self.dir))?;
            trust_file =
                own_file(&node, "encryption", "trusted").filter(|_| signer.needs_listing());
            notes.push(instructions(&node, member, &into.join(&name), signer));
            // A repeated command keeps the files, which may have been edited or copied.
            if describes(&into.join(&name), member) {
                continue;
            }
            let mut files = self.shared_files(&node)?;
            let heading = format!("# Member {id}. {CONFIG_DIR} is the directory of this file.\n");
            files.push(NewFile::private(NODE_FILE, heading + &node.sections()));
            if node.key_path().is_some() {
                let key = signer.key(id)?;
                trust_lines += &(key.trust_line() + "\n");
                files.push(keys::file_of(&key));
            }
            directories.push(Directory { name, files });
        }
        if let Some(name) = trust_file.as_deref().filter(|_| !directories.is_empty()) {
            trust_lines.insert_str(0, &self.earlier_keys(name, into, &mut notes)?);
        }
        for file in directories.iter_mut().flat_map(|it| &mut it.files) {
            if Some(&file.name) == trust_file.as_ref() {
                file.text = Secret(format!("{}\n{trust_lines}", file.text.0.trim_end()));
            }
        }
        write_directories(&directories, into)?;
        notes.iter().for_each(|note| CLI.note(note));
        Ok(())
    }

    /// Returns the trust lines of the members in `into` that the model's trust file has not got yet. If that
    /// file has changed since a key was made, the key may have been revoked, so it only gets a note.
    fn earlier_keys(
        &self,
        trust_file: &str,
        into: &Path,
        notes: &mut Vec<String>,
    ) -> Result<String, NodeError> {
        let modified = |path: &Path| fs::metadata(path)?.modified();
        let path = self.dir.join(trust_file);
        let trusted = read_text(&path).map_err(system(&path))?;
        let (changed, shown) = (modified(&path).map_err(system(&path))?, quoted(&path));
        let mut lines = String::new();
        for id in member_ids(into) {
            let (name, dir) = (format!("node-{id}"), into.join(format!("node-{id}")));
            let own = read_text(dir.join(trust_file)).unwrap_or_default();
            let is_missing = |line: &&str| {
                entry(line).is_some_and(|(owner, key)| {
                    owner == name && !trusted.lines().filter_map(entry).any(|it| it.1 == key)
                })
            };
            // An earlier line with this name is that of a former member.
            let Some(line) = own.lines().rfind(is_missing) else {
                continue;
            };
            let outcome = if modified(&dir.join(key_name(id))).is_ok_and(|made| made >= changed) {
                lines += &format!("{line}\n");
                "The new trust file has it."
            } else {
                "It may have been revoked, so the new trust file lacks it too."
            };
            notes.push(format!(
                "{shown} lacks the key of {}. {outcome}",
                quoted(&dir)
            ));
        }
        Ok(lines)
    }

    /// Reads the files that all members have in common. They never include a key.
    fn shared_files(&self, node: &NewNode<'_>) -> Result<Vec<NewFile>, NodeError> {
        let users = ["admin", "cluster", "archive"].map(|it| own_file(node, it, "users"));
        let program = Some(PROGRAM_FILE.to_owned()).filter(|it| self.dir.join(it).exists());
        let others = [own_file(node, "encryption", "trusted"), program];
        let mut names: Vec<_> = users.into_iter().chain(others).flatten().collect();
        names.sort();
        names.dedup();
        let read = |name: String| {
            let path = self.dir.join(&name);
            let text = read_text(&path).map_err(system(&path))?;
            Ok(NewFile::private(name, text))
        };
        names.into_iter().map(read).collect()
    }
}

/// Returns the sorted ids of the members that have a directory in `dir`, which need not exist.
fn member_ids(dir: &Path) -> BTreeSet<i32> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let id = |it: fs::DirEntry| it.file_name().to_str()?.strip_prefix("node-")?.parse().ok();
    entries.filter_map(id).collect()
}

/// Returns the name and the public key in a line of a trust file.
pub(super) fn entry(line: &str) -> Option<(&str, &str)> {
    let mut words = line.split('#').next()?.split_whitespace();
    words
        .next()
        .filter(|it| !it.starts_with('@'))
        .zip(words.next())
}

/// Returns the name of the file that a setting names, if that is directly in the node's directory.
fn own_file(node: &NewNode<'_>, section: &str, key: &str) -> Option<String> {
    let name = node
        .value(section, key)?
        .strip_prefix(CONFIG_DIR)?
        .strip_prefix('/')?;
    (!name.contains('/')).then(|| name.to_owned())
}

fn instructions(node: &NewNode<'_>, member: &Member, dir: &Path, signer: &Signer) -> String {
    let (id, host) = (member.id, host_of(member));
    let mut text = format!("The directory of member {id} is {}.\n", quoted(dir));
    if node.key_path().is_some() && signer.needs_listing() {
        text += &format!(
            "Add its key to the trust file of every member, backup, client and admin. This prints \
             the line:\n  taranis keys show {}\n",
            quoted(&dir.join(key_name(id)))
        );
    }
    text + &node.doubts()
        + &format!(
            "Unless it runs already, copy the directory to {host}, and start it like the other members."
        )
}

#[cfg(test)]
#[cfg(feature = "encryption")]
mod tests {
    use std::time::Duration;

    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::cli::commands::member_files::parse_member;

    const MODEL: &str = r#"
        cluster.members = "0,a:1,a:2,a:3,a:0,a:4"
        encryption.mode = "require"
        encryption.key = "$CONFIG_DIR/node-0.key"
        encryption.trusted = "$CONFIG_DIR/trusted"
    "#;

    /// Returns a directory that holds the directory of member 0.
    fn site() -> FreshDir {
        let site = FreshDir::on_disk("new-directories");
        fs::create_dir(site.join("node-0")).unwrap();
        fs::write(site.join("node-0/node.toml"), MODEL).unwrap();
        let key = keys::generate("node-0", "members").unwrap();
        fs::write(site.join("node-0/trusted"), key.trust_line()).unwrap();
        site
    }

    /// Adds members, and returns the names in the trust file of the last one.
    fn add(site: &FreshDir, ids: &[i32]) -> String {
        let member = |id| parse_member(&format!("{id},host{id}")).unwrap();
        let new: Vec<_> = ids.iter().map(member).collect();
        let model = Model::of(&site.join("node-0/node.toml")).unwrap();
        model
            .copy_for(&new, site.path(), &Signer::of(&model.settings, true))
            .unwrap();
        let trusted = site.join(format!("node-{}/trusted", ids.last().unwrap()));
        let trusted = fs::read_to_string(trusted).unwrap();
        let names: Vec<_> = trusted.lines().map(|it| entry(it).unwrap().0).collect();
        names.join(" ")
    }

    #[test]
    fn a_new_trust_file_has_the_key_of_each_earlier_new_member_once() {
        let site = site();
        assert_eq!(add(&site, &[1]), "node-0 node-1");
        assert_eq!(add(&site, &[1, 2]), "node-0 node-1 node-2");
        assert_eq!(add(&site, &[3]), "node-0 node-1 node-2 node-3");
        fs::copy(site.join("node-3/trusted"), site.join("node-0/trusted")).unwrap();
        assert_eq!(add(&site, &[4]), "node-0 node-1 node-2 node-3 node-4");
    }

    #[test]
    fn a_revoked_key_does_not_come_back() {
        let site = site();
        add(&site, &[1]);
        let key = fs::metadata(site.join("node-1/node-1.key")).unwrap();
        let mut options = fs::OpenOptions::new();
        let trusted = options.write(true).open(site.join("node-0/trusted"));
        let revoked = key.modified().unwrap() + Duration::from_secs(1);
        trusted.unwrap().set_modified(revoked).unwrap();
        assert_eq!(add(&site, &[2]), "node-0 node-2");
    }
}
