//! Tests that Aeron's `AeronStat` tool can read our driver's counters (04 §5.1).

use taranis_runtime::testing::peer::Java;
use taranis_transport::counters::SystemCounter;

use crate::harness::{OurDriver, TIMEOUT};

const ANY: &str = "aeron:udp?endpoint=127.0.0.1:0";

/// Parses an output line of the form `<id>: <value with separators> - <label>`. Returns `None` for
/// a heading.
fn counter(line: &str) -> Option<(i32, i64, String)> {
    let (id, rest) = line.split_once(':')?;
    let (value, label) = rest.split_once(" - ")?;
    let digits: String = value
        .chars()
        .filter(|c| c.is_ascii_digit() || *c == '-')
        .collect();
    Some((
        id.trim().parse().ok()?,
        digits.parse().ok()?,
        label.to_owned(),
    ))
}

#[test]
fn aeron_stat_prints_our_counters() {
    let driver = OurDriver::start("aeron-stat");
    let directory = format!("-Daeron.dir={}", driver.dir.display());
    let mut client = driver.client();
    let _subscription = client.add_subscription(ANY, 1001).unwrap();
    let _publication = client.add_publication("aeron:ipc", 4711).unwrap();
    let own = client
        .add_counter(1234, b"key", "a counter of ours")
        .unwrap();
    own.set(1_234_567);
    let Some(mut stat) = Java::new("tests/peers/StatPeer.java")
        .option(directory)
        .start()
    else {
        return;
    };
    stat.ready(TIMEOUT).unwrap();
    let mut shown = Vec::new();
    loop {
        let line = stat.line(TIMEOUT).unwrap();
        if line == "DONE" {
            break;
        }
        shown.extend(counter(&line));
    }
    assert!(
        shown.contains(&(own.id(), 1_234_567, "a counter of ours".to_owned())),
        "{shown:?}"
    );
    let is_shown = |id: i32, label: &str| {
        shown
            .iter()
            .any(|(its, _, text)| (*its, text.as_str()) == (id, label))
    };
    for system in SystemCounter::ALL {
        assert!(
            shown
                .iter()
                .any(|(id, _, label)| *id == system.id() && label.starts_with(system.label())),
            "{} is missing in {shown:?}",
            system.label()
        );
    }
    // `AeronStat` must also have shown every other counter that our client sees, such as those of
    // streams and clients.
    for ours in client.aeron().counters().iter() {
        assert!(
            is_shown(ours.id(), &ours.label()),
            "{} {} in {shown:?}",
            ours.id(),
            ours.label()
        );
    }
    assert!(shown.len() > SystemCounter::ALL.len() + 3);
}
