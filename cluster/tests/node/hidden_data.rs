//! The evidence that a member has had data survives the mistakes that hide its data (09 §19.4 A).

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{
    harness::Nodes,
    identity::{await_line, members_line},
};

/// A lone member whose directories depend on where it runs, or on where its settings are.
struct Member {
    nodes: Nodes,
    root: PathBuf,
    members: String,
}

impl Member {
    fn new(test: &str) -> Self {
        let nodes = Nodes::configure(test, None, 1, &[]);
        let config = fs::read_to_string(nodes.config(0)).unwrap();
        let members = members_line(&config).split('"').nth(1).unwrap().to_owned();
        let root = nodes.cluster_dir(0).with_file_name("root");
        for name in ["first", "second"] {
            fs::create_dir_all(root.join(name)).unwrap();
        }
        Self {
            nodes,
            root,
            members,
        }
    }

    /// Writes a settings file with this heading, whose directories begin with `prefix`.
    fn write_settings(&self, name: &str, heading: &str, prefix: &str) {
        let members = &self.members;
        let text = format!(
            "{heading}\n[archive]\ndir = '{prefix}archive'\n[cluster]\ndir = '{prefix}cluster'\nmembers = '{members}'\n"
        );
        fs::write(self.root.join(name), text).unwrap();
    }

    /// Starts the member in a working directory, with a state directory.
    fn start(&mut self, working_dir: &str, state_dir: &Path, arguments: &[&str]) {
        let mut command = self.nodes.command(0);
        command
            .env_clear()
            .env("XDG_STATE_HOME", self.root.join(state_dir));
        command.current_dir(self.root.join(working_dir));
        command.args(["--log-level", "info", "node", "--aeron-dir"]);
        command.arg(self.nodes.driver_dir(0)).args(arguments);
        for key in [
            "driver.term_buffer_length",
            "driver.ipc_term_buffer_length",
            "archive.segment_file_length",
        ] {
            command.arg(format!("--set={key}=1m"));
        }
        command.arg("--set=cluster.service=auction");
        command.arg("--set=cluster.log_channel=aeron:udp?term-length=1m");
        self.nodes.spawn(0, command);
    }

    fn serves(&mut self) {
        self.nodes.await_first_leader();
        self.nodes.terminate(0);
    }

    fn waits(&mut self, cause: &str) {
        await_line(&self.nodes, 0, &[cause]);
        await_line(&self.nodes, 0, &["`taranis cluster accept-loss`"]);
        assert!(!self.nodes.has_settled(0));
        self.nodes.terminate(0);
    }
}

/// A state directory that cannot be created.
const NOWHERE: &str = "/dev/null/state";

#[test]
fn a_member_with_properties_founds_nothing_in_another_working_directory() {
    let mut member = Member::new("hidden-properties");
    let text = format!("aeron.cluster.members={}\n", member.members);
    fs::write(member.root.join("node.properties"), text).unwrap();
    member.start("first", NOWHERE.as_ref(), &["../node.properties"]);
    member.serves();
    member.start("second", NOWHERE.as_ref(), &["../node.properties"]);
    member.waits("shows that it has had a cluster");
}

#[test]
fn a_member_founds_nothing_with_a_new_copy_of_its_settings_unless_its_data_is_deleted() {
    let mut member = Member::new("hidden-copy");
    let start = |member: &mut Member, directory: &str| {
        let file = format!("{directory}/node.toml");
        member.write_settings(&file, "", "$CONFIG_DIR/");
        member.start(".", "state".as_ref(), &["--config", &file]);
    };
    start(&mut member, "first");
    member.serves();
    start(&mut member, "second");
    member.waits("shows that it has had a cluster");
    start(&mut member, "first");
    member.serves();
    for name in ["first", "second"] {
        fs::remove_dir_all(member.root.join(name)).unwrap();
    }
    fs::create_dir(member.root.join("second")).unwrap();
    start(&mut member, "second");
    member.serves();
}

#[test]
fn a_member_whose_earlier_runs_may_have_left_no_evidence_founds_only_with_bootstrap() {
    let mut member = Member::new("hidden-no-place");
    let heading = "# Relative paths begin in the node's working directory.";
    member.write_settings("old.toml", heading, "");
    let members = format!("--set=cluster.members={}", member.members);
    for (working_dir, state_dir, settings, cause) in [
        (
            "first",
            NOWHERE,
            &*members,
            "no writable membership.identity_dir",
        ),
        (
            "second",
            "state",
            "--config=../old.toml",
            "from release 0.1",
        ),
    ] {
        member.start(working_dir, state_dir.as_ref(), &[settings]);
        member.waits(cause);
        let arguments = [settings, "--set=cluster.bootstrap=true"];
        member.start(working_dir, state_dir.as_ref(), &arguments);
        member.serves();
    }
}
