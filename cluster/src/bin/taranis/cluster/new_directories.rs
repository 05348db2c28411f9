//! The directories of new members, for a cluster that `init-config --production` has set up.

use std::{
    fs,
    path::{self, Path, PathBuf},
};

use taranis_cluster::{
    __private::{CONFIG_DIR, NODE_FILE},
    node::{Member, NodeError},
};
use taranis_transport::security::Secret;

use super::new_nodes::{NewNode, describes, host_of, key_name};
use crate::{
    CLI,
    init_config::production::{Directory, PROGRAM_FILE, write_directories},
    keys,
    member_files::{quoted, system},
};

/// The directory of a member whose settings name files in it.
pub(super) struct Model {
    settings: PathBuf,
    dir: PathBuf,
}

impl Model {
    /// Returns the directory of a settings file, if the file has its key there.
    pub(super) fn of(settings: &Path) -> Option<Self> {
        let text = fs::read_to_string(settings).ok()?;
        let is_own_key =
            |line: &str| line.trim_start().starts_with("key") && line.contains(CONFIG_DIR);
        let dir = path::absolute(settings).ok()?.parent()?.to_owned();
        let settings = settings.to_owned();
        text.lines()
            .any(is_own_key)
            .then_some(Self { settings, dir })
    }

    /// Writes a directory for each of the `new` members that has none, and says what to do with it.
    pub(super) fn copy_for(&self, new: &[Member], into: &Path) -> Result<(), NodeError> {
        let (mut directories, mut notes, mut trust_lines) = (Vec::new(), Vec::new(), String::new());
        let mut trust_file = None;
        for member in new {
            let (id, name) = (member.id, format!("node-{}", member.id));
            let node = NewNode::like(&self.settings, member, new, Some(&self.dir))?;
            trust_file = own_file(&node, "encryption", "trusted");
            notes.push(instructions(&node, member, &into.join(&name)));
            // A repeated command keeps the files, which may have been edited or copied.
            if describes(&into.join(&name), member) {
                continue;
            }
            let key = keys::generate(&name, "members")?;
            trust_lines += &format!("{}\n", key.trust_line());
            let mut files = self.shared_files(&node)?;
            let heading = format!("# Member {id}. {CONFIG_DIR} is the directory of this file.\n");
            files.push((NODE_FILE.to_owned(), Secret(heading + &node.sections())));
            files.push((key_name(id), key.file_text()));
            directories.push(Directory { name, files });
        }
        for (name, Secret(text)) in directories.iter_mut().flat_map(|it| &mut it.files) {
            if Some(&*name) == trust_file.as_ref() {
                *text = format!("{}\n{trust_lines}", text.trim_end());
            }
        }
        write_directories(&directories, into)?;
        notes.iter().for_each(|note| CLI.note(note));
        Ok(())
    }

    /// Reads the files that all members have in common. They never include a key.
    fn shared_files(&self, node: &NewNode<'_>) -> Result<Vec<(String, Secret)>, NodeError> {
        let users = ["admin", "cluster", "archive"].map(|it| own_file(node, it, "users"));
        let program = Some(PROGRAM_FILE.to_owned()).filter(|it| self.dir.join(it).exists());
        let others = [own_file(node, "encryption", "trusted"), program];
        let mut names: Vec<_> = users.into_iter().chain(others).flatten().collect();
        names.sort();
        names.dedup();
        let read = |name: String| {
            let path = self.dir.join(&name);
            Ok((
                name,
                Secret(fs::read_to_string(&path).map_err(system(&path))?),
            ))
        };
        names.into_iter().map(read).collect()
    }
}

/// Returns the name of the file that a setting names, if that is directly in the node's directory.
fn own_file(node: &NewNode<'_>, section: &str, key: &str) -> Option<String> {
    let name = node
        .value(section, key)?
        .strip_prefix(CONFIG_DIR)?
        .strip_prefix('/')?;
    (!name.contains('/')).then(|| name.to_owned())
}

fn instructions(node: &NewNode<'_>, member: &Member, dir: &Path) -> String {
    let (id, host) = (member.id, host_of(member));
    format!(
        "The directory of member {id} is {}.\n\
         Add its key to the trust file of every member, backup, client and admin. This prints the \
         line:\n  taranis keys show {}\n{}\
         Then copy the directory to {host}, and start it like the other members.",
        quoted(dir),
        quoted(&dir.join(key_name(id))),
        node.doubts()
    )
}
