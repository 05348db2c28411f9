//! Founds a cluster at the first start of the member that `membership.founder` names.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{checks::listeners::own_member, error::NodeError, settings::NodeSettings};
use crate::{
    consensus::roster::{Incarnation, Roster, Standing, Stored},
    module::ModuleError,
    storage::{identity_files, node_state, recording_log, roster_file},
};

/// Returns the file in which a member records its cluster's identity, if the settings
/// give it a place. Several members and clusters may share its directory, so its name has the
/// member's id and consensus endpoint.
pub(crate) fn identity_record(settings: &NodeSettings) -> Option<PathBuf> {
    let membership = &settings.membership;
    let own = own_member(settings)?;
    let dir = (membership.identity_dir.as_ref()).or(settings.config_dir.as_ref())?;
    let is_special = |it: char| !it.is_ascii_alphanumeric() && it != '.';
    let endpoint = own.consensus.replace(is_special, "-").to_ascii_lowercase();
    Some(dir.join(format!("member-{}-{endpoint}.identity", own.id)))
}

/// Returns the record that a member uses. A host's address or name may change, so a file with the
/// member's id and port stands in for a missing one. Another cluster on the host has another port.
pub fn find_identity_record(settings: &NodeSettings, disk: &dyn Disk) -> Option<PathBuf> {
    let (path, own) = (identity_record(settings)?, own_member(settings)?);
    let port = own.consensus.rsplit(':').next()?;
    let (prefix, suffix) = (format!("member-{}-", own.id), format!("-{port}.identity"));
    let entries = disk.list(path.parent()?).unwrap_or_default();
    let names = entries.into_iter().map(|it| it.name);
    let found = names
        .filter(|it| it.starts_with(&prefix) && it.ends_with(&suffix))
        .map(|it| path.with_file_name(it))
        .min_by_key(|it| (*it != path, it.clone()));
    Some(found.unwrap_or(path))
}

/// Writes the first roster, if this member is the founder and has no files of any cluster.
///
/// That is also the case after it has lost its disk. It then rejoins, because that roster is only a
/// proposal (09 §19.4 K 12).
pub(super) fn found_if_new(
    settings: &NodeSettings,
    disk: &mut dyn Disk,
    archive_directory: Option<&Path>,
    random: impl FnOnce(&dyn Disk) -> u64,
) -> Result<(), NodeError> {
    let (context, membership) = (&settings.cluster.context, &settings.membership);
    let (Some(members), Some(own)) = (&context.members, own_member(settings)) else {
        return Ok(());
    };
    if membership.founder != Some(own.id) || membership.identity.is_some() {
        return Ok(());
    }
    let names = [
        roster_file::FILE_NAME,
        recording_log::layout::FILE_NAME,
        node_state::FILE_NAME,
        identity_files::FILE_NAME,
    ];
    let of_archive = archive_directory.map(|it| it.join(identity_files::FILE_NAME));
    let mut traces = (names.iter().map(|it| context.dir.join(it))).chain(of_archive);
    if !traces.all(|path| is_missing(disk, &path)) {
        return Ok(());
    }
    let incarnation = Incarnation::drawn(random(disk));
    let roster = Roster::founded(own.clone(), incarnation, members.others(own.id));
    let stored = Stored {
        incarnation,
        standing: Standing::Known(roster),
    };
    (stored.write(disk, &context.dir)).map_err(ModuleError::from)?;
    let (dir, id) = (context.dir.display(), own.id);
    match find_identity_record(settings, disk).filter(|it| !is_missing(disk, it)) {
        Some(record) => tracing::warn!(
            "{dir} is empty, but {} shows that member {id} has a cluster, so it joins that one",
            record.display()
        ),
        None => tracing::warn!(
            "{dir} is empty, so member {id} founds a new cluster unless it finds that it has one"
        ),
    }
    Ok(())
}

fn is_missing(disk: &dyn Disk, path: &Path) -> bool {
    let read = disk.read_at(path, 0, &mut []);
    read.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::MemoryDisk;

    use super::*;

    /// Returns whether a member with these further settings and files writes a roster.
    fn founds(more: &[(&str, &str)], files: &[&str]) -> bool {
        let members = "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,b:5";
        let mut settings = NodeSettings::default().with_data_dir("/").with_roster();
        for (name, value) in [("cluster.members", members)].iter().chain(more) {
            settings.set(name, value).unwrap();
        }
        let (mut disk, dir) = (MemoryDisk::default(), &settings.cluster.context.dir);
        let archive = Path::new("/archive");
        disk.create_directory(dir).unwrap();
        disk.create_directory(archive).unwrap();
        for file in files {
            disk.create(Path::new(file), b"old", 3).unwrap();
        }
        found_if_new(&settings, &mut disk, Some(archive), |_| 7).unwrap();
        Stored::read(&disk, dir).is_ok_and(|it| it.is_some())
    }

    #[test]
    fn members_and_clusters_that_share_a_directory_have_a_record_each() {
        let record = |text: &str| {
            let (mut settings, file) = (NodeSettings::default(), Path::new("/etc/node.toml"));
            assert!(settings.take_toml(file, "node.toml", text).is_empty());
            identity_record(&settings).map(|it| it.display().to_string())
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
            ("member-1-a-2", "member-0-a-2"),
            ("member-0-a-22", "member-0-a-2"),
            ("member-0-localhost-2", "member-0-localhost-2"),
            ("member-0-10.0.0.1-2", "member-0-10.0.0.1-2"),
            ("member-0-a-2", "member-0-a-2"),
        ] {
            let path = |name: &str| dir.join(format!("{name}.identity"));
            disk.create(&path(added), b"old", 3).unwrap();
            assert_eq!(find_identity_record(&settings, &disk), Some(path(expected)));
        }
    }

    #[test]
    fn only_the_founder_founds_and_only_without_a_trace_of_a_cluster() {
        let founder = ("membership.founder", "0");
        assert!(founds(&[founder], &[]));
        assert!(!founds(&[], &[]));
        assert!(!founds(&[founder, ("cluster.member_id", "1")], &[]));
        assert!(!founds(
            &[founder, ("membership.identity", "00000000000000ff")],
            &[]
        ));
        for file in [
            "/cluster/roster.dat",
            "/cluster/recording.log",
            "/cluster/node-state.dat",
            "/cluster/cluster-identity.txt",
            "/archive/cluster-identity.txt",
        ] {
            assert!(!founds(&[founder], &[file]), "{file}");
        }
    }
}
