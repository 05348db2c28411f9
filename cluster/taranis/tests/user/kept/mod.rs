//! Checks that the directories of a typed service in the formats 5 to 8 still open whole.

mod coding;
mod faults;
mod kinds;
mod members;
mod plain;
mod production;
mod quotes;
mod service;
mod transcript;

use std::{error::Error, fs, path::Path, process::ExitCode, time::Duration};

use taranis::{
    Now, Program,
    cluster::{Cursor, QueryOptions},
    replay::RecordedLog,
    typed::{Client, Consumer, Gateway},
};
use taranis_runtime::testing::{FreshDir, free_ports, kept};

use self::{
    service::{Bank, BankRequest, Payment, both_versions},
    transcript::{comparable, transcript},
};
use crate::dev_cluster::{Project, run_child};

/// The directories `node-0` to `node-2`, written by the unchanged libraries of the released commit
/// `41ccdf84`.
///
/// Three static members ran [`both_versions`] under `dev` with [`SETTINGS`], and an exactly-once client sent
/// requests. They took a snapshot in version 1, activated version 2, took a snapshot of the small state,
/// transferred the leadership, and took a snapshot of the large state. There were rejections and timers in
/// both versions, and pauses in which the members stored digests. `taranis cluster abort` stopped them
/// after further requests.
const FORMAT_5: &[u8] = include_bytes!("../../../../tests/kept/0.1.0-41ccdf84.cluster");
/// The [`transcript`] of that log, as the released libraries have computed it.
const TRANSCRIPT: &str = include_str!("../../../../tests/kept/0.1.0-41ccdf84.txt");
const SETTINGS: &str =
    "--set cluster.log_channel=aeron:udp?term-length=64k --set archive.segment_file_length=64k";

fn open(data: &Path, member: usize) -> RecordedLog {
    let dir = data.join(format!("node-{member}"));
    RecordedLog::open(dir.join("cluster"), dir.join("archive")).unwrap()
}

#[test]
fn the_log_and_each_snapshot_of_41ccdf84_replay_to_the_same_output_and_state() {
    assert_replays("kept-5", FORMAT_5, 3, TRANSCRIPT);
}

/// Asserts that each member's log, and the log after each of its `count` snapshots, gives `released`.
fn assert_replays(name: &str, packed: &[u8], count: usize, released: &str) {
    let (data, released) = (FreshDir::on_disk(name), comparable(released));
    kept::unpack(packed, data.path()).unwrap();
    for member in 0..3 {
        let log = open(data.path(), member);
        assert_eq!(transcript(&log), released, "member {member}");
        let snapshots = log.snapshots();
        assert_eq!(snapshots.len(), count, "member {member}");
        for position in snapshots {
            let (_, rest) = released.split_once(&format!("\n{position} ")).unwrap();
            let (_, expected) = rest.split_once('\n').unwrap();
            let log = open(data.path(), member).with_snapshot(position);
            assert_eq!(transcript(&log), expected, "member {member} at {position}");
        }
    }
}

fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    match arguments {
        [_, command, endpoints] if command == "states" => {
            let mut client = Client::<Bank>::connect(endpoints)?;
            for member in 0..3 {
                let options = QueryOptions::default().with_member(member);
                println!("state {}", client.query_with(options, &())?.0);
            }
        }
        [_, command, endpoints] if command == "pay" => {
            let (account, amount) = ("new".to_owned(), 9_000);
            Client::<Bank>::connect(endpoints)?
                .request(&BankRequest::Pay(Payment { account, amount }))?;
            for event in Consumer::<Bank>::connect(endpoints, Cursor::START)? {
                let paid = event?.0.amount;
                println!("paid {paid}");
                if paid == amount {
                    break;
                }
            }
        }
        [_, command, name, endpoints] if command == "resume" => resume(name, endpoints)?,
        _ => return Ok(Program::new(both_versions).run(arguments)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Has the gateway with the id file `gateways/NAME.id` pay 1 into the account `name`.
fn resume(name: &str, endpoints: &str) -> Result<(), Box<dyn Error>> {
    let gateway = Gateway::<Bank>::connect(endpoints, 64)?;
    let mut gateway = gateway.with_id_file(format!("gateways/{name}.id"))?;
    let (mut sent, mut outcome) = (None, None);
    while outcome.is_none() {
        gateway.poll(Now::read(), |_, it| outcome = Some(it))?;
        if let (None, Some(number)) = (sent, gateway.next_number()) {
            let (account, amount) = (name.to_owned(), 1);
            gateway.send(BankRequest::Pay(Payment { account, amount }), Now::read())?;
            sent = Some(number);
        }
        gateway.wait(Duration::from_millis(10))?;
    }
    println!("resumed {sent:?}: {outcome:?}");
    Ok(())
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    run_child(run);
}

/// Returns `cluster.members` with free ports, and the ingress endpoints.
pub fn free_members() -> (String, String) {
    let ports = free_ports(15);
    let endpoints: Vec<_> = ports.iter().map(|it| format!("127.0.0.1:{it}")).collect();
    let members = [0, 1, 2].map(|id| format!("{id},{}", endpoints[5 * id..][..5].join(",")));
    let ingress = [0, 1, 2].map(|id| format!("{id}={}", endpoints[5 * id]));
    (members.join("|"), ingress.join(","))
}

/// Writes the settings files that `dev` continues with, and returns the ingress endpoints.
fn write_settings(data: &Path) -> String {
    let (members, ingress) = free_members();
    for id in 0..3 {
        let text = format!(
            "[archive]\ndir = \"node-{id}/archive\"\n\
             [cluster]\ndir = \"node-{id}/cluster\"\nmember_id = {id}\nmembers = \"{members}\"\n"
        );
        fs::write(data.join(format!("node-{id}.toml")), text).unwrap();
    }
    ingress
}

/// Runs a command of the client, and returns the rest of each line that begins with `label`.
fn lines_of(project: &Project, command: &str, label: &str) -> Vec<String> {
    let arguments = format!("{command} {}", project.endpoints);
    let output = project.command(&arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let labelled = text.lines().filter_map(|line| line.split_once(label));
    labelled.map(|(_, rest)| rest.to_owned()).collect()
}

fn assert_no_complaint(log: &str) {
    let is_complaint = |line: &str| line.contains("differ") || line.contains("damaged");
    assert!(!log.lines().any(is_complaint), "{log}");
}

/// A member answers no query if its state differs from the digests that the release has stored.
#[test]
fn members_of_a_typed_service_continue_with_the_directories_of_41ccdf84() {
    let mut project = Project::new("kept");
    let data = project.disk.join("data");
    kept::unpack(FORMAT_5, &data).unwrap();
    project.endpoints = write_settings(&data);
    let dev = format!("dev --dir data {SETTINGS}");

    project.start_dev(&dev);
    let released = TRANSCRIPT.lines().last().unwrap();
    assert_eq!(lines_of(&project, "states", "state "), [released; 3]);
    let journal = format!("paid [{}]", lines_of(&project, "pay", "paid ").join(", "));
    assert!(
        released.contains(&journal.replace(", 9000", "")),
        "{journal}"
    );
    let states = lines_of(&project, "states", "state ");
    assert!(states.iter().all(|it| it.contains(&journal)), "{states:?}");
    assert!(project.stop_dev());

    project.start_dev(&dev);
    assert_eq!(lines_of(&project, "states", "state "), states);
    assert!(project.stop_dev());
    for member in 0..3 {
        assert_no_complaint(&project.read(&format!("data/node-{member}.log")));
    }
}
