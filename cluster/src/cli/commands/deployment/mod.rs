//! The files that `init-config` has written on the admin's machine, which later commands keep current.
//!
//! With `--production`, each machine or user has a directory below the root. Otherwise all files are in the root.

mod keys;
pub(crate) mod member_list;
mod members;
#[cfg(test)]
#[cfg(feature = "encryption")]
mod tests;

use std::{
    fs::{self, OpenOptions},
    io::Write as _,
    path::{Path, PathBuf},
};

use clap::Args;
use taranis_runtime::{
    config::system_environment,
    io::{follow_links, whole_file::read_text},
};
use tempfile::NamedTempFile;

pub(crate) use self::keys::{Revocation, variable_line};
use super::member_files::{quoted, system};
use crate::{
    admin::DEPLOYMENT_VARIABLE,
    cli::{client::refused, sync},
    node::NodeError,
};

/// The directory of the admin, and the name of the script in it and in each client's.
pub(crate) const ADMIN: &str = "admin";
pub(crate) const SCRIPT: &str = "run";
/// The name of every trust file.
pub(crate) const TRUSTED: &str = "trusted";
/// The name of the authority's key file.
pub(crate) const AUTHORITY_FILE: &str = "authority.key";

/// The flag that names a deployment.
#[derive(Debug, Args)]
pub(crate) struct DeploymentFlag {
    /// The directory that `init-config` has written. Default: that of the script admin/run, if it runs this command.
    #[arg(long, value_name = "DIR")]
    deployment: Option<PathBuf>,
}

impl DeploymentFlag {
    pub(crate) fn find(&self) -> Result<Option<Deployment>, NodeError> {
        match &self.deployment {
            Some(root) => Deployment::open(root).map(Some),
            None => Deployment::of_script(),
        }
    }

    pub(crate) fn open(&self) -> Result<Deployment, NodeError> {
        let missing = "no deployment is named; run the command through admin/run, or add \
            --deployment with the directory that `init-config` has written";
        self.find()?.ok_or_else(|| refused(missing.to_owned()))
    }
}

/// The root of the generated files.
#[derive(Debug)]
pub(crate) struct Deployment {
    root: PathBuf,
}

impl Deployment {
    /// Returns the deployment in `root`, if that is one.
    pub(crate) fn at(root: &Path) -> Option<Self> {
        let this = Self {
            root: root.to_owned(),
        };
        (this.has_directories() || root.join(TRUSTED).exists()).then_some(this)
    }

    fn open(root: &Path) -> Result<Self, NodeError> {
        Self::at(root).ok_or_else(|| {
            refused(format!(
                "{} has neither {ADMIN}/{SCRIPT} nor {TRUSTED}; expected the directory that \
                 `init-config` has written",
                quoted(root)
            ))
        })
    }

    /// Returns the deployment whose admin script runs this process.
    pub(crate) fn of_script() -> Result<Option<Self>, NodeError> {
        let root = system_environment(DEPLOYMENT_VARIABLE).filter(|it| !it.is_empty());
        root.map(|it| Self::open(it.as_ref())).transpose()
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    fn has_directories(&self) -> bool {
        self.root.join(ADMIN).join(SCRIPT).exists()
    }

    /// Returns the directories with the files of machines and users, in the order of their names.
    fn directories(&self) -> Result<Vec<PathBuf>, NodeError> {
        if !self.has_directories() {
            return Ok(vec![self.root.clone()]);
        }
        Ok(entries(&self.root)?
            .into_iter()
            .filter(|it| it.is_dir())
            .collect())
    }

    /// Returns the files of this name in all directories.
    fn files(&self, name: &str) -> Result<Vec<PathBuf>, NodeError> {
        let paths = self.directories()?.into_iter().map(|it| it.join(name));
        Ok(paths.filter(|it| it.is_file()).collect())
    }

    /// Waits until no other command changes the files, and keeps them out until the result is dropped.
    fn lock(&self) -> Result<impl Sized, NodeError> {
        let locked = OpenOptions::new()
            .read(true)
            .open(&self.root)
            .and_then(|root| root.lock().map(|()| root));
        locked.map_err(system(&self.root))
    }
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, NodeError> {
    let listed = fs::read_dir(dir).and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let mut paths: Vec<_> = listed.map_err(system(dir))?;
    paths.sort();
    Ok(paths)
}

/// Changes the text of a file. Returns whether it has changed.
fn rewrite(path: &Path, change: impl FnOnce(&str) -> String) -> Result<bool, NodeError> {
    let old = read_text(path).map_err(system(path))?;
    let new = change(&old);
    if new != old {
        replace(path, &new)?;
    }
    Ok(new != old)
}

/// Writes a file so that a crash leaves the old or the new one. It keeps its mode, and a new file is private.
fn replace(path: &Path, text: &str) -> Result<(), NodeError> {
    let target = follow_links(path);
    let write = || {
        let dir = target.with_file_name(".");
        let mut file = NamedTempFile::new_in(&dir)?;
        if let Ok(old) = fs::metadata(&target) {
            file.as_file().set_permissions(old.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&target)?;
        sync(&dir)
    };
    write().map_err(system(path))
}
