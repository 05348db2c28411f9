//! Settings that come as a directory, together with the files that they name.

use std::path::{self, Path, PathBuf};

use taranis_runtime::config::TomlFile;
use taranis_runtime::io::whole_file::read_text;

use crate::node::encryption::EncryptionSection;

/// The first component of a path that begins in the directory of its settings file.
pub(crate) const CONFIG_DIR: &str = "$CONFIG_DIR";
/// The name of a member's settings file in a directory.
pub const NODE_FILE: &str = "node.toml";
/// The name of a backup's settings file in a directory.
pub(crate) const BACKUP_FILE: &str = "backup.toml";
/// The default `node.toml` that the package installs. An unmodified copy is treated as absent.
pub const PACKAGED_SETTINGS: &str = include_str!("../../../deploy/node.toml");

/// Returns the settings file that `path` stands for. A directory stands for a member's file, unless
/// it has only a backup's.
pub(crate) fn settings_file(path: &Path) -> PathBuf {
    if !path.is_dir() {
        return path.to_owned();
    }
    let (node, backup) = (path.join(NODE_FILE), path.join(BACKUP_FILE));
    let is_packaged = || read_text(&node).is_ok_and(|it| it == PACKAGED_SETTINGS);
    if backup.exists() && (!node.exists() || is_packaged()) {
        backup
    } else {
        node
    }
}

/// Returns whether a settings file can be read, and its `encryption.key` begins with `CONFIG_DIR`.
pub fn has_key_in_config_dir(file: &Path) -> bool {
    let (text, mut section) = (read_text(file), EncryptionSection::default());
    if let Ok(mut file) = TomlFile::parse("", &text.unwrap_or_default()) {
        file.take("encryption", &mut section);
    }
    section.key.is_some_and(|key| key.starts_with(CONFIG_DIR))
}

/// Returns the directory that [`CONFIG_DIR`] stands for in `file`.
pub(super) fn directory_of(file: &Path) -> PathBuf {
    // Links stay unresolved, so that a driver finds a new key after a link has been changed.
    let file = path::absolute(file).unwrap_or_else(|_| file.to_owned());
    file.parent().unwrap_or(&file).to_owned()
}

/// Replaces [`CONFIG_DIR`] with the directory of `file`, in each of the `paths`.
pub(super) fn expand<'a>(paths: impl Iterator<Item = &'a mut PathBuf>, file: &Path) {
    let dir = directory_of(file);
    for path in paths {
        if let Ok(rest) = path.strip_prefix(CONFIG_DIR) {
            *path = dir.join(rest);
        }
    }
}

/// The start of the line by which a generated settings file differs from those of any other cluster.
const ID_LINE: &str = "# These settings and their copies have the ID ";

/// Returns that line for a new file.
#[cfg(feature = "main")]
pub(crate) fn id_line() -> String {
    let epoch_ns = taranis_runtime::clock::Now::read().epoch_ns;
    format!("{ID_LINE}{epoch_ns:x}.\n")
}

/// What the text of a node's first settings file says about the node's past.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct FirstFile {
    /// The same for each copy of the file, and for an edited copy of a generated one.
    pub(in crate::node) fingerprint: u32,
    /// Whether release 0.1 has generated it, whose static members have kept no identity record.
    pub(in crate::node) predates_records: bool,
}

impl FirstFile {
    pub(super) fn of(text: &str) -> Self {
        let id_line = text.lines().find(|it| it.starts_with(ID_LINE));
        Self {
            fingerprint: crc32fast::hash(id_line.unwrap_or(text).as_bytes()),
            predates_records: text
                .contains("# Relative paths begin in the node's working directory."),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::node::NodeSettings;

    fn read(paths: &[PathBuf]) -> NodeSettings {
        NodeSettings::read(paths, |_| None, &[]).unwrap()
    }

    #[test]
    fn every_path_may_begin_in_the_directory_of_its_own_file() {
        // The description of each setting ends with what it allows.
        let (mut text, mut comment) = (String::new(), String::new());
        for line in NodeSettings::default().to_toml().lines() {
            if let Some(words) = line.strip_prefix('#') {
                comment += words;
            } else if line.starts_with('[') {
                text += &format!("{line}\n");
            } else if let Some((key, _)) = line.split_once(" = ") {
                if comment.contains("Allowed: a path") || comment.contains("Allowed: a file") {
                    text += &format!("{key} = \"$CONFIG_DIR/{key}\"\n");
                }
                comment.clear();
            }
        }
        let (first, second) = (FreshDir::on_disk("config-a"), FreshDir::on_disk("config-b"));
        fs::write(first.join(NODE_FILE), &text).unwrap();
        let more = "[encryption]\nkey = \"$CONFIG_DIR/mine\"\n[admin]\nusers = \"admins\"";
        fs::write(second.join("more.toml"), more).unwrap();
        let settings = read(&[first.path().to_owned(), second.join("more.toml")]);
        assert!(text.matches(CONFIG_DIR).count() >= 10, "{text}");
        assert!(!settings.to_toml().contains(CONFIG_DIR));
        assert_eq!(settings.encryption.key, Some(second.join("mine")));
        assert_eq!(settings.encryption.trusted, Some(first.join("trusted")));
        assert_eq!(settings.admin.users, Some("admins".into()));
    }

    #[test]
    fn a_key_in_the_directory_is_recognised_in_every_form_of_toml() {
        let dir = FreshDir::on_disk("config-key");
        let (file, absolute) = (dir.join(NODE_FILE), dir.join("a.key"));
        let absolute = format!("[encryption]\nkey = {absolute:?}");
        for (text, expected) in [
            ("[encryption]\nkey = \"$CONFIG_DIR/a.key\"", true),
            ("\u{feff}encryption.key = '$CONFIG_DIR/a.key'\r\n", true),
            ("encryption = { key = \"$CONFIG_DIR/a.key\" }", true),
            ("[encryption]\n\"key\" = \"$CONFIG_DIR/a.key\"", true),
            ("[encryption]\nkey = \"a.key\" # not in $CONFIG_DIR", false),
            (&absolute, false),
            ("key = $CONFIG_DIR", false),
        ] {
            fs::write(&file, text).unwrap();
            assert_eq!(has_key_in_config_dir(&file), expected, "{text}");
        }
    }

    #[test]
    fn a_directory_stands_for_its_members_file_or_else_for_its_backups() {
        let dir = FreshDir::on_disk("config-dir");
        let paths = [dir.path().to_owned()];
        let error = NodeSettings::read(&paths, |_| None, &[]).unwrap_err();
        assert!(error.to_string().contains(NODE_FILE), "{error}");
        for (name, id) in [(BACKUP_FILE, 1), (NODE_FILE, 2)] {
            fs::write(dir.join(name), format!("cluster.cluster_id = {id}")).unwrap();
            assert_eq!(read(&paths).cluster.context.cluster_id, id);
        }
        fs::write(dir.join(NODE_FILE), PACKAGED_SETTINGS).unwrap();
        assert_eq!(read(&paths).cluster.context.cluster_id, 1);
    }
}
