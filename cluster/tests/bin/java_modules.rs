//! Runs `taranis demo`, which kills the leader of three nodes under load, on Taranis nodes with
//! Aeron's Java consensus modules. The drivers, archives and services must survive the failover,
//! and the demo's client must follow it and verify the result.

use std::fs;

use taranis_cluster::demo;
use taranis_runtime::testing::{FreshDir, peer::Java};

use crate::{harness::TIMEOUT, layouts::options};

const PROGRAM: &str = "tests/peers/NodeModules.java";
const BIDS: u32 = 5_000;

#[test]
#[ignore = "long"]
fn with_java_consensus_modules_the_demo_kills_a_leader_and_verifies() {
    let fresh = FreshDir::on_disk("bin-demo-java");
    let dir = fresh.join("demo");
    let modules = Java::new(PROGRAM).argument(dir.to_str().unwrap());
    let Some(mut java) = modules.start() else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    let options = options(&fresh, &["cluster.module=none"], BIDS);
    let mut output = Vec::new();
    let result = demo::run(&options, &mut output);
    let output = String::from_utf8(output).unwrap();
    let module_logs: Vec<_> = (0..3)
        .map(|node| {
            fs::read_to_string(dir.join(format!("node-{node}/module.log"))).unwrap_or_default()
        })
        .collect();
    let report = result.unwrap_or_else(|error| panic!("{error}\n{output}\n{module_logs:?}"));
    assert!(report.verdict.holds(), "{}\n{output}", report.to_text());
    assert_eq!(report.verdict.acknowledged, u64::from(BIDS));
    assert_ne!(report.first_leader, report.second_leader);
    assert!(
        report.repeats > 0,
        "bids were under way when the leader died"
    );
    assert_eq!(
        fs::read_to_string(fresh.join("result.json")).unwrap(),
        report.to_json()
    );
    for line in [
        "was elected leader after",
        "was killed",
        "restarted with its existing files",
        "caught up in",
        "shut down cleanly",
    ] {
        assert!(output.contains(line), "{line}\n{output}");
    }
    println!(
        "peer-row: peer=java-consensus-module direction=our-nodes-and-client transport=udp messages={BIDS} bytes={}",
        report.bytes
    );
}
