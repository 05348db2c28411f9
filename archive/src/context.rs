//! Settings of the archive (07 §2, §12).

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, ConfigError, Setting},
    io::{Durability, FileAccess},
    settings,
};
use taranis_transport::uri::{ChannelUri, keys};

use crate::{
    catalog::layout::{CAPACITY_MAX, CAPACITY_MIN},
    checksum::Checksum,
    segment::{SEGMENT_LENGTH_MAX, SEGMENT_LENGTH_MIN},
};

settings! {
    /// The archive's storage settings.
    pub struct Context {
        /// The directory for the catalog, the segment files and the mark file.
        pub dir: PathBuf = "aeron-archive", env "AERON_ARCHIVE_DIR", allowed "a path";
        /// The segment file length for new recordings. If a stream's term length is greater, that
        /// is used instead.
        pub segment_file_length: Bytes = "128m", env "AERON_ARCHIVE_SEGMENT_FILE_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| v.0.is_power_of_two()
                && (SEGMENT_LENGTH_MIN.into()..=SEGMENT_LENGTH_MAX.into()).contains(&v.0);
        /// The maximum length of one write, and of one file read of a replay.
        pub file_io_max_length: Bytes = "4m", env "AERON_ARCHIVE_FILE_IO_MAX_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| v.0.is_power_of_two()
                && (65_536..=1 << 30).contains(&v.0);
        /// When data counts as recorded: at level 0 once the kernel has accepted the write, and at
        /// levels 1 and 2 once it has been synced to disk (fsync). At level 0, a power failure can
        /// lose recorded data.
        pub file_sync_level: u32 = "1", env "AERON_ARCHIVE_FILE_SYNC_LEVEL",
            allowed "0, 1 or 2" if |v: &u32| *v <= 2;
        /// When a catalog write is complete: at level 0 once the kernel has accepted it, and at
        /// levels 1 and 2 once it has been synced to disk (fsync). Empty: `file_sync_level`.
        pub catalog_file_sync_level: Option<u32> = "", env "AERON_ARCHIVE_CATALOG_FILE_SYNC_LEVEL",
            allowed "0, 1 or 2, at least file_sync_level" if |v: &Option<u32>| *v <= Some(2);
        /// The initial length of the catalog file, which grows automatically.
        pub catalog_capacity: Bytes = "1m", env "AERON_ARCHIVE_CATALOG_CAPACITY",
            allowed "32 to 2147483647" if |v: &Bytes| (CAPACITY_MIN..=CAPACITY_MAX).contains(&v.0);
        /// The checksum for catalog entries and recorded frames. In a frame it replaces the session
        /// id. `none` needs sync level 0.
        pub record_checksum: Option<Checksum> = "CRC-32C" via none_as_empty, env "AERON_ARCHIVE_RECORD_CHECKSUM",
            allowed "CRC-32, CRC-32C or none";
        /// The checksum with which every replayed frame is verified. A recording made without it
        /// cannot be replayed.
        pub replay_checksum: Option<Checksum> = "" via none_as_empty, env "AERON_ARCHIVE_REPLAY_CHECKSUM",
            allowed "CRC-32, CRC-32C or none";
        /// Whether recordings are written through the page cache (`buffered`), or with direct I/O
        /// into preallocated segment files (`direct`). With `auto`, an archive that syncs and has
        /// checksums writes directly on ext4 and XFS, except for the output streams of services.
        pub write_mode: WriteMode = "auto", env "TARANIS_ARCHIVE_WRITE_MODE",
            allowed "auto, buffered or direct";
    }
}

/// Lets a variable turn a checksum off, although an empty one counts as unset.
fn none_as_empty(text: &str) -> &str {
    if text == "none" { "" } else { text }
}

/// The way in which recorded data is written to segment files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// Like `Buffered`, but the archive may write a recording directly where that is faster.
    Auto,
    /// Writes go through the page cache.
    Buffered,
    /// Writes use `O_DIRECT`. Whole pages are written straight from the term buffer.
    Direct,
}

impl Setting for WriteMode {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "auto" => Some(Self::Auto),
            "buffered" => Some(Self::Buffered),
            "direct" => Some(Self::Direct),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Auto => "auto",
            Self::Buffered => "buffered",
            Self::Direct => "direct",
        }
        .to_owned()
    }
}

impl Context {
    /// Returns all conflicts between settings. The result is empty if there are none.
    pub fn check(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        if self.catalog_sync_level() < self.file_sync_level {
            errors.push(ConfigError::Contradiction(format!(
                "catalog_file_sync_level={} is invalid; expected file_sync_level={} or more",
                self.catalog_sync_level(),
                self.file_sync_level
            )));
        }
        errors
    }

    /// Checks that these settings allow mapped recording.
    ///
    /// # Errors
    /// Fails unless `file_sync_level` is 0 and `write_mode` is not direct.
    pub fn check_mapped_recording(&self) -> Result<(), ConfigError> {
        let conflict = match (self.file_sync_level, self.write_mode) {
            (0, WriteMode::Auto | WriteMode::Buffered) => return Ok(()),
            (0, WriteMode::Direct) => {
                "write_mode=direct is invalid with mapped_recording=true; expected buffered".into()
            }
            (level, _) => format!(
                "file_sync_level={level} is invalid with mapped_recording=true; expected 0, \
                 because a store to a mapping is not synced"
            ),
        };
        Err(ConfigError::Contradiction(conflict))
    }

    /// Returns whether a channel is a snapshot that should use direct I/O although `write_mode` is
    /// not direct. Snapshots are large and not read again soon, and filling the page cache with them
    /// would stall the recording of the log.
    pub(crate) fn prefers_direct(&self, channel: &str) -> bool {
        self.write_mode != WriteMode::Direct && is_snapshot(channel)
    }

    /// Returns the durability that a write of recorded data must reach to be complete.
    pub(crate) fn durability(&self) -> Durability {
        durability(self.file_sync_level)
    }

    /// Returns the durability that a write to the catalog must reach to be complete.
    pub(crate) fn catalog_durability(&self) -> Durability {
        durability(self.catalog_sync_level())
    }

    /// Returns `catalog_file_sync_level`, or else the level of the segment files.
    pub fn catalog_sync_level(&self) -> u32 {
        self.catalog_file_sync_level.unwrap_or(self.file_sync_level)
    }
}

/// Returns whether a channel is that of a cluster's snapshot.
pub(crate) fn is_snapshot(channel: &str) -> bool {
    ChannelUri::parse(channel).is_ok_and(|uri| uri.get(keys::ALIAS) == Some("snapshot"))
}

/// Returns the alias of a channel if it is that of a clustered service's output stream.
pub(crate) fn output_alias(channel: &str) -> Option<String> {
    let uri = ChannelUri::parse(channel).ok()?;
    let alias = uri.get(keys::ALIAS)?;
    (alias.starts_with("cluster-") && alias.ends_with("-output")).then(|| alias.to_owned())
}

fn durability(sync_level: u32) -> Durability {
    match sync_level {
        0 => Durability::Taken,
        _ => Durability::OnDisk,
    }
}

/// Returns the access mode with which segment files are opened.
pub fn file_access(mode: WriteMode) -> FileAccess {
    match mode {
        WriteMode::Auto | WriteMode::Buffered => FileAccess::Buffered,
        WriteMode::Direct => FileAccess::Direct,
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::{Settings, apply_env};

    use super::*;

    /// Each setting shows its declared default, and parsing that default changes nothing (07 §12).
    #[test]
    fn the_defaults_sync_and_can_be_read_back() {
        let mut context = Context::default();
        for row in Context::rows() {
            assert_eq!(context.get(row.key).as_deref(), Some(row.default));
            context.set(row.key, row.default).unwrap();
        }
        assert_eq!(context, Context::default());
        assert_eq!(context.check(), []);
        assert_eq!(context.durability(), Durability::OnDisk);
        assert_eq!(context.catalog_durability(), Durability::OnDisk);
        assert_eq!(context.record_checksum, Some(Checksum::Crc32c));
    }

    #[test]
    fn one_variable_turns_syncing_off_and_another_the_checksum() {
        let mut context = Context::default();
        let lookup = |name: &str| match name {
            "AERON_ARCHIVE_FILE_SYNC_LEVEL" => Some("0".to_owned()),
            "AERON_ARCHIVE_RECORD_CHECKSUM" => Some("none".to_owned()),
            _ => None,
        };
        assert_eq!(apply_env(&mut context, lookup), []);
        assert_eq!(context.check(), []);
        assert_eq!(context.catalog_durability(), Durability::Taken);
        assert_eq!(context.record_checksum, None);
    }

    /// The catalog's sync level must be at least that of the segment files (07 §2 step 1).
    #[test]
    fn a_catalog_less_safe_than_its_segments_is_refused() {
        let mut context = Context::default();
        let names = [
            ("AERON_ARCHIVE_CATALOG_FILE_SYNC_LEVEL", "0"),
            ("AERON_ARCHIVE_RECORD_CHECKSUM", "CRC-32"),
        ];
        let lookup = |name: &str| {
            let row = names.iter().find(|(known, _)| *known == name)?;
            Some(row.1.to_owned())
        };
        assert_eq!(apply_env(&mut context, lookup), []);
        assert_eq!(context.record_checksum, Some(Checksum::Crc32));
        let text = context.check()[0].to_string();
        assert_eq!(
            text,
            "catalog_file_sync_level=0 is invalid; expected file_sync_level=1 or more"
        );
        context.catalog_file_sync_level = Some(1);
        assert_eq!(context.check(), []);
    }

    #[test]
    fn segment_lengths_are_powers_of_two_in_range() {
        let mut context = Context::default();
        for bad in ["32k", "100000", "2g", "0"] {
            assert!(context.set("segment_file_length", bad).is_err(), "{bad}");
        }
        assert!(context.set("segment_file_length", "64k").is_ok());
    }
}
