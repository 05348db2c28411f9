//! The settings that control how one recording is written, derived from the archive's settings.

use std::path::PathBuf;

use taranis_runtime::io::Durability;

use crate::{
    checksum::Checksum,
    context::{Context, WriteMode},
};

/// The settings for writing one recording.
#[derive(Clone, Debug)]
pub struct WriterSettings {
    /// The archive directory.
    pub directory: PathBuf,
    /// Whether writes are buffered or direct.
    pub mode: WriteMode,
    /// The durability that a write must reach to be complete.
    pub durability: Durability,
    /// The checksum that replaces the session id in data frames.
    pub checksum: Option<Checksum>,
    /// The maximum length of a buffered write.
    pub io_length_max: usize,
}

impl WriterSettings {
    /// Takes the writer's settings from the archive's settings.
    pub(crate) fn of(context: &Context) -> Self {
        Self {
            directory: context.dir.clone(),
            mode: match context.write_mode {
                WriteMode::Auto => WriteMode::Buffered,
                chosen => chosen,
            },
            durability: context.durability(),
            checksum: context.record_checksum,
            // The setting is validated to be at most 1 GiB, so the cast cannot truncate.
            io_length_max: context.file_io_max_length.0 as usize,
        }
    }
}
