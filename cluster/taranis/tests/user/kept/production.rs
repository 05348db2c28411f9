//! Checks that production clusters in the formats 6 to 8 continue with their settings, keys and data.

use std::{collections::BTreeSet, fs, os::unix::fs::PermissionsExt as _};

use taranis_runtime::testing::kept;

use super::{
    assert_replays,
    members::{Members, assert_continues, assert_gateways_resume},
};
use crate::dev_cluster::Project;

/// The directories `node-0` to `node-2` and `client` in format 6, written by the unchanged commit `ea0d1aaf`.
///
/// `init-config --production` wrote them for three addresses of one machine. Their keys protect nothing
/// else. The members ran `both_versions` with [`super::SETTINGS`]. They took a snapshot in version 1, activated
/// version 2, transferred the leadership, and took a snapshot of a state of over 32 KiB. There were
/// rejections and timers in both versions, and pauses in which the members stored digests. `taranis cluster
/// abort` stopped them after further requests.
const FORMAT_6: &[u8] = include_bytes!("../../../../tests/kept/0.1.5-ea0d1aaf.cluster");
/// The transcript of that log, as the released libraries have computed it.
const TRANSCRIPT_6: &str = include_str!("../../../../tests/kept/0.1.5-ea0d1aaf.txt");
/// The same in format 7, written by the unchanged commit `aca669ba`. Its processes had a made-up boot id, so
/// every machine sees the data as after a reboot.
const FORMAT_7: &[u8] = include_bytes!("../../../../tests/kept/0.1.6-aca669ba-production.cluster");
const TRANSCRIPT_7: &str = include_str!("../../../../tests/kept/0.1.6-aca669ba-production.txt");
/// The same in format 8, written by the unchanged commit `8ae8805c`. Two gateways, whose id files are in `gateways`,
/// have sent packed requests, and the snapshot after the first has its outcomes. `backup` has a copy of everything.
const FORMAT_8: &[u8] = include_bytes!("../../../../tests/kept/0.2.0-8ae8805c-production.cluster");
const TRANSCRIPT_8: &str = include_str!("../../../../tests/kept/0.2.0-8ae8805c-production.txt");
const CLIENT: [(&str, &str); 4] = [
    ("TARANIS_ENCRYPTION", "require"),
    ("TARANIS_ENCRYPTION_PEERS", "members"),
    ("TARANIS_ENCRYPTION_KEY", "client/client.key"),
    ("TARANIS_ENCRYPTION_TRUSTED", "client/trusted"),
];

#[test]
fn the_log_and_each_snapshot_of_ea0d1aaf_replay_to_the_same_output_and_state() {
    assert_replays("kept-6", FORMAT_6, 2, TRANSCRIPT_6);
}

#[test]
fn the_log_and_each_snapshot_of_aca669ba_replay_to_the_same_output_and_state() {
    assert_replays("kept-7", FORMAT_7, 2, TRANSCRIPT_7);
}

#[test]
fn the_log_and_each_snapshot_of_8ae8805c_replay_to_the_same_output_and_state() {
    assert_replays("kept-8", FORMAT_8, 2, TRANSCRIPT_8);
}

/// Returns the lines with a member's incarnation and its cluster's identity, before or after the migration.
fn identities(project: &Project, id: usize) -> BTreeSet<String> {
    let read = |name| fs::read(project.disk.join(format!("node-{id}/cluster/{name}")));
    let file = read("roster.dat").or_else(|_| read("member-record.dat"));
    let text = String::from_utf8(file.unwrap()).unwrap();
    let is_name = |it: &&str| it.starts_with("incarnation=") || it.starts_with("identity=");
    text.lines().filter(is_name).map(str::to_owned).collect()
}

#[test]
fn members_continue_with_the_production_directories_of_ea0d1aaf_and_record_their_identity() {
    continue_with(FORMAT_6, TRANSCRIPT_6, |_| {});
}

#[test]
fn members_continue_with_the_production_directories_of_aca669ba() {
    continue_with(FORMAT_7, TRANSCRIPT_7, |_| {});
}

#[test]
fn members_and_gateways_continue_with_the_production_directories_of_8ae8805c() {
    continue_with(FORMAT_8, TRANSCRIPT_8, assert_gateways_resume);
}

#[test]
fn members_continue_with_copies_of_the_backup_of_8ae8805c() {
    let mut project = Project::new("kept");
    for id in 0..3 {
        kept::unpack(FORMAT_8, &project.disk.join(id.to_string())).unwrap();
    }
    let _members = Members::start(&mut project, |id, _| {
        format!(
            "--set archive.dir={id}/backup/archive --set cluster.dir={id}/backup/cluster \
             --set cluster.member_id={id} --set process.threading_mode=AUTO"
        )
    });
    assert_continues(&project, TRANSCRIPT_8);
}

fn continue_with(packed: &[u8], transcript: &str, go_on: fn(&Project)) {
    let mut project = Project::new("kept");
    kept::unpack(packed, project.disk.path()).unwrap();
    for name in ["node-0", "node-1", "node-2", "client"] {
        let key = project.disk.join(format!("{name}/{name}.key"));
        fs::set_permissions(key, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let before = [0, 1, 2].map(|id| identities(&project, id));
    // The roster has the ports of the machine that wrote it.
    let _members = Members::start(&mut project, |id, list| {
        format!("--config node-{id} --set membership.reach={list} --set process.metrics_endpoint=")
    });
    project.variables = CLIENT.into();
    assert_continues(&project, transcript);
    go_on(&project);

    for (id, before) in before.into_iter().enumerate() {
        assert_eq!(identities(&project, id), before);
        let files = fs::read_dir(project.disk.join(format!("node-{id}"))).unwrap();
        let mut paths = files.map(|it| it.unwrap().path());
        let record = paths.find(|it| it.extension().is_some_and(|it| it == "identity"));
        assert!(
            fs::read_to_string(record.unwrap())
                .unwrap()
                .contains(before.first().unwrap())
        );
    }
}
