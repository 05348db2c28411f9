//! The settings that affect safety, which a member reports.

use std::path::PathBuf;

use taranis_runtime::config::{Setting as _, Settings};

use crate::{admin::messages::SYNC_LEVEL, module::membership::settings::Mode, node::NodeSettings};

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
pub(crate) fn of(settings: &NodeSettings, has_archive: bool) -> String {
    let mut text = String::new();
    let mut add = |name: &str, value: &str| text += &format!("{name}={value}\n");
    let is_set = |file: &Option<PathBuf>| if file.is_some() { "set" } else { "" };
    let archive = &settings.archive;
    if has_archive {
        add(SYNC_LEVEL, &archive.storage.file_sync_level.to_string());
        let catalog_level = archive.storage.catalog_sync_level();
        add(
            "archive.catalog_file_sync_level",
            &catalog_level.to_string(),
        );
        add(
            "archive.record_checksum",
            &value(archive, "record_checksum"),
        );
        add("archive.users", is_set(&archive.access.users));
        add("integrity.checksums", &settings.integrity.checksums.show());
        add(
            "integrity.scrub_interval",
            &settings.integrity.scrub_interval.show(),
        );
    }
    for key in CLUSTER_KEYS {
        add(&format!("cluster.{key}"), &value(&settings.cluster, key));
    }
    // The ids decide what a majority is. With a roster, the lists may differ.
    if let (Mode::Static, Some(members)) =
        (settings.membership.mode, &settings.cluster.context.members)
    {
        let mut ids = members.ids();
        ids.sort_unstable();
        let ids: Vec<_> = ids.iter().map(i32::to_string).collect();
        add("cluster.members", &ids.join("|"));
    }
    add("cluster.users", is_set(&settings.cluster.components.users));
    add("membership.mode", &settings.membership.mode.show());
    add("encryption.mode", &settings.encryption.mode().show());
    add(
        "encryption.plain_channels",
        &settings.encryption.plain_channels.show(),
    );
    text
}

fn value(section: &impl Settings, key: &str) -> String {
    section.get(key).expect("the section has this key")
}

#[cfg(test)]
mod tests {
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
        of(&member(more), true)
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
        ];
        let other = [
            ("cluster.leader_heartbeat_timeout", "3000ms"),
            ("cluster.users", "users"),
            ("archive.record_checksum", "CRC-32C"),
            ("archive.catalog_file_sync_level", "1"),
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
    fn the_settings_of_an_archive_in_another_process_are_not_reported() {
        assert!(!of(&member(&[]), false).contains("archive."));
    }
}
