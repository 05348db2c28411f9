//! Tests of the cluster identity, an id that each member stores in its cluster and archive
//! directories to detect mismatched directories and settings (09 §19.4 I).

use std::{fs, path::Path, process::Output};

use taranis_runtime::testing::until;

use crate::{
    backup_node::{BackupNode, restore},
    harness::{DataDirs, Nodes},
    restart::restart_all,
};

/// Returns the text of the newest version in a directory's member record, or none if there is no record.
pub(crate) fn record_in(directory: &Path) -> String {
    let file = fs::read(directory.join("member-record.dat")).unwrap_or_default();
    let text = String::from_utf8_lossy(&file);
    let sequence = |it: &&str| value_in(it, "sequence=")?.parse::<u64>().ok();
    let newest = text
        .split('\0')
        .filter(|it| it.contains("\ncrc32="))
        .max_by_key(sequence);
    newest.unwrap_or_default().to_owned()
}

/// Returns the rest of the first line that begins with `key`.
pub(crate) fn value_in<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|it| it.strip_prefix(key))
}

/// Returns the confirmed identity in a directory's member record.
fn identity_in(directory: &Path) -> Option<String> {
    let text = record_in(directory);
    let identity = value_in(&text, "identity=")?;
    text.contains("state=confirmed")
        .then(|| identity.to_owned())
}

/// Waits until both directories of these members hold an identity, and checks that it is the same.
pub(crate) fn await_identity(nodes: &Nodes, ids: &[usize]) -> String {
    let all: Vec<String> = nodes.until("the members have stored an identity", || {
        let directories = |id: &usize| [nodes.cluster_dir(*id), nodes.archive_dir(*id)];
        let directories = ids.iter().flat_map(directories);
        directories.map(|it| identity_in(&it)).collect()
    });
    assert!(all.iter().all(|it| *it == all[0]), "{all:?}");
    all[0].clone()
}

/// Waits until a line of the member's log contains all of these texts.
pub(crate) fn await_line(nodes: &Nodes, id: usize, texts: &[&str]) {
    nodes.until(&format!("member {id} logs {texts:?}"), || {
        let has_all = |line: &str| texts.iter().all(|text| line.contains(text));
        nodes.log(id).lines().any(has_all).then_some(())
    });
}

/// Runs a subcommand of `taranis cluster` with a stopped member's settings.
fn output_of_stopped(nodes: &Nodes, id: usize, subcommand: &str) -> Output {
    let mut command = nodes.command(id);
    command
        .arg("cluster")
        .args(subcommand.split(' '))
        .arg("--config");
    command.arg(nodes.config(id)).output().unwrap()
}

fn run_stopped(nodes: &Nodes, id: usize, subcommand: &str) {
    let output = output_of_stopped(nodes, id, subcommand);
    assert!(output.status.success(), "{output:?}");
}

pub(crate) fn members_line(config: &str) -> &str {
    let mut lines = config.lines();
    lines.find(|line| line.starts_with("members")).unwrap()
}

#[test]
fn a_member_of_another_cluster_is_named_by_both_sides_and_a_wiped_one_joins() {
    let mut nodes = Nodes::start("node-identity", 3, &[]);
    let ours = await_identity(&nodes, &[0, 1, 2]);
    let stranger = (nodes.await_first_leader() + 1) % 3;
    let others = [(stranger + 1) % 3, (stranger + 2) % 3];

    // Turn one member into a stranger: wipe it and let it list only itself, so that it founds a
    // cluster of its own.
    nodes.kill(stranger);
    nodes.make_new(stranger);
    let config = fs::read_to_string(nodes.config(stranger)).unwrap();
    let line = members_line(&config);
    let all = line.split('"').nth(1).unwrap();
    let alone = config.replace(all, all.split('|').nth(stranger).unwrap());
    fs::write(nodes.config(stranger), alone).unwrap();
    nodes.start_node(stranger);
    let theirs = await_identity(&nodes, &[stranger]);
    nodes.until("the stranger leads its own cluster", || {
        nodes.has_settled(stranger).then_some(())
    });
    assert_ne!(theirs, ours);
    await_line(&nodes, stranger, &["has the ids 0,1,2 in cluster.members"]);

    nodes.kill(stranger);
    fs::write(nodes.config(stranger), &config).unwrap();
    nodes.start_node(stranger);
    assert!(nodes.await_end(stranger).contains("accept-members"));
    run_stopped(&nodes, stranger, "accept-members");
    nodes.start_node(stranger);
    for id in 0..3 {
        await_line(&nodes, id, &[&ours, &theirs, "messages are dropped"]);
    }
    assert!(!nodes.has_settled(stranger));
    nodes.until("the others have a leader", || {
        others.iter().all(|id| nodes.has_settled(*id)).then_some(())
    });

    nodes.kill(stranger);
    nodes.wipe(stranger);
    nodes.start_node(stranger);
    assert_eq!(await_identity(&nodes, &[0, 1, 2]), ours);
    nodes.until("the member has joined", || {
        nodes.has_settled(stranger).then_some(())
    });
    restart_all(&mut nodes);
}

#[test]
fn a_member_exits_when_its_files_are_deleted_and_begins_anew_only_once_that_is_accepted() {
    let mut nodes = Nodes::start("node-deleted", 1, &[]);
    nodes.await_first_leader();
    let (former, archive) = (await_identity(&nodes, &[0]), nodes.archive_dir(0));
    fs::rename(&archive, archive.with_extension("aside")).unwrap();
    let log = nodes.await_end(0);
    let is_named =
        |it: &str| it.contains(archive.to_str().unwrap()) && it.contains("deleted, moved");
    assert!(log.lines().any(is_named), "{log}");

    start_and_accept_loss(&mut nodes, &[0]);
    nodes.await_first_leader();
    nodes.until("the identity is new", || {
        (await_identity(&nodes, &[0]) != former).then_some(())
    });
}

/// Starts members that lack data, accepts that loss once they have found it, and starts them again.
pub(crate) fn start_and_accept_loss(nodes: &mut Nodes, ids: &[usize]) {
    ids.iter().for_each(|id| nodes.start_node(*id));
    for id in ids {
        await_line(nodes, *id, &["`taranis cluster accept-loss`"]);
    }
    for id in ids {
        nodes.terminate(*id);
        run_stopped(nodes, *id, "accept-loss");
    }
    ids.iter().for_each(|id| nodes.start_node(*id));
}

/// The acceptance would otherwise cover a later mistake.
#[test]
fn a_member_that_lacks_nothing_accepts_no_loss() {
    let mut nodes = Nodes::start("node-whole", 1, &[]);
    nodes.await_first_leader();
    nodes.terminate(0);
    let output = output_of_stopped(&nodes, 0, "accept-loss");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        text.contains("has not found any data missing"),
        "{output:?}"
    );
    assert_eq!(output.status.code(), Some(1));

    let archive = nodes.archive_dir(0);
    fs::rename(&archive, archive.with_extension("aside")).unwrap();
    nodes.start_node(0);
    await_line(&nodes, 0, &["`taranis cluster accept-loss`"]);
}

#[test]
fn a_survivor_that_drops_a_majority_must_accept_the_loss_and_becomes_another_cluster() {
    let mut nodes = Nodes::start("node-survivor", 3, &[]);
    nodes.await_first_leader();
    let former = await_identity(&nodes, &[0, 1, 2]);
    (0..3).for_each(|id| nodes.kill(id));
    let config = fs::read_to_string(nodes.config(0)).unwrap();
    let all = members_line(&config).split('"').nth(1).unwrap();
    fs::write(
        nodes.config(0),
        config.replace(all, all.split('|').next().unwrap()),
    )
    .unwrap();
    let before = record_in(&nodes.cluster_dir(0));
    let refused = output_of_stopped(&nodes, 0, "accept-members");
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(
        text.contains("1,2 are a majority") && text.contains("--accept-loss"),
        "{text}"
    );
    assert_eq!(
        (refused.status.code(), record_in(&nodes.cluster_dir(0))),
        (Some(1), before)
    );

    run_stopped(&nodes, 0, "accept-members --accept-loss");
    (0..3).for_each(|id| nodes.start_node(id));
    nodes.until("both parts have a leader", || {
        (0..3).all(|id| nodes.has_settled(id)).then_some(())
    });
    assert_eq!(await_identity(&nodes, &[1, 2]), former);
    assert_ne!(await_identity(&nodes, &[0]), former);
}

#[test]
fn dropping_one_member_after_the_other_needs_an_accepted_loss() {
    let mut nodes = Nodes::start("node-two-steps", 3, &[]);
    nodes.await_first_leader();
    (0..3).for_each(|id| nodes.kill(id));
    let config = fs::read_to_string(nodes.config(0)).unwrap();
    let all = members_line(&config).split('"').nth(1).unwrap();
    let entries = Vec::from_iter(all.split('|'));
    for (kept, command, code) in [
        (2, "accept-members --accept-loss", 0),
        (1, "accept-members", 1),
    ] {
        let listed = config.replace(all, &entries[..kept].join("|"));
        fs::write(nodes.config(0), listed).unwrap();
        let output = output_of_stopped(&nodes, 0, command);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

fn swap(one: &Path, other: &Path) {
    let aside = one.with_extension("aside");
    for (from, to) in [(one, &*aside), (other, one), (&*aside, other)] {
        fs::rename(from, to).unwrap();
    }
}

#[test]
fn swapped_directories_and_the_archive_of_another_member_are_refused() {
    let mut nodes = Nodes::start("node-swapped", 2, &[]);
    nodes.await_first_leader();
    let identity = await_identity(&nodes, &[0, 1]);
    (0..2).for_each(|id| nodes.kill(id));

    let (archive, cluster) = (nodes.archive_dir(0), nodes.cluster_dir(0));
    for (other, cause) in [
        (cluster, "the two settings are swapped"),
        (nodes.archive_dir(1), "belongs to member 1"),
    ] {
        swap(&archive, &other);
        nodes.start_node(0);
        let log = nodes.await_end(0);
        assert!(log.contains(cause), "{log}");
        swap(&archive, &other);
    }

    (0..2).for_each(|id| nodes.start_node(id));
    nodes.await_first_leader();
    assert_eq!(await_identity(&nodes, &[0, 1]), identity);
}

#[test]
fn a_backup_refuses_another_cluster_and_restores_one_with_a_new_identity() {
    let mut nodes = Nodes::start("node-identity-copy", 1, &[]);
    let identity = await_identity(&nodes, &[0]);
    let config = fs::read_to_string(nodes.config(0)).unwrap();
    let mut backup = BackupNode::start("node-identity-copy", members_line(&config), &[]);
    backup.await_position(1);
    let (archive, cluster) = (backup.archive_dir(), backup.cluster_dir());
    for directory in [&archive, &cluster] {
        let stored = until("the backup has an identity", || identity_in(directory));
        assert_eq!(stored, identity);
    }
    backup.terminate();

    nodes.kill(0);
    nodes.make_new(0);
    nodes.start_node(0);
    let other = await_identity(&nodes, &[0]);
    backup.start_again();
    until("the backup names both clusters", || {
        let log = backup.log();
        (log.contains(&other) && log.contains(&identity)).then_some(())
    });
    backup.terminate();

    nodes.kill(0);
    restore(&DataDirs { archive, cluster }, &nodes.data_dirs(0));
    nodes.start_node(0);
    nodes.await_first_leader();
    let restored = await_identity(&nodes, &[0]);
    assert!(restored != identity && restored != other, "{restored}");
    restart_all(&mut nodes);
}
