//! Tests of the commands that change the members of a running cluster, and of their refusals.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Stdio,
};

use super::{Cluster, ROSTER, rows};
use crate::{
    harness::{LONG_TIMEOUTS, free_ports},
    restart::restart_all,
};

/// Returns the response to an HTTP request.
fn get(port: u16, path: &str) -> Option<String> {
    let (mut stream, mut text) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
    stream.read_to_string(&mut text).ok().map(|_| text)
}

/// Starts a node that serves its metrics, and returns their port.
fn start_with_metrics(cluster: &mut Cluster, id: usize) -> u16 {
    let (port, path) = (free_ports(1)[0], cluster.nodes.config(id));
    let line = format!("[process]\nmetrics_endpoint = \"127.0.0.1:{port}\"\n");
    let config = fs::read_to_string(path).unwrap();
    fs::write(path, config.replace("[process]\n", &line)).unwrap();
    cluster.nodes.start_node(id);
    port
}

fn await_served(cluster: &Cluster, port: u16, path: &str, parts: &[&str]) {
    cluster.nodes.until(&format!("{path} has {parts:?}"), || {
        get(port, path).filter(|text| parts.iter().all(|part| text.contains(part)))
    });
}

#[test]
fn a_learner_is_added_shown_promoted_demoted_and_removed_through_a_local_member() {
    let mut cluster = Cluster::configure("roster-local", None, 2, &[0], &LONG_TIMEOUTS);
    cluster.found(&[0]);
    cluster.bid(0, 5);
    let port = start_with_metrics(&mut cluster, 1);
    await_served(&cluster, port, "/readyz", &[" 503 ", "not in the roster"]);

    let taken = cluster.entries[0].replacen("0,", "7,", 1);
    let other = cluster.entries[1].replacen("1,", "0,", 1);
    for (words, refusal) in [
        ("remove 0", "no voter left"),
        ("demote 0", "no voter left"),
        ("promote 4", "there is no member 4"),
        ("add #1 #1", "named twice"),
        (&format!("add {other}"), "the id 0 is in use"),
        (&format!("add {taken}"), "is in use by member 0"),
        (&format!("move {other}"), "transfer the leadership first"),
    ] {
        let text = cluster.expect(cluster.local(0, words), 1, refusal);
        assert!(text.contains("nothing was changed"), "{text}");
    }
    let mut alone = cluster.local(1, "promote 1");
    alone.args(["--timeout", "1"]);
    cluster.eventually(alone, 1, "no leader has accepted the request");

    let done = "the roster has version";
    cluster.expect(cluster.local(0, "add #1"), 0, "voters [0], learners [1]");
    cluster.await_roles(&[0], &[1]);
    cluster.await_bids(1, 5);
    await_served(&cluster, port, "/readyz", &[" 503 ", "member: learner"]);
    let labels = r#"{cluster_id="0",member_id="1"}"#;
    let series = |name: &str, value| format!("taranis_cluster_{name}{labels} {value}\n");
    let [learner, voter, voters] =
        [("learner", 1), ("voter", 0), ("voters", 1)].map(|(name, it)| series(name, it));
    await_served(
        &cluster,
        port,
        "/metrics",
        &[&learner, &voter, &voters, "_roster_version{"],
    );
    let members = rows(cluster.local(1, "members")).unwrap();
    assert_eq!([&members[0]["votes"], &members[1]["votes"]], [true, false]);
    cluster.expect(cluster.local(1, "describe"), 0, "LEARNER");
    cluster.eventually(cluster.remote(&[1], "status --wait"), 0, "LEARNER");
    cluster.expect(cluster.local(0, "transfer --to 1"), 1, "it is a learner");

    cluster.eventually(cluster.local(1, "promote 1"), 0, "voters [0, 1]");
    await_served(&cluster, port, "/readyz", &[" 200 "]);
    await_served(&cluster, port, "/metrics", &[&series("voters", 2)]);
    cluster.eventually(
        cluster.local(1, "demote 1 --json"),
        0,
        &format!("{{\"done\": \"{done}"),
    );
    cluster.await_roles(&[0], &[1]);
    cluster.expect(cluster.local(1, "remove 1"), 0, "");
    cluster.nodes.await_good_end(1);
    cluster.await_roles(&[0], &[]);
    let text = cluster.expect(
        cluster.local(0, "remove 1"),
        0,
        "member 1 was already absent",
    );
    assert!(!text.contains("revoke"), "{text}");
    cluster.bid(0, 5);
    restart_all(&mut cluster.nodes);
}

#[test]
fn a_waiting_replacement_ends_when_it_is_cancelled_and_its_old_member_stays() {
    let mut cluster = Cluster::configure("roster-cancel", None, 2, &[0], &LONG_TIMEOUTS);
    cluster.found(&[0]);
    let replace = "replace 0 #1 --timeout 60";
    let commands = [cluster.local(0, replace), cluster.remote(&[0], replace)];
    for mut command in commands {
        let waiting = command.stderr(Stdio::piped()).spawn().unwrap();
        cluster.nodes.until("the leader has stored it", || {
            let log = cluster.nodes.log(0);
            let (_, latest) = log.rsplit_once("has the roster")?;
            latest.contains("learners [1]").then_some(())
        });
        cluster.expect(cluster.local(0, "remove 1"), 0, "voters [0], learners []");
        let ended = waiting.wait_with_output().unwrap();
        let text = String::from_utf8(ended.stderr).unwrap();
        assert_eq!(ended.status.code(), Some(1), "{text}");
        assert!(
            text.contains("another command has changed member 1"),
            "{text}"
        );
        assert!(text.contains("member_id = 1"), "{text}");
        cluster.await_roles(&[0], &[]);
    }
    restart_all(&mut cluster.nodes);
}

#[test]
fn an_admin_replaces_the_leader_and_moves_a_learner_from_another_machine() {
    let mut cluster = Cluster::configure("roster-remote", None, 3, &[0], &LONG_TIMEOUTS);
    cluster.found(&[0]);
    cluster.bid(0, 5);
    let mut anonymous = cluster.remote(&[0], "add #1");
    anonymous.env_remove("TARANIS_ADMIN_CREDENTIALS");
    cluster.expect(anonymous, 1, "admin commands need the password");
    cluster.await_line(
        0,
        &["CHANGE \"add-learner 1,", "an anonymous user", "refused"],
    );

    // The new member does not run yet, so the outcome stays open.
    let early = cluster.remote(&[0], "replace 0 #1 --timeout 1");
    cluster.eventually(
        early,
        1,
        "the request was accepted, but the outcome is open",
    );
    cluster.await_line(
        0,
        &["CHANGE \"add-voter 1,", "; remove 0\" from user \"ann\""],
    );
    cluster.eventually(
        cluster.remote(&[0], "status --wait --timeout 1"),
        1,
        "LEARNER",
    );
    let mut again = cluster.remote(&[0], "replace 0 #1 --timeout 90");
    let before = cluster.nodes.log(0).matches("admin command CHANGE").count();
    let mut again = again.stdout(Stdio::null()).spawn().unwrap();
    cluster.nodes.until("the command is waiting", || {
        (cluster.nodes.log(0).matches("admin command CHANGE").count() > before).then_some(())
    });
    cluster.nodes.start_node(1);
    cluster.nodes.await_good_end(0);
    assert!(again.wait().unwrap().success(), "{}", cluster.nodes.logs());
    cluster.await_roles(&[1], &[]);
    cluster.await_bids(1, 5);

    cluster.set(2, &[1], ROSTER);
    cluster.expect(cluster.remote(&[1], "add #2"), 0, "learners [2]");
    cluster.await_line(1, &["CHANGE \"add-learner 2,", "user \"ann\"", "done"]);
    cluster.expect(
        cluster.remote(&[1], "promote 2"),
        1,
        "has never been in contact",
    );
    cluster.nodes.start_node(2);
    cluster.await_roles(&[1], &[2]);
    cluster.nodes.kill(2);
    cluster.bid(1, 5);

    // The learner takes the endpoints that the first member has left.
    cluster.entries[2] = cluster.entries[0].replacen("0,", "2,", 1);
    cluster.set(2, &[1], ROSTER);
    cluster.expect(cluster.remote(&[1], "move #2"), 0, "learners [2]");
    cluster.nodes.start_node(2);
    cluster.await_bids(2, 10);
    cluster
        .nodes
        .until("the status shows the learner at its new address", || {
            let rows = rows(cluster.remote(&[1], "status"))?;
            let is_there = rows.len() == 2 && rows[1]["endpoint"] == cluster.ingress(2);
            (is_there && rows[1]["health"] == "ok" && rows[1]["votes"] == false).then_some(())
        });
    restart_all(&mut cluster.nodes);
}

#[test]
fn a_change_is_refused_for_a_learner_that_is_behind_and_without_a_majority() {
    // A leader that hears no majority steps down only after the heartbeat timeout.
    let patient = [
        ("cluster", "leader_heartbeat_timeout = \"60s\""),
        ("cluster", "startup_canvass_timeout = \"120s\""),
    ];
    let mut cluster = Cluster::configure("roster-refusals", None, 3, &[0, 1], &patient);
    cluster.found(&[0, 1]);
    let leader = cluster.nodes.await_leader();
    cluster.eventually(cluster.local(leader, "add #2"), 0, "learners [2]");
    cluster.nodes.start_node(2);
    cluster.await_roles(&[0, 1], &[2]);
    cluster.nodes.kill(2);
    cluster.bid(leader, 5);
    let await_silence = |cluster: &Cluster, id: usize| {
        cluster.nodes.until("the leader misses a member", || {
            let members = rows(cluster.local(leader, "members"))?;
            (members[id]["silent_ms"].as_i64()? > 1_100).then_some(())
        });
    };
    await_silence(&cluster, 2);
    let behind = "member 2 cannot be promoted, because it is not up to date";
    cluster.eventually(cluster.local(leader, "promote 2"), 1, behind);
    cluster.nodes.kill(1 - leader);
    await_silence(&cluster, 1 - leader);
    let no_majority = "no majority of the voters is reachable";
    cluster.expect(cluster.local(leader, "remove 2"), 1, no_majority);
    cluster.await_roles(&[0, 1], &[2]);
}
