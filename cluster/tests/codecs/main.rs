//! Compares the cluster's message codecs with Aeron's (08 §1).
//!
//! `aeron.txt` is the output of the archive's `peers/SbeCodecs.java` with Aeron 1.51.0.
//! `TARANIS_REWRITE=1` regenerates the file, and must be used with that release.
#![expect(clippy::unwrap_used, reason = "test helpers may panic, as tests do")]

mod peer;
mod streams;
mod versions;

use taranis_cluster::consensus::codecs::{
    CLUSTER, backup, consensus, egress, ingress, log, service, session, snapshot,
};
use taranis_runtime::sbe::{MessageHeader, Row};
use taranis_runtime::testing::messages::{self, Vector};

/// The only message that changed in schema version 17, which is newer than Aeron 1.51.0. Its tests
/// are in [`versions`].
const NEWER: &str = "ServiceTerminationPosition";

fn table() -> Vec<Row> {
    let mut table = [
        backup::MESSAGES,
        consensus::MESSAGES,
        egress::MESSAGES,
        ingress::MESSAGES,
        log::MESSAGES,
        service::MESSAGES,
        session::MESSAGES,
        snapshot::MESSAGES,
    ]
    .concat();
    table.retain(|row| row.name != NEWER);
    table
}

fn stored() -> Vec<Vector> {
    messages::vectors(include_str!("aeron.txt"))
}

fn vectors() -> Vec<Vector> {
    comparable(stored())
}

/// Drops the message that changed in schema version 17 (`NEWER`), and the records of mark files and
/// `node-state.dat`, which `storage` reads and writes in place.
fn comparable(mut vectors: Vec<Vector>) -> Vec<Vector> {
    vectors.retain(|vector| {
        let (header, _) = MessageHeader::decode(&vector.bytes).unwrap();
        header.schema_id == CLUSTER.id && vector.name != NEWER
    });
    vectors
}

/// We declare exactly the messages of Aeron's schema (08 §1).
#[test]
fn every_message_of_the_schemas_is_declared() {
    messages::check_complete(&table(), &vectors());
}

/// Checks offsets, block lengths and the order of groups and variable-length fields (08 §1).
#[test]
fn every_message_reads_and_writes_as_aeron_writes_it() {
    messages::check_both_ways(&table(), &vectors());
}

#[test]
fn every_message_that_is_cut_off_is_refused() {
    messages::check_cut_off(&table(), &vectors());
}

/// Decoders use the block length from the header, and accept older and newer versions (08 §1.1).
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
