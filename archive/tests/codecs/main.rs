//! Compares the archive's message codecs with Aeron's (06 §1 to §3).
//!
//! `aeron.txt` is the output of `peers/SbeCodecs.java` with Aeron 1.51.0. `TARANIS_REWRITE=1`
//! regenerates the file, and must be used with that release.
#![expect(clippy::unwrap_used, reason = "test helpers may panic, as tests do")]

mod peer;
mod versions;

use taranis_archive::codecs::{
    ControlReply, ControlRequest, RecordingEvent, catalog, control, mark, records, response,
};
use taranis_runtime::sbe::Row;
use taranis_runtime::testing::messages::{self, Vector};

fn table() -> Vec<Row> {
    [
        catalog::MESSAGES,
        control::MESSAGES,
        mark::MESSAGES,
        records::MESSAGES,
        response::MESSAGES,
    ]
    .concat()
}

fn vectors() -> Vec<Vector> {
    messages::vectors(include_str!("aeron.txt"))
}

/// We declare exactly the messages of Aeron's schemas (06 §2, §3.3).
#[test]
fn every_message_of_the_schemas_is_declared() {
    messages::check_complete(&table(), &vectors());
}

/// Every message encodes to Aeron's bytes and decodes from them, which checks offsets, block
/// lengths and the order of variable-length fields (06 §2).
#[test]
fn every_message_reads_and_writes_as_aeron_writes_it() {
    messages::check_both_ways(&table(), &vectors());
}

#[test]
fn every_message_that_is_cut_off_is_refused() {
    messages::check_cut_off(&table(), &vectors());
}

/// Decoders use the block length from the header and tolerate trailing bytes (06 §1 rule 2, §2.4).
#[test]
fn every_message_of_a_newer_sender_is_read() {
    messages::check_newer_sender(&table(), &vectors());
    messages::check_older_version(&table(), &vectors());
}

#[test]
fn no_damage_panics_or_makes_a_message_that_cannot_be_written() {
    messages::check_bit_flips(&table(), &vectors());
    messages::check_noise(&table());
}

/// The decoders for requests, replies and recording events each accept their own messages and no
/// others (06 §2.1, §2.2, §2.5).
#[test]
fn each_stream_decodes_only_its_own_messages() {
    for Vector { name, bytes, .. } in vectors() {
        let known = [
            !matches!(
                ControlRequest::decode(&bytes),
                Ok(ControlRequest::Unknown(_)) | Err(_)
            ),
            !matches!(
                ControlReply::decode(&bytes),
                Ok(ControlReply::Unknown(_)) | Err(_)
            ),
            !matches!(
                RecordingEvent::decode(&bytes),
                Ok(RecordingEvent::Unknown(_)) | Err(_)
            ),
        ];
        let expected = match name.as_str() {
            "CatalogHeader" | "RecordingDescriptorHeader" | "MarkFileHeader" => {
                [false, false, false]
            }
            "RecordingStarted" | "RecordingProgress" | "RecordingStopped" => [false, false, true],
            "ControlResponse"
            | "RecordingDescriptor"
            | "RecordingSubscriptionDescriptor"
            | "RecordingSignalEvent"
            | "Challenge"
            | "Ping" => [false, true, false],
            _ => [true, false, false],
        };
        assert_eq!(known, expected, "{name}");
    }
}
