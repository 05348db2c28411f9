//! Keeps the members' endpoints current in the scripts and the settings of a deployment.
//!
//! The admin's script says who votes, and each member's own directory has its endpoints.

use std::path::{Path, PathBuf};

use taranis_runtime::io::whole_file::read_text;

use super::{ADMIN, Deployment, SCRIPT, member_list::MemberList, rewrite};
use crate::{
    admin::local::MemberChanges,
    cli::commands::{
        CLI,
        member_files::{quoted, system},
    },
    consensus::roster::Change,
    node::{
        Member, Members, NodeError, NodeSettings,
        checks::listeners::own_member,
        settings::config_dir::{BACKUP_FILE, NODE_FILE},
    },
};

impl Deployment {
    pub(crate) fn member_dir(&self, id: i32) -> PathBuf {
        self.root.join(format!("node-{id}"))
    }

    /// Returns the id and the ingress endpoint of each voter. Only a deployment with directories knows them.
    fn voters(&self) -> Result<Vec<(i32, String)>, NodeError> {
        if !self.has_directories() {
            return Ok(Vec::new());
        }
        let path = self.root.join(ADMIN).join(SCRIPT);
        let script = read_text(&path).map_err(system(&path))?;
        let entries = MemberList::Ingress
            .value(&script)
            .unwrap_or_default()
            .split(',');
        let voter = |entry: &str| {
            let (id, endpoint) = entry.split_once('=')?;
            Some((id.parse().ok()?, endpoint.to_owned()))
        };
        Ok(entries.filter_map(voter).collect())
    }

    pub(crate) fn voter_ids(&self) -> Result<Vec<i32>, NodeError> {
        Ok(self.voters()?.into_iter().map(|(id, _)| id).collect())
    }

    /// Returns the settings file of a voter, from which those of a new member are made.
    pub(crate) fn model(&self) -> Result<Option<PathBuf>, NodeError> {
        let mut files = self
            .voter_ids()?
            .into_iter()
            .map(|id| self.member_dir(id).join(NODE_FILE));
        Ok(files.find(|it| it.exists()))
    }

    /// Records a change that the cluster has made. Returns whether any file has changed.
    pub(crate) fn update(&self, changes: &MemberChanges) -> Result<bool, NodeError> {
        let _lock = self.lock()?;
        let mut ids = self.voter_ids()?;
        if ids.is_empty() {
            return Ok(false);
        }
        let (mut dropped, mut placed) = (Vec::new(), Vec::new());
        for change in changes.iter() {
            match change {
                Change::AddLearner(_) => {}
                Change::AddVoter(member) => {
                    ids.push(member.id);
                    placed.push(member);
                }
                Change::Promote(id) => ids.push(*id),
                Change::Demote(id) | Change::Remove(id) => dropped.push(*id),
                Change::Move(member) => placed.push(member),
            }
        }
        ids.retain(|id| !dropped.contains(id));
        ids.sort_unstable();
        ids.dedup();
        let files = self.files(NODE_FILE)?;
        let listed: Vec<_> = files
            .iter()
            .filter_map(|it| Some((it, read(it)?)))
            .collect();
        // Another member's file may still have the entry of one whose directory is gone.
        let owns = listed.iter().map(|(_, (own, _))| own);
        let others = listed.iter().flat_map(|(_, (_, all))| all.iter());
        let known: Vec<_> = placed.into_iter().chain(owns).chain(others).collect();
        let entry = |id: &i32| known.iter().find(|it| it.id == *id).copied().cloned();
        let Some(voters) = Members::new(ids.iter().filter_map(entry).collect()) else {
            return Ok(false);
        };
        let mut has_changed = false;
        for (path, (own, _)) in &listed {
            let learner = entry(&own.id).filter(|it| voters.get(it.id).is_none());
            let all = Members::new(voters.iter().cloned().chain(learner).collect());
            // A removed member's endpoints may belong to its successor now.
            if let Some(all) = all.filter(|_| !dropped.contains(&own.id)) {
                has_changed |= set(path, MemberList::Entries, &all.to_string())?;
            }
        }
        let consensus: Vec<_> = voters.iter().map(|it| &*it.consensus).collect();
        for path in self.files(BACKUP_FILE)? {
            has_changed |= set(&path, MemberList::Consensus, &consensus.join(","))?;
        }
        for path in self.files(SCRIPT)? {
            has_changed |= set(&path, MemberList::Ingress, &voters.ingress_endpoints())?;
        }
        Ok(has_changed)
    }
}

/// Returns the own entry and all entries in a member's settings.
fn read(path: &Path) -> Option<(Member, Members)> {
    let settings = NodeSettings::read(&[path.to_owned()], |_| None, &[]).ok()?;
    Some((
        own_member(&settings)?.clone(),
        settings.cluster.context.members?,
    ))
}

fn set(path: &Path, list: MemberList, value: &str) -> Result<bool, NodeError> {
    rewrite(path, |old| {
        list.replace(old, value).unwrap_or_else(|| {
            CLI.note(&format!(
                "note: {} does not list the members as init-config does, so it was left alone. They are {value}",
                quoted(path)
            ));
            old.to_owned()
        })
    })
}
