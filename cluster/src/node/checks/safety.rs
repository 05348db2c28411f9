//! The settings that affect safety, and the check that a member does not stop syncing unnoticed.

use std::path::PathBuf;

use taranis_runtime::{
    config::{Setting as _, Settings},
    io::Disk,
};

use crate::{
    admin::{Safety, messages::SYNC_LEVEL},
    module::membership::settings::Mode,
    node::{NodeSettings, settings::cluster_section::ClusterSection},
};

/// The file in `cluster.dir` that shows that a member has synced its commits, and its text.
const SYNCED_FILE: &str = "synced.txt";
const SYNCED_TEXT: &str = "This member has synced its commits. While this file exists, it warns \
                           if archive.file_sync_level is 0.\n";

/// The keys of `[cluster]` that a member reports.
const CLUSTER_KEYS: [&str; 10] = [
    "rules",
    "bootstrap",
    "appointed_leader_id",
    "service_count",
    "time_unit",
    "leader_heartbeat_timeout",
    "stop_diverged",
    "snapshots_kept",
    "max_callers",
    "caller_timeout",
];

/// Returns what a member reports about its settings. That leaves out those of an archive in another
/// process, and all paths and passwords.
pub(crate) fn of(settings: &NodeSettings, disk: &dyn Disk, has_archive: bool) -> Safety {
    let mut text = String::new();
    let mut add = |name: &str, value: &str| text += &format!("{name}={value}\n");
    let is_set = |file: &Option<PathBuf>| if file.is_some() { "set" } else { "" };
    let (archive, added) = (&settings.archive, &settings.added);
    if has_archive {
        add(SYNC_LEVEL, &archive.storage.file_sync_level.to_string());
        for key in ["catalog_file_sync_level", "record_checksum", "torn_tail"] {
            add(&format!("archive.{key}"), &value(archive, key));
        }
        add("archive.users", is_set(&archive.access.users));
        let has_checksums = added.integrity.scrub(settings).is_some();
        add("integrity.checksums", &has_checksums.to_string());
        add(
            "integrity.scrub_interval",
            &added.integrity.scrub_interval.show(),
        );
    }
    let cluster = ClusterSection::of(settings);
    for key in CLUSTER_KEYS {
        add(&format!("cluster.{key}"), &value(&cluster, key));
    }
    // The ids decide what a majority is. With a roster, the lists may differ.
    if let (Mode::Static, Some(members)) =
        (added.membership.mode, &settings.cluster.context.members)
    {
        let mut ids = members.ids();
        ids.sort_unstable();
        let ids: Vec<_> = ids.iter().map(i32::to_string).collect();
        add("cluster.members", &ids.join("|"));
    }
    add("cluster.users", is_set(&settings.cluster.parts.users));
    add("membership.mode", &added.membership.mode.show());
    for key in ["mode", "plain_channels"] {
        add(&format!("encryption.{key}"), &value(&added.encryption, key));
    }
    let is_unsynced = has_archive && archive.storage.file_sync_level == 0;
    Safety {
        settings: text,
        has_stopped_syncing: is_unsynced && has_synced(settings, disk),
    }
}

fn value(section: &impl Settings, key: &str) -> String {
    section.get(key).expect("the section has this key")
}

fn synced_file(settings: &NodeSettings) -> PathBuf {
    settings.cluster.context.dir.join(SYNCED_FILE)
}

fn has_synced(settings: &NodeSettings, disk: &dyn Disk) -> bool {
    disk.read_at(&synced_file(settings), 0, &mut []).is_ok()
}

/// Records that a member syncs its commits, or warns if it did so before and no longer does.
pub(crate) fn check_sync_level(settings: &NodeSettings, disk: &mut dyn Disk) {
    let (path, level) = (
        synced_file(settings),
        settings.archive.storage.file_sync_level,
    );
    match (level, has_synced(settings, disk)) {
        (0, true) => tracing::warn!(
            "this member has synced its commits before, but {SYNC_LEVEL} is now 0, so a power \
             failure can lose them. Set it to 1, or delete {} if the change is intended",
            path.display()
        ),
        (1.., false) => {
            let text = SYNCED_TEXT.as_bytes();
            // A member must be able to start on a full disk.
            if let Err(error) = disk.create(&path, text, text.len() as u64) {
                tracing::warn!("{} cannot be written: {error}", path.display());
            }
        }
        (0, false) | (1.., true) => {}
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::MemoryDisk;

    use super::*;

    fn member(more: &[(&str, &str)]) -> NodeSettings {
        let members = "1,b:1,b:2,b:3,b:0,b:5|0,a:1,a:2,a:3,a:0,a:5";
        let mut settings = NodeSettings::default().with_data_dir("/");
        for (name, value) in [("cluster.members", members)].iter().chain(more) {
            settings.set(name, value).unwrap();
        }
        settings
    }

    fn reported(more: &[(&str, &str)]) -> String {
        of(&member(more), &MemoryDisk::default(), true).settings
    }

    #[test]
    fn the_manual_lists_exactly_the_reported_settings() {
        let manual = include_str!("../../../../docs/operations.md");
        let (_, section) = manual
            .split_once("### Settings that affect safety")
            .unwrap();
        let rows = section.split("\n#").next().unwrap().lines();
        let rows = rows.filter(|it| it.starts_with('|'));
        let mut listed: Vec<_> = rows
            .flat_map(|it| it.split('`').skip(1).step_by(2))
            .collect();
        let text = reported(&[]);
        let mut names: Vec<_> = text
            .lines()
            .map(|it| it.split('=').next().unwrap())
            .collect();
        listed.sort_unstable();
        names.sort_unstable();
        assert_eq!(listed, names);
    }

    #[test]
    fn members_that_act_alike_report_the_same_text() {
        let one = [
            ("cluster.leader_heartbeat_timeout", "3s"),
            ("cluster.users", "/home/zoë/users"),
            ("archive.record_checksum", "CRC-32C"),
        ];
        let other = [
            ("cluster.leader_heartbeat_timeout", "3000ms"),
            ("cluster.users", "users"),
            ("archive.record_checksum", "CRC-32C"),
            ("integrity.checksums", "true"),
            (
                "cluster.members",
                "0,c:1,c:2,c:3,c:0,c:5|1,b:1,b:2,b:3,b:0,b:5",
            ),
        ];
        assert_eq!(reported(&one), reported(&other));
        assert!(reported(&one).is_ascii());
        assert!(!reported(&[("membership.mode", "roster")]).contains("cluster.members"));
    }

    #[test]
    fn a_member_remembers_that_it_has_synced_until_the_file_is_deleted() {
        let mut disk = MemoryDisk::default();
        disk.create_directory("/cluster".as_ref()).unwrap();
        let has_stopped = |disk: &mut MemoryDisk, level| {
            let settings = member(&[(SYNC_LEVEL, level)]);
            check_sync_level(&settings, disk);
            of(&settings, disk, true).has_stopped_syncing
        };
        let found = ["0", "2", "1", "0", "0", "1"].map(|level| has_stopped(&mut disk, level));
        assert_eq!(found, [false, false, false, true, true, false]);
        let with_other_archive = of(&member(&[]), &disk, false);
        assert!(!with_other_archive.has_stopped_syncing);
        assert!(!with_other_archive.settings.contains("archive."));
        disk.remove("/cluster/synced.txt".as_ref()).unwrap();
        assert!(!has_stopped(&mut disk, "0"));
    }
}
