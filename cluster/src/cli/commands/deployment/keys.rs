//! Issues, replaces and revokes the keys of a deployment, with its authority.
//!
//! The authority's file lists a key before any other file has it, so every key that exists can be revoked.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{OsSecrets, whole_file::read_text};
use taranis_transport::driver::encryption::{Authority, NamedKey, PrivateKey, Trust};

use super::{ADMIN, AUTHORITY_FILE, Deployment, SCRIPT, TRUSTED, entries, replace, rewrite};
use crate::{
    admin::DEPLOYMENT_VARIABLE,
    cli::{
        client::refused,
        commands::{
            init_config::production::{Directory, write_directories},
            keys::{self, key_error, read_with},
            member_files::{self, NewFile, quoted, system},
        },
    },
    node::{
        NodeError,
        settings::config_dir::{BACKUP_FILE, NODE_FILE},
    },
};

/// The keys to revoke.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Revocation<'a> {
    /// All keys with these names.
    Named(&'a [String]),
    /// Each key whose name has got another.
    Replaced,
}

/// The line with which the admin's script names its deployment.
pub(crate) fn variable_line() -> String {
    format!("export {DEPLOYMENT_VARIABLE}=\"${{dir%/*}}\"\n")
}

impl Deployment {
    fn admin_dir(&self) -> PathBuf {
        match self.has_directories() {
            true => self.root.join(ADMIN),
            false => self.root.clone(),
        }
    }

    pub(crate) fn authority_path(&self) -> PathBuf {
        self.admin_dir().join(AUTHORITY_FILE)
    }

    pub(crate) fn has_authority(&self) -> bool {
        self.authority_path().exists()
    }

    fn authority(&self) -> Result<Authority, NodeError> {
        if !self.has_authority() {
            return Err(refused(format!(
                "{} does not exist. If the cluster has never had an authority, create one with \
                 `taranis keys adopt --deployment {}`",
                quoted(&self.authority_path()),
                quoted(&self.root)
            )));
        }
        read_with(&self.authority_path(), Authority::parse)
    }

    fn trust(&self) -> Result<Trust, NodeError> {
        keys::read_trust(&self.admin_dir().join(TRUSTED))
    }

    /// Returns a new key that the authority has signed.
    pub(crate) fn issue(&self, name: &str, groups: &str) -> Result<PrivateKey, NodeError> {
        self.list(keys::generate(name, groups)?)
    }

    /// Signs a key that is kept outside the deployment. It replaces an earlier one there with the same name.
    pub(crate) fn sign(&self, key: PrivateKey) -> Result<PrivateKey, NodeError> {
        let (named, trust) = (key.named(), self.trust()?);
        let is_held =
            |it: &NamedKey| it.name() == named.name() && trust.missing_revocation(it).is_some();
        match self.key_files(is_held)?.is_empty() {
            true => self.list(key),
            false => Err(name_is_taken(named.name())),
        }
    }

    fn list(&self, mut key: PrivateKey) -> Result<PrivateKey, NodeError> {
        let _lock = self.lock()?;
        let mut authority = self.authority()?;
        authority.sign(&mut key).map_err(key_error)?;
        replace(&self.authority_path(), &authority.file_text().0)?;
        Ok(key)
    }

    /// Returns the key files whose keys are wanted.
    fn key_files(
        &self,
        is_wanted: impl Fn(&NamedKey) -> bool,
    ) -> Result<Vec<(PathBuf, PrivateKey)>, NodeError> {
        let mut found = Vec::new();
        for dir in self.directories()? {
            for path in entries(&dir)?.into_iter().filter(|it| is_driver_key(it)) {
                let key = read_with(&path, PrivateKey::parse)?;
                if is_wanted(&key.named()) {
                    found.push((path, key));
                }
            }
        }
        Ok(found)
    }

    /// Gives a new client or backup its key. With directories, it gets a copy of `like`, or else of the first
    /// client's. Returns what was written.
    pub(crate) fn add(
        &self,
        name: &str,
        groups: Option<&str>,
        like: Option<&Path>,
    ) -> Result<PathBuf, NodeError> {
        let (authority, trust) = (self.authority()?, self.trust()?);
        let is_held = |it: &NamedKey| it.name() == name && trust.missing_revocation(it).is_some();
        if authority.issued().iter().any(is_held) {
            return Err(name_is_taken(name));
        }
        if !self.has_directories() && like.is_none() {
            let key = self.issue(name, groups.unwrap_or("clients"))?;
            return Ok(member_files::write_all(&[keys::file_of(&key)], &self.root)?.remove(0));
        }
        let like = like.map_or_else(|| self.root.join("client"), Path::to_owned);
        if like.join(NODE_FILE).exists() || like.ends_with(ADMIN) || !like.join(TRUSTED).exists() {
            return Err(refused(format!(
                "--like {}: expected the directory of a client or a backup. `taranis cluster add MEMBER` writes that of a member",
                quoted(&like)
            )));
        }
        let dir = self.root.join(name);
        if dir.exists() {
            return Err(refused(format!(
                "{} exists; expected a new name. `taranis keys rotate {name}` gives it a new key",
                quoted(&dir)
            )));
        }
        let mut files = Vec::new();
        for path in entries(&like)? {
            let file = path.file_name().unwrap_or_default().to_string_lossy();
            let text = if is_driver_key(&path) {
                let usual = read_with(&path, PrivateKey::parse)?.groups();
                self.issue(name, groups.unwrap_or(&usual))?.file_text().0
            } else if [SCRIPT, TRUSTED, BACKUP_FILE].contains(&&*file) {
                read_text(&path).map_err(system(&path))?
            } else {
                continue;
            };
            files.push(NewFile::private(file, text));
        }
        let name = name.to_owned();
        write_directories(&[Directory { name, files }], &self.root).map(|()| dir)
    }

    /// Replaces the keys with these names, or else all that are not revoked. Returns their files.
    pub(crate) fn rotate(&self, names: &[String]) -> Result<Vec<PathBuf>, NodeError> {
        let (authority, trust) = (self.authority()?, self.trust()?);
        let mut files = self.key_files(|it| authority.issued().contains(it))?;
        check_names(names, files.iter().map(|(_, key)| key.named()))?;
        files.retain(|(_, key)| match names {
            [] => trust.missing_revocation(&key.named()).is_some(),
            _ => names.iter().any(|it| it == key.named().name()),
        });
        let renew = |(path, old): (PathBuf, PrivateKey)| {
            let new = self.issue(old.named().name(), &old.groups())?;
            replace(&path, &new.file_text().0).map(|()| path)
        };
        files.into_iter().map(renew).collect()
    }

    /// Revokes keys in every trust file. Returns the keys that any file has lacked.
    pub(crate) fn revoke(&self, which: Revocation<'_>) -> Result<Vec<NamedKey>, NodeError> {
        let _lock = self.lock()?;
        let authority = self.authority()?;
        let mut keys = authority.issued().to_vec();
        match which {
            Revocation::Named(names) => {
                check_names(names, keys.iter().cloned())?;
                self.check_unneeded(names)?;
                keys.retain(|key| names.iter().any(|it| it == key.name()));
            }
            Revocation::Replaced => {
                let held = self.key_files(|it| keys.contains(it))?;
                let held: Vec<_> = held.iter().map(|(_, key)| key.named()).collect();
                let (issued, trust) = (authority.issued(), self.trust()?);
                let own = issued.iter().rposition(|it| it.name() == Authority::NAME);
                let is_used =
                    |it: &NamedKey| held.contains(it) && trust.missing_revocation(it).is_some();
                let needs_former = issued[..own.unwrap_or(0)].iter().any(is_used);
                keys.retain(|key| {
                    // A rotation that was interrupted has listed a key that no file has.
                    let current = issued
                        .iter()
                        .chain(&held)
                        .rfind(|it| it.name() == key.name());
                    let is_needed =
                        held.contains(key) || needs_former && key.name() == Authority::NAME;
                    !is_needed && current != Some(key)
                });
            }
        }
        let mut revoked = Vec::new();
        for path in self.files(TRUSTED)? {
            let trust = keys::read_trust(&path)?;
            let old = read_text(&path).map_err(system(&path))?;
            let mut text = old.clone();
            for key in &keys {
                let Some(line) = trust.missing_revocation(key) else {
                    continue;
                };
                // Without the key's own line, handshakes need no second attempt.
                let others = text.split_inclusive(['\r', '\n']);
                let others = others.filter(|it| !it.starts_with(&key.to_string()));
                text = with_line(&String::from_iter(others), &line);
                revoked.extend((!revoked.contains(key)).then(|| key.clone()));
            }
            if let Err(error) = Trust::parse(text.as_bytes()) {
                return Err(refused(format!(
                    "a driver would refuse {} with this revocation, and keep the key: {error}. Run \
                     `taranis keys adopt`, and repeat this command",
                    quoted(&path)
                )));
            }
            if text != old {
                replace(&path, &text)?;
            }
        }
        Ok(revoked)
    }

    /// Refuses to lock out a voter or the admin.
    fn check_unneeded(&self, names: &[String]) -> Result<(), NodeError> {
        let voters = self.voter_ids()?.into_iter().map(|id| format!("node-{id}"));
        let Some(name) = voters
            .chain([ADMIN, Authority::NAME].map(str::to_owned))
            .find(|it| names.contains(it))
        else {
            return Ok(());
        };
        Err(refused(format!(
            "the cluster needs `{name}`, so nothing was revoked. Remove a member first. To replace a key, run \
             `taranis keys rotate {name}`, install it, and then run `taranis keys revoke --replaced`"
        )))
    }

    /// Creates an authority if there is none or that `is_outdated`, and names it in every trust file. Returns whether
    /// any has changed.
    pub(crate) fn adopt(&self, is_outdated: bool) -> Result<bool, NodeError> {
        let _lock = self.lock()?;
        if is_outdated || !self.has_authority() {
            let former = self.has_authority().then(|| self.authority()).transpose()?;
            let mut held = former.map(|it| it.issued().to_vec()).unwrap_or_default();
            // After the loss of an authority, only the key files show which keys it has signed.
            let files = self
                .key_files(|_| true)?
                .into_iter()
                .map(|(_, key)| key.named());
            for key in self.trust()?.listed().into_iter().chain(files) {
                held.extend(Some(key).filter(|it| !held.contains(it)));
            }
            let authority = Authority::generate(held, &OsSecrets::new());
            replace(
                &self.authority_path(),
                &authority.map_err(key_error)?.file_text().0,
            )?;
        }
        let (authority, mut has_changed) = (self.authority()?, false);
        let own = authority
            .issued()
            .iter()
            .rfind(|it| it.name() == Authority::NAME);
        for path in self.files(TRUSTED)? {
            if !keys::read_trust(&path)?
                .listed()
                .iter()
                .any(|it| Some(it) == own)
            {
                has_changed |= rewrite(&path, |old| with_line(old, &authority.trust_line()))?;
            }
        }
        if self.has_directories() {
            rewrite(&self.admin_dir().join(SCRIPT), |old| {
                match old.contains(DEPLOYMENT_VARIABLE) {
                    true => old.to_owned(),
                    false => old.replacen("exec \"$@\"", &(variable_line() + "exec \"$@\""), 1),
                }
            })?;
        }
        Ok(has_changed)
    }
}

fn name_is_taken(name: &str) -> NodeError {
    refused(format!(
        "--name {name}: a key has this name; expected a new one. `taranis keys rotate {name}` replaces that key"
    ))
}

fn with_line(text: &str, line: &str) -> String {
    format!("{}\n{line}\n", text.trim_end())
}

fn is_driver_key(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "key") && !path.ends_with(AUTHORITY_FILE)
}

fn check_names(names: &[String], keys: impl Iterator<Item = NamedKey>) -> Result<(), NodeError> {
    let known: BTreeSet<_> = keys.map(|it| it.name().to_owned()).collect();
    match names.iter().find(|it| !known.contains(*it)) {
        Some(name) => Err(refused(format!(
            "no key has the name {name:?}; expected one of {}",
            Vec::from_iter(known).join(", ")
        ))),
        None => Ok(()),
    }
}
