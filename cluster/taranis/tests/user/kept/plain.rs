//! Checks that a cluster with the plain settings of the formats 7 and 8 continues with today's defaults.

use taranis_runtime::testing::kept;

use super::{
    assert_replays,
    members::{Members, assert_continues, assert_gateways_resume, states},
};
use crate::dev_cluster::Project;

/// The files `node-0.toml` to `node-2.toml` and their directories in format 7, written by the unchanged commit
/// `aca669ba`.
///
/// `init-config` wrote the settings for three loopback addresses, so the log was not synced, and its frames have
/// no checksums. The members did the same as those of the production directories.
const FORMAT_7: &[u8] = include_bytes!("../../../../tests/kept/0.1.6-aca669ba-plain.cluster");
/// The transcript of that log, as the released libraries have computed it.
const TRANSCRIPT_7: &str = include_str!("../../../../tests/kept/0.1.6-aca669ba-plain.txt");
/// The same in format 8, written by the unchanged commit `8ae8805c`, which syncs and has checksums. It also has the id
/// files of two gateways.
const FORMAT_8: &[u8] = include_bytes!("../../../../tests/kept/0.2.0-8ae8805c-plain.cluster");
const TRANSCRIPT_8: &str = include_str!("../../../../tests/kept/0.2.0-8ae8805c-plain.txt");

#[test]
fn the_log_and_each_snapshot_of_aca669ba_replay_to_the_same_output_and_state() {
    assert_replays("kept-7-plain", FORMAT_7, 2, TRANSCRIPT_7);
}

#[test]
fn the_log_and_each_snapshot_of_8ae8805c_replay_to_the_same_output_and_state() {
    assert_replays("kept-8-plain", FORMAT_8, 2, TRANSCRIPT_8);
}

#[test]
fn members_continue_with_the_plain_directories_of_aca669ba() {
    continue_with(FORMAT_7, TRANSCRIPT_7, |_| {});
}

#[test]
fn members_and_gateways_continue_with_the_plain_directories_of_8ae8805c() {
    continue_with(FORMAT_8, TRANSCRIPT_8, assert_gateways_resume);
}

fn continue_with(packed: &[u8], transcript: &str, go_on: fn(&Project)) {
    let mut project = Project::new("kept");
    kept::unpack(packed, project.disk.path()).unwrap();
    let flags = |id, _: &str| format!("--config node-{id}.toml");
    let members = Members::start(&mut project, flags);
    assert_continues(&project, transcript);
    go_on(&project);
    let before = states(&project);
    drop(members);

    // The log after the last snapshot now has entries of both releases.
    let _members = Members::start(&mut project, flags);
    assert_eq!(states(&project), before);
}
