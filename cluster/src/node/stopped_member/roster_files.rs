//! The writes with which offline commands replace or remove a roster (09 §19.4 K).
//!
//! Each write is atomic and synced. After any of them a node either refuses to start or starts
//! safely, and the command can be run again.

use std::path::Path;

use taranis_runtime::io::Disk;

use crate::{
    admin::local::error::{OperatorError, of_file},
    consensus::{
        identity::Claim,
        members::{Member, Members},
        roster::{Incarnation, Roster, Standing, Stored},
    },
    storage::{
        identity_files, member_ids,
        missing_data::MissingData,
        node_state::{self, Format},
        roster_file,
    },
};

/// The cluster directory and the archive directory of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Directories<'a> {
    pub(super) cluster: &'a Path,
    pub(crate) archive: &'a Path,
}

/// One write.
#[derive(Debug)]
pub(crate) enum Edit {
    Roster(Stored),
    RemoveRoster,
    /// Sets the format of `node-state.dat`, if that exists.
    Format(Format),
    /// Replaces the identity file of the cluster directory, with its claim and its owner.
    ClusterIdentity(Claim, Option<i32>),
    ArchiveIdentity(Claim, Option<i32>),
    /// Has the next leader close the sessions in the log without contacting their clients.
    Origin,
    /// Lets the node go on without the data that it lacks.
    AcceptLoss,
    /// Stores the ids of these static members with the data, or else forgets the stored ones.
    MemberIds(Option<Members>),
}

/// Returns the write that makes `founder` the only voter of a new cluster.
pub(super) fn founding(roster: Roster, founder: Incarnation) -> Edit {
    Edit::Roster(Stored {
        incarnation: founder,
        standing: Standing::Known(roster),
    })
}

/// Returns the writes that make a survivor the only member of a new cluster.
///
/// The roster comes first. It ends the old incarnation, and the node refuses to start while an
/// identity file still names the old cluster. The two identity files never contradict each other,
/// so the directories can still be told from those of two different nodes.
pub(super) fn forcing(own: &Member, incarnation: Incarnation) -> Vec<Edit> {
    let roster = Roster::founded(own.clone(), incarnation, [].iter());
    let (claim, owner) = (Claim::Confirmed(roster.identity), Some(own.id));
    vec![
        founding(roster, incarnation),
        Edit::Format(Format::Roster),
        Edit::ClusterIdentity(Claim::None, None),
        Edit::ArchiveIdentity(claim, owner),
        Edit::ClusterIdentity(claim, owner),
        Edit::Origin,
        Edit::AcceptLoss,
    ]
}

/// The writes that make a member static. The roster goes last, because a repeated command needs it
/// for its checks, and a static node refuses to start while it exists.
pub(super) const TO_STATIC: [Edit; 3] = [
    Edit::MemberIds(None),
    Edit::Format(Format::Static),
    Edit::RemoveRoster,
];

impl Edit {
    pub(crate) fn write(
        &self,
        disk: &mut dyn Disk,
        to: Directories<'_>,
    ) -> Result<(), OperatorError> {
        let dir = to.cluster;
        match self {
            Self::Roster(stored) => Ok(stored.write(disk, dir)?),
            Self::Origin => Ok(identity_files::note_origin(disk, dir)?),
            Self::AcceptLoss => Ok(MissingData::accept(disk, dir)?),
            Self::MemberIds(members) => Ok(member_ids::write(disk, dir, members.as_ref())?),
            Self::RemoveRoster => {
                let path = dir.join(roster_file::FILE_NAME);
                disk.remove(&path).map_err(of_file(&path))
            }
            Self::Format(format) => match format.store(disk, dir) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                stored => stored.map_err(of_file(&dir.join(node_state::FILE_NAME))),
            },
            Self::ClusterIdentity(claim, owner) => {
                Ok(identity_files::write_in(disk, dir, *claim, *owner)?)
            }
            Self::ArchiveIdentity(claim, owner) => {
                Ok(identity_files::write_in(disk, to.archive, *claim, *owner)?)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::{
        consensus::{
            identity::Identity,
            roster::{RosterVersion, member_of},
        },
        module::{
            ModuleFiles,
            membership::settings::{MembershipSettings, Mode},
        },
        storage::identity_files::IdentityFiles,
    };

    fn directories() -> Directories<'static> {
        Directories {
            cluster: Path::new("/cluster"),
            archive: Path::new("/archive"),
        }
    }

    fn own() -> Member {
        member_of("0,a:1,a:2,a:3,a:0,a:5").unwrap()
    }

    fn write_all(disk: &mut MemoryDisk, edits: &[Edit]) {
        edits
            .iter()
            .for_each(|edit| edit.write(disk, directories()).unwrap());
    }

    /// Returns the files of a voter of cluster 1, whose incarnation is 1, after these writes.
    fn voter_after(edits: &[Edit]) -> MemoryDisk {
        let (mut disk, dirs, old) = (MemoryDisk::default(), directories(), Incarnation::drawn(1));
        disk.create_directory(dirs.cluster).unwrap();
        disk.create_directory(dirs.archive).unwrap();
        let path = dirs.cluster.join(node_state::FILE_NAME);
        disk.create(&path, &node_state::sample(7), 0).unwrap();
        let mut roster = Roster::founded(own(), old, [].iter());
        roster.stamp = RosterVersion {
            term: 7,
            version: 3,
        };
        write_all(&mut disk, &forcing(&own(), old));
        write_all(&mut disk, &[founding(roster, old)]);
        write_all(&mut disk, edits);
        disk
    }

    /// Returns whether a node can open its files.
    fn starts(disk: &mut MemoryDisk, mode: Mode) -> bool {
        let Directories { cluster, archive } = directories();
        let settings = MembershipSettings {
            mode,
            ..MembershipSettings::default()
        };
        ModuleFiles::open_for(
            disk,
            (cluster, Some(archive)),
            1,
            (&settings, |_: &dyn Disk| 9),
        )
        .is_ok()
    }

    #[test]
    fn an_interrupted_force_never_starts_with_two_identities_and_can_be_repeated() {
        let Directories { cluster, archive } = directories();
        let edits = forcing(&own(), Incarnation::drawn(2));
        for count in 1..=edits.len() {
            let mut disk = voter_after(&edits[..count]);
            let files = IdentityFiles::open(&disk, cluster, Some(archive)).unwrap();
            let is_new = files.claim() == Claim::Confirmed(Identity::drawn(2));
            assert_eq!(starts(&mut disk, Mode::Roster), is_new, "{count}");
            assert!(!starts(&mut disk, Mode::Static));
            write_all(&mut disk, &forcing(&own(), Incarnation::drawn(3)));
            assert!(starts(&mut disk, Mode::Roster));
            let stored = Stored::read(&disk, cluster).unwrap().unwrap();
            let identity = Some(stored.roster().unwrap().identity);
            assert_eq!(identity, Identity::new(3));
            for directory in [cluster, archive] {
                assert_eq!(identity_files::stored_in(&disk, directory), identity);
            }
        }
    }

    #[test]
    fn an_interrupted_return_to_static_members_keeps_the_roster_for_its_repetition() {
        for count in 0..TO_STATIC.len() {
            let mut disk = voter_after(&TO_STATIC[..count]);
            assert!(!starts(&mut disk, Mode::Static));
            let stored = Stored::read(&disk, directories().cluster).unwrap();
            assert!(stored.unwrap().roster().is_some());
            write_all(&mut disk, &TO_STATIC);
            assert!(starts(&mut disk, Mode::Static));
        }
    }
}
