//! What the offline commands change in a stopped member's files (09 §19.4 A and K).
//!
//! The record changes in one atomic write. Before and after that, a node either refuses to start or starts
//! safely, and the command can be run again.

use std::io;

use taranis_runtime::io::Disk;

use crate::{
    admin::local::error::{OperatorError, of_file},
    consensus::{
        identity::{Claim, Origin},
        roster::{Incarnation, Roster, Standing, Stored},
    },
    storage::{
        node_state::{self, Format},
        record::{self, Directories, Ownership, Record},
    },
};

/// One command's change.
#[derive(Debug)]
pub enum Edit {
    /// Makes a survivor the only voter of a new cluster, whose roster has it first.
    Force(Roster, Incarnation),
    /// Removes the roster.
    MakeStatic,
    /// Lets the node go on without the data that it lacks, in a new cluster.
    AcceptLoss,
    /// Has the next election make a new cluster.
    Renew,
    /// Stores the ids of the static members.
    AcceptMembers(String),
    /// Makes the node distrust its files, which are from an earlier time.
    Rejoin,
}

impl Edit {
    /// This function blocks.
    pub fn write(
        &self,
        disk: &mut dyn Disk,
        directories: Directories<'_>,
    ) -> Result<(), OperatorError> {
        let store_format = |disk: &mut dyn Disk, format: Format| {
            let path = directories.cluster.join(node_state::FILE_NAME);
            match format.store(disk, directories.cluster) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                stored => stored.map_err(of_file(&path)),
            }
        };
        // The roster goes last, because a repeated command needs it for its checks.
        if matches!(self, Self::MakeStatic) {
            store_format(disk, Format::Static)?;
        }
        record::edit(disk, directories, |record| self.apply(record))?;
        if matches!(self, Self::Force(..)) {
            store_format(disk, Format::Roster)?;
        }
        Ok(())
    }

    fn apply(&self, record: &mut Record) {
        match self {
            Self::Force(roster, incarnation) => {
                let generation = record.ownership.generation;
                record.ownership = Ownership {
                    claim: Claim::Confirmed(roster.identity),
                    owner: roster.voters().next(),
                    generation,
                    archive_generation: Some(generation),
                    // The next leader closes the sessions in the log without contacting their clients.
                    origin: Some(Origin(None)),
                    ..Ownership::default()
                };
                record.lack.get_or_insert_default().is_accepted = true;
                record.former_roster = None;
                record.roster = Some(Stored {
                    incarnation: *incarnation,
                    standing: Standing::Known(roster.clone()),
                });
            }
            Self::MakeStatic => {
                (record.roster, record.former_roster, record.member_ids) = (None, None, None);
            }
            Self::AcceptLoss => {
                record.lack.get_or_insert_default().is_accepted = true;
                record.ownership.has_accepted_loss = true;
            }
            Self::Renew => record.ownership.has_accepted_loss = true,
            Self::AcceptMembers(ids) => {
                // A majority of the new members may lack entries that another one has, so all must be heard.
                if record.member_ids.replace(ids.clone()).as_ref() != Some(ids) {
                    record.impair();
                }
            }
            Self::Rejoin => {
                (record.clean_stop, record.former_roster) = (Vec::new(), None);
                let has_roster = |it: &mut Stored| it.standing != Standing::Static;
                if record.roster.take_if(has_roster).is_none() {
                    // Nothing shows how far the log has been committed since.
                    record.note_lack(i64::MAX);
                    record.lack.iter_mut().for_each(|it| it.is_accepted = false);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::{
        consensus::roster::{RosterVersion, member_of},
        module::{ModuleFiles, membership::settings::Mode},
        storage::{damage_tests::FailingDisk, record::Found},
    };

    fn directories() -> Directories<'static> {
        Directories::both(Path::new("/cluster"), Path::new("/archive"))
    }

    fn force(incarnation: u64) -> Edit {
        let own = member_of("0,a:1,a:2,a:3,a:0,a:5").unwrap();
        let incarnation = Incarnation::drawn(incarnation);
        Edit::Force(Roster::founded(own, incarnation, [].iter()), incarnation)
    }

    /// Returns the files of a voter of cluster 1 whose `edit` has been killed after some changes, and whether
    /// it was complete by then.
    fn voter_after(edit: &Edit, changes: usize) -> (MemoryDisk, bool) {
        let (mut disk, cluster) = (MemoryDisk::default(), directories().cluster);
        ModuleFiles::open(&mut disk, directories(), Mode::Roster).unwrap();
        let path = cluster.join(node_state::FILE_NAME);
        disk.create(&path, &node_state::sample(7), 0).unwrap();
        force(1).write(&mut disk, directories()).unwrap();
        let lead = |record: &mut Record| {
            if let Some(Standing::Known(roster)) = record.roster.as_mut().map(|it| &mut it.standing)
            {
                roster.stamp = RosterVersion {
                    term: 7,
                    version: 3,
                };
            }
        };
        record::edit(&mut disk, directories(), lead).unwrap();
        let mut dying = FailingDisk::dying(disk, changes);
        let is_complete = edit.write(&mut dying, directories()).is_ok();
        (dying.disk, is_complete)
    }

    fn starts(disk: &mut MemoryDisk, mode: Mode) -> bool {
        ModuleFiles::open(disk, directories(), mode).is_ok()
    }

    /// Returns the identities in the roster and in the ownership.
    fn identities(disk: &MemoryDisk) -> [Option<u64>; 2] {
        let record = Found::read(disk, directories()).unwrap().record;
        let of_roster = record.roster.and_then(|it| Some(it.roster()?.identity));
        [of_roster, record.ownership.claim.confirmed()].map(|it| Some(it?.get()))
    }

    #[test]
    fn an_interrupted_force_never_starts_with_two_identities_and_can_be_repeated() {
        for changes in 0.. {
            let (mut disk, is_complete) = voter_after(&force(2), changes);
            assert!(!starts(&mut disk, Mode::Static) && starts(&mut disk, Mode::Roster));
            let found = identities(&disk);
            assert!(found == [Some(2); 2] || found == [Some(1); 2] && !is_complete);
            force(3).write(&mut disk, directories()).unwrap();
            assert!(starts(&mut disk, Mode::Roster));
            assert_eq!(identities(&disk), [Some(3); 2]);
            if is_complete {
                return assert!(changes > 3);
            }
        }
    }

    #[test]
    fn an_interrupted_return_to_static_members_keeps_the_roster_for_its_repetition() {
        for changes in 0.. {
            let (mut disk, is_complete) = voter_after(&Edit::MakeStatic, changes);
            let has_roster = identities(&disk)[0].is_some();
            assert_eq!(starts(&mut disk, Mode::Static), !has_roster);
            Edit::MakeStatic.write(&mut disk, directories()).unwrap();
            assert!(starts(&mut disk, Mode::Static));
            if is_complete {
                return assert!(changes > 3 && !has_roster);
            }
        }
    }
}
