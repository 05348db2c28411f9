//! Checks that a production cluster of the release 0.1.5 continues with its settings, keys and data.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Child};

use taranis::runtime::testing::{FreshDir, kept, until};

use super::{SETTINGS, assert_replays, free_members, lines_of};
use crate::dev_cluster::Project;

/// The directories `node-0` to `node-2` and `client` in format 6, written by the unchanged commit `ea0d1aaf`.
///
/// `init-config --production` wrote them for three addresses of one machine. Their keys protect nothing
/// else. The members ran `both_versions` with [`SETTINGS`]. They took a snapshot in version 1, activated
/// version 2, transferred the leadership, and took a snapshot of a state of over 32 KiB. There were
/// rejections and timers in both versions, and pauses in which the members stored digests. `taranis cluster
/// abort` stopped them after further requests.
const FORMAT_6: &[u8] = include_bytes!("../../../../tests/kept/0.1.5-ea0d1aaf.cluster");
/// The transcript of that log, as the released libraries have computed it.
const TRANSCRIPT: &str = include_str!("../../../../tests/kept/0.1.5-ea0d1aaf.txt");
const CLIENT: [(&str, &str); 4] = [
    ("TARANIS_ENCRYPTION", "require"),
    ("TARANIS_ENCRYPTION_PEERS", "members"),
    ("TARANIS_ENCRYPTION_KEY", "client/client.key"),
    ("TARANIS_ENCRYPTION_TRUSTED", "client/trusted"),
];

#[test]
fn the_log_and_each_snapshot_of_ea0d1aaf_replay_to_the_same_digests_and_output() {
    assert_replays("kept-6", FORMAT_6, 2, TRANSCRIPT);
}

/// A member's process, which is killed when this is dropped.
struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns the lines of a member's `roster.dat` with its incarnation and its cluster's identity.
fn identities(project: &Project, id: usize) -> Vec<String> {
    let roster = project.read(&format!("node-{id}/cluster/roster.dat"));
    let lines = roster.lines().map(str::to_owned);
    lines.filter(|it| it.starts_with('i')).collect()
}

/// A member answers no query if its types or its state differ from what the release has recorded.
#[test]
fn members_continue_with_the_production_directories_of_ea0d1aaf_and_record_their_identity() {
    let (mut project, shm) = (Project::new("kept"), FreshDir::in_shm("kept-production"));
    kept::unpack(FORMAT_6, project.disk.path()).unwrap();
    for name in ["node-0", "node-1", "node-2", "client"] {
        let key = project.disk.join(format!("{name}/{name}.key"));
        fs::set_permissions(key, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let before = [0, 1, 2].map(|id| identities(&project, id));
    // The roster has the ports of the machine that wrote it.
    let (members, ingress) = free_members();
    let _members = [0, 1, 2].map(|id| {
        let driver = shm.join(id.to_string());
        let arguments = format!(
            "node --config node-{id} --aeron-dir {} {SETTINGS} --set cluster.members={members} \
             --set membership.reach={members} --set process.metrics_endpoint= \
             --set driver.term_buffer_length=1m --set driver.ipc_term_buffer_length=1m",
            driver.display()
        );
        Member(project.start(&arguments, &format!("{id}.log")))
    });
    let log = |project: &Project, id| project.read(&format!("{id}.log"));
    until("a member leads", || {
        (0..3).find(|id| log(&project, *id).contains(" leads in term "))
    });

    (project.endpoints, project.variables) = (ingress, CLIENT.into());
    let released = TRANSCRIPT.lines().last().unwrap();
    assert_eq!(lines_of(&project, "states", "state "), [released; 3]);
    let journal = format!("paid [{}]", lines_of(&project, "pay", "paid ").join(", "));
    let states = lines_of(&project, "states", "state ");
    assert!(states.iter().all(|it| it.contains(&journal)), "{states:?}");

    for (id, before) in before.into_iter().enumerate() {
        assert_eq!(identities(&project, id), before);
        let files = fs::read_dir(project.disk.join(format!("node-{id}"))).unwrap();
        let mut paths = files.map(|it| it.unwrap().path());
        let record = paths.find(|it| it.extension().is_some_and(|it| it == "identity"));
        assert!(
            fs::read_to_string(record.unwrap())
                .unwrap()
                .contains(&before[1])
        );
        let log = log(&project, id);
        // The record of a clean stop is valid only for the original files, and not for a copy.
        let mut lines = log.lines().filter(|it| !it.contains("clean-stop.dat"));
        let is_complaint = |line: &str| line.contains("differ") || line.contains("damaged");
        assert!(!lines.any(is_complaint), "{log}");
    }
}
