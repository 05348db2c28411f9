//! Checks directories in format 8 that real processes have left after faults. The simulator's scenes open the others.
//!
//! The unchanged commit `8ae8805c` wrote them with a made-up boot id. Three static members with the settings of
//! `init-config` ran [`Quotes`](super::quotes::Quotes) on a new log, and applied three negative zeros.
#![expect(
    clippy::disallowed_types,
    reason = "only a `File` can set a file's time"
)]

use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

use taranis_runtime::testing::kept;

use super::{
    coding::{EXACT, events},
    lines_of,
    members::{Members, log},
};
use crate::dev_cluster::Project;

/// The members did not sync, and have stopped cleanly. Before their last run, `taranis cluster invalidate` and
/// `accept-history` had changed member 0, and member 1 had found a write-back error.
const UNSYNCED: &[u8] = include_bytes!("../../../../tests/kept/0.2.0-8ae8805c-unsynced.cluster");
/// When members 0 and 1 have last written `recording.log`. A packed directory has no times.
const WRITTEN_NS: [u64; 2] = [1_799_421_595_595_809_952, 1_799_421_595_567_768_059];

/// All members had repaired three damaged files, and were killed. Member 2 had a new disk by then, and was replacing
/// `garbage.dat`. Member 0 started again with a damaged `member-ids.txt`, and was killed while it replaced that.
const REPAIRED: &[u8] = include_bytes!("../../../../tests/kept/0.2.0-8ae8805c-repaired.cluster");

/// Runs the members, and asserts that they have the three requests and leave the `untouched` files as they are.
fn assert_continues(project: &mut Project, untouched: &[&str]) {
    let read = |project: &Project| {
        Vec::from_iter(
            untouched
                .iter()
                .map(|it| fs::read(project.disk.join(it)).unwrap()),
        )
    };
    let before = read(project);
    assert_eq!(events(project.disk.path(), 1), [EXACT; 3]);
    let _members = Members::start(project, |id, _| format!("--config node-{id}.toml"));
    assert_eq!(lines_of(project, "quote", "read "), ["-0.00"]);
    let states = lines_of(project, "states", "state ");
    assert_eq!(states, ["-0.00 -0.00 -0.00 -0.00"; 3]);
    assert_eq!(read(project), before);
}

#[test]
fn a_clean_stop_of_8ae8805c_vouches_for_unsynced_data_while_its_files_are_the_same() {
    let mut project = Project::new("kept::coding");
    kept::unpack(UNSYNCED, project.disk.path()).unwrap();
    for (id, ns) in WRITTEN_NS.into_iter().enumerate() {
        let path = project
            .disk
            .join(format!("node-{id}/cluster/recording.log"));
        let (file, time) = (fs::File::open(path), UNIX_EPOCH + Duration::from_nanos(ns));
        file.unwrap().set_modified(time).unwrap();
    }
    let untouched = [
        "node-0/cluster/checkpoints.dat.bak",
        "node-0/cluster/recording.log.bak",
        "node-1/archive/write-back-errors.log",
    ];
    assert_continues(&mut project, &untouched);
    let distrusts = |id| log(&project, id).contains("does not trust its unsynced data");
    assert_eq!([0, 1, 2].map(distrusts), [false, false, true]);
}

#[test]
fn members_continue_after_repairs_and_interrupted_replacements_of_8ae8805c() {
    let mut project = Project::new("kept::coding");
    kept::unpack(REPAIRED, project.disk.path()).unwrap();
    let untouched = [
        "node-0/cluster/node-state.dat.kept-1",
        "node-0/cluster/recording.log.kept-1",
    ];
    assert_continues(&mut project, &untouched);
}
