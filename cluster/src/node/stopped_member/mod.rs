//! Offline commands that recover a cluster after a loss, or end the use of a roster
//! (09 §19.4 A and K).

mod edits;

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, lchown},
    path::Path,
};

use taranis_archive::secret_rng::system_key;
use taranis_runtime::{
    io::OsDisk,
    mem::dir_lock::{DirectoryLock, LOCK_FILE_NAME},
};
use taranis_transport::tools::stat::grouped;

pub use self::edits::Edit;
use crate::{
    admin::local::{
        error::{OperatorError, of_file},
        plan::Plan,
        stopped::lock_stopped,
    },
    backup::known_members,
    consensus::{
        identity,
        members::{Member, Members},
        roster::{Incarnation, Roster, RosterVersion, Standing, Stored},
    },
    module::membership::settings::Mode,
    node::NodeSettings,
    storage::{
        node_state::{self, Format},
        record::{self, Found, Record},
        recording_log,
    },
};

/// The locked `cluster.dir` and `archive.dir` of a stopped member. No Taranis node can start in
/// them while this value exists.
#[derive(Debug)]
pub struct StoppedMember<'a> {
    settings: &'a NodeSettings,
    members: &'a Members,
    own: &'a Member,
    directories: Directories<'a>,
    _locks: Vec<DirectoryLock>,
}

/// The cluster directory and the archive directory of a node.
#[derive(Clone, Copy, Debug)]
struct Directories<'a> {
    cluster: &'a Path,
    archive: &'a Path,
}

impl<'a> Directories<'a> {
    const fn of_record(self) -> record::Directories<'a> {
        record::Directories::both(self.cluster, self.archive)
    }

    fn read(self) -> Result<Record, OperatorError> {
        Ok(Found::read(&OsDisk, self.of_record())?.record)
    }
}

const NO_DATA: &str = "the file is missing, so this directory has no member's data. Check cluster.dir, \
    or copy a backup's data there first";

const fn refused(why: String) -> OperatorError {
    OperatorError::Refused { why }
}

impl<'a> StoppedMember<'a> {
    /// Locks the directories of a member that has run before, or that was restored from a backup.
    ///
    /// # Errors
    /// [`OperatorError::Running`] if a node uses them, and [`OperatorError::File`] if they have no
    /// recording log or cannot be locked.
    pub fn hold(settings: &'a NodeSettings) -> Result<Self, OperatorError> {
        let directories = directories_of(settings);
        // Check this first, so that no lock file is left in an unrelated directory.
        let path = directories.cluster.join(recording_log::layout::FILE_NAME);
        let explain = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::new(error.kind(), NO_DATA),
            _ => error,
        };
        (fs::metadata(&path).map_err(explain)).map_err(of_file(&path))?;
        let (members, own) = own_entry(settings)?;
        let mut locks = Vec::new();
        for directory in [directories.cluster, directories.archive] {
            locks.extend(lock_stopped(directory)?);
            keep_owner(directory)?;
        }
        Ok(Self {
            settings,
            members,
            own,
            directories,
            _locks: locks,
        })
    }

    /// Lets a member that lacks data elect a leader without that data, and returns a description. That
    /// holds until the member has next followed or been a leader. If it takes part in an election meanwhile, the
    /// cluster gets a new identity.
    ///
    /// # Errors
    /// [`OperatorError::Refused`] if the member has not found data missing, or has lost its roster,
    /// and otherwise as [`Self::hold`].
    pub fn accept_loss(settings: &'a NodeSettings) -> Result<String, OperatorError> {
        let this = Self::hold(settings)?;
        let (id, record) = (this.own.id, this.directories.read()?);
        if record
            .roster
            .is_some_and(|it| it.standing == Standing::Blank)
        {
            return Err(refused(format!(
                "member {id} has no roster, so it votes in no election. If a member still has data, \
                 run `taranis cluster force` there. Otherwise restore a backup, or found a new cluster"
            )));
        }
        // An acceptance in advance would cover the next mistake.
        if record.lack.is_none() {
            return Err(refused(format!(
                "member {id} has not found any data missing, so there is no loss to accept. If it \
                 does not serve after a start, its log says why"
            )));
        }
        this.write(&Edit::AcceptLoss)?;
        Ok(format!(
            "member {id} goes on without the data that it lacks"
        ))
    }

    /// Lets a static member start on its data with the ids that `cluster.members` has now. Returns a
    /// description. If that drops a majority of the former members, it `accepts_loss` or fails, and the cluster
    /// gets a new identity.
    ///
    /// # Errors
    /// [`OperatorError::Refused`] if the member has a roster or the loss is not accepted, and
    /// [`OperatorError::File`] if its files cannot be read or written.
    pub fn accept_members(self, accepts_loss: bool) -> Result<String, OperatorError> {
        let (id, record) = (self.own.id, self.directories.read()?);
        if record
            .roster
            .is_some_and(|it| it.standing != Standing::Static)
        {
            return Err(refused(format!(
                "member {id} has a roster; expected static members. A roster changes while its \
                 cluster runs; see `taranis cluster --help`"
            )));
        }
        let (ids, former) = (
            self.members.id_text(),
            record.member_ids.unwrap_or_default(),
        );
        let former = Vec::from_iter(former.split_terminator(','));
        let is_dropped = |id: &&&str| !ids.split(',').any(|it| it == **id);
        let dropped = Vec::from_iter(former.iter().filter(is_dropped).copied());
        let mut done = format!("member {id} belongs to the members {ids}");
        // Until it has run with the former members, those of an earlier list may still be a majority.
        let is_unsettled = record.votes.is_some_and(|it| it.is_impaired);
        if dropped.len() > former.len() / 2 || is_unsettled && !dropped.is_empty() {
            if !accepts_loss {
                return Err(refused(format!(
                    "the members {} {} a majority of the former ones. They \
                     may have answered requests that the others lack, and can go on as a cluster of their \
                     own. Make sure that they never run again, and then add --accept-loss",
                    dropped.join(","),
                    match dropped.len() > former.len() / 2 {
                        true => "are",
                        false => "may be part of",
                    }
                )));
            }
            self.write(&Edit::Renew)?;
            done += ", which become a new cluster";
        }
        self.write(&Edit::AcceptMembers(ids))?;
        Ok(done)
    }

    /// Makes a member distrust its directories, which have been put back from a copy or an image. Returns a
    /// description. The member then votes in no election before it has caught up with a leader.
    ///
    /// # Errors
    /// [`OperatorError::File`] if its files cannot be read or written.
    pub fn rejoin(self) -> Result<String, OperatorError> {
        self.write(&Edit::Rejoin)?;
        let id = self.own.id;
        Ok(format!(
            "member {id} votes again once it has caught up with a leader"
        ))
    }

    /// Describes what [`Self::force`] would keep and lose, in several lines.
    ///
    /// # Errors
    /// [`OperatorError::Refused`] if the node could not start alone, and [`OperatorError::File`] or
    /// [`OperatorError::Module`] if its files cannot be read or do not belong together.
    pub fn describe_force(&self) -> Result<String, OperatorError> {
        check_settings(self.settings)?;
        let Directories { cluster, archive } = self.directories;
        let record = self.directories.read()?;
        let (claim, voters) = (record.ownership.claim, former_voters(&record, cluster));
        let plan = Plan::read(
            cluster,
            archive,
            self.settings.cluster.context.service_count,
        )?;
        if !plan.has_data() || !plan.can_start {
            return Err(refused(format!(
                "{} has no complete log or snapshot to start from. Choose another survivor",
                cluster.display()
            )));
        }
        let roster = plan.stored.as_ref().and_then(Stored::roster);
        let others: Vec<_> = match roster {
            Some(roster) => roster.entries.iter().map(|it| &it.member).collect(),
            None if voters.is_empty() => self.members.iter().collect(),
            None => voters.iter().collect(),
        };
        let others = others.iter().filter(|it| it.id != self.own.id);
        let dropped: Vec<_> = others
            .map(|it| format!("{} ({})", it.id, it.ingress))
            .collect();
        let (end, commit) = (plan.log_end, plan.node_state.commit);
        let mut text = format!(
            "Member {} becomes the only member of a new cluster.\n\
             \x20 old cluster            {}\n\
             \x20 last term              {}\n\
             \x20 log end                {}\n\
             \x20 known commit position  {}\n\
             \x20 dropped members        {}\n\
             It keeps its whole log, including any entries that were never committed.\n\
             It loses everything that the old cluster committed after the log end.\n",
            self.own.id,
            claim
                .confirmed()
                .map_or_else(|| "unknown".to_owned(), |it| it.to_string()),
            plan.last_term,
            grouped(end),
            // A backup stores none.
            if commit > 0 {
                grouped(commit)
            } else {
                "none stored".to_owned()
            },
            if dropped.is_empty() {
                "none".to_owned()
            } else {
                dropped.join(", ")
            },
        );
        if commit > end {
            let lost = grouped(commit - end);
            text += &format!("At least {lost} committed bytes are missing from this log.\n");
        }
        Ok(text)
    }

    /// Makes this node the only member of a new cluster, with a new identity. Whatever the old
    /// cluster committed beyond this node's log is lost. Returns a description.
    ///
    /// # Errors
    /// As [`Self::describe_force`]. After [`OperatorError::File`], call this again.
    pub fn force(self) -> Result<String, OperatorError> {
        let (id, identity) = (self.own.id, self.begin_anew(&[])?);
        Ok(format!(
            "member {id} is the only member of cluster {identity}"
        ))
    }

    /// Like [`Self::force`], but the other voters join by themselves, on empty directories.
    #[cfg(feature = "cli")]
    pub(crate) fn restore(self) -> Result<String, OperatorError> {
        let former = former_voters(&self.directories.read()?, self.directories.cluster);
        let others = joining(self.own, self.members, &former);
        let (id, identity) = (self.own.id, self.begin_anew(&others)?);
        let others: Vec<_> = others
            .iter()
            .map(|it| format!("{} ({})", it.id, it.ingress))
            .collect();
        Ok(match others.is_empty() {
            true => format!("member {id} is the only member of cluster {identity}"),
            false => format!(
                "member {id} begins cluster {identity}, which these join: {}",
                others.join(", ")
            ),
        })
    }

    fn begin_anew(&self, others: &[Member]) -> Result<identity::Identity, OperatorError> {
        self.describe_force()?;
        let former = former_voters(&self.directories.read()?, self.directories.cluster);
        let (id, incarnation) = (self.own.id, draw()?);
        let mut awaited: Vec<_> = match others {
            [] => former.iter().map(|it| it.id).collect(),
            _ => others.iter().map(|it| it.id).chain([id]).collect(),
        };
        awaited.sort_unstable();
        let roster =
            Roster::founded(self.own.clone(), incarnation, others.iter()).awaiting(awaited);
        let identity = roster.identity;
        self.write(&Edit::Force(roster, incarnation))
            .map(|()| identity)
    }

    /// Removes the roster, so that the node can start with the static members in
    /// `cluster.members`. Returns a description.
    ///
    /// # Errors
    /// [`OperatorError::Refused`] unless those are exactly the roster's voters, and include this
    /// node. After [`OperatorError::File`], call this again.
    pub fn make_static(self) -> Result<String, OperatorError> {
        let (id, dir) = (self.own.id, self.directories.cluster);
        let state = node_state::inspect(&OsDisk, dir).map_err(of_file(dir))?;
        let was_static = state.is_none_or(|(format, _)| format == Format::Static);
        let stored = self.directories.read()?.roster;
        match stored.as_ref().map(|it| (&it.standing, it.incarnation)) {
            None if was_static => return Ok(format!("member {id} is static already")),
            Some((Standing::Static, _)) => {}
            Some((Standing::Known(roster), incarnation)) => {
                self.check_voters(roster, incarnation)?
            }
            None | Some((Standing::Blank, _)) => {
                return Err(refused(format!(
                    "member {id} has no roster, so it is not known to be a voter. Check cluster.dir, \
                     or choose another survivor. If it is to rejoin, check the other members, and then run \
                     `taranis cluster set-aside` instead"
                )));
            }
        }
        self.write(&Edit::MakeStatic)?;
        Ok(format!("member {id} is static"))
    }

    fn check_voters(&self, roster: &Roster, incarnation: Incarnation) -> Result<(), OperatorError> {
        let id = self.own.id;
        if !roster.names(id, incarnation) || !roster.voters().any(|voter| voter == id) {
            let roster = roster.summary();
            return Err(refused(format!(
                "member {id} is no voter of its roster: {roster}"
            )));
        }
        let voters = roster.entries.iter().filter(|it| it.is_voter);
        let mut voters: Vec<_> = voters.map(|it| &it.member).collect();
        let is_listed = |voter: &&Member| self.members.get(voter.id) == Some(voter);
        if voters.len() == self.members.len() && voters.iter().all(is_listed) {
            return Ok(());
        }
        voters.sort_by_key(|voter| voter.id);
        let voters: Vec<_> = voters.into_iter().map(Member::show).collect();
        Err(refused(format!(
            "cluster.members=`{}` is invalid; expected the roster's voters, `{}`",
            self.members,
            voters.join("|")
        )))
    }

    fn write(&self, edit: &Edit) -> Result<(), OperatorError> {
        edit.write(&mut OsDisk, self.directories.of_record())?;
        keep_owner(self.directories.cluster)?;
        keep_owner(self.directories.archive)
    }
}

/// Returns the voters of the cluster whose data a member or a backup has. The list is empty if they are not known.
pub(crate) fn former_voters(record: &Record, cluster_dir: &Path) -> Vec<Member> {
    match record.roster.as_ref().and_then(Stored::roster) {
        Some(roster) if roster.stamp != RosterVersion::FOUNDING => {
            let voters = roster.entries.iter().filter(|it| it.is_voter);
            voters.map(|it| it.member.clone()).collect()
        }
        _ => known_members::voters_in(&OsDisk, cluster_dir),
    }
}

/// Returns the other voters of a restored cluster. A member in a former voter's place has the former ones. Any other
/// takes those in its settings, but none at a former address, because it may be a rehearsal beside the live cluster.
#[cfg(feature = "cli")]
fn joining(own: &Member, configured: &Members, former: &[Member]) -> Vec<Member> {
    let is_former = |member: &Member| former.iter().any(|it| it.consensus == member.consensus);
    let all: Vec<_> = match former.contains(own) {
        true => former.iter().collect(),
        false => configured.iter().filter(|it| !is_former(it)).collect(),
    };
    all.into_iter()
        .filter(|it| it.id != own.id)
        .cloned()
        .collect()
}

fn directories_of(settings: &NodeSettings) -> Directories<'_> {
    Directories {
        cluster: &settings.cluster.context.dir,
        archive: &settings.archive.storage.dir,
    }
}

fn own_entry(settings: &NodeSettings) -> Result<(&Members, &Member), OperatorError> {
    let (members, id) = (
        &settings.cluster.context.members,
        settings.cluster.context.member_id,
    );
    let found = members.as_ref().and_then(|all| Some((all, all.get(id)?)));
    found.ok_or_else(|| refused(format!("cluster.members has no entry for member {id}")))
}

/// Checks that a node with these settings can start with a roster of a new identity.
fn check_settings(settings: &NodeSettings) -> Result<(), OperatorError> {
    let membership = &settings.membership;
    let faults = membership.contradictions(&settings.cluster.context);
    let fault = match (membership.mode, membership.identity, faults.first()) {
        (Mode::Static, ..) => "mode=`static` is invalid; expected `roster`".to_owned(),
        (_, Some(identity), _) => {
            format!("identity=`{identity}` is invalid; expected none, as the identity will be new")
        }
        (.., Some(fault)) => fault.clone(),
        (Mode::Roster, None, None) => return Ok(()),
    };
    Err(refused(format!("membership.{fault}")))
}

/// Gives the files that these commands create to the owner of their directory, so that a node can
/// still write them after root has run a command.
fn keep_owner(directory: &Path) -> Result<(), OperatorError> {
    let owner = fs::metadata(directory).map_err(of_file(directory))?;
    let nested = fs::read_dir(directory.join(LOCK_FILE_NAME))
        .into_iter()
        .flatten();
    let names = [LOCK_FILE_NAME, record::FILE_NAME, node_state::FILE_NAME];
    let paths = names.into_iter().map(|name| directory.join(name));
    for path in paths.chain(nested.flatten().map(|it| it.path())) {
        if owner.uid() != 0 && fs::symlink_metadata(&path).is_ok_and(|it| it.uid() == 0) {
            lchown(&path, Some(owner.uid()), Some(owner.gid())).map_err(of_file(&path))?;
        }
    }
    Ok(())
}

pub(crate) fn draw() -> Result<Incarnation, OperatorError> {
    let random = system_key(&OsDisk).and_then(|key| key.first_chunk().copied());
    let random = random.ok_or_else(|| refused("/dev/urandom cannot be read".to_owned()))?;
    Ok(Incarnation::drawn(u64::from_le_bytes(random)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_cluster_calls_the_former_voters_only_from_the_place_of_one() {
        let members = |list: &str| {
            let entry = |it: &str| {
                let (id, host) = it.split_at(1);
                format!("{id},{host}:1,{host}:2,{host}:3,{host}:0,{host}:5")
            };
            let entries: Vec<_> = list.split(' ').map(entry).collect();
            entries.join("|").parse::<Members>().unwrap()
        };
        let former = Vec::from_iter(members("0a 2c 3d").iter().cloned());
        for (configured, former, expected) in [
            ("0a 1b 2c", &former[..], &[2, 3][..]),
            ("0x 1y 2z", &former, &[1, 2]),
            ("0x 2c 3d", &former, &[]),
            ("0a 1b 2c", &[], &[1, 2]),
        ] {
            let all = members(configured);
            let others = joining(all.get(0).unwrap(), &all, former);
            assert_eq!(Vec::from_iter(others.iter().map(|it| it.id)), expected);
        }
    }
}
