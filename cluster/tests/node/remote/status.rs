//! Tests of `taranis cluster status`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use serde_json::Value;
use taranis_cluster::{
    demo::auction::Auction,
    node::{NodeBuilder, NodeSettings},
};
use taranis_runtime::{
    mem::Word64,
    scheduler::{Agents, Scheduler},
    signals::terminate,
    testing::{FreshDir, peer::Java, until},
};

use super::{ANN, Users, await_line, await_status, has, run, start_with, tool};
use crate::{
    backup_node::BackupNode,
    backups::members,
    harness::{LONG_TIMEOUTS, Nodes},
    hosts::Hosts,
    snapshots::{run_admin_command, take_snapshot},
};

/// If this process may create network namespaces, each node and the tool have their own.
#[test]
fn the_status_of_all_members_is_shown_during_a_disk_replacement_and_without_a_majority() {
    let hosts = Hosts::make("status", 4);
    let mut nodes = Nodes::configure("remote-status", hosts, 3, &LONG_TIMEOUTS);
    (0..3).for_each(|id| nodes.start_node(id));
    let leader = nodes.await_first_leader();
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    take_snapshot(&nodes, &[0, 1, 2], 0);
    let rows = await_status(&nodes, follower, "all are healthy", |rows| {
        let is_known = |row: &Value| row["last_contact_ms"].is_i64() && row["lag_bytes"] == 0;
        let has_snapshot = |row: &Value| row["snapshot_position"].as_i64() > Some(0);
        rows.iter()
            .all(|row| row["health"] == "ok" && is_known(row) && has_snapshot(row))
    });
    let roles = [leader, follower, other].map(|id| &rows[id]["role"]);
    assert_eq!(roles, ["LEADER", "FOLLOWER", "FOLLOWER"]);
    assert_eq!(rows[other]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(
        rows[leader]["commit_position"],
        rows[other]["snapshot_position"]
    );

    // A follower knows the leader's term and commit position, and when it last heard of it.
    let members = run_admin_command(&nodes, "members", &nodes.driver_dir(follower)).unwrap();
    let of_leader = members.lines().nth(1 + leader).unwrap();
    assert!(
        of_leader.contains(" yes ") && !of_leader.contains(" -1 "),
        "{members}"
    );

    let temporary = FreshDir::on_disk("remote-status-tool");
    let mut watch = tool(&nodes, other, "", "status --watch --json");
    watch.env("TMPDIR", temporary.path()).stdout(Stdio::piped());
    let mut watch = watch.spawn().unwrap();
    let mut updates = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut await_health = |nodes: &Nodes, health: &str| {
        nodes.until(health, || {
            let rows: Value = updates.next().unwrap().unwrap().parse().unwrap();
            (rows[other]["health"] == health).then_some(())
        });
    };
    await_health(&nodes, "ok");
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 1);
    // The watch outlives the member through which it began.
    nodes.kill(other);
    nodes.wipe(other);
    await_health(&nodes, "unreachable");
    nodes.start_node(other);
    await_health(&nodes, "ok");
    terminate(&mut watch).unwrap();
    assert!(watch.wait().unwrap().success());
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);

    (0..3).for_each(|id| nodes.kill(id));
    nodes.start_node(follower);
    await_status(&nodes, follower, "a lone member answers", |rows| {
        let health = [leader, follower, other].map(|id| &rows[id]["health"]);
        health == ["unreachable", "electing", "unreachable"]
    });
}

/// The silent member is Aeron's if Java is available, and otherwise one whose agent is disabled.
#[test]
fn a_member_that_does_not_answer_is_shown_as_the_others_report_it() {
    let settings = [&LONG_TIMEOUTS[..], &[("cluster", "rules = \"mixed\"")]].concat();
    let mut nodes = Nodes::configure("remote-silent", None, 2, &settings);
    start_with(&mut nodes, 0, "");
    let java = Java::new("tests/peers/MemberPeer.java");
    match java.argument(nodes.config(1).to_str().unwrap()).command() {
        Some(java) => nodes.spawn(1, java),
        None => start_with(&mut nodes, 1, "enabled = false"),
    }
    nodes.await_first_leader();
    await_status(&nodes, 0, "member 1 is in contact", |rows| {
        rows[1]["health"] == "no answer" && rows[1]["role"].is_string()
    });
}

#[test]
fn a_member_whose_agent_is_disabled_answers_nothing() {
    let mut nodes = Nodes::configure("remote-disabled", None, 1, &[]);
    start_with(&mut nodes, 0, "enabled = false");
    nodes.await_first_leader();
    let (_, error) = run(&nodes, tool(&nodes, 0, "", "status --timeout 2"), 1);
    has(&error, "no answer within");
}

/// A scheduler that counts the cycles since the admin agent last ran.
struct SinceAdmin(Word64);

impl Scheduler for SinceAdmin {
    fn run_cycle(&mut self, agents: &mut Agents<'_>) {
        for index in 0..agents.count() {
            let has_run = agents.run_if_ready(index).is_some();
            if agents.name(index) == "consensus-admin" {
                let cycles = if has_run {
                    0
                } else {
                    self.0.load_acquire() + 1
                };
                self.0.store_release(cycles);
            }
        }
    }
}

#[test]
fn the_admin_agent_is_not_run_while_it_has_no_requests() {
    let nodes = Nodes::configure("remote-unused", None, 1, &[]);
    let settings = NodeSettings::load(&[nodes.config(0).to_owned()], |_| None, &[]).unwrap();
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.add_archive(&settings).unwrap();
    builder
        .add_member(&settings, Some(Box::new(Auction::new())))
        .unwrap();
    let cycles = Word64::alone(0);
    let shared = cycles.clone();
    builder.set_scheduler(move || SinceAdmin(shared.clone()));
    let running = builder.run(&settings.process).unwrap();
    run(&nodes, tool(&nodes, 0, "", "status --wait --timeout 60"), 0);
    let before = cycles.load_acquire();
    until("the agent is skipped", || {
        (cycles.load_acquire() > before + 100).then_some(())
    });
    running.stop().unwrap();
}

#[test]
fn the_status_needs_a_password_if_clients_need_one() {
    let users = Users::new("remote-private");
    let clients = users.setting("clients");
    let more = [
        ("cluster", &*clients),
        ("archive", "control_channel_enabled = false"),
    ];
    let mut nodes = Nodes::configure("remote-private", None, 1, &more);
    start_with(&mut nodes, 0, &users.setting("admins"));
    nodes.await_first_leader();
    for (credentials, why, hint) in [
        ("", "needs a user", ""),
        ("node:guess", "password is wrong", ""),
        ("ann:secret ", "password is wrong", "ends with a space"),
    ] {
        let (table, error) = run(
            &nodes,
            tool(&nodes, 0, credentials, "status --timeout 60"),
            1,
        );
        assert_eq!(table, "");
        has(&error, why);
        has(&error, hint);
        await_line(&nodes, 0, &["admin login from", " at 127.0.0.1:", why]);
    }
    for credentials in [ANN, "node:members"] {
        let wait = tool(&nodes, 0, credentials, "status --wait --timeout 60");
        has(&run(&nodes, wait, 0).0, "  LEADER  ");
    }
    let (_, error) = run(&nodes, tool(&nodes, 0, "node:members", "snapshot"), 1);
    has(&error, "need the password of a user in admin.users");
    assert!(!nodes.log(0).contains("guess"));
}

#[test]
fn the_status_shows_each_backup_and_names_a_full_disk() {
    // Every disk has less free space than this.
    const FULL: (&str, &str) = ("archive", "low_storage_space_threshold = \"1000000g\"");
    let mut nodes = Nodes::start("remote-backups", 1, &[]);
    nodes.await_first_leader();
    let mut sound = BackupNode::start("remote-sound", &members(&nodes), &[]);
    let _full = BackupNode::start("remote-full", &members(&nodes), &[FULL]);
    let backup = |rows: &[Value], is_full: bool| {
        let mut all = rows[0]["backups"].as_array().unwrap().iter();
        all.find(|it| it["disk_full"] == is_full).cloned()
    };
    let rows = await_status(&nodes, 0, "both backups are shown", |rows| {
        backup(rows, true).is_some() && backup(rows, false).is_some_and(|it| it["lag_bytes"] == 0)
    });
    assert_eq!(rows[0]["disk_full"], false);
    let (text, _) = run(&nodes, tool(&nodes, 0, "", "status"), 0);
    has(&text, "\nbackup on 127.0.0.1: lag 0, contact ");
    has(&text, " ago; its disk is full (");

    sound.kill();
    await_status(&nodes, 0, "the silence shows", |rows| {
        backup(rows, false).is_some_and(|it| it["last_contact_ms"].as_i64() > Some(1_000))
    });

    nodes.terminate(0);
    let config = fs::read_to_string(nodes.config(0)).unwrap();
    let config = config.replace("[archive]\n", &format!("[archive]\n{}\n", FULL.1));
    fs::write(nodes.config(0), config).unwrap();
    nodes.start_node(0);
    let rows = await_status(&nodes, 0, "the member's disk is full", |rows| {
        rows[0]["disk_full"] == true
    });
    has(rows[0]["detail"].as_str().unwrap(), "its disk is full");
}
