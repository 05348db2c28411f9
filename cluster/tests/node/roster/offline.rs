//! Tests of turning the roster on and off, and of recovering a cluster with offline commands.

use std::{fs, path::PathBuf, process::Command};

use serde_json::Value;

use super::{Cluster, ROSTER, rows, run};
use crate::{
    backup_node::BackupNode,
    harness::LONG_TIMEOUTS,
    identity::{await_identity, record_in},
    restart::restart_all,
};

/// Returns the files of a node that offline commands write.
fn files(cluster: &Cluster, id: usize) -> Vec<Option<Vec<u8>>> {
    let (own, archive) = (cluster.nodes.cluster_dir(id), cluster.nodes.archive_dir(id));
    let names = ["node-state.dat", "member-record.dat"];
    let mut paths: Vec<PathBuf> = names.iter().map(|name| own.join(name)).collect();
    paths.push(archive.join(names[1]));
    paths.iter().map(|path| fs::read(path).ok()).collect()
}

/// Returns a command that takes a node's cluster directory.
fn on_files(cluster: &Cluster, id: usize, words: &str) -> Command {
    let mut command = cluster.tool(id, words);
    command.arg("--dir").arg(cluster.nodes.cluster_dir(id));
    command
}

fn recovery_plan(cluster: &Cluster, id: usize) -> Value {
    let mut command = on_files(cluster, id, "recovery-plan");
    command
        .arg("--archive-dir")
        .arg(cluster.nodes.archive_dir(id));
    rows(command).unwrap().remove(0)
}

#[test]
fn the_roster_is_turned_on_in_a_static_cluster_and_off_again() {
    const BOTH: [usize; 2] = [0, 1];
    let mut cluster = Cluster::configure("roster-on-off", None, 3, &BOTH, &LONG_TIMEOUTS);
    for id in BOTH {
        cluster.set(id, &BOTH, "");
        cluster.nodes.start_node(id);
    }
    let identity = await_identity(&cluster.nodes, &BOTH);
    cluster.bid(0, 5);
    let setting = "`membership.mode = \"roster\"`";
    cluster.expect(cluster.local(0, "add #2"), 1, setting);
    cluster.expect(cluster.remote(&[0], "add #2"), 1, "the members are static");

    let restart = |cluster: &mut Cluster, id: usize| {
        cluster.nodes.kill(id);
        cluster.set(id, &BOTH, ROSTER);
        cluster.nodes.start_node(id);
    };
    let follower = 1 - cluster.nodes.await_leader();
    restart(&mut cluster, follower);
    cluster.eventually(cluster.local(follower, "add #2"), 1, setting);
    restart(&mut cluster, 1 - follower);
    cluster.await_roles(&BOTH, &[]);
    assert_eq!(await_identity(&cluster.nodes, &BOTH), identity);
    restart_all(&mut cluster.nodes);
    cluster.eventually(cluster.local(0, "add #2"), 0, "learners [2]");
    cluster.nodes.start_node(2);
    cluster.await_roles(&BOTH, &[2]);

    let in_use = format!("in use by pid {}", cluster.nodes.pid(0));
    for command in ["static", "force --accept-loss"] {
        cluster.expect(cluster.offline(0, command), 1, &in_use);
    }
    (0..3).for_each(|id| cluster.nodes.kill(id));
    cluster.expect(cluster.offline(2, "static"), 1, "member 2 is no voter");
    let before = files(&cluster, 0);
    cluster.set(0, &[1, 2], "");
    cluster.expect(
        cluster.offline(0, "static"),
        1,
        "expected the roster's voters",
    );
    cluster.set(0, &BOTH, "");
    cluster.nodes.start_node(0);
    assert!(
        cluster
            .nodes
            .await_end(0)
            .contains("taranis cluster static")
    );
    assert_eq!(files(&cluster, 0), before);

    for id in BOTH {
        cluster.expect(cluster.offline(id, "static"), 0, "is static\n");
        cluster.expect(cluster.offline(id, "static"), 0, "is static already");
        cluster.set(id, &BOTH, "");
        cluster.nodes.start_node(id);
    }
    cluster.bid(0, 5);
    for id in BOTH {
        cluster.await_bids(id, 11);
    }
    assert_eq!(await_identity(&cluster.nodes, &BOTH), identity);
    restart_all(&mut cluster.nodes);
}

#[test]
fn a_learner_is_forced_and_an_old_voter_that_returns_is_named_and_not_counted() {
    let mut cluster = Cluster::configure("roster-force", None, 2, &[0], &LONG_TIMEOUTS);
    cluster.set(0, &[], ROSTER);
    cluster.name_founder(0);
    (0..2).for_each(|id| cluster.nodes.start_node(id));
    cluster.await_line(0, &["has the roster"]);
    cluster.eventually(cluster.local(0, "add #1"), 0, "learners [1]");
    let old = await_identity(&cluster.nodes, &[0, 1]);
    cluster.bid(0, 5);
    cluster.await_bids(1, 5);
    let kept = cluster.nodes.auction(1).unwrap();
    cluster.nodes.kill(1);
    cluster.bid(0, 5);
    cluster.nodes.kill(0);

    let (voter, learner) = (recovery_plan(&cluster, 0), recovery_plan(&cluster, 1));
    let end = |plan: &Value| plan["log_end_position"].as_i64().unwrap();
    assert!(
        end(&voter) > end(&learner) && end(&learner) >= kept.position,
        "{voter} {learner}"
    );
    assert_eq!(learner["roster"][1]["votes"], false);
    assert_eq!(learner["roster"][1]["identity"], old);
    let bundle = cluster.nodes.config(1).with_extension("tar");
    let mut command = cluster.nodes.command(1);
    command
        .args(["debug-bundle", "--config"])
        .arg(cluster.nodes.config(1));
    command.arg("--output").arg(&bundle);
    cluster.expect(command, 0, "");
    assert!(String::from_utf8_lossy(&fs::read(bundle).unwrap()).contains("member=learner learner"));

    let before = files(&cluster, 1);
    let dropped = format!("dropped members        0 ({})", cluster.ingress(0));
    let text = cluster.expect(cluster.offline(1, "force"), 1, &dropped);
    assert!(
        text.contains(&old) && text.contains("--accept-loss"),
        "{text}"
    );
    assert_eq!(files(&cluster, 1), before);
    cluster.expect(cluster.offline(1, "force --accept-loss"), 0, &dropped);
    cluster.nodes.start_node(1);
    // Its settings list member 0 too.
    cluster.eventually(
        cluster.remote(&[1], "status"),
        0,
        "`taranis cluster remove 0`",
    );
    cluster.expect(
        cluster.remote(&[1], "status"),
        0,
        "no client is admitted yet",
    );
    cluster.eventually(cluster.local(1, "remove 0"), 0, "voters [1]");
    cluster.await_roles(&[1], &[]);
    cluster.await_bids(1, kept.count);
    assert_eq!(cluster.nodes.auction(1), Some(kept));
    let new = await_identity(&cluster.nodes, &[1]);
    assert_ne!(new, old);

    cluster.eventually(cluster.local(1, "add #0"), 0, "learners [0]");
    cluster.nodes.start_node(0);
    (0..2).for_each(|id| cluster.await_line(id, &[&old, &new]));
    cluster.expect(
        cluster.local(1, "promote 0"),
        1,
        "has never been in contact",
    );
    cluster.nodes.kill(0);
    cluster.nodes.wipe(0);
    cluster.nodes.start_node(0);
    cluster.await_roles(&[1], &[0]);
    cluster.await_bids(0, kept.count);
    assert_eq!(cluster.nodes.auction(0), Some(kept));
    restart_all(&mut cluster.nodes);
}

#[test]
fn a_cluster_with_a_roster_is_seeded_and_is_restored_from_its_backup() {
    let mut cluster = Cluster::configure("roster-restore", None, 1, &[0], &LONG_TIMEOUTS);
    cluster.found(&[0]);
    cluster.bid(0, 5);
    cluster.expect(cluster.local(0, "shutdown"), 0, "");
    cluster.nodes.await_good_end(0);
    let mut seed = cluster.tool(0, "seed");
    seed.arg("--config").arg(cluster.nodes.config(0));
    cluster.expect(seed, 0, "");
    cluster.nodes.start_node(0);
    cluster.await_roles(&[0], &[]);
    cluster.bid(0, 5);
    cluster.await_bids(0, 10);
    let kept = cluster.nodes.auction(0).unwrap();

    let members = format!("members = \"{}\"", cluster.entries[0]);
    let mut backup = BackupNode::start("roster-restore", &members, &[]);
    backup.await_position(kept.position);
    backup.terminate();
    cluster.nodes.kill(0);
    fs::remove_file(cluster.nodes.cluster_dir(0).join("recording.log")).unwrap();
    for command in ["force --accept-loss", "static"] {
        cluster.expect(cluster.offline(0, command), 1, "copy a backup's data");
    }
    backup.restore(&cluster.nodes.data_dirs(0));
    cluster.expect(cluster.offline(0, "force --accept-loss"), 0, "only member");
    cluster.nodes.start_node(0);
    cluster.await_roles(&[0], &[]);
    cluster.await_bids(0, kept.count);
    assert_eq!(cluster.nodes.auction(0), Some(kept));
    restart_all(&mut cluster.nodes);
}

#[test]
fn a_forgotten_founder_is_reported_and_can_be_named_later_and_a_founder_lists_missing_members() {
    let mut cluster = Cluster::configure("roster-forgotten", None, 2, &[0, 1], &[]);
    cluster.nodes.start_node(0);
    cluster.await_line(0, &["set membership.founder"]);
    cluster.nodes.terminate(0);
    cluster.expect(cluster.offline(0, "set-aside"), 0, "");
    cluster.name_founder(0);
    cluster.nodes.start_node(0);
    cluster.await_line(0, &["founds its cluster once the members [1] run"]);
    cluster.nodes.start_node(1);
    cluster.await_roles(&[0, 1], &[]);
    restart_all(&mut cluster.nodes);

    // A node that has only lost its roster still has a cluster, and makes itself blank.
    (0..2).for_each(|id| cluster.nodes.kill(id));
    cluster.expect(cluster.offline(1, "rejoin"), 0, "caught up");
    cluster.nodes.start_node(1);
    let is_blank = || record_in(&cluster.nodes.cluster_dir(1)).contains("standing=blank");
    cluster
        .nodes
        .until("it is blank", || is_blank().then_some(()));
    // So it proposes none, even as a founder.
    cluster.nodes.kill(1);
    cluster.name_founder(1);
    cluster.nodes.start_node(1);
    cluster.await_line(1, &["no member of a cluster has answered"]);
    assert!(record_in(&cluster.nodes.cluster_dir(1)).contains("standing=blank"));
}

#[test]
fn init_config_names_one_founder_in_the_settings_of_all_members() {
    let dir = taranis_runtime::testing::FreshDir::on_disk("roster-init-config");
    let taranis = |words: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_taranis"));
        run(command.args(words.split(' ')).current_dir(dir.path()))
    };
    let written = taranis("cluster init-config --roster --hosts 127.0.0.1,127.0.0.1,127.0.0.1");
    assert!(written.text.contains("start all members"), "{written:?}");
    for id in 0..3 {
        let printed = taranis(&format!("node --config node-{id}.toml --print-config"));
        assert!(printed.text.contains("\nfounder = 0\n"), "{printed:?}");
    }
}
