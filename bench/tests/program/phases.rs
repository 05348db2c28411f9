//! Runs the parts of a comparison directly, with phases that are too short for any message. A pause of the machine or
//! of a disk has the same effect on a quick run.

use std::{path::Path, process::Command, time::Duration};

use taranis_runtime::testing::{FreshDir, free_ports, peer::Peer};

use crate::program;

const TIMEOUT: Duration = Duration::from_secs(90);

fn start(arguments: &[&str]) -> Peer {
    let mut command = Command::new(program());
    command.arg("part").args(arguments);
    let mut part = Peer::start(arguments[0], command).unwrap();
    part.ready(TIMEOUT).unwrap();
    part
}

fn name(path: &Path) -> String {
    path.display().to_string()
}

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
    let aeron = name(&shm.join("aeron"));
    let _driver = start(&["driver", &aeron]);
    let programs = [
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0",
        "one-thread-throughput channel=aeron:udp?endpoint=127.0.0.1:0",
        "batch-throughput",
        "bare-lines",
        "bare-writes",
    ];
    let mut client = start(&["client", &aeron, &name(&disk.join("floor"))]);
    assert_counts_messages(&mut client, &programs);
}

#[test]
fn a_flood_of_a_cluster_or_its_floor_goes_on_until_it_has_a_response() {
    let (shm, disk) = (FreshDir::in_shm("flood"), FreshDir::on_disk("flood"));
    let endpoints: Vec<_> = (free_ports(5).iter())
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    let (aeron, dir) = (name(&shm.join("node")), name(&disk.join("node")));
    let members = format!("0,{}", endpoints.join(","));
    let _node = start(&["node", &aeron, &dir, "0", &members, "0"]);
    let ingress = format!("0={}", endpoints[0]);
    for mut client in [
        start(&["bare-synced", &name(disk.path())]),
        start(&["bidder", &name(&shm.join("client")), &ingress]),
    ] {
        assert_counts_messages(&mut client, &["throughput"]);
    }
}
