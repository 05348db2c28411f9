//! Tests of Aeron's Java archive client against our archive.

use taranis_runtime::testing::{FreshDir, free_ports, peer::Peer};

use crate::harness::{OurNode, TIMEOUT};

const MESSAGES: usize = 2_000;

#[test]
fn a_java_client_records_extends_replays_cuts_and_purges_on_our_archive() {
    let marks = FreshDir::in_shm("archive-java-marks");
    let node = OurNode::start_with("archive-java-client", |_, archive| {
        archive.recording_events_enabled = true;
        archive.recording_events_channel = "aeron:ipc?term-length=64k".to_owned();
        archive.mark_file_dir = Some(marks.path().to_owned());
    });
    let response = format!(
        "aeron:udp?control-mode=response|control=127.0.0.1:{}",
        free_ports(1)[0]
    );
    let (dir, messages) = (node.driver_dir.to_str().unwrap(), MESSAGES.to_string());
    let args = [
        dir,
        node.control_channel.as_str(),
        messages.as_str(),
        node.archive_dir().to_str().unwrap(),
        &response,
    ];
    let Some(mut peer) = Peer::java("tests/peers/ArchiveClientPeer.java", &args) else {
        return;
    };
    let bytes = loop {
        let line = peer.line(TIMEOUT * 2).unwrap();
        if let Some(told) = line.strip_prefix("DONE ") {
            break told.parse::<u64>().unwrap();
        }
        assert!(line.starts_with("OK "), "{line}");
    };
    println!(
        "peer-row: peer=java-archive-client direction=java-to-ours transport=udp messages={MESSAGES} bytes={bytes}"
    );
}
