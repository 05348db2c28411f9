//! Tests of Aeron's Java archive client against our archive.

use taranis_archive::conductor::ArchiveSettings;
use taranis_runtime::testing::{FreshDir, free_ports, peer::Peer};
use taranis_transport::driver::encryption::Encryption;

use crate::harness::{OurNode, TIMEOUT};

const MESSAGES: usize = 2_000;

#[test]
fn a_java_client_records_extends_replays_cuts_and_purges_on_our_archive() {
    run_java_client("java-to-ours", None);
}

#[cfg(feature = "encryption")]
#[test]
fn a_java_client_uses_our_archive_on_a_driver_that_requires_encryption() {
    use taranis_runtime::io::OsSecrets;
    use taranis_transport::driver::encryption::{EncryptionSettings, PrivateKey};

    let (files, secrets) = (FreshDir::on_disk("archive-java-keys"), OsSecrets::new());
    let settings = EncryptionSettings::new(files.join("key"), files.join("trusted"));
    let key = PrivateKey::generate("archive", "", &secrets).unwrap();
    (secrets.create_private(&settings.key, key.file_text().as_bytes())).unwrap();
    std::fs::write(&settings.trusted, key.trust_line()).unwrap();
    let encryption = Encryption::load(settings, std::sync::Arc::new(secrets)).unwrap();
    assert!(encryption.is_some());
    run_java_client("java-to-ours-encrypted", encryption);
}

#[expect(clippy::print_stdout, reason = "the peer row is printed")]
fn run_java_client(direction: &str, encryption: Option<Encryption>) {
    let marks = FreshDir::in_shm(&format!("archive-{direction}-marks"));
    let change = |_: &mut _, archive: &mut ArchiveSettings| {
        archive.recording_events_enabled = true;
        archive.recording_events_channel = "aeron:ipc?term-length=64k".to_owned();
        archive.mark_file_dir = Some(marks.path().to_owned());
    };
    let node = OurNode::start_encrypted(&format!("archive-{direction}"), change, encryption);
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
        if let Some(reported) = line.strip_prefix("DONE ") {
            break reported.parse::<u64>().unwrap();
        }
        assert!(line.starts_with("OK "), "{line}");
    };
    println!(
        "peer-row: peer=java-archive-client direction={direction} transport=udp messages={MESSAGES} bytes={bytes}"
    );
}
