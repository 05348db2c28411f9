//! Checks that a log in format 7 replays in the former coding, and continues in the exact one of format 8.

use std::{error::Error, path::Path, process::ExitCode};

use rust_decimal::Decimal;
use taranis::{
    Program,
    cluster::{Output, QueryOptions},
    replay::Replay,
    typed::{Client, Typed},
};
use taranis_runtime::testing::{kept, until};
use taranis_transport::client::{Client as AeronClient, Context, Handlers};

use super::{
    SETTINGS, assert_no_complaint, lines_of,
    members::{Members, log, states},
    open,
    quotes::Quotes,
    write_settings,
};
use crate::dev_cluster::{Project, run_child};

/// The directories `node-0` to `node-2`, written by the unchanged libraries of the commit `aca669ba`.
///
/// Three static members ran [`Quotes`] with [`SETTINGS`]. A client sent a negative zero before a snapshot, and
/// another after it. They stored digests after each.
const FORMAT_7: &[u8] = include_bytes!("../../../../tests/kept/0.1.6-aca669ba-coding.cluster");
/// The same directories after the unchanged commit `8ae8805c` has continued them with the settings of `init-config`. It
/// began the exact coding. A client then sent a negative zero before a second snapshot, and another after it.
const FORMAT_8: &[u8] = include_bytes!("../../../../tests/kept/0.2.0-8ae8805c-coding.cluster");
/// The table in its own order, a negative NaN, and a zero without its sign.
const FORMER: &[u8] = b"\x03\x03\x02\x01\x00\x00\xC0\xFF\x040.00";
pub const EXACT: &[u8] = b"\x03\x01\x02\x03\x00\x00\xC0\x7F\x05-0.00";

fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    match arguments {
        [_, command, endpoints] if command == "quote" => {
            let price = -Decimal::new(0, 2);
            println!(
                "read {}",
                Client::<Quotes>::connect(endpoints)?.request(&price)?
            );
        }
        [_, command, endpoints] if command == "states" => {
            let mut client = Client::<Quotes>::connect(endpoints)?;
            for member in 0..3 {
                let options = QueryOptions::default().with_member(member);
                println!("state {}", client.query_with(options, &())?.0.join(" "));
            }
        }
        _ => return Ok(Program::new(Typed::<Quotes>::default).run(arguments)),
    }
    Ok(ExitCode::SUCCESS)
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    run_child(run);
}

#[test]
fn the_coding_changes_at_one_position_on_all_members_and_in_every_replay() {
    let mut project = Project::new("kept::coding");
    let data = project.disk.join("data");
    kept::unpack(FORMAT_7, &data).unwrap();
    project.endpoints = write_settings(&data);
    let dev = format!("dev --dir data {SETTINGS}");

    project.start_dev(&dev);
    assert_eq!(lines_of(&project, "states", "state "), ["0.00 0.00"; 3]);
    let mut prices = vec!["0.00".to_owned(); 2];
    until("a request keeps its sign", || {
        prices.extend(lines_of(&project, "quote", "read "));
        prices.last().filter(|it| *it == "-0.00").map(drop)
    });
    let all = vec![prices.join(" "); 3];
    assert_eq!(lines_of(&project, "states", "state "), all);
    assert!(project.stop_dev());

    project.start_dev(&dev);
    assert_eq!(lines_of(&project, "states", "state "), all);
    assert!(project.stop_dev());
    let mut expected = vec![FORMER; prices.len() - 1];
    expected.push(EXACT);
    for member in 0..3 {
        assert_no_complaint(&project.read(&format!("data/node-{member}.log")));
        assert_eq!(events(&data, member), expected, "member {member}");
    }
}

#[test]
fn a_digest_with_the_former_hash_shows_the_state_as_not_checked_until_the_log_goes_on() {
    let mut project = Project::new("kept::coding");
    kept::unpack(FORMAT_7, project.disk.path()).unwrap();
    let members = Members::start(&mut project, |id, _| {
        format!(
            "--set archive.dir=node-{id}/archive --set cluster.dir=node-{id}/cluster \
             --set cluster.member_id={id} --set process.threading_mode=AUTO"
        )
    });
    assert_eq!(states(&project), ["0.00 0.00"; 3]);
    let omission = "the replayed state of service 0: not checked";
    assert!(log(&project, 0).contains(omission));
    let driver = Context::new(members.drivers.join("0"));
    let client = AeronClient::launch(driver, Handlers::default()).unwrap();
    until("its counter is gone", || {
        let mut counters = client.aeron().counters().iter();
        counters
            .all(|it| !it.label().contains(omission))
            .then_some(())
    });
}

#[test]
fn the_coding_stays_exact_from_the_position_that_8ae8805c_has_recorded() {
    let mut project = Project::new("kept::coding");
    kept::unpack(FORMAT_8, project.disk.path()).unwrap();
    let members = Members::start(&mut project, |id, _| format!("--config node-{id}.toml"));
    assert_eq!(lines_of(&project, "quote", "read "), ["-0.00"]);
    assert_eq!(states(&project), ["0.00 0.00 -0.00 -0.00 -0.00"; 3]);
    drop(members);
    for member in 0..3 {
        let events = events(project.disk.path(), member);
        assert_eq!(
            events[..4],
            [FORMER, FORMER, EXACT, EXACT],
            "member {member}"
        );
    }
}

/// Returns what a replay of a member's whole log publishes.
pub fn events(data: &Path, member: usize) -> Vec<Vec<u8>> {
    let mut replay = Replay::new(&open(data, member), Typed::<Quotes>::default()).unwrap();
    let mut events = Vec::new();
    while let Some(step) = replay.step().unwrap() {
        events.extend(step.outputs.iter().filter_map(|output| match output {
            Output::Published(event) => Some(event.to_vec()),
            _ => None,
        }));
    }
    events
}
