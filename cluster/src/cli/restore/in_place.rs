//! Puts a restored history into a member's own directories, as a new cluster that the others join.

use std::{
    fs,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{Disk as _, OsDisk};
use taranis_transport::tools::stat::grouped;

use super::{Restore, give_to_owner_of, is_missing, refused, sync, with_files};
use crate::{
    admin::local::{error::of_file, plan::Plan},
    cli::set_aside::{StoppedData, describe},
    module::membership::settings::Mode,
    node::{NodeError, NodeSettings, StoppedMember, checks::listeners::own_member},
};

/// The stopped member that gets the history.
#[derive(Debug)]
pub(crate) struct Target<'a> {
    settings: &'a NodeSettings,
    data: StoppedData<'a>,
}

impl<'a> Target<'a> {
    pub(crate) fn hold(settings: &'a NodeSettings) -> Result<Self, NodeError> {
        let (cluster, archive) = (&settings.cluster.context.dir, &settings.archive.storage.dir);
        let fault = if own_member(settings).is_none() {
            "these settings are not a member's. Copy the data to a member's machine, and name the copy there with --from"
        } else if settings.membership.mode == Mode::Static {
            "static members all need the same copy. Write it with --into"
        } else if cluster.starts_with(archive) || archive.starts_with(cluster) {
            "one of cluster.dir and archive.dir lies inside the other. Write new directories with --into"
        } else {
            let data = StoppedData::hold(settings)?;
            return Ok(Self { settings, data });
        };
        Err(refused(format!("nothing was restored, because {fault}")))
    }

    /// Describes the member's own data, which may reach further than the history that replaces it.
    pub(crate) fn describe(&self, restore: &Restore<'_>) -> String {
        let context = &self.settings.cluster.context;
        let own = Plan::read(
            &context.dir,
            &self.settings.archive.storage.dir,
            context.service_count,
        );
        match own.ok().filter(Plan::has_data).map(|it| it.log_end) {
            Some(end) if end > restore.cut.end => format!(
                "This member's own log is set aside. It ends at position {}, which is {} bytes later.\n",
                grouped(end),
                grouped(end - restore.cut.end)
            ),
            Some(end) => format!(
                "This member's own log is set aside. It ends at position {}.\n",
                grouped(end)
            ),
            None => String::new(),
        }
    }

    /// Writes the history beside the member's directories, and then exchanges them. Returns a description.
    pub(crate) fn write(&self, restore: &Restore<'_>) -> Result<String, NodeError> {
        // A node refuses an archive without its cluster directory, so that comes last.
        let dirs = [
            &self.settings.archive.storage.dir,
            &self.settings.cluster.context.dir,
        ];
        let drafts = dirs.map(|it| draft_of(it));
        let discard = || drafts.iter().for_each(|it| drop(fs::remove_dir_all(it)));
        // An interrupted restore may have left them.
        discard();
        let done = self
            .write_drafts(restore, &drafts)
            .inspect_err(|_| discard())?;
        let moved = self.data.set_aside().inspect_err(|_| discard())?;
        for (draft, dir) in drafts.iter().zip(dirs) {
            let renamed = fs::rename(draft, dir).and_then(|()| sync(&dir.with_file_name(".")));
            renamed.map_err(of_file(dir))?;
        }
        Ok(describe(&moved) + &done)
    }

    fn write_drafts(
        &self,
        restore: &Restore<'_>,
        [archive, cluster]: &[PathBuf; 2],
    ) -> Result<String, NodeError> {
        let mut owned = Vec::new();
        for draft in [archive, cluster] {
            let new: Vec<_> = draft.ancestors().take_while(|it| is_missing(it)).collect();
            let owner = draft.ancestors().nth(new.len()).filter(|it| it.exists());
            OsDisk.create_directory(draft).map_err(of_file(draft))?;
            owned.push((owner.unwrap_or_else(|| Path::new(".")), draft, new));
        }
        restore.write_draft(cluster, archive)?;
        for (owner, draft, new) in owned {
            give_to_owner_of(owner, &with_files(draft.clone())?)?;
            give_to_owner_of(owner, &new)?;
        }
        let settings = self
            .settings
            .clone()
            .with_cluster_dir(cluster)
            .with_archive_dir(archive);
        Ok(StoppedMember::hold(&settings)?.restore()?)
    }
}

fn draft_of(dir: &Path) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(".incomplete");
    dir.with_file_name(name)
}
