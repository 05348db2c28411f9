//! The `[archive]` section of the settings, which covers both the archive's storage and its control
//! interface.

use std::{path::PathBuf, sync::LazyLock};

use taranis_archive::{conductor::ArchiveSettings, context::Context};
use taranis_runtime::{
    config::{Row, Settings},
    settings,
};
use taranis_transport::security::Secret;

static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| {
    [
        Context::rows(),
        ArchiveSettings::rows(),
        ArchiveAccess::rows(),
    ]
    .concat()
});

/// The `[archive]` settings, made up of three settings structs. No key is in more than one of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ArchiveSection {
    /// The settings for storage on disk.
    pub storage: Context,
    /// The archive's channels and concurrency limits.
    pub server: ArchiveSettings,
    /// The authentication settings.
    pub access: ArchiveAccess,
}

settings! {
    /// The users that may access a node's archive, and the credentials of the node's own
    /// components.
    pub struct ArchiveAccess {
        /// The file of permitted users, as written by `htpasswd -B`. Empty: no authentication.
        pub users: Option<PathBuf> = "", env "TARANIS_ARCHIVE_USERS", allowed "a file of NAME:HASH lines, or empty";
        /// The credentials that this node's consensus module and services present to this archive
        /// and to the archives of other members.
        pub credentials: Secret = "", env "TARANIS_ARCHIVE_CREDENTIALS", allowed "NAME:PASSWORD, or empty";
    }
}

impl Settings for ArchiveSection {
    fn rows() -> &'static [Row] {
        &ROWS
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
        if Context::rows().iter().any(|row| row.key == key) {
            self.storage.set(key, text)
        } else if ArchiveAccess::rows().iter().any(|row| row.key == key) {
            self.access.set(key, text)
        } else {
            self.server.set(key, text)
        }
    }

    fn get(&self, key: &str) -> Option<String> {
        let of_first = self.storage.get(key).or_else(|| self.server.get(key));
        of_first.or_else(|| self.access.get(key))
    }

    fn fault(&self, key: &str, text: &str) -> Option<String> {
        let of_first = self.storage.fault(key, text);
        let of_first = of_first.or_else(|| self.server.fault(key, text));
        of_first.or_else(|| self.access.fault(key, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_unique_and_can_be_set() {
        let mut section = ArchiveSection::default();
        for (at, row) in ArchiveSection::rows().iter().enumerate() {
            let before = &ArchiveSection::rows()[..at];
            assert!(
                before.iter().all(|other| other.key != row.key),
                "{}",
                row.key
            );
            assert_eq!(section.get(row.key).as_deref(), Some(row.default));
            section.set(row.key, row.default).unwrap();
        }
        section.set("segment_file_length", "1m").unwrap();
        section.set("control_stream_id", "17").unwrap();
        assert_eq!(section.storage.segment_file_length.0, 1 << 20);
        assert_eq!(section.server.control_stream_id, 17);
        assert_eq!(section.set("nothing", "1"), Err("a key of the table"));
    }
}
