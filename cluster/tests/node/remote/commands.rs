//! Tests of admin commands over the network, and of their progress.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use taranis_transport::counters::type_id;

use super::{ANN, Users, await_line, await_status, has, run, start_with, tool};
use crate::{
    backup_node::BackupNode,
    backups::members,
    harness::{LONG_TIMEOUTS, Nodes},
    snapshots::taken,
};

fn start(test: &str, count: usize, users: &Users, more: &[(&str, &str)]) -> Nodes {
    let mut nodes = Nodes::configure(test, None, count, more);
    (0..count).for_each(|id| start_with(&mut nodes, id, &users.setting("admins")));
    nodes
}

#[test]
fn an_admin_commands_the_cluster_through_any_member_and_the_leader_logs_it() {
    let users = Users::new("remote-commands");
    let mut nodes = start("remote-commands", 3, &users, &LONG_TIMEOUTS);
    let leader = nodes.await_first_leader();
    let via = (leader + 1) % 3;
    let as_ann = |words: &str, status| run(&nodes, tool(&nodes, via, ANN, words), status);

    has(
        &run(&nodes, tool(&nodes, via, "", "snapshot"), 1).1,
        "SNAPSHOT is refused",
    );
    let refusal = ["SNAPSHOT from an anonymous user at 127.0.0.1:", "refused"];
    await_line(&nodes, leader, &refusal);
    has(
        &run(&nodes, tool(&nodes, via, "ann:guess", "snapshot"), 1).1,
        "login refused",
    );
    await_line(&nodes, via, &["login from user \"ann\"", "refused"]);

    let password = users.0.join("password");
    fs::write(&password, "secret\r\n").unwrap();
    let mut snapshot = tool(&nodes, via, "", "snapshot --user ann");
    snapshot.arg("--password-file").arg(password);
    has(
        &run(&nodes, snapshot, 0).0,
        "the cluster has taken a snapshot",
    );
    assert_eq!(taken(&nodes, leader), 1);
    await_line(
        &nodes,
        leader,
        &["SNAPSHOT from user \"ann\" at 127.0.0.1:", "done"],
    );

    has(
        &as_ann("resume", 1).1,
        "is ACTIVE, and needs to be SUSPENDED",
    );
    await_line(&nodes, leader, &["RESUME from user \"ann\"", "failed"]);
    has(
        &as_ann("suspend --json", 0).0,
        "{\"done\": \"the cluster is suspended",
    );
    await_status(&nodes, via, "the leader is suspended", |rows| {
        rows[leader]["health"] == "suspended"
    });
    has(&as_ann("resume", 0).0, "the cluster has resumed");

    has(&as_ann("transfer --to 7", 1).1, "there is no such member");
    has(&as_ann("transfer --from 7", 1).1, "there is no member 7");
    let (unchanged, _) = as_ann(&format!("transfer --from {via}"), 0);
    assert_eq!(unchanged, format!("member {leader} leads\n"));
    // On a busy machine a transfer can fail, and another member can be elected.
    nodes.until("the leadership is transferred", || {
        let from = nodes.await_first_leader();
        let to = (from + 1) % 3;
        let mut transfer = tool(
            &nodes,
            via,
            ANN,
            &format!("transfer --from {from} --to {to}"),
        );
        let output = transfer.output().unwrap();
        output.status.success().then(|| {
            assert_eq!(output.stdout, format!("member {to} leads\n").as_bytes());
            assert_eq!(nodes.await_first_leader(), to);
        })
    });

    let leader = nodes.await_first_leader();
    has(&as_ann("shutdown", 0).0, "the cluster has ended");
    (0..3).for_each(|id| nodes.await_good_end(id));
    has(&nodes.log(leader), "done: the cluster has ended");
}

#[test]
fn commands_are_off_until_a_user_is_configured() {
    let nodes = Nodes::start("remote-off", 1, &[]);
    nodes.await_first_leader();
    has(
        &run(&nodes, tool(&nodes, 0, ANN, "shutdown"), 1).1,
        "are off; set admin.users",
    );
    await_line(&nodes, 0, &["SHUTDOWN from user \"ann\"", "refused"]);
    assert_eq!(nodes.counter(0, type_id::CONSENSUS_MODULE_STATE), Some(1));
    for (credentials, words, fault) in [
        ("", "snapshot --dir elsewhere", "cannot be used with"),
        ("", "status --endpoints host", "expected HOST:PORT"),
        ("", "status --user ann", "there is no terminal"),
        ("secret", "status", "expected NAME:PASSWORD"),
    ] {
        has(
            &run(&nodes, tool(&nodes, 0, credentials, words), 2).1,
            fault,
        );
    }
}

/// The node's thread stops with its driver, which must still deliver the result.
#[test]
fn a_node_on_one_thread_confirms_its_shutdown() {
    let users = Users::new("remote-one-core");
    let mode = [("process", "threading_mode = \"ONE_CORE\"")];
    let mut nodes = start("remote-one-core", 1, &users, &mode);
    nodes.await_first_leader();
    has(
        &run(&nodes, tool(&nodes, 0, ANN, "shutdown"), 0).0,
        "the cluster has ended",
    );
    nodes.await_good_end(0);
}

/// Without a majority nothing is committed, so every operation here takes long.
#[test]
fn long_operations_show_their_progress_on_standard_error() {
    let users = Users::new("remote-progress");
    let timeouts = [
        ("cluster", "leader_heartbeat_timeout = \"60s\""),
        ("cluster", "startup_canvass_timeout = \"120s\""),
    ];
    let mut nodes = start("remote-progress", 2, &users, &timeouts);
    let leader = nodes.await_first_leader();
    nodes.kill(1 - leader);
    let mut local = nodes.client_command();
    local.args(["cluster", "snapshot", "--timeout", "60", "--dir"]);
    local.arg(nodes.driver_dir(leader));
    let waiting = [
        (local, "SNAPSHOT is in progress".to_owned()),
        (
            tool(&nodes, leader, "", "status --wait --timeout 60"),
            format!("member {} (unreachable)", 1 - leader),
        ),
    ];
    let children = waiting.map(|(mut command, expected)| {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        (command.spawn().unwrap(), expected)
    });
    for (mut child, expected) in children {
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let found = lines.find(|line| line.as_ref().unwrap().ends_with(&expected));
        taranis_runtime::signals::terminate(&mut child).unwrap();
        assert_eq!(child.wait_with_output().unwrap().stdout, b"");
        assert!(found.unwrap().unwrap().starts_with('['));
    }

    nodes.kill(leader);
    let backup = BackupNode::start("remote-progress", &members(&nodes), &[]);
    let await_text = |nodes: &Nodes, text| {
        nodes.until(text, || backup.log().contains(text).then_some(()));
    };
    await_text(&nodes, " s] waiting for a member\n");
    (0..2).for_each(|id| nodes.start_node(id));
    await_text(&nodes, "the backup follows the cluster's log\n");
}
