//! The key file and the trust file of a running driver, which are read again when they change.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use taranis_runtime::io::SecretSource;
use zeroize::Zeroizing;

use super::{KeyError, PrivateKey, trust::Trust};
use crate::driver::encryption::settings::EncryptionSettings;

/// The bytes of a file, or the message of the error that prevented reading it.
type Contents = Result<Zeroizing<Vec<u8>>, String>;

/// A file whose changes are detected by reading it periodically.
struct Watched {
    setting: &'static str,
    path: PathBuf,
    /// The result of the last read, and the last one that was acted on.
    seen: Contents,
    settled: Contents,
}

impl Watched {
    fn new(setting: &'static str, path: &Path, read: io::Result<Vec<u8>>) -> Self {
        let seen = contents(read);
        Self {
            setting,
            path: path.to_owned(),
            settled: seen.clone(),
            seen,
        }
    }

    /// Returns whether the file has changed. A change counts once two reads in a row agree, so that
    /// a file is not read while it is half written.
    fn has_changed(&mut self, read: io::Result<Vec<u8>>) -> bool {
        let now = contents(read);
        let has_changed = now == self.seen && now != self.settled;
        if has_changed {
            self.settled = now.clone();
        }
        self.seen = now;
        has_changed
    }

    fn parse<T>(&self, parse: impl FnOnce(&[u8]) -> Result<T, KeyError>) -> Result<T, String> {
        let bytes = self.settled.as_ref().map_err(String::clone);
        let parsed = bytes.and_then(|bytes| parse(bytes).map_err(|error| error.to_string()));
        let (setting, path) = (self.setting, self.path.display());
        parsed.map_err(|fault| format!("encryption.{setting}=`{path}` is refused: {fault}"))
    }
}

fn contents(read: io::Result<Vec<u8>>) -> Contents {
    read.map(Zeroizing::new).map_err(|error| error.to_string())
}

/// What reading the files again has found.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) has_new_key: bool,
    pub(crate) has_new_trust: bool,
    /// A message for each file that has become invalid.
    pub(crate) refusals: Vec<String>,
}

/// The two files, and the last valid contents of each.
pub(crate) struct KeyFiles {
    source: Arc<dyn SecretSource>,
    key_file: Watched,
    trust_file: Watched,
    key: PrivateKey,
    trust: Trust,
}

impl KeyFiles {
    /// Reads both files. The error has a message for each that is invalid.
    pub(crate) fn load(
        settings: &EncryptionSettings,
        source: Arc<dyn SecretSource>,
    ) -> Result<Self, Vec<String>> {
        let key_file = Watched::new("key", &settings.key, source.read_private(&settings.key));
        let trust_file = Watched::new("trusted", &settings.trusted, source.read(&settings.trusted));
        let key = key_file.parse(PrivateKey::parse);
        match (key, trust_file.parse(Trust::parse)) {
            (Ok(key), Ok(trust)) => Ok(Self {
                source,
                key_file,
                trust_file,
                key,
                trust,
            }),
            (key, trust) => Err(key.err().into_iter().chain(trust.err()).collect()),
        }
    }

    pub(crate) fn source(&self) -> &dyn SecretSource {
        &*self.source
    }

    pub(crate) fn key(&self) -> &PrivateKey {
        &self.key
    }

    pub(crate) fn trust(&self) -> &Trust {
        &self.trust
    }

    pub(crate) fn trust_mut(&mut self) -> &mut Trust {
        &mut self.trust
    }

    /// Returns whether this driver shows a certificate, or accepts one.
    pub(crate) fn uses_certificates(&self) -> bool {
        self.key.certificate().is_some() || self.trust.has_authority()
    }

    pub(crate) fn reload(&mut self) -> Changes {
        let mut changes = Changes::default();
        let read = self.source.read_private(&self.key_file.path);
        if self.key_file.has_changed(read) {
            match self.key_file.parse(PrivateKey::parse) {
                Ok(key) => {
                    changes.has_new_key = key.public() != self.key.public();
                    self.key = key;
                }
                Err(refusal) => changes.refusals.push(refusal),
            }
        }
        let read = self.source.read(&self.trust_file.path);
        if self.trust_file.has_changed(read) {
            match self.trust_file.parse(|file| self.trust.successor(file)) {
                Ok(trust) => (self.trust, changes.has_new_trust) = (trust, true),
                Err(refusal) => changes.refusals.push(refusal),
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_being_written_is_not_taken_and_a_change_is_taken_once() {
        let mut file = Watched::new("trusted", Path::new("trusted"), Ok(b"old".to_vec()));
        let reads = ["old", "", "ne", "new", "new", "new"];
        let changes = reads.map(|text| file.has_changed(Ok(text.into())));
        assert_eq!(changes, [false, false, false, false, true, false]);
    }
}
