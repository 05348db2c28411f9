//! The files outside a member's directories that keep it from founding a second cluster (09 §19.4 K 12).
//!
//! The member that `membership.founder` names proposes a cluster if its directories have no trace of one. It puts
//! that proposal into force only if neither these files nor another node show a cluster, which
//! `consensus::roster::founding` waits for.

use std::path::PathBuf;

use taranis_runtime::{
    config::system_environment,
    io::{Disk as _, OsDisk},
};

use super::{checks::listeners::own_member, settings::NodeSettings};
use crate::storage::evidence::{DataPointer, Evidence, RecordPlace};

/// Returns where a member records its cluster's identity, if the settings give it a place.
pub fn record_place(settings: &NodeSettings) -> Option<RecordPlace> {
    let own = own_member(settings)?;
    let dir = (settings.membership.identity_dir.as_ref())
        .or(settings.config_dir.as_ref())
        .or(settings.data_dir.as_ref())?;
    Some(RecordPlace::new(dir, own, &settings.cluster.context.dir))
}

/// Returns the pointer to a member's data, if its user has a state directory that the node can create.
pub(super) fn data_pointer(settings: &NodeSettings) -> Option<DataPointer> {
    let of_home = || Some(std::env::home_dir()?.join(".local/state"));
    let state_dir = system_environment("XDG_STATE_HOME").map(PathBuf::from);
    let state_dir = (state_dir.filter(|it| it.is_absolute()))
        .or_else(of_home)?
        .join("taranis");
    OsDisk.create_directory(&state_dir).ok()?;
    let context = &settings.cluster.context;
    let mut fingerprint = crc32fast::Hasher::new();
    fingerprint.update(context.members.as_ref()?.to_string().as_bytes());
    match settings.first_file {
        Some(file) => fingerprint.update(&file.fingerprint.to_le_bytes()),
        None => fingerprint.update(context.dir.as_os_str().as_encoded_bytes()),
    }
    let fingerprint = fingerprint.finalize();
    Some(DataPointer::new(
        &state_dir,
        context.member_id,
        fingerprint,
        &context.dir,
    ))
}

/// Returns what shows that a member without an identity record may have had data. It `can_record` if it has a
/// writable place for that record.
pub(super) fn evidence(
    settings: &NodeSettings,
    pointer: Option<&DataPointer>,
    can_record: bool,
) -> Option<Evidence> {
    let is_relative = settings.cluster.context.dir.is_relative();
    if let Some(path) = pointer.and_then(DataPointer::find) {
        Some(Evidence::File(path.to_owned()))
    } else if is_relative && settings.first_file.is_some_and(|it| it.predates_records) {
        let cause =
            "its settings are from release 0.1, and cluster.dir depends on the working directory";
        Some(Evidence::Unavailable(cause))
    } else {
        let cause = "it has no writable membership.identity_dir";
        let has_place = can_record || pointer.is_some_and(DataPointer::prepare);
        (!has_place).then_some(Evidence::Unavailable(cause))
    }
}

/// Returns the record which shows that a member has had a cluster.
#[cfg(any(test, feature = "cli"))]
fn find_record(settings: &NodeSettings, disk: &dyn taranis_runtime::io::Disk) -> Option<PathBuf> {
    Some(record_place(settings)?.find(disk)?.0)
}

/// Returns the files outside a member's directories that keep it from founding a cluster.
#[cfg(feature = "cli")]
pub(crate) fn evidence_files(settings: &NodeSettings) -> Vec<PathBuf> {
    let pointer = data_pointer(settings).and_then(|it| Some(it.find()?.to_owned()));
    find_record(settings, &OsDisk)
        .into_iter()
        .chain(pointer)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::consensus::identity::{Claim, Identity};

    #[test]
    fn members_and_clusters_that_share_a_directory_have_a_record_each() {
        let record = |text: &str| {
            let (mut settings, file) = (NodeSettings::default(), Path::new("/etc/node.toml"));
            assert!(settings.take_toml(file, "node.toml", text).is_empty());
            record_place(&settings).map(|it| it.path.display().to_string())
        };
        let members = "cluster.members = '0,a:1,A.b:2,a:3,a:0,a:5|1,b:1,[::1]:2,b:3,b:0,b:5'";
        assert_eq!(record(members).unwrap(), "/etc/member-0-a.b-2.identity");
        for (more, expected) in [
            ("", "/etc/member-0-a.b-2.identity"),
            ("cluster.member_id = 1", "/etc/member-1----1--2.identity"),
            (
                "membership.identity_dir = '$CONFIG_DIR/ids'",
                "/etc/ids/member-0-a.b-2.identity",
            ),
        ] {
            let text = format!("{members}\nmembership.mode = 'roster'\n{more}");
            assert_eq!(record(&text).unwrap(), expected);
        }
    }

    #[test]
    fn a_member_finds_its_record_after_a_change_of_its_host_and_not_those_of_others() {
        let (mut settings, file) = (NodeSettings::default(), Path::new("/etc/node.toml"));
        let text = "cluster.members = '0,a:1,a:2,a:3,a:0,a:5'\nmembership.mode = 'roster'";
        assert!(settings.take_toml(file, "node.toml", text).is_empty());
        let (mut disk, dir) = (MemoryDisk::default(), Path::new("/etc"));
        disk.create_directory(dir).unwrap();
        for (added, expected) in [
            ("member-1-a-2", None),
            ("member-0-a-22", None),
            ("member-0-localhost-2", Some("member-0-localhost-2")),
            ("member-0-10.0.0.1-2", Some("member-0-10.0.0.1-2")),
            ("member-0-a-2", Some("member-0-a-2")),
        ] {
            let path = |name: &str| dir.join(format!("{name}.identity"));
            disk.create(&path(added), b"old", 3).unwrap();
            assert_eq!(find_record(&settings, &disk), expected.map(path));
        }
    }

    #[test]
    fn the_record_of_a_member_with_other_directories_does_not_stand_in() {
        let settings = |host: &str, data_dir: &str| {
            let members = format!("0,{host}:1,{host}:2,{host}:3,{host}:0,{host}:5");
            (NodeSettings::default().with_members(members.parse().unwrap()))
                .with_data_dir(data_dir)
                .with_identity_dir("/etc")
        };
        let (mut disk, place) = (
            MemoryDisk::default(),
            record_place(&settings("a", "/a")).unwrap(),
        );
        let file = place.content(Claim::Proposed(Identity::drawn(1)));
        disk.create_directory(Path::new("/etc")).unwrap();
        disk.create(&place.path, file.as_bytes(), 0).unwrap();
        for (host, data_dir, is_found) in
            [("b", "/b", false), ("b", "/a/.", true), ("a", "/b", true)]
        {
            let found = find_record(&settings(host, data_dir), &disk);
            assert_eq!(found.is_some(), is_found, "{host} {data_dir}");
        }
    }

    #[test]
    fn a_member_without_a_settings_file_keeps_its_record_beside_its_directories() {
        let members = "0,a:1,a:2,a:3,a:0,a:5".parse().unwrap();
        let settings = NodeSettings::default().with_members(members);
        let place = record_place(&settings.with_data_dir("/data")).unwrap();
        assert_eq!(place.path, Path::new("/data/member-0-a-2.identity"));
    }
}
