//! Runs the parts of a comparison directly, with phases that are too short for any message. A pause of the machine or
//! of a disk has the same effect on a quick run.

use taranis_runtime::testing::{FreshDir, TIMEOUT, peer::Peer};

use crate::parts::{only_member, ready, taranis};

#[track_caller]
fn assert_counts_messages(client: &mut Peer, programs: &[&str]) {
    for (program, stream) in programs.iter().zip((1_001..).step_by(2)) {
        let command = format!("{program} warmup_ms=0 steady_ms=0 stream={stream}");
        client.send(&command).unwrap();
        assert!(client.line(TIMEOUT).unwrap().starts_with("STEADY"));
        let result = client.line(TIMEOUT).unwrap();
        assert!(
            result.starts_with("DONE messages=") && !result.starts_with("DONE messages=0 "),
            "{program}: {result}"
        );
    }
}

#[test]
fn a_flow_through_a_driver_or_its_floor_goes_on_until_it_has_a_message() {
    let (shm, disk) = (FreshDir::in_shm("phases"), FreshDir::on_disk("phases"));
    let (mut driver, mut client) = (taranis("driver"), taranis("client"));
    driver.arg(shm.join("aeron"));
    client.args([shm.join("aeron"), disk.join("floor")]);
    let _driver = ready(driver);
    let programs = [
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0",
        "one-thread-throughput channel=aeron:udp?endpoint=127.0.0.1:0",
        "batch-throughput",
        "bare-lines",
        "bare-writes",
    ];
    assert_counts_messages(&mut ready(client), &programs);
}

#[test]
fn a_flood_of_a_cluster_or_its_floor_goes_on_until_it_has_a_response() {
    let fresh = FreshDir::on_disk("flood");
    let (_node, endpoint) = only_member(&fresh, taranis("node"));
    let (mut floor, mut bidder) = (taranis("bare-synced"), taranis("bidder"));
    floor.arg(fresh.path());
    bidder
        .arg(fresh.join("client"))
        .arg(format!("0={endpoint}"));
    for client in [floor, bidder] {
        assert_counts_messages(&mut ready(client), &["throughput"]);
    }
}
