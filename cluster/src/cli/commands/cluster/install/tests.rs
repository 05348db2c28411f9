//! Tests of the files that are installed. `.ci/machine` runs the whole command under systemd.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt as _};

use taranis_runtime::testing::FreshDir;

use super::*;
use crate::node::settings::config_dir::PACKAGED_SETTINGS;

const SETTINGS: &str = "cluster.members = '0,HOST:1,HOST:2,HOST:3,HOST:0,HOST:4'\n";

/// A machine with the package's settings in `etc`, and a member's directory and program beside it.
struct Machine {
    root: FreshDir,
    flags: Install,
    is_running: bool,
}

impl Machine {
    fn new() -> Self {
        let root = FreshDir::on_disk("install");
        let flags = Install {
            dir: root.join("node-0"),
            program: Some(root.join("kv")),
            replace: false,
            no_start: false,
        };
        let machine = Self {
            root,
            flags,
            is_running: false,
        };
        machine.write("etc/node.toml", PACKAGED_SETTINGS);
        machine.write("node-0/node.toml", &SETTINGS.replace("HOST", "127.0.0.1"));
        machine.write("node-0/service.env", "PROGRAM=ROOT/opt/bin/kv\n");
        machine.write("node-0/trusted", "keys");
        machine.write("kv", "#!first");
        machine
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(
            path,
            text.replace("ROOT", self.root.path().to_str().unwrap()),
        )
        .unwrap();
    }

    fn install(&self) -> Result<bool, NodeError> {
        let directory = NodeDirectory::read(&self.flags.dir)?;
        directory.check(OwnNode::Unknown, !self.flags.no_start)?;
        let files = directory.files(&self.root.join("etc"), self.flags.program.as_deref())?;
        assert!(files.last().unwrap().describe_change().contains(".toml"));
        let owner = self.root.path().metadata().unwrap().uid();
        self.flags.copy(&files, owner, self.is_running, || Ok(()))
    }

    /// Returns the mode and the text of each installed file.
    fn installed(&self) -> BTreeMap<String, (u32, String)> {
        let dirs = ["etc", "opt/bin"].map(|dir| fs::read_dir(self.root.join(dir)));
        let describe = |it: fs::DirEntry| {
            let mode = it.metadata().unwrap().mode() & 0o777;
            (
                it.file_name().into_string().unwrap(),
                (mode, fs::read_to_string(it.path()).unwrap()),
            )
        };
        dirs.into_iter()
            .flatten()
            .flatten()
            .flatten()
            .map(describe)
            .collect()
    }

    #[track_caller]
    fn assert_refused(&self, complaint: &str) {
        let before = self.installed();
        let error = self.install().unwrap_err().to_string();
        assert!(error.contains(complaint), "{error}");
        assert_eq!(self.installed(), before);
    }
}

#[test]
fn the_files_become_private_and_a_repetition_changes_nothing() {
    let mut machine = Machine::new();
    assert!(machine.install().unwrap());
    let installed = machine.installed();
    let modes: Vec<_> = installed
        .iter()
        .map(|(name, it)| format!("{name} {:o}", it.0))
        .collect();
    assert_eq!(
        modes,
        ["kv 755", "node.toml 600", "service.env 600", "trusted 600"]
    );
    assert!(installed["node.toml"].1.contains("127.0.0.1:2"));
    machine.is_running = true;
    assert!(!machine.install().unwrap());
    machine.flags.program = None;
    assert!(!machine.install().unwrap());
    assert_eq!(machine.installed(), installed);
}

#[test]
fn a_different_file_is_replaced_only_on_request_and_is_kept() {
    let mut machine = Machine::new();
    machine.install().unwrap();
    let wanted = machine.installed();
    for path in ["etc/trusted", "etc/node.toml", "opt/bin/kv"] {
        for text in ["edited", "changed"] {
            machine.write(path, text);
            machine.flags.replace = false;
            machine.assert_refused(&format!("{path} would change"));
            machine.flags.replace = true;
            assert!(machine.install().unwrap());
            let (name, installed) = (path.rsplit('/').next().unwrap(), machine.installed());
            assert_eq!(installed[name], wanted[name]);
            assert_eq!(installed[&format!("{name}.old")].1, text);
        }
    }
}

#[test]
fn a_large_program_is_installed_and_replaced_by_a_smaller_one() {
    let mut machine = Machine::new();
    machine.flags.replace = true;
    for length in [30 << 20, 20 << 20, 10] {
        machine.write("kv", &"#!".repeat(length / 2));
        assert!(machine.install().unwrap());
        assert_eq!(machine.installed()["kv"].1.len(), length);
    }
}

#[test]
fn repeated_replacements_keep_every_earlier_file() {
    let mut machine = Machine::new();
    machine.flags.replace = true;
    for key in ["good", "second", "third", "fourth"] {
        machine.write("node-0/key", key);
        machine.install().unwrap();
    }
    let installed = machine.installed();
    for (name, key) in [
        ("key.old.1", "good"),
        ("key.old.2", "second"),
        ("key.old", "third"),
    ] {
        assert_eq!(installed.get(name), Some(&(0o600, key.to_owned())));
    }
}

#[test]
fn the_keys_that_an_outdated_trust_file_would_change_are_named() {
    let machine = Machine::new();
    machine.write("etc/trusted", "node-0 A members\nnode-3 B members\n# ann C");
    machine.write(
        "node-0/trusted",
        "node-0  A members # same\r\nann C clients",
    );
    machine.assert_refused("trusted (keys removed: node-3) (keys added: ann) would change");
}

#[test]
fn a_node_that_runs_the_packaged_settings_is_not_restarted_unasked() {
    let mut machine = Machine::new();
    machine.is_running = true;
    machine.assert_refused("also restarts the running node");
}

#[test]
fn a_backup_shares_a_machine_only_with_a_member_that_trusts_the_same_keys() {
    let mut machine = Machine::new();
    machine.install().unwrap();
    machine.flags.dir = machine.root.join("backup");
    machine.write("backup/backup.toml", "");
    machine.write("backup/trusted", "others");
    machine.assert_refused("trusted would change");
    machine.write("backup/trusted", "keys");
    assert!(machine.install().unwrap());
    assert!(machine.installed().contains_key("backup.toml"));
}

#[test]
fn a_directory_that_cannot_work_here_installs_nothing() {
    let elsewhere = SETTINGS.replace("HOST", "203.0.113.77");
    let on_loopback = elsewhere.replace("'0,", "'0,HOST:1,HOST:2,HOST:3,HOST:0,HOST:4|1,");
    let on_loopback = on_loopback.replace("HOST", "localhost");
    for (name, text, complaint) in [
        ("node-0/node.toml", &*on_loopback, "correct /etc/hosts"),
        (
            "node-0/node.toml",
            &*elsewhere,
            "203.0.113.77 is not an address",
        ),
        (
            "node-0/node.toml",
            &SETTINGS.replace("HOST", "no..name"),
            "expected a name",
        ),
        ("node-0/node.toml", "cluster.membres = ''", "membres"),
        ("node-0/archive/0-0.rec", "", "expected a regular file"),
        ("node-0/service.env", "#PROGRAM=/bin/kv", "names no program"),
        ("node-0/service.env", "PROGRAM=kv", "an absolute path"),
        (
            "node-0/service.env",
            "PROGRAM=ROOT/kv # mine",
            "only letters",
        ),
        (
            "node-0/service.env",
            "export PROGRAM=ROOT/kv",
            "expected PROGRAM=",
        ),
        ("node-0/service.env", "\u{feff}PROGRAM=ROOT/kv", "\\u{feff}"),
        ("kv", "fn main() {}", "not a program for Linux"),
    ] {
        let machine = Machine::new();
        machine.write(name, text);
        machine.assert_refused(complaint);
    }
    let mut machine = Machine::new();
    machine.flags.program = None;
    machine.assert_refused("pass your program as --program FILE");
    for (name, complaint) in [
        ("service.env", "service.env: "),
        ("node.toml", "has neither"),
    ] {
        fs::remove_file(machine.flags.dir.join(name)).unwrap();
        machine.assert_refused(complaint);
    }
}

#[test]
fn the_program_is_the_one_that_systemd_would_run() {
    for text in [
        "\u{feff}# Set PROGRAM\r\nPROGRAM=ROOT/opt/bin/kv\r\n",
        " PROGRAM = \"ROOT/opt/bin/kv\" ",
        "PROGRAM=ROOT/other\nPROGRAM='ROOT/opt/bin/kv'\n; PROGRAM=x\nMY_PROGRAM=y",
    ] {
        let machine = Machine::new();
        machine.write("node-0/service.env", text);
        machine.install().unwrap();
        assert_eq!(machine.installed()["kv"].1, "#!first", "{text:?}");
    }
}

#[test]
fn only_keys_and_the_other_members_of_a_roster_change_without_a_restart() {
    let machine = Machine::new();
    let own = "0,127.0.0.1:1,127.0.0.1:2,127.0.0.1:3,127.0.0.1:0,127.0.0.1:4";
    let settings = format!("[cluster]\nmembers = \"{own}\"\n[membership]\nmode = \"roster\"\n");
    machine.write("node-0/node.toml", &settings);
    machine.install().unwrap();
    for (name, text, expected) in [
        ("trusted", "others".to_owned(), false),
        ("node-0.key", "new".to_owned(), false),
        (
            "node.toml",
            settings.replace(":4", ":4|1,b:1,b:2,b:3,b:0,b:4"),
            false,
        ),
        ("node.toml", settings.replace(":4", ":5"), true),
        ("node.toml", settings.clone() + "founder = 0\n", true),
        ("node.toml", settings.clone(), false),
        ("admins", "ann".to_owned(), true),
    ] {
        machine.write(&format!("node-0/{name}"), &text);
        let directory = NodeDirectory::read(&machine.flags.dir).unwrap();
        let files = directory.files(&machine.root.join("etc"), None).unwrap();
        assert_eq!(directory.needs_restart(&files).unwrap(), expected, "{text}");
    }
}

#[test]
#[cfg(feature = "encryption")]
fn an_outdated_trust_file_does_not_bring_a_revoked_key_back() {
    use crate::cli::commands::keys::{generate, new_authority};

    let mut machine = Machine::new();
    let trusted = new_authority().unwrap().trust_line();
    let revoked = generate("ann", "").unwrap().named();
    machine.write(
        "node-0/trusted",
        &format!("{trusted}\n@revoked {revoked}\n"),
    );
    machine.install().unwrap();
    machine.flags.replace = true;
    machine.write("node-0/trusted", &trusted);
    machine.assert_refused("revokes 1 keys, and the new one only 0");
    machine.write("node-0/trusted", &new_authority().unwrap().trust_line());
    machine.install().unwrap();
}
